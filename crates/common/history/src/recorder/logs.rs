//! The starts and ends of the logs that groups read. Each topic is one series, however many groups read it.
//!
//! A [`Series`] is the state that samples describe. Here it has two lists of offsets by partition: the ends
//! and the starts.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::position::LogEnds;
use crate::series::{ENDS, List, STARTS, Series};
use crate::slots::Slots;

const TOPIC_BYTES: usize = size_of::<Topic>() + 2 * List::bytes_with(STARTS);
/// The indexes of the two lists in the series of a topic.
const ENDS_LIST: usize = 0;
const STARTS_LIST: usize = 1;

#[derive(Debug, Default)]
pub(super) struct Logs {
    topics: BTreeMap<Arc<str>, Topic>,
    bytes: usize,
    /// Whether a start has moved since the positions were last compared with the starts.
    pub(super) has_new_starts: bool,
}

#[derive(Debug)]
pub(super) struct Topic {
    pub(super) series: Series,
    /// When one of its starts last moved.
    starts_time: Timestamp,
}

impl Logs {
    /// Notes the start and the end that the log of a partition had at this time.
    pub(super) fn note(
        &mut self,
        name: &Arc<str>,
        partition: PartitionIndex,
        ends: LogEnds,
        time: Timestamp,
    ) {
        let topic = self.topics.entry(Arc::clone(name)).or_insert_with(|| {
            self.bytes += TOPIC_BYTES;
            let lists = [ENDS, STARTS].map(|name| List::new(name.into(), time)).into();
            Topic { series: Series { lists, ..Series::default() }, starts_time: time }
        });

        let series = &mut topic.series;
        for (list_index, offset) in [(ENDS_LIST, ends.end), (STARTS_LIST, ends.start)] {
            let slots = &mut series.lists[list_index].slots;
            match slots.find(partition) {
                Ok(slot) if slots.offset(slot) == offset => continue,
                Ok(slot) => slots.move_to(slot, offset),
                Err(slot) => {
                    slots.insert(slot, partition, offset);
                    self.bytes += Slots::SLOT_BYTES;
                    series.note_new_shape();
                }
            }
            series.time = series.time.max(time);
            series.note_change();

            // A log that starts at 0 cannot have passed any position.
            if list_index == STARTS_LIST && offset > Offset::ZERO {
                topic.starts_time = time;
                self.has_new_starts = true;
            }
        }
    }

    /// Returns the starts of a topic's logs, and a time from which on no log has started earlier.
    pub(super) fn starts(&self, name: &str) -> Option<(&List, Timestamp)> {
        self.topics.get(name).map(|topic| (&topic.series.lists[STARTS_LIST], topic.starts_time))
    }

    pub(super) fn start(&self, name: &str, partition: PartitionIndex) -> Option<Offset> {
        let (starts, _) = self.starts(name)?;
        let slot = starts.slots.find(partition).ok()?;
        Some(starts.slots.offset(slot))
    }

    /// Returns the topic whose name follows `last`, or without `last` the first topic.
    pub(super) fn next_after(&mut self, last: Option<&str>) -> Option<(&Arc<str>, &mut Topic)> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.topics.range_mut::<str, _>((after, Bound::Unbounded)).next()
    }

    /// Forgets a topic, and gives back its memory: each partition has a slot in both lists.
    pub(super) fn remove(&mut self, name: &str) {
        if let Some(topic) = self.topics.remove(name) {
            self.bytes -= TOPIC_BYTES + 2 * Slots::SLOT_BYTES * topic.series.lists[ENDS_LIST].slots.len();
        }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }
}
