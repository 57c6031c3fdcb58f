//! Checks the caller's settings, and derives those of the client and the time limits.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::ClientConfig;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::error::KafkaResult;

use super::error::Error;
use super::options::{MAX_DELAY, OnFailure, Options, Start};
use crate::MAX_WINDOW;

/// The longest wait for an answer of a broker.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The settings of the client that apply unless the caller has set them.
const DEFAULTS: [(&str, &str); 4] = [
    // Each partition has a queue of its own in the client, so its default of 64 MB would apply to each.
    ("queued.max.messages.kbytes", "1024"),
    // A short queue runs empty soon, so a fetch of idle partitions must not delay it for long.
    ("fetch.wait.max.ms", "100"),
    // A full queue is usual here, and the client's pause of 1 s after it would starve the workers.
    ("fetch.queue.backoff.ms", "10"),
    // A client that bootstraps again while it checks a leader epoch can deadlock (librdkafka#5476).
    ("metadata.recovery.strategy", "none"),
];

/// The time limits of a hand-over or a stop.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadlines {
    /// Until when the consumer waits for the records in work.
    pub(super) drain: Instant,
    /// Until when it waits for anything, including the commit.
    pub(super) end: Instant,
}

impl Deadlines {
    /// Allows `drain` for the work, counted from this moment, and then `commit` for the commit.
    pub(super) fn after(drain: Duration, commit: Duration) -> Self {
        let drain = Instant::now() + drain.min(MAX_DELAY);
        Self { drain, end: drain + commit }
    }
}

/// Where the positions are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PositionStore {
    /// In the offsets of the consumer group.
    Group,
    /// In the caller's database. The group gets a copy with this metadata.
    Database { copy_metadata: &'static str },
}

pub(super) struct Settings {
    pub(super) config: ClientConfig,
    pub(super) group: Arc<str>,
    pub(super) topics: Vec<String>,
    pub(super) options: Options,
    pub(super) store: PositionStore,
    /// How long a revocation waits for its commit after the drain.
    pub(super) commit_timeout: Duration,
}

impl Settings {
    /// Checks the caller's configuration and options, and completes them for the client.
    pub(super) fn new(
        given: &ClientConfig,
        topics: &[&str],
        mut options: Options,
        store: PositionStore,
    ) -> Result<Self, Error> {
        check_settings(given, topics, &options).map_err(Error::Config)?;
        check_subscription(given, topics)?;

        let mut config = given.clone();
        // The client applies `auto.offset.reset` only to a position outside the log, because `locate` gives
        // every partition an offset.
        let reset = if options.start == Start::Fail { "error" } else { "earliest" };
        config.set("auto.offset.reset", reset);
        config.set("enable.auto.commit", "false").set("enable.auto.offset.store", "false");

        for (name, value) in DEFAULTS {
            if given.get(name).is_none() {
                config.set(name, value);
            }
        }

        let interval_ms = config.create_native_config()?.get("max.poll.interval.ms")?;
        let max_poll_interval = interval_ms.parse().map(Duration::from_millis).map_err(|_| {
            Error::Config(format!("max.poll.interval.ms is `{interval_ms}`; set it to a whole number"))
        })?;
        // The group waits only `max.poll.interval.ms` for a revocation. The drain gets at most half of that,
        // and the commit a quarter.
        options.drain_timeout = options.drain_timeout.min(max_poll_interval / 2);
        let commit_timeout = CALL_TIMEOUT.min(max_poll_interval / 4);
        // A longer interval could overflow an `Instant`.
        options.commit_interval = options.commit_interval.min(MAX_DELAY);

        let group = given.get("group.id").unwrap_or_default().into();
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Ok(Self { config, group, topics, options, store, commit_timeout })
    }

    /// The configuration for a helper client, which joins no group. The caller gets statistics only from the
    /// member's own client.
    pub(super) fn helper_config(&self) -> ClientConfig {
        let mut config = self.config.clone();
        config.remove("statistics.interval.ms").remove("group.instance.id");
        config
    }
}

/// Fails if the client would refuse the subscription.
///
/// The member subscribes only after it has looked its starts up, which is too late for an error of `start`.
/// So a throwaway client without brokers tries the subscription first.
fn check_subscription(given: &ClientConfig, topics: &[&str]) -> KafkaResult<()> {
    const ASSIGNORS: &str = "partition.assignment.strategy";
    let assignors = given.get(ASSIGNORS).unwrap_or("range");

    // Only a pattern, a repeated name or an empty list of assignors needs the trial.
    let distinct_names: BTreeSet<_> = topics.iter().filter(|topic| !topic.starts_with('^')).collect();
    if distinct_names.len() == topics.len() && !assignors.is_empty() {
        return Ok(());
    }

    let mut config = ClientConfig::new();
    config.set("group.id", "check").set(ASSIGNORS, assignors);
    // The client would warn that it has no brokers.
    config.set("log_level", "0").set_log_level(RDKafkaLogLevel::Emerg);
    config.create::<BaseConsumer>()?.subscribe(topics)
}

/// Fails with advice if a setting is invalid, or would let the client commit or choose a start by itself.
fn check_settings(config: &ClientConfig, topics: &[&str], options: &Options) -> Result<(), String> {
    if config.get("group.id").is_none_or(str::is_empty) {
        return Err("group.id is not set; set it to the name of the consumer group".to_owned());
    }
    if let Some(value) = config.get("auto.offset.reset") {
        return Err(format!(
            "auto.offset.reset is `{value}`; remove it, and pass a `Start` to `Options::new`"
        ));
    }
    for name in ["enable.auto.commit", "enable.auto.offset.store"] {
        if let Some(value) = config.get(name)
            && value != "false"
        {
            return Err(format!(
                "{name} is `{value}`; remove it, because the consumer commits finished records"
            ));
        }
    }
    if topics.is_empty() || topics.iter().any(|topic| topic.is_empty() || topic.contains('\0')) {
        return Err(format!("the topics are {topics:?}; pass one or more names of topics"));
    }
    if !(1..=MAX_WINDOW).contains(&options.window) {
        return Err(format!("the window is {}; choose 1 to {MAX_WINDOW} records", options.window));
    }
    let zeros = [
        ("max_attempts", options.max_attempts == Some(0)),
        ("max_in_work", options.max_in_work == 0),
        ("max_bytes", options.max_bytes == 0),
        ("the size of a batch", options.batch_records() == 0),
    ];
    if let Some((name, _)) = zeros.into_iter().find(|(_, is_zero)| *is_zero) {
        return Err(format!("{name} is 0; choose at least 1"));
    }
    match (options.on_failure, options.max_attempts) {
        (OnFailure::Stop, Some(attempts @ 2..)) => Err(format!(
            "max_attempts is {attempts}, but nothing is retried; choose a delay with `on_failure`"
        )),
        (OnFailure::Backoff { first, max }, _) if first.is_zero() || first > max => {
            Err(format!("the first delay is {first:?}; choose one above 0 and up to the longest, {max:?}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_queues_one_mib_for_each_partition_by_default() {
        let mut given = ClientConfig::new();
        given.set("group.id", "billing");
        let options = Options::new(Start::Earliest);
        let settings = Settings::new(&given, &["orders"], options, PositionStore::Group).unwrap();
        assert_eq!(settings.config.get("queued.max.messages.kbytes"), Some("1024"));
        assert_eq!(settings.config.get("fetch.wait.max.ms"), Some("100"));
    }

    #[test]
    fn no_client_bootstraps_again_unless_the_caller_asks_for_that() {
        const STRATEGY: &str = "metadata.recovery.strategy";
        let mut given = ClientConfig::new();
        given.set("group.id", "billing");
        for expected in ["none", "rebootstrap"] {
            let options = Options::new(Start::Earliest);
            let settings = Settings::new(&given, &["orders"], options, PositionStore::Group).unwrap();
            assert_eq!(settings.config.get(STRATEGY), Some(expected));
            assert_eq!(settings.helper_config().get(STRATEGY), Some(expected));
            given.set(STRATEGY, "rebootstrap");
        }
    }
}
