//! Where a consumer starts: with an offset, without one, and with one outside the log.

use std::time::{Duration, SystemTime};

use milepost_consumer::{Consumer, Error, Options, Record, Start};
use rdkafka::Message;
use rdkafka::admin::{AdminClient, AdminOptions, NewPartitions, NewTopic, TopicReplication};
use rdkafka::error::KafkaError;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::util::millis_to_epoch;

use crate::support::{Kafka, OFTEN, TIMEOUT, eventually, receive};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn the_start_is_committed_before_any_record_is_finished() {
    for (start, offset) in
        [(Start::Earliest, 0), (Start::Latest, 5), (Start::Ago(2 * HOUR), 3), (Start::Ago(HOUR / 2), 5)]
    {
        let kafka = Kafka::with_records(0);
        kafka.produce(3, Some(millis_to_epoch(SystemTime::now() - 3 * HOUR)));
        kafka.produce(2, Some(millis_to_epoch(SystemTime::now() - HOUR)));
        let consumer = kafka.consumer(Options::new(start).commit_interval(OFTEN));
        eventually(|| kafka.committed().is_some());
        assert_eq!(kafka.committed(), Some(offset), "{start:?}");
        kafka.produce(1, None);
        assert_eq!(consumer.recv().unwrap().unwrap().offset(), offset, "{start:?}");
    }
}

#[test]
fn a_consumer_that_must_have_an_offset_stops_without_one() {
    let kafka = Kafka::with_records(5);
    let first = || kafka.consumer(Options::new(Start::Fail)).recv().map(|record| record.unwrap().offset());
    assert!(matches!(first(), Err(Error::NoPosition(partition)) if partition.to_string() == "orders-0"));
    assert_eq!(kafka.committed(), None);
    kafka.commit(9);
    assert!(matches!(first(), Err(Error::OutOfRange(_))));

    kafka.commit(2);
    let consumer = kafka.consumer(Options::new(Start::Fail));
    assert_eq!(consumer.recv().unwrap().unwrap().offset(), 2);
}

#[test]
fn a_log_that_ends_before_the_offset_never_lowers_it() {
    let kafka = Kafka::with_records(5);
    kafka.commit(9);
    let consumer = kafka.consumer(Options::new(Start::Latest));
    assert!(matches!(consumer.recv(), Err(Error::WentBack { offset: 0, expected: 9, .. })));
    assert_eq!(kafka.committed(), Some(9));
}

#[test]
fn a_partition_without_an_offset_in_a_known_topic_starts_at_its_beginning() {
    let kafka = Kafka::with_partitions(2, 5);
    kafka.commit(5);
    let consumer = kafka.consumer(Options::new(Start::Latest));
    eventually(|| consumer.status().partitions.len() == 2);
    assert_eq!(consumer.status().partitions[1].position, Some(0));
}

#[tokio::test]
async fn a_partition_that_is_added_under_a_new_group_starts_at_its_beginning() {
    let mut kafka = Kafka::with_records(5);
    kafka.config.set("topic.metadata.refresh.interval.ms", "500");
    let consumer = kafka.consumer(Options::new(Start::Latest).drain_timeout(TIMEOUT));
    eventually(|| kafka.committed() == Some(5));
    // This record holds the rebalance up until the new partition has a record.
    kafka.produce(1, None);
    let slow = consumer.recv().unwrap().unwrap();
    let admin: AdminClient<_> = kafka.config.create().unwrap();
    let added = admin.create_partitions([&NewPartitions::new("orders", 2)], &AdminOptions::new()).await;
    added.unwrap().remove(0).unwrap();
    let producer: BaseProducer = kafka.config.create().unwrap();
    producer.send(BaseRecord::<(), _>::to("orders").partition(1).payload("an order")).unwrap();
    producer.flush(TIMEOUT).unwrap();
    slow.finish();
    eventually(|| consumer.status().counts.delivered == 2);
    assert_eq!(consumer.recv().unwrap().unwrap().partition(), 1);
}

#[test]
fn a_pattern_starts_at_the_end_and_a_wrong_subscription_fails_at_once() {
    let kafka = Kafka::with_records(5);
    let start = |topics| Consumer::start(&kafka.config, topics, Options::new(Start::Latest));
    for topics in [&["^orders("][..], &["orders", "orders"]] {
        assert!(matches!(start(topics), Err(Error::Kafka(KafkaError::Subscription(_)))), "{topics:?}");
    }
    let _consumer = start(&["^ord.*"]).unwrap();
    eventually(|| kafka.committed().is_some());
    assert_eq!(kafka.committed(), Some(5));
}

#[tokio::test]
async fn the_progress_in_a_deleted_topic_is_not_committed_for_a_new_one() {
    for (is_stopping, has_progress) in [(false, true), (true, true), (false, false)] {
        let mut kafka = Kafka::with_records(2);
        kafka.config.set("topic.metadata.refresh.interval.ms", "3000");
        let consumer =
            kafka.consumer(Options::new(Start::Latest).commit_interval(OFTEN).drain_timeout(TIMEOUT));
        eventually(|| consumer.status().partitions.iter().any(|it| it.committed.is_some()));
        kafka.produce(3, None);
        let mut records = receive(&consumer, 3);
        let (admin, options): (AdminClient<_>, _) = (kafka.config.create().unwrap(), AdminOptions::new());
        admin.delete_topics(&["orders"], &options).await.unwrap().remove(0).unwrap();
        let topic = NewTopic::new("orders", 1, TopicReplication::Fixed(1));
        admin.create_topics([&topic], &options).await.unwrap().remove(0).unwrap();
        eventually(|| kafka.committed().is_none());
        if is_stopping {
            consumer.stop();
        }
        if has_progress {
            records.drain(..).for_each(Record::finish);
        }
        if is_stopping {
            assert!(consumer.recv().unwrap().is_none());
            assert_eq!(kafka.committed(), None);
        } else {
            eventually(|| kafka.committed().is_some());
            assert_eq!(kafka.committed(), Some(0));
            kafka.produce(1, None);
            assert_eq!(consumer.recv().unwrap().unwrap().offset(), 0);
        }
    }
}
