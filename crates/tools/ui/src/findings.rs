//! The one list of findings of a place: those of its poll, of its check, and about milepost's own view. The list, the view of a
//! reader, the webhooks and the metrics all read it. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_ops::assess::visibility::{self, Obstacles};
use milepost_ops::doctor::FixFlags;
use milepost_ops::recorded::Freshness;

use crate::marks::Marks;
use crate::model::{Checks, Finding, Place, Statuses};
use crate::shared::Seen;

/// In each list, the most severe finding comes first, and those that people have marked come last.
#[derive(Default)]
pub(crate) struct Findings {
    /// Most readers have only the notices of the check, which are not copied.
    checks: Option<Arc<Checks>>,
    merged: BTreeMap<String, Vec<Finding>>,
    general: Vec<Finding>,
}

impl Findings {
    pub(crate) fn new(
        place: &Place,
        poll: &Seen<Statuses>,
        checks: &Seen<Checks>,
        marks: &Marks,
        now_ms: i64,
    ) -> Self {
        let mut merged = poll.value.as_ref().map(|poll| BTreeMap::clone(&poll.findings)).unwrap_or_default();
        for (reader, check) in checks.value.iter().flat_map(|checks| &checks.readers) {
            if merged.contains_key(reader) || (!check.findings.is_empty() && marks.may_concern(reader)) {
                merged.entry(reader.clone()).or_default().extend_from_slice(&check.findings);
            }
        }
        for (reader, findings) in &mut merged {
            marks.apply(place, Some(reader), findings, now_ms);
        }

        let mut general = of_visibility(place, poll, checks);
        general.extend(checks.value.iter().flat_map(|checks| checks.general.iter().cloned()));
        marks.apply(place, None, &mut general, now_ms);
        Self { checks: checks.value.clone(), merged, general }
    }

    /// The findings about a reader, or else about the place. `None` for a reader that nothing has judged yet.
    pub(crate) fn of(&self, reader: Option<&str>) -> Option<&[Finding]> {
        let Some(reader) = reader else { return Some(&self.general) };
        let checked = || self.checks.as_ref()?.readers.get(reader).map(|check| &check.findings);
        self.merged.get(reader).or_else(checked).map(Vec::as_slice)
    }

    /// The findings about the place, and then those of each reader that has any.
    pub(crate) fn all(&self) -> impl Iterator<Item = (Option<&str>, &[Finding])> {
        let checked = self
            .checks
            .iter()
            .flat_map(|checks| &checks.readers)
            .map(|(reader, check)| (reader, &check.findings));
        let only_checked =
            checked.filter(|(reader, findings)| !findings.is_empty() && !self.merged.contains_key(*reader));
        let of_readers = self
            .merged
            .iter()
            .chain(only_checked)
            .map(|(reader, findings)| (Some(reader.as_str()), &findings[..]));
        [(None, &self.general[..])].into_iter().chain(of_readers)
    }

    /// Lets the findings about the place keep the times at which an earlier list first had them.
    pub(crate) fn continue_from(&mut self, earlier: &Self, now_ms: i64) {
        for finding in self.general.iter_mut().filter(|finding| finding.since_ms.is_none()) {
            let same = earlier.general.iter().find(|before| before.rule == finding.rule);
            finding.since_ms = Some(same.and_then(|before| before.since_ms).unwrap_or(now_ms));
        }
    }
}

/// The findings of one reader whose own check is newer than that of the list.
pub(crate) fn of_reader(
    place: &Place,
    reader: &str,
    poll: &Seen<Statuses>,
    checked: &[Finding],
    marks: &Marks,
    now_ms: i64,
) -> Vec<Finding> {
    let polled = poll.value.as_ref().and_then(|poll| poll.findings.get(reader));
    let mut findings: Vec<Finding> = polled.into_iter().flatten().chain(checked).cloned().collect();
    marks.apply(place, Some(reader), &mut findings, now_ms);
    findings
}

fn of_visibility(place: &Place, poll: &Seen<Statuses>, checks: &Seen<Checks>) -> Vec<Finding> {
    let renewal_failure = place.renewal.problem();
    let mut obstacles = Obstacles {
        renewal_failure: renewal_failure.as_deref(),
        poll_failure: poll.problem.as_ref().map(|problem| problem.message.as_str()),
        ..Obstacles::default()
    };
    if let Some(statuses) = &poll.value {
        let failed = checks.problem.as_ref().map(|problem| problem.message.as_str());
        obstacles.poll_gaps = &statuses.problems;
        obstacles.unguarded = Some(&statuses.unguarded);
        obstacles.check_failure = failed.or_else(|| checks.value.as_ref()?.unreachable.as_deref());
        obstacles.check_refusal = checks.value.as_ref().and_then(|checks| checks.refusal.as_deref());
        obstacles.is_recorder_behind = !place.recorder.as_ref().is_none_or(Freshness::is_current);
    }
    visibility::findings(&obstacles)
        .iter()
        .map(|finding| Finding::new(finding, &FixFlags::default()))
        .collect()
}
