//! One receiver of notifications: its filters, its secret URL, and the request to it.

use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use milepost_doctor::visibility::POLL_FAILED;
use milepost_http::{Client, HttpError, Response, Tls};
use milepost_ops::settings;
use serde::Deserialize;

use super::alerts::Alert;
use super::message::{Format, Message};
use crate::model::{Severity, WatchedCluster};
use crate::patterns::{Names, Patterns};

/// The alerts of these rules name no reader, but they may hit the readers of any team.
const RULES_FOR_ALL_TEAMS: [&str; 2] = [POLL_FAILED.id, "partition-offline"];

/// How long a request may take.
const TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: u64 = 1 << 20;
/// The longest pause that a receiver gets by asking, so that one wrong header does not end all alerts.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);
const NAME_BYTES_MAX: usize = 64;
/// The reason after a status 413. The sender recognises this text, and shrinks its messages.
pub(super) const TOO_LARGE: &str = "it answered with the status 413, so the next message is smaller";

/// A message that a receiver has not accepted.
pub(super) struct Undelivered {
    /// The reason. It quotes neither the secret URL nor the answer, which may repeat the URL.
    pub(super) why: String,
    /// The pause for which the receiver has asked, or zero.
    pub(super) retry_after: Duration,
}

/// A table `[webhooks.NAME]` in the file of `--notify`. The type has no `Debug`, because the URL is a secret.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Webhook {
    #[serde(skip)]
    pub(super) name: String,
    url: String,
    /// The value of the header `Authorization`.
    authorization: Option<String>,
    #[serde(default)]
    format: Format,
    #[serde(default = "Patterns::all")]
    pub(super) clusters: Patterns,
    #[serde(default = "Patterns::all")]
    pub(super) groups: Patterns,
    #[serde(default = "Patterns::all")]
    rules: Patterns,
    /// The lowest severity with which an alert begins for this webhook.
    #[serde(default = "default_severity")]
    pub(super) severity: Severity,
}

const fn default_severity() -> Severity {
    Severity::Warning
}

impl Webhook {
    /// Gives the webhook its name, replaces the placeholders of secrets, and checks all settings. No error
    /// repeats a secret.
    pub(super) fn resolved(mut self, name: &str, clusters: &[WatchedCluster]) -> Result<Self, String> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_plain) {
            return Err(format!("use a name of up to {NAME_BYTES_MAX} letters, digits, '_' and '-'"));
        }
        name.clone_into(&mut self.name);

        self.url = resolve_secret("url", &self.url)?;
        if let Some(authorization) = &mut self.authorization {
            *authorization = resolve_secret("authorization", authorization)?;
        }

        check_url(&self.url)?;
        if let Some(authorization) = &self.authorization
            && !authorization.bytes().all(|byte| (b' '..=b'~').contains(&byte))
        {
            return Err("authorization: expected one line of ASCII, such as `Bearer TOKEN`".to_owned());
        }
        self.check_filters(clusters)?;
        Ok(self)
    }

    /// Refuses filters that would silently keep alerts away.
    fn check_filters(&self, clusters: &[WatchedCluster]) -> Result<(), String> {
        if self.groups.is_empty() || self.rules.is_empty() || self.clusters.is_empty() {
            return Err(
                "an empty list of groups, rules or clusters matches nothing; leave it out for all".to_owned()
            );
        }
        if let Some(unused) = self.rules.first_unused_pattern(&milepost_systems::rules::ids()) {
            return Err(format!(
                "rules: no rule has the id {unused:?}; use the ids that `milepost doctor` prints, such as near-loss"
            ));
        }
        self.clusters.check_clusters(clusters)
    }

    /// Whether the alert passes this webhook's filters of clusters, rules and groups. The severity does not
    /// count here.
    pub(super) fn takes(&self, alert: &Alert) -> bool {
        // Every team must know when nothing guards the cluster, whichever groups the team has chosen.
        let is_for_all_teams = alert.reader.is_none() && RULES_FOR_ALL_TEAMS.contains(&alert.rule.as_str());
        let names_own_group = alert.groups.iter().any(|group| self.groups.matches(group));
        self.clusters.matches(&alert.cluster)
            && self.rules.matches(&alert.rule)
            && (is_for_all_teams || names_own_group || self.takes_reader(alert.reader.as_deref()))
    }

    /// `None` stands for the cluster itself, which no exclusion of a group removes.
    fn takes_reader(&self, reader: Option<&str>) -> bool {
        match reader {
            Some(reader) => self.groups.matches(reader),
            None => self.groups.includes(Names::All),
        }
    }

    /// Returns the alert as this webhook may see it, if it passes the filters.
    pub(super) fn select(&self, alert: &Arc<Alert>) -> Option<Arc<Alert>> {
        if !self.takes(alert) {
            return None;
        }
        if alert.topic.is_none() || self.groups.is_all() {
            return Some(Arc::clone(alert));
        }
        alert.for_team(|group| self.takes_reader(group)).map(Arc::new)
    }

    /// Posts a message once, and waits for the answer.
    pub(super) fn send(&self, message: &Message<'_>) -> Result<(), Undelivered> {
        let mut headers = vec![("content-type", "application/json")];
        if let Some(authorization) = &self.authorization {
            headers.push(("authorization", authorization));
        }

        // Messages are rare, so a kept connection would mostly be a dead one.
        let client = Client::new(Tls::default(), TIMEOUT, ANSWER_BYTES_MAX);
        let answer = client.send("POST", &self.url, &headers, Some(&message.body(self.format)));

        let requested_pause = answer.as_ref().ok().and_then(Response::retry_after).unwrap_or_default();
        let why = match answer {
            Ok(response) if (200..300).contains(&response.status) => return Ok(()),
            Ok(response) if response.status == 413 => TOO_LARGE.to_owned(),
            Ok(response) => format!("it answered with the status {}", response.status),
            Err(HttpError::Unreachable { why, .. }) => why.replace(&self.url, "its address"),
            Err(HttpError::Authorities(error)) => error.to_string(),
            Err(HttpError::Refused { status, .. }) => format!("it answered with the status {status}"),
        };
        Err(Undelivered { why, retry_after: requested_pause.min(RETRY_AFTER_MAX) })
    }
}

/// Replaces the placeholders in the value of a setting, and trims the result.
fn resolve_secret(setting: &str, value: &str) -> Result<String, String> {
    let resolved = settings::secret(value).map_err(|why| format!("{setting}: {why}"))?;
    Ok(resolved.trim().to_owned())
}

fn check_url(url: &str) -> Result<(), String> {
    let is_http = |uri: Uri| {
        matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some_and(|host| !host.is_empty())
    };
    if !url.parse().is_ok_and(is_http) {
        return Err("url: expected https://HOST/PATH or http://HOST/PATH".to_owned());
    }

    // The HTTP client would send a login such as `user:p%40ss@host` without decoding its escapes.
    let authority = url.split('/').nth(2).unwrap_or_default();
    if authority.contains('@') && authority.contains('%') {
        return Err("url: its credentials have a `%`; give them as `authorization = \"Basic …\"`".to_owned());
    }
    Ok(())
}
