//! The committed offsets of a group are only a copy of positions that its consumers store elsewhere.

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Fix, Severity};
use crate::info::RuleInfo;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "position-elsewhere",
        severity: Severity::Notice,
        exceptions: &[],
        needs: None,
        finds: "the committed offsets are only a copy, such as that of [a table](../consumer-library.md#positions-in-your-database), so a reset does not move the consumers",
        why: "the consumers do not start from the committed offsets, so a reset or a restore does not move them, and their next commit overwrites it",
        fix: "to move the consumers, change the positions where they store them",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::groups(facts, |group| {
        let elsewhere = group.elsewhere.as_ref()?;
        Some((elsewhere.description(), Fix::ByHand(elsewhere.how_to_move())))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::elsewhere::Elsewhere;
    use crate::testing::findings;

    #[test]
    fn a_copy_of_a_table_is_found() {
        assert_eq!(
            findings(&RULE, |facts| facts.groups[0].elsewhere = Some(Elsewhere::Table("t".to_owned()))),
            [
                "the committed offsets are only a copy; the real position is in the table t of the consumers' database"
            ]
        );
        assert!(findings(&RULE, |_| ()).is_empty());
    }
}
