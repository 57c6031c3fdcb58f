//! The history of a group's committed offsets, as far back as the log of `__consumer_offsets` has them.
//!
//! The log is compacted, so missing commits are unknown. But after the last gap in the offsets of the log's
//! partition, none is missing. Commits in a transaction count from its marker on, and not at all if the
//! transaction was aborted or is open.

mod gaps;
pub mod group_poll;
pub mod kept;
pub mod load;
pub mod offsets_log;
pub mod polled;
pub mod recording;
pub mod tail;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, VecDeque};

use milepost_batch::{BatchError, BatchView};
use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_history::settled::{Open, Written};
use milepost_model::{Offset, PartitionIndex, Timestamp};
use milepost_records::offsets::{OffsetCommitValue, Record};

use gaps::Gaps;
pub use gaps::Reach;

/// The maximum number of commits that are kept; the oldest are dropped first. A million need some hundred
/// megabytes.
const EVENTS_MAX: usize = 1_000_000;

/// A change of a committed offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An offset was committed.
    Committed(Committed),
    /// The offset was deleted or has expired.
    Removed,
}

/// A change and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The partition whose offset changed.
    pub partition: TopicPartition,
    /// The time at which the record was written.
    pub time: Timestamp,
    /// The position of the record in the log.
    pub record: (PartitionIndex, Offset),
    /// The change.
    pub change: Change,
}

/// The history of one group. The caller passes the batches of the log in order.
#[derive(Debug)]
pub struct History {
    group: String,
    events: VecDeque<Event>,
    forgotten: usize,
    /// Records of open transactions.
    open: Open<Event>,
    gaps: BTreeMap<PartitionIndex, Gaps>,
    /// The partition of the log that has the group's records.
    home: Option<PartitionIndex>,
    lacks_newest: bool,
}

impl History {
    /// Creates an empty history for this group.
    #[must_use]
    pub fn new(group: &str) -> Self {
        Self {
            group: group.to_owned(),
            events: VecDeque::new(),
            forgotten: 0,
            open: Open::default(),
            gaps: BTreeMap::new(),
            home: None,
            lacks_newest: false,
        }
    }

    /// Adds the next batch of a partition of the log. Records of unknown types are ignored.
    ///
    /// # Errors
    /// If the batch cannot be decompressed, or a record in it is malformed.
    pub fn take(&mut self, log: PartitionIndex, batch: &BatchView<'_>) -> Result<(), BatchError> {
        self.gaps.entry(log).or_default().take(batch);

        let mut has_own_record = false;
        let to_event = |place: Written, record: Option<Record<'_>>| {
            let Some(Record::OffsetCommit { key, value }) = record else { return None };
            if key.group != self.group {
                return None;
            }
            has_own_record = true;
            Some(Event {
                partition: TopicPartition::new(key.topic, key.partition),
                time: place.time,
                record: (place.log, place.offset),
                change: change(value.as_ref()),
            })
        };
        // `open` holds the commits of a transaction back until its marker arrives.
        let mut settled = Vec::new();
        let outcome = self.open.take(log, batch, to_event, |event| settled.push(event));

        if has_own_record {
            self.home = Some(log);
        }
        for event in settled {
            self.push(event);
        }
        outcome
    }

    fn push(&mut self, event: Event) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
            self.forgotten += 1;
        }
        self.events.push_back(event);
    }

    /// The changes, the oldest first.
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.events.iter()
    }

    /// The number of old changes that were dropped because there are too many.
    #[must_use]
    pub fn forgotten(&self) -> usize {
        self.forgotten
    }

    /// The number of offsets for the group in open transactions.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.open.pending()
    }

    /// Notes that the log may have newer records than the caller has passed.
    pub fn note_unread_end(&mut self) {
        self.lacks_newest = true;
    }

    /// Returns from when on the history has every commit.
    #[must_use]
    pub fn reach(&self) -> Reach {
        if self.lacks_newest || self.open.left_out() > 0 {
            return Reach::Nothing;
        }

        let Some(gaps) = self.home.and_then(|log| self.gaps.get(&log)) else {
            // The partition with the group's records is unknown, so assume the worst one.
            return self.gaps.values().map(Gaps::reach).max().unwrap_or(Reach::Nothing);
        };
        if self.forgotten == 0 {
            return gaps.reach();
        }

        // The oldest commits were dropped, so the history reaches back at most to the first one that is left.
        let Some(first) = self.events.front() else { return Reach::Nothing };
        match gaps.reach() {
            Reach::Nothing => Reach::Nothing,
            Reach::Since(time) => Reach::Since(time.max(first.time)),
            Reach::Everything => Reach::Since(first.time),
        }
    }

    /// Returns the last change of each partition at or before a time.
    #[must_use]
    pub fn at(&self, time: Timestamp) -> BTreeMap<&TopicPartition, &Event> {
        let mut last_changes = BTreeMap::new();
        for event in self.events.iter().filter(|event| event.time <= time) {
            last_changes.insert(&event.partition, event);
        }
        last_changes
    }
}

/// Converts the value of a record to a change. A record without a value is the tombstone of an offset.
fn change(value: Option<&OffsetCommitValue<'_>>) -> Change {
    let Some(value) = value else { return Change::Removed };
    let committed = Committed {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: value.metadata.to_owned(),
    };
    Change::Committed(committed)
}
