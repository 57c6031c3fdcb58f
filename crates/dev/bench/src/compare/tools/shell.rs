//! Runs and measures commands as a new user, who has no profiles, snapshots or cache.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use milepost_measure::{Metric, Sample};
use tempfile::TempDir;

use crate::error::BenchError;
use crate::usage;

/// The pause between two looks at a running tool, and so the resolution of its time.
const LOOK_PAUSE: Duration = Duration::from_millis(1);
/// How many lines of each output a failure shows.
const LINES_SHOWN: usize = 10;
/// The exit codes with which `doctor` reports findings.
const EXIT_CODES_OF_FINDINGS: [i32; 2] = [10, 11];

pub(super) struct Shell<'a> {
    binary: &'a Path,
    home: TempDir,
}

/// One finished run of a tool.
pub(super) struct Run {
    program: String,
    pub(super) status: ExitStatus,
    pub(super) sample: Sample,
    pub(super) output: String,
    pub(super) errors: String,
}

impl<'a> Shell<'a> {
    pub(super) fn new(binary: &'a Path, parent: &Path) -> Result<Self, BenchError> {
        let home = tempfile::tempdir_in(parent)
            .map_err(|source| BenchError::Disk { folder: parent.to_owned(), source })?;
        Ok(Self { binary, home })
    }

    pub(super) fn milepost(&self, line: &str, bootstrap: &str) -> Command {
        let home = self.home.path();
        let mut command = Command::new(self.binary);
        command.env_clear().env("HOME", home).env("XDG_CACHE_HOME", home.join("cache")).stdin(Stdio::null());
        command.args(line.split(' ')).args(["--bootstrap", bootstrap]);
        command
    }

    /// A file with this text, for the standard input of a command.
    pub(super) fn input(&self, text: &str) -> Result<File, BenchError> {
        let path = self.home.path().join("input");
        fs::write(&path, text).and_then(|()| File::open(&path)).map_err(|source| self.disk_error(source))
    }

    pub(super) fn succeed(&self, command: Command) -> Result<Sample, BenchError> {
        let run = self.execute(command)?;
        run.sample_if(run.status.success())
    }

    /// Runs a command to its end, with its output in files.
    pub(super) fn execute(&self, mut command: Command) -> Result<Run, BenchError> {
        let create =
            |name| File::create(self.home.path().join(name)).map_err(|source| self.disk_error(source));
        command.stdout(create("output")?).stderr(create("errors")?);
        let program = command.get_program().to_string_lossy().into_owned();
        let not_run = |source| BenchError::Run { program: program.clone(), source };

        let begin = Instant::now();
        let mut child = command.spawn().map_err(not_run)?;
        let mut peak_bytes = 0;
        let status = loop {
            // A process that has ended has no memory, so the last figure before its end counts.
            if let Ok(bytes) = usage::peak_memory_bytes(child.id()) {
                peak_bytes = bytes;
            }
            if let Some(status) = child.try_wait().map_err(not_run)? {
                break status;
            }
            std::thread::sleep(LOOK_PAUSE);
        };
        let time_ms = begin.elapsed().as_secs_f64() * 1000.0;

        let figures = [(Metric::TimeMs, time_ms), (Metric::MemoryMb, peak_bytes as f64 / 1e6)].into();
        let sample = Sample { figures, generator_was_limit: false };
        let read =
            |name| fs::read_to_string(self.home.path().join(name)).map_err(|source| self.disk_error(source));
        Ok(Run { program, status, sample, output: read("output")?, errors: read("errors")? })
    }

    fn disk_error(&self, source: io::Error) -> BenchError {
        BenchError::Disk { folder: self.home.path().to_owned(), source }
    }
}

impl Run {
    /// Refuses a run that has not done all of its work.
    pub(super) fn sample_if(&self, is_complete: bool) -> Result<Sample, BenchError> {
        if is_complete {
            return Ok(self.sample.clone());
        }
        let Self { program, status, .. } = self;
        let end = [last_lines(&self.output), last_lines(&self.errors)].join("\n");
        Err(BenchError::Unexpected(format!("{program} did not finish its work ({status}):\n{end}")))
    }

    /// Whether a run of `doctor` has checked everything, with or without findings.
    pub(super) fn is_whole_checkup(&self) -> bool {
        let has_findings = self.status.code().is_some_and(|code| EXIT_CODES_OF_FINDINGS.contains(&code));
        let has_gaps = self.output.contains("not checked") || self.errors.contains("not checked");
        (self.status.success() || has_findings) && !has_gaps
    }

    /// The number of rows about the partitions of a topic.
    pub(super) fn row_count(&self, group_prefix: &str, topic: &str) -> usize {
        let is_row = |line: &&str| {
            let mut cells = line.split_whitespace();
            cells.next().is_some_and(|group| group.starts_with(group_prefix)) && cells.next() == Some(topic)
        };
        self.output.lines().chain(self.errors.lines()).filter(is_row).count()
    }
}

fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(LINES_SHOWN)..].join("\n")
}
