//! A member's committed offset did not move between two collections of facts, although records wait.

use milepost_model::words::format_ms;

use super::{Hit, Rule};
use crate::facts::Facts;
use crate::finding::{Command, Severity};
use crate::info::{Need, RuleInfo};

/// By default consumers commit every five seconds. Twice that time must show progress.
const INTERVAL_MIN_MS: i64 = 10_000;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "unmoved-between-looks",
        severity: Severity::Notice,
        exceptions: &[],
        needs: Some(Need::SecondLook),
        finds: "records wait, a member owns the partition, and the committed offset did not move between looks at least ten seconds apart",
        why: "a member owns the partition but makes no progress: it is slow, stuck on a record, or rarely commits",
        fix: "look at the next record with `milepost group peek`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let Some(earlier) = facts.earlier.as_ref().filter(|earlier| earlier.ms >= INTERVAL_MIN_MS) else {
        return Vec::new();
    };
    super::partitions(facts, |group, partition| {
        let before = earlier.partition(&group.group, partition)?;
        let was_waiting = before.has_reader && before.waiting().is_some();
        if !was_waiting || !partition.has_reader {
            return None;
        }
        let lag = partition.waiting()?;
        let offset = partition.committed()?;
        if before.committed()? != offset {
            return None;
        }

        let message = format!(
            "{} stayed at offset {offset} for {} (lag {lag})",
            partition.name(),
            format_ms(earlier.ms)
        );
        Some((message, Command::new("group peek", &[&group.group]).with_topic(partition.name()).into()))
    })
}

#[cfg(test)]
mod tests {
    use super::RULE;
    use crate::facts::Earlier;
    use crate::testing::{findings, partition};

    #[test]
    fn an_offset_that_does_not_move_is_found() {
        let with = |then, now, ms| {
            findings(&RULE, |facts| {
                let mut groups = facts.groups.clone();
                groups[0].partitions = vec![partition(0, then)];
                facts.earlier = Some(Earlier::new(ms, groups));
                facts.groups[0].partitions = vec![partition(0, now)];
            })
        };
        assert_eq!(with(5, 5, 10_000), ["t:0 stayed at offset 5 for 10s (lag 5)"]);
        assert!(with(5, 6, 10_000).is_empty());
        assert!(with(10, 10, 10_000).is_empty());
        // The waiting record may be the marker of a transaction.
        assert!(with(9, 9, 10_000).is_empty());
        assert!(with(5, 5, 9_999).is_empty());
    }
}
