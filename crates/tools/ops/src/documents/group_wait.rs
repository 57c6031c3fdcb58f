//! The output of `milepost group wait`.

use serde::Serialize;

use super::VERSION;

/// How far some groups have come by the end of a wait.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupWait {
    /// Version of the document.
    version: u32,
    /// Group id. Of several groups, one with the worst result.
    pub group: String,
    /// The worst result. Only `caught-up` and `empty` give the exit code 0.
    pub result: Progress,
    /// For how long the command has waited.
    pub waited_ms: i64,
    /// All groups, by name.
    pub groups: Vec<Group>,
    /// The partitions that they read; none with `--until empty`.
    pub partitions: Vec<Partition>,
}

/// A group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Group {
    /// Group id.
    pub group: String,
    /// The number of its members at the end.
    pub members: usize,
    /// The worst result among its partitions, or with `--until empty` whether it has members.
    pub result: Progress,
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
    /// It has no members.
    Empty,
    /// It still has members.
    HasMembers,
}

/// A partition.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Partition {
    /// Group id.
    pub group: String,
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
    pub(crate) fn new(groups: Vec<Group>, partitions: Vec<Partition>, waited_ms: i64) -> Self {
        let worst = groups.iter().max_by_key(|group| group.result);
        let (group, result) =
            worst.map_or((String::new(), Progress::CaughtUp), |worst| (worst.group.clone(), worst.result));
        Self { version: VERSION, group, result, waited_ms, groups, partitions }
    }
}

impl Progress {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::CaughtUp => "caught-up",
            Self::Behind => "behind",
            Self::Skipped => "skipped",
            Self::Empty => "empty",
            Self::HasMembers => "has-members",
        }
    }
}
