//! Finds a later change that an undo would take back too.

use std::collections::BTreeSet;

use milepost_client::TopicPartition;
use milepost_history::{Step, Timelines};
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::shown_name;
use milepost_kafka_admin::time::write_time;
use milepost_model::{Offset, Timestamp};

use super::way_back::{FirstOffsets, moves_of};
use crate::log::{Log, Operation, events};
use crate::{Code, Remark};

/// A change of the offset in one partition.
struct Change {
    from: Option<Offset>,
    to: Option<Offset>,
    /// Names the change for a person.
    label: String,
}

/// Returns the last of the `later` changes that still stands. An undo goes back to `target`. `own_targets`
/// are those of the further moves of the undone command.
fn last_standing(
    later: impl Iterator<Item = Change>,
    target: Option<Offset>,
    own_targets: &BTreeSet<Offset>,
) -> Option<Change> {
    let mut standing: Vec<Change> = Vec::new();
    let mut has_gone_back = false;
    for change in later {
        // The further moves of a command all go forward, so none of them comes after a move back.
        has_gone_back |= change.to < change.from;
        if !has_gone_back && change.to.is_some_and(|to| own_targets.contains(&to)) {
            continue;
        }
        if change.to == target {
            // An earlier attempt at the same undo has taken back all before it.
            standing.clear();
        } else if let Some(index) = standing.iter().rposition(|earlier| earlier.from == change.to) {
            standing.truncate(index);
        } else {
            standing.push(change);
        }
    }
    standing.pop()
}

/// Warns of a change in the history after the step that `is_undone`, in a partition that the plan writes.
pub(super) fn in_history(
    timelines: &Timelines<'_>,
    plan: &OffsetPlan,
    own_targets: &BTreeSet<Offset>,
    is_undone: impl Fn(&TopicPartition, &Step<'_>) -> bool,
) -> Option<Remark> {
    for partition in plan.touched() {
        let Some(timeline) = timelines.get(&partition) else { continue };
        let Some(index) = timeline.steps.iter().rposition(|step| is_undone(&partition, step)) else {
            continue;
        };
        let undone = &timeline.steps[index];
        // After a removal, `to` is the consumer's own next commit.
        let later = timeline.steps[index + 1..]
            .iter()
            .filter(|step| step.is_change() && !step.event.kind.is_removal());
        let later =
            later.map(|step| Change { from: step.from, to: step.to, label: words::headline(step.event) });
        if let Some(change) = last_standing(later, undone.from, own_targets) {
            return Some(warning(plan, &partition, &change));
        }
    }
    None
}

/// Warns of an operation in the log after the `undone` one, in a partition that the plan writes.
pub(super) fn in_log(
    log: &Log,
    cluster_id: Option<&str>,
    plan: &OffsetPlan,
    undone: &Operation,
    own_targets: &BTreeSet<Offset>,
) -> Option<Remark> {
    let later: Vec<_> = events::changed(log, cluster_id)
        .skip_while(|(operation, _)| operation.id != undone.id)
        .filter(|(operation, subject)| operation.id != undone.id && subject.name == plan.group)
        .map(|(operation, _)| (operation, moves_of(operation, &plan.group)))
        .collect();
    let undone_moves = moves_of(undone, &plan.group);

    for partition in plan.touched() {
        let Some([target, _]) = undone_moves.get(&partition) else { continue };
        let changes = later.iter().filter_map(|(operation, moves)| {
            let [from, to] = *moves.get(&partition)?;
            if from == to || to.is_none() {
                return None;
            }
            Some(Change { from, to, label: label(operation) })
        });
        if let Some(change) = last_standing(changes, *target, own_targets) {
            return Some(warning(plan, &partition, &change));
        }
    }
    None
}

/// Warns if an undo deletes a first offset that has moved since, because the group has read on from there.
pub(super) fn in_first_offsets(plan: &OffsetPlan, first_offsets: &FirstOffsets) -> Option<Remark> {
    let (partition, present) = plan.forgets.iter().find(|(partition, present)| {
        first_offsets.get(partition).is_some_and(|first| *first != present.offset)
    })?;
    let label = format!("the commit of offset {}", present.offset);
    Some(warning(plan, partition, &Change { from: None, to: Some(present.offset), label }))
}

fn label(operation: &Operation) -> String {
    let by = operation.user.as_deref().map(|user| format!(" by {}", shown_name(user))).unwrap_or_default();
    format!("the {} of {}{by}", operation.kind.name(), write_time(Timestamp(operation.time_ms)))
}

fn warning(plan: &OffsetPlan, partition: &TopicPartition, change: &Change) -> Remark {
    let group = shown_name(&plan.group);
    let message = format!("{group} {partition}: the undo also takes back a later change, {}", change.label);
    Remark::manual(Code::LaterChange, message, "check that nobody still wants it")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standing(later: &[(i64, i64)]) -> Option<i64> {
        let change = |(from, to): &(i64, i64)| Change {
            from: Some(Offset(*from)),
            to: Some(Offset(*to)),
            label: String::new(),
        };
        Some(last_standing(later.iter().map(change), Some(Offset(50)), &[Offset(70)].into())?.to?.0)
    }

    #[test]
    fn a_change_stands_until_the_group_is_moved_back_to_before_it() {
        assert_eq!(standing(&[]), None);
        assert_eq!(standing(&[(10, 100)]), Some(100));
        assert_eq!(standing(&[(10, 100), (104, 10)]), None);
        assert_eq!(standing(&[(10, 100), (100, 20), (20, 100)]), Some(100));
        assert_eq!(standing(&[(10, 100), (100, 50)]), None);
        assert_eq!(standing(&[(60, 70)]), None, "the undone command has made this move too");
        assert_eq!(standing(&[(60, 70), (80, 70)]), Some(70));
        assert_eq!(standing(&[(60, 70), (80, 50), (50, 70)]), Some(70));
    }
}
