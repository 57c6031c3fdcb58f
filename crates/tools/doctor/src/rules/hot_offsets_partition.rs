//! Most active groups are stored in the same partition of `__consumer_offsets`.

use std::collections::BTreeMap;

use milepost_model::{PartitionIndex, partition_for};

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::time::HOUR_MS;

/// The minimum number of active groups.
const GROUPS_MIN: usize = 10;
/// The minimum number of partitions. With fewer, most groups in one partition are normal.
const PARTITIONS_MIN: usize = 4;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "hot-offsets-partition",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::OffsetsTopic),
        finds: "of ten or more groups that have members or committed in the last hour, more than half share one partition of `__consumer_offsets`, which has at least four",
        why: "one broker coordinates all of these groups, so its load or failure affects them all at once; the group's name determines the partition",
        fix: "if their coordinator is overloaded, let these groups commit less often",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let partitions = facts.cluster.offsets_topic.as_ref().map_or(0, |topic| topic.partitions.len());
    let Ok(count) = u32::try_from(partitions) else { return Vec::new() };
    let busy: Vec<&GroupFacts> = facts.groups.iter().filter(|group| is_busy(group, facts)).collect();
    if partitions < PARTITIONS_MIN || busy.len() < GROUPS_MIN {
        return Vec::new();
    }

    let mut groups_by_partition: BTreeMap<PartitionIndex, Vec<&str>> = BTreeMap::new();
    for group in &busy {
        groups_by_partition.entry(partition_for(&group.group, count)).or_default().push(&group.group);
    }
    let Some((hottest, groups)) = groups_by_partition.into_iter().max_by_key(|(_, groups)| groups.len())
    else {
        return Vec::new();
    };
    if groups.len() * 2 <= busy.len() {
        return Vec::new();
    }

    let message = format!(
        "{} of {} active groups, such as {}, are stored in partition {hottest} of __consumer_offsets",
        groups.len(),
        busy.len(),
        groups[0]
    );
    vec![Hit::offsets_topic(message, Fix::ByHand(RULE.info.fix.to_owned()))]
}

/// Whether the group has members or has committed within the last hour.
fn is_busy(group: &GroupFacts, facts: &Facts) -> bool {
    let is_recent = |last: i64| facts.now.is_some_and(|now| now.0 - last < HOUR_MS);
    let mut commits = group.partitions.iter().filter_map(|partition| partition.commits);
    group.has_members() || commits.any(|commits| is_recent(commits.last.0))
}

#[cfg(test)]
mod tests {
    use milepost_model::partition_for;

    use super::RULE;
    use crate::facts::GroupFacts;
    use crate::testing::findings;

    #[test]
    fn many_active_groups_in_one_partition_are_found() {
        let with = |at_home: usize, elsewhere: usize| {
            findings(&RULE, |facts| {
                let topic = facts.cluster.offsets_topic.as_mut().unwrap();
                let replicas = topic.partitions[0];
                topic.partitions = vec![replicas; 50];
                let named = |is_home: bool| {
                    (0..)
                        .map(|number| format!("g{number}"))
                        .filter(move |name| (partition_for(name, 50).0 == 42) == is_home)
                };
                let names = named(true).take(at_home).chain(named(false).take(elsewhere));
                let group = |group| GroupFacts { group, members: Some(1), ..GroupFacts::default() };
                facts.groups = names.map(group).collect();
            })
        };
        assert_eq!(
            with(8, 7),
            ["8 of 15 active groups, such as g1, are stored in partition 42 of __consumer_offsets"]
        );
        assert!(with(8, 8).is_empty());
        assert!(with(9, 0).is_empty());
    }
}
