//! The same offset is committed repeatedly, although records wait.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, PartitionFacts};
use crate::finding::{Command, Fix, Severity};
use crate::info::{Need, RuleInfo};

/// The minimum number of commits of the same offset.
const UNMOVED_MIN: u32 = 20;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "commits-without-progress",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::OffsetsTopic),
        finds: "the same offset was committed twenty times or more while records wait",
        why: "a member is alive and commits but does not advance: it fails on the same record each time, or has paused the partition",
        fix: "look at the next record with `milepost group peek`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, hit)
}

fn hit(group: &GroupFacts, partition: &PartitionFacts) -> Option<(String, Fix)> {
    let commits = partition.commits?;
    if commits.unmoved < UNMOVED_MIN {
        return None;
    }
    let lag = partition.waiting()?;
    let message = format!(
        "{} was committed {} times at offset {} without progress (lag {lag})",
        partition.name(),
        commits.unmoved,
        commits.offset
    );
    Some((message, Command::new("group peek", &[&group.group]).with_topic(partition.name()).into()))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::{findings, findings_of_commits, partition};

    #[test]
    fn repeated_commits_of_one_offset_are_found_while_records_wait() {
        let with = |times| findings_of_commits(&RULE, |commits| commits.unmoved = times);
        assert_eq!(with(20), ["t:0 was committed 20 times at offset 5 without progress (lag 5)"]);
        assert!(with(19).is_empty());
        let at_end = findings(&RULE, |facts| {
            facts.groups[0].partitions = vec![partition(0, 10)];
            facts.groups[0].partitions[0].commits.as_mut().unwrap().unmoved = 20;
        });
        assert!(at_end.is_empty());
    }
}
