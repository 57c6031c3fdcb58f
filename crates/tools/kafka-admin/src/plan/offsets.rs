//! The plan of every command that writes committed offsets: the old and the new offset of each partition.
//!
//! A share group has *start offsets* in place of committed ones. Records after a start offset may be
//! *finished* already: acknowledged, rejected or given up. `milepost-consumer` can also finish records after
//! its offset, and lists them in the metadata of the commit.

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
    /// The group does not exist; a commit creates it.
    Absent,
    /// The group exists and has no members.
    Empty,
    /// The group has members, so the cluster will refuse the change.
    Members {
        /// Number of members.
        count: usize,
        /// State of the group.
        state: String,
    },
    /// The state of the group is unknown, so the cluster decides whether it accepts the change.
    Unknown(Reason),
}

impl Presence {
    /// Reads the presence from a group's description. Brokers describe a group that does not exist as `Dead`,
    /// and some clusters describe an existing group without members like this too.
    #[must_use]
    pub fn from_description(description: Option<&Result<GroupDescription, Reason>>) -> Self {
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
    /// Time of the last record, if there is one and it has a time.
    pub to: Option<Timestamp>,
}

/// What a move means for the consumers of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shift {
    /// The consumers read this many offsets again.
    Replays(i64),
    /// The consumers do not read this many offsets.
    Skips(i64),
    /// The offset stays; its leader epoch or metadata may change.
    Stays,
    /// There was no committed offset.
    First,
}

/// Where the leader epoch of an offset comes from if the source has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EpochSource {
    /// The epoch is looked up in the log at that offset.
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
    /// The offset to commit. Its leader epoch is the one that the log has there, or none, never that of
    /// another offset.
    pub new: Committed,
    /// Where the leader epoch of the new offset comes from, if it has none yet.
    pub epoch: EpochSource,
    /// Set if the target was outside the log.
    pub clamped: Option<Clamped>,
    /// The ends of the log, if they are known.
    pub log: Option<LogFacts>,
    /// The times of the records in between, if they were looked up.
    pub span: Span,
}

impl Move {
    /// Whether the leader epoch of the new offset must still be looked up in the log.
    fn lacks_epoch(&self) -> bool {
        self.new.leader_epoch.is_none() && self.epoch == EpochSource::Log
    }

    /// Returns the first or the last offset between the old and the new position, if the log has it.
    #[must_use]
    pub fn span_end(&self, end: SpanEnd) -> Option<Offset> {
        let old = self.old.as_ref()?.offset;
        let log = self.log?;
        let low = old.min(self.new.offset);
        let high = old.max(self.new.offset);
        let offset = match end {
            SpanEnd::From => low.max(log.start.offset),
            SpanEnd::To => Offset(high.min(log.end.offset).0 - 1),
        };
        if low < high && (log.start.offset..log.end.offset).contains(&offset) { Some(offset) } else { None }
    }

    /// Whether the partition gets its first offset, and that lies after the start of the log.
    #[must_use]
    pub fn is_late_first(&self) -> bool {
        self.old.is_none() && self.log.is_some_and(|log| log.start.offset < self.new.offset)
    }

    /// Whether the move comes back from beyond the end to after the start of the log. Such an offset does not
    /// show what the group has read, so the move may skip records.
    #[must_use]
    pub fn is_late_return(&self) -> bool {
        let (Some(old), Some(log)) = (&self.old, self.log) else { return false };
        old.offset > log.end.offset && self.new.offset > log.start.offset
    }

    /// Returns what the move means for the consumers.
    #[must_use]
    pub fn shift(&self) -> Shift {
        let Some(old) = &self.old else { return Shift::First };
        if old.offset == self.new.offset {
            return Shift::Stays;
        }

        // Records that the log does not have are neither read again nor skipped.
        let within_log = |offset: Offset| match &self.log {
            Some(log) => clamp(offset, log).0,
            None => offset,
        };
        let ahead = within_log(self.new.offset).0 - within_log(old.offset).0;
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

/// How many records a move makes the consumers read again, and how many it makes them skip.
#[derive(Clone, Copy, Default)]
struct RecordCounts {
    replayed: i64,
    skipped: i64,
}

/// Upper bounds for the records from a share group's start offset to the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// At most this many records are finished: acknowledged, rejected or given up.
    pub finished_max: i64,
    /// At most this many records are not finished.
    pub open_max: i64,
}

impl Progress {
    /// Returns how many finished records are delivered again at most, because the broker forgets their state
    /// in a move.
    fn forgotten(self, planned: &Move) -> i64 {
        let (Some(old), Some(log)) = (&planned.old, planned.log) else { return self.finished_max };

        // Finished records lie after the old start offset, and come again only if they also lie after the new
        // one.
        let from = old.offset.max(planned.new.offset).max(log.start.offset);
        let remaining = log.end.offset.0.saturating_sub(from.0);
        self.finished_max.min(remaining).max(0)
    }

    /// Returns upper bounds for the records that a move of the share group replays and skips.
    fn record_counts(self, planned: &Move) -> RecordCounts {
        let forgotten = self.forgotten(planned);
        match planned.shift() {
            Shift::Replays(count) => RecordCounts { replayed: count.saturating_add(forgotten), skipped: 0 },
            // To pass a finished record is no skip.
            Shift::Skips(count) => RecordCounts { replayed: forgotten, skipped: count.min(self.open_max) },
            Shift::Stays | Shift::First => RecordCounts { replayed: forgotten, skipped: 0 },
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
    /// Each offset is deleted by itself. Brokers refuse this for topics that do not exist.
    #[default]
    ByPartition,
    /// The whole group is deleted, and a commit of the remaining offsets creates it again. The plan has a
    /// move for each of them.
    WithGroup,
}

/// What happens to committed offsets that the plan does not change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Unchanged {
    /// The offsets are not written.
    #[default]
    Skipped,
    /// The offsets are committed again, so that all offsets of the plan are kept for another retention time.
    Renewed,
}

/// When the offsets of a plan expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// For how long the offsets are kept after the commit.
    pub lifetime_ms: i64,
    /// When the offsets expire.
    pub time: Timestamp,
    /// Whether `__consumer_offsets` has shown this expiry. Otherwise it is an assumption.
    pub is_verified: bool,
}

impl Expiry {
    /// The retention time that a move sends if the offsets may have one that it cannot read. This year has
    /// 365.25 days, which tells it from the `365d` that a person would choose.
    pub const PRECAUTION_MS: i64 = 8_766 * 3_600_000;

    /// Whether a retention time is [`Self::PRECAUTION_MS`]. It may count from the logged time of an
    /// operation, whose commits follow a little later.
    #[must_use]
    pub fn is_precaution(lifetime_ms: i64) -> bool {
        const WRITE_DELAY_MS_MAX: i64 = 600_000;
        (Self::PRECAUTION_MS..Self::PRECAUTION_MS + WRITE_DELAY_MS_MAX).contains(&lifetime_ms)
    }

    /// Returns the expiry that a commit at `now` should have.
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
    /// Whether the group exists, and has members.
    pub presence: Presence,
    /// The progress in each partition if the group is a share group, whose start offsets take the place of
    /// committed ones.
    pub share: Option<BTreeMap<TopicPartition, Progress>>,
    /// The new offsets, by partition.
    pub moves: Vec<Move>,
    /// What happens to the moves that change nothing.
    pub unchanged: Unchanged,
    /// The retention time that the commit has, if it has one.
    pub retention_ms: Option<i64>,
    /// When the offsets expire. It is set only if the plan renews them, or carries their retention time over.
    pub expiry: Option<Expiry>,
    /// Until when the new offsets must be kept at least, because a snapshot or the group's other offsets say
    /// so.
    pub kept_until: Option<Timestamp>,
    /// Whether the cluster does not tell its retention of offsets, so that the plan assumes Kafka's default.
    pub assumes_retention: bool,
    /// Partitions whose committed offset is deleted, with that offset.
    pub forgets: Vec<(TopicPartition, Committed)>,
    /// How the offsets in `forgets` are deleted.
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
    /// Whether the target is `+0`: the position that the group has at the time of the write.
    pub is_in_place: bool,
    /// Whether a partition moves only from the offset that the plan shows.
    pub is_conditional: bool,
    /// The partitions without a usable offset in which the move skips the records from the start of the log.
    pub from_log_start: BTreeSet<TopicPartition>,
    /// The partitions without a usable offset in which the user has chosen where the group begins.
    pub chosen_starts: BTreeSet<TopicPartition>,
    /// Whether the server starts the group at the oldest record wherever it has no offset.
    pub is_protected: bool,
    /// Whether the new offsets keep the records that `milepost-consumer` has finished beyond them.
    pub keeps_finished: bool,
    /// For a move of a running group: what its commits have shown since, in the partitions that were watched.
    pub verdicts: Option<BTreeMap<TopicPartition, Verdict>>,
}

/// Why a copy may make a group miss records that its source would read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// The search by time did not end at the record at the source's position. If the log lacks that one,
    /// unread records with earlier timestamps may lie before the match.
    OtherRecord,
    /// The offset is from another topic or cluster, and was not translated.
    OtherLog,
}

impl OffsetPlan {
    /// Returns where the real position of the group is, if the offsets to change are only a copy.
    #[must_use]
    pub fn elsewhere(&self) -> Option<Elsewhere> {
        commit_metadata::elsewhere(self.moves.iter().filter_map(|planned| planned.old.as_ref()))
    }

    /// Creates a plan that does nothing yet.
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
            kept_until: None,
            assumes_retention: false,
            forgets: Vec::new(),
            deletion: Deletion::ByPartition,
            left_out: Vec::new(),
            matches: BTreeMap::new(),
            doubts: BTreeMap::new(),
            outside: Outside::NotSeen,
            is_forward_only: false,
            is_in_place: false,
            is_conditional: false,
            from_log_start: BTreeSet::new(),
            chosen_starts: BTreeSet::new(),
            is_protected: false,
            keeps_finished: false,
            verdicts: None,
        }
    }

    /// Whether the purpose of the plan is to keep offsets from expiring. A plan that rebuilds its group also
    /// commits them again, but only because it has deleted them.
    #[must_use]
    pub fn is_renewal(&self) -> bool {
        self.unchanged == Unchanged::Renewed && self.deletion != Deletion::WithGroup
    }

    /// Returns the moves that are written. For a share group, even an unchanged start offset can have an
    /// effect: it makes the broker forget finished records.
    pub fn written(&self) -> impl Iterator<Item = &Move> {
        self.moves.iter().filter(|planned| {
            self.unchanged == Unchanged::Renewed || planned.changes() || self.shift(planned) != Shift::Stays
        })
    }

    /// Returns the progress of a share group in a partition. Returns `None` for any other group, or if the
    /// progress is unknown.
    pub(super) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        self.share.as_ref()?.get(partition).copied()
    }

    /// Returns what a move of this plan means for the consumers. For a share group, the number is an upper
    /// bound.
    #[must_use]
    pub fn shift(&self, planned: &Move) -> Shift {
        let shift = planned.shift();
        let RecordCounts { replayed, skipped } = self.record_counts(planned);

        // A move of a share group can both skip and replay records. It then counts as a skip.
        let is_skip = matches!(shift, Shift::Skips(_)) || skipped > 0;
        if is_skip {
            Shift::Skips(skipped)
        } else if replayed > 0 {
            Shift::Replays(replayed)
        } else {
            shift
        }
    }

    /// Returns how many records a move of this plan replays and skips. For a share group, these are upper
    /// bounds.
    fn record_counts(&self, planned: &Move) -> RecordCounts {
        if let Some(progress) = self.progress(&planned.partition) {
            return progress.record_counts(planned);
        }

        // A running group may have committed an offset since the plan.
        let lacks_offset = planned.is_late_first() || planned.is_late_return();
        if let Some(log) = planned.log
            && lacks_offset
            && (self.is_forward_only || self.from_log_start.contains(&planned.partition))
        {
            let skipped = clamp(planned.new.offset, &log).0.0 - log.start.offset.0;
            return RecordCounts { replayed: 0, skipped };
        }

        match planned.shift() {
            Shift::Replays(count) => RecordCounts { replayed: count, skipped: 0 },
            Shift::Skips(count) => RecordCounts { replayed: 0, skipped: count },
            Shift::Stays | Shift::First => RecordCounts::default(),
        }
    }

    /// Removes the moves that may make the group skip records. Returns their number.
    pub fn keep_only_moves_back(&mut self) -> usize {
        let may_exist = self.presence != Presence::Absent;
        let count = self.moves.len();
        self.moves.retain(|planned| {
            // Without the ends of the log, any move forward may pass records.
            let is_forward = planned.old.as_ref().is_some_and(|old| old.offset < planned.new.offset);
            let passes_records =
                matches!(planned.shift(), Shift::Skips(1..)) || (is_forward && planned.log.is_none());
            let starts_late = may_exist && planned.is_late_first();
            !passes_records && !starts_late && !planned.is_late_return()
        });
        count - self.moves.len()
    }

    /// Makes a renewal commit each offset as it is: with its metadata, and even if it lies outside the log.
    pub fn keep_positions(&mut self) {
        for planned in &mut self.moves {
            let Some(old) = &planned.old else { continue };
            planned.new = old.clone();
            planned.clamped = None;
            // A consumer without leader epochs would drop one that we add, and so look like a tool.
            planned.epoch = EpochSource::AsGiven;
        }
    }

    /// Gives the commit a retention time, and removes its leader epochs, because no version of OffsetCommit
    /// has both.
    pub fn retain_for(&mut self, retention_ms: i64) {
        self.retention_ms = Some(retention_ms);
        let written = self.touched();
        for planned in self.moves.iter_mut().filter(|planned| written.contains(&planned.partition)) {
            planned.new.leader_epoch = None;
            planned.epoch = EpochSource::AsGiven;
        }
    }

    /// Copies the map of finished records from the old metadata to the new, in each move forward, if the plan
    /// keeps finished records.
    pub fn carry_finished(&mut self) {
        if !self.keeps_finished {
            return;
        }
        for planned in &mut self.moves {
            if let Some(old) = &planned.old
                && old.offset < planned.new.offset
            {
                let finished =
                    commit_metadata::finished_from(&self.group, &planned.partition, old, planned.new.offset);
                planned.new.metadata =
                    if finished.is_empty() { commit_metadata::cleared(old).to_owned() } else { finished };
            }
        }
    }

    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_noop(&self) -> bool {
        self.forgets.is_empty() && self.written().next().is_none()
    }

    /// Returns how many records the group reads again, and how many it skips, over all partitions.
    #[must_use]
    pub fn records(&self) -> (i64, i64) {
        let mut replayed = 0_i64;
        let mut skipped = 0_i64;
        for planned in &self.moves {
            let counts = self.record_counts(planned);
            replayed = replayed.saturating_add(counts.replayed);
            skipped = skipped.saturating_add(counts.skipped);
        }
        (replayed, skipped)
    }

    /// Returns the offsets whose leader epoch must be looked up, each with the bounds of its log.
    pub fn without_epoch(&self) -> impl Iterator<Item = ((TopicPartition, Offset), LogFacts)> {
        let lacking = self.moves.iter().filter(|planned| planned.lacks_epoch());
        lacking.filter_map(|planned| Some(((planned.partition.clone(), planned.new.offset), planned.log?)))
    }

    /// Sets the leader epochs that were looked up.
    pub fn set_epochs(&mut self, epochs: &BTreeMap<(TopicPartition, Offset), LeaderEpoch>) {
        for planned in self.moves.iter_mut().filter(|planned| planned.lacks_epoch()) {
            planned.new.leader_epoch = epochs.get(&(planned.partition.clone(), planned.new.offset)).copied();
        }
    }

    /// Sets the times of the records at each [`Move::span_end`].
    pub fn set_spans(&mut self, stamps: &BTreeMap<(TopicPartition, Offset), Stamp>) {
        for planned in &mut self.moves {
            let time = |end| stamps.get(&(planned.partition.clone(), planned.span_end(end)?))?.timestamp;
            planned.span = Span { from: time(SpanEnd::From), to: time(SpanEnd::To) };
        }
    }

    /// Returns every partition in the plan, including the ones that it does not or cannot change.
    #[must_use]
    pub fn all_partitions(&self) -> BTreeSet<TopicPartition> {
        let mut partitions = self.touched();
        partitions.extend(self.moves.iter().map(|planned| planned.partition.clone()));
        partitions.extend(self.left_out.iter().map(|left_out| left_out.partition.clone()));
        partitions
    }

    /// Returns every partition whose committed offset is written or deleted.
    #[must_use]
    pub fn touched(&self) -> BTreeSet<TopicPartition> {
        let written = self.written().map(|planned| planned.partition.clone());
        let deleted = self.forgets.iter().map(|(partition, _)| partition.clone());
        written.chain(deleted).collect()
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

/// Returns the nearest offset in the log, and a note if that differs from the requested one.
pub(super) fn clamp(asked: Offset, log: &LogFacts) -> (Offset, Option<Clamped>) {
    let inside = asked.max(log.start.offset).min(log.end.offset.max(log.start.offset));
    if inside == asked { (asked, None) } else { (inside, Some(Clamped { asked })) }
}

/// Returns the commit for this offset. At an end of the log it gets the leader epoch of that end. Elsewhere
/// the epoch must be looked up later.
pub(super) fn commit_at(offset: Offset, log: &LogFacts, metadata: String) -> Committed {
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
        let touched = |plan: &OffsetPlan| {
            plan.touched().iter().map(|partition| partition.partition.0).collect::<Vec<_>>()
        };
        assert_eq!((touched(&plan), plan.all_partitions().len(), plan.is_noop()), (vec![1], 2, false));
        plan.moves.pop();
        assert!(plan.is_noop() && touched(&plan).is_empty());
        plan.unchanged = Unchanged::Renewed;
        assert!(!plan.is_noop());
        assert_eq!(touched(&plan), [0]);
    }
}
