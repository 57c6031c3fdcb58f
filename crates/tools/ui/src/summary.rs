//! What the views show of a plan or of its result, in the same form for every system.
//!
//! The file of an operation holds a [`Summary`], so its fields are a stored format.

use milepost_ops::change::Document;
use milepost_ops::documents::offset_change::{self, Group, Partition, Written};
use milepost_ops::documents::positions::changes::{ReadBack, Step};
use milepost_ops::documents::positions::{Measure, Position};
use milepost_ops::documents::result_words::partition_result;
use milepost_ops::{Remark, Remedy};
use serde::{Deserialize, Serialize};

use crate::Change;

/// A plan, or its result.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) error: Option<String>,
    /// Whether somebody may have moved the group between the plan and the click.
    is_outdated: bool,
    /// Whether a lane outside Kafka may have moved.
    #[serde(default)]
    may_have_moved: bool,
    /// Whether the change was refused, because a member was busy. That is soon outdated, so no file has it.
    #[serde(skip)]
    pub(crate) has_busy_member: bool,
    /// The worst reason for which the new positions may not hold.
    pub(crate) doubt: Option<Doubt>,
    /// For the deletion of a Kafka group: how many offsets go with it.
    pub(crate) deleted_offsets: Option<usize>,
    /// The sums of a change of a Kafka group's offsets.
    pub(crate) totals: Option<Totals>,
    /// The lanes that change. Those in which records are skipped come first.
    pub(crate) rows: Vec<Row>,
    pub(crate) forecast: Option<String>,
    pub(crate) notes: Vec<String>,
    pub(crate) warnings: Vec<Warning>,
    /// The command that makes the same change.
    pub(crate) command: Option<String>,
    /// The command that takes the change back.
    pub(crate) undo: Option<String>,
    /// The command that sends the good records that a skip has passed to a topic.
    pub(crate) resend: Option<String>,
}

/// How a change has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Applied,
    Incomplete,
    NotApplied,
}

impl End {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Applied => "applied",
            Self::Incomplete => "incomplete",
            Self::NotApplied => "not applied",
        }
    }
}

/// Why the new offsets of a Kafka group may not hold.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Doubt {
    /// A consumer without membership is committing.
    OutsideCommits,
    /// It is not known whether a consumer without membership is committing.
    UnknownCommits,
    /// In some partition, no commit has shown that the consumers have gone on from the new offset.
    Unfollowed,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) replayed: Amount,
    /// It is `None` if nobody can count the skipped records.
    pub(crate) skipped: Option<Amount>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Amount {
    pub(crate) count: u64,
    /// It is empty for the records of Kafka.
    pub(crate) unit: String,
    pub(crate) bound: Bound,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Bound {
    Exact,
    AtMost,
    AtLeast,
}

/// What a change does in one lane.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    pub(crate) lane: String,
    pub(crate) from: Spot,
    pub(crate) to: Spot,
    /// A verb such as `replays`.
    pub(crate) effect: String,
    pub(crate) amount: Option<Amount>,
    /// Whether the reader misses records because of the change.
    pub(crate) misses_records: bool,
    pub(crate) result: Option<RowResult>,
    pub(crate) detail: Option<RowDetail>,
}

/// A position before or after a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Spot {
    NoOffset,
    Offset(i64),
    /// A position in the notation of another system than Kafka.
    Text(String),
}

/// What the read-back has shown in one lane, in a few words.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RowResult {
    Certain(String),
    Doubtful(String),
    Failed(String),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum RowDetail {
    Error(String),
    /// The times of the records at the two offsets.
    Times {
        from_ms: i64,
        to_ms: i64,
    },
    /// How much the system may delete after the move.
    Deletes(Amount),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Warning {
    pub(crate) text: String,
    pub(crate) may_lose_records: bool,
}

impl From<&Remark> for Warning {
    fn from(warning: &Remark) -> Self {
        Self { text: warning.to_string(), may_lose_records: warning.needs_consent() }
    }
}

impl Summary {
    /// Leaves out the warnings that need consent, because the view of a plan shows those with their boxes.
    pub(crate) fn for_plan(change: &Change) -> Self {
        let warnings = change.warnings.iter().filter(|warning| !warning.needs_consent());
        Self { warnings: warnings.map(Warning::from).collect(), ..Self::new(change) }
    }

    pub(crate) fn new(change: &Change) -> Self {
        // The notes of a change end with its warnings, as on standard error.
        let note_count = change.notes.len().saturating_sub(change.warnings.len());
        let mut summary = Self {
            error: change.error.clone(),
            is_outdated: change.is_outdated,
            has_busy_member: change
                .remedies
                .iter()
                .any(|remedy| matches!(remedy, Remedy::AssumeDead | Remedy::WaitForMembers)),
            forecast: change.forecast.clone(),
            notes: change.notes[..note_count].to_vec(),
            warnings: change.warnings.iter().map(Warning::from).collect(),
            command: change.command.clone(),
            undo: change.undo.clone(),
            resend: change.resend.clone(),
            ..Self::default()
        };

        // The page changes one reader at a time, so a document has at most one group.
        match change.document.as_ref().map(|document| &document.change) {
            Some(Document::Offsets(plan)) => {
                if let Some(group) = plan.groups.first() {
                    summary.doubt = doubt(group);
                    summary.totals = Some(totals(group, change));
                    summary.rows = partition_rows(group);
                }
            }
            Some(Document::Deletions(plan)) => {
                let deletable = plan.groups.iter().find(|group| group.problem.is_none());
                summary.deleted_offsets = deletable.and_then(|group| group.offsets);
            }
            Some(Document::Moves(moves)) => {
                summary.rows = moves.steps().map(step_row).collect();
                let mut results = moves.steps().filter_map(|step| step.result);
                summary.may_have_moved = results.any(|result| result != ReadBack::Unmoved);
            }
            _ => {}
        }
        summary
    }

    pub(crate) const fn end(&self) -> End {
        if self.error.is_none() {
            return End::Applied;
        }
        // A failed change that has an undo may have moved some positions too.
        if self.may_have_moved || self.undo.is_some() { End::Incomplete } else { End::NotApplied }
    }

    /// Returns the error, if the plan was refused as outdated.
    pub(crate) fn why_outdated(&self) -> Option<&str> {
        if self.is_outdated { self.error.as_deref() } else { None }
    }
}

impl Amount {
    fn records(count: i64, bound: Bound) -> Self {
        Self { count: count.unsigned_abs(), unit: String::new(), bound }
    }
}

impl From<&Measure> for Amount {
    fn from(measure: &Measure) -> Self {
        let bound = match measure.quality {
            "at-most" => Bound::AtMost,
            "at-least" => Bound::AtLeast,
            _ => Bound::Exact,
        };
        Self { count: measure.amount, unit: measure.unit.to_owned(), bound }
    }
}

fn doubt(group: &Group) -> Option<Doubt> {
    let is_unfollowed = |partition: &Partition| partition.result.is_some() && partition.held.0 == Some(false);
    if group.outside_commit_ms.is_some() {
        Some(Doubt::OutsideCommits)
    } else if group.may_be_overwritten() {
        Some(Doubt::UnknownCommits)
    } else if group.partitions.iter().any(is_unfollowed) {
        Some(Doubt::Unfollowed)
    } else {
        None
    }
}

fn totals(group: &Group, change: &Change) -> Totals {
    let bound = |is_bound: bool| if is_bound { Bound::AtMost } else { Bound::Exact };
    let skipped = if !group.may_skip_more(&change.warnings) {
        Some(Amount::records(group.skipped, bound(group.is_skipped_a_bound())))
    } else if group.skipped > 0 && !group.is_skipped_a_bound() {
        Some(Amount::records(group.skipped, Bound::AtLeast))
    } else {
        None
    };
    // A consumer without an offset may be anywhere in its partition, so a first offset may take it back.
    let gets_first_offset =
        |partition: &Partition| partition.is_planned && partition.offsets.old_offset.is_none();
    let may_repeat_more = change.begins_at_start || group.partitions.iter().any(gets_first_offset);
    let replayed_bound =
        if may_repeat_more && !group.is_share_group { Bound::AtLeast } else { bound(group.is_share_group) };
    Totals { replayed: Amount::records(group.replayed, replayed_bound), skipped }
}

fn partition_rows(group: &Group) -> Vec<Row> {
    let mut partitions: Vec<&Partition> =
        group.partitions.iter().filter(|partition| partition.is_planned).collect();
    partitions.sort_by_key(|partition| partition.change != offset_change::Change::Skips);
    partitions.into_iter().map(|partition| partition_row(group, partition)).collect()
}

fn partition_row(group: &Group, partition: &Partition) -> Row {
    let is_certain = !group.may_be_overwritten() && !partition.may_skip && partition.held.0 != Some(false);
    let words = || partition_result(group, partition).unwrap_or_default().to_string();
    let result = partition.result.map(|written| match written {
        Written::Ok if is_certain => RowResult::Certain(words()),
        Written::Ok => RowResult::Doubtful(words()),
        Written::Failed => RowResult::Failed("failed".to_owned()),
    });

    let times = partition.way.and_then(|way| way.from_time_ms.zip(way.to_time_ms));
    let detail = match &partition.problem {
        Some(problem) => Some(RowDetail::Error(problem.error.clone())),
        None => times.map(|(from_ms, to_ms)| RowDetail::Times { from_ms, to_ms }),
    };

    let passed_records = partition.way.and_then(|way| way.records).filter(|records| *records > 0);
    Row {
        lane: format!("{}:{}", partition.topic, partition.partition),
        from: partition.offsets.old_offset.map_or(Spot::NoOffset, Spot::Offset),
        to: partition.offsets.new_offset.map_or(Spot::NoOffset, Spot::Offset),
        effect: partition.change.name().to_owned(),
        amount: passed_records.map(|records| Amount::records(records, Bound::Exact)),
        misses_records: matches!(
            partition.change,
            offset_change::Change::Skips | offset_change::Change::Deletes
        ),
        result,
        detail,
    }
}

/// Returns the row of one lane in another system than Kafka.
fn step_row(step: &Step) -> Row {
    let spot = |position: &Position| {
        let side = if position.side == Some("after") { "after " } else { "" };
        Spot::Text(format!("{side}{}", position.text.as_deref().unwrap_or(position.kind)))
    };
    let result = step.result.map(|read_back| match read_back {
        ReadBack::Ok => RowResult::Certain("verified".to_owned()),
        other => RowResult::Failed(other.name().to_owned()),
    });
    Row {
        lane: step.lane.clone(),
        from: spot(&step.from),
        to: spot(&step.to),
        effect: step.effect.name().to_owned(),
        amount: step.amount.as_ref().map(Amount::from),
        misses_records: step.effect.name() == "skips",
        result,
        detail: step.deletes.as_ref().map(|deletes| RowDetail::Deletes(deletes.into())),
    }
}
