//! Compares the clocks of a reader with limits, and decides which findings hold.

use std::collections::BTreeMap;

use milepost_doctor::{Finding, Fix, Severity, over_time};

use super::behaviour::{Behaviour, Source};
use super::danger::{self, Nearest, Risk};
use super::lane::{LaneState, UNKNOWN_STANDSTILL_MS, is_rhythm_of_lane, standstill_limit_ms};
use super::misplacement::{self, Context};
use super::observation::{Holder, LaneObservation, Observation, Presence, System, Waiting};
use super::rhythm::Rhythm;
use super::stops::STOPPED_MS;
use super::wait::Wait;
use super::{Assessment, MINUTE_MS, SECOND_MS, Undecided, wording};

/// A prompt reader that fails again and again is stuck after this time, so that the message arrives within three minutes.
const FAILING_MS: i64 = 100 * SECOND_MS;
/// Its attempts must span this time. The pods of one deployment start closer together, or make progress in between.
const ATTEMPTS_SPAN_MS: i64 = MINUTE_MS;
/// The attempts that have begun and ended during the wait. One more was under way when the record came.
const RETRIES_MIN: u32 = 2;
/// A reader of which less is known needs more attempts.
const UNKNOWN_RETRIES_MIN: u32 = 5;
/// No deployment replaces the reader of one lane again and again for this long, whatever its rhythm is.
const DEPLOYMENT_MAX_MS: i64 = 45 * MINUTE_MS;
/// A reader is certainly stuck after this many times its limit.
const CERTAIN_FACTOR: i64 = 5;
/// A lane of a prompt reader is worth a word from this time on.
const SUSPECT_MS: i64 = MINUTE_MS;

/// The findings of one look, while they are collected.
struct Judge<'a> {
    observation: &'a Observation<'a>,
    lag_limit_ms: Option<i64>,
    has_second_look: bool,
    may_be_reading: bool,
    assessment: Assessment,
    /// The lanes that one finding about the whole reader names. Each has its measure, and the worst is the largest.
    in_danger: Vec<(f64, Finding)>,
    furthest_behind: Option<(i64, &'a LaneObservation<'a>)>,
}

pub(super) fn judge(
    observation: &Observation<'_>,
    behaviour: &mut Behaviour,
    lag_limit_ms: Option<i64>,
) -> Assessment {
    let now_ms = observation.time_ms;
    let mut judge = Judge {
        observation,
        lag_limit_ms,
        has_second_look: behaviour.has_second_look(now_ms),
        may_be_reading: behaviour.may_be_reading(now_ms),
        assessment: Assessment { is_behind: behaviour.is_behind(now_ms), ..Assessment::default() },
        in_danger: Vec::new(),
        furthest_behind: None,
    };

    for lane in observation.lanes.iter().filter(|lane| lane.position.is_some()) {
        let Some(Source { rhythm, is_dropped, lanes }) = behaviour.sources.get_mut(lane.source) else {
            continue;
        };
        let Some(state) = lanes.get_mut(&lane.index()) else { continue };
        judge.check_stuck(lane, state, rhythm);
        judge.check_position(lane, state, *is_dropped);
        if !*is_dropped {
            judge.check_danger(lane, state);
        }
        judge.measure_time_lag(lane, state);
    }
    judge.assessment.findings.sort_by_key(|finding| finding.extent.since);
    judge.withhold_doubtful_skips(behaviour);

    judge.report_danger();
    judge.check_stopped(behaviour);
    judge.check_lag_limit(behaviour);
    judge.keep_findings_of_unread_lanes(&behaviour.last_findings);
    if behaviour.waits().any(Wait::has_finding) {
        behaviour.stops.note_finding();
        judge.assessment.undecided = None;
    }
    judge.assessment
}

impl<'a> Judge<'a> {
    fn check_stuck(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState, rhythm: &Rhythm) {
        let now_ms = self.observation.time_ms;
        let is_known = is_rhythm_of_lane(rhythm, state);
        let mut limit_ms = standstill_limit_ms(rhythm, state).max(self.lag_limit_ms.unwrap_or(0));
        let is_stuck = state.wait.as_ref().is_some_and(|wait| wait.is_stuck);
        if !is_stuck && lane.distance().is_some_and(|lag| rhythm.may_await_timer(lag)) {
            limit_ms = limit_ms.max(UNKNOWN_STANDSTILL_MS);
        }
        let may_be_later_record = self.observation.system == System::Kafka && state.commits_in_batches();
        let Some(wait) = state.wait.as_deref_mut() else { return };

        let failing_limit_ms = FAILING_MS.max(rhythm.regular_limit_ms());
        let is_failing = is_failing(wait, rhythm, failing_limit_ms, now_ms);
        if (is_failing || wait.attended_ms >= limit_ms) && !wait.is_stuck {
            wait.is_stuck = self.has_second_look;
            self.assessment.needs_second_look |= !self.has_second_look;
        }
        // The finding may come from the file of a process that has no such limit.
        if !is_failing && self.lag_limit_ms.is_some_and(|limit_ms| wait.waited_ms < limit_ms) {
            wait.is_stuck = false;
        }
        if !wait.is_stuck {
            self.note_undecided(
                lane,
                wait,
                if is_known { SUSPECT_MS.max(rhythm.regular_limit_ms()) } else { 0 },
                limit_ms,
            );
            return;
        }

        wait.is_stopped = false;
        let has_failed_long =
            is_failing && now_ms - wait.failures.first_ms >= failing_limit_ms * CERTAIN_FACTOR;
        let is_certain = has_failed_long || wait.attended_ms >= limit_ms.saturating_mul(CERTAIN_FACTOR);
        let mut finding =
            wording::stuck(self.observation, lane, wait, is_failing, is_known && rhythm.is_prompt());
        if may_be_later_record {
            finding.message += "; the cause may be a later record, so check the consumer's log before a skip";
        }
        if is_certain {
            finding.severity = Severity::Critical;
        }
        self.assessment.findings.push(finding);
    }

    /// A member that hangs at one record stands still in all its partitions. A skip in the wrong one would lose a good record.
    fn withhold_doubtful_skips(&mut self, behaviour: &Behaviour) {
        let is_stuck = |finding: &&mut Finding| finding.rule == over_time::STUCK.id;
        let mut stuck: Vec<&mut Finding> = self.assessment.findings.iter_mut().filter(is_stuck).collect();
        if stuck.is_empty() {
            return;
        }

        let mut standing_by_owner: BTreeMap<Option<u32>, Vec<&LaneObservation<'_>>> = BTreeMap::new();
        for lane in &self.observation.lanes {
            let state = behaviour.sources.get(lane.source).and_then(|source| source.lanes.get(&lane.index()));
            let wait = state.and_then(|state| state.wait.as_deref());
            if wait.is_some_and(|wait| wait.waited_ms >= SUSPECT_MS) {
                standing_by_owner.entry(lane.owner()).or_default().push(lane);
            }
        }
        for lanes in standing_by_owner.values().filter(|lanes| lanes.len() > 1) {
            for finding in &mut stuck {
                if lanes.iter().any(|lane| lane.is_subject(&finding.subject))
                    && matches!(finding.fix, Fix::Milepost(_))
                {
                    finding.fix = wording::fix_for_unknown_record();
                }
            }
        }
    }

    fn note_undecided(&mut self, lane: &LaneObservation<'_>, wait: &Wait, suspect_ms: i64, limit_ms: i64) {
        let is_held = self.observation.presence == Presence::Running && lane.holder != Holder::Nobody;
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

    fn check_position(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState, is_dropped: bool) {
        let Observation { system, time_ms, presence, misplaced, .. } = self.observation;
        let found = misplaced.iter().find(|finding| lane.is_subject(&finding.subject));
        let context = Context {
            system: *system,
            is_running: *presence == Presence::Running,
            may_be_reading: self.may_be_reading,
            now_ms: *time_ms,
        };
        misplacement::note(&mut state.misplacement, found, lane, context);

        let Some(known) = state.misplacement.as_deref() else { return };
        if !known.is_confirmed {
            self.assessment.needs_second_look = true;
            return;
        }
        let mut finding = wording::misplaced(self.observation, lane, known, found, self.may_be_reading);
        if is_dropped {
            finding.severity = Severity::Notice;
            finding.message += "; the group runs without this topic";
        }
        self.assessment.findings.push(finding);
    }

    fn check_danger(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState) {
        let now_ms = self.observation.time_ms;
        // A running consumer that has never reached the end may commit its last record instead of the next one.
        let has_read_all = self.observation.presence == Presence::Running
            && lane.waiting == Waiting::Perhaps
            && lane.distance() == Some(1)
            && state.wait.is_none();
        if has_read_all {
            state.danger = None;
            return;
        }

        let nearest = Nearest::of(lane, state.arrival(lane, now_ms));
        // The loss has happened, and its finding says more.
        if state.misplacement.as_ref().is_some_and(|known| known.is_confirmed) {
            danger::note_during_loss(&mut state.danger, nearest, lane.distance(), now_ms);
            return;
        }
        if nearest.is_none() && (lane.has_unknown_margin || state.misplacement.is_some()) {
            return;
        }

        let risk = danger::note(&mut state.danger, nearest, lane.distance(), self.may_be_reading, now_ms);
        self.assessment.needs_second_look |= risk == Risk::Unconfirmed;
        if let (Risk::Holds, Some(nearest), Some(danger)) = (risk, nearest, state.danger.as_deref()) {
            self.in_danger
                .push((-nearest.left_share, wording::near_loss(self.observation, lane, &nearest, danger)));
        }
    }

    /// One finding names the lane that loses records first.
    fn report_danger(&mut self) {
        // While retention overtakes the reader in a topic, the other partitions of that topic are the same incident.
        let findings = &self.assessment.findings;
        let losses = findings
            .iter()
            .filter(|found| found.severity == Severity::Critical && found.extent.missed_records.is_some());
        self.in_danger
            .retain(|(_, danger)| losses.clone().all(|loss| loss.subject.topic != danger.subject.topic));

        let other_lanes = self.in_danger.len().saturating_sub(1);
        let since = self.in_danger.iter().filter_map(|(_, finding)| finding.extent.since).min();
        let worst = self.in_danger.drain(..).max_by(|(share, finding), (other_share, other)| {
            finding.severity.cmp(&other.severity).then(share.total_cmp(other_share))
        });
        let Some((_, mut finding)) = worst else { return };

        finding.message += &wording::other_lanes(self.observation, other_lanes);
        finding.extent.since = since;
        self.assessment.findings.push(finding);
    }

    fn check_stopped(&mut self, behaviour: &mut Behaviour) {
        // A reader that somebody has stopped because it is stuck is one incident.
        if behaviour.waits().any(|wait| wait.is_stuck) {
            return;
        }
        let usual_limit_ms = behaviour.stops.limit_ms();
        let is_overdue = behaviour.stops.is_overdue();
        let presence = self.observation.presence;

        let mut stopped: Vec<(&LaneObservation<'_>, Wait)> = Vec::new();
        for lane in &self.observation.lanes {
            let Some(Source { rhythm, lanes, .. }) = behaviour.sources.get_mut(lane.source) else { continue };
            let Some(LaneState { wait: Some(wait), advanced_ms, .. }) = lanes.get_mut(&lane.index()) else {
                continue;
            };

            let mut limit_ms = usual_limit_ms.unwrap_or(STOPPED_MS).max(self.lag_limit_ms.unwrap_or(0));
            if presence == Presence::Untold && usual_limit_ms.is_some() && behaviour.stops.always_runs() {
                let least_ms = if rhythm.is_known() { 0 } else { UNKNOWN_STANDSTILL_MS };
                limit_ms = limit_ms.max(least_ms).max(rhythm.regular_limit_ms());
            }
            // The members may leave out one partition of a topic that they read.
            let is_left_out =
                lane.holder == Holder::Nobody && advanced_ms.is_some() && usual_limit_ms.is_some();
            let is_late = wait.unattended_ms >= limit_ms && (presence != Presence::Running || is_left_out);

            wait.is_stopped |= is_late && usual_limit_ms.is_some() && is_overdue;
            wait.is_stopped &= self.lag_limit_ms.is_none_or(|limit_ms| wait.waited_ms >= limit_ms);
            if wait.is_stopped || (is_late && usual_limit_ms.is_none()) {
                stopped.push((lane, Wait::clone(wait)));
            }
        }

        let first = stopped.iter().max_by_key(|(_, wait)| (wait.is_stopped, wait.unattended_ms));
        let Some((lane, wait)) = first else { return };
        let mut finding =
            wording::stopped(self.observation, lane, wait, stopped.len() - 1, behaviour.stops.always_runs());
        if !wait.is_stopped {
            finding.severity = Severity::Notice;
        }
        self.assessment.findings.push(finding);
    }

    fn measure_time_lag(&mut self, lane: &'a LaneObservation<'a>, state: &LaneState) {
        if self.lag_limit_ms.is_none() || state.wait.is_none() {
            return;
        }
        let time_lag_ms = state.time_lag_ms(lane, self.observation.time_ms);
        if self.furthest_behind.is_none_or(|(longest_ms, _)| time_lag_ms > longest_ms) {
            self.furthest_behind = Some((time_lag_ms, lane));
        }
    }

    fn check_lag_limit(&mut self, behaviour: &mut Behaviour) {
        let since_ms = behaviour.over_limit_since_ms.take();
        let (Some(limit_ms), Some((time_lag_ms, lane))) = (self.lag_limit_ms, self.furthest_behind) else {
            return;
        };

        // A reader at its limit would otherwise have a new finding after each commit.
        let threshold_ms = if since_ms.is_some() { limit_ms / 4 * 3 } else { limit_ms };
        if time_lag_ms <= threshold_ms {
            return;
        }
        if since_ms.is_none() && self.may_be_reading && !self.has_second_look {
            self.assessment.needs_second_look = true;
            return;
        }

        let since_ms = since_ms.unwrap_or(self.observation.time_ms - (time_lag_ms - limit_ms));
        behaviour.over_limit_since_ms = Some(since_ms);
        self.assessment.findings.push(wording::behind_limit(
            self.observation,
            lane,
            time_lag_ms,
            limit_ms,
            since_ms,
        ));
    }

    /// A finding ends only on evidence.
    fn keep_findings_of_unread_lanes(&mut self, last_findings: &[Finding]) {
        for last in last_findings {
            let Some(lane) = self.observation.lanes.iter().find(|lane| lane.is_subject(&last.subject)) else {
                continue;
            };
            let lacks_margin = lane.margins.is_empty() && lane.has_unknown_margin;
            let is_unread = lane.position.is_none() || (lacks_margin && last.rule == over_time::NEAR_LOSS.id);

            let is_for_each_lane =
                last.rule == over_time::STUCK.id || milepost_doctor::is_about_position(last.rule);
            let is_replaced =
                !is_for_each_lane && self.assessment.findings.iter().any(|finding| finding.rule == last.rule);
            if is_unread && !is_replaced {
                self.assessment.findings.push(last.clone());
            }
        }
    }
}

fn is_failing(wait: &Wait, rhythm: &Rhythm, limit_ms: i64, now_ms: i64) -> bool {
    let retries_min = if rhythm.is_known() && !wait.has_yielded { RETRIES_MIN } else { UNKNOWN_RETRIES_MIN };
    let failures = &wait.failures;
    if failures.starts.min(failures.ends) < retries_min || now_ms - failures.first_ms < ATTEMPTS_SPAN_MS {
        return false;
    }
    // A reader that crashes is away for most of the time. That must not look as if somebody had stopped it.
    if wait.unattended_ms >= STOPPED_MS {
        return true;
    }
    if now_ms - failures.first_ms >= DEPLOYMENT_MAX_MS.max(rhythm.delay_ms() * 3 / 2) {
        return true;
    }
    // A deployment of a slow reader falls into any of its waits, and longest into one in which a batch fills.
    let waited_ms = if limit_ms == FAILING_MS { wait.waited_ms } else { wait.waited_ms - wait.filling_ms };
    waited_ms >= limit_ms
}
