//! Judges the moves of readers in other systems. No history shows what they have read, but the log of
//! operations shows where they stood.

use milepost_kafka_admin::recorded::passage::{Fates, Passage};
use milepost_positions::{Effect, Measure, Step, Unit};

use super::{Judged, Named, verdict};
use crate::Session;
use crate::log::{LaneChange, Log, State};

/// Judges each step that skips records. A step comes with the address of its reader, and its entry for the
/// log.
pub(in crate::change) fn judge_lanes<'a>(
    session: &Session,
    steps: impl Iterator<Item = (String, &'a Step, LaneChange)>,
    named: Named,
) -> Vec<Judged> {
    let mut log = None;
    let mut all_judged = Vec::new();
    for (reader, step, logged) in steps {
        let Effect::Skips(amount) = step.effect else { continue };
        // A distance of no bytes or no time does not prove that no record lies between.
        if [Unit::Offsets, Unit::Messages, Unit::Entries]
            .iter()
            .any(|unit| amount == Some(Measure::exact(0, *unit)))
        {
            continue;
        }

        let is_return = named == Named::SavedOffsets && {
            let log = log.get_or_insert_with(|| Log::read_or_note(session, None, |_| true));
            was_reached_by_reader(log, &reader, &logged)
        };
        // Systems count in their own units, and the verdict needs only to know that there is a record.
        let passed = Fates { unchecked: 1, ..Fates::default() };
        let passage = Passage { is_return, ..Passage::over(passed) };
        all_judged.push(Judged {
            reader,
            lane: logged.lane,
            noun: "more lane",
            amount,
            doubtful: None,
            code: verdict(&passage, named),
            passage,
            named,
        });
    }
    all_judged
}

/// Whether a reader has come to the target of a move by itself: the first logged operation that names this
/// position has moved the reader away from it. An undo does not count, because it goes back for missed
/// records. Nor does a skip that has been undone.
fn was_reached_by_reader(log: &Log, reader: &str, planned: &LaneChange) -> bool {
    let mut changes = Vec::new();
    for operation in &log.operations {
        let subjects = operation.subjects.iter();
        for subject in subjects.filter(|subject| subject.name == reader && subject.state != State::Unchanged)
        {
            let logged = subject.lanes.iter().filter(|logged| logged.lane == planned.lane);
            changes.extend(logged.map(|logged| (operation, logged)));
        }
    }

    for (index, (operation, logged)) in changes.iter().enumerate() {
        if logged.from == planned.to && !operation.is_undo() {
            return true;
        }
        if logged.to == planned.to && logged.skips_to.is_some() {
            let next = changes.get(index + 1).map(|(next, _)| *next);
            let is_undone = next
                .is_some_and(|next| next.undoes.as_ref() == Some(&operation.id) && next.state == State::Done);
            if !is_undone {
                return false;
            }
        }
    }
    false
}
