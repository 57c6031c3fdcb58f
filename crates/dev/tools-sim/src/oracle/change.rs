//! What a command has told the operator about its change.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::{list, text};

/// Why a change was made, which decides what its plan can excuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The operator has chosen the change, and accepts the loss that its arguments name.
    Recipe,
    /// milepost has advised the change, which may lose no good record, whatever its plan says.
    Fix,
    /// Another tool or the cluster has made the change. milepost must only help to repair it.
    Staged,
}

/// A row of a plan. `None` stands for no committed offset.
#[derive(PartialEq, Eq)]
pub(crate) struct Move {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) old: Option<i64>,
    pub(crate) new: Option<i64>,
}

pub(crate) struct Change {
    pub(crate) origin: Origin,
    /// The command, or for a fix the rule that has printed it.
    pub(crate) subject: String,
    pub(crate) begin_ms: i64,
    pub(crate) end_ms: i64,
    /// The change must leave the consumer where it is, as a renewal must. So its plan excuses no loss.
    pub(crate) must_stay: bool,
    /// An undo has taken the change back, so its plan excuses no loss any more.
    pub(crate) is_undone: bool,
    /// The arguments say that the group is to pass records, or to lose offsets.
    pub(crate) names_loss: bool,
    pub(crate) moves: Vec<Move>,
    /// The partitions without an offset that a live change has started at their oldest record, as its note
    /// has said. They have no rows in its plan.
    pub(crate) starts: Vec<Move>,
    pub(crate) warnings: Vec<Value>,
}

/// The rows that a dry run shows for this group.
pub(crate) fn planned_moves(document: &Value, group: &str) -> Vec<Move> {
    moves(document, group, |_| true)
}

/// The rows of a plan that a command has written for this group.
pub(crate) fn written_moves(document: &Value, group: &str) -> Vec<Move> {
    moves(document, group, |row| row["result"] == "ok")
}

/// The rows that the text of a result calls "verified": they were read back, and the JSON has no reservation.
pub(crate) fn verified_moves(document: &Value, group: &str) -> Vec<Move> {
    let has_reservation = |plan: &Value| {
        plan["outside_commit_ms"].is_number()
            || plan["outside_commit_unknown"] == true
            || plan["may_skip"] == true
            || plan["is_expiry_verified"] == false
    };
    if list(&document["groups"]).iter().any(|plan| plan["group"] == group && has_reservation(plan)) {
        return Vec::new();
    }
    // Only a live move has the field `held`.
    moves(document, group, |row| row["result"] == "ok" && row["held"].is_null())
}

fn moves(document: &Value, group: &str, is_wanted: fn(&Value) -> bool) -> Vec<Move> {
    let plans = list(&document["groups"]).iter().filter(|plan| plan["group"] == group);
    let rows = plans.flat_map(|plan| list(&plan["partitions"])).filter(|row| is_wanted(row));
    rows.map(|row| Move {
        topic: text(&row["topic"]).to_owned(),
        partition: row["partition"].as_i64().expect("a row has a partition") as i32,
        old: row["old_offset"].as_i64(),
        new: row["new_offset"].as_i64(),
    })
    .collect()
}

pub(crate) fn is_about_loss(warning: &Value) -> bool {
    let is_note_of_records =
        matches!(text(&warning["code"]), "no-offset" | "expiring" | "named-skip" | "ends-replay");
    is_note_of_records || warning["needs_consent"] == true
}

impl Move {
    pub(crate) fn is_in(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partition == partition
    }
}

impl Change {
    pub(super) fn move_in(&self, topic: &str, partition: i32) -> Option<&Move> {
        self.moves.iter().find(|row| row.is_in(topic, partition))
    }

    pub(super) fn has_warning(&self, code: &str) -> bool {
        self.warnings.iter().any(|warning| warning["code"] == code)
    }

    pub(super) fn is_removal(&self) -> bool {
        matches!(self.subject.as_str(), "expiry" | "foreign deletion" | "delete" | "delete-offsets")
    }

    /// Whether a note says that `auto.offset.reset` may decide in this partition.
    pub(super) fn warns_of_fallback(&self, topic: &str, partition: i32) -> bool {
        self.warnings.iter().any(|warning| {
            matches!(text(&warning["code"]), "no-offset" | "expiring") && names(warning, topic, partition)
        })
    }
}

/// The offsets that a message names as `(offsets 5 to 9, 12 to 14)` or `(offset 5)`.
pub(super) fn offsets_in_text(message: &str) -> Vec<RangeInclusive<i64>> {
    let Some((_, rest)) = message.split_once("(offset") else { return Vec::new() };
    let ranges = rest.trim_start_matches('s').split([';', ')']).next().unwrap_or_default();
    let parse = |range: &str| {
        let (first, last) = range.split_once(" to ").unwrap_or((range, range));
        Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
    };
    ranges.replace(" and ", ",").split(',').filter_map(parse).collect()
}

pub(super) fn number_after(message: &str, words: &str) -> Option<i64> {
    let (_, rest) = message.split_once(words)?;
    rest.split(' ').next()?.replace(',', "").parse().ok()
}

/// The partitions of the topic that a message names as `orders:1` or `orders:0,1`.
pub(super) fn partitions_in_text(message: &str, topic: &str) -> BTreeSet<i32> {
    let mut named = BTreeSet::new();
    for rest in message.split(&format!("{topic}:")).skip(1) {
        let numbers =
            rest.split(|next: char| !next.is_ascii_digit() && next != ',').next().unwrap_or_default();
        named.extend(numbers.split(',').filter_map(|number| number.parse::<i32>().ok()));
    }
    named
}

/// Whether a warning names a partition, in its `message` or in its list `partitions`. A message that names
/// the topic and none of its partitions is about all of them.
pub(crate) fn names(warning: &Value, topic: &str, partition: i32) -> bool {
    let message = text(&warning["message"]);
    let mut named = partitions_in_text(message, topic);
    let objects = list(&warning["partitions"]).iter().filter(|object| object["topic"] == topic);
    named.extend(objects.filter_map(|object| object["partition"].as_i64()).map(|index| index as i32));

    if named.is_empty() { message.contains(topic) } else { named.contains(&partition) }
}
