//! What the recorder knows about one partition of `__consumer_offsets`: how far it has read, and where
//! records were missing.
//!
//! In the compacted part of a log, a commit may follow others that are gone, so the recorder is *uncertain*
//! of what it changed. Each key is there only once. The uncertainty therefore ends when a key comes a second
//! time, or at the end of the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_batch::BatchView;
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::event::{Event, EventKind, Gap, GapReason};
use crate::position::TopicPartition;

#[derive(Debug)]
pub(super) struct Source {
    /// `None` if the positions come from polling.
    pub(super) index: Option<PartitionIndex>,
    /// The offset after the last batch that the recorder has taken.
    pub(super) next: Offset,
    /// A time until which nothing is missing.
    pub(super) last_time: Option<Timestamp>,
    pub(super) is_uncertain: bool,
    /// When the poll before this one has seen the group.
    pub(super) previous_poll: Option<Timestamp>,
    /// How often the recorder has become uncertain. A slot notes this number, which tells whether its commit
    /// came after the last gap.
    pub(super) gap_number: u16,
    /// The gap that may still grow, until the recorder writes it.
    pub(super) unwritten_gap: Option<Gap>,
    /// An earlier recorder has written all events before this offset.
    pub(super) recorded_until: Offset,
    /// The events that an earlier recorder has written for the record at that offset. The marker of a
    /// transaction can have many.
    pub(super) recorded_there: BTreeSet<EventKey>,
    /// Records until this time are read a second time, after the log was replaced or a recorder has polled.
    /// They make no events or gaps.
    restarted: Option<Timestamp>,
}

/// The sources of a recorder, in order. Each batch looks one up, and it is usually at the index of its
/// partition.
#[derive(Debug, Default)]
pub(super) struct Sources(Vec<(PartitionIndex, Source)>);

impl Sources {
    /// Returns where a source is in the list, or as the error where to insert it.
    #[inline]
    fn find(&self, index: PartitionIndex) -> Result<usize, usize> {
        let guess = index.0.unsigned_abs() as usize;
        if self.0.get(guess).is_some_and(|(other, _)| *other == index) {
            return Ok(guess);
        }
        self.0.binary_search_by_key(&index, |(index, _)| *index)
    }

    #[inline]
    pub(super) fn get(&self, index: PartitionIndex) -> Option<&Source> {
        self.find(index).ok().map(|partition| &self.0[partition].1)
    }

    #[inline]
    pub(super) fn get_or_insert(
        &mut self,
        index: PartitionIndex,
        new: impl FnOnce(PartitionIndex) -> Source,
    ) -> &mut Source {
        let partition = self.find(index).unwrap_or_else(|partition| {
            self.0.insert(partition, (index, new(index)));
            partition
        });
        &mut self.0[partition].1
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(PartitionIndex, Source)> {
        self.0.iter()
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Source> {
        self.0.iter_mut().map(|(_, source)| source)
    }
}

/// Tells the events of one record apart.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventKey {
    group: Arc<str>,
    /// An overtaking has the same record and partition as the commit that ends it.
    is_overtaking: bool,
    first_partition: Option<TopicPartition>,
}

impl EventKey {
    pub(super) fn new(event: &Event) -> Self {
        Self {
            group: Arc::clone(&event.group),
            is_overtaking: event.kind == EventKind::Overtaken,
            first_partition: event.moves.first().map(|moved| moved.partition.clone()),
        }
    }
}

impl Source {
    pub(super) fn new(index: PartitionIndex) -> Self {
        Self { index: Some(index), ..Self::polled() }
    }

    /// A source for positions that the driver has fetched, which belong to no partition of
    /// `__consumer_offsets`.
    pub(super) fn polled() -> Self {
        Self {
            index: None,
            next: Offset::ZERO,
            last_time: None,
            is_uncertain: false,
            previous_poll: None,
            gap_number: 0,
            unwritten_gap: None,
            recorded_until: Offset::ZERO,
            recorded_there: BTreeSet::new(),
            restarted: None,
        }
    }

    /// A source that is read again from its start. The records before `now` make no events.
    pub(super) fn restarted(index: PartitionIndex, now: Timestamp) -> Self {
        Self { restarted: Some(now), ..Self::new(index) }
    }

    /// Continues where a cursor says.
    pub(super) fn resume(&mut self, next: Offset, is_uncertain: bool, through: Option<Timestamp>) {
        self.last_time = through;
        self.next = next;
        self.is_uncertain = is_uncertain;
        // The restored commits have the gap number 0. If the cursor is uncertain, they must count as older
        // than the gap.
        self.gap_number = u16::from(is_uncertain);
    }

    /// A source for changes from polling whose events are written already.
    pub(super) fn replayed(time: Timestamp) -> Self {
        Self { restarted: Some(time), ..Self::polled() }
    }

    /// Begins a batch. If compaction has removed records before it or in it, the recorder becomes uncertain,
    /// and a gap begins.
    pub(super) fn note_batch(&mut self, batch: &BatchView<'_>) {
        // A batch keeps its last offset when the cleaner removes records from it.
        let is_thinned = batch.record_count() <= batch.last_offset_delta();
        if is_thinned || batch.base_offset() > self.next {
            if !self.is_uncertain {
                self.is_uncertain = true;
                self.gap_number = self.gap_number.wrapping_add(1);
            }
            self.note_gap(GapReason::Compacted, batch.max_timestamp());
        }
        self.next = batch.next_offset();
    }

    /// Ends a batch. While the recorder is uncertain, the commit that replaces a missing one may still come,
    /// so the gap goes on.
    pub(super) fn finish_batch(&mut self, time: Timestamp) {
        if self.is_uncertain {
            self.note_gap(GapReason::Compacted, time);
        }
        self.last_time = Some(time);
    }

    /// Notes a gap from the last batch on. If an earlier gap is not written yet, that gap is extended
    /// instead.
    pub(super) fn note_gap(&mut self, reason: GapReason, until: Timestamp) {
        // Records from before a restart of this source are read a second time, and the history covers their
        // time already.
        if self.is_before_restart(until) {
            return;
        }
        if let Some(gap) = &mut self.unwritten_gap {
            gap.until = gap.until.max(until);
            return;
        }

        let complete_until = [self.last_time, self.restarted].into_iter().flatten().max();
        // That time may come from the clock of the recorder, which may be ahead of the broker's.
        let from = complete_until.map(|time| time.min(until));
        self.unwritten_gap = Some(Gap { reason, from, until, source: self.index, group: None });
    }

    /// Whether an earlier recorder has written this event.
    pub(super) fn has_recorded(&self, event: &Event) -> bool {
        // An event without a record comes from polling, and is old only if this source replays it.
        let Some(record) = event.record else { return self.restarted.is_some() };
        record.offset < self.recorded_until
            || (record.offset == self.recorded_until && self.recorded_there.contains(&EventKey::new(event)))
            || self.is_before_restart(event.time)
    }

    pub(super) fn is_before_restart(&self, time: Timestamp) -> bool {
        self.restarted.is_some_and(|restarted| time < restarted)
    }
}
