//! Collects the facts for plans: what a target means in this cluster, and the state of the group to change.
//!
//! A [`Landmark`] is the timestamp by which a position is found in another log. A [`Doubt`] says why a copied
//! offset may miss records.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, Committed};
use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_model::TopicId;

use crate::by_record::{Limits, Located, Marks, Refusal};
use crate::by_time::{self, Landmark, Translator};
use crate::collect::{self, Detail, Gathered};
use crate::facts::{GroupFacts, Position};
use crate::formats::OffsetRow;
use crate::name_map::NameMap;
use crate::plan::copy::{self, Copied};
use crate::plan::reset::{self, Destination};
use crate::plan::{Doubt, OffsetPlan, Presence, restore, share};
use crate::reason::Reason;
use crate::same_topic;
use crate::snapshot::Snapshot;
use crate::topic_filter::TopicFilter;

/// Collects all facts about one group. A group that does not exist is `Dead` and has no partitions.
///
/// # Errors
/// If the cluster does not answer.
pub fn group(cluster: &mut Cluster, name: &str) -> Result<GroupFacts, ClientError> {
    let found = collect::groups(cluster, &[name], Detail::Members)?.pop();
    found.ok_or_else(|| ClientError::Incomplete { what: "DescribeGroups".to_owned(), lacks: name.to_owned() })
}

/// Collects all facts about a group whose offsets are about to be changed. The inner error refuses a kind of
/// group that has no committed offsets.
///
/// # Errors
/// If the cluster does not answer.
pub fn group_to_write(cluster: &mut Cluster, name: &str) -> Result<Result<GroupFacts, Reason>, ClientError> {
    let group = group(cluster, name)?;
    Ok(check_writable(&group).map(|()| group))
}

/// Refuses a kind of group that has no committed offsets.
///
/// # Errors
/// Why it has none.
pub fn check_writable(group: &GroupFacts) -> Result<(), Reason> {
    group.keeps_no_offsets().map_or(Ok(()), Err)
}

/// Returns the known committed offsets of a group, or the start offsets of a share group.
#[must_use]
pub fn committed(group: &GroupFacts) -> BTreeMap<TopicPartition, Committed> {
    group.stored_offsets()
}

/// Returns the partitions whose committed offset is unknown, with the reason. If none of the group's offsets
/// is known, that includes all of `scope`.
#[must_use]
pub fn unknown<'a>(
    group: &GroupFacts,
    scope: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<TopicPartition, Reason> {
    let mut unknown = BTreeMap::new();
    for facts in &group.partitions {
        if let Position::Unknown(reason) = &facts.position {
            unknown.insert(facts.partition.clone(), reason.clone());
        }
    }
    if let Some(reason) = &group.unknown {
        unknown.extend(scope.into_iter().map(|partition| (partition.clone(), reason.clone())));
    }
    unknown
}

/// Returns the partitions that these filters select. The inner error says that a topic does not exist.
///
/// # Errors
/// If the cluster does not answer.
pub fn scope(
    cluster: &mut Cluster,
    filters: &[TopicFilter],
) -> Result<Result<BTreeSet<TopicPartition>, Reason>, ClientError> {
    let topics: BTreeSet<&str> = filters.iter().map(|filter| filter.topic.as_str()).collect();
    Ok(scope_in(&cluster.metadata(Some(&Vec::from_iter(topics)))?, filters))
}

/// As [`scope`], for a caller that has the metadata of the topics.
///
/// # Errors
/// If a topic does not exist.
pub fn scope_in(metadata: &Metadata, filters: &[TopicFilter]) -> Result<BTreeSet<TopicPartition>, Reason> {
    let mut scope = BTreeSet::new();
    for filter in filters {
        let partitions = metadata.partitions_of(&filter.topic)?;
        if filter.partitions.is_empty() {
            scope.extend(partitions);
        } else {
            scope.extend(
                filter.partitions.iter().map(|index| TopicPartition::new(filter.topic.as_str(), *index)),
            );
        }
    }
    Ok(scope)
}

/// Returns the facts for a reset of the partitions in `scope`, whose topics must be gathered.
#[must_use]
pub fn reset(gathered: &Gathered, group: &GroupFacts, scope: BTreeSet<TopicPartition>) -> reset::Facts {
    reset::Facts {
        group: group.group.clone(),
        presence: Presence::from_description(group.description.as_ref()),
        committed: committed(group),
        left_out: unknown(group, &scope),
        logs: gathered.logs_of(&scope),
        scope,
    }
}

/// Turns an ordinary plan into the plan for a share group. For that, it reads the group's lags a second time.
///
/// # Errors
/// If the cluster does not answer.
pub fn as_share(cluster: &mut Cluster, group: &GroupFacts, plan: &mut OffsetPlan) -> Result<(), ClientError> {
    let later = groups::share_offsets(cluster, &[&group.group])?.remove(&group.group).transpose()?;
    share::adapt(plan, group, &later.unwrap_or_default());
    Ok(())
}

/// Returns the first record of each partition at the gathered time or later.
#[must_use]
pub fn since(gathered: &Gathered, scope: &BTreeSet<TopicPartition>) -> Destination {
    let found = scope.iter().filter_map(|partition| gathered.at_time.get_key_value(partition));
    Destination::Found(found.map(|(partition, found)| (partition.clone(), found.clone())).collect())
}

/// Returns the offsets for a group from the rows of another tool's file. Rows without a group apply to every
/// group.
#[must_use]
pub fn offsets_in_rows(rows: &[OffsetRow], group: &str) -> BTreeMap<TopicPartition, Committed> {
    rows.iter()
        .filter(|row| row.group.as_deref().is_none_or(|name| name == group))
        .map(|row| {
            let committed = Committed { offset: row.offset, leader_epoch: None, metadata: String::new() };
            (row.partition.clone(), committed)
        })
        .collect()
}

/// Returns the offsets of a group in a snapshot, or `None` if the snapshot lacks the group. Leader epochs are
/// kept only if the snapshot is from this cluster.
#[must_use]
pub fn offsets_in_snapshot(
    snapshot: &Snapshot,
    group: &str,
    cluster_id: Option<&str>,
) -> Option<BTreeMap<TopicPartition, Committed>> {
    let is_same_cluster = snapshot.header.cluster_id.as_deref() == cluster_id;
    let saved = snapshot.groups().remove(group)?;

    let mut offsets = BTreeMap::new();
    for (partition, committed) in saved {
        let Some(mut committed) = committed else { continue };
        if !is_same_cluster {
            committed.leader_epoch = None;
        }
        offsets.insert(partition, committed);
    }
    Some(offsets)
}

/// A committed offset to copy, before its new partition is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The committed offset.
    pub committed: Committed,
    /// The timestamp that identifies the position in another log.
    pub landmark: Landmark,
    /// The id of the topic, if it is known and the topic may have been recreated since.
    pub topic_id: Option<TopicId>,
    /// The fingerprints of records before the position.
    pub marks: Option<Marks>,
    /// Where a search by record has found the position in the target.
    pub located: Result<Located, Refusal>,
}

impl Source {
    /// Creates a source without topic id and marks.
    #[must_use]
    pub fn new(committed: Committed, landmark: Landmark) -> Self {
        Self { committed, landmark, topic_id: None, marks: None, located: Err(Refusal::NoMarks) }
    }
}

/// Turns committed offsets into the sources of a copy. Only a copy by time looks up their landmarks.
///
/// # Errors
/// If the cluster does not answer.
pub fn sources(
    cluster: &mut Cluster,
    committed: BTreeMap<TopicPartition, Committed>,
    places: Places,
) -> Result<BTreeMap<TopicPartition, Source>, ClientError> {
    let mut landmarks = match places {
        Places::ByTime => by_time::landmarks(cluster, &committed)?,
        Places::ByOffset | Places::ByRecord(_) => BTreeMap::new(),
    };

    let mut sources = BTreeMap::new();
    for (partition, committed) in committed {
        let landmark = landmarks
            .remove(&partition)
            .unwrap_or_else(|| Landmark::Unknown(Reason::other("its record was not looked up")));
        sources.insert(partition, Source::new(committed, landmark));
    }
    Ok(sources)
}

/// How a copy finds the new offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Places {
    /// By offset. An offset outside of the log is moved to its nearest end.
    ByOffset,
    /// By the timestamps of records. A partition without one is left out.
    ByTime,
    /// By the content of records, as in [`Source::located`]. A partition without a proof is left out.
    ByRecord(Limits),
}

/// The cluster from which the offsets are copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This cluster: leader epochs are valid in topics that keep their names.
    SameCluster,
    /// Another cluster: leader epochs are not valid here.
    Elsewhere,
    /// A file that does not name its cluster. Its offsets count as meant for this cluster.
    Unnamed,
}

/// Looks up the landmarks of the sources of all groups, if the copy is by time. The logs of the target must
/// have been gathered before.
///
/// # Errors
/// If the cluster does not answer.
pub fn translator<'a>(
    cluster: &mut Cluster,
    groups: impl Iterator<Item = &'a BTreeMap<TopicPartition, Source>>,
    map: &NameMap,
    places: Places,
) -> Result<Translator, ClientError> {
    if places != Places::ByTime {
        return Ok(Translator::default());
    }
    Translator::look_up(cluster, groups.flatten().map(|(from, source)| (map.apply(from), &source.landmark)))
}

/// Returns the facts for a copy to `group`. `map` tells the target partition of each source, whose topic must
/// be gathered.
#[must_use]
pub fn copy(
    translator: &Translator,
    gathered: &Gathered,
    group: &GroupFacts,
    sources: &BTreeMap<TopicPartition, Source>,
    map: &NameMap,
    (places, origin): (Places, Origin),
) -> copy::Facts {
    let mut copied = BTreeMap::new();
    let mut foreign = BTreeSet::new();
    let mut landmarks = BTreeMap::new();
    let mut by_record = BTreeMap::new();
    let mut topic_ids = BTreeMap::new();
    let mut doubts = BTreeMap::new();
    for (from, source) in sources {
        let to = map.apply(from);
        let is_renamed = !map.keeps(from);
        // A leader epoch is valid only in the topic and the cluster that it comes from.
        if origin != Origin::SameCluster || is_renamed {
            foreign.insert(to.clone());
        }

        match places {
            Places::ByTime => {
                landmarks.insert(to.clone(), source.landmark.clone());
            }
            Places::ByRecord(_) => {
                by_record.insert(to.clone(), source.located.clone());
            }
            Places::ByOffset => {
                // A plain offset is valid only in its own log. That is certainly another log in another
                // cluster or topic, and perhaps another in a topic with the same name, which the topic id
                // shows.
                if origin == Origin::Elsewhere || is_renamed {
                    doubts.insert(to.clone(), Doubt::OtherLog);
                } else if origin == Origin::SameCluster
                    && let Some(id) = source.topic_id
                {
                    topic_ids.insert(to.clone(), id);
                }
            }
        }
        copied.insert(to, Copied { committed: source.committed.clone(), by_time: None });
    }

    let mut left_out = same_topic::recreated_in(&gathered.metadata, &topic_ids);
    left_out.extend(unknown(group, copied.keys()));
    let logs = gathered.logs_of(copied.keys());

    for (partition, landmark) in landmarks {
        let found = match translator.translate(&partition, &landmark, &logs) {
            Ok(found) => found,
            Err(why) => {
                left_out.entry(partition).or_insert(why);
                continue;
            }
        };
        if let Some(Ok(log)) = logs.get(&partition)
            && landmark.is_missed(&found, log.start.offset)
        {
            doubts.insert(partition.clone(), Doubt::OtherRecord);
        }
        if let Some(copy) = copied.get_mut(&partition) {
            copy.by_time = Some(found);
        }
    }

    copy::Facts {
        group: group.group.clone(),
        presence: Presence::from_description(group.description.as_ref()),
        committed: committed(group),
        left_out,
        copied,
        logs,
        foreign,
        doubts,
        by_record,
    }
}

/// Returns the facts for restoring a group from a snapshot, whose topics must be gathered. `topic_ids` has
/// the ids that the topics had at that time.
#[must_use]
pub fn restore(
    gathered: &Gathered,
    group: &GroupFacts,
    snapshot: BTreeMap<TopicPartition, Option<Committed>>,
    topic_ids: &BTreeMap<TopicPartition, TopicId>,
) -> restore::Facts {
    let committed = committed(group);

    // If no offset was committed then or now, it does not matter whether the topic was recreated.
    let mut ids_to_check = topic_ids.clone();
    ids_to_check.retain(|partition, _| {
        committed.contains_key(partition) || snapshot.get(partition).is_some_and(Option::is_some)
    });

    let mut left_out = same_topic::recreated_in(&gathered.metadata, &ids_to_check);
    left_out.extend(unknown(group, snapshot.keys()));
    restore::Facts {
        group: group.group.clone(),
        presence: Presence::from_description(group.description.as_ref()),
        committed,
        left_out,
        logs: gathered.logs_of(snapshot.keys()),
        snapshot,
    }
}
