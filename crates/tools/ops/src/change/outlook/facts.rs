//! What the check of a plan knows about one group.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::Hold;
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{GroupFacts, Reason};
use milepost_model::Timestamp;

use crate::log::Kind;

pub(in crate::change) struct Facts<'a> {
    pub(in crate::change) kind: Kind,
    /// The group before the change, with every partition of `topics`.
    pub(in crate::change) group: &'a GroupFacts,
    /// `None` if the change commits no offset.
    pub(in crate::change) plan: Option<&'a OffsetPlan>,
    /// The topics that the change is about.
    pub(in crate::change) topics: BTreeSet<String>,
    /// Whether the change takes back an event or an operation.
    pub(in crate::change) is_undo: bool,
    /// Whether the group is a Kafka Streams application that is not known to lack state stores.
    pub(in crate::change) may_have_state: bool,
    /// Which partitions of these topics the group reads.
    pub(in crate::change) reading: &'a Reading,
    /// What the server keeps for the group, if the group is protected.
    pub(in crate::change) hold: Option<&'a Hold>,
    pub(in crate::change) expiries: Expiries,
    /// `None` unless the change shortens the retention of the group's offsets.
    pub(in crate::change) shortened: Option<Shortened>,
    /// Whether somebody has given the group a longer retention than the cluster's.
    pub(in crate::change) is_kept: bool,
    /// For how long the change promises to keep the group's place.
    pub(in crate::change) promised_ms: Option<i64>,
    /// `retention.ms` of the topics that delete records by age. Only a promise needs it.
    pub(in crate::change) record_retentions_ms: &'a BTreeMap<String, i64>,
    /// For the topics that a reset rewinds: retention soon deletes the records until this time.
    pub(in crate::change) expiring_until: Option<&'a BTreeMap<String, Timestamp>>,
    /// The producer of the first open transaction in the partition of a skip.
    pub(in crate::change) producer: Option<String>,
}

/// When the offsets of a stopped group expire after a change.
#[derive(Default)]
pub(in crate::change) struct Expiries {
    pub(in crate::change) now: Timestamp,
    /// The retention of the group's offsets; `None` if it is unknown or endless.
    pub(in crate::change) retention_ms: Option<i64>,
    /// The known expiries. A partition is missing if its offset has a whole retention ahead.
    pub(in crate::change) times: BTreeMap<TopicPartition, Timestamp>,
    /// Whether the change ends a retention time that may be all that keeps the offsets.
    pub(in crate::change) may_be_overdue: bool,
}

/// When the offsets of a group expire under a shorter retention.
pub(in crate::change) struct Shortened {
    pub(in crate::change) now: Timestamp,
    /// One time for each offset that is known to expire.
    pub(in crate::change) expiries: Vec<Timestamp>,
    /// Whether all other offsets are known not to expire.
    pub(in crate::change) is_complete: bool,
    /// The first thing that could not be read.
    pub(in crate::change) unseen: Option<Reason>,
}

impl<'a> Facts<'a> {
    /// The facts of a change that is about all topics of the group, and commits nothing.
    pub(in crate::change) fn new(kind: Kind, group: &'a GroupFacts) -> Self {
        Self {
            kind,
            group,
            plan: None,
            topics: group.topics().into_iter().map(str::to_owned).collect(),
            is_undo: false,
            may_have_state: false,
            reading: &Reading::Unknown,
            hold: None,
            expiries: Expiries::default(),
            shortened: None,
            is_kept: false,
            promised_ms: None,
            record_retentions_ms: const { &BTreeMap::new() },
            expiring_until: None,
            producer: None,
        }
    }
}
