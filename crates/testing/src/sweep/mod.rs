//! Runs a test once under each scenario. The server plays a scenario (`stage/play`); this module starts the servers, the test and the
//! consumer, and `table` judges each mistake.

mod causes;
mod process;
mod report;
mod scenario;
mod supervise;
mod table;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use std::{env, fmt, thread};

use crate::command::{self, Reply};
use crate::{Error, Options, Question, Server};
use process::Output;
pub(crate) use process::STOP_TIME;
pub use report::{Judgement, Report, Run, Status};
pub use scenario::Scenario;
pub(crate) use scenario::{Ending, Facts, Outcome, Progress, interval_obstacle};
pub(crate) use supervise::{COPY_VARIABLE, START_TIME};
use supervise::{Consumed, Failure, Supervisor};
use table::{FAILS_ANYWAY, Results};

/// The scenarios to run instead of all, with commas between them.
const SCENARIO_VARIABLE: &str = "MILEPOST_SCENARIO";
/// Tells `milepost test --until-eof` in a process of the sweep to pass on the server of the sweep.
const SERVER_VARIABLE: &str = "MILEPOST_SWEEP_SERVER";

type Test<'a> = &'a (dyn Fn(&Supervisor<'_>) -> Result<Failure, Error> + Sync);

/// Runs a test once under each [`Scenario`], each time with a new server, and names the [mistakes](crate::Mistake) of its consumer.
///
/// The test causes no faults. It writes some dozens of records, runs its consumer until the [verdict](Server::verdict) is finished,
/// and [reports](Server::processed) each record.
///
/// ```
/// use milepost_testing::{Status, Sweep};
///
/// let report = Sweep::new().run(|server| {
///     println!("produce to {}, and consume", server.bootstrap_servers());
///     Ok(())
/// })?;
/// assert!(!report.passed, "nobody has consumed anything: {report}");
/// assert!(report.mistakes.iter().all(|row| row.status == Status::NotJudged));
/// # Ok::<(), milepost_testing::Error>(())
/// ```
#[derive(Default)]
#[must_use]
pub struct Sweep {
    options: Options,
    question: Question,
    scenarios: Vec<Scenario>,
    also: Vec<Scenario>,
    jobs: usize,
    consumer: Option<Box<dyn Fn() -> Command + Send + Sync>>,
    repeat: Option<String>,
    stop: Arc<AtomicBool>,
}

impl fmt::Debug for Sweep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Sweep");
        fields.field("options", &self.options).field("question", &self.question);
        fields
            .field("scenarios", &self.scenarios)
            .field("also", &self.also)
            .field("jobs", &self.jobs)
            .finish_non_exhaustive()
    }
}

impl Sweep {
    /// All scenarios but those [on request](Sweep::also), one after the other, with default servers.
    pub fn new() -> Self {
        Self::default()
    }

    /// The options of each server. They must have no folder.
    pub fn options(self, options: Options) -> Self {
        Self { options, ..self }
    }

    /// The group to disturb and judge, and the findings to allow or forbid. By default, the scenario hits the first group that commits
    /// or reports, and the verdict covers all.
    pub fn question(self, question: Question) -> Self {
        Self { question, ..self }
    }

    /// Runs only these scenarios. The environment variable `MILEPOST_SCENARIO` overrides them.
    pub fn scenarios(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        Self { scenarios: scenarios.into_iter().collect(), ..self }
    }

    /// Runs these scenarios too, unless `MILEPOST_SCENARIO` is set. [`Scenario::FailedRecord`], [`Scenario::SecondMember`] and
    /// [`Scenario::Gaps`] run only on request.
    pub fn also(self, scenarios: impl IntoIterator<Item = Scenario>) -> Self {
        Self { also: scenarios.into_iter().collect(), ..self }
    }

    /// Lets this many runs go at the same time, after the one without a fault. They must share no files, ports or tables.
    pub fn jobs(self, jobs: usize) -> Self {
        Self { jobs, ..self }
    }

    /// Runs the consumer as a process, so that scenarios can stop it and kill it. The test then only has to write the records.
    ///
    /// The process starts when a topic exists, with the [variables](Server::variables) of the server. It starts again if it ends, and
    /// gets SIGTERM when the verdict is finished. If it leads a process group, signals go to the group.
    pub fn consumer(self, command: impl Fn() -> Command + Send + Sync + 'static) -> Self {
        Self { consumer: Some(Box::new(command)), ..self }
    }

    /// The shell command that starts this sweep, for the lines that repeat a failure. The default is `cargo test` with the name of
    /// the thread.
    pub fn repeat_with(self, command: &str) -> Self {
        Self { repeat: Some(command.to_owned()), ..self }
    }

    /// Ends the processes of the sweep, and starts no more runs, when this flag is set.
    pub fn stop_at(self, stop: Arc<AtomicBool>) -> Self {
        Self { stop, ..self }
    }

    /// Runs the test. An error or a panic of the test fails its run. A report that does not pass is not an error.
    ///
    /// # Errors
    /// An option or `MILEPOST_SCENARIO` is invalid, a server or the consumer cannot start, or the sweep was [stopped](Sweep::stop_at).
    pub fn run(
        &self,
        test: impl Fn(&Server) -> Result<(), Box<dyn std::error::Error>> + Sync,
    ) -> Result<Report, Error> {
        self.sweep(&|supervisor| {
            Ok(match catch_unwind(AssertUnwindSafe(|| test(supervisor.server))) {
                Ok(result) => result.err().map(|error| format!("the test failed: {error}")),
                Err(panic) => Some(format!("the test panicked: {}", message_of(&*panic))),
            })
        })
    }

    /// Runs a process as the test, with the [variables](Server::variables) of the server. It fails unless it exits with 0.
    ///
    /// The report has the last output of a process that fails. With a single scenario, all output goes to standard error instead.
    ///
    /// # Errors
    /// As for [`Sweep::run`], or the process cannot start.
    pub fn run_command(&self, command: impl Fn() -> Command + Sync) -> Result<Report, Error> {
        self.sweep(&|supervisor| supervisor.run_test(command()))
    }

    fn selected(&self) -> Result<Vec<Scenario>, Error> {
        let is_possible = |one: &Scenario| !one.needs_process() || self.consumer.is_some();
        let mut named: Vec<_> = match env::var(SCENARIO_VARIABLE) {
            Ok(names) if !names.is_empty() => names.split(',').map(str::parse).collect::<Result<_, _>>()?,
            _ if self.scenarios.is_empty() => {
                let usual = Scenario::ALL
                    .into_iter()
                    .filter(|scenario| !scenario.is_on_request() && is_possible(scenario));
                usual.chain(self.also.iter().copied()).collect()
            }
            _ => self.scenarios.iter().chain(&self.also).copied().collect(),
        };
        if let Some(one) = named.iter().find(|one| !is_possible(one)) {
            return Err(Error::Invalid(format!(
                "the scenario {one} needs a process to end; name the command of the consumer"
            )));
        }
        if self.options.folder.is_some() {
            return Err(Error::invalid("each run of a sweep has its own data; leave the folder out"));
        }
        if self.jobs > 1 && (self.options.port, self.options.control_port) != (0, 0) {
            return Err(Error::Invalid(format!(
                "{} jobs cannot share a port; use one job or free ports",
                self.jobs
            )));
        }
        named.sort_unstable();
        named.dedup();
        Ok(named)
    }

    fn sweep(&self, test: Test<'_>) -> Result<Report, Error> {
        let mut scenarios = self.selected()?;
        let output = if scenarios.len() == 1 { Output::Shown } else { Output::Kept };
        let own_name = || {
            format!(
                "cargo test {}",
                thread::current().name().filter(|name| *name != "main").unwrap_or_default()
            )
        };
        let repeat = self.repeat.clone().unwrap_or_else(own_name);
        let run = |scenario, first| self.run_one(scenario, first, test, output, repeat.trim_end());
        let mut results = Results { has_process: self.consumer.is_some(), ..Results::default() };
        if scenarios.first() == Some(&Scenario::NoFault) {
            let (first, facts) = run(scenarios.remove(0), None)?;
            let ends_sweep = first.ends_sweep(facts);
            for scenario in std::mem::take(&mut scenarios) {
                // A commit that is missing without any gap would look like the effect of one.
                let is_useless = ends_sweep || (scenario == Scenario::Gaps && !first.is_complete());
                let obstacle =
                    if is_useless { Some(FAILS_ANYWAY.to_owned()) } else { facts.obstacle(scenario) };
                match obstacle {
                    Some(why) => results.skipped.push((scenario, why)),
                    None => scenarios.push(scenario),
                }
            }
            results.runs.push((first, facts));
        }
        let first = results.runs.first().map(|(_, facts)| *facts);
        let next = AtomicUsize::new(0);
        let work = || -> Result<Vec<_>, Error> {
            let mine = std::iter::from_fn(|| scenarios.get(next.fetch_add(1, Ordering::Relaxed)));
            mine.map(|scenario| run(*scenario, first)).collect()
        };
        let done = thread::scope(|scope| {
            let others: Vec<_> = (1..self.jobs.min(scenarios.len())).map(|_| scope.spawn(work)).collect();
            let joined =
                others.into_iter().map(|other| other.join().expect("a run catches the panics of its test"));
            [work()].into_iter().chain(joined).collect::<Result<Vec<_>, _>>()
        });
        results.runs.extend(done?.into_iter().flatten());
        Ok(results.report())
    }

    fn run_one(
        &self,
        scenario: Scenario,
        first: Option<Facts>,
        test: Test<'_>,
        output: Output,
        repeat: &str,
    ) -> Result<(Run, Facts), Error> {
        let go_on = || {
            if self.stop.load(Ordering::Relaxed) {
                Err(Error::failed("the sweep was stopped"))
            } else {
                Ok(())
            }
        };
        go_on()?;
        let begun = Instant::now();
        let server = Server::start_with(self.options.clone())?;
        server.call(command::Command::Play { scenario, question: self.question.clone(), first })?;
        let supervisor = Supervisor { server: &server, output, stop: &self.stop };
        let has_passed = OnceLock::new();
        let consumed = thread::scope(|scope| {
            let (supervisor, has_passed) = (&supervisor, &has_passed);
            let consumer = self.consumer.as_ref().map(|command| {
                scope.spawn(move || supervisor.run_consumer(command, &|| has_passed.get().copied()))
            });
            let tested = test(supervisor);
            has_passed.get_or_init(|| tested == Ok(None));
            let consumed =
                consumer.map(|thread| thread.join().map_err(|panic| Error::failed(message_of(&*panic)))?);
            let mut consumed = consumed.transpose()?.unwrap_or_default();
            if consumed.failure.is_some() {
                consumed.stuck = None;
            } else {
                consumed.failure = tested?;
            }
            Ok::<_, Error>(consumed)
        })?;
        let Consumed { failure: error, stuck, obstacle } = consumed;
        go_on()?;
        let Reply::Outcome(mut outcome) = server.call(command::Command::Outcome)? else {
            unreachable!("the server answers with the outcome")
        };
        outcome.is_asked |= self.consumer.is_some();
        outcome.obstacle = obstacle.or(outcome.obstacle);
        let Outcome { facts, has_begun, .. } = outcome;
        // Only the run without a fault can tell a consumer that has lost all records from a test that reports none.
        let needs_first = facts.pace.reports == 0 && first.is_some_and(|first| first.reports_all);
        let repeat =
            format!("{SCENARIO_VARIABLE}={}{scenario} {repeat}", if needs_first { "no-fault," } else { "" });
        let duration_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut run = Run { repeat, duration_ms, ..Run::of(scenario, outcome, error) };
        if scenario == Scenario::FailedRecord && has_begun && self.consumer.is_none() {
            run.excuse_stop();
        }
        run.consumer_output = stuck.filter(|_| !run.passed);
        Ok((run, facts))
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let owned = panic.downcast_ref::<String>().map(String::as_str);
    owned.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default()
}
