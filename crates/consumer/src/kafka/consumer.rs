//! The consumer whose positions are the offsets of its group.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};
use rdkafka::{ClientConfig, ClientContext};

use super::context::Quiet;
use super::dispatch::{Delivered, Dispatch, Lease};
use super::error::{Cause, Error};
use super::failure;
use super::options::Options;
use super::record::Record;
use super::running::Running;
use super::settings::PositionStore;
use super::status::Status;

/// Kafka's limit for the name of a topic.
const MAX_TOPIC_BYTES: usize = 249;

/// A member of a group that hands out records for parallel work, and commits those that are finished. Each
/// record is processed at least once.
///
/// Any number of threads and tasks may share it. Dropping it stops it, and blocks until the stop is over.
///
/// # Rebalances
///
/// When a rebalance revokes a partition, the consumer waits until your handlers have finished that
/// partition's records in progress, and then commits. If this succeeds within `drain_timeout` (10 s by
/// default), no record is processed twice. Otherwise the partition's new owner may receive a record that your
/// handler is still processing.
///
/// With the default assignors, a rebalance revokes all partitions, so all processing waits for the slowest
/// record in progress. With `group.protocol=consumer` or `partition.assignment.strategy=cooperative-sticky`,
/// the consumer keeps processing the partitions that are not revoked.
///
/// # Failures
///
/// The consumer retries after transient errors, such as an unreachable broker or a missing topic. It logs
/// them through the `log` crate, or to standard error if you have installed no logger. The consumer stops
/// with an `Error` if it lacks a permission or a compression codec, and by default also if your handler
/// fails.
///
/// The client gets `metadata.recovery.strategy=none` unless you set that property, because librdkafka can
/// otherwise deadlock. So at least one broker that it knows must keep its address.
///
/// If retention has deleted the next record that the consumer needs, the consumer continues at the oldest
/// remaining record. With the option `Start::Fail`, it stops with an error instead.
///
/// # Truncated logs and recreated topics
///
/// When a running consumer notices a truncation, it logs a warning, and stops reading and committing in that
/// partition. `status()` lists the partition as stuck. The consumer also detects a truncation that happened
/// while it was down. At startup, it checks the leader epoch of the committed offset against the log.
///
/// If you recreate a topic while a `Consumer` is running, the consumer usually notices that its committed
/// offsets are gone. It then starts at the oldest record, or stops with an error. But rdkafka does not expose
/// topic ids, so the consumer can also mistake the new topic for the old one, and skip records.
pub struct Consumer {
    running: Running,
}

impl Consumer {
    /// Joins the group `group.id` of the configuration, and subscribes to the topics. It waits for no broker.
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
        Ok(Self { running: Running::start(config, context, topics, options, PositionStore::Group)? })
    }

    /// Writes each record whose last attempt fails, or whose
    /// [failure is permanent](crate::Failure::permanent), to this topic of the same cluster, instead of
    /// stopping. The record is finished when the broker has acknowledged that.
    ///
    /// A dead letter has the key, value and headers of the failed record, and a new timestamp. Additional
    /// text headers say where the record came from and why it failed: `milepost.group`, `milepost.topic`,
    /// `milepost.partition`, `milepost.offset`, `milepost.timestamp`, `milepost.attempts` and
    /// `milepost.error`.
    ///
    /// Do not subscribe to a pattern that matches the dead-letter topic. The consumer would read its own dead
    /// letters, and stop when one fails again. A dead letter can be written twice if the consumer crashes, or
    /// if the broker's acknowledgement is lost.
    ///
    /// # Errors
    /// If the name is invalid or subscribed to, or if the options retry without end.
    pub fn dead_letters(self, topic: &str) -> Result<Self, Error> {
        let settings = &self.running.settings;
        let refuse =
            |advice: &str| Err(Error::Config(format!("the dead-letter topic is {topic:?}; {advice}")));

        let has_valid_characters =
            topic.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !has_valid_characters || !(1..=MAX_TOPIC_BYTES).contains(&topic.len()) {
            return refuse("choose 1 to 249 letters, digits, dots, underscores and hyphens");
        }
        if settings.topics.iter().any(|subscribed| subscribed == topic) {
            return refuse("choose one that the consumer does not read");
        }
        if settings.options.attempts().is_none() {
            return refuse("set `max_attempts`, or no record ever goes there");
        }

        self.running.shared.with(|dispatch| dispatch.dead_letter_topic = Some(topic.into()));
        Ok(self)
    }

    /// Runs `work` for each record on this many threads, until the consumer has stopped. A record is finished
    /// when `work` returns `Ok`.
    ///
    /// Give `work` a timeout. A hanging handler keeps occupying a thread, or a concurrency slot of
    /// `process_async`, even after the partition has moved to another consumer.
    ///
    /// # Errors
    /// The error that stopped the consumer.
    ///
    /// # Panics
    /// After the consumer has stopped, if `work` panicked without [`Options::catch_panics`].
    pub fn process(
        &self,
        threads: usize,
        work: impl Fn(&Record) -> Result<(), Cause> + Sync,
    ) -> Result<(), Error> {
        self.on_threads(threads, || {
            // An error only ends this worker. `on_threads` receives it too, and returns it.
            while let Ok(Some(record)) = self.recv() {
                // A caught panic counts as an error of the work.
                let result = self.guarded(|| work(&record)).flatten();
                record.settle(result);
            }
        })
    }

    /// As [`Self::process`], for the batches of [`Self::recv_batch`]. The result counts for each record of
    /// the batch. If `Record::is_revoked` has returned `true` for any record, all of them come again.
    ///
    /// # Errors
    /// The error that stopped the consumer.
    ///
    /// # Panics
    /// After the consumer has stopped, if `work` panicked without [`Options::catch_panics`].
    pub fn process_batches(
        &self,
        threads: usize,
        work: impl Fn(&[Record]) -> Result<(), Cause> + Sync,
    ) -> Result<(), Error> {
        self.on_threads(threads, || {
            // An error only ends this worker. `on_threads` receives it too, and returns it.
            while let Ok(Some(records)) = self.recv_batch() {
                // A caught panic counts as an error of the work.
                let result = self.guarded(|| work(&records)).flatten();
                Record::settle_all(records, result);
            }
        })
    }

    /// Runs `work` for up to `concurrency` records at once, within the calling task and on any executor,
    /// until the consumer has stopped. Work that outlasts the stop is cancelled. Dropping the future cancels
    /// all work, and stops the consumer.
    ///
    /// In a `move` closure, clone what each call needs: `move |order| bill(client.clone(), order)`.
    ///
    /// A handler that blocks holds up all the others. Move blocking or CPU-heavy work to another thread, for
    /// example with Tokio's `spawn_blocking`, and await the result.
    ///
    /// # Errors
    /// The error that stopped the consumer.
    ///
    /// # Panics
    /// After the consumer has stopped, if `work` panicked without [`Options::catch_panics`].
    pub async fn process_async<F: Future<Output = Result<(), Cause>>>(
        &self,
        concurrency: usize,
        work: impl Fn(Arc<Record>) -> F,
    ) -> Result<(), Error> {
        if concurrency == 0 {
            return Err(Error::Config("the concurrency is 0; choose at least 1".to_owned()));
        }
        let shared = &self.running.shared;
        let mut in_work = FuturesUnordered::new();
        // If the caller drops this future, the guard is dropped before `in_work`. The consumer is then
        // stopping already, so the cancelled records do not count as failed.
        let _stop = StopOnDrop(self);

        let mut advance = |context: &mut Context<'_>| {
            // Start work on further records, until all places are taken or no record is ready.
            loop {
                let has_place = in_work.len() < concurrency;
                // Even without a free place the poll must happen, because it also tells when the consumer has
                // stopped.
                let take = |dispatch: &mut Dispatch| if has_place { dispatch.take_record() } else { None };
                let Poll::Ready(next) = shared.poll(context, take) else { break };
                // A ready answer without a record means that the consumer has stopped.
                let Some(next) = next? else { return Poll::Ready(Ok(())) };
                let record = Arc::new(Record::new(shared, next));
                let future = self.guarded(|| work(Arc::clone(&record)));
                in_work.push(async move { record.settle(self.await_guarded(future).await) });
            }

            // Poll the work in progress. Each future that completes has settled its record, and frees a
            // place.
            let before = in_work.len();
            while in_work.poll_next_unpin(context) == Poll::Ready(Some(())) {}
            if in_work.len() < before {
                // Other tasks get their turn before the free places are filled.
                context.waker().wake_by_ref();
            }
            Poll::Pending
        };

        // A panic may end the process, so it is held back until the consumer has stopped and made its last
        // commit.
        let mut first_panic = None;
        let result =
            std::future::poll_fn(|context| match catch_unwind(AssertUnwindSafe(|| advance(context))) {
                Ok(poll) => poll,
                Err(payload) => {
                    first_panic.get_or_insert(payload);
                    self.stop();
                    context.waker().wake_by_ref();
                    Poll::Pending
                }
            })
            .await;
        if let Some(payload) = first_panic {
            resume_unwind(payload);
        }
        result
    }

    /// Runs the caller's code, and turns its panic into an error if the options ask for that.
    fn guarded<T>(&self, work: impl FnOnce() -> T) -> Result<T, Cause> {
        if !self.running.settings.options.catches_panics {
            return Ok(work());
        }
        catch_unwind(AssertUnwindSafe(work)).map_err(|payload| failure::from_panic(&*payload))
    }

    /// As [`Self::guarded`], for each poll of the caller's future.
    async fn await_guarded(
        &self,
        future: Result<impl Future<Output = Result<(), Cause>>, Cause>,
    ) -> Result<(), Cause> {
        let mut future = pin!(future?);
        std::future::poll_fn(|context| self.guarded(|| future.as_mut().poll(context))?).await
    }

    /// Runs `worker` on this many threads until all have ended, and returns how the consumer has stopped.
    fn on_threads(&self, threads: usize, worker: impl Fn() + Copy + Send) -> Result<(), Error> {
        if threads == 0 {
            return Err(Error::Config("the number of threads is 0; choose at least 1".to_owned()));
        }
        thread::scope(|scope| {
            let mut handles = Vec::new();
            for _ in 0..threads {
                match thread::Builder::new().spawn_scoped(scope, worker) {
                    Ok(handle) => handles.push(handle),
                    Err(error) => {
                        self.running
                            .shared
                            .report(|dispatch| dispatch.stop(Err(Error::Thread(error.to_string()))));
                        break;
                    }
                }
            }

            let mut first_panic = None;
            for handle in handles {
                if let Err(payload) = handle.join() {
                    first_panic.get_or_insert(payload);
                }
            }

            // A panic may end the process, so the last commit comes first. `recv` returns when the stop is
            // over.
            self.stop();
            let result = self.recv().map(drop);
            if let Some(payload) = first_panic {
                resume_unwind(payload);
            }
            result
        })
    }

    /// Waits for the next record. `None` once the consumer has stopped, committed and left its group.
    ///
    /// # Errors
    /// The error that stopped the consumer, at the same point.
    pub fn recv(&self) -> Result<Option<Record>, Error> {
        let shared = &self.running.shared;
        let work = shared.wait(Dispatch::take_record)?;
        Ok(work.map(|work| Record::new(shared, work)))
    }

    /// As [`Self::recv`], for any executor. Cancelling the future loses no record.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub async fn recv_async(&self) -> Result<Option<Record>, Error> {
        let shared = &self.running.shared;
        let work = shared.wait_async(Dispatch::take_record).await?;
        Ok(work.map(|work| Record::new(shared, work)))
    }

    /// Waits for the next batch, as [`Options::batch`] describes it. Finish or fail each of its records.
    ///
    /// A batch may span partitions. Records that wait for each other are in their order, and a retry comes
    /// alone, unless the failure was temporary. If order matters and one record fails, fail the rest of the
    /// batch too.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub fn recv_batch(&self) -> Result<Option<Vec<Record>>, Error> {
        let batch = self.running.shared.wait(|dispatch| dispatch.take_batch(Instant::now()))?;
        Ok(batch.map(|batch| self.records(batch)))
    }

    /// As [`Self::recv_batch`], for any executor. Cancelling the future loses no record.
    ///
    /// # Errors
    /// As [`Self::recv`].
    pub async fn recv_batch_async(&self) -> Result<Option<Vec<Record>>, Error> {
        let batch = self.running.shared.wait_async(|dispatch| dispatch.take_batch(Instant::now())).await?;
        Ok(batch.map(|batch| self.records(batch)))
    }

    fn records(&self, batch: Vec<(Lease, Delivered)>) -> Vec<Record> {
        batch.into_iter().map(|work| Record::new(&self.running.shared, work)).collect()
    }

    /// Begins to stop, and returns at once. The consumer hands out nothing more, waits for the records in
    /// work, commits, and leaves its group. That takes at most [`Options::drain_timeout`] and 10 s;
    /// [`Status::undone`] has what it leaves undone.
    pub fn stop(&self) {
        self.running.stop();
    }

    /// As [`Self::stop`], with a deadline for the whole stop. Its last quarter, at most 10 s, is kept for the
    /// commit. If anything is left undone, the consumer ends with [`Error::Undone`].
    ///
    /// Async handlers are cancelled at the deadline. Handlers on threads cannot be cancelled, so they can
    /// delay the stop beyond it.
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

    /// The progress of each partition with its oldest unfinished record, and the totals.
    pub fn status(&self) -> Status {
        self.running.status()
    }
}

/// Stops the consumer when it is dropped.
struct StopOnDrop<'a>(&'a Consumer);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}
