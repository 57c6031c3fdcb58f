//! Finds the moves of one replay, or of one `group skip` with several offsets. Each is an operation of its
//! own, but for an undo they are one change.

use std::collections::BTreeSet;

use milepost_history::{Event, Step, Timeline};
use milepost_model::{Offset, Timestamp};
use serde::Deserialize;

use super::events::{self, Causes};
use super::{Kind, Log, Operation, RECORDS_EXTENSION};
use crate::Session;

/// Returns the targets of the moves that have followed the first one.
pub(crate) fn further_targets(session: &Session, first: &Operation) -> BTreeSet<Offset> {
    match first.kind {
        Kind::Skip => targets_of_skip(session, first),
        Kind::Replay if is_rewind(first) => targets_of_replay(session, first),
        _ => BTreeSet::new(),
    }
}

fn moves(operation: &Operation) -> impl Iterator<Item = [Option<Offset>; 2]> {
    let lanes = operation.subjects.iter().flat_map(|subject| &subject.lanes);
    lanes.filter_map(events::offsets).map(|(_, offsets)| offsets)
}

/// A replay begins with a move back, or with a first offset. All its other moves go forward.
fn is_rewind(operation: &Operation) -> bool {
    moves(operation).any(|[from, to]| from.is_none_or(|from| to.is_none_or(|to| to < from)))
}

fn targets_of_replay(session: &Session, rewind: &Operation) -> BTreeSet<Offset> {
    let is_of_group = |operation: &Operation| operation.names(|name| rewind.names(|group| group == name));
    let log = Log::read_or_note(session, Some(Timestamp(rewind.time_ms)), is_of_group);
    let later = log.operations.iter().skip_while(|operation| operation.id != rewind.id).skip(1);
    let further = later.take_while(|operation| operation.kind == Kind::Replay && !is_rewind(operation));
    further.flat_map(moves).filter_map(|[_, to]| to).collect()
}

/// Only the file of records beside the first move shows which moves belong to a skip. Without it, an undo
/// takes them for later changes, and asks.
fn targets_of_skip(session: &Session, first: &Operation) -> BTreeSet<Offset> {
    #[derive(Deserialize)]
    struct Saved {
        offset: i64,
    }

    let read = || {
        let lane = first.subjects.first()?.lanes.first()?;
        let (_, [_, first_target]) = events::offsets(lane)?;
        let path = session.store().ok()?.path(&first.id).ok()?.with_extension(RECORDS_EXTENSION);
        let file = std::io::BufReader::new(std::fs::File::open(path).ok()?);
        let saved = serde_json::Deserializer::from_reader(file).into_iter::<Saved>().map_while(Result::ok);
        let targets = saved.map(|record| Offset(record.offset).plus(1));
        Some(targets.filter(|target| Some(*target) > first_target).collect())
    };
    read().unwrap_or_default()
}

/// Returns the steps that the same command has made before the step of this event, the oldest first.
pub(crate) fn earlier_steps<'a>(
    session: &Session,
    causes: &Causes,
    timeline: &Timeline<'a>,
    event: &Event,
) -> Vec<Step<'a>> {
    let own_steps = timeline.steps.iter().rev().filter(|step| step.is_ours());
    let mut moves = own_steps.skip_while(|step| !std::ptr::eq(step.event, event)).map_while(|step| {
        let operation = causes.operation_behind(step.event)?;
        matches!(operation.kind, Kind::Skip | Kind::Replay).then_some((step, operation))
    });
    let Some(target) = moves.next().and_then(|(last, _)| last.to) else { return Vec::new() };

    let mut steps = Vec::new();
    for (step, operation) in moves {
        steps.push(*step);
        if further_targets(session, operation).contains(&target) {
            steps.reverse();
            return steps;
        }
    }
    Vec::new()
}
