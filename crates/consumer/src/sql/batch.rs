//! The work of one transaction. Its records are reachable only after its position is written, so nobody can
//! forget that.
//!
//! A new owner of a partition *claims* its row, by raising a counter there. The database *fences* a batch if
//! the row no longer has the counter and the offset that the batch expects.

use std::mem;
use std::sync::Arc;
use std::time::Instant;

use rdkafka::message::OwnedMessage;

use super::statement::Statement;
use crate::kafka::Subject;
use crate::kafka::dispatch::{Chunk, Fingerprint, Row};
use crate::kafka::shared::Shared;
use crate::{Error, Partition};

/// Consecutive records of one partition, for one transaction. It has none if it only claims, moves or reads
/// back the position.
///
/// If a batch is dropped unfinished, the consumer claims the partition again and continues at the stored
/// position.
#[must_use = "save the batch in a transaction"]
pub struct Batch {
    shared: Arc<Shared>,
    group: Arc<str>,
    chunk: Chunk,
    end: End,
}

/// How a batch has ended. The batch reports this to the consumer when it is dropped.
#[derive(Clone, Copy)]
enum End {
    /// The caller has not called `finish`.
    Dropped,
    /// The database has refused the statement, because the row was not the expected one.
    Fenced,
    /// The caller says that the transaction which wrote this row is committed.
    Committed(Row),
}

impl Batch {
    pub(super) fn new(shared: &Arc<Shared>, group: &Arc<str>, chunk: Chunk) -> Self {
        Self { shared: Arc::clone(shared), group: Arc::clone(group), chunk, end: End::Dropped }
    }

    /// The partition.
    pub fn partition(&self) -> &Partition {
        &self.chunk.lease.partition
    }

    /// The statement that saves the batch, for a driver that has no method here. Run it in the transaction,
    /// and pass its result to [`Self::saved`].
    ///
    /// With sqlx:
    ///
    /// ```text
    /// let statement = batch.statement();
    /// let mut query = sqlx::query_as(statement.text);
    /// for parameter in statement.parameters {
    ///     query = match parameter {
    ///         Parameter::Text(text) => query.bind(text),
    ///         Parameter::Integer(number) => query.bind(number),
    ///     };
    /// }
    /// let row: Option<(i64, Option<i64>)> = query.fetch_optional(&mut *transaction).await?;
    /// let Some(mut batch) = batch.saved(row) else { continue };
    /// ```
    ///
    /// Then run [`Saved::last_record_statement`] in the same way.
    pub fn statement(&self) -> Statement<'_> {
        Statement::new(&self.group, self.partition(), self.chunk.advance)
    }

    /// Takes the row that [`Self::statement`] returned, if any. `None` if the database has fenced the batch:
    /// roll back then.
    pub fn saved(mut self, row: Option<(i64, Option<i64>)>) -> Option<Saved> {
        let Some((claim, next_offset)) = row else {
            self.end = End::Fenced;
            return None;
        };
        // A claim returns the offset that it found. Any other statement returns a row only if it found the
        // expected one.
        let found = match self.chunk.advance {
            None => next_offset,
            Some(advance) => advance.expected.next_offset,
        };
        // The offset in the row proves that an earlier transaction was committed, so the group may get a copy
        // of it.
        self.shared.with(|dispatch| dispatch.read_back(&self.chunk.lease, found));
        let needs_last_record = self
            .shared
            .with(|dispatch| dispatch.options.requires_last_records || !dispatch.lacks_last_records);
        Some(Saved { batch: self, row: Row { claim, next_offset, last_record: None }, needs_last_record })
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        let lease = &self.chunk.lease;
        let records = mem::take(&mut self.chunk.records);
        let now = Instant::now();
        self.shared.report(|dispatch| {
            let why = match self.end {
                End::Committed(row) => return dispatch.chunk_finished(lease, records, row),
                End::Fenced => {
                    dispatch.totals.fenced_batches += 1;
                    "the transaction before it was rolled back, or somebody else has changed the row"
                }
                End::Dropped => {
                    dispatch.totals.failed_work += 1;
                    "it was not finished"
                }
            };
            dispatch.totals.warn(
                Subject::Retry,
                format!("the consumer drops a batch of {}: {why}", lease.partition),
                now,
            );
            dispatch.chunk_failed(lease, records.len(), now);
        });
    }
}

/// A batch whose position is written in an open transaction.
#[must_use = "write the results, commit the transaction, and then call `finish`"]
pub struct Saved {
    batch: Batch,
    row: Row,
    /// Whether the statement for the last record has yet to run.
    needs_last_record: bool,
}

impl Saved {
    /// The records, in their order.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &OwnedMessage> {
        self.batch.chunk.records.iter().map(|record| &*record.message)
    }

    /// The second statement for a driver that has no method here. Run it in the same transaction, and pass
    /// its result to [`Self::last_record_saved`].
    pub fn last_record_statement(&self) -> Option<Statement<'_>> {
        if !self.needs_last_record {
            return None;
        }
        Some(Statement::for_last_record(&self.batch.group, &self.batch.chunk, self.row.next_offset))
    }

    /// Takes the row that [`Self::last_record_statement`] returned, if any.
    pub fn last_record_saved(&mut self, row: Option<(i64, Option<i64>)>) {
        self.needs_last_record = false;
        if let Some((offset, Some(checksum))) = row {
            self.row.last_record = Some(Fingerprint { offset, checksum });
        }
    }

    /// Whether the driver must look for the table of last records. A database of 0.1.7 may lack it, and a
    /// failed statement would abort the transaction. Each claim looks again, so an added table takes effect.
    #[cfg(any(feature = "tokio-postgres", feature = "rusqlite"))]
    pub(super) fn must_look_for_table(&self) -> bool {
        let is_claim = self.batch.chunk.advance.is_none();
        is_claim && self.batch.shared.with(|dispatch| !dispatch.options.requires_last_records)
    }

    /// Takes the result of the search for the table of last records.
    #[cfg(any(feature = "tokio-postgres", feature = "rusqlite"))]
    pub(super) fn note_table(&mut self, is_usable: bool) {
        const WARNING: &str = "the table milepost_last_records is missing or forbidden, so a truncated log can go \
            unnoticed; run `sql::CREATE_LAST_RECORDS`, and grant SELECT, INSERT and UPDATE on that table";

        self.needs_last_record = is_usable;
        self.batch.shared.with(|dispatch| {
            if !is_usable && !dispatch.lacks_last_records {
                dispatch.totals.warn(Subject::Tables, WARNING.to_owned(), Instant::now());
            }
            dispatch.lacks_last_records = !is_usable;
        });
    }

    /// Reports that the transaction is committed. If it is not, the database fences the next batch, and the
    /// records come again.
    pub fn finish(mut self) {
        if self.needs_last_record {
            self.note_skipped_last_record();
        }
        self.batch.end = End::Committed(self.row);
    }

    /// Warns once that the program writes no last records, or stops the consumer if its options require them.
    fn note_skipped_last_record(&self) {
        const WHY: &str = "a batch was finished without its last record, so a truncated log can go unnoticed; \
            create the table of `sql::CREATE_LAST_RECORDS`, and run `last_record_statement` too";

        self.batch.shared.with(|dispatch| {
            if dispatch.options.requires_last_records {
                dispatch.stop(Err(Error::Config(WHY.to_owned())));
            } else if !mem::replace(&mut dispatch.lacks_last_records, true) {
                dispatch.totals.warn(Subject::Tables, WHY.to_owned(), Instant::now());
            }
        });
    }
}
