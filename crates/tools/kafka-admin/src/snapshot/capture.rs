//! Captures the committed offsets of groups in a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::identity;

use milepost_client::groups::{Committed, GroupDescription};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_model::Offset;

use super::{Captured, Header, Place, Row, Snapshot};
use crate::collect;
use crate::facts::{GroupFacts, PartitionFacts, Position};
use crate::reason::Reason;
use crate::record_times::RecordTimes;

/// No topic can have this name. To users who may describe all topics, brokers answer that it does not exist
/// or is invalid.
pub const NO_TOPIC: &str = "no topic";
/// The error for a topic that a user may not describe, whether or not it exists.
const UNAUTHORIZED: &str = "TOPIC_AUTHORIZATION_FAILED";

/// The part of a group to capture.
#[derive(Clone, Debug, Default)]
pub enum Scope {
    /// All its committed offsets.
    #[default]
    Everything,
    /// Only these partitions, including those without a committed offset: a restore deletes later commits for
    /// them.
    Partitions(BTreeSet<TopicPartition>),
}

impl Scope {
    /// Returns the partitions that the scope names explicitly.
    fn named(&self) -> impl Iterator<Item = &TopicPartition> {
        let named = if let Self::Partitions(partitions) = self { Some(partitions) } else { None };
        named.into_iter().flatten()
    }

    /// Whether the scope has this partition.
    #[must_use]
    pub fn takes(&self, partition: &TopicPartition) -> bool {
        match self {
            Self::Everything => true,
            Self::Partitions(partitions) => partitions.contains(partition),
        }
    }
}

/// A snapshot, and what it lacks.
#[derive(Debug)]
pub struct Capture {
    /// The committed offsets.
    pub snapshot: Snapshot,
    /// What could not be read and so is not in the snapshot.
    pub lacking: Vec<Reason>,
    /// Partitions that no broker can read: the snapshot has their committed offsets, but not the ends of
    /// their logs. Also the note that the cluster may have hidden topics from this user.
    pub notes: Vec<Reason>,
}

/// Captures all offsets of these groups, without the times of their records.
///
/// # Errors
/// If the cluster does not answer.
pub fn capture(cluster: &mut Cluster, header: Header, groups: &[&str]) -> Result<Capture, ClientError> {
    let mut capturing = Capturing::new(header);
    collect::in_parts(cluster, groups, identity, |cluster, part| {
        let scoped = part.groups.into_iter().map(|group| (group, &Scope::Everything));
        capturing.add(cluster, scoped.collect(), None)
    })?;
    capturing.finish(cluster)
}

/// A snapshot that is being taken.
#[derive(Debug)]
pub struct Capturing {
    snapshot: Snapshot,
    lacking: Vec<Reason>,
    offline: BTreeMap<TopicPartition, Reason>,
    hidden_note: Option<Reason>,
}

impl Capturing {
    /// Begins a snapshot without rows.
    #[must_use]
    pub fn new(header: Header) -> Self {
        let snapshot = Snapshot { header, ..Snapshot::default() };
        Self { snapshot, lacking: Vec::new(), offline: BTreeMap::new(), hidden_note: None }
    }

    /// Adds a part of each group. With `times`, it also saves when their next records were written.
    ///
    /// A group about which nothing is known gets no row, because a row without a partition means that the
    /// group has no committed offsets.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add(
        &mut self,
        cluster: &mut Cluster,
        scoped: Vec<(GroupFacts, &Scope)>,
        times: Option<&mut RecordTimes>,
    ) -> Result<(), ClientError> {
        let (mut groups, scopes): (Vec<GroupFacts>, Vec<&Scope>) = scoped.into_iter().unzip();
        let mut checksums = Vec::new();
        for (group, scope) in groups.iter_mut().zip(&scopes) {
            for facts in &group.partitions {
                if let Err(reason) = &facts.log
                    && reason.is_offline()
                {
                    self.offline.insert(facts.partition.clone(), reason.clone());
                }
            }
            let mut others = group.stored_offsets();
            others.retain(|partition, _| !scope.takes(partition));
            checksums.push(checksum(&others));
            group.partitions.retain(|facts| scope.takes(&facts.partition));
        }
        if let Some(times) = times {
            times.add_to(cluster, &mut groups, self.snapshot.header.created)?;
        }

        let partitions = groups.iter().flat_map(|group| &group.partitions).map(|facts| &facts.partition);
        let named = scopes.iter().flat_map(|scope| scope.named());
        let mut topics: BTreeSet<&str> = partitions.chain(named).map(|partition| &*partition.topic).collect();
        // The answer for `NO_TOPIC` shows whether topics may be hidden. Brokers log a denial for it, so we
        // ask only if that matters.
        if scopes.iter().any(|scope| matches!(scope, Scope::Everything)) {
            topics.insert(NO_TOPIC);
        }
        let metadata = cluster.metadata(Some(&Vec::from_iter(topics)))?;
        self.hidden_note = self.hidden_note.take().or(hidden_topics_note(&metadata));
        if self.snapshot.header.cluster_id.is_none() {
            self.snapshot.header.cluster_id.clone_from(&metadata.cluster_id);
        }
        let ids = topic_ids(metadata);

        for ((group, scope), others_checksum) in groups.iter().zip(scopes).zip(checksums) {
            if let Some(reason) = &group.unknown {
                self.lacking.push(reason.clone().with_subject(&group.group));
                continue;
            }
            // Nothing is known about hidden topics, so a restore must not delete their offsets.
            let is_whole = matches!(scope, Scope::Everything) && self.hidden_note.is_none();
            let captured = if is_whole { Captured::Group } else { Captured::Partitions };
            self.snapshot.rows.extend(group_rows(
                group,
                scope,
                captured,
                others_checksum,
                &ids,
                &mut self.lacking,
            ));
        }
        Ok(())
    }

    /// Returns the snapshot.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn finish(mut self, cluster: &mut Cluster) -> Result<Capture, ClientError> {
        if self.snapshot.header.cluster_id.is_none() {
            self.snapshot.header.cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        }
        let notes = self.hidden_note.into_iter().chain(self.offline.into_values()).collect();
        Ok(Capture { snapshot: self.snapshot, lacking: self.lacking, notes })
    }
}

/// Whether the brokers may omit committed offsets, because this user may not describe all topics.
pub fn may_hide_topics(cluster: &mut Cluster) -> Result<bool, ClientError> {
    let metadata = cluster.metadata(Some(&[NO_TOPIC]))?;
    Ok(hidden_topics_note(&metadata).is_some())
}

/// Returns a note if this user may not describe all topics. Brokers then omit the committed offsets of the
/// others without an error.
fn hidden_topics_note(metadata: &Metadata) -> Option<Reason> {
    let why = Reason::from(metadata.partitions_of(NO_TOPIC).err()?);
    if why.code() != Some(UNAUTHORIZED) {
        return None;
    }
    Some(Reason {
        message: "only the offsets of topics that this user may describe are saved".to_owned(),
        cause: why.cause,
    })
}

fn topic_ids(metadata: Metadata) -> BTreeMap<String, String> {
    metadata.topics.into_iter().filter_map(|topic| Some((topic.name, topic.id?.to_string()))).collect()
}

/// Returns the rows of a group that has only the partitions of the scope, and adds to `lacking` what could
/// not be read.
fn group_rows(
    group: &GroupFacts,
    scope: &Scope,
    captured: Captured,
    others_checksum: Option<u32>,
    ids: &BTreeMap<String, String>,
    lacking: &mut Vec<Reason>,
) -> Vec<Row> {
    // A named partition gets a row even if the group has no offset there.
    let mut places: BTreeMap<TopicPartition, Place> = BTreeMap::new();
    for partition in scope.named() {
        places.insert(partition.clone(), empty_place(partition, ids));
    }
    for facts in &group.partitions {
        if let Position::Unknown(reason) = &facts.position {
            // A restore must not delete an offset that is not known.
            places.remove(&facts.partition);
            lacking.push(reason.clone());
        } else {
            places.insert(facts.partition.clone(), place_from_facts(facts, ids));
        }
    }

    let row = |place| Row {
        group: group.group.clone(),
        kind: group.known().filter(|known| known.exists()).map(|known| known.kind.name().to_owned()),
        state: group.known().map(|known: &GroupDescription| known.state.clone()),
        captured,
        others_checksum,
        place,
    };
    if places.is_empty() {
        // A row without a partition only says whether the group exists, so it needs the description.
        if let Some(Err(reason)) = &group.description {
            lacking.push(reason.clone().with_subject(&group.group));
            return Vec::new();
        }
        return vec![row(None)];
    }
    places.into_values().map(|place| row(Some(place))).collect()
}

/// Returns a checksum of committed offsets, or `None` if none of them has passed a record.
#[must_use]
pub fn checksum(offsets: &BTreeMap<TopicPartition, Committed>) -> Option<u32> {
    let mut checksum = None;
    // Many consumers commit 0 for empty partitions when they start.
    for (partition, committed) in offsets.iter().filter(|(_, committed)| committed.offset > Offset::ZERO) {
        let line = format!("{}:{} {}\n", partition.topic, partition.partition.0, committed.offset.0);
        checksum = Some(crc32c::crc32c_append(checksum.unwrap_or(0), line.as_bytes()));
    }
    checksum
}

/// Returns the entry for a partition without a committed offset, with nothing but the id of its topic.
fn empty_place(partition: &TopicPartition, ids: &BTreeMap<String, String>) -> Place {
    Place {
        partition: partition.clone(),
        topic_id: ids.get(&*partition.topic).cloned(),
        committed: None,
        commit_time: None,
        expire_time: None,
        log_start: None,
        log_end: None,
        record_time: None,
        previous_record_time: None,
        marks: None,
    }
}

fn place_from_facts(facts: &PartitionFacts, ids: &BTreeMap<String, String>) -> Place {
    let log = facts.log.as_ref().ok();
    Place {
        committed: facts.position.stored(),
        log_start: log.map(|log| log.start.offset),
        log_end: log.map(|log| log.end.offset),
        record_time: facts.next_record.and_then(|next| next.timestamp),
        ..empty_place(&facts.partition, ids)
    }
}
