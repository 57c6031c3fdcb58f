//! The committed offset is negative.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, PartitionFacts, Position};
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;
use crate::moves;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "negative-offset",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "an offset below 0 is committed",
        why: "consumers treat it as no commit and apply auto.offset.reset; other tools fail or omit the partition; clients commit it by mistake before they have read anything",
        fix: "undo that commit if the history has it; otherwise move the group to `earliest` in this partition with `milepost group reset`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, |group, partition| hit(facts, group, partition))
}

fn hit(facts: &Facts, group: &GroupFacts, partition: &PartitionFacts) -> Option<(String, Fix)> {
    if partition.position != Position::Negative {
        return None;
    }
    let fix = match facts.outside_commits.get(&(group.group.clone(), partition.name())) {
        Some(event) => moves::undo(&group.group, event).with_topic(partition.name()),
        None => moves::begin_at_start(&group.group, partition.name()),
    };
    Some((format!("{} has a negative committed offset", partition.name()), fix.into()))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::facts::Position;
    use crate::testing::findings;

    #[test]
    fn a_negative_offset_is_found() {
        let with = |position| findings(&RULE, |facts| facts.groups[0].partitions[0].position = position);
        assert_eq!(with(Position::Negative), ["t:0 has a negative committed offset"]);
        assert!(with(Position::Never).is_empty());
    }
}
