//! Whether an alert has ended, and how. Pure.

use std::collections::HashMap;

use milepost_doctor::{LOST_OFFSETS, NEAR_EXPIRY, is_about_position, over_time, visibility};
use serde::{Deserialize, Serialize};

use super::alerts::{Alert, lane_id, number};
use crate::collector::Board;
use crate::model::{Acknowledged, Check, Finding, ReaderStatus, SKIPPED, Why};

/// What the boards say about an alert that is not among their alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It may be there.
    None,
    /// A poll or check at this time would have shown it.
    Absent(i64, Outcome),
    Acknowledged(Acknowledged),
}

/// How an alert has ended, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    /// Its reader or cluster no longer has it.
    Cleared,
    /// The danger is over, but the reader may not have read the records.
    Unknown,
    /// Its reader no longer exists, or milepost may no longer see it.
    Gone,
    /// The danger has become a loss.
    Lost,
}

/// Finds the evidence about many alerts on the same boards.
pub(super) struct Witness<'a> {
    boards: &'a [Board],
    /// By place, filled when the first alert needs it.
    rows: Vec<std::cell::OnceCell<HashMap<&'a str, &'a ReaderStatus>>>,
}

impl<'a> Witness<'a> {
    pub(super) fn new(boards: &'a [Board]) -> Self {
        Self { boards, rows: boards.iter().map(|_| Default::default()).collect() }
    }

    pub(super) fn about(&self, alert: &Alert) -> Evidence {
        let board = self.boards.iter().find(|board| board.place.name == alert.cluster);
        let findings = board.and_then(|board| board.findings.of(alert.reader.as_deref())).unwrap_or_default();
        // Open findings come first. One that is open, but too mild to be an alert, ends the alert as if it were gone.
        match findings.iter().find(|finding| finding.rule == alert.rule) {
            Some(Finding { acknowledged: Some(by), .. }) => Evidence::Acknowledged(Acknowledged::clone(by)),
            _ => self.absence(alert).unwrap_or(Evidence::None),
        }
    }

    /// What has become of the records at which the reader of this alert stood. `None`: the poll does not tell.
    pub(super) fn fate(&self, alert: &Alert) -> Option<Outcome> {
        let (_, row) = self.find(alert).filter(|_| !alert.positions.is_empty())?;
        let row = row.filter(|row| row.unknown.is_none())?;
        let (mut worst, mut found) = (Outcome::Cleared, 0);
        for lane in &row.lanes {
            let Ok(index) = alert.positions.binary_search_by_key(&lane_id(lane), |(id, _)| *id) else {
                continue;
            };
            let kept = number(lane.start.as_ref())?..=number(lane.end.as_ref())?;
            // Between two polls, a reader that jumps over deleted records looks like one that reads them just in time.
            if lane.has_lost {
                return Some(Outcome::Lost);
            } else if !kept.contains(&alert.positions[index].1) {
                worst = Outcome::Unknown;
            }
            found += 1;
        }
        Some(if found < alert.positions.len() { Outcome::Unknown } else { worst })
    }

    /// The alert's board if its last poll has succeeded, and its reader there.
    fn find(&self, alert: &Alert) -> Option<(&'a Board, Option<&'a ReaderStatus>)> {
        let (source, board) =
            self.boards.iter().enumerate().find(|(_, board)| board.place.name == alert.cluster)?;
        let poll = board.poll.value.as_ref().filter(|_| board.poll.problem.is_none())?;
        let rows =
            || self.rows[source].get_or_init(|| poll.rows.iter().map(|row| (&*row.name, row)).collect());
        Some((board, alert.reader.as_deref().and_then(|reader| rows().get(reader).copied())))
    }

    fn absence(&self, alert: &Alert) -> Option<Evidence> {
        let (board, row) = self.find(alert)?;
        let (poll, reader) = (board.poll.value.as_ref()?, alert.reader.as_deref());
        if visibility::includes(&alert.rule) {
            return Some(Evidence::Absent(board.poll.time_ms, Outcome::Cleared));
        }
        // A worse finding can replace a finding.
        let otherwise = if row.is_some_and(|row| row.has_lost) { Outcome::Lost } else { Outcome::Cleared };
        if row.map_or(!poll.problems.is_empty(), |row| row.unknown.is_some()) {
            return None;
        }
        // Other systems can delete from the middle of a log, or replace a reader, and no poll shows it.
        let at_best = if board.place.is_kafka() { Outcome::Cleared } else { Outcome::Unknown };
        let polled = |outcome| Some(Evidence::Absent(board.poll.time_ms, outcome));
        let check = reader.and_then(|reader| board.checks.value.as_ref()?.readers.get(reader));
        // An expiry ends the warning of it, and a consumer's first commit ends the lack of offsets. Neither is good news.
        if alert.rule == NEAR_EXPIRY && check.is_some_and(Check::has_lost_offsets) {
            return polled(Outcome::Lost);
        }
        if alert.rule == LOST_OFFSETS && has_skips(board, reader) {
            return polled(Outcome::Unknown);
        }
        match (row, reader) {
            (None, Some(_)) => return polled(Outcome::Gone),
            (Some(row), _) if alert.lane.is_some() => {
                return match row.lanes.iter().find(|lane| Some(&lane.name) == alert.lane.as_ref()) {
                    Some(lane) if lane.has_lost => polled(Outcome::Lost),
                    Some(lane)
                        if lane.loss.why().or(lane.unknown_limit).is_some_and(hides_margin)
                            && lane.lag.amount() != Some(0) =>
                    {
                        None
                    }
                    Some(_) if !has_skips(board, reader) => polled(at_best),
                    _ => polled(Outcome::Unknown),
                };
            }
            (Some(_), _) if is_of_poll(&alert.rule) => return polled(otherwise),
            _ => {}
        }
        let checks = board.checks.value.as_ref().filter(|_| board.checks.problem.is_none())?;
        checks.can_tell(reader, &alert.rule).then_some(Evidence::Absent(board.checks.time_ms, otherwise))
    }
}

/// Whether each poll decides the findings of this rule.
fn is_of_poll(rule: &str) -> bool {
    is_about_position(rule) || over_time::ALL.iter().any(|info| info.id == rule)
}

/// A margin needs no rates.
const fn hides_margin(why: Why) -> bool {
    !matches!(why, Why::NoRates | Why::FarAhead | Why::Tombstones)
}

/// A skip ends a danger too, without a read.
fn has_skips(board: &Board, reader: Option<&str>) -> bool {
    board.checks.value.iter().flat_map(|checks| checks.findings(reader)).any(|one| one.rule == SKIPPED)
}
