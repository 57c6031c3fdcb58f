//! Fetched batches of one partition, and their records.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use milepost_batch::{BatchError, BatchView, Headers};
use milepost_model::{LeaderEpoch, Offset, Timestamp};
use milepost_wire::messages::fetch::AbortedTransaction;

use crate::committed_offset::Committed;
use crate::error::ClientError;
use crate::isolation::aborted_batches;
use crate::sentinel::non_negative;
use crate::topic_partition::TopicPartition;

/// One record, borrowed from the fetched bytes.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// Its partition.
    pub partition: &'a TopicPartition,
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp; `None` if the producer set none.
    pub timestamp: Option<Timestamp>,
    /// Its key. `None` and an empty key are different.
    pub key: Option<&'a [u8]>,
    /// Its value. `None` and an empty value are different.
    pub value: Option<&'a [u8]>,
    /// Its headers, in order.
    pub headers: Headers<'a>,
    /// The leader epoch of its batch; `None` for batches written before leader epochs existed.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Whole batches of one partition with valid checksums.
#[derive(Debug)]
pub struct Fetched {
    partition: TopicPartition,
    /// The requested offset. The first batch may also have earlier records.
    from: Offset,
    next: Offset,
    /// The leader epoch of the last whole batch.
    last_epoch: Option<LeaderEpoch>,
    bytes: Vec<u8>,
    /// The base offsets of batches with aborted records, which are skipped.
    aborted: BTreeSet<Offset>,
}

impl Fetched {
    /// Keeps the whole and valid batches at the start of `bytes`. Returns `None` if they do not reach past
    /// the offset `from`.
    pub(crate) fn new(
        partition: TopicPartition,
        from: Offset,
        mut bytes: Vec<u8>,
    ) -> Result<Option<Self>, ClientError> {
        let mut next = from;
        let mut last_epoch = None;
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            // Good batches before damage are returned first. The next fetch then begins with the damage, and
            // fails.
            let has_good_batches = next > from;
            let (batch, following) = match BatchView::parse(rest) {
                Ok(parsed) => parsed,
                // Brokers truncate the response at its size limit, even within a batch.
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if has_good_batches => break,
                Err(source) => return Err(unreadable(&partition, next, source)),
            };

            if !batch.crc_matches() {
                if has_good_batches {
                    break;
                }
                // The damage may be in the header, so the following batch tells better where this batch ends.
                let end = match BatchView::parse(following) {
                    Ok((following_batch, _)) => following_batch.base_offset(),
                    Err(_) => batch.next_offset(),
                };
                return Err(ClientError::Damaged {
                    partition: partition.to_string(),
                    offset: batch.base_offset().0,
                    end: end.0,
                    bytes: rest[..batch.size_bytes()].into(),
                });
            }

            next = next.max(batch.next_offset());
            last_epoch = leader_epoch(&batch);
            rest = following;
        }

        if next <= from {
            return Ok(None);
        }
        let whole_bytes = bytes.len() - rest.len();
        bytes.truncate(whole_bytes);
        Ok(Some(Self { partition, from, next, last_epoch, bytes, aborted: BTreeSet::new() }))
    }

    /// Skips the records of these aborted transactions.
    pub(crate) fn without(mut self, aborted: &[AbortedTransaction]) -> Self {
        if !aborted.is_empty() {
            self.aborted = aborted_batches(self.batches(), aborted);
        }
        self
    }

    /// The partition.
    #[must_use]
    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub(crate) fn into_buffer(self) -> Vec<u8> {
        self.bytes
    }

    /// The size of these batches.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The offset after these batches.
    #[must_use]
    pub fn next_offset(&self) -> Offset {
        self.next
    }

    /// The offset to commit after all batches were processed. Its leader epoch is that of the last batch,
    /// even if that is a marker.
    #[must_use]
    pub fn next(&self) -> Committed {
        Committed { offset: self.next, leader_epoch: self.last_epoch, metadata: String::new() }
    }

    /// The whole batches, including markers. The first one may have records before the requested offset.
    pub fn batches(&self) -> impl Iterator<Item = BatchView<'_>> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || {
            let (batch, following) = BatchView::parse(rest).ok()?;
            rest = following;
            Some(batch)
        })
    }

    /// Calls `take` for each record in order, until it requests to stop. Returns whether it did.
    ///
    /// # Errors
    /// If a batch cannot be decompressed or a record in it is malformed, and any error of `take`.
    pub fn each<E: From<ClientError>>(
        &self,
        mut take: impl FnMut(&Record<'_>) -> Result<ControlFlow<()>, E>,
    ) -> Result<ControlFlow<()>, E> {
        for batch in self.batches().filter(|batch| !self.is_aborted(batch)) {
            if self.each_in(&batch, &mut take)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Whether one of these batches belongs to a transaction that the broker has reported as aborted.
    pub(crate) fn is_aborted(&self, batch: &BatchView<'_>) -> bool {
        self.aborted.contains(&batch.base_offset())
    }

    /// Like [`Fetched::each`], for one of these batches, even an aborted one.
    pub(crate) fn each_in<E: From<ClientError>>(
        &self,
        batch: &BatchView<'_>,
        take: &mut impl FnMut(&Record<'_>) -> Result<ControlFlow<()>, E>,
    ) -> Result<ControlFlow<()>, E> {
        if batch.is_control() {
            return Ok(ControlFlow::Continue(()));
        }
        let fail = |source| unreadable(&self.partition, batch.base_offset(), source);
        let records = batch.records().map_err(fail)?;
        for record in &records {
            let record = record.map_err(fail)?;
            if record.offset < self.from {
                continue;
            }
            let record = Record {
                partition: &self.partition,
                offset: record.offset,
                timestamp: non_negative(record.timestamp.0).map(Timestamp),
                key: record.key,
                value: record.value,
                headers: record.headers,
                leader_epoch: leader_epoch(batch),
            };
            if take(&record)?.is_break() {
                return Ok(ControlFlow::Break(()));
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

impl Record<'_> {
    /// The offset to commit after all records up to this one were processed.
    #[must_use]
    pub fn next(&self) -> Committed {
        // A broken broker may return the last possible offset.
        let offset = Offset(self.offset.0.saturating_add(1));
        Committed { offset, leader_epoch: self.leader_epoch, metadata: String::new() }
    }
}

fn leader_epoch(batch: &BatchView<'_>) -> Option<LeaderEpoch> {
    non_negative(batch.leader_epoch().0).map(LeaderEpoch)
}

fn unreadable(partition: &TopicPartition, offset: Offset, source: BatchError) -> ClientError {
    ClientError::Records { partition: partition.to_string(), offset: offset.0, source }
}
