//! Bugs of Kafka's own broker at its edge that are none here, by their tickets.

use milepost_engine::Pace;
use milepost_wire::ErrorCode;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};

use crate::node::harness::Broker;
use crate::node::transaction_requests::{
    Producer, add, add_offsets, committed_values, decide, end, init, produce, produced, state,
    transactional_batch, transactional_produce, with_transactions,
};

fn commit(position: i64) -> OffsetCommitRequest<'static> {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: position, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "t", partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: "g", topics, ..OffsetCommitRequest::default() }
}

fn fetch(partition_indexes: Vec<i32>) -> OffsetFetchRequest<'static> {
    let topics = vec![OffsetFetchRequestTopic { name: "t", partition_indexes }];
    OffsetFetchRequest { group_id: "g", topics: Some(topics), ..OffsetFetchRequest::default() }
}

#[test]
fn kafka_19246_group_errors_are_on_each_partition_in_version_1() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 2);
    broker.ask(8, &commit(5));
    broker.restart_unloaded();
    let client = broker.main();
    broker.send(client, 1, &fetch(vec![0, 1]));
    broker.settle();
    let frame = broker.answer(client).expect("an answer");
    let response: OffsetFetchResponse<'_> = frame.read();
    let codes: Vec<_> = response.topics[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [ErrorCode::CoordinatorLoadInProgress; 2]);
}

#[test]
fn kafka_17267_a_fetch_that_waits_too_long_is_never_told_that_it_timed_out() {
    let mut broker = Broker::start(&["offsets.commit.timeout.ms=5000"]);
    broker.create_topic("t", 1);
    broker.ask(8, &commit(5));
    broker.disk.set_pace(Pace::Held);
    let client = broker.main();
    broker.send(client, 8, &commit(6));
    for require_stable in [false, true] {
        broker.send(client, 7, &OffsetFetchRequest { require_stable, ..fetch(vec![0]) });
    }
    broker.pass_ms(5000);
    broker.answer(client).expect("that of the commit");
    for _ in 0..2 {
        let frame = broker.answer(client).expect("an answer");
        assert_eq!(frame.read::<OffsetFetchResponse<'_>>().error_code, ErrorCode::NotCoordinator);
    }
}

/// The producer of an open transaction with one record in `t`.
fn in_transaction(broker: &mut Broker) -> Producer {
    let producer = init(broker, 5, "a").expect("a producer");
    produce(broker, 12, producer, (0, 0), "x").expect("it is added");
    producer
}

fn write_markers(broker: &mut Broker) {
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
}

#[test]
fn kafka_18464_whatever_is_asked_right_after_an_end_is_told_to_try_again() {
    let again = ErrorCode::ConcurrentTransactions;
    for committed in [true, false] {
        let mut broker = with_transactions(&[]);
        let before = in_transaction(&mut broker);
        let next = decide(&mut broker, before, committed);
        for commits in [true, false] {
            assert_eq!(end(&mut broker, 5, next, commits), Err(again));
            assert_eq!(end(&mut broker, 5, before, commits), Err(again));
            assert_eq!(end(&mut broker, 4, next, commits), Err(again));
            assert_eq!(end(&mut broker, 4, before, commits), Err(ErrorCode::ProducerFenced));
        }
        for producer in [before, next] {
            assert_eq!(add(&mut broker, 3, producer, "t", 1), again);
            assert_eq!(add_offsets(&mut broker, 3, producer, "g"), again);
        }
        assert_eq!(init(&mut broker, 5, "a"), Err(again));
        write_markers(&mut broker);
        let after = end(&mut broker, 5, next, false).expect("an abort without a transaction");
        assert_eq!(after, Producer { epoch: next.epoch + 1, ..next });
    }
}

#[test]
fn kafka_18575_what_is_written_right_after_an_end_belongs_to_the_next_transaction() {
    for committed in [true, false] {
        let mut broker = with_transactions(&[]);
        let before = in_transaction(&mut broker);
        let next = decide(&mut broker, before, committed);
        let client = broker.main();
        let bytes = transactional_batch(next, 0, &["y"]);
        broker.send(client, 12, &transactional_produce(next, "t", 0, &bytes));
        broker.settle();
        write_markers(&mut broker);
        let frame = broker.answer(client).expect("the markers are written");
        assert_eq!(produced(&frame.read()), Ok(2), "behind the marker");
        assert_eq!(state(&mut broker, "a"), "Ongoing");
        end(&mut broker, 5, next, !committed).expect("it ends");
        assert_eq!(committed_values(&mut broker, 0), [if committed { "x" } else { "y" }]);
    }
}

#[test]
fn kafka_19690_a_producer_whose_transaction_timed_out_hears_of_its_epoch() {
    let mut broker = with_transactions(&[]);
    let producer = in_transaction(&mut broker);
    for _ in 0..8 {
        broker.pass_ms(10_000);
    }
    assert_eq!(state(&mut broker, "a"), "CompleteAbort");
    for version in [10, 11, 12] {
        let refused = produce(&mut broker, version, producer, (0, 1), "late");
        assert_eq!(refused, Err(ErrorCode::InvalidProducerEpoch), "version {version}");
    }
    assert_eq!(end(&mut broker, 5, producer, true), Err(ErrorCode::ProducerFenced), "KAFKA-20785");
}
