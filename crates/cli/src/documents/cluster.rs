//! The output of `milepost cluster`.

use milepost_client::servers::Status;
use milepost_client::tasks;
use milepost_data_folder::import::Salvaged;
use milepost_engine_shared::Remains;
use serde::Serialize;

use super::VERSION;

/// The state of a milepost cluster, as its owner reports it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterStatus {
    /// Version of the document.
    version: u32,
    /// Id of the cluster.
    cluster_id: String,
    /// Name of the server that owns the journal.
    owner: String,
    /// Leader epoch, which rises with each takeover.
    epoch: i32,
    /// Format level of the data.
    format_level: i16,
    /// Whether the store answers the owner, and takes its writes.
    store_reachable: bool,
    /// Last error of the store; null while it is reachable, or if the owner knows none.
    store_error: Option<String>,
    /// Whether commits of the database wait for a standby; null for object storage, or if the owner is too
    /// old to tell.
    store_synchronous_standby: Option<bool>,
    /// The owner, the other servers in the order in which they take over, and the absent ones.
    pub(crate) servers: Vec<Server>,
    /// The last ten takeovers, oldest first.
    pub(crate) takeovers: Vec<Takeover>,
    /// The background work of the owner; null if it is too old to tell.
    background: Option<Background>,
}

/// The background work of a server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Background {
    /// Size of the journal that no checkpoint covers.
    journal_bytes: i64,
    /// Size of the journal above which producers slow down.
    journal_limit_bytes: i64,
    /// Whether the server refuses records because its checkpoints are behind.
    journal_full: bool,
    /// Size of the last manifest.
    checkpoint_bytes: i64,
    /// Size of the segment files in the store; null if it is not known.
    live_bytes: Option<i64>,
    /// Size of the objects that hold them, with their garbage; null if it is not known.
    stored_bytes: Option<i64>,
    /// The background tasks.
    tasks: Vec<Task>,
}

/// A background task.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Task {
    /// Name of the task.
    name: String,
    /// Work that waits, in the unit of the task.
    backlog: i64,
    /// How long that work has waited without progress.
    waiting_ms: i64,
    /// Whether it has waited so long that somebody must look.
    stalled: bool,
    /// Time since the last progress; null without any.
    success_age_ms: Option<i64>,
    /// Reason of the last failure; null without one.
    last_error: Option<String>,
    /// Time since the last failure; null without one.
    error_age_ms: Option<i64>,
}

impl From<tasks::Background> for Background {
    fn from(background: tasks::Background) -> Self {
        let tasks = background.tasks.into_iter().map(|task| Task {
            name: task.name,
            backlog: task.backlog,
            waiting_ms: task.waiting_ms,
            stalled: task.is_stalled,
            success_age_ms: task.success_age_ms,
            last_error: task.last_error,
            error_age_ms: task.error_age_ms,
        });
        Self {
            journal_bytes: background.journal_bytes,
            journal_limit_bytes: background.journal_max_bytes,
            journal_full: background.refuses_producers,
            checkpoint_bytes: background.checkpoint_bytes,
            live_bytes: background.live_bytes,
            stored_bytes: background.stored_bytes,
            tasks: tasks.collect(),
        }
    }
}

/// A server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Server {
    /// Name, from `--node`.
    pub(crate) name: String,
    /// Id as a broker.
    pub(crate) id: i32,
    /// `owner`, `warm`, `cold` or `absent`.
    pub(crate) state: String,
    /// Address for the listener in use; null if it is not known.
    pub(crate) address: Option<String>,
    /// Rack or zone; null if it has none or is absent.
    pub(crate) rack: Option<String>,
    /// Version of its program; null if it is absent.
    pub(crate) program_version: Option<String>,
    /// Newest format level that it understands; null if it is absent.
    pub(crate) max_format_level: Option<i16>,
}

/// The beginning of an ownership.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Takeover {
    /// Leader epoch of the ownership.
    pub(crate) epoch: i32,
    /// Name of the new owner.
    pub(crate) server: String,
    /// Time in milliseconds since 1970.
    pub(crate) timestamp: i64,
    /// `start`, `hand-over` or `failure`.
    pub(crate) cause: String,
}

impl ClusterStatus {
    pub(crate) fn new(status: Status, background: Option<tasks::Background>) -> Self {
        let servers = status.servers.into_iter().map(|server| Server {
            name: server.name,
            id: server.id,
            state: server.state,
            address: server.address.map(|address| address.to_string()),
            rack: server.rack,
            program_version: server.version,
            max_format_level: server.format_level_max,
        });
        let takeovers = status.takeovers.into_iter().map(|takeover| Takeover {
            epoch: takeover.epoch,
            server: takeover.server,
            timestamp: takeover.time.0,
            cause: takeover.cause,
        });
        Self {
            version: VERSION,
            cluster_id: status.cluster_id,
            owner: status.owner,
            epoch: status.epoch,
            format_level: status.format_level,
            store_reachable: status.is_store_reachable,
            store_error: status.store_error,
            store_synchronous_standby: status.store_has_standby,
            servers: servers.collect(),
            takeovers: takeovers.collect(),
            background: background.map(Background::from),
        }
    }
}

/// What the store of a cluster has lost.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterAcceptLoss {
    /// Version of the document.
    pub(crate) version: u32,
    /// Whether the command only reported the loss.
    pub(crate) dry_run: bool,
    /// The first object that is missing or damaged; null if the store is sound.
    pub(crate) missing: Option<String>,
    /// Rounds of the journal that are gone.
    pub(crate) lost_rounds: Vec<LostRounds>,
    /// Keys of the objects with parts of segment files that are gone.
    pub(crate) lost_segment_objects: Vec<String>,
    /// Segment files of which some or all bytes cannot be found, because a manifest is gone.
    pub(crate) hidden_files: Vec<String>,
    /// Gaps in the logs, those of internal topics included. What a log has lost at its end leaves a gap only
    /// as far as a group has committed.
    pub(crate) lost_offsets: Vec<LostOffsets>,
    /// Topics whose settings are gone, but not their records.
    pub(crate) recreated_topics: Vec<String>,
    /// Topics that were deleted again, because other records prove their lost deletion. A later topic of the
    /// same name stays.
    pub(crate) deleted_topics: Vec<String>,
    /// Transactions that were aborted because no log knows their outcome, one entry for each partition.
    pub(crate) aborted_transactions: Vec<AbortedTransaction>,
}

/// The part of a transaction in one partition.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct AbortedTransaction {
    /// Its transactional id; null if that is lost too.
    pub(crate) transactional_id: Option<String>,
    /// Id of its producer.
    pub(crate) producer_id: i64,
    /// Name of the topic.
    pub(crate) topic: String,
    /// Number of the partition.
    pub(crate) partition: i32,
    /// Offset of its first record.
    pub(crate) first: i64,
    /// Offset of its last record. Records of other producers may lie between them.
    pub(crate) last: i64,
}

/// Rounds that follow each other.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LostRounds {
    /// Number of the first one.
    pub(crate) first: u64,
    /// Number of the last one.
    pub(crate) last: u64,
}

/// A gap in a log.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct LostOffsets {
    /// Name of the topic.
    pub(crate) topic: String,
    /// Number of the partition.
    pub(crate) partition: i32,
    /// First offset of the gap.
    pub(crate) first: i64,
    /// Its last offset.
    pub(crate) last: i64,
}

impl ClusterAcceptLoss {
    pub(crate) fn without_loss(dry_run: bool) -> Self {
        Self { version: VERSION, dry_run, ..Self::default() }
    }

    pub(crate) fn new(dry_run: bool, missing: &str, remains: &Remains, salvaged: Salvaged) -> Self {
        let rounds =
            remains.lost_rounds.iter().map(|lost| LostRounds { first: *lost.start(), last: *lost.end() });
        let offsets = salvaged.lost.into_iter().map(|lost| LostOffsets {
            topic: lost.topic,
            partition: lost.partition,
            first: lost.offsets.start.0,
            last: lost.offsets.end.0 - 1,
        });
        let aborted = salvaged.aborted.into_iter().map(|aborted| AbortedTransaction {
            transactional_id: aborted.transactional_id,
            producer_id: aborted.producer_id.0,
            topic: aborted.topic,
            partition: aborted.partition,
            first: aborted.offsets.start.0,
            last: aborted.offsets.end.0 - 1,
        });
        Self {
            missing: Some(missing.to_owned()),
            lost_rounds: rounds.collect(),
            lost_segment_objects: remains.lost_parts.clone(),
            hidden_files: remains.hidden_files.keys().map(ToString::to_string).collect(),
            lost_offsets: offsets.collect(),
            recreated_topics: salvaged.recreated,
            deleted_topics: salvaged.deleted,
            aborted_transactions: aborted.collect(),
            ..Self::without_loss(dry_run)
        }
    }
}

/// The result of a planned failover to another server.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterHandOver {
    /// Version of the document.
    pub(crate) version: u32,
    /// Name of the server that owned the journal.
    pub(crate) old_owner: String,
    /// Name of the server that owns it now.
    pub(crate) new_owner: String,
    /// Leader epoch of the new owner.
    pub(crate) epoch: i32,
}

/// An upgrade of the cluster's storage format version (its format level).
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterUpgrade {
    /// Version of the document.
    pub(crate) version: u32,
    /// Level before the command.
    pub(crate) old_format_level: i16,
    /// Level after the command, unless this was a dry run.
    pub(crate) new_format_level: i16,
    /// Whether the command only checked the raise.
    pub(crate) dry_run: bool,
}

/// A server that the cluster has forgotten.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ClusterForget {
    /// Version of the document.
    pub(crate) version: u32,
    /// Name of the server.
    pub(crate) server: String,
}
