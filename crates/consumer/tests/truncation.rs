//! Logs that lose their end, and get other records at the same offsets.

use std::time::SystemTime;

use milepost_consumer::{Error, Record};
use milepost_testing::Fault;
use rdkafka::Message;
use rdkafka::util::millis_to_epoch;

use crate::support::{Kafka, OFTEN, eventually, options, receive};

/// Reads ten records, finishes all but one, and stops.
fn finish_all_but(kafka: &Kafka, unfinished: i64) {
    let consumer = kafka.consumer(options().drain_timeout(OFTEN));
    let mut records = receive(&consumer, 10);
    for record in records.extract_if(.., |record| record.offset() != unfinished) {
        record.finish();
    }
    consumer.stop();
    assert!(consumer.recv().unwrap().is_none());
}

#[test]
fn each_start_notices_a_truncation_below_the_commit_although_the_log_has_grown() {
    for committed in [7, 10] {
        let kafka = Kafka::with_records(10);
        finish_all_but(&kafka, committed);
        kafka.truncate(5, 10, None);
        for _ in 0..2 {
            let consumer = kafka.consumer(options());
            let result = consumer.recv();
            assert!(matches!(result, Err(Error::WentBack { offset: 5, .. })), "{result:?}");
        }
        assert_eq!(kafka.committed(), Some(committed));
    }
}

#[test]
fn finished_records_outlast_a_new_leader_but_no_truncation_whatever_the_timestamps() {
    let time_ms = Some(millis_to_epoch(SystemTime::now()));
    for (cut, expected) in [(10, vec![2, 10]), (5, Vec::from_iter(2..11))] {
        let kafka = Kafka::with_records(0);
        kafka.produce(10, time_ms);
        finish_all_but(&kafka, 2);
        kafka.produce(1, time_ms);
        kafka.truncate(cut, 20, time_ms);

        let consumer = kafka.consumer(options().drain_timeout(OFTEN));
        let records = receive(&consumer, expected.len());
        assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset())), expected);
    }
}

#[test]
fn a_truncation_of_records_that_the_client_has_fetched_ahead_skips_no_others() {
    let kafka = Kafka::with_records(10);
    let consumer = kafka.consumer(options().window(2).drain_timeout(OFTEN));
    let _in_work = receive(&consumer, 2);
    kafka.truncate(5, 10, None);
    assert!(matches!(consumer.recv(), Err(Error::Truncated { .. })));

    let next = kafka.consumer(options().drain_timeout(OFTEN));
    assert!(receive(&next, 15).iter().map(|record| record.offset()).eq(0..15));
}

#[test]
fn a_commit_with_the_epoch_of_a_later_record_is_no_truncation() {
    let kafka = Kafka::with_records(5);
    let crash = Fault::Crash { down_ms: 0, before: None, after: None, group: None };
    kafka.server.inject(crash.clone()).unwrap();
    kafka.produce(5, None);
    finish_all_but(&kafka, 2);
    kafka.server.inject(crash).unwrap();

    let consumer = kafka.consumer(options());
    receive(&consumer, 1).into_iter().for_each(Record::finish);
    eventually(|| kafka.committed() == Some(10));
}
