//! Decides whether records have waited for too long, and names the cause.
//!
//! [`Judge::is_overdue`] is the rule. Each cause says which clock of the [`Wait`] counts, and what is usual.

use std::collections::BTreeMap;

use milepost_doctor::{Severity, over_time};

use super::alarm::Signal;
use super::behaviour::{Behaviour, TopicBehaviour};
use super::lane::{
    BEHIND_MIN_MS, LaneState, STANDSTILL_MS, UNKNOWN_STANDSTILL_MS, is_rhythm_of_lane, standstill_limit_ms,
};
use super::observation::{Holder, LaneObservation, Observation, Presence, System, Waiting};
use super::rhythm::{Rhythm, STEADY_MEMBERS_MS};
use super::stops::{STOPPED_MS, Stops};
use super::wait::Wait;
use super::{Assessment, DAY_MS, MINUTE_MS, SECOND_MS, Undecided, wording};

/// A prompt reader that fails again and again is stuck after this time, so that the message arrives within
/// three minutes.
const FAILING_MS: i64 = 100 * SECOND_MS;
/// The attempts of a failing reader must span this time. The pods of one deployment start closer together, or
/// make progress in between.
const ATTEMPTS_SPAN_MS: i64 = MINUTE_MS;
/// A reader is failing only if this many attempts have begun and ended during the wait. One more was under
/// way when the record came.
const RETRIES_MIN: u32 = 2;
/// A reader needs this many attempts instead if its rhythm is not known, or if it has been busy in other
/// lanes.
const UNKNOWN_RETRIES_MIN: u32 = 5;
/// No deployment replaces the reader of one lane again and again for this long, whatever its rhythm is.
const DEPLOYMENT_MAX_MS: i64 = 45 * MINUTE_MS;
/// A reader is certainly stuck after this many times its limit.
const CERTAIN_FACTOR: i64 = 5;
/// A transaction hangs after this time, if its producer wrote only within [`FIRST_WRITES_MS`] of its start.
const IDLE_TRANSACTION_MS: i64 = 10 * MINUTE_MS;
const FIRST_WRITES_MS: u64 = 2 * MINUTE_MS.unsigned_abs();

struct Judge<'a> {
    observation: &'a Observation<'a>,
    lag_limit_ms: Option<i64>,
    has_second_look: bool,
    assessment: Assessment,
}

/// Returns the findings about records that wait, and marks them in `behaviour`.
pub(super) fn judge_waits(
    observation: &Observation<'_>,
    behaviour: &mut Behaviour,
    lag_limit_ms: Option<i64>,
) -> Assessment {
    let now_ms = observation.time_ms;
    let mut judge = Judge {
        observation,
        lag_limit_ms,
        has_second_look: behaviour.has_second_look(now_ms),
        assessment: Assessment::default(),
    };

    // A share group has no commits whose rhythm could show a hang.
    let committing = if observation.group.is_share { &[][..] } else { &observation.lanes };
    for lanes in committing.chunk_by(|lane, next| lane.source == next.source) {
        let Some(source) = behaviour.sources.get_mut(lanes[0].source) else { continue };
        let has_commits = source.has_commits(lanes);
        for lane in lanes.iter().filter(|lane| lane.position.is_some() && lane.waiting != Waiting::HeldBack) {
            let Some(state) = source.lanes.get_mut(&lane.index()) else { continue };
            let is_assigned = lane.holder != Holder::Nobody && !source.is_dropped;
            if is_assigned || state.is_stuck() {
                judge.check_stuck(lane, state, &source.rhythm, has_commits);
            }
        }
        judge.check_held_back(lanes, source, &behaviour.stops);
        judge.check_too_slow(lanes, source);
    }
    judge.widen_peeks(behaviour);
    judge.check_stopped(behaviour);
    judge.assessment
}

impl Judge<'_> {
    /// Whether a wait is longer than both the reader's habits and its team allow.
    fn is_overdue(&self, waited_ms: i64, usual_limit_ms: i64) -> bool {
        waited_ms >= usual_limit_ms && !self.is_within_lag_limit(waited_ms)
    }

    fn is_within_lag_limit(&self, waited_ms: i64) -> bool {
        self.lag_limit_ms.is_some_and(|limit_ms| waited_ms < limit_ms)
    }

    /// Adds the finding `stuck` if the reader has been at work for too long without moving this lane, or
    /// fails again and again.
    fn check_stuck(
        &mut self,
        lane: &LaneObservation<'_>,
        state: &mut LaneState,
        rhythm: &Rhythm,
        has_commits: bool,
    ) {
        let now_ms = self.observation.time_ms;
        let is_rhythm_known = is_rhythm_of_lane(rhythm, state);
        let mut limit_ms = standstill_limit_ms(rhythm, state).max(self.lag_limit_ms.unwrap_or(0));
        let Some(wait) = state.wait.as_deref_mut() else { return };

        // Less than a usual batch waits, so the reader may be waiting for a timer whose length is not known.
        if !wait.is_stuck() && lane.distance().is_some_and(|lag| rhythm.may_await_timer(lag)) {
            limit_ms = limit_ms.max(UNKNOWN_STANDSTILL_MS);
        }
        let failing_limit_ms = FAILING_MS.max(rhythm.regular_limit_ms());
        let is_failing = is_failing(wait, rhythm, failing_limit_ms, now_ms);
        // A reader may never commit on purpose, so only failures count against it.
        if !has_commits && !is_failing {
            return;
        }
        if !wait.is_stuck() && (is_failing || self.is_overdue(wait.attended_ms, limit_ms)) {
            if self.has_second_look {
                wait.signal(Signal::Hangs);
            } else {
                self.assessment.needs_second_look = true;
            }
        }
        // A wait within the team's lag limit is allowed. The alarm may come from the file of a process that
        // has no such limit.
        if !is_failing && self.is_within_lag_limit(wait.waited_ms) {
            wait.signal(Signal::HangIsExcused);
        }
        if !wait.is_stuck() {
            // Without a known rhythm, no wait is known to be normal, and a record without an age may be old.
            let lacks_age = self.observation.system == System::Kafka && lane.age_ms.is_none();
            let suspect_ms =
                if is_rhythm_known && !lacks_age { BEHIND_MIN_MS.max(rhythm.regular_limit_ms()) } else { 0 };
            self.note_undecided(lane, wait, suspect_ms, limit_ms);
            return;
        }

        let is_prompt = is_rhythm_known && rhythm.is_prompt();
        let mut finding = wording::stuck(self.observation, lane, wait, is_failing, is_prompt);

        let has_failed_long =
            is_failing && now_ms - wait.failures.first_ms >= failing_limit_ms * CERTAIN_FACTOR;
        let has_stood_long = has_commits && wait.attended_ms >= limit_ms.saturating_mul(CERTAIN_FACTOR);
        if has_failed_long || has_stood_long {
            finding.severity = Severity::Critical;
        }
        self.assessment.findings.push(finding);
    }

    /// Lets the findings `stuck` show the next record of every partition, if several stand still.
    /// A member that hangs at one record stands still in all its partitions.
    fn widen_peeks(&mut self, behaviour: &Behaviour) {
        if behaviour.waits().filter(|wait| wait.waited_ms >= BEHIND_MIN_MS).count() <= 1 {
            return;
        }
        let stuck = self.assessment.findings.iter_mut().filter(|finding| finding.rule == over_time::STUCK.id);
        for peek in stuck.filter_map(|finding| finding.read.as_mut()) {
            peek.flags.clear();
        }
    }

    /// Remembers the lane that has stood still for longest, among those that have stood for `suspect_ms` but
    /// are not stuck yet.
    fn note_undecided(&mut self, lane: &LaneObservation<'_>, wait: &Wait, suspect_ms: i64, limit_ms: i64) {
        let is_held = self.observation.presence == Presence::Running && lane.holder != Holder::Nobody;
        // A lane that no running member has, or whose member is busy with a backlog elsewhere, has a reason
        // to stand still.
        if !is_held || wait.attended_ms < suspect_ms || wait.has_yielded {
            return;
        }
        let is_longest =
            self.assessment.undecided.as_ref().is_none_or(|other| wait.attended_ms > other.stood_ms);
        if is_longest {
            let stood_ms = wait.attended_ms;
            self.assessment.undecided =
                Some(Undecided { lane: lane.name(), stood_ms, left_ms: limit_ms - stood_ms });
        }
    }

    /// Adds one finding `held-back` for a topic in which an open transaction has blocked the reader for too
    /// long.
    fn check_held_back(&mut self, lanes: &[LaneObservation<'_>], source: &mut TopicBehaviour, stops: &Stops) {
        let Observation { time_ms, presence, .. } = *self.observation;
        // By default, Kafka lets no transaction last longer than a stop may.
        let mut limit_ms = if source.rhythm.is_known() { STOPPED_MS } else { UNKNOWN_STANDSTILL_MS };
        if presence != Presence::Running {
            // A job that rests would not have read the records anyway.
            limit_ms = limit_ms.max(stops.limit_ms().unwrap_or(DAY_MS));
        }

        let mut overdue = Vec::new();
        for lane in lanes.iter().filter(|lane| lane.position.is_some()) {
            let Some(state) = source.lanes.get(&lane.index()) else { continue };
            let Some(wait) = &state.wait else { continue };
            if wait.held_ms < STANDSTILL_MS {
                continue;
            }
            let began_ms = time_ms - wait.held_ms;
            source.peaks.note(began_ms, wait.held_ms);
            // A transaction that is only long keeps getting records.
            let is_idle =
                lane.producer_wrote_ms.is_some_and(|wrote_ms| wrote_ms.abs_diff(began_ms) <= FIRST_WRITES_MS);
            let limit_ms = if is_idle && limit_ms == STOPPED_MS { IDLE_TRANSACTION_MS } else { limit_ms };
            if self.is_overdue(wait.held_ms, limit_ms.max(source.peaks.limit_ms(began_ms))) {
                overdue.push((lane, wait.held_ms));
            }
        }

        let worst = overdue.iter().max_by_key(|(lane, held_ms)| (lane.producer.is_some(), *held_ms));
        let Some((lane, held_ms)) = worst else { return };
        self.assessment.findings.push(wording::held_back(
            self.observation,
            lane,
            *held_ms,
            overdue.len() - 1,
        ));
    }

    /// Adds the finding `too-slow` for a topic in which the reader moves, but is not gaining.
    fn check_too_slow(&mut self, lanes: &[LaneObservation<'_>], source: &mut TopicBehaviour) {
        let Some(since_ms) = source.slow_since_ms() else { return };
        let waits = lanes.iter().filter_map(|lane| {
            let state = source.lanes.get(&lane.index())?;
            let waited_ms = state.time_lag_max_ms(lane, self.observation.time_ms);
            let stands =
                state.wait.as_ref().is_some_and(|wait| wait.has_finding() || wait.waited_ms >= STANDSTILL_MS);
            Some((lane, stands, waited_ms))
        });
        // A lane that stands still has another cause, so a lane that moves is named first.
        let worst =
            waits.max_by_key(|(_, stands, waited_ms)| (!stands && *waited_ms > BEHIND_MIN_MS, *waited_ms));
        let Some((lane, _, waited_ms)) = worst else { return };
        let longest_ms = source.peaks.note(since_ms, waited_ms);
        if self.is_overdue(longest_ms, source.peaks.limit_ms(since_ms))
            && !self.is_within_lag_limit(waited_ms)
        {
            self.assessment.findings.push(wording::too_slow(self.observation, lane, waited_ms, since_ms));
        }
    }

    /// Adds the finding `stopped` if records wait in lanes that nothing reads. Each topic that the group runs
    /// without has a finding of its own, so that accepting it hides no later stop.
    fn check_stopped(&mut self, behaviour: &mut Behaviour) {
        let Observation { time_ms, presence, .. } = *self.observation;
        let is_stuck = behaviour.waits().any(Wait::is_stuck);
        let stops = &behaviour.stops;
        // The listeners of a job join one after the other, when their records have waited all night.
        let have_all_joined =
            stops.always_runs() || time_ms - behaviour.members_changed_ms >= STEADY_MEMBERS_MS;

        let mut by_dropped_topic: BTreeMap<Option<&str>, Vec<(&LaneObservation<'_>, Wait)>> = BTreeMap::new();
        let topics = self.observation.lanes.chunk_by(|lane, next| lane.source == next.source);
        let with_commits: Vec<_> = topics
            .filter(|lanes| {
                behaviour.sources.get(lanes[0].source).is_some_and(|source| source.has_commits(lanes))
            })
            .collect();
        for lane in with_commits.into_iter().flatten() {
            let Some(source) = behaviour.sources.get_mut(lane.source) else { continue };
            let Some(state) = source.lanes.get_mut(&lane.index()) else { continue };
            let Some(wait) = &mut state.wait else { continue };
            // A reader that somebody has stopped because it is stuck is one incident.
            if wait.is_stuck() || (is_stuck && lane.holder != Holder::Nobody && !source.is_dropped) {
                continue;
            }

            let mut is_notice = false;
            if lane.holder == Holder::Nobody {
                // A deployment can take a whole listener away, but leaves no single partition out.
                let least_ms = match (source.is_dropped, source.new_since_ms) {
                    (false, _) => STANDSTILL_MS,
                    (true, None) => STOPPED_MS,
                    (true, Some(_)) => UNKNOWN_STANDSTILL_MS,
                };
                // Recorded commits show no assignments, so their replay has counted this time as attended.
                // Real looks may have counted a part of it too.
                let unread_ms = (wait.unattended_ms + wait.attended_ms).min(wait.waited_ms);
                if have_all_joined
                    && self.is_overdue(unread_ms, least_ms.max(source.rhythm.regular_limit_ms()))
                {
                    wait.signal(Signal::IsAbsent);
                    wait.unattended_ms = unread_ms;
                    wait.attended_ms = 0;
                }
            } else if presence != Presence::Running
                && self.is_overdue(wait.unattended_ms, stop_limit_ms(stops, &source.rhythm, presence))
            {
                is_notice = stops.limit_ms().is_none();
                if !is_notice && stops.is_overdue() {
                    wait.signal(Signal::IsAbsent);
                }
            }
            if self.is_within_lag_limit(wait.waited_ms) {
                wait.signal(Signal::IsDismissed);
            }
            if wait.is_stopped() || is_notice {
                let dropped_topic = source.is_dropped.then_some(lane.source);
                by_dropped_topic.entry(dropped_topic).or_default().push((lane, Wait::clone(wait)));
            }
        }

        for stopped in by_dropped_topic.into_values() {
            let worst = stopped.iter().max_by_key(|(_, wait)| (wait.is_stopped(), wait.unattended_ms));
            let Some((lane, wait)) = worst else { continue };
            let mut finding = wording::stopped(self.observation, lane, wait, stopped.len() - 1);
            if !wait.is_stopped() || self.observation.is_thrown_away() {
                finding.severity = Severity::Notice;
            }
            self.assessment.findings.push(finding);
        }
    }
}

/// Returns for how long the reader may be stopped while records wait.
fn stop_limit_ms(stops: &Stops, rhythm: &Rhythm, presence: Presence) -> i64 {
    // Where only commits show that a reader runs, the pause between two of them must not count as a stop.
    if presence == Presence::Untold && stops.always_runs() {
        let least_ms = if rhythm.is_known() { STOPPED_MS } else { UNKNOWN_STANDSTILL_MS };
        return least_ms.max(rhythm.regular_limit_ms());
    }
    stops.limit_ms().unwrap_or(STOPPED_MS)
}

/// Whether the reader has tried and failed at one record so often, and for so long, that no deployment
/// explains it. `limit_ms` is [`FAILING_MS`], or the longer wait that the reader's rhythm explains.
fn is_failing(wait: &Wait, rhythm: &Rhythm, limit_ms: i64, now_ms: i64) -> bool {
    let retries_min = if rhythm.is_known() && !wait.has_yielded { RETRIES_MIN } else { UNKNOWN_RETRIES_MIN };
    let failing_for_ms = now_ms - wait.failures.first_ms;
    if wait.failures.retries() < retries_min || failing_for_ms < ATTEMPTS_SPAN_MS {
        return false;
    }

    // A reader that crashes is away for most of the time. That must not look as if somebody had stopped it.
    if wait.unattended_ms >= STOPPED_MS {
        return true;
    }
    // A reader that delays each record on purpose gets that delay, and half as much again.
    if failing_for_ms >= DEPLOYMENT_MAX_MS.max(rhythm.delay_ms() * 3 / 2) {
        return true;
    }

    // A slow reader may be deployed during any of its normal waits. It waits longest while a batch fills, so
    // that time does not count.
    let is_slow_reader = limit_ms != FAILING_MS;
    let waited_ms = if is_slow_reader { wait.waited_ms - wait.filling_ms } else { wait.waited_ms };
    waited_ms >= limit_ms
}
