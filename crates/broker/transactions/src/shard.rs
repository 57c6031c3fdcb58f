//! The shard that the runtime drives. It passes each request to its handler and keeps hard and soft state
//! apart.

use std::sync::Arc;

use milepost_model::{
    Atomicity, Budget, Corrupt, DeletedTopic, Encoded, Instant, LeaderEpoch, LogRanges, Now, Offset, Origin,
    Outcome, ProducerIdentity, Room, Shard, Ticket, TransactionEnd, WallClock,
};

use crate::decision::{Decision, TransactionOutcome};
use crate::hard::Hard;
use crate::soft::Soft;
use crate::{
    Effect, Record, Reply, Request, TransactionCounts, TransactionSettings, add_partitions, admin, codec,
    deadlines, end_transaction, init_producer_id, markers,
};

#[cfg(test)]
mod tests;

/// The transactional ids of one partition of `__transaction_state`.
#[derive(Debug)]
pub struct Transactions {
    settings: TransactionSettings,
    coordinator_epoch: LeaderEpoch,
    room: Room,
    hard: Hard,
    soft: Soft,
}

impl Transactions {
    /// An empty shard. `coordinator_epoch` is the leader epoch of the partition; it goes into markers.
    #[must_use]
    pub fn new(settings: TransactionSettings, coordinator_epoch: LeaderEpoch) -> Self {
        Self { settings, coordinator_epoch, room: Room::Plenty, hard: Hard::default(), soft: Soft::default() }
    }

    /// How many transactional ids exist.
    #[must_use]
    pub fn transactional_id_count(&self) -> usize {
        self.hard.len()
    }

    /// The whole hard state as text: equal texts mean equal states. For tests; it is long.
    #[must_use]
    pub fn describe_hard_state(&self) -> String {
        self.hard.describe()
    }

    fn begin(&mut self, now: Now) -> Decision<'_> {
        Decision {
            now,
            settings: &self.settings,
            coordinator_epoch: self.coordinator_epoch,
            room: self.room,
            hard: &self.hard,
            soft: &mut self.soft,
            outcome: Outcome::nothing(),
        }
    }
}

impl Shard for Transactions {
    type Request<'a> = Request<'a>;
    type Reply = Reply;
    type Record = Record;
    type Effect = Effect;
    type Counts = TransactionCounts;
    /// The settings, if they have changed.
    type Metadata = Option<TransactionSettings>;

    fn decode(&self, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Option<Record>, Corrupt> {
        codec::decode(&self.hard, key, value)
    }

    fn encode(&self, record: &Record, into: &mut Encoded) {
        codec::encode(&self.settings, record, into);
    }

    fn size_bytes(&self) -> usize {
        self.hard.size_bytes()
    }

    fn set_room(&mut self, room: Room) {
        self.room = room;
    }

    fn handle(&mut self, now: Now, ticket: Ticket, request: Request<'_>) -> TransactionOutcome {
        let mut decision = self.begin(now);
        match &request {
            Request::InitProducerId(request) => {
                init_producer_id::init_producer_id(&mut decision, ticket, request);
            }
            Request::AddPartitions(request) => {
                add_partitions::add_partitions(&mut decision, ticket, request);
            }
            Request::VerifyPartitions(request) => {
                add_partitions::verify_partitions(&mut decision, ticket, request);
            }
            Request::EndTransaction(request) => {
                end_transaction::end_transaction(&mut decision, ticket, request);
            }
            Request::Describe(request) => admin::describe(&mut decision, ticket, request),
            Request::List(request) => admin::list(&mut decision, ticket, request),
            Request::MarkersWritten(written) => markers::markers_written(&mut decision, ticket, written),
            Request::AbortTimedOut(request) => deadlines::abort_timed_out(&mut decision, ticket, request),
        }
        let is_listing = decision.soft.listings.contains(ticket);
        debug_assert!(is_listing || decision.outcome.answers(ticket), "{request:?} was not answered");
        decision.finish(Atomicity::OneBatch)
    }

    /// `__transaction_state` contains no transactional records, so the origin does not matter.
    fn replay(&mut self, position: Offset, _origin: Origin, record: Record) {
        self.hard.replay(position, record);
    }

    fn replay_marker(&mut self, _position: Offset, _producer: ProducerIdentity, _end: TransactionEnd) {}

    fn on_metadata_changed(&mut self, changed: &Arc<Self::Metadata>) {
        if let Some(settings) = &**changed {
            self.settings = settings.clone();
        }
    }

    /// A deleted partition stays in its transaction, as in Kafka. It gets no marker.
    fn on_topics_deleted(
        &mut self,
        _now: Now,
        _topics: &[DeletedTopic],
        _budget: &mut Budget<'_>,
    ) -> TransactionOutcome {
        Outcome::nothing()
    }

    fn next_deadline(&self) -> Option<Instant> {
        let listing = (!self.soft.listings.is_empty()).then(Instant::default);
        listing.or(deadlines::next_deadline(&self.soft))
    }

    fn on_deadline(
        &mut self,
        now: Now,
        clock: WallClock,
        _: LogRanges<'_>,
        budget: &mut Budget<'_>,
    ) -> TransactionOutcome {
        let mut decision = self.begin(now);
        if decision.soft.listings.is_empty() {
            deadlines::sweep(&mut decision, clock, budget);
        } else {
            admin::continue_listing(&mut decision, budget);
        }
        decision.finish(Atomicity::OneBatch)
    }

    fn on_loaded(&mut self, now: Now, budget: &mut Budget<'_>) -> TransactionOutcome {
        let mut decision = self.begin(now);
        markers::resume(&mut decision, budget);
        deadlines::schedule(decision.soft, decision.settings, now);
        decision.finish(Atomicity::MaySplit)
    }

    fn forget(&mut self, ticket: Ticket) {
        self.soft.listings.forget(ticket);
    }
}
