//! Uniform, if members subscribe to different topics: members keep the partitions that they still subscribe
//! to, free partitions go to the member with the fewest, and then partitions move from members with more to
//! members with fewer.
//!
//! The *load* of a member is its number of partitions. The members of each subscription stay sorted by their
//! loads. So the work for a topic follows its partitions and the subscriptions that contain it, and not the
//! number of its subscribers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{PartitionIndex, TopicId};

use super::{Candidate, PartitionCounts, Subscriptions, partitions_of};
use crate::consumer::record::Assignment;
use crate::visits::visited;

/// How often all topics are balanced again. Two passes are usually enough; Kafka has the same limit.
const PASSES_MAX: usize = 16;

/// Members as pairs of their load and their index, the least loaded first.
type ByLoad = BTreeSet<(usize, usize)>;

pub(super) fn assign(members: &[Candidate<'_>], counts: &PartitionCounts) -> Vec<Assignment> {
    let subscriptions = Subscriptions::new(members.iter().map(|member| &member.topics));
    let mut by_id: BTreeMap<TopicId, Topic<'_>> = BTreeMap::new();
    for (&id, subscribed) in &subscriptions.by_topic {
        let Some(&partition_count) = counts.get(&id) else { continue };
        let subscriber_count = i64::try_from(subscriptions.member_count(subscribed)).unwrap_or(i64::MAX);
        let owners = BTreeMap::new();
        by_id.insert(id, Topic { id, partition_count, subscriptions: subscribed, subscriber_count, owners });
    }
    let mut loads = Loads::new(keep(members, &mut by_id), &subscriptions);

    let mut topics = in_order(by_id);
    for topic in &mut topics {
        fill(topic, counts, &mut loads);
    }
    for _ in 0..PASSES_MAX {
        let moved: usize = topics.iter_mut().map(|topic| even_out(topic, &mut loads)).sum();
        if moved == 0 {
            break;
        }
    }

    let mut assignments = vec![Assignment::default(); members.len()];
    for topic in topics {
        for (partition, owner) in topic.owners {
            assignments[owner].insert(topic.id, partition);
        }
    }
    assignments
}

/// A subscribed topic, and its distribution so far. Members are indexes into the list of candidates.
struct Topic<'a> {
    id: TopicId,
    partition_count: i32,
    subscriptions: &'a [usize],
    subscriber_count: i64,
    owners: BTreeMap<PartitionIndex, usize>,
}

/// The loads of all members.
struct Loads<'a> {
    by_member: Vec<usize>,
    by_subscription: Vec<ByLoad>,
    subscriptions: &'a Subscriptions,
}

impl<'a> Loads<'a> {
    fn new(by_member: Vec<usize>, subscriptions: &'a Subscriptions) -> Self {
        let by_load =
            |members: &Vec<usize>| members.iter().map(|&member| (by_member[member], member)).collect();
        let by_subscription = subscriptions.members.iter().map(by_load).collect();
        Self { by_member, by_subscription, subscriptions }
    }

    /// The least loaded member of each subscription that contains a topic.
    fn takers(&self, topic: &Topic<'_>) -> impl Iterator<Item = (usize, usize)> {
        let subscriptions = visited(topic.subscriptions.iter());
        subscriptions.filter_map(|subscription| self.by_subscription[*subscription].first()).copied()
    }

    /// Changes the load of a subscriber of a topic, and keeps the `takers` of that topic current.
    fn set(&mut self, member: usize, load: usize, takers: &mut ByLoad) {
        let peers = &mut self.by_subscription[self.subscriptions.by_member[member]];
        if let Some(taker) = peers.first() {
            takers.remove(taker);
        }
        peers.remove(&(self.by_member[member], member));
        peers.insert((load, member));
        self.by_member[member] = load;
        takers.extend(peers.first());
    }
}

/// Lets members keep the partitions that they subscribe to. Returns their loads.
fn keep(members: &[Candidate<'_>], topics: &mut BTreeMap<TopicId, Topic<'_>>) -> Vec<usize> {
    let mut loads = vec![0; members.len()];
    for (index, member) in members.iter().enumerate() {
        for (id, partition) in member.target.iter().filter(|(id, _)| member.topics.contains(id)) {
            let Some(topic) = topics.get_mut(&id) else { continue };
            if topic.owners.insert(partition, index).is_none() {
                loads[index] += 1;
            }
        }
    }
    loads
}

/// The order in which topics are distributed. Those with the most partitions for each subscriber come first,
/// because they leave the least choice.
fn in_order(topics: BTreeMap<TopicId, Topic<'_>>) -> Vec<Topic<'_>> {
    let mut topics: Vec<Topic<'_>> = topics.into_values().collect();
    topics.sort_by(|topic, other| {
        // The fractions are compared by cross-multiplying, which needs no division.
        let topic_share = i64::from(topic.partition_count) * other.subscriber_count;
        let other_share = i64::from(other.partition_count) * topic.subscriber_count;
        let by_subscribers = topic.subscriber_count.cmp(&other.subscriber_count);
        other_share.cmp(&topic_share).then(by_subscribers).then(topic.id.cmp(&other.id))
    });
    topics
}

/// Gives each free partition of a topic to the subscriber with the fewest partitions.
fn fill(topic: &mut Topic<'_>, counts: &PartitionCounts, loads: &mut Loads<'_>) {
    let partitions = visited(partitions_of(counts, topic.id));
    let free: Vec<PartitionIndex> =
        partitions.filter(|partition| !topic.owners.contains_key(partition)).collect();
    if free.is_empty() {
        return;
    }

    let mut takers: ByLoad = loads.takers(topic).collect();
    for partition in free {
        let Some(&(least, taker)) = takers.first() else { return };
        topic.owners.insert(partition, taker);
        loads.set(taker, least + 1, &mut takers);
    }
}

/// Moves partitions of a topic from the owner with the most to the subscriber with the fewest, while that
/// makes them more equal. Returns how many moved.
fn even_out(topic: &mut Topic<'_>, loads: &mut Loads<'_>) -> usize {
    let Some((least_load, _)) = loads.takers(topic).min() else { return 0 };
    // The least load never falls, so an owner that is near it has nothing to give.
    let mut spare: BTreeMap<usize, Vec<PartitionIndex>> = BTreeMap::new();
    for (&partition, &owner) in visited(topic.owners.iter()) {
        if least_load + 1 < loads.by_member[owner] {
            spare.entry(owner).or_default().push(partition);
        }
    }
    if spare.is_empty() {
        return 0;
    }

    let mut takers: ByLoad = loads.takers(topic).collect();
    let mut givers: ByLoad = spare.keys().map(|&owner| (loads.by_member[owner], owner)).collect();
    let mut moved = 0;
    while let Some((most, giver)) = givers.pop_last()
        && let Some(&(least, taker)) = takers.first()
        && least + 1 < most
    {
        let Some(partition) = spare.get_mut(&giver).and_then(Vec::pop) else { continue };
        topic.owners.insert(partition, taker);
        loads.set(giver, most - 1, &mut takers);
        loads.set(taker, least + 1, &mut takers);
        givers.insert((most - 1, giver));
        if givers.remove(&(least, taker)) {
            givers.insert((least + 1, taker));
        }
        moved += 1;
    }
    moved
}
