//! The state that samples describe: the positions of one group, or the starts and ends of the logs of one topic.
//!
//! The recorder changes a [`Series`] and samples it. The reader and the restore build one from samples.

use std::sync::Arc;

use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use crate::{Members, Place, Position, RecordId};

/// The names of the two lists of a topic's logs, in order.
pub(crate) const ENDS: &str = "end";
pub(crate) const STARTS: &str = "start";

#[derive(Clone, Debug, Default)]
pub(crate) struct Series {
    /// By name.
    pub(crate) lists: Vec<List>,
    /// The time of the last commit or removal; without offsets, of any record. It never goes back.
    pub(crate) time: Timestamp,
    /// The last record that was applied.
    pub(crate) record: Option<RecordId>,
    pub(crate) membership: Membership,
    /// By rate.
    pub(crate) chains: [Chain; 2],
}

/// The offsets of a group in one topic.
#[derive(Clone, Debug)]
pub(crate) struct List {
    pub(crate) name: Arc<str>,
    pub(crate) topic_id: Option<TopicId>,
    /// The time of the last commit. Samples do not have it.
    pub(crate) time: Timestamp,
    /// A time at which the group had an offset in the topic already.
    pub(crate) since: Timestamp,
    /// By partition.
    pub(crate) slots: Vec<Slot>,
}

/// One offset.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slot {
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    pub(crate) leader_epoch: Option<LeaderEpoch>,
    pub(crate) metadata: Option<Arc<str>>,
    /// The offset of the record of the commit. Samples do not have it.
    pub(crate) written: Offset,
    /// By rate: the offset in the last sample, and whether the epoch or the metadata have changed since.
    pub(crate) sampled: [Offset; 2],
    pub(crate) has_new_detail: [bool; 2],
    /// The number of commits from outside in a row that did not go back.
    pub(crate) streak: u8,
    /// Whether an event says that the start of the log has passed this offset.
    pub(crate) is_overtaken: bool,
    /// The number of the last gap in `__consumer_offsets` before this commit.
    pub(crate) gap_number: u16,
}

/// What the records say about the members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Membership {
    /// Whether the classic group has members; `None` without a classic group.
    pub(crate) classic: Option<bool>,
    pub(crate) is_consumer_group: bool,
    /// The sorted hashes of the ids of a consumer group's members.
    pub(crate) consumers: Vec<u32>,
    /// Whether commits from outside come steadily.
    pub(crate) is_self_assigned: bool,
}

/// A whole sample and the differences that follow it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Chain {
    /// When the whole sample was written.
    pub(crate) begun: Option<Timestamp>,
    /// The number of differences. `None`: the next sample must be whole.
    pub(crate) length: Option<u32>,
    /// In a reader: the recorder that wrote it.
    pub(crate) writer: u32,
    /// The time of the first change that no sample has.
    pub(crate) unsampled_since: Option<Timestamp>,
}

impl Membership {
    /// Stands for a guest among the consumers, and sorts first.
    pub(crate) const GUEST: u32 = 0;

    /// A group with a guest counts as empty: no consumer has a partition, and a commit is a tool's.
    pub(crate) fn members(&self) -> Members {
        if self.classic == Some(true) || self.consumers.first().is_some_and(|first| *first != Self::GUEST) {
            Members::Active
        } else if self.classic.is_some() || self.is_consumer_group {
            Members::Empty
        } else {
            Members::Never
        }
    }
}

impl Series {
    /// Whether its group has neither offsets nor a state.
    pub(crate) fn is_gone(&self) -> bool {
        self.lists.is_empty() && self.membership.members() == Members::Never
    }

    /// The index of a list, or where it belongs.
    #[inline]
    pub(crate) fn find(&self, name: &str) -> Result<usize, usize> {
        self.find_bytes(name.as_bytes())
    }

    #[inline]
    pub(crate) fn find_bytes(&self, name: &[u8]) -> Result<usize, usize> {
        match &self.lists[..] {
            [only] if only.name.as_bytes() == name => Ok(0),
            lists => lists.binary_search_by(|list| list.name.as_bytes().cmp(name)),
        }
    }

    /// Notes a change that a difference can describe.
    #[inline]
    pub(crate) fn note_change(&mut self) {
        for chain in &mut self.chains {
            chain.unsampled_since.get_or_insert(self.time);
        }
    }

    /// Notes a change that needs a whole sample, such as a new partition.
    pub(crate) fn note_new_shape(&mut self) {
        self.note_change();
        self.chains.iter_mut().for_each(|chain| chain.length = None);
    }

    /// All positions, in order.
    pub(crate) fn positions(&self) -> impl Iterator<Item = (Place, Position)> {
        self.lists
            .iter()
            .flat_map(|list| list.slots.iter().map(|slot| (list.place(slot), list.position(slot))))
    }

    /// About how much memory its lists take. This visits all slots.
    pub(crate) fn size_bytes(&self) -> usize {
        let slots = self.lists.iter().flat_map(|list| &list.slots).map(Slot::size_bytes);
        self.lists.iter().map(|list| List::bytes_with(&list.name)).chain(slots).sum()
    }
}

impl List {
    pub(crate) const fn bytes_with(name: &str) -> usize {
        size_of::<Self>() + name.len()
    }

    pub(crate) fn new(name: Arc<str>, time: Timestamp) -> Self {
        Self { name, topic_id: None, time, since: time, slots: Vec::new() }
    }

    /// The index of a partition, or where it belongs. Most groups have all partitions of a topic.
    #[inline]
    pub(crate) fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        if let Ok(guess) = usize::try_from(partition.0)
            && self.slots.get(guess).is_some_and(|slot| slot.partition == partition)
        {
            return Ok(guess);
        }
        self.slots.binary_search_by_key(&partition, |slot| slot.partition)
    }

    pub(crate) fn place(&self, slot: &Slot) -> Place {
        Place::new(Arc::clone(&self.name), slot.partition)
    }

    #[inline]
    pub(crate) fn position(&self, slot: &Slot) -> Position {
        Position {
            offset: slot.offset,
            leader_epoch: slot.leader_epoch,
            metadata: slot.metadata.clone(),
            topic_id: self.topic_id,
        }
    }
}

impl Slot {
    pub(crate) fn size_bytes(&self) -> usize {
        Self::bytes_with(self.metadata.as_deref().unwrap_or_default())
    }

    pub(crate) fn bytes_with(metadata: &str) -> usize {
        size_of::<Self>() + if metadata.is_empty() { 0 } else { metadata.len() + 24 }
    }
}

/// Inserts into a vector that grows by an eighth. Doubling would waste up to half of the memory.
pub(crate) fn insert_tightly<T>(elements: &mut Vec<T>, index: usize, element: T) {
    if elements.len() == elements.capacity() {
        elements.reserve_exact(elements.len() / 8 + 1);
    }
    elements.insert(index, element);
}
