//! What a command has told the operator about its change.

use serde_json::Value;

use super::{list, text};

/// Why a change was made, which decides what its plan can excuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The operator has chosen it, and accepts what its plan names or warns of.
    Recipe,
    /// milepost has advised it, so it may lose no good record, whatever its plan says.
    Fix,
    /// Another tool or the consumer itself has made it. It excuses repeats, but a loss must be repaired.
    Staged,
}

/// A row of a plan. `None` stands for no committed offset.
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
    /// It must leave the consumer where it is, as a renewal must. So its plan excuses nothing.
    pub(crate) must_stay: bool,
    /// It claims to take the earlier changes back, so their plans excuse no loss any more.
    pub(crate) is_undo: bool,
    pub(crate) moves: Vec<Move>,
    pub(crate) warnings: Vec<Value>,
}

/// The rows of a plan that a command has written for this group.
pub(crate) fn written_moves(document: &Value, group: &str) -> Vec<Move> {
    let plans = list(&document["groups"]).iter().filter(|plan| plan["group"] == group);
    let rows = plans.flat_map(|plan| list(&plan["partitions"])).filter(|row| row["result"] == "ok");
    rows.map(|row| Move {
        topic: text(&row["topic"]).to_owned(),
        partition: row["partition"].as_i64().expect("a row has a partition") as i32,
        old: row["old_offset"].as_i64(),
        new: row["new_offset"].as_i64(),
    })
    .collect()
}

pub(crate) fn is_about_loss(warning: &Value) -> bool {
    warning["may_lose_records"] == true
}

impl Change {
    pub(super) fn move_in(&self, topic: &str, partition: i32) -> Option<&Move> {
        self.moves.iter().find(|row| row.topic == topic && row.partition == partition)
    }

    /// Whether a warning that `--strict` does not accept names this partition.
    pub(super) fn warns_of(&self, topic: &str, partition: i32) -> bool {
        self.warnings.iter().any(|warning| is_about_loss(warning) && names(warning, topic, partition))
    }
}

/// Whether a warning names a partition: as `orders:1`, `orders:0,1` or an object with `topic` and
/// `partition`. A warning that names the topic and none of its partitions is about all of them.
pub(super) fn names(warning: &Value, topic: &str, partition: i32) -> bool {
    let json = warning.to_string();
    let mut named: Vec<i64> = Vec::new();
    for rest in json.split(&format!("{topic}:")).skip(1) {
        let numbers =
            rest.split(|next: char| !next.is_ascii_digit() && next != ',').next().unwrap_or_default();
        named.extend(numbers.split(',').filter_map(|number| number.parse::<i64>().ok()));
    }
    let objects = list(&warning["partitions"]).iter().filter(|object| object["topic"] == topic);
    named.extend(objects.filter_map(|object| object["partition"].as_i64()));

    if named.is_empty() { json.contains(topic) } else { named.contains(&i64::from(partition)) }
}
