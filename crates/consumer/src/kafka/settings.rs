//! Checks the caller's settings, and derives those of the client and the time limits.

use std::time::Duration;

use rdkafka::ClientConfig;

use super::error::Error;
use super::options::{Options, Start};
use crate::MAX_WINDOW;

/// The longest wait for an answer of the client on the polling thread.
const MAX_CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest interval or delay. A longer one could overflow an `Instant`, and is as good as never.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(365 * 24 * 3600);

/// Each partition has a queue of its own in the client, so its default of 64 MB would apply to each. A full queue is usual here,
/// and the client's pause of 1 s after it would starve the workers.
const DEFAULTS: [(&str, &str); 2] =
    [("queued.max.messages.kbytes", "4096"), ("fetch.queue.backoff.ms", "10")];

/// Where the positions are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    Group,
    /// In the caller's database. The group gets a copy with this metadata.
    Database {
        mark: &'static str,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) options: Options,
    pub(super) home: Home,
    pub(super) call_timeout: Duration,
}

impl Settings {
    pub(super) fn new(
        given: &ClientConfig,
        topics: &[&str],
        mut options: Options,
        home: Home,
    ) -> Result<(Self, ClientConfig), Error> {
        check(given, topics, &options).map_err(Error::Config)?;
        let mut config = given.clone();
        // The client only applies this to a position outside the log: `locate` gives every partition an offset.
        let reset = if options.start == Start::Fail { "error" } else { "earliest" };
        config.set("auto.offset.reset", reset);
        config.set("enable.auto.commit", "false").set("enable.auto.offset.store", "false");
        for (name, value) in DEFAULTS.into_iter().filter(|(name, _)| given.get(name).is_none()) {
            config.set(name, value);
        }

        let interval_ms = config.create_native_config()?.get("max.poll.interval.ms")?;
        let interval = interval_ms.parse().map(Duration::from_millis).map_err(|_| {
            Error::Config(format!("max.poll.interval.ms is `{interval_ms}`; set it to a whole number"))
        })?;
        // A revocation drains and then commits, without a poll between.
        options.drain_timeout = options.drain_timeout.min(interval / 2);
        options.commit_interval = options.commit_interval.min(MAX_DELAY);
        Ok((Self { options, home, call_timeout: MAX_CALL_TIMEOUT.min(interval / 4) }, config))
    }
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
    Ok(())
}
