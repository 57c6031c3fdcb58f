//! The committed offsets of one group: a sorted list of topics, each with a sorted list of partitions.
//!
//! An entry takes 40 bytes and has no allocation of its own. Most groups commit all partitions of a topic, so
//! an entry is usually at the index of its partition.

use std::ops::Range;
use std::sync::Arc;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use super::names::is_same;
use crate::record::Detail;
use crate::{CommittedOffset, sizes};

/// All committed offsets of a group.
#[derive(Debug, Default)]
pub(super) struct GroupOffsets {
    /// By topic name, then by topic id. None of them is empty.
    topics: Vec<TopicOffsets>,
}

/// The committed offsets of a group in one topic. If a topic is created again, offsets of the former one stay
/// in a list of their own until they are removed.
#[derive(Debug)]
pub(crate) struct TopicOffsets {
    topic: Arc<str>,
    /// [`TopicId::ZERO`] for offsets that were committed without a topic id.
    topic_id: TopicId,
    /// By partition.
    entries: Vec<OffsetEntry>,
}

/// A committed offset, and the offset of its record in the log.
#[derive(Debug)]
pub(crate) struct OffsetEntry {
    partition: PartitionIndex,
    /// −1 for none: an `Option` would take four bytes more.
    leader_epoch: i32,
    position: Offset,
    offset: Offset,
    commit_timestamp: Timestamp,
    detail: Option<Arc<Detail>>,
}

/// Identifies a committed offset within its group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OffsetKey {
    topic: Arc<str>,
    topic_id: TopicId,
    partition: PartitionIndex,
}

impl GroupOffsets {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn topics(&self) -> &[TopicOffsets] {
        &self.topics
    }

    /// All committed offsets up to and including `first`, from the last to the first.
    pub(super) fn back_from(
        &self,
        first: Option<&OffsetKey>,
    ) -> impl Iterator<Item = (&TopicOffsets, PartitionIndex, CommittedOffset)> {
        let end = first.map_or(self.topics.len(), |first| {
            self.topics.partition_point(|offsets| offsets.list_key() <= (&*first.topic, first.topic_id))
        });
        self.topics[..end].iter().rev().flat_map(move |offsets| {
            let first = first.filter(|first| offsets.list_key() == (&*first.topic, first.topic_id));
            let end = first.map_or(offsets.len(), |first| {
                offsets.entries.partition_point(|entry| entry.partition <= first.partition)
            });
            let entries = offsets.entries[..end].iter().rev();
            entries.map(move |entry| (offsets, entry.partition, offsets.committed(entry)))
        })
    }

    /// The lists of topics with this name: one, unless the topic was created again.
    pub(super) fn lists_for_topic(&self, topic: &str) -> &[TopicOffsets] {
        &self.topics[self.places_of(topic)]
    }

    #[inline(always)]
    fn places_of(&self, topic: &str) -> Range<usize> {
        match &self.topics[..] {
            [only] if is_same(&only.topic, topic) => 0..1,
            _ => self.search(topic),
        }
    }

    fn search(&self, topic: &str) -> Range<usize> {
        let first = self.topics.partition_point(|offsets| *offsets.topic < *topic);
        first
            ..first + self.topics[first..].iter().take_while(|offsets| is_same(&offsets.topic, topic)).count()
    }

    fn find(&self, topic: &str, partition: PartitionIndex) -> Option<(&TopicOffsets, &OffsetEntry)> {
        self.lists_for_topic(topic).iter().find_map(|offsets| {
            let index = offsets.find(partition).ok()?;
            Some((offsets, &offsets.entries[index]))
        })
    }

    /// The committed offset of a partition.
    pub(super) fn committed(&self, topic: &str, partition: PartitionIndex) -> Option<CommittedOffset> {
        self.find(topic, partition).map(|(offsets, entry)| offsets.committed(entry))
    }

    /// Where the record of a committed offset is in the log.
    pub(super) fn position(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        self.find(topic, partition).map(|(_, entry)| entry.position)
    }

    /// Stores a committed offset. A topic that is new to the group gets its name from the shared ones. Keeps
    /// `size_bytes` up to date, and returns the change of the number of offsets.
    pub(super) fn insert(
        &mut self,
        topic: &Arc<str>,
        shared_name: impl FnOnce() -> Arc<str>,
        partition: PartitionIndex,
        position: Offset,
        committed: &CommittedOffset,
        size_bytes: &mut usize,
    ) -> i64 {
        let mut change = 0;
        let topic_id = committed.topic_id().unwrap_or(TopicId::ZERO);
        let places = self.places_of(topic);
        let index = if matches!(&self.topics[places.clone()], [only] if only.topic_id == topic_id) {
            places.start
        } else {
            // The partition may have an offset of a former topic with this name.
            change += self.remove_if(topic, partition, size_bytes, |offsets| offsets.topic_id != topic_id);
            let key = (&**topic, topic_id);
            self.topics.binary_search_by(|offsets| offsets.list_key().cmp(&key)).unwrap_or_else(|place| {
                let topic = shared_name();
                let entries = Vec::new();
                insert_tightly(&mut self.topics, place, TopicOffsets { topic, topic_id, entries });
                *size_bytes += sizes::OFFSET_LIST_BYTES;
                place
            })
        };
        let entry = OffsetEntry {
            partition,
            leader_epoch: committed.leader_epoch().map_or(-1, |epoch| epoch.0),
            position,
            offset: committed.offset(),
            commit_timestamp: committed.commit_timestamp(),
            detail: committed.detail().cloned(),
        };
        *size_bytes += entry.size_bytes();
        let before = self.topics[index].insert(entry);
        *size_bytes -= before.as_ref().map_or(0, OffsetEntry::size_bytes);
        change + i64::from(before.is_none())
    }

    /// Removes the committed offset of a partition. Returns the change of the number of offsets.
    pub(super) fn remove(&mut self, topic: &str, partition: PartitionIndex, size_bytes: &mut usize) -> i64 {
        self.remove_if(topic, partition, size_bytes, |_| true)
    }

    /// Removes a partition from those lists of a topic for which this holds. Returns the change of the number
    /// of offsets.
    fn remove_if(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        size_bytes: &mut usize,
        holds: impl Fn(&TopicOffsets) -> bool,
    ) -> i64 {
        let mut change = 0;
        let mut index = self.topics.partition_point(|offsets| *offsets.topic < *topic);
        while let Some(offsets) = self.topics.get_mut(index).filter(|offsets| *offsets.topic == *topic) {
            if holds(offsets)
                && let Ok(found) = offsets.find(partition)
            {
                *size_bytes -= offsets.entries.remove(found).size_bytes();
                change -= 1;
            }
            if offsets.entries.is_empty() {
                self.topics.remove(index);
                *size_bytes -= sizes::OFFSET_LIST_BYTES;
            } else {
                index += 1;
            }
        }
        change
    }
}

/// Inserts an element into a vector that grows by an eighth, or by two. Doubling would waste up to half of
/// the memory.
fn insert_tightly<T>(elements: &mut Vec<T>, index: usize, element: T) {
    if elements.len() == elements.capacity() {
        elements.reserve_exact((elements.len() / 8 + 1).max(elements.len().min(2)));
    }
    elements.insert(index, element);
}

impl OffsetEntry {
    #[inline(always)]
    fn size_bytes(&self) -> usize {
        sizes::OFFSET_BYTES + sizes::detail(self.detail.as_ref())
    }
}

impl TopicOffsets {
    /// About how much memory the list takes. This visits all entries.
    pub(super) fn size_bytes(&self) -> usize {
        sizes::OFFSET_LIST_BYTES + self.entries.iter().map(OffsetEntry::size_bytes).sum::<usize>()
    }

    pub(crate) fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// What the lists of a group are sorted by.
    fn list_key(&self) -> (&str, TopicId) {
        (&self.topic, self.topic_id)
    }

    /// The key of the committed offset of a partition.
    pub(crate) fn key(&self, partition: PartitionIndex) -> OffsetKey {
        OffsetKey { topic: Arc::clone(&self.topic), topic_id: self.topic_id, partition }
    }

    /// The number of committed offsets.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The topic's id, if the offsets were committed with one.
    pub(crate) fn topic_id(&self) -> Option<TopicId> {
        (self.topic_id != TopicId::ZERO).then_some(self.topic_id)
    }

    /// The committed offset of a partition.
    #[inline(always)]
    pub(crate) fn get(&self, partition: PartitionIndex) -> Option<CommittedOffset> {
        Some(self.committed(&self.entries[self.find(partition).ok()?]))
    }

    /// The same without its other fields.
    #[inline]
    pub(crate) fn offset(&self, partition: PartitionIndex) -> Option<Offset> {
        Some(self.entries[self.find(partition).ok()?].offset)
    }

    /// The committed offsets without their other fields, by partition.
    pub(crate) fn offsets(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        self.offsets_from(0)
    }

    /// The same, without the first `skipped_count`.
    pub(crate) fn offsets_from(
        &self,
        skipped_count: usize,
    ) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        self.entries.iter().skip(skipped_count).map(|entry| (entry.partition, entry.offset))
    }

    /// The committed offsets, by partition.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (PartitionIndex, CommittedOffset)> {
        self.entries.iter().map(|entry| (entry.partition, self.committed(entry)))
    }

    /// The same with the offsets of their records.
    pub(super) fn positions(&self) -> impl Iterator<Item = (PartitionIndex, Offset)> {
        self.entries.iter().map(|entry| (entry.partition, entry.position))
    }

    #[inline(always)]
    fn committed(&self, entry: &OffsetEntry) -> CommittedOffset {
        CommittedOffset::new(entry.offset, entry.commit_timestamp)
            .with_leader_epoch((entry.leader_epoch != -1).then_some(LeaderEpoch(entry.leader_epoch)))
            .with_topic_id(Some(self.topic_id))
            .with_detail(entry.detail.clone())
    }

    /// Adds an entry, or replaces that of its partition. Returns the replaced one.
    #[inline(always)]
    fn insert(&mut self, entry: OffsetEntry) -> Option<OffsetEntry> {
        match self.find(entry.partition) {
            Ok(found) => Some(std::mem::replace(&mut self.entries[found], entry)),
            Err(place) => {
                insert_tightly(&mut self.entries, place, entry);
                None
            }
        }
    }

    fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        if let Ok(guess) = usize::try_from(partition.0)
            && self.entries.get(guess).is_some_and(|entry| entry.partition == partition)
        {
            return Ok(guess);
        }
        self.entries.binary_search_by_key(&partition, |entry| entry.partition)
    }
}
