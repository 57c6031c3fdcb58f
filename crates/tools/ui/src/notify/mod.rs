//! Notifications: tells webhooks when a finding begins and ends. Each has a thread, so a dead one delays nothing else.

mod alerts;
mod deliveries;
mod message;
#[cfg(test)]
mod tests;
mod tracker;
mod webhook;
#[cfg(test)]
mod week;
mod witness;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use milepost_client::Stop;
use milepost_ops::state::{Files, Unread};
use milepost_ops::{Error, Session, clock, settings};
use serde::Deserialize;

use crate::collector::{Board, Collector, Version};
use crate::model::{Place, Severity};
use crate::{Log, Proxy, lock, now_ms};
use alerts::Alert;
use message::{JSON_BYTES_MAX, Message};
use tracker::{Heard, Timing, Tracker};
use webhook::{TOO_LARGE, Undelivered, Webhook};
use witness::Witness;

pub(crate) use deliveries::{Deliveries, Sent};

/// Each has a thread.
const WEBHOOKS_MAX: usize = 256;
/// How often each looks for news.
const TICK: Duration = Duration::from_millis(500);
/// The pauses after failures double within this range. Slack takes one message a second.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];

/// The least to which a receiver can reduce messages. It has room for the summary.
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
    page: Option<String>,
}

/// The webhooks, each with the open alerts that it has accepted.
pub struct Notifications {
    routes: Vec<Route>,
}

impl Webhooks {
    /// Reads and checks the file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn read(path: &Path, places: &[Place]) -> Result<Self, Error> {
        let wrong = |why: String| Error::Usage(format!("{}: {why}", path.display()));
        let Settings { page_url, begin_after_seconds, end_after_seconds, webhooks } =
            settings::toml_file(path)?;
        if !(1..=WEBHOOKS_MAX).contains(&webhooks.len()) {
            return Err(wrong(format!(
                "it has {} webhooks; expected 1 to {WEBHOOKS_MAX} tables [webhooks.NAME]",
                webhooks.len()
            )));
        }
        let resolved = |(name, one): (String, Webhook)| {
            one.resolved(&name, places).map_err(|why| wrong(format!("the webhook {name:?}: {why}")))
        };
        let page =
            page_url.map(|url| url.parse::<Proxy>().map_err(|why| wrong(format!("page_url {url:?}: {why}"))));
        Ok(Self {
            all: webhooks.into_iter().map(resolved).collect::<Result<_, _>>()?,
            timing: Timing {
                begin_after_ms: i64::from(begin_after_seconds.unwrap_or(30)) * 1000,
                end_after_ms: i64::from(end_after_seconds.unwrap_or(300)) * 1000,
            },
            page: page.transpose()?.as_ref().map(Proxy::url),
        })
    }

    /// Sends a test message to each, and returns their names with the results. `page` is the default for the address of the list.
    #[must_use]
    pub fn test(&self, page: &str) -> Vec<(&str, Result<(), String>)> {
        let message = &Message {
            page: self.page.as_deref().unwrap_or(page),
            time_ms: now_ms(),
            bytes_max: JSON_BYTES_MAX,
            lines: &[],
        };
        let send = |webhook: &Webhook| webhook.send(message).map_err(|undelivered| undelivered.why);
        thread::scope(|scope| {
            let threads: Vec<_> =
                self.all.iter().map(|webhook| scope.spawn(move || (&*webhook.name, send(webhook)))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a panic ends the program")).collect()
        })
    }

    /// Reads what each has heard, and keeps other processes from sending the same.
    ///
    /// # Errors
    /// If the folder cannot be used.
    pub fn open(
        self,
        session: &Session,
        places: &[Place],
        page: &str,
        log: &Log,
    ) -> Result<Notifications, Error> {
        let files = Files::of(session, "notified")?;
        let route = |webhook: Webhook| {
            let lock = files.lock(&webhook.name).map_err(Error::Failed)?;
            let mut heard: Vec<Heard> = match files.read(&webhook.name) {
                Ok(heard) => heard.unwrap_or_default(),
                Err(Unread::Damaged(why)) => {
                    log.0.note(&format!("{why}; the webhook hears of all open alerts again"));
                    Vec::new()
                }
                Err(Unread::Refused(why)) => return Err(Error::Failed(why)),
            };
            heard.retain(|one| {
                webhook.takes(&one.alert) && places.iter().any(|place| place.name == one.alert.cluster)
            });
            let (tracker, page) =
                (Tracker::new(self.timing, heard), self.page.as_deref().unwrap_or(page).to_owned());
            Ok(Route { webhook, tracker, page, files: files.clone(), _lock: lock })
        };
        Ok(Notifications { routes: self.all.into_iter().map(route).collect::<Result<_, _>>()? })
    }
}

/// The threads that notify.
#[derive(Default)]
pub(crate) struct Notifier {
    pub(crate) deliveries: Deliveries,
    threads: Vec<JoinHandle<()>>,
}

impl Notifications {
    pub(crate) fn start(self, collector: &Arc<Collector>, log: &Log, stop: &Stop) -> io::Result<Notifier> {
        let least =
            self.routes.iter().map(|route| route.webhook.severity).min().unwrap_or(Severity::Critical);
        let (alerting, mut notifier) =
            (Arc::new(Alerting { least, last: Mutex::default() }), Notifier::default());
        for route in self.routes {
            notifier.deliveries.add(&route.webhook.name);
            let (collector, alerting) = (Arc::clone(collector), Arc::clone(&alerting));
            let (deliveries, log, stop) = (notifier.deliveries.clone(), log.clone(), stop.clone());
            let run = move || route.run(&collector, &alerting, &deliveries, &log, &stop);
            notifier.threads.push(thread::Builder::new().name("webhook".to_owned()).spawn(run)?);
        }
        Ok(notifier)
    }
}

impl Notifier {
    /// After the stop: waits until a message on its way is noted, so that the next start does not repeat it.
    pub(crate) fn finish(&mut self) {
        self.threads.drain(..).for_each(|thread| thread.join().expect("a panic ends the program"));
    }
}

/// Turns boards into alerts, once for all webhooks.
struct Alerting {
    least: Severity,
    last: Mutex<BTreeMap<usize, (Version, Alerts)>>,
}

type Alerts = Arc<[Arc<Alert>]>;

impl Alerting {
    fn alerts(&self, boards: &[Board]) -> Vec<Alerts> {
        let mut last = lock(&self.last);
        let mut all = Vec::new();
        for (source, board) in boards.iter().enumerate() {
            let version = board.version();
            let unchanged = last.remove(&source).filter(|(before, _)| *before == version);
            let alerts =
                unchanged.map_or_else(|| alerts::of_board(board, self.least).into(), |(_, alerts)| alerts);
            all.push(Arc::clone(&alerts));
            last.insert(source, (version, alerts));
        }
        all
    }
}

/// A webhook with its state.
struct Route {
    webhook: Webhook,
    tracker: Tracker,
    page: String,
    files: Files,
    _lock: File,
}

impl Route {
    fn run(
        mut self,
        collector: &Collector,
        alerting: &Alerting,
        deliveries: &Deliveries,
        log: &Log,
        stop: &Stop,
    ) {
        let (mut seen, mut pause, mut next_attempt) = (Vec::new(), PAUSES[0], Instant::now());
        let mut bytes_max = JSON_BYTES_MAX;
        while clock::pause_until(Instant::now() + TICK, stop) {
            self.observe(&collector.peek(), alerting, &mut seen);
            let lines = if Instant::now() < next_attempt { Vec::new() } else { self.tracker.due(now_ms()) };
            if lines.is_empty() {
                continue;
            }
            let (name, message) = (
                &*self.webhook.name,
                Message { page: &self.page, time_ms: now_ms(), bytes_max, lines: &lines },
            );
            let result = self.webhook.send(&message);
            let is_new = deliveries.note(name, result.as_ref().err().map(|undelivered| &*undelivered.why));
            match result {
                Ok(()) => {
                    self.tracker.delivered(&lines);
                    deliveries.note_sent(name, &lines, message.time_ms);
                    let unsaved = self.files.write(name, &self.tracker.heard()).err();
                    let unsaved = unsaved.map(|why| format!("a restart may repeat it: {why}"));
                    let summary = message.summary();
                    log.event(
                        "message sent",
                        &[
                            ("webhook", Some(name)),
                            ("summary", Some(&summary)),
                            ("error", unsaved.as_deref()),
                        ],
                    );
                    (next_attempt, pause) = (Instant::now() + PAUSES[0], PAUSES[0]);
                }
                Err(Undelivered { why, retry_after }) => {
                    if why == TOO_LARGE {
                        bytes_max = (bytes_max / 4).max(JSON_BYTES_MIN);
                    }
                    if is_new {
                        log.event(
                            "message failed, and will be sent again",
                            &[("webhook", Some(name)), ("why", Some(&why))],
                        );
                    }
                    next_attempt = Instant::now() + pause.max(retry_after);
                    pause = (pause * 2).min(PAUSES[1]);
                }
            }
        }
    }

    fn observe(&mut self, boards: &[Board], alerting: &Alerting, seen: &mut Vec<Version>) {
        let versions: Vec<Version> = boards.iter().map(Board::version).collect();
        if std::mem::replace(seen, versions) == *seen {
            return;
        }
        let (alerts, witness, webhook) = (alerting.alerts(boards), Witness::new(boards), &self.webhook);
        self.tracker.observe(
            alerts.iter().flat_map(|part| part.iter()).filter(|alert| webhook.takes(alert)),
            |alert| alert.severity >= webhook.severity,
            &witness,
            now_ms(),
        );
    }
}
