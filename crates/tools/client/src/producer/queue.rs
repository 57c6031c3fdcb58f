//! The batches of one partition, and what each answer means for them.
//!
//! Up to [`WINDOW`] batches are in flight. The leader stores a batch only if its sequence number follows that
//! of the batch before, so when one fails, none behind it overtakes it. The queue then waits for the answers
//! to the whole window, and goes on from the failed batch:
//!
//! | the first failure | what follows |
//! | --- | --- |
//! | no answer, or a temporary error | The same batches are sent again, and the leader drops those that it has. |
//! | the batch is too large | Batches get half that size. Each record keeps its sequence number. |
//! | the records are refused | The batches behind them move up, and get their sequence numbers. |
//! | a repeated batch is out of order | The repeated batches behind it are sent, until the leader recognises one. |
//!
//! The last case follows a restart of Kafka, whose snapshots keep only the last batch of a producer. If it
//! has stored batches 2, 3 and 4 without answering, it calls 2 and 3 out of order, and acknowledges 4. That
//! proves that it has 2 and 3 as well.
//!
//! A leader that does not know the producer accepts any sequence number. So only one batch is in flight at
//! the start, after a failure and after a pause, and always without a producer id.

use std::collections::VecDeque;
use std::time::Duration;

use milepost_model::{ProducerEpoch, ProducerIdentity};
use milepost_wire::ErrorCode;

use super::Delivery;
use super::batch::{ClosedBatch, Numbering, OpenBatch, OutgoingRecord, Packing};
use crate::clock::Clock;
use crate::deadline::Deadline;
use crate::error::{ClientError, explain};

/// The most unanswered batches of a partition. Kafka recognises a repetition of only the last five.
pub(super) const WINDOW: usize = 5;
/// For how long after an acknowledgement the leader is taken to know the producer. By default it does for a
/// day.
const KNOWN_FOR: Duration = Duration::from_secs(10);

/// The result of one attempt to write a batch.
#[derive(Debug)]
pub(super) enum Outcome {
    Stored,
    /// The leader's error code and message.
    Failed(ErrorCode, Option<String>),
    Unanswered,
}

impl Outcome {
    fn is_out_of_order(&self) -> bool {
        matches!(self, Self::Failed(ErrorCode::OutOfOrderSequenceNumber, _))
    }

    fn may_have_stored(&self) -> bool {
        match self {
            Self::Stored | Self::Unanswered => true,
            Self::Failed(code, _) => !is_refusal(*code) && !self.is_out_of_order(),
        }
    }
}

/// The batches of one partition.
#[derive(Debug)]
pub(super) struct PartitionQueue {
    /// The partition as `TOPIC:INDEX`, for errors.
    name: String,
    /// The numbers of the oldest waiting record; `None` without a producer id.
    numbering: Option<Numbering>,
    /// The batches that take no more records, oldest first.
    closed: VecDeque<ClosedBatch>,
    open: Option<OpenBatch>,
    /// How many of the closed batches are in the window.
    sent: usize,
    /// The outcomes in the window from its first failure on.
    outcomes: Vec<Outcome>,
    clock: Clock,
    known_until: Option<Deadline>,
    /// Why no further batch may be sent.
    halt: Option<ClientError>,
}

impl PartitionQueue {
    pub(super) fn new(name: String, producer: Option<ProducerIdentity>, clock: Clock) -> Self {
        Self {
            name,
            numbering: producer.map(|producer| Numbering { producer, sequence: 0 }),
            closed: VecDeque::new(),
            open: None,
            sent: 0,
            outcomes: Vec::new(),
            clock,
            known_until: None,
            halt: None,
        }
    }

    /// Adds a record. Returns whether that has closed a full batch.
    pub(super) fn add(&mut self, record: &OutgoingRecord, packing: Packing) -> bool {
        if self.open.as_mut().is_some_and(|open| open.add(record, packing.bytes_max)) {
            return false;
        }
        let was_full = self.open.is_some();
        self.close();
        let mut open = OpenBatch::new(packing.codec, self.numbering_after(self.closed.len()));
        open.add(record, packing.bytes_max);
        self.open = Some(open);
        was_full
    }

    /// Closes the open batch, so that it can be sent.
    pub(super) fn close(&mut self) {
        self.closed.extend(self.open.take().map(OpenBatch::close));
    }

    pub(super) fn open_bytes(&self) -> usize {
        self.open.as_ref().map_or(0, OpenBatch::size_bytes)
    }

    pub(super) fn closed_bytes(&self) -> usize {
        self.closed.iter().map(|batch| batch.bytes.len()).sum()
    }

    pub(super) fn closed_batches(&self) -> usize {
        self.closed.len()
    }

    pub(super) fn records(&self) -> usize {
        let closed: usize = self.closed.iter().map(|batch| batch.records).sum();
        closed + self.open.as_ref().map_or(0, OpenBatch::records)
    }

    /// Returns the numbers of the record that follows this many closed batches.
    fn numbering_after(&self, batches: usize) -> Option<Numbering> {
        let records = self.closed.iter().take(batches).map(|batch| batch.records).sum();
        self.numbering.map(|numbering| numbering.plus(records))
    }

    /// Whether a batch waits, and the window has room for it.
    pub(super) fn is_ready(&self) -> bool {
        if !self.outcomes.is_empty() {
            return self.seeks_last_stored();
        }
        if self.sent == self.closed.len() {
            return false;
        }
        let is_known =
            self.numbering.is_some() && self.known_until.is_some_and(|end| end.left(&self.clock).is_some());
        self.sent < if is_known { WINDOW } else { 1 }
    }

    /// Whether the leader has called the whole window out of order, and may have stored the batch behind it.
    fn seeks_last_stored(&self) -> bool {
        self.outcomes.len() == self.sent
            && self.outcomes.iter().all(Outcome::is_out_of_order)
            && self.sent < self.closed.len()
            && self.closed.range(..=self.sent).all(|batch| batch.is_in_doubt)
    }

    /// Gives the next batch the numbers and the size that earlier answers demand. The queue must be ready.
    pub(super) fn prepare_next(&mut self, packing: Packing) -> Result<(), ClientError> {
        if let Some(error) = &self.halt {
            return Err(error.clone());
        }
        let numbering = self.numbering_after(self.sent);
        let batch = &self.closed[self.sent];
        let is_too_large = batch.records > 1 && batch.plain_bytes > packing.bytes_max && !batch.is_in_doubt;
        if is_too_large || batch.numbering != numbering {
            let pieces = batch.repack(packing, numbering);
            self.closed.remove(self.sent);
            for piece in pieces.into_iter().rev() {
                self.closed.insert(self.sent, piece);
            }
        }
        Ok(())
    }

    /// The bytes of the next batch. The queue must be ready.
    pub(super) fn next_bytes(&self) -> &[u8] {
        &self.closed[self.sent].bytes
    }

    /// Moves the next batch into the window. [`PartitionQueue::apply`] must follow once for it.
    pub(super) fn note_sent(&mut self) {
        self.sent += 1;
    }

    /// Applies the outcome of the oldest batch that has none yet.
    ///
    /// # Errors
    /// The leader's error, unless it was only about the records, which the delivery then counts.
    pub(super) fn apply(
        &mut self,
        outcome: Outcome,
        packing: &mut Packing,
        delivery: &mut Delivery,
    ) -> Result<(), ClientError> {
        if self.outcomes.is_empty() && matches!(outcome, Outcome::Stored) {
            self.sent -= 1;
            self.acknowledge(1, delivery);
            return Ok(());
        }

        self.closed[self.outcomes.len()].is_in_doubt |= outcome.may_have_stored();
        self.outcomes.push(outcome);
        if self.outcomes.len() < self.sent || self.seeks_last_stored() {
            return Ok(());
        }
        self.end_failed_window(packing, delivery)
    }

    /// Counts the first batches as stored.
    fn acknowledge(&mut self, batches: usize, delivery: &mut Delivery) {
        self.numbering = self.numbering_after(batches);
        for batch in self.closed.drain(..batches) {
            delivery.acknowledged += batch.records as u64;
        }
        self.known_until = Some(Deadline::after(&self.clock, KNOWN_FOR));
    }

    /// Acts on the first failure of a window whose batches all have their outcomes.
    fn end_failed_window(
        &mut self,
        packing: &mut Packing,
        delivery: &mut Delivery,
    ) -> Result<(), ClientError> {
        let outcomes = std::mem::take(&mut self.outcomes);
        self.sent = 0;
        self.known_until = None;

        // A leader that checks the order has stored all batches before one that it acknowledges.
        let mut failure = &outcomes[0];
        if failure.is_out_of_order() && self.closed[0].is_in_doubt {
            if let Some(last) = outcomes.iter().rposition(|outcome| matches!(outcome, Outcome::Stored)) {
                self.acknowledge(last + 1, delivery);
                return Ok(());
            }
            // Another failure has interrupted the search for that batch.
            failure = outcomes.iter().find(|outcome| outcome.may_have_stored()).unwrap_or(failure);
        }

        // The sender reports why an answer is missing.
        let Outcome::Failed(code, message) = failure else { return Ok(()) };
        let error = ClientError::refused(self.name.clone(), *code, message.as_deref());
        if !is_refusal(*code) {
            return Err(error);
        }

        // The leader has forgotten the producer, and has let a batch overtake the refused one. Any further
        // attempt could store records twice or out of order.
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::Stored)) {
            return Err(self.halt("a batch was stored although the one before it was refused"));
        }

        let first = &mut self.closed[0];
        if is_refusal_of_writer(*code) {
            // The right to write may have ended after an attempt whose answer was lost.
            if !first.is_in_doubt {
                self.drop_refused(self.closed.len(), delivery)?;
            }
            return Err(error);
        }
        if is_too_large(*code) && first.records > 1 {
            packing.bytes_max = packing.bytes_max.min(first.plain_bytes / 2);
            first.is_in_doubt = false;
            return Ok(());
        }
        delivery.first_failure.get_or_insert_with(|| explain(*code, message.as_deref()));
        self.drop_refused(1, delivery)
    }

    /// Counts the first batches as refused, and leaves their sequence numbers to later records.
    fn drop_refused(&mut self, batches: usize, delivery: &mut Delivery) -> Result<(), ClientError> {
        let has_strays = self.closed.iter().skip(1).any(|batch| batch.is_in_doubt);
        for batch in self.closed.drain(..batches) {
            delivery.failed += batch.records as u64;
        }

        // A batch on a lost connection may still arrive, with numbers that now belong to other records. The
        // leader refuses it after a new epoch, which an idempotent producer may begin by itself (KIP-360).
        if has_strays && let Some(Numbering { producer, .. }) = self.numbering {
            let Some(epoch) = producer.epoch.0.checked_add(1) else {
                return Err(self.halt("the producer has used up its epochs"));
            };
            let producer = ProducerIdentity { epoch: ProducerEpoch(epoch), ..producer };
            self.numbering = Some(Numbering { producer, sequence: 0 });
            for batch in &mut self.closed {
                batch.is_in_doubt = false;
            }
        }
        Ok(())
    }

    /// Ends the writing to this partition, and returns the error that says why.
    fn halt(&mut self, why: &str) -> ClientError {
        let error = ClientError::refused(self.name.clone(), ErrorCode::OutOfOrderSequenceNumber, Some(why));
        self.halt.insert(error).clone()
    }
}

/// Whether the code means that nothing of the batch was stored, and that another attempt would fail as well.
fn is_refusal(code: ErrorCode) -> bool {
    is_too_large(code)
        || is_refusal_of_writer(code)
        || matches!(code, ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp)
}

/// Whether the batch is larger than the topic's `max.message.bytes` or `segment.bytes`.
fn is_too_large(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge)
}

/// Whether the leader would refuse any other batch of this producer too.
fn is_refusal_of_writer(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidTopicException
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::PolicyViolation
    )
}

#[cfg(test)]
#[path = "queue_tests.rs"]
mod tests;
