//! The tasks on a young cluster with thousands of stopped groups.

use milepost_measure::{Entry, Sample};

use super::young::{PARTITIONS, TOPIC, YoungCluster, kafkas_rewind_line, rewind_line};
use super::{Bench, Column, Samples, Task};
use crate::error::BenchError;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Describe,
    Doctor,
    Reset,
}

pub(super) struct Step {
    pub(super) task: Task,
    action: Action,
    /// How many groups the cluster has.
    groups: u32,
}

const DESCRIBE: &str =
    "Each tool prints the offset and the lag of all groups, which have ten partitions each.";
const DOCTOR: &str = "`milepost doctor` checks all groups. Kafka has no such tool.";
const RESET: &str = "Each tool rewinds one group in ten partitions.";
/// The tasks, in the order of their number of groups.
pub(super) const STEPS: &[Step] = &[
    Step {
        task: Task { name: "describe-1000", description: DESCRIBE },
        action: Action::Describe,
        groups: 1_000,
    },
    Step { task: Task { name: "doctor-1000", description: DOCTOR }, action: Action::Doctor, groups: 1_000 },
    Step {
        task: Task { name: "describe-10000", description: DESCRIBE },
        action: Action::Describe,
        groups: 10_000,
    },
    Step { task: Task { name: "doctor-10000", description: DOCTOR }, action: Action::Doctor, groups: 10_000 },
    Step { task: Task { name: "reset", description: RESET }, action: Action::Reset, groups: 10_000 },
];

pub(super) fn measure(bench: &Bench<'_>) -> Result<Vec<Entry<Column>>, BenchError> {
    let steps: Vec<&Step> = STEPS.iter().filter(|step| bench.is_chosen(step.task)).collect();
    if steps.is_empty() {
        return Ok(Vec::new());
    }
    let mut cluster = Cluster { bench, young: YoungCluster::start(bench)?, group_count: 0, reset_count: 0 };

    let mut entries = Vec::new();
    for step in steps {
        cluster.grow_to(bench.scaled(step.groups))?;
        entries.extend(bench.entry(step.task, || cluster.measure(step.action)));
    }
    Ok(entries)
}

struct Cluster<'a> {
    bench: &'a Bench<'a>,
    young: YoungCluster<'a>,
    group_count: u32,
    reset_count: u32,
}

impl Cluster<'_> {
    fn grow_to(&mut self, group_count: u32) -> Result<(), BenchError> {
        if group_count <= self.group_count {
            return Ok(());
        }
        self.young.commit_groups("bench", group_count)?;
        self.group_count = group_count;
        self.young.broker.wait_until_idle()
    }

    fn measure(&mut self, action: Action) -> Result<Samples, BenchError> {
        let bench = self.bench;
        let tools =
            if action == Action::Doctor { bench.build_columns() } else { bench.columns_with_kafkas_tool() };
        bench.take_warm_turns(tools, |tool| self.run(tool, action))
    }

    fn run(&mut self, tool: Column, action: Action) -> Result<Sample, BenchError> {
        // Each reset rewinds another group.
        if action == Action::Reset {
            self.reset_count += 1;
        }
        let group = format!("bench-{}", self.reset_count);
        let run = match (action, tool) {
            (Action::Describe, Column::Kafka) => self.young.run_kafkas_tool("--describe --all-groups")?,
            (Action::Describe, _) => self.young.run_build(tool, "group describe --all-groups")?,
            (Action::Reset, Column::Kafka) => self.young.run_kafkas_tool(&kafkas_rewind_line(&group))?,
            (Action::Reset, _) => self.young.run_build(tool, &rewind_line(&group))?,
            (Action::Doctor, _) => self.young.run_build(tool, "doctor")?,
        };

        // Kafka's tool exits with 0 also after many errors.
        let row_count = run.row_count("bench-", TOPIC);
        let is_complete = match action {
            Action::Describe => run.status.success() && row_count == (self.group_count * PARTITIONS) as usize,
            Action::Reset => run.status.success() && row_count == PARTITIONS as usize,
            Action::Doctor => run.is_whole_checkup(),
        };
        run.sample_if(is_complete)
    }
}
