//! `milepost ui` without its port and its threads, which a simulation advances step by step.

use std::sync::Arc;
use std::time::Instant;

use milepost_ops::Session;
use milepost_ops::recorded::ClusterRecorder;
use milepost_ops::renewer::Renewer;
use milepost_ui::{Log, Recorded, Setup, SteppedPage};

use super::Ui;
use crate::commands::recorder::retry_pause;
use crate::failure::Failure;

/// The most steps that a recorder takes to catch up. Its first step only opens the history.
const RECORDER_STEPS_MAX: usize = 4;

/// Each method does the work of one of the command's threads once, if that work is due.
pub struct SteppedUi {
    session: Session,
    page: SteppedPage,
    /// Each recorder, with the time of its next step.
    recorders: Vec<(ClusterRecorder, Instant)>,
    renewers: Vec<Renewer>,
}

impl SteppedUi {
    pub(crate) fn start(ui: &Ui) -> Result<Self, Failure> {
        let session = ui.session()?;
        let log = Log::new(&session);
        let mut setup = Setup::new(&session, &ui.addresses)?;
        let webhooks = ui.webhooks(&setup)?;

        let mut recorders = Vec::new();
        for (recorded, freshness) in ui.add_own_work(&mut setup)? {
            let Recorded::Cluster(_, session) = recorded else {
                return Err(Failure::Usage("only a Kafka cluster can be recorded in steps".to_owned()));
            };
            recorders.push((ui.cluster_recorder(&session, freshness), session.clock.instant()));
        }

        let setup = Arc::new(setup);
        let url = ui.url(ui.address()?);
        let webhooks = webhooks.map(|all| all.open(&session, setup.clusters(), &url, &log)).transpose()?;
        let page = SteppedPage::new(setup.source(), ui.interval, webhooks, &log);
        Ok(Self { session, page, recorders, renewers: setup.renewers() })
    }

    /// Lets each recorder catch up.
    pub fn record(&mut self) {
        let clock = &self.session.clock;
        let now = clock.now();
        for (recorder, due) in &mut self.recorders {
            for _ in 0..RECORDER_STEPS_MAX {
                if clock.instant() < *due || recorder.through().is_some_and(|through| through >= now) {
                    break;
                }
                let pause = recorder.step().unwrap_or_else(|error| {
                    self.session.reporter.note(&format!("the recorder has failed: {error}"));
                    retry_pause(&error.into())
                });
                *due = clock.instant() + pause;
            }
        }
    }

    /// Renews and restores the offsets of the kept groups.
    pub fn renew(&mut self) {
        for renewer in &mut self.renewers {
            renewer.step_if_due(&self.session.stop);
        }
    }

    /// Polls the positions.
    pub fn poll(&mut self) {
        self.page.poll();
    }

    /// Applies the rules of `doctor`.
    pub fn check(&mut self) {
        self.page.check();
    }

    /// Sends the messages to the webhooks.
    pub fn notify(&mut self) {
        self.page.notify();
    }

    /// Ends as after a signal. Dropping the value instead is like a kill.
    pub fn finish(self) {
        for (recorder, _) in self.recorders {
            if let Err(error) = recorder.finish() {
                self.session.reporter.note(&error.to_string());
            }
        }
    }
}
