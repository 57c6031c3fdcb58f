//! `__consumer_offsets` has a single replica, although the cluster has more brokers.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "offsets-topic-one-replica",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "a partition of `__consumer_offsets` has one replica, and the cluster has several brokers",
        why: "with a single replica, losing one disk loses every committed offset on it",
        fix: "add replicas with `kafka-reassign-partitions`, and set `offsets.topic.replication.factor=3`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(topic) = &facts.cluster.offsets_topic else { return Vec::new() };
    let alone = topic.partitions.iter().filter(|replicas| replicas.all == 1).count();
    if alone == 0 || facts.cluster.brokers < 2 {
        return Vec::new();
    }
    let message = format!(
        "{alone} of {} partitions of __consumer_offsets have only one replica",
        topic.partitions.len()
    );
    let fix = "add replicas to __consumer_offsets with kafka-reassign-partitions, and set offsets.topic.replication.factor=3";
    vec![Hit::offsets_topic(message, Fix::ByHand(fix.to_owned()))]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::findings;

    #[test]
    fn a_single_replica_is_found_if_there_could_be_more() {
        let found =
            findings(&RULE, |facts| facts.cluster.offsets_topic.as_mut().unwrap().partitions[1].all = 1);
        assert_eq!(found, ["1 of 2 partitions of __consumer_offsets have only one replica"]);
        let one_broker = findings(&RULE, |facts| {
            facts.cluster.offsets_topic.as_mut().unwrap().partitions[1].all = 1;
            facts.cluster.brokers = 1;
        });
        assert!(one_broker.is_empty());
        assert!(findings(&RULE, |_| ()).is_empty());
    }
}
