//! Finds the partitions of a wait, and the offset that the group must reach in each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_client::{ClientError, Cluster, TopicPartition, record_counts};
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::{GroupFacts, LogFacts, PartitionFacts, Position, TopicFilter, gather, shown_name};
use milepost_model::{Offset, TopicId};

use crate::recorded::reading;
use crate::{Error, Session};

pub(super) type Goals = BTreeMap<TopicPartition, Goal>;

/// The way of the group through one partition.
pub(super) struct Goal {
    /// The committed offset when the wait began.
    pub(super) first: Option<Offset>,
    /// The committed offset at the last poll.
    pub(super) position: Option<Offset>,
    /// The start of the log when the wait began.
    log_start: Offset,
    /// The end of the log when the wait began.
    pub(super) end: Offset,
    /// From here to the end, the log is known to have no record.
    records_end: Offset,
    /// Whether a record was seen just before `records_end`. An open transaction hides its records.
    is_last_record_known: bool,
    pub(super) topic_id: Option<TopicId>,
}

impl Goal {
    fn new(first: Option<Offset>, log: &LogFacts, topic_id: Option<TopicId>) -> Self {
        let end = log.end.offset;
        Self {
            first,
            position: first,
            log_start: log.start.offset,
            end,
            records_end: end,
            is_last_record_known: false,
            topic_id,
        }
    }

    /// The offsets that the group had to read when the wait began.
    pub(super) fn awaited(&self) -> Range<Offset> {
        self.next_to_read(self.first)..self.end
    }

    /// How many offsets the group has still to commit.
    pub(super) fn remaining(&self) -> i64 {
        (self.records_end.0 - self.next_to_read(self.position).0).max(0)
    }

    fn next_to_read(&self, committed: Option<Offset>) -> Offset {
        committed.unwrap_or(self.log_start).max(self.log_start)
    }
}

/// Returns the goals of each group in the partitions of `topics`, or else in all that it reads.
pub(super) fn find(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &mut Gathered,
    mut groups: Vec<GroupFacts>,
    topics: &[TopicFilter],
) -> Result<Vec<Goals>, Error> {
    for group in &groups {
        session.fail(Vec::from_iter(group.keeps_no_offsets().or_else(|| group.unknown.clone())))?;
    }
    if topics.is_empty() {
        add_quiet_topics(session, cluster, gathered, &mut groups)?;
    }
    groups.iter().map(|group| goals_of(gathered, group, topics)).collect()
}

fn goals_of(gathered: &Gathered, group: &GroupFacts, topics: &[TopicFilter]) -> Result<Goals, Error> {
    let by_partition: BTreeMap<_, _> =
        group.partitions.iter().map(|facts| (&facts.partition, facts)).collect();
    let partitions: BTreeSet<TopicPartition> = if topics.is_empty() {
        by_partition.keys().copied().cloned().collect()
    } else {
        gather::scope_in(&gathered.metadata, topics)?.into_iter().collect()
    };
    if partitions.is_empty() {
        let why = if group.absence().is_some() { "does not exist" } else { "reads no topic yet" };
        return Err(Error::Failed(format!(
            "{}: the group {why}; to wait for it anyway, name its topics with --topic",
            shown_name(&group.group)
        )));
    }

    let mut goals = Goals::new();
    for partition in partitions {
        let topic_id = gathered.metadata.topic(&partition.topic).and_then(|topic| topic.id);
        let goal = match by_partition.get(&partition) {
            Some(facts) => {
                let log = facts.log.clone()?;
                Goal::new(usable_offset(&group.group, facts, &log)?, &log, topic_id)
            }
            None => Goal::new(None, &gathered.log(&partition)?, topic_id),
        };
        goals.insert(partition, goal);
    }
    Ok(goals)
}

/// Moves each `records_end` back over markers and aborted records, unless the last record is known. A known
/// one stays the goal, even if compaction or retention removes it later.
///
/// All partitions search together. Each looks at a span of offsets before its `records_end`, which doubles
/// if it has no record and halves otherwise. The search ends at a single offset that is not empty.
pub(super) fn find_last_records<'a>(
    cluster: &mut Cluster,
    goals: impl Iterator<Item = (&'a TopicPartition, &'a mut Goal)>,
) -> Result<(), ClientError> {
    let mut searches = Vec::new();
    for (partition, goal) in goals {
        if !goal.is_last_record_known && goal.remaining() > 0 {
            searches.push(Search { partition, goal, span: 1 });
        }
    }

    while !searches.is_empty() {
        let ranges: Vec<_> =
            searches.iter().map(|search| (search.partition.clone(), search.offsets())).collect();
        let counts = record_counts::in_ranges(cluster, &ranges, 0)?;
        for (search, count) in searches.iter_mut().zip(counts) {
            search.advance(count);
        }
        searches.retain(|search| search.span > 0);
    }
    Ok(())
}

/// The search for the last record of one partition.
struct Search<'a> {
    partition: &'a TopicPartition,
    goal: &'a mut Goal,
    /// How many offsets it looks at next; 0 when it has ended.
    span: i64,
}

impl Search<'_> {
    fn offsets(&self) -> Range<Offset> {
        self.goal.records_end.plus(-self.span)..self.goal.records_end
    }

    /// Takes the number of records in [`Self::offsets`], which is `None` if they were not read to the end.
    fn advance(&mut self, count: Option<usize>) {
        if count == Some(0) {
            self.goal.records_end = self.offsets().start;
            self.span = self.span.saturating_mul(2).min(self.goal.remaining());
            return;
        }
        self.goal.is_last_record_known = self.span == 1 && count.is_some();
        self.span /= 2;
    }
}

/// Gives the groups the partitions of the subscribed topics in which they have not committed yet.
fn add_quiet_topics(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &mut Gathered,
    groups: &mut [GroupFacts],
) -> Result<(), Error> {
    let takes_all_topics = true;
    let readings = reading::find(session, cluster, groups, takes_all_topics)?;
    let mut quiet_topics: Vec<BTreeSet<String>> = Vec::new();
    for (group, reading) in groups.iter().zip(&readings) {
        quiet_topics.push(reading.quiet_topics(group.topics().into_iter()).into_iter().collect());
    }

    gathered.add_topics(cluster, quiet_topics.iter().flatten().map(String::as_str))?;
    for (group, topics) in groups.iter_mut().zip(&quiet_topics) {
        gathered.add_partitions_to(group, topics);
    }
    Ok(())
}

/// Returns the committed offset. It fails if the group cannot get from there to the end by reading.
fn usable_offset(group: &str, facts: &PartitionFacts, log: &LogFacts) -> Result<Option<Offset>, Error> {
    if let Position::Unknown(reason) = &facts.position {
        return Err(reason.clone().into());
    }
    let Some(offset) = facts.position.next() else { return Ok(None) };
    // A single deleted offset is often only the marker of a transaction.
    let has_lost_records = offset.plus(1) < log.start.offset && !facts.is_covered_by_commit;
    if has_lost_records || offset > log.end.offset {
        return Err(Error::Failed(format!(
            "{} {}: the committed offset {offset} is outside the log ({} to {}), so the group misses records; \
             `milepost doctor` has the fix",
            shown_name(group),
            facts.partition,
            log.start.offset,
            log.end.offset
        )));
    }
    Ok(Some(offset))
}
