//! The checkpoints of a milepost cluster approach the limit of its format level.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::{Need, RuleInfo};
use crate::words::size;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "checkpoint-near-limit",
        severity: Severity::Warning,
        exceptions: &[],
        needs: Some(Need::MilepostServer),
        finds: "a checkpoint of a milepost cluster has half of [the size that its format level allows](../limits.md#what-the-server-stores)",
        why: "at the limit no checkpoint ends any more, and the cluster refuses records",
        fix: "update all servers, and run `milepost cluster upgrade`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(usage) = facts.cluster.server.large_checkpoint else { return Vec::new() };
    let message = format!(
        "a checkpoint of the cluster has {}, and its format level allows {}",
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
    fn a_large_checkpoint_is_named_with_its_limit() {
        let usage = Usage { bytes: 60_000_000, max_bytes: 64_000_000 };
        let found = findings(&RULE, |facts| facts.cluster.server.large_checkpoint = Some(usage));
        assert_eq!(found, ["a checkpoint of the cluster has 60.0 MB, and its format level allows 64.0 MB"]);
    }
}
