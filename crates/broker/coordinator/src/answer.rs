//! Answers, and the settings of the runtime.

use milepost_batch::Codec;

/// The answer to a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer<P> {
    /// The reply of the shard. Everything that it depends on is durable.
    Reply(P),
    /// The runtime answered instead of the shard.
    Refused(Refusal),
}

/// Why the runtime refused a request. The broker's handlers turn this into the error code that Kafka uses for
/// the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The shard is being loaded (COORDINATOR_LOAD_IN_PROGRESS; NONE for a heartbeat).
    Loading,
    /// The shard is not served here: it failed, was unloaded, or was discarded while the request was open
    /// (NOT_COORDINATOR). The records of the request may still become durable.
    NotCoordinator,
    /// The records of the request were not durable within `offsets.commit.timeout.ms`. They may still become
    /// durable.
    TimedOut,
    /// The records do not fit one batch of the topic (`max.message.bytes`, `segment.bytes`). Nothing was
    /// written.
    TooLarge,
    /// The log refused the producer of a transactional write, because it knows a later epoch. Nothing was
    /// written.
    FencedProducer,
    /// The disk is full. Nothing was written. Writes succeed again when there is free space, without a
    /// restart.
    NoSpace,
    /// Too many requests are open ([`Settings::max_open_tickets`]).
    Busy,
}

/// The settings of the runtime, the same for all shards of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `offsets.commit.timeout.ms`: how long an answer may wait for the disk, in milliseconds, at least 1.
    pub commit_timeout_ms: u64,
    /// `offsets.topic.compression.codec`: how batches are compressed, as far as the budget of a step allows
    /// ([`crate::Coordinators::begin_step`]).
    pub codec: Codec,
    /// Whether batches with many records get LZ4 if `codec` is none. That changes no limit.
    pub compresses_large_batches: bool,
    /// The number of requests to one shard that may be open at once, including those that wait for other
    /// members.
    pub max_open_tickets: usize,
}

impl Settings {
    /// The default of [`Settings::max_open_tickets`].
    pub const DEFAULT_MAX_OPEN_TICKETS: usize = 65_536;
}

impl Default for Settings {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            commit_timeout_ms: 5_000,
            codec: Codec::None,
            compresses_large_batches: false,
            max_open_tickets: Self::DEFAULT_MAX_OPEN_TICKETS,
        }
    }
}
