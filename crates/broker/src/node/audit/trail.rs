//! The events that wait to be written, and the requests that may become events.

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;

use hashbrown::HashMap;
use milepost_access::Resource as Guarded;
use milepost_model::{Instant, KeyedHash, Now, Timestamp};
use milepost_wire::{ApiKey, ErrorCode};

use super::Outcome;
use super::draft::Draft;
use super::repeats::{Passed, Repeats};
use crate::access::Session;
use crate::audit::{AuditBatch, Change, Client, Event, Resource, Value};
use crate::config::Listener;
use crate::node::{ConnectionId, RequestKey};

/// The most memory of events that wait to be written. Beyond it, new ones are dropped and counted.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The same for denied requests and failed logins, so that they leave room for changes.
const WAITING_REFUSALS_BYTES_MAX: usize = WAITING_BYTES_MAX / 2;

/// The trail, if the server has an audit log. In a cell, because responses only borrow the node.
#[derive(Default)]
pub(crate) struct Audit(Option<RefCell<Trail>>);

pub(super) struct Trail {
    now: Now,
    listeners: Vec<String>,
    /// How the clients of connections call themselves.
    client_ids: HashMap<ConnectionId, String, foldhash::fast::FixedState>,
    /// The requests without a response that may change something, by connection and place.
    begun: BTreeMap<(ConnectionId, u64), (Client, Vec<Draft>)>,
    /// The topics that Metadata requests are creating. Each has a record that is not durable yet.
    pub(super) auto_created: Vec<(Client, String)>,
    repeats: Repeats,
    events: Vec<Event>,
    events_bytes: usize,
    /// Events that were dropped since the last batch.
    dropped: u64,
    /// Events that were dropped since the start.
    dropped_total: u64,
}

/// The events of a batch.
#[derive(Clone, Copy)]
pub(super) enum Which {
    /// Those whose time has come.
    Due,
    /// Also those that could still stand for more requests.
    All,
}

impl Audit {
    /// `hash`: with a secret key.
    pub(crate) fn new(listeners: &[Listener], hash: KeyedHash) -> Self {
        Self(Some(RefCell::new(Trail {
            now: Now { monotonic: Instant(0), wall: Timestamp(0) },
            listeners: listeners.iter().map(|listener| listener.name.clone()).collect(),
            client_ids: HashMap::default(),
            begun: BTreeMap::new(),
            auto_created: Vec::new(),
            repeats: Repeats::new(hash),
            events: Vec::new(),
            events_bytes: 0,
            dropped: 0,
            dropped_total: 0,
        })))
    }

    pub(super) fn trail(&self) -> Option<RefMut<'_, Trail>> {
        self.0.as_ref().map(RefCell::borrow_mut)
    }

    /// The node was called at this time.
    pub(crate) fn set_now(&mut self, now: Now) {
        if let Some(trail) = &mut self.0 {
            trail.get_mut().now = now;
        }
    }

    /// When events are due that stand for several requests.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.trail()?.repeats.next_deadline()
    }

    pub(crate) fn disconnect(&mut self, id: ConnectionId) {
        if let Some(trail) = &mut self.0 {
            trail.get_mut().client_ids.remove(&id);
        }
    }

    /// How many events were dropped since the start.
    pub(crate) fn dropped(&self) -> u64 {
        self.trail().map_or(0, |trail| trail.dropped_total)
    }

    /// The client may not use a resource.
    pub(crate) fn note_denied(&self, key: &RequestKey, resource: Guarded<'_>, code: ErrorCode) {
        let Some(mut trail) = self.trail() else { return };
        let resource = match resource {
            Guarded::Topic(name) => Resource::topic(name),
            Guarded::AnyTopic => Resource::topic("*"),
            Guarded::Group(id) => Resource::group(id),
            Guarded::TransactionalId(id) => Resource::new("transactional-id", id),
            Guarded::Cluster => Resource::new("cluster", milepost_access::CLUSTER_NAME),
        };
        let client = trail.client(key);
        trail.add_repeatable(key.api, &client, Outcome { resource, changes: Vec::new(), error: Some(code) });
    }

    /// This server has got or lost the journal. `owners`: the old and the new one, as far as it knows them.
    pub(crate) fn note_owner(&self, server: &str, owners: [Option<&str>; 2], cause: &str) {
        let Some(mut trail) = self.trail() else { return };
        let change = |name: &str, values: [Option<&str>; 2]| {
            let [old, new] = values.map(|value| value.map(|text| Value::Text(text.to_owned())));
            Change { name: name.to_owned(), old, new }
        };
        let changes = vec![change("owner", owners), change("cause", [None, Some(cause)])];
        let resource = Resource::new("cluster", milepost_access::CLUSTER_NAME);
        let client = Client { principal: format!("Server:{server}"), ..Client::default() };
        trail.add_outcome(ApiKey::AlterCluster, &client, Outcome { resource, changes, error: None });
    }

    /// A login failed. `user`: the name that the client gave.
    pub(crate) fn note_failed_login(&self, key: &RequestKey, user: &str) {
        let Some(mut trail) = self.trail() else { return };
        let error = Some(ErrorCode::SaslAuthenticationFailed);
        let outcome = Outcome { resource: Resource::user(user), changes: Vec::new(), error };
        let client = trail.client(key);
        trail.add_repeatable(ApiKey::SaslAuthenticate, &client, outcome);
    }
}

impl Trail {
    /// The client of a connection calls itself so.
    pub(super) fn note_client_id(&mut self, connection: ConnectionId, client_id: &str) {
        let known = self.client_ids.entry(connection).or_default();
        if known != client_id {
            client_id.clone_into(known);
        }
    }

    pub(super) fn client(&self, key: &RequestKey) -> Client {
        let Session { listener, principal, host } = &*key.session;
        Client {
            principal: principal.to_string(),
            client_id: self.client_ids.get(&key.connection).cloned().unwrap_or_default(),
            address: host.trim_start_matches('/').to_owned(),
            listener: self.listeners.get(listener.0).cloned().unwrap_or_default(),
        }
    }

    /// A request begins that may change something.
    pub(super) fn begin(&mut self, key: &RequestKey, drafts: Vec<Draft>) {
        let client = self.client(key);
        self.begun.insert((key.connection, key.sequence), (client, drafts));
    }

    /// The request has its response. `None`: it could not change anything.
    pub(super) fn take(&mut self, key: &RequestKey) -> Option<(Client, Vec<Draft>)> {
        self.begun.remove(&(key.connection, key.sequence))
    }

    /// A part of a request has this outcome.
    pub(super) fn add_outcome(&mut self, api: ApiKey, client: &Client, outcome: Outcome) {
        match (api, outcome.error) {
            // It was noted when it was denied.
            (
                _,
                Some(
                    ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed,
                ),
            ) => {}
            // Consumers that are in no group commit in the same way as people.
            (ApiKey::OffsetCommit, _) => self.add_repeatable(api, client, outcome),
            _ => {
                let event = self.event(api, client, outcome);
                self.push(event);
            }
        }
    }

    /// Adds an event that programs can cause again and again.
    fn add_repeatable(&mut self, api: ApiKey, client: &Client, outcome: Outcome) {
        let event = self.event(api, client, outcome);
        match self.repeats.pass(self.now.monotonic, event) {
            Passed::Now(event) => self.push(event),
            Passed::Later => {}
            Passed::TooMany => self.drop_one(),
        }
    }

    fn event(&self, api: ApiKey, client: &Client, outcome: Outcome) -> Event {
        let Outcome { resource, changes, error } = outcome;
        Event { time: self.now.wall, client: client.clone(), api, resource, changes, error, count: 1 }
    }

    fn push(&mut self, event: Event) {
        let max_bytes = if event.error.is_some() { WAITING_REFUSALS_BYTES_MAX } else { WAITING_BYTES_MAX };
        if self.events_bytes > max_bytes {
            return self.drop_one();
        }
        self.events_bytes += event.size_bytes();
        self.events.push(event);
    }

    fn drop_one(&mut self) {
        self.dropped += 1;
        self.dropped_total += 1;
    }

    /// Takes the events that can be written. `None`: there are none.
    pub(super) fn take_batch(&mut self, which: Which) -> Option<AuditBatch> {
        let added_up = match which {
            Which::Due => self.repeats.take_due(self.now.monotonic),
            Which::All => self.repeats.take_all(),
        };
        added_up.into_iter().for_each(|event| self.push(event));
        if self.events.is_empty() && self.dropped == 0 {
            return None;
        }
        self.events_bytes = 0;
        Some(AuditBatch {
            events: std::mem::take(&mut self.events),
            dropped: std::mem::take(&mut self.dropped),
            time: self.now.wall,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(error: Option<ErrorCode>) -> Outcome {
        let value = Value::Text("x".repeat(100_000));
        let changes = vec![Change { name: "setting".to_owned(), old: None, new: Some(value) }];
        Outcome { resource: Resource::topic("t"), changes, error }
    }

    #[test]
    fn events_that_nobody_takes_are_dropped_and_counted_and_refusals_first() {
        let audit = Audit::new(&[], KeyedHash::new(1));
        let mut trail = audit.trail().expect("it is on");
        let mut add = |error| {
            trail.add_outcome(ApiKey::IncrementalAlterConfigs, &Client::default(), outcome(error));
            trail.events.len()
        };
        let refused = (0..1_000).map(|_| add(Some(ErrorCode::InvalidConfig))).last();
        let all = (0..1_000).map(|_| add(None)).last();
        assert_eq!((refused, all), (Some(84), Some(168)), "8 MiB and 16 MiB");
        let batch = trail.take_batch(Which::Due).expect("there are events");
        assert_eq!((batch.events.len(), batch.dropped, trail.dropped_total), (168, 2_000 - 168, 2_000 - 168));
        assert_eq!(trail.take_batch(Which::Due), None);
        trail.add_outcome(ApiKey::IncrementalAlterConfigs, &Client::default(), outcome(None));
        assert_eq!(
            trail.take_batch(Which::Due).map(|batch| (batch.events.len(), batch.dropped)),
            Some((1, 0))
        );
    }
}
