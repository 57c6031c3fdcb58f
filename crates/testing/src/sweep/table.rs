//! One row for each mistake. "Not found" needs a run in which the consumer had the occasion; otherwise the row says what the test lacks.

use std::collections::BTreeSet;

use super::report::{Judgement, Report, Run, Status};
use super::scenario::{Facts, Scenario};
use crate::verdict::words::line_of;
use crate::{Finding, Kind, Mistake};

const VERSION: u32 = 1;
const DEFAULT_COMMIT_INTERVAL_MS: u64 = 5000;
pub(super) const FAILS_ANYWAY: &str = "the test fails without a fault";

/// The scenario that gives the occasion for a mistake.
fn occasion(mistake: Mistake) -> Scenario {
    match mistake {
        // The consumer's own work shows a slow poll. One stall only shows whether the consumer recovers.
        Mistake::OneTooLow | Mistake::OneTooHigh | Mistake::SlowPoll => Scenario::NoFault,
        Mistake::CommitBeforeWork | Mistake::HighestFinished => Scenario::SlowRecord,
        Mistake::StaleRetry => Scenario::RefusedCommit,
        Mistake::CommitAfterLoss => Scenario::LostPartition,
        Mistake::StartAtLatest => Scenario::ExpiredOffsets,
        Mistake::CommitAtRebalance => Scenario::Rebalance,
        Mistake::CommitAtShutdown => Scenario::Shutdown,
        Mistake::WrongResume => Scenario::Restart,
        Mistake::CommitAfterFailure => Scenario::FailedRecord,
    }
}

/// Why a run says nothing about a mistake that it has not shown.
fn obstacle(mistake: Mistake, run: &Run, facts: Facts) -> Option<String> {
    // A failure without a name may be this very mistake, and commits that are too high hide others.
    let is_unclear = run.failures().all(|one| matches!(one.mistake, None | Some(Mistake::OneTooHigh)));
    if !run.passed && (is_unclear || !run.is_complete()) {
        return Some(match run.scenario {
            Scenario::NoFault => FAILS_ANYWAY.to_owned(),
            other => format!("{other} failed; see below"),
        });
    }
    if mistake == Mistake::CommitAtRebalance && run.shows(Mistake::CommitBeforeWork) {
        return Some("a commit in the rebalance listener can look like mistake 2".to_owned());
    }
    if mistake != Mistake::SlowPoll {
        return run.obstacle.clone();
    }
    facts.obstacle(Scenario::Stall).or_else(|| {
        let (work_ms, interval_ms) = (facts.pace.work_ms, facts.terms?.poll_interval_ms);
        (work_ms < interval_ms).then(|| {
            format!(
                "all work took {work_ms} ms; let it take longer than max.poll.interval.ms ({interval_ms})"
            )
        })
    })
}

/// The forms of a mistake that the run could not have shown.
fn limits(mistake: Mistake, findings: &[Finding], facts: Facts) -> Vec<String> {
    let interval_ms = facts.terms.map_or(u64::MAX, |terms| terms.poll_interval_ms);
    let (slow_ms, batch) = (interval_ms / 2, facts.pace.batch_max);
    let automatic = (slow_ms < DEFAULT_COMMIT_INTERVAL_MS).then(|| {
        format!("automatic commits, if any, show only if auto.commit.interval.ms is below {slow_ms}")
    });
    let later = match facts.later_delay {
        Some(delay) => format!("later slow records took only {} ms", delay.as_millis()),
        None => "only the first record was slow, for lack of later batches".to_owned(),
    };
    let limits = match mistake {
        Mistake::CommitBeforeWork => vec![automatic, Some(later)],
        Mistake::HighestFinished => vec![
            automatic,
            (!facts.has_keys).then(|| "workers that are chosen by key show only with several keys in a partition".to_owned()),
            (facts.partitions < 2).then(|| "the test has only one partition".to_owned()),
        ],
        Mistake::SlowPoll => vec![
            findings.iter().find(|one| one.kind == Kind::LeftGroup).map(|one| one.text.clone()),
            (batch > 1).then(|| {
                let margin_ms = interval_ms / batch + 1;
                format!("one commit covered {batch} records: a poll of that size fails from {margin_ms} ms a record")
            }),
        ],
        Mistake::CommitAtRebalance | Mistake::CommitAtShutdown => {
            vec![Some("a buffer, if any, may have been empty unless it waits a second for more records".to_owned()), (mistake == Mistake::CommitAtShutdown).then(|| "no signal was timed for a poll that returns records".to_owned())]
        }
        Mistake::CommitAfterFailure => vec![Some("the record failed only once".to_owned())],
        _ => Vec::new(),
    };
    limits.into_iter().flatten().map(|limit| format!("that {limit}")).collect()
}

/// The runs of a sweep, and why the others were left out.
#[derive(Default)]
pub(super) struct Results {
    pub(super) runs: Vec<(Run, Facts)>,
    pub(super) skipped: Vec<(Scenario, String)>,
    /// The sweep knows the command of the consumer.
    pub(super) has_process: bool,
}

impl Results {
    fn why_left_out(&self, scenario: Scenario) -> String {
        match self.skipped.iter().find(|(skipped, _)| *skipped == scenario) {
            Some((_, why)) => why.clone(),
            None if scenario == Scenario::FailedRecord => format!("it needs --also {scenario}"),
            None if scenario.needs_process() && !self.has_process => {
                "it needs the command of the consumer (--consumer)".to_owned()
            }
            None => format!("{scenario} was not selected"),
        }
    }

    fn judge(&self, mistake: Mistake) -> Judgement {
        let found = self.runs.iter().filter(|(run, _)| run.shows(mistake));
        let found: Vec<_> = found.map(|(run, _)| run.scenario.to_string()).collect();
        let (status, detail) = match self.runs.iter().find(|(run, _)| run.scenario == occasion(mistake)) {
            _ if !found.is_empty() => (Status::Found, format!("in {}", found.join(", "))),
            None => (Status::NotJudged, self.why_left_out(occasion(mistake))),
            Some((run, facts)) => match obstacle(mistake, run, *facts) {
                Some(why) => (Status::NotJudged, why),
                None => (Status::NotFound, limits(mistake, &run.verdict.findings, *facts).join(", and ")),
            },
        };
        Judgement { mistake, status, detail }
    }

    pub(super) fn report(mut self) -> Report {
        self.runs.sort_by_key(|(run, _)| run.scenario);
        let mistakes = Mistake::ALL.map(|mistake| self.judge(mistake)).to_vec();
        let runs: Vec<_> = self.runs.into_iter().map(|(run, _)| run).collect();
        let passed = runs.iter().all(|run| run.passed);
        let names: Vec<_> = runs.iter().map(|run| run.scenario.to_string()).collect();
        let result = if passed { "passed" } else { "FAILED" };
        let mut lines = vec![format!("sweep: {result}"), format!("scenarios: {}", names.join(", "))];
        let width = Mistake::ALL.iter().map(|mistake| mistake.title().len()).max().unwrap_or(0);
        for Judgement { mistake, status, detail } in &mistakes {
            let status = match status {
                Status::Found => format!("FOUND {detail}"),
                Status::NotFound if detail.is_empty() => "not found".to_owned(),
                Status::NotFound => format!("not found, but note {detail}"),
                Status::NotJudged => format!("not judged: {detail}"),
            };
            lines.push(format!("{:<2} {:width$}  {status}", mistake.number(), mistake.title()));
        }
        // These have no row of their own.
        for run in runs.iter().filter(|run| !Mistake::ALL.map(occasion).contains(&run.scenario)) {
            lines.extend(run.obstacle.iter().map(|why| format!("{} showed nothing: {why}", run.scenario)));
        }
        let findings = runs.iter().flat_map(|run| &run.verdict.findings);
        lines.extend(BTreeSet::from_iter(
            findings.filter(|one| one.kind == Kind::UnreportedTopic && !one.fails).map(line_of),
        ));
        for (index, run) in runs.iter().enumerate().filter(|(_, run)| !run.passed) {
            lines.push(format!("\n{} failed:", run.scenario));
            lines.extend(run.lines(&runs[..index]).iter().map(|line| format!("  {line}")));
        }
        Report { version: VERSION, passed, text: lines.join("\n"), mistakes, runs }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::verdict::members::{Protocol, Terms};

    #[test]
    fn a_row_says_what_its_run_lacked() {
        let terms = Some(Terms { protocol: Protocol::Classic, poll_interval_ms: 2000, timeout_ms: 2000 });
        let facts = Facts { terms, later_delay: Some(Duration::from_secs(1)), ..Facts::default() };
        for (mistake, note) in [
            (Mistake::CommitBeforeWork, "took only 1000 ms"),
            (Mistake::HighestFinished, "auto.commit.interval.ms is below 1000"),
            (Mistake::CommitAtRebalance, "may have been empty"),
            (Mistake::CommitAtShutdown, "may have been empty"),
            (Mistake::CommitAtShutdown, "a poll that returns records"),
            (Mistake::CommitAfterFailure, "only once"),
        ] {
            assert!(limits(mistake, &[], facts).concat().contains(note), "{note}");
        }
    }
}
