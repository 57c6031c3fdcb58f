//! What a history knows about how groups choose their partitions: by a subscription, or with `assign()`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::{History, Reader};
use crate::event::{Event, EventKind, is_mirror};
use crate::position::Members;
use crate::subscription::Subscription;

/// The most topics in all subscriptions that a reader keeps. It drops the oldest subscriptions.
const SUBSCRIBED_MAX: usize = 1_000_000;
/// The most repeats of one subscription that a reader keeps. Each may mark the return after a reset.
const REPEATS_MAX: usize = 8;

/// The subscriptions that a reader has taken so far.
#[derive(Clone, Debug, Default)]
pub(super) struct Taken {
    subscriptions: VecDeque<Subscription>,
    topic_count: usize,
    with_members: BTreeSet<Arc<str>>,
}

impl Taken {
    /// Notes the members in an event at once, because an operation of ours may replace that event.
    pub(super) fn note_members(&mut self, event: &Event) {
        if event.members != Members::Never && !event.is_from_operation() {
            self.with_members.insert(Arc::clone(&event.group));
        }
    }

    /// Takes the subscriptions out.
    pub(super) fn drain(&mut self) -> VecDeque<Subscription> {
        self.topic_count = 0;
        std::mem::take(&mut self.subscriptions)
    }

    pub(super) fn append_members(&mut self, mut other: Self) {
        self.with_members.append(&mut other.with_members);
    }
}

/// Sorts subscriptions by group and time. Among successive ones with the same topics, only the first and the
/// last few stay.
pub(super) fn without_repeats(mut all: Vec<Subscription>) -> Vec<Subscription> {
    // Within one millisecond, a subscription only grows.
    all.sort_by_cached_key(|known| (Arc::clone(&known.group), known.time, known.topics.len()));
    all.dedup();

    let mut sorted = Vec::new();
    for run in all.chunk_by(|left, right| left.group == right.group && left.topics == right.topics) {
        sorted.push(run[0].clone());
        sorted.extend_from_slice(&run[run.len().saturating_sub(REPEATS_MAX).max(1)..]);
    }
    sorted
}

impl Reader {
    pub(super) fn take_subscription(&mut self, subscription: Subscription) {
        let taken = &mut self.subscriptions;
        taken.topic_count += subscription.topics.len();
        taken.subscriptions.push_back(subscription);
        while taken.topic_count > SUBSCRIBED_MAX
            && let Some(oldest) = taken.subscriptions.pop_front()
        {
            taken.topic_count -= oldest.topics.len();
        }
    }
}

/// The subscriptions of all groups, and what their events show about their members.
#[derive(Clone, Debug, Default)]
pub(super) struct Memberships {
    subscriptions: BTreeMap<Arc<str>, Vec<Subscription>>,
    with_members: BTreeSet<Arc<str>>,
    with_outside_progress: BTreeSet<Arc<str>>,
}

impl Memberships {
    /// `events` are those that recorders have written, before any is joined or dropped.
    pub(super) fn new(mut taken: Taken, events: &[Event]) -> Self {
        let mut memberships =
            Self { with_members: std::mem::take(&mut taken.with_members), ..Self::default() };
        for subscription in without_repeats(taken.subscriptions.into()) {
            memberships.with_members.insert(Arc::clone(&subscription.group));
            memberships.subscriptions.entry(Arc::clone(&subscription.group)).or_default().push(subscription);
        }

        let progress = events.iter().filter(|event| is_outside_progress(event));
        memberships.with_outside_progress = progress.map(|event| Arc::clone(&event.group)).collect();
        memberships
    }
}

/// Whether a client without membership commits steadily, and is not known as a tool of ours or a mirror.
fn is_outside_progress(event: &Event) -> bool {
    let is_by_mirror = event.actor.as_ref().is_some_and(|actor| is_mirror(&actor.client_id));
    event.kind == EventKind::SelfAssigned && !event.is_ours() && !is_by_mirror
}

impl History {
    /// The subscriptions of a group, the oldest first.
    #[must_use]
    pub fn subscriptions_of(&self, group: &str) -> &[Subscription] {
        self.memberships.subscriptions.get(group).map_or(&[], Vec::as_slice)
    }

    /// Whether an event or a subscription shows that the group has had members.
    #[must_use]
    pub fn has_had_members(&self, group: &str) -> bool {
        self.memberships.with_members.contains(group)
    }

    /// Whether the group has moved on without ever having a member, as consumers with `assign()` do. A few
    /// commits may be a tool's, for consumers that have yet to join.
    #[must_use]
    pub fn shows_assign(&self, group: &str) -> bool {
        self.memberships.with_outside_progress.contains(group) && !self.has_had_members(group)
    }
}
