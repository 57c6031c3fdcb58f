//! The findings of a cluster as alerts: one for each rule and reader. This module does no I/O.
//!
//! A *cluster* is a Kafka cluster or another server of the page, and a [`Board`] is all that is known of
//! it at one time.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_doctor::over_time::{NEAR_LOSS, STOPPED, UNCERTAIN_START, is_explained, speaks_for_itself};
use milepost_doctor::{LOST_OFFSETS, TOPIC_DELETED};
use serde::{Deserialize, Serialize};

use crate::board::Board;
use crate::model::{Finding, Lane, Point, SKIPPED, Severity, When, by_rule, common_fix};
use crate::stable_hash;
use crate::views::words;

/// The rule about a position before the start of its log.
const BELOW_LOG_START: &str = "below-log-start";
/// The most characters of a text in an alert.
const TEXT_CHARS_MAX: usize = 2_000;
/// A group that stops this close to the deletion of its topic has stopped because of it.
const SAME_INCIDENT_MS: u64 = 600_000;

/// All findings of one rule about one reader, or about a cluster. The new partitions of each topic have an
/// alert of their own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Alert {
    /// A hash of the cluster, the rule and the reader.
    pub(super) id: u64,
    pub(super) cluster: String,
    pub(super) reader: Option<String>,
    /// Whether the reader is a Kafka group.
    #[serde(default)]
    pub(super) is_group: bool,
    pub(super) rule: String,
    pub(super) severity: Severity,
    /// What is lost, or will be.
    pub(super) cost: String,
    pub(super) fix: String,
    /// The command that shows the records in question.
    #[serde(skip)]
    pub(super) read: Option<String>,
    /// Since when the oldest of the findings holds.
    #[serde(skip)]
    pub(super) holds_since_ms: Option<i64>,
    /// When unread records may be deleted.
    pub(super) loss_ms: Option<i64>,
    /// For a near loss: the lane that the finding names.
    pub(super) lane: Option<String>,
    /// For a near loss: the [`lane_id`] and the reader's position for each lane that is in danger, sorted by
    /// id.
    pub(super) positions: Vec<(u64, u64)>,
    /// Whether the alert is news even if it ends before it is sent.
    pub(super) is_lasting: bool,
    /// The events that caused the reader's skips, or removed its offsets. A further event is news, although
    /// the alert is still open.
    pub(super) events: BTreeSet<String>,
    /// For an alert about new partitions: their topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) topic: Option<String>,
    /// For an alert about new partitions: the groups at risk, whose teams hear of it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) groups: Vec<String>,
    /// The topics that the findings name.
    #[serde(skip)]
    topics: BTreeSet<String>,
    /// The notices of these groups.
    #[serde(skip)]
    notices: Vec<Alert>,
}

impl Alert {
    /// Whether this alert can explain other alerts of its reader.
    pub(super) fn may_be_cause(&self) -> bool {
        self.rule == TOPIC_DELETED || (self.rule == BELOW_LOG_START && self.severity == Severity::Critical)
    }

    /// Whether this alert only tells another side of the incident that `cause` reports.
    pub(super) fn follows_from(&self, cause: &Self) -> bool {
        if self.cluster != cause.cluster || self.reader != cause.reader || !self.is_group {
            return false;
        }
        // An application that ends without one topic stops reading its others too.
        if cause.rule == TOPIC_DELETED {
            let (Some(stopped_ms), Some(deleted_ms)) = (self.holds_since_ms, cause.holds_since_ms) else {
                return false;
            };
            return self.rule == STOPPED.id && stopped_ms.abs_diff(deleted_ms) <= SAME_INCIDENT_MS;
        }
        (is_explained(&self.rule) || self.is_only_overtaken()) && self.topics.is_subset(&cause.topics)
    }

    /// Whether this alert is about skips that only retention has caused.
    pub(super) fn is_only_overtaken(&self) -> bool {
        self.rule == SKIPPED && self.events.is_empty()
    }

    /// Returns an alert about new partitions that names and rewinds only a team's own groups, if it has any.
    pub(super) fn for_team(&self, is_own: impl Fn(Option<&str>) -> bool) -> Option<Self> {
        let own: Vec<&Self> = self.notices.iter().filter(|notice| is_own(notice.reader.as_deref())).collect();
        let mut alert = Self {
            id: self.id,
            reader: None,
            severity: self.severity,
            events: self.events.clone(),
            topic: self.topic.clone(),
            groups: own.iter().filter_map(|notice| notice.reader.clone()).collect(),
            ..Self::clone(own.first()?)
        };

        let (first, others) = alert.groups.split_first()?;
        let mut cost = format!("{first}: {}", alert.cost);
        if !others.is_empty() {
            cost = format!("{cost}; also at risk: {}", others.join(", "));
            "the web UI has the rewind of each group".clone_into(&mut alert.fix);
        }
        alert.cost = words::shortened(&cost, TEXT_CHARS_MAX);
        Some(alert)
    }
}

/// Returns the alerts of a board that have at least this severity.
pub(super) fn from_board(board: &Board, least_severity: Severity) -> Vec<Arc<Alert>> {
    let mut alerts = Vec::new();
    for (reader, findings) in board.findings.all() {
        // Most readers have only notices, and need no grouping by rule.
        if findings.first().is_none_or(|worst| worst.severity < least_severity) {
            continue;
        }
        for same_rule in by_rule(findings) {
            let worst = same_rule[0];
            let is_wanted = |finding: &Finding| finding.is_open() && finding.severity >= least_severity;
            if reader.is_none() && worst.rule == UNCERTAIN_START.id {
                let wanted = same_rule.iter().filter(|finding| is_wanted(finding));
                alerts.extend(wanted.map(|finding| Arc::new(about_new_partitions(board, finding))));
            } else if is_wanted(worst) {
                alerts.push(Arc::new(from_findings(board, reader, &same_rule)));
            }
        }
    }
    alerts
}

fn about_new_partitions(board: &Board, finding: &Finding) -> Alert {
    let mut alert = from_findings(board, None, &[finding]);
    alert.id = stable_hash([&alert.cluster, finding.rule, "", finding.lane.as_deref().unwrap_or_default()]);
    alert.topic.clone_from(&finding.lane);
    // If the topic grows again while the alert is open, the identity changes, and that is news.
    if finding.is_serious() {
        alert.events.insert(finding.identity.to_string());
    }

    let is_part =
        |notice: &&Finding| notice.rule == finding.rule && notice.lane == finding.lane && notice.is_open();
    for (reader, findings) in board.findings.all() {
        if let Some(group) = reader
            && let Some(notice) = findings.iter().find(is_part)
        {
            alert.groups.push(group.to_owned());
            alert.notices.push(from_findings(board, reader, &[notice]));
        }
    }
    alert
}

/// Makes one alert of `findings`, which are all of one rule and begin with the most severe.
fn from_findings(board: &Board, reader: Option<&str>, findings: &[&Finding]) -> Alert {
    let worst = findings[0];
    let cluster = &board.cluster.name;

    // A long command is left out and not shortened, because half a command would do something else.
    let fits = |command: &str| command.chars().count() <= TEXT_CHARS_MAX;
    let fix = common_fix(findings).unwrap_or(&worst.fix);
    let fix = if fits(fix) { fix } else { "the web UI has the command" };
    let read = leading(findings).read.clone().filter(|command| fits(command));

    let mut alert = Alert {
        id: stable_hash([cluster, worst.rule].into_iter().chain(reader)),
        cluster: cluster.clone(),
        reader: reader.map(str::to_owned),
        is_group: board.cluster.is_kafka(),
        rule: worst.rule.to_owned(),
        severity: worst.severity,
        cost: words::shortened(&describe_cost(findings), TEXT_CHARS_MAX),
        fix: fix.to_owned(),
        read,
        holds_since_ms: findings.iter().filter_map(|finding| finding.since_ms).min(),
        loss_ms: worst.loss_ms,
        lane: None,
        positions: Vec::new(),
        is_lasting: worst.rule == BELOW_LOG_START,
        events: causing_events(board, reader, worst.rule),
        topic: None,
        groups: Vec::new(),
        topics: findings
            .iter()
            .filter_map(|finding| Some(board.cluster.topic(finding.lane.as_deref()?).to_owned()))
            .collect(),
        notices: Vec::new(),
    };
    if worst.rule == NEAR_LOSS.id {
        alert.lane.clone_from(&worst.lane);
        alert.positions = positions_in_danger(board, reader);
    }
    alert
}

/// Returns the ids of the events that caused a reader's skips or the loss of its offsets. Other rules have no
/// events.
fn causing_events(board: &Board, reader: Option<&str>, rule: &str) -> BTreeSet<String> {
    let Some(check) = reader.and_then(|reader| board.check_of_reader(reader)) else { return BTreeSet::new() };
    match rule {
        SKIPPED => check.skips.iter().filter_map(|skip| skip.event.clone()).collect(),
        LOST_OFFSETS => check.removals.clone(),
        _ => BTreeSet::new(),
    }
}

/// Returns the finding that an alert describes: the most severe, or among skips the newest, which is the
/// news.
fn leading<'a>(findings: &[&'a Finding]) -> &'a Finding {
    let worst = findings[0];
    if worst.rule != SKIPPED {
        return worst;
    }
    findings.iter().copied().rev().max_by_key(|finding| finding.since_ms).unwrap_or(worst)
}

/// Says what the findings of one rule cost. The total comes first, because the first finding may be the
/// smallest.
fn describe_cost(findings: &[&Finding]) -> String {
    let Finding { rule, message, why, .. } = leading(findings);
    let why = if speaks_for_itself(rule) { String::new() } else { format!("; {why}") };
    // The finding about a skip already names the total.
    if findings.len() == 1 || *rule == SKIPPED {
        return format!("{message}{why}");
    }

    let missed: Option<u64> = findings.iter().map(|finding| finding.missed_records).sum();
    let total = match missed {
        Some(missed) => format!("up to {} records in all: ", words::number(missed)),
        None => String::new(),
    };
    format!("{total}{message} (and {} more like this){why}", findings.len() - 1)
}

/// Returns the reader's position in each lane that may lose records. A later poll tells from these positions
/// whether the reader has passed the records in time.
fn positions_in_danger(board: &Board, reader: Option<&str>) -> Vec<(u64, u64)> {
    let row = board.rows().iter().find(|row| Some(row.name.as_str()) == reader);
    let Some(row) = row else { return Vec::new() };

    let mut positions = Vec::new();
    for lane in &row.lanes {
        let is_in_danger = !lane.has_lost && lane.loss != When::Never && lane.lag.amount() != Some(0);
        if is_in_danger && let Some(position) = point_number(lane.position.as_ref()) {
            positions.push((lane_id(lane), position));
        }
    }
    positions.sort_unstable();
    positions
}

/// A hash of the lane's name, which stands for the lane in saved alerts.
pub(super) fn lane_id(lane: &Lane) -> u64 {
    stable_hash([lane.name.as_str()])
}

/// A place in a log as a number, if the place is known and its system numbers places.
pub(super) fn point_number(point: Option<&Point>) -> Option<u64> {
    point?.number
}
