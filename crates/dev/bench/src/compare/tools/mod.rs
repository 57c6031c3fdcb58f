//! `bench tools`: runs milepost's command line against a real Kafka broker, in turn with Kafka's
//! `kafka-consumer-groups` or with another build.

mod busy;
mod everyday;
mod many_groups;
mod shell;
mod traces;
mod young;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::builder::PossibleValuesParser;
use milepost_measure::{Document, Entry, Outcome, Sample, SubjectFigures};

use crate::compare::launch::Launcher;
use crate::compare::workloads::Scale;
use crate::compare::{DISK_BYTES, DISK_TIME, Format, progress, server};
use crate::disk;
use crate::error::BenchError;
use crate::report::{Report, Verdict};
use shell::Shell;

/// The flags of `tools`.
#[derive(Debug, clap::Args)]
pub(crate) struct Tools {
    /// Tasks to run, separated by commas; `everyday` stands for all tasks of that name [default: all]
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(task_names()))]
    only: Vec<String>,
    /// How often each command is measured
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// Share of the groups, and of the busy cluster's log and pauses; 0.01 for a quick try
    #[arg(long, default_value_t = 1.0, value_parser = super::scale)]
    scale: f64,
    /// Add this time to each round trip and each new connection; not for the tasks on the busy cluster
    #[arg(long, value_name = "MS", default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=1000))]
    delay_ms: u64,
    /// Binary of milepost [default: builds the release binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Another binary of milepost to compare with, in place of Kafka's tool
    #[arg(long, value_name = "PROGRAM")]
    baseline: Option<PathBuf>,
    /// Folder for the broker's data, which is removed afterwards [default: the folder of this program]
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
    /// Format of the output
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
}

fn task_names() -> impl Iterator<Item = &'static str> {
    everyday::Action::ALL
        .into_iter()
        .map(everyday::Action::task)
        .chain(many_groups::STEPS.iter().map(|step| step.task))
        .chain(busy::TASKS)
        .chain(traces::TASKS)
        .map(|task| task.name)
        .chain([everyday::ALL])
}

/// Measures and reports. A task that fails is reported, and the others still run.
pub(crate) fn run(tools: &Tools) -> Result<Report, BenchError> {
    let folder = server::absolute_folder(tools.folder.as_deref())?;
    let launcher = Launcher::new(tools.binary.clone(), None, folder.clone());
    let mut builds = BTreeMap::from([(Column::Milepost, launcher.binary()?)]);
    builds.extend(tools.baseline.as_deref().map(|baseline| (Column::Baseline, baseline)));
    let bench = Bench { flags: tools, launcher: &launcher, builds, folder };

    let mut entries = everyday::measure(&bench)?;
    entries.extend(many_groups::measure(&bench)?);
    entries.extend(busy::measure_small_log(&bench)?);
    entries.extend(busy::measure_large_log(&bench));
    entries.extend(traces::measure(&bench)?);

    let document = Document { rounds: tools.rounds, seconds: 0, scale: tools.scale, workloads: entries };
    let verdict = if document.has_failures() { Verdict::Incomplete } else { Verdict::Complete };
    Ok(Report { text: tools.format.render(&document), verdict })
}

/// A table of the output.
#[derive(Clone, Copy)]
struct Task {
    name: &'static str,
    description: &'static str,
}

/// A column of a table: milepost, or what its figures are divided by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
enum Column {
    Milepost,
    Kafka,
    Baseline,
    FirstRun,
    SmallerLog,
    GroupHistory,
}

impl milepost_measure::Subject for Column {
    const OWN: Self = Self::Milepost;

    fn name(self) -> &'static str {
        match self {
            Self::Milepost => "milepost",
            Self::Kafka => "Kafka",
            Self::Baseline => "baseline",
            Self::FirstRun => "its first run",
            Self::SmallerLog => "a tenth of the log",
            Self::GroupHistory => "group history",
        }
    }
}

/// One sample for each round.
type Samples = BTreeMap<Column, Vec<Sample>>;

/// What all tasks share.
struct Bench<'a> {
    flags: &'a Tools,
    launcher: &'a Launcher,
    /// The programs of milepost.
    builds: BTreeMap<Column, &'a Path>,
    folder: PathBuf,
}

impl Bench<'_> {
    fn is_chosen(&self, task: Task) -> bool {
        let names_task = |name: &String| {
            name == task.name || (name == everyday::ALL && task.name.starts_with(name.as_str()))
        };
        self.flags.only.is_empty() || self.flags.only.iter().any(names_task)
    }

    fn scaled(&self, full: u32) -> u32 {
        Scale(self.flags.scale).apply(full)
    }

    fn build_columns(&self) -> Vec<Column> {
        self.builds.keys().copied().collect()
    }

    /// The columns of a task that Kafka's tool can do too. A baseline takes the tool's place.
    fn columns_with_kafkas_tool(&self) -> Vec<Column> {
        let mut columns = self.build_columns();
        if !columns.contains(&Column::Baseline) {
            columns.push(Column::Kafka);
        }
        columns
    }

    fn new_shell(&self, build: Column) -> Result<Shell<'_>, BenchError> {
        Shell::new(self.builds[&build], &self.folder)
    }

    /// Measures each column once in each round, in a changing order.
    fn take_turns(
        &self,
        mut columns: Vec<Column>,
        mut measure: impl FnMut(Column) -> Result<Sample, BenchError>,
    ) -> Result<Samples, BenchError> {
        let mut samples = Samples::new();
        for _ in 0..self.flags.rounds {
            for column in &columns {
                samples.entry(*column).or_default().push(measure(*column)?);
            }
            columns.rotate_left(1);
        }
        Ok(samples)
    }

    /// Takes turns after one round that warms up the broker and the system's cache of files.
    fn take_warm_turns(
        &self,
        columns: Vec<Column>,
        mut measure: impl FnMut(Column) -> Result<Sample, BenchError>,
    ) -> Result<Samples, BenchError> {
        for column in &columns {
            measure(*column)?;
        }
        self.take_turns(columns, measure)
    }

    /// Runs a task if it is chosen.
    fn entry(
        &self,
        task: Task,
        measure: impl FnOnce() -> Result<Samples, BenchError>,
    ) -> Option<Entry<Column>> {
        if !self.is_chosen(task) {
            return None;
        }
        progress(task.name, "measuring");
        let outcome = measure().and_then(|samples| self.outcome(samples)).unwrap_or_else(|error| {
            progress(task.name, &error.to_string());
            Outcome::Failed { error: error.to_string() }
        });
        Some(Entry::new(task.name, task.description, outcome))
    }

    fn outcome(&self, samples: Samples) -> Result<Outcome<Column>, BenchError> {
        let disk = disk::measure(&self.folder, DISK_BYTES, DISK_TIME)?;
        let figures = samples
            .into_iter()
            .map(|(column, samples)| (column, SubjectFigures::from_samples(&samples, true), samples));
        Ok(Outcome::measured(figures, &disk))
    }
}
