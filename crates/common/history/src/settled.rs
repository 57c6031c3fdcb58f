//! Decides which records of `__consumer_offsets` count. The records of a transaction count from its marker
//! on, and not at all if the transaction was aborted.

use std::collections::BTreeMap;

use milepost_batch::{BatchError, BatchView, ControlType};
use milepost_model::{Offset, PartitionIndex, ProducerId, Timestamp, TransactionEnd};
use milepost_records::offsets::Record;

/// The maximum number of kept records of open transactions. Further ones are counted and dropped.
const HELD_MAX: usize = 1_000_000;

/// The position of a record in the log, and its timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    /// The partition of `__consumer_offsets`.
    pub log: PartitionIndex,
    /// The offset in it.
    pub offset: Offset,
    /// The timestamp.
    pub time: Timestamp,
}

/// The kept records of open transactions.
#[derive(Debug)]
pub struct Open<T> {
    by_producer: BTreeMap<(PartitionIndex, ProducerId), Vec<T>>,
    /// The number of records that can still be kept.
    room: usize,
    left_out: usize,
}

impl<T> Default for Open<T> {
    fn default() -> Self {
        Self { by_producer: BTreeMap::new(), room: HELD_MAX, left_out: 0 }
    }
}

crate::save_fields!(Open<T> { by_producer, room, left_out });

impl<T> Open<T> {
    /// Reads a batch. `read` converts each record to the value to keep, if any, and `settle` receives that
    /// value when it counts. `read` gets `None` for records of unknown types or versions.
    ///
    /// # Errors
    /// If the batch cannot be decompressed, or a record in it is malformed.
    pub fn take(
        &mut self,
        log: PartitionIndex,
        batch: &BatchView<'_>,
        mut read: impl FnMut(Written, Option<Record<'_>>) -> Option<T>,
        mut settle: impl FnMut(T),
    ) -> Result<(), BatchError> {
        if batch.is_control() {
            return self.end_transaction(log, batch, settle);
        }

        let transaction = if batch.is_transactional() { batch.producer() } else { None };
        let records = batch.records()?;
        for record in &records {
            let record = record?;
            let written = Written { log, offset: record.offset, time: record.timestamp };
            let decoded = Record::decode_from_any_broker(record.key, record.value).ok();
            let Some(kept) = read(written, decoded) else { continue };

            let Some(producer) = transaction else {
                settle(kept);
                continue;
            };
            if self.room == 0 {
                self.left_out += 1;
            } else {
                self.room -= 1;
                self.by_producer.entry((log, producer.id)).or_default().push(kept);
            }
        }
        Ok(())
    }

    /// Reads a control batch. If its marker commits a transaction, `settle` gets the kept records; after an
    /// abort they are dropped.
    fn end_transaction(
        &mut self,
        log: PartitionIndex,
        batch: &BatchView<'_>,
        mut settle: impl FnMut(T),
    ) -> Result<(), BatchError> {
        let Some(ControlType::Marker(marker)) = batch.control_type()? else { return Ok(()) };
        let Some(producer) = batch.producer() else { return Ok(()) };

        let records = self.by_producer.remove(&(log, producer.id)).unwrap_or_default();
        self.room += records.len();
        if marker.end == TransactionEnd::Commit {
            for record in records {
                settle(record);
            }
        }
        Ok(())
    }

    /// The first record of each open transaction in a partition of the log.
    pub fn firsts(&self, log: PartitionIndex) -> impl Iterator<Item = &T> {
        let transactions = self.by_producer.range((log, ProducerId(i64::MIN))..=(log, ProducerId(i64::MAX)));
        transactions.filter_map(|(_, records)| records.first())
    }

    /// All records of the open transactions in a partition of the log.
    pub fn records(&self, log: PartitionIndex) -> impl Iterator<Item = &T> {
        let transactions = self.by_producer.range((log, ProducerId(i64::MIN))..=(log, ProducerId(i64::MAX)));
        transactions.flat_map(|(_, records)| records)
    }

    /// Forgets the open transactions in a partition of the log.
    pub fn forget(&mut self, log: PartitionIndex) {
        let forgotten = self.by_producer.extract_if(.., |(partition, _), _| *partition == log);
        self.room += forgotten.map(|(_, records)| records.len()).sum::<usize>();
    }

    /// The number of records that wait for the end of their transaction.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.by_producer.values().map(Vec::len).sum()
    }

    /// The number of records that were dropped. If their transactions were committed, they are missing in the
    /// result.
    #[must_use]
    pub fn left_out(&self) -> usize {
        self.left_out
    }
}
