//! Finds the groups that have not read the records which a change of their topics may delete.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::offsets::{self, Moment};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::collect;
use milepost_kafka_admin::{GroupFacts, Lag, PartitionFacts, Reason, Totals};
use milepost_model::{Offset, Timestamp};

use crate::recorded::reading;
use crate::select::Filter;
use crate::{Error, Session};

/// The records of a topic that a change may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doomed {
    /// Any record but this many at the end of each partition.
    AllButLast(i64),
    /// The records before the first one of this time or later.
    Before(Timestamp),
}

/// A group that may lose unread records of one topic.
#[derive(Clone, Debug)]
pub struct GroupAtRisk {
    /// The group id.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The number of members, if it is known.
    pub members: Option<usize>,
    /// The lag in the topic, over the partitions in which it is known.
    pub lag: Option<i64>,
    /// The most unread records that the change deletes; `None` if that is unknown for a partition.
    pub loses: Option<i64>,
}

/// The result of a search for such groups.
#[derive(Debug, Default)]
pub struct AtRisk {
    /// The groups, the largest loss first.
    pub groups: Vec<GroupAtRisk>,
    /// The first reason why groups may be missing.
    pub gap: Option<Reason>,
}

/// For some partitions, the first offset that the change leaves. In the others it may delete every record.
type FirstKept = BTreeMap<TopicPartition, Offset>;

/// Searches all groups that the user may describe.
///
/// # Errors
/// If the cluster does not answer.
pub fn find(
    session: &Session,
    cluster: &mut Cluster,
    topics: &[String],
    doomed: Doomed,
) -> Result<AtRisk, Error> {
    let first_kept = first_kept_offsets(cluster, topics, doomed)?;
    let collect_part =
        |cluster: &mut Cluster, names: &[&str]| collect::groups_in_topics(cluster, names, topics);

    let mut at_risk = Vec::new();
    let mut first_unreadable = None;
    let listed = Filter::default().list_with(cluster, |cluster, names| {
        let owned_names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let subscriptions = reading::last_subscriptions(session, cluster, &owned_names)?;
        collect::ask_in_parts(cluster, names, collect_part, Error::from, |cluster, mut groups| {
            add_quiet_topics(cluster, &mut groups, &subscriptions, topics)?;
            for group in groups {
                at_risk.extend(topics.iter().filter_map(|topic| risk_in_topic(&group, topic, &first_kept)));
                if first_unreadable.is_none() {
                    first_unreadable = group.unknown.or(group.description.and_then(Result::err));
                }
            }
            Ok(())
        })
    })?;

    let loss = |row: &GroupAtRisk| row.loses.unwrap_or(i64::MAX);
    at_risk.sort_by(|left, right| loss(right).cmp(&loss(left)).then_with(|| left.group.cmp(&right.group)));
    Ok(AtRisk { groups: at_risk, gap: listed.refused.first().map(Reason::from).or(first_unreadable) })
}

/// Gives each stopped group the partitions of those `topics` to which it has subscribed without a commit.
fn add_quiet_topics(
    cluster: &mut Cluster,
    groups: &mut [GroupFacts],
    subscriptions: &BTreeMap<String, BTreeSet<String>>,
    topics: &[String],
) -> Result<(), ClientError> {
    let mut quiet_by_group = Vec::new();
    for group in groups.iter_mut().filter(|group| !group.has_members() && group.unknown.is_none()) {
        let Some(subscribed) = subscriptions.get(&group.group) else { continue };
        let mut quiet: BTreeSet<String> =
            topics.iter().filter(|topic| subscribed.contains(*topic)).cloned().collect();
        for facts in &group.partitions {
            quiet.remove(&*facts.partition.topic);
        }
        quiet_by_group.push((group, quiet));
    }

    let all_quiet = quiet_by_group.iter().flat_map(|(_, quiet)| quiet).cloned().collect();
    let partitions = collect::without_offsets(cluster, &all_quiet)?;
    for (group, quiet) in quiet_by_group {
        group
            .partitions
            .extend(partitions.iter().filter(|facts| quiet.contains(&*facts.partition.topic)).cloned());
    }
    Ok(())
}

fn first_kept_offsets(
    cluster: &mut Cluster,
    topics: &[String],
    doomed: Doomed,
) -> Result<FirstKept, ClientError> {
    let (moment, kept_count) = match doomed {
        Doomed::AllButLast(0) => return Ok(FirstKept::new()),
        Doomed::AllButLast(count) => (Moment::Latest, count),
        Doomed::Before(time) => (Moment::Time(time), 0),
    };
    // A partition that cannot be looked up gets no entry, so all of its records count.
    let by_topic = collect::partitions_of(cluster, &topics.iter().cloned().collect())?;
    let found = offsets::look_up_all(cluster, by_topic.into_values().flatten().flatten(), moment)?;
    Ok(found
        .into_iter()
        .filter_map(|(partition, first)| Some((partition, Offset(first.ok()??.offset.0 - kept_count))))
        .collect())
}

/// Returns `None` if the group does not read the topic, or has read all records that are deleted.
fn risk_in_topic(group: &GroupFacts, topic: &str, first_kept: &FirstKept) -> Option<GroupAtRisk> {
    let partitions: Vec<&PartitionFacts> =
        group.partitions.iter().filter(|facts| *facts.partition.topic == *topic).collect();
    let loses: Option<i64> = partitions.iter().map(|facts| unread_and_doomed(facts, first_kept)).sum();
    if loses == Some(0) {
        return None;
    }
    Some(GroupAtRisk {
        group: group.group.clone(),
        topic: topic.to_owned(),
        members: group.known().map(|description| description.members.len()),
        lag: Totals::from_partitions(partitions).lag,
        loses,
    })
}

/// Counts the offsets that the group has not read, and that the change deletes.
fn unread_and_doomed(facts: &PartitionFacts, first_kept: &FirstKept) -> Option<i64> {
    let log = facts.log.as_ref().ok()?;
    let doomed_end = first_kept.get(&facts.partition).copied().unwrap_or(log.end.offset);
    let doomed_from = |offset: Offset| (doomed_end.0 - offset.max(log.start.offset).0).max(0);
    match facts.lag() {
        // A share group has finished some records after its start offset, so its lag can be the smaller.
        Lag::Behind(lag) => Some(doomed_from(facts.position.next()?).min(lag)),
        // Without a usable offset, the group may have read nothing.
        Lag::Never | Lag::BeyondEnd(_) => Some(doomed_from(log.start.offset)),
        Lag::Unknown(_) => None,
    }
}
