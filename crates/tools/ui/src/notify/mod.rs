//! Notifications: tells webhooks when a finding begins and ends. Each webhook has a thread, so a dead one
//! delays nothing else.
//!
//! A [`Board`] is all that is known of one cluster at one time. An [`Alert`] stands for all findings of one
//! rule about one reader. A webhook has *heard* an alert once it has accepted a message about it.

mod alerts;
mod deliveries;
mod end_detector;
mod message;
#[cfg(test)]
mod tests;
mod tracker;
mod webhook;
#[cfg(test)]
mod week;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use milepost_client::Stop;
use milepost_ops::state::{Files, Unread};
use milepost_ops::unmatched::GroupPattern;
use milepost_ops::{Error, Session, settings};
use serde::Deserialize;

use crate::board::{Board, Version};
use crate::collector::Collector;
use crate::model::{Severity, WatchedCluster};
use crate::{Log, Proxy, lock};
use alerts::Alert;
use end_detector::EndDetector;
use message::{JSON_BYTES_MAX, Message};
use tracker::{Heard, News, Timing, Tracker};
use webhook::{TOO_LARGE, Undelivered, Webhook};

pub(crate) use deliveries::{Deliveries, Sent};

/// The most webhooks, each of which has a thread.
const WEBHOOKS_MAX: usize = 256;
/// How often the thread of a webhook looks for news.
const TICK: Duration = Duration::from_millis(500);
/// The shortest pause between two messages. Slack takes one message a second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The pause doubles after each failure, up to this length.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The smallest size to which a receiver can reduce messages by refusing them. It leaves room for the
/// summary.
const JSON_BYTES_MIN: usize = 2_000;

/// The file of `--notify`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Settings {
    page_url: Option<String>,
    begin_after_seconds: Option<u16>,
    end_after_seconds: Option<u16>,
    #[serde(default)]
    webhooks: BTreeMap<String, Webhook>,
}

/// The receivers of notifications.
pub struct Webhooks {
    all: Vec<Webhook>,
    timing: Timing,
    /// The URL of the page for the links in messages, if the file sets one.
    page_url: Option<String>,
}

/// The webhooks, each with the open alerts that it has accepted.
pub struct Notifications {
    routes: Vec<Route>,
}

impl Webhooks {
    /// Reads and checks the file of `--notify`.
    ///
    /// # Errors
    /// If the file cannot be read, or is invalid.
    pub fn read(path: &Path, clusters: &[WatchedCluster]) -> Result<Self, Error> {
        let invalid = |why: String| Error::Usage(format!("{}: {why}", path.display()));
        let Settings { page_url, begin_after_seconds, end_after_seconds, webhooks } =
            settings::toml_file(path)?;
        if !(1..=WEBHOOKS_MAX).contains(&webhooks.len()) {
            return Err(invalid(format!(
                "it has {} webhooks; expected 1 to {WEBHOOKS_MAX} tables [webhooks.NAME]",
                webhooks.len()
            )));
        }

        let mut all = Vec::new();
        for (name, webhook) in webhooks {
            let resolved = webhook.resolved(&name, clusters);
            all.push(resolved.map_err(|why| invalid(format!("the webhook {name:?}: {why}")))?);
        }

        let page_url = match page_url {
            Some(url) => {
                let proxy: Proxy = url.parse().map_err(|why| invalid(format!("page_url {url:?}: {why}")))?;
                Some(proxy.url())
            }
            None => None,
        };
        let timing = Timing {
            begin_after_ms: i64::from(begin_after_seconds.unwrap_or(30)) * 1000,
            end_after_ms: i64::from(end_after_seconds.unwrap_or(300)) * 1000,
        };
        Ok(Self { all, timing, page_url })
    }

    /// Returns the patterns for groups of all webhooks that take alerts of this cluster. It leaves exclusions
    /// out, because one that matches no group takes no alert away.
    #[must_use]
    pub fn group_patterns(&self, cluster: &str) -> Vec<GroupPattern> {
        let mut patterns = Vec::new();
        for webhook in self.all.iter().filter(|webhook| webhook.clusters.matches(cluster)) {
            for pattern in webhook.groups.inclusions() {
                let setting = format!("the webhook {}", webhook.name);
                patterns.push(GroupPattern { setting, pattern: pattern.to_owned() });
            }
        }
        patterns
    }

    /// Sends a test message to all webhooks at once, and returns their names with the results.
    #[must_use]
    pub fn test(&self, default_page_url: &str, time_ms: i64) -> Vec<(&str, Result<(), String>)> {
        let message = &Message {
            page: self.page_url.as_deref().unwrap_or(default_page_url),
            time_ms,
            bytes_max: JSON_BYTES_MAX,
            lines: &[],
        };
        thread::scope(|scope| {
            let mut threads = Vec::new();
            for webhook in &self.all {
                threads.push(scope.spawn(move || {
                    let result = webhook.send(message).map_err(|undelivered| undelivered.why);
                    (webhook.name.as_str(), result)
                }));
            }
            threads.into_iter().map(|thread| thread.join().expect("a panic ends the program")).collect()
        })
    }

    /// Reads the alerts that each webhook has heard, and locks its file, so that no other process sends the
    /// same messages.
    ///
    /// # Errors
    /// If the folder of those files cannot be used.
    pub fn open(
        self,
        session: &Session,
        clusters: &[WatchedCluster],
        default_page_url: &str,
        log: &Log,
    ) -> Result<Notifications, Error> {
        let files = Files::in_session(session, "notified")?;
        let page_url = self.page_url.as_deref().unwrap_or(default_page_url);

        let mut routes = Vec::new();
        for webhook in self.all {
            let lock = files.lock(&webhook.name).map_err(Error::Failed)?;
            let mut heard = read_heard(&files, &webhook.name, log)?;

            // Since the last run, somebody may have changed the webhook's filters or the clusters of the
            // page.
            heard.retain(|Heard { alert, .. }| {
                webhook.takes(alert) && clusters.iter().any(|cluster| cluster.name == alert.cluster)
            });
            routes.push(Route {
                webhook,
                tracker: Tracker::new(self.timing, heard),
                page_url: page_url.to_owned(),
                files: files.clone(),
                _lock: lock,
            });
        }
        Ok(Notifications { routes })
    }
}

/// Reads the open alerts that a webhook had accepted when the last process ended.
fn read_heard(files: &Files, webhook_name: &str, log: &Log) -> Result<Vec<Heard>, Error> {
    match files.read(webhook_name) {
        Ok(heard) => Ok(heard.unwrap_or_default()),
        Err(Unread::Damaged(why)) => {
            log.reporter.note(&format!("{why}; the webhook hears of all open alerts again"));
            Ok(Vec::new())
        }
        Err(Unread::Refused(why)) => Err(Error::Failed(why)),
    }
}

/// The running threads of the webhooks.
#[derive(Default)]
pub(crate) struct Notifier {
    pub(crate) deliveries: Deliveries,
    threads: Vec<JoinHandle<()>>,
}

impl Notifications {
    /// Starts a thread for each webhook, which runs until `stop` is set.
    pub(crate) fn start(self, collector: &Arc<Collector>, log: &Log, stop: &Stop) -> io::Result<Notifier> {
        let mut notifier = Notifier::default();
        for sender in self.senders(collector, &notifier.deliveries, log) {
            let stop = stop.clone();
            notifier
                .threads
                .push(thread::Builder::new().name("webhook".to_owned()).spawn(move || sender.run(&stop))?);
        }
        Ok(notifier)
    }

    /// Returns the sender of each webhook.
    pub(crate) fn senders(
        self,
        collector: &Arc<Collector>,
        deliveries: &Deliveries,
        log: &Log,
    ) -> Vec<Sender> {
        let severities = self.routes.iter().map(|route| route.webhook.severity);
        let least_severity = severities.min().unwrap_or(Severity::Critical);
        let cache = Arc::new(AlertCache::new(least_severity));

        let mut senders = Vec::new();
        for route in self.routes {
            deliveries.add(&route.webhook.name);
            senders.push(Sender {
                route,
                collector: Arc::clone(collector),
                cache: Arc::clone(&cache),
                deliveries: deliveries.clone(),
                log: log.clone(),
                seen_versions: Vec::new(),
                next_attempt: collector.clock.instant(),
                pause_after_failure: PAUSE_MIN,
                bytes_max: JSON_BYTES_MAX,
            });
        }
        senders
    }
}

impl Notifier {
    /// Waits for the threads after the stop. A message on its way is thus saved as heard, and the next start
    /// does not repeat it.
    pub(crate) fn finish(&mut self) {
        for thread in self.threads.drain(..) {
            thread.join().expect("a panic ends the program");
        }
    }
}

/// Turns each version of a board into alerts only once, however many webhooks ask.
struct AlertCache {
    /// The lowest severity that any webhook wants.
    least_severity: Severity,
    /// The last alerts, by the index of their board.
    by_source: Mutex<BTreeMap<usize, (Version, Alerts)>>,
}

/// The alerts of one board.
type Alerts = Arc<[Arc<Alert>]>;

impl AlertCache {
    fn new(least_severity: Severity) -> Self {
        Self { least_severity, by_source: Mutex::default() }
    }

    /// Returns the alerts of each board.
    fn alerts(&self, boards: &[Board]) -> Vec<Alerts> {
        let mut by_source = lock(&self.by_source);
        let mut all = Vec::new();
        for (source, board) in boards.iter().enumerate() {
            let version = board.version();
            let alerts = match by_source.remove(&source) {
                Some((cached_version, alerts)) if cached_version == version => alerts,
                _ => alerts::from_board(board, self.least_severity).into(),
            };
            all.push(Arc::clone(&alerts));
            by_source.insert(source, (version, alerts));
        }
        all
    }
}

/// A webhook with its state.
struct Route {
    webhook: Webhook,
    tracker: Tracker,
    page_url: String,
    /// The folder in which the heard alerts are saved.
    files: Files,
    _lock: File,
}

/// Watches the boards for one webhook, and sends its messages.
pub(crate) struct Sender {
    route: Route,
    collector: Arc<Collector>,
    cache: Arc<AlertCache>,
    deliveries: Deliveries,
    log: Log,
    seen_versions: Vec<Version>,
    next_attempt: Instant,
    pause_after_failure: Duration,
    bytes_max: usize,
}

impl Sender {
    fn run(mut self, stop: &Stop) {
        while self.collector.clock.pause(TICK, stop) {
            self.step();
        }
    }

    /// Sends the message that is due, if there is one.
    pub(crate) fn step(&mut self) {
        let clock = self.collector.clock.clone();
        self.observe_if_changed(&self.collector.peek());
        if clock.instant() < self.next_attempt {
            return;
        }
        let lines = self.route.tracker.due(clock.now().0);
        if lines.is_empty() {
            return;
        }

        match self.deliver(&lines) {
            Ok(()) => {
                self.next_attempt = clock.instant() + PAUSE_MIN;
                self.pause_after_failure = PAUSE_MIN;
            }
            Err(Undelivered { why, retry_after }) => {
                // The receiver does not say which size it takes, so the messages shrink until one fits.
                if why == TOO_LARGE {
                    self.bytes_max = (self.bytes_max / 4).max(JSON_BYTES_MIN);
                }
                self.next_attempt = clock.instant() + self.pause_after_failure.max(retry_after);
                self.pause_after_failure = (self.pause_after_failure * 2).min(PAUSE_MAX);
            }
        }
    }

    /// Sends one message, and counts and logs the attempt. If the receiver accepts the message, its alerts
    /// are saved as heard.
    fn deliver(&mut self, lines: &[News]) -> Result<(), Undelivered> {
        let name = self.route.webhook.name.as_str();
        let message = Message {
            page: &self.route.page_url,
            time_ms: self.collector.clock.now().0,
            bytes_max: self.bytes_max,
            lines,
        };

        if let Err(undelivered) = self.route.webhook.send(&message) {
            // A dead receiver fails in the same way at each attempt, and the log says so only once.
            let why = undelivered.why.as_str();
            let is_new_problem = self.deliveries.note_failure(name, why);
            if is_new_problem {
                self.log.event(
                    "message failed, and will be sent again",
                    &[("webhook", Some(name)), ("why", Some(why))],
                );
            }
            return Err(undelivered);
        }

        self.deliveries.note_success(name, lines, message.time_ms);
        self.route.tracker.delivered(lines);
        let saved = self.route.files.write(name, &self.route.tracker.heard());

        let save_error = saved.err().map(|why| format!("a restart may repeat it: {why}"));
        let summary = message.summary();
        let fields =
            [("webhook", Some(name)), ("summary", Some(summary.as_str())), ("error", save_error.as_deref())];
        self.log.event("message sent", &fields);
        Ok(())
    }

    /// Shows the tracker this webhook's alerts, unless the boards still have the versions that it has seen.
    fn observe_if_changed(&mut self, boards: &[Board]) {
        let versions: Vec<Version> = boards.iter().map(Board::version).collect();
        if versions == self.seen_versions {
            return;
        }
        self.seen_versions = versions;

        let webhook = &self.route.webhook;
        let alerts_by_board = self.cache.alerts(boards);
        let alerts = alerts_by_board.iter().flat_map(|alerts| alerts.iter());
        let alerts: Vec<_> = alerts.filter_map(|alert| webhook.select(alert)).collect();
        let is_severe_enough = |alert: &Alert| alert.severity >= webhook.severity;
        self.route.tracker.observe(
            alerts.iter(),
            is_severe_enough,
            &EndDetector::new(boards),
            self.collector.clock.now().0,
        );
    }
}
