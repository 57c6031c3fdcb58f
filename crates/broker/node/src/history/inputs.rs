//! What the history reads.

use milepost_config::BrokerSettings;
use milepost_coordinator::Coordinators;
use milepost_groups::Groups;
use milepost_log::{LogSet, PartitionLog};
use milepost_metadata::MetadataImage;
use milepost_model::{Offset, PartitionIndex, TopicId, TopicPartition};

use crate::access::{Access, Authorizer};
use crate::audit::writer::Audit;
use crate::request::RequestKey;

/// The pause after the storage has refused a read or a write, in milliseconds.
pub(super) const RETRY_MS: u64 = 500;

/// The parts of the node that the history only reads.
#[derive(Clone, Copy)]
pub(crate) struct Known<'a> {
    pub(crate) image: &'a MetadataImage,
    pub(crate) groups: &'a Coordinators<Groups>,
    pub(crate) settings: &'a BrokerSettings,
    pub(crate) audit: &'a Audit,
    pub(crate) authorizer: &'a Authorizer,
}

impl<'a> Known<'a> {
    pub(super) fn access<'k>(self, key: &'k RequestKey) -> Access<'a, 'k> {
        Access::new(self.authorizer, self.image.acls(), self.audit, key)
    }
}

/// The partitions of `__consumer_offsets`.
#[derive(Clone, Copy)]
pub(super) struct Sources {
    pub(super) topic: TopicId,
    pub(super) count: i32,
}

impl Sources {
    pub(super) fn get(self, index: i32) -> TopicPartition {
        TopicPartition { topic: self.topic, partition: PartitionIndex(index) }
    }

    pub(super) fn all(self) -> impl Iterator<Item = TopicPartition> {
        (0..self.count).map(move |index| self.get(index))
    }

    /// The end of the durable records of each partition.
    pub(super) fn ends(self, logs: &LogSet) -> Vec<Offset> {
        self.all().map(|id| logs.log(id).map_or(Offset::ZERO, PartitionLog::high_watermark)).collect()
    }
}
