//! How the webhooks fare, for the page and the metrics.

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

#[derive(Default)]
struct Delivery {
    /// The newest first.
    sent: VecDeque<Sent>,
    messages: u64,
    failures: u64,
    problem: Option<String>,
}

/// By the name of the webhook. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Deliveries(Arc<Mutex<BTreeMap<String, Delivery>>>);

impl Deliveries {
    pub(super) fn add(&self, name: &str) {
        lock(&self.0).insert(name.to_owned(), Delivery::default());
    }

    /// Counts an attempt, which has failed if it has a problem. Returns whether its result differs from the last one.
    pub(super) fn note(&self, name: &str, problem: Option<&str>) -> bool {
        let mut all = lock(&self.0);
        let delivery = all.entry(name.to_owned()).or_default();
        *if problem.is_none() { &mut delivery.messages } else { &mut delivery.failures } += 1;
        std::mem::replace(&mut delivery.problem, problem.map(str::to_owned)).as_deref() != problem
    }

    pub(super) fn note_sent(&self, name: &str, lines: &[News], time_ms: i64) {
        let mut all = lock(&self.0);
        let sent = &mut all.entry(name.to_owned()).or_default().sent;
        for News { kind, alert, .. } in lines.iter().take(SENT_MAX).rev() {
            sent.push_front(Sent {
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
        sent.truncate(SENT_MAX);
    }

    pub(crate) fn sent(&self) -> Vec<Sent> {
        lock(&self.0).values().flat_map(|delivery| &delivery.sent).cloned().collect()
    }

    pub(crate) fn has_webhooks(&self) -> bool {
        !lock(&self.0).is_empty()
    }

    /// A sentence for each webhook whose last message did not arrive.
    pub(crate) fn failing(&self) -> Vec<String> {
        let sentence = |(name, delivery): (&String, &Delivery)| {
            Some(format!("The webhook {name} did not get its last message: {}", delivery.problem.as_ref()?))
        };
        lock(&self.0).iter().filter_map(sentence).collect()
    }

    pub(crate) fn write(&self, page: &mut Page<'_>) -> fmt::Result {
        let all = lock(&self.0);
        let mut write = |metric, value: fn(&Delivery) -> u64| {
            page.write(metric, all.iter().map(|(name, one)| ([name.as_str().into()], value(one).into())))
        };
        write(&MESSAGES, |one| one.messages)?;
        write(&FAILURES, |one| one.failures)?;
        write(&FAILING, |one| one.problem.is_some().into())
    }
}
