//! The tasks on a young cluster with thousands of stopped groups.

use std::process::{Command, Stdio};

use milepost_measure::{Entry, Sample};

use super::{Bench, Column, Samples, Task};
use crate::commits::Shape;
use crate::compare::launch::Subject;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::commits::commit;
use crate::error::BenchError;

const TOPIC: &str = "orders";
const PARTITIONS: u32 = 10;
/// The groups commit offsets below this number, so each has its own lag.
const RECORDS_PER_PARTITION: u32 = 10_000;
/// The flags that Kafka's script `kafka-run-class.sh` gives to a tool.
const JVM_FLAGS: &[&str] = &[
    "-Xmx256M",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
];
const KAFKAS_TOOL: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
/// The exit codes with which `doctor` reports findings.
const EXIT_CODES_OF_FINDINGS: [i32; 2] = [10, 11];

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
    let broker = Server::start(bench.launcher, Subject::Kafka, Protocol::Plaintext, &[])?;
    let mut cluster = Cluster { bench, broker, group_count: 0, reset_count: 0 };
    cluster.fill_topic()?;

    let mut entries = Vec::new();
    for step in steps {
        cluster.grow_to(bench.scaled(step.groups))?;
        entries.extend(bench.entry(step.task, || cluster.measure(step.action)));
    }
    Ok(entries)
}

struct Cluster<'a> {
    bench: &'a Bench<'a>,
    broker: Server,
    group_count: u32,
    reset_count: u32,
}

impl Cluster<'_> {
    fn fill_topic(&self) -> Result<(), BenchError> {
        let shell = self.bench.new_shell(Column::Milepost)?;
        let address = self.broker.address();
        let records = "an order\n".repeat(RECORDS_PER_PARTITION as usize);

        shell.succeed(shell.milepost(&format!("topic create {TOPIC} --partitions {PARTITIONS}"), address))?;
        for partition in 0..PARTITIONS {
            let mut produce = shell.milepost(&format!("produce {TOPIC} --partition {partition}"), address);
            produce.stdin(shell.input(&records)?);
            shell.succeed(produce)?;
        }
        Ok(())
    }

    /// Gives the group `bench-N` the offset N in each partition.
    fn grow_to(&mut self, group_count: u32) -> Result<(), BenchError> {
        if group_count <= self.group_count {
            return Ok(());
        }
        let shape = Shape { topic: TOPIC.to_owned(), ..Shape::new(1, group_count, PARTITIONS) };
        commit(&self.broker, shape, u64::from(group_count))?;
        self.group_count = group_count;
        self.broker.wait_until_idle()
    }

    fn measure(&mut self, action: Action) -> Result<Samples, BenchError> {
        let mut tools = self.bench.build_columns();
        if action != Action::Doctor && !tools.contains(&Column::Baseline) {
            tools.push(Column::Kafka);
        }
        // These runs warm up the broker and the system's cache of files.
        for tool in &tools {
            self.run(*tool, action)?;
        }
        self.bench.take_turns(tools, |tool| self.run(tool, action))
    }

    fn run(&mut self, tool: Column, action: Action) -> Result<Sample, BenchError> {
        // Each reset rewinds another group.
        if action == Action::Reset {
            self.reset_count += 1;
        }
        let group = format!("bench-{}", self.reset_count);
        let run = if tool == Column::Kafka {
            self.bench.new_shell(Column::Milepost)?.execute(self.kafkas_command(action, &group)?)?
        } else {
            let line = match action {
                Action::Describe => "group describe --all-groups",
                Action::Doctor => "doctor",
                Action::Reset => &format!("group reset {group} 0 --topic {TOPIC} --yes"),
            };
            let shell = self.bench.new_shell(tool)?;
            shell.execute(shell.milepost(line, self.broker.address()))?
        };

        // Kafka's tool exits with 0 also after many errors.
        let row_count = run.row_count("bench-", TOPIC);
        let is_complete = match action {
            Action::Describe => run.status.success() && row_count == (self.group_count * PARTITIONS) as usize,
            Action::Reset => run.status.success() && row_count == PARTITIONS as usize,
            Action::Doctor => {
                let has_findings =
                    run.status.code().is_some_and(|code| EXIT_CODES_OF_FINDINGS.contains(&code));
                let has_gaps = run.output.contains("not checked") || run.errors.contains("not checked");
                (run.status.success() || has_findings) && !has_gaps
            }
        };
        run.sample_if(is_complete)
    }

    fn kafkas_command(&self, action: Action, group: &str) -> Result<Command, BenchError> {
        let mut java = Command::new("java");
        java.args(JVM_FLAGS).args(["-cp", self.broker.class_path()?, KAFKAS_TOOL]);
        java.args(["--bootstrap-server", self.broker.address(), "--timeout", "600000"]);
        if action == Action::Reset {
            java.args(["--reset-offsets", "--execute", "--group", group, "--topic", TOPIC]);
            java.args(["--to-offset", "0"]);
        } else {
            java.args(["--describe", "--all-groups"]);
        }
        java.stdin(Stdio::null());
        Ok(java)
    }
}
