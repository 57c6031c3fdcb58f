//! What the caller chooses.

use std::time::Duration;

/// Where a partition starts if it has no position: because the group is new, or because its offsets have expired.
/// Kafka does not say which.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// At the oldest record.
    Earliest,
    /// After the newest record. After an expiry this skips all records since the last commit.
    Latest,
    /// At the first record that is at most this old.
    Ago(Duration),
    /// Nowhere: the consumer stops with an error. It also stops if retention has deleted the record at its position.
    Fail,
}

/// Which records of a partition wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Order {
    /// None: all may be in work at once.
    Any,
    /// Those with the same key. A record without a key waits for nothing.
    Key,
    /// All: one record of a partition is in work at a time.
    Partition,
}

/// What happens to a record that fails, or that is dropped unfinished. To skip a record, finish it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnFailure {
    /// The consumer commits what precedes the record, and stops with an error.
    Stop,
    /// The consumer hands the record out again after this delay, until it is finished. A panic still stops the consumer.
    RetryAfter(Duration),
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

    /// How long a revocation or a stop waits for records in work. The default is 10 s. Half of `max.poll.interval.ms` applies
    /// if that is less.
    pub fn drain_timeout(self, drain_timeout: Duration) -> Self {
        Self { drain_timeout, ..self }
    }

    /// The age of an unfinished record at which the consumer logs a warning. The default is 60 s.
    pub fn stuck_after(self, stuck_after: Duration) -> Self {
        Self { stuck_after, ..self }
    }
}
