//! Collects the findings of one look: those of `causes`, the losses, and the team's lag limit.

use std::collections::BTreeMap;

use milepost_doctor::{Finding, Fix, Severity, over_time};

use super::behaviour::Behaviour;
use super::danger::{self, Nearest, Risk};
use super::lane::LaneState;
use super::misplacement::{self, Context};
use super::observation::{Holder, LaneObservation, Observation, Presence, Waiting};
use super::wait::Wait;
use super::{Assessment, causes, ceiling, explain, wording};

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
}

/// The lanes that share one `near-loss` and one `behind-limit`. Each topic that the group runs without is a
/// scope of its own, so that accepting its findings hides nothing in the other topics.
#[derive(Default)]
struct Scope<'a> {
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

/// Returns the findings that hold after `observation`, which `behaviour` must have noted already. It marks
/// them in `behaviour` too.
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
        assessment: causes::judge_waits(observation, behaviour, lag_limit_ms),
    };

    let mut by_dropped_topic: BTreeMap<Option<&str>, Scope<'_>> = BTreeMap::new();
    for lanes in observation.lanes.chunk_by(|lane, next| lane.source == next.source) {
        let Some(source) = behaviour.sources.get_mut(lanes[0].source) else { continue };
        let is_abandoned = source.is_abandoned(now_ms);
        let scope = by_dropped_topic.entry(source.is_dropped.then_some(lanes[0].source)).or_default();
        for lane in lanes.iter().filter(|lane| lane.position.is_some()) {
            let Some(state) = source.lanes.get_mut(&lane.index()) else { continue };
            judge.check_position(lane, state, is_abandoned);
            // The finding about the topic's new partitions has these offsets, and may be acknowledged.
            state.late_start.take_if(|start| source.growth.covers(lane.index(), start));
            if let Some(start) = &state.late_start {
                judge.assessment.findings.extend(wording::uncertain_start(observation, lane, start));
            }
            if !is_abandoned {
                judge.check_danger(lane, state, scope);
            }
            judge.measure_time_lag(lane, state, scope);
        }
    }
    // If a slow reader hangs or dies, the newer finding says what is wrong now.
    judge
        .assessment
        .findings
        .sort_by_key(|finding| (finding.rule == over_time::TOO_SLOW.id, finding.extent.since));

    let over_limit_since_ms = behaviour.over_limit_since_ms.take();
    for (dropped_topic, scope) in by_dropped_topic {
        let near_loss = judge.worst_near_loss(scope.near_losses);
        // The wait in a dropped topic only grows, so its finding needs no memory.
        let since_ms = if dropped_topic.is_some() { None } else { over_limit_since_ms };
        let behind_limit = judge.check_lag_limit(scope.furthest_behind, since_ms);
        if dropped_topic.is_none()
            && let Some(finding) = &behind_limit
        {
            behaviour.over_limit_since_ms = finding.extent.since.map(|since| since.0);
        }

        judge.assessment.findings.extend(near_loss.into_iter().chain(behind_limit));
    }
    let findings = &mut judge.assessment.findings;
    if let Some(rewinds) = &behaviour.rewinds
        && let Some(rewind) = rewinds.unusual(now_ms)
    {
        findings.extend(wording::moved_back(observation, rewind, rewinds.is_looping));
    }
    ceiling::check(observation, behaviour, findings);
    explain::add_to(findings, observation, behaviour);
    judge.mark_dropped_topics(behaviour);
    judge.guard_uncommitted_records();
    judge.keep_findings_of_unread_lanes(&behaviour.last_findings);
    // A stop with a finding must not be learned as a usual stop.
    if behaviour.waits().any(Wait::has_finding) {
        behaviour.stops.note_finding();
        judge.assessment.undecided = None;
    }
    judge.assessment
}

impl<'a> Judge<'a> {
    /// Adds a finding if the position is confirmed to be outside its log, or was so a short time ago.
    fn check_position(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState, is_abandoned: bool) {
        let Observation { system, time_ms, presence, misplaced, .. } = self.observation;
        let found = misplaced.iter().find(|finding| lane.is_subject(&finding.subject));
        let context = Context {
            system: *system,
            is_running: *presence == Presence::Running,
            may_be_reading: self.may_be_reading,
            now_ms: *time_ms,
        };
        misplacement::note(&mut state.misplacement, found, lane, context);
        if found.is_none() || lane.is_below_start() {
            state.overrun = None;
        }

        let Some(known) = state.misplacement.as_deref() else { return };
        if !known.is_confirmed {
            self.assessment.needs_second_look = true;
            return;
        }
        let mut finding = wording::misplaced(self.observation, lane, known, found, self.may_be_reading);
        if let Some(overrun) = &state.overrun {
            overrun.explain(&mut finding);
        }
        if is_abandoned {
            finding.severity = Severity::Notice;
            finding.message += "; the group runs without this topic";
        } else if lane.holder == Holder::Nobody {
            finding.message += &format!("; no member reads {}", lane.name());
        }
        // A reset would bring no member, and retention would soon pass the new offset too.
        if lane.holder == Holder::Nobody && known.missed > 0 {
            finding.fix = wording::fix_for_loss_without_member(lane.source);
        }
        self.assessment.findings.push(finding);
    }

    /// Adds the lane to `near_losses` if retention is about to reach it.
    fn check_danger(&mut self, lane: &LaneObservation<'_>, state: &mut LaneState, scope: &mut Scope<'_>) {
        let now_ms = self.observation.time_ms;
        // A running consumer that has never reached the end may commit its last record instead of the next
        // one.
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
                scope.near_losses.push(NearLoss { left_share: nearest.left_share, finding });
            }
        }
    }

    /// Turns `near_losses` into one finding, which names the worst lane and counts the others.
    fn worst_near_loss(&self, mut near_losses: Vec<NearLoss>) -> Option<Finding> {
        // While retention overtakes the reader in a topic, the other partitions of that topic are the same
        // incident.
        for finding in &self.assessment.findings {
            let is_loss = finding.severity == Severity::Critical && finding.extent.missed_records.is_some();
            if is_loss {
                near_losses.retain(|near| near.finding.subject.topic != finding.subject.topic);
            }
        }

        let other_lanes = near_losses.len().saturating_sub(1);
        let since = near_losses.iter().filter_map(|near| near.finding.extent.since).min();
        // The worst lane has the highest severity, and then the smallest share left.
        let worst = near_losses.into_iter().max_by(|near, other| {
            let by_severity = near.finding.severity.cmp(&other.finding.severity);
            by_severity.then(other.left_share.total_cmp(&near.left_share))
        });
        let mut finding = worst?.finding;

        finding.message += &wording::other_lanes(self.observation, other_lanes);
        finding.extent.since = since;
        Some(finding)
    }

    /// Remembers the lane whose next record has waited longest. Only [`Judge::check_lag_limit`] needs that.
    fn measure_time_lag(&self, lane: &'a LaneObservation<'a>, state: &LaneState, scope: &mut Scope<'a>) {
        if self.lag_limit_ms.is_none() || state.wait.is_none() {
            return;
        }
        let time_lag_ms = state.time_lag_ms(lane, self.observation.time_ms);
        if scope.furthest_behind.is_none_or(|furthest| time_lag_ms > furthest.time_lag_ms) {
            scope.furthest_behind = Some(TimeLag { lane, time_lag_ms });
        }
    }

    /// Returns the finding `behind-limit` if a record has waited for longer than the team's lag limit.
    /// `since_ms` is when that finding began, if it held at the last look.
    fn check_lag_limit(
        &mut self,
        furthest_behind: Option<TimeLag<'_>>,
        since_ms: Option<i64>,
    ) -> Option<Finding> {
        let had_finding = since_ms.is_some();
        let limit_ms = self.lag_limit_ms?;
        let TimeLag { lane, time_lag_ms } = furthest_behind?;

        // The finding ends only at three quarters of the limit. A reader at its limit would otherwise have a
        // new one after each commit.
        let threshold_ms = if had_finding { limit_ms / 4 * 3 } else { limit_ms };
        if time_lag_ms <= threshold_ms {
            return None;
        }
        if !had_finding && self.may_be_reading && !self.has_second_look {
            self.assessment.needs_second_look = true;
            return None;
        }

        // A new finding dates from the moment at which the record's wait passed the limit.
        let since_ms = since_ms.unwrap_or(self.observation.time_ms - (time_lag_ms - limit_ms));
        Some(wording::behind_limit(self.observation, lane, time_lag_ms, limit_ms, since_ms))
    }

    /// Marks the findings about topics that the group runs without, and advises to start their consumers.
    fn mark_dropped_topics(&mut self, behaviour: &Behaviour) {
        // Nobody has retired a listener that was evicted because it hangs.
        for finding in
            self.assessment.findings.iter_mut().filter(|finding| finding.rule != over_time::STUCK.id)
        {
            let Some(topic) = &finding.subject.topic else { continue };
            if !behaviour.sources.get(topic).is_some_and(|source| source.is_dropped) {
                continue;
            }
            finding.extent.is_topic_dropped = true;
            if may_need_member(finding) {
                finding.fix = wording::fix_for_dropped_topic(topic);
            } else if finding.extent.missed_records.is_some() {
                finding.fix = wording::fix_for_loss_without_member(topic);
            }
        }
    }

    /// Puts a precaution before each fix that starts a member, if records wait in a partition without a
    /// commit. By default, the member that gets such a partition begins at its end.
    fn guard_uncommitted_records(&mut self) {
        let mut uncommitted = self.observation.lanes.iter().filter(|lane| lane.is_uncommitted);
        let Some(lane) = uncommitted.find(|lane| lane.waiting != Waiting::Nothing) else { return };
        for finding in &mut self.assessment.findings {
            if may_need_member(finding)
                && let Fix::ByHand(fix) = &mut finding.fix
            {
                *fix = format!("{}; then: {fix}", wording::precaution_without_commit(lane));
            }
        }
    }

    /// Repeats the findings of the last look for the lanes that this look could not read, because a finding
    /// ends only on evidence.
    fn keep_findings_of_unread_lanes(&mut self, last_findings: &[Finding]) {
        for last in last_findings {
            let Some(lane) = self.observation.lanes.iter().find(|lane| lane.is_subject(&last.subject)) else {
                continue;
            };
            let lacks_margin = lane.margins.is_empty() && lane.has_unknown_margin;
            let is_unread = lane.position.is_none() || (lacks_margin && last.rule == over_time::NEAR_LOSS.id);

            // The other rules give one finding for the whole reader, which this look may have made for
            // another lane.
            let is_for_each_lane =
                last.rule == over_time::STUCK.id || milepost_doctor::is_about_position(last.rule);
            let is_same = |finding: &Finding| {
                finding.rule == last.rule && finding.dropped_topic() == last.dropped_topic()
            };
            let is_replaced = !is_for_each_lane && self.assessment.findings.iter().any(is_same);
            if is_unread && !is_replaced {
                self.assessment.findings.push(last.clone());
            }
        }
    }
}

/// Whether the start of a member may be all that a finding needs.
fn may_need_member(finding: &Finding) -> bool {
    let has_other_cause = [over_time::HELD_BACK.id, over_time::MOVED_BACK.id, over_time::UNCERTAIN_START.id]
        .contains(&finding.rule);
    !has_other_cause && !milepost_doctor::is_about_position(finding.rule)
}
