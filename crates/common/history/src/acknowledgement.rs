//! Acknowledgements: people accept skips or gaps, so that these raise no further alarm.

use std::sync::Arc;

use milepost_model::{Offset, Timestamp};

use crate::position::TopicPartition;

/// A person accepts skips of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The group.
    pub group: Arc<str>,
    /// When the acknowledgement was given.
    pub time: Timestamp,
    /// The skips until this time are accepted; without ranges, the gaps until this time are. `None` marks a
    /// confirmed plan, which stands for one commit in each partition.
    pub until: Option<Timestamp>,
    /// Who gave the acknowledgement.
    pub user: String,
    /// The reason that the user gave.
    pub reason: String,
    /// The offsets that the person has seen.
    pub ranges: Vec<AcknowledgedRange>,
}

impl Acknowledgement {
    /// The most ranges in one acknowledgement.
    pub const RANGES_MAX: usize = 1_000;
    /// The longest name of a user, and the longest reason.
    pub const TEXT_BYTES_MAX: usize = 4_000;
}

/// Offsets of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcknowledgedRange {
    /// The partition.
    pub partition: TopicPartition,
    /// The first offset; `None` if the group had no offset.
    pub from: Option<Offset>,
    /// The end of the range, which is not part of it.
    pub to: Offset,
}
