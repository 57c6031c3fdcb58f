//! Fetches that wait for more records or for their turn.
//!
//! They share one budget. Fetches that were woken or have just arrived come first. Those that have read a
//! part get the rest, the oldest first, after the step has begun its rounds. So a consumer at the end of a
//! log does not wait until others have caught up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use milepost_log::LogSet;
use milepost_model::{Budget, Instant, TopicPartition};

use crate::fetch_sessions::SessionId;
use crate::request::{ConnectionId, RequestKey};
use crate::schedule::budgets::ReadBudget;

/// A fetch costs one entry of a budget, and one more for this many partitions.
const PARTITIONS_PER_ENTRY: usize = 4;
/// How many watchers of partitions are queued at once. The budget of a step continues no more fetches than
/// that.
const WATCHERS_AT_ONCE_MAX: usize = 1_000;

/// Why a fetch is woken. Of two reasons, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WakeReason {
    /// A partition has grown. The fetch reads only if it may find enough.
    Growth,
    /// Old records have arrived. Only a read can tell their size.
    Download,
    /// The budget of an earlier step did not let it begin.
    Turn,
    /// A partition is deleted. The fetch waits no longer.
    Deletion,
}

/// How long a fetch may delay its response, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WaitPolicy {
    /// It gets its response now, with the records that the budget of this step allows.
    RespondNow,
    /// It reads the records that exist, which may take several steps.
    ReadAvailable,
    /// It also waits if it finds too little.
    UntilDeadline,
}

/// For what a fetch waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// More records. `since` is [`FetchWaits::last_wake`] at the beginning of its last look, which may have
    /// taken several steps.
    Records { since: u64 },
    /// The same, and some of them are being downloaded.
    Download { since: u64 },
    /// A step with some budget, to begin its look.
    FirstTurn,
    /// A step with some budget, to continue the look that has begun at this time.
    NextTurn { begun: Instant, read_bytes: usize },
}

impl Awaited {
    /// The records that a fetch holds while it waits for a turn; `None` if it waits for something else.
    fn paused_bytes(self) -> Option<usize> {
        match self {
            Self::Records { .. } | Self::Download { .. } => None,
            Self::FirstTurn => Some(0),
            Self::NextTurn { read_bytes, .. } => Some(read_bytes),
        }
    }
}

/// What a fetch reads, and what its last look found.
pub(crate) trait UnfinishedFetch<N> {
    /// Whether it may find enough now. Reads no records.
    fn may_be_enough(&self, node: &N, logs: &LogSet, key: &RequestKey) -> bool;

    /// Whether a later request of its connection ends its wait. An early answer to a Fetch only has fewer
    /// records, but one about the history would say that the server is behind.
    fn yields_to_later_requests(&self) -> bool;

    /// Reads again or reads on, and responds if there is enough or if it may not wait.
    fn read_again(self: Box<Self>, node: &mut N, key: RequestKey, deadline: Instant, wait_policy: WaitPolicy);
}

/// A fetch that found too few bytes, or is paused because the budget of a step was used up.
pub(crate) struct FetchWait<N> {
    pub(crate) key: RequestKey,
    /// The end of the wait that the client asked for.
    pub(crate) deadline: Instant,
    /// When the wait ends. Only in a [crowd](super::crowd) does that differ from the deadline.
    pub(crate) end: Instant,
    pub(crate) awaited: Awaited,
    /// The partitions that it watches. A paused fetch watches none.
    pub(crate) partitions: Vec<TopicPartition>,
    /// The session that its response continues.
    pub(crate) session: Option<SessionId>,
    pub(crate) fetch: Box<dyn UnfinishedFetch<N>>,
}

impl<N> FetchWait<N> {
    /// The entries of a budget that its partitions cost.
    pub(crate) fn partition_entries(&self) -> usize {
        self.partitions.len() / PARTITIONS_PER_ENTRY
    }

    /// The bytes with which it holds its connection. `None`: it waits for records, and holds nothing.
    pub(crate) fn held_bytes(&self) -> Option<usize> {
        self.awaited.paused_bytes()
    }
}

/// The watchers of a partition that have yet to be queued.
struct Wake {
    why: WakeReason,
    /// A fetch that began to wait later has seen the change.
    ids: RangeInclusive<u64>,
    /// The number of the last wake for the partition.
    number: u64,
}

/// All waiting fetches.
pub(crate) struct FetchWaits<N> {
    next: u64,
    waits: BTreeMap<u64, FetchWait<N>>,
    by_partition: BTreeSet<(TopicPartition, u64)>,
    by_deadline: BTreeSet<(Instant, u64)>,
    by_connection: BTreeSet<(ConnectionId, u64)>,
    /// At most one for each session: a later request replaces an earlier one.
    by_session: BTreeMap<SessionId, u64>,
    /// The number of the last wake.
    last_wake: u64,
    /// The number of the last wake for a download.
    last_download: u64,
    /// What `last_wake` was at the last turn of each fetch. A turn looks at all its partitions, so it has
    /// seen their growth up to there.
    seen_wakes: BTreeMap<u64, u64>,
    /// The changed partitions whose watchers are not being queued yet.
    wakes: BTreeMap<TopicPartition, Wake>,
    /// The same in the order of their changes.
    wake_order: VecDeque<TopicPartition>,
    /// The partition whose watchers are being queued. If it changes again, it also gets a new place at the
    /// end.
    waking: Option<(TopicPartition, Wake)>,
    /// The woken fetches that wait for their turn.
    woken: BTreeMap<u64, WakeReason>,
    /// The same in the order in which they were woken, and perhaps some that have ended since.
    turns: VecDeque<u64>,
    /// The fetches that have read a part, by the beginning of their looks. The first one continues until it
    /// is complete. If all grew together, they would hold more memory, and none could reuse that of a
    /// response which is being sent.
    paused: BTreeSet<(Instant, u64)>,
    /// How many fetches hold their connections.
    holds: usize,
    budget: ReadBudget,
}

impl<N> Default for FetchWaits<N> {
    fn default() -> Self {
        let (waits, by_partition, by_deadline, by_connection, by_session) = Default::default();
        let (seen_wakes, wakes, wake_order, waking, woken, turns, paused) = Default::default();
        let (next, last_wake, last_download, holds, budget) = Default::default();
        Self {
            next,
            waits,
            by_partition,
            by_deadline,
            by_connection,
            by_session,
            last_wake,
            last_download,
            seen_wakes,
            wakes,
            wake_order,
            waking,
            woken,
            turns,
            paused,
            holds,
            budget,
        }
    }
}

impl<N> FetchWaits<N> {
    pub(crate) fn budget(&self) -> &ReadBudget {
        &self.budget
    }

    pub(crate) fn budget_mut(&mut self) -> &mut ReadBudget {
        &mut self.budget
    }

    /// A number that grows whenever partitions change.
    pub(crate) fn last_wake(&self) -> u64 {
        self.last_wake
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.waits.len()
    }

    pub(crate) fn hold_count(&self) -> usize {
        self.holds
    }

    pub(crate) fn get(&self, id: u64) -> Option<&FetchWait<N>> {
        self.waits.get(&id)
    }

    pub(crate) fn add(&mut self, wait: FetchWait<N>) {
        if wait.held_bytes().is_some() {
            self.holds += 1;
        }
        self.next += 1;
        for partition in &wait.partitions {
            self.by_partition.insert((*partition, self.next));
        }
        // A fetch that is reading gets its response soon, whatever its deadline is.
        if wait.awaited.paused_bytes().is_none() {
            self.by_deadline.insert((wait.end, self.next));
        }
        match wait.awaited {
            Awaited::NextTurn { begun, .. } => _ = self.paused.insert((begun, self.next)),
            Awaited::FirstTurn => self.queue_newest(WakeReason::Turn),
            // It did not watch its partitions between the steps of its look.
            Awaited::Download { since } if since < self.last_download => {
                self.queue_newest(WakeReason::Download);
            }
            Awaited::Records { since } | Awaited::Download { since } if since < self.last_wake => {
                self.queue_newest(WakeReason::Growth);
            }
            Awaited::Records { .. } | Awaited::Download { .. } => {}
        }
        self.by_connection.insert((wait.key.connection, self.next));
        if let Some(session) = wait.session {
            self.by_session.insert(session, self.next);
        }
        self.waits.insert(self.next, wait);
    }

    fn queue_newest(&mut self, why: WakeReason) {
        self.woken.insert(self.next, why);
        self.turns.push_back(self.next);
    }

    /// Whether fetches have read a part and want to continue.
    pub(crate) fn has_paused(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Takes the first paused fetch, unless the budget is spent.
    pub(crate) fn take_paused(&mut self) -> Option<FetchWait<N>> {
        let (_, id) = *self.paused.first()?;
        if self.budget.is_spent() {
            return None;
        }
        self.take(id)
    }

    /// Wakes the fetches that watch one of these partitions. This visits none of them;
    /// [`FetchWaits::queue_watchers`] does.
    pub(crate) fn wake(&mut self, partitions: &[TopicPartition], why: WakeReason) {
        if partitions.is_empty() {
            return;
        }
        self.last_wake += 1;
        if why == WakeReason::Download {
            self.last_download = self.last_wake;
        }
        for &partition in partitions {
            if self.by_partition.range((partition, 0)..=(partition, u64::MAX)).next().is_none() {
                continue;
            }
            let earlier = self.wakes.get(&partition).map(|earlier| earlier.why);
            if earlier.is_none() {
                self.wake_order.push_back(partition);
            }
            let why = earlier.map_or(why, |earlier| earlier.max(why));
            self.wakes.insert(partition, Wake { why, ids: 0..=self.next, number: self.last_wake });
        }
    }

    /// Whether woken fetches have not had their turn.
    pub(crate) fn has_woken(&self) -> bool {
        !self.turns.is_empty() || self.waking.is_some() || !self.wake_order.is_empty()
    }

    /// Queues the next watchers of changed partitions. A fetch is in the queue only once.
    pub(crate) fn queue_watchers(&mut self) {
        let mut budget = Budget::new(WATCHERS_AT_ONCE_MAX);
        while let Some((partition, Wake { why, ids, number })) =
            self.waking.take().or_else(|| self.wakes.remove_entry(&self.wake_order.pop_front()?))
        {
            for &(_, id) in self.by_partition.range((partition, *ids.start())..=(partition, *ids.end())) {
                if !budget.take() {
                    self.waking = Some((partition, Wake { why, ids: id..=*ids.end(), number }));
                    return;
                }
                if why == WakeReason::Growth && self.seen_wakes.get(&id).is_some_and(|seen| *seen >= number) {
                    continue;
                }
                let known = self.woken.entry(id).or_insert_with(|| {
                    self.turns.push_back(id);
                    why
                });
                *known = why.max(*known);
            }
        }
    }

    /// The fetch that was woken first, if the budget allows another.
    pub(crate) fn next_woken(&mut self, budget: &mut Budget<'_>) -> Option<(u64, WakeReason)> {
        while self.turns.pop_front_if(|id| !self.woken.contains_key(id)).is_some() {}
        let id = self.turns.pop_front_if(|_| !self.budget.is_spent() && budget.take())?;
        budget.spend(self.waits.get(&id).map_or(0, FetchWait::partition_entries));
        self.seen_wakes.insert(id, self.last_wake);
        self.woken.remove_entry(&id)
    }

    /// The fetch that waits in this session.
    pub(crate) fn in_session(&self, session: SessionId) -> Option<&FetchWait<N>> {
        self.waits.get(self.by_session.get(&session)?)
    }

    /// Takes the fetch that waits in this session.
    pub(crate) fn take_session(&mut self, session: SessionId) -> Option<FetchWait<N>> {
        let id = *self.by_session.get(&session)?;
        self.take(id)
    }

    /// Takes the first fetch whose time is up.
    pub(crate) fn take_expired(&mut self, now: Instant) -> Option<FetchWait<N>> {
        let (_, id) = *self.by_deadline.first().filter(|(deadline, _)| *deadline <= now)?;
        self.take(id)
    }

    /// Takes all of them.
    pub(crate) fn take_all(&mut self) -> Vec<FetchWait<N>> {
        let ids: Vec<u64> = self.waits.keys().copied().collect();
        ids.into_iter().filter_map(|id| self.take(id)).collect()
    }

    /// Takes the fetches of a connection.
    pub(crate) fn take_connection(&mut self, connection: ConnectionId) -> Vec<FetchWait<N>> {
        let ids: Vec<u64> = self.ids_of_connection(connection).collect();
        ids.into_iter().filter_map(|id| self.take(id)).collect()
    }

    /// Takes the fetches of a connection whose wait a later request ends.
    pub(crate) fn take_yielding(&mut self, connection: ConnectionId) -> Vec<FetchWait<N>> {
        let yields = |id: &u64| self.waits[id].fetch.yields_to_later_requests();
        let ids: Vec<u64> = self.ids_of_connection(connection).filter(yields).collect();
        ids.into_iter().filter_map(|id| self.take(id)).collect()
    }

    fn ids_of_connection(&self, connection: ConnectionId) -> impl Iterator<Item = u64> {
        self.by_connection.range((connection, 0)..=(connection, u64::MAX)).map(|(_, id)| *id)
    }

    /// Lets the fetches of a connection wait no longer than they asked.
    pub(crate) fn end_added_waits(&mut self, connection: ConnectionId) {
        for &(_, id) in self.by_connection.range((connection, 0)..=(connection, u64::MAX)) {
            let wait = self.waits.get_mut(&id).expect("the index has only fetches that wait");
            if wait.end > wait.deadline {
                self.by_deadline.remove(&(wait.end, id));
                wait.end = wait.deadline;
                self.by_deadline.insert((wait.end, id));
            }
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn take(&mut self, id: u64) -> Option<FetchWait<N>> {
        let wait = self.waits.remove(&id)?;
        if wait.held_bytes().is_some() {
            self.holds -= 1;
        }
        self.woken.remove(&id);
        self.seen_wakes.remove(&id);
        if let Awaited::NextTurn { begun, .. } = wait.awaited {
            self.paused.remove(&(begun, id));
        }
        self.by_deadline.remove(&(wait.end, id));
        self.by_connection.remove(&(wait.key.connection, id));
        if let Some(session) = wait.session {
            self.by_session.remove(&session);
        }
        for partition in &wait.partitions {
            self.by_partition.remove(&(*partition, id));
        }
        Some(wait)
    }
}

#[cfg(test)]
mod tests {
    use milepost_model::PartitionIndex;

    use super::*;
    use crate::node::testing::TOPIC;

    const WATCHED: TopicPartition = TopicPartition { topic: TOPIC, partition: PartitionIndex(0) };

    fn watched_by(count: u64) -> FetchWaits<()> {
        let by_partition = (1..=count).map(|id| (WATCHED, id)).collect();
        FetchWaits { next: count, by_partition, ..FetchWaits::default() }
    }

    /// The fetches that one call queues.
    fn queued(waits: &mut FetchWaits<()>) -> BTreeMap<u64, WakeReason> {
        waits.queue_watchers();
        waits.turns.clear();
        std::mem::take(&mut waits.woken)
    }

    #[test]
    fn the_watchers_of_a_partition_are_queued_in_parts() {
        let mut waits = watched_by(2_500);
        waits.wake(&[WATCHED], WakeReason::Growth);
        assert_eq!([(); 3].map(|()| queued(&mut waits).len()), [1_000, 1_000, 500]);
        assert!(!waits.has_woken());
    }

    /// How many turns the fetches get until none is woken.
    fn count_turns(waits: &mut FetchWaits<()>) -> usize {
        let mut turns = 0;
        while waits.has_woken() {
            waits.queue_watchers();
            turns += std::iter::from_fn(|| waits.next_woken(&mut Budget::new(1))).count();
        }
        turns
    }

    #[test]
    fn a_fetch_is_checked_once_for_all_partitions_that_grew_together() {
        let grown: Vec<_> =
            (0..200).map(|index| TopicPartition { partition: PartitionIndex(index), ..WATCHED }).collect();
        let by_partition =
            grown.iter().flat_map(|&partition| (1..=100).map(move |id| (partition, id))).collect();
        let mut waits = FetchWaits { next: 100, by_partition, ..FetchWaits::default() };
        for _ in 0..2 {
            waits.wake(&grown, WakeReason::Growth);
            assert_eq!(count_turns(&mut waits), 100);
        }
    }

    #[test]
    fn a_check_for_growth_does_not_replace_another_reason() {
        let other = TopicPartition { partition: PartitionIndex(1), ..WATCHED };
        let mut waits = watched_by(1_000);
        waits.by_partition.insert((other, 1));
        waits.wake(&[WATCHED], WakeReason::Growth);
        waits.wake(&[other], WakeReason::Download);
        assert_eq!(count_turns(&mut waits), 1_001);
    }

    #[test]
    fn further_changes_reach_the_watchers_that_have_had_their_turn() {
        let mut waits = watched_by(1_500);
        waits.wake(&[WATCHED], WakeReason::Growth);
        assert_eq!(queued(&mut waits).get(&1), Some(&WakeReason::Growth));
        waits.wake(&[WATCHED], WakeReason::Download);
        waits.wake(&[WATCHED], WakeReason::Growth);
        let second = queued(&mut waits);
        assert!(second.contains_key(&1_500), "the first change is completed first");
        assert_eq!(second.get(&1), Some(&WakeReason::Download));
        assert_eq!(queued(&mut waits).len(), 1_000);
        assert!(!waits.has_woken());
    }
}
