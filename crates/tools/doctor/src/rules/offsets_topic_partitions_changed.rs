//! `__consumer_offsets` has another number of partitions than the brokers' setting.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "offsets-topic-partitions-changed",
        severity: Severity::Critical,
        exceptions: &[],
        needs: None,
        finds: "the number of partitions of `__consumer_offsets` differs from `offsets.topic.num.partitions`",
        why: "the number of partitions determines where a group's offsets are stored; with a different number, groups do not find their committed offsets",
        fix: "set `offsets.topic.num.partitions` to the topic's number on every broker, and never change it",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(topic) = &facts.cluster.offsets_topic else { return Vec::new() };
    let Some(configured) = facts.cluster.offsets_partitions else { return Vec::new() };
    let actual = topic.partitions.len();
    if actual == configured {
        return Vec::new();
    }

    let message =
        format!("__consumer_offsets has {actual} partitions, but offsets.topic.num.partitions={configured}");
    let fix = format!("set offsets.topic.num.partitions={actual} on every broker, and never change it");
    vec![Hit::offsets_topic(message, Fix::ByHand(fix))]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::findings;

    #[test]
    fn another_number_of_partitions_is_found() {
        let found = findings(&RULE, |facts| facts.cluster.offsets_partitions = Some(50));
        assert_eq!(found, ["__consumer_offsets has 2 partitions, but offsets.topic.num.partitions=50"]);
        assert!(findings(&RULE, |facts| facts.cluster.offsets_partitions = None).is_empty());
        assert!(findings(&RULE, |_| ()).is_empty());
    }
}
