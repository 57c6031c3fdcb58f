//! The fields of the command line's JSON documents that views show. `docs/json.md` describes them.

use serde::Deserialize;

/// `group peek`
#[derive(Debug, Deserialize)]
pub(crate) struct Peek {
    pub(crate) partitions: Vec<PeekedPartition>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PeekedPartition {
    pub(crate) records: Vec<Record>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Record {
    pub(crate) offset: u64,
    pub(crate) place: String,
    pub(crate) timestamp: Option<i64>,
    pub(crate) key: Option<String>,
    pub(crate) key_base64: Option<String>,
    pub(crate) value: Option<String>,
    pub(crate) value_base64: Option<String>,
    pub(crate) transaction: Option<String>,
}

/// `group reset`, of groups or of addresses.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct Plan {
    pub(crate) snapshot: Option<String>,
    pub(crate) undo: Option<String>,
    #[serde(default)]
    pub(crate) groups: Vec<Group>,
    #[serde(default)]
    pub(crate) readers: Vec<Reader>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Group {
    pub(crate) replayed: u64,
    pub(crate) skipped: u64,
    pub(crate) outside_commit_ms: Option<i64>,
    #[serde(default)]
    pub(crate) outside_commit_unknown: bool,
    pub(crate) partitions: Vec<Partition>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) old_offset: Option<i64>,
    pub(crate) new_offset: Option<i64>,
    pub(crate) change: String,
    pub(crate) records: Option<u64>,
    pub(crate) from_time_ms: Option<i64>,
    pub(crate) to_time_ms: Option<i64>,
    pub(crate) result: Option<String>,
    pub(crate) error: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Reader {
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Step {
    pub(crate) lane: String,
    pub(crate) from: Position,
    pub(crate) to: Position,
    pub(crate) effect: String,
    pub(crate) amount: Option<Measure>,
    pub(crate) deletes: Option<Measure>,
    pub(crate) result: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Position {
    pub(crate) kind: String,
    pub(crate) text: Option<String>,
    pub(crate) side: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Measure {
    pub(crate) amount: u64,
    pub(crate) unit: String,
    pub(crate) quality: String,
}
