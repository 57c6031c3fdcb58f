//! The output of `milepost offsets folder`.

use serde::Serialize;

use super::{OldAndNew, VERSION};

/// The groups in a data folder, with their committed offsets.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderList {
    /// Version of the document.
    version: u32,
    /// The groups, by id.
    pub(crate) groups: Vec<FolderGroup>,
}

/// A group.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderGroup {
    /// Group id.
    pub(crate) group: String,
    /// Its generation; null if nobody has taken it over.
    pub(crate) generation: Option<i32>,
    /// Its committed offsets, by topic and partition.
    pub(crate) offsets: Vec<FolderOffset>,
}

/// A committed offset.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderOffset {
    /// The topic: any name that the program has used.
    pub(crate) topic: String,
    /// The partition.
    pub(crate) partition: i32,
    /// The next offset to read.
    pub(crate) offset: i64,
    /// Its leader epoch; null if it has none.
    pub(crate) leader_epoch: Option<i32>,
    /// Its metadata.
    pub(crate) metadata: String,
    /// When it was committed, in milliseconds since 1970.
    pub(crate) time_ms: i64,
}

/// The offsets that a command has changed in a data folder, or in a dry run would change.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct FolderChange {
    /// Version of the document.
    version: u32,
    /// Group id.
    group: String,
    /// Whether nothing was written, because of `--dry-run`.
    dry_run: bool,
    /// The partitions.
    pub(crate) partitions: Vec<ChangedPartition>,
}

/// A partition before and after the change.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ChangedPartition {
    /// The topic.
    pub(crate) topic: String,
    /// The partition.
    pub(crate) partition: i32,
    #[serde(flatten)]
    pub(crate) offsets: OldAndNew,
    /// Command that takes the change back; null if no shell can pass a name or the metadata.
    pub(crate) undo: Option<String>,
}

impl FolderList {
    pub(crate) fn new(groups: Vec<FolderGroup>) -> Self {
        Self { version: VERSION, groups }
    }
}

impl FolderChange {
    pub(crate) fn new(group: &str, dry_run: bool, partitions: Vec<ChangedPartition>) -> Self {
        Self { version: VERSION, group: group.to_owned(), dry_run, partitions }
    }
}
