//! Reports of processed records. A consumer waits for the answer, so a late answer makes the record slow.

use std::time::{Duration, Instant};

use super::Stage;
use crate::Error;
use crate::command::Processed;
use crate::faults::armed::{Action, Moment};
use crate::watch::Checked;

/// The most reports that wait. Further ones get their answers at once.
const HELD_MAX: usize = 4096;

/// It counts when its time has come, also if its client has gone.
pub(super) struct Held {
    id: u64,
    reports: Checked,
    pub(super) until: Instant,
}

impl Stage {
    /// Takes all reports or none. Returns an id if the answer must wait while the stage [holds](Stage::holds) it.
    pub(crate) fn report(&mut self, reports: Vec<Processed>) -> Result<Option<u64>, Error> {
        let reports = self.test.watch.check(&mut self.broker, reports)?;
        let Some(time) = self.delay_of(&reports)? else {
            self.test.watch.note_processed(&mut self.broker, &reports);
            return Ok(None);
        };
        let id = self.new_id();
        self.test.held.push(Held { id, reports, until: Instant::now() + time });
        Ok(Some(id))
    }

    fn delay_of(&mut self, reports: &Checked) -> Result<Option<Duration>, Error> {
        let Some((Processed { group, .. }, _)) = reports.first().filter(|_| self.test.held.len() < HELD_MAX)
        else {
            return Ok(None);
        };
        if let Some(time) = self.cue_report(group, reports)? {
            self.test.watch.ledger().excuse_members();
            return Ok(Some(time));
        }
        Ok(match self.spring(Moment::Report, Some(group))? {
            Some(Action::Delay(time)) => Some(time),
            _ => None,
        })
    }

    pub(crate) fn holds(&self, id: u64) -> bool {
        self.test.held.iter().any(|held| held.id == id)
    }

    /// Notes the reports whose time has come.
    pub(super) fn release_reports(&mut self, now: Instant) {
        if !self.test.held.is_empty() {
            self.test.watch.ledger().note_progress();
        }
        for held in self.test.held.extract_if(.., |held| held.until <= now) {
            self.test.watch.note_processed(&mut self.broker, &held.reports);
        }
    }
}
