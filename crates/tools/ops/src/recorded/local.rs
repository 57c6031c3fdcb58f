//! What this machine adds to a history: its memory of the cluster, and its operations.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use milepost_client::groups::{self, Pending};
use milepost_client::{ClientError, Cluster};
use milepost_history::{CONFIRMED_WITHIN_MS, Event, Evidence, Memory, OwnChange, Query, Tier, Topics};
use milepost_kafka_admin::history::offsets_log::is_forbidden;
use milepost_kafka_admin::log_reader::LedgerRead;
use milepost_model::Timestamp;

use super::Found;
use crate::cluster_folder::{ClusterFolder, MemoryFile};
use crate::log::Log;
use crate::log::recorded::own_changes;
use crate::{Session, ledger};

/// Returns the memory of these groups, or of all. A file that cannot be read gives a note.
pub(crate) fn recall(
    session: &Session,
    cluster: &mut Cluster,
    groups: Option<&BTreeSet<String>>,
) -> Result<Memory, ClientError> {
    let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(Memory::default()) };
    let mut memory = read(session, &folder, groups);

    let shared = ledger::shared(session, cluster);
    if let Some(poll) = &*shared.unstored_poll.lock().unwrap_or_else(PoisonError::into_inner)
        && memory.last_poll(&poll.group).is_some()
    {
        memory.take_poll(poll.clone());
    }
    Ok(memory)
}

/// Whether a watcher of this machine, such as the exporter, is recording the cluster.
pub fn is_watched(session: &Session, cluster: &mut Cluster) -> Result<bool, ClientError> {
    Ok(ClusterFolder::for_memory(session, cluster)?.is_some_and(|folder| folder.is_watched()))
}

pub(super) fn read(session: &Session, folder: &ClusterFolder, groups: Option<&BTreeSet<String>>) -> Memory {
    let (memory, error) = folder.read(groups);
    if let Some(error) = error {
        session.note(&format!("cannot read the offsets that this machine has seen: {error}"));
    }
    memory
}

/// All logins share the memory. So the events of a group stay only if the cluster tells this login its
/// offsets, and only in the topics that the login may describe. The cluster has told those of
/// `permitted_groups` already.
pub(super) fn keep_permitted(
    session: &Session,
    cluster: &mut Cluster,
    memory: &mut Memory,
    permitted_groups: &BTreeSet<String>,
) -> Result<(), ClientError> {
    let mut changed = Vec::from_iter(memory.changed_groups());
    changed.retain(|group| !permitted_groups.contains(*group));
    let mut hidden: BTreeSet<String> = changed.iter().copied().map(str::to_owned).collect();
    let mut refused_count = 0;
    // The note below covers a cluster that does not answer.
    for (group, answer) in groups::committed(cluster, &changed, Pending::Passed).unwrap_or_default() {
        match answer {
            Ok(_) => _ = hidden.remove(&group),
            Err(error) if !error.is_transient() => refused_count += 1,
            Err(_) => {}
        }
    }
    if refused_count < hidden.len() {
        session.note("the history may lack events that this machine has seen, because the cluster has not answered for their groups");
    }
    memory.retain(|group| !hidden.contains(group));
    memory.hide_topics(|topics| forbidden_topics(cluster, topics))
}

fn forbidden_topics(cluster: &mut Cluster, mut topics: Topics) -> Result<Topics, ClientError> {
    if !topics.is_empty() {
        let metadata = cluster.recent_metadata(&topics.iter().map(|topic| &**topic).collect::<Vec<_>>())?;
        topics.retain(|topic| metadata.existing_topic(topic).is_err_and(|error| is_forbidden(&error)));
    }
    Ok(topics)
}

/// Stores the long stops with a loss to retention. A failure costs only that memory.
pub(super) fn remember_long_stops(
    session: &Session,
    cluster: &mut Cluster,
    stops: &[Event],
) -> Result<(), ClientError> {
    if stops.is_empty() {
        return Ok(());
    }
    let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(()) };
    let groups = stops.iter().map(|stop| stop.group.to_string()).collect();

    let mut first_error = None;
    for file in MemoryFile::holding_any(Some(&groups)) {
        let take_all = |memory: &mut Memory| {
            let mut has_news = false;
            for stop in stops.iter().filter(|stop| MemoryFile::holding(&stop.group) == file) {
                has_news |= memory.take_long_stop(stop.clone());
            }
            has_news
        };
        first_error = first_error.or(folder.update(file, session.clock.now(), take_all).err());
    }
    if let Some(error) = first_error {
        session.note(&format!("cannot keep a loss of unread records for later commands: {error}"));
    }
    Ok(())
}

/// Stores the events of the partitions that a reading from `began` on has read to their ends. A failure costs
/// only that memory.
pub(crate) fn remember(
    session: &Session,
    cluster: &mut Cluster,
    read: &LedgerRead,
    began: Timestamp,
) -> Result<(), ClientError> {
    if read.whole.is_empty() {
        return Ok(());
    }
    let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(()) };
    let reading = read.evidence(Query::default(), began);
    let now = session.clock.now();

    let mut first_error = None;
    for file in MemoryFile::holding_any(None) {
        let is_read = |group: &str| MemoryFile::holding(group) == file && read.has_events_of(group);
        let result = folder.update(file, now, |memory| memory.take_reading(&reading, is_read, now));
        first_error = first_error.or(result.err());
    }
    if let Some(error) = first_error {
        session.note(&format!("cannot keep the events beyond Kafka's next compaction: {error}"));
    }
    Ok(())
}

/// The groups in which an operation may stand in for an event that the history lacks.
pub(super) enum AddsOperations {
    Everywhere,
    /// Neither a poll nor a compacted log may show our own undo of a remembered event.
    InGroups(BTreeSet<Arc<str>>),
}

impl AddsOperations {
    pub(super) fn beside(remembered: &[Evidence]) -> Self {
        Self::InGroups(remembered.iter().flat_map(Evidence::groups_with_events).cloned().collect())
    }
}

impl Found {
    /// Reads the operations that may be among the events of these sources, or be missing there.
    pub(super) fn read_operations(
        &mut self,
        session: &Session,
        cluster_id: Option<&str>,
        groups: Option<&BTreeSet<String>>,
        sources: &[Evidence],
        adds: &AddsOperations,
    ) -> Vec<OwnChange> {
        let now = session.clock.now();
        let since = match adds {
            AddsOperations::Everywhere => now.plus_ms(-Tier::Events.default_retention_ms()),
            AddsOperations::InGroups(_) => {
                sources.iter().filter_map(Evidence::oldest).min().unwrap_or(now).plus_ms(-CONFIRMED_WITHIN_MS)
            }
        };
        // `Causes` reports the single files that cannot be read.
        let log = Log::read(session, Some(since), |operation| {
            operation.names(|name| groups.is_none_or(|groups| groups.contains(name)))
        })
        .unwrap_or_else(|error| {
            self.operations_error = Some(error.to_string());
            Log::default()
        });

        own_changes(session, &log, cluster_id, groups, |group| match adds {
            AddsOperations::Everywhere => true,
            AddsOperations::InGroups(groups) => groups.contains(group),
        })
    }
}
