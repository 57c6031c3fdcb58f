//! Counts the messages and failures of the webhooks, for the page and the metrics.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};

use milepost_metrics::{Metric, Page};
use serde::Serialize;

use super::message::status;
use super::tracker::News;
use crate::lock;
use crate::model::Severity;

const WEBHOOK: &[&str] = &["webhook"];
const MESSAGES: Metric =
    Metric::counter("milepost_webhook_messages_total", WEBHOOK, "Messages that a webhook has accepted.");
const FAILURES: Metric = Metric::counter(
    "milepost_webhook_failures_total",
    WEBHOOK,
    "Attempts to send a message that have failed.",
);
const FAILING: Metric =
    Metric::gauge("milepost_webhook_failing", WEBHOOK, "1 if the last attempt has failed.");

/// The most alerts of each webhook that the page remembers.
const SENT_MAX: usize = 200;

/// An alert in a message that a webhook has accepted.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Sent {
    pub(crate) time_ms: i64,
    pub(crate) webhook: String,
    pub(crate) status: &'static str,
    pub(crate) severity: Severity,
    pub(crate) cluster: String,
    pub(crate) reader: Option<String>,
    pub(crate) rule: String,
    pub(crate) cost: String,
}

/// The record of one webhook.
#[derive(Default)]
struct Delivery {
    /// The last alerts that the webhook has accepted, the newest first.
    sent: VecDeque<Sent>,
    messages: u64,
    failures: u64,
    /// Why the last attempt has failed, if it has.
    problem: Option<String>,
}

/// The record of each webhook, by its name. Clones share the records.
#[derive(Clone, Default)]
pub(crate) struct Deliveries(Arc<Mutex<BTreeMap<String, Delivery>>>);

impl Deliveries {
    /// Registers a webhook, so that its metrics exist before its first message.
    pub(super) fn add(&self, name: &str) {
        lock(&self.0).insert(name.to_owned(), Delivery::default());
    }

    /// Counts a failed attempt. Returns whether its problem differs from the result of the attempt before.
    pub(super) fn note_failure(&self, name: &str, problem: &str) -> bool {
        let mut all = lock(&self.0);
        let delivery = all.entry(name.to_owned()).or_default();
        delivery.failures += 1;

        let earlier_problem = delivery.problem.replace(problem.to_owned());
        earlier_problem.as_deref() != Some(problem)
    }

    /// Counts an accepted message, and remembers its lines.
    pub(super) fn note_success(&self, name: &str, lines: &[News], time_ms: i64) {
        let mut all = lock(&self.0);
        let delivery = all.entry(name.to_owned()).or_default();
        delivery.messages += 1;
        delivery.problem = None;

        // The lines are added in reverse, so that they keep the order of the message.
        for News { kind, alert, .. } in lines.iter().take(SENT_MAX).rev() {
            delivery.sent.push_front(Sent {
                time_ms,
                webhook: name.to_owned(),
                status: status(kind),
                severity: alert.severity,
                cluster: alert.cluster.clone(),
                reader: alert.reader.clone(),
                rule: alert.rule.clone(),
                cost: alert.cost.clone(),
            });
        }
        delivery.sent.truncate(SENT_MAX);
    }

    /// Returns the last alerts of all webhooks.
    pub(crate) fn sent(&self) -> Vec<Sent> {
        lock(&self.0).values().flat_map(|delivery| &delivery.sent).cloned().collect()
    }

    pub(crate) fn has_webhooks(&self) -> bool {
        !lock(&self.0).is_empty()
    }

    /// Returns a sentence for each webhook whose last message did not arrive.
    pub(crate) fn failing(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for (name, delivery) in lock(&self.0).iter() {
            if let Some(problem) = &delivery.problem {
                sentences.push(format!("The webhook {name} did not get its last message: {problem}"));
            }
        }
        sentences
    }

    /// Writes the metrics of all webhooks.
    pub(crate) fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        let all = lock(&self.0);
        let mut write_metric = |metric, value: fn(&Delivery) -> u64| {
            let series = all.iter().map(|(name, delivery)| ([name.as_str().into()], value(delivery).into()));
            page.write(metric, series)
        };
        write_metric(&MESSAGES, |delivery| delivery.messages)?;
        write_metric(&FAILURES, |delivery| delivery.failures)?;
        write_metric(&FAILING, |delivery| delivery.problem.is_some().into())
    }
}
