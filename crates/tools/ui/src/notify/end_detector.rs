//! Decides whether an alert has ended, and how. This module does no I/O.
//!
//! An alert can vanish from the boards only because a poll has failed. So it ends only on evidence: a poll or
//! check that would have shown its finding, and does not.
//!
//! A [`Board`] has the last *poll* of a cluster, which reads positions, and its last *check*, which applies
//! the rules of `doctor`. A *row* is the status of one reader in a poll.

use std::cell::OnceCell;
use std::collections::HashMap;

use milepost_doctor::{LOST_OFFSETS, NEAR_EXPIRY, is_about_position, over_time, visibility};
use serde::{Deserialize, Serialize};

use super::alerts::{Alert, lane_id, point_number};
use crate::board::Board;
use crate::model::{Acknowledged, Check, ReaderStatus, SKIPPED, Statuses, Why};

/// What the boards say about an alert that they no longer raise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The boards cannot tell, so the finding may still hold.
    None,
    /// The poll holds a finding about the reader back, which may be the finding of the alert.
    Unconfirmed,
    /// A poll or check at this time would have shown the finding, and did not.
    Absent { time_ms: i64, outcome: Outcome },
    /// The finding still holds, but a person has acknowledged or silenced it.
    Acknowledged(Acknowledged),
}

/// How an alert has ended, the best outcome first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    /// The reader or cluster no longer has the finding.
    Cleared,
    /// The danger is over, but the reader may not have read the records.
    Unknown,
    /// The reader no longer exists, or milepost may no longer see it.
    Gone,
    /// The danger has become a loss.
    Lost,
}

/// Looks for evidence that alerts have ended. One detector serves many alerts on the same boards.
pub(super) struct EndDetector<'a> {
    boards: &'a [Board],
    /// For each board, its readers by name. A map is built when the first alert needs it.
    rows_by_name: Vec<OnceCell<HashMap<&'a str, &'a ReaderStatus>>>,
}

/// The last poll of an alert's cluster, which has succeeded.
struct LastPoll<'a> {
    board: &'a Board,
    statuses: &'a Statuses,
    /// The alert's reader. It is `None` if the poll lacks the reader, or if the alert is about the cluster.
    row: Option<&'a ReaderStatus>,
}

impl<'a> EndDetector<'a> {
    pub(super) fn new(boards: &'a [Board]) -> Self {
        Self { boards, rows_by_name: boards.iter().map(|_| OnceCell::new()).collect() }
    }

    /// Explains why the boards no longer raise this alert.
    pub(super) fn evidence(&self, alert: &Alert) -> Evidence {
        let board = self.boards.iter().find(|board| board.cluster.name == alert.cluster);
        let findings =
            board.and_then(|board| board.findings.about(alert.reader.as_deref())).unwrap_or_default();

        // Open findings come first in the list, so this finding is acknowledged only if all findings of the
        // rule are.
        let finding = findings.iter().find(|finding| {
            finding.rule == alert.rule && (alert.topic.is_none() || finding.lane == alert.topic)
        });
        if let Some(by) = finding.and_then(|finding| finding.acknowledged.as_deref()) {
            return Evidence::Acknowledged(by.clone());
        }

        // A final acknowledgement has ended the findings, unless these have begun after it.
        if finding.is_none()
            && let Some(by) =
                board.and_then(|board| board.findings.accepted_by(alert.reader.as_deref(), &alert.rule))
            && alert.holds_since_ms.is_none_or(|since_ms| since_ms <= by.time_ms)
        {
            return Evidence::Acknowledged(by.clone());
        }

        // An open finding that is too mild to be an alert ends the alert in the same way as a finding that is
        // gone.
        self.evidence_of_absence(alert)
    }

    /// Tells what has become of the records at which the reader stood when the alert last saw it in danger.
    /// Returns `None` if the alert has no positions, or if the last poll does not tell.
    pub(super) fn fate_of_records(&self, alert: &Alert) -> Option<Outcome> {
        let poll = self.last_poll(alert)?;
        let row = poll.row?;
        if alert.positions.is_empty() || row.unknown.is_some() {
            return None;
        }

        let mut outcome = Outcome::Cleared;
        let mut lanes_found = 0;
        for lane in &row.lanes {
            let Ok(index) = alert.positions.binary_search_by_key(&lane_id(lane), |(id, _)| *id) else {
                continue;
            };
            let (_, earlier_position) = alert.positions[index];
            let log = point_number(lane.start.as_ref())?..=point_number(lane.end.as_ref())?;
            if lane.has_lost {
                return Some(Outcome::Lost);
            }
            // Between two polls, a reader that jumps over deleted records looks like one that reads them just
            // in time.
            if !log.contains(&earlier_position) {
                outcome = Outcome::Unknown;
            }
            lanes_found += 1;
        }

        // The reader no longer has a lane that was in danger, so nothing shows that it has read that lane's
        // records.
        if lanes_found < alert.positions.len() {
            return Some(Outcome::Unknown);
        }
        Some(outcome)
    }

    /// Returns `None` if the alert's cluster has not been polled yet, or if its last poll has failed.
    fn last_poll(&self, alert: &Alert) -> Option<LastPoll<'a>> {
        let source = self.boards.iter().position(|board| board.cluster.name == alert.cluster)?;
        let board = &self.boards[source];
        if board.poll.problem.is_some() {
            return None;
        }
        let statuses = board.poll.value.as_deref()?;

        let index_rows = || statuses.rows.iter().map(|row| (row.name.as_str(), row)).collect();
        let row = match alert.reader.as_deref() {
            Some(reader) => self.rows_by_name[source].get_or_init(index_rows).get(reader).copied(),
            None => None,
        };
        Some(LastPoll { board, statuses, row })
    }

    /// Tells whether the last poll or check would have shown the alert's finding if it still held.
    fn evidence_of_absence(&self, alert: &Alert) -> Evidence {
        let Some(LastPoll { board, statuses, row }) = self.last_poll(alert) else { return Evidence::None };
        let reader = alert.reader.as_deref();
        let absent_from_poll = |outcome| Evidence::Absent { time_ms: board.poll.time_ms, outcome };

        // The rules in `visibility`, such as `poll-failed`, report what milepost cannot see. An incomplete
        // poll cannot hide their findings.
        if visibility::includes(&alert.rule) {
            return absent_from_poll(Outcome::Cleared);
        }

        // A poll proves nothing if it has read only a part of the reader, or may have missed the reader.
        let is_incomplete = match row {
            Some(row) => row.unknown.is_some(),
            None => !statuses.problems.is_empty(),
        };
        if is_incomplete {
            return Evidence::None;
        }

        // After a start without saved baselines, a finding that has held all the time needs its second poll
        // again.
        if is_decided_by_polls(&alert.rule) && reader.is_some_and(|name| statuses.unconfirmed.contains(name))
        {
            return Evidence::Unconfirmed;
        }

        // An expiry ends the warning of that expiry, which is no good news.
        let check = reader.and_then(|reader| board.check_of_reader(reader));
        if alert.rule == NEAR_EXPIRY && check.is_some_and(Check::has_lost_offsets) {
            return absent_from_poll(Outcome::Lost);
        }
        // A consumer's first commit ends the lack of offsets, even if the consumer has begun after unread
        // records.
        if alert.rule == LOST_OFFSETS && has_skips(board, reader) {
            return absent_from_poll(Outcome::Unknown);
        }
        if reader.is_some() && row.is_none() {
            return absent_from_poll(Outcome::Gone);
        }
        // Only the alert of a near loss has a lane.
        if let (Some(row), Some(lane)) = (row, &alert.lane) {
            return outcome_of_near_loss(board, row, lane).map_or(Evidence::None, absent_from_poll);
        }

        // A finding also vanishes when the worse finding of a loss replaces it.
        let outcome = if row.is_some_and(|row| row.has_lost) { Outcome::Lost } else { Outcome::Cleared };
        if row.is_some() && is_decided_by_polls(&alert.rule) {
            return absent_from_poll(outcome);
        }

        // The findings of all other rules come from the check of `doctor`.
        let Some(checks) = &board.checks.value else { return Evidence::None };
        if board.checks.problem.is_some() || !checks.can_tell(reader, &alert.rule) {
            return Evidence::None;
        }
        Evidence::Absent { time_ms: board.checks.time_ms, outcome }
    }
}

/// Tells how the danger of a loss in this lane has ended. Returns `None` if the danger may still be there.
fn outcome_of_near_loss(board: &Board, row: &ReaderStatus, lane_name: &str) -> Option<Outcome> {
    let Some(lane) = row.lanes.iter().find(|lane| lane.name == lane_name) else {
        return Some(Outcome::Unknown);
    };
    if lane.has_lost {
        return Some(Outcome::Lost);
    }

    // Records may still wait, and the poll could not measure how near their deletion is.
    let is_margin_unknown = lane.loss.why().or(lane.unknown_limit).is_some_and(hides_margin);
    if is_margin_unknown && lane.lag.amount() != Some(0) {
        return None;
    }

    // A skip ends the danger too, but without a read.
    if has_skips(board, Some(&row.name)) {
        return Some(Outcome::Unknown);
    }
    // Other systems can delete from the middle of a log, or replace a reader, and no poll shows it.
    if !board.cluster.is_kafka() {
        return Some(Outcome::Unknown);
    }
    Some(Outcome::Cleared)
}

/// Whether each poll decides the findings of this rule anew.
fn is_decided_by_polls(rule: &str) -> bool {
    is_about_position(rule) || over_time::ALL.iter().any(|info| info.id == rule)
}

/// Whether this reason for an unknown time of loss also hides how near the reader is to the limit of
/// retention. That margin is a share of the limit, so it needs no rates.
const fn hides_margin(why: Why) -> bool {
    !matches!(why, Why::NoRates | Why::FarAhead | Why::Tombstones)
}

/// Whether the last check has found that the reader skipped records.
fn has_skips(board: &Board, reader: Option<&str>) -> bool {
    let Some(checks) = &board.checks.value else { return false };
    checks.findings(reader).iter().any(|finding| finding.rule == SKIPPED)
}
