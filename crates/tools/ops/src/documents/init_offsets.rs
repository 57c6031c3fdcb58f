//! The document of `topic alter`.

use serde::Serialize;

use super::offset_change::Written;

/// The new number of partitions, and the consumer groups that read the topic.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct PartitionChange {
    /// Topic name.
    pub name: String,
    /// Number of partitions before the change.
    pub old_partitions: usize,
    /// Number of partitions after the change.
    pub new_partitions: usize,
    /// Percentage of keys whose new records go to another partition than the old ones.
    pub moved_keys_percent: usize,
    /// Whether this command is known to have added partitions.
    pub written: bool,
    /// The groups that get offsets.
    pub groups: Vec<StartedGroup>,
    /// The groups that may read the topic, and get no offsets.
    pub left_out: Vec<LeftOutGroup>,
}

/// A group that gets an offset at the start of each new partition.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct StartedGroup {
    /// Group id.
    pub group: String,
    /// How it gets the offsets.
    pub method: Method,
    /// Its new partitions, including those of an unfinished operation.
    pub partitions: Vec<StartedPartition>,
    /// The most committed records that it reads again there. Uncommitted work repeats too.
    pub replayed: i64,
    /// Whether the offsets were written and read back; null in a plan.
    pub result: Option<Written>,
}

/// How a group gets its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Method {
    /// It has no members, and gets a commit.
    Commit,
    /// It is paused while the partitions are added.
    Pause,
    /// It is rewound after the partitions are added, so their records may repeat.
    LiveMove,
}

/// The offset of a group in a new partition.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct StartedPartition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// The committed offset before the change; null if there was none.
    pub old_offset: Option<i64>,
    /// The log start offset, which the group gets.
    pub new_offset: i64,
}

/// A group that gets no offsets.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct LeftOutGroup {
    /// Group id.
    pub group: String,
    /// Why, in words.
    pub reason: String,
}
