//! The plan of every command that writes committed offsets: the old and the new offset of each partition.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::{Committed, GroupDescription};
use milepost_client::stamps::Stamp;
use milepost_model::{LeaderEpoch, Offset, Timestamp};

use super::watch::Verdict;
use crate::by_record::Match;
use crate::commit_metadata::{self, Elsewhere};
use crate::facts::LogFacts;
use crate::outside::Outside;
use crate::reason::Reason;

/// Whether a group exists, and whether the cluster accepts a change of its offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It does not exist; a commit creates it.
    Absent,
    /// It exists and has no members.
    Empty,
    /// It has members, so the cluster will refuse the change.
    Members {
        /// Number of members.
        count: usize,
        /// State of the group.
        state: String,
    },
    /// Not known; the cluster decides.
    Unknown(Reason),
}

impl Presence {
    /// The presence that a description shows. Brokers describe a group that does not exist as `Dead`, and some clusters
    /// describe an existing group without members like this too.
    #[must_use]
    pub fn of(description: Option<&Result<GroupDescription, Reason>>) -> Self {
        match description {
            None => Self::Unknown(Reason::other("no data about the group")),
            Some(Err(reason)) => Self::Unknown(reason.clone()),
            Some(Ok(description)) if !description.exists() => Self::Absent,
            Some(Ok(description)) if description.members.is_empty() => Self::Empty,
            Some(Ok(description)) => {
                Self::Members { count: description.members.len(), state: description.state.clone() }
            }
        }
    }
}

/// The target was outside the log, so the plan uses the nearest end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clamped {
    /// The requested offset.
    pub asked: Offset,
}

/// The times of the records between the old and the new offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// Time of the first record, if there is one and it has a time.
    pub from: Option<Timestamp>,
    /// Time of the last record, likewise.
    pub to: Option<Timestamp>,
}

/// What a move means for the consumers of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shift {
    /// They read this many offsets again.
    Replays(i64),
    /// They do not read this many offsets.
    Skips(i64),
    /// The offset stays; its leader epoch or metadata may change.
    Stays,
    /// There was no committed offset.
    First,
}

/// Where the leader epoch of an offset comes from if the source has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EpochSource {
    /// From the log at that offset.
    #[default]
    Log,
    /// The offset gets no epoch, because it was committed without one.
    AsGiven,
}

/// The move of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset now.
    pub old: Option<Committed>,
    /// The offset to commit. Its leader epoch is the one that the log has there, or none, never that of another offset.
    pub new: Committed,
    /// Where its leader epoch comes from, if it has none yet.
    pub epoch: EpochSource,
    /// Set if the target was outside the log.
    pub clamped: Option<Clamped>,
    /// The ends of the log, if they are known.
    pub log: Option<LogFacts>,
    /// The times of the records in between, if they were looked up.
    pub span: Span,
}

impl Move {
    fn lacks_epoch(&self) -> bool {
        self.new.leader_epoch.is_none() && self.epoch == EpochSource::Log
    }

    fn is_late_first(&self) -> bool {
        self.old.is_none() && self.log.is_some_and(|log| log.start.offset < self.new.offset)
    }

    /// What it means for the consumers.
    #[must_use]
    pub fn shift(&self) -> Shift {
        let Some(old) = &self.old else { return Shift::First };
        // Records that the log no longer has are neither read again nor skipped.
        let inside = |offset: Offset| match &self.log {
            Some(log) => offset.0.clamp(log.start.offset.0, log.end.offset.0.max(log.start.offset.0)),
            None => offset.0,
        };
        if old.offset == self.new.offset {
            return Shift::Stays;
        }
        let ahead = inside(self.new.offset) - inside(old.offset);
        if self.new.offset > old.offset {
            Shift::Skips(ahead.max(0))
        } else {
            Shift::Replays((-ahead).max(0))
        }
    }

    /// Whether the new offset, leader epoch or metadata differs from the old.
    #[must_use]
    pub fn changes(&self) -> bool {
        self.old.as_ref() != Some(&self.new)
    }
}

/// The records from a share group's start offset on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The most that are acknowledged, rejected or given up.
    pub finished_max: i64,
    /// The most that are not.
    pub open_max: i64,
}

impl Progress {
    /// The most finished records that come again after a move.
    fn forgotten(self, one: &Move) -> i64 {
        let Some((old, log)) = one.old.as_ref().zip(one.log) else { return self.finished_max };
        let from = old.offset.max(one.new.offset).max(log.start.offset);
        self.finished_max.min(log.end.offset.0.saturating_sub(from.0)).max(0)
    }

    /// The most records that a move replays, and skips.
    fn records(self, one: &Move) -> (i64, i64) {
        match one.shift() {
            Shift::Replays(count) => (count.saturating_add(self.forgotten(one)), 0),
            Shift::Skips(count) => (self.forgotten(one), count.min(self.open_max)),
            Shift::Stays | Shift::First => (self.forgotten(one), 0),
        }
    }
}

/// A partition that the plan cannot change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// The partition.
    pub partition: TopicPartition,
    /// The reason.
    pub why: Reason,
}

/// How offsets are deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Deletion {
    /// Each by itself. Brokers refuse this for topics that do not exist.
    #[default]
    ByPartition,
    /// With the whole group, which the remaining offsets create again. The plan has all of them.
    WithGroup,
}

/// What happens to committed offsets that the plan does not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unchanged {
    /// Nothing.
    #[default]
    Skipped,
    /// They are committed again, so that all offsets of the plan are kept for another retention time.
    Renewed,
}

/// When the offsets of a plan expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// For how long they are kept after the commit.
    pub lifetime_ms: i64,
    /// When that ends.
    pub time: Timestamp,
    /// Whether `__consumer_offsets` has shown it. Otherwise it is an assumption.
    pub is_verified: bool,
}

impl Expiry {
    /// That of a commit at this time.
    #[must_use]
    pub fn assumed(lifetime_ms: i64, now: Timestamp) -> Self {
        Self { lifetime_ms, time: now.plus_ms(lifetime_ms), is_verified: false }
    }
}

/// The plan for one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetPlan {
    /// The group.
    pub group: String,
    /// Whether it exists.
    pub presence: Presence,
    /// Only for a share group, whose start offsets take the place of committed ones.
    pub share: Option<BTreeMap<TopicPartition, Progress>>,
    /// The new offsets, by partition.
    pub moves: Vec<Move>,
    /// What happens to those of them that change nothing.
    pub unchanged: Unchanged,
    /// The retention time that the commit has, if it has one.
    pub retention_ms: Option<i64>,
    /// Only if it renews the offsets, or carries their retention time over.
    pub expiry: Option<Expiry>,
    /// Whether the cluster does not tell its retention of offsets, so that the plan assumes Kafka's default.
    pub assumes_retention: bool,
    /// Partitions whose committed offset is deleted, with that offset.
    pub forgets: Vec<(TopicPartition, Committed)>,
    /// How these are deleted.
    pub deletion: Deletion,
    /// Partitions that the plan cannot change.
    pub left_out: Vec<LeftOut>,
    /// What a copy by record has found in each partition.
    pub matches: BTreeMap<TopicPartition, Match>,
    /// Why the group may miss records in a partition, although the change works.
    pub doubts: BTreeMap<TopicPartition, Doubt>,
    /// Whether a consumer without membership still commits. Its next commit overwrites the change.
    pub outside: Outside,
    /// Whether a partition stays if its group commits a later offset before the write.
    pub is_forward_only: bool,
    /// Whether the new offsets keep the records that `milepost-consumer` has finished beyond them.
    pub keeps_finished: bool,
    /// For a move of a running group: what its commits have shown since, in the partitions that were watched.
    pub verdicts: Option<BTreeMap<TopicPartition, Verdict>>,
}

/// Why a copy may make a group miss records that its source would read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The search by time did not end at the record at the source's position. If the log lacks that one, unread records with
    /// earlier timestamps may lie before the match.
    OtherRecord,
    /// The offset is from another topic or cluster, and was not translated.
    OtherLog,
    /// The source has no offset in this partition of a copied topic, and the group keeps its own.
    NotCopied,
}

impl OffsetPlan {
    /// Where the real position of the group is, if the offsets to change are only a copy.
    #[must_use]
    pub fn elsewhere(&self) -> Option<Elsewhere> {
        commit_metadata::elsewhere(self.moves.iter().filter_map(|one| one.old.as_ref()))
    }

    /// A plan that does nothing yet.
    #[must_use]
    pub fn new(group: impl Into<String>, presence: Presence) -> Self {
        Self {
            group: group.into(),
            presence,
            share: None,
            moves: Vec::new(),
            unchanged: Unchanged::Skipped,
            retention_ms: None,
            expiry: None,
            assumes_retention: false,
            forgets: Vec::new(),
            deletion: Deletion::ByPartition,
            left_out: Vec::new(),
            matches: BTreeMap::new(),
            doubts: BTreeMap::new(),
            outside: Outside::NotSeen,
            is_forward_only: false,
            keeps_finished: false,
            verdicts: None,
        }
    }

    /// Whether its purpose is to keep offsets. A plan that rebuilds its group also commits them again, but only because it has deleted them.
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        self.unchanged == Unchanged::Renewed && self.deletion != Deletion::WithGroup
    }

    /// The moves that are written.
    pub fn written(&self) -> impl Iterator<Item = &Move> {
        self.moves.iter().filter(|one| {
            self.unchanged == Unchanged::Renewed || one.changes() || self.shift(one) != Shift::Stays
        })
    }

    pub(super) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        self.share.as_ref()?.get(partition).copied()
    }

    /// What one of its moves means for the consumers. For a share group, the number is an upper bound.
    #[must_use]
    pub fn shift(&self, one: &Move) -> Shift {
        match (one.shift(), self.records_of(one)) {
            (Shift::Skips(_), (_, skipped)) | (Shift::First, (_, skipped @ 1..)) => Shift::Skips(skipped),
            (_, (replayed @ 1.., _)) => Shift::Replays(replayed),
            (shift, _) => shift,
        }
    }

    fn records_of(&self, one: &Move) -> (i64, i64) {
        match (self.progress(&one.partition), one.shift()) {
            (Some(progress), _) => progress.records(one),
            (None, Shift::Replays(count)) => (count, 0),
            (None, Shift::Skips(count)) => (0, count),
            // The skip of a record passes all that the log has before it.
            (None, Shift::First) if self.is_forward_only => {
                (0, one.log.map_or(0, |log| one.new.offset.0 - log.start.offset.0))
            }
            (None, Shift::Stays | Shift::First) => (0, 0),
        }
    }

    /// The first offsets of an existing group that lie after the start of their logs. Its consumers may not have read the records before.
    pub fn late_first_offsets(&self) -> impl Iterator<Item = &Move> {
        self.moves.iter().filter(|planned| self.presence != Presence::Absent && planned.is_late_first())
    }

    /// Leaves the partitions alone that the plan would move forward. Returns their number.
    pub fn keep_only_moves_back(&mut self) -> usize {
        let may_exist = self.presence != Presence::Absent;
        let count = self.moves.len();
        self.moves.retain(|planned| {
            let is_forward = planned.old.as_ref().is_some_and(|old| old.offset < planned.new.offset);
            let passes_records =
                matches!(planned.shift(), Shift::Skips(1..)) || (is_forward && planned.log.is_none());
            !(passes_records || (may_exist && planned.is_late_first()))
        });
        count - self.moves.len()
    }

    /// Lets the commit have a retention time. No version of the request has both that and a leader epoch.
    pub fn retain_for(&mut self, retention_ms: i64) {
        self.retention_ms = Some(retention_ms);
        let written = self.touched();
        for planned in self.moves.iter_mut().filter(|planned| written.contains(&planned.partition)) {
            planned.new.leader_epoch = None;
            planned.epoch = EpochSource::AsGiven;
        }
    }

    /// Gives the new offsets their maps of finished records, if the plan keeps those.
    pub fn carry_finished(&mut self) {
        if !self.keeps_finished {
            return;
        }
        for planned in &mut self.moves {
            let Some(old) = planned.old.as_ref().filter(|old| old.offset < planned.new.offset) else {
                continue;
            };
            planned.new.metadata =
                commit_metadata::finished_from(&self.group, &planned.partition, old, planned.new.offset);
        }
    }

    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_noop(&self) -> bool {
        self.forgets.is_empty() && self.written().next().is_none()
    }

    /// The numbers of records that the group reads again and that it does not read, over all partitions.
    #[must_use]
    pub fn records(&self) -> (i64, i64) {
        let each = self.moves.iter().map(|one| self.records_of(one));
        each.fold((0_i64, 0_i64), |sum, one| (sum.0.saturating_add(one.0), sum.1.saturating_add(one.1)))
    }

    /// The offsets whose leader epoch must be looked up in the log.
    #[must_use]
    pub fn without_epoch(&self) -> BTreeMap<TopicPartition, Offset> {
        let lacking = self.moves.iter().filter(|one| one.lacks_epoch() && one.log.is_some());
        lacking.map(|one| (one.partition.clone(), one.new.offset)).collect()
    }

    /// Sets the leader epochs that were looked up.
    pub fn set_epochs(&mut self, epochs: &BTreeMap<TopicPartition, Option<LeaderEpoch>>) {
        for one in &mut self.moves {
            if one.lacks_epoch() {
                one.new.leader_epoch = epochs.get(&one.partition).copied().flatten();
            }
        }
    }

    /// The first or the last offset between the old and the new one of each partition, to look up the time of its record.
    #[must_use]
    pub fn span_ends(&self, end: SpanEnd) -> BTreeMap<TopicPartition, Offset> {
        let mut places = BTreeMap::new();
        for one in &self.moves {
            let (Some(old), Some(log)) = (&one.old, &one.log) else { continue };
            let (low, high) = (old.offset.min(one.new.offset), old.offset.max(one.new.offset));
            let place = match end {
                SpanEnd::From => low.max(log.start.offset),
                SpanEnd::To => Offset(high.min(log.end.offset).0 - 1),
            };
            if low < high && (log.start.offset..log.end.offset).contains(&place) {
                places.insert(one.partition.clone(), place);
            }
        }
        places
    }

    /// Sets the times that were looked up.
    pub fn set_span(&mut self, end: SpanEnd, stamps: &BTreeMap<TopicPartition, Option<Stamp>>) {
        for one in &mut self.moves {
            let time = stamps.get(&one.partition).copied().flatten().and_then(|stamp| stamp.timestamp);
            match end {
                SpanEnd::From => one.span.from = time,
                SpanEnd::To => one.span.to = time,
            }
        }
    }

    /// Every partition in the plan, including those that it does not or cannot change.
    #[must_use]
    pub fn meant(&self) -> BTreeSet<TopicPartition> {
        let others = self.moves.iter().map(|one| &one.partition);
        let others = others.chain(self.left_out.iter().map(|one| &one.partition)).cloned();
        self.touched().into_iter().chain(others).collect()
    }

    /// Every partition whose committed offset is written or deleted.
    #[must_use]
    pub fn touched(&self) -> BTreeSet<TopicPartition> {
        let written = self.written().map(|one| one.partition.clone());
        written.chain(self.forgets.iter().map(|(one, _)| one.clone())).collect()
    }
}

/// One of the two ends of the records between the old and the new offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanEnd {
    /// The first record.
    From,
    /// The last record.
    To,
}

/// The nearest offset in the log, and a note if that is another one.
pub(super) fn clamp(asked: Offset, log: &LogFacts) -> (Offset, Option<Clamped>) {
    let inside = asked.max(log.start.offset).min(log.end.offset.max(log.start.offset));
    (inside, (inside != asked).then_some(Clamped { asked }))
}

/// The commit for this offset. At an end of the log it has the leader epoch of that end; elsewhere the epoch must be
/// looked up.
pub(super) fn at(offset: Offset, log: &LogFacts, metadata: String) -> Committed {
    let leader_epoch = [&log.start, &log.end]
        .into_iter()
        .find(|found| found.offset == offset)
        .and_then(|found| found.leader_epoch);
    Committed { offset, leader_epoch, metadata }
}

#[cfg(test)]
mod tests {
    use milepost_model::PartitionIndex;

    use super::*;

    fn planned(partition: i32, old: i64, new: i64) -> Move {
        let committed =
            |offset| Committed { offset: Offset(offset), leader_epoch: None, metadata: String::new() };
        Move {
            partition: TopicPartition::new("t", PartitionIndex(partition)),
            old: Some(committed(old)),
            new: committed(new),
            epoch: EpochSource::AsGiven,
            clamped: None,
            log: None,
            span: Span::default(),
        }
    }

    #[test]
    fn only_what_changes_is_written_unless_commits_are_renewed() {
        let mut plan = OffsetPlan::new("g", Presence::Empty);
        plan.moves = vec![planned(0, 5, 5), planned(1, 5, 7)];
        let touched =
            |plan: &OffsetPlan| plan.touched().iter().map(|one| one.partition.0).collect::<Vec<_>>();
        assert_eq!((touched(&plan), plan.meant().len(), plan.is_noop()), (vec![1], 2, false));
        plan.moves.pop();
        assert!(plan.is_noop() && touched(&plan).is_empty());
        plan.unchanged = Unchanged::Renewed;
        assert!(!plan.is_noop());
        assert_eq!(touched(&plan), [0]);
    }
}
