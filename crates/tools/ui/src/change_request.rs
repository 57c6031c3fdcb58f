//! A change that a person asks for, in the same form for every system.

use serde::{Deserialize, Serialize};

/// A change that a person asks for. A valid request has exactly one of `target`, `event`, `snapshot`,
/// `skip` and `delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeRequest {
    /// A target of `group reset`.
    pub target: Option<String>,
    /// An event for `group undo`.
    pub event: Option<String>,
    /// A snapshot to restore.
    pub snapshot: Option<String>,
    /// The offset of a record for `group skip`.
    pub skip: Option<String>,
    /// What to delete of a Kafka group.
    pub delete: Option<Delete>,
    /// The only lane or topic to change.
    pub lane: Option<String>,
    /// Whether the change may be impossible to undo, or may recreate the reader.
    pub force: bool,
    /// Whether a reader outside Kafka moves without a keeper, and so without a snapshot or an undo.
    pub no_undo: bool,
    /// Whether a Kafka group moves while its consumers run.
    pub live: bool,
    /// Whether the change leaves alone the lanes in which it would skip records.
    pub only_back: bool,
    /// The condition of a reset, as `--if-at` takes it.
    pub if_at: Option<String>,
    /// Where a running group begins in partitions without an offset.
    pub begin: Option<Begin>,
    /// What a live change does about busy members, if not the usual wait.
    pub members: Option<BusyMembers>,
}

/// What a live change does about members that have not come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum BusyMembers {
    /// It waits for as long as a batch may take.
    Wait,
    /// It goes on, because the person knows that they are dead.
    Dead,
}

impl ChangeRequest {
    /// Whether the change may pause running consumers, as a skip always does.
    pub(crate) const fn is_live(&self) -> bool {
        self.live || self.skip.is_some()
    }
}

/// What a deletion removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Delete {
    /// The group with all its offsets.
    Group,
    /// The offsets in [`ChangeRequest::lane`].
    Offsets,
}

/// Where a running group begins in partitions without an offset. The end is no choice here: it moves while a
/// plan waits, so no plan could count the records that are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Begin {
    /// At the first record.
    Earliest,
}
