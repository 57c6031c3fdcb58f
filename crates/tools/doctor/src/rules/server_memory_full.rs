//! A milepost server has no memory for more state.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::words::size;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "server-memory-full",
        severity: Severity::Critical,
        exceptions: &[],
        needs: Some(Need::MilepostServer),
        finds: "the [memory of a milepost server is full](../operations.md#full-memory)",
        why: "it refuses new groups, offsets, topics, producers and transactional ids",
        fix: "raise `milepost.memory.max.bytes`, or find out which groups and topics nobody needs",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(usage) = facts.cluster.server.full_memory else { return Vec::new() };
    let message = format!(
        "the server refuses new groups, topics and producers, because its state takes {} of {}",
        size(usage.bytes),
        size(usage.max_bytes)
    );
    vec![Hit::cluster(message, Fix::ByHand(RULE.info.fix.to_owned()))]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::Usage;
    use crate::testing::findings;

    #[test]
    fn a_full_memory_is_named_with_its_limit() {
        let usage = Usage { bytes: 60_000_000, max_bytes: 64_000_000 };
        let found = findings(&RULE, |facts| facts.cluster.server.full_memory = Some(usage));
        assert_eq!(
            found,
            [
                "the server refuses new groups, topics and producers, because its state takes 60.0 MB of 64.0 MB"
            ]
        );
    }
}
