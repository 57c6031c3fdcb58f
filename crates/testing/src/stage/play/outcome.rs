//! When a run of a sweep is over, and what it has shown.

use std::time::Instant;

use super::second_member::SecondMember;
use super::{IDLE_MS, RUN_MAX, Step};
use crate::stage::Stage;
use crate::sweep::{Facts, Outcome, Progress, START_TIME};
use crate::verdict::judge::Time;
use crate::verdict::members::Protocol;
use crate::{Error, Finding, Kind, Mistake, Question, Scenario, Verdict};

/// How long a consumer with work left may stand still: longer than the default session of a member that has vanished.
const STUCK_MS: u64 = 50_000;

impl Stage {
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
        if let Some((since, _)) = self.test.act.starting {
            return since.elapsed() >= START_TIME;
        }
        let failing = || verdict.findings.iter().filter(|finding| finding.fails);
        let has = |kind| failing().any(|finding| finding.kind == kind);
        let has_reports = verdict.groups.iter().any(|group| group.processed.is_some());
        let is_explained = |finding: &Finding| {
            matches!(finding.mistake, Some(Mistake::OneTooLow | Mistake::StartAtLatest))
                || (finding.kind == Kind::Uncommitted && has_reports && !has(Kind::Unfinished))
        };
        let has_work_left = verdict
            .findings
            .iter()
            .any(|finding| matches!(finding.kind, Kind::Unfinished | Kind::Uncommitted));
        let lacks_only_reports = has(Kind::NoReports) && !has_work_left;
        let limit_ms = if failing().any(is_explained) || lacks_only_reports { IDLE_MS } else { STUCK_MS };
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
            due: match self.test.act.step {
                Step::Due(ending) => Some(ending),
                _ => None,
            },
            needs_second_copy: self.test.act.second_member.as_ref().is_some_and(SecondMember::needs_process),
            failed_reports: self.test.act.failures.count,
            is_finished: verdict.finished,
            is_hopeless: self.is_hopeless(&verdict),
        })
    }

    /// Many tests reset the server before and after their work.
    pub(in crate::stage) fn keep_outcome(&mut self) -> Result<(), Error> {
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
        let facts = self.facts(&verdict)?;
        let obstacle = self.test.act.obstacle.clone().or_else(|| facts.obstacle(scenario)).or_else(|| {
            let early = "the test ended before the scenario; let it wait until the verdict is finished";
            self.missed_occasion(scenario, facts).or(was_playing.then_some(early)).map(str::to_owned)
        });
        let outcome = Outcome { verdict, facts, obstacle, is_asked, has_begun: self.test.act.cue.is_some() };
        let reports_all =
            facts.reports_all && earlier.as_ref().is_none_or(|earlier| earlier.facts.reports_all);
        let mut outcome = earlier.filter(|earlier| earlier.weight() > outcome.weight()).unwrap_or(outcome);
        outcome.facts.reports_all = reports_all;
        Ok(outcome)
    }

    fn missed_occasion(&mut self, scenario: Scenario, facts: Facts) -> Option<&'static str> {
        let act = &self.test.act;
        let Some((group, _)) = &act.cue else {
            return match scenario {
                Scenario::NoFault => None,
                Scenario::Gaps if self.test.watch.ledger().has_seen_gap() => None,
                Scenario::Gaps => Some("the consumer read no log with a gap; write some dozens of records"),
                Scenario::RefusedCommit => Some("no member of a group committed outside a transaction"),
                Scenario::Rebalance | Scenario::MovedCoordinator | Scenario::Shutdown => {
                    Some("no records waited in the consumer; write some dozens at once")
                }
                Scenario::FailedRecord => Some("too few records were reported before their commits"),
                _ => Some("no member of a group committed"),
            };
        };
        match scenario {
            Scenario::RefusedCommit if !act.refused.is_empty() => {
                Some("no newer commit followed the refused one; commit each partition several times")
            }
            Scenario::Rebalance if facts.terms?.protocol == Protocol::OwnAssignor => {
                Some("the consumer joined again, but its assignor may have left it all partitions")
            }
            Scenario::Rebalance | Scenario::SecondMember if !act.was_told_in_time => {
                Some("the work was done before the next heartbeat; set heartbeat.interval.ms=100")
            }
            Scenario::SecondMember if self.test.watch.ledger().has_kept_only_finished_partitions(group) => {
                Some("no records waited in the partitions that the first copy kept; write more records")
            }
            Scenario::Shutdown if self.test.watch.ledger().has_excused_records(group) => Some(
                "records of the last transaction have no reports, and may be lost; report them before the process ends",
            ),
            Scenario::Restart if self.test.watch.ledger().pace(group).reports == act.reports_at_end => {
                Some("no record was left for the time after the restart; write some dozens")
            }
            _ => None,
        }
    }

    fn facts(&mut self, verdict: &Verdict) -> Result<Facts, Error> {
        let ledger = self.test.watch.ledger();
        let groups = || verdict.groups.iter().map(|one| one.group.as_str());
        let partitions: Vec<_> = groups().flat_map(|group| ledger.reported_partitions(group)).collect();
        let mut has_keys = false;
        for topic in self.broker.topics()? {
            for at in partitions.iter().filter(|at| at.topic == topic.id) {
                has_keys = has_keys || self.broker.has_keys(&topic.name, at.partition.0)?;
            }
        }
        Ok(Facts {
            terms: groups()
                .filter_map(|group| ledger.terms(group))
                .min_by_key(|terms| terms.poll_interval_ms),
            pace: groups()
                .map(|group| ledger.pace(group))
                .max_by_key(|pace| pace.reports)
                .unwrap_or_default(),
            partitions: partitions.len(),
            has_keys,
            has_revoked_partly: groups().any(|group| ledger.has_revoked_partly(group)),
            reports_all: !verdict
                .findings
                .iter()
                .any(|one| matches!(one.kind, Kind::NoReports | Kind::UnreportedTopic)),
            later_delay: self.test.act.slow.later,
        })
    }
}
