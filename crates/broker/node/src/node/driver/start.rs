//! Creates a node, and begins an ownership: the metadata, the topics' logs, the coordinators.

use std::cell::RefCell;
use std::sync::Arc;

use milepost_config::random::{self, Random};
use milepost_config::{BrokerSettings, PlantedBug, Source, broker_setting};
use milepost_log::LogSettings;
use milepost_metadata::{
    FORMAT_LEVEL_MAX, FirstRecords, MetadataImage, MetadataLog, MetadataRecord, ProposeError, Topic,
    new_offsets_topic,
};
use milepost_model::{Budget, KeyedHash, Now};

use super::ending::end_ownership;
use super::progress::{adjust_history, update_topic_logs};
use crate::access::Authorizer;
use crate::audit::writer::Audit;
use crate::cluster::membership::{Membership, level_after_takeover};
use crate::cluster::placement::Placement;
use crate::connections::table::Connections;
use crate::fetch_sessions::FetchSessions;
use crate::history::follower::History;
use crate::logins::{self, LoginCounts};
use crate::node::state::{Ownership, Stopping};
use crate::node::{Node, Phase};
use crate::owner::holding::HeldBytes;
use crate::owner::markers::MarkerWrites;
use crate::owner::memory::MemoryLog;
use crate::owner::opening::{LogOpener, OpenedLogs, StartError};
use crate::owner::partitions::LastKnown;
use crate::owner::producer_ids::ProducerIds;
use crate::owner::protection;
use crate::owner::round_times::RoundTimes;
use crate::owner::settings::LiveSettings;
use crate::owner::shards::Shards;
use crate::owner::tasks::TaskTable;
use crate::quotas::Quotas;
use crate::schedule::coordinators::CoordinatorWaits;
use crate::schedule::disk::DurableWaits;
use crate::schedule::fetches::FetchWaits;
use crate::schedule::parked::ParkedRequests;
use crate::schedule::queues::Jobs;
use crate::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

/// How often an owner checks whether the journal still belongs to it, in milliseconds. Otherwise an owner
/// that was replaced could keep the members of groups that never commit.
pub(super) const OWNERSHIP_CHECK_MS: u64 = 10_000;

/// For how long after a takeover in a cluster requests wait for their shards, in milliseconds.
const LOAD_WAIT_MS: u64 = 1_000;

pub(super) fn new_node(
    settings: BrokerSettings,
    log_settings: LogSettings,
    mut random: Box<dyn Random>,
) -> Node {
    let audit_key = settings.audit.as_ref().map(|_| random::hash_key(random.as_mut()));
    Node {
        placement: Placement::new(&settings),
        membership: Membership::default(),
        authorizer: Authorizer::new(&settings),
        // The first ownership brings a secret key.
        quotas: Quotas::new(KeyedHash::new(0), None),
        audit: Audit::new(&settings.listeners, audit_key),
        random,
        waker: None,
        connections: RefCell::new(Connections::new(settings.half_queued_max_bytes, settings.session_min_ms)),
        has_logins: settings.listeners.iter().any(|listener| listener.security.login.is_some()),
        login_counts: LoginCounts::default(),
        jobs: Jobs::default(),
        parked: ParkedRequests::new(settings.planted),
        disk_waits: DurableWaits::default(),
        fetch_waits: FetchWaits::default(),
        group_waits: CoordinatorWaits::default(),
        transaction_waits: CoordinatorWaits::default(),
        ownership: None,
        opening: None,
        last_known: LastKnown::default(),
        collecting: None,
        memory_log: MemoryLog::default(),
        phase: Phase::Running,
        stopping: Stopping::Draining,
        work_left_at: None,
        settings: LiveSettings::new(settings, log_settings),
    }
}

pub(super) fn log_opener(node: &mut Node) -> LogOpener {
    let hash_key = random::hash_key(node.random.as_mut());
    LogOpener::new(
        LogSettings { hash_key, ..node.settings.start_log_settings().clone() },
        node.settings.start_values().clone(),
    )
}

pub(super) fn acquire_logs(node: &mut Node, mut opened: OpenedLogs, now: Now) -> Result<(), StartError> {
    end_ownership(node, now);
    node.quotas = Quotas::new(KeyedHash::new(opened.hash_key()), node.settings().group_commits_per_second);
    if let Some(waker) = &node.waker {
        opened.logs_mut().set_waker(waker.clone());
    }
    node.opening = Some(opened);
    continue_opening(node, now, &mut Budget::default())
}

/// Leads the partitions when the metadata is complete and the logs have their settings.
pub(super) fn continue_opening(node: &mut Node, now: Now, budget: &mut Budget<'_>) -> Result<(), StartError> {
    let Some(mut opening) = node.opening.take() else { return Ok(()) };
    let result = match opening.prepare(node.settings.start_values(), budget) {
        Ok(true) => lead(node, opening, now),
        Ok(false) => {
            node.opening = Some(opening);
            Ok(())
        }
        Err(error) => Err(error.into()),
    };
    result.inspect_err(|error| node.membership.note_start_error(error))
}

/// Its time does not depend on the number of topics, because [`OpenedLogs::prepare`] has visited them.
fn lead(node: &mut Node, opened: OpenedLogs, now: Now) -> Result<(), StartError> {
    let hash_key = opened.hash_key();
    let Some((mut logs, mut metadata, cluster_topics, topic_logs)) = opened.into_parts() else {
        return Ok(());
    };
    check_cluster_id(node, metadata.image().cluster_id())?;
    check_format_level(node, metadata.image())?;
    protection::check(node.settings(), node.placement.me().is_some(), metadata.image())?;
    node.settings.follow(metadata.image());
    node.settings.log_stored(metadata.image());
    logs.update_settings(&node.settings.present_log_settings());
    metadata.store_time(&mut logs, now);
    let settings = node.settings.present();
    let offsets = offsets_topic(&metadata, settings, node.random.as_mut())?;
    let is_in_cluster = node.placement.me().is_some();
    let groups_key = random::hash_key(node.random.as_mut());
    let mut shards = Shards::new(&mut logs, &offsets, cluster_topics, settings, is_in_cluster, groups_key);
    // Once the shards are loaded, they remove offsets of deleted topics that a crash left behind.
    let deleted = metadata.take_deleted_before().into();
    shards.groups_mut().on_topics_deleted(&mut logs, now, &deleted, &mut Budget::default());
    let producer_ids = if settings.planted.is(PlantedBug::ProducerIdsRepeated) {
        ProducerIds::default()
    } else {
        ProducerIds::new(logs.leader_epoch(), hash_key)
    };
    let mut owned = Ownership {
        logs,
        held: HeldBytes::default(),
        round_times: RoundTimes::default(),
        metadata,
        history: History::new(shards.groups(), hash_key),
        shards,
        markers: MarkerWrites::default(),
        tasks: TaskTable::default(),
        fetch_sessions: FetchSessions::new(settings.fetch_sessions_max, settings.memory.fetch_sessions_bytes),
        producer_ids,
        topic_logs,
        awaits_users: false,
        has_unstored_settings: false,
        load_waits_until: None,
        next_poll: now.monotonic,
        next_check: now.monotonic.plus_ms(OWNERSHIP_CHECK_MS),
    };
    if let Some(topic) = owned.metadata.image().topic(TRANSACTIONS_TOPIC) {
        check_count("transaction.state.log.num.partitions", topic, settings)?;
        // This also opens the coordinators of transactions, so it comes first.
        owned.topic_logs.open_first(topic.id);
    }
    *node.jobs.inline_ns() = settings.turns.inline_batches_ns;
    let first = write_first_records(node, &mut owned, &offsets, now)?;
    if node.placement.me().is_some() {
        record_takeover(node, &mut owned, first, now)?;
    } else {
        owned.has_unstored_settings = true;
        store_settings(&node.settings, &mut owned, now);
    }
    node.quotas.set_limits(owned.metadata.image().client_quotas().cloned());
    node.ownership = Some(owned);
    update_topic_logs(node, now, &mut Budget::default());
    adjust_history(node, now);
    Ok(())
}

/// Refuses the data of another cluster. A server with a store has refused an empty one before it took the
/// journal over.
fn check_cluster_id(node: &Node, found: Option<&str>) -> Result<(), StartError> {
    let Some(expected) = node.settings().cluster_id.clone() else { return Ok(()) };
    match found {
        Some(found) if found != expected => {
            Err(StartError::OtherCluster { expected, found: found.to_owned() })
        }
        None if node.placement.me().is_none() => Err(StartError::NoCluster(expected)),
        _ => Ok(()),
    }
}

fn check_format_level(node: &Node, image: &MetadataImage) -> Result<(), StartError> {
    match node.placement.me().and_then(|me| me.format_level_max) {
        Some(max) if max < image.format_level() => {
            Err(StartError::FormatLevel { level: image.format_level(), max })
        }
        _ => Ok(()),
    }
}

/// Writes the cluster's id and the topic of committed offsets into a new folder, and what logins need.
fn write_first_records(
    node: &mut Node,
    owned: &mut Ownership,
    offsets: &Arc<Topic>,
    now: Now,
) -> Result<FirstRecords, ProposeError> {
    let Ownership { logs, metadata, topic_logs, awaits_users, .. } = owned;
    let known_id = node.settings().cluster_id.clone();
    let new_id = || known_id.unwrap_or_else(|| node.new_uuid().to_string());
    let first = metadata.propose_first_records(logs, offsets, new_id, now)?;
    if first == FirstRecords::Proposed {
        topic_logs.open_logs(logs, offsets, 0, &node.settings().values, &mut Budget::new(usize::MAX));
    }
    let users = node.settings.take_first_users();
    let records = logins::first_records(users, node.settings.present(), metadata, node.random.as_mut());
    if !records.is_empty() {
        metadata.propose(logs, records, now)?;
        *awaits_users = true;
    }
    Ok(first)
}

/// Raises the data of a single server to the newest format level, and stores its settings of retention. A
/// server must also start on a full disk, so after a failure a later step calls this again.
pub(super) fn store_settings(settings: &LiveSettings, owned: &mut Ownership, now: Now) {
    let image = owned.metadata.image();
    let mut records = Vec::new();
    if image.format_level() < FORMAT_LEVEL_MAX {
        records.push(MetadataRecord::FormatLevel(FORMAT_LEVEL_MAX));
    }
    records.extend(settings.shared_record(image, FORMAT_LEVEL_MAX));

    if !records.is_empty()
        && let Err(error) = owned.metadata.propose(&mut owned.logs, records, now)
    {
        return tracing::debug!("cannot store the settings of retention yet: {error}");
    }
    owned.has_unstored_settings = false;
}

/// Records the beginning of an ownership in a cluster, and the shared settings that it brings.
fn record_takeover(
    node: &mut Node,
    owned: &mut Ownership,
    first: FirstRecords,
    now: Now,
) -> Result<(), ProposeError> {
    let Some(me) = node.placement.me() else { return Ok(()) };
    let image = owned.metadata.image();
    let level = level_after_takeover(&node.placement, image, first);
    let mut records = Vec::from_iter(node.settings.shared_record(image, level));
    records.extend(node.membership.takeover_records(
        &node.placement,
        image,
        level,
        (owned.logs.leader_epoch(), now.wall),
    ));
    owned.metadata.propose(&mut owned.logs, records, now)?;
    node.audit.set_now(now);
    node.membership.note_takeover(me, &node.audit, now.monotonic);
    owned.load_waits_until = Some(now.monotonic.plus_ms(LOAD_WAIT_MS));
    owned.logs.hurry(now.monotonic);
    Ok(())
}

/// The topic of committed offsets, which may not exist yet.
fn offsets_topic(
    metadata: &MetadataLog,
    settings: &BrokerSettings,
    random: &mut dyn Random,
) -> Result<Arc<Topic>, StartError> {
    if let Some(present) = metadata.image().topic(OFFSETS_TOPIC) {
        check_count("offsets.topic.num.partitions", present, settings)?;
        return Ok(present.clone());
    }
    let asked = settings.offsets_partitions;
    let segment_bytes = settings.values.get(broker_setting("offsets.topic.segment.bytes")).0;
    Ok(Arc::new(new_offsets_topic(random::uuid(random), asked, segment_bytes)))
}

/// Checks that the topic has the number of partitions that is set, if one is set.
fn check_count(setting: &'static str, topic: &Topic, settings: &BrokerSettings) -> Result<(), StartError> {
    let (asked, source) = settings.values.get(broker_setting(setting));
    let asked = asked.trim().parse().expect("the value was checked against its kind");
    let present = topic.partition_count;
    if source == Source::Default || asked == present {
        return Ok(());
    }
    Err(StartError::Partitions { setting, asked, present })
}
