//! What one measurement of one subject found.

use std::collections::BTreeMap;

/// A figure that can be compared. The first of a sample, in this order, is the one that the workload is
/// about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Processor time of the server, as a share of one core.
    ServerCpuPercent,
    /// The part of it that the node's thread has used.
    NodeThreadCpuPercent,
    /// Memory that each committed offset added.
    BytesPerOffset,
    /// From the start of the process to the first answer about a group.
    FirstAnswerMs,
    /// From the start of the process until every group has answered.
    AllAnswersMs,
    /// The slowest small request of one client, while the server works for another one.
    LongestWaitMs,
    /// How long something took that happens once.
    TimeMs,
    /// Successful requests.
    RequestsPerSecond,
    /// Successful commits to a library.
    CommitsPerSecond,
    /// Records with their headers.
    MegabytesPerSecond,
    /// Half of the requests took no longer.
    P50Ms,
    /// 99 % of the requests took no longer.
    P99Ms,
    /// 99.9 % of the requests took no longer.
    #[serde(rename = "p99_9_ms")]
    P999Ms,
    /// Half of the commits took no longer, in a workload whose other latencies are those of records.
    CommitP50Ms,
    /// 99 % of those commits took no longer.
    CommitP99Ms,
    /// 99.9 % of those commits took no longer.
    #[serde(rename = "commit_p99_9_ms")]
    CommitP999Ms,
    /// Processor time of the whole process, divided by the commits.
    CpuUsPerCommit,
    /// Processor time of the server, divided by the requests.
    ServerCpuUsPerRequest,
    /// The part of it that the node's thread has used. It limits the rate on any number of cores.
    NodeThreadCpuUsPerRequest,
    /// Processor time of the server for something that happens once.
    ServerCpuMs,
    /// The same for the load generator. It has one thread, so no server can take less time than this.
    GeneratorCpuMs,
    /// Physical memory at the end.
    MemoryMb,
    /// The requests and responses between a tool and its cluster.
    TrafficMb,
}

impl Metric {
    /// Its name in tables, with the unit.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::ServerCpuPercent => "server CPU, % of a core",
            Self::NodeThreadCpuPercent => "CPU of the node's thread, % of a core",
            Self::BytesPerOffset => "memory per offset, bytes",
            Self::FirstAnswerMs => "first answer, ms",
            Self::AllAnswersMs => "all groups answer, ms",
            Self::LongestWaitMs => "longest wait of another client, ms",
            Self::TimeMs => "time, ms",
            Self::RequestsPerSecond => "requests/s",
            Self::CommitsPerSecond => "commits/s",
            Self::MegabytesPerSecond => "MB/s",
            Self::P50Ms => "p50, ms",
            Self::P99Ms => "p99, ms",
            Self::P999Ms => "p99.9, ms",
            Self::CommitP50Ms => "p50 of commits, ms",
            Self::CommitP99Ms => "p99 of commits, ms",
            Self::CommitP999Ms => "p99.9 of commits, ms",
            Self::CpuUsPerCommit => "CPU per commit, µs",
            Self::ServerCpuUsPerRequest => "server CPU per request, µs",
            Self::NodeThreadCpuUsPerRequest => "CPU of the node's thread per request, µs",
            Self::ServerCpuMs => "server CPU, ms",
            Self::GeneratorCpuMs => "generator CPU, ms",
            Self::MemoryMb => "memory, MB",
            Self::TrafficMb => "traffic, MB",
        }
    }

    fn is_rate(self) -> bool {
        matches!(self, Self::RequestsPerSecond | Self::CommitsPerSecond | Self::MegabytesPerSecond)
    }
}

/// The figures of one measurement.
#[derive(Clone, Debug)]
pub struct Sample {
    /// At least one.
    pub figures: BTreeMap<Metric, f64>,
    /// Whether the load generator, and not the subject, determined the figures.
    pub generator_was_limit: bool,
}

impl Sample {
    /// How well the subject did in the figure that the workload is about: larger is better.
    #[must_use]
    pub fn speed(&self) -> f64 {
        match self.figures.first_key_value() {
            Some((metric, figure)) if metric.is_rate() => *figure,
            Some((_, figure)) => 1.0 / figure.max(f64::MIN_POSITIVE),
            None => 0.0,
        }
    }
}
