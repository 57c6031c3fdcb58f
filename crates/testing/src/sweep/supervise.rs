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

/// Tells a process of the consumer whether it is copy 1 or 2, so that two can choose different ports, files and instance ids.
pub(crate) const COPY_VARIABLE: &str = "MILEPOST_CONSUMER_COPY";

/// Why the test has failed, in words.
pub(super) type Failure = Option<String>;

/// How the process of the consumer has ended.
#[derive(Default)]
pub(super) struct Consumed {
    pub(super) failure: Failure,
    /// Its last output, if it was stopped before the verdict was finished. Only the verdict can say whether that is a failure.
    pub(super) stuck: Option<String>,
    /// Why the scenario has not shown what it should.
    pub(super) obstacle: Option<String>,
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
        let mut consumer = self.start_copy(command(), 1)?;
        let mut second_copy = None;
        let mut consumed = Consumed::default();
        let mut restarts = 0;
        let mut testing = Instant::now();
        loop {
            // Only a verdict after the end of the test has all records.
            let result = test_result();
            let progress = self.progress()?;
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
                consumed.failure = is_absent.then(|| consumer.explain(&absent));
                consumed.stuck =
                    (!progress.is_finished).then(|| consumer.explain("the consumer had not finished"));
                return consumer.stop().map(|()| consumed);
            }

            if let Some(status) = consumer.status()? {
                restarts += 1;
                if restarts > RESTARTS_MAX + progress.failed_reports {
                    let what =
                        format!("the consumer ended {restarts} times by itself, the last time with {status}");
                    consumed.failure = Some(consumer.explain(&what));
                    return Ok(consumed);
                }
                second_copy = None;
            } else if progress.needs_second_copy || second_copy.is_some() {
                if let Some(obstacle) = self.supervise_second_copy(&mut second_copy, command, &progress)? {
                    consumed.obstacle = Some(obstacle);
                }
                continue;
            } else if let Some(ending) = progress.due {
                self.end(&mut consumer, ending)?;
            } else {
                continue;
            }
            drop(consumer);
            self.server.call(command::Command::ConsumerEnded)?;
            consumer = self.start_copy(command(), 1)?;
        }
    }

    fn start_copy(&self, mut command: Command, number: u8) -> Result<Process, Error> {
        command.env(COPY_VARIABLE, number.to_string());
        Process::start(command, self.server, self.output)
    }

    /// Gives a process its time after SIGTERM, if that is the signal. Dropping the process then kills what is left of it.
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
        *second_copy = None;
        self.server.call(command::Command::SecondCopyEnded)?;
        Ok(obstacle)
    }
}
