//! Collects what monitoring systems see of groups and topics, in small parts.
//!
//! Nothing is collected unless somebody asks. Then each step of the node does a small part, so that metrics do not delay commits,
//! however many groups there are.
//!
//! The coordinators answer as they answer clients: with what is durable. The ends of the logs are read after the committed offsets, so
//! that no group seems to be ahead of its log.

use std::sync::Arc;

use milepost_groups::{
    CollectGroups, CollectedGroup, CollectedGroups, CollectedOffsets, GroupType, Reply, Request,
};
use milepost_log::PartitionLog;
use milepost_metadata::Topic;
use milepost_metrics::{Collected, Group, GroupPartition, GroupTopic};
use milepost_model::{Budget, Instant, Now, PartitionIndex};

use super::group_waits::{GroupResult, GroupWait};
use super::ownership::Ownership;
use super::{Counters, Node};
use crate::topics;

/// How many groups and committed offsets a coordinator returns at once.
const ENTRIES_AT_ONCE: usize = 1_000;
/// The entries of one step, a quarter of what other work may take for which no client waits.
const ENTRIES_PER_STEP: usize = 250;
/// The longest time of one step, in milliseconds. It may end earlier, with the entries.
const MS_PER_STEP: u64 = 1;
/// How many partitions cost as much as one entry.
const PARTITIONS_PER_ENTRY: usize = 16;

/// What the node shows to monitoring systems at one moment.
#[derive(Debug)]
pub struct Metrics {
    /// What was counted.
    pub counters: Counters,
    /// The groups and topics.
    pub collected: Collected,
    /// Whether clients can connect; see [`Node::check_ready`].
    pub is_ready: bool,
}

/// A collection in progress.
#[derive(Debug)]
pub(super) struct Collecting {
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

impl Collecting {
    /// Whether a step would do more now.
    pub(super) fn has_work(&self) -> bool {
        !matches!(self.next, Next::Answer(_) | Next::Nothing)
    }
}

impl Part {
    fn new(shard: PartitionIndex, collected: CollectedGroups) -> Self {
        let last = collected.groups.last().filter(|_| !collected.is_last);
        let continue_after = last.map(|group| Arc::clone(&group.group_id));
        Self { shard, continue_after, groups: collected.groups.into_iter(), current: None }
    }

    /// Looks at one topic of a group.
    fn advance(&mut self, owned: &Ownership, budget: &mut Budget<'_>) -> Progress {
        let Some((mut group, mut topics)) = self.current.take().or_else(|| self.next_group()) else {
            return Progress::Complete;
        };
        let Some(offsets) = topics.next() else { return Progress::Group(group) };
        group.topics.extend(lags(owned, &offsets, budget));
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

/// The lags of a group in a topic. `None`: it has no position there, or the topic was deleted, and these offsets will be, too.
fn lags(owned: &Ownership, offsets: &CollectedOffsets, budget: &mut Budget<'_>) -> Option<GroupTopic> {
    let topic = owned.metadata.image().topic(&offsets.topic)?;
    if offsets.topic_id.is_some_and(|id| id != topic.id) {
        return None;
    }
    spend(budget, topic);
    // Clients take a negative offset for none.
    let mut committed = offsets.offsets.iter().filter(|(_, offset)| offset.0 >= 0).peekable();
    committed.peek()?;
    let partitions = (0..topic.partition_count).map(|partition| {
        let offset = committed.next_if(|(index, _)| index.0 == partition).map(|(_, offset)| offset.0);
        let log = topics::partition(topic, partition).and_then(|id| owned.logs.log(id));
        let end = log.filter(|log| log.offline().is_none()).map(PartitionLog::high_watermark);
        // Somebody may have reset the group to an offset after the end.
        let lag = offset.zip(end).map(|(offset, end)| end.0.saturating_sub(offset).max(0));
        GroupPartition { partition, offset, lag }
    });
    Some(
        GroupTopic::new(Arc::clone(&offsets.topic), partitions.collect())
            .expiring(offsets.expires.map(|time| time.0)),
    )
}

fn spend(budget: &mut Budget<'_>, topic: &Topic) {
    budget.spend(usize::try_from(topic.partition_count).unwrap_or(0) / PARTITIONS_PER_ENTRY);
}

/// What follows when a coordinator has no further groups: the next one, or the topics.
fn after_shard(owned: &Ownership, shard: PartitionIndex) -> Next {
    let next = PartitionIndex(shard.0 + 1);
    if next.0 < owned.coordinators.partition_count() {
        return Next::Ask(next, None);
    }
    Next::Topics(None)
}

impl Node {
    /// Begins to collect metrics, unless it has begun already. Steps do the work, and [`Node::take_metrics`] returns the result.
    pub fn collect_metrics(&mut self) {
        let series_max = self.settings.monitoring.series_max;
        self.collecting.get_or_insert_with(|| Collecting {
            collected: Collected::new(series_max),
            next: Next::Skipped(None),
        });
    }

    /// The metrics, once they are collected.
    pub fn take_metrics(&mut self) -> Option<Metrics> {
        let complete = self.collecting.take_if(|collecting| matches!(collecting.next, Next::Nothing))?;
        let is_ready = self.check_ready().is_ok();
        Some(Metrics { counters: self.counters(), collected: complete.collected, is_ready })
    }

    /// Continues to collect metrics.
    pub(super) fn continue_collecting(&mut self, now: Now, clock: &dyn Fn() -> Instant) {
        let (mut budget, until) = (Budget::new(ENTRIES_PER_STEP), clock().plus_ms(MS_PER_STEP));
        while self.has_metrics_to_collect() && budget.take() && clock() < until {
            self.collect_next(now, &mut budget);
        }
    }

    /// Whether [`Node::continue_collecting`] would do something now.
    pub(super) fn has_metrics_to_collect(&self) -> bool {
        self.collecting.as_ref().is_some_and(Collecting::has_work)
    }

    fn collect_next(&mut self, now: Now, budget: &mut Budget<'_>) {
        let Some(Collecting { collected, next }) = &mut self.collecting else { return };
        let Some(owned) = &mut self.ownership else {
            // Nothing is known of groups and logs.
            *next = Next::Nothing;
            return;
        };
        match next {
            Next::Skipped(last) => {
                let group = owned.history.collect_skipped(last.as_deref(), collected, now.wall, budget);
                *next =
                    if group.is_some() { Next::Skipped(group) } else { Next::Ask(PartitionIndex(0), None) };
            }
            Next::Ask(shard, after) => {
                let (shard, after) = (*shard, after.take());
                *next = Next::Answer(shard);
                for ticket in owned.waits.groups.open(GroupWait::Metrics, 1) {
                    let request = CollectGroups { after: after.clone(), entries_max: ENTRIES_AT_ONCE };
                    let request = Request::CollectGroups(request);
                    owned.coordinators.submit(&mut owned.logs, now, shard, ticket, request);
                }
                self.release_answers(now);
            }
            Next::Lags(part) => match part.advance(owned, budget) {
                Progress::More => {}
                Progress::Group(group) => collected.add_group(group),
                Progress::Complete => {
                    *next = match part.continue_after.take() {
                        Some(last) => Next::Ask(part.shard, Some(last)),
                        None => after_shard(owned, part.shard),
                    }
                }
            },
            Next::Topics(last) => {
                match owned.metadata.image().topic_after(last.as_ref().map(|last| &*last.name)) {
                    Some(topic) => {
                        spend(budget, topic);
                        collected.add_topic(self.placement.measure(&owned.logs, topic));
                        *last = Some(Arc::clone(topic));
                    }
                    None => {
                        collected.brokers = self.placement.measured_brokers();
                        *next = Next::Nothing;
                    }
                }
            }
            Next::Answer(_) | Next::Nothing => {}
        }
    }

    /// A coordinator has answered. One that is not served has no groups that anybody could see.
    pub(super) fn note_collected(&mut self, answer: GroupResult) {
        let Some(Collecting { next, .. }) = &mut self.collecting else { return };
        let (Next::Answer(shard), Some(owned)) = (&next, &self.ownership) else {
            *next = Next::Nothing;
            return;
        };
        *next = match answer {
            Ok(Reply::CollectGroups(collected)) => Next::Lags(Part::new(*shard, collected)),
            Ok(other) => panic!("a coordinator answered CollectGroups with {other:?}"),
            Err(_) => after_shard(owned, *shard),
        };
    }
}
