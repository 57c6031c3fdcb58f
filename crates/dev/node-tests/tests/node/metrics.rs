//! What monitoring systems see of groups and topics.

use milepost_engine::Pace;
use milepost_metrics::{Group, GroupPartition};
use milepost_node::Metrics;
use milepost_node::metrics::all_metrics;
use milepost_wire::ErrorCode;
use milepost_wire::messages::delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};

use crate::node::harness::{Broker, batch};
use crate::node::members::{AT_ONCE, join_alone};

/// A commit of the same offset in some partitions of `t`.
fn request(group_id: &str, partitions: std::ops::Range<i32>, offset: i64) -> OffsetCommitRequest<'_> {
    let commit_partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset: offset,
        ..OffsetCommitRequestPartition::default()
    };
    let partitions = partitions.map(commit_partition).collect();
    let topic = OffsetCommitRequestTopic { name: "t", partitions, ..OffsetCommitRequestTopic::default() };
    OffsetCommitRequest { group_id, topics: vec![topic], ..OffsetCommitRequest::default() }
}

fn commit(broker: &mut Broker, group_id: &str, partitions: std::ops::Range<i32>, offset: i64) {
    let frame = broker.ask(8, &request(group_id, partitions, offset));
    let response: OffsetCommitResponse<'_> = frame.read();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
}

pub(crate) fn collect(broker: &mut Broker) -> Metrics {
    broker.collect_metrics();
    broker.settle();
    broker.take_metrics().expect("nothing is in the way")
}

pub(crate) fn group<'a>(metrics: &'a Metrics, name: &str) -> &'a Group {
    metrics.collected.groups().iter().find(|group| &*group.group == name).expect("the group is there")
}

#[test]
fn a_group_has_its_lag_and_members() {
    let mut broker = Broker::start(&[AT_ONCE]);
    broker.create_topic("t", 3);
    for partition in [0, 0, 1] {
        broker.produce("t", partition, &batch(&["a", "b", "c"])).expect("it is stored");
    }
    commit(&mut broker, "behind", 0..2, 2);
    commit(&mut broker, "beyond", 1..2, 9);
    join_alone(&mut broker, "live");

    let metrics = collect(&mut broker);
    assert!(metrics.is_ready);
    let behind = group(&metrics, "behind");
    assert_eq!((&*behind.state, &*behind.protocol, behind.members), ("Empty", "classic", 0));
    let [topic] = &behind.topics[..] else { panic!("{behind:?}") };
    assert_eq!((topic.offset_sum, topic.lag_sum), (4, 4 + 1));
    let partitions = [(Some(2), Some(4)), (Some(2), Some(1)), (None, None)];
    let expected =
        (0..).zip(partitions).map(|(partition, (offset, lag))| GroupPartition { partition, offset, lag });
    assert_eq!(topic.partitions, expected.collect::<Vec<_>>());
    let beyond = &group(&metrics, "beyond").topics[0];
    assert_eq!((beyond.offset_sum, beyond.lag_sum), (9, 0), "a lag is never negative");
    let live = group(&metrics, "live");
    assert_eq!((&*live.state, live.members, live.topics.len()), ("Stable", 1, 0));

    let brokers: Vec<&str> = metrics.collected.brokers.iter().map(|broker| broker.address.as_str()).collect();
    assert_eq!(brokers, ["broker.test:9092"]);
    let topic =
        metrics.collected.topics().iter().find(|topic| &*topic.topic == "t").expect("the topic is there");
    let ends: Vec<_> =
        topic.partitions.iter().map(|partition| (partition.start, partition.end, partition.leader)).collect();
    assert_eq!(ends, [6, 3, 0].map(|end| (Some(0), Some(end), Some(1))));
}

#[test]
fn a_negative_offset_is_no_offset() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 3);
    (0..3)
        .for_each(|partition| _ = broker.produce("t", partition, &batch(&["a", "b"])).expect("it is stored"));
    for (partition, offset) in [(0, -1), (1, 1), (2, -1_001)] {
        commit(&mut broker, "some", partition..partition + 1, offset);
    }
    commit(&mut broker, "none", 0..3, -1);
    let metrics = collect(&mut broker);
    let topic = &group(&metrics, "some").topics[0];
    let positions: Vec<_> =
        topic.partitions.iter().map(|partition| (partition.offset, partition.lag)).collect();
    assert_eq!(positions, [(None, None), (Some(1), Some(1)), (None, None)]);
    assert_eq!((topic.offset_sum, topic.lag_sum), (1, 1));
    assert!(group(&metrics, "none").topics.is_empty(), "as in the exporter");
}

#[test]
fn only_what_is_durable_is_shown() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    commit(&mut broker, "g", 0..1, 1);
    broker.disk.set_pace(Pace::Held);
    let client = broker.main();
    broker.send(client, 8, &request("g", 0..1, 2));
    broker.step();
    broker.collect_metrics();
    broker.settle();
    assert!(broker.take_metrics().is_none(), "a crash could undo the commit");
    broker.pass_ms(30);
    broker.disk.complete();
    broker.settle();
    let metrics = broker.take_metrics().expect("everything is durable");
    assert_eq!(group(&metrics, "g").topics[0].offset_sum, 2);
    assert_eq!(metrics.counters.round_time.max_us(), 30_000, "the disk needed as long");
}

#[test]
fn many_groups_are_collected_in_small_parts_and_commits_go_on() {
    const GROUPS: usize = 400;
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 100);
    for number in 0..GROUPS {
        commit(&mut broker, &format!("g{number}"), 0..100, 5);
    }
    broker.collect_metrics();
    let (mut steps, mut answered) = (0, 0);
    let metrics = loop {
        // A request in the middle of the collection has its answer after one step.
        let client = broker.main();
        broker.send(client, 8, &request("other", 0..1, steps));
        broker.step();
        answered += i64::from(broker.answer(client).is_some());
        steps += 1;
        if let Some(metrics) = broker.take_metrics() {
            break metrics;
        }
    };
    assert!(steps > 10, "{steps} steps for {GROUPS} groups");
    assert_eq!(answered, steps);
    let groups = metrics.collected.groups();
    assert_eq!(groups.iter().filter(|group| group.topics[0].partitions.len() == 100).count(), groups.len());
    assert!((GROUPS..=GROUPS + 1).contains(&groups.len()), "{}", groups.len());
}

#[test]
fn the_number_of_series_has_a_limit() {
    let mut broker = Broker::start(&["milepost.metrics.series.max=150"]);
    broker.create_topic("t", 10);
    for name in ["a", "b", "c"] {
        commit(&mut broker, name, 0..10, 0);
    }
    let metrics = collect(&mut broker);
    assert_eq!(metrics.collected.groups().len(), 3);
    let omitted = metrics.collected.omitted();
    assert_eq!((omitted.groups, omitted.topics), (0, 0));
    assert!(omitted.group_partitions > 0, "{omitted:?}");
}

#[test]
fn offsets_of_a_former_topic_are_not_shown() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    commit(&mut broker, "g", 0..1, 7);
    let request = DeleteTopicsRequest { topic_names: vec!["t"], timeout_ms: 1_000, ..Default::default() };
    let frame = broker.ask(5, &request);
    assert_eq!(frame.read::<DeleteTopicsResponse<'_>>().responses[0].error_code, ErrorCode::None);
    broker.create_topic("t", 1);
    let metrics = collect(&mut broker);
    assert!(metrics.collected.groups().iter().all(|group| group.topics.is_empty()));
}

#[test]
fn a_server_is_ready_when_its_coordinators_are_loaded_and_until_it_stops() {
    let mut broker = Broker::start(&[]);
    assert_eq!(broker.check_ready(), Ok(()));
    broker.restart_unloaded();
    let why = broker.check_ready().expect_err("nothing is loaded yet");
    assert!(why.contains("3 coordinators are being loaded"), "{why}");
    broker.settle();
    assert_eq!(broker.check_ready(), Ok(()));
    broker.begin_stop();
    assert_eq!(broker.check_ready(), Err("the server is stopping".to_owned()));
}

#[test]
fn names_follow_the_rules_of_prometheus() {
    for metric in all_metrics() {
        let is_valid = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        assert!(is_valid(metric.name) && metric.labels.iter().all(|label| is_valid(label)), "{metric:?}");
        assert!(metric.help.ends_with('.'), "{metric:?}");
        let is_counter = metric.kind == milepost_metrics::Kind::Counter;
        assert_eq!(metric.name.ends_with("_total"), is_counter, "{metric:?}");
    }
}
