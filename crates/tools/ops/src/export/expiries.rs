//! Reads `__consumer_offsets` for the expiries in the metrics. That can take minutes, so it has a thread of its own.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::checkup::Checkup;
use milepost_kafka_admin::expiries::Expiries;

use crate::ledger::with_commits;
use crate::{Session, clock};

/// The times at which offsets expire, and the read that renews these times.
pub(super) struct ExpiryReader {
    pub(super) expiries: Expiries,
    /// The shortest time between two reads. With zero, nothing is ever read.
    interval: Duration,
    /// When the last read began.
    begun: Option<Instant>,
    reading: Option<JoinHandle<Result<Checkup, ClientError>>>,
    /// Why the last read was incomplete.
    problem: Option<String>,
}

impl ExpiryReader {
    pub(super) fn every(interval: Duration) -> Self {
        Self { expiries: Expiries::default(), interval, begun: None, reading: None, problem: None }
    }

    /// Takes the result of a read that has ended, and begins the next one if it is due.
    pub(super) fn step(&mut self, session: &Session, cluster: &Cluster) {
        if let Some(ended) = self.reading.take_if(|reading| reading.is_finished()) {
            let result = ended.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            self.take_result(session, result);
        }

        let is_due =
            !self.interval.is_zero() && self.begun.is_none_or(|begun| begun.elapsed() >= self.interval);
        if !is_due || self.reading.is_some() {
            return;
        }
        let groups = self.expiries.wanted(clock::now());
        if groups.is_empty() {
            return;
        }

        self.begun = Some(Instant::now());
        match cluster.another(cluster.options().stop.clone()) {
            Ok(mut own_connection) => {
                let session = session.clone();
                self.reading =
                    Some(std::thread::spawn(move || with_commits(&session, &mut own_connection, &groups)));
            }
            Err(error) => self.take_result(session, Err(error)),
        }
    }

    /// Learns the expiries from a read, and reports a problem with it unless the read before had the same one.
    fn take_result(&mut self, session: &Session, result: Result<Checkup, ClientError>) {
        let problem = match result {
            Ok(checkup) => {
                self.expiries.learn(&checkup.facts, clock::now());
                checkup.unseen().into_iter().next().map(|reason| reason.message)
            }
            Err(ClientError::Stopped) => return,
            Err(error) => Some(error.to_string()),
        };

        if problem != self.problem
            && let Some(problem) = &problem
        {
            session.note(&format!(
                "the expiry of some offsets may be missing: {problem}; --expiry-interval 0 stops looking for it"
            ));
        }
        self.problem = problem;
    }
}
