//! The failures of a sweep in words. Most mistakes fail several runs and partitions, and the text shows each
//! cause once.

use super::report::Run;
use crate::verdict::words::{finding_line, trail_lines};
use crate::{Finding, Kind, Mistake, Scenario};

/// How many findings of a run the text shows.
pub(super) const SHOWN_MAX: usize = 5;

/// The server cannot tell a handler that ignores the answer to its report from one that ignores a real error.
const FAILED_REPORT: &str = "this scenario fails some reports in place of the work, so the code that reports must pass their error on";

#[derive(PartialEq, Eq)]
enum Cause<'a> {
    Mistake(Mistake),
    /// A finding without a known mistake.
    Finding(Kind),
    /// The first line of an error of the test.
    Error(&'a str),
}

fn finding_cause(finding: &Finding) -> Cause<'static> {
    finding.mistake.map_or(Cause::Finding(finding.kind), Cause::Mistake)
}

/// The causes of a failed run, the named mistakes first. An error of the test counts only if no mistake
/// explains it.
fn run_causes(run: &Run) -> Vec<Cause<'_>> {
    let mut causes: Vec<_> = shown_findings(run).into_iter().map(finding_cause).collect();
    if !has_named_mistake(run)
        && let Some(error) = &run.error
        && let Some(first_line) = error.lines().next()
    {
        causes.push(Cause::Error(first_line));
    }
    causes
}

fn has_named_mistake(run: &Run) -> bool {
    run.failures().any(|finding| finding.mistake.is_some())
}

/// The failing findings that the text may show, those with a named mistake first.
fn shown_findings(run: &Run) -> Vec<&Finding> {
    let mut findings: Vec<_> = run.failures().collect();
    // The advice to check the group would mislead if the consumer has not even started.
    let has_not_started = run.verdict.groups.is_empty() && run.error.is_some();
    if has_not_started {
        findings.retain(|finding| finding.kind != Kind::NothingConsumed);
    }
    findings.sort_by_key(|finding| finding.mistake.is_none());
    findings
}

/// The part of the text about one failed run.
struct Section<'a> {
    run: &'a Run,
    /// The causes that no earlier run has shown.
    causes: Vec<Cause<'a>>,
    /// The later runs that have no new cause, and whose first cause is one of these.
    similar: Vec<&'a Run>,
}

impl Section<'_> {
    /// The lines below the heading: the findings with new causes, the output, the similar runs, and the
    /// command that repeats the run.
    fn lines(&self) -> Vec<String> {
        let run = self.run;
        let mut findings = shown_findings(run);
        findings.retain(|finding| self.causes.contains(&finding_cause(finding)));

        // One line stands for all findings with the same kind and mistake, which usually differ only in their
        // partition.
        let mut lines = Vec::new();
        let mut shown = 0;
        while shown < SHOWN_MAX
            && let Some(&first) = findings.first()
        {
            let count_before = findings.len();
            findings.retain(|other| other.kind != first.kind || other.mistake != first.mistake);
            let others = count_before - findings.len() - 1;
            if others == 0 {
                lines.push(finding_line(first));
            } else {
                lines.push(format!("{} (and {others} more like it)", finding_line(first)));
            }
            lines.extend(trail_lines(first));
            shown += 1;
        }
        if !findings.is_empty() {
            lines.push(format!("and {} more", findings.len()));
        }

        if run.scenario == Scenario::FailedRecord {
            lines.push(FAILED_REPORT.to_owned());
        }

        // Notes about timeouts explain why a consumer has stopped.
        let notes = run.verdict.findings.iter().filter(|note| !note.fails && note.kind == Kind::LeftGroup);
        lines.extend(notes.map(finding_line));

        // With a named mistake the output is left out, because a test that asserts the verdict would only
        // repeat the lines above.
        if !has_named_mistake(run) {
            for output in [&run.error, &run.consumer_output].into_iter().flatten() {
                lines.extend(output.lines().map(str::to_owned));
            }
        }
        if !self.similar.is_empty() {
            let names: Vec<_> = self.similar.iter().map(|run| run.scenario.to_string()).collect();
            lines.push(format!("the same in {}", names.join(", ")));
        }
        lines.push(format!("repeat: {}", run.repeat));
        lines
    }
}

/// The text about the failed runs, with one section for each run that has a new cause.
pub(super) fn lines(runs: &[Run]) -> Vec<String> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for run in runs.iter().filter(|run| !run.passed) {
        let section_with =
            |cause: &Cause<'_>| sections.iter().position(|section| section.causes.contains(cause));
        let causes = run_causes(run);
        let section_of_first_cause = causes.first().and_then(section_with);
        let new_causes: Vec<_> = causes.into_iter().filter(|cause| section_with(cause).is_none()).collect();

        // A run without a new cause is only named, in the section that explains its first cause.
        if new_causes.is_empty()
            && let Some(index) = section_of_first_cause
        {
            sections[index].similar.push(run);
        } else {
            sections.push(Section { run, causes: new_causes, similar: Vec::new() });
        }
    }

    let mut lines = Vec::new();
    for section in &sections {
        lines.push(format!("\n{} failed:", section.run.scenario));
        lines.extend(section.lines().iter().map(|line| format!("  {line}")));
    }
    lines
}
