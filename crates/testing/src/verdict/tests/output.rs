//! Which writes are the consumer's, and what a refused one explains.

use super::*;
use crate::inspect::Topic;
use crate::verdict::Writing;

const TEST: u64 = 1;
const CONSUMER: u64 = 2;

/// Notes a write to topics with one-letter names. Returns whether a sweep may refuse it.
fn write(ledger: &mut Ledger, connection: u64, names: &str) -> bool {
    let topic =
        |name: u8| Topic { id: TopicId([name; 16]), name: char::from(name).to_string(), partition_count: 1 };
    let topics: Vec<_> = names.bytes().map(topic).collect();
    ledger.note_write(connection, &topics, &Question::default()).is_some()
}

#[test]
fn only_the_first_write_to_a_topic_that_nobody_reads_is_refused() {
    let mut story = Story::new();
    story.ledger.note_subscription("g", &["s"]);
    assert!(!write(&mut story.ledger, CONSUMER, "s"), "the group subscribes to it");
    assert!(!write(&mut story.ledger, CONSUMER, "sa"), "the request has records for the group too");
    assert!(write(&mut story.ledger, CONSUMER, "b"));
    assert!(!write(&mut story.ledger, CONSUMER, "b"));
}

#[test]
fn the_producer_of_the_test_is_never_refused() {
    let mut story = Story::default();
    assert!(!write(&mut story.ledger, TEST, "a"));
    story.join("a");
    story.assign("a", 0);
    assert!(!write(&mut story.ledger, TEST, "b"), "its connection wrote before the work began");
    assert!(!write(&mut story.ledger, 3, "a"), "the topic had records before the work began");

    story.process(0..10);
    story.commit(10);
    assert!(!write(&mut story.ledger, 4, "c"), "the work is over");
    assert_eq!(story.ledger.writing(&Question::default()), Writing::Possible);
}

#[test]
fn a_topic_is_no_output_once_a_judged_group_subscribes_to_it() {
    let mut story = Story::new();
    assert!(write(&mut story.ledger, TEST, "b"));
    story.ledger.note_subscription("other", &["b"]);
    assert_eq!(story.ledger.writing(&Question::about("g")), Writing::Seen);
    assert_eq!(story.ledger.writing(&Question::default()), Writing::Possible);
    story.ledger.note_subscription("g", &["b"]);
    assert_eq!(story.ledger.writing(&Question::about("g")), Writing::Possible);
}

#[test]
fn a_refused_write_is_blamed_for_the_records_without_a_report_even_if_all_lack_one() {
    for reported in [1..10, 0..0] {
        let mut story = Story::new();
        story.ledger.note_refused_write(&Question::default());
        story.ledger.demand_reports("g");
        story.process(reported);
        story.commit(10);
        assert_eq!(story.failures(), [(Kind::NeverProcessed, Some(Mistake::CommitAfterFailure))]);
    }
}
