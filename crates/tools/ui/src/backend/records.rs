//! Reads the records of a Kafka group, in the topics that a [`RecordPermit`] covers.

use std::collections::BTreeSet;

use milepost_kafka_admin::TopicFilter;
use milepost_model::Offset;
use milepost_ops::documents::group_peek::GroupPeek;
use milepost_ops::inspect::peek;

use super::setup::{Subject, visible_group};
use crate::{Cause, Excerpt, Problem, RecordPermit};

/// The most bytes of keys and values that the page keeps for one view.
const RECORDS_BYTES_MAX: usize = 32 << 20;
/// How many offsets on each side of an opened record are shown with it.
const NEIGHBOURS: i64 = 5;

fn permitted_topics(subject: &Subject, permit: &RecordPermit) -> Result<Option<BTreeSet<String>>, Problem> {
    permit.topics(|| visible_group(&mut subject.session.connect()?, &subject.name))
}

/// Returns the topic or partition that `lane` names, if the permit covers its records.
pub(super) fn permitted_lane(
    subject: &Subject,
    permit: &RecordPermit,
    lane: &str,
) -> Result<TopicFilter, Problem> {
    let filter: TopicFilter = lane.parse().map_err(Problem::invalid)?;
    if permitted_topics(subject, permit)?.is_some_and(|topics| !topics.contains(&filter.topic)) {
        return Err(without_offset(&format!("{:?}", filter.topic)));
    }
    Ok(filter)
}

fn without_offset(topic: &str) -> Problem {
    let why = format!(
        "the group has no offset in {topic}, so your roles do not show its records; ask somebody whose role covers all groups"
    );
    Problem::with_cause(Cause::Forbidden, why)
}

/// Reads an excerpt of the group's records.
pub(super) fn read(
    subject: &Subject,
    permit: &RecordPermit,
    excerpt: Excerpt<'_>,
) -> Result<GroupPeek, Problem> {
    let topics = filters(subject, permit, excerpt.lane())?;
    let mut query = peek::Query {
        group: &subject.name,
        topics: &topics,
        centre: None,
        before: peek::BEFORE,
        after: peek::AFTER,
        adds_unusual: matches!(excerpt, Excerpt::AtPosition(_)),
        // The card of records has the history in its story, and need not read it again.
        reads_history: !matches!(excerpt, Excerpt::AtPosition(_)),
        is_for_people: false,
    };
    if let Excerpt::AtOffset(_, offset) = excerpt {
        query.centre = Some(Offset(offset));
        query.before = NEIGHBOURS;
        query.after = NEIGHBOURS + 1;
    }

    let mut document = read_whole(subject, excerpt, &query)?;
    // Large neighbours must not keep a person from the record itself.
    if document.size_bytes() > RECORDS_BYTES_MAX && query.centre.is_some() {
        document = read_whole(subject, excerpt, &peek::Query { before: 0, after: 1, ..query })?;
    }
    if document.size_bytes() > RECORDS_BYTES_MAX {
        return Err(Problem::new(
            "these records are too large for the web UI; open one, or use `milepost group peek`",
        ));
    }
    Ok(document)
}

/// A document names the partitions that it lacks. A view shows only one, so it gets an error instead.
fn read_whole(
    subject: &Subject,
    excerpt: Excerpt<'_>,
    query: &peek::Query<'_>,
) -> Result<GroupPeek, Problem> {
    let (document, mut errors) = peek::peek(&subject.session, query)?;
    match errors.pop() {
        Some(error) if !matches!(excerpt, Excerpt::Document(_)) => Err(error.into()),
        _ => Ok(document),
    }
}

/// Returns the filters for a lane, or without one for all topics that the permit covers.
fn filters(
    subject: &Subject,
    permit: &RecordPermit,
    lane: Option<&str>,
) -> Result<Vec<TopicFilter>, Problem> {
    if let Some(lane) = lane {
        return Ok(vec![permitted_lane(subject, permit, lane)?]);
    }
    let Some(topics) = permitted_topics(subject, permit)? else { return Ok(Vec::new()) };

    // An empty list of filters would select all topics.
    if topics.is_empty() {
        return Err(without_offset("any topic"));
    }
    Ok(topics.into_iter().map(|topic| TopicFilter { topic, partitions: Vec::new() }).collect())
}
