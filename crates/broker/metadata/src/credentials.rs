//! The credentials with which users log in.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use milepost_model::Secret;
use milepost_records::metadata as records;

/// The size of [`Credentials::secret`].
pub const LOGIN_SECRET_BYTES: usize = 32;

/// What checks the password of a user with SCRAM. Neither keys nor salt are printed.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// The name of the user.
    pub user: String,
    /// 1 is SCRAM-SHA-256, 2 SCRAM-SHA-512, as in Kafka's requests.
    pub mechanism: i8,
    /// How often the password was hashed.
    pub iterations: i32,
    /// What was added to the password.
    pub salt: Vec<u8>,
    /// Checks the client's proof.
    pub stored_key: Secret,
    /// Creates the server's proof.
    pub server_key: Secret,
}

impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { user, mechanism, iterations, salt: _, stored_key: _, server_key: _ } = self;
        f.debug_struct("ScramCredential")
            .field("user", user)
            .field("mechanism", mechanism)
            .field("iterations", iterations)
            .finish_non_exhaustive()
    }
}

impl ScramCredential {
    pub(crate) fn record(&self) -> records::ScramCredential<'_> {
        records::ScramCredential {
            of: records::ScramUser { user: &self.user, mechanism: self.mechanism },
            iterations: self.iterations,
            salt: &self.salt,
            stored_key: self.stored_key.expose(),
            server_key: self.server_key.expose(),
        }
    }
}

impl From<records::ScramCredential<'_>> for ScramCredential {
    fn from(record: records::ScramCredential<'_>) -> Self {
        Self {
            user: record.of.user.to_owned(),
            mechanism: record.of.mechanism,
            iterations: record.iterations,
            salt: record.salt.to_vec(),
            stored_key: Secret::new(record.stored_key),
            server_key: Secret::new(record.server_key),
        }
    }
}

/// All credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Credentials {
    scram: BTreeMap<(String, i8), Arc<ScramCredential>>,
    /// The same by mechanism and stored key. Nobody can guess this order, and it has nothing to do with the
    /// names.
    by_key: BTreeMap<(i8, Secret), Arc<ScramCredential>>,
    pub(crate) secret: Option<Secret>,
    /// The users from whom a password was deleted.
    pub(crate) deleted: BTreeSet<String>,
}

impl Credentials {
    /// The credentials for SCRAM, in the order of the names of their users and then of the mechanisms.
    pub fn scram(&self) -> impl Iterator<Item = &Arc<ScramCredential>> {
        self.scram.values()
    }

    /// The credentials of a user, in the order of the mechanisms.
    pub fn scram_of(&self, user: &str) -> impl Iterator<Item = &Arc<ScramCredential>> {
        self.scram_from(user).take_while(move |credential| credential.user == user)
    }

    /// The credential of some user for this mechanism. `place` decides which, and random places select all of
    /// them. The same place selects the same credential as long as that exists and no other comes close.
    #[must_use]
    pub fn some_scram(&self, mechanism: i8, place: Secret) -> Option<&Arc<ScramCredential>> {
        let first_from = |place| {
            let next = self.by_key.range((mechanism, place)..).next();
            next.filter(|((other, _), _)| *other == mechanism).map(|(_, credential)| credential)
        };
        first_from(place).or_else(|| first_from(Secret::default()))
    }

    /// Whether a password of this user was ever deleted. The user may have another one now.
    #[must_use]
    pub fn was_deleted(&self, user: &str) -> bool {
        self.deleted.contains(user)
    }

    /// Random bytes that nobody else knows, for answers about users who do not exist. `None` if no listener
    /// has ever needed them.
    #[must_use]
    pub fn secret(&self) -> Option<&Secret> {
        self.secret.as_ref()
    }

    fn scram_from<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Arc<ScramCredential>> + use<'a> {
        let from = Bound::Included((user.to_owned(), i8::MIN));
        self.scram.range((from, Bound::Unbounded)).map(|(_, credential)| credential)
    }

    pub(crate) fn insert(&mut self, credential: &Arc<ScramCredential>) {
        self.remove(&credential.user, credential.mechanism);
        self.scram.insert((credential.user.clone(), credential.mechanism), Arc::clone(credential));
        self.by_key.insert((credential.mechanism, credential.stored_key.clone()), Arc::clone(credential));
    }

    /// Returns whether there was one.
    pub(crate) fn remove(&mut self, user: &str, mechanism: i8) -> bool {
        let removed = self.scram.remove(&(user.to_owned(), mechanism));
        removed.is_some_and(|removed| {
            self.by_key.remove(&(mechanism, removed.stored_key.clone()));
            true
        })
    }
}
