//! Reads an operation from the name and the content of a snapshot, if the log has no readable file for it.

use milepost_kafka_admin::snapshot::{Row, Snapshot, Store, StoreError, automatic_time};
use milepost_positions::{Position, Saved};

use super::{Kind, LaneChange, Operation, State, Subject, targets_name};
use crate::addresses::is_kafka;

/// The kinds of changes with which the name of a snapshot can begin. `delete-offsets` comes before `delete`,
/// with which it begins.
const KINDS: [Kind; 10] = [
    Kind::Reset,
    Kind::Create,
    Kind::Copy,
    Kind::Import,
    Kind::Undo,
    Kind::Undelete,
    Kind::Restore,
    Kind::Retention,
    Kind::DeleteOffsets,
    Kind::Delete,
];

/// Reads the operation that has saved the snapshot `name`. Returns `None` if that is not a name that a change
/// gives its snapshot.
pub(super) fn operation(store: &Store, name: &str) -> Option<Result<Operation, StoreError>> {
    let kind = KINDS.into_iter().find(|kind| name.starts_with(&format!("{}-", kind.name())))?;
    let time_ms = automatic_time(name)?.0;
    let snapshot = match store.load(name) {
        Ok(snapshot) => snapshot,
        Err(error) => return Some(Err(error)),
    };

    // An undo by address kept its targets until it had finished. Of any other change, only the start is
    // known.
    let is_done =
        kind == Kind::Undo && !snapshot.readers.is_empty() && store.check(&targets_name(name)).is_err();
    let state = if is_done { State::Done } else { State::Started };

    let mut subjects = Vec::new();
    for rows in snapshot.rows.chunk_by(|row, next| row.group == next.group) {
        subjects.push(group_subject(&snapshot, rows, state));
    }
    for saved in &snapshot.readers {
        subjects.push(reader_subject(saved, state));
    }

    Some(Ok(Operation {
        id: name.to_owned(),
        time_ms,
        user: None,
        origin: None,
        kind,
        reason: None,
        snapshot: Some(name.to_owned()),
        undoes: None,
        state: State::combine(subjects.iter().map(|subject| subject.state)),
        subjects,
        topic: None,
    }))
}

/// Describes the group that these rows of a snapshot belong to. Its lanes have no targets, because a snapshot
/// has only the old offsets.
fn group_subject(snapshot: &Snapshot, rows: &[Row], state: State) -> Subject {
    let lanes = rows
        .iter()
        .flat_map(|row| &row.place)
        .map(|place| LaneChange::from_offsets(&place.partition, place.committed.as_ref(), None))
        .collect();
    Subject {
        name: rows[0].group.clone(),
        address: None,
        cluster_id: snapshot.header.cluster_id.clone(),
        state,
        lanes,
    }
}

/// Describes a saved reader. Its lanes have no targets either.
fn reader_subject(saved: &Saved, state: State) -> Subject {
    let name =
        if is_kafka(&saved.address) { saved.address.name().to_owned() } else { saved.address.to_string() };
    let lanes = saved
        .lanes
        .iter()
        .map(|lane| LaneChange::from_positions(&lane.name, &lane.position, &Position::Never))
        .collect();
    Subject {
        name,
        address: Some(saved.address.to_string()),
        cluster_id: None,
        state: if saved.is_unmoved { State::Unchanged } else { state },
        lanes,
    }
}
