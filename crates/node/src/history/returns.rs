//! Where consumers begin to read after their group has lost its offsets.
//!
//! A Fetch names no group. It counts for a group if its client id, host and principal are those of a request that was told "no offset" for
//! the partition. Two programs can share all three, so fetches on a second connection make the beginning unknown. A lag monitor gets the
//! same answer, so only the client that makes the first commit counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_history::Actor;
use milepost_model::{Instant, Offset, TopicPartition};

use super::causes::Client;
use crate::request::{ConnectionId, RequestKey};

/// The most answers that are kept, in all and for one partition.
const TOLD_MAX: usize = 20_000;
const TOLD_PER_PARTITION_MAX: usize = 100;
/// After more answers, no beginning is known for this long, in milliseconds. A client that was forgotten may have read earlier records.
const SILENCE_MS: u64 = 3_600_000;

/// A client that was told that a group has no offset.
struct Told {
    group: Arc<str>,
    client: Client,
    /// The connection of its first Fetch, and the lowest offset since then.
    fetched: Option<(ConnectionId, Offset)>,
    is_doubtful: bool,
}

#[derive(Default)]
pub(super) struct Returns {
    told: BTreeMap<TopicPartition, Vec<Told>>,
    count: usize,
    silent_until: Instant,
}

impl Returns {
    pub(super) fn is_empty(&self) -> bool {
        self.told.is_empty()
    }

    pub(super) fn note_told(&mut self, key: &RequestKey, group: &Arc<str>, partition: TopicPartition) {
        let known = self.told.get(&partition).map_or(&[][..], Vec::as_slice);
        if known.iter().any(|told| told.group == *group && told.client.has_sent(key)) {
            return;
        }
        if self.count >= TOLD_MAX || known.len() >= TOLD_PER_PARTITION_MAX {
            *self = Self { silent_until: key.admitted.plus_ms(SILENCE_MS), ..Self::default() };
        }
        let told =
            Told { group: Arc::clone(group), client: Client::of(key), fetched: None, is_doubtful: false };
        self.told.entry(partition).or_default().push(told);
        self.count += 1;
    }

    /// Notes a Fetch. Calls `on_first` with each group for which it is the first one of its client.
    pub(super) fn note_fetch(
        &mut self,
        key: &RequestKey,
        partition: TopicPartition,
        offset: Offset,
        mut on_first: impl FnMut(&Arc<str>),
    ) {
        for told in
            self.told.get_mut(&partition).into_iter().flatten().filter(|told| told.client.has_sent(key))
        {
            let (connection, lowest) = told.fetched.get_or_insert_with(|| {
                on_first(&told.group);
                (key.connection, offset)
            });
            *lowest = offset.min(*lowest);
            told.is_doubtful |= *connection != key.connection;
        }
    }

    /// Keeps the answers that `keeps` wants. It gets the group, the partition, the client, and the lowest offset that it has fetched.
    pub(super) fn retain(
        &mut self,
        mut keeps: impl FnMut(&Arc<str>, TopicPartition, &Client, Option<Offset>) -> bool,
    ) {
        self.told.retain(|partition, all| {
            all.retain(|told| {
                keeps(&told.group, *partition, &told.client, told.fetched.map(|(_, lowest)| lowest))
            });
            !all.is_empty()
        });
        self.count = self.told.values().map(Vec::len).sum();
    }

    /// The group has committed again. Returns the lowest offset that the committer has read, if that is known.
    pub(super) fn take(
        &mut self,
        group: &str,
        partition: TopicPartition,
        committer: Option<&Actor>,
        now: Instant,
    ) -> Option<Offset> {
        let all = self.told.get_mut(&partition)?;
        let of_group: Vec<Told> = all.extract_if(.., |told| *told.group == *group).collect();
        self.count -= of_group.len();
        if all.is_empty() {
            self.told.remove(&partition);
        }
        let told = of_group.iter().find(|told| Some(&told.client.actor()) == committer)?;
        let (_, lowest) = told.fetched?;
        (now >= self.silent_until && !told.is_doubtful).then_some(lowest)
    }
}
