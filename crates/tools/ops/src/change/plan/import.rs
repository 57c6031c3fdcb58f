//! Plans the import of a file of offsets.
//!
//! An import changes no offsets at all if a row of the file cannot be parsed, or if any group that it would
//! change has active members. If a row names a topic or partition that does not exist, the import applies the
//! other rows, and exits with 1.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_kafka_admin::by_time::Landmark;
use milepost_kafka_admin::collect::Needs;
use milepost_kafka_admin::formats::{OffsetFile, Rows};
use milepost_kafka_admin::gather::{self, Origin, Places, Source};
use milepost_kafka_admin::{NameMap, TopicFilter, shown_name};
use milepost_model::Timestamp;

use super::by_record;
use super::copy::{Target, target_topics};
use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::{Import, Options, Prepared};
use crate::log::Kind;
use crate::{Error, Session};

type Sources = BTreeMap<TopicPartition, Source>;

/// Plans `group import`, with one plan for each group of the file.
pub(super) fn plan(session: &Session, import: Import, options: &Options) -> Result<Prepared, Error> {
    // Only a snapshot says where its offsets come from, and even its cluster may have had no id.
    let is_snapshot = matches!(import.file, OffsetFile::Snapshot(_));
    let saved_cluster_id = match &import.file {
        OffsetFile::Snapshot(snapshot) => snapshot.header.cluster_id.clone(),
        OffsetFile::Rows(_) => None,
    };
    let deadlines = saved_deadlines(&import)?;
    let groups = by_group(import.file, import.group.as_deref())?;
    let mut groups = filter_and_rename(groups, &import.groups, options)?;
    let topics = import.mapping.topic_map(groups.values())?;

    let names: Vec<String> = groups.keys().cloned().collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let target_topics = target_topics(groups.values(), &topics);
    let mut cluster = gathering::connect(session, &names, target_topics.iter().map(String::as_str))?;
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let origin = if !is_snapshot {
        Origin::Unnamed
    } else if saved_cluster_id == cluster_id {
        Origin::SameCluster
    } else {
        Origin::Elsewhere
    };
    if let Places::ByRecord(limits) = import.mapping.places {
        by_record::locate(session, None, &mut cluster, &mut groups, &topics, limits)?;
    }

    let gathered =
        gathering::gather(&mut cluster, &Needs { groups: &names, topics: target_topics, time: None })?;
    let translator = &gather::translator(&mut cluster, groups.values(), &topics, import.mapping.places)?;
    let target =
        Target { session, gathered: &gathered, translator, map: &topics, mapping: &import.mapping, origin };
    let mut plans = Vec::new();
    for (group, sources) in &groups {
        plans.extend(target.plan(group, sources)?);
    }
    if plans.is_empty() {
        return Err(Error::Failed("the file contains no offsets to import".to_owned()));
    }
    for plan in &mut plans {
        plan.kept_until = deadlines.get(&plan.group).copied();
    }
    let change = GroupChange::new(session, cluster, gathered, plans)?;
    Ok(Prepared::new(session, options, Kind::Import, change))
}

/// Returns until when the file's groups were kept, by their new names.
fn saved_deadlines(import: &Import) -> Result<BTreeMap<String, Timestamp>, Error> {
    let OffsetFile::Snapshot(snapshot) = &import.file else { return Ok(BTreeMap::new()) };
    let map = NameMap::new(&import.groups).map_err(Error::Usage)?;
    Ok(snapshot.kept_until().into_iter().map(|(group, time)| (map.name(&group).into_owned(), time)).collect())
}

/// Keeps the offsets of the chosen partitions, and gives the groups their new names.
fn filter_and_rename(
    mut groups: BTreeMap<String, Sources>,
    renamed: &[(String, String)],
    options: &Options,
) -> Result<BTreeMap<String, Sources>, Error> {
    if groups.is_empty() {
        // The caller reports an empty file. The checks below would blame a filter or a map instead.
        return Ok(groups);
    }
    TopicFilter::check_used(&options.topics, &groups.values().flat_map(BTreeMap::keys).collect())
        .map_err(Error::Usage)?;
    for sources in groups.values_mut() {
        sources.retain(|partition, _| options.takes(partition));
    }
    groups.retain(|_, sources| !sources.is_empty());

    let map = NameMap::new(renamed).map_err(Error::Usage)?;
    let names: BTreeSet<&str> = groups.keys().map(String::as_str).collect();
    map.check_used(&names).map_err(Error::Usage)?;
    map.check_apart(&names).map_err(Error::Usage)?;
    Ok(groups.into_iter().map(|(group, sources)| (map.name(&group).into_owned(), sources)).collect())
}

/// Sorts the offsets of a file by group. `default_group` is the value of `--group`, for a file that names no
/// groups.
fn by_group(file: OffsetFile, default_group: Option<&str>) -> Result<BTreeMap<String, Sources>, Error> {
    let names_groups = match &file {
        OffsetFile::Snapshot(_) => true,
        OffsetFile::Rows(Rows { rows, .. }) => rows.iter().any(|row| row.group.is_some()),
    };
    if names_groups && let Some(group) = default_group {
        return Err(Error::Usage(format!(
            "the file names its groups, so --group cannot be used; use --map-group OLD={}",
            shown_name(group)
        )));
    }
    let mut groups: BTreeMap<String, Sources> = BTreeMap::new();
    match file {
        OffsetFile::Snapshot(snapshot) => {
            for row in snapshot.rows {
                let Some(place) = row.place else { continue };
                let topic_id = place.topic_id();
                let Some(committed) = place.committed.clone() else { continue };
                let landmark = Landmark::from_snapshot(&place, committed.offset);
                let source = Source { topic_id, marks: place.marks, ..Source::new(committed, landmark) };
                groups.entry(row.group).or_default().insert(place.partition, source);
            }
        }
        OffsetFile::Rows(Rows { rows, .. }) => {
            for row in rows {
                let group = row.group.or_else(|| default_group.map(str::to_owned)).ok_or_else(|| {
                    Error::Usage("the file does not name the group; specify it with --group".to_owned())
                })?;
                let committed = Committed { offset: row.offset, leader_epoch: None, metadata: String::new() };
                let source = Source::new(committed, Landmark::without_time(row.offset));
                groups.entry(group).or_default().insert(row.partition, source);
            }
        }
    }
    Ok(groups)
}
