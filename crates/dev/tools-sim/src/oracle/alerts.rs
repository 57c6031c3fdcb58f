//! The properties *quiet* and *announced*: what the team's webhook may hear, and what it must.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::{Failure, Symptom};
use crate::setup::{ClusterKind, Setup};
use crate::time::MINUTE;

/// An incident must be announced within this time, not counting outages.
pub(crate) const ANNOUNCEMENT_MS: i64 = 20 * MINUTE;
/// A record that has passed the team's lag limit must be announced within this time.
pub(crate) const LIMIT_ANNOUNCEMENT_MS: i64 = 3 * MINUTE;
/// An alert may outlast its cause by this time.
pub(crate) const ENDING_MS: i64 = 15 * MINUTE;

#[derive(Clone, Debug, Default)]
pub(crate) struct Alert {
    pub(crate) time_ms: i64,
    /// Empty for an alert about the cluster.
    pub(crate) reader: String,
    pub(crate) rule: String,
    pub(crate) status: String,
    pub(crate) cost: String,
    pub(crate) fix: String,
    pub(crate) read: String,
}

/// What a team must hear of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Harm {
    Waiting,
    ComingLoss,
    Loss,
    ComingExpiry,
    /// The group has lost its place: its offsets are gone, or it has passed unread records.
    LostPlace,
}

impl Harm {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::ComingLoss => "coming loss",
            Self::Loss => "loss",
            Self::ComingExpiry => "coming expiry",
            Self::LostPlace => "lost place",
        }
    }

    pub(crate) fn is_announced_by(self, rule: &str) -> bool {
        match self {
            // The cause chooses the rule. With a real retention, a warning of an expiry takes days.
            Self::Waiting => !matches!(rule, "near-expiry" | "expires-at-stop") && !claims_loss(rule),
            Self::ComingLoss => rule == "near-loss",
            Self::Loss => matches!(rule, "below-log-start" | "skipped-records"),
            Self::ComingExpiry => rule == "near-expiry",
            Self::LostPlace => matches!(rule, "lost-offsets" | "skipped-records"),
        }
    }

    /// If the cluster's answers cannot reveal this harm: the rule that is off, and the setting that it lacks.
    pub(crate) fn hidden_check(self, cluster: ClusterKind) -> Option<[&'static str; 2]> {
        match self {
            Self::ComingExpiry if cluster.is_restricted() => {
                Some(["near-expiry", "offsets.retention.minutes"])
            }
            Self::ComingLoss if cluster == ClusterKind::Consumer => Some(["near-loss", "retention.ms"]),
            _ => None,
        }
    }
}

/// Whether the rule says that records or offsets are already lost.
pub(super) fn claims_loss(rule: &str) -> bool {
    Harm::Loss.is_announced_by(rule) || Harm::LostPlace.is_announced_by(rule)
}

/// Whether the JSON of `doctor` names the rule or the setting of a check, outside its findings.
pub(crate) fn admits_hidden_check(doctor: &Value, names: [&str; 2]) -> bool {
    let mut fields = doctor.as_object().into_iter().flatten().filter(|(field, _)| *field != "findings");
    fields.any(|(_, value)| names.iter().any(|name| value.to_string().contains(name)))
}

/// The last message of each alert that has not ended. The alerts are about one reader.
pub(crate) fn open(alerts: &[Alert]) -> Vec<Alert> {
    let last_by_rule: BTreeMap<&str, &Alert> =
        alerts.iter().map(|alert| (alert.rule.as_str(), alert)).collect();
    last_by_rule.into_values().filter(|alert| alert.status != "ends").cloned().collect()
}

pub(super) fn beginnings(alerts: &[Alert]) -> impl Iterator<Item = &Alert> {
    alerts.iter().filter(|alert| alert.status == "begins")
}

pub(crate) fn second_beginnings(alerts: &[Alert]) -> Vec<Failure> {
    let mut begun = BTreeSet::new();
    let mut failures = Vec::new();
    for alert in beginnings(alerts) {
        if !begun.insert(&alert.rule) {
            failures.push(Failure::new(Symptom::BeganTwice, &alert.rule, &alert.cost));
        }
    }
    failures
}

/// The cluster has one broker, so milepost may report an outage. Nothing else is ever wrong with it.
pub(crate) fn false_cluster_alarms(alerts: &[Alert], setup: &Setup) -> Vec<Failure> {
    let is_true = |alert: &Alert| match alert.rule.as_str() {
        "poll-failed" | "poll-incomplete" | "check-failed" | "recorder-behind" | "renewal-failed" => {
            let outage = setup.broker_outage.as_ref();
            outage.is_some_and(|outage| (outage.start..outage.end + ENDING_MS).contains(&alert.time_ms))
        }
        // Only a recorder that polls misses what happens during an outage.
        "blind-history" => setup.cluster.is_restricted() && setup.blind_ms(0..alert.time_ms) > 0,
        _ => false,
    };
    let untrue = beginnings(alerts).filter(|alert| !is_true(alert));
    untrue.map(|alert| Failure::new(Symptom::Accused, &alert.rule, &alert.cost)).collect()
}
