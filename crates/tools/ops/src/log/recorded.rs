//! Turns the logged operations on Kafka's groups into events of the history.

use std::collections::{BTreeMap, BTreeSet};

use milepost_history::{Event, EventKind, Move, OwnChange, Position, SKIP_LASTS_MS, TopicPartition};
use milepost_kafka_admin::snapshot::Snapshot;
use milepost_model::Timestamp;

use super::{Kind, Log, Operation, State, Subject, events};
use crate::Session;

/// Returns the logged changes of these groups, or of all. In a group that passes `may_add`, a complete change
/// stands in for an event that the history lacks.
pub(crate) fn own_changes(
    session: &Session,
    log: &Log,
    cluster_id: Option<&str>,
    groups: Option<&BTreeSet<String>>,
    may_add: impl Fn(&str) -> bool,
) -> Vec<OwnChange> {
    let mut found = Vec::new();
    for (operation, subject) in events::changed(log, cluster_id) {
        if !events::has_ended(operation) || groups.is_some_and(|groups| !groups.contains(&subject.name)) {
            continue;
        }
        let mut moves = moves(subject);
        // An incomplete change may have written nothing, so it only explains the commits that it matches.
        let has_moved = moves.iter().any(|moved| moved.before != moved.after);
        let may_be_added =
            may_add(&subject.name) && has_moved && operation.has_moves() && subject.state == State::Done;
        // An undo restores more than the offsets. And the leader epoch that an operation has found tells
        // whether the group had read up to it, on which a check of all groups must agree with that of one.
        let is_for_one_group = groups.is_some_and(|groups| groups.len() == 1);
        let is_recent = session.clock.now() < Timestamp(operation.time_ms).plus_ms(SKIP_LASTS_MS);
        if may_be_added && (is_for_one_group || (is_recent && operation.subjects.len() == 1)) {
            add_saved_positions(session, operation, &subject.name, &mut moves);
        }

        let mut event = Event::from_operation(&subject.name, Timestamp(operation.time_ms), moves);
        event.is_group_gone = operation.kind == Kind::Delete;
        // With this, first offsets count as a change of the group, and not as its beginning.
        if event.kind == EventKind::Start && matches!(operation.kind, Kind::Reset | Kind::Skip) {
            event.previous = Some(event.time);
        }
        found.push(OwnChange { event, may_be_added });
    }
    found
}

fn moves(subject: &Subject) -> Vec<Move> {
    let changes =
        subject.lanes.iter().filter_map(events::offsets).filter(|(_, offsets)| *offsets != [None; 2]);
    changes
        .map(|(place, [from, to])| Move::new(place, from.map(Position::at), to.map(Position::at)))
        .collect()
}

/// Adds the leader epochs, the metadata and the topic ids from the snapshot of an operation.
fn add_saved_positions(session: &Session, operation: &Operation, group: &str, moves: &mut [Move]) {
    let Some(snapshot) = load_snapshot(session, operation) else { return };
    let rows = snapshot.rows.iter().filter(|row| row.group == group).flat_map(|row| &row.place);
    let saved: BTreeMap<TopicPartition, _> = rows.map(|row| (row.partition.clone(), row)).collect();

    for moved in moves {
        let Some(row) = saved.get(&moved.partition) else { continue };
        for position in moved.before.iter_mut().chain(&mut moved.after) {
            position.topic_id = row.topic_id();
        }
        if let (Some(before), Some(committed)) = (&mut moved.before, &row.committed)
            && before.offset == committed.offset
        {
            before.leader_epoch = committed.leader_epoch;
            if !committed.metadata.is_empty() {
                before.metadata = Some(committed.metadata.as_str().into());
            }
        }
    }
}

/// Returns the snapshot that an operation has saved, if it still exists.
pub(crate) fn load_snapshot(session: &Session, operation: &Operation) -> Option<Snapshot> {
    match session.store().ok()?.load(operation.snapshot.as_deref()?) {
        Ok(snapshot) => Some(snapshot),
        // People delete old snapshots.
        Err(milepost_kafka_admin::snapshot::StoreError::Missing(_)) => None,
        Err(error) => {
            session.note(&format!("cannot read the snapshot of {}: {error}", operation.id));
            None
        }
    }
}
