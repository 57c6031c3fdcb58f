//! The conditions `--if-at` and `--once-since`, which make a reset or a copy safe to run late or twice.

use std::str::FromStr;

use milepost_client::Cluster;
use milepost_kafka_admin::plan::{Move, OffsetPlan};
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::{Offset, Timestamp};

use crate::recorded::rewinds::{Rewind, Rewinds};
use crate::recorded::{self, OffsetsLog, Wanted};
use crate::{Error, Session};

/// Where a partition must be for a reset to move it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfAt {
    /// At this committed offset.
    Offset(Offset),
    /// Without an offset, or outside its log, so that `auto.offset.reset` would apply.
    Invalid,
}

impl FromStr for IfAt {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(offset @ 0..) => Ok(Self::Offset(Offset(offset))),
            _ if text == "invalid" => Ok(Self::Invalid),
            _ => Err("use an offset, or `invalid`"),
        }
    }
}

impl IfAt {
    fn holds(self, planned: &Move) -> bool {
        let Some(old) = &planned.old else { return self == Self::Invalid };
        match self {
            Self::Offset(offset) => old.offset == offset,
            Self::Invalid => {
                planned.log.is_some_and(|log| !(log.start.offset..=log.end.offset).contains(&old.offset))
            }
        }
    }
}

/// Removes and returns the moves that meet none of the conditions, if there are any conditions.
pub(super) fn apply(session: &Session, conditions: &[IfAt], plan: &mut OffsetPlan) -> Vec<Move> {
    if conditions.is_empty() {
        return Vec::new();
    }
    // A running group may read on before the write, and must not be moved then.
    plan.is_conditional = true;

    let is_unmet = |planned: &mut Move| !conditions.iter().any(|condition| condition.holds(planned));
    let unmet: Vec<Move> = plan.moves.extract_if(.., is_unmet).collect();
    if unmet.is_empty() {
        return unmet;
    }

    let group = shown_name(&plan.group);
    let partitions = counted(unmet.len(), "partition");
    session.note(&format!("{group}: nothing to change in {partitions}, where --if-at does not hold"));
    unmet
}

/// Names the offsets that a group may have skipped because these moves have come too late.
pub(super) fn note_possible_skips(session: &Session, unmet: &[Move]) {
    let doubts: Vec<String> = unmet.iter().filter_map(possible_skip).collect();
    session.note_few(&doubts);
}

/// Removes the moves that have been made since this time.
pub(super) fn apply_once(
    session: &Session,
    cluster: &mut Cluster,
    since: Timestamp,
    plans: &mut [OffsetPlan],
) -> Result<(), Error> {
    let groups = Some(plans.iter().map(|plan| plan.group.clone()).collect());
    let wanted = Wanted { groups, offsets_log: OffsetsLog::IfNeeded, ..Wanted::default() };
    let found = recorded::load(session, cluster, &wanted)?;
    session.note_few(&found.notes);
    let rewinds = Rewinds::read(session, cluster, since, plans.iter().map(|plan| &plan.group))?;

    let mut notes = Vec::new();
    for OffsetPlan { group, moves, .. } in plans {
        let timelines = found.history.timelines(group);
        let is_done = |planned: &mut Move| {
            // An offset that has expired since, or that lies before the target, still needs its move.
            planned.old.as_ref().is_some_and(|old| old.offset >= planned.new.offset)
                && rewinds.find(group, &timelines, &planned.partition, planned.new.offset, since)
                    == Rewind::Done
        };
        let done_count = moves.extract_if(.., is_done).count();
        if done_count > 0 {
            let partitions = counted(done_count, "partition");
            notes.push(format!(
                "{}: already rewound in {partitions}; to repeat that, leave out --once-since",
                shown_name(group)
            ));
        }

        let is_covered = found.is_followed() && found.history.gaps_of(group).all(|gap| gap.until < since);
        let goes_back =
            |planned: &Move| planned.old.as_ref().is_some_and(|old| old.offset > planned.new.offset);
        if !is_covered && moves.iter().any(goes_back) {
            notes.push(format!(
                "{}: the offset history is incomplete, so --once-since may miss a rewind from another machine",
                shown_name(group)
            ));
        }
    }
    session.note_few(&notes);
    Ok(())
}

/// A group that is beyond the target has either been moved and read on, or has started before the move.
fn possible_skip(unmet: &Move) -> Option<String> {
    let committed = unmet.old.as_ref()?.offset;
    if committed <= unmet.new.offset {
        return None;
    }
    Some(format!(
        "{}: if nobody has made this move before, the group may have skipped some of the offsets {} to {}; \
         without --if-at, it reads them all",
        unmet.partition,
        unmet.new.offset,
        committed.plus(-1)
    ))
}
