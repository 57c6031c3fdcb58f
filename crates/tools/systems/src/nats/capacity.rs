//! The limits at which NATS refuses new messages, and the readers that fill them.
//!
//! An interest stream or a work queue keeps each message until it is acknowledged. So a consumer that falls behind loses nothing, but it
//! stops the producers: those of its stream at a limit with `discard: new`, and those of all streams at a limit of the account or server.

use std::collections::BTreeMap;

use milepost_positions::rules::{Alarm, Rule, RuleInfo, Severity, each_lane};
use milepost_positions::{Address, Cause, Lane, Loss, Margin, Measure, Problem, Unit};
use serde::{Deserialize, Serialize};

use super::answers::{Consumer, Retention, Stream, limit};
use super::api::Api;
use super::limits;
use super::reader::{Log, lag};
use super::rules::Streams;
use super::unread::hits;
use crate::Context;
use crate::rest::Rest;

/// The option of an address with `HOST:PORT` of the server's port for monitoring. No other interface tells a user the server's limits.
pub(super) const MONITOR_OPTION: &str = "monitor";
const MONITOR_PORT: u16 = 8222;

const MAX_MSGS: &str = "max_msgs";
const MAX_BYTES: &str = "max_bytes";
const ACCOUNT_FILES: &str = "the account's max_file";
const ACCOUNT_MEMORY: &str = "the account's max_memory";
const SERVER_FILES: &str = "the server's max_file_store";
const SERVER_MEMORY: &str = "the server's max_memory_store";
const MAX_MSGS_PER_SUBJECT: &str = "max_msgs_per_subject";
const SETTINGS: [&str; 7] =
    [MAX_MSGS, MAX_MSGS_PER_SUBJECT, MAX_BYTES, ACCOUNT_FILES, ACCOUNT_MEMORY, SERVER_FILES, SERVER_MEMORY];

/// A stream or a reader is to blame for a limit if it takes at least this part of it.
const BLAMED_DIVISOR: u64 = 10;
/// Once producers fail, a smaller part is enough. Many streams or readers may have filled the limit together.
const BLAMED_DIVISOR_WHEN_FULL: u64 = 1000;
const NOTICE_PERCENT: u64 = 75;
const WARNING_PERCENT: u64 = 90;

/// A limit at which the server refuses new messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Capacity {
    pub setting: String,
    pub limit: u64,
    pub used: u64,
    /// What an average message of the stream takes of it.
    #[serde(default)]
    pub per_message: u64,
}

impl Capacity {
    /// The fullest one among the limits of a stream and of its storage.
    pub(super) fn nearest(stream: &Stream) -> Option<Self> {
        let Stream { config, state, storage, .. } = stream;
        // A sealed stream refuses new messages on purpose.
        if config.sealed {
            return None;
        }

        let mut all = Vec::from_iter(storage.clone());
        if config.discard == "new" {
            all.extend(Self::new(MAX_MSGS, config.max_msgs, state.messages, 1));
            all.extend(Self::new(MAX_BYTES, config.max_bytes, state.bytes, average_bytes(stream)));
        }
        // The server does not tell how the messages are spread over several subjects.
        if config.discard_new_per_subject && state.num_subjects == 1 && config.retention != Retention::Limits
        {
            all.extend(Self::new(MAX_MSGS_PER_SUBJECT, config.max_msgs_per_subject, state.messages, 1));
        }
        all.into_iter().max_by_key(Self::percent)
    }

    fn new(setting: &str, value: i64, used: u64, per_message: u64) -> Option<Self> {
        Some(Self { setting: setting.to_owned(), limit: limit(value)?, used, per_message })
    }

    pub(super) fn percent(&self) -> u64 {
        self.used.saturating_mul(100) / self.limit.max(1)
    }

    fn is_full(&self) -> bool {
        self.used.saturating_add(self.per_message) > self.limit
    }

    /// Describes a limit that is full. Smaller messages than the average one may still fit.
    fn describe_full(&self) -> String {
        let setting = &self.setting;
        if self.used >= self.limit {
            return format!("{setting} is reached, so the server refuses new messages");
        }
        let left = Measure::exact(self.limit - self.used, Unit::Bytes);
        format!("{setting} leaves only {left}, so a message of average size does not fit")
    }

    fn blamed_divisor(&self) -> u64 {
        if self.is_full() { BLAMED_DIVISOR_WHEN_FULL } else { BLAMED_DIVISOR }
    }

    pub(super) fn margin(&self) -> Option<Margin> {
        let setting = SETTINGS.into_iter().find(|setting| *setting == self.setting)?;
        let unit = if setting.starts_with(MAX_MSGS) { Unit::Messages } else { Unit::Bytes };
        let left = Measure::exact(self.limit.saturating_sub(self.used), unit);
        Some(Margin { loses: Loss::Writes, left, limit: self.limit, setting })
    }
}

fn average_bytes(stream: &Stream) -> u64 {
    stream.state.bytes / stream.state.messages.max(1)
}

/// The bytes that an account or a server has stored, and its limits.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Usage {
    storage: u64,
    memory: u64,
    limits: Limits,
    /// An account may have its limits for each number of replicas, under names such as `R3`.
    tiers: BTreeMap<String, Self>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Limits {
    max_storage: i64,
    max_memory: i64,
}

/// The answer of a server's port for monitoring. Its own `limits` are about other things.
#[derive(Deserialize)]
struct Monitored {
    storage: u64,
    memory: u64,
    config: Limits,
}

/// What is known about the storage below all streams.
#[derive(Default)]
pub(super) struct Storage {
    account: Usage,
    server: Usage,
}

impl Storage {
    /// Adds to `unseen` what cannot be read.
    pub(super) fn read(
        api: &mut Api,
        address: &Address,
        context: &Context,
        unseen: &mut Vec<Problem>,
    ) -> Self {
        let mut storage = Self::default();
        match api.account() {
            Ok(account) => storage.account = account,
            // The right is optional, because most accounts have no limit.
            Err(problem) if problem.cause == Cause::Denied => {}
            Err(problem) => unseen.push(problem.about("the limits of the account are unknown")),
        }
        if let Some(host) = address.option(MONITOR_OPTION) {
            match read_monitor(host, context) {
                Ok(server) => storage.server = server,
                Err(problem) => unseen.push(problem.about("the limits of the server are unknown")),
            }
        }
        storage
    }

    /// The fullest limit of which this stream takes a real part.
    pub(super) fn nearest_for(&self, stream: &Stream) -> Option<Capacity> {
        let replicas = stream.config.num_replicas.max(1);
        let tier = self.account.tiers.get(&format!("R{replicas}"));
        // A tier counts each message once, and an account without tiers counts each replica.
        let account_copies = if tier.is_some() { 1 } else { replicas };
        let account_per_message = average_bytes(stream).saturating_mul(account_copies);
        // A stream that deletes its oldest messages to make room does not grow. An account still refuses a message that does not fit.
        let server_per_message = if limits::is_full(stream) { 0 } else { average_bytes(stream) };
        let levels = [
            (
                tier.unwrap_or(&self.account),
                account_copies,
                account_per_message,
                ACCOUNT_FILES,
                ACCOUNT_MEMORY,
            ),
            (&self.server, 1, server_per_message, SERVER_FILES, SERVER_MEMORY),
        ];

        let mut all = Vec::new();
        for (usage, copies, per_message, of_files, of_memory) in levels {
            let capacity = if stream.config.storage == "memory" {
                Capacity::new(of_memory, usage.limits.max_memory, usage.memory, per_message)
            } else {
                Capacity::new(of_files, usage.limits.max_storage, usage.storage, per_message)
            };
            let taken = stream.state.bytes.saturating_mul(copies);
            all.extend(capacity.filter(|capacity| taken >= capacity.limit / capacity.blamed_divisor()));
        }
        all.into_iter().max_by_key(Capacity::percent)
    }
}

fn read_monitor(host: &str, context: &Context) -> Result<Usage, Problem> {
    let address = Address::parse(&format!("http://{host}")).map_err(|_| {
        Problem::invalid(format!("invalid option {MONITOR_OPTION}={host}: expected HOST:PORT"))
    })?;
    // That port has no login, and must not get the one for NATS.
    let context = Context { settings: BTreeMap::new(), variables: BTreeMap::new(), ..context.clone() };
    let Monitored { storage, memory, config } =
        Rest::new(&address, &context, MONITOR_PORT, "NATS")?.get("/jsz")?;
    Ok(Usage { storage, memory, limits: config, tiers: BTreeMap::new() })
}

pub(super) const BLOCKS_PRODUCERS: Rule = Rule {
    info: RuleInfo {
        id: "blocks-producers",
        severity: Severity::Warning,
        exceptions: &[
            (Severity::Notice, "from 75% to 90%"),
            (Severity::Critical, "if a message of average size does not fit"),
        ],
        needs: None,
        finds: "a consumer's unread messages, or those that no consumer will take, fill a [limit at which the server refuses new ones](../systems/nats.md#limits-that-stop-the-producers)",
        why: "an interest stream or a work queue keeps each message until it is acknowledged, and producers fail at the limit",
        fix: "let the consumer catch up, delete it if nobody needs it, or raise the limit that the finding names",
    },
    is_loss: false,
    check: |listing, _| {
        let streams: Streams = listing.native.get().unwrap_or_default();
        let fix = "raise the limit, or delete the messages that nobody needs";
        let mut all = hits(listing, streams.full, Severity::Critical, fix);
        all.extend(each_lane(listing, |_, lane| blocks_producers(lane)));
        all
    },
};

/// Describes a stream that refuses new messages, if its consumers cannot make room.
pub(super) fn why_full_without_lag(stream: &Stream, consumers: &[Consumer]) -> Option<String> {
    let refuses = Capacity::nearest(stream).filter(Capacity::is_full)?.describe_full();
    if stream.config.retention == Retention::Limits {
        return Some(format!("{refuses}; with the retention limits, reading makes no room"));
    }
    let total_lag: u64 = consumers.iter().map(lag).sum();
    if total_lag.saturating_mul(2) >= stream.state.messages {
        return None;
    }
    Some(format!(
        "{refuses}; most of the stream's messages are in no consumer's lag, because they were given up, skipped or not taken"
    ))
}

fn blocks_producers(lane: &Lane) -> Option<Alarm> {
    let Margin { left, setting, .. } = lane.margins.iter().find(|margin| margin.loses == Loss::Writes)?;
    let log = lane.native.get::<Log>()?;
    let capacity = log.capacity?;

    // A consumer that keeps up has a few open messages in a stream that another one fills.
    let lag = lane.lag.first()?;
    // Each job of a work queue has only one consumer, so there many may share the blame.
    let divisor =
        if log.retention == Retention::Workqueue { capacity.blamed_divisor() } else { BLAMED_DIVISOR };
    if lag.amount.saturating_mul(divisor) <= log.messages || capacity.percent() < NOTICE_PERCENT {
        return None;
    }

    let fix = format!("let the consumer catch up, delete it if nobody needs it, or raise {setting}");
    let holds = format!("it holds {lag} of {}", lane.name);
    if capacity.is_full() {
        let message = format!("{holds}, and {}", capacity.describe_full());
        return Some(Alarm::by_hand(Severity::Critical, message, fix));
    }
    let severity = if capacity.percent() >= WARNING_PERCENT { Severity::Warning } else { Severity::Notice };
    Some(Alarm::by_hand(severity, format!("{holds}; {left} left until {setting} refuses new messages"), fix))
}
