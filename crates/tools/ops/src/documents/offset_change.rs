//! The output of commands that change committed offsets: the plan and its results.

use std::collections::BTreeMap;
use std::path::Path;

use milepost_client::TopicPartition;
use milepost_kafka_admin::execute::Outcome;
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::plan::watch::Verdict;
use milepost_kafka_admin::plan::{Expiry, LeftOut, Move, OffsetPlan, Presence, Shift};
use milepost_model::Offset;
use serde::Serialize;

use super::{OldAndNew, Optional, Problem, VERSION};
use crate::{Code, Remark};

/// The plan of a change to committed offsets, and its result.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct OffsetChange {
    /// Version of the document.
    version: u32,
    /// How far the command came.
    stage: Stage,
    /// Name of the snapshot with the previous offsets; null if none was saved.
    snapshot: Option<String>,
    /// Command that restores the previous offsets; null if there is nothing to restore, or no snapshot.
    undo: Option<String>,
    /// File with the records that `group skip` has passed; only if it has saved them.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    records_file: Optional<String>,
    /// Command that sends the other records that `group skip` has passed to a topic, in place of `TOPIC`;
    /// only if there are any.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    resend: Optional<String>,
    /// The groups.
    pub groups: Vec<Group>,
}

/// How far a command came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum Stage {
    /// Nothing was changed: it was a dry run, or there was nothing to do.
    #[serde(rename = "planned")]
    Planned,
    /// The plan was carried out; `result` has the outcome for each partition.
    #[serde(rename = "written")]
    Written,
}

/// A group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Group {
    /// Group id.
    pub group: String,
    /// Whether the group did not exist before.
    creates: bool,
    /// Whether it is a share group. Its offsets are then start offsets, and all numbers of records are upper
    /// bounds.
    pub is_share_group: bool,
    /// Number of records that the group reads again.
    pub replayed: i64,
    /// Only for `group replay --until`: how many records after the window can repeat too.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub replayed_beyond_max: Optional<i64>,
    /// Number of records that the group does not read.
    pub skipped: i64,
    /// Time of the last commit of a consumer without membership that still seems to run, in milliseconds
    /// since 1970. Its next commit overwrites the change, even if `result` is `ok`. Null if none was seen.
    pub outside_commit_ms: Option<i64>,
    /// True if the group's recent commits cannot be read, so that such a consumer may be running unseen.
    pub outside_commit_unknown: bool,
    #[serde(skip)]
    outside: Outside,
    /// True if a copy may skip records that `skipped` does not count. The warnings name the partitions.
    may_skip: bool,
    /// Only if the change renews the offsets, or carries their retention time over.
    #[serde(flatten)]
    pub expiry: Option<OffsetExpiry>,
    /// The partitions of the plan.
    pub partitions: Vec<Partition>,
    /// Partitions that the command cannot change.
    left_out: Vec<Skipped>,
}

/// When the offsets of a stopped group expire.
#[derive(Clone, Copy, Debug, Serialize, schemars::JsonSchema)]
pub struct OffsetExpiry {
    /// Only for offsets that a commit keeps: when the first of them expires, in milliseconds since 1970.
    pub expires_ms: i64,
    /// Only with `expires_ms`: true if `__consumer_offsets` has shown that time, and false if it is an
    /// assumption.
    pub is_expiry_verified: bool,
    /// Whether the time is only the precaution against a retention that milepost cannot read.
    #[serde(skip)]
    pub(crate) is_precaution: bool,
}

impl From<Expiry> for OffsetExpiry {
    fn from(expiry: Expiry) -> Self {
        Self {
            expires_ms: expiry.time.0,
            is_expiry_verified: expiry.is_verified,
            is_precaution: Expiry::is_precaution(expiry.lifetime_ms),
        }
    }
}

/// A partition of the plan.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Partition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// The offsets before and after.
    #[serde(flatten)]
    pub offsets: OldAndNew,
    /// What the change means for the group.
    pub change: Change,
    /// Where the offset moves; absent if it is deleted.
    #[serde(flatten)]
    pub way: Option<Way>,
    /// Outcome for this partition; null if nothing was written, because it was a dry run or nothing changes.
    pub result: Option<Written>,
    /// Only after the move of a running group: true if a commit shows that a consumer has gone on from the
    /// new offset.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub held: Optional<bool>,
    /// Only after such a move was watched: what milepost has seen of this partition.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub seen: Optional<Seen>,
    /// Only if the group has committed another offset meanwhile: the last one.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub seen_offset: Optional<i64>,
    /// Only for `group skip` with several offsets: those that the plan skips, or that were skipped. The group
    /// reads the other records between the old and the new offset.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub skipped_offsets: Optional<Vec<i64>>,
    /// Only for `group replay --until`: the offset after the window.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub until_offset: Optional<i64>,
    /// Only with `--by-record`: `found`, or `earlier` if the search had to stop before the position.
    #[serde(rename = "match", skip_serializing_if = "Option::is_none")]
    pub matched: Option<&'static str>,
    /// Whether the plan writes or deletes this offset.
    #[serde(skip)]
    pub is_planned: bool,
    /// Whether the group may miss records here that the plan does not count.
    #[serde(skip)]
    pub may_skip: bool,
    /// Why it failed; only if it did.
    #[serde(flatten)]
    pub problem: Option<Problem>,
}

/// What a partition has shown after a live move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Seen {
    /// A consumer has gone on from the new offset.
    Held,
    /// A commit is beyond the new offset, but work from before the move may explain it.
    Passed,
    /// After a rewind, the group has committed its old position or a later one.
    Returned,
    /// A consumer has the partition, which has nothing to read.
    AtEnd,
    /// A consumer has the partition, and has not committed another offset.
    Assigned,
    /// No consumer has the partition.
    Unassigned,
    /// A commit has overwritten the move.
    Overwritten,
}

impl Seen {
    /// Converts a verdict, and also returns the offset that the group has committed since the move, if it
    /// has.
    fn from_verdict(verdict: Verdict) -> (Self, Option<Offset>) {
        match verdict {
            Verdict::Unassigned => (Self::Unassigned, None),
            Verdict::Assigned => (Self::Assigned, None),
            Verdict::AtEnd => (Self::AtEnd, None),
            Verdict::Held(offset) => (Self::Held, Some(offset)),
            Verdict::Passed(offset) => (Self::Passed, Some(offset)),
            Verdict::Returned(offset) => (Self::Returned, Some(offset)),
            Verdict::Overwritten(offset) => (Self::Overwritten, offset),
        }
    }
}

/// How far an offset moves.
#[derive(Clone, Copy, Debug, Serialize, schemars::JsonSchema)]
pub struct Way {
    /// Number of records that the group reads again or does not read; null if there was no committed offset.
    /// Absent if the offset is deleted.
    pub records: Option<i64>,
    /// The requested offset, if it was outside the log; else null. Absent if the offset is deleted.
    pub clamped_from: Option<i64>,
    /// Time of the first record between the old and the new offset, in milliseconds since 1970; null if it is
    /// not known. Absent if the offset is deleted.
    pub from_time_ms: Option<i64>,
    /// Time of the last record between them; null if it is not known. Absent if the offset is deleted.
    pub to_time_ms: Option<i64>,
}

/// What a change means for the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum Change {
    /// The group reads records again.
    #[serde(rename = "replays")]
    Replays,
    /// The group does not read some records.
    #[serde(rename = "skips")]
    Skips,
    /// The offset stays; its leader epoch or metadata may change.
    #[serde(rename = "stays")]
    Stays,
    /// There was no committed offset.
    #[serde(rename = "first")]
    First,
    /// The committed offset is deleted.
    #[serde(rename = "deletes")]
    Deletes,
}

/// Outcome for a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum Written {
    /// The cluster shows the new offset.
    #[serde(rename = "ok")]
    Ok,
    /// It could not be written or verified.
    #[serde(rename = "failed")]
    Failed,
}

/// A partition that the command cannot change.
#[derive(Debug, Serialize, schemars::JsonSchema)]
struct Skipped {
    /// Topic name.
    topic: String,
    /// Partition number.
    partition: i32,
    /// Only with `--by-record`: the result of the search, such as `not mirrored yet` or `not proven`.
    #[serde(rename = "match", skip_serializing_if = "Option::is_none")]
    matched: Option<&'static str>,
    #[serde(flatten)]
    why: Problem,
}

impl OffsetChange {
    /// Whether further moves follow the first write, as in a skip of several records or a replay of a window.
    #[must_use]
    pub fn has_further_moves(&self) -> bool {
        let mut rows = self.groups.iter().flat_map(|group| &group.partitions);
        rows.any(|row| row.skipped_offsets.0.is_some() || row.until_offset.0.is_some())
    }

    /// Adds the file in which skipped records are saved, and the command that sends them again.
    pub(crate) fn with_records(self, file: Option<&Path>, resend: Option<String>) -> Self {
        Self {
            records_file: Optional(file.map(|file| file.display().to_string())),
            resend: Optional(resend),
            ..self
        }
    }

    /// Returns the document of these plans. `outcomes` has the results of the groups that were written, by
    /// group.
    pub fn new(
        stage: Stage,
        plans: &[OffsetPlan],
        outcomes: &BTreeMap<String, Vec<Outcome>>,
        snapshot: Option<&String>,
        undo: Option<&String>,
    ) -> Self {
        let group = |plan: &OffsetPlan| {
            let outcomes = outcomes.get(&plan.group).map(Vec::as_slice).unwrap_or_default();
            Group::new(plan, outcomes)
        };
        Self {
            version: VERSION,
            stage,
            snapshot: snapshot.cloned(),
            undo: undo.cloned(),
            records_file: Optional(None),
            resend: Optional(None),
            groups: plans.iter().map(group).collect(),
        }
    }
}

impl Group {
    /// Whether the group may skip fewer records than the plan counts. A share group may have acknowledged
    /// some, and in a partition without a usable offset a consumer may have read some.
    pub fn is_skipped_a_bound(&self) -> bool {
        self.is_share_group || self.partitions.iter().any(Partition::skips_from_log_start)
    }

    /// Whether consumers can miss records that `skipped` does not count. `warnings` are those of the plan.
    pub fn may_skip_more(&self, warnings: &[Remark]) -> bool {
        let deletes_offset = self.partitions.iter().any(|partition| partition.change == Change::Deletes);
        let has_unsure_start =
            warnings.iter().any(|warning| matches!(warning.code, Code::NoOffset | Code::UnsafeStart));
        self.may_skip || deletes_offset || has_unsure_start
    }

    /// Whether a consumer without membership may overwrite the change. A missing permission alone is no
    /// sign of one.
    pub fn may_be_overwritten(&self) -> bool {
        matches!(self.outside, Outside::Committing(_) | Outside::Unknown)
    }

    fn new(plan: &OffsetPlan, outcomes: &[Outcome]) -> Self {
        let (replayed, skipped) = plan.records();
        let touched = plan.touched();
        let match_name =
            |partition: &TopicPartition| plan.matches.get(partition).map(|matched| matched.name());

        let mut partitions = Vec::new();
        for planned in &plan.moves {
            let mut partition = Partition::moved(planned, plan.shift(planned), outcomes);
            partition.is_planned = touched.contains(&planned.partition);
            partition.may_skip = plan.doubts.contains_key(&planned.partition);
            partition.matched = match_name(&planned.partition);
            // A plan has verdicts only if milepost has watched the consumers after the move.
            if let Some(verdicts) = &plan.verdicts {
                partition.add_verdict(verdicts.get(&planned.partition).copied());
            }
            partitions.push(partition);
        }
        for (partition, old) in &plan.forgets {
            let offsets = OldAndNew::new(Some(old), None);
            partitions.push(Partition::new(partition, offsets, Change::Deletes, None, outcomes));
        }

        let left_out = plan
            .left_out
            .iter()
            .map(|left_out| Skipped { matched: match_name(&left_out.partition), ..left_out.into() });
        Self {
            group: plan.group.clone(),
            creates: plan.presence == Presence::Absent,
            is_share_group: plan.share.is_some(),
            replayed,
            replayed_beyond_max: Optional(None),
            skipped,
            outside_commit_ms: match plan.outside {
                Outside::Committing(time) => Some(time.0),
                Outside::NotSeen | Outside::Unknown | Outside::Withheld => None,
            },
            outside: plan.outside,
            outside_commit_unknown: matches!(plan.outside, Outside::Unknown | Outside::Withheld),
            may_skip: !plan.doubts.is_empty(),
            expiry: plan.expiry.map(Into::into),
            partitions,
            left_out: left_out.collect(),
        }
    }
}

impl Partition {
    /// Whether the row counts from the start of the log, because the group has no usable offset.
    pub fn skips_from_log_start(&self) -> bool {
        let OldAndNew { old_offset, new_offset, .. } = self.offsets;
        self.change == Change::Skips && old_offset.zip(new_offset).is_none_or(|(old, new)| new < old)
    }

    pub(crate) fn is_for(&self, partition: &TopicPartition) -> bool {
        self.topic == *partition.topic && self.partition == partition.partition.0
    }

    /// Returns a partition whose offset a plan moves.
    fn moved(planned: &Move, shift: Shift, outcomes: &[Outcome]) -> Self {
        let (change, records) = match shift {
            Shift::Replays(count) => (Change::Replays, Some(count)),
            Shift::Skips(count) => (Change::Skips, Some(count)),
            Shift::Stays => (Change::Stays, Some(0)),
            Shift::First => (Change::First, None),
        };
        let way = Way {
            records,
            clamped_from: planned.clamped.map(|clamped| clamped.asked.0),
            from_time_ms: planned.span.from.map(|time| time.0),
            to_time_ms: planned.span.to.map(|time| time.0),
        };
        let offsets = OldAndNew::new(planned.old.as_ref(), Some(&planned.new));
        Self::new(&planned.partition, offsets, change, Some(way), outcomes)
    }

    /// Adds what the consumers were seen to do after the move. Without a verdict, the move does not count as
    /// held.
    fn add_verdict(&mut self, verdict: Option<Verdict>) {
        let Some(verdict) = verdict else {
            self.held = Optional(Some(false));
            return;
        };
        let (seen, seen_offset) = Seen::from_verdict(verdict);
        self.held = Optional(Some(seen == Seen::Held));
        self.seen = Optional(Some(seen));
        self.seen_offset = Optional(seen_offset.map(|offset| offset.0));
    }

    fn new(
        partition: &TopicPartition,
        offsets: OldAndNew,
        change: Change,
        way: Option<Way>,
        outcomes: &[Outcome],
    ) -> Self {
        let result =
            outcomes.iter().find(|outcome| outcome.partition == *partition).map(|outcome| &outcome.result);
        Self {
            topic: partition.topic.to_string(),
            partition: partition.partition.0,
            offsets,
            change,
            way,
            matched: None,
            is_planned: true,
            may_skip: false,
            held: Optional(None),
            seen: Optional(None),
            seen_offset: Optional(None),
            skipped_offsets: Optional(None),
            until_offset: Optional(None),
            result: result.map(|result| if result.is_ok() { Written::Ok } else { Written::Failed }),
            problem: result.and_then(|result| result.as_ref().err()).map(Problem::from),
        }
    }
}

impl From<&LeftOut> for Skipped {
    fn from(left_out: &LeftOut) -> Self {
        Self {
            topic: left_out.partition.topic.to_string(),
            partition: left_out.partition.partition.0,
            matched: None,
            why: Problem::from(&left_out.why),
        }
    }
}

impl Change {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replays => "replays",
            Self::Skips => "skips",
            Self::Stays => "stays",
            Self::First => "first",
            Self::Deletes => "deletes",
        }
    }
}
