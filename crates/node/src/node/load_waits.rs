//! Right after a takeover in a cluster, a request waits until its shard is loaded. After an error, its client would pause for longer.
//!
//! Its connection is held meanwhile, so at most one request of each connection waits, and the order stays.

use std::collections::{BTreeMap, VecDeque};

use milepost_coordinator::{Coordinators, ShardStatus};
use milepost_model::{Budget, Instant, Now, PartitionIndex};
use milepost_wire::RequestBody;

use super::Node;
use super::order::Overlap;
use super::request::{Context, HeldFrame};

/// For how long after a takeover requests wait, in milliseconds.
const LOAD_WAIT_MS: u64 = 1_000;

/// The shards that a request may ask.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Needed {
    OfGroup(PartitionIndex),
    All,
}

/// Requests that have not begun because their shards are being loaded.
#[derive(Default)]
pub(super) struct LoadWaits {
    /// `None` if requests do not wait.
    until: Option<Instant>,
    waiting: BTreeMap<Needed, Vec<HeldFrame>>,
    /// Requests that wait only for the budget of a step.
    released: VecDeque<HeldFrame>,
}

impl LoadWaits {
    pub(super) fn begin(&mut self, now: Instant) {
        self.until = Some(now.plus_ms(LOAD_WAIT_MS));
    }

    /// Released requests are due at any time.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if self.released.is_empty() {
            self.until.filter(|_| !self.waiting.is_empty())
        } else {
            Some(Instant(0))
        }
    }

    /// Takes the request that was released first.
    pub(super) fn take_released(&mut self) -> Option<HeldFrame> {
        self.released.pop_front()
    }

    /// Releases all requests if the time is up.
    pub(super) fn end_if_due(&mut self, now: Instant) {
        if self.until.is_some_and(|until| until <= now) {
            self.released = self.take_all().into();
        }
    }

    /// No request waits from now on.
    pub(super) fn take_all(&mut self) -> Vec<HeldFrame> {
        let Self { until: _, waiting, released } = std::mem::take(self);
        released.into_iter().chain(waiting.into_values().flatten()).collect()
    }
}

impl Node {
    /// Whether a request has to wait. Then its shard is loaded before those that nobody waits for.
    pub(crate) fn waits_for_load(&mut self, context: Context<'_>, body: &RequestBody<'_>) -> bool {
        let may_wait = self.ownership.as_ref().is_some_and(|owned| owned.waits.loads.until.is_some());
        if !may_wait || Overlap::of(context.key.api) != Overlap::InOrder {
            return false;
        }
        let group_id = match body {
            RequestBody::Produce(request) if request.transactional_id.is_none() => return false,
            RequestBody::OffsetCommit(request) => Some(request.group_id),
            RequestBody::Heartbeat(request) => Some(request.group_id),
            RequestBody::ConsumerGroupHeartbeat(request) => Some(request.group_id),
            RequestBody::JoinGroup(request) => Some(request.group_id),
            RequestBody::SyncGroup(request) => Some(request.group_id),
            RequestBody::OffsetFetch(request) if request.groups.len() <= 1 => {
                Some(request.groups.first().map_or(request.group_id, |group| group.group_id))
            }
            _ => None,
        };
        let needed = group_id.map_or(Needed::All, |id| Needed::OfGroup(self.shard_of(id)));
        let is_loading = self.is_loading(needed);
        let Some(owned) = self.ownership.as_mut().filter(|_| is_loading) else { return false };
        if let Needed::OfGroup(shard) = needed {
            owned.coordinators.prefer(shard);
        }
        owned.waits.loads.waiting.entry(needed).or_default().push(HeldFrame::new(context));
        self.connections.get_mut().hold(context.key.connection);
        true
    }

    fn is_loading(&self, needed: Needed) -> bool {
        self.ownership.as_ref().is_some_and(|owned| match needed {
            Needed::OfGroup(shard) => owned.coordinators.status(shard) == Some(ShardStatus::Loading),
            Needed::All => {
                !(owned.coordinators.is_loaded() && owned.transactions.iter().all(Coordinators::is_loaded))
            }
        })
    }

    /// Begins the requests whose shards are loaded, as far as the budget allows.
    pub(super) fn release_loaded(&mut self, now: Now, budget: &mut Budget<'_>) {
        let Some(owned) = &self.ownership else { return };
        let needs = owned.waits.loads.waiting.keys().copied();
        let loaded: Vec<_> = needs.filter(|needed| !self.is_loading(*needed)).collect();
        let Some(owned) = self.ownership.as_mut().filter(|_| !loaded.is_empty()) else { return };
        let LoadWaits { waiting, released, .. } = &mut owned.waits.loads;
        released.extend(loaded.iter().filter_map(|needed| waiting.remove(needed)).flatten());
        self.end_due_waits(now, budget);
    }

    /// Begins a request that has waited, unless its client is gone: that may have sent a newer one on another connection.
    pub(super) fn end_load_wait(&mut self, now: Now, request: &HeldFrame) {
        let connection = request.key.connection;
        self.connections.get_mut().resume(connection);
        if self.is_closing(connection) {
            return self.respond_nothing(&request.key);
        }
        let handled = request.begin(self, now);
        self.handled_later(connection, handled);
    }
}
