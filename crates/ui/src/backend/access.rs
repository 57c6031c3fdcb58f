//! Who may see the page: everybody, the people in a file, or the users of the cluster.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use milepost_client::{Hash, Login, User};
use milepost_ops::{Error, settings};

use super::principal::Principal;
use super::setup::Setup;
use crate::{Access, LogIn, Problem, Source};

/// The mechanisms that take a name and a password, the best first.
pub const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

impl Access {
    /// People log in as users of the cluster, with the first of these [`MECHANISMS`] that works.
    pub fn of_cluster(setup: Setup, mechanisms: Vec<String>) -> Result<Self, Error> {
        setup.check_for_logins()?;
        Ok(Self::Login(of_cluster(Arc::new(setup), mechanisms)))
    }

    /// The people in this file, or else everybody, with the rights of the profile.
    pub fn of_profile(setup: Setup, users: Option<&Path>) -> Result<Self, Error> {
        setup.check()?;
        let source: Arc<dyn Source> = Arc::new(Principal::new(Arc::new(setup), None));
        match users {
            Some(path) => of_file(path, source).map(Self::Login),
            None => Ok(Self::Open(source)),
        }
    }
}

/// The same words for a wrong name and a wrong password.
fn denied() -> Problem {
    Problem { message: "the name or the password is wrong".to_owned(), is_denied: true }
}

/// Compares hashes under a new key, so that the time tells nothing about the password.
fn is_same(one: &str, other: &str) -> bool {
    let key = RandomState::new();
    key.hash_one(one) == key.hash_one(other) && one == other
}

fn of_file(path: &Path, source: Arc<dyn Source>) -> Result<LogIn, Error> {
    let users = settings::users(path)?;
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
