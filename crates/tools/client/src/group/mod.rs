//! Consumer groups that share the partitions of topics, with Kafka's classic protocol.

mod assignor;
mod commit;
mod committed;
mod heartbeats;
mod join;
mod leave;
mod member;

use std::time::Duration;

use crate::isolation::Isolation;

pub use commit::CommitOutcome;
pub use committed::committed;
pub use member::{GroupEvent, GroupMember};

/// Where to begin in a partition without a committed offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResetPolicy {
    /// At the first record.
    #[default]
    Earliest,
    /// After the last record.
    Latest,
}

/// The options of a member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    /// The group id.
    pub group: String,
    /// How long the group keeps the partitions of a member that sends no heartbeats.
    pub session_timeout: Duration,
    /// How long the group waits for this member in a rebalance.
    pub rebalance_timeout: Duration,
    /// The interval between heartbeats.
    pub heartbeat_interval: Duration,
    /// Where to begin in a partition without a committed offset.
    pub reset: ResetPolicy,
    /// Which records of transactions to read.
    pub isolation: Isolation,
}

impl GroupOptions {
    /// Options for an interactive program: a member that has died is noticed after ten seconds.
    #[must_use]
    pub fn new(group: impl Into<String>) -> Self {
        Self {
            group: group.into(),
            session_timeout: Duration::from_secs(10),
            rebalance_timeout: Duration::from_secs(60),
            heartbeat_interval: Duration::from_millis(1000),
            reset: ResetPolicy::default(),
            isolation: Isolation::default(),
        }
    }
}

/// Converts a duration to milliseconds for a request.
fn wire_ms(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
