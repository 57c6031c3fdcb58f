//! What people have said about findings. An acknowledgement is for findings that somebody has seen, and ends
//! with them. A silence is for a time, and also covers findings that have not begun. Both are called *marks*.
//! This module does no I/O.
//!
//! An acknowledged finding notifies again if it spreads to another partition, changes its severity, or
//! reports a new loss of records.

use std::collections::BTreeSet;

use milepost_doctor::over_time::STOPPED;
use milepost_doctor::{LOST_OFFSETS, OVERWRITTEN_MOVE};
use serde::{Deserialize, Serialize};

use crate::model::{Acknowledged, Finding, SKIPPED, Severity, WatchedCluster};
use crate::patterns::Patterns;

/// Whether an acknowledgement of this rule about a reader goes into the history. It then holds for everybody,
/// and cannot be withdrawn.
pub(crate) fn is_final(cluster: &WatchedCluster, rule: &str) -> bool {
    cluster.is_kafka() && [SKIPPED, LOST_OFFSETS, OVERWRITTEN_MOVE].contains(&rule)
}

/// The findings of one rule about one reader, or about a cluster, that a person has accepted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Acknowledgement {
    pub(crate) address: String,
    pub(crate) reader: Option<String>,
    pub(crate) rule: String,
    /// See [`Finding::identity`] and [`Finding::dropped_topic`]. It is empty for a final acknowledgement,
    /// whose findings the history ends. That one is kept only to tell the webhooks its reason.
    pub(crate) findings: BTreeSet<u64>,
    #[serde(flatten)]
    pub(crate) acknowledged: Acknowledged,
}

/// A time in which some findings of a cluster notify nobody.
#[derive(Clone, Debug)]
pub struct Silence {
    /// Its name in forms, and that of its file.
    pub(crate) id: String,
    /// The address of the cluster.
    pub(crate) address: String,
    /// A list that takes all readers also covers the findings about the cluster itself.
    pub(crate) readers: Patterns,
    /// The only rule to silence, or `None` for all rules.
    pub(crate) rule: Option<String>,
    /// Who has made the silence, why, and until when.
    pub(crate) by: Acknowledged,
}

/// All acknowledgements and silences of a page.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    pub(crate) acknowledgements: Vec<Acknowledgement>,
    pub(crate) silences: Vec<Silence>,
    /// Why some marks could not be read.
    pub(crate) problem: Option<String>,
}

impl Acknowledgement {
    pub(crate) fn is_final(&self) -> bool {
        self.findings.is_empty()
    }

    pub(crate) fn covers(&self, finding: &Finding) -> bool {
        finding.rule == self.rule && self.findings.contains(&finding.identity)
    }

    /// Whether the person has accepted that the group runs without the topic of this finding.
    pub(crate) fn retires_topic_of(&self, finding: &Finding) -> bool {
        self.rule == STOPPED.id && finding.dropped_topic.is_some_and(|topic| self.findings.contains(&topic))
    }
}

impl Silence {
    /// Makes a silence with an id of its own, so that it never replaces another.
    pub(crate) fn new(address: String, readers: Patterns, rule: Option<String>, by: Acknowledged) -> Self {
        let details = format!("{readers} {rule:?} {:?} {} {:?}", by.user, by.time_ms, by.until_ms);
        let id = format!("{:016x}", crate::stable_hash([address.as_str(), &details]));
        Self { id, address, readers, rule, by }
    }

    pub(crate) fn is_active(&self, now_ms: i64) -> bool {
        self.by.until_ms.is_some_and(|until_ms| now_ms < until_ms)
    }

    /// Whether the silence covers this reader. `None` stands for the cluster itself.
    pub(crate) fn covers_reader(&self, reader: Option<&str>) -> bool {
        self.readers.covers(reader.into())
    }

    fn covers_rule(&self, rule: &str) -> bool {
        self.rule.as_ref().is_none_or(|only_rule| only_rule == rule)
    }
}

impl Marks {
    /// Whether [`Marks::apply`] could change the findings of a reader with this name.
    pub(crate) fn may_concern(&self, reader: &str) -> bool {
        self.acknowledgements.iter().any(|acknowledgement| acknowledgement.reader.as_deref() == Some(reader))
            || self.silences.iter().any(|silence| silence.covers_reader(Some(reader)))
    }

    /// Returns the silences of a cluster that have not ended.
    pub(crate) fn active_silences<'a>(
        &'a self,
        cluster: &'a WatchedCluster,
        now_ms: i64,
    ) -> impl Iterator<Item = &'a Silence> {
        self.silences
            .iter()
            .filter(move |silence| silence.address == cluster.address && silence.is_active(now_ms))
    }

    /// Marks the findings of a reader, or without a reader those of the cluster, as acknowledged or silenced.
    /// Then it sorts them: the open findings come before the marked ones, and within each part the most
    /// severe comes first.
    pub(crate) fn apply(
        &self,
        cluster: &WatchedCluster,
        reader: Option<&str>,
        findings: &mut [Finding],
        now_ms: i64,
    ) {
        for acknowledgement in &self.acknowledgements {
            if acknowledgement.reader.as_deref() != reader || acknowledgement.address != cluster.address {
                continue;
            }
            for finding in findings.iter_mut() {
                let is_retired = acknowledgement.retires_topic_of(finding);
                if is_retired {
                    finding.severity = Severity::Notice;
                }
                // The findings of the acknowledged rule have the button that withdraws it.
                if acknowledgement.covers(finding) || (is_retired && finding.rule == acknowledgement.rule) {
                    finding.acknowledged = Some(Box::new(acknowledgement.acknowledged.clone()));
                }
            }
        }

        // A finding shows only one mark: its acknowledgement if it has one, and otherwise the silence that
        // ends last.
        let mut silences: Vec<&Silence> =
            self.active_silences(cluster, now_ms).filter(|silence| silence.covers_reader(reader)).collect();
        silences.sort_by_key(|silence| std::cmp::Reverse(silence.by.until_ms));
        for silence in silences {
            for finding in findings.iter_mut() {
                if finding.is_open() && silence.covers_rule(finding.rule) {
                    finding.acknowledged = Some(Box::new(silence.by.clone()));
                }
            }
        }

        findings.sort_by_key(|finding| (!finding.is_open(), std::cmp::Reverse(finding.severity)));
    }
}
