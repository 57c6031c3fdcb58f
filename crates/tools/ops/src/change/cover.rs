//! Gives a plan an offset for every partition that its group reads, so that none is left to
//! `auto.offset.reset`. It asks no cluster.
//!
//! An empty partition has only one position. In one with records, the start may repeat what a consumer has
//! read without a commit, and the end may skip what it has not read, so the user must choose.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::{Committed, Hold};
use milepost_history::is_repartition_topic;
use milepost_kafka_admin::plan::{EpochSource, Move, OffsetPlan, Span};
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{
    Cause, GroupFacts, LogFacts, PartitionFacts, Position, Reason, counted, shown_name,
};

use super::request::Begin;
use super::steps::Intent;
use super::words::with_others;
use crate::log::Kind;
use crate::{Code, Remark, Remedy, Session};

/// The partitions of one group that have records and no usable offset.
#[derive(Default)]
pub(super) struct Gaps {
    partitions: Vec<TopicPartition>,
    record_count: i64,
}

impl Gaps {
    pub(super) fn add(&mut self, partition: &TopicPartition, log: &LogFacts) {
        self.partitions.push(partition.clone());
        self.record_count = self.record_count.saturating_add(log.end.offset.0 - log.start.offset.0);
    }

    pub(super) fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// Says what the group reads in these partitions, or refuses the change if the user has not chosen that.
    pub(super) fn report(&self, session: &Session, group: &str, begin: Option<Begin>) {
        let Some(first) = self.partitions.first() else { return };
        let group = shown_name(group);
        let place = with_others(first.to_string(), self.partitions.len() - 1, "more partition");
        let records = counted(self.record_count, "record");
        match begin {
            Some(Begin::Earliest) => session
                .note(&format!("{group} begins at the start of {place}, so up to {records} may repeat")),
            Some(Begin::Latest) => {
                session
                    .note(&format!("{group} begins at the end of {place}, and never reads up to {records}"));
            }
            None => {
                let message = format!("{group} would have no usable offset in {place}, with up to {records}");
                session.warn(Remark::new(Code::NeedsBegin, message, Remedy::BeginAt));
            }
        }
    }
}

/// Returns the topics in which a plan must give every partition an offset. `planned_topics` has those that
/// the plan is about.
pub(super) fn whole_topics(
    intent: &Intent<'_>,
    plan: &OffsetPlan,
    group: &GroupFacts,
    planned_topics: &BTreeSet<String>,
    hold: Option<&Hold>,
) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    // `auto.offset.reset` applies neither to a share group, nor to a consumer that keeps its own position.
    if plan.share.is_some() || group.is_share() || group.elsewhere().is_some() {
        return topics;
    }

    // A renewal must move nothing, and `+0` only what the user asks for.
    let may_add_offsets = !plan.is_renewal() && (!plan.is_in_place || intent.options.begin.is_some());
    if intent.covers_topics && may_add_offsets {
        let filters = &intent.options.topics;
        let is_whole = |topic: &&String| {
            filters.is_empty()
                || filters.iter().any(|filter| filter.topic == **topic && filter.partitions.is_empty())
        };
        let mut selected = planned_topics.clone();
        // `--only-back` may have left no move in a topic.
        if intent.options.only_back {
            selected.extend(group.topics().into_iter().map(str::to_owned));
        }
        topics.extend(selected.iter().filter(is_whole).cloned());
    }
    // Kafka Streams gets no guest, so the plan itself must cover all that the removed members have read.
    if intent.options.live.is_some() && group.has_members() && group.is_streams() && !plan.is_noop() {
        topics.extend(group.topics().into_iter().map(str::to_owned));
    }
    // The server starts a protected group at the oldest record.
    topics.retain(|topic| !hold.is_some_and(|hold| hold.topics.contains_key(topic.as_str())));
    topics
}

/// What a partition needs beyond the plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// The plan stays as it is: the partition has a usable offset, or the plan reports a failure.
    Settled,
    /// The plan need not find a target, because the group does not read it, or the guest commits its start.
    NoTarget,
    /// It would be left to `auto.offset.reset`.
    Offset,
}

/// What a plan must cover.
pub(super) struct Cover<'a> {
    /// The group before the change, with every partition of `topics`.
    pub(super) group: &'a GroupFacts,
    pub(super) reading: &'a Reading,
    /// The topics that the change is about as a whole.
    pub(super) topics: BTreeSet<String>,
    pub(super) begin: Option<Begin>,
    /// Whether the arguments name the records that the plan passes.
    pub(super) names_loss: bool,
}

impl Cover<'_> {
    /// Adds the missing offsets to a plan. Without `begin`, the plan still lacks those of the returned gaps.
    pub(super) fn apply(&self, plan: &mut OffsetPlan) -> Gaps {
        let mut moves: BTreeMap<TopicPartition, Move> =
            plan.moves.drain(..).map(|planned| (planned.partition.clone(), planned)).collect();
        let forgotten: BTreeSet<&TopicPartition> =
            plan.forgets.iter().map(|(partition, _)| partition).collect();
        let left_out: BTreeMap<_, _> =
            plan.left_out.iter().map(|left_out| (&left_out.partition, &left_out.why)).collect();

        let mut gaps = Gaps::default();
        let mut covered = BTreeSet::new();
        for facts in self.group.partitions.iter().filter(|facts| self.is_in_scope(facts)) {
            let partition = &facts.partition;
            let Ok(log) = facts.log else { continue };
            let need = match moves.get(partition) {
                Some(planned) if self.only_guesses_end(planned, facts, log) => Need::Offset,
                // The end may have grown since these facts were read, but never shrinks.
                Some(planned) if planned.new.offset <= log.end.offset => Need::Settled,
                Some(_) => Need::Offset,
                None if forgotten.contains(partition) => Need::Offset,
                None => self.need_without_move(facts, log, left_out.get(partition).copied()),
            };
            if need != Need::Settled {
                covered.insert(partition);
            }
            if need != Need::Offset {
                continue;
            }

            if log.is_empty() {
                moves.insert(partition.clone(), move_to(facts, log, Begin::Earliest));
                continue;
            }
            gaps.add(partition, &log);
            if let Some(begin) = self.begin {
                moves.insert(partition.clone(), move_to(facts, log, begin));
            }
        }

        plan.moves = moves.into_values().collect();
        plan.forgets.retain(|(partition, _)| !covered.contains(partition));
        plan.left_out.retain(|left_out| !covered.contains(&left_out.partition));
        gaps
    }

    /// A saved offset beyond the end belongs to another log, and says nothing about the records of this one.
    /// With a usable offset, the move to the end is a skip like any other.
    fn only_guesses_end(&self, planned: &Move, facts: &PartitionFacts, log: LogFacts) -> bool {
        let is_beyond_end = planned.clamped.is_some_and(|clamped| clamped.asked > planned.new.offset);
        is_beyond_end && !log.is_empty() && !self.names_loss && !has_usable_offset(facts, log)
    }

    /// Judges a partition that the plan does not touch. `left_out` says why it has no target.
    fn need_without_move(&self, facts: &PartitionFacts, log: LogFacts, left_out: Option<&Reason>) -> Need {
        let has_failed = left_out.is_some_and(|why| why.cause != Cause::NoOrigin);
        if has_usable_offset(facts, log) || has_failed {
            return Need::Settled;
        }
        if !self.reading.reads(facts.position != Position::Never) || self.is_left_to_guest(facts, log) {
            return Need::NoTarget;
        }
        Need::Offset
    }

    /// Kafka Streams reads its repartition topics from the start, whatever its settings are.
    fn is_in_scope(&self, facts: &PartitionFacts) -> bool {
        let topic = &*facts.partition.topic;
        self.topics.contains(topic)
            && !is_repartition_topic(&self.group.group, topic)
            && !matches!(facts.position, Position::Unknown(_))
    }

    /// The guest of a live move commits a start only if the members have committed nothing by then, and
    /// refuses the move itself without `begin`. Kafka Streams gets no guest.
    fn is_left_to_guest(&self, facts: &PartitionFacts, log: LogFacts) -> bool {
        let is_read_now = self.group.known().is_some_and(|known| {
            let subscribed = known.subscribed();
            !known.members.is_empty()
                && subscribed.is_none_or(|topics| topics.contains(&*facts.partition.topic))
        });
        is_read_now && !self.group.is_streams() && (log.is_empty() || self.begin.is_none())
    }
}

fn has_usable_offset(facts: &PartitionFacts, log: LogFacts) -> bool {
    facts.position.next().is_some_and(|next| log.has(next))
}

fn move_to(facts: &PartitionFacts, log: LogFacts, begin: Begin) -> Move {
    let found = match begin {
        Begin::Earliest => log.start,
        Begin::Latest => log.end,
    };
    Move {
        partition: facts.partition.clone(),
        old: facts.position.committed().cloned(),
        new: Committed { offset: found.offset, leader_epoch: found.leader_epoch, metadata: String::new() },
        epoch: EpochSource::Log,
        clamped: None,
        log: Some(log),
        span: Span::default(),
    }
}

/// Refuses a change that could move only a part of its partitions. A renewal or a deletion has no
/// target, and an undo has nothing to bring back in a topic that was deleted.
pub(super) fn missing_targets(plans: &[OffsetPlan], intent: &Intent<'_>) -> Option<Remark> {
    if matches!(intent.kind, Kind::DeleteOffsets | Kind::Retention) {
        return None;
    }
    let moving = plans.iter().filter(|plan| !plan.is_renewal());
    let left_out = moving.flat_map(|plan| &plan.left_out);
    let is_undo = intent.undoes.is_some() || intent.kind == Kind::Undelete;
    let count = left_out.filter(|left_out| !is_undo || !left_out.why.is_gone()).count();
    if count == 0 || plans.iter().all(OffsetPlan::is_noop) {
        return None;
    }
    let message = format!("the target is missing in {}", counted(count, "partition"));
    Some(Remark::manual(Code::NoTarget, message, "mend that, or choose the other partitions with --topic"))
}
