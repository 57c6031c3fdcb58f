//! A consumer that gives its partition up, or loses it.

use std::time::Duration;

use milepost_consumer::{Consumer, Error, Order, Record};
use milepost_testing::Fault;
use rdkafka::Message;
use rdkafka::consumer::{BaseConsumer, Consumer as _};

use crate::support::{Kafka, NEVER, TIMEOUT, eventually, options, receive};

/// A server with six records in each partition, for each protocol of groups.
fn protocols(partitions: i32) -> impl Iterator<Item = Kafka> {
    let strategy = "partition.assignment.strategy";
    [(strategy, "range"), (strategy, "cooperative-sticky"), ("group.protocol", "consumer")].into_iter().map(
        move |(name, value)| {
            let mut kafka = Kafka::with_partitions(partitions, 6);
            kafka.config.set(name, value);
            if value == "consumer" {
                kafka.config.remove("heartbeat.interval.ms");
            }
            kafka
        },
    )
}

fn next_offset(consumer: &Consumer) -> i64 {
    let record = consumer.recv().unwrap().unwrap();
    consumer.stop();
    record.offset()
}

#[test]
fn a_revocation_waits_for_the_records_in_work_and_commits_them() {
    for kafka in protocols(1) {
        let consumer = kafka.consumer(options().commit_interval(NEVER));
        let records = receive(&consumer, 4);
        eventually(|| consumer.status().counts.delivered == 6);
        kafka.server.rebalance("billing").unwrap();
        eventually(|| consumer.status().draining_partitions == 1);
        assert_eq!(kafka.committed(), None);
        records.into_iter().for_each(Record::finish);
        assert_eq!(next_offset(&consumer), 4);
        assert_eq!(kafka.committed(), Some(4));
    }
}

#[test]
fn a_record_that_outlasts_the_drain_comes_again_and_its_token_does_nothing() {
    let kafka = Kafka::with_records(3);
    let consumer = kafka.consumer(options().commit_interval(NEVER).drain_timeout(Duration::from_millis(100)));
    let mut records = receive(&consumer, 3);
    let slow = records.remove(1);
    records.into_iter().for_each(Record::finish);
    kafka.server.rebalance("billing").unwrap();

    let again = consumer.recv().unwrap().unwrap();
    slow.finish();
    assert_eq!((again.offset(), consumer.status().partitions[0].position), (1, Some(1)));
    consumer.stop();
    assert!(consumer.recv().unwrap().is_none());
    assert_eq!(kafka.committed(), Some(1));
}

#[test]
fn nothing_is_committed_for_a_lost_partition() {
    for kafka in protocols(1) {
        let consumer = kafka.consumer(options().commit_interval(NEVER));
        let mut records = receive(&consumer, 6);
        let slow = records.pop().unwrap();
        records.into_iter().for_each(Record::finish);
        kafka.server.inject(Fault::RemoveMember { group: "billing".to_owned(), member: None }).unwrap();
        eventually(|| slow.is_revoked() && consumer.status().lost_partitions > 0);

        let status = consumer.status();
        assert_eq!((status.lost_partitions, status.counts.commits_begun), (1, 0));
        assert_eq!(next_offset(&consumer), 0);
    }
}

#[test]
fn finished_records_behind_a_gap_survive_a_stop() {
    let kafka = Kafka::with_records(9);
    let first = kafka.consumer(options().order(Order::Key));
    let slow = receive(&first, 1);
    (0..6).for_each(|_| first.recv().unwrap().unwrap().finish());
    first.stop_within(TIMEOUT);
    slow.into_iter().for_each(Record::finish);
    assert!(first.recv().unwrap().is_none());

    kafka.produce(1, None);
    let second = kafka.consumer(options());
    let records = receive(&second, 3);
    assert_eq!(Vec::from_iter(records.iter().map(|it| it.offset())), [3, 6, 9]);
    records.into_iter().for_each(Record::finish);
    eventually(|| kafka.committed_with_metadata() == Some((10, String::new())));
}

#[test]
fn metadata_that_the_broker_refuses_for_one_partition_is_left_out() {
    let kafka = Kafka::start(milepost_testing::Options::default().set("offset.metadata.max.bytes", 10), 2, 3);
    let consumer = kafka.consumer(options().commit_interval(NEVER));
    let records = receive(&consumer, 6);
    consumer.stop_within(TIMEOUT);
    records.into_iter().filter(|it| (it.partition(), it.offset()) != (0, 1)).for_each(Record::finish);
    let Err(Error::Undone(undone)) = consumer.recv() else { panic!("the stop reports nothing") };
    assert_eq!(undone.to_string(), "finished records of orders-0 are not committed, and may come again");
    assert_eq!(kafka.committed_with_metadata(), Some((1, String::new())));
}

#[test]
fn work_that_is_told_of_a_revocation_neither_finishes_nor_fails() {
    let kafka = Kafka::with_records(2);
    let consumer = kafka.consumer(options());
    let [finished, failed] = receive(&consumer, 2).try_into().unwrap();
    kafka.server.rebalance("billing").unwrap();
    eventually(|| finished.is_revoked() && failed.is_revoked());
    assert_eq!(consumer.status().draining_partitions, 1);
    finished.finish();
    failed.fail("cancelled");
    assert_eq!(Vec::from_iter(receive(&consumer, 2).iter().map(|it| it.offset())), [0, 1]);
}

#[test]
fn a_kept_partition_flows_while_another_is_handed_over() {
    for kafka in protocols(2).skip(1) {
        let first = kafka.consumer(options().window(6));
        let records = receive(&first, 12);
        let second = kafka.consumer(options());
        eventually(|| first.status().draining_partitions == 1);
        let (revoked, kept): (Vec<_>, Vec<_>) = records.into_iter().partition(Record::is_revoked);
        let partition = kept[0].partition();
        kept.into_iter().for_each(Record::finish);
        let flow = |from: i64| {
            kafka.produce_to(partition, 20, None);
            for offset in from..from + 20 {
                let record = first.recv().unwrap().unwrap();
                assert_eq!((record.partition(), record.offset()), (partition, offset));
                record.finish();
            }
        };
        flow(6);
        assert_eq!(first.status().draining_partitions, 1);
        drop(revoked);
        let moved = receive(&second, 1);
        assert_eq!((moved[0].partition(), moved[0].offset()), (1 - partition, 0));
        flow(26);
    }
}

#[test]
fn an_illegal_generation_is_no_loss_while_the_client_keeps_its_partitions() {
    let kafka = protocols(2).nth(1).unwrap();
    let first = kafka.consumer(options());
    let mut records = receive(&first, 12);
    eventually(|| first.status().partitions.iter().all(|it| it.committed.is_some()));
    // A member that does not poll holds the next rebalance up, so that a commit crosses it.
    let idle: BaseConsumer = kafka.config.create().unwrap();
    idle.subscribe(&["orders"]).unwrap();
    eventually(|| first.status().draining_partitions == 1);
    records.retain(|record| !record.is_revoked());
    eventually(|| first.status().partitions.len() == 1);
    let partition = records[0].partition();
    kafka.produce_to(partition, 500, None);
    records.into_iter().for_each(Record::finish);
    eventually(|| {
        first.recv().unwrap().unwrap().finish();
        first.status().partitions[0].position > Some(56)
    });
    eventually(|| {
        idle.poll(Duration::ZERO);
        let status = first.status();
        status.partitions.iter().any(|it| it.committed > Some(56))
    });
    let status = first.status();
    assert_eq!((status.fenced_commits, status.lost_partitions), (0, 0));
}
