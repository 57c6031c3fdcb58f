//! The findings of a place as alerts: one for each rule and reader. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_doctor::LOST_OFFSETS;
use milepost_doctor::over_time::NEAR_LOSS;
use serde::{Deserialize, Serialize};

use crate::collector::Board;
use crate::model::{Finding, Lane, Point, SKIPPED, Severity, When, by_rule};
use crate::stable_hash;
use crate::views::words;

/// The rule about a position before the start of its log.
const LOST: &str = "below-log-start";
/// The most characters of a text in an alert.
const TEXT_CHARS_MAX: usize = 2_000;

/// All findings of one rule about one reader, or about a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Alert {
    /// The same for the same cluster, reader and rule.
    pub(super) id: u64,
    pub(super) cluster: String,
    pub(super) reader: Option<String>,
    pub(super) rule: String,
    pub(super) severity: Severity,
    /// What is lost, or will be.
    pub(super) cost: String,
    pub(super) fix: String,
    /// The command that shows the records in question.
    #[serde(skip)]
    pub(super) read: Option<String>,
    /// Since when the first of its findings holds.
    #[serde(skip)]
    pub(super) holds_since_ms: Option<i64>,
    /// When records may be deleted, and where.
    pub(super) loss_ms: Option<i64>,
    pub(super) lane: Option<String>,
    /// The reader's positions in all lanes that are in danger, sorted by [`lane_id`].
    pub(super) positions: Vec<(u64, u64)>,
    /// Whether it is news even if it ends before it is sent.
    pub(super) is_lasting: bool,
    /// The events that caused its skips, or removed its offsets. Another one is news, although the alert has not ended.
    pub(super) events: BTreeSet<String>,
}

/// The alerts of a board with at least this severity.
pub(super) fn of_board(board: &Board, least: Severity) -> Vec<Arc<Alert>> {
    let mut alerts = Vec::new();
    for (reader, findings) in board.findings.all() {
        if findings.first().is_none_or(|worst| worst.severity < least) {
            continue;
        }
        let wanted =
            by_rule(findings).into_iter().filter(|alike| alike[0].is_open() && alike[0].severity >= least);
        alerts.extend(wanted.map(|alike| Arc::new(alert(board, reader, &alike))));
    }
    alerts
}

/// `alike` has the findings of one rule, the most severe first.
fn alert(board: &Board, reader: Option<&str>, alike: &[&Finding]) -> Alert {
    let first = alike[0];
    let cluster = &board.place.name;
    let check = reader.and_then(|reader| board.checks.value.as_ref()?.readers.get(reader));

    let fix = crate::model::fix_of(alike).unwrap_or(&first.fix).to_owned();
    // Half a command would do something else.
    let fix = if fix.chars().count() > TEXT_CHARS_MAX { "the page has the command".to_owned() } else { fix };
    let skips = check.filter(|_| first.rule == SKIPPED).into_iter().flat_map(|check| &check.skips);

    let mut alert = Alert {
        id: stable_hash([cluster, first.rule].into_iter().chain(reader)),
        cluster: cluster.clone(),
        reader: reader.map(str::to_owned),
        rule: first.rule.to_owned(),
        severity: first.severity,
        cost: words::shortened(&cost(alike), TEXT_CHARS_MAX),
        fix,
        read: first.read.clone().filter(|read| read.chars().count() <= TEXT_CHARS_MAX),
        holds_since_ms: alike.iter().filter_map(|finding| finding.since_ms).min(),
        loss_ms: first.loss_ms,
        lane: None,
        positions: Vec::new(),
        is_lasting: first.rule == LOST,
        events: skips.filter_map(|skip| skip.event.clone()).collect(),
    };
    if first.rule == LOST_OFFSETS {
        alert.events = check.map(|check| check.removals.clone()).unwrap_or_default();
    }
    if first.rule == NEAR_LOSS.id {
        alert.lane.clone_from(&first.lane);
        alert.positions = positions_in_danger(board, reader);
    }
    alert
}

/// The total comes first, because the first finding may be the smallest.
fn cost(alike: &[&Finding]) -> String {
    let Finding { message, why, .. } = alike[0];
    if alike.len() == 1 {
        return format!("{message}; {why}");
    }
    let missed: Option<u64> = alike.iter().map(|finding| finding.missed_records).sum();
    let total = match missed {
        // The finding about a skip has the total of its event.
        Some(missed) if alike[0].rule != SKIPPED => {
            format!("up to {} records in all: ", words::number(missed))
        }
        _ => String::new(),
    };
    format!("{total}{message} (and {} more like this); {why}", alike.len() - 1)
}

/// They tell later whether the reader has passed these records in time.
fn positions_in_danger(board: &Board, reader: Option<&str>) -> Vec<(u64, u64)> {
    let row =
        board.poll.value.iter().flat_map(|poll| &poll.rows).find(|row| Some(row.name.as_str()) == reader);
    let lanes = row.into_iter().flat_map(|row| &row.lanes);
    let in_danger =
        lanes.filter(|lane| !lane.has_lost && lane.loss != When::Never && lane.lag.amount() != Some(0));

    let mut positions: Vec<_> =
        in_danger.filter_map(|lane| Some((lane_id(lane), number(lane.position.as_ref())?))).collect();
    positions.sort_unstable();
    positions
}

pub(super) fn lane_id(lane: &Lane) -> u64 {
    stable_hash([lane.name.as_str()])
}

pub(super) fn number(point: Option<&Point>) -> Option<u64> {
    point?.number
}
