//! A commit or a rebalance of a group does not fit one batch of `__consumer_offsets`.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupKind};
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};

/// The id of the rule.
pub const WRITE_TOO_LARGE: &str = "write-too-large";

/// Consumers try again within seconds. So after this long without a refusal, the group has shrunk or stopped.
const RECENT_MS: i64 = 600_000;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: WRITE_TOO_LARGE,
        severity: Severity::Critical,
        exceptions: &[],
        needs: Some(Need::MilepostServer),
        finds: "in the last ten minutes, a commit or a rebalance was too large for `__consumer_offsets`",
        why: "each further attempt fails too, and clients only learn of an unknown server error",
        fix: "raise `max.message.bytes` of `__consumer_offsets`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let mut hits = Vec::new();
    for (group, write) in &facts.oversized {
        if facts.now.is_some_and(|now| now >= write.time.plus_ms(RECENT_MS)) {
            continue;
        }
        if write.is_rebalance && has_rebalanced_since(facts, group) {
            continue;
        }

        // Smaller commits of the group may have succeeded since.
        let problem = if write.is_rebalance { "the group cannot rebalance" } else { "a commit was refused" };
        let message = format!(
            "{problem}: its write has {} bytes, and the limit is {}",
            write.size_bytes, write.limit_bytes
        );
        let setting = format!("{}={}", write.setting, write.suggested_bytes);
        hits.push(Hit::group(group, message, Fix::topic_setting("__consumer_offsets", &setting)));
    }
    hits
}

/// Whether a later rebalance has succeeded, because members or topics are gone. Only a classic group shows
/// that: a group of KIP-848 stays `Stable` while its heartbeats are refused.
fn has_rebalanced_since(facts: &Facts, name: &str) -> bool {
    let Some(group) = facts.groups.iter().find(|group| group.group == name) else { return false };
    group.kind != Some(GroupKind::Consumer) && group.state.as_deref() == Some("Stable")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::OversizedFacts;
    use crate::testing::{NOW, findings};

    fn refuse(facts: &mut Facts, is_rebalance: bool, age_ms: i64) {
        let write = OversizedFacts {
            is_rebalance,
            time: NOW.plus_ms(-age_ms),
            size_bytes: 1_300_000,
            limit_bytes: 1_048_588,
            setting: "max.message.bytes".to_owned(),
            suggested_bytes: 3_000_000,
        };
        facts.oversized.insert("g".to_owned(), write);
    }

    #[test]
    fn a_recent_refusal_is_found_unless_a_later_rebalance_has_succeeded() {
        let with = |is_rebalance, state: &str, age_ms: i64| {
            findings(&RULE, |facts| {
                facts.groups[0].state = Some(state.to_owned());
                refuse(facts, is_rebalance, age_ms);
            })
        };
        assert_eq!(
            with(true, "PreparingRebalance", 0),
            ["the group cannot rebalance: its write has 1300000 bytes, and the limit is 1048588"]
        );
        assert!(with(false, "Stable", RECENT_MS - 1)[0].starts_with("a commit was refused"));
        assert!(with(false, "Stable", RECENT_MS).is_empty());
        assert!(with(true, "Stable", 0).is_empty());
    }

    #[test]
    fn a_refusal_is_found_in_a_stable_group_of_kip_848() {
        let found = findings(&RULE, |facts| {
            facts.groups[0].kind = Some(GroupKind::Consumer);
            refuse(facts, true, 0);
        });
        assert_eq!(found.len(), 1);
    }

    #[test]
    fn a_refusal_is_found_for_a_group_that_does_not_exist() {
        let found = findings(&RULE, |facts| {
            facts.groups.clear();
            refuse(facts, false, 0);
        });
        assert_eq!(found.len(), 1);
    }
}
