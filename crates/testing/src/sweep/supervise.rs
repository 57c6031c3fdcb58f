//! Runs the processes of one run: the command of the test, and the consumer, which is started again when it ends.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::process::{Output, PAUSE, Process};
use super::scenario::{Ending, Progress};
use crate::command::{self, Reply};
use crate::{Error, Server};

/// How often a consumer may end by itself before the run fails.
const RESTARTS_MAX: usize = 3;
/// How long a test may go on after the server has given up.
const GRACE: Duration = Duration::from_secs(60);
/// How long a consumer may take to reach its group.
pub(crate) const START_TIME: Duration = Duration::from_secs(120);
/// How often the server is asked whether it has given up. Each question costs a verdict.
const HOPE_INTERVAL: Duration = Duration::from_secs(5);
/// How often it is asked while a process of the consumer runs.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(150);

/// Why the test has failed, in words.
pub(super) type Failure = Option<String>;

/// How the process of the consumer has ended.
#[derive(Default)]
pub(super) struct Consumed {
    pub(super) failure: Failure,
    /// Its last output, if it was stopped before the verdict was finished. Only the verdict can say whether that is a failure.
    pub(super) stuck: Option<String>,
}

pub(super) struct Supervisor<'a> {
    pub(super) server: &'a Server,
    pub(super) output: Output,
    pub(super) stop: &'a AtomicBool,
}

impl Supervisor<'_> {
    /// Waits a moment, and asks the server.
    fn progress(&self) -> Result<Progress, Error> {
        thread::sleep(PROGRESS_INTERVAL);
        match self.server.call(command::Command::Progress)? {
            Reply::Progress(progress) => Ok(progress),
            _ => unreachable!("the server answers with its progress"),
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    pub(super) fn run_test(&self, command: Command) -> Result<Failure, Error> {
        let mut test = Process::start(command, self.server, self.output)?;
        let (mut hopeful, mut asked) = (Instant::now(), Instant::now());
        loop {
            if let Some(status) = test.status()? {
                return Ok(
                    (!status.success()).then(|| test.explain(&format!("the test ended with {status}")))
                );
            }
            if asked.elapsed() < HOPE_INTERVAL {
                thread::sleep(PAUSE);
            } else {
                let Progress { is_hopeless, is_finished, .. } = self.progress()?;
                asked = Instant::now();
                hopeful = if is_finished || !is_hopeless { asked } else { hopeful };
            }
            if self.is_stopped() || hopeful.elapsed() > GRACE {
                test.stop()?;
                return Ok(Some(
                    test.explain("the sweep ended the test, because its consumer came no further"),
                ));
            }
        }
    }

    /// Keeps the consumer running until the test has ended and the verdict is finished. `test_result` says whether the test has
    /// passed, once it has ended.
    pub(super) fn run_consumer(
        &self,
        command: &dyn Fn() -> Command,
        test_result: &dyn Fn() -> Option<bool>,
    ) -> Result<Consumed, Error> {
        // Some clients look for a missing topic again only after minutes.
        while !self.progress()?.has_topic && test_result().is_none() {}
        let mut consumer = Process::start(command(), self.server, self.output)?;
        let (mut restarts, mut testing) = (0, Instant::now());
        loop {
            // Only a verdict after the end of the test has all records.
            let (result, progress) = (test_result(), self.progress()?);
            if result.is_none() {
                testing = Instant::now();
            }
            let is_absent = !progress.has_consumer && testing.elapsed() > START_TIME;
            let is_over = progress.is_finished || progress.is_hopeless || is_absent;
            if self.is_stopped() || result.is_some_and(|has_passed| is_over || !has_passed) {
                // What it prints at its end would push out the cause.
                let absent = format!(
                    "the consumer did not reach a group within {} s; build it before the sweep, and let it use KAFKA_BOOTSTRAP_SERVERS",
                    START_TIME.as_secs()
                );
                let failure = is_absent.then(|| consumer.explain(&absent));
                let stuck =
                    (!progress.is_finished).then(|| consumer.explain("the consumer had not finished"));
                return consumer.stop().map(|()| Consumed { failure, stuck });
            }
            if let Some(status) = consumer.status()? {
                restarts += 1;
                if restarts > RESTARTS_MAX {
                    let what =
                        format!("the consumer ended {restarts} times by itself, the last time with {status}");
                    return Ok(Consumed { failure: Some(consumer.explain(&what)), stuck: None });
                }
            } else if progress.due == Some(Ending::Term) {
                consumer.signal(Signal::TERM);
                self.server.call(command::Command::ConsumerSignalled)?;
                consumer.wait()?;
            } else if progress.due.is_none() {
                continue;
            }
            drop(consumer);
            self.server.call(command::Command::ConsumerEnded)?;
            consumer = Process::start(command(), self.server, self.output)?;
        }
    }
}
