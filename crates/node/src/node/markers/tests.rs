use milepost_log::PartitionLog;
use milepost_model::{LeaderEpoch, ProducerEpoch, ProducerId, Timestamp, TopicId, TransactionEnd};
use milepost_transactions::TransactionVersion;

use super::*;
use crate::node::testing::{self, NOW, PER_STEP_MAX};

const AT: TopicPartition = TopicPartition { topic: TopicId([1; 16]), partition: PartitionIndex(0) };

fn markers(prepared_at: i64) -> WriteMarkers {
    let partition = TransactionPartition { topic: "t".into(), partition: PartitionIndex(0) };
    WriteMarkers {
        transactional_id: "a".into(),
        producer: ProducerIdentity { id: ProducerId(7), epoch: ProducerEpoch(1) },
        coordinator_epoch: LeaderEpoch(1),
        end: TransactionEnd::Commit,
        version: TransactionVersion::V0,
        partitions: Arc::new(BTreeSet::from([partition])),
        prepared_at: Timestamp(prepared_at),
    }
}

#[test]
fn markers_that_are_asked_for_twice_are_written_once() {
    let mut writes = MarkerWrites::default();
    let at = Instant(0);
    writes.begin(at, markers(10));
    assert!(writes.next_due(at).is_some());
    // A coordinator that was loaded again requests them again, with its next epoch.
    writes.begin(at, WriteMarkers { coordinator_epoch: LeaderEpoch(2), ..markers(10) });
    assert_eq!(writes.next_due(at), None);
    assert_eq!(writes.works["a"].markers.coordinator_epoch, LeaderEpoch(2));
    writes.begin(at, markers(20));
    assert!(writes.next_due(at).is_some(), "the next transaction");
    assert_eq!(writes.works.len(), 1);
}

#[test]
fn what_is_left_of_an_earlier_transaction_counts_for_nothing() {
    let mut writes = MarkerWrites::default();
    let id: Arc<str> = "a".into();
    writes.begin(Instant(0), markers(10));
    writes.next_due(Instant(0));
    writes.written(&id, AT, Offset(5));
    writes.retry(Instant(0), &id);
    writes.begin(Instant(7), markers(20));
    assert_eq!(writes.next_due(Instant(7)).as_ref(), Some(&id));
    assert_eq!(writes.next_deadline(), None, "there is nothing to be tried again");
    writes.written(&id, AT, Offset(6));
    assert_eq!(writes.passed(AT, Some(Offset(6))), Vec::<Arc<str>>::new());
    assert_eq!(writes.works[&id].in_flight, 1);
    assert_eq!(writes.passed(AT, None), [id], "the partition is gone");
    assert!(writes.by_partition.is_empty());
}

#[test]
fn tries_come_less_and_less_often() {
    let mut writes = MarkerWrites::default();
    let id: Arc<str> = "a".into();
    let mut now = Instant(0);
    writes.begin(now, markers(10));
    writes.next_due(now);
    let mut pauses = Vec::new();
    for _ in 0..9 {
        writes.retry(now, &id);
        let at = writes.next_deadline().expect("a try");
        assert_eq!(writes.next_due(Instant(at.0 - 1)), None);
        assert_eq!(writes.next_due(at).as_ref(), Some(&id));
        pauses.push(at.ms_since(now));
        now = at;
    }
    assert_eq!(pauses, [50, 100, 200, 400, 800, 1600, 3200, 5000, 5000]);
}

#[test]
fn the_markers_of_a_large_transaction_are_written_in_bounded_steps() {
    let partitions = 3_000;
    let mut node = testing::started();
    testing::write(&mut node, testing::topic("large", partitions));
    node.propose_transactions_topic(NOW).unwrap();
    testing::settle(&mut node);
    let all = (0..partitions)
        .map(|index| TransactionPartition { topic: "large".into(), partition: PartitionIndex(index) });
    let coordinator_epoch = node.leader_epoch();
    let asked = WriteMarkers { coordinator_epoch, partitions: Arc::new(all.collect()), ..markers(10) };
    node.begin_markers(NOW, asked);
    let mut written = vec![0];
    let mut goes_on = true;
    while goes_on {
        goes_on = testing::step(&mut node);
        let logs = &node.ownership.as_ref().unwrap().logs;
        let has_marker = |log: &PartitionLog| log.log_end_offset() > Offset::ZERO;
        let large = logs.partitions().filter(|id| id.topic == testing::TOPIC);
        written.push(large.filter(|id| logs.log(*id).is_some_and(has_marker)).count());
    }
    assert_eq!(written.last(), Some(&usize::try_from(partitions).unwrap()));
    assert!(written.windows(2).all(|pair| pair[1] - pair[0] <= PER_STEP_MAX), "{written:?}");
    assert!(node.ownership.unwrap().markers.by_partition.is_empty(), "all are durable");
}
