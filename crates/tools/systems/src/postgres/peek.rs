//! The next changes of a slot.

use milepost_positions::{Excerpt, Problem, Progress, Reader, Record, Window};

use super::own_positions::{MAY_BE_APPLIED, may_have_own_position};
use super::requests::Database;
use super::slots::{LANE, Look, Slot};

/// Fails if a temporary copy of a slot would take the last free slot, which a backup may need at any moment.
pub(super) fn check_room_for_copy(look: &Look) -> Result<(), Problem> {
    let slots_max = look.server.settings.max_replication_slots;
    if slots_max.saturating_sub(look.slots.len()) > 1 {
        return Ok(());
    }
    Err(Problem::other(format!(
        "max_replication_slots ({slots_max}) leaves no slot for a temporary copy, because the last one stays free for backups"
    )))
}

/// Decodes the first changes after the slot's position, without moving the slot.
pub(super) fn peek(database: &mut Database, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
    let slot = reader.native.get::<Slot>();
    if let Some(why) = slot.as_ref().and_then(Slot::why_invalid) {
        return Err(Problem::other(why));
    }
    // The server would take a limit of 0 for no limit.
    if window.after == 0 {
        return Err(Problem::invalid(
            "--after 0 leaves nothing, because a slot cannot decode what is before its position; use 1 or more",
        ));
    }

    check_room_for_copy(&database.look()?)?;
    let changes = database
        .peek(reader.address.name(), window.after)
        .map_err(|problem| problem.about("cannot decode a temporary copy of the slot with test_decoding"))?;
    let mut records = Vec::new();
    for change in changes {
        let progress = if records.is_empty() { Progress::Next } else { Progress::Ahead };
        records.push(Record {
            lane: LANE.to_owned(),
            offset: change.lsn,
            progress,
            time: None,
            due: None,
            key: Some(change.xid),
            value: Some(change.data.into_bytes()),
            headers: Vec::new(),
        });
    }

    let mut notes = Vec::new();
    if !records.is_empty() {
        notes.push("these are the changes of all tables, also of those that the reader leaves out; the last transaction may have more".to_owned());
        if may_have_own_position(reader) {
            notes.push(MAY_BE_APPLIED.to_owned());
        }
    }
    if slot.is_some_and(|slot| slot.has_two_phase()) {
        notes.push("the slot has two_phase, so the reader also gets prepared transactions, which milepost cannot show".to_owned());
    }
    Ok(Excerpt { records, notes })
}
