use milepost_model::{
    Budget, ClockWatch, Counts, Instant, LeaderEpoch, Now, Offset, Origin, PartitionIndex, ProducerEpoch,
    ProducerId, ProducerIdentity, Shard, Ticket, Timestamp, TransactionEnd,
};

use super::Transactions;
use crate::{
    AddPartitions, Effect, EndTransaction, InitProducerId, OpenTransaction, PartitionToAdd, Request,
    TransactionCounts, TransactionSettings, TransactionVersion, TwoPhaseCommit,
};

const START: Now = Now { monotonic: Instant(0), wall: Timestamp(1_700_000_000_000) };

/// A shard and the next position of its log.
struct Driven {
    shard: Transactions,
    end: i64,
}

impl Driven {
    fn new() -> Self {
        let mut shard = Transactions::new(TransactionSettings::default(), LeaderEpoch(1));
        let loaded = shard.on_loaded(START, &mut Budget::default());
        assert!(loaded.records.is_empty() && loaded.effects.is_empty());
        Self { shard, end: 0 }
    }

    fn apply(&mut self, records: Vec<crate::Record>) -> usize {
        let count = records.len();
        for record in records {
            self.shard.replay(Offset(self.end), Origin::Plain, record);
            self.end += 1;
        }
        count
    }

    fn handle(&mut self, request: Request<'_>) {
        let outcome = self.shard.handle(START, Ticket(0), request);
        assert_eq!(self.apply(outcome.records), 1);
    }

    /// Creates this number of transactional ids, each with an open transaction.
    fn with_open_transactions(count: i64) -> Self {
        let mut driven = Self::new();
        for number in 0..count {
            let id = format!("t{number:05}");
            driven.handle(Request::InitProducerId(InitProducerId {
                transactional_id: &id,
                timeout_ms: 60_000,
                current: None,
                two_phase_commit: TwoPhaseCommit::No,
                open_transaction: OpenTransaction::Abort,
                fresh_producer_id: Some(ProducerId(number)),
            }));
            driven.handle(Request::AddPartitions(AddPartitions {
                transactional_id: &id,
                producer: ProducerIdentity { id: ProducerId(number), epoch: ProducerEpoch(0) },
                version: TransactionVersion::V2,
                partitions: vec![PartitionToAdd { topic: "a", partition: PartitionIndex(0) }],
            }));
        }
        driven
    }
}

/// All transactions time out at the same time.
#[test]
fn a_sweep_continues_in_steps_of_its_budget_until_it_has_visited_everything() {
    const STEP_ENTRIES: usize = 100;
    let count = 2 * STEP_ENTRIES as i64 + 10;
    let mut driven = Driven::with_open_transactions(count);
    let mut now = START;
    let (mut aborted, mut asked) = (0, 0);
    let mut counts = TransactionCounts::default();
    while aborted < count as usize {
        let due = driven.shard.next_deadline().unwrap();
        if due > now.monotonic {
            now =
                Now { monotonic: due, wall: START.wall.plus_ms(due.ms_since(START.monotonic).cast_signed()) };
        }
        assert!(now.monotonic <= START.monotonic.plus_ms(70_000), "only {aborted} were aborted in time");
        let clock = ClockWatch::for_new_data(START).look(now);
        let (before, mut budget) = (aborted, Budget::new(STEP_ENTRIES));
        while !budget.is_exceeded() && driven.shard.next_deadline().is_some_and(|due| due <= now.monotonic) {
            let outcome = driven.shard.on_deadline(now, clock, &|_| None, &mut budget);
            assert!(outcome.records.len() <= 1, "each transactional id has an outcome of its own");
            let is_request = |effect: &&Effect| matches!(effect, Effect::WriteMarkers(_));
            asked += outcome.effects.iter().filter(is_request).count();
            counts.add(outcome.counts);
            aborted += driven.apply(outcome.records);
        }
        assert!(aborted - before <= STEP_ENTRIES);
    }
    assert_eq!(asked, aborted);
    let all = count.cast_unsigned();
    assert_eq!(counts, TransactionCounts { aborted: all, timed_out: all, ..TransactionCounts::default() });
    assert_eq!(driven.shard.transactional_id_count(), aborted);
}

#[test]
fn after_a_load_the_missing_markers_are_requested_in_steps() {
    let mut driven = Driven::with_open_transactions(25);
    for number in 0..25 {
        driven.handle(Request::EndTransaction(EndTransaction {
            transactional_id: &format!("t{number:05}"),
            producer: ProducerIdentity { id: ProducerId(number), epoch: ProducerEpoch(0) },
            end: TransactionEnd::Commit,
            version: TransactionVersion::V2,
            fresh_producer_id: None,
        }));
    }
    let mut requested = Vec::new();
    loop {
        let mut budget = Budget::new(10);
        requested.push(driven.shard.on_loaded(START, &mut budget).effects.len());
        if !budget.is_exceeded() {
            break;
        }
    }
    assert_eq!(requested, [10, 10, 5]);
}

#[test]
fn a_skipped_sweep_is_counted() {
    let mut driven = Driven::with_open_transactions(1);
    let due = driven.shard.next_deadline().unwrap();
    let jumped = Now { monotonic: due, wall: START.wall.plus_ms(86_400_000) };
    let outcome = driven.shard.on_deadline(
        jumped,
        ClockWatch::for_new_data(START).look(jumped),
        &|_| None,
        &mut Budget::default(),
    );
    assert!(outcome.records.is_empty() && outcome.effects.is_empty());
    assert_eq!(outcome.counts, TransactionCounts { skipped_sweeps: 1, ..TransactionCounts::default() });
}
