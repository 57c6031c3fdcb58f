//! What is known about one cluster at one time. The list, the webhooks and the metrics are all made from
//! boards.
//!
//! A *cluster* is a Kafka cluster or another server of the page. A *poll* reads its positions, and a *check*
//! applies the rules of `doctor`.

use std::sync::{Arc, Weak};

use crate::findings::Findings;
use crate::model::{Check, Checks, ReaderStatus, Statuses, WatchedCluster};
use crate::shared::Seen;

/// The last poll and the last check of one cluster.
pub(crate) struct Board {
    pub(crate) cluster: WatchedCluster,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) checks: Seen<Checks>,
    /// The findings of the poll and of the check, with their acknowledgements and silences.
    pub(crate) findings: Arc<Findings>,
}

impl Board {
    /// The readers of the last successful poll. There are none before the first one.
    pub(crate) fn rows(&self) -> &[ReaderStatus] {
        self.poll.value.as_ref().map_or(&[], |statuses| &statuses.rows)
    }

    /// What the last successful check has found about a reader.
    pub(crate) fn check_of_reader(&self, reader: &str) -> Option<&Check> {
        self.checks.value.as_ref()?.readers.get(reader)
    }

    pub(crate) fn version(&self) -> Version {
        Version(Arc::downgrade(&self.findings))
    }
}

/// Tells whether a board has changed, without keeping its values in memory.
/// Any change of a board makes a new list of findings, so the address of that list stands for the whole
/// board.
#[derive(Clone)]
pub(crate) struct Version(Weak<Findings>);

impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}
