//! How handlers read and write the records of partitions. Without an ownership they get
//! NOT_LEADER_OR_FOLLOWER, and clients look for the new leader.

use bytes::Bytes;
use milepost_engine::Reader;
use milepost_log::{
    AbortedTransaction, AppendError, Appended, BatchCheck, Device, FirstBatch, IsolationLevel, LogSet,
    PartitionLog, ReadError,
};
use milepost_metadata::{METADATA_PARTITION, MetadataImage, MetadataLog};
use milepost_model::{LeaderEpoch, Now, Offset, TopicPartition};
use milepost_wire::ErrorCode;

use crate::access::{ClusterPermit, PermittedPartition, PermittedTopic};
use crate::cluster::placement::{self, Broker, Placement, Replicas};
use crate::errors;
use crate::request::RequestKey;

/// What a node still knows after the end of an ownership.
#[derive(Debug, Default)]
pub(crate) struct LastKnown {
    image: MetadataImage,
    leader_epoch: LeaderEpoch,
    /// The folder of the logs.
    data_folder: String,
}

impl LastKnown {
    pub(crate) fn capture(metadata: &mut MetadataLog, logs: &LogSet) -> Self {
        Self {
            image: metadata.take_image(),
            leader_epoch: logs.leader_epoch(),
            data_folder: logs.device().path,
        }
    }

    pub(crate) fn image(&self) -> &MetadataImage {
        &self.image
    }
}

/// A view of the state of partitions.
#[derive(Clone, Copy)]
pub(crate) struct Partitions<'a> {
    logs: Option<&'a LogSet>,
    image: &'a MetadataImage,
    last_known: &'a LastKnown,
    placement: &'a Placement,
}

impl<'a> Partitions<'a> {
    pub(crate) fn new(
        logs: Option<&'a LogSet>,
        image: &'a MetadataImage,
        last_known: &'a LastKnown,
        placement: &'a Placement,
    ) -> Self {
        Self { logs, image, last_known, placement }
    }

    /// The epoch in which this node leads its partitions.
    pub(crate) fn leader_epoch(self) -> LeaderEpoch {
        self.logs.map_or(self.last_known.leader_epoch, LogSet::leader_epoch)
    }

    /// The log of a partition, to look at.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER while there is none, KAFKA_STORAGE_ERROR if it is offline.
    pub(crate) fn log(self, partition: &PermittedPartition<'_>) -> Result<&'a PartitionLog, ErrorCode> {
        placement::online(self.logs.ok_or(ErrorCode::NotLeaderOrFollower)?, partition.id())
    }

    /// The log of the cluster's metadata.
    pub(crate) fn metadata_log(self, _: &ClusterPermit<'_>) -> Option<&'a PartitionLog> {
        self.logs?.log(METADATA_PARTITION)
    }

    /// The device on which the logs are.
    pub(crate) fn device(self, _: &ClusterPermit<'_>) -> Device {
        let unknown = || Device { path: self.last_known.data_folder.clone(), ..Device::default() };
        self.logs.map_or_else(unknown, LogSet::device)
    }

    /// The leader and the replicas of a partition.
    pub(crate) fn replicas(self, topic: &PermittedTopic<'_>, index: i32) -> Replicas {
        self.placement.replicas(self.logs, self.image, self.leader_epoch(), topic, index)
    }

    /// The leader of a partition, as the client of a request reaches it. `None`: the partition has no leader,
    /// or its leader has no address for the client's listener.
    pub(crate) fn leader(self, key: &RequestKey, partition: TopicPartition) -> Option<Broker<'a>> {
        let leader_id = self.placement.leader_id(self.logs, partition)?;
        self.placement.broker(leader_id, key.session.listener)
    }
}

/// A view of the records. Reads change caches, so they need it too.
pub(crate) struct Records<'a>(Option<&'a mut LogSet>);

impl<'a> Records<'a> {
    pub(crate) fn new(logs: Option<&'a mut LogSet>) -> Self {
        Self(logs)
    }

    /// Appends a client's batch.
    ///
    /// # Errors
    /// [`AppendError`]; nothing was written.
    pub(crate) fn append(
        self,
        partition: &PermittedPartition<'_>,
        batch: &[u8],
        check: Option<BatchCheck>,
        now: Now,
    ) -> Result<Appended, AppendError> {
        self.0.ok_or(AppendError::UnknownPartition)?.append_checked(partition.id(), batch, check, now)
    }

    /// Reads whole batches from an offset on; see [`milepost_log::LogSet::read`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub(crate) fn read(
        self,
        reader: Reader,
        partition: &PermittedPartition<'_>,
        from: Offset,
        max_bytes: usize,
        first: FirstBatch,
        isolation: IsolationLevel,
    ) -> Result<Bytes, ReadError> {
        let logs = self.0.ok_or(ReadError::UnknownPartition)?;
        logs.for_reader(reader, |logs| logs.read(partition.id(), from, max_bytes, first, isolation))
    }

    /// The aborted transactions between two offsets.
    ///
    /// # Errors
    /// [`ReadError`].
    pub(crate) fn aborted_transactions(
        self,
        reader: Reader,
        partition: &PermittedPartition<'_>,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let logs = self.0.ok_or(ReadError::UnknownPartition)?;
        logs.for_reader(reader, |logs| logs.aborted_transactions(partition.id(), from, to))
    }

    /// Deletes the records before an offset, once that is durable.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE above the high watermark.
    pub(crate) fn delete_records_before(
        self,
        partition: &PermittedPartition<'_>,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let advanced =
            self.0.ok_or(ErrorCode::NotLeaderOrFollower)?.advance_log_start(partition.id(), offset);
        advanced.map_err(|error: ReadError| errors::read_error_code(&error))
    }
}
