//! Collects what monitoring systems see of groups and topics, in small parts.
//!
//! Nothing is collected unless somebody asks. Then each step of the node does a small part, so that metrics
//! do not delay commits, however many groups there are.
//!
//! The coordinators answer as they answer clients: with what is durable. The ends of the logs are read after
//! the committed offsets, so that no group seems to be ahead of its log.

use std::sync::Arc;

use milepost_groups::{
    CollectGroups, CollectedGroup, CollectedGroups, CollectedOffsets, GroupType, Reply, Request,
};
use milepost_log::{LogSet, PartitionLog};
use milepost_metadata::{MetadataImage, Topic};
use milepost_metrics::{Collected, Group, GroupPartition, GroupTopic};
use milepost_model::{Budget, Now, PartitionIndex};

use crate::cluster::placement::Placement;
use crate::history::follower::History;
use crate::metrics::counters::Counters;
use crate::schedule::coordinators::GroupResult;
use crate::topics;

/// How many groups and committed offsets a coordinator returns at once.
const ENTRIES_AT_ONCE: usize = 1_000;
/// How many partitions cost as much as one entry.
const PARTITIONS_PER_ENTRY: usize = 16;

/// What the node shows to monitoring systems at one moment.
#[derive(Debug)]
pub struct Metrics {
    /// What was counted.
    pub counters: Counters,
    /// The groups and topics.
    pub collected: Collected,
    /// Whether clients can connect; see [`Node::check_ready`](crate::Node::check_ready).
    pub is_ready: bool,
}

/// A collection in progress.
#[derive(Debug)]
pub(crate) struct Collecting {
    collected: Collected,
    next: Next,
}

/// What comes next.
#[derive(Debug)]
enum Next {
    /// The records that the groups after this one have skipped.
    Skipped(Option<Arc<str>>),
    /// To ask this coordinator for the groups after this one.
    Ask(PartitionIndex, Option<Arc<str>>),
    /// The answer of this coordinator.
    Answer(PartitionIndex),
    /// The lags of the groups in an answer.
    Lags(Part),
    /// The partitions of the topics after this one, in the order of their names.
    Topics(Option<Arc<Topic>>),
    /// To take the result.
    Nothing,
}

/// The groups in an answer of a coordinator.
#[derive(Debug)]
struct Part {
    shard: PartitionIndex,
    /// Where the next part begins; `None` if this is the last one of the coordinator.
    continue_after: Option<Arc<str>>,
    groups: std::vec::IntoIter<CollectedGroup>,
    /// The group whose topics are being looked at, and those that are left.
    current: Option<(Group, std::vec::IntoIter<CollectedOffsets>)>,
}

/// The result of a small step.
enum Progress {
    More,
    Group(Group),
    Complete,
}

/// Kafka's name of a protocol.
pub(crate) const fn type_name(kind: GroupType) -> &'static str {
    match kind {
        GroupType::Classic => "classic",
        GroupType::Consumer => "consumer",
    }
}

/// The parts of an ownership from which metrics come.
pub(crate) struct Sources<'a> {
    pub(crate) image: &'a MetadataImage,
    pub(crate) logs: &'a LogSet,
    pub(crate) history: &'a mut History,
    pub(crate) placement: &'a Placement,
    /// The number of shards of groups.
    pub(crate) shard_count: i32,
}

impl Collecting {
    pub(crate) fn new(series_max: usize) -> Self {
        Self { collected: Collected::new(series_max), next: Next::Skipped(None) }
    }

    pub(crate) fn is_complete(&self) -> bool {
        matches!(self.next, Next::Nothing)
    }

    pub(crate) fn into_collected(self) -> Collected {
        self.collected
    }

    /// There is no ownership, so nothing more is known of groups and logs.
    pub(crate) fn end(&mut self) {
        self.next = Next::Nothing;
    }

    /// Does a small part. Returns a request for a shard if the next part needs one; its answer goes to
    /// [`Collecting::note_answer`].
    pub(crate) fn advance(
        &mut self,
        sources: &mut Sources<'_>,
        now: Now,
        budget: &mut Budget<'_>,
    ) -> Option<(PartitionIndex, Request<'static>)> {
        let Self { collected, next } = self;
        match next {
            Next::Skipped(last) => {
                let group = sources.history.collect_skipped(last.as_deref(), collected, now.wall, budget);
                *next =
                    if group.is_some() { Next::Skipped(group) } else { Next::Ask(PartitionIndex(0), None) };
            }
            Next::Ask(shard, after) => {
                let shard = *shard;
                let after = after.take();
                *next = Next::Answer(shard);
                let request = CollectGroups { after, entries_max: ENTRIES_AT_ONCE };
                return Some((shard, Request::CollectGroups(request)));
            }
            Next::Lags(part) => match part.advance(sources, budget) {
                Progress::More => {}
                Progress::Group(group) => collected.add_group(group),
                Progress::Complete => {
                    *next = match part.continue_after.take() {
                        Some(last) => Next::Ask(part.shard, Some(last)),
                        None => after_shard(sources.shard_count, part.shard),
                    }
                }
            },
            Next::Topics(last) => match sources.image.topic_after(last.as_ref().map(|last| &*last.name)) {
                Some(topic) => {
                    spend(budget, topic);
                    collected.add_topic(sources.placement.measure(sources.logs, sources.image, topic));
                    *last = Some(Arc::clone(topic));
                }
                None => {
                    collected.brokers = sources.placement.measured_brokers();
                    *next = Next::Nothing;
                }
            },
            Next::Answer(_) | Next::Nothing => {}
        }
        None
    }

    /// A coordinator has answered. One that is not served has no groups that anybody could see.
    pub(crate) fn note_answer(&mut self, answer: GroupResult, shard_count: i32) {
        let Next::Answer(shard) = self.next else { return self.end() };
        self.next = match answer {
            Ok(Reply::CollectGroups(collected)) => Next::Lags(Part::new(shard, collected)),
            Ok(other) => panic!("a coordinator answered CollectGroups with {other:?}"),
            Err(_) => after_shard(shard_count, shard),
        };
    }

    /// Whether a step would do more now.
    pub(crate) fn has_work(&self) -> bool {
        !matches!(self.next, Next::Answer(_) | Next::Nothing)
    }
}

impl Part {
    fn new(shard: PartitionIndex, collected: CollectedGroups) -> Self {
        let continue_after = if collected.is_last {
            None
        } else {
            collected.groups.last().map(|group| Arc::clone(&group.group_id))
        };
        Self { shard, continue_after, groups: collected.groups.into_iter(), current: None }
    }

    /// Looks at one topic of a group.
    fn advance(&mut self, sources: &Sources<'_>, budget: &mut Budget<'_>) -> Progress {
        let Some((mut group, mut topics)) = self.current.take().or_else(|| self.next_group()) else {
            return Progress::Complete;
        };
        let Some(offsets) = topics.next() else { return Progress::Group(group) };
        group.topics.extend(lags(sources, &offsets, budget));
        self.current = Some((group, topics));
        Progress::More
    }

    fn next_group(&mut self) -> Option<(Group, std::vec::IntoIter<CollectedOffsets>)> {
        let next = self.groups.next()?;
        let group = Group {
            group: next.group_id,
            protocol: type_name(next.group_type).into(),
            state: next.state.name().into(),
            members: next.members,
            topics: Vec::with_capacity(next.topics.len()),
        };
        Some((group, next.topics.into_iter()))
    }
}

/// The lags of a group in a topic. `None`: it has no position there, or the topic was deleted, and these
/// offsets will be, too.
fn lags(sources: &Sources<'_>, offsets: &CollectedOffsets, budget: &mut Budget<'_>) -> Option<GroupTopic> {
    let topic = sources.image.topic(&offsets.topic)?;
    if offsets.topic_id.is_some_and(|id| id != topic.id) {
        return None;
    }
    spend(budget, topic);
    // Clients take a negative offset for none.
    let mut committed = offsets.offsets.iter().filter(|(_, offset)| offset.0 >= 0).peekable();
    committed.peek()?;
    let mut is_any_within_log = false;
    let mut partitions = Vec::new();
    for partition in 0..topic.partition_count {
        let offset = committed.next_if(|(index, _)| index.0 == partition).map(|(_, offset)| *offset);
        let log = topics::partition(topic, partition).and_then(|id| sources.logs.log(id));
        let log = log.filter(|log| log.offline().is_none());
        if let Some(offset) = offset {
            is_any_within_log |=
                log.is_none_or(|log| (log.log_start_offset()..=log.log_end_offset()).contains(&offset));
        }
        // Somebody may have reset the group to an offset after the end.
        let end = log.map(PartitionLog::high_watermark);
        let lag = offset.zip(end).map(|(offset, end)| end.0.saturating_sub(offset.0).max(0));
        partitions.push(GroupPartition { partition, offset: offset.map(|offset| offset.0), lag });
    }

    let expires =
        offsets.expires.map(|expiry| if is_any_within_log { expiry.within_log } else { expiry.outside_log });
    Some(GroupTopic::new(Arc::clone(&offsets.topic), partitions).expiring(expires.map(|time| time.0)))
}

fn spend(budget: &mut Budget<'_>, topic: &Topic) {
    budget.spend(usize::try_from(topic.partition_count).unwrap_or(0) / PARTITIONS_PER_ENTRY);
}

/// What follows when a coordinator has no further groups: the next one, or the topics.
fn after_shard(shard_count: i32, shard: PartitionIndex) -> Next {
    let next = PartitionIndex(shard.0 + 1);
    if next.0 < shard_count {
        return Next::Ask(next, None);
    }
    Next::Topics(None)
}
