//! Where consumers start in partitions in which their group has no committed offset.
//!
//! Many clients commit nothing for a partition until they get a record of it. A consumer with `auto.offset.reset=latest` waits at offset
//! 10 and stops, 100 records arrive, and it starts again at 110. No commit shows that skip, but its two first fetches do.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use milepost_model::{Offset, TopicPartition};

use super::deliveries::Name;

/// The most starts that are kept, in all and for one partition. Further ones go unchecked.
const STARTS_MAX: usize = 20_000;
const STARTS_PER_PARTITION_MAX: usize = 32;
/// The longest name of a group that is kept. Any client can choose it.
const NAME_BYTES_MAX: usize = 255;

struct Start {
    group: Arc<str>,
    client: Name,
    /// The offset of the first Fetch after the client was last told "no offset".
    offset: Option<Offset>,
    /// Whether it was told so again, and has not fetched since.
    is_due: bool,
}

#[derive(Default)]
pub(super) struct Starts {
    /// In each list, the latest comes last.
    by_partition: BTreeMap<TopicPartition, Vec<Start>>,
    count: usize,
    due_count: usize,
}

impl Starts {
    /// Whether any Fetch may be the first of its consumer.
    pub(super) fn awaits_fetch(&self) -> bool {
        self.due_count > 0
    }

    /// A client is told that its group has no offset in a partition.
    pub(super) fn note_told(&mut self, client: Name, group: &str, partition: TopicPartition) {
        if group.len() > NAME_BYTES_MAX {
            return;
        }
        let earlier = self.remove(partition, |start| start.client == client && *start.group == *group);
        // Throw-away groups never commit, so the oldest starts must make room.
        if let Some(starts) = self.by_partition.get(&partition)
            && starts.len() >= STARTS_PER_PARTITION_MAX
        {
            let (oldest_client, oldest_group) = (starts[0].client, Arc::clone(&starts[0].group));
            self.remove(partition, |start| start.client == oldest_client && start.group == oldest_group);
        }
        if self.count >= STARTS_MAX {
            *self = Self::default();
        }

        let offset = earlier.and_then(|start| start.offset);
        self.by_partition.entry(partition).or_default().push(Start {
            group: group.into(),
            client,
            offset,
            is_due: true,
        });
        self.count += 1;
        self.due_count += 1;
    }

    /// Notes a Fetch. If the client starts later than last time, it returns the group and the offsets between both starts.
    pub(super) fn note_fetch(
        &mut self,
        client: Name,
        partition: TopicPartition,
        offset: Offset,
    ) -> Option<(Arc<str>, Range<Offset>)> {
        let starts = self.by_partition.get_mut(&partition)?;
        let start = starts.iter_mut().find(|start| start.client == client && start.is_due)?;
        start.is_due = false;
        self.due_count -= 1;

        let earlier = start.offset.replace(offset)?;
        (earlier < offset).then(|| (Arc::clone(&start.group), earlier..offset))
    }

    /// The group has committed an offset for the partition, or has lost one.
    pub(super) fn forget(&mut self, group: &str, partition: TopicPartition) {
        self.remove(partition, |start| *start.group == *group);
    }

    /// Returns the last of the removed starts.
    fn remove(&mut self, partition: TopicPartition, is_meant: impl Fn(&Start) -> bool) -> Option<Start> {
        let starts = self.by_partition.get_mut(&partition)?;
        let mut removed: Vec<Start> = starts.extract_if(.., |start| is_meant(start)).collect();
        if starts.is_empty() {
            self.by_partition.remove(&partition);
        }
        self.count -= removed.len();
        self.due_count -= removed.iter().filter(|start| start.is_due).count();
        removed.pop()
    }
}
