//! Finds the partitions of a wait, and the offset that the group must reach in each.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_client::{ClientError, Cluster, TopicPartition, record_counts};
use milepost_history::is_repartition_topic;
use milepost_kafka_admin::collect::{self, Needs};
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
    pub(super) log_start: Offset,
    /// The end of the log when the wait began.
    pub(super) end: Offset,
    /// The lowest offset after the log's start to which `auto.offset.reset=latest` may take a consumer.
    latest: Offset,
    /// Kafka Streams deletes the records of a repartition topic before its commit shows.
    pub(super) is_repartition: bool,
    /// From here to the end, the log is known to have no record.
    pub(super) records_end: Offset,
    /// Whether a record was seen just before `records_end`. An open transaction hides its records.
    is_last_record_known: bool,
    pub(super) topic_id: Option<TopicId>,
    /// The offsets that the group has passed between two polls without a consumer, with the evidence.
    pub(super) doubts: Vec<(Range<Offset>, &'static str)>,
    /// Offsets that the group has passed between two polls, and that the log no longer had at the second.
    pub(super) deleted: Option<Range<Offset>>,
    /// The offsets that one commit has passed on its way from before the log's start to `latest`.
    pub(super) jump: Option<Range<Offset>>,
}

impl Goal {
    fn new(first: Option<Offset>, log: &LogFacts, topic_id: Option<TopicId>) -> Self {
        let end = log.end.offset;
        // For a consumer with `read_committed`, the log ends at the first open transaction.
        let stable_end = log.stable_end.filter(|stable_end| *stable_end > log.start.offset);
        Self {
            first,
            position: first,
            log_start: log.start.offset,
            end,
            latest: stable_end.unwrap_or(end),
            is_repartition: false,
            records_end: end,
            is_last_record_known: false,
            topic_id,
            doubts: Vec::new(),
            deleted: None,
            jump: None,
        }
    }

    /// The offsets that the group had to read when the wait began.
    pub(super) fn awaited(&self) -> Range<Offset> {
        self.next_to_read(self.first)..self.end
    }

    /// The offsets that the group has still to commit.
    fn ahead(&self) -> Range<Offset> {
        self.next_to_read(self.position)..self.records_end
    }

    pub(super) fn remaining(&self) -> i64 {
        let ahead = self.ahead();
        (ahead.end.0 - ahead.start.0).max(0)
    }

    fn next_to_read(&self, committed: Option<Offset>) -> Offset {
        committed.unwrap_or(self.log_start).max(self.log_start)
    }

    /// Returns the offsets ahead of the group that a log with this start has lost.
    pub(super) fn deleted_before(&self, log_start: Offset) -> Option<Range<Offset>> {
        let deleted = self.next_to_read(self.position)..log_start.min(self.records_end);
        (!deleted.is_empty()).then_some(deleted)
    }

    /// Takes the offset of the next poll. `doubt` says why no consumer may have committed since the last one.
    pub(super) fn see(&mut self, committed: Option<Offset>, doubt: Option<&'static str>) {
        let from = self.next_to_read(self.position);
        let to = self.next_to_read(committed);
        let has_lost_offset = self.first.is_some() && self.position.is_none();
        let doubt = if has_lost_offset { Some("the loss of its offset") } else { doubt };
        let was_outside_log = self.position.is_some_and(|position| position < self.log_start);
        if was_outside_log && !self.is_repartition && from < self.latest && to >= self.latest {
            self.jump = Some(from..to.min(self.end));
        }
        self.position = committed;

        // After an undo, the group passes these offsets anew.
        if to < from && committed.is_some() {
            self.jump.take_if(|offsets| to <= offsets.start);
            self.doubts.retain_mut(|(offsets, _)| {
                offsets.end = offsets.end.min(to);
                !offsets.is_empty()
            });
        }
        let passed = from..to.min(self.end);
        if passed.is_empty() {
            return;
        }
        let Some(doubt) = doubt else { return };
        // A consumer with `assign()` may commit at each poll, so ranges are joined to keep them few.
        match self.doubts.last_mut() {
            Some((last, _)) if last.end == passed.start => last.end = passed.end,
            _ => self.doubts.push((passed, doubt)),
        }
    }
}

/// Returns the group, and its goals in the partitions of `topics`, or else in all that it reads.
pub(super) fn find(
    session: &Session,
    cluster: &mut Cluster,
    name: &str,
    topics: &[TopicFilter],
) -> Result<(GroupFacts, Goals), Error> {
    let named: BTreeSet<String> = topics.iter().map(|filter| filter.topic.clone()).collect();
    cluster.locate(&[name], &Vec::from_iter(named.iter().map(String::as_str)))?;
    let gathered = collect::gather(cluster, &Needs { groups: &[name], topics: named, time: None })?;
    let group = gathered.group(name).clone();
    session.fail(Vec::from_iter(group.keeps_no_offsets().or_else(|| group.unknown.clone())))?;

    let mut logs = BTreeMap::new();
    if topics.is_empty() {
        for facts in read_partitions(session, cluster, &group)? {
            logs.insert(facts.partition, facts.log?);
        }
    } else {
        for partition in gather::scope_in(&gathered.metadata, topics)? {
            let log = gathered.log(&partition)?;
            logs.insert(partition, log);
        }
    }
    if logs.is_empty() {
        let why = if group.absence().is_some() { "does not exist" } else { "reads no topic yet" };
        let group = shown_name(name);
        return Err(Error::Failed(format!(
            "{group}: the group {why}; to wait for it anyway, name its topics with --topic"
        )));
    }

    let by_partition: BTreeMap<_, _> =
        group.partitions.iter().map(|facts| (&facts.partition, facts)).collect();
    let mut goals = Goals::new();
    for (partition, log) in logs {
        let facts = by_partition.get(&partition);
        let first = match facts {
            Some(facts) => usable_offset(name, facts, &log)?,
            None => None,
        };
        let topic_id = gathered.metadata.topic(&partition.topic).and_then(|topic| topic.id);
        let is_repartition = is_repartition_topic(name, &partition.topic);
        goals.insert(partition, Goal { is_repartition, ..Goal::new(first, &log, topic_id) });
    }
    cluster.stop_reusing_metadata();
    Ok((group, goals))
}

/// Moves each `records_end` back over markers and aborted records, unless the last record is known. A known
/// one stays the goal, even if compaction or retention removes it later.
///
/// All partitions search together. Each looks at a span of offsets before its `records_end`, which doubles
/// if it has no record and halves otherwise. The search ends at a single offset that is not empty.
pub(super) fn find_last_records(cluster: &mut Cluster, goals: &mut Goals) -> Result<(), ClientError> {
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

/// Returns all partitions of the group's topics, also of those where it has not committed yet. A job with
/// `assign()` has no offset in a partition until it reads there, and the wait must not end before that.
fn read_partitions(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
) -> Result<Vec<PartitionFacts>, Error> {
    let takes_all_topics = true;
    let reading = reading::find(session, cluster, std::slice::from_ref(group), takes_all_topics)?.remove(0);
    let mut partitions = group.partitions.clone();
    let quiet_topics = reading.quiet_topics(group.topics().into_iter());
    partitions.extend(collect::without_offsets(cluster, &quiet_topics)?);
    Ok(partitions)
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
