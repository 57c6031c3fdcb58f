//! A committed offset moved back several times.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, PartitionFacts};
use crate::finding::{Command, Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::time::moment;

/// The minimum number of rewinds. A single rewind may have been a reset.
const REWINDS_MIN: u32 = 2;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "rewinds",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::OffsetsTopic),
        finds: "a committed offset moved back more than once",
        why: "records are read again each time: a member commits old positions after a rebalance, or an older commit arrives after a newer one",
        fix: "look at the commits with `milepost offsets history --group GROUP`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, hit)
}

fn hit(group: &GroupFacts, partition: &PartitionFacts) -> Option<(String, Fix)> {
    let commits = partition.commits.filter(|commits| commits.rewinds >= REWINDS_MIN)?;
    let (from, to, time) = commits.last_rewind?;
    let message = format!(
        "the committed offset of {} went back {} times, last from {from} to {to} at {}",
        partition.name(),
        commits.rewinds,
        moment(time)
    );
    let fix = Command::new("offsets history", &[]).with("--group", group.group.as_str());
    let fix = fix.with_topic(partition.topic.as_str()).into();
    Some((message, fix))
}

#[cfg(test)]
mod tests {
    use milepost_model::Offset;

    use super::RULE;
    use crate::testing::{NOW, findings_of_commits};

    #[test]
    fn an_offset_that_moved_back_more_than_once_is_found() {
        let with = |times| {
            findings_of_commits(&RULE, |commits| {
                (commits.rewinds, commits.last_rewind) = (times, Some((Offset(9), Offset(4), NOW)));
            })
        };
        assert_eq!(
            with(2),
            ["the committed offset of t:0 went back 2 times, last from 9 to 4 at 2023-11-14T22:13:20Z"]
        );
        assert!(with(1).is_empty());
    }
}
