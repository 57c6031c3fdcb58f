//! The output of `milepost group wait`.

use serde::Serialize;

use super::VERSION;

/// How far a group has come towards the ends that its logs had when the command began.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupWait {
    /// Version of the document.
    version: u32,
    /// Group id.
    pub group: String,
    /// The worst result among the partitions. Only `caught-up` gives the exit code 0.
    pub result: Progress,
    /// For how long the command has waited.
    pub waited_ms: i64,
    /// The partitions that the group reads.
    pub partitions: Vec<Partition>,
}

/// How far a group has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Progress {
    /// It has committed all records before the end.
    CaughtUp,
    /// It has not committed all of them.
    Behind,
    /// It has passed some of them without reading them, or may have.
    Skipped,
}

/// A partition.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Partition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// The committed offset when the command began; null if there was none.
    pub first_offset: Option<i64>,
    /// The committed offset when it ended; null if there was none.
    pub offset: Option<i64>,
    /// The end of the log when the command began.
    pub log_end: i64,
    /// How many offsets before that end the group has not committed; 0 if none of them has a record.
    pub remaining: i64,
    /// How far the group has come here.
    pub result: Progress,
}

impl GroupWait {
    pub(crate) fn new(group: &str, waited_ms: i64, partitions: Vec<Partition>) -> Self {
        let result = partitions.iter().map(|partition| partition.result).max().unwrap_or(Progress::CaughtUp);
        Self { version: VERSION, group: group.to_owned(), result, waited_ms, partitions }
    }
}

impl Progress {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CaughtUp => "caught-up",
            Self::Behind => "behind",
            Self::Skipped => "skipped",
        }
    }
}
