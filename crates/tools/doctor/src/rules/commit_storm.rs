//! An offset is committed far more often than necessary.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, PartitionFacts};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};

/// Ten commits a second: the consumer commits every record, or commits without a pause.
const COMMITS_PER_MINUTE_MIN: u32 = 600;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "commit-storm",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::OffsetsTopic),
        finds: "a partition's offset was committed 600 times or more within a minute, which is ten times a second",
        why: "each commit is a replicated write; a consumer that commits after every record slows down the coordinator for other groups too",
        fix: "make the members commit once per second or every few hundred records",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, hit)
}

fn hit(group: &GroupFacts, partition: &PartitionFacts) -> Option<(String, Fix)> {
    let count = partition.commits?.most_a_minute;
    if count < COMMITS_PER_MINUTE_MIN {
        return None;
    }
    let fix =
        format!("make the members of {} commit once per second or every few hundred records", group.group);
    Some((format!("{} was committed {count} times within one minute", partition.name()), Fix::ByHand(fix)))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::findings_of_commits;

    #[test]
    fn ten_commits_a_second_are_found() {
        let with = |count| findings_of_commits(&RULE, |commits| commits.most_a_minute = count);
        assert_eq!(with(600), ["t:0 was committed 600 times within one minute"]);
        assert!(with(599).is_empty());
    }
}
