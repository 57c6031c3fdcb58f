//! The offsets of one list, by partition. The recorder keeps a slot for each committed offset of the server,
//! so a slot has only 16 bytes. Data that few lists need, or need only for a while, is kept beside the slots,
//! in `Extras`.
//!
//! A *list* has the offsets of one group in one topic. *Samples* store them at two *rates*, coarse and fine,
//! each as the difference from the last sample of that rate.

use std::sync::Arc;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

use crate::tier::Rate;

/// The value of [`Slot::epoch`] for a slot that has a [`Detail`].
const HAS_DETAIL: u16 = u16::MAX;

/// A flag for each rate: the epoch or the metadata have changed since the last sample.
const NEW_DETAIL: [u8; 2] = [1, 2];
/// A flag: an event says that the start of the log has passed the offset.
const OVERTAKEN: u8 = 4;
/// A flag: the commit is older than the gap [`Slots::gap_number`].
const BEFORE_GAP: u8 = 8;

/// Methods take the index of a slot, which [`Slots::find`] returns.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slots {
    slots: Vec<Slot>,
    extras: Option<Box<Extras>>,
    /// What [`Slot::written`] counts from.
    written_from: Offset,
    /// The number of the last gap in `__consumer_offsets` before the last commit.
    gap_number: u16,
}

crate::save_fields!(Slots { slots, extras, written_from, gap_number });

#[derive(Clone, Copy, Debug)]
struct Slot {
    offset: Offset,
    /// The offset of the commit's record in `__consumer_offsets`, counted from [`Slots::written_from`].
    written: u32,
    /// The leader epoch plus one, 0 for none, or [`HAS_DETAIL`].
    epoch: u16,
    /// See [`Slots::streak`].
    streak: u8,
    flags: u8,
}

crate::save_fields!(Slot { offset, written, epoch, streak, flags });

#[derive(Clone, Debug, Default)]
struct Extras {
    /// The partition of each slot. Empty while each slot is at the index of its partition.
    partitions: Vec<PartitionIndex>,
    /// For each slot and rate, the offset in the last sample. Empty while no offset has moved since.
    sampled: Vec<[Offset; 2]>,
    /// The details of the slots that have one, sorted by partition.
    details: Vec<Detail>,
}

crate::save_fields!(Extras { partitions, sampled, details });

/// Metadata, or an epoch that does not fit a slot.
#[derive(Clone, Debug)]
struct Detail {
    partition: PartitionIndex,
    leader_epoch: Option<LeaderEpoch>,
    metadata: Option<Arc<str>>,
}

crate::save_fields!(Detail { partition, leader_epoch, metadata });

/// Returns the value for [`Slot::epoch`]. It is [`HAS_DETAIL`] if there is metadata, or if the epoch does not
/// fit.
#[inline]
fn packed_epoch(leader_epoch: Option<LeaderEpoch>, has_metadata: bool) -> u16 {
    if has_metadata {
        return HAS_DETAIL;
    }
    let Some(epoch) = leader_epoch else { return 0 };
    u16::try_from(epoch.0).map_or(HAS_DETAIL, |epoch| epoch.saturating_add(1))
}

impl Slots {
    /// The most memory of a slot without a detail.
    pub(crate) const SLOT_BYTES: usize =
        size_of::<Slot>() + size_of::<PartitionIndex>() + size_of::<[Offset; 2]>();
    /// The most memory of a list beside that of its slots.
    pub(crate) const EXTRAS_BYTES: usize = size_of::<Extras>();

    /// The most memory of a slot with this leader epoch and metadata.
    pub(crate) fn bytes_with(leader_epoch: Option<LeaderEpoch>, metadata: &str) -> usize {
        let has_detail = packed_epoch(leader_epoch, !metadata.is_empty()) == HAS_DETAIL;
        let detail_bytes = if has_detail { size_of::<Detail>() + metadata.len() + 24 } else { 0 };
        Self::SLOT_BYTES + detail_bytes
    }

    /// The most memory of the slot at this index.
    pub(crate) fn bytes_of(&self, index: usize) -> usize {
        let (leader_epoch, metadata) = self.detail(index);
        Self::bytes_with(leader_epoch, metadata.map_or("", |text| text))
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    #[inline]
    fn listed_partitions(&self) -> &[PartitionIndex] {
        self.extras.as_ref().map_or(&[], |extras| &extras.partitions)
    }

    /// Returns the index of a partition's slot, or as the error the index at which to insert it.
    #[inline]
    pub(crate) fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        let listed = self.listed_partitions();
        if !listed.is_empty() {
            return listed.binary_search(&partition);
        }

        // Without a list of partitions, each slot is at the index of its partition. A negative partition
        // belongs before all of them.
        let Ok(index) = usize::try_from(partition.0) else { return Err(0) };
        if index < self.slots.len() { Ok(index) } else { Err(self.slots.len()) }
    }

    #[inline]
    pub(crate) fn partition(&self, index: usize) -> PartitionIndex {
        self.listed_partitions().get(index).copied().unwrap_or_else(|| partition_at(index))
    }

    /// Adds a slot where [`Slots::find`] says. The next samples must be whole.
    pub(crate) fn insert(&mut self, index: usize, partition: PartitionIndex, offset: Offset) {
        let needs_partition_list = index < self.slots.len()
            || partition != partition_at(index)
            || !self.listed_partitions().is_empty();
        if needs_partition_list {
            self.change_partitions(|partitions| insert_tightly(partitions, index, partition));
        }
        if let Some(extras) = &mut self.extras
            && !extras.sampled.is_empty()
        {
            insert_tightly(&mut extras.sampled, index, [offset; 2]);
        }
        insert_tightly(&mut self.slots, index, Slot { offset, written: 0, epoch: 0, streak: 0, flags: 0 });
    }

    /// Removes a slot. The next samples must be whole.
    pub(crate) fn remove(&mut self, index: usize) {
        self.set_detail(index, None, None);
        self.change_partitions(|partitions| {
            partitions.remove(index);
        });
        if let Some(extras) = &mut self.extras
            && !extras.sampled.is_empty()
        {
            extras.sampled.remove(index);
        }
        self.slots.remove(index);
    }

    /// Lets `change` edit the list of partitions. Creates that list first if there is none, and drops it
    /// afterwards if each slot is at the index of its partition.
    fn change_partitions(&mut self, change: impl FnOnce(&mut Vec<PartitionIndex>)) {
        let partitions = &mut self.extras.get_or_insert_default().partitions;
        if partitions.is_empty() {
            *partitions = (0..self.slots.len()).map(partition_at).collect();
        }

        change(partitions);

        // The partitions ascend, so if the first and the last are at their indexes, all are.
        let is_at_index = |index: usize| partitions[index] == partition_at(index);
        if partitions.is_empty() || (is_at_index(0) && is_at_index(partitions.len() - 1)) {
            *partitions = Vec::new();
            self.drop_empty_extras();
        }
    }

    /// Frees the extras if nothing is left in them.
    fn drop_empty_extras(&mut self) {
        let Some(extras) = &self.extras else { return };
        if extras.partitions.is_empty() && extras.sampled.is_empty() && extras.details.is_empty() {
            self.extras = None;
        }
    }

    /// Makes room for this many further slots.
    pub(crate) fn reserve(&mut self, count: usize) {
        self.slots.reserve_exact(count);
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.slots.shrink_to_fit();
    }

    #[inline]
    pub(crate) fn offset(&self, index: usize) -> Offset {
        self.slots[index].offset
    }

    /// Sets an offset that was read from a sample, and so is no change for the next sample.
    pub(crate) fn set_sampled_offset(&mut self, index: usize, offset: Offset) {
        self.slots[index].offset = offset;
    }

    /// Sets an offset, and keeps the offsets of the last samples, so that the next samples can store the
    /// difference.
    #[inline]
    pub(crate) fn move_to(&mut self, index: usize, offset: Offset) {
        if self.slots[index].offset == offset {
            return;
        }
        if self.extras.as_ref().is_none_or(|extras| extras.sampled.is_empty()) {
            self.keep_sampled();
        }
        self.slots[index].offset = offset;
    }

    /// Copies all offsets before the first of them moves. Until then, they are the offsets of the last
    /// samples of both rates.
    #[cold]
    fn keep_sampled(&mut self) {
        self.extras.get_or_insert_default().sampled =
            self.slots.iter().map(|slot| [slot.offset; 2]).collect();
    }

    /// The leader epoch and the metadata.
    #[inline]
    pub(crate) fn detail(&self, index: usize) -> (Option<LeaderEpoch>, Option<&Arc<str>>) {
        match self.slots[index].epoch {
            HAS_DETAIL => self.listed_detail(self.partition(index)),
            0 => (None, None),
            epoch_plus_one => (Some(LeaderEpoch(i32::from(epoch_plus_one) - 1)), None),
        }
    }

    /// The leader epoch and the metadata of a partition whose slot is marked with [`HAS_DETAIL`].
    fn listed_detail(&self, partition: PartitionIndex) -> (Option<LeaderEpoch>, Option<&Arc<str>>) {
        let details = &self.extras.as_ref().expect("the slot has a detail").details;
        let detail = &details[details.partition_point(|detail| detail.partition < partition)];
        (detail.leader_epoch, detail.metadata.as_ref())
    }

    /// Whether the slot has this leader epoch and metadata.
    #[inline]
    pub(crate) fn has_detail(&self, index: usize, leader_epoch: Option<LeaderEpoch>, metadata: &str) -> bool {
        let (own_epoch, own_metadata) = self.detail(index);
        own_epoch == leader_epoch && own_metadata.map_or(metadata.is_empty(), |own| **own == *metadata)
    }

    /// Sets the leader epoch and the metadata of a slot. The next samples of both rates will store them.
    pub(crate) fn set_detail(
        &mut self,
        index: usize,
        leader_epoch: Option<LeaderEpoch>,
        metadata: Option<Arc<str>>,
    ) {
        let epoch = packed_epoch(leader_epoch, metadata.is_some());
        let needs_detail = epoch == HAS_DETAIL;
        let slot = &mut self.slots[index];
        let had_detail = slot.epoch == HAS_DETAIL;
        slot.epoch = epoch;
        slot.flags |= NEW_DETAIL[0] | NEW_DETAIL[1];
        if !had_detail && !needs_detail {
            return;
        }

        let detail = Detail { partition: self.partition(index), leader_epoch, metadata };
        let details = &mut self.extras.get_or_insert_default().details;
        match details.binary_search_by_key(&detail.partition, |other| other.partition) {
            Err(detail_index) => insert_tightly(details, detail_index, detail),
            Ok(detail_index) if needs_detail => details[detail_index] = detail,
            Ok(detail_index) => {
                details.remove(detail_index);
                details.shrink_to(2 * details.len());
                self.drop_empty_extras();
            }
        }
    }

    /// Notes that a sample has the slot. Returns the offset in the sample before, and whether the detail has
    /// changed since.
    pub(crate) fn note_sampled(&mut self, index: usize, rate: Rate) -> (Offset, bool) {
        let slot = &mut self.slots[index];
        let flag = NEW_DETAIL[rate as usize];
        let has_new_detail = slot.flags & flag != 0;
        slot.flags &= !flag;

        let sampled = self.extras.as_mut().and_then(|extras| extras.sampled.get_mut(index));
        let sampled_offset = match sampled {
            Some(by_rate) => std::mem::replace(&mut by_rate[rate as usize], slot.offset),
            // No offset has moved since the last samples.
            None => slot.offset,
        };
        (sampled_offset, has_new_detail)
    }

    /// Frees the offsets of the last samples if none has moved since.
    pub(crate) fn forget_sampled(&mut self) {
        if let Some(extras) = &mut self.extras
            && extras.sampled.iter().zip(&self.slots).all(|(sampled, slot)| *sampled == [slot.offset; 2])
        {
            extras.sampled = Vec::new();
            self.drop_empty_extras();
        }
    }

    /// The offset of the commit's record in `__consumer_offsets`. Samples do not store it. A record that is
    /// more than 2³¹ records older than the newest record of the list may count as only 2³¹ records older.
    pub(crate) fn written(&self, index: usize) -> Offset {
        self.written_from.plus(self.slots[index].written.into())
    }

    #[inline]
    pub(crate) fn set_written(&mut self, index: usize, written: Offset) {
        let distance = u32::try_from(written.0.wrapping_sub(self.written_from.0));
        self.slots[index].written = distance.unwrap_or_else(|_| self.rebase_written(written));
    }

    /// Handles a record whose distance from `written_from` does not fit 32 bits, and returns the distance to
    /// store. For a later record, `written_from` moves to 2³¹ records before it. Any record before
    /// `written_from` counts as being there.
    #[cold]
    fn rebase_written(&mut self, written: Offset) -> u32 {
        const KEPT: u32 = 1 << 31;
        if written < self.written_from {
            return 0;
        }

        let new_base = written.plus(-i64::from(KEPT));
        let shift = u32::try_from(new_base.0 - self.written_from.0).unwrap_or(u32::MAX);
        for slot in &mut self.slots {
            slot.written = slot.written.saturating_sub(shift);
        }
        self.written_from = new_base;
        KEPT
    }

    /// Notes the record of a commit, the number of the last gap before it, and the streak after it.
    #[inline]
    pub(crate) fn note_commit(&mut self, index: usize, written: Offset, gap_number: u16, streak: u8) {
        // This is the list's first commit after a new gap, so all its other commits are older than that gap.
        if self.gap_number != gap_number {
            self.gap_number = gap_number;
            for slot in &mut self.slots {
                slot.flags |= BEFORE_GAP;
            }
        }

        self.set_written(index, written);
        let slot = &mut self.slots[index];
        slot.streak = streak;
        slot.flags &= !BEFORE_GAP;
    }

    /// Whether the last commit came after the gap with this number.
    pub(crate) fn is_after_gap(&self, index: usize, gap_number: u16) -> bool {
        self.gap_number == gap_number && self.slots[index].flags & BEFORE_GAP == 0
    }

    /// The number of commits from outside in a row that did not go back.
    pub(crate) fn streak(&self, index: usize) -> u8 {
        self.slots[index].streak
    }

    /// Lets the commits from outside be counted anew in each slot.
    pub(crate) fn end_streaks(&mut self) {
        for slot in &mut self.slots {
            slot.streak = 0;
        }
    }

    /// Whether an event says that the start of the log has passed the offset.
    #[inline]
    pub(crate) fn is_overtaken(&self, index: usize) -> bool {
        self.slots[index].flags & OVERTAKEN != 0
    }

    pub(crate) fn note_overtaken(&mut self, index: usize) {
        self.slots[index].flags |= OVERTAKEN;
    }

    pub(crate) fn forget_overtaken(&mut self, index: usize) {
        self.slots[index].flags &= !OVERTAKEN;
    }
}

/// The partition that a slot has while there is no list of partitions.
#[inline]
fn partition_at(index: usize) -> PartitionIndex {
    PartitionIndex(i32::try_from(index).expect("a list has fewer slots than there are partitions"))
}

/// Inserts into a vector that grows by an eighth. Doubling would waste up to half of the memory.
pub(crate) fn insert_tightly<T>(elements: &mut Vec<T>, index: usize, element: T) {
    if elements.len() == elements.capacity() {
        elements.reserve_exact(elements.len() / 8 + 1);
    }
    elements.insert(index, element);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// What a slot stands for.
    #[derive(Clone, Debug, Default)]
    struct Plain {
        offset: i64,
        detail: (Option<LeaderEpoch>, Option<Arc<str>>),
        sampled: [(i64, bool); 2],
        gap_number: u16,
    }

    proptest! {
        #[test]
        fn slots_keep_what_plain_values_would(
            steps in prop::collection::vec((0..6_u8, -1..5_i32, any::<i64>(), 0..6_usize), 0..80),
        ) {
            let mut slots = Slots::default();
            let mut plain = BTreeMap::<i32, Plain>::new();
            let mut gap_number = 0;
            for (kind, partition, offset, choice) in steps {
                let found = slots.find(PartitionIndex(partition));
                prop_assert_eq!(found.unwrap_or_else(|index| index), plain.range(..partition).count());
                prop_assert_eq!(found.is_ok(), plain.contains_key(&partition));
                let expected = plain.entry(partition).or_default();
                match (found, kind) {
                    (Err(index), _) => {
                        slots.insert(index, PartitionIndex(partition), Offset(offset));
                        slots.note_commit(index, Offset::ZERO, gap_number, 0);
                        *expected = Plain { offset, sampled: [(offset, false); 2], gap_number, ..Plain::default() };
                    }
                    (Ok(index), 0) => {
                        slots.remove(index);
                        plain.remove(&partition);
                    }
                    (Ok(index), 1 | 2) => {
                        gap_number += u16::from(choice == 0);
                        slots.move_to(index, Offset(offset));
                        slots.note_commit(index, Offset::ZERO, gap_number, 0);
                        expected.offset = offset;
                        expected.gap_number = gap_number;
                    }
                    (Ok(index), 3) => {
                        let epoch = [None, Some(-2), Some(0), Some(65_533), Some(65_534), Some(65_535)][choice];
                        expected.detail = (epoch.map(LeaderEpoch), (offset % 3 == 0).then(|| offset.to_string().into()));
                        for (_, has_new_detail) in &mut expected.sampled {
                            *has_new_detail = true;
                        }
                        slots.set_detail(index, expected.detail.0, expected.detail.1.clone());
                    }
                    (Ok(_), _) => {
                        let rate = Rate::ALL[choice % 2];
                        for (index, expected) in plain.values_mut().enumerate() {
                            let (before, is_new) = std::mem::replace(&mut expected.sampled[rate as usize], (expected.offset, false));
                            prop_assert_eq!(slots.note_sampled(index, rate), (Offset(before), is_new));
                        }
                        slots.forget_sampled();
                    }
                }
                prop_assert_eq!(slots.len(), plain.len());
                for (index, (partition, expected)) in plain.iter().enumerate() {
                    prop_assert_eq!((slots.partition(index).0, slots.offset(index).0), (*partition, expected.offset));
                    prop_assert_eq!(slots.detail(index), (expected.detail.0, expected.detail.1.as_ref()));
                    prop_assert_eq!(slots.is_after_gap(index, gap_number), expected.gap_number == gap_number);
                }
            }
        }
    }

    #[test]
    fn all_partitions_of_a_topic_at_rest_take_sixteen_bytes_each() {
        let mut slots = Slots::default();
        for partition in [2, 0, 1].map(PartitionIndex) {
            let index = slots.find(partition).unwrap_err();
            slots.insert(index, partition, Offset(5));
            slots.set_detail(index, Some(LeaderEpoch(7)), None);
        }
        slots.move_to(1, Offset(6));
        for rate in Rate::ALL {
            assert!(slots.extras.is_some());
            assert_eq!(slots.note_sampled(1, rate).0, Offset(5));
            slots.forget_sampled();
        }
        assert_eq!((size_of::<Slot>(), slots.extras.is_none()), (16, true));
    }

    #[test]
    fn the_records_of_commits_keep_their_order_beyond_four_billion() {
        let mut slots = Slots::default();
        for index in 0..3 {
            slots.insert(index, partition_at(index), Offset::ZERO);
        }
        let written = [7, 3 << 30, (4 << 30) + 9].map(Offset);
        for (index, record) in written.into_iter().enumerate() {
            slots.set_written(index, record);
        }
        assert_eq!(
            [0, 1, 2].map(|index| slots.written(index)),
            [Offset((2 << 30) + 9), written[1], written[2]]
        );
        slots.set_written(1, Offset::ZERO);
        slots.set_written(0, Offset(1 << 50));
        assert!(slots.written(0) == Offset(1 << 50) && slots.written(2) < slots.written(0));
    }
}
