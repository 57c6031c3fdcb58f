//! Compares the clocks of a reader with limits, and decides which findings hold.
//!
//! A *look* is one observation of a reader. The clocks are those of a [`Wait`]: time is *attended*
//! while the reader is at work, and *unattended* while nothing reads the lane. A [`Rhythm`] is how long the records of a topic usually
//! wait, and a reader is *prompt* if that is seconds. The parent module explains the whole.

use std::collections::BTreeMap;

use milepost_doctor::{Finding, Fix, Severity, over_time};

use super::behaviour::{Behaviour, TopicBehaviour};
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
/// The attempts of a failing reader must span this time. The pods of one deployment start closer together, or make progress in between.
const ATTEMPTS_SPAN_MS: i64 = MINUTE_MS;
/// A reader is failing only if this many attempts have begun and ended during the wait. One more was under way when the record came.
const RETRIES_MIN: u32 = 2;
/// A reader needs this many attempts instead if its rhythm is not known, or if it has been busy in other lanes.
const UNKNOWN_RETRIES_MIN: u32 = 5;
/// No deployment replaces the reader of one lane again and again for this long, whatever its rhythm is.
const DEPLOYMENT_MAX_MS: i64 = 45 * MINUTE_MS;
/// A reader is certainly stuck after this many times its limit.
const CERTAIN_FACTOR: i64 = 5;
/// A lane of a prompt reader may be stuck if it has stood still for this long.
const SUSPECT_MS: i64 = MINUTE_MS;

/// Collects the findings of one look.
struct Judge<'a> {
    observation: &'a Observation<'a>,
    /// The team's own limit on how far this reader may be behind.
    lag_limit_ms: Option<i64>,
    /// Whether the reader has been watched for long enough that a running consumer would have committed.
    has_second_look: bool,
    /// Whether a commit may come at any moment.
    may_be_reading: bool,
    assessment: Assessment,
    /// The lanes that are near a loss. Only the worst one is reported.
    near_losses: Vec<NearLoss>,
    furthest_behind: Option<TimeLag<'a>>,
}

/// The finding of one lane that is near a loss.
struct NearLoss {
    /// The share of the limit of retention that is left.
    left_share: f64,
    finding: Finding,
}

/// How long the next record of a lane has waited.
#[derive(Clone, Copy)]
struct TimeLag<'a> {
    lane: &'a LaneObservation<'a>,
    time_lag_ms: i64,
}

/// Returns the findings that hold after `observation`, which `behaviour` must have noted already. It marks them in `behaviour` too.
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
        near_losses: Vec::new(),
        furthest_behind: None,
    };

    for lane in observation.lanes.iter().filter(|lane| lane.position.is_some()) {
        let Some(TopicBehaviour { rhythm, is_dropped, lanes }) = behaviour.sources.get_mut(lane.source)
        else {
            continue;
        };
        let Some(state) = lanes.get_mut(&lane.index()) else { continue };
        judge.check_stuck(lane, state, rhythm);
        judge.check_position(lane, state, *is_dropped);
        // A group does not miss the records of a topic that it no longer reads.
        if !*is_dropped {
            judge.check_danger(lane, state);
        }
        judge.measure_time_lag(lane, state);
    }
    judge.assessment.findings.sort_by_key(|finding| finding.extent.since);
    judge.withhold_doubtful_skips(behaviour);

    judge.report_worst_near_loss();
    judge.check_stopped(behaviour);
    judge.check_lag_limit(behaviour);
    judge.keep_findings_of_unread_lanes(&behaviour.last_findings);
    // A stop with a finding must not be learned as a usual stop.
    if behaviour.waits().any(Wait::has_finding) {
        behaviour.stops.note_finding();
        judge.assessment.undecided = None;
    }
    judge.assessment
}

impl<'a> Judge<'a> {
    /// Adds the finding `stuck` if the reader has been at work for too long without moving this lane, or fails again and again.
    fn check_stuck(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState, rhythm: &Rhythm) {
        let now_ms = self.observation.time_ms;
        let is_rhythm_known = is_rhythm_of_lane(rhythm, state);
        let mut limit_ms = standstill_limit_ms(rhythm, state).max(self.lag_limit_ms.unwrap_or(0));
        // A commit of several records does not show which of them the consumer hangs at.
        let may_be_later_record = self.observation.system == System::Kafka && state.commits_in_batches();
        let Some(wait) = state.wait.as_deref_mut() else { return };

        // Less than a usual batch waits, so the reader may be waiting for a timer whose length is not known.
        if !wait.is_stuck && lane.distance().is_some_and(|lag| rhythm.may_await_timer(lag)) {
            limit_ms = limit_ms.max(UNKNOWN_STANDSTILL_MS);
        }
        let failing_limit_ms = FAILING_MS.max(rhythm.regular_limit_ms());
        let is_failing = is_failing(wait, rhythm, failing_limit_ms, now_ms);
        if !wait.is_stuck && (is_failing || wait.attended_ms >= limit_ms) {
            if self.has_second_look {
                wait.is_stuck = true;
            } else {
                self.assessment.needs_second_look = true;
            }
        }
        // A wait within the team's lag limit is allowed. `is_stuck` may come from the file of a process that has no such limit.
        if !is_failing && self.lag_limit_ms.is_some_and(|limit_ms| wait.waited_ms < limit_ms) {
            wait.is_stuck = false;
        }
        if !wait.is_stuck {
            // Without a known rhythm, no wait is known to be normal, so any wait is suspect.
            let suspect_ms = if is_rhythm_known { SUSPECT_MS.max(rhythm.regular_limit_ms()) } else { 0 };
            self.note_undecided(lane, wait, suspect_ms, limit_ms);
            return;
        }

        // A stuck lane is one incident, so it does not count as stopped too.
        wait.is_stopped = false;
        let is_prompt = is_rhythm_known && rhythm.is_prompt();
        let mut finding = wording::stuck(self.observation, lane, wait, is_failing, is_prompt);
        if may_be_later_record {
            finding.message += "; the cause may be a later record, so check the consumer's log before a skip";
        }

        let has_failed_long =
            is_failing && now_ms - wait.failures.first_ms >= failing_limit_ms * CERTAIN_FACTOR;
        let has_stood_long = wait.attended_ms >= limit_ms.saturating_mul(CERTAIN_FACTOR);
        if has_failed_long || has_stood_long {
            finding.severity = Severity::Critical;
        }
        self.assessment.findings.push(finding);
    }

    /// Replaces the fix `group skip` by advice, in the stuck lanes of a member that stands still in several lanes.
    /// A member that hangs at one record stands still in all its partitions, and a skip in the wrong one would lose a good record.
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

    /// Remembers the lane that has stood still for longest, among those that have stood for `suspect_ms` but are not stuck yet.
    fn note_undecided(&mut self, lane: &LaneObservation<'_>, wait: &Wait, suspect_ms: i64, limit_ms: i64) {
        let is_held = self.observation.presence == Presence::Running && lane.holder != Holder::Nobody;
        // A lane that no running member has, or whose member is busy with a backlog elsewhere, has a reason to stand still.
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

    /// Adds a finding if the position is confirmed to be outside its log, or was so a short time ago.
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

    /// Adds the lane to `near_losses` if retention is about to reach it.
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

        let nearest = Nearest::in_lane(lane, state.arrival(lane, now_ms));
        // The loss has happened already, and `check_position` has reported it.
        if state.misplacement.as_ref().is_some_and(|misplacement| misplacement.is_confirmed) {
            danger::note_during_loss(&mut state.danger, nearest, lane.distance(), now_ms);
            return;
        }
        // If milepost could not measure the margin, it cannot tell that the danger is over.
        if nearest.is_none() && (lane.has_unknown_margin || state.misplacement.is_some()) {
            return;
        }

        match danger::note(&mut state.danger, nearest, lane.distance(), self.may_be_reading, now_ms) {
            Risk::None => {}
            Risk::Unconfirmed => self.assessment.needs_second_look = true,
            Risk::Confirmed => {
                let (Some(nearest), Some(danger)) = (nearest, state.danger.as_deref()) else { return };
                let finding = wording::near_loss(self.observation, lane, &nearest, danger);
                self.near_losses.push(NearLoss { left_share: nearest.left_share, finding });
            }
        }
    }

    /// Turns `near_losses` into one finding, which names the worst lane and counts the others.
    fn report_worst_near_loss(&mut self) {
        // While retention overtakes the reader in a topic, the other partitions of that topic are the same incident.
        for finding in &self.assessment.findings {
            let is_loss = finding.severity == Severity::Critical && finding.extent.missed_records.is_some();
            if is_loss {
                self.near_losses.retain(|near| near.finding.subject.topic != finding.subject.topic);
            }
        }

        let other_lanes = self.near_losses.len().saturating_sub(1);
        let since = self.near_losses.iter().filter_map(|near| near.finding.extent.since).min();
        // The worst lane has the highest severity, and then the smallest share left.
        let worst = self.near_losses.drain(..).max_by(|near, other| {
            let by_severity = near.finding.severity.cmp(&other.finding.severity);
            by_severity.then(other.left_share.total_cmp(&near.left_share))
        });
        let Some(NearLoss { mut finding, .. }) = worst else { return };

        finding.message += &wording::other_lanes(self.observation, other_lanes);
        finding.extent.since = since;
        self.assessment.findings.push(finding);
    }

    /// Adds one finding `stopped` if records wait in lanes that nothing has read for longer than the reader usually stops.
    /// While the reader's usual stops are not known, the finding is only a notice.
    fn check_stopped(&mut self, behaviour: &mut Behaviour) {
        // A reader that somebody has stopped because it is stuck is one incident.
        if behaviour.waits().any(|wait| wait.is_stuck) {
            return;
        }
        let usual_limit_ms = behaviour.stops.limit_ms();
        let are_stops_known = usual_limit_ms.is_some();
        let always_runs = behaviour.stops.always_runs();
        let is_overdue = behaviour.stops.is_overdue();
        let presence = self.observation.presence;

        let mut stopped: Vec<(&LaneObservation<'_>, Wait)> = Vec::new();
        for lane in &self.observation.lanes {
            let Some(TopicBehaviour { rhythm, lanes, .. }) = behaviour.sources.get_mut(lane.source) else {
                continue;
            };
            let Some(LaneState { wait: Some(wait), advanced_ms, .. }) = lanes.get_mut(&lane.index()) else {
                continue;
            };

            let mut limit_ms = usual_limit_ms.unwrap_or(STOPPED_MS).max(self.lag_limit_ms.unwrap_or(0));
            // Where only commits show that a reader runs, the pause between two of them must not count as a stop.
            if presence == Presence::Untold && are_stops_known && always_runs {
                limit_ms = limit_ms.max(rhythm.regular_limit_ms());
                if !rhythm.is_known() {
                    limit_ms = limit_ms.max(UNKNOWN_STANDSTILL_MS);
                }
            }
            // Running members may leave out one partition of a topic that they read.
            let is_left_out = lane.holder == Holder::Nobody && advanced_ms.is_some() && are_stops_known;
            let is_late = wait.unattended_ms >= limit_ms && (presence != Presence::Running || is_left_out);

            if is_late && are_stops_known && is_overdue {
                wait.is_stopped = true;
            }
            // A wait within the team's lag limit is allowed.
            if self.lag_limit_ms.is_some_and(|limit_ms| wait.waited_ms < limit_ms) {
                wait.is_stopped = false;
            }
            if wait.is_stopped || (is_late && !are_stops_known) {
                stopped.push((lane, Wait::clone(wait)));
            }
        }

        let worst = stopped.iter().max_by_key(|(_, wait)| (wait.is_stopped, wait.unattended_ms));
        let Some((lane, wait)) = worst else { return };
        let mut finding = wording::stopped(self.observation, lane, wait, stopped.len() - 1, always_runs);
        if !wait.is_stopped {
            finding.severity = Severity::Notice;
        }
        self.assessment.findings.push(finding);
    }

    /// Remembers the lane whose next record has waited longest. Only [`Judge::check_lag_limit`] needs that.
    fn measure_time_lag(&mut self, lane: &'a LaneObservation<'a>, state: &LaneState) {
        if self.lag_limit_ms.is_none() || state.wait.is_none() {
            return;
        }
        let time_lag_ms = state.time_lag_ms(lane, self.observation.time_ms);
        if self.furthest_behind.is_none_or(|furthest| time_lag_ms > furthest.time_lag_ms) {
            self.furthest_behind = Some(TimeLag { lane, time_lag_ms });
        }
    }

    /// Adds the finding `behind-limit` if a record has waited for longer than the team's lag limit.
    fn check_lag_limit(&mut self, behaviour: &mut Behaviour) {
        // Each early return ends the finding, because the time is put back only at the end.
        let since_ms = behaviour.over_limit_since_ms.take();
        let had_finding = since_ms.is_some();
        let Some(limit_ms) = self.lag_limit_ms else { return };
        let Some(TimeLag { lane, time_lag_ms }) = self.furthest_behind else { return };

        // The finding ends only at three quarters of the limit. A reader at its limit would otherwise have a new one after each commit.
        let threshold_ms = if had_finding { limit_ms / 4 * 3 } else { limit_ms };
        if time_lag_ms <= threshold_ms {
            return;
        }
        if !had_finding && self.may_be_reading && !self.has_second_look {
            self.assessment.needs_second_look = true;
            return;
        }

        // A new finding dates from the moment at which the record's wait passed the limit.
        let since_ms = since_ms.unwrap_or(self.observation.time_ms - (time_lag_ms - limit_ms));
        behaviour.over_limit_since_ms = Some(since_ms);
        let finding = wording::behind_limit(self.observation, lane, time_lag_ms, limit_ms, since_ms);
        self.assessment.findings.push(finding);
    }

    /// Repeats the findings of the last look for the lanes that this look could not read, because a finding ends only on evidence.
    fn keep_findings_of_unread_lanes(&mut self, last_findings: &[Finding]) {
        for last in last_findings {
            let Some(lane) = self.observation.lanes.iter().find(|lane| lane.is_subject(&last.subject)) else {
                continue;
            };
            let lacks_margin = lane.margins.is_empty() && lane.has_unknown_margin;
            let is_unread = lane.position.is_none() || (lacks_margin && last.rule == over_time::NEAR_LOSS.id);

            // The other rules give one finding for the whole reader, which this look may have made for another lane.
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

/// Whether the reader has tried and failed at one record so often, and for so long, that no deployment explains it.
/// `limit_ms` is [`FAILING_MS`], or the longer wait that the reader's rhythm explains.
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

    // A slow reader may be deployed during any of its normal waits. It waits longest while a batch fills, so that time does not count.
    let is_slow_reader = limit_ms != FAILING_MS;
    let waited_ms = if is_slow_reader { wait.waited_ms - wait.filling_ms } else { wait.waited_ms };
    waited_ms >= limit_ms
}
