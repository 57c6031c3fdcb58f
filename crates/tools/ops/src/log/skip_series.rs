//! Finds the moves of one `group skip` with several offsets. Each is an operation of its own, and only the
//! file of records beside the first one shows that they belong together.

use std::collections::BTreeSet;

use milepost_history::{Event, Step, Timeline};
use milepost_model::Offset;
use serde::Deserialize;

use super::events::{self, Causes};
use super::{Kind, Operation, RECORDS_EXTENSION};
use crate::Session;

/// Returns the targets of the moves that have followed the first one. Without its file of records there are
/// none, so an undo takes those moves for later changes, and asks.
pub(crate) fn further_targets(session: &Session, first: &Operation) -> BTreeSet<Offset> {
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
    if first.kind == Kind::Skip { read().unwrap_or_default() } else { BTreeSet::new() }
}

/// Returns the steps that the same command has made before the step of this event, the oldest first.
pub(crate) fn earlier_steps<'a>(
    session: &Session,
    causes: &Causes,
    timeline: &Timeline<'a>,
    event: &Event,
) -> Vec<Step<'a>> {
    let own_steps = timeline.steps.iter().rev().filter(|step| step.is_ours());
    let mut skips = own_steps.skip_while(|step| !std::ptr::eq(step.event, event)).map_while(|step| {
        let operation = causes.operation_behind(step.event)?;
        (operation.kind == Kind::Skip).then_some((step, operation))
    });
    let Some(target) = skips.next().and_then(|(last, _)| last.to) else { return Vec::new() };

    let mut steps = Vec::new();
    for (step, operation) in skips {
        steps.push(*step);
        if further_targets(session, operation).contains(&target) {
            steps.reverse();
            return steps;
        }
    }
    Vec::new()
}
