//! What the caller chooses.

use std::time::Duration;

/// The longest interval or delay. A longer one could overflow an `Instant`, and is as good as never.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(365 * 24 * 3600);
/// See [`Options::max_bytes`].
const DEFAULT_MAX_BYTES: usize = 64 << 20;
/// The delays after temporary failures, if the options retry nothing else.
const TEMPORARY_BACKOFF: OnFailure =
    OnFailure::Backoff { first: Duration::from_secs(1), max: Duration::from_secs(30) };

/// Where a partition starts if it has no position: because the group is new, or because its offsets have
/// expired. Kafka does not say which.
///
/// `Latest` and `Ago` apply to the topics in which the group has no position when the consumer starts. A
/// partition that is added to a topic, or a topic that is created later, starts at its oldest record.
/// The next commit stores the start, so a restart does not choose again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record.
    Earliest,
    /// After the newest record. After an expiry this skips all records since the last commit.
    Latest,
    /// At the first record that is at most this old.
    Ago(Duration),
    /// Nowhere: the consumer stops with an error. It also stops if retention has deleted the record at its
    /// position.
    Fail,
}

/// Which records of a partition wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// No record waits: all may be in work at once.
    Any,
    /// Records with the same key wait for each other. A record without a key waits for nothing.
    Key,
    /// All records wait for each other: one record of a partition is in work at a time.
    Partition,
}

/// What happens to a record that fails, or that is dropped unfinished. To skip a record, finish it.
///
/// A [`crate::Failure`] overrides this for one error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnFailure {
    /// The consumer commits what precedes the record, and stops with an error. With a dead-letter topic, the
    /// record goes there instead.
    Stop,
    /// The consumer hands the record out again after this delay, up to [`Options::max_attempts`]. A panic
    /// still stops the consumer, unless you set [`Options::catch_panics`].
    RetryAfter(Duration),
    /// As `RetryAfter`, with a delay that doubles after each attempt.
    Backoff {
        /// The delay after the first attempt.
        first: Duration,
        /// The longest delay.
        max: Duration,
    },
}

/// The options of a consumer.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Options {
    pub(crate) start: Start,
    pub(crate) order: Order,
    pub(crate) on_failure: OnFailure,
    pub(crate) window: usize,
    pub(crate) commit_interval: Duration,
    pub(crate) drain_timeout: Duration,
    pub(crate) stuck_after: Duration,
    pub(crate) max_attempts: Option<u32>,
    pub(crate) catches_panics: bool,
    pub(crate) requires_last_records: bool,
    pub(crate) max_in_work: usize,
    pub(crate) max_bytes: usize,
    batch_records: Option<usize>,
    pub(crate) batch_wait: Duration,
}

impl Options {
    /// The default options. The start has no default, because each choice is wrong for some programs.
    pub fn new(start: Start) -> Self {
        Self {
            start,
            order: Order::Any,
            on_failure: OnFailure::Stop,
            window: 1000,
            commit_interval: Duration::from_secs(1),
            drain_timeout: Duration::from_secs(10),
            stuck_after: Duration::from_secs(60),
            max_attempts: None,
            catches_panics: false,
            requires_last_records: false,
            max_in_work: usize::MAX,
            max_bytes: DEFAULT_MAX_BYTES,
            batch_records: None,
            batch_wait: Duration::ZERO,
        }
    }

    /// Which records wait for each other. The default is [`Order::Any`].
    pub fn order(self, order: Order) -> Self {
        Self { order, ..self }
    }

    /// What happens to a record that fails. The default is [`OnFailure::Stop`].
    pub fn on_failure(self, on_failure: OnFailure) -> Self {
        Self { on_failure, ..self }
    }

    /// How many records of a partition the consumer holds, counted from the oldest unfinished one: 1 to
    /// [`crate::MAX_WINDOW`]. The default is 1000.
    pub fn window(self, window: usize) -> Self {
        Self { window, ..self }
    }

    /// The time between commits. The default is 1 s.
    pub fn commit_interval(self, commit_interval: Duration) -> Self {
        Self { commit_interval, ..self }
    }

    /// How long a revocation or a stop waits for records in work. The default is 10 s. Half of
    /// `max.poll.interval.ms` applies if that is less.
    pub fn drain_timeout(self, drain_timeout: Duration) -> Self {
        Self { drain_timeout, ..self }
    }

    /// How long the position of a partition with work may stand still before the consumer warns. The default
    /// is 60 s.
    pub fn stuck_after(self, stuck_after: Duration) -> Self {
        Self { stuck_after, ..self }
    }

    /// How often a record is tried if [`Self::on_failure`] retries. After that it goes to the dead-letter
    /// topic, or stops the consumer if there is none. The default is no limit.
    pub fn max_attempts(self, attempts: u32) -> Self {
        Self { max_attempts: Some(attempts), ..self }
    }

    /// Lets a panic of the work count as a failed attempt. By default, a panic stops the consumer.
    ///
    /// Your other work goes on, so it must bear the state that the panic has left, such as a poisoned lock.
    pub fn catch_panics(self) -> Self {
        Self { catches_panics: true, ..self }
    }

    /// Lets the batches of a [`crate::SqlConsumer`] fail if the database lacks the table of
    /// [`crate::sql::CREATE_LAST_RECORDS`], or if the program does not write it. By default, the consumer
    /// then warns, and notices a truncation only by the leader epoch of the copy in its group.
    pub fn check_last_record(self) -> Self {
        Self { requires_last_records: true, ..self }
    }

    /// How many records of all partitions may be handed out and not back. The default is no limit beside the
    /// windows.
    pub fn max_in_work(self, records: usize) -> Self {
        Self { max_in_work: records, ..self }
    }

    /// The size of the records of all partitions that wait or are in work: their keys, their values, and 256
    /// bytes for each. Each partition may exceed it by one record.
    ///
    /// The default is 64 MiB. No further record comes while unfinished ones fill the limit.
    pub fn max_bytes(self, bytes: usize) -> Self {
        Self { max_bytes: bytes, ..self }
    }

    /// A batch is handed out when it has this many records, when its first record has waited this long, or
    /// when the window or [`Self::max_bytes`] lets no more in. The default is half a window, without waiting.
    ///
    /// Leave room for two batches in both limits, or batches come early and small.
    pub fn batch(self, records: usize, wait: Duration) -> Self {
        Self { batch_records: Some(records), batch_wait: wait, ..self }
    }

    /// The number of records in a full batch.
    pub(crate) fn batch_records(&self) -> usize {
        // The other half of the window fills while the caller works on this one. A batch above `max_in_work`
        // could never fill.
        self.batch_records.unwrap_or(self.window.div_ceil(2)).min(self.max_in_work)
    }

    /// How often a record is tried, or `None` if it is tried without end.
    pub(crate) fn attempts(&self) -> Option<u32> {
        if self.on_failure == OnFailure::Stop { Some(1) } else { self.max_attempts }
    }

    /// The delay after a record has failed this many times, from 1.
    pub(crate) fn delay_after(&self, failures: u32) -> Duration {
        self.on_failure.delay_after(failures)
    }

    /// The delay after this many temporary failures. It is never zero, or an outage would keep the workers
    /// spinning.
    pub(crate) fn delay_after_temporary(&self, failures: u32) -> Duration {
        match self.delay_after(failures) {
            Duration::ZERO => TEMPORARY_BACKOFF.delay_after(failures),
            delay => delay,
        }
    }
}

impl OnFailure {
    /// The delay after a record has failed this many times, from 1.
    fn delay_after(self, failures: u32) -> Duration {
        let delay = match self {
            Self::Stop => Duration::ZERO,
            Self::RetryAfter(delay) => delay,
            Self::Backoff { first, max } => first.saturating_mul(2u32.saturating_pow(failures - 1)).min(max),
        };
        delay.min(MAX_DELAY)
    }
}
