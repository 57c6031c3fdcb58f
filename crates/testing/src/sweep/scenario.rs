//! The scenarios of a sweep, and what each needs of the test.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

use crate::{Error, Kind, Verdict};

/// The longest `max.poll.interval.ms` that a sweep waits for.
const POLL_INTERVAL_MS_MAX: u64 = 10_000;

/// What happens to the consumer in one run of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Scenario {
    /// Nothing.
    NoFault,
    /// The first record takes some seconds.
    SlowRecord,
    /// The first commit fails, if possible after the next one was sent.
    RefusedCommit,
    /// At their first commit, the members lose their partitions to another member for a while.
    LostPartition,
    /// The first record takes longer than `max.poll.interval.ms`.
    Stall,
    /// After its first commit, the group loses its members and offsets.
    ExpiredOffsets,
    /// After its first commit, the [process of the consumer](crate::Sweep::consumer) is killed and started again.
    Kill,
}

impl Scenario {
    pub(super) const ALL: [Self; 7] = [
        Self::NoFault,
        Self::SlowRecord,
        Self::RefusedCommit,
        Self::LostPartition,
        Self::Stall,
        Self::ExpiredOffsets,
        Self::Kill,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::NoFault => "no-fault",
            Self::SlowRecord => "slow-record",
            Self::RefusedCommit => "refused-commit",
            Self::LostPartition => "lost-partition",
            Self::Stall => "stall",
            Self::ExpiredOffsets => "expired-offsets",
            Self::Kill => "kill",
        }
    }
}

impl fmt::Display for Scenario {
    /// Its name in commands, such as `slow-record`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Scenario {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|scenario| scenario.name() == name).ok_or_else(|| {
            Error::Invalid(format!(
                "unknown scenario {name:?}; use one of {}",
                Self::ALL.map(Self::name).join(", ")
            ))
        })
    }
}

/// What a run has shown of the test.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) has_reports: bool,
    /// `None` if no consumer has joined a group.
    pub(crate) poll_interval_ms: Option<u64>,
}

impl Facts {
    /// Why this test cannot show a consumer that polls too late.
    pub(super) fn interval_obstacle(self) -> Option<String> {
        match self.poll_interval_ms {
            None => Some("no consumer joined a group".to_owned()),
            Some(..=POLL_INTERVAL_MS_MAX) => None,
            Some(ms) => Some(format!(
                "max.poll.interval.ms is {ms}; set it to at most {POLL_INTERVAL_MS_MAX} in the test"
            )),
        }
    }

    /// Why a scenario cannot be played with this test.
    pub(crate) fn obstacle(self, scenario: Scenario) -> Option<String> {
        match scenario {
            Scenario::SlowRecord | Scenario::Stall if !self.has_reports => {
                Some("the test reports no processed records".to_owned())
            }
            Scenario::Stall => self.interval_obstacle(),
            _ => None,
        }
    }
}

/// What the sweep must know while it runs a process.
pub(crate) struct Progress {
    pub(crate) has_topic: bool,
    pub(crate) has_consumer: bool,
    pub(crate) is_kill_due: bool,
    pub(crate) is_finished: bool,
    /// The server has given up waiting.
    pub(crate) is_hopeless: bool,
}

/// What the server has seen in one run.
#[derive(Clone)]
pub(crate) struct Outcome {
    pub(crate) verdict: Verdict,
    pub(crate) facts: Facts,
    /// Why the scenario has not shown what it should.
    pub(crate) obstacle: Option<String>,
    /// The test has asked for a verdict.
    pub(crate) is_asked: bool,
}

impl Outcome {
    /// Of several tests with a reset between them, the one that says most counts.
    pub(crate) fn weight(&self) -> (bool, bool, bool) {
        let is_empty = self.verdict.findings.iter().any(|finding| finding.kind == Kind::NothingConsumed);
        (
            !self.verdict.groups.is_empty(),
            !is_empty && !self.verdict.passed,
            !is_empty && self.obstacle.is_none(),
        )
    }
}
