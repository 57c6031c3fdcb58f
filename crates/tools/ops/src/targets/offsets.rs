//! Targets that contain offsets: another group, a file, a snapshot, the history. Each is read once for all
//! groups.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::formats::{OffsetFile, OffsetRow, Rows, any};
use milepost_kafka_admin::plan::EpochSource;
use milepost_kafka_admin::plan::reset::Destination;
use milepost_kafka_admin::recorded::Earlier;
use milepost_kafka_admin::snapshot::{Row, Snapshot};
use milepost_kafka_admin::{
    GroupFacts, Reason, Target, TopicFilter, counted, few, gather, same_topic, shown_name,
};

use crate::recorded::past::Past;
use crate::{Error, Session, snapshots};

/// The offsets for one group.
#[derive(Clone)]
pub(crate) struct Offsets {
    pub(crate) destination: Destination,
    /// All partitions of the target.
    pub(crate) partitions: BTreeSet<TopicPartition>,
    /// The partitions whose offsets cannot be used, each with the reason.
    pub(crate) left_out: BTreeMap<TopicPartition, Reason>,
}

impl Offsets {
    fn given(
        committed: BTreeMap<TopicPartition, Committed>,
        epochs: EpochSource,
        left_out: BTreeMap<TopicPartition, Reason>,
    ) -> Self {
        let partitions = committed.keys().chain(left_out.keys()).cloned().collect();
        Self { destination: Destination::Given(committed, epochs), partitions, left_out }
    }
}

impl From<Earlier> for Offsets {
    fn from(earlier: Earlier) -> Self {
        let partitions = earlier.partitions().cloned().collect();
        Self { destination: Destination::Earlier(earlier.positions), partitions, left_out: earlier.left_out }
    }
}

/// Where offsets come from.
pub(crate) enum Source {
    Group(Offsets),
    /// Rows of a file of another program, and its path.
    Rows(Vec<OffsetRow>, String),
    /// A snapshot with its rows sorted by group, and its name or path.
    Snapshot(Snapshot, String),
    Past(Box<Past>),
}

impl Source {
    /// Reads the offsets that a target has for these groups. Returns `None` if the target is a position in
    /// the log.
    pub(crate) fn for_target(
        session: &Session,
        cluster: &mut Cluster,
        target: &Target,
        groups: &[String],
    ) -> Result<Option<Self>, Error> {
        Ok(Some(match target {
            Target::Position(past) => Self::Past(Box::new(Past::load(session, cluster, past, groups)?)),
            Target::Group(other) => Self::Group(read_group(cluster, other)?),
            Target::File(path) => match read_file(session, path)? {
                OffsetFile::Snapshot(snapshot) => Self::from_snapshot(snapshot, path.display().to_string()),
                OffsetFile::Rows(read) => {
                    warn_of_similar_names(session, &read.rows, groups, path);
                    Self::Rows(read.rows, path.display().to_string())
                }
            },
            Target::Snapshot(name) => {
                let snapshot = snapshots::as_groups(cluster, &session.store()?.load(name)?)?;
                Self::from_snapshot(snapshot, format!("snapshot {name}"))
            }
            Target::Earliest | Target::Latest | Target::At(_) | Target::Shift(_) | Target::Since(_) => {
                return Ok(None);
            }
        }))
    }

    fn from_snapshot(mut snapshot: Snapshot, name: String) -> Self {
        snapshot.rows.sort_by(|left, right| left.group.cmp(&right.group));
        Self::Snapshot(snapshot, name)
    }

    /// Returns the topics in which the source has offsets for these groups.
    pub(crate) fn topics(&self, groups: &[String]) -> BTreeSet<String> {
        let names: BTreeSet<&str> = groups.iter().map(String::as_str).collect();
        let topics: BTreeSet<&str> = match self {
            Self::Group(offsets) => offsets.partitions.iter().map(|partition| &*partition.topic).collect(),
            Self::Rows(rows, _) => {
                let meant =
                    rows.iter().filter(|row| row.group.as_deref().is_none_or(|name| names.contains(name)));
                meant.map(|row| &*row.partition.topic).collect()
            }
            Self::Snapshot(snapshot, _) => {
                let meant =
                    snapshot.rows.iter().filter(|row| has_offset(row) && names.contains(row.group.as_str()));
                meant.filter_map(|row| Some(&*row.place.as_ref()?.partition.topic)).collect()
            }
            Self::Past(past) => past.topics(groups).collect(),
        };
        topics.into_iter().map(str::to_owned).collect()
    }

    /// Returns the offsets for this group, or the reason if there are none.
    pub(crate) fn offsets(
        &self,
        session: &Session,
        cluster: &mut Cluster,
        gathered: &Gathered,
        facts: &GroupFacts,
        topics: &[TopicFilter],
    ) -> Result<Result<Offsets, Reason>, Error> {
        let group = facts.group.as_str();
        let offsets = match self {
            Self::Group(offsets) => offsets.clone(),
            Self::Rows(rows, _) => {
                Offsets::given(gather::offsets_in_rows(rows, group), EpochSource::Log, BTreeMap::new())
            }
            Self::Past(past) => {
                return Ok(past.positions(session, cluster, gathered, facts, topics)?.map(Offsets::from));
            }
            Self::Snapshot(snapshot, _) => offsets_in_snapshot(cluster, &part_of(snapshot, group), group)?,
        };
        if offsets.partitions.is_empty() {
            return Ok(Err(self.no_offsets_error(group)));
        }
        Ok(Ok(offsets))
    }

    /// Returns the error for a group without offsets, and names the groups that have some.
    fn no_offsets_error(&self, group: &str) -> Reason {
        let (name, groups): (&str, BTreeSet<&str>) = match self {
            Self::Group(_) => ("the other group", BTreeSet::new()),
            Self::Past(_) => ("the history", BTreeSet::new()),
            Self::Rows(rows, name) => (name, rows.iter().filter_map(|row| row.group.as_deref()).collect()),
            Self::Snapshot(snapshot, name) => (
                name,
                snapshot.rows.iter().filter(|row| has_offset(row)).map(|row| row.group.as_str()).collect(),
            ),
        };
        let group = shown_name(group);
        let others =
            if groups.is_empty() { String::new() } else { format!("; it has offsets for {}", few(groups)) };
        Reason::other(format!("{name} has no offsets for the group {group}{others}"))
    }

    /// For a group that could not be moved: returns the name of the source, if the source is what lacks
    /// offsets for that group.
    pub(crate) fn lacking(&self, group: &str) -> Option<&str> {
        let (name, has_group) = match self {
            Self::Group(_) => return None,
            Self::Past(_) => return Some("the history"),
            // A row without a group applies to any.
            Self::Rows(rows, name) => {
                (name, rows.iter().any(|row| row.group.as_deref().is_none_or(|named| named == group)))
            }
            Self::Snapshot(snapshot, name) => {
                (name, snapshot.rows.iter().any(|row| row.group == group && has_offset(row)))
            }
        };
        if has_group { None } else { Some(name) }
    }

    /// Refuses a file that does not name groups, because it works for a single named group only.
    pub(crate) fn check_for_many(&self) -> Result<(), Error> {
        match self {
            Self::Rows(rows, name) if rows.iter().any(|row| row.group.is_none()) => {
                Err(Error::Usage(format!(
                    "{name} does not name a group, so it works for one group only; specify its name before the target"
                )))
            }
            Self::Group(_) | Self::Rows(..) | Self::Snapshot(..) | Self::Past(_) => Ok(()),
        }
    }
}

/// Returns the part of a sorted snapshot that is about one group.
fn part_of(snapshot: &Snapshot, group: &str) -> Snapshot {
    let first = snapshot.rows.partition_point(|row| row.group.as_str() < group);
    let rows = snapshot.rows[first..].iter().take_while(|row| row.group == group).cloned().collect();
    Snapshot { header: snapshot.header.clone(), rows, readers: Vec::new() }
}

fn has_offset(row: &Row) -> bool {
    row.place.as_ref().is_some_and(|place| place.committed.is_some())
}

/// Reads a file of offsets, and reports the number of comment lines, in case they were meant as rows.
pub fn read_file(session: &Session, path: &Path) -> Result<OffsetFile, Error> {
    let file = any::read(path).map_err(Error::Usage)?;
    if let OffsetFile::Rows(Rows { comments: comments @ 1.., .. }) = &file {
        session.note(&format!("{}: skipped {}", path.display(), counted(*comments, "comment line")));
    }
    Ok(file)
}

/// Notes the groups in a file whose names differ from a chosen group only in case or blanks. Their rows are
/// left out like those of any other group, which is probably not meant.
fn warn_of_similar_names(session: &Session, rows: &[OffsetRow], groups: &[String], path: &Path) {
    let plain = |name: &str| name.trim().to_lowercase();
    let wanted: BTreeSet<String> = groups.iter().map(|group| plain(group)).collect();
    let mut others: BTreeSet<&str> = rows.iter().filter_map(|row| row.group.as_deref()).collect();
    for group in groups {
        others.remove(group.as_str());
    }
    others.retain(|other| wanted.contains(&plain(other)));
    if !others.is_empty() {
        session.note(&format!(
            "{}: skipped the rows of {}, because case and blanks are part of a group's name",
            path.display(),
            few(others)
        ));
    }
}

fn read_group(cluster: &mut Cluster, other: &str) -> Result<Offsets, Error> {
    let other = gather::group(cluster, other)?;
    if let Some(reason) = &other.unknown {
        return Err(reason.clone().into());
    }
    let committed = gather::committed(&other);
    let left_out = gather::unknown(&other, []);
    if committed.is_empty() && left_out.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has no committed offsets",
            shown_name(&other.group)
        )));
    }
    Ok(Offsets::given(committed, EpochSource::AsGiven, left_out))
}

/// Returns the offsets that a snapshot has for a group. If it is from another cluster, its leader epochs and
/// topic ids do not apply.
fn offsets_in_snapshot(cluster: &mut Cluster, snapshot: &Snapshot, group: &str) -> Result<Offsets, Error> {
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let committed = gather::offsets_in_snapshot(snapshot, group, cluster_id.as_deref()).unwrap_or_default();
    if snapshot.header.cluster_id != cluster_id {
        let partitions = committed.keys().cloned().collect();
        return Ok(Offsets {
            destination: Destination::Foreign(committed),
            partitions,
            left_out: BTreeMap::new(),
        });
    }

    // In a topic that was deleted and created again, the saved offsets mean other records.
    let mut ids = snapshot.topic_ids().remove(group).unwrap_or_default();
    ids.retain(|partition, _| committed.contains_key(partition));
    let left_out = same_topic::find_recreated(cluster, &ids)?;
    Ok(Offsets::given(committed, EpochSource::AsGiven, left_out))
}
