//! Limits, batches, async handlers, dead letters, pauses and warnings.

use std::net::TcpListener;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use milepost_consumer::{Consumer, Error, OnFailure, Options, Order, Partition, Record};
use rdkafka::message::Headers;
use rdkafka::{ClientConfig, Message};

use crate::support::{Kafka, NEVER, OFTEN, eventually, options, receive};

fn has_nothing(consumer: &Consumer) -> bool {
    futures_util::FutureExt::now_or_never(consumer.recv_async()).is_none()
}

#[test]
fn the_limit_on_records_and_a_pause_hold_for_all_partitions() {
    let kafka = Kafka::with_partitions(3, 10);
    let consumer = kafka.consumer(options().max_in_work(4));
    let records = receive(&consumer, 4);
    eventually(|| consumer.status().counts.delivered == 30);
    assert!(has_nothing(&consumer));
    consumer.pause();
    records.into_iter().for_each(Record::finish);
    assert!(has_nothing(&consumer));
    std::thread::scope(|scope| {
        scope.spawn(|| receive(&consumer, 4).into_iter().for_each(Record::finish));
        consumer.resume();
    });
}

#[test]
fn a_partition_that_hangs_at_the_limit_on_bytes_is_reported_and_starves_no_other() {
    // The key, the value and the overhead.
    const RECORD_BYTES: usize = 1 + 8 + 256;
    let kafka = Kafka::with_partitions(2, 0);
    kafka.produce_to(0, 50, None);
    let options = options().order(Order::Partition).max_bytes(8 * RECORD_BYTES).stuck_after(OFTEN);
    let consumer = kafka.consumer(options);
    let _hanging = receive(&consumer, 1);
    eventually(|| consumer.status().held_bytes == 6 * RECORD_BYTES);
    kafka.produce_to(1, 50, None);
    for _ in 0..50 {
        consumer.recv().unwrap().unwrap().finish();
        assert!(consumer.status().held_bytes <= 8 * RECORD_BYTES);
    }
    eventually(|| consumer.status().stuck_partitions == [Partition::new("orders", 0)]);
}

#[test]
fn recv_holds_64_mib_by_default() {
    const LIMIT_BYTES: usize = 64 << 20;
    const PAYLOAD_BYTES: usize = 900_000;
    const RECORDS: usize = 100;
    let kafka = Kafka::with_records(0);
    kafka.produce_large(RECORDS, PAYLOAD_BYTES);
    let consumer = kafka.consumer(options());

    let held = receive(&consumer, LIMIT_BYTES.div_ceil(PAYLOAD_BYTES));
    // Each finished record makes room for exactly one more.
    let mut received = Vec::new();
    let left = RECORDS - held.len();
    for (index, record) in held.into_iter().enumerate() {
        assert!(consumer.status().held_bytes < LIMIT_BYTES + PAYLOAD_BYTES);
        record.finish();
        if index < left {
            received.extend(receive(&consumer, 1));
        }
    }
    assert_eq!(received.last().unwrap().offset(), 99);
    for record in received {
        record.finish();
    }
}

#[tokio::test]
async fn async_work_is_limited_and_cancelled_at_the_deadline() {
    let kafka = Kafka::with_records(40);
    let consumer = Arc::new(kafka.consumer(options().drain_timeout(OFTEN)));
    let (worker, done) = (Arc::clone(&consumer), AtomicUsize::new(0));
    let task = tokio::spawn(async move {
        let work = worker.process_async(3, async |order| {
            assert!(worker.status().records_in_work <= 3);
            tokio::time::sleep(if [5, 6].contains(&order.offset()) { NEVER } else { OFTEN }).await;
            if done.fetch_add(1, Ordering::Relaxed) == 37 {
                worker.pause();
            }
            Ok(())
        });
        work.await
    });
    while !consumer.status().is_paused && !task.is_finished() {
        tokio::time::sleep(OFTEN).await;
    }
    consumer.stop();
    task.await.unwrap().unwrap();
    let status = consumer.status();
    assert_eq!((status.undone.unwrap().in_work, status.records_in_work, status.failed_work), (2, 0, 0));
    assert_eq!(kafka.committed(), Some(5));
}

#[test]
fn only_the_bad_record_of_a_batch_becomes_a_dead_letter() {
    let kafka = Kafka::with_records(7);
    let consumer =
        kafka.consumer(options().order(Order::Partition).batch(3, NEVER)).dead_letters("dead").unwrap();
    let batches = Mutex::new(Vec::new());
    let work = |records: &[Record]| {
        let offsets = Vec::from_iter(records.iter().map(|record| record.offset()));
        batches.lock().unwrap().push((offsets.clone(), records[0].attempt()));
        if offsets.contains(&5) {
            consumer.stop();
        }
        if offsets.contains(&1) { Err("no money".into()) } else { Ok(()) }
    };
    consumer.process_batches(2, work).unwrap();
    let expected = [(vec![0, 1, 2], 1), (vec![0], 2), (vec![1], 2), (vec![2], 2), (vec![3, 4, 5], 1)];
    assert_eq!(*batches.lock().unwrap(), expected);
    assert_eq!((kafka.committed(), consumer.status().dead_letters), (Some(6), 1));

    let reader = Consumer::start(&kafka.config, &["dead"], options().batch(9, 20 * OFTEN)).unwrap();
    let [letter] = &reader.recv_batch().unwrap().unwrap()[..] else { panic!("more than one letter") };
    assert_eq!((letter.key(), letter.payload()), (Some(&b"b"[..]), Some(&b"an order"[..])));
    for (key, value) in [("milepost.offset", "1"), ("milepost.attempts", "2"), ("milepost.error", "no money")]
    {
        assert!(
            letter.headers().unwrap().iter().any(|it| (it.key, it.value) == (key, Some(value.as_bytes())))
        );
    }
}

#[test]
fn a_dead_letter_that_is_refused_holds_the_position() {
    let kafka = Kafka::with_records(3);
    let consumer = kafka.consumer(options()).dead_letters("__consumer_offsets").unwrap();
    let result =
        consumer.process(1, |record| if record.offset() == 1 { Err("no money".into()) } else { Ok(()) });
    assert!(matches!(result, Err(Error::DeadLetter { offset: 1, .. })), "{result:?}");
    assert_eq!(kafka.committed(), Some(1));
}

#[test]
fn the_last_attempt_stops_a_consumer_without_dead_letters() {
    let kafka = Kafka::with_records(1);
    let consumer = kafka.consumer(options().on_failure(OnFailure::RetryAfter(OFTEN)).max_attempts(3));
    let error =
        consumer.process(1, |record| Err(format!("attempt {}", record.attempt()).into())).unwrap_err();
    assert_eq!(error.to_string(), "the record at offset 0 of orders-0 failed: attempt 3");
}

#[test]
fn a_wrong_topic_or_a_silent_broker_is_a_problem() {
    let (kafka, silent) = (Kafka::with_records(0), TcpListener::bind("127.0.0.1:0").unwrap());
    let (mut wrong, address) = (kafka.config.clone(), silent.local_addr().unwrap().to_string());
    wrong.set("bootstrap.servers", address).set("api.version.request.timeout.ms", "100");
    for (config, word) in [(&kafka.config, "odrers"), (&wrong, "broker")] {
        let consumer = Consumer::start(config, &["odrers"], options()).unwrap();
        eventually(|| consumer.status().last_problem.is_some_and(|problem| problem.text.contains(word)));
    }
}

#[test]
fn options_that_cannot_work_are_refused() {
    let backoff = |first| options().on_failure(OnFailure::Backoff { first, max: OFTEN });
    let cases: [(Options, _, _); 8] = [
        (options().max_in_work(0), "dead", "max_in_work is 0"),
        (options().max_bytes(0), "dead", "max_bytes is 0"),
        (options().batch(0, OFTEN), "dead", "the size of a batch is 0"),
        (options().max_attempts(2), "dead", "nothing is retried"),
        (backoff(Duration::ZERO), "dead", "the first delay is 0"),
        (backoff(OFTEN), "dead", "set `max_attempts`"),
        (options(), "orders", "does not read"),
        (options(), "a b", "choose 1 to 249 letters"),
    ];
    for (options, topic, words) in cases {
        let consumer = Consumer::start(ClientConfig::new().set("group.id", "billing"), &["orders"], options);
        let error = consumer.and_then(|it| it.dead_letters(topic)).err().unwrap();
        assert!(error.to_string().contains(words), "{error}");
    }
}

#[test]
fn a_pattern_that_matches_the_dead_letters_does_not_write_them_without_end() {
    let mut kafka = Kafka::with_records(1);
    kafka.config.set("topic.metadata.refresh.interval.ms", "500");
    let consumer = Consumer::start(&kafka.config, &["^orders.*"], options()).unwrap();
    let consumer = consumer.dead_letters("orders.dead").unwrap();
    let result = consumer.process(1, |record| {
        assert_eq!(record.offset(), 0);
        Err("no money".into())
    });
    assert!(result.unwrap_err().to_string().ends_with("a pattern that does not match orders.dead"));
    assert_eq!((kafka.committed(), consumer.status().dead_letters), (Some(1), 1));
}

#[test]
fn a_panic_arrives_after_the_last_commit() {
    let work = |record: &Record| if record.offset() == 2 { panic!("no money") } else { Ok(()) };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    for is_async in [false, true] {
        let kafka = Kafka::with_records(3);
        let consumer = kafka.consumer(options().commit_interval(NEVER));
        let panic = catch_unwind(AssertUnwindSafe(|| match is_async {
            false => consumer.process(1, work),
            true => runtime.block_on(consumer.process_async(1, async |record| work(&record))),
        }));
        assert!(!has_nothing(&consumer), "the stop is not over");
        assert_eq!((panic.unwrap_err().downcast_ref(), kafka.committed()), (Some(&"no money"), Some(2)));
    }
}
