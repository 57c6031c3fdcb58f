//! When the offsets of stopped groups expire, for the metrics of `milepost exporter`.
//!
//! Only the checks know that. The polls show each time for as long as its group has no members, and its
//! offsets stand still.

use std::collections::BTreeMap;

use milepost_doctor::{Facts, GroupFacts, Position, expires};
use milepost_metrics::Group;
use milepost_model::Timestamp;

/// The stopped groups of the last check, and their topics.
#[derive(Debug, Default)]
pub struct Expiries {
    groups: BTreeMap<String, BTreeMap<String, TopicExpiry>>,
}

#[derive(Debug, Default)]
struct TopicExpiry {
    /// The sum of the group's offsets in the topic. It shows whether an offset has moved.
    offset_sum: i64,
    /// The earliest expiry of these offsets.
    expires: Option<Timestamp>,
}

impl Expiries {
    /// Adds the known expiries to the metrics of a group.
    pub fn complete(&mut self, group: &mut Group) {
        if group.members > 0 {
            self.groups.remove(&*group.group);
        }
        let Some(known) = self.groups.get(&*group.group) else { return };

        let topics = std::mem::take(&mut group.topics).into_iter().map(|topic| {
            // A commit postpones the expiry, so what was read before is void once the offsets have moved.
            let unmoved = known.get(&*topic.topic).filter(|known| known.offset_sum == topic.offset_sum);
            topic.expiring(unmoved.and_then(|known| known.expires).map(|time| time.0))
        });
        group.topics = topics.collect();
    }

    /// Takes the expiries from a check of all groups.
    pub fn learn(&mut self, facts: &Facts) {
        let mut earlier = std::mem::take(&mut self.groups);
        for group in facts.groups.iter().filter(|group| group.members.unwrap_or(0) == 0) {
            let has_commit_times = group.partitions.iter().any(|partition| partition.commits.is_some());
            // A metric cannot say what it assumes.
            if has_commit_times && !facts.cluster.is_retention_assumed {
                self.groups.insert(group.group.clone(), by_topic(facts, group));
            } else {
                self.groups.extend(earlier.remove_entry(&group.group));
            }
        }
    }
}

fn by_topic(facts: &Facts, group: &GroupFacts) -> BTreeMap<String, TopicExpiry> {
    let mut topics: BTreeMap<String, TopicExpiry> = BTreeMap::new();
    for partition in &group.partitions {
        let Position::Committed { offset, .. } = partition.position else { continue };
        let topic = topics.entry(partition.topic.clone()).or_default();
        topic.offset_sum = topic.offset_sum.saturating_add(offset.0);
        topic.expires = topic.expires.into_iter().chain(expires(facts, group, partition)).min();
    }
    topics
}

#[cfg(test)]
mod tests {
    use milepost_doctor::{CommitFacts, GroupKind, Log, PartitionFacts, Retention};
    use milepost_metrics::{GroupPartition, GroupTopic};
    use milepost_model::{Offset, PartitionIndex};

    use super::*;

    const DAY_MS: i64 = 86_400_000;

    /// Looks at a group with lag. Returns the expiry that it gets.
    fn look(expiries: &mut Expiries, members: usize, offset: i64) -> Option<i64> {
        let partitions = vec![GroupPartition { partition: 0, offset: Some(offset), lag: Some(1) }];
        let topics = vec![GroupTopic::new("t".into(), partitions)];
        let mut group =
            Group { group: "g".into(), protocol: "classic".into(), state: "Empty".into(), members, topics };
        expiries.complete(&mut group);
        group.topics[0].expires_ms
    }

    fn committed_at_0(retention_ms: i64) -> Facts {
        let facts = PartitionFacts {
            topic: "t".to_owned(),
            partition: PartitionIndex(0),
            position: Position::Committed { offset: Offset(5), leader_epoch: None, metadata: String::new() },
            log: Log::Unknown,
            has_reader: false,
            commits: Some(CommitFacts::first(Offset(5), Timestamp(0))),
        };
        let group = GroupFacts {
            group: "g".to_owned(),
            state: Some("Empty".to_owned()),
            members: Some(0),
            kind: Some(GroupKind::OffsetsOnly),
            retention: Retention::OwnMs(retention_ms),
            partitions: vec![facts],
            ..GroupFacts::default()
        };
        Facts { groups: vec![group], ..Facts::default() }
    }

    #[test]
    fn an_expiry_shows_while_its_group_stands_still() {
        let mut expiries = Expiries::default();
        let mut facts = committed_at_0(7 * DAY_MS);
        expiries.learn(&facts);
        assert_eq!(look(&mut expiries, 0, 5), Some(7 * DAY_MS));

        facts.groups[0].partitions[0].commits = None;
        expiries.learn(&facts);
        assert_eq!(look(&mut expiries, 0, 5), Some(7 * DAY_MS), "a check without the log changes nothing");
        assert_eq!(look(&mut expiries, 0, 6), None);
        assert_eq!(look(&mut expiries, 1, 5), None);
        assert_eq!(look(&mut expiries, 0, 5), None, "the member has moved the expiry");
    }
}
