//! The methods with which handlers read and write the records of partitions. Without an ownership they refuse with
//! NOT_LEADER_OR_FOLLOWER, and clients look for the new leader.

use bytes::Bytes;
use milepost_batch::Marker;
use milepost_log::{
    AbortedTransaction, AppendError, Appended, BatchCheck, Device, FirstBatch, IsolationLevel, LogSet,
    MarkerEpoch, PartitionLog, ReadError,
};
use milepost_metadata::METADATA_PARTITION;
use milepost_model::{LeaderEpoch, Now, Offset, PartitionIndex, ProducerIdentity, TopicPartition};
use milepost_wire::ErrorCode;

use super::Node;
use crate::access::{ClusterPermit, PermittedPartition, TopicPermit};
use crate::{errors, placement};

impl Node {
    /// The epoch in which this node leads its partitions.
    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.ownership.as_ref().map_or(self.last_known.leader_epoch, |owned| owned.logs.leader_epoch())
    }

    /// The log of a partition, to look at.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER while there is none, KAFKA_STORAGE_ERROR if it is offline.
    pub(crate) fn log(&self, partition: &PermittedPartition<'_>) -> Result<&PartitionLog, ErrorCode> {
        let owned = self.ownership.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        placement::online(&owned.logs, partition.id())
    }

    /// Appends a client's batch.
    ///
    /// # Errors
    /// [`AppendError`]; nothing was written.
    pub(crate) fn append(
        &mut self,
        partition: &PermittedPartition<'_>,
        batch: &[u8],
        check: Option<BatchCheck>,
        now: Now,
    ) -> Result<Appended, AppendError> {
        let owned = self.ownership.as_mut().ok_or(AppendError::UnknownPartition)?;
        owned.logs.append_checked(partition.id(), batch, check, now)
    }

    /// Reads whole batches from an offset on; see [`milepost_log::LogSet::read`].
    ///
    /// # Errors
    /// [`ReadError`].
    pub(crate) fn read(
        &mut self,
        partition: &PermittedPartition<'_>,
        from: Offset,
        max_bytes: usize,
        first: FirstBatch,
        isolation: IsolationLevel,
    ) -> Result<Bytes, ReadError> {
        let owned = self.ownership.as_mut().ok_or(ReadError::UnknownPartition)?;
        owned.logs.read(partition.id(), from, max_bytes, first, isolation)
    }

    /// The aborted transactions between two offsets.
    ///
    /// # Errors
    /// [`ReadError`].
    pub(crate) fn aborted_transactions(
        &mut self,
        partition: &PermittedPartition<'_>,
        from: Offset,
        to: Offset,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let owned = self.ownership.as_mut().ok_or(ReadError::UnknownPartition)?;
        owned.logs.aborted_transactions(partition.id(), from, to)
    }

    /// Deletes the records before an offset, once that is durable.
    ///
    /// # Errors
    /// OFFSET_OUT_OF_RANGE above the high watermark.
    pub(crate) fn delete_records_before(
        &mut self,
        partition: &PermittedPartition<'_>,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let advanced = self.logs_mut()?.advance_log_start(partition.id(), offset);
        advanced.map_err(|error: ReadError| errors::of_read(&error))
    }

    /// Appends a marker that an administrator asks for (WriteTxnMarkers). Returns its position; `None` if the partition does
    /// not exist.
    ///
    /// # Errors
    /// [`AppendError`].
    pub(crate) fn write_marker(
        &mut self,
        now: Now,
        topic: &TopicPermit<'_>,
        partition: PartitionIndex,
        producer: ProducerIdentity,
        (marker, rule): (Marker, MarkerEpoch),
    ) -> Result<Option<(TopicPartition, Offset)>, AppendError> {
        self.append_marker(now, topic.name(), partition, producer, marker, rule)
    }

    /// The log of the cluster's metadata.
    pub(crate) fn metadata_log(&self, _: &ClusterPermit<'_>) -> Option<&PartitionLog> {
        self.ownership.as_ref()?.logs.log(METADATA_PARTITION)
    }

    /// The device on which the logs are.
    pub(crate) fn device(&self, _: &ClusterPermit<'_>) -> Device {
        let unknown = || Device { path: self.last_known.data_folder.clone(), ..Device::default() };
        self.ownership.as_ref().map_or_else(unknown, |owned| owned.logs.device())
    }

    fn logs_mut(&mut self) -> Result<&mut LogSet, ErrorCode> {
        self.ownership.as_mut().map(|owned| &mut owned.logs).ok_or(ErrorCode::NotLeaderOrFollower)
    }
}
