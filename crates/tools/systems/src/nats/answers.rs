//! The fields of JetStream's answers that the adapter needs, under the server's names. Durations are
//! nanoseconds.

use std::collections::BTreeMap;

use milepost_model::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::capacity::Capacity;

/// A time in RFC 3339.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Time(pub Timestamp);

impl TryFrom<String> for Time {
    type Error = jiff::Error;

    fn try_from(text: String) -> Result<Self, jiff::Error> {
        text.parse::<jiff::Timestamp>().map(|time| Self(Timestamp(time.as_millisecond())))
    }
}

impl Time {
    /// Returns the milliseconds from this time until `now`, or 0 if it is in the future.
    pub(super) fn age_ms(self, now: Timestamp) -> u64 {
        u64::try_from(now.0.saturating_sub(self.0.0)).unwrap_or(0)
    }
}

/// Returns the value of a limit, or `None` if the limit is off. The server writes that as 0 or -1.
pub(super) fn limit(value: i64) -> Option<u64> {
    u64::try_from(value).ok().filter(|value| *value > 0)
}

/// Returns a limit of time in milliseconds, rounded up, or `None` if the limit is off.
pub(super) fn limit_ms(ns: i64) -> Option<u64> {
    limit(ns).map(|ns| ns.div_ceil(1_000_000))
}

/// The field `error` of an answer.
#[derive(Debug, Deserialize)]
pub(super) struct Refusal {
    pub code: u16,
    #[serde(default)]
    pub err_code: u32,
    #[serde(default)]
    pub description: String,
}

/// An entry of a list: a stream or a consumer.
pub(super) trait Named {
    fn name(&self) -> &str;
}

#[derive(Debug, Deserialize)]
pub(super) struct Page<T> {
    pub total: usize,
    #[serde(rename = "streams", alias = "consumers")]
    pub items: Option<Vec<T>>,
    /// The names of the entries that are offline, or whose server did not answer.
    #[serde(default)]
    pub missing: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Stream {
    pub config: StreamConfig,
    pub created: String,
    pub state: StreamState,
    #[serde(default)]
    pub cluster: Cluster,
    pub mirror: Option<Origin>,
    #[serde(default)]
    pub sources: Vec<Origin>,
    /// The nearest limit of the stream's account or server. It is no part of the answer; a look adds it where
    /// it is needed.
    #[serde(skip)]
    pub storage: Option<Capacity>,
}

impl Stream {
    pub(super) fn average_bytes(&self) -> u64 {
        self.state.bytes / self.state.messages.max(1)
    }

    pub(super) fn is_in_memory(&self) -> bool {
        self.config.storage == "memory"
    }
}

/// The bytes that an account or a server has stored in files and in memory, and its limits.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Usage {
    pub storage: u64,
    pub memory: u64,
    pub limits: StorageLimits,
    /// An account may have its limits for each number of replicas, under names such as `R3`.
    pub tiers: BTreeMap<String, Self>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct StorageLimits {
    pub max_storage: i64,
    pub max_memory: i64,
    /// An account's limit on the consumers of each of its streams.
    pub max_consumers: i64,
}

/// A stream from which a mirror, or a stream with sources, copies its messages.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Origin {
    pub name: String,
    /// This is set if the origin is in another account or domain.
    pub external: Option<serde::de::IgnoredAny>,
    /// The time since the copy has heard of the origin, or -1 if it never has.
    pub active: i64,
    pub error: Option<Refusal>,
}

impl Named for Stream {
    fn name(&self) -> &str {
        &self.config.name
    }
}

#[derive(Debug, Default, Deserialize)]
pub(super) struct Cluster {
    /// The name of the cluster. A single server has none.
    pub name: Option<String>,
    /// The replicas other than the leader.
    #[serde(default)]
    pub replicas: Vec<Replica>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Replica {
    pub name: String,
    pub offline: bool,
    /// The time since the leader has heard of the replica.
    pub active: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Retention {
    #[default]
    Limits,
    Interest,
    Workqueue,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct StreamConfig {
    pub name: String,
    pub subjects: Vec<String>,
    pub retention: Retention,
    pub storage: String,
    pub num_replicas: u64,
    pub discard: String,
    pub discard_new_per_subject: bool,
    pub max_consumers: i64,
    pub max_age: i64,
    pub max_msgs: i64,
    pub max_bytes: i64,
    pub max_msgs_per_subject: i64,
    pub sealed: bool,
    pub allow_msg_ttl: bool,
    pub allow_msg_schedules: bool,
    pub allow_rollup_hdrs: bool,
    pub sources: Option<serde::de::IgnoredAny>,
    pub subject_transform: Option<serde::de::IgnoredAny>,
    pub consumer_limits: ConsumerLimits,
    pub metadata: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct ConsumerLimits {
    pub inactive_threshold: i64,
}

#[derive(Debug, Deserialize)]
pub(super) struct StreamState {
    pub messages: u64,
    pub bytes: u64,
    pub first_seq: u64,
    pub first_ts: Time,
    pub last_seq: u64,
    #[serde(default)]
    pub consumer_count: u64,
    #[serde(default)]
    pub num_subjects: u64,
    /// The number of messages of each subject, if the request has asked for that.
    #[serde(default)]
    pub subjects: BTreeMap<String, u64>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Consumer {
    pub name: String,
    pub created: Time,
    pub config: Delivery,
    pub delivered: Progress,
    pub ack_floor: Progress,
    pub num_ack_pending: u64,
    pub num_redelivered: u64,
    pub num_waiting: u64,
    pub num_pending: u64,
    #[serde(default)]
    pub push_bound: bool,
    #[serde(default)]
    pub pause_remaining: i64,
    #[serde(default)]
    pub cluster: Cluster,
    /// The server's time, since version 2.10.
    pub ts: Option<Time>,
}

impl Named for Consumer {
    fn name(&self) -> &str {
        &self.name
    }
}

/// A place in a consumer's work, both as a number of deliveries (`consumer_seq`) and as a sequence of the
/// stream.
#[derive(Debug, Deserialize)]
pub(super) struct Progress {
    pub consumer_seq: u64,
    pub stream_seq: u64,
    pub last_active: Option<Time>,
}

/// A consumer's whole configuration. The named fields decide which messages it gets, and how.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Delivery {
    #[serde(skip_serializing_if = "is_unset")]
    pub durable_name: String,
    pub deliver_policy: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub opt_start_seq: u64,
    #[serde(skip_serializing_if = "is_unset")]
    pub opt_start_time: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub filter_subject: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub filter_subjects: Vec<String>,
    pub ack_policy: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub ack_wait: i64,
    #[serde(skip_serializing_if = "is_unset")]
    pub backoff: Vec<i64>,
    #[serde(skip_serializing_if = "is_unset")]
    pub max_deliver: i64,
    #[serde(skip_serializing_if = "is_unset")]
    pub max_ack_pending: i64,
    #[serde(skip_serializing_if = "is_unset")]
    pub inactive_threshold: i64,
    #[serde(skip_serializing_if = "is_unset")]
    pub deliver_subject: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub deliver_group: String,
    #[serde(skip_serializing_if = "is_unset")]
    pub idle_heartbeat: i64,
    #[serde(skip_serializing_if = "is_unset")]
    pub flow_control: bool,
    #[serde(skip_serializing_if = "is_unset")]
    pub headers_only: bool,
    /// All other fields, also those of later servers. Snapshots of earlier releases have none.
    #[serde(flatten)]
    pub others: Map<String, Value>,
}

fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Delivery {
    /// Returns the subjects that the consumer reads. Without a filter that is `>`, which matches all.
    pub(super) fn filters(&self) -> Vec<&str> {
        if !self.filter_subject.is_empty() {
            return vec![&self.filter_subject];
        }
        if self.filter_subjects.is_empty() {
            return vec![">"];
        }
        self.filter_subjects.iter().map(String::as_str).collect()
    }

    /// Whether the consumer began with only the latest message of each subject.
    pub(super) fn leaves_out_superseded(&self) -> bool {
        self.deliver_policy == "last_per_subject"
    }

    pub(super) fn is_push(&self) -> bool {
        !self.deliver_subject.is_empty()
    }
}

/// Changes the JSON of a consumer's configuration, so that the consumer starts at the sequence `next`.
pub(super) fn starting_at(mut config: Value, next: u64) -> Value {
    if let Some(fields) = config.as_object_mut() {
        fields.remove("opt_start_time");
        fields.insert("deliver_policy".to_owned(), json!("by_start_sequence"));
        fields.insert("opt_start_seq".to_owned(), json!(next));
    }
    config
}

/// A message without its content.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Message {
    pub seq: u64,
    pub time: Time,
}

/// A message with its content. The headers and the data are in base64.
#[derive(Debug, Deserialize)]
pub(super) struct WholeMessage {
    pub subject: String,
    pub time: Time,
    #[serde(default)]
    pub hdrs: String,
    #[serde(default)]
    pub data: String,
}
