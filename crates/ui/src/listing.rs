//! Filters, sorts and counts the lines of the list. Pure.

use std::cmp::{Ordering, Reverse};

use milepost_ops::monitor::{Lag, NEAR_MS, Why};
use serde::Serialize;

use crate::collector::Board;
use crate::model::{CatchUp, Check, Finding, Lane, ReaderStatus, Severity, Skip, When};
use crate::query::{Query, Show, Sort};

/// The lines of one view. More would only make it slow.
pub(crate) const PAGE_LINES: usize = 100;
/// The rule of `doctor` about records that a reader has passed.
const SKIPPED: &str = "skipped-records";

/// A reader, with what `doctor` knows about it.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct Line<'a> {
    pub(crate) source: usize,
    #[serde(flatten)]
    pub(crate) row: &'a ReaderStatus,
    /// Whether its values are from before a failed poll, or incomplete.
    pub(crate) is_grey: bool,
    pub(crate) expiry: When,
    /// `None` until `doctor` has seen it.
    pub(crate) findings: Option<&'a [Finding]>,
    pub(crate) skips: &'a [Skip],
}

/// How a reader is, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Health {
    Critical,
    AtRisk,
    Unknown,
    Well,
}

impl<'a> Line<'a> {
    pub(crate) fn new(
        source: usize,
        row: &'a ReaderStatus,
        check: Option<&'a Check>,
        has_failed: bool,
    ) -> Self {
        let expiry =
            if row.expiry.why().is_some() { check.map_or(row.expiry, |one| one.expiry) } else { row.expiry };
        let findings = check.map(|check| &check.findings[..]);
        Self {
            source,
            row,
            is_grey: has_failed || row.unknown.is_some(),
            expiry,
            findings,
            skips: check.map_or(&[], |check| &check.skips),
        }
    }

    pub(crate) fn finding(&self) -> Option<&'a Finding> {
        self.findings?.first()
    }

    fn severity(&self) -> Option<Severity> {
        self.finding().map(|finding| finding.severity)
    }

    pub(crate) fn has_skipped(&self) -> bool {
        self.findings.is_some_and(|all| all.iter().any(|one| one.rule == SKIPPED))
    }

    fn is_losing(&self) -> bool {
        self.row.has_lost || self.has_skipped()
    }

    /// When it loses records or its position. An unknown expiry does not hide that it keeps up.
    pub(crate) fn trouble(&self) -> When {
        if self.expiry.why().is_some() { self.row.loss } else { self.row.loss.min(self.expiry) }
    }

    /// Whether a lane may lose records before that.
    pub(crate) fn may_be_sooner(&self) -> bool {
        self.row.unknown_loss().is_some()
    }

    fn is_at_risk(&self, now_ms: i64) -> bool {
        !self.is_losing() && self.trouble() <= When::At(now_ms + NEAR_MS)
    }

    pub(crate) fn health(&self, now_ms: i64) -> Health {
        if self.is_losing() || self.severity() == Some(Severity::Critical) {
            Health::Critical
        } else if self.is_at_risk(now_ms) || self.severity() == Some(Severity::Warning) {
            Health::AtRisk
        } else if self.is(Show::Unknown, now_ms) {
            Health::Unknown
        } else {
            Health::Well
        }
    }

    fn is(&self, show: Show, now_ms: i64) -> bool {
        match show {
            Show::Losing => self.is_losing(),
            Show::AtRisk => self.is_at_risk(now_ms),
            Show::Behind => self.row.catch_up == CatchUp::Never,
            Show::Unknown => {
                self.is_grey
                    || matches!(self.row.lag, Lag::Unknown(_) | Lag::BeyondEnd)
                    || (self.may_be_sooner() && self.row.lag.amount() > Some(0))
                    || self.row.lanes.iter().any(|lane| lane.loss == When::Unknown(Why::NoPosition))
            }
        }
    }

    /// `text` is in lower case.
    fn mentions(&self, text: &str) -> bool {
        let rules = self.findings.into_iter().flatten().map(|finding| finding.rule.replace('-', " "));
        let mut all =
            [&self.row.name].into_iter().chain(&self.row.state).map(|one| one.to_lowercase()).chain(rules);
        text.is_empty() || all.any(|one| one.contains(text))
    }

    /// The most notable first.
    fn compare(&self, other: &Self, sort: Sort) -> Ordering {
        let rate =
            |one: Option<f64>, other: Option<f64>| other.unwrap_or(-1.0).total_cmp(&one.unwrap_or(-1.0));
        let (own, theirs) = (self.row, other.row);
        let urgency = |line: &Self| {
            // To the minute, so that lines with the same fate do not change places at each refresh.
            let trouble =
                if let When::At(ms) = line.trouble() { When::At(ms / 60_000) } else { line.trouble() };
            let severity = line.severity();
            (!line.is_losing(), severity != Some(Severity::Critical), trouble, Reverse(severity))
        };
        let first = match sort {
            Sort::Trouble => urgency(self).cmp(&urgency(other)),
            Sort::Name => Ordering::Equal,
            Sort::State => own.state.cmp(&theirs.state),
            Sort::Lag => theirs.lag.amount().cmp(&own.lag.amount()),
            Sort::TimeLag => theirs.time_lag_ms.get().cmp(&own.time_lag_ms.get()),
            Sort::Read => rate(own.consumed_per_second.get(), theirs.consumed_per_second.get()),
            Sort::Written => rate(own.produced_per_second.get(), theirs.produced_per_second.get()),
            Sort::CatchUp => theirs.catch_up.cmp(&own.catch_up),
            Sort::Expiry => self.expiry.cmp(&other.expiry),
            Sort::Finding => other.severity().cmp(&self.severity()),
        };
        first.then_with(|| (&own.name, self.source).cmp(&(&theirs.name, other.source)))
    }
}

/// Sorts the lane that loses records first before the others.
pub(crate) fn urgency(lane: &Lane) -> (bool, When, Reverse<Option<u64>>) {
    (!lane.has_lost, lane.loss, Reverse(lane.lag.amount()))
}

/// One view of the list.
pub(crate) struct Listing<'a> {
    /// The number of all readers, and of those in each part.
    pub(crate) total: usize,
    pub(crate) parts: [(Show, usize); 4],
    /// The number of those that pass the filters.
    pub(crate) matching: usize,
    /// From 1.
    pub(crate) page: usize,
    pub(crate) lines: Vec<Line<'a>>,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(boards: &'a [Board], query: &Query, now_ms: i64) -> Self {
        let mut lines = Vec::new();
        for (source, board) in boards.iter().enumerate() {
            let check = |row: &ReaderStatus| board.checks.value.as_ref()?.readers.get(&row.name);
            let rows = board.poll.value.iter().flat_map(|poll| &poll.rows);
            lines.extend(rows.map(|row| Line::new(source, row, check(row), board.poll.problem.is_some())));
        }
        let count = |show| (show, lines.iter().filter(|line| line.is(show, now_ms)).count());
        let (total, parts) =
            (lines.len(), [Show::Losing, Show::AtRisk, Show::Behind, Show::Unknown].map(count));
        let text = query.q.as_deref().unwrap_or_default().trim().to_lowercase();
        lines.retain(|line| query.show.is_none_or(|show| line.is(show, now_ms)) && line.mentions(&text));
        let sort = query.sort.unwrap_or_default();
        let compare = |one: &Line<'a>, other: &Line<'a>| {
            if query.reverse == Some(true) { other.compare(one, sort) } else { one.compare(other, sort) }
        };
        let matching = lines.len();
        let page = query.page.unwrap_or(1).clamp(1, matching.div_ceil(PAGE_LINES).max(1));
        if matching > page * PAGE_LINES {
            lines.select_nth_unstable_by(page * PAGE_LINES, compare);
            lines.truncate(page * PAGE_LINES);
        }
        lines.sort_unstable_by(compare);
        Self { total, parts, matching, page, lines: lines.split_off((page - 1) * PAGE_LINES) }
    }
}
