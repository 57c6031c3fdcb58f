//! What is worth a message: the findings and dangers that the page shows, and what milepost cannot see. Pure.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use milepost_doctor::{RULES, RuleInfo};
use serde::{Deserialize, Serialize};

use crate::collector::Board;
use crate::listing::urgency;
use crate::model::{Acknowledged, Check, Finding, Lag, ReaderStatus, SKIPPED, Severity, Why, by_rule};
use crate::stable_hash;
use crate::views::words;

/// The danger that the monitor sees. It has the id of the rule with which `doctor` reports it.
const NEAR_LOSS: &str = "near-loss";
/// A loss within this time is critical, as in the rules for Prometheus.
const CRITICAL_MS: i64 = 3_600_000;
/// The most characters of a text in an alert.
const TEXT_CHARS_MAX: usize = 2_000;

/// A way in which milepost cannot guard a cluster.
struct Blindness {
    rule: &'static str,
    severity: Severity,
    fix: &'static str,
    /// What it costs, if the board has it.
    find: fn(&Board) -> Option<String>,
}

pub(super) const POLL_FAILED: &str = "poll-failed";
const BLINDNESSES: [Blindness; 5] = [
    Blindness {
        rule: POLL_FAILED,
        severity: Severity::Critical,
        fix: "check the cluster, and the network and login of milepost",
        find: |board| Some(format!("nothing guards its readers: {}", board.poll.problem.as_ref()?.message)),
    },
    Blindness {
        rule: "poll-incomplete",
        severity: Severity::Warning,
        fix: "check the brokers or servers, and the rights of milepost",
        find: |board| {
            let poll = board.poll.value.as_ref()?;
            let why =
                poll.problems.first().or_else(|| poll.rows.iter().find_map(|row| row.unknown.as_ref()))?;
            Some(format!("nothing guards some of its readers: {why}"))
        },
    },
    Blindness {
        rule: "loss-unknown",
        severity: Severity::Warning,
        fix: "give milepost the right DescribeConfigs on the topics",
        find: |board| {
            let rows = board.poll.value.as_ref().filter(|_| board.place.is_kafka())?.rows.iter();
            let is_blind =
                |row: &&ReaderStatus| row.unknown_loss() == Some(Why::NoLimits) && row.lag.amount() > Some(0);
            let count = Some(rows.filter(is_blind).count()).filter(|count| *count > 0)?;
            Some(format!(
                "no warning can precede a loss of {} with lag: {}",
                words::counted(count, "reader"),
                Why::NoLimits.texts().1
            ))
        },
    },
    Blindness {
        rule: "check-failed",
        severity: Severity::Warning,
        fix: "run `milepost doctor` with the same profile, and solve its error",
        find: |board| {
            Some(format!("skips and other findings go unnoticed: {}", board.checks.problem.as_ref()?.message))
        },
    },
    Blindness {
        rule: "recorder-behind",
        severity: Severity::Warning,
        fix: "read the reason in the log of `milepost ui`",
        find: |board| {
            let is_behind = !board.place.recorder.as_ref()?.is_current();
            is_behind.then(|| {
                "the history lacks the newest changes, so a skip may go unnoticed and have no undo".to_owned()
            })
        },
    },
];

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
    /// When records may be deleted.
    pub(super) loss_ms: Option<i64>,
    /// The events that caused its skips. Another one is news, although the alert has not ended.
    pub(super) events: BTreeSet<String>,
}

impl Alert {
    pub(super) fn new(
        cluster: &str,
        reader: Option<&str>,
        rule: &str,
        severity: Severity,
        cost: &str,
        fix: &str,
    ) -> Self {
        // Half a command would do something else.
        let fix = if fix.chars().count() > TEXT_CHARS_MAX { "the page has the command" } else { fix };
        Self {
            id: stable_hash([cluster, rule].into_iter().chain(reader)),
            cluster: cluster.to_owned(),
            reader: reader.map(str::to_owned),
            rule: rule.to_owned(),
            severity,
            cost: words::shortened(cost, TEXT_CHARS_MAX),
            fix: fix.to_owned(),
            loss_ms: None,
            events: BTreeSet::new(),
        }
    }
}

/// The alerts of the last check with at least this severity.
pub(super) fn of_checks(board: &Board, least: Severity) -> Vec<Arc<Alert>> {
    let Some(checks) = &board.checks.value else { return Vec::new() };
    let (of_none, mut alerts) = (Check::default(), Vec::new());
    let of_readers = checks.readers.iter().map(|(name, check)| (Some(name.as_str()), check, &check.findings));
    for (reader, check, findings) in of_readers.chain([(None, &of_none, &checks.general)]) {
        for alike in
            by_rule(findings).into_iter().filter(|alike| alike[0].is_open() && alike[0].severity >= least)
        {
            let Finding { rule, severity, message, why, fix, .. } = alike[0];
            let more = if alike.len() > 1 {
                format!(" (and {} more like this)", alike.len() - 1)
            } else {
                String::new()
            };
            let fix = check.fix_of(&alike).unwrap_or(if alike.len() > 1 {
                "the page has a fix for each"
            } else {
                fix
            });
            let mut alert = Alert::new(
                &board.place.name,
                reader,
                rule,
                *severity,
                &format!("{message}{more}; {why}"),
                fix,
            );
            alert.events.extend(
                check.skips.iter().filter(|_| *rule == SKIPPED).filter_map(|skip| skip.event.clone()),
            );
            alerts.push(Arc::new(alert));
        }
    }
    alerts
}

/// The dangers of the last poll that succeeded.
pub(super) fn of_poll(board: &Board) -> Vec<Arc<Alert>> {
    let info = RULES.iter().map(|rule| &rule.info).find(|info| info.id == NEAR_LOSS);
    let fix = match info.filter(|_| board.place.is_kafka()) {
        Some(RuleInfo { fix, .. }) => fix,
        None => "let the reader read, or raise the limits of retention",
    };
    let danger = |row: &ReaderStatus| {
        let left_ms = row.near_loss_ms().filter(|_| !row.has_lost)?;
        let lane = row.lanes.iter().min_by_key(|lane| urgency(lane)).map_or("its log", |lane| &lane.name);
        let when =
            if left_ms < 1000 { "any time now".to_owned() } else { format!("in {}", words::span(left_ms)) };
        let lag = match row.lag {
            Lag::Behind { amount, unit: unit @ ("bytes" | "milliseconds"), .. } => {
                format!("; its lag is {}", words::amount(amount, unit))
            }
            Lag::Behind { amount, unit, .. } => format!("; its lag is {} {unit}", words::number(amount)),
            _ => String::new(),
        };
        let cost = format!("if it goes on as now, retention may delete unread records of {lane} {when}{lag}");
        let severity = if left_ms <= CRITICAL_MS { Severity::Critical } else { Severity::Warning };
        let alert = Alert::new(&board.place.name, Some(&row.name), NEAR_LOSS, severity, &cost, fix);
        Some(Arc::new(Alert { loss_ms: Some(row.read_ms.saturating_add(left_ms)), ..alert }))
    };
    board.poll.value.iter().flat_map(|poll| &poll.rows).filter_map(danger).collect()
}

/// Why the alerts of a place may be incomplete. A failed poll explains all the rest.
pub(super) fn of_blindness(board: &Board) -> Vec<Arc<Alert>> {
    let alert = |one: &Blindness| {
        Some(Arc::new(Alert::new(
            &board.place.name,
            None,
            one.rule,
            one.severity,
            &(one.find)(board)?,
            one.fix,
        )))
    };
    let has_polled = board.poll.value.is_some();
    let possible = if board.poll.problem.is_some() || !has_polled { &BLINDNESSES[..1] } else { &BLINDNESSES };
    possible.iter().filter_map(alert).collect()
}

/// What the boards say about an alert that is not among their alerts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It may be there.
    None,
    /// A poll or check at this time would have shown it.
    Absent(i64),
    Acknowledged(Acknowledged),
}

/// Finds that out for many alerts.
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
        self.absence(alert).unwrap_or(Evidence::None)
    }

    fn absence(&self, alert: &Alert) -> Option<Evidence> {
        let (source, board) =
            self.boards.iter().enumerate().find(|(_, board)| board.place.name == alert.cluster)?;
        let poll = board.poll.value.as_ref().filter(|_| board.poll.problem.is_none())?;
        let reader = alert.reader.as_deref();
        if reader.is_none() && BLINDNESSES.iter().any(|one| one.rule == alert.rule) {
            return Some(Evidence::Absent(board.poll.time_ms));
        }
        let rows =
            || self.rows[source].get_or_init(|| poll.rows.iter().map(|row| (&*row.name, row)).collect());
        let row = reader.and_then(|reader| rows().get(reader));
        if row.map_or(!poll.problems.is_empty(), |row| row.unknown.is_some()) {
            return None;
        }
        if alert.loss_ms.is_some() {
            // A danger that has become a loss has not ended well.
            let is_safe = |row: &&ReaderStatus| {
                !row.has_lost && (row.lag.amount() == Some(0) || row.unknown_loss().is_none())
            };
            return row.is_none_or(is_safe).then_some(Evidence::Absent(board.poll.time_ms));
        }
        let checks = board.checks.value.as_ref().filter(|_| board.checks.problem.is_none())?;
        // Open findings come first. One may be too mild to be an alert.
        match checks.findings(reader).iter().find(|one| one.rule == alert.rule) {
            Some(finding) => finding.acknowledged.as_deref().cloned().map(Evidence::Acknowledged),
            None => checks.can_tell(reader, &alert.rule).then_some(Evidence::Absent(board.checks.time_ms)),
        }
    }
}
