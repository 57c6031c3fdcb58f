//! An entry in the log of `__consumer_offsets`: a record, a transaction marker, or damage.

use clap::ValueEnum;
use milepost_batch::{BatchView, ControlType};
use milepost_model::{Offset, PartitionIndex, ProducerIdentity, Timestamp, TransactionEnd};
use milepost_records::DecodeError;
use milepost_records::offsets::Record;
use milepost_records::offsets::described::DescribedRecord;

use crate::failure::Failure;

/// An entry.
pub(super) struct Entry<'a> {
    /// Partition of the log; `None` if a file does not tell.
    pub(super) log: Option<PartitionIndex>,
    /// Its offset; `None` for damage without one.
    pub(super) offset: Option<Offset>,
    pub(super) timestamp: Option<Timestamp>,
    /// The producer of its transaction.
    pub(super) producer: Option<ProducerIdentity>,
    pub(super) what: What<'a>,
}

/// The kinds of entries.
pub(super) enum What<'a> {
    /// A record and its bytes.
    Record { record: Result<Record<'a>, DecodeError>, key: Option<&'a [u8]>, value: Option<&'a [u8]> },
    /// A record of a share or streams group.
    Described { record: DescribedRecord<'a>, key: &'a [u8], value: Option<&'a [u8]> },
    /// The end of a transaction.
    Marker { end: TransactionEnd, coordinator_epoch: i32 },
    /// Another control record.
    Control(i16),
    /// A damaged batch.
    Damaged(String),
}

/// The kinds of records that can be selected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Only {
    /// Committed offsets
    Offsets,
    /// Groups and their members
    Groups,
}

/// Which entries are shown.
pub(super) struct Filter {
    pub(super) groups: Vec<String>,
    pub(super) topics: Vec<String>,
    pub(super) only: Option<Only>,
}

impl<'a> What<'a> {
    fn decode(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Self {
        let mut record = Record::decode_from_any_broker(key, value);

        // The records of share and streams groups have a decoder of their own.
        if let (Ok(Record::Unknown { .. }), Some(key)) = (&record, key) {
            match DescribedRecord::decode(key, value) {
                Ok(Some(record)) => return Self::Described { record, key, value },
                Ok(None) => {}
                Err(error) => record = Err(error),
            }
        }
        Self::Record { record, key, value }
    }
}

impl<'a> Entry<'a> {
    pub(super) fn damaged(log: Option<PartitionIndex>, offset: Option<Offset>, reason: &str) -> Self {
        Self { log, offset, timestamp: None, producer: None, what: What::Damaged(reason.to_owned()) }
    }

    /// The group of the entry, if that is known, and its topic if the entry is a committed offset.
    fn group_and_topic(&self) -> Option<(&'a str, Option<&'a str>)> {
        match &self.what {
            What::Record { record: Ok(record), .. } => match record {
                Record::OffsetCommit { key, .. } => Some((key.group, Some(key.topic))),
                Record::GroupMetadata { key, .. } => Some((key.group, None)),
                Record::ConsumerGroup { key, .. } => Some((key.group, None)),
                Record::Unknown { .. } => None,
            },
            What::Described { record, .. } => Some((record.group, None)),
            What::Record { .. } | What::Marker { .. } | What::Control(_) | What::Damaged(_) => None,
        }
    }
}

/// Calls `take` for each entry of a batch, in order. Data records before `from` are left out.
pub(super) fn each(
    log: Option<PartitionIndex>,
    from: Offset,
    batch: &BatchView<'_>,
    take: &mut dyn FnMut(&Entry<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let base = batch.base_offset();
    let producer = if batch.is_transactional() { batch.producer() } else { None };
    if batch.is_control() {
        let what = match batch.control_type() {
            Ok(Some(ControlType::Marker(marker))) => {
                What::Marker { end: marker.end, coordinator_epoch: marker.coordinator_epoch }
            }
            Ok(Some(ControlType::Other(number))) => What::Control(number),
            // Compaction removed the marker.
            Ok(None) => return Ok(()),
            Err(error) => What::Damaged(error.to_string()),
        };
        let timestamp = Some(batch.base_timestamp());
        return take(&Entry { log, offset: Some(base), timestamp, producer, what });
    }
    let records = match batch.records() {
        Ok(records) => records,
        Err(error) => return take(&Entry::damaged(log, Some(base), &error.to_string())),
    };
    for record in &records {
        let record = match record {
            Ok(record) if record.offset < from => continue,
            Ok(record) => record,
            Err(error) => return take(&Entry::damaged(log, Some(base), &error.to_string())),
        };
        // Kafka writes -1 for a record without a timestamp.
        let timestamp = if record.timestamp.0 >= 0 { Some(record.timestamp) } else { None };
        let what = What::decode(record.key, record.value);
        take(&Entry { log, offset: Some(record.offset), timestamp, producer, what })?;
    }
    Ok(())
}

impl Filter {
    /// Whether to show an entry. Unreadable entries appear only without filters.
    pub(super) fn takes(&self, entry: &Entry<'_>) -> bool {
        let has_no_filters = self.groups.is_empty() && self.topics.is_empty() && self.only.is_none();
        let Some((group, topic)) = entry.group_and_topic() else { return has_no_filters };
        let is_kind = match self.only {
            None => true,
            Some(Only::Offsets) => topic.is_some(),
            Some(Only::Groups) => topic.is_none(),
        };
        let is_group = self.groups.is_empty() || self.groups.iter().any(|wanted| wanted == group);
        let is_topic = self.topics.is_empty()
            || topic.is_some_and(|topic| self.topics.iter().any(|wanted| wanted == topic));
        is_kind && is_group && is_topic
    }
}
