//! Plays the scenario of a sweep. The consumer's own reports, commits and fetches are the cues, so the test needs to know nothing of it.

mod cues;
mod failures;
mod outcome;
mod second_member;
mod slow;

use std::time::{Duration, Instant};

use milepost_model::TopicPartition;

use super::{Stage, TICK};
use crate::faults::horizon::Horizon;
use crate::faults::rebalance::Kept;
use crate::sweep::{Ending, Facts, Outcome, STOP_TIME};
use crate::verdict::judge::Time;
use crate::{Error, Kind, Mistake, Question, Scenario};
use failures::Failures;
use second_member::SecondMember;
use slow::Slow;

/// The longest that a refusal waits for the next commit, and a report for the return of a removed member.
const OVERLAP: Duration = Duration::from_secs(1);
/// How long a consumer has to make its mistake after a refusal, or without its partitions.
const EXPOSURE: Duration = Duration::from_millis(1500);
/// How long all reports wait before a signal, so that no worker is between its work and its report.
const BEFORE_SIGNAL: Duration = Duration::from_millis(300);
/// How long a record stays in work after SIGTERM or the start of a rebalance, so that the consumer learns of it meanwhile.
const NOTICE: Duration = Duration::from_millis(500);
/// A consumer is quiet if nothing has come further for this long.
const QUIET_MS: u64 = 300;
/// How long a consumer that has nothing left to work on may stand still.
const IDLE_MS: u64 = 10_000;
/// The longest run, from its cue on. It ends a consumer that repeats its work for ever.
const RUN_MAX: Duration = Duration::from_secs(600);

pub(super) struct Play {
    scenario: Scenario,
    question: Question,
    /// The test reports the records of all its topics, so a topic without reports was lost whole.
    reports_all: bool,
    /// The test has asked for a verdict, so it can know when to end.
    is_asked: bool,
    /// The worst outcome before a reset.
    earlier: Option<Outcome>,
}

impl Play {
    /// The test may also ask about groups of which the sweep knows nothing.
    pub(super) fn reports_all(&self, asked: &Question) -> bool {
        self.reports_all && (self.question.group.is_none() || self.question.group == asked.group)
    }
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
    /// The partition that stays with its owner in the rebalances.
    kept: Option<Kept>,
    slow: Slow,
    failures: Failures,
    second_member: Option<SecondMember>,
    /// The consumer was interrupted during a record, and while it was quiet.
    was_busy: bool,
    was_quiet: bool,
    /// Records still waited when a heartbeat told of the rebalance.
    was_told_in_time: bool,
    /// When the node was last asked about the group.
    asked: Option<Instant>,
    horizon: Option<Horizon>,
    /// Until a new process of the consumer fetches: when the old one ended, and the last connection before that.
    starting: Option<(Instant, u64)>,
    /// The new process of the consumer has had to wait for its offsets.
    has_delayed_offsets: bool,
    /// The number of reports when the scenario ended the process.
    reports_at_end: u64,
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
    Rebalancing,
    /// The consumer sees only a part of the records.
    CatchingUp,
    /// A second copy of the consumer joins and shares the work. The next steps then end that copy.
    ScalingOut,
    /// All reports wait, before the process gets its signal.
    Holding(Ending),
    Due(Ending),
    /// The process has got SIGTERM at this time.
    Stopping(Instant),
    Over,
}

impl Act {
    pub(super) fn is_running(&self) -> bool {
        !matches!(self.step, Step::Waiting | Step::Over)
    }

    fn begin(&mut self, group: &str, step: Step) {
        (self.step, self.cue) = (step, Some((group.to_owned(), Instant::now())));
    }

    /// Whether this group has given the cue, or may still give it.
    fn is_about(&self, group: &str) -> bool {
        self.cue.as_ref().is_none_or(|(cued, _)| cued == group)
    }

    fn elapsed(&self) -> Duration {
        self.cue.as_ref().map_or(Duration::ZERO, |(_, begun)| begun.elapsed())
    }
}

impl Stage {
    /// `first` is what the run without a fault has shown.
    pub(crate) fn play(&mut self, scenario: Scenario, mut question: Question, first: Option<Facts>) {
        let strict = [Kind::BeganAtEnd, Kind::BeyondEnd, Kind::Replayed];
        question.forbid.extend(strict.into_iter().filter(|kind| !question.allow.contains(kind)));
        // A failed record may take a way through a topic of the framework.
        question.allow.extend((scenario == Scenario::FailedRecord).then_some(Kind::UnreportedTopic));
        let reports_all = scenario != Scenario::FailedRecord && first.is_some_and(|first| first.reports_all);
        self.play = Some(Play { scenario, question, reports_all, is_asked: false, earlier: None });
    }

    pub(super) fn plays(&self, scenario: Scenario) -> bool {
        self.play.as_ref().is_some_and(|play| play.scenario == scenario)
    }

    /// Does what is due. A scenario that the server cannot play ends with the reason.
    pub(super) fn act(&mut self, now: Instant) {
        let Some((group, begun)) = self.test.act.cue.clone().filter(|_| self.test.act.is_running()) else {
            if let Err(error) = self.cue_quiet() {
                self.test.act.obstacle = Some(error.to_string());
            }
            return;
        };
        // A question to the node causes another step, so asking in each would never rest.
        if matches!(self.test.act.step, Step::Rebalancing | Step::Withholding | Step::ScalingOut) {
            if self.test.act.asked.is_some_and(|then| now < then + TICK) {
                return;
            }
            self.test.act.asked = Some(now);
        }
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
            Step::Rebalancing => {
                self.broker.group(&group).map(|it| self.test.rebalances.end_if_over(&group, &it))
            }
            Step::ScalingOut => self.scale_out(&group).map(|()| false),
            _ => return self.approach_end(&group),
        };
        if result != Ok(false) {
            self.test.act.step = Step::Over;
            self.test.act.second_member = None;
            self.test.act.horizon = None;
            self.test.withheld = None;
            self.test.act.obstacle = result.err().map(|error| error.to_string());
            self.test.watch.ledger().note_progress();
        }
    }

    /// The steps that lead to the end of the consumer's process.
    fn approach_end(&mut self, group: &str) {
        let (ledger, act) = (self.test.watch.ledger(), &mut self.test.act);
        let idle_ms = ledger.idle_ms();
        match act.step {
            // Some consumers commit their last records only when they stop.
            Step::CatchingUp
                if idle_ms >= IDLE_MS || (idle_ms >= QUIET_MS && ledger.has_caught_up(group)) =>
            {
                act.begin(group, Step::Holding(Ending::Term));
            }
            Step::Holding(ending) if act.elapsed() >= BEFORE_SIGNAL => {
                act.step = Step::Due(ending);
                if ending == Ending::Term {
                    self.test.watch.catch_up(&mut self.broker);
                    let ledger = self.test.watch.ledger();
                    match &self.test.act.second_member {
                        Some(second) => ledger.note_scale_in(group, &second.partitions),
                        None => ledger.note_hand_over(group, Mistake::CommitAtShutdown),
                    }
                }
            }
            Step::Holding(_) | Step::Due(_) | Step::Stopping(_) => ledger.note_progress(),
            _ => {}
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

    /// The process of the consumer has got SIGTERM.
    pub(crate) fn note_signalled(&mut self) {
        let now = Instant::now();
        self.test.act.step = Step::Stopping(now);
        self.test.held.iter_mut().for_each(|held| held.until = now + NOTICE);
    }

    /// The process of the consumer has ended. Its successor need not wait for the end of its sessions.
    pub(crate) fn note_consumer_ended(&mut self) -> Result<(), Error> {
        self.release_reports(Instant::now() + RUN_MAX);
        self.test.watch.catch_up(&mut self.broker);
        let (ledger, act) = (self.test.watch.ledger(), &mut self.test.act);
        ledger.note_consumer_ended();
        act.starting = Some((Instant::now(), self.ids));
        if act.second_member.take().is_some() {
            act.step = Step::Over;
            act.horizon = None;
            act.obstacle = Some("the consumer ended by itself during the scenario".to_owned());
        }
        if let (Step::CatchingUp | Step::Holding(_) | Step::Due(_) | Step::Stopping(_), Some((group, _))) =
            (act.step, &act.cue)
        {
            if act.horizon.take().is_some() {
                let why =
                    "the consumer stopped before it had caught up; let it process a batch that is not full";
                act.obstacle = (ledger.waiting(group) > 0).then(|| why.to_owned());
            } else if matches!(act.step, Step::Stopping(since) if since.elapsed() >= STOP_TIME) {
                act.obstacle =
                    Some(format!("the consumer did not end within {} s of SIGTERM", STOP_TIME.as_secs()));
            }
            // At the end of a batch there was nothing to drop. The first record of the next process begins one.
            act.was_busy &= !ledger.pace(group).has_ended_batch_at(cues::BUSY_RECORD);
            (act.step, act.reports_at_end) = (Step::Over, ledger.pace(group).reports);
        }
        let question = self.play.as_ref().map(|play| play.question.clone()).unwrap_or_default();
        self.judge(&question, Time::Running)?.groups.iter().try_for_each(|one| self.empty(&one.group))
    }
}
