//! The parts of Pulsar's answers that milepost reads. Fields that older versions lack have defaults.

use std::collections::BTreeMap;

use milepost_positions::{Measure, Unit};
use serde::{Deserialize, Serialize};

/// `stats` of a partition.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Stats {
    pub(super) subscriptions: BTreeMap<String, Subscription>,
    #[serde(default)]
    pub(super) msg_in_counter: i64,
    #[serde(default)]
    pub(super) topic_creation_time_stamp: i64,
}

/// The statistics of a subscription. Times are in milliseconds, and are not positive if the broker knows
/// none. Times and counters begin again when the broker loads the topic.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Subscription {
    #[serde(rename = "type")]
    pub(super) kind: Option<String>,
    pub(super) is_durable: Option<bool>,
    pub(super) is_replicated: bool,
    #[serde(rename = "subscriptionProperties")]
    pub(super) properties: Option<BTreeMap<String, String>>,
    pub(super) consumers: Vec<Consumer>,
    /// The backlog in entries, despite the field's name.
    pub(super) msg_backlog: i64,
    pub(super) backlog_size: i64,
    pub(super) msg_delayed: i64,
    pub(super) unacked_messages: i64,
    pub(super) total_msg_expired: i64,
    pub(super) blocked_subscription_on_unacked_msgs: bool,
    pub(super) earliest_msg_publish_time_in_backlog: i64,
    pub(super) last_acked_timestamp: i64,
    pub(super) last_consumed_flow_timestamp: i64,
    pub(super) last_mark_delete_advanced_timestamp: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Consumer {
    pub(super) consumer_name: Option<String>,
    pub(super) address: Option<String>,
    pub(super) connected_since: Option<String>,
    pub(super) blocked_consumer_on_unacked_msgs: bool,
}

/// `internalStats` of a partition.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InternalStats {
    pub(super) last_confirmed_entry: String,
    pub(super) ledgers: Vec<Ledger>,
    /// The bytes in the open ledger, which `ledgers` lists as empty.
    #[serde(default)]
    pub(super) current_ledger_size: i64,
    /// How many entries the partition has got since the broker loaded it.
    #[serde(default)]
    pub(super) entries_added_counter: i64,
    pub(super) compacted_ledger: Option<CompactedLedger>,
    /// The cursors by the names of their subscriptions, which are encoded as in an HTML form.
    pub(super) cursors: BTreeMap<String, Cursor>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Ledger {
    pub(super) ledger_id: u64,
    pub(super) entries: u64,
    #[serde(default)]
    pub(super) size: i64,
}

/// The ledger with the latest message of each key. It has -1 entries before the first compaction.
#[derive(Debug, Deserialize)]
pub(super) struct CompactedLedger {
    pub(super) entries: i64,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cursor {
    pub(super) mark_delete_position: String,
    pub(super) individually_deleted_messages: String,
}

/// The policies that apply to a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Policies {
    pub(super) retention: Retention,
    pub(super) message_ttl_seconds: Option<u64>,
    pub(super) subscription_expiration_minutes: Option<u64>,
    pub(super) quota_bytes: Option<Quota>,
    pub(super) quota_seconds: Option<Quota>,
}

impl Policies {
    /// Returns the quotas that are set, each with its limit: first the quota for size, then the quota for
    /// age.
    pub(super) fn quotas(&self) -> Vec<(&Quota, Measure)> {
        let mut quotas = Vec::new();
        if let Some(quota) = &self.quota_bytes {
            quotas.push((quota, Measure::exact(quota.limit, Unit::Bytes)));
        }
        if let Some(quota) = &self.quota_seconds {
            quotas.push((quota, Measure::exact(quota.limit.saturating_mul(1000), Unit::Milliseconds)));
        }
        quotas
    }
}

/// How much Pulsar keeps of what no subscription needs. -1 is no limit.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Retention {
    #[serde(alias = "retentionTimeInMinutes")]
    pub(super) minutes: i64,
    #[serde(alias = "retentionSizeInMB")]
    pub(super) megabytes: i64,
}

impl Retention {
    pub(super) const fn keeps_all(self) -> bool {
        self.minutes < 0 && self.megabytes < 0
    }

    /// Whether Pulsar keeps every entry of this age. A limit of size can delete entries of any age.
    pub(super) const fn covers(self, age_ms: i64) -> bool {
        self.megabytes < 0 && (self.minutes < 0 || age_ms <= self.minutes.saturating_mul(60_000))
    }

    pub(super) const fn keeps_nothing(self) -> bool {
        self.minutes == 0 || self.megabytes == 0
    }
}

/// A limit for the backlog.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Quota {
    pub(super) limit: u64,
    pub(super) policy: String,
}

impl Quota {
    /// Whether Pulsar drops the backlog at the limit. Otherwise it stops the producers.
    pub(super) fn evicts(&self) -> bool {
        self.policy == "consumer_backlog_eviction"
    }
}

/// A value of `backlogQuotaMap`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct BacklogQuota {
    pub(super) limit_size: i64,
    pub(super) limit_time: i64,
    pub(super) policy: String,
}

/// The answer to `analyzeBacklog`.
#[derive(Debug, Deserialize)]
pub(super) struct Analysis {
    pub(super) messages: u64,
    pub(super) aborted: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Partitions {
    pub(super) partitions: usize,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MessageId {
    pub(super) ledger_id: u64,
    pub(super) entry_id: i64,
}

/// The one field that milepost takes from the broker's configuration, which also has secrets.
#[derive(Debug, Deserialize)]
pub(super) struct Configuration {
    #[serde(rename = "managedLedgerMaxUnackedRangesToPersist")]
    pub(super) ranges_max: String,
}

/// Returns a number if Pulsar has set it. Pulsar writes 0 or -1 for a value that is not set.
pub(super) fn positive(number: i64) -> Option<u64> {
    u64::try_from(number).ok().filter(|number| *number > 0)
}

/// Returns a count, with 0 in place of Pulsar's -1 for "none".
pub(super) fn non_negative(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
