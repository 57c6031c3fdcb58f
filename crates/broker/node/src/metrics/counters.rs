//! Everything that the node counts, for metrics. The names are those of Kafka's metrics where Kafka has one.

use milepost_config::MemoryLimits;
use milepost_coordinator::{Coordinators, PartitionStates, ShardRuntime};
use milepost_engine::Space;
use milepost_groups::{GroupCensus, GroupCounts};
use milepost_log::Device;
use milepost_model::{Latencies, Room};
use milepost_transactions::TransactionCounts;

use crate::cluster::view::ClusterCounts;
use crate::connections::request_counts::RequestCounts;
use crate::history::counts::HistoryCounts;
use crate::logins::LoginCounts;
use crate::owner::memory::StoredState;
use crate::owner::shards::Shards;
use crate::owner::tasks::Background;

/// What was counted since the start, and what exists now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// `num-partitions` by state: the coordinators of groups.
    pub partitions: PartitionStates,
    /// The same for the coordinators of transactions.
    pub transaction_partitions: PartitionStates,
    /// Why coordinators are not served: the folder, the offset, and what is wrong there.
    pub failures: Vec<String>,
    /// `partition-load-time`: how long coordinators took to load.
    pub partition_load_time: Latencies,
    /// How long journal rounds took until they were durable.
    pub round_time: Latencies,
    /// The requests of each API, in the order of their keys.
    pub requests: Vec<RequestCounts>,
    /// The open connections.
    pub connections: usize,
    /// What happened to logins.
    pub logins: LoginCounts,
    /// How many events are missing in the audit log.
    pub dropped_audit_events: u64,
    /// What happened in groups.
    pub group_counts: GroupCounts,
    /// What happened in transactions.
    pub transaction_counts: TransactionCounts,
    /// How many groups exist, by protocol and state, and how many committed offsets.
    pub census: GroupCensus,
    /// The memory of the stored state.
    pub stored: StoredState,
    /// The memory that is left for it.
    pub room: Room,
    /// The most memory that each part of the server takes.
    pub memory_limits: MemoryLimits,
    /// `None` without a cluster.
    pub cluster: Option<ClusterCounts>,
    /// The history of positions; `None` while another server owns the journal.
    pub history: Option<HistoryCounts>,
    /// The storage; `None` while another server owns the journal.
    pub storage: Option<StorageState>,
    /// The background work; `None` while another server owns the journal.
    pub background: Option<Background>,
}

/// The state of the storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageState {
    /// Whether the disk has room for writes.
    pub space: Space,
    /// The device with the data folder.
    pub device: Device,
}

impl Counters {
    /// Adds what the coordinators count. The time that this takes does not depend on the number of groups.
    pub(crate) fn with_shards(self, shards: &Shards) -> Self {
        let groups = shards.groups();
        let transactions = shards.transactions();
        let mut census = GroupCensus::default();
        for groups in groups.shards().filter_map(ShardRuntime::shard) {
            census.add(&groups.census());
        }
        Self {
            census,
            partitions: groups.partition_states(),
            transaction_partitions: transactions.map(Coordinators::partition_states).unwrap_or_default(),
            failures: groups.failures().map(|(_, failure)| failure.to_string()).collect(),
            partition_load_time: groups.load_time().clone(),
            group_counts: *groups.counts(),
            transaction_counts: transactions.map(|shards| *shards.counts()).unwrap_or_default(),
            ..self
        }
    }
}
