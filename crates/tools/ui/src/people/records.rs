//! Decides whether a person may see a record.
//!
//! Every function of the backend that reads records takes a [`RecordPermit`], and only
//! [`RecordPermit::new`] makes one. So no page, plan or API can pass by this decision.

use std::collections::BTreeSet;

use milepost_kafka_admin::GroupFacts;

use super::roles::{Act, Rights};
use crate::model::{Key, WatchedCluster};

/// The proof that a person may see the records of one reader.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordPermit {
    key: Key,
    /// Whether the person may see the records of all readers in the cluster, and so of any topic.
    covers_all_topics: bool,
}

impl RecordPermit {
    /// Returns the permit for a reader, or why the person gets none.
    pub(crate) fn new(rights: &Rights<'_>, cluster: &WatchedCluster, key: &Key) -> Result<Self, String> {
        rights.require(Act::SeeRecords, cluster, Some(&key.name))?;
        Ok(Self { key: key.clone(), covers_all_topics: rights.allows(Act::SeeRecords, &cluster.name, None) })
    }

    /// The reader whose records the person may see.
    pub(crate) const fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the topics to which the permit is limited, or `None` if it covers all. `group` is called only
    /// for a limited permit.
    pub(crate) fn topics<E>(
        &self,
        group: impl FnOnce() -> Result<GroupFacts, E>,
    ) -> Result<Option<BTreeSet<String>>, E> {
        if self.covers_all_topics {
            return Ok(None);
        }
        Ok(Some(committed_topics(&group()?)))
    }
}

/// Returns the topics in which a group has an offset. Only these are its own: a commit needs the right to
/// read the topic, but anybody may subscribe to anything.
pub(crate) fn committed_topics(group: &GroupFacts) -> BTreeSet<String> {
    let committed = group.partitions.iter().filter(|facts| facts.position.next().is_some());
    committed.map(|facts| facts.partition.topic.to_string()).collect()
}
