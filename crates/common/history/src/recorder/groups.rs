//! The groups that the recorder follows, within a limit of memory.
//!
//! A group is *gone* when it has neither offsets nor a record about its members. It stays here until the
//! samples say so. A *gap* tells readers that events may be missing.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher as _;
use std::ops::Bound;
use std::sync::Arc;

use hashbrown::HashTable;
use milepost_model::{KeyedHash, Offset, PartitionIndex, Timestamp};

use super::Settings;
use super::quotas::Quotas;
use super::rosters::Rosters;
use super::stop_times::Stops;
use super::subscriptions::Subscriptions;
use crate::event::{Gap, GapReason};
use crate::format::CHUNK_BYTES_MAX;
use crate::optional_time::OptionalTime;
use crate::series::Series;

/// The most memory for the positions of one group, so that its sample fits a chunk: 180,000 partitions, or
/// 1,500 with 4 KB of metadata.
const GROUP_BYTES_MAX: usize = CHUNK_BYTES_MAX / 5 * 2;
/// The memory of a group without positions, with its entry in the hash table and the spare room of the
/// tables.
const GROUP_BYTES: usize = size_of::<Group>() + Quotas::BOXED_BYTES + 64;

/// What the recorder knows about one group. Samples store only `series`.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) name: Arc<str>,
    pub(super) series: Series,
    /// The memory of its lists and slots.
    pub(super) bytes: usize,
    /// The restored state includes the records of `__consumer_offsets` before this offset.
    pub(super) restored_end: Offset,
    /// The record of the last tombstone for one of the group's offsets.
    pub(super) last_removal: Offset,
    /// When the classic group last became empty. Expiry counts from there.
    pub(super) emptied: OptionalTime,
    /// The time of the last commit with a retention time of its own.
    pub(super) own_expiry_set: OptionalTime,
    /// When that commit expires.
    pub(super) own_expiry: OptionalTime,
    /// A time at which the group had an offset already.
    pub(super) since: OptionalTime,
    /// Whether a tool has committed since the group's consumers last did.
    pub(super) is_after_tool: bool,
    /// When the current streak of commits from outside began.
    pub(super) streak_since: OptionalTime,
    /// Only a recorder with [`Settings::writes_long_stops`] has this.
    pub(super) stops: Option<Box<Stops>>,
    pub(super) quotas: Quotas,
}

crate::save_fields!(Group {
    name,
    series,
    bytes,
    restored_end,
    last_removal,
    emptied,
    own_expiry_set,
    own_expiry,
    since,
    is_after_tool,
    streak_since,
    stops,
    quotas
});

#[derive(Debug)]
pub(super) struct Groups {
    /// A group keeps its index in this table until it is removed.
    table: Vec<Option<Group>>,
    /// The indexes of the free places in the table.
    free: Vec<usize>,
    /// For each group, the hash of its name and its index. With the hashes at hand, growing need not hash the
    /// names again.
    by_hash: HashTable<(u64, usize)>,
    hash: KeyedHash,
    /// The index of the group that was found last. The records of one request follow each other.
    last: usize,
    /// The number of groups with offsets in each topic.
    topics: BTreeMap<Arc<str>, usize>,
    bytes: usize,
    bytes_max: usize,
    /// The indexes of the groups that were gone after one of their records. Some may have come back since.
    gone: BTreeSet<usize>,
    /// The index at which [`Groups::next_surplus`] has stopped.
    last_surplus: usize,
    /// Whether this recorder or an earlier one had no memory for a position.
    pub(super) has_left_out: bool,
    /// How many first commits after long stops were written.
    pub(super) long_stop_count: usize,
    /// The time in which there was no memory for positions, until the recorder writes it as a gap.
    pub(super) unwritten_gap: Option<Gap>,
    pub(super) rosters: Rosters,
    pub(super) subscriptions: Subscriptions,
}

impl Groups {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            table: Vec::new(),
            free: Vec::new(),
            by_hash: HashTable::new(),
            hash: KeyedHash::new(settings.seed),
            last: 0,
            topics: BTreeMap::new(),
            bytes: 0,
            bytes_max: settings.memory_bytes_max,
            gone: BTreeSet::new(),
            last_surplus: 0,
            has_left_out: false,
            long_stop_count: 0,
            unwritten_gap: None,
            rosters: Rosters::new(settings),
            subscriptions: Subscriptions::new(settings),
        }
    }

    #[inline]
    pub(super) fn find(&mut self, name: &str) -> Option<usize> {
        self.find_bytes(name.as_bytes())
    }

    /// Returns the index of a group, by a name that need not be UTF-8.
    #[inline]
    pub(super) fn find_bytes(&mut self, name: &[u8]) -> Option<usize> {
        let has_name = |index: usize| self.get(index).is_some_and(|group| group.name.as_bytes() == name);
        if !has_name(self.last) {
            let hash = self.hash.hash_one(name);
            let (_, index) = self.by_hash.find(hash, |(other, index)| *other == hash && has_name(*index))?;
            self.last = *index;
        }
        Some(self.last)
    }

    /// Finds a group, or adds it. Returns `None`, and notes a gap, if there is no memory for a new group.
    #[inline]
    pub(super) fn find_or_add(&mut self, name: &str, time: Timestamp) -> Option<usize> {
        self.find(name).or_else(|| self.add(name, time))
    }

    /// Adds a group if there is memory for it, and otherwise notes a gap.
    fn add(&mut self, name: &str, time: Timestamp) -> Option<usize> {
        if self.bytes + GROUP_BYTES + name.len() > self.bytes_max {
            self.note_no_memory(time);
            return None;
        }
        Some(self.insert(name))
    }

    /// Adds a group, whatever memory that takes.
    pub(super) fn insert(&mut self, name: &str) -> usize {
        self.bytes += GROUP_BYTES + name.len();
        let index = self.free.pop().unwrap_or_else(|| {
            self.table.push(None);
            self.table.len() - 1
        });
        self.table[index] = Some(Group {
            name: name.into(),
            series: Series::default(),
            bytes: 0,
            restored_end: Offset::ZERO,
            last_removal: Offset::ZERO,
            emptied: OptionalTime::NONE,
            own_expiry_set: OptionalTime::NONE,
            own_expiry: OptionalTime::NONE,
            streak_since: OptionalTime::NONE,
            since: OptionalTime::NONE,
            is_after_tool: false,
            stops: None,
            quotas: Quotas::default(),
        });
        let hash = self.hash.hash_one(name.as_bytes());
        self.by_hash.insert_unique(hash, (hash, index), |(hash, _)| *hash);
        index
    }

    /// Notes a group if it is gone, so that it can make room for others.
    pub(super) fn note_if_gone(&mut self, index: usize) {
        if self.at(index).series.is_gone() {
            self.gone.insert(index);
        }
    }

    /// Returns a group that is gone, while the groups take more than half of their memory. The other half is
    /// for new groups. Each call continues after the last one, because the caller may have to keep some of
    /// the groups.
    #[inline]
    pub(super) fn next_surplus(&mut self) -> Option<usize> {
        while self.bytes > self.bytes_max / 2 {
            let after_last = self.gone.range(self.last_surplus + 1..).next();
            let index = *after_last.or(self.gone.first())?;
            self.last_surplus = index;
            if self.at(index).series.is_gone() {
                return Some(index);
            }
            // The group has come back.
            self.gone.remove(&index);
        }
        None
    }

    /// The number of places in the table, of which some may be free.
    pub(super) fn places(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> Option<&Group> {
        self.table.get(index)?.as_ref()
    }

    /// The group at a place that is not free.
    #[inline]
    pub(super) fn at(&mut self, index: usize) -> &mut Group {
        self.table[index].as_mut().expect("the caller has found this group")
    }

    /// Forgets a group, and frees its memory and its place.
    pub(super) fn remove(&mut self, index: usize) {
        self.replace_series(index, Series::default());
        let group = self.table[index].take().expect("the caller has found this group");
        self.bytes -= GROUP_BYTES + group.name.len();
        self.subscriptions.forget(&group.name);

        let hash = self.hash.hash_one(group.name.as_bytes());
        if let Ok(entry) = self.by_hash.find_entry(hash, |(_, other)| *other == index) {
            entry.remove();
        }
        self.gone.remove(&index);
        self.free.push(index);
    }

    /// Gives a group another state, whatever memory that takes.
    pub(super) fn replace_series(&mut self, index: usize, mut series: Series) {
        for list in &mut series.lists {
            list.name = self.use_topic(&list.name);
        }

        let bytes = series.size_bytes();
        let group = self.at(index);
        let old_series = std::mem::replace(&mut group.series, series);
        let old_bytes = std::mem::replace(&mut group.bytes, bytes);
        self.bytes = self.bytes + bytes - old_bytes;

        for list in &old_series.lists {
            self.release_topic(&list.name);
        }
    }

    /// Removes the groups whose records are in this partition of `__consumer_offsets`.
    pub(super) fn forget_source(&mut self, source: PartitionIndex) {
        self.rosters.forget_source(source);
        for index in 0..self.places() {
            let last_record = self.get(index).and_then(|group| group.series.record);
            if last_record.is_some_and(|record| record.source == source) {
                self.remove(index);
            }
        }
    }

    /// Lets a group take more memory. Returns false, and notes a gap, if that exceeds the limit for all
    /// groups or for one.
    pub(super) fn grow(&mut self, index: usize, bytes: usize, time: Timestamp) -> bool {
        let fits = self.bytes + bytes <= self.bytes_max && self.at(index).bytes + bytes <= GROUP_BYTES_MAX;
        if fits {
            self.bytes += bytes;
            self.at(index).bytes += bytes;
        } else {
            self.note_no_memory(time);
        }
        fits
    }

    /// Gives back memory that a group has taken with [`Groups::grow`].
    pub(super) fn shrink(&mut self, index: usize, bytes: usize) {
        self.bytes -= bytes;
        self.at(index).bytes -= bytes;
    }

    /// Accounts for a position of a group whose size changes. Returns false, and notes a gap, if there is no
    /// memory for its growth.
    #[inline]
    pub(super) fn resize(
        &mut self,
        index: usize,
        old_bytes: usize,
        new_bytes: usize,
        time: Timestamp,
    ) -> bool {
        if new_bytes > old_bytes {
            return self.grow(index, new_bytes - old_bytes, time);
        }
        self.shrink(index, old_bytes - new_bytes);
        true
    }

    /// Notes that a position was left out at this time, which begins or extends a gap.
    #[cold]
    fn note_no_memory(&mut self, time: Timestamp) {
        self.has_left_out = true;
        let new = Gap { reason: GapReason::Memory, from: Some(time), until: time, source: None, group: None };
        self.unwritten_gap.get_or_insert(new).extend(Some(time), time);
    }

    /// Counts one more group with offsets in a topic, and returns the shared name of the topic.
    pub(super) fn use_topic(&mut self, name: &str) -> Arc<str> {
        let name = self.topic(name).map_or_else(|| name.into(), Arc::clone);
        *self.topics.entry(Arc::clone(&name)).or_default() += 1;
        name
    }

    /// Counts one group fewer with offsets in a topic, and forgets the topic after its last group.
    pub(super) fn release_topic(&mut self, name: &str) {
        let users = self.topics.get_mut(name).expect("each list is counted");
        *users -= 1;
        if *users == 0 {
            self.topics.remove(name);
        }
    }

    /// The shared name of a topic, if any group has offsets in it.
    pub(super) fn topic(&self, name: &str) -> Option<&Arc<str>> {
        self.topics.get_key_value(name).map(|(shared_name, _)| shared_name)
    }

    pub(super) fn topics_after(&self, last: Option<&str>) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.topics.range::<str, _>((after, Bound::Unbounded)).map(|(name, _)| name)
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes + self.rosters.size_bytes() + self.subscriptions.size_bytes()
    }
}
