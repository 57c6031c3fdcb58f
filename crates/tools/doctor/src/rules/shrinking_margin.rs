//! The log start approaches the committed offset of a group.

use super::{Hit, Rule};
use crate::facts::{Facts, PartitionFacts};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::time::{HOUR_MS, span};
use crate::words::counted;

/// The maximum time until the log start reaches the offset.
const SOON_MS: i64 = HOUR_MS;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "shrinking-margin",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::SecondLook),
        finds: "the group has lag, and the start of the log came closer to its committed offset between the looks; at that rate it gets there within an hour",
        why: "retention deletes records faster than the group reads them; once it catches up, the group loses unread records",
        fix: "raise the topic's retention until the group has caught up",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(earlier) = facts.earlier.as_ref().filter(|earlier| earlier.ms > 0) else { return Vec::new() };
    super::partitions(facts, |group, one| {
        let (before, now) = (margin(earlier.partition(&group.group, one)?)?, margin(one)?);
        let lost = before - now;
        // A group without lag loses nothing, and the log start follows a protected one.
        if lost <= 0 || one.lag()? == 0 || group.is_protected_in(&one.topic) {
            return None;
        }
        // Between two commits of a member that keeps up, the start comes closer too.
        if one.has_reader && one.lag()? < now / 10 {
            return None;
        }
        let left_ms = now.saturating_mul(earlier.ms) / lost;
        if left_ms > SOON_MS {
            return None;
        }
        let message = format!(
            "retention came {} closer to the committed offset of {} within {}; at this rate it gets there in {}",
            counted(lost, "record"),
            one.name(),
            span(earlier.ms),
            span(left_ms)
        );
        let fix = Fix::topic_setting(&one.topic, "retention.ms=-1");
        Some((message, fix))
    })
}

/// The number of records between the log start and the committed offset.
fn margin(one: &PartitionFacts) -> Option<i64> {
    let (start, _) = one.ends()?;
    Some(one.committed()?.0 - start.0).filter(|margin| *margin >= 0)
}

#[cfg(test)]
mod tests {
    use milepost_model::Offset;

    use super::RULE;
    use crate::facts::{Earlier, Log};
    use crate::testing::{findings, partition};

    #[test]
    fn an_approaching_log_start_is_found() {
        let with = |then: i64, now: i64, offset: i64| {
            findings(&RULE, |facts| {
                let log = |start| Log::Ends { start: Offset(start), end: Offset(1_000), leader_epoch: None };
                facts.groups[0].partitions = vec![partition(0, offset)];
                let mut groups = facts.groups.clone();
                groups[0].partitions[0].log = log(then);
                facts.groups[0].partitions[0].log = log(now);
                facts.earlier = Some(Earlier::new(30_000, groups));
            })
        };
        assert_eq!(
            with(0, 10, 50),
            [
                "retention came 10 records closer to the committed offset of t:0 within 30 s; at this rate it gets there in 2 minutes"
            ]
        );
        assert!(with(0, 0, 50).is_empty());
        assert!(with(0, 1, 900).is_empty());
        // `below-log-start` reports this.
        assert!(with(0, 60, 50).is_empty());
        assert!(with(0, 10, 1_000).is_empty());
    }
}
