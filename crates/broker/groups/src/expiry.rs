//! Removes offsets that no member uses, and groups without members and offsets (KIP-211, as Kafka implements
//! it).
//!
//! Where nobody has set a retention, offsets outlive their records (ADR 63). Say that a group stops for 90
//! days at offset 100 of a topic that keeps 100 days. Kafka would forget the group after seven. Here it keeps
//! all its offsets in that topic until the start of each log has passed them, or for 400 days.
//!
//! A sweep is due at every check interval. It visits the groups, and the offsets in each, in bounded steps.
//! Each group from which it removes something gets an outcome of its own. The sweep is skipped while the wall
//! clock cannot be trusted, because a wrong clock must not cost anybody an offset.

use std::collections::BTreeSet;

use milepost_model::{Budget, LogRanges, SteadyTime, SweepStep, Timestamp, WallClock, is_throw_away_name};

use crate::decision::Decision;
use crate::hard::{HardGroup, OffsetKey, TopicOffsets};
use crate::offsets::is_leftover_start;
use crate::tombstones::{group_tombstones, offset_tombstone};
use crate::view::GroupView;
use crate::walk::SweptGroup;
use crate::within_log::{Logs, is_within_log};
use crate::{CommittedOffset, Expiry, GroupState, OffsetsRetention};

/// A step looks at this many offsets of a group even beyond its budget. Reading the subscriptions of a large
/// group can take all its time.
const OFFSETS_PER_STEP_MIN: usize = 250;

/// Begins the sweep that is due, or continues the current one.
pub(crate) fn sweep_if_due(
    decision: &mut Decision<'_>,
    clock: WallClock,
    log_ranges: LogRanges<'_>,
    budget: &mut Budget<'_>,
) {
    let interval_ms = decision.settings.offsets_retention_check_interval_ms;
    match decision.soft.sweep.step(decision.now.monotonic, interval_ms, clock.settled()) {
        SweepStep::NotDue => {}
        SweepStep::Skipped => decision.outcome.counts.skipped_sweeps += 1,
        SweepStep::Continue(time) => sweep(decision, time, log_ranges, budget),
    }
}

fn sweep(decision: &mut Decision<'_>, time: SteadyTime, log_ranges: LogRanges<'_>, budget: &mut Budget<'_>) {
    let hard = decision.hard;
    while decision.outcome.records.is_empty()
        && let Some(mut swept) = decision.soft.sweep.next(budget, |last| SweptGroup::after(hard, last))
    {
        let group = hard.group(&swept.id);
        swept.next =
            group.and_then(|group| expire_group(decision, time, log_ranges, group, &mut swept, budget));
        decision.soft.sweep.set_last(swept);
    }
}

/// Records what has expired in one group, from its last offset (or from `swept.next`) back to its first one.
/// Returns the offset to continue with if the budget ends before.
///
/// What is removed at the end of the group's lists moves nothing in them. In the other direction, each of
/// many offsets would move all the others.
fn expire_group(
    decision: &mut Decision<'_>,
    time: SteadyTime,
    log_ranges: LogRanges<'_>,
    group: &HardGroup,
    swept: &mut SweptGroup,
    budget: &mut Budget<'_>,
) -> Option<OffsetKey> {
    let view = decision.view(group);
    let soft = decision.soft.classic(group.id());
    let is_joined_soon = soft.is_some_and(|soft| !soft.pending_joins.is_empty());
    let is_empty = view.state() == GroupState::Empty && !is_joined_soon;
    let retention = Retention::for_group(&view, group).zip(retention_ms(decision, group));
    let subscribed = match retention {
        Some((Retention::CommitUnlessSubscribed, _)) => view.subscribed_topics(),
        _ => Some(BTreeSet::new()),
    };
    // Members with an unknown subscription may subscribe to any topic.
    let is_used = |topic: &str| subscribed.as_ref().is_none_or(|topics| topics.contains(topic));
    let within_log_ms = retention_within_log_ms(decision, &view, group);
    let mut expired = Vec::new();
    let mut next = None;
    for (seen, (offsets, partition, committed)) in group.offsets_back_from(swept.next.as_ref()).enumerate() {
        if !budget.take() && seen >= OFFSETS_PER_STEP_MIN {
            next = Some(offsets.key(partition));
            break;
        }
        let topic = offsets.topic();
        if is_leftover_start(decision.topics, offsets, partition, &committed, time) {
            expired.push(offset_tombstone(group, topic, partition));
            continue;
        }
        let Some((retention, usual_ms)) = retention else { continue };
        let is_older_than = |ms| time.has_reached(retention.end(&committed, ms));
        if !is_older_than(usual_ms) || is_used(topic) || decision.hard.has_pending(group, topic, partition) {
            continue;
        }
        if within_log_ms.is_some_and(|ms| !is_older_than(ms)) {
            let logs = Logs { topics: decision.topics, ranges: log_ranges, settings: decision.settings };
            let Some(is_any_within) = swept.search.is_any_within_log(&logs, offsets, budget) else {
                next = Some(offsets.key(partition));
                break;
            };
            // Somebody may have committed this offset since an earlier step of the search.
            if is_any_within || is_within_log(&logs, offsets, partition, committed.offset()) {
                continue;
            }
        }
        expired.push(offset_tombstone(group, topic, partition));
    }
    let is_any_left = next.is_some() || expired.len() < group.offset_count() || group.has_any_pending();
    decision.outcome.counts.offset_expirations += expired.len() as u64;
    decision.outcome.records.extend(expired.into_iter().rev());
    if is_empty && !is_any_left {
        decision.outcome.records.extend(group_tombstones(group));
    }
    next
}

/// When the first offset of a group without members expires in a topic. `None` if the group has members, or
/// keeps its offsets forever.
pub(crate) fn first_expiry(
    decision: &Decision<'_>,
    group: &HardGroup,
    offsets: &TopicOffsets,
) -> Option<Expiry> {
    let view = decision.view(group);
    if view.member_count() > 0 {
        return None;
    }
    let (retention, usual_ms) = Retention::for_group(&view, group).zip(retention_ms(decision, group))?;
    let first_end = |ms| offsets.iter().map(|(_, committed)| retention.end(&committed, ms)).min();
    let outside_log = first_end(usual_ms)?;
    let within_log = retention_within_log_ms(decision, &view, group).and_then(first_end);
    Some(Expiry { outside_log, within_log: within_log.unwrap_or(outside_log) })
}

/// How long a group keeps its offsets in a topic while one of them lies within its log. `None`: no longer
/// than others.
fn retention_within_log_ms(decision: &Decision<'_>, view: &GroupView<'_>, group: &HardGroup) -> Option<i64> {
    let within_log_ms = decision.settings.retention_within_log_ms?;
    let has_own_retention = decision.topics.config_of(group.id()).offsets_retention.is_some();
    if has_own_retention || view.member_count() > 0 || is_throw_away_name(group.id()) {
        return None;
    }
    Some(within_log_ms)
}

/// The group's own retention time, or else the broker's. `None`: its offsets never expire.
fn retention_ms(decision: &Decision<'_>, group: &HardGroup) -> Option<i64> {
    match decision.topics.config_of(group.id()).offsets_retention {
        None => Some(decision.settings.offsets_retention_ms),
        Some(OffsetsRetention::Ms(ms)) => Some(ms),
        Some(OffsetsRetention::Forever) => None,
    }
}

/// When the retention of a group's offsets begins.
#[derive(Clone, Copy, Debug)]
enum Retention {
    /// With each commit.
    Commit,
    /// With each commit, except in topics that members subscribe to.
    CommitUnlessSubscribed,
    /// When the group became empty.
    Empty(Timestamp),
}

impl Retention {
    /// `None`: the offsets of the group do not expire now.
    fn for_group(view: &GroupView<'_>, group: &HardGroup) -> Option<Self> {
        let classic = match view {
            GroupView::Classic(classic) => classic,
            GroupView::Consumer(consumer) if consumer.has_unresolved_regex() => return None,
            GroupView::Consumer(_) => return Some(Self::CommitUnlessSubscribed),
        };
        if classic.protocol_type().is_none() {
            return Some(Self::Commit);
        }
        match classic.state() {
            GroupState::Empty => {
                let since = group.classic().and_then(|classic| classic.state_timestamp);
                Some(since.map_or(Self::Commit, Self::Empty))
            }
            GroupState::Stable if classic.is_of_consumers() => Some(Self::CommitUnlessSubscribed),
            _ => None,
        }
    }

    /// When an offset expires. A client may have set that explicitly.
    fn end(self, committed: &CommittedOffset, retention_ms: i64) -> Timestamp {
        if let Some(expire_timestamp) = committed.expire_timestamp() {
            return expire_timestamp;
        }
        let since = match self {
            Self::Commit | Self::CommitUnlessSubscribed => committed.commit_timestamp(),
            Self::Empty(since) => since,
        };
        Timestamp(since.0.saturating_add(retention_ms))
    }
}
