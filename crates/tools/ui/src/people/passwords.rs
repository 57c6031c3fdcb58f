//! Logins with the passwords in a file of users.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use milepost_ops::Error;
use milepost_ops::settings::{self, Password};

use super::is_same_secret;
use crate::{Access, Backend, Problem};

/// The accepted costs of bcrypt. A hash with a higher cost takes seconds, and each attempt to log in would
/// keep a processor that busy.
const COSTS: std::ops::RangeInclusive<u32> = 4..=14;

impl Access {
    /// Lets the people in a file of users log in. They all get the same source.
    ///
    /// # Errors
    /// If the file is invalid.
    pub fn with_users_file(path: &Path, source: Arc<dyn Backend>) -> Result<Self, Error> {
        let users = settings::users(path)?;
        for (name, password) in &users {
            if matches!(password, Password::Hashed(hash) if !is_usable_hash(hash)) {
                return Err(Error::Usage(format!(
                    "{}: {name:?} has no hash of bcrypt with a cost from {} to {}; make one with `htpasswd -nB -C 10 NAME`",
                    path.display(),
                    COSTS.start(),
                    COSTS.end()
                )));
            }
        }

        Ok(Self::Login(Box::new(move |name, password| {
            if is_accepted(&users, name, password) { Ok(Arc::clone(&source)) } else { Err(Problem::denied()) }
        })))
    }
}

/// Whether the user exists, and has this password.
fn is_accepted(users: &BTreeMap<String, Password>, name: &str, attempt: &str) -> bool {
    if let Some(password) = users.get(name) {
        return verify(password, attempt);
    }

    // An unknown name must take as long as a known one, so the attempt is checked against another user's
    // hash, and then refused.
    if let Some(decoy) = users.values().find(|password| matches!(password, Password::Hashed(_))) {
        std::hint::black_box(verify(decoy, attempt));
    }
    false
}

fn verify(password: &Password, attempt: &str) -> bool {
    match password {
        Password::Plain(text) => is_same_secret(text, attempt),
        Password::Hashed(hash) => bcrypt::verify(attempt, hash).unwrap_or(false),
    }
}

fn is_usable_hash(text: &str) -> bool {
    text.parse::<bcrypt::HashParts>().is_ok_and(|parts| COSTS.contains(&parts.get_cost()))
}
