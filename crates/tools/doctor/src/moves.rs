//! The fixes that move a group. Each is safe to run late or twice, and follows from the state of the group.

use milepost_model::{Offset, Timestamp};

use crate::facts::{GroupFacts, PartitionFacts, Position};
use crate::finding::{Fix, Move, MoveKind};

/// Takes an event back, unless that is done.
pub(crate) fn undo(group: &str, event: &str) -> Move {
    Move::new(group, MoveKind::Undo(event.to_owned()))
}

/// Restores removed offsets where the group still has none.
pub(crate) fn undelete(group: &str) -> Move {
    Move::new(group, MoveKind::Undelete)
}

/// Moves a group that is still at the offset `from`.
pub(crate) fn reset(group: &str, partition: String, from: Offset, target: &str) -> Move {
    let reset = Move::new(group, MoveKind::Reset(target.to_owned())).with_topic(partition);
    Move { if_at: vec![from.to_string()], ..reset }
}

/// Moves a group to the first record of the partitions in which it still has no valid offset.
pub(crate) fn begin_at_start(group: &str, partitions: String) -> Move {
    let reset = Move::new(group, MoveKind::Reset("earliest".to_owned())).with_topic(partitions);
    Move { if_at: vec!["invalid".to_owned()], ..reset }
}

/// Moves groups to the first record of these partitions, unless that was done after `since`. A stopped group
/// may start before somebody runs the command, so it is always a live move.
pub(crate) fn rewind_once(groups: Vec<&str>, partitions: String, since: Timestamp) -> Move {
    Move {
        groups: groups.into_iter().map(str::to_owned).collect(),
        kind: MoveKind::Reset("earliest".to_owned()),
        topics: vec![partitions],
        if_at: Vec::new(),
        once_since: Some(since),
        is_live: true,
        begins_at_earliest: true,
    }
}

/// Commits the present offsets again, so that they expire later.
pub(crate) fn renew(group: &str) -> Move {
    Move::new(group, MoveKind::Renew)
}

/// Adapts a move to the state of its group, and leaves any other fix as it is.
pub(crate) fn fit(fix: Fix, group: &GroupFacts) -> Fix {
    let Fix::Move(mut change) = fix else { return fix };

    // A move of offsets that are only a copy would end the finding, and not reach the consumer.
    if let Some(elsewhere) = &group.elsewhere
        && change.kind != MoveKind::Renew
    {
        return Fix::ByHand(elsewhere.how_to_move());
    }
    if !group.has_members() {
        return change.into();
    }

    change.is_live = true;
    // A removed consumer forgets its position where it has no usable offset. An undo begins at the start
    // there by itself.
    let is_reset = matches!(change.kind, MoveKind::Reset(_) | MoveKind::Renew);
    if is_reset && group.partitions.iter().any(has_records_but_no_usable_offset) {
        change.begins_at_earliest = true;
    }
    change.into()
}

fn has_records_but_no_usable_offset(partition: &PartitionFacts) -> bool {
    let Some((start, end)) = partition.ends() else { return false };
    let is_usable = match partition.position {
        Position::Committed { offset, .. } => (start..=end).contains(&offset),
        Position::Never | Position::Negative => false,
        Position::Share { .. } | Position::Pending | Position::Unknown => true,
    };
    start < end && !is_usable
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::finding::Command;

    #[test]
    fn one_command_has_the_conditions_of_all_partitions() {
        let fix =
            |partition: &str, from| Fix::from(reset("g", partition.to_owned(), Offset(from), "earliest"));
        let merged =
            Command::new("group reset", &["g", "earliest"]).with_topic("t:0,1").with("--if-at", "25,31");
        assert_eq!(Fix::merged(&[&fix("t:0", 25), &fix("t:1", 31)]), Some(merged.into()));
    }
}
