//! The events that wait to be written, and the requests that may become events.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use milepost_config::{Listener, ListenerId};
use milepost_model::{Instant, KeyedHash, Now, Timestamp};
use milepost_wire::ApiKey;

use super::draft::Draft;
use super::moving::{Moving, Transactional};
use super::repeats::{Flush, PAUSE_MAX_MS, Repeats};
use super::sums::shorten;
use crate::audit::{Action, AuditBatch, Client, Event, Resource, cut};
use crate::request::{ConnectionId, RequestKey};

/// The most memory of events that wait to be written. Beyond it, new ones are dropped and counted.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The same for refusals and logins, so that they leave room for changes.
const WAITING_REFUSALS_BYTES_MAX: usize = WAITING_BYTES_MAX / 2;
/// What a client can have waiting whatever the others have, and the further memory for that.
const CLIENT_SHARE_BYTES: usize = 64 << 10;
const SHARES_BYTES_MAX: usize = 4 << 20;
/// How many consumers without membership are told apart. Commits of further ones are written one by one.
const COMMIT_KINDS_MAX: usize = 10_000;
/// The same for refusals and logins. Further ones are added up for each user.
const REFUSAL_KINDS_MAX: usize = 1_000;

/// A request without a response that may change something.
pub(super) struct Begun {
    pub(super) client: Client,
    pub(super) drafts: Vec<Draft>,
    pub(super) transactional: Option<Transactional>,
    /// The right on the cluster that its client lacks.
    pub(super) denial: Option<String>,
}

pub(super) struct Trail {
    pub(super) now: Now,
    hash: KeyedHash,
    listeners: Vec<String>,
    /// How the clients of connections call themselves.
    client_ids: HashMap<ConnectionId, String, FixedState>,
    /// By connection and place.
    begun: BTreeMap<(ConnectionId, u64), Begun>,
    /// The topics that Metadata requests are creating. Each has a record that is not durable yet.
    pub(super) auto_created: Vec<(Client, String)>,
    pub(super) moving: Moving,
    commits: Repeats<Event>,
    refusals: Repeats<Event>,
    events: Vec<Event>,
    events_bytes: usize,
    /// The same for each user and address.
    clients_bytes: HashMap<u64, usize, FixedState>,
    /// Events that were dropped since the last line that said so.
    dropped: u64,
    next_dropped_line_at: Instant,
    /// Events that were dropped since the start.
    pub(super) dropped_total: u64,
}

impl Trail {
    /// `hash`: with a secret key.
    pub(super) fn new(listeners: &[Listener], hash: KeyedHash) -> Self {
        Self {
            now: Now { monotonic: Instant(0), wall: Timestamp(0) },
            hash,
            listeners: listeners.iter().map(|listener| listener.name.clone()).collect(),
            client_ids: HashMap::default(),
            begun: BTreeMap::new(),
            auto_created: Vec::new(),
            moving: Moving::default(),
            commits: Repeats::new(hash, COMMIT_KINDS_MAX),
            refusals: Repeats::new(hash, REFUSAL_KINDS_MAX),
            events: Vec::new(),
            events_bytes: 0,
            clients_bytes: HashMap::default(),
            dropped: 0,
            next_dropped_line_at: Instant(0),
            dropped_total: 0,
        }
    }

    /// The client of a connection calls itself so.
    pub(super) fn note_client_id(&mut self, connection: ConnectionId, client_id: &str) {
        let known = self.client_ids.entry(connection).or_default();
        let client_id = cut(client_id);
        if *known != client_id {
            *known = client_id.into_owned();
        }
    }

    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        self.client_ids.remove(&connection);
    }

    pub(super) fn client(&self, key: &RequestKey) -> Client {
        let session = &*key.session;
        Client {
            principal: cut(session.principal.as_str()).into_owned(),
            client_id: self.client_ids.get(&key.connection).cloned().unwrap_or_default(),
            address: session.host.trim_start_matches('/').to_owned(),
            listener: self.listener(session.listener),
        }
    }

    pub(super) fn listener(&self, id: ListenerId) -> String {
        self.listeners.get(id.0).cloned().unwrap_or_default()
    }

    /// A request begins that may change something.
    pub(super) fn begin(
        &mut self,
        key: &RequestKey,
        drafts: Vec<Draft>,
        transactional: Option<Transactional>,
    ) {
        let begun = Begun { client: self.client(key), drafts, transactional, denial: None };
        self.begun.insert((key.connection, key.sequence), begun);
    }

    /// The request, if it may change something.
    pub(super) fn begun(&mut self, key: &RequestKey) -> Option<&mut Begun> {
        self.begun.get_mut(&(key.connection, key.sequence))
    }

    /// The request has its response. `None`: it could not change anything.
    pub(super) fn take(&mut self, key: &RequestKey) -> Option<Begun> {
        self.begun.remove(&(key.connection, key.sequence))
    }

    /// An event of this moment, without changes or an error.
    pub(super) fn event(&self, client: Client, action: impl Into<Action>, resource: Resource) -> Event {
        Event::new(self.now.wall, client, action, resource)
    }

    pub(super) fn add(&mut self, mut event: Event) {
        shorten(&mut event);
        let now = self.now.monotonic;
        let is_commit = matches!(
            event.action,
            Action::Request(ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit | ApiKey::EndTxn)
        );
        let written = if !event.is_change() {
            self.refusals.pass(now, event)
        } else if is_commit {
            // Consumers that are in no group commit in the same way as people.
            self.commits.pass(now, event)
        } else {
            Some(event)
        };
        if let Some(event) = written {
            self.push(event);
        }
    }

    fn push(&mut self, event: Event) {
        let id = self.hash.hash_one((&event.client.principal, &event.client.address));
        let max_bytes = if event.is_change() { WAITING_BYTES_MAX } else { WAITING_REFUSALS_BYTES_MAX };
        let is_in_share = self.clients_bytes.get(&id).is_none_or(|bytes| *bytes < CLIENT_SHARE_BYTES)
            && self.events_bytes <= WAITING_BYTES_MAX + SHARES_BYTES_MAX;
        if self.events_bytes > max_bytes && !is_in_share {
            return self.drop_events(event.count);
        }
        let bytes = event.size_bytes();
        self.events_bytes += bytes;
        *self.clients_bytes.entry(id).or_default() += bytes;
        self.events.push(event);
    }

    fn drop_events(&mut self, count: u64) {
        self.dropped += count;
        self.dropped_total += count;
    }

    /// When [`Trail::take_batch`] has sums, or a number of dropped events.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let dropped = (self.dropped > 0).then_some(self.next_dropped_line_at);
        Instant::earliest(&[self.commits.next_deadline(), self.refusals.next_deadline(), dropped])
            // Then the writer is busy, and wakes the driver when it is done.
            .filter(|due| *due > self.now.monotonic)
    }

    /// Takes the events that can be written. `None`: there are none.
    pub(super) fn take_batch(&mut self, flush: Flush) -> Option<AuditBatch> {
        let now = self.now.monotonic;
        if flush == Flush::All {
            // Nobody will learn whether these requests took effect.
            let unanswered = std::mem::take(&mut self.begun).len();
            self.drop_events(unanswered as u64);
        }
        // Sums have their own limit.
        let sums = self.commits.take(now, flush).into_iter().chain(self.refusals.take(now, flush));
        self.events.extend(sums);
        let mut dropped = 0;
        if self.dropped > 0 && (flush == Flush::All || self.next_dropped_line_at <= now) {
            dropped = std::mem::take(&mut self.dropped);
            self.next_dropped_line_at = now.plus_ms(PAUSE_MAX_MS);
        }
        if self.events.is_empty() && dropped == 0 {
            return None;
        }
        (self.events_bytes, self.clients_bytes) = Default::default();
        Some(AuditBatch { events: std::mem::take(&mut self.events), dropped, time: self.now.wall })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::{Change, Value};

    fn change(trail: &mut Trail, user: &str) {
        let value = Value::Text("x".repeat(100_000));
        let changes = vec![Change { name: "setting".to_owned(), old: None, new: Some(value) }];
        let client = Client { principal: user.to_owned(), ..Client::default() };
        let event = trail.event(client, ApiKey::IncrementalAlterConfigs, Resource::topic("t"));
        trail.add(Event { changes, ..event });
    }

    #[test]
    fn only_the_client_that_fills_the_memory_loses_events_and_one_line_a_minute_counts_them() {
        let mut trail = Trail::new(&[], KeyedHash::new(1));
        let mut flood = || {
            (0..200).for_each(|_| change(&mut trail, "eve"));
            change(&mut trail, "ops");
            trail.take_batch(Flush::Due).expect("there are events")
        };
        let batch = flood();
        assert_eq!((batch.events.len(), batch.dropped), (168 + 1, 32), "16 MiB, and the other client");
        assert_eq!(batch.events[168].client.principal, "ops");
        assert_eq!(flood().dropped, 0);
        assert_eq!(trail.take_batch(Flush::Due), None);
        trail.now.monotonic = trail.next_deadline().expect("a line is due");
        assert_eq!(trail.take_batch(Flush::Due).map(|batch| batch.dropped), Some(32));
        assert_eq!(trail.dropped_total, 64);
    }
}
