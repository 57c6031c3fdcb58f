//! A sink connector of Kafka Connect reads nothing, although there are workers.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupKind, PartitionFacts};
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

/// Connect adds this prefix to the name of a sink connector to get its group id.
const PREFIX: &str = "connect-";

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "connector-not-running",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "records wait for a sink connector of Kafka Connect, workers are running, and no task of the connector reads",
        why: "the group of a connector whose tasks have failed has no members, and Connect does not restart failed tasks; to change the offsets, stop the connector and use Connect's REST API",
        fix: "check `GET /connectors/NAME/status` on a worker, then restart the failed tasks",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let running_workers =
        facts.groups.iter().find(|group| group.kind == Some(GroupKind::Connect) && group.has_members());
    let Some(workers) = running_workers else { return Vec::new() };

    super::groups(facts, |group| {
        let name = group.group.strip_prefix(PREFIX)?;
        let lag: i64 = group.partitions.iter().filter_map(PartitionFacts::waiting).sum();
        if group.kind != Some(GroupKind::Classic) || group.members? > 0 || lag == 0 {
            return None;
        }
        let message = format!(
            "no task of connector {name} is running (lag {lag}), though {} has workers",
            workers.group
        );
        let fix = format!(
            "check its status on a worker (GET /connectors/{name}/status), then restart failed tasks \
             (POST /connectors/{name}/restart?includeTasks=true&onlyFailed=true)"
        );
        Some((message, Fix::ByHand(fix)))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::facts::{GroupFacts, GroupKind};
    use crate::testing::findings;

    #[test]
    fn a_connector_without_tasks_is_found_beside_workers() {
        let with = |members: usize, workers: usize| {
            findings(&RULE, |facts| {
                facts.groups[0].group = "connect-sink".to_owned();
                facts.groups[0].members = Some(members);
                facts.groups.push(GroupFacts {
                    group: "the-workers".to_owned(),
                    kind: Some(GroupKind::Connect),
                    members: Some(workers),
                    ..GroupFacts::default()
                });
            })
        };
        assert_eq!(
            with(0, 2),
            ["no task of connector sink is running (lag 5), though the-workers has workers"]
        );
        assert!(with(1, 2).is_empty());
        assert!(with(0, 0).is_empty());
    }
}
