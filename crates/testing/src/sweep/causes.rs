//! The failures of a sweep in words. Most mistakes fail several runs and partitions, and the text shows each cause once.

use super::report::Run;
use crate::verdict::words::line_of;
use crate::{Finding, Kind, Mistake};

/// How many findings of a run the text shows.
const SHOWN_MAX: usize = 5;

#[derive(PartialEq, Eq)]
enum Cause<'a> {
    Mistake(Mistake),
    /// A finding without a known mistake.
    Finding(Kind),
    /// The first line of an error of the test.
    Error(&'a str),
}

fn cause_of(finding: &Finding) -> Cause<'static> {
    finding.mistake.map_or(Cause::Finding(finding.kind), Cause::Mistake)
}

/// The causes of a failed run, the named mistakes first.
fn causes_of(run: &Run) -> Vec<Cause<'_>> {
    let mut causes: Vec<_> = shown_findings(run).into_iter().map(cause_of).collect();
    if !has_named_mistake(run) {
        causes.extend(run.error.as_deref().and_then(|error| error.lines().next()).map(Cause::Error));
    }
    causes
}

fn has_named_mistake(run: &Run) -> bool {
    run.failures().any(|finding| finding.mistake.is_some())
}

fn shown_findings(run: &Run) -> Vec<&Finding> {
    // The advice to check the group would mislead if the consumer has not even started.
    let is_absent = run.verdict.groups.is_empty() && run.error.is_some();
    let mut findings: Vec<_> =
        run.failures().filter(|finding| !(is_absent && finding.kind == Kind::NothingConsumed)).collect();
    findings.sort_by_key(|finding| finding.mistake.is_none());
    findings
}

/// The first run with some causes, and the later runs that have no others.
struct Section<'a> {
    run: &'a Run,
    causes: Vec<Cause<'a>>,
    similar: Vec<&'a Run>,
}

impl Section<'_> {
    fn lines(&self) -> Vec<String> {
        let run = self.run;
        let mut findings = shown_findings(run);
        findings.retain(|finding| self.causes.contains(&cause_of(finding)));

        let mut lines = Vec::new();
        while lines.len() < SHOWN_MAX
            && let Some(&first) = findings.first()
        {
            let before = findings.len();
            findings.retain(|other| other.kind != first.kind || other.mistake != first.mistake);
            lines.push(match before - findings.len() - 1 {
                0 => line_of(first),
                others => format!("{} (and {others} more like it)", line_of(first)),
            });
        }
        if !findings.is_empty() {
            lines.push(format!("and {} more", findings.len()));
        }

        // These notes explain why a consumer has stopped.
        let notes = run.verdict.findings.iter().filter(|note| !note.fails && note.kind == Kind::LeftGroup);
        lines.extend(notes.map(line_of));

        // A test that asserts the verdict would only repeat the lines above.
        if !has_named_mistake(run) {
            let outputs = run.error.iter().chain(&run.consumer_output);
            lines.extend(outputs.flat_map(|output| output.lines().map(str::to_owned)));
        }
        if !self.similar.is_empty() {
            let names: Vec<_> = self.similar.iter().map(|run| run.scenario.to_string()).collect();
            lines.push(format!("the same in {}", names.join(", ")));
        }
        lines.push(format!("repeat: {}", run.repeat));
        lines
    }
}

/// One section for each failed run that has a new cause.
pub(super) fn lines(runs: &[Run]) -> Vec<String> {
    let mut sections: Vec<Section<'_>> = Vec::new();
    for run in runs.iter().filter(|run| !run.passed) {
        let section_with =
            |cause: &Cause<'_>| sections.iter().position(|section| section.causes.contains(cause));
        let mut causes = causes_of(run);
        let earlier = causes.first().and_then(section_with);
        causes.retain(|cause| section_with(cause).is_none());
        match earlier {
            Some(index) if causes.is_empty() => sections[index].similar.push(run),
            _ => sections.push(Section { run, causes, similar: Vec::new() }),
        }
    }

    let mut lines = Vec::new();
    for section in &sections {
        lines.push(format!("\n{} failed:", section.run.scenario));
        lines.extend(section.lines().iter().map(|line| format!("  {line}")));
    }
    lines
}
