//! Decides whether the tools could have known of a skip.
//!
//! A commit has no author, so the book lets some skips count as reading. The oracle does not repeat the
//! book's table. It knows only the cases without any doubt, in which "committed" is a false claim.

use super::change::Change;
use super::ledger::{Author, Ledger, Passage};
use crate::operator::Machine;
use crate::setup::{ClusterKind, Setup};

/// A group, as the tools on one machine can know it.
pub(crate) struct View<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) machine: Machine,
    pub(crate) ledgers: Vec<&'a Ledger>,
    pub(crate) changes: &'a [Change],
}

impl View<'_> {
    /// Whether a recorder or our server keeps the history that the tools on this machine read.
    pub(crate) fn has_recorder(&self) -> bool {
        self.machine == Machine::Team || self.setup.cluster == ClusterKind::Milepost
    }

    pub(super) fn has_had_members(&self) -> bool {
        self.ledgers.iter().any(|ledger| !ledger.stays_ms.is_empty())
    }

    /// Whether any commit has passed this offset that the tools may take for a consumer's.
    pub(super) fn may_look_read(&self, ledger: &Ledger, partition: i32, offset: i64) -> bool {
        let passages = ledger.passages(partition, offset);
        let has_seen_fetch =
            self.setup.cluster == ClusterKind::Milepost && ledger.was_fetched(partition, offset, i64::MAX);
        has_seen_fetch || passages.iter().any(|passage| !self.shows_tool(ledger, passage))
    }

    /// Whether the evidence on this machine shows that a tool has made the commit.
    fn shows_tool(&self, ledger: &Ledger, passage: &Passage<'_>) -> bool {
        match passage.commit.author {
            Author::Consumer | Author::Cluster => return false,
            Author::Milepost(machine) if machine == self.machine => return true,
            Author::Milepost(_) | Author::OtherTool => {}
        }
        // Polls can miss a reset, and any job with `assign()` commits as a tool does.
        let has_every_commit = self.has_recorder() && !self.setup.cluster.is_restricted();
        if !has_every_commit || !self.has_had_members() {
            return false;
        }
        // A first offset does not show where the group would have begun.
        let Some(from) = passage.start() else { return false };
        !self.has_forgotten_fetches(ledger, passage, from)
    }

    /// Whether our server has restarted since the group's last record arrived. It then assumes a fetch.
    fn has_forgotten_fetches(&self, ledger: &Ledger, passage: &Passage<'_>, from: i64) -> bool {
        let Some(outage) = &self.setup.broker_outage else { return false };
        let earlier = ledger.records_in(passage.commit.partition).filter(|record| record.offset < from);
        let arrived_ms = earlier.last().map_or(0, |record| record.arrived_ms);
        self.setup.cluster == ClusterKind::Milepost
            && (arrived_ms..passage.commit.time_ms).contains(&outage.start)
    }
}
