//! The everyday commands, on a young cluster with twenty stopped groups.

use milepost_measure::{Entry, Sample};

use super::shell::Run;
use super::young::{PARTITIONS, RECORDS_PER_PARTITION, TOPIC, YoungCluster, kafkas_rewind_line, rewind_line};
use super::{Bench, Column, Samples, Task};
use crate::error::BenchError;

/// The value of `--only` that chooses all these tasks.
pub(super) const ALL: &str = "everyday";
const GROUPS: u32 = 20;
/// The groups that the commands only read have this prefix.
const PREFIX: &str = "bench";
/// By default, `peek` shows two records before the committed offset, and three from it on.
const PEEKED_RECORDS: usize = 5;
const PRODUCED_TOPIC: &str = "produced";
const PRODUCED_LINES: u32 = 20_000;
const PRODUCED_LINE_BYTES: usize = 1000;

#[derive(Clone, Copy)]
pub(super) enum Action {
    Describe,
    List,
    Export,
    Peek,
    Doctor,
    Consume,
    Reset,
    Delete,
    Produce,
}

impl Action {
    /// The changes come last, because the groups that they leave would slow the list down.
    pub(super) const ALL: [Self; 9] = [
        Self::Describe,
        Self::List,
        Self::Export,
        Self::Peek,
        Self::Doctor,
        Self::Consume,
        Self::Reset,
        Self::Delete,
        Self::Produce,
    ];

    pub(super) const fn task(self) -> Task {
        let (name, description) = match self {
            Self::Describe => ("everyday-describe", "Each tool describes one group with ten partitions."),
            Self::List => ("everyday-list", "`group list --lag` shows 20 groups."),
            Self::Export => ("everyday-export", "`group export` writes the offsets of one group."),
            Self::Peek => ("everyday-peek", "`group peek` shows five records in each of ten partitions."),
            Self::Doctor => ("everyday-doctor", "`doctor` checks one group."),
            Self::Consume => ("everyday-consume", "`consume` prints 100,000 records of ten partitions."),
            Self::Reset => ("everyday-reset", "Each tool rewinds one group in ten partitions."),
            Self::Delete => ("everyday-delete", "Each tool deletes 20 groups with ten partitions each."),
            Self::Produce => ("everyday-produce", "`produce` writes 20 MB of lines into one partition."),
        };
        Task { name, description }
    }
}

pub(super) fn measure(bench: &Bench<'_>) -> Result<Vec<Entry<Column>>, BenchError> {
    if !Action::ALL.into_iter().any(|action| bench.is_chosen(action.task())) {
        return Ok(Vec::new());
    }
    let cluster = YoungCluster::start(bench)?;
    cluster.commit_groups(PREFIX, GROUPS)?;
    cluster.run_directly(&format!("topic create {PRODUCED_TOPIC} --partitions 1"))?;
    cluster.broker.wait_until_idle()?;

    let mut user = User { bench, cluster, change_count: 0 };
    let entries = Action::ALL.map(|action| bench.entry(action.task(), || user.measure(action)));
    Ok(entries.into_iter().flatten().collect())
}

/// Runs the commands, and checks what they have done.
struct User<'a> {
    bench: &'a Bench<'a>,
    cluster: YoungCluster<'a>,
    change_count: u32,
}

impl User<'_> {
    fn measure(&mut self, action: Action) -> Result<Samples, BenchError> {
        let bench = self.bench;
        let tools = match action {
            Action::Describe | Action::Reset | Action::Delete => bench.columns_with_kafkas_tool(),
            _ => bench.build_columns(),
        };
        bench.take_warm_turns(tools, |tool| self.run(tool, action))
    }

    fn run(&mut self, tool: Column, action: Action) -> Result<Sample, BenchError> {
        let partitions = PARTITIONS as usize;
        let group = last_group(PREFIX);
        match action {
            Action::Describe => {
                let run = match tool {
                    Column::Kafka => self.cluster.run_kafkas_tool(&format!("--describe --group {group}"))?,
                    _ => self.cluster.run_build(tool, &format!("group describe {group}"))?,
                };
                run.sample_if(run.status.success() && run.row_count(&group, TOPIC) == partitions)
            }
            Action::List => self.print(tool, "group list --lag", PREFIX, GROUPS as usize),
            Action::Export => self.print(tool, &format!("group export {group}"), TOPIC, partitions),
            Action::Peek => {
                self.print(tool, &format!("group peek {group}"), "an order", PEEKED_RECORDS * partitions)
            }
            Action::Doctor => {
                let run = self.cluster.run_build(tool, &format!("doctor {group}"))?;
                run.sample_if(run.is_whole_checkup())
            }
            Action::Consume => {
                let records = RECORDS_PER_PARTITION as usize * partitions;
                self.print(tool, &format!("consume {TOPIC} --until-end"), "an order", records)
            }
            Action::Reset => self.reset(tool),
            Action::Delete => self.delete(tool),
            Action::Produce => self.produce(tool),
        }
    }

    /// Measures a command that must print `count` lines with this text.
    fn print(&self, build: Column, line: &str, text: &str, count: usize) -> Result<Sample, BenchError> {
        let run = self.cluster.run_build(build, line)?;
        run.sample_if(run.status.success() && lines_with(&run, text) == count)
    }

    /// Makes twenty groups for one change, and returns their prefix.
    fn commit_new_groups(&mut self) -> Result<String, BenchError> {
        self.change_count += 1;
        let prefix = format!("change{}", self.change_count);
        self.cluster.commit_groups(&prefix, GROUPS)?;
        Ok(prefix)
    }

    fn reset(&mut self, tool: Column) -> Result<Sample, BenchError> {
        let group = last_group(&self.commit_new_groups()?);
        let run = match tool {
            Column::Kafka => self.cluster.run_kafkas_tool(&kafkas_rewind_line(&group))?,
            _ => self.cluster.run_build(tool, &rewind_line(&group))?,
        };

        let offsets = self.cluster.run_directly(&format!("group export {group} --as csv"))?;
        let rewound = offsets.lines().filter(|row| row.ends_with(",0")).count();
        run.sample_if(run.status.success() && rewound == PARTITIONS as usize)
    }

    fn delete(&mut self, tool: Column) -> Result<Sample, BenchError> {
        let prefix = self.commit_new_groups()?;
        let groups: Vec<String> = (0..GROUPS).map(|number| format!("{prefix}-{number}")).collect();
        let run = match tool {
            Column::Kafka => {
                self.cluster.run_kafkas_tool(&format!("--delete --group {}", groups.join(" --group ")))?
            }
            _ => self.cluster.run_build(tool, &format!("group delete {} --yes", groups.join(" ")))?,
        };

        let remaining = self.cluster.run_directly("group list")?;
        run.sample_if(run.status.success() && !remaining.contains(&format!("{prefix}-")))
    }

    fn produce(&self, build: Column) -> Result<Sample, BenchError> {
        let count = self.bench.scaled(PRODUCED_LINES);
        let lines = format!("{}\n", "x".repeat(PRODUCED_LINE_BYTES - 1)).repeat(count as usize);
        let shell = self.bench.new_shell(build)?;
        let mut command = shell.milepost(&format!("produce {PRODUCED_TOPIC}"), &self.cluster.address());
        command.stdin(shell.input(&lines)?);

        let run = shell.execute(command)?;
        run.sample_if(run.status.success() && lines_with(&run, &format!("acknowledged {count}")) == 1)
    }
}

/// The name of the group with the highest offset, which has records before it to show or to read again.
fn last_group(prefix: &str) -> String {
    format!("{prefix}-{}", GROUPS - 1)
}

fn lines_with(run: &Run, text: &str) -> usize {
    run.output.lines().chain(run.errors.lines()).filter(|line| line.contains(text)).count()
}
