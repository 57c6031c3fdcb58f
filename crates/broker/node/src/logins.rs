//! Who the clients are: their logins, and the credentials that check them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use milepost_config::random::Random;
use milepost_config::{BrokerSettings, ListenerId, LoginSettings};
use milepost_login::scram::{Credential, Example, Hash, Iterations, NONCE_BYTES, nonce};
use milepost_login::{
    Authenticated, Framing, Handshake, Kind, MovedLogin, NewUser, Refusal, Step, TokenError, TokenUser, Users,
};
use milepost_metadata::{
    Credentials, LOGIN_SECRET_BYTES, MetadataChange, MetadataLog, MetadataRecord, ScramCredential,
};
use milepost_model::{Now, Secret};
use milepost_wire::ApiKey;

use super::request::{ConnectionId, RequestKey};
use crate::access::Principal;
use crate::audit::writer::Audit;
use crate::connections::table::Connections;
use crate::quotas::Quotas;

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
        // Like some other user, so that a client cannot tell from the answer that the user does not exist.
        // Which one has nothing to do with the names: otherwise the answers for names nearby would tell where
        // a user is between them.
        let secret = self.0.secret().cloned().unwrap_or_default();
        let place = hash.sign(secret.expose(), format!("example {user}").as_bytes());
        let example = self.0.some_scram(mechanism_code(hash), Secret::new(place.as_ref()));
        let example = example.and_then(|other| {
            Some(Example { iterations: Iterations::new(other.iterations).ok()?, salt: &other.salt })
        });
        Credential::decoy(hash, &secret, user, example.unwrap_or_default())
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

/// The records that logins need and that are missing: the users that the server was started with, and the
/// secret.
pub(crate) fn first_records(
    users: Vec<NewUser>,
    settings: &BrokerSettings,
    metadata: &MetadataLog,
    random: &mut dyn Random,
) -> Vec<MetadataRecord> {
    let credentials = metadata.image().credentials();
    let mut records = Vec::new();
    for NewUser { name, hash, credential } in users {
        if credentials.scram_of(&name).any(|known| known.mechanism == mechanism_code(hash)) {
            tracing::info!("user {name:?} exists already and keeps its password");
        } else if credentials.was_deleted(&name) {
            tracing::warn!(
                "not creating user {name:?}, who was deleted; remove the name from --add-scram, or use another one"
            );
        } else {
            tracing::info!("creating user {name:?}");
            records.push(stored(&name, hash, credential));
        }
    }
    let mut logins = settings.listeners.iter().filter_map(|listener| listener.security.login.as_ref());
    let has_scram =
        |login: &LoginSettings| login.policy.offers.iter().any(|offer| offer.mechanism.hash().is_some());
    if credentials.secret().is_none() && logins.any(has_scram) {
        let mut secret = [0; LOGIN_SECRET_BYTES];
        random.fill(&mut secret);
        records.push(MetadataRecord::LoginSecret(Secret::new(secret)));
    }
    records
}

/// Checks whether the client may send this frame now. Returns what the frame contains.
///
/// # Errors
/// Why the connection must be closed.
pub(crate) fn check(
    connections: &Connections,
    now: Now,
    id: ConnectionId,
    frame: &[u8],
) -> Result<Framing, &'static str> {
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

/// The login of a connection that moves to the next owner of the journal; `None` if there is none.
///
/// # Errors
/// Why the connection cannot move.
pub(crate) fn to_move(
    connections: &Connections,
    credentials: &Credentials,
    now: Now,
    id: ConnectionId,
) -> Result<Option<MovedLogin>, &'static str> {
    let moved = connections.login(id).map_or(Ok(None), |login| login.to_move(now.monotonic))?;
    Ok(moved.map(|moved| MovedLogin { salt: salt_of(credentials, &moved).map(<[u8]>::to_vec), ..moved }))
}

/// The salt of the stored credential that the login has used, if there is one.
fn salt_of<'a>(credentials: &'a Credentials, login: &MovedLogin) -> Option<&'a [u8]> {
    let code = mechanism_code(login.mechanism.hash()?);
    let known = credentials.scram_of(&login.user).find(|known| known.mechanism == code);
    known.map(|known| known.salt.as_slice())
}

/// A view for one step of a login.
pub(crate) struct Logins<'a> {
    connections: &'a mut Connections,
    credentials: &'a Credentials,
    quotas: &'a mut Quotas,
    audit: &'a Audit,
    counts: &'a mut LoginCounts,
    random: &'a mut dyn Random,
}

impl<'a> Logins<'a> {
    pub(crate) fn new(
        connections: &'a mut Connections,
        credentials: &'a Credentials,
        quotas: &'a mut Quotas,
        audit: &'a Audit,
        counts: &'a mut LoginCounts,
        random: &'a mut dyn Random,
    ) -> Self {
        Self { connections, credentials, quotas, audit, counts, random }
    }

    /// Takes over the login that the client of a new connection has made at an earlier owner. The login
    /// counts if the listener has the mechanism and the user still exists. The user is checked here, because
    /// no owner can close a silent connection of a deleted user.
    pub(crate) fn resume_login(&mut self, now: Now, id: ConnectionId, moved: MovedLogin) {
        // With another salt, the user may have been deleted and created again.
        let is_same = |salt: &[u8]| moved.salt.as_deref().is_none_or(|earlier| earlier == salt);
        if moved.mechanism.hash().is_some() && !salt_of(self.credentials, &moved).is_some_and(is_same) {
            return tracing::info!(
                "user {:?} was deleted or changed, and must authenticate again",
                moved.user
            );
        }
        let connections = &mut *self.connections;
        let principal = Principal::user(&moved.user);
        if connections.login_mut(id).is_some_and(|login| login.resume(now.monotonic, moved)) {
            connections.set_principal(id, principal);
        }
    }

    /// Closes the connections whose logins rest on credentials that these changes delete.
    pub(crate) fn disconnect_deleted_users(&mut self, changes: &[MetadataChange]) {
        let mut deleted: BTreeMap<&str, Vec<i8>> = BTreeMap::new();
        for change in changes {
            if let MetadataChange::CredentialDeleted(user, mechanism) = change {
                deleted.entry(user).or_default().push(*mechanism);
            }
        }
        if deleted.is_empty() {
            return;
        }
        let connections = &mut *self.connections;
        let mut connections_by_user: BTreeMap<&str, BTreeSet<ConnectionId>> = BTreeMap::new();
        for (id, login) in connections.logins() {
            if let Some((hash, user)) = login.credential()
                && let Some((user, mechanisms)) = deleted.get_key_value(user)
                && mechanisms.contains(&mechanism_code(hash))
            {
                connections_by_user.entry(user).or_default().insert(id);
            }
        }
        for (user, ids) in connections_by_user {
            tracing::info!(connections = ids.len(), "closing the connections of the deleted user {user:?}");
            for id in ids {
                connections.close(id);
            }
        }
    }

    /// The client of a request got the versions of the server.
    pub(crate) fn note_versions(&mut self, key: &RequestKey) {
        if let Some(login) = self.connections.login_mut(key.connection) {
            login.note_versions();
        }
    }

    /// The client names a mechanism. Returns the names of those that it can use too.
    pub(crate) fn begin_login(
        &mut self,
        now: Now,
        key: &RequestKey,
        mechanism: &str,
        framing: Framing,
    ) -> (Handshake, Vec<&'static str>) {
        let Some(login) = self.connections.login_mut(key.connection) else {
            return (Handshake::OutOfPlace, Vec::new());
        };
        match login.handshake(now.monotonic, mechanism, framing) {
            Handshake::OutOfPlace => (Handshake::OutOfPlace, Vec::new()),
            answer => (answer, login.mechanisms().collect()),
        }
    }

    /// Handles the client's next message of the SASL mechanism.
    pub(crate) fn continue_login(&mut self, now: Now, key: &RequestKey, message: &[u8]) -> Step {
        let mut random = [0; NONCE_BYTES];
        self.random.fill(&mut random);
        let Some(login) = self.connections.login_mut(key.connection) else { return Step::OutOfPlace };
        let was_logged_in = login.user().is_some();
        let was_refused = login.refusal().is_some();
        let step = login.authenticate(now.monotonic, message, &Stored(self.credentials), &nonce(random));
        if !was_refused {
            self.note_step(key, was_logged_in, &step);
        }
        step
    }

    /// Counts and logs the result of a login.
    fn note_step(&mut self, key: &RequestKey, was_logged_in: bool, step: &Step) {
        let host = &key.session.host;
        match step {
            Step::Done(Authenticated { user, .. }) => {
                self.connections.set_principal(key.connection, Principal::user(user));
                // Other limits can apply to the user than to the anonymous client of the requests before the
                // login.
                self.quotas.forget(key.connection);
                let counts = &mut *self.counts;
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
                self.counts.failed += 1;
                self.audit.note_failed_login(key, user.as_deref().unwrap_or_default(), why);
            }
            Step::Continue(_) | Step::Check(_) | Step::Close(_) | Step::OutOfPlace => {}
        }
    }

    /// Continues a login whose token another thread has checked.
    pub(crate) fn finish_check(
        &mut self,
        now: Now,
        key: &RequestKey,
        checked: Result<TokenUser, TokenError>,
    ) -> Step {
        let Some(login) = self.connections.login_mut(key.connection) else { return Step::OutOfPlace };
        let was_logged_in = login.user().is_some();
        let step = login.finish_check(now, checked);
        // A refusal counts at once, because the client may leave instead of confirming it.
        let refused = login.refusal().cloned().map(Step::Refused);
        self.note_step(key, was_logged_in, refused.as_ref().unwrap_or(&step));
        step
    }

    /// Notes the principal that a client's certificate has shown, or the reason why the certificate was
    /// refused.
    pub(crate) fn note_certificate(
        &mut self,
        listener: ListenerId,
        peer: SocketAddr,
        result: Result<&Principal, &str>,
    ) {
        if result.is_err() {
            self.counts.failed += 1;
        }
        self.audit.note_certificate(listener, peer, result);
    }
}
