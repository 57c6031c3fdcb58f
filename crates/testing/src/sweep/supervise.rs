//! Runs the processes of one run: the command of the test, and the consumer, which is started again when it ends.
//!
//! A *copy* is one process of the consumer. Only the scenario `second-member` runs two. An *obstacle* is the reason why a scenario
//! has not shown what it should.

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
/// How often the server is asked during a test whether it has given up. Each question costs a verdict.
const GIVE_UP_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How often the server is asked while a process of the consumer runs.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(150);

/// Tells a process of the consumer whether it is copy 1 or 2, so that two can choose different ports, files and instance ids.
pub(crate) const COPY_VARIABLE: &str = "MILEPOST_CONSUMER_COPY";

/// Why the test or the consumer has failed, in words. `None` if it has not.
pub(super) type Failure = Option<String>;

/// How the process of the consumer has ended.
#[derive(Default)]
pub(super) struct ProcessResult {
    pub(super) failure: Failure,
    /// Its last output, if it was stopped before the verdict was finished. Only the verdict can say whether that is a failure.
    pub(super) unfinished_output: Option<String>,
    /// Why the scenario has not shown what it should.
    pub(super) obstacle: Option<String>,
}

pub(super) struct Supervisor<'a> {
    pub(super) server: &'a Server,
    pub(super) output: Output,
    pub(super) stop: &'a AtomicBool,
}

impl Supervisor<'_> {
    /// Waits a moment, and then asks the server how far the run is.
    fn poll_progress(&self) -> Result<Progress, Error> {
        thread::sleep(PROGRESS_INTERVAL);
        match self.server.call(command::Command::Progress)? {
            Reply::Progress(progress) => Ok(progress),
            _ => unreachable!("the server answers with its progress"),
        }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Runs the command of the test until it ends. A test that goes on long after the server has given up is ended, and fails.
    pub(super) fn run_test(&self, command: Command) -> Result<Failure, Error> {
        let mut test = Process::start(command, self.server, self.output)?;
        // The grace counts from the last answer in which the server had not given up.
        let mut grace_began = Instant::now();
        let mut asked_at = Instant::now();
        loop {
            if let Some(status) = test.status()? {
                if status.success() {
                    return Ok(None);
                }
                return Ok(Some(test.explain(&format!("the test ended with {status}"))));
            }

            if asked_at.elapsed() < GIVE_UP_CHECK_INTERVAL {
                thread::sleep(PAUSE);
            } else {
                let progress = self.poll_progress()?;
                asked_at = Instant::now();
                let has_given_up = progress.is_hopeless && !progress.is_finished;
                if !has_given_up {
                    grace_began = asked_at;
                }
            }

            if self.is_stopped() || grace_began.elapsed() > GRACE {
                test.stop()?;
                return Ok(Some(
                    test.explain("the sweep ended the test, because its consumer came no further"),
                ));
            }
        }
    }

    /// Keeps the consumer running until the test has ended and the verdict is finished, and ends it when the scenario asks for that.
    ///
    /// `test_result` returns `None` while the test runs, and afterwards whether it has passed.
    pub(super) fn run_consumer(
        &self,
        command: &dyn Fn() -> Command,
        test_result: &dyn Fn() -> Option<bool>,
    ) -> Result<ProcessResult, Error> {
        // The consumer starts when a topic exists, because some clients look for a missing topic again only after minutes.
        loop {
            let progress = self.poll_progress()?;
            if progress.has_topic || test_result().is_some() {
                break;
            }
        }

        let mut consumer = self.start_copy(command(), 1)?;
        let mut second_copy = None;
        let mut result = ProcessResult::default();
        let mut restarts = 0;
        let mut test_last_seen_running = Instant::now();
        loop {
            // The state of the test is read first, because only a verdict after the end of the test has all records.
            let has_test_passed = test_result();
            let progress = self.poll_progress()?;
            if has_test_passed.is_none() {
                test_last_seen_running = Instant::now();
            }

            let is_absent = !progress.has_consumer && test_last_seen_running.elapsed() > START_TIME;
            let is_run_over = match has_test_passed {
                None => false,
                // After a failed test, waiting for the consumer cannot save the run.
                Some(false) => true,
                Some(true) => progress.is_finished || progress.is_hopeless || is_absent,
            };
            if self.is_stopped() || is_run_over {
                // The output is taken before the stop. What the consumer prints at its end would push out the cause.
                if is_absent {
                    let what = format!(
                        "the consumer did not reach a group within {} s; build it before the sweep, and let it use KAFKA_BOOTSTRAP_SERVERS",
                        START_TIME.as_secs()
                    );
                    result.failure = Some(consumer.explain(&what));
                }
                if !progress.is_finished {
                    result.unfinished_output = Some(consumer.explain("the consumer had not finished"));
                }
                consumer.stop()?;
                return Ok(result);
            }

            if let Some(status) = consumer.status()? {
                // The consumer has ended by itself. It may do so once more for each report that the scenario has let fail.
                restarts += 1;
                if restarts > RESTARTS_MAX + progress.failed_reports {
                    let what =
                        format!("the consumer ended {restarts} times by itself, the last time with {status}");
                    result.failure = Some(consumer.explain(&what));
                    return Ok(result);
                }
                // The scenario `second-member` cannot go on without the first copy, so the second is killed too.
                second_copy = None;
                consumer = self.restart(consumer, command)?;
            } else if progress.needs_second_copy || second_copy.is_some() {
                // While there is a second copy, any signal that the scenario asks for is for that copy.
                if let Some(obstacle) = self.supervise_second_copy(&mut second_copy, command, &progress)? {
                    result.obstacle = Some(obstacle);
                }
            } else if let Some(ending) = progress.due {
                self.end(&mut consumer, ending)?;
                consumer = self.restart(consumer, command)?;
            }
        }
    }

    /// Replaces the process of the first copy with a new one.
    fn restart(&self, old_process: Process, command: &dyn Fn() -> Command) -> Result<Process, Error> {
        // Dropping the process kills what is left of it, before the server hears of its end.
        drop(old_process);
        self.server.call(command::Command::ConsumerEnded)?;
        self.start_copy(command(), 1)
    }

    /// Starts a process of the consumer, and tells it whether it is copy 1 or 2.
    fn start_copy(&self, mut command: Command, number: u8) -> Result<Process, Error> {
        command.env(COPY_VARIABLE, number.to_string());
        Process::start(command, self.server, self.output)
    }

    /// For `Ending::Term`, sends SIGTERM and waits for the process. The caller then drops the process, which sends SIGKILL in any case.
    fn end(&self, process: &mut Process, ending: Ending) -> Result<(), Error> {
        if ending == Ending::Term {
            process.signal(Signal::TERM);
            self.server.call(command::Command::ConsumerSignalled)?;
            process.wait()?;
        }
        Ok(())
    }

    /// Starts or ends the second copy, as the server asks. Returns the obstacle if the copy has ended by itself.
    fn supervise_second_copy(
        &self,
        second_copy: &mut Option<Process>,
        command: &dyn Fn() -> Command,
        progress: &Progress,
    ) -> Result<Option<String>, Error> {
        let Some(process) = second_copy else {
            *second_copy = Some(self.start_copy(command(), 2)?);
            return Ok(None);
        };
        let mut obstacle = None;
        if let Some(status) = process.status()? {
            obstacle = Some(format!(
                "the second copy ended by itself with {status}; if it needs its own port or file, choose that by ${COPY_VARIABLE}"
            ));
        } else if let Some(ending) = progress.due {
            self.end(process, ending)?;
        } else if progress.needs_second_copy {
            return Ok(None);
        }
        // The copy has ended, or the scenario no longer needs it. Dropping it kills what is left.
        *second_copy = None;
        self.server.call(command::Command::SecondCopyEnded)?;
        Ok(obstacle)
    }
}
