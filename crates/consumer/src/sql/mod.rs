//! Positions in the same transaction as the results, in PostgreSQL or SQLite.
//!
//! The table has one row for each partition of a group. A new owner raises its `claim`. Every later write
//! requires that claim and the offset that the owner wrote last, so the database refuses an earlier owner
//! that still runs.

mod batch;
#[cfg(any(feature = "tokio-postgres", feature = "rusqlite"))]
mod drivers;
mod statement;

use std::sync::Arc;
use std::time::{Duration, Instant};

use rdkafka::{ClientConfig, ClientContext};

pub use batch::{Batch, Saved};
pub use statement::{CREATE_LAST_RECORDS, CREATE_TABLE, Parameter, Statement};

use crate::kafka::Quiet;
use crate::kafka::dispatch::{Chunk, Dispatch};
use crate::kafka::running::Running;
use crate::kafka::{Error, Options, Order, PositionStore, Status};

/// The metadata of the offsets that a [`SqlConsumer`] copies to its group. It tells tools that the real
/// position is elsewhere.
pub const MARK: &str = "milepost:copy-of-table=milepost_offsets";

/// A member of a group whose positions are in the caller's database. The results of each record are committed
/// there exactly once.
///
/// It hands out one batch of a partition at a time, so [`Options::order`] and [`Options::on_failure`] do not
/// apply. Any number of threads and tasks may share it. Dropping it stops it, and blocks until the stop is
/// over.
///
/// To process several partitions in parallel, run the `recv` loop on several threads or tasks, each with its
/// own database connection.
///
/// At each start of a partition, it compares the last processed record with the one now at that offset, and
/// stops with [`Error::Truncated`] if they differ. If the record is gone, as after compaction, it only logs a
/// warning.
///
/// It has no retry limit and no dead-letter topic. When a statement fails, PostgreSQL rolls back the
/// transaction, and the same records come again. To skip a record that always fails, wrap its statement in a
/// savepoint:
///
/// ```text
/// let mut savepoint = transaction.transaction()?;
/// match savepoint.execute("INSERT INTO orders VALUES ($1)", &[&order.payload()]) {
///     Ok(_) => savepoint.commit()?,
///     Err(error) if error.code() == Some(&SqlState::CHECK_VIOLATION) => savepoint.rollback()?,
///     Err(error) => return Err(error.into()),
/// }
/// ```
pub struct SqlConsumer {
    running: Running,
    group: Arc<str>,
}

impl SqlConsumer {
    /// Joins the group `group.id` of the configuration, and subscribes to the topics. The tables of
    /// [`CREATE_TABLE`] must exist.
    ///
    /// # Errors
    /// If a setting is invalid, or lets the client commit or choose a start by itself.
    pub fn start(config: &ClientConfig, topics: &[&str], options: Options) -> Result<Self, Error> {
        Self::start_with_context(config, Quiet, topics, options)
    }

    /// As [`Self::start`], with callbacks for OAuth tokens, statistics and the client's log.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_with_context(
        config: &ClientConfig,
        context: impl ClientContext + 'static,
        topics: &[&str],
        options: Options,
    ) -> Result<Self, Error> {
        // A row has one offset and cannot list finished records after it, so the records of a partition must
        // finish in order.
        let options = options.order(Order::Partition);
        let running = Running::start(
            config,
            context,
            topics,
            options,
            PositionStore::Database { copy_metadata: MARK },
        )?;
        Ok(Self { running, group: config.get("group.id").unwrap_or_default().into() })
    }

    /// Waits for the next batch. `None` once the consumer has stopped and left its group.
    ///
    /// # Errors
    /// The error that stopped the consumer, at the same point.
    pub fn recv(&self) -> Result<Option<Batch>, Error> {
        let shared = &self.running.shared;
        let chunk = shared.wait(take_chunk)?;
        Ok(chunk.map(|chunk| Batch::new(shared, &self.group, chunk)))
    }

    /// As [`Self::recv`], for any executor. Cancelling the future loses no batch.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub async fn recv_async(&self) -> Result<Option<Batch>, Error> {
        let shared = &self.running.shared;
        let chunk = shared.wait_async(take_chunk).await?;
        Ok(chunk.map(|chunk| Batch::new(shared, &self.group, chunk)))
    }

    /// Begins to stop, and returns at once. The consumer hands out no more records, waits for the batches in
    /// work, and leaves its group. That takes at most [`Options::drain_timeout`] and 10 s; [`Status::undone`]
    /// has what it leaves undone.
    pub fn stop(&self) {
        self.running.stop();
    }

    /// As [`Self::stop`], with a deadline for the whole stop. Its last quarter, at most 10 s, is kept for the
    /// commit. If anything is left undone, the consumer ends with [`Error::Undone`].
    pub fn stop_within(&self, timeout: Duration) {
        self.running.stop_within(timeout);
    }

    /// Hands out nothing until [`Self::resume`]. The consumer stays in its group, and commits the work that
    /// comes back.
    pub fn pause(&self) {
        self.running.shared.with(|dispatch| dispatch.totals.is_paused = true);
    }

    /// Ends a pause.
    pub fn resume(&self) {
        self.running.shared.with(|dispatch| dispatch.totals.is_paused = false);
    }

    /// The progress of each partition, and the totals.
    pub fn status(&self) -> Status {
        self.running.status()
    }
}

/// Takes the work for the next transaction, if there is any.
fn take_chunk(dispatch: &mut Dispatch) -> Option<Chunk> {
    dispatch.take_chunk(Instant::now())
}
