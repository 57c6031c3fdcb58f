//! Skips among very many consumers. `CROWD_CONSUMERS` sets their number, and `--nocapture` shows the time of
//! each kind of request, which must not grow with that number.

use std::time::Instant;

use milepost_node::Admission;
use milepost_wire::messages::fetch::{FetchRequest, FetchResponse};
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::sync_group::SyncGroupResponse;
use milepost_wire::{ErrorCode, Request};

use super::{set_as, skipped, started};
use crate::node::harness::{Broker, Client, Frame, batch, produce_request};
use crate::node::log_capture::log_of;
use crate::node::members::{join, sync};
use crate::node::ownership::{commit, commit_code, committed, fetch, offset_or_code};

const GROUP_MEMBERS: usize = 10;
/// How many groups read each partition.
const PARTITION_READERS: usize = 10;
/// The ceiling of a machine with 4 GiB.
const MEMORY: &str = "milepost.memory.max.bytes=3221225472";

struct Consumer {
    client_id: String,
    group: String,
    member_id: String,
    partition: i32,
    coordinator: Client,
    leader: Client,
}

impl Consumer {
    fn fetch(&self, offset: i64) -> (Client, FetchRequest<'static>) {
        let mut request = FetchRequest { session_epoch: 0, ..fetch(offset, 500) };
        request.topics[0].partitions[0].partition = self.partition;
        (self.leader, request)
    }
}

/// Each consumer sends a request. Returns the answers that have come half a second later.
fn ask_all<'a, R: Request<'a>>(
    broker: &mut Broker,
    consumers: &'a [Consumer],
    version: i16,
    request_of: impl Fn(&'a Consumer) -> (Client, R),
) -> Vec<Frame> {
    let began = Instant::now();
    let mut clients = Vec::new();
    for part in consumers.chunks(10_000) {
        for consumer in part {
            let (client, request) = request_of(consumer);
            assert_eq!(broker.send_as(client, &consumer.client_id, version, &request), Admission::Admitted);
            clients.push(client);
        }
        broker.settle_without_sending();
    }
    for _ in 0..5 {
        broker.sent_after_ms(100);
        broker.settle_without_sending();
    }
    broker.settle();
    let each_us = began.elapsed().as_micros() / consumers.len() as u128;
    eprintln!("{each_us:>5} µs for each {}", std::any::type_name::<R>());
    clients.into_iter().map(|client| broker.answer(client).expect("an answer")).collect()
}

/// Consumers that have joined their groups, and have asked for their offsets.
fn joined(broker: &mut Broker, count: usize) -> Vec<Consumer> {
    let new_consumer = |index| Consumer {
        client_id: format!("c{index}"),
        group: format!("g{}", index / GROUP_MEMBERS),
        member_id: String::new(),
        partition: i32::try_from(index % (count / PARTITION_READERS)).unwrap(),
        coordinator: broker.connect(),
        leader: broker.connect(),
    };
    let mut consumers: Vec<_> = (0..count).map(new_consumer).collect();
    let frames = ask_all(broker, &consumers, 3, |consumer| (consumer.coordinator, join(&consumer.group, "")));
    for (consumer, frame) in consumers.iter_mut().zip(frames) {
        consumer.member_id = frame.read::<JoinGroupResponse<'_>>().member_id.to_owned();
    }

    let frames = ask_all(broker, &consumers, 5, |consumer| {
        (consumer.coordinator, sync(&consumer.group, &consumer.member_id, 1))
    });
    assert!(frames.iter().all(|frame| frame.read::<SyncGroupResponse<'_>>().error_code == ErrorCode::None));

    let frames = ask_all(broker, &consumers, 5, |consumer| {
        let mut request = committed(&consumer.group);
        request.topics.as_mut().unwrap()[0].partition_indexes = vec![consumer.partition];
        (consumer.coordinator, request)
    });
    assert!(frames.iter().all(|frame| offset_or_code(frame) == Ok(-1)));
    consumers
}

fn commit_all(broker: &mut Broker, consumers: &[Consumer], offset: i64) {
    let frames = ask_all(broker, consumers, 8, |consumer| {
        let mut request = commit(&consumer.group, offset);
        request.member_id = &consumer.member_id;
        request.generation_id_or_member_epoch = 1;
        request.topics[0].partitions[0].partition_index = consumer.partition;
        (consumer.coordinator, request)
    });
    assert!(frames.iter().all(|frame| commit_code(frame) == ErrorCode::None));
}

fn has_records(frame: &Frame) -> bool {
    frame.read::<FetchResponse<'_>>().responses[0].partitions[0]
        .records
        .is_some_and(|bytes| !bytes.is_empty())
}

/// Appends a record to each of the first partitions.
fn produce_all(broker: &mut Broker, first_readers: &[Consumer]) {
    let batch = batch(&["a"]);
    ask_all(broker, first_readers, 9, |consumer| {
        (consumer.leader, produce_request("t", consumer.partition, &batch))
    });
}

#[test]
fn the_skips_of_the_first_and_the_last_consumer_of_a_crowd_are_found() {
    let count = std::env::var("CROWD_CONSUMERS").map_or(21_000, |text| text.parse().expect("a number"));
    let partitions = count / PARTITION_READERS;
    let mut broker =
        Broker::start(&[MEMORY, "group.initial.rebalance.delay.ms=100", "offsets.topic.num.partitions=50"]);
    broker.create_topic("t", i32::try_from(partitions).unwrap());
    let consumers = joined(&mut broker, count);

    let idle = ask_all(&mut broker, &consumers, 11, |consumer| consumer.fetch(0));
    assert!(!idle.iter().any(has_records));
    commit_all(&mut broker, &consumers, 0);
    for (offset, readers) in [(0, &consumers[..]), (1, &consumers[1..count - 1]), (2, &consumers[..])] {
        produce_all(&mut broker, &consumers[..partitions]);
        assert!(ask_all(&mut broker, readers, 11, |consumer| consumer.fetch(offset)).iter().all(has_records));
    }
    commit_all(&mut broker, &consumers, 3);

    let frames = ask_all(&mut broker, &consumers, 3, |Consumer { coordinator, group, member_id, .. }| {
        (
            *coordinator,
            HeartbeatRequest { group_id: group, member_id, generation_id: 1, ..Default::default() },
        )
    });
    assert!(frames.iter().all(|frame| frame.read::<HeartbeatResponse>().error_code == ErrorCode::None));

    let began = Instant::now();
    for consumer in &consumers {
        broker.disconnect(consumer.coordinator);
        broker.disconnect(consumer.leader);
    }
    eprintln!("{:>5} µs for each consumer that disconnects", began.elapsed().as_micros() / count as u128);
    let groups: Vec<_> = skipped(&mut broker).into_iter().map(|(group, ..)| group).collect();
    assert_eq!(groups, [&*consumers[0].group, &*consumers[count - 1].group]);
    assert_eq!(broker.counters().history.unwrap().gaps, 0);
}

#[test]
fn short_lived_clients_beyond_the_limit_hide_no_skip_of_a_running_one_and_the_log_names_the_limit() {
    fn ask_as<'a>(broker: &mut Broker, client_id: &str, version: i16, request: &impl Request<'a>) {
        let client = broker.main();
        broker.send_as(client, client_id, version, request);
        broker.settle();
        broker.answer(client).expect("an answer");
    }
    let mut broker = started(&["milepost.memory.max.bytes=268435456"]);
    let client = broker.connect();
    let read_next = |broker: &mut Broker, readers: &[&str]| {
        let offset = broker.produce("t", 0, &batch(&["a"])).unwrap();
        for reader in readers {
            ask_as(broker, reader, 11, &fetch(offset, 0));
        }
    };
    for group in ["audit", "billing"] {
        ask_as(&mut broker, group, 5, &committed(group));
    }

    let log = log_of(|| {
        for number in 0..21_000 {
            ask_as(&mut broker, &format!("job-{number}"), 5, &committed("jobs"));
            if number % 7_000 == 0 {
                read_next(&mut broker, &["audit", "billing"]);
            }
        }
    });
    assert!(log.contains("limit of clients") && log.contains("milepost.memory.max.bytes"), "{log}");

    set_as(&mut broker, (client, "billing"), "billing", 3);
    broker.pass_ms(1_000);
    // A single offset would count as the marker of a transaction.
    for _ in 0..3 {
        read_next(&mut broker, &["audit"]);
    }
    read_next(&mut broker, &["audit", "billing"]);
    set_as(&mut broker, (client, "billing"), "billing", 7);
    assert_eq!(skipped(&mut broker), [("billing".to_owned(), true, 3)]);
}
