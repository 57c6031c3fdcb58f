//! Fetches that wait for more records or for their turn, and the sessions that remember what consumers fetch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use milepost_log::LogSet;
use milepost_model::{Budget, Instant, TopicPartition};
use milepost_wire::ErrorCode;

use super::Node;
use super::fetch_budget::ReadBudget;
use super::request::{ConnectionId, RequestKey};
use crate::fetch_sessions::{Seen, SessionId, SessionPartition, TopicKeys, Update, Updated};

/// A fetch costs one entry of a budget, and one more for this many partitions.
const PARTITIONS_PER_ENTRY: usize = 4;
/// How many watchers of partitions are queued at once. The budget of a step continues no more fetches than that.
const WATCHERS_AT_ONCE_MAX: usize = 1_000;

/// Why a fetch is woken. Of two reasons, the greater one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WakeReason {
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
    /// More records. `since` is [`Node::last_fetch_wake`] at the beginning of its last look, which may have taken several steps.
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
pub(crate) trait UnfinishedFetch {
    /// Whether it may find enough now. Reads no records.
    fn may_be_enough(&self, node: &Node, logs: &LogSet, key: &RequestKey) -> bool;

    /// Reads again or reads on, and responds if there is enough or if it may not wait.
    fn read_again(
        self: Box<Self>,
        node: &mut Node,
        key: RequestKey,
        deadline: Instant,
        wait_policy: WaitPolicy,
    );
}

/// A fetch that found too few bytes, or is paused because the budget of a step was used up.
pub(crate) struct FetchWait {
    pub(crate) key: RequestKey,
    pub(crate) deadline: Instant,
    pub(crate) awaited: Awaited,
    /// The partitions that it watches. A paused fetch watches none.
    pub(crate) partitions: Vec<TopicPartition>,
    /// The session that its response continues.
    pub(crate) session: Option<SessionId>,
    pub(crate) fetch: Box<dyn UnfinishedFetch>,
}

impl FetchWait {
    /// The entries of a budget that its partitions cost.
    pub(super) fn partition_entries(&self) -> usize {
        self.partitions.len() / PARTITIONS_PER_ENTRY
    }

    pub(crate) fn read_again(self, node: &mut Node, wait_policy: WaitPolicy) {
        self.end_pause(node);
        self.fetch.read_again(node, self.key, self.deadline, wait_policy);
    }

    /// Drops what it has read. The caller responds.
    pub(crate) fn abandon(self, node: &mut Node) -> RequestKey {
        self.end_pause(node);
        self.key
    }

    fn end_pause(&self, node: &mut Node) {
        if let Some(read_bytes) = self.awaited.paused_bytes() {
            node.connections.get_mut().resume_request(self.key.connection, read_bytes);
        }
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
#[derive(Default)]
pub(super) struct FetchWaits {
    next: u64,
    waits: BTreeMap<u64, FetchWait>,
    by_partition: BTreeSet<(TopicPartition, u64)>,
    by_deadline: BTreeSet<(Instant, u64)>,
    by_connection: BTreeSet<(ConnectionId, u64)>,
    /// At most one for each session: a later request replaces an earlier one.
    by_session: BTreeMap<SessionId, u64>,
    /// The number of the last wake.
    last_wake: u64,
    /// The number of the last wake for a download.
    last_download: u64,
    /// What `last_wake` was at the last turn of each fetch. A turn looks at all its partitions, so it has seen their growth up to there.
    seen_wakes: BTreeMap<u64, u64>,
    /// The changed partitions whose watchers are not being queued yet.
    wakes: BTreeMap<TopicPartition, Wake>,
    /// The same in the order of their changes.
    wake_order: VecDeque<TopicPartition>,
    /// The partition whose watchers are being queued. If it changes again, it also gets a new place at the end.
    waking: Option<(TopicPartition, Wake)>,
    /// The woken fetches that wait for their turn.
    woken: BTreeMap<u64, WakeReason>,
    /// The same in the order in which they were woken, and perhaps some that have ended since.
    turns: VecDeque<u64>,
    /// The fetches that have read a part, by the beginning of their looks. The first one continues until it is complete. If all grew
    /// together, they would hold more memory, and none could reuse that of a response which is being sent.
    paused: BTreeSet<(Instant, u64)>,
    pub(super) budget: ReadBudget,
}

impl FetchWaits {
    fn park(&mut self, wait: FetchWait) {
        self.next += 1;
        for partition in &wait.partitions {
            self.by_partition.insert((*partition, self.next));
        }
        // A fetch that is reading gets its response soon, whatever its deadline is.
        if wait.awaited.paused_bytes().is_none() {
            self.by_deadline.insert((wait.deadline, self.next));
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
    pub(super) fn has_paused(&self) -> bool {
        !self.paused.is_empty()
    }

    /// Takes the first of them, if the budget allows another.
    pub(super) fn take_paused(&mut self) -> Option<FetchWait> {
        let (_, id) = *self.paused.first().filter(|_| !self.budget.is_spent())?;
        self.take(id)
    }

    /// Wakes the fetches that watch one of these partitions. This visits none of them; [`FetchWaits::queue_watchers`] does.
    pub(super) fn wake(&mut self, partitions: &[TopicPartition], why: WakeReason) {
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
    pub(super) fn has_woken(&self) -> bool {
        !self.turns.is_empty() || self.waking.is_some() || !self.wake_order.is_empty()
    }

    /// Queues the next watchers of changed partitions. A fetch is in the queue only once.
    fn queue_watchers(&mut self) {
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
    fn next_woken(&mut self, budget: &mut Budget<'_>) -> Option<(u64, WakeReason)> {
        while self.turns.pop_front_if(|id| !self.woken.contains_key(id)).is_some() {}
        let id = self.turns.pop_front_if(|_| !self.budget.is_spent() && budget.take())?;
        budget.spend(self.waits.get(&id).map_or(0, FetchWait::partition_entries));
        self.seen_wakes.insert(id, self.last_wake);
        self.woken.remove_entry(&id)
    }

    /// The fetch that waits in this session.
    pub(super) fn in_session(&self, session: SessionId) -> Option<&FetchWait> {
        self.waits.get(self.by_session.get(&session)?)
    }

    /// Takes the fetch that waits in this session.
    pub(super) fn take_session(&mut self, session: SessionId) -> Option<FetchWait> {
        let id = *self.by_session.get(&session)?;
        self.take(id)
    }

    /// Takes the first fetch whose time is up.
    pub(super) fn take_expired(&mut self, now: Instant) -> Option<FetchWait> {
        let (_, id) = *self.by_deadline.first().filter(|(deadline, _)| *deadline <= now)?;
        self.take(id)
    }

    /// Takes all of them.
    pub(super) fn take_all(&mut self) -> Vec<FetchWait> {
        let ids: Vec<u64> = self.waits.keys().copied().collect();
        ids.into_iter().filter_map(|id| self.take(id)).collect()
    }

    /// Takes the fetches of a connection.
    pub(super) fn take_connection(&mut self, connection: ConnectionId) -> Vec<FetchWait> {
        let all = (connection, 0)..=(connection, u64::MAX);
        let ids: Vec<u64> = self.by_connection.range(all).map(|(_, id)| *id).collect();
        ids.into_iter().filter_map(|id| self.take(id)).collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    fn take(&mut self, id: u64) -> Option<FetchWait> {
        let wait = self.waits.remove(&id)?;
        self.woken.remove(&id);
        self.seen_wakes.remove(&id);
        if let Awaited::NextTurn { begun, .. } = wait.awaited {
            self.paused.remove(&(begun, id));
        }
        self.by_deadline.remove(&(wait.deadline, id));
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

impl Node {
    /// Lets a fetch wait for its turn, or until one of its partitions grows or its deadline passes.
    pub(crate) fn park_fetch(&mut self, wait: FetchWait) {
        if let Some(read_bytes) = wait.awaited.paused_bytes() {
            self.connections.get_mut().pause_request(wait.key.connection, read_bytes);
        }
        let owned = self.ownership.as_mut().expect("without an ownership every fetch is refused at once");
        owned.waits.fetches.park(wait);
    }

    /// A number that grows whenever partitions change.
    pub(crate) fn last_fetch_wake(&self) -> u64 {
        self.ownership.as_ref().map_or(0, |owned| owned.waits.fetches.last_wake)
    }

    /// Takes the waiting fetches of a connection.
    pub(crate) fn take_fetches_of(&mut self, connection: ConnectionId) -> Vec<FetchWait> {
        self.fetches_mut().map(|fetches| fetches.take_connection(connection)).unwrap_or_default()
    }

    /// The fetch that waits in a session.
    pub(crate) fn fetch_in_session(&self, session: SessionId) -> Option<&FetchWait> {
        self.ownership.as_ref()?.waits.fetches.in_session(session)
    }

    /// Takes the fetch that waits in a session.
    pub(crate) fn take_fetch_in_session(&mut self, session: SessionId) -> Option<FetchWait> {
        self.fetches_mut()?.take_session(session)
    }

    pub(super) fn fetches_mut(&mut self) -> Option<&mut FetchWaits> {
        self.ownership.as_mut().map(|owned| &mut owned.waits.fetches)
    }

    /// Answers the woken fetches that have enough now, as far as the budget allows. The others wait on.
    pub(super) fn continue_woken(&mut self, budget: &mut Budget<'_>) {
        let Some(fetches) = self.fetches_mut().filter(|fetches| fetches.has_woken()) else { return };
        fetches.queue_watchers();
        budget.begin_next_work();
        while let Some((id, why)) = self.fetches_mut().and_then(|fetches| fetches.next_woken(budget)) {
            if (why != WakeReason::Growth || self.may_be_enough(id))
                && let Some(wait) = self.fetches_mut().and_then(|fetches| fetches.take(id))
            {
                let wait_policy = if why == WakeReason::Deletion {
                    WaitPolicy::ReadAvailable
                } else {
                    WaitPolicy::UntilDeadline
                };
                wait.read_again(self, wait_policy);
            }
        }
    }

    fn may_be_enough(&self, id: u64) -> bool {
        let Some(owned) = &self.ownership else { return false };
        let wait = owned.waits.fetches.waits.get(&id);
        wait.is_some_and(|wait| wait.fetch.may_be_enough(self, &owned.logs, &wait.key))
    }

    /// Begins a fetch session with the result of its first request, if there is room.
    pub(crate) fn begin_fetch_session(
        &mut self,
        key: &RequestKey,
        asked_at: Instant,
        topic_keys: TopicKeys,
        partitions: Vec<(SessionPartition, Seen)>,
    ) -> Option<SessionId> {
        let random = &mut self.random;
        let numbers = || {
            let mut bytes = [0; 4];
            random.fill(&mut bytes);
            i32::from_be_bytes(bytes)
        };
        let sessions = &mut self.ownership.as_mut()?.fetch_sessions;
        sessions.create(&key.session.principal, asked_at, topic_keys, partitions, numbers)
    }

    /// Whether the client of a request may use a session: it began the session, perhaps on another connection.
    pub(crate) fn is_own_fetch_session(&self, key: &RequestKey, id: SessionId) -> bool {
        self.ownership.as_ref().is_some_and(|owned| owned.fetch_sessions.is_of(id, &key.session.principal))
    }

    /// Updates a session with an incremental request.
    ///
    /// # Errors
    /// Those of [`crate::fetch_sessions::FetchSessions::update`].
    pub(crate) fn update_fetch_session(
        &mut self,
        now: Instant,
        update: &Update<'_>,
    ) -> Result<Updated, ErrorCode> {
        let owned = self.ownership.as_mut().ok_or(ErrorCode::FetchSessionIdNotFound)?;
        owned.fetch_sessions.update(now, update)
    }

    /// The partitions of a session, in the order in which they are read.
    pub(crate) fn fetch_session_partitions(&self, id: SessionId) -> impl Iterator<Item = &SessionPartition> {
        self.ownership.iter().flat_map(move |owned| owned.fetch_sessions.partitions(id))
    }

    /// Updates a session with the results of a request. Returns whether the response contains each partition.
    ///
    /// # Errors
    /// Those of [`crate::fetch_sessions::FetchSessions::answer`].
    pub(crate) fn answer_fetch_session(
        &mut self,
        id: SessionId,
        epoch: i32,
        seen: &[Seen],
    ) -> Result<Vec<bool>, ErrorCode> {
        let owned = self.ownership.as_mut().ok_or(ErrorCode::FetchSessionIdNotFound)?;
        owned.fetch_sessions.answer(id, epoch, seen)
    }

    /// Closes a session, if it exists.
    pub(crate) fn close_fetch_session(&mut self, id: SessionId) {
        if let Some(owned) = &mut self.ownership {
            owned.fetch_sessions.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use milepost_model::PartitionIndex;

    use super::*;
    use crate::node::testing::TOPIC;

    const WATCHED: TopicPartition = TopicPartition { topic: TOPIC, partition: PartitionIndex(0) };

    fn watched_by(count: u64) -> FetchWaits {
        let by_partition = (1..=count).map(|id| (WATCHED, id)).collect();
        FetchWaits { next: count, by_partition, ..FetchWaits::default() }
    }

    /// The fetches that one call queues.
    fn queued(waits: &mut FetchWaits) -> BTreeMap<u64, WakeReason> {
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
    fn count_turns(waits: &mut FetchWaits) -> usize {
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
