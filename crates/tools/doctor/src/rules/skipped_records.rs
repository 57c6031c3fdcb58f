//! The history shows that the group has passed over records.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, PartitionIndex};

use super::{Hit, Rule};
use crate::facts::{Facts, GroupFacts, Log, PartitionFacts, SkipFacts};
use crate::finding::{Command, Extent, Fix, Severity, Subject};
use crate::info::{Need, RuleInfo};
use crate::time::moment;
use crate::words::counted;

pub(super) const RULE: Rule = Rule {
    info: RuleInfo {
        id: "skipped-records",
        severity: Severity::Critical,
        exceptions: &[(Severity::Warning, "if it only may have")],
        needs: Some(Need::History),
        finds: "the group [skipped records](../history.md#skipped-records), or may have, after a reset, a deletion, an expiry, retention or a jump of its consumer; [some skips leave no finding](../history.md#skips-that-milepost-does-not-notice)",
        why: "the group continues after these records and will not read them; its lag does not show that",
        fix: "if the records still exist, go back with the `group undo` or `group reset` in the finding; otherwise produce them again from their source; `milepost group acknowledge` accepts the loss",
    },
    check,
};

fn check(facts: &Facts) -> Vec<Hit> {
    facts.groups.iter().flat_map(of_group).collect()
}

fn of_group(group: &GroupFacts) -> Vec<Hit> {
    let partition = |skip: &SkipFacts| {
        let key = (skip.topic.as_str(), skip.partition);
        let found = group.partitions.binary_search_by(|one| (one.topic.as_str(), one.partition).cmp(&key));
        found.ok().map(|index| &group.partitions[index])
    };
    let skips = group.skips.iter().map(|skip| (skip, partition(skip)));
    let skips = skips.map(|(skip, one)| (within_log(skip, one), one));
    let skips: Vec<_> =
        skips.filter(|(skip, one)| count(skip, *one) > 0 && is_open(group, skip, *one)).collect();
    let mut totals: BTreeMap<(&str, bool), (usize, i64)> = BTreeMap::new();
    for (skip, one) in &skips {
        let (partitions, records) = totals.entry((&skip.event, skip.is_overtaken)).or_default();
        (*partitions, *records) = (*partitions + 1, records.saturating_add(count(skip, *one)));
    }
    let fixes = fixes(&group.group, &skips);
    let hit = |(skip, one): &(SkipFacts, Option<&PartitionFacts>)| {
        let fix = fixes.get(&(skip.topic.as_str(), skip.partition));
        hit(group, skip, *one, totals[&(skip.event.as_str(), skip.is_overtaken)], fix)
    };
    let same_partition = |(skip, _): &(SkipFacts, _), (next, _): &(SkipFacts, _)| {
        (&skip.topic, skip.partition) == (&next.topic, next.partition)
    };
    let mut hits = Vec::new();
    for of_partition in skips.chunk_by(same_partition) {
        let overtaken = of_partition.iter().filter(|(skip, _)| skip.is_overtaken);
        let overtakings: BTreeSet<&str> = overtaken.map(|(skip, _)| skip.event.as_str()).collect();
        let (continuing, single): (Vec<_>, Vec<_>) = of_partition
            .iter()
            .partition(|(skip, _)| overtakings.len() > 1 && overtakings.contains(skip.event.as_str()));

        hits.extend(continuing_loss(continuing.into_iter().map(hit).collect(), overtakings.len()));
        hits.extend(single.into_iter().map(hit));
    }
    hits
}

/// Retention overtakes a slow group again and again. That is one finding, with the total first.
fn continuing_loss(steps: Vec<Hit>, overtakings: usize) -> Option<Hit> {
    let since = steps.first()?.extent.since?;
    let total: u64 = steps.iter().filter_map(|step| step.extent.missed_records).sum();
    let is_certain = steps.iter().any(|step| step.severity.is_none());
    // The fix of a step whose records still exist brings all that is left back.
    let fix = steps.iter().find(|step| step.read.is_some()).map(|step| step.fix.clone());

    let last = steps.into_iter().next_back()?;
    let message = format!(
        "{} up to {} since {}, as retention overtook the group {overtakings} times; the last time, it {}",
        if is_certain { "skipped" } else { "may have skipped" },
        counted(total, "record"),
        moment(since),
        last.message
    );
    Some(Hit {
        subject: last.subject,
        message,
        fix: fix.unwrap_or(last.fix),
        read: last.read,
        severity: (!is_certain).then_some(Severity::Warning),
        extent: Extent { since: Some(since), loss_at: None, missed_records: Some(total) },
    })
}

/// A reset can go beyond the end of the log, where there are no records to skip.
fn within_log(skip: &SkipFacts, one: Option<&PartitionFacts>) -> SkipFacts {
    let end =
        one.and_then(PartitionFacts::ends).map_or(skip.offsets.end, |(_, end)| end.min(skip.offsets.end));
    SkipFacts { offsets: skip.offsets.start..end, ..skip.clone() }
}

/// For each partition, the command that goes back to the oldest skip with records left. That brings back the later ones too, and the
/// undo of a later one would skip the oldest again.
fn fixes<'a>(
    group: &str,
    skips: &'a [(SkipFacts, Option<&PartitionFacts>)],
) -> BTreeMap<(&'a str, PartitionIndex), Command> {
    let left = skips.iter().map(|(skip, one)| (skip, first_left(skip, *one).unwrap_or(skip.offsets.start)));
    let left: Vec<_> = left.filter(|(skip, first)| *first < skip.offsets.end).collect();
    let is_one_event = left.windows(2).all(|pair| pair[0].0.event == pair[1].0.event);
    let mut fixes = BTreeMap::new();
    for (skip, first) in left {
        let name = format!("{}:{}", skip.topic, skip.partition);
        let undo = Command::new("group undo", &[group]).with("--event", &skip.event);
        let command = match (skip.is_undoable, is_one_event) {
            (true, true) => undo,
            // The event may have moved other partitions, which need another event.
            (true, false) => undo.of_topic(name),
            (false, _) => Command::new("group reset", &[group, &first.to_string()]).of_topic(name),
        };
        fixes.entry((skip.topic.as_str(), skip.partition)).or_insert(command);
    }
    fixes
}

/// The first of the offsets that retention has not deleted, or their end. `None` if the start of the log is unknown.
fn first_left(skip: &SkipFacts, one: Option<&PartitionFacts>) -> Option<Offset> {
    if skip.is_overtaken {
        return Some(skip.offsets.end);
    }
    Some(one?.ends()?.0.clamp(skip.offsets.start, skip.offsets.end))
}

/// The records in the log, and each offset of which it is not known whether it had one.
fn count(skip: &SkipFacts, one: Option<&PartitionFacts>) -> i64 {
    match skip.records_left {
        Some(left) => left + first_left(skip, one).map_or(0, |first| first.0 - skip.offsets.start.0),
        None => skip.offsets.end.0 - skip.offsets.start.0,
    }
}

/// Whether a skip is still worth a finding.
fn is_open(group: &GroupFacts, skip: &SkipFacts, one: Option<&PartitionFacts>) -> bool {
    let Some(one) = one else {
        return group.state.is_none() || group.partitions.iter().any(|one| one.topic == skip.topic);
    };
    // `below-log-start` reports a group that is still there.
    one.log != Log::Gone && !(skip.is_overtaken && one.committed() == Some(skip.offsets.start))
}

fn hit(
    group: &GroupFacts,
    skip: &SkipFacts,
    one: Option<&PartitionFacts>,
    total: (usize, i64),
    fix: Option<&Command>,
) -> Hit {
    let (first, end) = (skip.offsets.start, skip.offsets.end);
    let start = first_left(skip, one);
    let left = start.unwrap_or(first);
    let state = match start {
        None => "whether they still exist is unknown".to_owned(),
        Some(_) if left == first => "they still exist".to_owned(),
        Some(_) if left == end => "retention has deleted them".to_owned(),
        Some(_) => format!("retention has deleted {} of them", left.0 - first.0),
    };
    let verb = match skip.records_left {
        _ if !skip.is_certain => "may have skipped up to",
        Some(_) if left == first && !skip.is_bound => "skipped",
        _ => "skipped up to",
    };
    let in_all = match total {
        (1, _) => String::new(),
        (partitions, records) => format!("; {records} in all {partitions} partitions"),
    };
    let message = format!(
        "{verb} {} of {}:{} (offsets {first} to {}{in_all}) with {}; {state}",
        counted(count(skip, one), "record"),
        skip.topic,
        skip.partition,
        end.plus(-1),
        skip.cause
    );
    let read = (left < end).then(|| {
        let command = Command::new("consume", &[&skip.topic]).with("--partition", skip.partition.to_string());
        command
            .with("--from", left.to_string())
            .with("--until", end.to_string())
            .with("--isolation", "read-committed")
    });
    let fix = match fix.filter(|_| read.is_some()) {
        Some(command) => command.clone().into(),
        None => {
            Fix::ByHand("produce the records again from their source, if the group needs them; then run milepost group acknowledge".to_owned())
        }
    };
    let (topic, partition) = (Some(skip.topic.clone()), Some(skip.partition));
    Hit {
        subject: Subject { group: Some(group.group.clone()), topic, partition },
        message,
        fix,
        read,
        severity: (!skip.is_certain).then_some(Severity::Warning),
        extent: Extent {
            since: Some(skip.time),
            loss_at: None,
            missed_records: count(skip, one).try_into().ok(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, findings, partition, well};

    /// The log has the offsets 2 to 9.
    fn skip(first: i64, end: i64) -> SkipFacts {
        SkipFacts {
            topic: "t".to_owned(),
            partition: PartitionIndex(0),
            offsets: Offset(first)..Offset(end),
            is_certain: true,
            is_bound: false,
            records_left: None,
            is_overtaken: false,
            is_undoable: true,
            time: NOW,
            event: "1".to_owned(),
            cause: "the reset".to_owned(),
        }
    }

    fn found(skip: SkipFacts) -> Vec<String> {
        findings(&RULE, |facts| facts.groups[0].skips = vec![skip])
    }

    #[test]
    fn a_skip_has_its_range_its_evidence_and_the_fate_of_its_records() {
        assert!(found(skip(2, 5))[0].starts_with("skipped up to 3 records"));
        assert!(found(SkipFacts { records_left: Some(0), ..skip(2, 5) }).is_empty());
        assert_eq!(
            found(SkipFacts { records_left: Some(2), ..skip(2, 5) }),
            ["skipped 2 records of t:0 (offsets 2 to 4) with the reset; they still exist"]
        );
        assert_eq!(
            found(SkipFacts { is_certain: false, ..skip(1, 5) }),
            [
                "may have skipped up to 4 records of t:0 (offsets 1 to 4) with the reset; retention has deleted 1 of them"
            ]
        );
        assert!(found(skip(0, 2))[0].ends_with("retention has deleted them"));
    }

    #[test]
    fn the_commands_read_what_is_left_and_undo_the_event() {
        let mut facts = well();
        facts.groups[0].skips = vec![skip(1, 5), SkipFacts { partition: PartitionIndex(1), ..skip(3, 9) }];
        let found = RULE.find(&facts);
        assert!(found[0].message.contains("(offsets 1 to 4; 10 in all 2 partitions)"), "{found:?}");
        assert!(found[1].message.ends_with("whether they still exist is unknown"), "{found:?}");
        assert_eq!(found[0].fix, Command::new("group undo", &["g"]).with("--event", "1").into());
        let read =
            Command::new("consume", &["t"]).with("--partition", "0").with("--from", "2").with("--until", "5");
        assert_eq!(found[0].read, Some(read.with("--isolation", "read-committed")));
    }

    #[test]
    fn offsets_beyond_the_end_of_the_log_are_no_records() {
        assert_eq!(
            found(skip(2, 5000)),
            ["skipped up to 8 records of t:0 (offsets 2 to 9) with the reset; they still exist"]
        );
        assert!(found(skip(10, 5000)).is_empty());
    }

    #[test]
    fn no_fix_undoes_another() {
        let fixes = |skips: Vec<SkipFacts>| {
            let mut facts = well();
            facts.groups[0].skips = skips;
            RULE.find(&facts).into_iter().map(|finding| finding.fix).collect::<Vec<_>>()
        };
        let undo =
            |event, name| Fix::from(Command::new("group undo", &["g"]).with("--event", event).of_topic(name));
        let later = SkipFacts { event: "2".to_owned(), ..skip(6, 9) };
        let other = SkipFacts { partition: PartitionIndex(1), ..later.clone() };
        assert_eq!(
            fixes(vec![skip(2, 5), later.clone(), other]),
            [undo("1", "t:0"), undo("1", "t:0"), undo("2", "t:1")]
        );
        let reset = Fix::from(Command::new("group reset", &["g", "2"]).of_topic("t:0"));
        assert_eq!(
            fixes(vec![SkipFacts { is_undoable: false, ..skip(1, 5) }, later]),
            [reset.clone(), reset]
        );
    }

    #[test]
    fn a_continuing_loss_is_one_finding_with_its_total() {
        let step =
            |first: i64| SkipFacts { is_overtaken: true, event: first.to_string(), ..skip(first, first + 1) };
        let found = findings(&RULE, |facts| facts.groups[0].skips = vec![step(0), step(1), step(2)]);
        assert_eq!(found.len(), 1);
        assert!(found[0].starts_with(
            "skipped up to 3 records since 2023-11-14T22:13:20Z, as retention overtook the group 3 times"
        ));
    }

    #[test]
    fn a_group_below_the_start_of_the_log_is_left_to_the_other_rule() {
        let at = |offset| {
            findings(&RULE, |facts| {
                facts.groups[0].partitions = vec![partition(0, offset)];
                facts.groups[0].skips = vec![SkipFacts { is_overtaken: true, ..skip(0, 2) }];
            })
        };
        assert_eq!((at(0).len(), at(7).len()), (0, 1));
    }
}
