//! A member committed for a partition that another member owned.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, SuspectFacts, Suspicion};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "foreign-commit",
        severity: Severity::Warning,
        exceptions: &[(Severity::Notice, "if the server refused the commit")],
        needs: Some(Need::MilepostServer),
        finds: "in the last day a member committed for a partition that another member owned",
        why: "a member that commits after it has lost a partition overwrites the position of the new owner, so records are read again or skipped",
        fix: "set `milepost.commit.guard.enable=true` for the group, and make the consumer drop the pending commits of a partition that it loses",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let mut hits = super::suspects(facts, stored);
    for hit in super::suspects(facts, refused) {
        hits.push(hit.with_severity(Severity::Notice));
    }
    hits
}

fn stored(group: &GroupFacts, suspect: &SuspectFacts) -> Option<(String, Fix)> {
    if suspect.suspicion != Suspicion::ForeignStored {
        return None;
    }
    let outcome = match suspect.before {
        Some(before) => format!("it replaced {before}"),
        None => "it was stored".to_owned(),
    };
    Some((message(suspect, &outcome), Fix::group_setting(&group.group, "milepost.commit.guard.enable=true")))
}

fn refused(_: &GroupFacts, suspect: &SuspectFacts) -> Option<(String, Fix)> {
    if suspect.suspicion != Suspicion::ForeignRefused {
        return None;
    }
    let fix = "drop the pending commits of a partition when the consumer loses it";
    Some((message(suspect, "the server refused it"), Fix::ByHand(fix.to_owned())))
}

fn message(suspect: &SuspectFacts, outcome: &str) -> String {
    format!(
        "member {} committed {} for {}:{}, which another member owned, and {outcome} ({})",
        suspect.member_id,
        suspect.offset,
        suspect.topic,
        suspect.partition,
        suspect.how_often()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{DAY_MS, NOW, findings, suspect};

    #[test]
    fn a_foreign_commit_of_the_last_day_is_found_with_its_member() {
        let with = |commit| findings(&RULE, |facts| facts.groups[0].suspects = vec![commit]);
        assert_eq!(
            with(SuspectFacts { count: 3, ..suspect(Suspicion::ForeignStored) }),
            ["member z committed 1 for t:0, which another member owned, and it replaced 10 \
              (3 times in this group, last at 2023-11-14T22:13:20Z)"]
        );
        let refused = with(suspect(Suspicion::ForeignRefused));
        assert!(refused[0].ends_with("and the server refused it (at 2023-11-14T22:13:20Z)"), "{refused:?}");
        assert!(with(suspect(Suspicion::Rewind)).is_empty());
        assert!(
            with(SuspectFacts { time: NOW.plus_ms(-DAY_MS), ..suspect(Suspicion::ForeignStored) }).is_empty()
        );
    }
}
