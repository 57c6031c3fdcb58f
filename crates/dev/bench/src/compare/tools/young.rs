//! A young cluster: one Kafka broker with a topic of ten partitions, and stopped groups.

use std::process::{Command, Stdio};
use std::time::Duration;

use super::shell::Run;
use super::{Bench, Column};
use crate::commits::Shape;
use crate::compare::busy::proxy::{Proxy, Route};
use crate::compare::busy::proxy_for;
use crate::compare::launch::Subject;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::commits::commit;
use crate::error::BenchError;

pub(super) const TOPIC: &str = "orders";
pub(super) const PARTITIONS: u32 = 10;
/// The groups commit offsets below this number, so each has its own lag.
pub(super) const RECORDS_PER_PARTITION: u32 = 10_000;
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

pub(super) struct YoungCluster<'a> {
    bench: &'a Bench<'a>,
    pub(super) broker: Server,
    /// Without a delay there is no proxy, whose own work would blur the times of short commands.
    proxy: Option<Proxy>,
}

impl<'a> YoungCluster<'a> {
    /// Starts the broker, and fills its topic.
    pub(super) fn start(bench: &'a Bench<'a>) -> Result<Self, BenchError> {
        let broker = Server::start(bench.launcher, Subject::Kafka, Protocol::Plaintext, &[])?;
        let proxy = match bench.flags.delay_ms {
            0 => None,
            ms => Some(proxy_for(&broker, Route { round_trip: Duration::from_millis(ms), brokers: 1 })?),
        };
        let cluster = Self { bench, broker, proxy };

        cluster.run_directly(&format!("topic create {TOPIC} --partitions {PARTITIONS}"))?;
        let shell = bench.new_shell(Column::Milepost)?;
        let records = "an order\n".repeat(RECORDS_PER_PARTITION as usize);
        for partition in 0..PARTITIONS {
            let line = format!("produce {TOPIC} --partition {partition}");
            let mut produce = shell.milepost(&line, cluster.broker.address());
            produce.stdin(shell.input(&records)?);
            shell.succeed(produce)?;
        }
        Ok(cluster)
    }

    /// Gives the group `PREFIX-N` the offset N in each partition.
    pub(super) fn commit_groups(&self, prefix: &str, count: u32) -> Result<(), BenchError> {
        let shape = Shape {
            topic: TOPIC.to_owned(),
            group_prefix: prefix.to_owned(),
            ..Shape::new(1, count, PARTITIONS)
        };
        commit(&self.broker, shape, u64::from(count))
    }

    /// The HOST:PORT for measured commands.
    pub(super) fn address(&self) -> String {
        match &self.proxy {
            Some(proxy) => proxy.address(),
            None => self.broker.address().to_owned(),
        }
    }

    /// Runs a command of milepost that is not measured, without the delay, and returns its output.
    pub(super) fn run_directly(&self, line: &str) -> Result<String, BenchError> {
        let shell = self.bench.new_shell(Column::Milepost)?;
        let run = shell.execute(shell.milepost(line, self.broker.address()))?;
        run.sample_if(run.status.success())?;
        Ok(run.output)
    }

    /// Measures a command of one of milepost's builds.
    pub(super) fn run_build(&self, build: Column, line: &str) -> Result<Run, BenchError> {
        let shell = self.bench.new_shell(build)?;
        shell.execute(shell.milepost(line, &self.address()))
    }

    /// Measures a command of `kafka-consumer-groups`.
    pub(super) fn run_kafkas_tool(&self, line: &str) -> Result<Run, BenchError> {
        let mut java = Command::new("java");
        java.args(JVM_FLAGS).args(["-cp", self.broker.class_path()?, KAFKAS_TOOL]);
        java.args(["--bootstrap-server", &self.address(), "--timeout", "600000"]);
        java.args(line.split(' ')).stdin(Stdio::null());
        self.bench.new_shell(Column::Milepost)?.execute(java)
    }
}

/// The arguments with which milepost takes a group back to the offset 0.
pub(super) fn rewind_line(group: &str) -> String {
    format!("group reset {group} 0 --topic {TOPIC} --yes")
}

/// The arguments with which Kafka's tool takes a group back to the offset 0.
pub(super) fn kafkas_rewind_line(group: &str) -> String {
    format!("--reset-offsets --execute --group {group} --topic {TOPIC} --to-offset 0")
}
