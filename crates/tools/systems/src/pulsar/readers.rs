//! Answers about the partitions of a topic, as readers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Address, Due, Holes, Known, Lane, Loss, Margin, Measure, Native, Position, PositionStatus,
    Problem, Reader, Unit, keeper,
};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::admin::TopicName;
use super::answers::{Consumer, InternalStats, Policies, Quota, Stats, Subscription, positive};
use super::ledgers::{self, Boundary, Ledgers};

/// Pulsar's own subscription, which remembers how far it has compacted.
const COMPACTION: &str = "__compaction";

/// A topic at one look.
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) policies: Result<Policies, Problem>,
    /// With their names, in order.
    pub(super) partitions: Vec<(String, Result<Partition, Problem>)>,
}

impl Topic {
    /// The partitions that could be read.
    pub(super) fn seen(&self) -> impl Iterator<Item = (&str, &Partition)> {
        self.partitions.iter().filter_map(|(name, one)| Some((name.as_str(), one.as_ref().ok()?)))
    }

    pub(super) fn subscriptions(&self) -> BTreeSet<&str> {
        self.seen().flat_map(|(_, one)| one.subscriptions.keys()).map(String::as_str).collect()
    }
}

/// A partition at one look.
pub(super) struct Partition {
    pub(super) ledgers: Ledgers,
    /// The durable ones of applications.
    pub(super) subscriptions: BTreeMap<String, Subscription>,
    pub(super) cursors: BTreeMap<String, Cursor>,
    pub(super) source: Option<String>,
    /// Whether it has got a message since the broker loaded it.
    pub(super) is_written: bool,
    /// Whether it has Pulsar's own subscription, which keeps each message until it is compacted.
    pub(super) is_compacted: bool,
    /// Whether the subscriptions tell the age of their backlog.
    pub(super) is_timed: bool,
    /// The messages in the backlog of the one subscription that the address names, if they were counted.
    pub(super) messages: Option<u64>,
    /// Why the age or the messages are missing.
    pub(super) unseen: Option<Problem>,
}

pub(super) struct Cursor {
    position: Boundary,
    done: Vec<String>,
}

impl Partition {
    pub(super) fn new(mut stats: Stats, internal: InternalStats, is_timed: bool) -> Result<Self, Problem> {
        let strange =
            |field: &str| Problem::other(format!("internalStats has {field} in an unknown notation"));
        let end =
            Boundary::after(&internal.last_confirmed_entry).ok_or_else(|| strange("lastConfirmedEntry"))?;
        let is_compacted = stats.subscriptions.contains_key(COMPACTION);
        stats.subscriptions.retain(|name, one| one.is_durable != Some(false) && name != COMPACTION);
        let mut cursors = BTreeMap::new();
        for (name, cursor) in internal.cursors {
            let name = percent_decode_str(&name.replace('+', " ")).decode_utf8_lossy().into_owned();
            if stats.subscriptions.contains_key(&name) {
                let position = Boundary::after(&cursor.mark_delete_position)
                    .ok_or_else(|| strange("markDeletePosition"))?;
                let done = ledgers::ranges(&cursor.individually_deleted_messages)
                    .ok_or_else(|| strange("individuallyDeletedMessages"))?;
                cursors.insert(name, Cursor { position, done });
            }
        }
        // It was deleted between the two answers.
        stats.subscriptions.retain(|name, _| cursors.contains_key(name));
        Ok(Self {
            ledgers: Ledgers::new(
                internal.ledgers.iter().map(|one| (one.ledger_id, one.entries)).collect(),
                end,
            ),
            subscriptions: stats.subscriptions,
            cursors,
            source: positive(stats.topic_creation_time_stamp).map(|time| format!("created at {time}")),
            is_written: stats.msg_in_counter > 0,
            is_compacted,
            is_timed,
            messages: None,
            unseen: None,
        })
    }

    pub(super) fn has_holes(&self) -> bool {
        self.cursors.values().any(|cursor| !cursor.done.is_empty())
    }
}

/// The own fields of a reader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Facts {
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) is_replicated: bool,
    /// `None` in the snapshots of version 0.1.2.
    pub(super) properties: Option<BTreeMap<String, String>>,
    /// `None` if they could not be read.
    pub(super) policies: Option<Policies>,
    /// `managedLedgerMaxUnackedRangesToPersist`, if there are holes and it could be read.
    pub(super) ranges_max: Option<u64>,
}

/// The own fields of a lane.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LaneFacts {
    pub(super) mark_delete_position: String,
    pub(super) backlog_entries: u64,
    pub(super) unacked_messages: u64,
    #[serde(default)]
    pub(super) delayed_entries: u64,
    /// Since the broker loaded the partition.
    pub(super) expired_entries: u64,
    /// Whether Pulsar has stopped delivering, because too many messages are not acknowledged.
    pub(super) is_blocked: bool,
    /// How long consumers have acknowledged later entries, but not the first one.
    pub(super) stuck_ms: Option<u64>,
}

/// The own fields of a listing.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Unkept {
    /// The paths of the topics that got messages, and have no subscription, compaction or retention.
    pub(super) unkept_topics: Vec<[String; 3]>,
}

impl Unkept {
    pub(super) fn of(topics: &[Topic]) -> Self {
        let is_unkept = |topic: &&Topic| {
            topic.policies.as_ref().is_ok_and(|policies| policies.retention.keeps_nothing())
                && topic
                    .partitions
                    .iter()
                    .all(|(_, one)| one.as_ref().is_ok_and(|one| one.cursors.is_empty() && !one.is_compacted))
                && topic.seen().any(|(_, partition)| partition.is_written)
        };
        let path = |topic: &Topic| topic.name.parts().map(str::to_owned);
        Self { unkept_topics: topics.iter().filter(is_unkept).map(path).collect() }
    }
}

/// The subscription `name`, with a lane for each partition.
pub(super) fn reader(
    address: &Address,
    topic: &Topic,
    name: &str,
    ranges_max: Option<u64>,
    now: Timestamp,
) -> Reader {
    let address = address.with_path(topic.name.parts().into_iter().chain([name]));
    let policies = topic.policies.as_ref().ok();
    let mut lanes: Vec<Lane> = (topic.partitions.iter())
        .map(|(lane_name, partition)| match partition {
            Ok(partition) => lane(lane_name, partition, name, policies, now),
            Err(problem) => Lane::new(lane_name, Position::Unknown(problem.message.clone())),
        })
        .collect();
    if keeper::made(&address).is_some() {
        // It exists only in the lanes of its move.
        lanes.retain(|lane| lane.position != Position::Never);
    }
    let stats: Vec<&Subscription> = topic.seen().filter_map(|(_, one)| one.subscriptions.get(name)).collect();
    let unknown = topic.partitions.iter().find_map(|(_, partition)| partition.as_ref().err());
    let activity = match (stats.iter().find_map(|one| one.consumers.first()), unknown) {
        (Some(consumer), _) => Activity::Active(who(consumer)),
        (None, Some(problem)) => Activity::Unknown(problem.message.clone()),
        (None, None) => Activity::Idle,
    };
    let facts = Facts {
        kind: stats.iter().find_map(|one| one.kind.clone().filter(|kind| kind != "None")),
        is_replicated: stats.iter().any(|one| one.is_replicated),
        properties: Some(stats.iter().flat_map(|one| one.properties.clone()).flatten().collect()),
        policies: policies.cloned(),
        ranges_max,
    };
    Reader { address, activity, lanes, native: Native::of(&facts) }
}

fn who(consumer: &Consumer) -> String {
    let from = consumer.address.as_deref().map(|address| format!(" at {}", address.trim_start_matches('/')));
    let name = consumer.consumer_name.as_deref().unwrap_or_default();
    format!("the consumer {name:?}{} reads it", from.unwrap_or_default())
}

fn lane(
    name: &str,
    partition: &Partition,
    subscription: &str,
    policies: Option<&Policies>,
    now: Timestamp,
) -> Lane {
    let ledgers = &partition.ledgers;
    let without_cursor = Lane {
        source: partition.source.clone(),
        start: Known::Is(ledgers.place(0)),
        end: Known::Is(ledgers.place(ledgers.entries())),
        holes: Holes::Done(Vec::new()),
        ..Lane::new(name, Position::Never)
    };
    let Some((cursor, stats)) =
        partition.cursors.get(subscription).zip(partition.subscriptions.get(subscription))
    else {
        return without_cursor;
    };
    let count = |number| positive(number).unwrap_or(0);
    let backlog = count(stats.msg_backlog);
    let age_ms = match backlog {
        0 => partition.is_timed.then_some(0),
        _ => elapsed_ms(stats.earliest_msg_publish_time_in_backlog, now),
    };
    let facts = LaneFacts {
        mark_delete_position: cursor.position.place().text,
        backlog_entries: backlog,
        unacked_messages: count(stats.unacked_messages),
        delayed_entries: count(stats.msg_delayed),
        expired_entries: count(stats.total_msg_expired),
        is_blocked: stats.blocked_subscription_on_unacked_msgs
            || stats.consumers.iter().any(|consumer| consumer.blocked_consumer_on_unacked_msgs),
        stuck_ms: stuck_ms(stats).filter(|_| !cursor.done.is_empty()),
    };
    let lag =
        [(Some(backlog), Unit::Entries), (partition.messages, Unit::Messages), (age_ms, Unit::Milliseconds)];
    Lane {
        position: Position::At(ledgers.cursor(cursor.position)),
        holes: Holes::Done(cursor.done.clone()),
        // Pulsar deletes nothing after a cursor. It moves the cursor first.
        standing: PositionStatus::Within,
        lag: lag.into_iter().filter_map(|(amount, unit)| Some(Measure::exact(amount?, unit))).collect(),
        due: if facts.delayed_entries > 0 { Due::Later } else { Due::Now },
        margins: policies.map(|policies| margins(stats, policies, now)).unwrap_or_default(),
        has_unknown_margin: stats.msg_backlog > 0 && policies.is_none(),
        kept_bytes: u64::try_from(stats.backlog_size).ok(),
        native: Native::of(&facts),
        ..without_cursor
    }
}

fn elapsed_ms(time: i64, now: Timestamp) -> Option<u64> {
    positive(time).map(|_| positive(now.0.saturating_sub(time)).unwrap_or(0))
}

/// An entry is overdue only since it is the first one, and since a consumer is there. A delayed message is not due yet.
fn stuck_ms(stats: &Subscription) -> Option<u64> {
    let connected = |consumer: &Consumer| consumer.connected_since.as_ref()?.parse::<jiff::Timestamp>().ok();
    let connected = stats.consumers.iter().filter_map(connected).min()?.as_millisecond();
    let published = Some(stats.earliest_msg_publish_time_in_backlog).filter(|time| *time > 0)?;
    let since = published.max(connected).max(stats.last_mark_delete_advanced_timestamp);
    positive(stats.last_acked_timestamp.saturating_sub(since)).filter(|_| stats.msg_delayed == 0)
}

fn margins(stats: &Subscription, policies: &Policies, now: Timestamp) -> Vec<Margin> {
    let records = |setting, unit, limit: Option<u64>, used: Option<u64>| {
        let (limit, used) = limit.zip(used).filter(|_| stats.msg_backlog > 0)?;
        let left = Measure::exact(limit.saturating_sub(used), unit);
        Some(Margin { loses: Loss::Records, left, limit, setting })
    };
    let age_ms = elapsed_ms(stats.earliest_msg_publish_time_in_backlog, now);
    let in_ms = |seconds: Option<u64>| seconds.map(|seconds| seconds.saturating_mul(1000));
    let evicting =
        |quota: &Option<Quota>| quota.as_ref().filter(|quota| quota.evicts()).map(|quota| quota.limit);
    // Pulsar does not tell when the last consumer left. It was not before its last request.
    let expiry = || {
        let limit = policies.subscription_expiration_minutes?.saturating_mul(60_000);
        let last = stats.last_consumed_flow_timestamp.max(stats.last_mark_delete_advanced_timestamp);
        let left = Measure::at_least(limit.saturating_sub(elapsed_ms(last, now)?), Unit::Milliseconds);
        let margin = Margin { loses: Loss::Position, left, limit, setting: "subscriptionExpirationTime" };
        (stats.consumers.is_empty() && !stats.is_replicated).then_some(margin)
    };
    let margins = [
        records("messageTTL", Unit::Milliseconds, in_ms(policies.message_ttl_seconds), age_ms),
        records("backlogQuota", Unit::Milliseconds, in_ms(evicting(&policies.quota_seconds)), age_ms),
        records("backlogQuota", Unit::Bytes, evicting(&policies.quota_bytes), positive(stats.backlog_size)),
        expiry(),
    ];
    margins.into_iter().flatten().collect()
}
