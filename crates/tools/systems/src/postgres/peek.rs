//! The next changes of a slot.

use milepost_positions::{Excerpt, Problem, Progress, Reader, Record, Window};
use serde::Deserialize;

use super::own_positions::{MAY_BE_APPLIED, may_have_own_position};
use super::requests::Database;
use super::slots::{LANE, Slot};

/// A row of `test_decoding`.
#[derive(Deserialize)]
pub(super) struct Change {
    lsn: String,
    xid: String,
    data: String,
}

pub(super) fn peek(database: &mut Database, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
    if let Some(why) = reader.native.get::<Slot>().and_then(|slot| slot.invalidity()) {
        return Err(Problem::other(why));
    }
    // For the server, 0 is no limit.
    if window.after == 0 {
        return Err(Problem::invalid(
            "--after 0 leaves nothing, because a slot cannot decode what is before its position; use 1 or more",
        ));
    }
    let changes = database
        .peek(reader.address.name(), window.after)
        .map_err(|problem| problem.about("cannot decode a temporary copy of the slot with test_decoding"))?;
    let record = |(index, change): (usize, Change)| Record {
        lane: LANE.to_owned(),
        offset: change.lsn,
        progress: if index == 0 { Progress::Next } else { Progress::Ahead },
        time: None,
        key: Some(change.xid),
        value: Some(change.data.into_bytes()),
        headers: Vec::new(),
    };
    let mut notes = Vec::new();
    if !changes.is_empty() {
        notes.push("these are the changes of all tables, also of those that the reader leaves out; the last transaction may have more".to_owned());
        if may_have_own_position(reader) {
            notes.push(MAY_BE_APPLIED.to_owned());
        }
    }
    if reader.native.get::<Slot>().is_some_and(|slot| slot.has_two_phase()) {
        notes.push("the slot has two_phase, so the reader also gets prepared transactions, which milepost cannot show".to_owned());
    }
    Ok(Excerpt { records: changes.into_iter().enumerate().map(record).collect(), notes })
}
