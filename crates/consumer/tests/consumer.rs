//! A consumer that keeps its partition: order, the window, failures and commits.

use std::sync::Mutex;
use std::thread;

use milepost_consumer::{Consumer, Error, OnFailure, Order, Record};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message};

use crate::support::{Kafka, NEVER, OFTEN, TIMEOUT, eventually, options, receive};

fn offsets(records: &[Record]) -> Vec<i64> {
    records.iter().map(|record| record.offset()).collect()
}

#[test]
fn an_unfinished_record_holds_the_commit_and_the_window() {
    let kafka = Kafka::with_records(100);
    let consumer = kafka.consumer(options().window(10));
    let mut records = receive(&consumer, 10);
    let slow = records.remove(3);
    records.into_iter().rev().for_each(Record::finish);
    receive(&consumer, 3).into_iter().for_each(Record::finish);
    eventually(|| kafka.committed() == Some(3));

    let status = consumer.status();
    let oldest = status.partitions[0].oldest.unwrap();
    assert_eq!((oldest.offset, oldest.records_behind, status.counts.delivered), (3, 9, 13));

    slow.finish();
    for offset in 13..100 {
        let record = consumer.recv().unwrap().unwrap();
        assert_eq!(record.offset(), offset);
        record.finish();
    }
    eventually(|| kafka.committed() == Some(100));
}

#[test]
fn a_record_waits_only_for_earlier_ones_of_its_key() {
    let kafka = Kafka::with_records(9);
    let consumer = kafka.consumer(options().order(Order::Key));
    let mut records = receive(&consumer, 3);
    assert_eq!(offsets(&records), [0, 1, 2]);
    // The keys of 0 and 1 stay in work.
    for (finished, next) in [(2, 5), (2, 8), (0, 3)] {
        records.remove(finished).finish();
        records.extend(receive(&consumer, 1));
        assert_eq!(records[2].offset(), next);
    }
    consumer.stop();
    drop(records);
    assert!(consumer.recv().unwrap().is_none());
    assert_eq!(kafka.committed(), Some(1));
}

#[test]
fn a_failure_stops_the_consumer_before_its_record() {
    let kafka = Kafka::with_records(10);
    let consumer = kafka.consumer(options().commit_interval(NEVER));
    let result =
        consumer.process(1, |record| if record.offset() == 4 { Err("no money".into()) } else { Ok(()) });
    assert_eq!(result.unwrap_err().to_string(), "the record at offset 4 of orders-0 failed: no money");
    assert_eq!(kafka.committed(), Some(4));

    let consumer = kafka.consumer(options());
    drop(consumer.recv());
    assert!(matches!(consumer.recv(), Err(Error::Failed { offset: 4, .. })));
}

#[test]
fn a_failed_record_comes_again_before_the_next_of_its_key() {
    let kafka = Kafka::with_records(3);
    let consumer = kafka.consumer(options().order(Order::Partition).on_failure(OnFailure::RetryAfter(OFTEN)));
    let tried = Mutex::new(Vec::new());
    let work = |record: &Record| {
        let mut tried = tried.lock().unwrap();
        tried.push(record.offset());
        match tried.len() {
            2 | 3 => return Err("the bank is closed".into()),
            5 => consumer.stop(),
            _ => {}
        }
        Ok(())
    };
    consumer.process(4, work).unwrap();
    assert_eq!(*tried.lock().unwrap(), [0, 1, 1, 1, 2]);
    assert_eq!((kafka.committed(), consumer.status().failed_work), (Some(3), 2));
}

#[test]
fn a_panic_stops_the_consumer_even_if_it_retries() {
    let kafka = Kafka::with_records(3);
    let consumer = kafka.consumer(options().on_failure(OnFailure::RetryAfter(OFTEN)));
    let record = consumer.recv().unwrap().unwrap();
    thread::spawn(move || panic!("a bug at {}", record.offset())).join().unwrap_err();
    assert!(matches!(consumer.recv(), Err(Error::Failed { offset: 0, .. })));
    assert_eq!(kafka.committed(), Some(0));
}

#[test]
fn a_refused_commit_is_followed_by_a_new_one_unless_it_is_fatal() {
    let kafka = Kafka::with_records(3);
    kafka.commit(0);
    let consumer = kafka.consumer(options());
    let mut records = receive(&consumer, 3).into_iter();
    kafka.refuse_commits(1, "REBALANCE_IN_PROGRESS");
    records.next().unwrap().finish();
    eventually(|| kafka.committed() == Some(1));
    assert_eq!(consumer.status().retriable_commits, 1);

    kafka.refuse_commits(1, "GROUP_AUTHORIZATION_FAILED");
    records.for_each(Record::finish);
    assert!(matches!(consumer.recv(), Err(Error::Kafka(_))));
}

#[test]
fn a_stop_retries_its_commit_and_reports_if_that_does_not_help() {
    let kafka = Kafka::with_records(2);
    for (refusals, is_reported) in [(4, false), (1000, true)] {
        let consumer = kafka.consumer(options().commit_interval(NEVER).drain_timeout(OFTEN));
        consumer.recv().unwrap().unwrap().finish();
        kafka.refuse_commits(refusals, "REBALANCE_IN_PROGRESS");
        consumer.stop();
        assert_eq!(matches!(consumer.recv(), Err(Error::LastCommit(_))), is_reported);
        assert_eq!(kafka.committed(), Some(1));
    }
}

#[test]
fn a_stop_without_a_broker_ends_and_says_what_is_undone() {
    let mut kafka = Kafka::with_records(3);
    // The client would wait this long for its commit.
    kafka.config.set("session.timeout.ms", "1800000").set("max.poll.interval.ms", "1800000");
    let consumer = kafka.consumer(options().commit_interval(NEVER));
    let mut records = receive(&consumer, 3);
    records.remove(0).finish();
    drop(kafka);
    consumer.stop_within(100 * OFTEN);
    eventually(|| consumer.status().undone.is_some());
    let Err(Error::Undone(undone)) = consumer.recv() else { panic!("the stop reports nothing") };
    assert_eq!((undone.in_work, undone.uncommitted.len()), (2, 1));
}

#[tokio::test]
async fn the_commit_passes_markers_and_aborted_records() {
    let kafka = Kafka::with_records(0);
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", kafka.server.bootstrap_servers()).set("transactional.id", "shop");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    for is_committed in [true, false, true, false] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("orders").payload("an order")).unwrap();
        producer.flush(TIMEOUT).unwrap();
        if is_committed { producer.commit_transaction(TIMEOUT) } else { producer.abort_transaction(TIMEOUT) }
            .unwrap();
    }

    let consumer = kafka.consumer(options());
    for offset in [0, 4] {
        let record = consumer.recv_async().await.unwrap().unwrap();
        assert_eq!(record.offset(), offset);
        record.finish();
    }
    eventually(|| kafka.committed() == Some(8));
    consumer.stop();
    assert!(consumer.recv_async().await.unwrap().is_none());
}

#[test]
fn settings_that_would_bypass_the_tracker_are_refused() {
    let refusal = |name: &str, value: &str, topics: &[&str], window| {
        let mut config = ClientConfig::new();
        config.set("group.id", "billing").set(name, value);
        Consumer::start(&config, topics, options().window(window)).err().unwrap().to_string()
    };
    for (name, value) in [("enable.auto.commit", "true"), ("auto.offset.reset", "latest")] {
        assert!(refusal(name, value, &["orders"], 1).starts_with(&format!("{name} is `{value}`; remove it")));
    }
    assert!(refusal("group.id", "", &["orders"], 1).starts_with("group.id is not set"));
    assert!(refusal("client.id", "c", &[], 1).starts_with("the topics are []"));
    assert!(refusal("client.id", "c", &["orders"], 0).starts_with("the window is 0"));
}
