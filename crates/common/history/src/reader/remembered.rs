//! Lets events outlast the compaction of their records.
//!
//! The log has the last word wherever it is whole. Remembered events count only within the gaps that
//! compaction has left, so the next reading of a truncated or replaced log drops those that it has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::gaps::is_proven;
use super::{Reader, events};
use crate::event::{Event, EventKind, GapReason};
use crate::format::remembered::Remembered;
use crate::tier::Tier;

/// The most moves of events that are remembered for one partition of `__consumer_offsets`, about 2 MB.
const REMEMBERED_MOVES_MAX: usize = 100_000;

impl Reader {
    /// Adds the events that compaction has removed since an earlier reading. Call it after the last chunk.
    /// Returns their groups.
    pub fn add_remembered(&mut self, remembered: &Remembered) -> BTreeSet<Arc<str>> {
        let mut gaps = self.history.gaps.clone();
        gaps.retain(|gap| {
            gap.reason == GapReason::Compacted && gap.source.is_none_or(|source| source == remembered.source)
        });

        let mut hidden: Vec<&Event> = Vec::new();
        let mut known_since: BTreeMap<&str, Timestamp> = BTreeMap::new();
        for event in remembered.events.iter().filter(|event| self.query.has_group(&event.group)) {
            let is_in_gap = gaps.iter().any(|gap| gap.overlaps(event.time, event.time));
            // Such an event takes back the resets before it, which may lie in the gap.
            let retracts = event.kind == EventKind::SelfAssigned && known_since.contains_key(&*event.group);
            if is_in_gap || retracts {
                known_since.entry(&event.group).or_insert(event.time);
                hidden.push(event);
            }
        }

        // In a compacted log, each last commit looks like a first one. The earlier reading knows what it was.
        self.events.retain(|event| {
            let was_read = event
                .record
                .is_some_and(|record| record.source == remembered.source && record.offset < remembered.next);
            let is_known = known_since.get(&*event.group).is_some_and(|since| *since <= event.time);
            is_proven(event) || !was_read || !is_known
        });
        self.moves = self.events.iter().map(|event| event.moves.len()).sum();

        for event in &hidden {
            self.take_event((*event).clone());
        }
        hidden.iter().map(|event| Arc::clone(&event.group)).collect()
    }

    /// Returns what is worth remembering of one partition of `__consumer_offsets`, which was read up to
    /// `next`: the events of the groups that have more than first commits, for as long as a recorder would
    /// keep them.
    #[must_use]
    pub fn into_remembered(self, source: PartitionIndex, next: Offset, now: Timestamp) -> Remembered {
        let mut events = events::sorted_without_copies(self.events.into());
        events.retain(|event| now < event.time.plus_ms(Tier::Events.default_retention_ms()));

        let changes = events.iter().filter(|event| event.kind != EventKind::Start);
        let changed_groups: BTreeSet<_> = changes.map(|event| Arc::clone(&event.group)).collect();
        events.retain(|event| changed_groups.contains(&event.group));

        // The oldest events go first, because a later one may have undone them.
        let mut later_moves: usize = events.iter().map(|event| event.moves.len()).sum();
        events.retain(|event| {
            let fits = later_moves <= REMEMBERED_MOVES_MAX;
            later_moves -= event.moves.len();
            fits
        });
        Remembered { source, next, read_at: now, events }
    }
}
