//! The output of `milepost group protect`.

use milepost_client::groups;
use milepost_doctor::size;
use milepost_kafka_admin::{few, shown_name};
use milepost_model::words::counted;
use serde::Serialize;

use super::VERSION;

/// The groups that a milepost server protects from record loss. If the command changes a group, the output
/// has only that group, with its new settings, even in a dry run.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupProtect {
    /// Version of the document.
    version: u32,
    /// The groups.
    pub groups: Vec<Protection>,
    /// Command that restores the offsets that the change lets expire; null if no snapshot was saved.
    undo: Option<String>,
}

/// What a milepost server keeps for a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Protection {
    /// Group id.
    pub group: String,
    /// Its protected topics; empty if it is not protected.
    pub topics: Vec<String>,
    /// The most that is kept past its retention.
    pub max_bytes: i64,
    /// The size of the segments that are kept past their retention now.
    pub held_bytes: i64,
    /// The offsets in them that the group has not read.
    pub held_offsets: i64,
}

impl GroupProtect {
    pub(crate) fn new(groups: Vec<Protection>, undo: Option<String>) -> Self {
        Self { version: VERSION, groups, undo }
    }
}

impl Protection {
    pub(crate) fn new(group: &str, hold: &groups::Hold) -> Self {
        let held = hold.held();
        Self {
            group: group.to_owned(),
            topics: hold.topics.keys().cloned().collect(),
            max_bytes: hold.max_bytes,
            held_bytes: held.bytes,
            held_offsets: held.offsets,
        }
    }

    /// Returns a sentence about the topics that are protected, and about how much is held.
    pub(crate) fn sentence(&self) -> String {
        let held = match self.held_offsets {
            0 => "nothing".to_owned(),
            count => format!("up to {}", counted(count, "unread record")),
        };
        let group = shown_name(&self.group);
        let topics = few(self.topics.iter().map(String::as_str));
        format!(
            "{group} is protected in {topics}, and holds {held} past retention: {} of at most {}",
            size(self.held_bytes),
            size(self.max_bytes)
        )
    }
}
