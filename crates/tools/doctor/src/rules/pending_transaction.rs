//! An open transaction has pending offsets for the group.

use super::{Hit, Rule};
use crate::facts::{Facts, PartitionFacts, Position};
use crate::finding::{Command, Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "pending-transaction",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "an open transaction is about to change a committed offset",
        why: "until the transaction ends, consumers with isolation.level=read_committed cannot fetch this offset, and it does not expire",
        fix: "check whether the transaction hangs with `milepost cluster abort-hanging --dry-run`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, |_, partition| hit(facts, partition))
}

fn hit(facts: &Facts, partition: &PartitionFacts) -> Option<(String, Fix)> {
    if partition.position != Position::Pending {
        return None;
    }
    // A hosted cluster may hide `__consumer_offsets`, and the command would fail there.
    let fix = if facts.cluster.offsets_topic.is_some() {
        Command::new("cluster abort-hanging", &[]).with_topic("__consumer_offsets").flag("--dry-run").into()
    } else {
        Fix::ByHand("if this lasts, ask the operator of the cluster whether a transaction hangs".to_owned())
    };
    Some((format!("an open transaction has a pending offset for {}", partition.name()), fix))
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::facts::Position;
    use crate::testing::findings;

    #[test]
    fn a_pending_offset_is_found() {
        let found = findings(&RULE, |facts| facts.groups[0].partitions[0].position = Position::Pending);
        assert_eq!(found, ["an open transaction has a pending offset for t:0"]);
        assert!(findings(&RULE, |_| ()).is_empty());
    }
}
