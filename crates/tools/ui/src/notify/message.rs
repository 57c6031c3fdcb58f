//! The body of a message, as JSON for programs and in the format of Slack. Pure.

use std::collections::BTreeMap;

use milepost_doctor::NEAR_EXPIRY;
use milepost_ops::quote::is_hidden;
use serde::Deserialize;
use serde_json::{Value, json};

use super::alerts::Alert;
use super::tracker::{Kind, News};
use super::witness::Outcome;
use crate::query::Query;
use crate::views::words;

/// nginx refuses a larger body by default.
pub(super) const JSON_BYTES_MAX: usize = 1_000_000;
/// Slack takes 50 blocks with 3,000 characters each, and an alert has five.
const SLACK_ALERTS_MAX: usize = 8;
const SLACK_CHARS_MAX: usize = 2_900;
/// The most rules that a summary names.
const RULES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Format {
    #[default]
    Json,
    Slack,
}

pub(super) struct Message<'a> {
    /// The address of the list, which ends with a slash.
    pub(super) page: &'a str,
    pub(super) time_ms: i64,
    /// Of the JSON for programs.
    pub(super) bytes_max: usize,
    /// None in a test.
    pub(super) lines: &'a [News],
}

pub(super) const fn status(kind: &Kind) -> &'static str {
    match kind {
        Kind::Begins => "begins",
        Kind::Worsens => "worsens",
        Kind::Ends(_) => "ends",
        Kind::Acknowledged(_) => "acknowledged",
    }
}

const fn verb(kind: &Kind) -> &'static str {
    match kind {
        Kind::Ends(Outcome::Gone) => "ends because the reader is gone",
        Kind::Ends(Outcome::Unknown) => "ends, perhaps in a loss,",
        Kind::Ends(Outcome::Lost) => "ends in a loss",
        Kind::Acknowledged(by) if by.until_ms.is_some() => "is silenced",
        Kind::Acknowledged(_) => "is acknowledged",
        other => status(other),
    }
}

impl Message<'_> {
    pub(super) fn body(&self, format: Format) -> Vec<u8> {
        let body = match format {
            Format::Json => self.json(),
            Format::Slack => self.slack(),
        };
        body.to_string().into_bytes()
    }

    /// It has no name of a group, so it is safe wherever it is shown.
    pub(super) fn summary(&self) -> String {
        let (mut counts, mut order) = (BTreeMap::new(), Vec::new());
        for News { kind, alert, .. } in self.lines {
            let key = (alert.rule.as_str(), verb(kind), alert.cluster.as_str());
            order.extend((!counts.contains_key(&key)).then_some(key));
            *counts.entry(key).or_insert(0) += usize::from(alert.reader.is_some());
        }
        let part = |key: &(&str, &str, &str)| {
            let readers = Some(counts[key]).filter(|count| *count > 0);
            let readers =
                readers.map(|count| format!(" for {}", words::counted(count, "reader"))).unwrap_or_default();
            format!("{} {}{readers} in {}", key.0, key.1, key.2)
        };
        let mut parts: Vec<String> = order.iter().take(RULES_MAX).map(part).collect();
        parts.extend((order.len() > RULES_MAX).then(|| "and more".to_owned()));
        if parts.is_empty() {
            "milepost: this is a test message".to_owned()
        } else {
            format!("milepost: {}", parts.join("; "))
        }
    }

    fn link(&self, alert: &Alert) -> String {
        let query =
            Query { name: alert.reader.clone(), cluster: Some(alert.cluster.clone()), ..Query::default() };
        format!("{}{}", self.page, query.link(if alert.reader.is_some() { "reader" } else { "" }))
    }

    fn json(&self) -> Value {
        let line = |News { kind, alert, since_ms, .. }: &News| {
            json!({
                "id": format!("{:016x}", alert.id),
                "status": status(kind),
                "severity": alert.severity,
                "cluster": alert.cluster,
                "reader": alert.reader,
                "rule": alert.rule,
                "cost": alert.cost,
                "fix": alert.fix,
                "read": alert.read,
                "link": self.link(alert),
                "since_ms": since_ms,
                "loss_ms": alert.loss_ms,
                "outcome": if let Kind::Ends(outcome) = kind { Some(outcome) } else { None },
                "acknowledged": if let Kind::Acknowledged(by) = kind { Some(by) } else { None },
            })
        };
        let (summary, mut bytes) = (self.summary(), 0);
        let room = self.bytes_max.saturating_sub(summary.len() + self.page.len() + 1_000);
        let fits = |line: &Value| {
            bytes += line.to_string().len() + 1;
            bytes <= room
        };
        let alerts: Vec<Value> = self.lines.iter().map(line).take_while(fits).collect();
        json!({
            "version": 1,
            "is_test": self.lines.is_empty(),
            "time_ms": self.time_ms,
            "summary": summary,
            "link": self.page,
            "omitted": self.lines.len() - alerts.len(),
            "alerts": alerts,
        })
    }

    /// Names appear only in `plain_text`, where Slack finds neither mentions nor links.
    fn slack(&self) -> Value {
        let plain = |text: &str| json!({ "type": "section", "text": { "type": "plain_text", "text": for_slack(text), "emoji": false } });
        let link = |url: &str, label: &str| {
            let url = Some(url.replace('&', "&amp;")).filter(|url| url.len() < SLACK_CHARS_MAX);
            let text = format!("<{}|{label}>", url.as_deref().unwrap_or(self.page));
            json!({ "type": "context", "elements": [{ "type": "mrkdwn", "text": text, "verbatim": true }] })
        };
        let mut blocks = vec![plain(&self.summary())];
        for News { kind, alert, .. } in self.lines.iter().take(SLACK_ALERTS_MAX) {
            let Alert { cluster, rule, cost, fix, .. } = &**alert;
            let whom =
                alert.reader.as_deref().map(|name| format!("{} in ", words::name(name))).unwrap_or_default();
            let severity = words::severity(alert.severity).to_uppercase();
            let (title, lines) = match kind {
                Kind::Begins | Kind::Worsens => {
                    let read = alert
                        .read
                        .as_ref()
                        .map(|read| format!("See the records: {read} · "))
                        .unwrap_or_default();
                    (&*severity, [format!("Cost: {cost}"), format!("{read}Fix: {fix}")])
                }
                Kind::Ends(outcome) => {
                    let (title, now) = match outcome {
                        Outcome::Cleared => ("ENDED", "milepost no longer finds it."),
                        Outcome::Unknown => (
                            "ENDED",
                            "The danger is over, but the reader may not have read the records. Check its history.",
                        ),
                        Outcome::Gone => (
                            "GONE",
                            "The reader has expired, was deleted, or is hidden from milepost. Its history can bring it back.",
                        ),
                        Outcome::Lost if rule == NEAR_EXPIRY => {
                            ("EXPIRED", "It has happened: the offsets are gone.")
                        }
                        Outcome::Lost => ("LOST", "It has happened: the log now begins after the position."),
                    };
                    (title, [format!("It was: {cost}"), now.to_owned()])
                }
                Kind::Acknowledged(by) => {
                    let user = by.user.as_deref().unwrap_or("the page");
                    (
                        if by.until_ms.is_some() { "SILENCED" } else { "ACKNOWLEDGED" },
                        [format!("It is: {cost}"), format!("Reason of {user}: {}", by.reason)],
                    )
                }
            };
            blocks.extend([
                json!({ "type": "divider" }),
                plain(&format!("{title}: {}, {whom}{cluster}", words::rule(rule))),
            ]);
            blocks.extend(lines.iter().map(|line| plain(line)));
            blocks.push(link(&self.link(alert), "Open in milepost"));
        }
        let more = self.lines.len().saturating_sub(SLACK_ALERTS_MAX);
        if more > 0 || self.lines.is_empty() {
            let label = if more > 0 {
                format!("{} more on the page", words::number(more as u64))
            } else {
                "Open milepost".to_owned()
            };
            blocks.push(link(self.page, &label));
        }
        json!({ "text": for_slack(&self.summary()), "mrkdwn": false, "unfurl_links": false, "blocks": blocks })
    }
}

/// One line, with Slack's three escapes, and without characters that are invisible or turn the text around.
fn for_slack(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        if escaped.len() >= SLACK_CHARS_MAX {
            return escaped + "… (cut; the page has all of it)";
        }
        match letter {
            '&' => escaped += "&amp;",
            '<' => escaped += "&lt;",
            '>' => escaped += "&gt;",
            _ if is_hidden(letter) => escaped.extend(letter.escape_default()),
            _ => escaped.push(letter),
        }
    }
    escaped
}
