//! Partitions of `__consumer_offsets` have fewer in-sync replicas than a write needs.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "offsets-topic-below-min-in-sync",
        severity: Severity::Critical,
        exceptions: &[],
        needs: None,
        finds: "`__consumer_offsets` has fewer replicas in sync than `min.insync.replicas` requires, so commits fail",
        why: "the cluster rejects all commits of the groups stored there with NOT_ENOUGH_REPLICAS; after a restart these groups resume from old offsets",
        fix: "start the missing brokers",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(topic) = &facts.cluster.offsets_topic else { return Vec::new() };
    let Some(min_in_sync) = topic.min_in_sync else { return Vec::new() };
    let short = topic.partitions.iter().filter(|replicas| replicas.in_sync < min_in_sync).count();
    if short == 0 {
        return Vec::new();
    }
    let message = format!(
        "{short} of {} partitions of __consumer_offsets have fewer in-sync replicas than min.insync.replicas={min_in_sync}",
        topic.partitions.len()
    );
    vec![Hit::offsets_topic(message, Fix::ByHand("start the missing brokers".to_owned()))]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::findings;

    #[test]
    fn too_few_replicas_in_sync_are_found() {
        let found =
            findings(&RULE, |facts| facts.cluster.offsets_topic.as_mut().unwrap().partitions[0].in_sync = 1);
        assert_eq!(
            found,
            [
                "1 of 2 partitions of __consumer_offsets have fewer in-sync replicas than min.insync.replicas=2"
            ]
        );
        let enough =
            findings(&RULE, |facts| facts.cluster.offsets_topic.as_mut().unwrap().partitions[0].in_sync = 2);
        assert!(enough.is_empty());
    }
}
