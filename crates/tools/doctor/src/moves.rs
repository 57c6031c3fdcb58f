//! The fixes that move a group. Each is safe to run late or twice, and follows from the state of the group.

use milepost_model::{Offset, Timestamp};

use crate::facts::{GroupFacts, PartitionFacts, Position};
use crate::finding::{Command, Fix, IF_AT};
use crate::time::moment;

const RESET: &str = "group reset";
const UNDO: &str = "group undo";
const UNDELETE: &str = "group undelete";
const BEGIN_AT: &str = "--begin-at";
const RENEW: &str = "--renew";

/// Takes an event back, unless that is done.
pub(crate) fn undo(group: &str, event: &str) -> Command {
    Command::new(UNDO, &[group]).with("--event", event)
}

/// Restores removed offsets where the group still has none.
pub(crate) fn undelete(group: &str) -> Command {
    Command::new(UNDELETE, &[group])
}

/// Moves a group that is still at the offset `from`.
pub(crate) fn reset(group: &str, partition: String, from: Offset, target: &str) -> Command {
    Command::new(RESET, &[group, target]).with_topic(partition).with(IF_AT, from.to_string())
}

/// Moves a group to the first record of the partitions in which it still has no valid offset.
pub(crate) fn begin_at_start(group: &str, partitions: String) -> Command {
    Command::new(RESET, &[group, "earliest"]).with_topic(partitions).with(IF_AT, "invalid")
}

/// Moves groups to the first record of these partitions, unless that was done after `since`. A stopped group
/// may start before somebody runs the command, so it is always a live move.
pub(crate) fn rewind_once(groups: Vec<&str>, partitions: String, since: Timestamp) -> Command {
    let operands = [groups, vec!["earliest"]].concat();
    Command::new(RESET, &operands)
        .with_topic(partitions)
        .with("--once-since", moment(since))
        .flag("--live")
        .with(BEGIN_AT, "earliest")
}

/// Commits the present offsets again, so that they expire later.
pub(crate) fn renew(group: &str) -> Command {
    Command::new(RESET, &[group, "+0"]).flag("--keep-metadata").flag("--all-topics").flag(RENEW)
}

/// Adapts a move to the state of its group, and leaves any other fix as it is.
pub(crate) fn fit(fix: Fix, group: &GroupFacts) -> Fix {
    let command = match fix {
        Fix::Milepost(command) if [RESET, UNDO, UNDELETE].contains(&command.name) => command,
        other => return other,
    };
    // A move of offsets that are only a copy would end the finding, and not reach the consumer.
    if let Some(elsewhere) = &group.elsewhere
        && command.flags.iter().all(|(flag, _)| *flag != RENEW)
    {
        return Fix::ByHand(elsewhere.how_to_move());
    }
    if !group.has_members() {
        return command.into();
    }

    // A removed consumer forgets its position where it has no usable offset. An undo begins at the start
    // there by itself.
    let command = command.flag("--live");
    if command.name == RESET && group.partitions.iter().any(has_records_but_no_usable_offset) {
        return command.with(BEGIN_AT, "earliest").into();
    }
    command.into()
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

    #[test]
    fn one_command_has_the_conditions_of_all_partitions() {
        let fix =
            |partition: &str, from| Fix::from(reset("g", partition.to_owned(), Offset(from), "earliest"));
        let merged = Command::new(RESET, &["g", "earliest"]).with_topic("t:0,1").with(IF_AT, "25,31");
        assert_eq!(Fix::merged(&[&fix("t:0", 25), &fix("t:1", 31)]), Some(merged.into()));
    }
}
