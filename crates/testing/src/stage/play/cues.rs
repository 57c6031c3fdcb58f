//! The reports, commits and fetches at which the scenarios begin.

use std::time::Duration;

use milepost_wire::messages::fetch::FetchRequest;
use milepost_wire::{ErrorCode, RequestBody, RequestHeader};

use super::second_member::SecondMember;
use super::{NOTICE, OVERLAP, QUIET_MS, RUN_MAX, Step};
use crate::faults::frames;
use crate::faults::horizon::Horizon;
use crate::faults::rebalance::Kept;
use crate::faults::withhold::Withheld;
use crate::inspect::Answer;
use crate::stage::Stage;
use crate::stage::traffic::Route;
use crate::sweep::{Ending, interval_obstacle};
use crate::verdict::account::Way;
use crate::verdict::attempts::Attempt;
use crate::verdict::members::{Protocol, Visit};
use crate::watch::Checked;
use crate::{Error, Scenario};

/// How much longer than `max.poll.interval.ms` a stall takes. librdkafka looks at that limit twice a second.
const STALL_EXCESS: Duration = Duration::from_secs(1);
/// The owner of the partitions that a consumer has lost.
const RIVAL: &str = "milepost-rival";
/// The record at which the consumer is in the middle of its work: some records are done, and their batch is not.
pub(super) const BUSY_RECORD: u64 = 3;
/// How long a fetch waits while records are hidden. The node has them, so it would answer at once.
const FETCH_PAUSE: Duration = Duration::from_millis(50);
/// How long a restarted consumer waits for its committed offsets: longer than most consumers wait in one poll.
const OFFSETS_DELAY: Duration = Duration::from_millis(1500);

impl Stage {
    /// The scenario, if this group may give its cue or has given it.
    fn scenario_of(&self, group: &str) -> Option<Scenario> {
        self.play
            .as_ref()
            .filter(|play| play.question.includes(group) && self.test.act.is_about(group))
            .map(|play| play.scenario)
    }

    /// How long the scenario delays a report. It may also let the report fail.
    pub(in crate::stage) fn cue_report(
        &mut self,
        group: &str,
        reports: &Checked,
    ) -> Result<Option<Duration>, Error> {
        let Some(scenario) = self.scenario_of(group) else { return Ok(None) };
        // These two depend on the newest commit.
        if matches!(scenario, Scenario::SlowRecord | Scenario::FailedRecord) {
            self.test.watch.catch_up(&mut self.broker);
        }
        let (ledger, act) = (self.test.watch.ledger(), &mut self.test.act);
        let (terms, pace, size) = (ledger.terms(group), ledger.pace(group), reports.len() as u64);
        let interval = terms.map_or(Duration::MAX, |terms| Duration::from_millis(terms.poll_interval_ms));
        let is_busy = pace.reports + size >= BUSY_RECORD;
        let time = match (scenario, act.step) {
            (_, Step::Holding(_) | Step::Due(_)) => return Ok(Some(RUN_MAX)),
            (_, Step::Removed) => {
                act.step = Step::Withholding;
                Some(OVERLAP)
            }
            (Scenario::SlowRecord, _) => {
                let time =
                    act.slow.time(pace, size, self.test.held.len() as u64, ledger.waiting(group), interval);
                time.inspect(|_| act.begin(group, Step::Over))
            }
            (Scenario::Stall, Step::Waiting) => {
                act.begin(group, Step::Over);
                act.obstacle = interval_obstacle(terms);
                return Ok(act.obstacle.is_none().then(|| interval + STALL_EXCESS));
            }
            (Scenario::FailedRecord, _) => return self.cue_failure(group, reports).map(|()| None),
            (_, Step::ScalingOut) => return Ok(self.cue_shared_report(group, reports, interval / 2)),
            (
                Scenario::Rebalance | Scenario::MovedCoordinator | Scenario::Shutdown,
                Step::Waiting | Step::Over,
            ) if is_busy && !act.was_busy && act.starting.is_none() && ledger.waiting(group) > 1 => {
                act.was_busy = true;
                self.interrupt(scenario, group)?;
                match scenario {
                    Scenario::Shutdown => return Ok(Some(RUN_MAX)),
                    Scenario::Rebalance => Some(NOTICE),
                    // The next commit should reach the old coordinator before a heartbeat does.
                    _ => None,
                }
            }
            _ => None,
        };
        Ok(time.map(|time| time.min(interval / 2)))
    }

    /// Returns the error that the report gets, if its records are to fail.
    fn cue_failure(&mut self, group: &str, reports: &Checked) -> Result<(), Error> {
        let ledger = self.test.watch.ledger();
        let records: Vec<_> = reports.iter().map(|(report, at)| (*at, report.offset)).collect();

        // A report after its transaction can no longer undo the work.
        if records.iter().any(|(at, offset)| ledger.is_committed(group, *at, *offset)) {
            return Ok(());
        }
        let waiting = ledger.waiting_by_partition(group);
        if !self.test.act.failures.choose(&records, ledger.pace(group).reports, &waiting) {
            return Ok(());
        }
        self.test.act.begin(group, Step::Over);
        ledger.note_failed(group, &records);
        Err(Error::failed("the scenario failed-record lets this record fail; let the handler fail too"))
    }

    /// A consumer that gathers records has an empty buffer after each report. It is interrupted while it is quiet, too.
    pub(super) fn cue_quiet(&mut self) -> Result<(), Error> {
        let Some(play) = &self.play else { return Ok(()) };
        let (scenario, ledger) = (play.scenario, self.test.watch.ledger());
        if !matches!(scenario, Scenario::Rebalance | Scenario::Shutdown)
            || self.test.act.was_quiet
            || self.test.act.starting.is_some()
            || ledger.idle_ms() < QUIET_MS
        {
            return Ok(());
        }
        let groups = || ledger.group_names().filter(|group| play.question.includes(group));
        let may_report = |group| groups().count() == 1 || ledger.pace(group).reports > 0;
        let group = groups().find(|group| may_report(*group) && ledger.waiting(group) > 0).map(str::to_owned);
        let Some(group) = group.filter(|group| self.scenario_of(group).is_some()) else { return Ok(()) };
        self.test.act.was_quiet = true;
        self.interrupt(scenario, &group)
    }

    fn interrupt(&mut self, scenario: Scenario, group: &str) -> Result<(), Error> {
        let step = match scenario {
            Scenario::Rebalance => {
                let members = self.broker.group(group)?.members;
                // A second rebalance must keep the same partition, or the consumer would read again what it has dropped in the first.
                let kept = match self.test.act.kept.take() {
                    Some(kept) => Some(kept),
                    None => self.partition_to_keep(group)?,
                };
                self.rebalance(None, group.to_owned(), members, kept.as_ref());
                self.test.act.kept = kept;
                Step::Rebalancing
            }
            Scenario::Shutdown => Step::Holding(Ending::Term),
            _ => {
                self.move_coordinator();
                Step::Over
            }
        };
        self.test.act.begin(group, step);
        Ok(())
    }

    /// A partition with waiting records, if another one has some too. A rebalance can then show what happens to both kinds.
    fn partition_to_keep(&mut self, group: &str) -> Result<Option<Kept>, Error> {
        let waiting = self.test.watch.ledger().waiting_by_partition(group);
        if waiting.len() < 2 {
            return Ok(None);
        }
        let Some((&at, _)) = waiting.iter().max_by_key(|(_, offsets)| offsets.count()) else {
            return Ok(None);
        };
        let topic = self.broker.topics()?.into_iter().find(|topic| topic.id == at.topic);
        Ok(topic.map(|topic| Kept { at, topic_name: topic.name }))
    }

    /// Lets the restarted consumer wait for its committed offsets, as a busy coordinator does.
    fn cue_offset_fetch(&mut self, visit: Visit) -> Option<Route> {
        let act = &self.test.act;
        let (_, last_connection) = act.starting?;
        if !self.plays(Scenario::Restart) || act.has_delayed_offsets || visit.connection <= last_connection {
            return None;
        }
        let (group, _) = act.cue.as_ref()?;
        let ledger = self.test.watch.ledger();

        // Heartbeats wait behind the answer, and the member's session must outlast that.
        let timeout = Duration::from_millis(ledger.terms(group)?.timeout_ms);
        ledger.excuse_members();
        self.test.act.has_delayed_offsets = true;
        Some(Route::Delay(OFFSETS_DELAY.min(timeout / 2)))
    }

    /// Notes what a request says about the scenario. Returns its way if the scenario changes that.
    pub(in crate::stage) fn follow_request(
        &mut self,
        visit: Visit,
        request: &RequestBody<'_>,
    ) -> Option<Route> {
        let (ledger, act) = (self.test.watch.ledger(), &mut self.test.act);
        let group = match request {
            RequestBody::Fetch(_) => {
                if act.starting.take_if(|(_, last_connection)| *last_connection < visit.connection).is_some()
                {
                    ledger.note_progress();
                }
                return (act.is_running() && act.horizon.is_some()).then_some(Route::Delay(FETCH_PAUSE));
            }
            RequestBody::OffsetFetch(_) => return self.cue_offset_fetch(visit),
            RequestBody::Heartbeat(request) => request.group_id,
            RequestBody::ConsumerGroupHeartbeat(request) => request.group_id,
            _ => return None,
        };
        let is_rebalancing = act.step == Step::Rebalancing
            || act.second_member.as_ref().is_some_and(SecondMember::is_rebalancing);
        act.was_told_in_time |= is_rebalancing && act.is_about(group) && ledger.waiting(group) > 0;
        None
    }

    /// Hides the later records until the restart, or until the second member is ready for them.
    pub(in crate::stage) fn cue_fetch(
        &mut self,
        header: &RequestHeader<'_>,
        request: &FetchRequest<'_>,
        answer: &mut Answer,
    ) -> Result<(), Error> {
        let (watch, act) = (&mut self.test.watch, &mut self.test.act);
        let Some(play) = &self.play else { return Ok(()) };
        let mut horizon = match (act.horizon.take(), play.scenario, act.step) {
            (Some(horizon), ..) => horizon,
            (None, Scenario::Restart, Step::Waiting) => Horizon::new(2),
            (None, Scenario::SecondMember, Step::Waiting) => Horizon::new(1),
            _ => return Ok(()),
        };
        let changed = horizon.change_answer(header, request, answer, |named| {
            let Some(at) = watch.partition(&mut self.broker, named)? else { return Ok(None) };
            let (ledger, client_id) = (watch.ledger(), header.client_id.unwrap_or_default());
            let group = ledger.group_names().find(|group| {
                play.question.includes(group)
                    && act.is_about(group)
                    && ledger.is_assigned(group, client_id, at)
            });
            match (group, play.scenario, act.step) {
                (Some(group), Scenario::Restart, Step::Waiting) => act.begin(group, Step::CatchingUp),
                (Some(group), Scenario::SecondMember, Step::Waiting) => {
                    act.begin(group, Step::ScalingOut);
                    act.second_member = Some(SecondMember::new());
                }
                _ => {}
            }
            Ok(group.map(|_| at))
        });
        act.horizon = Some(horizon);
        changed
    }

    /// The way of a commit, if the scenario changes it.
    pub(in crate::stage) fn cue_commit(
        &mut self,
        header: &RequestHeader<'_>,
        request: &RequestBody<'_>,
    ) -> Result<Option<Route>, Error> {
        if self.play.is_none() {
            return Ok(None);
        }
        let attempts = self.test.watch.attempts(&mut self.broker, request)?;
        let Some(&Attempt { group, member, way, .. }) = attempts.first() else { return Ok(None) };
        let Some(scenario) = self.scenario_of(group) else { return Ok(None) };
        let terms = self.test.watch.ledger().terms(group).filter(|_| !member.is_empty());
        let act = &mut self.test.act;
        let is_newer =
            |one: &Attempt<'_>| act.refused.iter().any(|(at, old)| *at == one.at && *old < one.offset);
        if attempts.iter().any(is_newer) {
            act.refused.clear();
        }
        match (scenario, terms) {
            _ if act.step != Step::Waiting => {}
            (Scenario::Kill, _) => act.begin(group, Step::Holding(Ending::Kill)),
            (Scenario::ExpiredOffsets, Some(_)) => act.begin(group, Step::Expiring),
            (Scenario::RefusedCommit, Some(terms)) if way == Way::Plain => {
                act.begin(group, Step::Refused);
                act.refused = attempts.iter().map(|one| (one.at, one.offset)).collect();
                let is_classic = terms.protocol != Protocol::Consumer;
                let error =
                    if is_classic { ErrorCode::RebalanceInProgress } else { ErrorCode::StaleMemberEpoch };
                // Heartbeats wait behind the refusal.
                let limit = OVERLAP.min(Duration::from_millis(terms.timeout_ms / 3));
                return Ok(
                    frames::refusal(header, request, error)?.map(|frame| Route::AnswerLate(frame, limit))
                );
            }
            (Scenario::LostPartition, Some(terms)) if terms.protocol != Protocol::OwnAssignor => {
                act.begin(group, Step::Removed);
                self.empty(group)?;
                self.test.watch.note_taken(group, RIVAL);
                self.test.withheld = Some(Withheld::new(group));
            }
            _ => {}
        }
        Ok(None)
    }
}
