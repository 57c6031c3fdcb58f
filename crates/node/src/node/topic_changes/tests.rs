use std::cell::Cell;

use milepost_metadata::{BrokerConfigs, MetadataRecord};
use milepost_model::{Instant, TopicId};

use super::*;
use crate::node::testing::{self, PER_STEP_MAX, TOPIC};

const PARTITIONS: i32 = 3_000;

/// Writes a record to the metadata log. Returns how many logs the topic has before that, and after each step.
fn counts_after(node: &mut Node, record: MetadataRecord, step: fn(&mut Node) -> bool) -> Vec<usize> {
    let count = |node: &Node| {
        let logs = &node.ownership.as_ref().unwrap().logs;
        logs.partitions().filter(|id| id.topic == TOPIC).count()
    };
    let mut counts = vec![count(node)];
    testing::write(node, record);
    loop {
        let goes_on = step(node);
        counts.push(count(node));
        if !goes_on {
            return counts;
        }
    }
}

#[test]
fn the_logs_of_a_large_topic_are_created_and_deleted_in_bounded_steps() {
    let mut node = testing::started();
    let created = counts_after(&mut node, testing::topic("large", PARTITIONS), testing::step);
    let deleted = counts_after(&mut node, MetadataRecord::TopicDeletion(TOPIC), testing::step);
    assert_eq!((created[0], created.last(), deleted.last()), (0, deleted.first(), Some(&0)));
    assert_eq!(deleted[0], usize::try_from(PARTITIONS).unwrap());
    for counts in [created, deleted] {
        assert!(counts.windows(2).all(|pair| pair[0].abs_diff(pair[1]) <= PER_STEP_MAX), "{counts:?}");
    }
}

#[test]
fn a_deletion_takes_shorter_steps_than_a_creation_that_a_client_waits_for() {
    fn timed_step(node: &mut Node) -> bool {
        let us = Cell::new(0);
        node.step(testing::NOW, &|| Instant(us.replace(us.get() + 1)), &mut |_| {})
    }
    let most = |counts: Vec<usize>| counts.windows(2).map(|pair| pair[0].abs_diff(pair[1])).max().unwrap();
    let mut node = testing::started();
    let created = most(counts_after(&mut node, testing::topic("large", PARTITIONS), timed_step));
    let deleted = most(counts_after(&mut node, MetadataRecord::TopicDeletion(TOPIC), timed_step));
    assert!(created > 250 && deleted < 175, "{created} and {deleted} logs in a step, each in 1 µs");
}

#[test]
fn responses_do_not_wait_for_further_rounds_of_a_large_topic() {
    let mut node = testing::started();
    testing::write(&mut node, testing::topic("large", PARTITIONS));
    let durable = |node: &Node| node.ownership.as_ref().unwrap().logs.durable_round();
    for _step in 0..2 {
        let before = durable(&node);
        assert!(testing::step(&mut node));
        assert_eq!(durable(&node), before.next());
    }
}

fn with_many_topics() -> (Node, Vec<TopicId>) {
    let mut node = testing::started();
    let MetadataRecord::Topic(model) = testing::topic("", 1) else { unreachable!() };
    let ids: Vec<_> = (1_000..4_000_u128).map(|number| TopicId(number.to_be_bytes())).collect();
    for (number, &id) in ids.iter().enumerate() {
        let topic = Topic { id, name: format!("t{number}"), ..Topic::clone(&model) };
        testing::write(&mut node, MetadataRecord::Topic(topic.into()));
        if number % 100 == 99 {
            testing::settle(&mut node);
        }
    }
    (node, ids)
}

#[test]
fn metrics_are_collected_without_a_list_of_all_topics() {
    let (mut node, ids) = with_many_topics();
    let holders = |node: &Node| Arc::strong_count(node.image().topic_by_id(ids[999]).unwrap());
    let (before, mut steps) = (holders(&node), 0);
    node.collect_metrics();
    while node.take_metrics().is_none() {
        testing::step(&mut node);
        steps += usize::from(holders(&node) > before);
    }
    assert!(steps <= 1, "{steps}");
}

#[test]
fn settings_of_the_broker_reach_many_topics_without_a_list_of_them() {
    let (mut node, ids) = with_many_topics();
    // The second change comes while the first has reached only some topics.
    for max_bytes in ["5000", "6000"] {
        let configs = [("message.max.bytes".to_owned(), max_bytes.to_owned())].into();
        let set = BrokerConfigs { broker: String::new(), configs };
        testing::write(&mut node, MetadataRecord::BrokerConfigs(set.into()));
        assert!(testing::step(&mut node));
        assert!(node.ownership.as_ref().unwrap().topic_logs.opening.len() <= 1);
    }
    testing::settle(&mut node);
    let logs = &node.ownership.as_ref().unwrap().logs;
    for topic in ids {
        let log = logs.log(TopicPartition { topic, partition: PartitionIndex(0) }).unwrap();
        assert_eq!(log.config().max_message_bytes, 6_000);
    }
}
