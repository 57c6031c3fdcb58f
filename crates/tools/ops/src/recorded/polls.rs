//! Keeps the offsets that `doctor`, `group describe` and watchers have read. They are a history for a user
//! who may not read `__consumer_offsets`, and they remember the losses to retention, which that topic does
//! not show.
//!
//! A poll costs a request only after a change of offsets, to rule out that a permission was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
use std::sync::{Arc, PoisonError};

use milepost_client::{ClientError, Cluster, Metadata};
use milepost_history::{GroupPoll, Memory, Topics};
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::history::group_poll::poll_of;
use milepost_kafka_admin::history::kept::HistoryError;
use milepost_kafka_admin::history::offsets_log::is_forbidden;
use milepost_model::Timestamp;

use super::local;
use crate::cluster_folder::{ClusterFolder, MemoryFile};
use crate::{Session, ledger};

/// The polls of one command.
#[derive(Default)]
pub(crate) struct Polling {
    polls: Vec<GroupPoll>,
    /// The groups about which the command has asked.
    names: BTreeSet<String>,
}

impl Polling {
    /// Takes the groups that the command has just collected.
    pub(crate) fn add(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        self.add_at(cluster, groups, session.clock.now())
    }

    /// Takes groups that were collected at this time.
    pub(crate) fn add_at(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        collected: Timestamp,
    ) -> Result<(), ClientError> {
        let metadata = metadata_of(cluster, groups)?;
        self.polls.extend(groups.iter().filter_map(|group| poll_of(group, &metadata, collected)));
        self.names.extend(groups.iter().map(|group| group.group.clone()));
        Ok(())
    }

    /// Polls the wanted groups that had offsets last time, and that the cluster has not listed now.
    pub(crate) fn add_unlisted(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<(), ClientError> {
        let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(()) };
        // The load of the history reports a file that cannot be read.
        let (earlier, _) = folder.read(None);
        let unlisted =
            earlier.groups_with_offsets().filter(|name| !self.names.contains(*name) && is_wanted(name));
        for part in unlisted.collect::<Vec<_>>().chunks(GROUPS_AT_ONCE) {
            let groups = collect::groups(cluster, part, Detail::Members)?;
            self.add(session, cluster, &groups)?;
        }
        Ok(())
    }

    /// Stores the polls. A failure of the disk costs only that memory.
    pub(crate) fn keep(self, session: &Session, cluster: &mut Cluster) -> Result<(), ClientError> {
        self.store(session, cluster)?;
        Ok(())
    }

    /// Returns the polls that the disk has not taken.
    fn store(self, session: &Session, cluster: &mut Cluster) -> Result<Vec<GroupPoll>, ClientError> {
        let mut unstored = Vec::new();
        if self.polls.is_empty() {
            return Ok(unstored);
        }
        let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(unstored) };
        let earlier = local::read(session, &folder, Some(&self.names));
        let offers: Vec<Offer> =
            self.polls.into_iter().map(|poll| Offer { poll: Arc::new(poll), may_remove: true }).collect();
        let removable = removable_topics(cluster, &earlier, &offers)?;

        let mut first_error = None;
        for (file, offers) in by_file(offers) {
            let take_all = |memory: &mut Memory| take_offers(memory, &offers, &removable);
            if let Err(error) = folder.update(file, session.clock.now(), take_all) {
                first_error.get_or_insert(error);
                unstored.extend(offers.iter().filter_map(|offer| offer.completed(&earlier, &removable)));
            }
        }
        if let Some(error) = first_error.filter(|error| !has_no_place(error)) {
            session.detail(&format!("cannot keep these offsets for a later undo: {error}"));
        }
        Ok(unstored)
    }
}

/// Returns the metadata with the ids of the groups' topics. Collecting the groups has just asked for it.
pub(crate) fn metadata_of(cluster: &mut Cluster, groups: &[GroupFacts]) -> Result<Metadata, ClientError> {
    let partitions = groups.iter().flat_map(|group| &group.partitions).filter(|facts| facts.log.is_ok());
    let topics: BTreeSet<&str> = partitions.map(|facts| &*facts.partition.topic).collect();
    cluster.recent_metadata(&Vec::from_iter(topics))
}

/// A poll that is to be stored.
pub(crate) struct Offer {
    pub(crate) poll: Arc<GroupPoll>,
    /// Whether the poll is so recent that the present permissions explain the offsets that it lacks.
    pub(crate) may_remove: bool,
}

impl Offer {
    /// Brokers leave out the offsets in topics that the user may not describe. So a remembered offset stays,
    /// unless its topic is `removable`. A poll that has both kinds is dropped, because it would split the
    /// removal, and its undo.
    fn completed(&self, memory: &Memory, removable: &Topics) -> Option<GroupPoll> {
        let mut poll = GroupPoll::clone(&self.poll);
        let Some(last) = memory.last_poll(&poll.group) else { return Some(poll) };

        let mut has_removal = false;
        let mut has_hidden = false;
        for (partition, position) in &last.positions {
            if poll.positions.contains_key(partition) {
                continue;
            }
            if self.may_remove && removable.contains(&partition.topic) {
                has_removal = true;
                continue;
            }
            has_hidden = true;
            poll.log_starts.extend(last.log_starts.get(partition).map(|start| (partition.clone(), *start)));
            poll.positions.insert(partition.clone(), position.clone());
        }
        if has_removal && has_hidden { None } else { Some(poll) }
    }
}

/// Stores the polls of a watcher, one file at a time, so that not all groups are in memory together. A file
/// that fails does not keep the others from being stored.
pub(crate) fn store_offers(
    cluster: &mut Cluster,
    folder: &ClusterFolder,
    offers: Vec<Offer>,
    now: Timestamp,
) -> Result<(), HistoryError> {
    let mut result = Ok(());
    for (file, offers) in by_file(offers) {
        let names = offers.iter().map(|offer| offer.poll.group.to_string()).collect();
        // The update replaces a damaged file, and returns any other error.
        let removable = removable_topics(cluster, &folder.read(Some(&names)).0, &offers)?;
        result = result.and(folder.update(file, now, |memory| take_offers(memory, &offers, &removable)));
    }
    result
}

fn by_file(offers: Vec<Offer>) -> BTreeMap<MemoryFile, Vec<Offer>> {
    let mut by_file: BTreeMap<MemoryFile, Vec<Offer>> = BTreeMap::new();
    for offer in offers {
        by_file.entry(MemoryFile::holding(&offer.poll.group)).or_default().push(offer);
    }
    by_file
}

/// Returns whether there is anything new to store.
fn take_offers(memory: &mut Memory, offers: &[Offer], removable: &Topics) -> bool {
    let mut has_news = false;
    for offer in offers {
        if let Some(poll) = offer.completed(memory, removable) {
            has_news |= memory.take_poll(poll);
        }
    }
    has_news
}

/// Whether the machine offers no folder, as in a container. A note about that would come with each command.
fn has_no_place(error: &HistoryError) -> bool {
    let HistoryError::Io { source, .. } = error else { return false };
    matches!(source.kind(), ReadOnlyFilesystem | PermissionDenied | NotADirectory | NotFound)
}

/// Returns the topics in which a poll lacks earlier offsets, although the user may describe them.
fn removable_topics(cluster: &mut Cluster, memory: &Memory, offers: &[Offer]) -> Result<Topics, ClientError> {
    let mut topics = Topics::new();
    let mut earlier_polls: BTreeMap<&str, Vec<&GroupPoll>> = BTreeMap::new();
    for Offer { poll, may_remove } in offers {
        let earlier =
            earlier_polls.entry(&poll.group).or_insert_with(|| Vec::from_iter(memory.last_poll(&poll.group)));
        if *may_remove {
            let partitions = earlier.iter().flat_map(|earlier| earlier.positions.keys());
            let missing = partitions.filter(|partition| !poll.positions.contains_key(partition));
            topics.extend(missing.map(|partition| Arc::clone(&partition.topic)));
        }
        earlier.push(poll);
    }
    if topics.is_empty() {
        return Ok(topics);
    }

    let metadata = cluster.metadata(Some(&topics.iter().map(|topic| &**topic).collect::<Vec<_>>()))?;
    topics.retain(|topic| !metadata.existing_topic(topic).is_err_and(|error| is_forbidden(&error)));
    Ok(topics)
}

/// Adds a poll of a group that has an earlier one, so that its history reaches the present.
pub(crate) fn poll_again(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
) -> Result<(), ClientError> {
    let Some(folder) = ClusterFolder::for_memory(session, cluster)? else { return Ok(()) };
    let (earlier, _) = folder.read(Some(&[group.group.clone()].into()));
    if earlier.last_poll(&group.group).is_none() {
        return Ok(());
    }
    let mut polling = Polling::default();
    polling.add(session, cluster, std::slice::from_ref(group))?;
    let unstored = polling.store(session, cluster)?.pop();
    *ledger::shared(session, cluster).unstored_poll.lock().unwrap_or_else(PoisonError::into_inner) = unstored;
    Ok(())
}
