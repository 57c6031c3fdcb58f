//! Plays the scenario of a sweep. The consumer's own first report or first commit is the cue, so the test needs to know nothing of it.

use std::time::{Duration, Instant};

use milepost_model::TopicPartition;
use milepost_wire::{ErrorCode, RequestBody, RequestHeader};

use super::Stage;
use super::traffic::Route;
use crate::faults::frames;
use crate::faults::withhold::Withheld;
use crate::sweep::{Facts, Outcome, Progress};
use crate::verdict::account::Way;
use crate::verdict::attempts::Attempt;
use crate::verdict::judge::Time;
use crate::verdict::members::Protocol;
use crate::{Error, Finding, Kind, Mistake, Question, Scenario, Verdict};

/// How long the slow record takes: longer than the default interval of automatic commits.
const SLOW_RECORD: Duration = Duration::from_millis(5500);
/// How much longer than `max.poll.interval.ms` a stall takes. librdkafka looks at that limit twice a second.
const STALL_EXCESS: Duration = Duration::from_secs(1);
/// The longest that a refusal waits for the next commit, and a report for the return of a removed member.
const OVERLAP: Duration = Duration::from_secs(1);
/// How long a consumer has to make its mistake after a refusal, or without its partitions.
const EXPOSURE: Duration = Duration::from_millis(1500);
/// How long all reports wait before a kill, so that no worker is between its work and its report.
const BEFORE_KILL: Duration = Duration::from_millis(300);
/// How long a consumer that has nothing left to work on may stand still.
const IDLE_MS: u64 = 10_000;
/// How long any other may: longer than the default session of a member that has vanished.
const STUCK_MS: u64 = 50_000;
/// The longest run, from its cue on. It ends a consumer that repeats its work for ever.
const RUN_MAX: Duration = Duration::from_secs(600);
/// The owner of the partitions that a consumer has lost.
const RIVAL: &str = "milepost-rival";

pub(super) struct Play {
    scenario: Scenario,
    question: Question,
    /// The test has asked for a verdict, so it can know when to end.
    is_asked: bool,
    /// The worst outcome before a reset.
    earlier: Option<Outcome>,
}

/// How far the scenario is.
#[derive(Default)]
pub(super) struct Act {
    step: Step,
    /// The group that gave the cue, and when.
    cue: Option<(String, Instant)>,
    /// Why the scenario has not shown what it should.
    obstacle: Option<String>,
    /// The refused commit, until a newer one follows.
    refused: Vec<(TopicPartition, i64)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Step {
    #[default]
    Waiting,
    /// A commit is refused.
    Refused,
    /// The members are removed. The next report waits for their return.
    Removed,
    Withholding,
    /// The group expires when it has an offset.
    Expiring,
    Killing,
    Over,
}

impl Act {
    pub(super) fn is_running(&self) -> bool {
        !matches!(self.step, Step::Waiting | Step::Over)
    }

    fn begin(&mut self, group: &str, step: Step) {
        (self.step, self.cue) = (step, Some((group.to_owned(), Instant::now())));
    }

    fn elapsed(&self) -> Duration {
        self.cue.as_ref().map_or(Duration::ZERO, |(_, begun)| begun.elapsed())
    }
}

impl Stage {
    pub(crate) fn play(&mut self, scenario: Scenario, mut question: Question) {
        if !question.allow.contains(&Kind::BeganAtEnd) {
            question.forbid.push(Kind::BeganAtEnd);
        }
        self.play = Some(Play { scenario, question, is_asked: false, earlier: None });
    }

    /// The scenario, if this group may give its cue or has given it.
    fn scenario_of(&self, group: &str) -> Option<Scenario> {
        let is_other = self.test.act.cue.as_ref().is_some_and(|(cued, _)| cued != group);
        self.play.as_ref().filter(|play| play.question.includes(group) && !is_other).map(|play| play.scenario)
    }

    /// How long the scenario delays a report.
    pub(super) fn cue_report(&mut self, group: &str) -> Option<Duration> {
        let scenario = self.scenario_of(group)?;
        let interval_ms = self.test.watch.ledger().terms(group).map(|terms| terms.poll_interval_ms);
        let interval = interval_ms.map_or(Duration::MAX, Duration::from_millis);
        let act = &mut self.test.act;
        match (scenario, act.step) {
            (Scenario::SlowRecord, Step::Waiting) => {
                act.begin(group, Step::Over);
                Some(SLOW_RECORD.min(interval / 2))
            }
            (Scenario::Stall, Step::Waiting) => {
                act.begin(group, Step::Over);
                act.obstacle = Facts { has_reports: true, poll_interval_ms: interval_ms }.obstacle(scenario);
                act.obstacle.is_none().then(|| interval + STALL_EXCESS)
            }
            (_, Step::Removed) => {
                act.step = Step::Withholding;
                Some(OVERLAP.min(interval / 2))
            }
            (_, Step::Killing) => Some(RUN_MAX),
            _ => None,
        }
    }

    /// The way of a commit, if the scenario changes it.
    pub(super) fn cue_commit(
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
            (Scenario::Kill, _) => act.begin(group, Step::Killing),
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
            (Scenario::LostPartition, Some(terms)) if terms.protocol == Protocol::Streams => {
                act.begin(group, Step::Over);
                act.obstacle = Some("the server cannot change the assignments of Kafka Streams".to_owned());
            }
            (Scenario::LostPartition, Some(_)) => {
                act.begin(group, Step::Removed);
                self.empty(group)?;
                self.test.watch.note_taken(group, RIVAL);
                self.test.withheld = Some(Withheld::new(group));
            }
            _ => {}
        }
        Ok(None)
    }

    /// Does what is due. A scenario that the server cannot play ends with the reason.
    pub(super) fn act(&mut self, now: Instant) {
        let Some((group, begun)) = self.test.act.cue.clone().filter(|_| self.test.act.is_running()) else {
            return;
        };
        let result = match self.test.act.step {
            Step::Refused => Ok(begun + OVERLAP + EXPOSURE <= now),
            Step::Removed | Step::Withholding => self.give_back_if_due(&group, now),
            Step::Expiring => {
                self.test.watch.catch_up(&mut self.broker);
                if self.test.watch.ledger().has_offsets(&group) {
                    self.expire(&group).map(|()| true)
                } else {
                    Ok(false)
                }
            }
            Step::Waiting | Step::Killing | Step::Over => Ok(false),
        };
        if result != Ok(false) {
            (self.test.act.step, self.test.withheld) = (Step::Over, None);
            self.test.act.obstacle = result.err().map(|error| error.to_string());
            self.test.watch.ledger().note_progress();
        }
    }

    /// Returns whether the members have their partitions again.
    fn give_back_if_due(&mut self, group: &str, now: Instant) -> Result<bool, Error> {
        let Some(withheld) = &mut self.test.withheld else { return Ok(true) };
        let Some(since) = withheld.since else { return Ok(false) };
        self.test.act.step = Step::Withholding;
        if now < since + EXPOSURE {
            self.test.watch.ledger().note_progress();
            return Ok(false);
        }
        Ok(withheld.end(&self.broker.group(group)?))
    }

    /// The process of the consumer has ended. Its successor need not wait for the end of its sessions.
    pub(crate) fn note_consumer_ended(&mut self) -> Result<(), Error> {
        self.release_reports(Instant::now() + RUN_MAX);
        if self.test.act.step == Step::Killing {
            self.test.act.step = Step::Over;
        }
        self.test.watch.catch_up(&mut self.broker);
        self.test.watch.ledger().excuse_reports();
        let question = self.play.as_ref().map(|play| play.question.clone()).unwrap_or_default();
        self.judge(&question, Time::Running)?.groups.iter().try_for_each(|one| self.empty(&one.group))
    }

    /// The answer to a question of the test.
    pub(crate) fn verdict(&mut self, question: &Question, time: Time) -> Result<Verdict, Error> {
        let Some(play) = &mut self.play else { return self.judge(question, time) };
        play.is_asked = true;
        let mut question = question.clone();
        question.allow.extend(&play.question.allow);
        question.forbid.extend(&play.question.forbid);
        let mut verdict = self.judge(&question, time)?;
        verdict.finished |= self.is_hopeless(&verdict);
        Ok(verdict)
    }

    /// Whether waiting cannot change the verdict. The test must not run into its own timeout in each scenario.
    fn is_hopeless(&mut self, verdict: &Verdict) -> bool {
        let failing = || verdict.findings.iter().filter(|finding| finding.fails);
        let has = |kind| failing().any(|finding| finding.kind == kind);
        let has_reports = verdict.groups.iter().any(|group| group.processed.is_some());
        let is_explained = |finding: &Finding| {
            matches!(finding.mistake, Some(Mistake::OneTooLow | Mistake::StartAtLatest))
                || (finding.kind == Kind::Uncommitted && has_reports && !has(Kind::Unfinished))
        };
        let limit_ms = if failing().any(is_explained) { IDLE_MS } else { STUCK_MS };
        has(Kind::LeftGroup)
            || has(Kind::BeganAtEnd)
            || self.test.watch.ledger().idle_ms() >= limit_ms
            || self.test.act.elapsed() >= RUN_MAX
    }

    pub(crate) fn progress(&mut self) -> Result<Progress, Error> {
        let question = self.play.as_ref().map(|play| play.question.clone()).unwrap_or_default();
        let verdict = self.judge(&question, Time::Running)?;
        Ok(Progress {
            has_topic: self.broker.topics()?.iter().any(|topic| !topic.name.starts_with("__")),
            has_consumer: !verdict.groups.is_empty(),
            is_kill_due: self.test.act.step == Step::Killing && self.test.act.elapsed() >= BEFORE_KILL,
            is_finished: verdict.finished,
            is_hopeless: self.is_hopeless(&verdict),
        })
    }

    /// Many tests reset the server before and after their work.
    pub(super) fn keep_outcome(&mut self) -> Result<(), Error> {
        if self.play.is_some() {
            let outcome = self.outcome()?;
            self.play.iter_mut().for_each(|play| play.earlier = Some(outcome.clone()));
        }
        Ok(())
    }

    /// The test has ended.
    pub(crate) fn outcome(&mut self) -> Result<Outcome, Error> {
        let play = self.play.as_mut().ok_or_else(|| Error::failed("the server plays no scenario"))?;
        let (scenario, question, is_asked, earlier) =
            (play.scenario, play.question.clone(), play.is_asked, play.earlier.take());
        let was_playing = self.is_playing();
        self.release_reports(Instant::now() + RUN_MAX);
        let verdict = self.judge(&question, Time::Up)?;
        let ledger = self.test.watch.ledger();
        let facts = Facts {
            has_reports: verdict.groups.iter().any(|group| group.processed.is_some()),
            poll_interval_ms: verdict
                .groups
                .iter()
                .filter_map(|one| Some(ledger.terms(&one.group)?.poll_interval_ms))
                .min(),
        };
        let act = &self.test.act;
        let obstacle = act.obstacle.clone().or_else(|| facts.obstacle(scenario)).or_else(|| {
            let why = match (scenario, act.step) {
                (Scenario::NoFault, _) => return None,
                (Scenario::RefusedCommit, Step::Waiting) => {
                    "no member of a group committed outside a transaction"
                }
                (_, Step::Waiting) => "no member of a group committed",
                _ if !act.refused.is_empty() => {
                    "no newer commit followed the refused one; let the test commit several times"
                }
                _ if was_playing => {
                    "the test ended before the scenario; let it wait until the verdict is finished"
                }
                _ => return None,
            };
            Some(why.to_owned())
        });
        let outcome = Outcome { verdict, facts, obstacle, is_asked };
        Ok(earlier.filter(|earlier| earlier.weight() > outcome.weight()).unwrap_or(outcome))
    }
}
