//! The page of metrics: what the node has collected, under the names that monitoring systems see.
//!
//! Where dashboards for Kafka brokers expect a name, it is used: that of Kafka's JMX metric after the usual
//! conversion. The others begin with `milepost_`.

mod background;
pub(crate) mod collecting;
pub(crate) mod counters;

use std::fmt;
use std::time::{Duration, SystemTime};

use milepost_coordinator::PartitionStates;
use milepost_engine::Space;
use milepost_groups::{GroupState, GroupType};
use milepost_metrics::{
    KAFKA_METRICS, Label, Metric, PROCESS_METRICS, Page, Value, write_kafka, write_process,
};
use milepost_model::Room;
use milepost_wire::ApiKey;

use crate::cluster::membership::TakeoverCause;
use crate::cluster::placement::ServerState;
use crate::cluster::view::ClusterCounts;
use crate::history::counts::HistoryCounts;
use crate::metrics::collecting::{Metrics, type_name};
use crate::metrics::counters::Counters;

const BUILD: Metric = Metric::gauge("milepost_build_info", &["version"], "1 for the version of the server.");
const READY: Metric = Metric::gauge("milepost_ready", &[], "1 if clients can connect, as /readyz says.");
const CONNECTIONS: Metric = Metric::gauge("milepost_connections", &[], "Open connections of clients.");
const REQUESTS: Metric = Metric::histogram(
    "milepost_request_duration_seconds",
    &["api"],
    "Time from the arrival of a request until its answer was sent. OffsetCommit is the commit latency.",
);
const ERRORS: Metric =
    Metric::counter("milepost_request_errors_total", &["api", "error"], "Error codes in answers.");
const LOGINS: Metric = Metric::counter(
    "milepost_logins_total",
    &["result"],
    "Authentications: successful, renewed (re-authentication) or failed.",
);
const CERTIFICATE_REMAINING: Metric = Metric::gauge(
    "milepost_certificate_remaining_seconds",
    &["listener"],
    "Time until the certificate of a listener expires. It is negative afterwards.",
);
const THREAD_TIME: Metric = Metric::counter(
    "milepost_thread_cpu_seconds_total",
    &["thread"],
    "Processor time of the thread that handles all requests (node), and of each network thread.",
);
const AUDIT_DROPPED: Metric = Metric::counter(
    "milepost_audit_dropped_events_total",
    &[],
    "Events that are missing in the audit log, because there were more than could be written.",
);
const THROTTLE_TIME: Metric = Metric::histogram(
    "milepost_throttle_duration_seconds",
    &["api"],
    "How long answers told clients to wait because of a limit.",
);
const COORDINATORS: Metric = Metric::gauge(
    "milepost_coordinators",
    &["of", "state"],
    "Coordinators of groups and transactions: loading, active or failed.",
);
const LOADS: Metric = Metric::histogram(
    "milepost_coordinator_load_duration_seconds",
    &[],
    "Time to load a coordinator of groups.",
);
const ROUNDS: Metric = Metric::histogram(
    "milepost_journal_write_duration_seconds",
    &[],
    "Time until a write to the journal was durable. Each commit waits for one.",
);
const DISK_FULL: Metric =
    Metric::gauge("milepost_disk_full", &[], "1 while the server refuses writes because the disk is full.");
const DISK_SIZE: Metric =
    Metric::gauge("milepost_disk_size_bytes", &[], "Size of the disk with the data folder.");
const DISK_FREE: Metric =
    Metric::gauge("milepost_disk_free_bytes", &[], "Free space on the disk with the data folder.");
const MEMORY_LIMIT: Metric = Metric::gauge(
    "milepost_memory_limit_bytes",
    &["part"],
    "The most memory that each part of the server takes. The part \"state\" is what clients store.",
);
const MEMORY_STATE: Metric = Metric::gauge(
    "milepost_memory_state_bytes",
    &["of"],
    "Estimated memory of what clients store: groups, transactions, topics, producers, settings or segments.",
);
const MEMORY_FULL: Metric = Metric::gauge(
    "milepost_memory_full",
    &[],
    "1 while the server refuses new groups, offsets, topics and producers because its memory is full.",
);
const COMMITS: Metric =
    Metric::counter("milepost_offset_commits_total", &[], "Offsets that groups committed.");
const FENCED: Metric = Metric::counter(
    "milepost_fenced_commits_total",
    &[],
    "Commits that were refused because the consumer had lost its place in the group.",
);
const FOREIGN: Metric = Metric::counter(
    "milepost_foreign_commits_total",
    &["outcome"],
    "Offsets that a member committed for a partition that another member owned: stored, or refused by the commit guard.",
);
const REWINDS: Metric = Metric::counter(
    "milepost_member_rewinds_total",
    &[],
    "Offsets with which a member moved its own partition back.",
);
const EXPIRED: Metric =
    Metric::counter("milepost_expired_offsets_total", &[], "Committed offsets that have expired.");
const DELETED: Metric =
    Metric::counter("milepost_deleted_offsets_total", &[], "Committed offsets that somebody deleted.");
const SKIPPED: Metric = Metric::counter(
    "milepost_skipped_expiry_checks_total",
    &["of"],
    "Checks for expired offsets or transactions that were skipped because the clock had jumped.",
);
const REBALANCES: Metric =
    Metric::counter("milepost_rebalances_total", &["protocol"], "Rebalances of groups.");
const GROUPS: Metric =
    Metric::gauge("milepost_groups", &["protocol", "state"], "Groups by protocol and state.");
const TRANSACTIONS: Metric = Metric::counter(
    "milepost_transactions_total",
    &["event"],
    "Transactions that began, were committed or aborted. Those that timed out are also counted as aborted.",
);
const EXPIRED_IDS: Metric = Metric::counter(
    "milepost_expired_transactional_ids_total",
    &[],
    "Transactional ids that were removed after transactional.id.expiration.ms.",
);
const HISTORY_STATE: Metric = Metric::gauge(
    "milepost_history_state",
    &["state"],
    "1 for the state of the history of positions: recording, off or damaged.",
);
const HISTORY_EVENTS: Metric = Metric::counter(
    "milepost_history_events_total",
    &["kind"],
    "Events that the history has recorded, such as reset, deletion or expiry.",
);
const HISTORY_GAPS: Metric =
    Metric::counter("milepost_history_gaps_total", &[], "Times in which the history may lack events.");
const HISTORY_SIZE: Metric =
    Metric::gauge("milepost_history_size_bytes", &["tier"], "Size of the history: events, coarse or fine.");
const HISTORY_MEMORY: Metric =
    Metric::gauge("milepost_history_memory_bytes", &[], "Estimated memory of the history.");
const HISTORY_BEHIND: Metric =
    Metric::gauge("milepost_history_behind_seconds", &[], "How far the history is behind the commits.");
const NODE: Metric =
    Metric::gauge("milepost_cluster_server_info", &["name"], "1 for the name of this server in its cluster.");
const SERVERS: Metric = Metric::gauge(
    "milepost_cluster_servers",
    &["state"],
    "Servers as the owner sees them: owner, warm, cold or absent.",
);
const TAKEOVERS: Metric = Metric::counter(
    "milepost_cluster_takeovers_total",
    &["cause"],
    "Takeovers by this server: after its start, a hand-over or a failure.",
);
const FORWARDED: Metric = Metric::gauge(
    "milepost_cluster_forwarded_connections",
    &[],
    "Connections of clients that this server forwards to the owner.",
);
const FORMAT_LEVEL: Metric =
    Metric::gauge("milepost_cluster_format_level", &[], "Format level of the cluster, on the owner.");
const STORE_REQUESTS: Metric = Metric::counter(
    "milepost_store_requests_total",
    &["request"],
    "Requests of this server to the store: create, get, list or delete.",
);
const STORE: Metric =
    Metric::gauge("milepost_cluster_store_reachable", &[], "1 while the store answers the owner.");

const GROUPS_ALL: Metric =
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numgroups", &[], "Groups.");
const GROUPS_STABLE: Metric = Metric::gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupsstable",
    &[],
    "Groups in the state Stable.",
);
const GROUPS_EMPTY: Metric = Metric::gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupsempty",
    &[],
    "Groups without members.",
);
const GROUPS_PREPARING: Metric = Metric::gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
    &[],
    "Groups in the state PreparingRebalance.",
);
const GROUPS_COMPLETING: Metric = Metric::gauge(
    "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
    &[],
    "Groups in the state CompletingRebalance.",
);
const OFFSETS: Metric =
    Metric::gauge("kafka_coordinator_group_groupmetadatamanager_numoffsets", &[], "Committed offsets.");
const CONTROLLERS: Metric = Metric::gauge(
    "kafka_controller_kafkacontroller_activecontrollercount",
    &[],
    "1 if this server owns the journal.",
);
const OFFLINE: Metric = Metric::gauge(
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    &[],
    "Partitions that nobody can read or write.",
);
const PARTITIONS: Metric =
    Metric::gauge("kafka_server_replicamanager_partitioncount", &[], "Partitions on this server.");
const LEADERS: Metric =
    Metric::gauge("kafka_server_replicamanager_leadercount", &[], "Partitions that this server leads.");
const UNDER_REPLICATED: Metric = Metric::gauge(
    "kafka_server_replicamanager_underreplicatedpartitions",
    &[],
    "Partitions with a replica that is not in sync.",
);

/// The metrics that only a server has.
const SERVER_METRICS: &[Metric] = &[
    BUILD,
    READY,
    CONNECTIONS,
    REQUESTS,
    ERRORS,
    LOGINS,
    CERTIFICATE_REMAINING,
    THREAD_TIME,
    AUDIT_DROPPED,
    THROTTLE_TIME,
    COORDINATORS,
    LOADS,
    ROUNDS,
    DISK_FULL,
    DISK_SIZE,
    DISK_FREE,
    MEMORY_LIMIT,
    MEMORY_STATE,
    MEMORY_FULL,
    COMMITS,
    FENCED,
    FOREIGN,
    REWINDS,
    EXPIRED,
    DELETED,
    SKIPPED,
    REBALANCES,
    GROUPS,
    TRANSACTIONS,
    EXPIRED_IDS,
    HISTORY_STATE,
    HISTORY_EVENTS,
    HISTORY_GAPS,
    HISTORY_SIZE,
    HISTORY_MEMORY,
    HISTORY_BEHIND,
    NODE,
    SERVERS,
    TAKEOVERS,
    FORWARDED,
    FORMAT_LEVEL,
    STORE,
    STORE_REQUESTS,
    GROUPS_ALL,
    GROUPS_STABLE,
    GROUPS_EMPTY,
    GROUPS_PREPARING,
    GROUPS_COMPLETING,
    OFFSETS,
    CONTROLLERS,
    OFFLINE,
    PARTITIONS,
    LEADERS,
    UNDER_REPLICATED,
];

/// Every metric of the server.
pub fn all_metrics() -> impl Iterator<Item = &'static Metric> {
    KAFKA_METRICS.iter().chain(SERVER_METRICS).chain(background::METRICS).chain(PROCESS_METRICS)
}

/// Writes the page. `metrics` is `None` while the server recovers its data.
///
/// # Errors
/// As [`Page::write`].
pub fn write(page: &mut Page<'_>, metrics: Option<&Metrics>, started: SystemTime) -> fmt::Result {
    page.write(&BUILD, [([env!("CARGO_PKG_VERSION").into()], Value::Whole(1))])?;
    page.write_one(&READY, metrics.is_some_and(|metrics| metrics.is_ready))?;
    write_process(page, started)?;
    let Some(metrics) = metrics else { return Ok(()) };
    write_requests(page, &metrics.counters)?;
    write_storage(page, &metrics.counters)?;
    background::write(page, metrics.counters.background.as_ref())?;
    write_memory(page, &metrics.counters)?;
    write_groups(page, &metrics.counters)?;
    write_transactions(page, &metrics.counters)?;
    write_history(page, metrics.counters.history.as_ref())?;
    write_cluster(page, metrics.counters.cluster.as_ref())?;
    let partitions = metrics.collected.partition_totals();
    page.write_one(&OFFLINE, partitions.offline)?;
    page.write_one(&PARTITIONS, partitions.all)?;
    page.write_one(&LEADERS, partitions.all - partitions.offline)?;
    page.write_one(&UNDER_REPLICATED, partitions.under_replicated)?;
    write_kafka(page, &metrics.collected)
}

/// Writes the seconds that the certificate of each listener has left.
///
/// # Errors
/// As [`Page::write`].
pub fn write_certificates(page: &mut Page<'_>, listeners: &[(String, i64)]) -> fmt::Result {
    let series = listeners.iter().map(|(name, seconds)| ([name.as_str().into()], Value::Whole(*seconds)));
    page.write(&CERTIFICATE_REMAINING, series)
}

/// Writes the processor time of each thread that serves requests.
///
/// # Errors
/// As [`Page::write`].
pub fn write_threads(page: &mut Page<'_>, threads: &[(String, Duration)]) -> fmt::Result {
    page.write(
        &THREAD_TIME,
        threads.iter().map(|(name, time)| ([name.as_str().into()], time.as_secs_f64().into())),
    )
}

/// Series with one label, whose values are known.
fn write_each<const COUNT: usize>(
    page: &mut Page<'_>,
    metric: &Metric,
    series: [(&'static str, u64); COUNT],
) -> fmt::Result {
    page.write(metric, series.map(|(label, count)| ([label.into()], count.into())))
}

fn write_requests(page: &mut Page<'_>, counters: &Counters) -> fmt::Result {
    page.write_one(&CONNECTIONS, counters.connections)?;
    let names: Vec<String> = counters.requests.iter().map(|requests| requests.api.to_string()).collect();
    let requests = || names.iter().map(String::as_str).zip(&counters.requests);
    // An alert needs the commits from the start. The other APIs appear with their first request.
    let is_shown = |api: ApiKey, count: u64| count > 0 || api == ApiKey::OffsetCommit;
    page.write_latencies(
        &REQUESTS,
        requests()
            .filter(|(_, requests)| is_shown(requests.api, requests.latency.count()))
            .map(|(name, requests)| ([name.into()], &requests.latency)),
    )?;
    let errors = requests().flat_map(|(name, requests)| requests.errors().map(move |error| (name, error)));
    page.write(
        &ERRORS,
        errors.map(|(name, (code, count))| ([name.into(), code.name().into()], count.into())),
    )?;
    let logins = counters.logins;
    let logins = [("successful", logins.successful), ("renewed", logins.renewed), ("failed", logins.failed)];
    write_each(page, &LOGINS, logins)?;
    page.write_one(&AUDIT_DROPPED, counters.dropped_audit_events)?;
    page.write_latencies(
        &THROTTLE_TIME,
        requests()
            .filter(|(_, requests)| is_shown(requests.api, requests.throttle_time.count()))
            .map(|(name, requests)| ([name.into()], &requests.throttle_time)),
    )
}

fn write_storage(page: &mut Page<'_>, counters: &Counters) -> fmt::Result {
    page.write_latencies(&ROUNDS, [([], &counters.round_time)])?;
    let storage = counters.storage.as_ref();
    page.write_one(&CONTROLLERS, storage.is_some())?;
    page.write_one(&DISK_FULL, storage.is_some_and(|storage| storage.space == Space::Full))?;
    let device = storage.map(|storage| &storage.device);
    let total_bytes = device.and_then(|device| device.total_bytes);
    let usable_bytes = device.and_then(|device| device.usable_bytes);
    page.write(&DISK_SIZE, total_bytes.map(|bytes| ([], bytes.into())))?;
    page.write(&DISK_FREE, usable_bytes.map(|bytes| ([], bytes.into())))
}

fn write_memory(page: &mut Page<'_>, counters: &Counters) -> fmt::Result {
    let limits = &counters.memory_limits;
    let stored = &counters.stored;
    let parts = limits.buffer_limits().into_iter().chain(limits.state_bytes.map(|bytes| ("state", bytes)));
    let cluster_parts = [
        ("store_objects", limits.store_objects_bytes),
        ("store_connections", limits.store_connections_bytes),
    ];
    let cluster_parts = cluster_parts.into_iter().filter(|(_, bytes)| *bytes > 0);
    let parts = parts.chain([("history", limits.history_bytes)]).chain(cluster_parts);
    page.write(&MEMORY_LIMIT, parts.map(|(part, bytes)| ([part.into()], bytes.into())))?;
    let state = [
        ("groups", stored.groups_bytes),
        ("transactions", stored.transactions_bytes),
        ("topics", stored.topics_bytes),
        ("producers", stored.producers_bytes),
        ("settings", stored.settings_bytes),
        ("segments", stored.segments_bytes),
    ];
    write_each(page, &MEMORY_STATE, state.map(|(part, bytes)| (part, bytes as u64)))?;
    page.write_one(&MEMORY_FULL, counters.room != Room::Plenty)
}

fn write_history(page: &mut Page<'_>, history: Option<&HistoryCounts>) -> fmt::Result {
    let labelled = |(label, number): (&'static str, u64)| ([Label::from(label)], Value::from(number));
    let states = history.into_iter().flat_map(|HistoryCounts { is_recording, is_damaged, .. }| {
        [("recording", *is_recording), ("off", !is_recording && !is_damaged), ("damaged", *is_damaged)]
    });
    page.write(&HISTORY_STATE, states.map(|(state, holds)| labelled((state, holds.into()))))?;
    page.write(&HISTORY_EVENTS, history.into_iter().flat_map(|history| history.events).map(labelled))?;
    page.write(&HISTORY_GAPS, history.map(|history| ([], history.gaps.into())))?;
    page.write(&HISTORY_SIZE, history.into_iter().flat_map(|history| history.sizes_bytes).map(labelled))?;
    page.write(&HISTORY_MEMORY, history.map(|history| ([], history.memory_bytes.into())))?;
    let behind = history.map(|history| Duration::from_millis(history.behind_ms));
    page.write(&HISTORY_BEHIND, behind.map(|behind| ([], behind.as_secs_f64().into())))
}

fn write_cluster(page: &mut Page<'_>, cluster: Option<&ClusterCounts>) -> fmt::Result {
    page.write(&NODE, cluster.map(|cluster| ([cluster.name.as_str().into()], Value::Whole(1))))?;
    page.write(&FORWARDED, cluster.map(|cluster| ([], cluster.forwarded.into())))?;
    let takeovers =
        cluster.into_iter().flat_map(|cluster| TakeoverCause::ALL.into_iter().zip(cluster.takeovers));
    page.write(&TAKEOVERS, takeovers.map(|(cause, count)| ([cause.name().into()], count.into())))?;
    let requests = cluster.into_iter().flat_map(|cluster| cluster.store_requests);
    page.write(&STORE_REQUESTS, requests.map(|(kind, count)| ([kind.into()], count.into())))?;
    let owned = cluster.and_then(|cluster| cluster.owned.as_ref());
    let servers = owned.into_iter().flat_map(|owned| {
        ServerState::ALL
            .map(|state| (state, owned.servers.iter().filter(|server_state| **server_state == state).count()))
    });
    page.write(&SERVERS, servers.map(|(state, count)| ([state.name().into()], count.into())))?;
    page.write(&FORMAT_LEVEL, owned.map(|owned| ([], Value::Whole(owned.format_level.into()))))?;
    page.write(&STORE, owned.map(|owned| ([], owned.is_store_reachable.into())))
}

fn write_groups(page: &mut Page<'_>, counters: &Counters) -> fmt::Result {
    let states = |coordinator: &'static str, states: PartitionStates| {
        [("loading", states.loading), ("active", states.active), ("failed", states.failed)]
            .map(|(state, count)| ([coordinator.into(), state.into()], count.into()))
    };
    let group_series = states("groups", counters.partitions);
    let transaction_series = states("transactions", counters.transaction_partitions);
    page.write(&COORDINATORS, group_series.into_iter().chain(transaction_series))?;
    page.write_latencies(&LOADS, [([], &counters.partition_load_time)])?;
    let counts = &counters.group_counts;
    page.write_one(&COMMITS, counts.offset_commits)?;
    page.write_one(&FENCED, counts.fenced_commits)?;
    let foreign = [("stored", counts.foreign_commits_stored), ("refused", counts.foreign_commits_refused)];
    write_each(page, &FOREIGN, foreign)?;
    page.write_one(&REWINDS, counts.member_rewinds)?;
    page.write_one(&EXPIRED, counts.offset_expirations)?;
    page.write_one(&DELETED, counts.offset_deletions)?;
    let rebalances = [
        (type_name(GroupType::Classic), counts.group_completed_rebalances),
        (type_name(GroupType::Consumer), counts.consumer_group_rebalances),
    ];
    write_each(page, &REBALANCES, rebalances)?;
    let census = &counters.census;
    let groups = census.groups.iter().map(|((kind, state), count)| {
        ([Label::from(type_name(*kind)), state.name().into()], Value::from(*count))
    });
    page.write(&GROUPS, groups)?;
    let in_state = |wanted: GroupState| -> u64 {
        census.groups.iter().filter(|((_, state), _)| *state == wanted).map(|(_, count)| count).sum()
    };
    page.write_one(&GROUPS_ALL, census.groups.values().sum::<u64>())?;
    page.write_one(&GROUPS_STABLE, in_state(GroupState::Stable))?;
    page.write_one(&GROUPS_EMPTY, in_state(GroupState::Empty))?;
    page.write_one(&GROUPS_PREPARING, in_state(GroupState::PreparingRebalance))?;
    page.write_one(&GROUPS_COMPLETING, in_state(GroupState::CompletingRebalance))?;
    page.write_one(&OFFSETS, census.offsets)
}

fn write_transactions(page: &mut Page<'_>, counters: &Counters) -> fmt::Result {
    let counts = &counters.transaction_counts;
    let events = [
        ("begun", counts.begun),
        ("committed", counts.committed),
        ("aborted", counts.aborted),
        ("timed_out", counts.timed_out),
    ];
    write_each(page, &TRANSACTIONS, events)?;
    page.write_one(&EXPIRED_IDS, counts.expired_ids)?;
    let skipped =
        [("offsets", counters.group_counts.skipped_sweeps), ("transactions", counts.skipped_sweeps)];
    write_each(page, &SKIPPED, skipped)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use milepost_metrics::{Collected, render};

    use super::*;

    #[test]
    fn every_metric_is_written_once_and_is_in_the_list() {
        let metrics = Metrics { counters: Counters::default(), collected: Collected::new(0), is_ready: true };
        let page = render(move |page| {
            write(page, Some(&metrics), SystemTime::now())
                .and(write_certificates(page, &[]))
                .and(write_threads(page, &[]))
        });
        let typed = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        let written: Vec<&str> = typed.map(|(name, _)| name).collect();
        let listed: BTreeSet<&str> = all_metrics().map(|metric| metric.name).collect();
        assert_eq!((written.len(), all_metrics().count()), (listed.len(), listed.len()));
        assert_eq!(written.into_iter().collect::<BTreeSet<_>>(), listed);
    }

    #[test]
    fn a_server_that_recovers_its_data_has_a_page() {
        let page = render(|page| write(page, None, SystemTime::now()));
        assert!(page.contains("\nmilepost_ready 0\n"), "{page}");
    }
}
