//! What a move forward passes, in transactions and rows. Its size in bytes does not tell whether it passes
//! the row that a reader fails on.

use milepost_kafka_admin::counted;
use milepost_positions::{Problem, Reader, Target};

use super::Lsn;
use super::own_positions::{MAY_BE_APPLIED, may_have_own_position};
use super::peek::check_room_for_copy;
use super::requests::Database;
use super::slots::{Look, Slot};

/// A plan decodes at most this much of the WAL, and about this many changes.
const WAL_BYTES_MAX: u64 = 256 << 20;
const CHANGES_MAX: u32 = 100_000;

/// Returns the notes that say what a move of the slot to `to` passes.
pub(super) fn notes(
    database: &mut Database,
    look: &Look,
    reader: &Reader,
    target: &Target,
    to: Lsn,
) -> Vec<String> {
    let Some(from) = Lsn::from_slot(reader) else { return Vec::new() };
    if from.distance(to).amount > WAL_BYTES_MAX {
        return vec!["the move passes too much WAL to count its transactions; `milepost group peek` shows the first ones".to_owned()];
    }

    let mut notes = match count_passed(database, look, reader, target, to) {
        Ok(notes) => notes,
        Err(problem) => {
            vec![format!("milepost could not count the transactions that the move passes: {problem}")]
        }
    };
    if reader.native.get::<Slot>().is_some_and(|slot| slot.has_two_phase()) {
        notes.push("the slot has two_phase, so the move can also pass prepared transactions, which milepost cannot count".to_owned());
    }
    notes
}

fn count_passed(
    database: &mut Database,
    look: &Look,
    reader: &Reader,
    target: &Target,
    to: Lsn,
) -> Result<Vec<String>, Problem> {
    check_room_for_copy(look)?;
    let slot = reader.address.name();
    let passed = database.count(slot, to, CHANGES_MAX)?;
    let bound = if passed.is_cut { "at least " } else { "" };

    let mut notes = Vec::new();
    if passed.transactions == 0 {
        notes.push("the move passes NO committed transaction with rows".to_owned());
    } else {
        notes.push(format!(
            "the move passes {bound}{} with {}, in all tables of the database",
            counted(passed.transactions, "transaction"),
            counted(passed.rows, "row")
        ));
    }
    if passed.transactions > 0 && may_have_own_position(reader) {
        notes.push(MAY_BE_APPLIED.to_owned());
    }
    if passed.messages > 0 {
        notes.push(format!(
            "it passes {bound}{} of pg_logical_emit_message",
            counted(passed.messages, "message")
        ));
    }
    if passed.truncations > 0 {
        notes
            .push("it also passes a TRUNCATE, so the reader keeps the rows that this has removed".to_owned());
    }

    // The rest is for a user who has copied an LSN from a log, and it needs a complete count.
    if passed.is_cut || !matches!(target, Target::Place(_)) {
        return Ok(notes);
    }

    // A subscriber's log says that the failing transaction has "finished at" the start of its COMMIT. A slot
    // there still sends it.
    let with_next_byte = database.count(slot, Lsn(to.0.saturating_add(1)), CHANGES_MAX)?;
    if let Some(end) = with_next_byte.last_commit
        && with_next_byte.transactions > passed.transactions
    {
        notes.push(format!(
            "it does NOT pass the transaction whose COMMIT begins at {to}; for that, move to {}",
            Lsn(end)
        ));
    }
    Ok(notes)
}
