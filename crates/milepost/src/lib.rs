//! Durable consumer offsets inside a Rust program, with fencing of zombie consumers.
//!
//! This crate is the offset store of the milepost server, without the server: it writes the same records to
//! the same log in the same data folder. A server can open the folder later and shows the groups, and the
//! library can open the folder of a server. Only one process can use a folder at a time.
//!
//! ```
//! use milepost::{Error, NextOffset, Offset, OffsetStore, PartitionIndex};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! let store = OffsetStore::open(folder.path())?;
//!
//! // A worker takes the group over first. Earlier workers of the group are fenced from now on.
//! let generation = store.rebalance("billing")?;
//! store.commit("billing", generation, [NextOffset::new("orders", PartitionIndex(0), Offset(42))])?;
//!
//! let committed = store.committed("billing", "orders", PartitionIndex(0))?.expect("it was committed");
//! assert_eq!(committed.offset(), Offset(42));
//! // A partition without a commit returns `None`, never a number.
//! assert_eq!(store.committed("billing", "orders", PartitionIndex(1))?, None);
//!
//! // Another worker takes over. If the first one is still running, its commits fail.
//! let newer = store.rebalance("billing")?;
//! let late = store.commit("billing", generation, [NextOffset::new("orders", PartitionIndex(0),
//! Offset(43))]); assert_eq!(late, Err(Error::StaleGeneration { current: newer }));
//! # Ok(())
//! # }
//! ```
//!
//! # Guarantees
//!
//! - When a call returns successfully, its result is durable: it survives the end of the process and, with
//!   [`Durability::Sync`] (the default), a loss of power. When a call fails, nothing was stored, except that
//!   the outcome is unknown after [`Error::TimedOut`], [`Error::Undecided`] and [`Error::Poisoned`].
//! - A commit is atomic, and succeeds only with the current generation of its group. A generation is durable
//!   before [`OffsetStore::rebalance`] returns it and is never reused, not even after a restart or
//!   [`OffsetStore::delete`]. Only [`OffsetStore::forget_group`] resets it.
//! - Reads return durable data only, so a crash never reverts what a program has read.
//!
//! Topics are just names here: they do not have to exist, and the store keeps no topic ids. Through a
//! server that opens the folder, commands work only on real topics.
//!
//! # Threads
//!
//! [`OffsetStore`] is cheap to clone and can be used from any number of threads and tasks. Concurrent commits
//! share one disk write: a caller that finds no flush running performs one for all waiting calls, and calls
//! that arrive in the meantime wait for the next flush. No thread is needed for this. (On a real disk the
//! storage engine has one thread for housekeeping.)
//!
//! Each call also exists as a future for any executor, such as [`OffsetStore::commit_async`]. No poll waits
//! for the disk: the first future starts a thread that flushes for all of them. Only [`OffsetStore::open`]
//! has no future.
//!
//! # Work in parallel
//!
//! A [`Tracker`] gives each record a [`Token`], and knows the offset that is safe to commit while tokens
//! finish in any order. [`NextOffset::from`] converts its positions. The example `worker` shows a whole
//! program.
//!
//! # Expiry
//!
//! The library never expires offsets. A server that opens the folder does, at the earliest
//! `offsets.retention.minutes` after the last commit; with the last offset of a group it also removes the
//! group and its generation.
//!
//! # Disk space
//!
//! A folder with a few offsets takes about a megabyte. Journal files grow with the size of the flushes, up to
//! 16 MiB each. Each commit appends a record. The library compacts a log that has grown far beyond its live
//! records, a little with each call, so that it stays below twice its live bytes or 16 MiB.
//! [`OffsetStore::compact`] compacts everything at once.
//!
//! Keep at least 8 MiB free on the disk, or every write fails with `Error::NoSpace`.
//!
//! # Examples
//!
//! Beside `worker`, the crate has four examples, which you can run with
//! `cargo run -p milepost --example NAME`: `at_least_once`, `fenced_zombie`, `torn_tail` and `compaction`.

mod call;
mod compaction;
mod engine;
mod error;
mod future;
mod handle;
mod next_offset;
mod open;
mod options;
mod recovery;
mod shared;
mod store;
mod upkeep;

pub use compaction::Compaction;
pub use error::{Error, OpenError};
pub use future::{CommitFuture, StoreFuture};
pub use next_offset::{CommittedPartition, NextOffset};
pub use options::{DEFAULT_TIMEOUT_MS, Options, Surroundings};
pub use recovery::RecoveryReport;
pub use store::OffsetStore;

pub use milepost_consumer::{
    Commit, Partition, PartitionStatus, Position, Refused, Token, Tracker, Unfinished,
};
pub use milepost_engine::{AcquireError, Durability, Place, TornTail};
pub use milepost_groups::{CommittedOffset, GroupError};
pub use milepost_model::{Generation, LeaderEpoch, Offset, PartitionIndex};

/// Compiles the program on this page of the documentation.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/embedding.md")]
mod embedding_page {}
