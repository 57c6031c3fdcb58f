//! The result of a sweep: one row for each mistake, and the failures of each run. It does no I/O.

use std::fmt;

use serde::Serialize;

use super::scenario::{Facts, Outcome, Scenario};
use crate::verdict::words::line_of;
use crate::{Finding, Kind, Mistake, Verdict};

const VERSION: u32 = 1;
/// How many findings of a run the text shows.
const SHOWN_MAX: usize = 5;
pub(super) const FAILS_ANYWAY: &str = "the test fails without a fault";

/// The result of a [`Sweep`](crate::Sweep).
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Report {
    /// The version of the JSON document.
    pub version: u32,
    /// All runs have passed. Some mistakes may not have been judged.
    pub passed: bool,
    /// The table and the failures in words. `Display` prints it too.
    pub text: String,
    /// Each mistake, in the order of their numbers.
    pub mistakes: Vec<Judgement>,
    /// The scenarios that ran.
    pub runs: Vec<Run>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// What a sweep says about one mistake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Judgement {
    /// The mistake.
    pub mistake: Mistake,
    /// Whether the consumer makes it.
    pub status: Status,
    /// The scenarios that found it, why it was not judged, or a note that is not enough to find it.
    pub detail: String,
}

/// Whether a consumer makes a mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Status {
    /// It has made it.
    Found,
    /// It had the occasion, and has not made it.
    NotFound,
    /// The test gave it no occasion.
    NotJudged,
}

/// The test under one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Run {
    /// The scenario.
    pub scenario: Scenario,
    /// Neither the test nor the verdict has failed.
    pub passed: bool,
    /// How the test itself has failed.
    pub error: Option<String>,
    /// Why the scenario has not shown what it should.
    pub obstacle: Option<String>,
    /// The verdict after the end of the test.
    pub verdict: Verdict,
    /// The command that runs only this scenario.
    pub repeat: String,
    /// How long the run took, in milliseconds.
    pub duration_ms: u64,
}

/// A finding of a consumer that has not come to the end of its records.
fn is_cut_short(finding: &Finding) -> bool {
    finding.fails
        && matches!(
            finding.kind,
            Kind::Unfinished | Kind::Uncommitted | Kind::NothingConsumed | Kind::LeftGroup
        )
}

impl Run {
    /// `repeat` and `duration_ms` are left for the caller.
    pub(super) fn of(scenario: Scenario, outcome: Outcome, error: Option<String>) -> Self {
        let Outcome { verdict, mut obstacle, is_asked, .. } = outcome;
        let failing = || verdict.findings.iter().filter(|finding| finding.fails);
        // A test that counts its records cannot know that a fault has made more work.
        let has_ended_early = scenario != Scenario::NoFault
            && !is_asked
            && !verdict.passed
            && failing()
                .all(|one| matches!(one.kind, Kind::Unfinished | Kind::Uncommitted) && one.mistake.is_none());
        if has_ended_early {
            obstacle = Some(
                "the test ended before the consumer; let it wait until the verdict is finished".to_owned(),
            );
        }
        if scenario == Scenario::RefusedCommit && verdict.findings.iter().any(|one| one.kind == Kind::Rewound)
        {
            obstacle =
                Some("an older commit followed a newer one, but client libraries cause that too".to_owned());
        }
        let passed = error.is_none() && (verdict.passed || has_ended_early);
        Self { scenario, passed, error, obstacle, verdict, repeat: String::new(), duration_ms: 0 }
    }

    /// The consumer has come to the end of its records.
    pub(super) fn is_complete(&self) -> bool {
        !self.verdict.findings.iter().any(is_cut_short)
    }

    fn failures(&self) -> impl Iterator<Item = &Finding> {
        self.verdict.findings.iter().filter(|finding| finding.fails && !self.passed)
    }

    fn shows(&self, mistake: Mistake) -> bool {
        self.failures().any(|finding| finding.mistake == Some(mistake))
    }

    /// `earlier` are the runs that the text has shown before.
    fn lines(&self, earlier: &[Self]) -> Vec<String> {
        let repeat = format!("repeat: {}", self.repeat);
        let is_same =
            |other: &&Self| self.failures().all(|one| one.mistake.is_some_and(|it| other.shows(it)));
        if let Some(other) = earlier.iter().find(is_same).filter(|_| self.failures().next().is_some()) {
            return vec![format!("the same mistake as in {}", other.scenario), repeat];
        }
        let mut failures: Vec<_> = self.failures().collect();
        failures.sort_by_key(|finding| finding.mistake.is_none());
        let mut lines: Vec<_> = failures.into_iter().take(SHOWN_MAX).map(line_of).collect();
        let omitted = self.failures().count() - lines.len();
        lines.extend((omitted > 0).then(|| format!("and {omitted} more")));
        // These notes explain why a consumer has stopped.
        let notes = self.verdict.findings.iter().filter(|one| !one.fails && one.kind == Kind::LeftGroup);
        lines.extend(notes.map(line_of));
        // A test that asserts the verdict would only repeat the lines above.
        let is_named = self.failures().any(|finding| finding.mistake.is_some());
        lines.extend(
            self.error.iter().filter(|_| !is_named).flat_map(|error| error.lines().map(str::to_owned)),
        );
        lines.push(repeat);
        lines
    }
}

/// The runs of a sweep, and why the others were left out.
#[derive(Default)]
pub(super) struct Results {
    pub(super) runs: Vec<Run>,
    pub(super) skipped: Vec<(Scenario, String)>,
    pub(super) facts: Option<Facts>,
}

impl Results {
    /// Why a scenario says nothing about its mistake.
    fn obstacle(&self, scenario: Scenario) -> Option<String> {
        let Some(run) = self.runs.iter().find(|run| run.scenario == scenario) else {
            let skipped = self.skipped.iter().find(|(skipped, _)| *skipped == scenario);
            return Some(
                skipped.map_or_else(|| format!("{scenario} was not selected"), |(_, why)| why.clone()),
            );
        };
        if !run.passed && (!run.is_complete() || run.verdict.passed) {
            let is_first = scenario == Scenario::NoFault;
            return Some(if is_first {
                FAILS_ANYWAY.to_owned()
            } else {
                format!("{scenario} failed for another reason")
            });
        }
        run.obstacle.clone()
    }

    fn judge(&self, mistake: Mistake) -> Judgement {
        let found = self.runs.iter().filter(|run| run.shows(mistake));
        let found: Vec<_> = found.map(|run| run.scenario.to_string()).collect();
        if !found.is_empty() {
            return Judgement { mistake, status: Status::Found, detail: format!("in {}", found.join(", ")) };
        }
        let obstacle = match mistake {
            Mistake::OneTooLow => self.obstacle(Scenario::NoFault),
            Mistake::CommitBeforeWork | Mistake::HighestFinished => self.obstacle(Scenario::SlowRecord),
            Mistake::StaleRetry => self.obstacle(Scenario::RefusedCommit),
            Mistake::CommitAfterLoss => self.obstacle(Scenario::LostPartition),
            // The consumer's own work shows it. One stall only shows whether the consumer recovers.
            Mistake::SlowPoll => self.obstacle(Scenario::NoFault).or_else(|| self.facts?.interval_obstacle()),
            Mistake::StartAtLatest => self.obstacle(Scenario::ExpiredOffsets),
        };
        let status = if obstacle.is_some() { Status::NotJudged } else { Status::NotFound };
        let first =
            self.runs.iter().filter(|run| run.scenario == Scenario::NoFault && mistake == Mistake::SlowPoll);
        let doubt = first.flat_map(|run| &run.verdict.findings).find(|one| one.kind == Kind::LeftGroup);
        let detail = obstacle.or_else(|| Some(doubt?.text.clone())).or_else(|| self.limit(mistake));
        Judgement { mistake, status, detail: detail.unwrap_or_default() }
    }

    /// A short `max.poll.interval.ms` shortens the slow record, so that an automatic commit may not fall into it.
    fn limit(&self, mistake: Mistake) -> Option<String> {
        const DEFAULT_COMMIT_INTERVAL_MS: u64 = 5000;
        let slow_ms = self.facts?.poll_interval_ms? / 2;
        (mistake == Mistake::CommitBeforeWork && slow_ms < DEFAULT_COMMIT_INTERVAL_MS).then(|| {
            format!("that automatic commits show only if auto.commit.interval.ms is below {slow_ms}")
        })
    }

    pub(super) fn report(mut self) -> Report {
        self.runs.sort_by_key(|run| run.scenario);
        let mistakes = Mistake::ALL.map(|mistake| self.judge(mistake)).to_vec();
        let failed = self.runs.iter().filter(|run| !run.passed).count();
        let names: Vec<_> = self.runs.iter().map(|run| run.scenario.to_string()).collect();
        let result = if failed == 0 { "passed" } else { "FAILED" };
        let mut lines = vec![format!("sweep: {result}"), format!("scenarios: {}", names.join(", "))];
        let width = Mistake::ALL.iter().map(|mistake| mistake.title().len()).max().unwrap_or(0);
        for Judgement { mistake, status, detail } in &mistakes {
            let status = match status {
                Status::Found => format!("FOUND {detail}"),
                Status::NotFound if detail.is_empty() => "not found".to_owned(),
                Status::NotFound => format!("not found, but note {detail}"),
                Status::NotJudged => format!("not judged: {detail}"),
            };
            lines.push(format!("{}  {:width$}  {status}", mistake.number(), mistake.title()));
        }
        // These two have no row of their own.
        for run in self.runs.iter().filter(|run| matches!(run.scenario, Scenario::Stall | Scenario::Kill)) {
            lines.extend(run.obstacle.iter().map(|why| format!("{} showed nothing: {why}", run.scenario)));
        }
        for (index, run) in self.runs.iter().enumerate().filter(|(_, run)| !run.passed) {
            lines.push(format!("\n{} failed:", run.scenario));
            lines.extend(run.lines(&self.runs[..index]).iter().map(|line| format!("  {line}")));
        }
        Report { version: VERSION, passed: failed == 0, text: lines.join("\n"), mistakes, runs: self.runs }
    }
}
