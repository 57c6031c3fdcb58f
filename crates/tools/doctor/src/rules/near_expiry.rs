//! Committed offsets are about to expire.

use milepost_model::Timestamp;

use super::{Hit, Rule};
use crate::expiry::{expires, retention_ms};
use crate::facts::{Facts, GroupFacts, GroupKind, Log, PartitionFacts, Position};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::time::{DAY_MS, moment, span};

/// How long before the expiry the rule reports it, unless the whole retention time is not much longer.
const NEAR_MS: i64 = DAY_MS;
/// The rule reports it at most during this part (one nth) of the retention time.
const NEAR_PART: i64 = 4;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "near-expiry",
        severity: Severity::Warning,
        exceptions: &[],
        needs: Some(Need::OffsetsTopic),
        finds: "committed offsets expire within a day, or within a quarter of the retention time if that is shorter",
        why: "once offsets have expired, auto.offset.reset applies: the group reads everything again, or skips records written in the meantime",
        fix: "start a member, or save the offsets with `milepost group snapshot create`; where another commit renews them, the finding has that command",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(now) = facts.now else { return Vec::new() };
    super::groups(facts, |group| {
        let existing = group.partitions.iter().filter(|partition| partition.log != Log::Gone);
        let soon: Vec<i64> =
            existing.filter_map(|partition| near_end_ms(facts, group, partition, now)).collect();
        let first = *soon.iter().min()?;
        let message = format!(
            "the offsets of {} of {} partitions start to expire at {}, in {}",
            soon.len(),
            group.partitions.iter().filter(|one| one.position != Position::Never).count(),
            moment(Timestamp(first)),
            span((first - now.0).max(0))
        );
        Some((message, fix(group)))
    })
}

/// When the offset expires, if that is near.
fn near_end_ms(facts: &Facts, group: &GroupFacts, partition: &PartitionFacts, now: Timestamp) -> Option<i64> {
    let end = expires(facts, group, partition)?;
    let commits = partition.commits?;
    let lifetime_ms = match commits.expires {
        Some(explicit) => explicit.0.saturating_sub(commits.last.0),
        None => retention_ms(facts, group)?,
    };
    let is_near = end.0.saturating_sub(now.0) < NEAR_MS.min(lifetime_ms / NEAR_PART);
    is_near.then_some(end.0)
}

fn fix(group: &GroupFacts) -> Fix {
    // Another commit only helps if the retention time counts from the last commit.
    let counts_from_commit = matches!(group.kind, Some(GroupKind::OffsetsOnly | GroupKind::Consumer));
    if !counts_from_commit || group.members != Some(0) {
        let keep = format!(
            "start a member of {} that reads these topics, or save its offsets with milepost group snapshot create",
            group.group
        );
        return Fix::ByHand(keep);
    }
    Fix::commit_again(&group.group).flag("--all-topics").flag("--renew").into()
}

#[cfg(test)]
mod tests {
    use milepost_model::Timestamp;

    use super::RULE;
    use crate::facts::{GroupKind, Retention};
    use crate::finding::{Command, Fix};
    use crate::testing::{DAY_MS, NOW, findings, well};

    #[test]
    fn another_commit_is_recommended_only_if_it_helps() {
        let fix = |kind: GroupKind| {
            let mut facts = well();
            let group = &mut facts.groups[0];
            (group.kind, group.state, group.members) = (Some(kind), Some("Empty".to_owned()), Some(0));
            group.partitions[0].commits.as_mut().unwrap().last = Timestamp(NOW.0 - 7 * DAY_MS);
            RULE.find(&facts).remove(0).fix
        };
        let again = Command::new("group reset", &["g", "+0"])
            .flag("--keep-metadata")
            .flag("--all-topics")
            .flag("--renew");
        let again = Fix::from(again);
        assert_eq!(fix(GroupKind::OffsetsOnly), again);
        assert_eq!(fix(GroupKind::Consumer), again);
        assert!(matches!(fix(GroupKind::Classic), Fix::ByHand(_)));
        assert!(matches!(fix(GroupKind::Connect), Fix::ByHand(_)));
    }

    /// Findings for a group without members whose last commit has this age; the retention time is seven days.
    fn with(kind: GroupKind, age_ms: i64, empty_ms: Option<i64>) -> Vec<String> {
        findings(&RULE, |facts| {
            let group = &mut facts.groups[0];
            (group.kind, group.state, group.members) = (Some(kind), Some("Empty".to_owned()), Some(0));
            group.empty_since = empty_ms.map(|ms| Timestamp(NOW.0 - ms));
            group.partitions[0].commits.as_mut().unwrap().last = Timestamp(NOW.0 - age_ms);
        })
    }

    #[test]
    fn an_expiry_within_a_day_is_found_with_its_time() {
        let found = ["the offsets of 1 of 1 partitions start to expire at 2023-11-15T10:13:20Z, in 12 hours"];
        let old_ms = 6 * DAY_MS + DAY_MS / 2;
        assert_eq!(with(GroupKind::OffsetsOnly, old_ms, None), found);
        assert_eq!(with(GroupKind::Consumer, old_ms, None), found);
        assert_eq!(with(GroupKind::Classic, old_ms, Some(old_ms)), found);
        assert!(with(GroupKind::OffsetsOnly, 5 * DAY_MS, None).is_empty());
        // The retention time counts from when the last member left.
        assert!(with(GroupKind::Classic, old_ms, Some(DAY_MS)).is_empty());
    }

    #[test]
    fn a_group_with_members_loses_only_offsets_of_other_topics() {
        let with = |topic: &str| {
            findings(&RULE, |facts| {
                let group = &mut facts.groups[0];
                group.subscribed = Some([topic.to_owned()].into());
                group.partitions[0].commits.as_mut().unwrap().last = Timestamp(NOW.0 - 7 * DAY_MS);
            })
        };
        assert_eq!(
            with("other"),
            ["the offsets of 1 of 1 partitions start to expire at 2023-11-14T22:13:20Z, in 0 s"]
        );
        assert!(with("t").is_empty());
    }

    #[test]
    fn the_retention_of_the_group_counts() {
        let is_found = |retention: Retention, age_ms: i64| {
            let found = findings(&RULE, |facts| {
                let group = &mut facts.groups[0];
                (group.kind, group.members, group.retention) =
                    (Some(GroupKind::OffsetsOnly), Some(0), retention);
                group.partitions[0].commits.as_mut().unwrap().last = Timestamp(NOW.0 - age_ms);
            });
            !found.is_empty()
        };
        assert!(is_found(Retention::OfCluster, 7 * DAY_MS) && is_found(Retention::OwnMs(DAY_MS), DAY_MS));
        assert!(
            !is_found(Retention::OwnMs(30 * DAY_MS), 7 * DAY_MS) && !is_found(Retention::Forever, 7 * DAY_MS)
        );
    }
}
