//! There are many empty groups that tools probably created for a single run.

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts};
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

/// The minimum number of such groups.
const GROUPS_MIN: usize = 10;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "ephemeral-groups",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "a tool has left ten or more empty groups behind, one for each run: `console-consumer-N` or `perf-consumer-N`",
        why: "groups that a tool created for a single run stay until they expire, and clutter lists and metrics",
        fix: "let these groups expire, and run the tool with enable.auto.commit=false",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let is_leftover = |group: &&GroupFacts| {
        group.state.as_deref() == Some("Empty") && milepost_model::is_name_for_one_run(&group.group)
    };
    let leftovers: Vec<&str> =
        facts.groups.iter().filter(is_leftover).map(|group| group.group.as_str()).collect();
    if leftovers.len() < GROUPS_MIN {
        return Vec::new();
    }
    let message = format!(
        "{} empty groups were probably created for a single run, such as {}",
        leftovers.len(),
        leftovers[0]
    );
    let fix = Fix::ByHand(RULE.info.fix.to_owned());
    vec![Hit::cluster(message, fix)]
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::facts::GroupFacts;
    use crate::testing::findings;

    #[test]
    fn many_groups_of_console_consumers_are_found() {
        let with = |count: usize, state: &str| {
            findings(&RULE, |facts| {
                let group = |index| GroupFacts {
                    group: format!("console-consumer-{index}"),
                    state: Some(state.to_owned()),
                    ..GroupFacts::default()
                };
                facts.groups = (0..count).map(group).collect();
            })
        };
        assert_eq!(
            with(10, "Empty"),
            ["10 empty groups were probably created for a single run, such as console-consumer-0"]
        );
        assert!(with(9, "Empty").is_empty());
        assert!(with(10, "Stable").is_empty());
    }
}
