//! What the looks so far have shown of one reader. This file only keeps the clocks; `verdict` compares them
//! with limits.
//!
//! A *look* is one observation of a reader. The clocks are those of a [`Wait`]: time is *attended* while the
//! reader is at work, *filling* while it may wait for a full batch, and *unattended* while nothing reads the
//! lane. A [`Rhythm`] is how long the records of a topic usually wait, and a reader is *prompt* if that is
//! seconds.

use std::collections::BTreeMap;

use milepost_doctor::Finding;
use serde::{Deserialize, Serialize};

use super::alarm::Signal;
use super::backlog::{self, Backlog, Sample};
use super::flow::Flow;
use super::growth::Growth;
use super::lane::{BEHIND_MIN_MS, LaneState, Movement, Turn, standstill_limit_ms};
use super::observation::{
    GroupState, Holder, LaneObservation, Observation, Presence, System, Waiting, short_id,
};
use super::peaks::Peaks;
use super::rewind::Rewinds;
use super::rhythm::{Advance, PROMPT_MS, Rhythm};
use super::stops::{Interval, RAN_MIN_MS, Stops, UNTOLD_STOP_MS};
use super::turnover::Turnover;
use super::wait::{Failures, Wait};
use super::{DAY_MS, HOUR_MS, MINUTE_MS, SECOND_LOOK_MS};
use super::{first_commit, turns};

/// After this time without a look, a finding needs a second look again, and recorded commits may tell more
/// than the looks.
const GAP_MS: i64 = 5 * MINUTE_MS;
/// A consumer that hangs loses its membership after `max.poll.interval.ms`, by default five minutes. It is
/// then stuck, not stopped.
const HUNG_MS: i64 = 4 * MINUTE_MS;
/// A group that has run without a topic for this long no longer needs it.
pub(crate) const ABANDONED_MS: i64 = 7 * DAY_MS;
/// A lane of a reader without members is stuck only after the other lanes have advanced this many times.
const ROUNDS_MIN: i64 = 3;

/// The memory of one reader. Its size depends on the number of lanes, and not on time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Behaviour {
    /// The time of the last look.
    observed_ms: Option<i64>,
    /// The time of the first look since the start of this process, or since the last gap between looks.
    #[serde(skip)]
    pub(super) watched_since_ms: Option<i64>,
    presence: Presence,
    /// The checksums of the member ids, in ascending order.
    pub(super) member_ids: Vec<u32>,
    pub(super) members_changed_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) turnover: Option<Box<Turnover>>,
    /// Since when each look has found the group in a rebalance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rebalancing_since_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) rewinds: Option<Box<Rewinds>>,
    /// When any lane last advanced.
    advanced_ms: Option<i64>,
    /// Whether recorded commits have been added since the last gap.
    pub(super) has_past: bool,
    /// The values are boxed, because a map reserves room for eleven, and most groups read one topic.
    pub(super) sources: BTreeMap<String, Box<TopicBehaviour>>,
    pub(super) stops: Stops,
    /// The team's lag limit at the last look.
    pub(crate) lag_limit_ms: Option<i64>,
    /// Since when the reader has been further behind than the team's lag limit.
    pub(super) over_limit_since_ms: Option<i64>,
    /// The findings of the last look, which stay while the reader cannot be read.
    #[serde(skip)]
    pub(super) last_findings: Vec<Finding>,
}

/// A topic with its partitions, or a single lane of another system.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TopicBehaviour {
    pub(super) rhythm: Rhythm,
    /// Whether the group has run without reading this topic.
    pub(super) is_dropped: bool,
    /// When a member last had a partition of the topic.
    pub(super) assigned_ms: Option<i64>,
    /// When a member first had one, until the topic has been read for [`RAN_MIN_MS`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) new_since_ms: Option<i64>,
    pub(super) backlog: Option<Box<Backlog>>,
    #[serde(default)]
    pub(super) peaks: Peaks,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) flow: Option<Box<Flow>>,
    #[serde(default)]
    pub(super) growth: Growth,
    /// The values are boxed for the same reason as those of [`Behaviour::sources`].
    pub(super) lanes: BTreeMap<i32, Box<LaneState>>,
}

impl TopicBehaviour {
    /// Whether the group runs without this topic, and nothing shows that it has read the topic lately.
    pub(super) fn is_abandoned(&self, now_ms: i64) -> bool {
        let mut reads_ms = self.lanes.values().filter_map(|lane| lane.advanced_ms).chain(self.assigned_ms);
        self.is_dropped && reads_ms.all(|read_ms| now_ms - read_ms >= ABANDONED_MS)
    }

    /// Whether the reader commits in this topic. Its offsets may be gone, as after the topic was created
    /// again.
    pub(super) fn has_commits(&self, lanes: &[LaneObservation<'_>]) -> bool {
        self.rhythm.has_advanced() || lanes.iter().any(|lane| !lane.is_uncommitted)
    }

    pub(super) fn slow_since_ms(&self) -> Option<i64> {
        self.backlog.as_ref()?.slow_since_ms
    }

    /// Notes whether any member has a partition of the topic. Without members, the last answer stays.
    fn note_assignment(&mut self, lanes: &[LaneObservation<'_>], now_ms: i64) {
        if lanes.iter().any(|lane| lane.owner().is_some()) {
            self.is_dropped = false;
            if self.assigned_ms.is_none() {
                self.new_since_ms = Some(now_ms);
            }
            self.new_since_ms = self.new_since_ms.filter(|since_ms| now_ms - since_ms < RAN_MIN_MS);
            self.assigned_ms = Some(now_ms);
        } else if lanes.iter().all(|lane| lane.holder == Holder::Nobody) {
            self.is_dropped = true;
        }
    }

    fn note_backlog(&mut self, lanes: &[LaneObservation<'_>], now_ms: i64) {
        // A lane that could not be read would look like a gain.
        if lanes.iter().any(|lane| lane.position.is_none()) {
            return;
        }

        let mut sample = Sample::default();
        for lane in lanes.iter().filter(|lane| lane.waiting != Waiting::HeldBack) {
            let Some(state) = self.lanes.get(&lane.index()).filter(|state| state.wait.is_some()) else {
                continue;
            };
            let wait_ms = state.time_lag_ms(lane, now_ms);
            sample.lag = sample.lag.saturating_add(lane.lag.map_or(0, |lag| lag.amount));
            sample.longest_wait_ms = sample.longest_wait_ms.max(state.time_lag_max_ms(lane, now_ms));
            if state.advanced_ms == Some(now_ms) {
                sample.wait_after_commit_ms = sample.wait_after_commit_ms.max(wait_ms);
                sample.has_age |= lane.age_ms.is_some();
            }
        }
        backlog::note(&mut self.backlog, sample, &self.rhythm, now_ms);
    }
}

/// What has happened to the reader as a whole between two looks.
struct Change {
    now_ms: i64,
    /// The time between the two looks.
    length_ms: i64,
    /// This is `Running` only if the reader ran at both looks.
    presence: Presence,
    has_member_come: bool,
    has_member_left: bool,
    group: GroupState,
    /// If a lane has advanced: the time since the advance before.
    advance_gap_ms: Option<i64>,
    /// The distance that all lanes together have advanced.
    passed: i64,
    turns: Vec<Turn>,
    /// The number of lanes that have stood before a record for longer than between two commits.
    standing_lanes: usize,
}

impl Behaviour {
    /// Notes a look that has failed. The time since the look before it counts on no clock.
    pub fn note_failed_look(&mut self, now_ms: i64) {
        if self.observed_ms.is_some() {
            self.observed_ms = Some(now_ms);
        }
    }

    /// Returns when the reader was last looked at.
    pub const fn observed_ms(&self) -> Option<i64> {
        self.observed_ms
    }

    /// Whether this behaviour has a look that is later than all looks of `other`.
    pub(crate) fn is_observed_later_than(&self, other: &Self) -> bool {
        let Some(observed_ms) = self.observed_ms else { return false };
        other.observed_ms.is_none_or(|other_ms| observed_ms > other_ms)
    }

    /// Returns the number of lanes that are remembered.
    pub fn lane_count(&self) -> usize {
        self.sources.values().map(|source| source.lanes.len()).sum()
    }

    /// Whether recorded commits could tell more about the reader than the looks have.
    pub fn wants_past(&self, now_ms: i64) -> bool {
        let has_gap = self.observed_ms.is_none_or(|observed_ms| now_ms - observed_ms > GAP_MS);
        (has_gap || !self.has_past) && !self.waits().any(Wait::has_finding)
    }

    /// Makes this behaviour, which comes from a replay of recorded commits, go on from the real looks of
    /// `watched`.
    pub(super) fn continue_looks_of(&mut self, watched: &Self) {
        self.watched_since_ms = watched.watched_since_ms;
        // If the replay has ended before the last look, the time in between must not count again.
        if watched.is_observed_later_than(self) {
            self.observed_ms = watched.observed_ms;
            self.presence = watched.presence;
            self.member_ids.clone_from(&watched.member_ids);
        }
    }

    /// Returns the waits of all lanes in which a record waits.
    pub(super) fn waits(&self) -> impl Iterator<Item = &Wait> {
        self.sources.values().flat_map(|source| source.lanes.values()).filter_map(|lane| lane.wait.as_deref())
    }

    pub(super) fn lane(&self, topic: &str, index: i32) -> Option<&LaneState> {
        self.sources.get(topic)?.lanes.get(&index).map(Box::as_ref)
    }

    /// Returns the position by which a partition without a commit is judged.
    pub(crate) fn assumed_position(&self, topic: &str, index: i32) -> Option<u64> {
        let lane = self.lane(topic, index)?;
        lane.is_uncommitted.then_some(lane.mark)
    }

    /// Returns for how long an open transaction has held the reader back in a partition.
    pub(crate) fn held_ms(&self, topic: &str, index: i32) -> Option<i64> {
        Some(self.lane(topic, index)?.wait.as_ref()?.held_ms)
    }

    /// Whether a record may have waited for this long, in a topic that the reader was seen to read.
    pub(crate) fn has_waited(&self, observation: &Observation<'_>, span_ms: i64) -> bool {
        observation.lanes.iter().any(|lane| {
            let source = self.sources.get(lane.source).filter(|source| source.flow.is_some());
            let state = source.and_then(|source| source.lanes.get(&lane.index()));
            state.is_some_and(|state| state.time_lag_max_ms(lane, observation.time_ms) >= span_ms)
        })
    }

    /// Whether any look has shown an advance. Otherwise a standstill may be much older than the first look.
    pub(crate) const fn has_advanced(&self) -> bool {
        self.advanced_ms.is_some()
    }

    /// Returns for how long the reader has stood before a record, in one partition or in all its lanes.
    /// The seconds between two commits do not count.
    pub(crate) fn standstill_ms(&self, partition: Option<(&str, i32)>) -> Option<i64> {
        let stood_ms =
            |lane: &LaneState| if lane.is_uncommitted { None } else { Some(lane.wait.as_ref()?.waited_ms) };
        let longest_ms = match partition {
            Some((topic, index)) => stood_ms(self.lane(topic, index)?)?,
            // A reader that works in one lane does not stand still as a whole.
            None => {
                let lanes = self.sources.values().flat_map(|source| source.lanes.values());
                let since_advance_ms = self.observed_ms? - self.advanced_ms.unwrap_or(0);
                lanes.filter_map(|lane| stood_ms(lane)).max()?.min(since_advance_ms)
            }
        };
        (longest_ms >= PROMPT_MS).then_some(longest_ms)
    }

    /// Whether the reader has been watched for long enough that a running consumer would have committed.
    pub(super) fn has_second_look(&self, now_ms: i64) -> bool {
        self.watched_since_ms.is_some_and(|since_ms| now_ms - since_ms >= SECOND_LOOK_MS)
    }

    /// Whether a commit may come at any moment, so that one look proves nothing.
    pub(super) fn may_be_reading(&self, now_ms: i64) -> bool {
        let has_just_advanced =
            self.advanced_ms.is_some_and(|advanced_ms| now_ms - advanced_ms < UNTOLD_STOP_MS);
        self.presence == Presence::Running || (self.presence == Presence::Untold && has_just_advanced)
    }

    /// Whether records wait in any lane for longer than they usually do.
    fn is_behind(&self, now_ms: i64) -> bool {
        let is_behind = |source: &TopicBehaviour| {
            source.lanes.values().any(|lane| lane.is_behind(&source.rhythm, now_ms))
        };
        self.sources.values().filter(|source| !source.is_dropped).any(|source| is_behind(source))
    }

    /// Adds a look: learns from the lanes that have advanced, and runs the clocks of the lanes in which a
    /// record waits.
    pub(super) fn note(&mut self, observation: &Observation<'_>) {
        let mut change = self.note_reader(observation);
        self.forget_absent_lanes(observation);

        for lanes in observation.lanes.chunk_by(|lane, next| lane.source == next.source) {
            self.note_positions(lanes, &mut change);
        }
        change.standing_lanes = self.waits().filter(|wait| wait.waited_ms >= BEHIND_MIN_MS).count();
        let has_advanced = change.advance_gap_ms.is_some();
        if has_advanced {
            self.advanced_ms = Some(change.now_ms);
        }
        if has_advanced && change.presence == Presence::Gone && self.member_ids.is_empty() {
            // A member has come, committed and left between two looks.
            change.has_member_come = true;
            change.has_member_left = true;
        }

        let mut backlog = None;
        for lanes in observation.lanes.chunk_by(|lane, next| lane.source == next.source) {
            if let Some(lag) = self.note_waits(lanes, &change) {
                backlog = Some(lag.saturating_add(backlog.unwrap_or(0)));
            }
        }

        let Change { now_ms, length_ms, presence, advance_gap_ms, passed, .. } = change;
        let is_behind = self.is_behind(now_ms);
        self.stops.note(&Interval {
            now_ms,
            length_ms,
            presence,
            advance_gap_ms,
            passed,
            is_behind,
            backlog,
        });
    }

    /// Notes the time, the members and the presence of a look. Returns how they have changed, with nothing
    /// about the lanes yet.
    fn note_reader(&mut self, observation: &Observation<'_>) -> Change {
        let now_ms = observation.time_ms;
        let last_look_ms = self.observed_ms.replace(now_ms);
        // A clock that steps back must not run the waits backwards.
        let length_ms = last_look_ms.map_or(0, |last_ms| (now_ms - last_ms).max(0));
        if length_ms > GAP_MS {
            self.has_past = false;
        }
        // After a gap, findings need a second look again. But two gaps in a row count as one, because a
        // caller whose looks are always far apart would otherwise never have a second look.
        let begins_after_gap = length_ms > GAP_MS && self.watched_since_ms != last_look_ms;
        if begins_after_gap || self.watched_since_ms.is_none_or(|since_ms| since_ms > now_ms) {
            self.watched_since_ms = Some(now_ms);
        }

        let mut member_ids: Vec<u32> = observation.member_ids.iter().copied().map(short_id).collect();
        member_ids.sort_unstable();
        let lacks_any = |ids: &[u32], others: &[u32]| others.iter().any(|id| ids.binary_search(id).is_err());
        // The members at the very first look have not just come.
        let has_member_come = last_look_ms.is_some() && lacks_any(&self.member_ids, &member_ids);
        let has_member_left = lacks_any(&member_ids, &self.member_ids);
        if has_member_come || has_member_left {
            self.members_changed_ms = now_ms;
            self.turnover.get_or_insert_default().note(&self.member_ids, &member_ids, now_ms);
        }
        self.member_ids = member_ids;
        if !observation.group.is_rebalancing || length_ms > GAP_MS {
            self.rebalancing_since_ms = None;
        } else if self.rebalancing_since_ms.is_none() {
            self.rebalancing_since_ms = Some(now_ms);
        }

        // A reader that runs at this look has run in between only if it ran at the look before too.
        let before = std::mem::replace(&mut self.presence, observation.presence);
        let presence = if observation.presence == Presence::Running { before } else { observation.presence };
        Change {
            now_ms,
            length_ms,
            presence,
            has_member_come,
            has_member_left,
            group: observation.group,
            advance_gap_ms: None,
            passed: 0,
            turns: Vec::new(),
            standing_lanes: 0,
        }
    }

    /// Forgets the lanes in which the reader no longer has a position.
    fn forget_absent_lanes(&mut self, observation: &Observation<'_>) {
        // A reader of another system that was deleted may be recreated at an earlier position.
        if observation.system != System::Kafka && observation.lanes.is_empty() {
            for state in self.sources.values_mut().flat_map(|source| source.lanes.values_mut()) {
                state.wait = None;
            }
            return;
        }
        let has_empty_source = self.sources.values().any(|source| source.lanes.is_empty());
        if self.lane_count() <= observation.lanes.len() && !has_empty_source {
            return;
        }
        let mut present: Vec<(&str, i32)> =
            observation.lanes.iter().map(|lane| (lane.source, lane.index())).collect();
        present.sort_unstable();
        self.sources.retain(|name, source| {
            source.lanes.retain(|index, _| present.binary_search(&(name.as_str(), *index)).is_ok());
            if present.binary_search_by_key(&name.as_str(), |(topic, _)| topic).is_ok() {
                return true;
            }
            // A deleted topic may be created again, and its reader then has the same rhythm.
            source.backlog = None;
            source.flow = None;
            let keeps_rhythm = source.rhythm.has_advanced()
                && source.assigned_ms.is_some_and(|assigned_ms| observation.time_ms - assigned_ms < HOUR_MS);
            let growth = std::mem::take(&mut source.growth);
            if !keeps_rhythm {
                **source = TopicBehaviour::default();
            }
            // A new partition causes a rebalance, during which Kafka names only the topics with commits.
            if observation.group.is_rebalancing {
                source.growth = growth;
            }
            keeps_rhythm || observation.group.is_rebalancing
        });
    }

    /// Moves the lanes of one source, and lets its rhythm learn from those that have advanced.
    fn note_positions(&mut self, lanes: &[LaneObservation<'_>], change: &mut Change) {
        let name = lanes[0].source;
        if !self.sources.contains_key(name) {
            self.sources.insert(name.to_owned(), Box::default());
        }
        let Some(source) = self.sources.get_mut(name) else { return };
        let now_ms = change.now_ms;
        let has_finding = source.slow_since_ms().is_some()
            || source.lanes.values().filter_map(|state| state.wait.as_deref()).any(Wait::has_finding);
        source.rhythm.settle_steps(self.members_changed_ms, now_ms);

        let mut advance: Option<Advance> = None;
        for lane in lanes {
            let Some(position) = lane.position else { continue };
            let state =
                source.lanes.entry(lane.index()).or_insert_with(|| Box::new(LaneState::new(position)));
            first_commit::follow_start(state, lane, position, self.over_limit_since_ms.is_some(), now_ms);
            let movement = state.move_to(position);
            if let (Movement::WentBack, Some(flow)) = (movement, &mut source.flow) {
                flow.note_move_back();
            }
            let Movement::Advanced(step) = movement else { continue };

            let advance = advance.get_or_insert_default();
            let previous_ms = state.advanced_ms;
            state.end_wait(advance, change.presence != Presence::Untold, now_ms);
            if let Some(latency_ms) = state.pass_probe(lane, &source.rhythm, now_ms) {
                advance.note_latency(latency_ms);
            }
            if let Some(step) = step.and_then(|step| i64::try_from(step).ok()) {
                advance.note_step(step);
            }
            change.turns.extend(state.turn(lane, &source.rhythm, previous_ms, now_ms));
        }

        if has_finding {
            source.rhythm.note_finding(now_ms);
        }
        let Some(advance) = advance else { return };
        source.is_dropped = false;
        change.passed = change.passed.saturating_add(advance.total_step.unwrap_or(0));
        change.advance_gap_ms = Some(self.advanced_ms.map_or(0, |advanced_ms| (now_ms - advanced_ms).max(0)));
        for wait in source.lanes.values_mut().filter_map(|state| state.wait.as_deref_mut()) {
            wait.is_overtaken = true;
        }
        // The waits during an incident are not the reader's rhythm.
        if !has_finding {
            source.rhythm.learn(&advance, self.members_changed_ms, now_ms);
        }
    }

    /// Runs the clocks of the lanes of one source. Returns their lag, if records have waited for the reader
    /// since the last look.
    fn note_waits(&mut self, lanes: &[LaneObservation<'_>], change: &Change) -> Option<u64> {
        let source = self.sources.get_mut(lanes[0].source)?;
        source.note_assignment(lanes, change.now_ms);
        let is_abandoned = source.is_abandoned(change.now_ms);
        let has_commits = source.has_commits(lanes);
        // A topic that advances without a member had one between two looks, while other listeners ran on.
        let had_unseen_member = source.is_dropped
            && source
                .lanes
                .values()
                .any(|lane| lane.owner.is_none() && lane.advanced_ms == Some(change.now_ms));
        let TopicBehaviour { rhythm, is_dropped, lanes: states, .. } = source.as_mut();
        let total_lag: u64 = lanes.iter().filter_map(LaneObservation::distance).fold(0, u64::saturating_add);
        let mut has_waited = false;

        for lane in lanes.iter().filter(|lane| lane.position.is_some()) {
            let Some(state) = states.get_mut(&lane.index()) else { continue };
            let owner_before = std::mem::replace(&mut state.owner, lane.owner());
            let failures_before = state.failure_count;
            state.failure_count = lane.failure_count.or(failures_before);

            state.note_end(lane.end, change.now_ms);
            if !state.has_work(lane, rhythm) || is_abandoned {
                state.note_no_work(lane, rhythm, change.now_ms);
                continue;
            }
            let is_unassigned = lane.holder == Holder::Nobody || *is_dropped;
            state.keep_probe(lane, is_unassigned || change.presence == Presence::Gone, change.now_ms);

            let limit_ms = standstill_limit_ms(rhythm, state);
            // The clocks start at the first look that shows the record, because it may have only just
            // arrived.
            let Some(wait) = &mut state.wait else {
                state.wait = Some(Box::new(Wait::new(change.now_ms, rhythm.is_known())));
                continue;
            };
            // A reader that fills one batch from all lanes commits them together. If it has passed this lane
            // over, the total is no excuse.
            let total_lag = if wait.is_overtaken { None } else { Some(total_lag) };
            let is_filling = lane.distance().is_some_and(|lag| rhythm.is_filling(lag, total_lag));

            // If the readable records end elsewhere, another transaction is open.
            let is_same_end = state.end.is_some_and(|(_, since_ms)| since_ms < change.now_ms);
            let is_held = lane.waiting == Waiting::HeldBack || (is_filling && lane.has_open_transaction());
            wait.held_ms = if is_held && is_same_end { wait.held_ms + change.length_ms } else { 0 };
            if lane.waiting == Waiting::HeldBack {
                wait.count_held_back(change.length_ms);
                // The age of the record also covers the time that no look has seen.
                let age_ms = lane.age_ms.unwrap_or(0).min(wait.waited_ms);
                wait.held_ms = wait.held_ms.max(age_ms);
                continue;
            }

            has_waited |= lane.holder != Holder::Nobody;
            let has_hung = rhythm.is_prompt() && wait.attended_ms >= HUNG_MS && !change.group.is_share;
            run_clocks(wait, lane, change, Standstill { is_unassigned, is_filling, has_hung, limit_ms });

            // An attempt at the record shows in the system's count of failures, or as a member that comes and
            // leaves. A member that leaves while this lane keeps its owner has not failed here.
            let has_failed = match (failures_before, lane.failure_count) {
                (Some(before), Some(count)) => count > before,
                _ => had_unseen_member,
            };
            let has_kept_owner = owner_before.is_some() && owner_before == lane.owner();
            let has_started = has_failed || change.has_member_come;
            let mut has_ended = has_failed || (change.has_member_left && !has_kept_owner);
            if !has_commits {
                // Without commits, no progress ever clears a reader. So only the exit of the lane's own
                // member counts, and the finding ends with the failures.
                has_ended = owner_before.is_some_and(|owner| self.member_ids.binary_search(&owner).is_err());
                wait.signal(Signal::HangIsExcused);
            }
            wait.note_attempts(has_started, has_ended, change.now_ms);
            // A pause removes the members, and that is no failure of theirs.
            if change.group.is_paused && !wait.is_stuck() {
                wait.failures = Failures::default();
            }
        }

        source.note_backlog(lanes, change.now_ms);
        if has_waited { Some(total_lag) } else { None }
    }
}

/// What is known about a lane that has not moved.
#[derive(Clone, Copy)]
struct Standstill {
    /// Whether the group has run without a member for the lane.
    is_unassigned: bool,
    /// Whether the reader may be waiting for a full batch.
    is_filling: bool,
    /// Whether a prompt reader has been at this record for so long that Kafka may remove it from its group.
    has_hung: bool,
    /// The lane is stuck after this much attended time.
    limit_ms: i64,
}

/// Adds the time since the last look to the clock of `wait` that it belongs to: attended, filling or
/// unattended.
fn run_clocks(wait: &mut Wait, lane: &LaneObservation<'_>, change: &Change, standstill: Standstill) {
    wait.waited_ms += change.length_ms;
    if standstill.is_unassigned {
        wait.count_unattended(change.length_ms);
        return;
    }

    if change.presence == Presence::Running {
        wait.count_attended(change.length_ms, standstill.is_filling);
    } else if let Some(gap_ms) = change.advance_gap_ms {
        // No member shows, but the reader has been at work in another lane. A single such advance must not
        // make this lane stuck.
        wait.count_attended(gap_ms.min(standstill.limit_ms / ROUNDS_MIN), standstill.is_filling);
    } else if change.presence == Presence::Gone && standstill.has_hung {
        // The consumer has lost its membership because it hangs, so it is still at this record.
        wait.count_attended(change.length_ms, false);
    } else if change.presence == Presence::Untold && standstill.is_filling {
        // Only commits show that this reader runs, and it makes none while its batch fills.
        wait.filling_ms += change.length_ms;
    } else if change.presence == Presence::Untold && wait.unattended_ms < UNTOLD_STOP_MS {
        // The pause between two commits does not end the reader's time at work.
        wait.unattended_ms += change.length_ms;
    } else {
        wait.count_unattended(change.length_ms);
    }

    // An advance in any lane shows that the reader is not stopped. But a rebalance may leave this one out
    // again, and a listener that has just joined the others may crash at once.
    let has_just_joined = change.has_member_come && change.presence == Presence::Running;
    let awaits_member = wait.is_stopped()
        && lane.partition.is_some()
        && (lane.owner().is_none() || has_just_joined)
        && change.presence != Presence::Untold;
    if change.advance_gap_ms.is_some() && !awaits_member {
        wait.end_stop();
    }
    let standing_without_members = (change.presence == Presence::Untold).then_some(change.standing_lanes);
    // A lane that only the lag limit has kept from being stuck gets no new excuse.
    if wait.attended_ms < standstill.limit_ms
        && turns::explain(&change.turns, lane, wait, standing_without_members)
    {
        wait.yield_turn();
    }
}
