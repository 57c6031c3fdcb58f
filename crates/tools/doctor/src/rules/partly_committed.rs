//! A group without members has committed offsets for some partitions of a topic, while records wait in others.

use super::{Hit, Rule, lost_offsets};
use crate::facts::{Facts, GroupFacts, PartitionFacts, Position};
use crate::finding::{Command, Severity, Subject};
use crate::info::RuleInfo;

/// The id of the rule.
pub const PARTLY_COMMITTED: &str = "partly-committed";

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: PARTLY_COMMITTED,
        severity: Severity::Notice,
        exceptions: &[(Severity::Warning, "in a process that keeps the group's offsets")],
        needs: None,
        finds: "a group without members has committed for some partitions of a topic, and records wait in the others",
        why: "auto.offset.reset decides where the next member starts in these partitions; with latest, it silently skips the records waiting there",
        fix: "move the group to `earliest` in the other partitions with `milepost group reset`",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    let idle = facts.groups.iter().filter(|group| group.members == Some(0));
    idle.flat_map(|group| topics(group).filter_map(|topic| hit(facts, group, topic))).collect()
}

/// The partitions of the group, topic by topic.
fn topics(group: &GroupFacts) -> impl Iterator<Item = &[PartitionFacts]> {
    group.partitions.chunk_by(|left, right| left.topic == right.topic)
}

fn hit(facts: &Facts, group: &GroupFacts, partitions: &[PartitionFacts]) -> Option<Hit> {
    let topic =
        &partitions.iter().find(|one| one.committed().is_some() && !group.is_protected_in(&one.topic))?.topic;
    let lacking: Vec<(&PartitionFacts, i64)> = partitions
        .iter()
        .filter_map(|partition| Some((partition, unread(facts, group, partition)?)))
        .collect();
    let (first, _) = lacking.first()?;
    let records: i64 = lacking.iter().map(|(_, records)| records).sum();
    let numbers: Vec<String> = lacking.iter().map(|(one, _)| one.partition.to_string()).collect();
    let names = format!("{topic}:{}", numbers.join(","));
    let message = format!(
        "{names} has no committed offset, though the group committed other partitions of the topic; unread records: {records}"
    );
    let subject = Subject {
        group: Some(group.group.clone()),
        topic: Some(topic.clone()),
        partition: (lacking.len() == 1).then_some(first.partition),
    };
    let has_deleted = lacking.iter().any(|(partition, _)| facts.removed_in(group, partition).is_some());
    let fix = if has_deleted {
        Command::new("group undelete", &[&group.group]).of_topic(topic).into()
    } else {
        Command::new("group reset", &[&group.group, "earliest"]).of_topic(names).into()
    };
    Some(Hit::new(subject, message, fix))
}

/// The number of waiting records, if there are any and no offset is committed.
fn unread(facts: &Facts, group: &GroupFacts, one: &PartitionFacts) -> Option<i64> {
    if let Some(removed) = facts.removed_in(group, one) {
        let is_reported = lost_offsets::is_needed(removed);
        return (!is_reported && removed.waiting_records > 0).then_some(removed.waiting_records);
    }
    let (start, end) = one.ends().filter(|_| one.position == Position::Never)?;
    Some(end.0 - start.0).filter(|records| *records > 0)
}

#[cfg(test)]
mod tests {
    use milepost_model::Offset;

    use super::RULE;
    use crate::facts::{Facts, Log, PartitionFacts, Position};
    use crate::removed::RemovedFacts;
    use crate::testing::{findings, partition, removed, well};

    fn never(index: i32) -> PartitionFacts {
        PartitionFacts { position: Position::Never, has_reader: false, commits: None, ..partition(index, 0) }
    }

    fn idle(facts: &mut Facts, partitions: Vec<PartitionFacts>) {
        (facts.groups[0].members, facts.groups[0].partitions) = (Some(0), partitions);
    }

    #[test]
    fn an_idle_group_that_lacks_some_partitions_of_a_topic_is_found() {
        let some = || vec![partition(0, 5), never(1), partition(2, 5), never(3)];
        let words = "t:1,3 has no committed offset, though the group committed other partitions of the topic; unread records: 16";
        assert_eq!(findings(&RULE, |facts| idle(facts, some())), [words]);
        let mut facts = well();
        idle(&mut facts, vec![partition(0, 5), never(1)]);
        let found = RULE.find(&facts);
        assert_eq!(found[0].subject.partition, Some(never(1).partition));
    }

    #[test]
    fn the_history_tells_where_a_partition_was() {
        let with = |removed: RemovedFacts| {
            findings(&RULE, |facts| {
                idle(facts, vec![partition(0, 5), never(1)]);
                facts.removed.insert("g".to_owned(), vec![removed]);
            })
        };
        assert!(with(removed(1)).is_empty(), "`lost-offsets` reports it");
        assert!(with(RemovedFacts { is_intended: true, ..removed(1) })[0].ends_with("unread records: 5"));
    }

    #[test]
    fn nothing_is_found_if_no_record_is_skipped_or_members_read() {
        let empty = || PartitionFacts {
            log: Log::Ends { start: Offset(7), end: Offset(7), leader_epoch: None },
            ..never(1)
        };
        let unseen = || PartitionFacts { log: Log::Unknown, ..never(1) };
        assert!(findings(&RULE, |facts| idle(facts, vec![partition(0, 5), empty(), unseen()])).is_empty());
        assert!(
            findings(&RULE, |facts| idle(facts, vec![never(0), never(1)])).is_empty(),
            "it has no commits"
        );
        let read = |facts: &mut Facts| facts.groups[0].partitions = vec![partition(0, 5), never(1)];
        assert!(findings(&RULE, read).is_empty(), "it has a member");
    }
}
