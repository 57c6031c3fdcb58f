//! Snapshots: the committed offsets of groups at one moment, as JSON lines that people can read and other
//! programs can write.
//!
//! An export or a snapshot can be edited before it is applied. For example, if a snapshot's row is commented
//! out with `#`, a restore leaves the offset of that partition unchanged.

mod automatic;
mod capture;
mod diff;
mod lines;
mod store;

pub use automatic::{automatic_name, automatic_time};
pub use capture::{Capture, Capturing, NO_TOPIC, Scope, capture, checksum, may_hide_topics};
pub use diff::{Difference, diff};
pub(crate) use lines::{FILE_BYTES_MAX, read_from_header};
pub use lines::{FORMAT, VERSION, read, write};
pub use store::{EXTENSION, Kept, NAME_MAX, Store, StoreError, is_name};

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::{Committed, GroupKind};
use milepost_model::{Offset, Timestamp, TopicId};

use crate::by_record::Marks;

/// The header of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The name of the snapshot.
    pub name: String,
    /// A description by the user.
    pub label: Option<String>,
    /// The time at which it was taken.
    pub created: Timestamp,
    /// The id of the cluster.
    pub cluster_id: Option<String>,
}

/// How much of its group a row's snapshot contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Captured {
    /// The whole group: a partition without a row had no committed offset.
    Group,
    /// Some partitions: nothing is known about the others.
    #[default]
    Partitions,
}

/// One group, or one partition of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The group.
    pub group: String,
    /// Its type, if it is known.
    pub kind: Option<String>,
    /// Its state, if it is known; `Dead` if the group did not exist.
    pub state: Option<String>,
    /// How much of the group was captured.
    pub captured: Captured,
    /// The [`checksum`] of the group's offsets in the partitions that the snapshot leaves out.
    pub others_checksum: Option<u32>,
    /// The partition; `None` for a group without committed offsets.
    pub place: Option<Place>,
}

/// One partition of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The partition.
    pub partition: TopicPartition,
    /// The topic's id, in Kafka's notation.
    pub topic_id: Option<String>,
    /// The committed offset; `None` if there was none, which a restore reproduces.
    pub committed: Option<Committed>,
    /// The time of the commit, if it is known.
    pub commit_time: Option<Timestamp>,
    /// The time of its expiry, if the commit is known to have a retention time of its own.
    pub expire_time: Option<Timestamp>,
    /// The first offset of the log.
    pub log_start: Option<Offset>,
    /// The offset after the last record of the log.
    pub log_end: Option<Offset>,
    /// The timestamp of the record at the offset, by which the record can be found in another cluster.
    pub record_time: Option<Timestamp>,
    /// The timestamp of a record just before the offset, which takes that role if the group has caught up.
    pub previous_record_time: Option<Timestamp>,
    /// The fingerprints of records before the offset, if they were requested.
    pub marks: Option<Marks>,
}

/// A snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The header.
    pub header: Header,
    /// The rows, by group and partition.
    pub rows: Vec<Row>,
    /// The readers that were named by addresses. A snapshot has these, or rows.
    pub readers: Vec<milepost_positions::Saved>,
}

impl Row {
    /// Whether the row belongs to a share group. Its offset is then a start offset.
    #[must_use]
    pub fn is_share(&self) -> bool {
        self.kind.as_deref() == Some(GroupKind::Share.name())
    }

    /// Whether the group did not exist. The row of such a group has a state, but neither a type nor a
    /// partition.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        self.place.is_none() && self.kind.is_none() && self.state.is_some()
    }
}

impl Snapshot {
    /// The groups in the snapshot, ordered by name, with the committed offsets of their partitions.
    #[must_use]
    pub fn groups(&self) -> BTreeMap<&str, BTreeMap<TopicPartition, Option<Committed>>> {
        let mut groups: BTreeMap<&str, BTreeMap<TopicPartition, Option<Committed>>> = BTreeMap::new();
        for row in &self.rows {
            let offsets = groups.entry(&row.group).or_default();
            if let Some(place) = &row.place {
                offsets.insert(place.partition.clone(), place.committed.clone());
            }
        }
        groups
    }

    /// The groups with a retention of their own, each with the time at which its last offset expires.
    #[must_use]
    pub fn kept_until(&self) -> BTreeMap<String, Timestamp> {
        let mut deadlines = BTreeMap::new();
        for row in &self.rows {
            let Some(time) = row.place.as_ref().and_then(|place| place.expire_time) else { continue };
            let latest = deadlines.entry(row.group.clone()).or_insert(time);
            *latest = time.max(*latest);
        }
        deadlines
    }

    /// The groups that were captured completely.
    #[must_use]
    pub fn whole_groups(&self) -> BTreeSet<&str> {
        self.captured(Captured::Group)
    }

    /// The groups of which only some partitions were captured.
    pub(super) fn part_groups(&self) -> BTreeSet<&str> {
        self.captured(Captured::Partitions)
    }

    fn captured(&self, captured: Captured) -> BTreeSet<&str> {
        let rows = self.rows.iter().filter(|row| row.captured == captured);
        rows.map(|row| row.group.as_str()).collect()
    }

    /// The ids of the topics at that time, as far as the snapshot has them.
    #[must_use]
    pub fn topic_ids(&self) -> BTreeMap<&str, BTreeMap<TopicPartition, TopicId>> {
        let mut ids: BTreeMap<&str, BTreeMap<TopicPartition, TopicId>> = BTreeMap::new();
        for row in &self.rows {
            if let Some(place) = &row.place
                && let Some(id) = place.topic_id()
            {
                ids.entry(&row.group).or_default().insert(place.partition.clone(), id);
            }
        }
        ids
    }
}

impl Place {
    /// The topic's id, if it is known and valid.
    #[must_use]
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id.as_ref()?.parse().ok()
    }
}
