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

/// Each partition has a queue of its own in the client, so its default of 64 MB would apply to each. A full queue is usual here,
/// and the client's pause of 1 s after it would starve the workers.
const DEFAULTS: [(&str, &str); 2] =
    [("queued.max.messages.kbytes", "4096"), ("fetch.queue.backoff.ms", "10")];
/// For a caller who limits memory. A short queue runs empty sooner, so a fetch of idle partitions must not delay it for long.
const SMALL_DEFAULTS: [(&str, &str); 2] =
    [("queued.max.messages.kbytes", "1024"), ("fetch.wait.max.ms", "100")];

/// Until when a hand-over waits for work, and until when for anything.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadlines {
    pub(super) drain: Instant,
    pub(super) end: Instant,
}

impl Deadlines {
    pub(super) fn after(drain: Duration, commit: Duration) -> Self {
        let drain = Instant::now() + drain.min(MAX_DELAY);
        Self { drain, end: drain + commit }
    }
}

/// Where the positions are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    Group,
    /// In the caller's database. The group gets a copy with this metadata.
    Database {
        mark: &'static str,
    },
}

pub(super) struct Settings {
    pub(super) config: ClientConfig,
    pub(super) group: Arc<str>,
    pub(super) topics: Vec<String>,
    pub(super) options: Options,
    pub(super) home: Home,
    /// What a revocation has for its commit beyond the drain.
    pub(super) commit_timeout: Duration,
}

impl Settings {
    pub(super) fn new(
        given: &ClientConfig,
        topics: &[&str],
        mut options: Options,
        home: Home,
    ) -> Result<Self, Error> {
        check(given, topics, &options).map_err(Error::Config)?;
        check_subscription(given, topics)?;
        let mut config = given.clone();
        // The client only applies this to a position outside the log: `locate` gives every partition an offset.
        let reset = if options.start == Start::Fail { "error" } else { "earliest" };
        config.set("auto.offset.reset", reset);
        config.set("enable.auto.commit", "false").set("enable.auto.offset.store", "false");
        let small = SMALL_DEFAULTS.into_iter().filter(|_| options.max_bytes.is_some());
        for (name, value) in DEFAULTS.into_iter().chain(small).filter(|(name, _)| given.get(name).is_none()) {
            config.set(name, value);
        }

        let interval_ms = config.create_native_config()?.get("max.poll.interval.ms")?;
        let interval = interval_ms.parse().map(Duration::from_millis).map_err(|_| {
            Error::Config(format!("max.poll.interval.ms is `{interval_ms}`; set it to a whole number"))
        })?;
        // The group waits only this long for a revocation.
        options.drain_timeout = options.drain_timeout.min(interval / 2);
        options.commit_interval = options.commit_interval.min(MAX_DELAY);
        let group = given.get("group.id").unwrap_or_default().into();
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        Ok(Self { config, group, topics, options, home, commit_timeout: CALL_TIMEOUT.min(interval / 4) })
    }

    /// For a further client, which joins no group. The caller's statistics stay those of the member.
    pub(super) fn helper_config(&self) -> ClientConfig {
        let mut config = self.config.clone();
        config.remove("statistics.interval.ms").remove("group.instance.id");
        config
    }
}

/// The member subscribes only when it knows its starts. So a client without brokers tries now what the member's may refuse.
fn check_subscription(given: &ClientConfig, topics: &[&str]) -> KafkaResult<()> {
    const ASSIGNORS: &str = "partition.assignment.strategy";
    let assignors = given.get(ASSIGNORS).unwrap_or("range");
    let names: BTreeSet<_> = topics.iter().filter(|topic| !topic.starts_with('^')).collect();
    if names.len() == topics.len() && !assignors.is_empty() {
        return Ok(());
    }
    let mut config = ClientConfig::new();
    config.set("group.id", "check").set(ASSIGNORS, assignors);
    // It would warn that it has no brokers.
    config.set("log_level", "0").set_log_level(RDKafkaLogLevel::Emerg);
    config.create::<BaseConsumer>()?.subscribe(topics)
}

fn check(config: &ClientConfig, topics: &[&str], options: &Options) -> Result<(), String> {
    if config.get("group.id").is_none_or(str::is_empty) {
        return Err("group.id is not set; set it to the name of the consumer group".to_owned());
    }
    if let Some(value) = config.get("auto.offset.reset") {
        return Err(format!(
            "auto.offset.reset is `{value}`; remove it, and pass a `Start` to `Options::new`"
        ));
    }
    for name in ["enable.auto.commit", "enable.auto.offset.store"] {
        if let Some(value) = config.get(name).filter(|value| *value != "false") {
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
        ("max_bytes", options.max_bytes == Some(0)),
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
