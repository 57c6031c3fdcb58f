//! The vocabulary of all crates: newtypes for offsets, epochs and ids, time, and the [`Shard`] trait with its
//! types.
//!
//! This crate does no I/O and depends on no other. Numbers such as −1 that mean "none" on the wire never
//! appear here; the code that reads and writes bytes translates them to `Option`s.

mod age;
mod budget;
mod group_names;
mod ids;
mod keyed_hash;
mod latencies;
mod listings;
pub mod named;
mod partition;
mod planted;
mod room;
mod secret;
mod shard;
mod sweep;
mod time;
mod until_durable;
pub mod words;

pub use age::{CLOCK_SETTLES_MS, ClockWatch, KnownTime, SUSPICION_MS, SteadyTime, Suspicion, WallClock};
pub use budget::Budget;
pub use group_names::{is_name_for_one_run, is_throw_away_name};
pub use ids::{
    Generation, LeaderEpoch, NotATopicId, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    ProducerIdentity, TopicId, TopicPartition,
};
pub use keyed_hash::KeyedHash;
pub use latencies::Latencies;
pub use listings::Listings;
pub use partition::partition_for;
pub use planted::{IS_DEVELOPMENT_BUILD, Planted};
pub use room::Room;
pub use secret::{Secret, SecretBytes};
pub use shard::{
    Atomicity, Corrupt, Counts, DeletedTopic, DependsOn, Encoded, LogRanges, NoEffect, OffsetsWithoutTopicId,
    Origin, Outcome, Replies, Shard, Ticket, TransactionEnd,
};
pub use sweep::{Sweep, SweepStep};
pub use time::{Instant, Now, Timestamp};
pub use until_durable::UntilDurable;
