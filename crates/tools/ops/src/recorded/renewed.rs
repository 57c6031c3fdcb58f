//! Finds the leader epochs that renewals of this machine have removed. Their snapshots still have them.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_history::{CLOCK_SKEW_MS, Event, History, Place};
use milepost_model::{LeaderEpoch, Offset};

use crate::Session;
use crate::log::recorded::load_snapshot;
use crate::log::{Log, Operation, events};

/// A group and a partition.
type Key = (Arc<str>, Place);

pub(super) fn restore_epochs(session: &Session, cluster_id: Option<&str>, history: &mut History) {
    let earliest = |event: &Event| event.previous.unwrap_or(event.time).plus_ms(-CLOCK_SKEW_MS);
    let is_suspect = |event: &&Event| event.moves.iter().any(|moved| event.misses_epoch(moved));
    let Some(since) = history.events.iter().filter(is_suspect).map(earliest).min() else { return };
    // An operation that cannot be read explains nothing, and `Causes` reports its file.
    let session = session.with_notes().0;
    let log = Log::read_or_note(&session, Some(since));

    let mut renewals: BTreeMap<Key, Vec<(Offset, &Operation)>> = BTreeMap::new();
    for (operation, subject) in events::changed(&log, cluster_id) {
        for (place, [from, to]) in subject.lanes.iter().filter_map(events::offsets) {
            if from == to
                && let Some(offset) = to
            {
                renewals.entry((subject.name.as_str().into(), place)).or_default().push((offset, operation));
            }
        }
    }

    // A snapshot can be large, so each is read once, and only if it can explain an advance.
    let mut snapshots = BTreeMap::new();
    history.restore_epochs(|event, moved| {
        let key = (Arc::clone(&event.group), moved.place.clone());
        let (_, polled) = moved.offsets()?;
        let between_polls_ms = earliest(event).0..=event.time.0 + CLOCK_SKEW_MS;
        // Only the first renewal of an offset has saved its epoch.
        let (_, renewal) = renewals.get(&key)?.iter().find(|(offset, renewal)| {
            event.misses_epoch(moved) && *offset == polled && between_polls_ms.contains(&renewal.time_ms)
        })?;
        snapshots.entry(&renewal.id).or_insert_with(|| saved_epochs(&session, renewal)).get(&key).copied()
    });
}

fn saved_epochs(session: &Session, operation: &Operation) -> BTreeMap<Key, LeaderEpoch> {
    let mut epochs = BTreeMap::new();
    let Some(snapshot) = load_snapshot(session, operation) else { return epochs };
    for row in &snapshot.rows {
        let Some(saved) = &row.place else { continue };
        let Some(epoch) = saved.committed.as_ref().and_then(|committed| committed.leader_epoch) else {
            continue;
        };
        epochs.insert((Arc::from(row.group.as_str()), saved.partition.clone()), epoch);
    }
    epochs
}
