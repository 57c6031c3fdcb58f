//! A consumer that gives its partition up, or loses it.

use std::time::Duration;

use milepost_consumer::{Consumer, Record};
use milepost_testing::Fault;
use rdkafka::Message;

use crate::support::{Kafka, NEVER, eventually, options, receive};

/// A server with six records for each protocol of groups.
fn protocols() -> impl Iterator<Item = Kafka> {
    let strategy = "partition.assignment.strategy";
    [(strategy, "range"), (strategy, "cooperative-sticky"), ("group.protocol", "consumer")].into_iter().map(
        |(name, value)| {
            let mut kafka = Kafka::with_records(6);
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
    for kafka in protocols() {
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
    eventually(|| slow.is_revoked());

    let again = consumer.recv().unwrap().unwrap();
    slow.finish();
    assert_eq!((again.offset(), consumer.status().partitions[0].position), (1, Some(1)));
    consumer.stop();
    assert!(consumer.recv().unwrap().is_none());
    assert_eq!(kafka.committed(), Some(1));
}

#[test]
fn nothing_is_committed_for_a_lost_partition() {
    for kafka in protocols() {
        let consumer = kafka.consumer(options().commit_interval(NEVER));
        let mut records = receive(&consumer, 6);
        let slow = records.pop().unwrap();
        records.into_iter().for_each(Record::finish);
        kafka.server.inject(Fault::RemoveMember { group: "billing".to_owned(), member: None }).unwrap();
        eventually(|| slow.is_revoked());

        let status = consumer.status();
        assert_eq!((status.lost_partitions, status.counts.commits_begun), (1, 0));
        assert_eq!(next_offset(&consumer), 0);
    }
}
