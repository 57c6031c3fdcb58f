//! Filters, sorts and counts the lines of the list. Pure.

use std::cmp::{Ordering, Reverse};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use milepost_doctor::LOST_OFFSETS;
use milepost_ops::monitor::{Lag, Why};
use serde::Serialize;

use crate::collector::{Board, Version};
use crate::lock;
use crate::model::{CatchUp, Check, Finding, Lane, Place, ReaderStatus, SKIPPED, Severity, Skip, When};
use crate::people::{Act, Rights};
use crate::query::{Query, Show, Sort};

/// The lines of one view. More would only make it slow.
pub(crate) const PAGE_LINES: usize = 100;
const SHOWS: [Show; 4] = [Show::Losing, Show::AtRisk, Show::Behind, Show::Unknown];

/// A reader, with what `doctor` knows about it.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct Line<'a> {
    pub(crate) source: usize,
    pub(crate) cluster: &'a str,
    #[serde(flatten)]
    pub(crate) row: &'a ReaderStatus,
    /// Whether its values are from before a failed poll, or incomplete.
    pub(crate) is_grey: bool,
    pub(crate) expiry: When,
    /// `None` until it has been judged.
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
        (source, place): (usize, &'a Place),
        row: &'a ReaderStatus,
        check: Option<&'a Check>,
        findings: Option<&'a [Finding]>,
        has_failed: bool,
    ) -> Self {
        let expiry =
            if row.expiry.why().is_some() { check.map_or(row.expiry, |one| one.expiry) } else { row.expiry };
        Self {
            source,
            cluster: &place.name,
            row,
            is_grey: has_failed || row.unknown.is_some(),
            expiry,
            findings,
            skips: check.map_or(&[], |check| &check.skips),
        }
    }

    fn of(boards: &'a [Board], entry: &Entry) -> Self {
        let board = &boards[entry.source];
        let row = entry.row(boards);
        let check = board.checks.value.as_ref().and_then(|checks| checks.readers.get(&row.name));
        Self::new(
            (entry.source, &board.place),
            row,
            check,
            board.findings.of(Some(&row.name)),
            board.poll.problem.is_some(),
        )
    }

    /// The findings that nobody has acknowledged, the most severe first.
    pub(crate) fn open_findings(&self) -> impl Iterator<Item = &'a Finding> + use<'a> {
        self.findings.into_iter().flatten().take_while(|one| one.is_open())
    }

    pub(crate) fn finding(&self) -> Option<&'a Finding> {
        self.open_findings().next()
    }

    fn severity(&self) -> Option<Severity> {
        self.finding().map(|finding| finding.severity)
    }

    pub(crate) fn has_skipped(&self) -> bool {
        self.open_findings().any(|one| one.rule == SKIPPED)
    }

    pub(crate) fn has_lost_offsets(&self) -> bool {
        self.open_findings().any(|finding| finding.rule == LOST_OFFSETS)
    }

    /// Whether it has an open warning or critical finding.
    pub(crate) fn needs_action(&self) -> bool {
        self.severity().is_some_and(|severity| severity > Severity::Notice)
    }

    pub(crate) fn has_lost(&self) -> bool {
        let is_loss = |finding: &Finding| {
            finding.severity > Severity::Notice && finding.rule != SKIPPED && finding.missed_records.is_some()
        };
        self.open_findings().any(is_loss) || (self.row.has_lost && self.needs_action())
    }

    /// Whether it moves, and retention deletes records before it at the same time.
    pub(crate) fn is_being_overtaken(&self) -> bool {
        let is_at_the_limit =
            |finding: &Finding| finding.loss_ms.is_some_and(|loss_ms| loss_ms <= self.row.read_ms);
        let is_moving = self.row.consumed_per_second.get().is_some_and(|rate| rate > 0.0);
        is_moving && (self.has_lost() || (self.has_skipped() && self.open_findings().any(is_at_the_limit)))
    }

    fn is_losing(&self) -> bool {
        self.has_lost() || self.has_skipped() || self.has_lost_offsets()
    }

    /// When it loses records or its position. An unknown expiry does not hide that it keeps up.
    pub(crate) fn trouble(&self) -> When {
        if self.expiry.why().is_some() { self.row.loss } else { self.row.loss.min(self.expiry) }
    }

    /// Whether a lane may lose records before that.
    pub(crate) fn may_be_sooner(&self) -> bool {
        self.row.unknown_loss().is_some()
    }

    /// Only findings colour a line.
    pub(crate) fn health(&self) -> Health {
        match self.severity() {
            Some(Severity::Critical) => Health::Critical,
            Some(Severity::Warning) => Health::AtRisk,
            Some(Severity::Notice) | None if self.is(Show::Unknown) => Health::Unknown,
            Some(Severity::Notice) | None => Health::Well,
        }
    }

    fn is(&self, show: Show) -> bool {
        match show {
            Show::Losing => self.is_losing(),
            Show::AtRisk => self.needs_action() && !self.is_losing(),
            Show::Behind => self.row.catch_up == CatchUp::Never,
            Show::Unknown => {
                self.is_grey
                    || matches!(self.row.lag, Lag::Unknown(_) | Lag::BeyondEnd)
                    || self.has_unguarded_lane()
            }
        }
    }

    /// Whether records wait, and no warning could precede their loss. A near loss needs no rates.
    fn has_unguarded_lane(&self) -> bool {
        self.row.lanes.iter().any(|lane| match lane.loss.why().or(lane.unknown_limit) {
            None | Some(Why::NoRates | Why::FarAhead) => false,
            Some(Why::NoPosition) => true,
            Some(_) => lane.lag.amount() != Some(0),
        })
    }

    /// All that the filter finds, in lower case, a line each.
    fn text(&self, place: &Place) -> String {
        let mut words = vec![self.row.name.as_str()];
        words.extend(self.row.state.as_deref());
        words.extend(self.row.lanes.iter().map(|lane| place.topic(&lane.name)));
        words.dedup();
        let mut rules: Vec<&str> = self.findings.into_iter().flatten().map(|finding| finding.rule).collect();
        rules.dedup();
        let rules = rules.join("\n");
        format!("{}\n{rules}\n{}", words.join("\n"), rules.replace('-', " ")).to_lowercase()
    }

    /// The most notable first.
    fn compare(&self, other: &Self, sort: Sort) -> Ordering {
        let rate =
            |one: Option<f64>, other: Option<f64>| other.unwrap_or(-1.0).total_cmp(&one.unwrap_or(-1.0));
        let (own, theirs) = (self.row, other.row);
        let urgency = |line: &Self| {
            let severity = line.severity().filter(|severity| *severity > Severity::Notice);
            (!line.is_losing(), Reverse(severity), to_the_minute(line.trouble()))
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

/// So that lines with the same fate do not change places at each refresh.
const fn to_the_minute(when: When) -> When {
    if let When::At(ms) = when { When::At(ms / 60_000) } else { when }
}

/// Sorts the lane that loses records first before the others.
pub(crate) fn urgency(lane: &Lane) -> (bool, When, Reverse<Option<u64>>) {
    (!lane.has_lost, to_the_minute(lane.loss), Reverse(lane.lag.amount()))
}

/// Where a reader is on the boards, and in which parts of the list.
struct Entry {
    source: usize,
    row: usize,
    shows: [bool; SHOWS.len()],
}

impl Entry {
    fn row<'a>(&self, boards: &'a [Board]) -> &'a ReaderStatus {
        &boards[self.source].poll.value.as_ref().expect("the index is of these boards").rows[self.row]
    }
}

/// What the lists of all people have in common, so that a request costs little however many readers there are.
#[derive(Default)]
pub(crate) struct Index {
    versions: Vec<Version>,
    entries: Vec<Entry>,
    /// The entries in each order that somebody has asked for.
    orders: Mutex<BTreeMap<Sort, Arc<[usize]>>>,
    /// [`Line::text`] of each entry.
    texts: OnceLock<Vec<String>>,
}

impl Index {
    pub(crate) fn new(boards: &[Board]) -> Self {
        let mut entries = Vec::new();
        for (source, board) in boards.iter().enumerate() {
            for row in 0..board.poll.value.as_ref().map_or(0, |poll| poll.rows.len()) {
                let entry = Entry { source, row, shows: Default::default() };
                let line = Line::of(boards, &entry);
                entries.push(Entry { shows: SHOWS.map(|show| line.is(show)), ..entry });
            }
        }
        Self { versions: boards.iter().map(Board::version).collect(), entries, ..Self::default() }
    }

    pub(crate) fn is_of(&self, boards: &[Board]) -> bool {
        boards.iter().map(Board::version).eq(self.versions.iter().cloned())
    }

    fn order(&self, boards: &[Board], sort: Sort) -> Arc<[usize]> {
        let sorted = || {
            let lines: Vec<Line<'_>> = self.entries.iter().map(|entry| Line::of(boards, entry)).collect();
            let mut order: Vec<usize> = (0..lines.len()).collect();
            order.sort_by(|one, other| lines[*one].compare(&lines[*other], sort));
            order.into()
        };
        Arc::clone(lock(&self.orders).entry(sort).or_insert_with(sorted))
    }

    fn texts(&self, boards: &[Board]) -> &[String] {
        let text = |entry: &Entry| Line::of(boards, entry).text(&boards[entry.source].place);
        self.texts.get_or_init(|| self.entries.iter().map(text).collect())
    }
}

/// One view of the list.
pub(crate) struct Listing<'a> {
    /// The number of all readers that the person may see in the chosen clusters, and of those in each part.
    pub(crate) total: usize,
    pub(crate) parts: [(Show, usize); SHOWS.len()],
    /// The number of those that pass the filters.
    pub(crate) matching: usize,
    /// From 1.
    pub(crate) page: usize,
    pub(crate) lines: Vec<Line<'a>>,
}

impl<'a> Listing<'a> {
    pub(crate) fn new(boards: &'a [Board], index: &Index, query: &Query, rights: &Rights<'_>) -> Self {
        let text = query.q.as_deref().unwrap_or_default().trim().to_lowercase();
        let texts = if text.is_empty() { &[] } else { index.texts(boards) };
        // Whether each place is chosen, open to this person as a whole, and named by the filter.
        let of_place = |board: &Board| {
            let name = &board.place.name;
            let is_chosen = query.cluster.as_ref().is_none_or(|chosen| chosen == name);
            (is_chosen, rights.allows(Act::Look, name, None), text.is_empty() || name.to_lowercase() == text)
        };
        let places: Vec<_> = boards.iter().map(of_place).collect();
        let (mut total, mut parts, mut found) = (0, SHOWS.map(|show| (show, 0)), Vec::new());
        for at in index.order(boards, query.sort.unwrap_or_default()).iter().copied() {
            let entry = &index.entries[at];
            let ((is_chosen, is_open, is_named), cluster) =
                (places[entry.source], &boards[entry.source].place.name);
            if !is_chosen || !(is_open || rights.allows(Act::Look, cluster, Some(&entry.row(boards).name))) {
                continue;
            }
            total += 1;
            let mut is_shown = query.show.is_none();
            for ((show, count), _) in parts.iter_mut().zip(entry.shows).filter(|(_, is_in)| *is_in) {
                *count += 1;
                is_shown |= query.show == Some(*show);
            }
            if is_shown && (is_named || texts[at].contains(&text)) {
                found.push(entry);
            }
        }
        if query.reverse == Some(true) {
            found.reverse();
        }
        let page = query.page.unwrap_or(1).clamp(1, found.len().div_ceil(PAGE_LINES).max(1));
        let shown = found.iter().skip((page - 1) * PAGE_LINES).take(PAGE_LINES);
        Self {
            total,
            parts,
            matching: found.len(),
            page,
            lines: shown.map(|entry| Line::of(boards, entry)).collect(),
        }
    }
}
