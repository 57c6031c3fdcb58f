//! The steps of the log cleaner, and its jobs: batches that take too long for a step leave through [`Node::take_cleaning_job`], for any thread.

use milepost_log::{CleaningJob, LogSet};
use milepost_model::Now;

use super::{Node, Phase};

/// About how many bytes of a log one step cleans, so that requests do not wait for it.
const CLEAN_BYTES_PER_STEP: usize = 16 << 10;

impl Node {
    /// Takes a step of the cleaner. Returns whether another one would do more at once.
    pub(super) fn clean(&mut self, now: Now) -> bool {
        self.logs_to_clean().is_some_and(|logs| logs.clean_briefly(now, CLEAN_BYTES_PER_STEP))
    }

    /// Takes an extra step of the cleaner if compacted logs grow faster than it follows in the steps of the node. Returns whether it did;
    /// then [`Node::step`] is due.
    pub fn catch_up_cleaning(&mut self, now: Now) -> bool {
        let is_behind = self.phase == Phase::Running
            && self.logs_to_clean().is_some_and(|logs| logs.is_cleaning_behind());
        if is_behind {
            self.clean(now);
        }
        is_behind
    }

    /// Clients wait for a load, but nobody waits for the cleaner.
    fn logs_to_clean(&mut self) -> Option<&mut LogSet> {
        self.ownership.as_mut().filter(|owned| !owned.has_load_work()).map(|owned| &mut owned.logs)
    }

    /// A job that the cleaner waits for. The driver calls [`CleaningJob::run`] on any thread, and then [`Node::finish_cleaning_job`].
    #[must_use]
    pub fn take_cleaning_job(&mut self) -> Option<CleaningJob> {
        self.ownership.as_mut()?.logs.take_cleaning_job()
    }

    /// Lets the cleaner continue in the next step, if it still waits for this job.
    pub fn finish_cleaning_job(&mut self, job: CleaningJob) {
        match &mut self.ownership {
            Some(owned) => owned.logs.finish_cleaning_job(job),
            None => self.disposal.add(job),
        }
    }
}
