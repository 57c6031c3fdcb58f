//! [`OffsetStore`], the entry point of the library.

use std::path::Path;
use std::sync::Arc;

use milepost_groups::CommittedOffset;
use milepost_log::read_covered;
use milepost_model::{Generation, PartitionIndex};
use milepost_storage::{FlushMode, LocalEngine, LocalSettings, LossPolicy};

use crate::call::{CommitFuture, Operation, Outcome};
use crate::shared::Shared;
use crate::{
    CommittedPartition, Compaction, Error, NextOffset, OpenError, Options, RecoveryReport, Surroundings, open,
};

/// The committed offsets of groups in one data folder. Clones share the folder.
///
/// The folder is released when the last clone is dropped, or by [`OffsetStore::close`]. A program that exits without either,
/// or is killed, loses nothing: the next start replays the journal.
#[derive(Clone)]
pub struct OffsetStore {
    shared: Arc<Shared>,
    recovery: Arc<RecoveryReport>,
}

impl OffsetStore {
    /// Opens a data folder and recovers it. Creates the folder if it does not exist. An incomplete write at the end of the
    /// journal is truncated; [`OffsetStore::recovery`] reports it.
    ///
    /// # Errors
    /// [`OpenError`], for example when another process uses the folder.
    pub fn open(folder: impl AsRef<Path>) -> Result<Self, OpenError> {
        Self::open_with(folder, &Options::default())
    }

    /// Opens a data folder with options. See [`OffsetStore::open`].
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open_with(folder: impl AsRef<Path>, options: &Options) -> Result<Self, OpenError> {
        let loss = if options.accept_loss { LossPolicy::Accept } else { LossPolicy::Refuse };
        // The caller that leads flushes itself.
        let flush = FlushMode::Inline;
        let settings = LocalSettings {
            durability: options.durability,
            flush,
            loss,
            read_covered: Some(read_covered),
            ..LocalSettings::default()
        };
        let engine = LocalEngine::open_folder(folder.as_ref(), settings)?;
        Self::open_engine(engine, options, Surroundings::system())
    }

    /// Opens a store on any storage engine, for example in memory or on a simulated disk. The engine determines the
    /// durability; [`Options::durability`] has no effect.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open_engine(
        engine: milepost_storage::Engine,
        options: &Options,
        surroundings: Surroundings,
    ) -> Result<Self, OpenError> {
        let (engine, recovery) = open::open(engine, options, surroundings)?;
        Ok(Self { shared: Arc::new(Shared::new(engine)), recovery: Arc::new(RecoveryReport::of(recovery)) })
    }

    /// What recovery did when the folder was opened, including a truncated end of the journal.
    #[must_use]
    pub fn recovery(&self) -> &RecoveryReport {
        &self.recovery
    }

    /// Takes over the group and returns its next generation, starting with 1. The generation is durable when this returns,
    /// and commits with an earlier generation fail from then on. Members that a server stored are removed.
    ///
    /// # Errors
    /// [`Error`]. After [`Error::TimedOut`] and [`Error::Undecided`] the generation may have been increased anyway: call this
    /// again.
    pub fn rebalance(&self, group: &str) -> Result<Generation, Error> {
        match self.shared.call(Operation::Rebalance { group: group.to_owned() })? {
            Outcome::Generation(Some(generation)) => Ok(generation),
            _ => Err(Error::Undecided),
        }
    }

    /// Returns the current generation of the group; `None` if nobody has taken it over, or after
    /// [`OffsetStore::forget_group`].
    ///
    /// # Errors
    /// [`Error`].
    pub fn generation(&self, group: &str) -> Result<Option<Generation>, Error> {
        match self.shared.call(Operation::Generation { group: group.to_owned() })? {
            Outcome::Generation(generation) => Ok(generation),
            _ => Err(Error::Undecided),
        }
    }

    /// Commits offsets atomically. They are durable when this returns.
    ///
    /// Blocks until the disk has stored them. Concurrent commits share one disk write.
    ///
    /// # Errors
    /// [`Error::StaleGeneration`] or [`Error::UnknownGeneration`] if `generation` is not the current one of the group, and
    /// the other variants of [`Error`].
    pub fn commit(
        &self,
        group: &str,
        generation: Generation,
        offsets: impl IntoIterator<Item = NextOffset>,
    ) -> Result<(), Error> {
        self.shared.call(commit(group, generation, offsets)?).map(|_| ())
    }

    /// Like [`OffsetStore::commit`], as a future for any executor. See [`CommitFuture`] for when it blocks.
    ///
    /// # Errors
    /// The future returns the errors of [`OffsetStore::commit`].
    pub fn commit_async(
        &self,
        group: &str,
        generation: Generation,
        offsets: impl IntoIterator<Item = NextOffset>,
    ) -> CommitFuture {
        CommitFuture::new(Arc::clone(&self.shared), commit(group, generation, offsets))
    }

    /// Returns the committed offset of a partition; `None` if there is none.
    ///
    /// # Errors
    /// [`Error`].
    pub fn committed(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Option<CommittedOffset>, Error> {
        let operation = Operation::Committed { group: group.to_owned(), topic: topic.to_owned(), partition };
        match self.shared.call(operation)? {
            Outcome::Committed(committed) => Ok(committed),
            _ => Err(Error::Undecided),
        }
    }

    /// Returns all committed offsets of the group, sorted by topic and partition.
    ///
    /// # Errors
    /// [`Error`].
    pub fn committed_all(&self, group: &str) -> Result<Vec<CommittedPartition>, Error> {
        match self.shared.call(Operation::CommittedAll { group: group.to_owned() })? {
            Outcome::All(all) => Ok(all),
            _ => Err(Error::Undecided),
        }
    }

    /// Deletes all committed offsets of the group. The group keeps its generation, so fenced workers remain fenced.
    ///
    /// # Errors
    /// [`Error`].
    pub fn delete(&self, group: &str) -> Result<(), Error> {
        self.shared.call(Operation::Delete { group: group.to_owned() }).map(|_| ())
    }

    /// Deletes the group with its committed offsets and its generation. **This resets the fence**: the next
    /// [`OffsetStore::rebalance`] returns generation 1 again, and a worker that still has an old generation can commit once
    /// the group reaches that number again. Use this only when no worker of the group is left.
    ///
    /// # Errors
    /// [`Error`].
    pub fn forget_group(&self, group: &str) -> Result<(), Error> {
        self.shared.call(Operation::Forget { group: group.to_owned() }).map(|_| ())
    }

    /// Compacts the logs of committed offsets. Compaction keeps the last commit of each group and partition, and the
    /// tombstones of deleted offsets for one day. Commits continue in the meantime. The library also compacts large logs
    /// automatically; call this to free the space immediately.
    ///
    /// # Errors
    /// [`Error::Damaged`] if a log has an unreadable record; the log then stays as it is. [`Error::NoSpace`] if the disk is
    /// full, because the new files need space before the old ones are removed. The other variants of [`Error`]. A failed
    /// compaction loses no data.
    pub fn compact(&self) -> Result<Compaction, Error> {
        match self.shared.call(Operation::Compact)? {
            Outcome::Compacted(compaction) => Ok(compaction),
            _ => Err(Error::Undecided),
        }
    }

    /// Completes pending calls, writes a checkpoint so that the next start has nothing to replay, and releases the folder.
    /// This closes all clones: later calls return [`Error::Closed`].
    ///
    /// # Errors
    /// [`Error::Poisoned`] if the disk has failed, [`Error::Closed`] if the store is already closed.
    pub fn close(&self) -> Result<(), Error> {
        self.shared.call(Operation::Close).map(|_| ())
    }
}

fn commit(
    group: &str,
    generation: Generation,
    offsets: impl IntoIterator<Item = NextOffset>,
) -> Result<Operation, Error> {
    let offsets: Vec<_> = offsets.into_iter().collect();
    match offsets.iter().position(NextOffset::is_negative) {
        Some(index) => Err(Error::Negative { index }),
        None => Ok(Operation::Commit { group: group.to_owned(), generation, offsets }),
    }
}
