use milepost_metadata::MetadataRecord;

use super::*;
use crate::node::testing::{self, PER_STEP_MAX, TOPIC};

const PARTITIONS: i32 = 3_000;

/// Writes a record to the metadata log. Returns how many logs the topic has before that, and after each step.
fn counts_after(node: &mut Node, record: MetadataRecord) -> Vec<usize> {
    let count = |node: &Node| {
        let logs = &node.ownership.as_ref().unwrap().logs;
        logs.partitions().filter(|id| id.topic == TOPIC).count()
    };
    let mut counts = vec![count(node)];
    testing::write(node, record);
    loop {
        let goes_on = testing::step(node);
        counts.push(count(node));
        if !goes_on {
            return counts;
        }
    }
}

#[test]
fn the_logs_of_a_large_topic_are_created_and_deleted_in_bounded_steps() {
    let mut node = testing::started();
    let created = counts_after(&mut node, testing::topic("large", PARTITIONS));
    let deleted = counts_after(&mut node, MetadataRecord::TopicDeletion(TOPIC));
    assert_eq!((created[0], created.last(), deleted.last()), (0, deleted.first(), Some(&0)));
    assert_eq!(deleted[0], usize::try_from(PARTITIONS).unwrap());
    for counts in [created, deleted] {
        assert!(counts.windows(2).all(|pair| pair[0].abs_diff(pair[1]) <= PER_STEP_MAX), "{counts:?}");
    }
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
