//! The operations of an administrator on groups: list and describe them, and read, write and delete their
//! committed offsets. Requests are batched and sent to all coordinators at the same time. An error of one
//! group never hides the others.
//!
//! Results are maps with everything that was requested. To limit the memory, callers with tens of thousands
//! of groups request some hundred at a time.

pub(crate) mod alter;
mod commits;
mod delete;
mod delete_offsets;
mod describe;
mod each;
mod holds;
mod list;
pub(crate) mod list_inputs;
pub(crate) mod remove;
mod retention;
mod share_offsets;
mod suspect_commits;
mod unlisted;

pub use crate::committed_offset::{Committed, Pending};
pub use alter::{OutsideCommit, alter, alter_many, check_retention_commits};
pub use commits::{Commits, committed, committed_in};
pub use delete::delete;
pub use delete_offsets::delete_offsets;
pub use describe::{
    Assigned, ConnectWorker, ConnectorTasks, GroupDescription, GroupEpochs, GroupState, MemberDescription,
    StreamsMember, StreamsTasks, StreamsTopology, Subtopology, Tasks, Work, describe, describe_one, states,
};
pub use each::PerGroup;
pub use holds::{HOLD_BYTES, Held, Hold, PROTECTED_TOPICS, holds, protected_topics};
pub use list::{GroupListing, Listed, list, list_with};
pub use list_inputs::ListFilter;
pub use remove::remove_members;
pub use retention::{GroupRetention, Retention, retention, set_retention, with_settings};
pub use share_offsets::{ShareOffsets, ShareStart, alter_share_offsets, share_offsets};
pub use suspect_commits::{
    NotedWrites, OversizedWrite, SuspectCommits, Suspicion, suspect_commits, with_oversized_writes,
};

use std::fmt;

/// The protocol of a group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum GroupKind {
    /// JoinGroup and SyncGroup. Groups with committed offsets alone are classic too.
    Classic,
    /// KIP-848.
    Consumer,
    /// KIP-932.
    Share,
    /// KIP-1071.
    Streams,
    /// An unknown type, with the broker's name for it.
    Other(String),
}

impl GroupKind {
    /// The broker's name for it.
    #[must_use]
    pub fn name(&self) -> &str {
        match self {
            Self::Classic => "classic",
            Self::Consumer => "consumer",
            Self::Share => "share",
            Self::Streams => "streams",
            Self::Other(name) => name,
        }
    }

    /// Parses the broker's name, in upper or lower case.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        match name.to_ascii_lowercase().as_str() {
            "classic" => Self::Classic,
            "consumer" => Self::Consumer,
            "share" => Self::Share,
            "streams" => Self::Streams,
            _ => Self::Other(name.to_owned()),
        }
    }
}

impl fmt::Display for GroupKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
