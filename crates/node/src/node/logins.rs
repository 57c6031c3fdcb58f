//! Who the clients are: their logins, the credentials that check them, and failed logins whose answers are held back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_login::scram::{Credential, Example, Hash, Iterations, NONCE_BYTES, nonce};
use milepost_login::{Authenticated, Framing, Handshake, Kind, MovedLogin, NewUser, Refusal, Step, Users};
use milepost_metadata::{Credentials, MetadataChange, MetadataLog, MetadataRecord, ScramCredential};
use milepost_model::{Instant, Now, Offset, Secret};
use milepost_wire::ApiKey;

use super::Node;
use super::request::{ConnectionId, RequestKey};
use super::token_checks::TokenChecks;
use crate::access::{ClusterPermit, Principal};
use crate::errors::Refusal as ApiRefusal;
use milepost_config::random::Random;
use milepost_config::{BrokerSettings, Listener, LoginSettings};

/// Bytes of the secret for answers about users who do not exist.
const SECRET_BYTES: usize = 32;

/// What happened to logins. Kafka's metrics have the same names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginCounts {
    /// `successful-authentication-total`.
    pub successful: u64,
    /// `successful-reauthentication-total`: logins that were renewed.
    pub renewed: u64,
    /// `failed-authentication-total`.
    pub failed: u64,
}

/// Answers a failed login.
type Refuse = Box<dyn FnOnce(&Node, &RequestKey)>;

/// A failed login that has no answer yet.
pub(super) struct FailedLogin {
    key: RequestKey,
    refuse: Refuse,
}

/// The logins of a node.
#[derive(Default)]
pub(super) struct Logins {
    /// Whether any listener wants its clients to log in.
    is_required: bool,
    /// The first users are not durable yet, and clients must wait.
    pub(super) awaits_records: bool,
    /// By the time of the answer. Each has a connection that sends nothing meanwhile.
    held: BTreeMap<(Instant, u64), FailedLogin>,
    next: u64,
    pub(super) checks: TokenChecks,
    pub(super) counts: LoginCounts,
}

impl Logins {
    pub(super) fn new(listeners: &[Listener]) -> Self {
        let is_required = listeners.iter().any(|listener| listener.security.login.is_some());
        Self { is_required, ..Self::default() }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.held.first_key_value().map(|((due, _), _)| *due)
    }

    /// Takes the failed logins that have no answer yet, and those whose token is not checked, because nobody may wait any longer.
    pub(super) fn take_all(&mut self) -> (Vec<FailedLogin>, Vec<RequestKey>) {
        // There is no wildcard here, so that a new kind of wait cannot be forgotten.
        let Self { held, checks, is_required: _, awaits_records: _, next: _, counts: _ } = self;
        (std::mem::take(held).into_values().collect(), checks.take_all())
    }
}

/// The stored credentials, in the form in which a login needs them.
struct Stored<'a>(&'a Credentials);

impl Users for Stored<'_> {
    fn credential(&self, hash: Hash, user: &str) -> Credential {
        let mut known =
            self.0.scram_of(user).filter(|credential| credential.mechanism == mechanism_code(hash));
        if let Some(known) = known.next() {
            match Iterations::new(known.iterations) {
                Ok(iterations) => {
                    return Credential {
                        iterations,
                        salt: known.salt.clone(),
                        stored_key: known.stored_key.clone(),
                        server_key: known.server_key.clone(),
                    };
                }
                Err(error) => tracing::warn!("the password of user {user:?} cannot be used: {error}"),
            }
        }
        // Like some other user, so that a client cannot tell from the answer that the user does not exist. Which one has nothing to do with
        // the names: otherwise the answers for names nearby would tell where a user is between them.
        let secret = self.0.secret().cloned().unwrap_or_default();
        let place = hash.sign(secret.expose(), format!("example {user}").as_bytes());
        let example = self.0.some_scram(mechanism_code(hash), Secret::new(place.as_ref()));
        let example = example.and_then(|other| {
            Some(Example { iterations: Iterations::new(other.iterations).ok()?, salt: &other.salt })
        });
        Credential::of_nobody(hash, &secret, user, example.unwrap_or_default())
    }
}

/// Kafka's number of a mechanism.
pub(crate) const fn mechanism_code(hash: Hash) -> i8 {
    match hash {
        Hash::Sha256 => 1,
        Hash::Sha512 => 2,
    }
}

/// A credential as it is stored.
pub(crate) fn stored(user: &str, hash: Hash, credential: Credential) -> MetadataRecord {
    MetadataRecord::ScramCredential(Arc::new(ScramCredential {
        user: user.to_owned(),
        mechanism: mechanism_code(hash),
        iterations: credential.iterations.get(),
        salt: credential.salt,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
    }))
}

/// The records that logins need and that are missing: the users that the server was started with, and the secret.
pub(super) fn first_records(
    settings: &mut BrokerSettings,
    metadata: &MetadataLog,
    random: &mut dyn Random,
) -> Vec<MetadataRecord> {
    let credentials = metadata.image().credentials();
    let mut records = Vec::new();
    for NewUser { name, hash, credential } in std::mem::take(&mut settings.first_users) {
        if credentials.scram_of(&name).any(|known| known.mechanism == mechanism_code(hash)) {
            tracing::info!("user {name:?} exists already and keeps its password");
        } else {
            tracing::info!("creating user {name:?}");
            records.push(stored(&name, hash, credential));
        }
    }
    let mut logins = settings.listeners.iter().filter_map(|listener| listener.security.login.as_ref());
    let has_scram =
        |login: &LoginSettings| login.policy.offers.iter().any(|offer| offer.mechanism.hash().is_some());
    if credentials.secret().is_none() && logins.any(has_scram) {
        let mut secret = [0; SECRET_BYTES];
        random.fill(&mut secret);
        records.push(MetadataRecord::LoginSecret(Secret::new(secret)));
    }
    records
}

impl Node {
    /// How the clients of a connection's listener log in.
    fn login_settings(&self, key: &RequestKey) -> Option<&LoginSettings> {
        self.settings.listeners.get(key.session.listener.0)?.security.login.as_ref()
    }

    /// Whether the client of a connection may send ordinary requests.
    #[must_use]
    pub fn is_logged_in(&self, id: ConnectionId) -> bool {
        self.connections.borrow().login(id).is_none_or(|login| login.user().is_some())
    }

    /// The login of a connection that moves to the next owner of the journal; `None` if there is none.
    ///
    /// # Errors
    /// Why the connection cannot move.
    pub fn login_to_move(&self, now: Now, id: ConnectionId) -> Result<Option<MovedLogin>, &'static str> {
        let moved =
            self.connections.borrow().login(id).map_or(Ok(None), |login| login.to_move(now.monotonic))?;
        Ok(moved.map(|moved| MovedLogin { salt: self.salt_of(&moved).map(<[u8]>::to_vec), ..moved }))
    }

    /// The salt of the stored credential that the login has used, if there is one.
    fn salt_of(&self, login: &MovedLogin) -> Option<&[u8]> {
        let code = mechanism_code(login.mechanism.hash()?);
        let known = self.image().credentials().scram_of(&login.user).find(|known| known.mechanism == code);
        known.map(|known| known.salt.as_slice())
    }

    /// The client of a new connection has logged in at an earlier owner. That counts if the listener has the mechanism, and the user
    /// was not deleted meanwhile: a silent connection has no owner that could close it.
    pub fn resume_login(&mut self, now: Now, id: ConnectionId, moved: MovedLogin) {
        // With another salt, the user may have been deleted and created again.
        let is_same = |salt: &[u8]| moved.salt.as_deref().is_none_or(|earlier| earlier == salt);
        if moved.mechanism.hash().is_some() && !self.salt_of(&moved).is_some_and(is_same) {
            return tracing::info!("user {:?} was deleted or changed, and must log in again", moved.user);
        }
        let (connections, principal) = (self.connections.get_mut(), Principal::user(&moved.user));
        if connections.login_mut(id).is_some_and(|login| login.resume(now.monotonic, moved)) {
            connections.set_principal(id, principal);
        }
    }

    /// Closes the connections whose logins rest on credentials that these changes delete.
    pub(super) fn disconnect_deleted_users(&mut self, changes: &[MetadataChange]) {
        let mut deleted: BTreeMap<&str, Vec<i8>> = BTreeMap::new();
        for change in changes {
            if let MetadataChange::CredentialDeleted(user, mechanism) = change {
                deleted.entry(user).or_default().push(*mechanism);
            }
        }
        if deleted.is_empty() {
            return;
        }
        let connections = self.connections.get_mut();
        let mut of_users: BTreeMap<&str, BTreeSet<ConnectionId>> = BTreeMap::new();
        for (id, login) in connections.logins() {
            if let Some((hash, user)) = login.credential()
                && let Some((user, mechanisms)) = deleted.get_key_value(user)
                && mechanisms.contains(&mechanism_code(hash))
            {
                of_users.entry(user).or_default().insert(id);
            }
        }
        for (user, ids) in of_users {
            tracing::info!(connections = ids.len(), "closing the connections of the deleted user {user:?}");
            ids.into_iter().for_each(|id| connections.close(id));
        }
    }

    /// Checks whether the client may send this frame now. Returns what the frame contains.
    ///
    /// # Errors
    /// Why the connection must be closed.
    pub(crate) fn check_login(
        &self,
        now: Now,
        id: ConnectionId,
        frame: &[u8],
    ) -> Result<Framing, &'static str> {
        if !self.logins.is_required {
            return Ok(Framing::Requests);
        }
        let connections = self.connections.borrow();
        let Some(login) = connections.login(id) else { return Ok(Framing::Requests) };
        let framing = login.framing();
        let api = frame.first_chunk().and_then(|code| ApiKey::from_code(i16::from_be_bytes(*code)));
        let kind = match (framing, api) {
            (Framing::Raw, _) | (_, Some(ApiKey::SaslAuthenticate)) => Kind::Authenticate,
            (_, Some(ApiKey::SaslHandshake)) => Kind::Handshake,
            (_, Some(ApiKey::ApiVersions)) => Kind::Versions,
            _ => Kind::Other,
        };
        login.admit(now.monotonic, kind).map(|()| framing)
    }

    /// The client of a request got the versions of the server.
    pub(crate) fn note_versions(&self, key: &RequestKey) {
        if let Some(login) = self.connections.borrow_mut().login_mut(key.connection) {
            login.note_versions();
        }
    }

    /// The client names a mechanism. Returns the names of those that it can use too.
    pub(crate) fn begin_login(
        &self,
        now: Now,
        key: &RequestKey,
        mechanism: &str,
        framing: Framing,
    ) -> (Handshake, Vec<&'static str>) {
        let mut connections = self.connections.borrow_mut();
        let Some(login) = connections.login_mut(key.connection) else {
            return (Handshake::OutOfPlace, Vec::new());
        };
        match login.handshake(now.monotonic, mechanism, framing) {
            Handshake::OutOfPlace => (Handshake::OutOfPlace, Vec::new()),
            answer => (answer, login.mechanisms().collect()),
        }
    }

    /// The client sends a message of the mechanism.
    pub(crate) fn continue_login(&mut self, now: Now, key: &RequestKey, message: &[u8]) -> Step {
        let mut random = [0; NONCE_BYTES];
        self.random.fill(&mut random);
        let mut connections = self.connections.borrow_mut();
        let Some(login) = connections.login_mut(key.connection) else { return Step::OutOfPlace };
        let (was_logged_in, was_refused) = (login.user().is_some(), login.refusal().is_some());
        let step =
            login.authenticate(now.monotonic, message, &Stored(self.image().credentials()), &nonce(random));
        drop(connections);
        if !was_refused {
            self.note_step(key, was_logged_in, &step);
        }
        step
    }

    /// Counts and logs the result of a login.
    pub(super) fn note_step(&mut self, key: &RequestKey, was_logged_in: bool, step: &Step) {
        let host = &key.session.host;
        match step {
            Step::Done(Authenticated { user, .. }) => {
                self.connections.get_mut().set_principal(key.connection, Principal::user(user));
                // Other limits can apply to the user than to the anonymous client of the requests before the login.
                self.quotas.forget(key.connection);
                let counts = &mut self.logins.counts;
                let (count, what) = if was_logged_in {
                    (&mut counts.renewed, "renewed the login")
                } else {
                    (&mut counts.successful, "logged in")
                };
                *count += 1;
                self.audit.note_login(key, user, was_logged_in);
                tracing::debug!("user {user:?} from {host} {what}");
            }
            Step::Refused(Refusal { user, why, .. }) => {
                self.logins.counts.failed += 1;
                self.audit.note_failed_login(key, user.as_deref().unwrap_or_default(), why);
            }
            Step::Continue(_) | Step::Check(_) | Step::Close(_) | Step::OutOfPlace => {}
        }
    }

    /// Holds back the answer to a failed login, so that passwords cannot be tried quickly. The node takes nothing from the connection
    /// meanwhile.
    pub(crate) fn refuse_login_later(
        &mut self,
        now: Now,
        key: &RequestKey,
        refuse: impl FnOnce(&Self, &RequestKey) + 'static,
    ) {
        let delay_ms = self.login_settings(key).map_or(0, |login| login.failure_delay_ms);
        self.connections.get_mut().hold(key.connection);
        let due = (now.monotonic.plus_ms(delay_ms), self.logins.next);
        self.logins.next += 1;
        self.logins.held.insert(due, FailedLogin { key: key.clone(), refuse: Box::new(refuse) });
        if let Some(waker) = &self.waker {
            waker();
        }
    }

    /// Answers the failed logins whose time has come, and closes their connections.
    pub(super) fn refuse_due_logins(&mut self, now: Instant) {
        while let Some(first) = self.logins.held.first_entry().filter(|first| first.key().0 <= now) {
            let login = first.remove();
            self.refuse_login(login);
        }
    }

    /// Answers a failed login, and closes its connection.
    pub(super) fn refuse_login(&mut self, FailedLogin { key, refuse }: FailedLogin) {
        refuse(self, &key);
        self.connections.get_mut().close(key.connection);
    }

    /// The credentials of all users.
    pub(crate) fn credentials(&self, _: &ClusterPermit<'_>) -> &Credentials {
        self.image().credentials()
    }

    /// Writes changes of credentials, all or none. Returns the position of the last record.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn change_credentials(
        &mut self,
        _: &ClusterPermit<'_>,
        records: Vec<MetadataRecord>,
        now: Now,
    ) -> Result<Offset, ApiRefusal> {
        self.propose_all(records, now)
    }
}
