//! One call from its submission to its answer: the request, and the waiting thread or task.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::task::Waker;

use milepost_groups::{
    CollectGroups, CollectedGroups, CommittedOffset, EmbeddedRequest, OffsetFetch, PartitionToFetch,
    PartitionsToFetch, Request, Stability, partition_for,
};
use milepost_model::{Generation, Instant, PartitionIndex};

use crate::shared::locked;
use crate::{CommittedPartition, Compaction, Error, NextOffset};

/// The error of calls that got no answer because the leader panicked.
pub(crate) const LOST: &str = "another caller panicked during a flush";

/// How many groups and offsets a shard collects for one part of a list.
const LISTED_ENTRIES_MAX: usize = 1_000;

/// The request of a call.
#[derive(Debug)]
pub(crate) enum Operation {
    Rebalance { group: String },
    Generation { group: String },
    Commit { group: String, generation: Generation, offsets: Vec<NextOffset> },
    Committed { group: String, topic: String, partition: PartitionIndex },
    CommittedAll { group: String },
    Groups(GroupListing),
    DeleteOffset { group: String, generation: Generation, topic: String, partition: PartitionIndex },
    Delete { group: String },
    Forget { group: String },
    Compact,
    Close,
}

/// A list of all groups. It asks one shard after the other, each for a part at a time.
#[derive(Debug, Default)]
pub(crate) struct GroupListing {
    shard: PartitionIndex,
    /// The last group that this shard has named.
    after: Option<Arc<str>>,
    found: Vec<String>,
}

impl GroupListing {
    /// Adds the answer of the shard. Returns the sorted groups if that was the last answer.
    pub(crate) fn add(&mut self, part: &CollectedGroups, shards: i32) -> Option<Vec<String>> {
        self.found.extend(part.groups.iter().map(|group| group.group_id.to_string()));
        self.after = part.groups.last().filter(|_| !part.is_last).map(|group| Arc::clone(&group.group_id));
        self.shard.0 += i32::from(part.is_last);
        (self.shard.0 == shards).then(|| {
            self.found.sort_unstable();
            std::mem::take(&mut self.found)
        })
    }
}

/// The successful result of a call.
#[derive(Debug)]
pub(crate) enum Outcome {
    Generation(Option<Generation>),
    Committed(Option<CommittedOffset>),
    All(Vec<CommittedPartition>),
    Groups(Vec<String>),
    Compacted(Compaction),
    Closed,
}

/// A pending call. Dropping it wakes its waiter, which gets an error if there is no answer.
pub(crate) struct Call {
    pub(crate) operation: Operation,
    pub(crate) slot: Arc<Slot>,
    /// When it was passed to the engine.
    pub(crate) since: Instant,
}

impl Call {
    pub(crate) fn new(operation: Operation, slot: Arc<Slot>) -> Self {
        Self { operation, slot, since: Instant::default() }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if !self.slot.is_answered() {
            self.slot.complete(Err(Error::Poisoned(LOST.to_owned())));
        }
        self.slot.wake();
    }
}

impl Operation {
    /// The shard that decides, and the request to it; `None` for a call that does not concern a shard.
    pub(crate) fn to_request(&self, shards: i32) -> Option<(PartitionIndex, Request<'_>)> {
        let (group, request) = match self {
            Self::Rebalance { group } => {
                (group, Request::Embedded(EmbeddedRequest::Rebalance { group_id: group }))
            }
            Self::Generation { group } => {
                (group, Request::Embedded(EmbeddedRequest::Generation { group_id: group }))
            }
            Self::Commit { group, generation, offsets } => {
                let offsets = offsets.iter().map(NextOffset::to_request).collect();
                let commit = EmbeddedRequest::Commit { group_id: group, generation: *generation, offsets };
                (group, Request::Embedded(commit))
            }
            Self::Committed { group, topic, partition } => {
                let asked = PartitionToFetch { topic, topic_id: None, partition: *partition };
                (group, fetch(group, PartitionsToFetch::Named(vec![asked])))
            }
            Self::CommittedAll { group } => (group, fetch(group, PartitionsToFetch::All)),
            Self::Groups(GroupListing { shard, after, .. }) => {
                let part = CollectGroups { after: after.clone(), entries_max: LISTED_ENTRIES_MAX };
                return Some((*shard, Request::CollectGroups(part)));
            }
            Self::DeleteOffset { group, generation, topic, partition } => {
                let (generation, partition) = (*generation, *partition);
                (
                    group,
                    Request::Embedded(EmbeddedRequest::DeleteOffset {
                        group_id: group,
                        generation,
                        topic,
                        partition,
                    }),
                )
            }
            Self::Delete { group } => {
                (group, Request::Embedded(EmbeddedRequest::DeleteOffsets { group_id: group }))
            }
            Self::Forget { group } => (group, Request::Embedded(EmbeddedRequest::Forget { group_id: group })),
            Self::Compact | Self::Close => return None,
        };
        Some((partition_for(group, shards.unsigned_abs()), request))
    }
}

fn fetch<'a>(group_id: &'a str, partitions: PartitionsToFetch<'a>) -> Request<'a> {
    let stability = Stability::CommittedNow;
    Request::OffsetFetch(OffsetFetch { group_id, partitions, stability, member_id: None, member_epoch: None })
}

/// Receives the answer to a call, and wakes the thread or task that waits for it.
pub(crate) struct Slot {
    state: Mutex<State>,
    changed: Condvar,
}

struct State {
    answer: Option<Result<Outcome, Error>>,
    is_answered: bool,
    /// This caller is the next leader.
    leads_next: bool,
    waiter: Waiter,
}

/// The thread or task that waits.
enum Waiter {
    /// A thread, which waits until it gets the answer.
    Thread,
    /// A task, which may be dropped at any moment.
    Task(Option<Waker>),
}

/// Why a waiting thread was woken.
pub(crate) enum Woken {
    /// It has the answer.
    Answered(Result<Outcome, Error>),
    /// It is the next leader.
    Leads,
}

impl Slot {
    pub(crate) fn for_thread() -> Arc<Self> {
        Self::new(Waiter::Thread)
    }

    pub(crate) fn for_task() -> Arc<Self> {
        Self::new(Waiter::Task(None))
    }

    fn new(waiter: Waiter) -> Arc<Self> {
        let state = State { answer: None, is_answered: false, leads_next: false, waiter };
        Arc::new(Self { state: Mutex::new(state), changed: Condvar::new() })
    }

    /// Stores the answer. The waiter is woken when the [`Call`] is dropped.
    pub(crate) fn complete(&self, answer: Result<Outcome, Error>) {
        let mut state = locked(&self.state);
        state.answer = Some(answer);
        state.is_answered = true;
    }

    pub(crate) fn is_answered(&self) -> bool {
        locked(&self.state).is_answered
    }

    /// Wakes the waiter.
    fn wake(&self) {
        let waker = match &mut locked(&self.state).waiter {
            Waiter::Thread => None,
            Waiter::Task(waker) => waker.take(),
        };
        self.changed.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Makes a waiting thread the next leader. A task is never chosen, because it must not block.
    pub(crate) fn make_leader(&self) -> bool {
        let mut state = locked(&self.state);
        if state.is_answered || !matches!(state.waiter, Waiter::Thread) {
            return false;
        }
        state.leads_next = true;
        drop(state);
        self.changed.notify_all();
        true
    }

    /// Blocks the thread until it has the answer or becomes the leader.
    pub(crate) fn wait(&self) -> Woken {
        let mut state = locked(&self.state);
        loop {
            if let Some(answer) = state.answer.take() {
                return Woken::Answered(answer);
            }
            if std::mem::take(&mut state.leads_next) {
                return Woken::Leads;
            }
            state = self.changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Returns the answer, or registers the waker if there is none yet.
    pub(crate) fn answer_or_register(&self, waker: &Waker) -> Option<Result<Outcome, Error>> {
        let mut state = locked(&self.state);
        if state.answer.is_none() {
            state.waiter = Waiter::Task(Some(waker.clone()));
        }
        state.answer.take()
    }
}
