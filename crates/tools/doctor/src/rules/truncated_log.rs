//! The log was truncated below a committed offset, and has grown beyond it again.

use milepost_model::words::counted;

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::Severity;
use crate::info::RuleInfo;
use crate::moves;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "truncated-log",
        severity: Severity::Warning,
        exceptions: &[],
        needs: None,
        finds: "a group without members has committed an offset after the end of its leader epoch; a client that commits an outdated epoch causes that too",
        why: "the log has other records at the last offsets that the group has read; a client that does not check leader epochs skips them",
        fix: "if the log was truncated, for example by an unclean election, move the group to the end of that epoch",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    super::partitions(facts, |group, partition| {
        // Few groups have diverged, so this saves building the name of every partition.
        if group.diverged.is_empty() {
            return None;
        }
        let epoch_end = *group.diverged.get(&partition.name())?;
        let offset = partition.committed()?;

        let records = counted(offset.0 - epoch_end.0, "record");
        let message = format!(
            "may skip up to {records} of {}: the offset {offset} was committed with a leader epoch that ends at {epoch_end}",
            partition.name()
        );
        Some((message, moves::reset(&group.group, partition.name(), offset, &epoch_end.to_string()).into()))
    })
}
