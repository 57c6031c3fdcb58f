//! The database of a milepost cluster acknowledges commits that no standby has.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "store-without-standby",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "the database of a milepost cluster has no [synchronous standby](../stores.md#synchronous-standby)",
        why: "a failover of the database, or the loss of its disk, loses acknowledged records and committed offsets",
        fix: "name a standby in PostgreSQL's `synchronous_standby_names`, unless the service copies its disks synchronously",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    if facts.cluster.store_has_standby != Some(false) {
        return Vec::new();
    }
    let message = "the database of the cluster has no synchronous standby";
    let fix = "name a standby in synchronous_standby_names of PostgreSQL, unless the service copies its disks synchronously";
    vec![Hit::cluster(message.to_owned(), Fix::ByHand(fix.to_owned()))]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::testing::findings;

    #[test]
    fn only_a_database_without_a_standby_is_found() {
        let found = |has_one| findings(&RULE, |facts| facts.cluster.store_has_standby = has_one);
        assert_eq!(found(Some(false)), ["the database of the cluster has no synchronous standby"]);
        assert!(found(Some(true)).is_empty() && found(None).is_empty());
    }
}
