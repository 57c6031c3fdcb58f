//! Where the other groups are in the partitions of one group.

use std::collections::BTreeMap;

use milepost_client::groups::{self, GroupListing, ListFilter, Pending, PerGroup};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::{GroupFacts, Reason};
use milepost_model::Offset;

use super::{answer, why};
use milepost_assess::{Answer, OtherGroups};

/// Kafka cannot tell who reads a topic, so the offsets of all groups must be read. With more groups than
/// this, that would cost more than all the rest of a look.
const GROUPS_MAX: usize = 1_000;

/// The committed offsets of all groups.
pub(super) type OtherOffsets = BTreeMap<String, OtherGroup>;

pub(super) struct OtherGroup {
    has_members: bool,
    offsets: BTreeMap<TopicPartition, Offset>,
}

/// Returns why not, if any group cannot be read, because that group may be the one that matters.
pub(super) fn read(cluster: &mut Cluster) -> Result<Answer<OtherOffsets>, ClientError> {
    let mut committed = PerGroup::new();
    let read_offsets = |cluster: &mut Cluster, listings: &[&GroupListing]| {
        if committed.len() + listings.len() <= GROUPS_MAX {
            let names: Vec<&str> = listings.iter().map(|listing| listing.group.as_str()).collect();
            committed.extend(groups::committed(cluster, &names, Pending::Passed)?);
        }
        Ok(())
    };
    let listed =
        match answer(groups::list_with(cluster, &ListFilter::default(), |error| error, read_offsets))? {
            Ok(listed) => listed,
            Err(why) => return Ok(Err(why)),
        };
    if let Some(refusal) = listed.refused.first() {
        return Ok(Err(why(&refusal.into())));
    }
    if listed.groups.len() > GROUPS_MAX {
        return Ok(Err(format!("the cluster has more than {GROUPS_MAX}")));
    }

    let mut all = OtherOffsets::new();
    for (group, commits) in committed {
        let offsets = match commits.map_err(Reason::from) {
            Ok(commits) => offsets(commits),
            Err(reason) if reason.is_gone() => continue,
            Err(reason) => return Ok(Err(why_without_name(&reason))),
        };
        let has_members = listed.groups.get(&group).is_some_and(has_members);
        all.insert(group, OtherGroup { has_members, offsets });
    }
    Ok(Ok(all))
}

/// The message of the error may name a group that the web UI's roles hide.
fn why_without_name(reason: &Reason) -> String {
    let code = reason.code().map(|code| format!(" [{code}]")).unwrap_or_default();
    format!("the offsets of a group cannot be read{code}")
}

fn has_members(listing: &GroupListing) -> bool {
    listing.state.as_deref().is_some_and(|state| !matches!(state, "Empty" | "Dead"))
}

fn offsets(commits: groups::Commits) -> BTreeMap<TopicPartition, Offset> {
    commits.into_iter().filter_map(|(partition, commit)| Some((partition, commit.ok()??.offset))).collect()
}

/// Counts the other groups. It names none, because the web UI's roles may hide them from the reader.
pub(super) fn compare(all: &OtherOffsets, group: &GroupFacts) -> BTreeMap<TopicPartition, OtherGroups> {
    let mut compared: BTreeMap<TopicPartition, OtherGroups> = BTreeMap::new();
    for facts in &group.partitions {
        let Some(own) = facts.position.next() else { continue };
        let others = all.iter().filter(|(name, _)| **name != group.group);
        for (_, other) in others {
            let Some(offset) = other.offsets.get(&facts.partition) else { continue };
            let counts = compared.entry(facts.partition.clone()).or_default();
            counts.offset = own.0.unsigned_abs();
            if *offset == own && other.has_members {
                counts.at_same_offset += 1;
            } else if *offset > own {
                counts.ahead += 1;
            }
        }
    }
    compared
}
