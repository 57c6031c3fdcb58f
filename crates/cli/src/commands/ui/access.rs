//! Who may see the page: everybody, the people in a file, or the users of the cluster.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use milepost_client::{Hash, Login, User};
use milepost_ui::{Access, LogIn, Problem, Source};

use super::Ui;
use super::source::{Principal, Setup};
use crate::failure::Failure;
use crate::settings;

/// The mechanisms that take a name and a password, the best first.
pub(super) const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

pub(super) fn of(ui: &Ui, setup: Setup) -> Result<Access, Failure> {
    if !ui.login.is_empty() {
        setup.check_for_logins()?;
        return Ok(Access::Login(of_cluster(Arc::new(setup), ui.login.clone())));
    }
    setup.check()?;
    let source: Arc<dyn Source> = Arc::new(Principal::new(Arc::new(setup), None));
    match &ui.users {
        Some(path) => of_file(path, source).map(Access::Login),
        None => Ok(Access::Open(source)),
    }
}

/// The same words for a wrong name and a wrong password.
fn denied() -> Problem {
    Problem { words: "the name or the password is wrong".to_owned(), is_denied: true }
}

/// Compares hashes under a new key, so that the time tells nothing about the password.
fn is_same(one: &str, other: &str) -> bool {
    let key = RandomState::new();
    key.hash_one(one) == key.hash_one(other) && one == other
}

fn of_file(path: &Path, source: Arc<dyn Source>) -> Result<LogIn, Failure> {
    let users = settings::resolved(settings::server_properties(path).map_err(Failure::Usage)?, |_| true)?;
    let users: BTreeMap<String, String> =
        users.iter().map(|(name, password)| (settings::utf8(name), settings::utf8(password))).collect();
    if users.is_empty() || users.values().any(String::is_empty) {
        return Err(Failure::Usage(format!(
            "{}: expected a line NAME=PASSWORD for each person",
            path.display()
        )));
    }
    Ok(Box::new(move |name, password| {
        users
            .get(name)
            .filter(|known| is_same(known, password))
            .map(|_| Arc::clone(&source))
            .ok_or_else(denied)
    }))
}

/// A password, and the source that was opened with it.
type SharedSource = (String, Weak<dyn Source>);

/// Sessions with the same name and password share a source, and no others do.
fn of_cluster(setup: Arc<Setup>, mechanisms: Vec<String>) -> LogIn {
    let known: Mutex<BTreeMap<String, SharedSource>> = Mutex::default();
    Box::new(move |name, password| {
        let principal =
            try_each(&setup, &mechanisms, &User { name: name.to_owned(), password: password.to_owned() })?;
        let mut known = known.lock().unwrap_or_else(PoisonError::into_inner);
        known.retain(|_, (_, source)| source.strong_count() > 0);
        let same = known.get(name).filter(|(earlier, _)| is_same(earlier, password));
        let source = same.and_then(|(_, source)| source.upgrade()).unwrap_or_else(|| Arc::new(principal));
        known.insert(name.to_owned(), (password.to_owned(), Arc::downgrade(&source)));
        Ok(source)
    })
}

fn try_each(setup: &Arc<Setup>, mechanisms: &[String], user: &User) -> Result<Principal, Problem> {
    for mechanism in mechanisms {
        let login = match mechanism.as_str() {
            "SCRAM-SHA-512" => Login::Scram(Hash::Sha512, user.clone()),
            "SCRAM-SHA-256" => Login::Scram(Hash::Sha256, user.clone()),
            _ => Login::Plain(user.clone()),
        };
        let principal = Principal::new(Arc::clone(setup), Some(login));
        match principal.connect(0) {
            Ok(_) => return Ok(principal),
            Err(problem) if problem.is_denied => {}
            Err(problem) => return Err(problem),
        }
    }
    Err(denied())
}
