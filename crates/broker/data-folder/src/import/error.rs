//! Why an import ended without a result.

use std::fmt;
use std::path::{Path, PathBuf};

use milepost_coordinator::Failure;
use milepost_engine::AcquireError;
use milepost_log::{AppendError, OpenError, ReadError};
use milepost_metadata::{LoadError, ProposeError};
use milepost_model::{Offset, PartitionIndex};

/// Why an import ended. The source has not changed, and the target has no topics.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A file or folder of the source cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file or folder.
        path: PathBuf,
        /// The error of the system.
        source: std::io::Error,
    },
    /// There is nothing to import.
    #[error("{} has no folder __consumer_offsets-0; specify a folder from Kafka's log.dirs", .0.display())]
    NoOffsets(PathBuf),
    /// The store has lost the beginning of its metadata.
    #[error(
        "the store has lost the records that found the cluster, so nothing tells what the rest belongs to; restore it from a backup"
    )]
    NothingToSalvage,
    /// The source is a data folder of milepost.
    #[error("{} is already a milepost data folder; start the server with it, or import it into a cluster with --store", .0.display())]
    Ours(PathBuf),
    /// The source is a data folder of milepost that is in use, damaged or unreadable.
    #[error("cannot import {}: {reason}", path.display())]
    DataFolder {
        /// The folder.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The broker is running, or has crashed.
    #[error(
        "{} has no file .kafka_cleanshutdown: the broker is still running, or did not stop cleanly. Stop the broker; if it \
         crashed, start and stop it once more, or import the folder as it is with --accept-unclean",
        .0.display()
    )]
    Unclean(PathBuf),
    /// The folder lacks the metadata log.
    #[error(
        "{} has no metadata log, so the import would lose all ACLs, users and topic settings; copy the folder \
         __cluster_metadata-0 from Kafka's metadata.log.dir into it, or accept the loss with --accept-no-metadata",
        .0.display()
    )]
    NoKraft(PathBuf),
    /// The metadata log does not know a topic of the folder.
    #[error(
        "Kafka's metadata log does not know the topic {0}, so the import could lose ACLs, users and topic settings; copy \
         the folder __cluster_metadata-0 of this cluster again, or accept the loss with --accept-no-metadata"
    )]
    NotInKraft(String),
    /// The folder lacks a partition that the metadata log knows.
    #[error(
        "the folder lacks {topic}-{missing}, which Kafka's metadata log knows; copy the partitions of all disks and \
         brokers into one folder, or accept the loss with --accept-incomplete"
    )]
    NotInFolder {
        /// The topic.
        topic: String,
        /// The lowest missing partition.
        missing: PartitionIndex,
    },
    /// The metadata log is incomplete, or has a record that this version does not understand.
    #[error("cannot read Kafka's metadata in {}: {reason}", path.display())]
    Kraft {
        /// The segment or snapshot.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The broker was stopped in the middle of replacing a segment.
    #[error("{} was left behind when a crash interrupted the log cleaner; start and stop the broker once more", .0.display())]
    HalfCleaned(PathBuf),
    /// A partition is missing.
    #[error(
        "{topic} has a folder for partition {last}, but none for partition {missing}; copy the partitions of all brokers \
         into one folder first"
    )]
    MissingPartition {
        /// The topic.
        topic: String,
        /// The lowest missing partition.
        missing: PartitionIndex,
        /// The highest existing one.
        last: PartitionIndex,
    },
    /// A group is not in the partition that its name and the number of partitions select.
    #[error(
        "group {group:?} is in {place}, but with {partitions} partitions it belongs in partition {expected}: folders of \
         __consumer_offsets are missing"
    )]
    OtherCount {
        /// The group.
        group: String,
        /// The partition where it was found.
        place: String,
        /// The number of partitions that were found.
        partitions: usize,
        /// The partition where it belongs.
        expected: PartitionIndex,
    },
    /// The partitions of a topic have different topic ids, or a file contains none.
    #[error("{}: {reason}", path.display())]
    TopicId {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A segment is damaged, or its format is older than Kafka 0.11.
    #[error("{} is damaged at byte {position}: {reason}", path.display())]
    Damaged {
        /// The segment.
        path: PathBuf,
        /// The position in bytes.
        position: u64,
        /// What is wrong.
        reason: String,
    },
    /// A record of `__consumer_offsets` is invalid, so Kafka would not load it either.
    #[error("{0}")]
    Record(#[from] Failure),
    /// The target cannot be opened.
    #[error("cannot open the target folder: {0}")]
    Acquire(#[from] AcquireError),
    /// The target cannot be recovered.
    #[error("cannot open the target folder: {0}")]
    Open(#[from] OpenError),
    /// The target's metadata cannot be read.
    #[error("cannot open the target folder: {0}")]
    Metadata(#[from] LoadError),
    /// The target has topics.
    #[error("{} already has topics; specify a folder that does not exist yet", .0.display())]
    NotEmpty(PathBuf),
    /// The target contains a part of other data.
    #[error(
        "{place} has an unfinished import of other data (at offset {offset}); remove the folder, or specify another one"
    )]
    OtherData {
        /// The partition.
        place: String,
        /// The offset where they differ.
        offset: Offset,
    },
    /// The target cannot be written. The same command continues once that is possible.
    #[error("cannot write {place}: {reason}")]
    Write {
        /// What was being written.
        place: String,
        /// The reason.
        reason: String,
    },
}

impl ImportError {
    pub(super) fn read(path: &Path) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Read { path, source }
    }

    pub(super) fn damaged(path: &Path, position: u64, reason: impl fmt::Display) -> Self {
        Self::Damaged { path: path.to_owned(), position, reason: reason.to_string() }
    }

    pub(super) fn write(place: &str, reason: impl fmt::Display) -> Self {
        Self::Write { place: place.to_owned(), reason: reason.to_string() }
    }
}

impl From<ProposeError> for ImportError {
    fn from(error: ProposeError) -> Self {
        Self::write("the metadata", error)
    }
}

/// Returns a function that converts the error of an append to this partition of the target.
pub(super) fn append_error(place: &str) -> impl FnOnce(AppendError) -> ImportError {
    move |error| ImportError::write(place, error)
}

/// Returns a function that converts the error of a read from this partition of the target.
pub(super) fn read_error(place: &str) -> impl FnOnce(ReadError) -> ImportError {
    move |error| ImportError::write(place, error)
}
