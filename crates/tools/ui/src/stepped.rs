//! The work that a page does by itself, without its port and threads, for a caller with a clock of its own.

use std::sync::Arc;
use std::time::Duration;

use crate::collector::Collector;
use crate::notify::Sender;
use crate::{Backend, Log, Notifications};

/// Polls, checks and notifies when it is called, through the same functions as the threads of a page.
pub struct SteppedPage {
    collector: Arc<Collector>,
    senders: Vec<Sender>,
}

impl SteppedPage {
    /// Makes a page whose polls are due at this interval.
    pub fn new(
        source: Arc<dyn Backend>,
        interval: Duration,
        webhooks: Option<Notifications>,
        log: &Log,
    ) -> Self {
        let collector = Arc::new(Collector::new(source, interval));
        let senders = webhooks.map(|webhooks| webhooks.senders(&collector, &Default::default(), log));
        Self { collector, senders: senders.unwrap_or_default() }
    }

    /// Polls each cluster whose poll is due.
    pub fn poll(&self) {
        for index in 0..self.collector.clusters().count() {
            self.collector.poll_if_due(index);
        }
    }

    /// Checks each cluster whose check is due.
    pub fn check(&self) {
        for index in 0..self.collector.clusters().count() {
            self.collector.check_if_due(index);
        }
    }

    /// Sends each webhook the message that is due.
    pub fn notify(&mut self) {
        for sender in &mut self.senders {
            sender.step();
        }
    }
}
