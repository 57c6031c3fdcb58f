//! Turns Pulsar's answers about the partitions of a topic into readers.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Address, Due, Holes, Known, Lane, Loss, Margin, Measure, Native, Position, PositionStatus,
    Problem, Reader, Unit, keeper,
};
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use super::answers::{Consumer, InternalStats, Policies, Stats, Subscription, non_negative, positive};
use super::ledgers::{self, Boundary, Ledgers};
use super::topic_name::TopicName;

/// Pulsar's own subscription, which remembers how far it has compacted.
const COMPACTION: &str = "__compaction";

/// A topic at one look.
pub(super) struct Topic {
    pub(super) name: TopicName,
    pub(super) policies: Result<Policies, Problem>,
    /// The name of each partition, in order, with its state or the reason why it could not be read.
    pub(super) partitions: Vec<(String, Result<Partition, Problem>)>,
}

impl Topic {
    /// Returns the partitions that could be read, with their names.
    pub(super) fn readable_partitions(&self) -> impl Iterator<Item = (&str, &Partition)> {
        self.partitions.iter().filter_map(|(name, partition)| Some((name.as_str(), partition.as_ref().ok()?)))
    }

    /// Returns why the other partitions could not be read.
    pub(super) fn partition_problems(&self) -> impl Iterator<Item = &Problem> {
        self.partitions.iter().filter_map(|(_, partition)| partition.as_ref().err())
    }

    /// Returns the names of the subscriptions that exist in any readable partition.
    pub(super) fn subscriptions(&self) -> BTreeSet<&str> {
        self.readable_partitions()
            .flat_map(|(_, partition)| partition.subscriptions.keys())
            .map(String::as_str)
            .collect()
    }

    /// Returns the statistics of a subscription from each readable partition that has it.
    pub(super) fn subscription_stats(&self, name: &str) -> Vec<&Subscription> {
        self.readable_partitions().filter_map(|(_, partition)| partition.subscriptions.get(name)).collect()
    }

    /// Returns the ledgers of a partition. It fails if the partition is gone, or could not be read.
    pub(super) fn ledgers(&self, lane: &str) -> Result<&Ledgers, Problem> {
        Ok(&self.partition(lane)?.ledgers)
    }

    pub(super) fn partition(&self, lane: &str) -> Result<&Partition, Problem> {
        match self.partitions.iter().find(|(name, _)| name == lane) {
            Some((_, Ok(partition))) => Ok(partition),
            Some((_, Err(problem))) => Err(problem.clone()),
            None => Err(Problem::other(format!("{} no longer has the partition {lane}", self.name))),
        }
    }

    /// Whether the retention is known to be unlimited, so that Pulsar deletes nothing that a move skips.
    pub(super) fn retains_all(&self) -> bool {
        self.policies.as_ref().is_ok_and(|policies| policies.retention.keeps_all())
    }

    /// Whether a partition without an entry older than `time` may have lost entries of that time or later.
    pub(super) fn may_have_deleted(&self, lane: &str, time: Timestamp, now: Timestamp) -> bool {
        let Ok(partition) = self.partition(lane) else { return true };
        if time >= now {
            return false;
        }
        // No entry is older than its partition.
        let age_ms = now.0.saturating_sub(time.max(partition.created).0);
        let is_retained = self.policies.as_ref().is_ok_and(|policies| policies.retention.covers(age_ms));
        partition.has_deleted_entries || !is_retained
    }

    /// Whether the topic is known to get messages that no retention, subscription or compaction keeps.
    fn drops_its_messages(&self) -> bool {
        let has_no_retention =
            self.policies.as_ref().is_ok_and(|policies| policies.retention.keeps_nothing());
        let has_no_cursors = self.partitions.iter().all(|(_, partition)| {
            partition.as_ref().is_ok_and(|partition| partition.cursors.is_empty() && !partition.is_compacted)
        });
        let gets_messages = self.readable_partitions().any(|(_, partition)| partition.is_written);
        has_no_retention && has_no_cursors && gets_messages
    }
}

/// A partition at one look.
pub(super) struct Partition {
    pub(super) ledgers: Ledgers,
    /// The durable subscriptions of applications. Each has a cursor of the same name.
    pub(super) subscriptions: BTreeMap<String, Subscription>,
    pub(super) cursors: BTreeMap<String, Cursor>,
    /// What tells this partition from an earlier partition of the same name.
    pub(super) source: Option<String>,
    /// When the partition was created. It is not positive if the broker does not tell.
    pub(super) created: Timestamp,
    /// Whether the partition has got a message since the broker loaded it.
    pub(super) is_written: bool,
    /// Whether the partition has Pulsar's own subscription, which keeps each message until it is compacted.
    pub(super) is_compacted: bool,
    /// Where the compacted copy ends, if there is one. That copy outlasts the ledgers.
    pub(super) compaction_horizon: Option<Boundary>,
    /// Whether Pulsar is known to have deleted entries. The evidence ends when the broker unloads the topic.
    pub(super) has_deleted_entries: bool,
    /// The size of each ledger, by its id.
    pub(super) ledger_bytes: BTreeMap<u64, u64>,
    /// Whether the subscriptions tell the age of their backlog.
    pub(super) has_ages: bool,
    /// The messages in the backlog of the one subscription that the address names, if they were counted.
    pub(super) messages: Option<u64>,
    /// Why the age or the messages are missing.
    pub(super) unseen: Option<Problem>,
}

pub(super) struct Cursor {
    pub(super) position: Boundary,
    /// The acknowledged ranges after the position.
    acknowledged: Vec<String>,
}

impl Partition {
    /// Joins Pulsar's two answers about a partition. `has_ages` says whether `stats` was asked for the ages
    /// of the backlogs.
    pub(super) fn new(stats: Stats, internal: InternalStats, has_ages: bool) -> Result<Self, Problem> {
        let unknown_notation =
            |field: &str| Problem::other(format!("internalStats has {field} in an unknown notation"));
        let end = Boundary::after(&internal.last_confirmed_entry)
            .ok_or_else(|| unknown_notation("lastConfirmedEntry"))?;
        let listed_ledgers =
            internal.ledgers.iter().map(|ledger| (ledger.ledger_id, ledger.entries)).collect();
        let ledgers = Ledgers::new(listed_ledgers, end);

        let mut ledger_bytes: BTreeMap<u64, u64> =
            internal.ledgers.iter().map(|ledger| (ledger.ledger_id, non_negative(ledger.size))).collect();
        if let Some(open) = ledger_bytes.values_mut().next_back()
            && *open == 0
        {
            *open = non_negative(internal.current_ledger_size);
        }

        let mut subscriptions = stats.subscriptions;
        let is_compacted = subscriptions.contains_key(COMPACTION);
        subscriptions
            .retain(|name, subscription| subscription.is_durable != Some(false) && name != COMPACTION);

        // Without the cursor of the compaction, the copy may reach to the end.
        let compaction = internal.cursors.get(COMPACTION);
        let horizon =
            compaction.and_then(|cursor| Boundary::after(&cursor.mark_delete_position)).unwrap_or(end);
        let has_compacted_copy = internal.compacted_ledger.is_some_and(|ledger| ledger.entries > 0);

        let mut cursors = BTreeMap::new();
        for (encoded_name, cursor) in internal.cursors {
            let name = percent_decode_str(&encoded_name.replace('+', " ")).decode_utf8_lossy().into_owned();
            if !subscriptions.contains_key(&name) {
                continue;
            }
            let position = Boundary::after(&cursor.mark_delete_position)
                .ok_or_else(|| unknown_notation("markDeletePosition"))?;
            let acknowledged = ledgers::split_ranges(&cursor.individually_deleted_messages)
                .ok_or_else(|| unknown_notation("individuallyDeletedMessages"))?;
            cursors.insert(name, Cursor { position, acknowledged });
        }
        // A subscription without a cursor was deleted between the two answers.
        subscriptions.retain(|name, _| cursors.contains_key(name));

        Ok(Self {
            compaction_horizon: has_compacted_copy.then_some(horizon),
            has_deleted_entries: non_negative(internal.entries_added_counter) > ledgers.entry_count(),
            ledger_bytes,
            ledgers,
            subscriptions,
            cursors,
            source: positive(stats.topic_creation_time_stamp).map(|time| format!("created at {time}")),
            created: Timestamp(stats.topic_creation_time_stamp),
            is_written: stats.msg_in_counter > 0,
            is_compacted,
            has_ages,
            messages: None,
            unseen: None,
        })
    }

    /// Estimates the bytes from an index on as Pulsar does for its quota, by the average size in each ledger.
    pub(super) fn bytes_from(&self, index: u64) -> u64 {
        let mut bytes: u64 = 0;
        for (&ledger, size) in &self.ledger_bytes {
            let start = self.ledgers.index(Boundary { ledger, next: 0 });
            let end = self.ledgers.index(Boundary { ledger, next: u64::MAX });
            let ahead = end.saturating_sub(start.max(index));
            bytes = bytes.saturating_add(size.saturating_mul(ahead).checked_div(end - start).unwrap_or(0));
        }
        bytes
    }

    /// Whether a consumer with `readCompacted` may read from the compacted copy at this position. At the
    /// oldest entry, it may begin with older messages, which only that copy still has.
    pub(super) fn is_in_compacted_part(&self, position: &Position) -> bool {
        let Some(horizon) = self.compaction_horizon else { return false };
        let Some(boundary) = Boundary::from_position(position) else { return false };
        let index = self.ledgers.index(boundary);
        index == 0 || index < self.ledgers.index(horizon)
    }

    /// Whether any cursor has acknowledged entries after its position.
    pub(super) fn has_holes(&self) -> bool {
        self.cursors.values().any(|cursor| !cursor.acknowledged.is_empty())
    }
}

/// Pulsar's own fields of a reader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ReaderFacts {
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) is_replicated: bool,
    /// The properties of the subscription. `None` if a stored snapshot lacks them.
    pub(super) properties: Option<BTreeMap<String, String>>,
    /// The policies of the topic, if they could be read.
    pub(super) policies: Option<Policies>,
    /// `managedLedgerMaxUnackedRangesToPersist`, if there are holes and the setting could be read.
    pub(super) ranges_max: Option<u64>,
}

/// Pulsar's own fields of a lane.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct LaneFacts {
    pub(super) mark_delete_position: String,
    pub(super) backlog_entries: u64,
    pub(super) unacked_messages: u64,
    #[serde(default)]
    pub(super) delayed_entries: u64,
    /// The entries that the TTL has acknowledged since the broker loaded the partition.
    pub(super) expired_entries: u64,
    /// Whether Pulsar has stopped delivering, because too many messages are not acknowledged.
    pub(super) is_blocked: bool,
    /// How long consumers have acknowledged later entries, but not the first entry.
    pub(super) stuck_ms: Option<u64>,
}

/// Pulsar's own fields of a listing.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListingFacts {
    /// The paths of the topics that got messages, and have no subscription, compaction or retention.
    pub(super) unkept_topics: Vec<[String; 3]>,
}

impl ListingFacts {
    pub(super) fn from_topics(topics: &[Topic]) -> Self {
        let unkept = topics.iter().filter(|topic| topic.drops_its_messages());
        Self { unkept_topics: unkept.map(|topic| topic.name.parts().map(str::to_owned)).collect() }
    }
}

/// Returns the subscription `name` as a reader, with a lane for each partition.
pub(super) fn build_reader(
    address: &Address,
    topic: &Topic,
    name: &str,
    ranges_max: Option<u64>,
    now: Timestamp,
) -> Reader {
    let address = address.with_path(topic.name.parts().into_iter().chain([name]));
    let policies = topic.policies.as_ref().ok();

    let mut lanes = Vec::new();
    for (lane_name, partition) in &topic.partitions {
        lanes.push(match partition {
            Ok(partition) => build_lane(lane_name, partition, name, policies, now),
            Err(problem) => Lane::new(lane_name, Position::Unknown(problem.message.clone())),
        });
    }
    // A keeper exists only in the lanes of its move.
    if keeper::creation_time(&address).is_some() {
        lanes.retain(|lane| lane.position != Position::Never);
    }

    let all_stats = topic.subscription_stats(name);
    let activity = if let Some(consumer) = all_stats.iter().find_map(|stats| stats.consumers.first()) {
        Activity::Active(describe_consumer(consumer))
    } else if let Some(problem) = topic.partition_problems().next() {
        // The partition that could not be read may have a consumer.
        Activity::Unknown(problem.message.clone())
    } else {
        Activity::Idle
    };

    let facts = ReaderFacts {
        kind: all_stats.iter().filter_map(|stats| stats.kind.clone()).find(|kind| kind != "None"),
        is_replicated: all_stats.iter().any(|stats| stats.is_replicated),
        properties: Some(all_stats.iter().filter_map(|stats| stats.properties.clone()).flatten().collect()),
        policies: policies.cloned(),
        ranges_max,
    };
    Reader { address, activity, lanes, native: Native::from_facts(&facts) }
}

fn describe_consumer(consumer: &Consumer) -> String {
    let name = consumer.consumer_name.as_deref().unwrap_or_default();
    let location = match &consumer.address {
        Some(address) => format!(" at {}", address.trim_start_matches('/')),
        None => String::new(),
    };
    format!("the consumer {name:?}{location} reads it")
}

/// Returns a subscription's lane for one partition. If the subscription does not exist there, the lane has no
/// position.
fn build_lane(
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
        end: Known::Is(ledgers.place(ledgers.entry_count())),
        holes: Holes::Done(Vec::new()),
        ..Lane::new(name, Position::Never)
    };
    let Some(cursor) = partition.cursors.get(subscription) else { return without_cursor };
    let Some(stats) = partition.subscriptions.get(subscription) else { return without_cursor };

    let facts = LaneFacts {
        mark_delete_position: cursor.position.place().text,
        backlog_entries: non_negative(stats.msg_backlog),
        unacked_messages: non_negative(stats.unacked_messages),
        delayed_entries: non_negative(stats.msg_delayed),
        expired_entries: non_negative(stats.total_msg_expired),
        is_blocked: stats.blocked_subscription_on_unacked_msgs
            || stats.consumers.iter().any(|consumer| consumer.blocked_consumer_on_unacked_msgs),
        stuck_ms: stuck_ms(cursor, stats),
    };
    Lane {
        position: Position::At(ledgers.cursor_place(cursor.position)),
        holes: Holes::Done(cursor.acknowledged.clone()),
        done_ahead_min: ledgers.count_acknowledged(&cursor.acknowledged, 0, ledgers.entry_count()),
        // Pulsar deletes nothing after a cursor. To drop entries, it moves the cursor first.
        standing: PositionStatus::Within,
        lag: lag(partition, stats, now),
        due: if facts.delayed_entries > 0 { Due::Later } else { Due::Now },
        margins: policies.map(|policies| margins(stats, policies, now)).unwrap_or_default(),
        has_unknown_margin: stats.msg_backlog > 0 && policies.is_none(),
        kept_bytes: u64::try_from(stats.backlog_size).ok(),
        native: Native::from_facts(&facts),
        ..without_cursor
    }
}

/// Returns the backlog in entries, and also in messages and in time if this look has asked for them.
fn lag(partition: &Partition, stats: &Subscription, now: Timestamp) -> Vec<Measure> {
    let entries = non_negative(stats.msg_backlog);
    let mut lag = vec![Measure::exact(entries, Unit::Entries)];

    if let Some(messages) = partition.messages {
        lag.push(Measure::exact(messages, Unit::Messages));
    }

    if entries > 0 {
        if let Some(age_ms) = elapsed_ms(stats.earliest_msg_publish_time_in_backlog, now) {
            lag.push(Measure::exact(age_ms, Unit::Milliseconds));
        }
    } else if partition.has_ages {
        // An empty backlog has no oldest entry, and its lag in time is 0.
        lag.push(Measure::exact(0, Unit::Milliseconds));
    }
    lag
}

/// Returns the time since one of Pulsar's timestamps, or `None` if Pulsar has not set that timestamp.
fn elapsed_ms(time: i64, now: Timestamp) -> Option<u64> {
    if time <= 0 {
        return None;
    }
    Some(non_negative(now.0.saturating_sub(time)))
}

/// Returns how long consumers have acknowledged later entries while the first entry stayed open. `None` if
/// they have not, or it is unknown.
fn stuck_ms(cursor: &Cursor, stats: &Subscription) -> Option<u64> {
    if cursor.acknowledged.is_empty() {
        return None;
    }
    // The first entry may be a delayed message, which is not due yet.
    if stats.msg_delayed != 0 {
        return None;
    }
    let published = stats.earliest_msg_publish_time_in_backlog;
    if published <= 0 {
        return None;
    }

    let connection_times = stats
        .consumers
        .iter()
        .filter_map(|consumer| consumer.connected_since.as_ref()?.parse::<jiff::Timestamp>().ok());
    let first_connected = connection_times.min()?.as_millisecond();

    // An entry is overdue only once it is published, a consumer is connected, and the position has reached
    // it.
    let due_since = published.max(first_connected).max(stats.last_mark_delete_advanced_timestamp);
    positive(stats.last_acked_timestamp.saturating_sub(due_since))
}

/// Returns the distances to the policies that would cost the subscription entries or its position.
fn margins(stats: &Subscription, policies: &Policies, now: Timestamp) -> Vec<Margin> {
    // Only a subscription with a backlog can lose entries.
    let mut margins = if stats.msg_backlog > 0 { backlog_margins(stats, policies, now) } else { Vec::new() };
    margins.extend(expiry_margin(stats, policies, now));
    margins
}

/// Returns the distances to the TTL, and to the quotas that drop entries.
fn backlog_margins(stats: &Subscription, policies: &Policies, now: Timestamp) -> Vec<Margin> {
    let margin = |setting, limit: u64, used: u64, unit| {
        let left = Measure::exact(limit.saturating_sub(used), unit);
        Margin { loses: Loss::Records, left, limit, setting }
    };

    let mut margins = Vec::new();
    if let Some(age_ms) = elapsed_ms(stats.earliest_msg_publish_time_in_backlog, now) {
        if let Some(seconds) = policies.message_ttl_seconds {
            margins.push(margin("messageTTL", seconds.saturating_mul(1000), age_ms, Unit::Milliseconds));
        }
        if let Some(quota) = &policies.quota_seconds
            && quota.evicts()
        {
            margins.push(margin(
                "backlogQuota",
                quota.limit.saturating_mul(1000),
                age_ms,
                Unit::Milliseconds,
            ));
        }
    }
    if let Some(bytes) = positive(stats.backlog_size)
        && let Some(quota) = &policies.quota_bytes
        && quota.evicts()
    {
        margins.push(margin("backlogQuota", quota.limit, bytes, Unit::Bytes));
    }
    margins
}

/// Returns the time until Pulsar deletes the subscription for being idle.
fn expiry_margin(stats: &Subscription, policies: &Policies, now: Timestamp) -> Option<Margin> {
    // A subscription that has a consumer, or is replicated, does not expire.
    if !stats.consumers.is_empty() || stats.is_replicated {
        return None;
    }
    let limit = policies.subscription_expiration_minutes?.saturating_mul(60_000);

    // Pulsar does not tell when the last consumer left. The consumer did not leave before its last request,
    // so the margin is a lower bound.
    let last_request = stats.last_consumed_flow_timestamp.max(stats.last_mark_delete_advanced_timestamp);
    let idle_ms = elapsed_ms(last_request, now)?;
    let left = Measure::at_least(limit.saturating_sub(idle_ms), Unit::Milliseconds);
    Some(Margin { loses: Loss::Position, left, limit, setting: "subscriptionExpirationTime" })
}
