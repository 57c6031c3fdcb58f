//! The report on the background work of the logs and their engine.

use milepost_engine::{StoreReport, Task};

use super::LogSet;

impl LogSet {
    /// The report of the engine, with the tasks of the logs before its own.
    #[must_use]
    pub fn report(&self) -> StoreReport {
        let upkeep = &self.upkeep;
        let mut report = self.store.report();
        let own = [
            upkeep.checkpointing.record.report(Task::Checkpoint, self.checkpoint_backlog()),
            upkeep.cleaning.report(),
            upkeep.retention_record.report(Task::Retention, upkeep.retention.is_under_way().into()),
            upkeep.removals.report(upkeep.leftovers.is_some()),
        ];
        report.tasks.splice(..0, own);
        report
    }

    /// The size of the last checkpoint document.
    #[must_use]
    pub fn document_bytes(&self) -> u64 {
        self.upkeep.checkpointing.document_bytes
    }

    /// The size of all checkpoint documents since the logs were opened.
    #[must_use]
    pub fn all_documents_bytes(&self) -> u64 {
        self.upkeep.checkpointing.all_documents_bytes
    }

    fn checkpoint_backlog(&self) -> u64 {
        let is_due = self.has_uncovered_changes() && self.journal_bytes() >= self.interval_bytes();
        if !is_due && !self.upkeep.checkpointing.is_unfinished() {
            return 0;
        }
        // A checkpoint for the cleaner or the store may cover no round.
        self.journal_bytes().max(1)
    }
}
