//! The sources of a page: that of the profile, and one for each user of the cluster who logs in.
//!
//! A [`Backend`] reads and changes positions with the rights of one login.
//!
//! Kafka's ACLs cannot protect the files that milepost keeps on its own machine. So with `--login`, the web
//! UI restricts the features that read those files:
//!
//! - It does not show an offset history that is stored in a local folder, or the operation log, which lists
//!   past changes.
//! - The Undo button reverts only the person's own changes on this page.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use milepost_client::{Hash, Login, User};
use milepost_ops::Error;

use super::principal::Principal;
use super::setup::Setup;
use crate::people::is_same_secret;
use crate::{Access, Backend, LogIn, Problem, lock};

/// The mechanisms that take a name and a password, the best first.
pub const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];

impl Access {
    /// Lets people log in as users of the cluster, with the first of these [`MECHANISMS`] that works.
    ///
    /// # Errors
    /// If the page shows anything but one Kafka cluster, or the settings of that cluster are invalid.
    pub fn with_cluster_logins(setup: &Arc<Setup>, mechanisms: Vec<String>) -> Result<Self, Error> {
        setup.check_for_logins()?;
        Ok(Self::Login(cluster_login(Arc::clone(setup), mechanisms)))
    }
}

impl Setup {
    /// Returns the source that uses the login of the profile. It connects only when it is asked for
    /// something.
    pub fn source(self: &Arc<Self>) -> Arc<dyn Backend> {
        Arc::new(Principal::new(Arc::clone(self), None))
    }
}

/// A source that sessions use, and the password with which it was opened.
struct OpenSource {
    password: String,
    source: Weak<dyn Backend>,
}

/// Returns the function that logs a person in to the cluster. Sessions with the same name and password share
/// a source, and no others do.
fn cluster_login(setup: Arc<Setup>, mechanisms: Vec<String>) -> LogIn {
    let sources_by_user: Mutex<BTreeMap<String, OpenSource>> = Mutex::default();
    Box::new(move |name, password| {
        // The cluster checks each login, also if the user has a source already.
        let user = User { name: name.to_owned(), password: password.to_owned() };
        let principal = try_mechanisms(&setup, &mechanisms, &user)?;

        let mut sources_by_user = lock(&sources_by_user);
        // A source ends with the last session that uses it, and its password is then forgotten too.
        sources_by_user.retain(|_, open| open.source.strong_count() > 0);
        let existing = match sources_by_user.get(name) {
            Some(open) if is_same_secret(&open.password, password) => open.source.upgrade(),
            _ => None,
        };

        let source = existing.unwrap_or_else(|| Arc::new(principal));
        sources_by_user
            .insert(user.name, OpenSource { password: user.password, source: Arc::downgrade(&source) });
        Ok(source)
    })
}

/// Returns a principal with the first mechanism with which the cluster accepts the user.
fn try_mechanisms(setup: &Arc<Setup>, mechanisms: &[String], user: &User) -> Result<Principal, Problem> {
    for mechanism in mechanisms {
        let login = match mechanism.as_str() {
            "SCRAM-SHA-512" => Login::Scram(Hash::Sha512, user.clone()),
            "SCRAM-SHA-256" => Login::Scram(Hash::Sha256, user.clone()),
            _ => Login::Plain(user.clone()),
        };
        let principal = Principal::new(Arc::clone(setup), Some(login));

        // A page with such logins has only one cluster.
        match principal.connect(0) {
            Ok(_) => return Ok(principal),
            // The user may have a password for only one of the mechanisms.
            Err(problem) if problem.is_denied() => {}
            Err(problem) => return Err(problem),
        }
    }
    Err(Problem::denied())
}
