//! What the team's webhook may hear, and what it must.

use std::collections::BTreeMap;

use serde_json::Value;

use super::change::number_after;
use super::{Failure, Symptom, list, text};
use crate::setup::{ClusterKind, NEIGHBOUR_SUFFIX, Setup};
use crate::time::MINUTE;

/// An incident other than a wait must be announced within this time, not counting outages.
pub(crate) const ANNOUNCEMENT_MS: i64 = 20 * MINUTE;
/// A record that has passed its limit must be announced within this time.
pub(crate) const LIMIT_ANNOUNCEMENT_MS: i64 = 3 * MINUTE;
/// No shorter wait is news, unless the team has set a lag limit.
pub(crate) const NEWS_MS: i64 = 5 * MINUTE;
/// An alert may outlast its cause by this time.
pub(crate) const ENDING_MS: i64 = 15 * MINUTE;
/// An alert may arrive this long after the check that has found its cause.
pub(crate) const DELIVERY_MS_MAX: i64 = MINUTE;

/// The oracle's name for the `uncertain-start` of a topic, which may be open beside that of a group.
pub(crate) const NEW_PARTITIONS: &str = "uncertain-start of a topic";

#[derive(Clone, Debug, Default)]
pub(crate) struct Alert {
    pub(crate) time_ms: i64,
    /// The check that has found its facts has begun at this time or later.
    pub(crate) checked_since_ms: i64,
    /// Empty for an alert about the cluster.
    pub(crate) reader: String,
    pub(crate) rule: String,
    pub(crate) status: String,
    pub(crate) cost: String,
    pub(crate) fix: String,
    pub(crate) read: String,
}

/// What an alert of a skip says about its offsets.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claim {
    Skipped,
    MayHave,
}

impl Alert {
    /// A finding of `doctor`, as an alert that begins now.
    pub(crate) fn from_finding(finding: &Value, now_ms: i64) -> Self {
        Self {
            time_ms: now_ms,
            checked_since_ms: now_ms - DELIVERY_MS_MAX,
            reader: text(&finding["group"]).to_owned(),
            rule: text(&finding["rule"]).to_owned(),
            status: "begins".to_owned(),
            cost: text(&finding["says"]).to_owned(),
            fix: text(&finding["fix"]).to_owned(),
            read: text(&finding["read"]).to_owned(),
        }
    }

    pub(crate) fn claim(&self) -> Option<Claim> {
        if self.rule != "skipped-records" {
            return None;
        }
        Some(if self.cost.starts_with("may have") { Claim::MayHave } else { Claim::Skipped })
    }

    /// Whether a skip has a single record. That is most likely a bad one, so its fix is no command.
    pub(crate) fn is_about_one_record(&self) -> bool {
        let count = number_after(&self.cost, "skipped up to ").or(number_after(&self.cost, "skipped "));
        self.claim().is_some() && count == Some(1) && !self.fix.starts_with("milepost ")
    }

    /// Gives the alert about a topic to the group that it names. Each topic has only one group here.
    pub(crate) fn attributed(mut self) -> Self {
        if self.rule == "uncertain-start"
            && self.reader.is_empty()
            && let Some((group, _)) = self.cost.split_once(" may miss ")
        {
            group.clone_into(&mut self.reader);
            NEW_PARTITIONS.clone_into(&mut self.rule);
        }
        self
    }
}

/// What a team must hear of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Danger {
    Hang,
    CrashLoop,
    /// Members crash so soon after their start that polls may see none.
    QuickCrashes,
    Stop,
    Slowness,
    FarBehind,
    MoveBack,
    OpenTransaction,
    BeyondLimit,
    ComingLoss,
    /// Unread records were deleted.
    Loss,
    ComingExpiry,
    LostOffsets,
    Skip,
    BeyondEnd,
    NoFirstCommit,
    /// Records reach a new partition before a member.
    NewPartition,
}

/// A period in which certain rules may warn of a group.
pub(crate) struct Trouble {
    pub(crate) since_ms: i64,
    pub(crate) until_ms: Option<i64>,
    pub(crate) rules: Vec<&'static str>,
}

impl Danger {
    /// The rules that announce the danger.
    pub(crate) fn rules(self, has_membership: bool) -> &'static [&'static str] {
        match self {
            // Without members, nothing shows whether a consumer that stands still is running.
            Self::Hang | Self::CrashLoop | Self::Stop if !has_membership => &["stuck", "stopped"],
            Self::Hang | Self::CrashLoop => &["stuck"],
            Self::QuickCrashes => &["stuck", "stopped"],
            Self::Stop => &["stopped"],
            Self::Slowness => &["too-slow"],
            Self::FarBehind => &["far-behind"],
            Self::MoveBack => &["moved-back"],
            Self::OpenTransaction => &["held-back"],
            Self::BeyondLimit => &["behind-limit"],
            Self::ComingLoss => &["near-loss"],
            Self::Loss => &["below-log-start"],
            Self::ComingExpiry => &["near-expiry"],
            Self::LostOffsets => &["lost-offsets"],
            Self::Skip => &["skipped-records"],
            Self::BeyondEnd => &["beyond-log-end"],
            Self::NoFirstCommit => &["partly-committed"],
            Self::NewPartition => &[NEW_PARTITIONS],
        }
    }

    /// The rules that announce the danger, and those that may come along with them.
    pub(crate) fn permitted_rules(self, has_membership: bool) -> Vec<&'static str> {
        let others: &[&str] = match self {
            Self::ComingExpiry => &["expires-at-stop"],
            // A group that has lost the offsets of one topic still subscribes to it.
            Self::LostOffsets => &["partly-committed"],
            Self::BeyondLimit | Self::Stop | Self::NoFirstCommit => &["uncertain-start"],
            _ => &[],
        };
        [self.rules(has_membership), others].concat()
    }

    /// The rule that may be off, if the cluster's answers cannot reveal this danger.
    pub(crate) fn hidden_check(self, cluster: ClusterKind) -> Option<&'static str> {
        (self == Self::ComingLoss && cluster == ClusterKind::Consumer).then_some("near-loss")
    }
}

/// Whether the rule says that records or offsets are already lost.
pub(crate) fn claims_loss(rule: &str) -> bool {
    matches!(rule, "below-log-start" | "lost-offsets" | "skipped-records")
}

/// Whether the rule says that records wait for too long.
pub(super) fn claims_wait(rule: &str) -> bool {
    matches!(
        rule,
        "stuck" | "stopped" | "too-slow" | "far-behind" | "held-back" | "behind-limit" | "near-loss"
    )
}

/// The warnings of `doctor` about a group, as alerts that begin now.
pub(crate) fn from_doctor(doctor: &Value, group: &str, now_ms: i64) -> Vec<Alert> {
    let findings = list(&doctor["findings"]).iter();
    let warnings = findings.filter(|finding| finding["severity"] != "notice");
    warnings
        .map(|finding| Alert::from_finding(finding, now_ms).attributed())
        .filter(|alert| alert.reader == group)
        .collect()
}

/// The rules that the JSON of `doctor` declares to be off.
pub(crate) fn checks_off(doctor: &Value) -> Vec<&str> {
    list(&doctor["checks_off"]).iter().map(|check| text(&check["rule"])).collect()
}

/// Whether the cluster's answers suffice for this rule.
pub(crate) fn must_be_on(rule: &str, cluster: ClusterKind) -> bool {
    match rule {
        "stuck" | "stopped" | "too-slow" => true,
        "near-loss" => Danger::ComingLoss.hidden_check(cluster).is_none(),
        "near-expiry" => Danger::ComingExpiry.hidden_check(cluster).is_none(),
        _ => claims_loss(rule),
    }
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

/// Judges the alerts about the cluster, about groups without a story, and about groups whose story has ended.
/// The cluster has one broker, so milepost may report an outage. Nothing else is ever wrong with it.
pub(crate) fn judge_unclaimed(alerts: &[Alert], setup: &Setup, end_ms: i64) -> Vec<Failure> {
    let is_true = |alert: &Alert| match alert.rule.as_str() {
        "poll-failed" | "poll-incomplete" | "check-failed" | "recorder-behind" | "renewal-failed" => {
            let outage = setup.broker_outage.as_ref();
            outage.is_some_and(|outage| (outage.start..outage.end + ENDING_MS).contains(&alert.time_ms))
        }
        // Only a recorder that polls misses what happens during an outage.
        "blind-history" => setup.cluster.is_restricted() && setup.blind_ms(0..alert.time_ms) > 0,
        "lost-offsets" => alert.reader.ends_with(NEIGHBOUR_SUFFIX),
        _ => false,
    };
    let mut failures = Vec::new();
    for alert in beginnings(alerts).filter(|alert| !is_true(alert)) {
        let details = format!("{} {}", alert.reader, alert.cost);
        failures.push(Failure::new(Symptom::FalseAlarm, &alert.rule, details.trim_start()));
    }

    let has_recovered = setup.blind_ms(end_ms - ENDING_MS..end_ms) == 0;
    for alert in open(alerts) {
        if has_recovered && alert.reader.is_empty() && is_true(&alert) {
            failures.push(Failure::new(Symptom::AlertNeverEnded, &alert.rule, alert.cost));
        }
    }
    failures
}
