//! A storage engine for clusters: the journal and the segment files are objects in a shared store.
//!
//! Each ownership of the journal writes into a *volume* of its own. The volume begins with an *opening*
//! (object 0), then has one object for each round, and ends with a *seal*. All of them are created only if
//! their keys are free, and that alone decides who owns the journal. To take it over, a server seals the
//! owner's volume at the key of its next round, and then opens the next volume. No clock and no lock is
//! involved. Openings and seals are never deleted, so a server that slept through a takeover cannot open or
//! seal a place that was in use before.
//!
//! Segment files are written and read in a local cache. A checkpoint uploads what is new of them, with a
//! manifest that names the changes and the earlier manifests to which it adds them. It counts once a durable
//! round names the manifest.
//!
//! A [`Standby`] keeps copies of everything that a takeover reads.
//!
//! A store may lose objects or go back in time. Takeovers and copies then refuse it, an owner writes again
//! what it still has, and [`Remains`] are what is left.

mod codec;
mod export;
mod files;
mod import;
mod inventory;
mod journal;
mod keys;
mod object;
mod requests;
mod salvage;
mod search;
mod standby;
mod takeover;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use milepost_engine::{AcquireError, Engine, Replay, SegmentStore};
use milepost_shared_store::{OBJECT_BYTES_MAX, Store};

pub use export::export;
pub use import::{ImportError, import, require_new};
pub use journal::Progress;
pub use salvage::{Remains, find_missing};
pub use standby::{Followed, Standby};
pub use takeover::{JournalEnd, Owner, find_owner};

use files::{Checkpoint, FileCopies, Root, StoreSegments};
use journal::{JournalCore, VolumeJournal};

/// The largest number of rounds in flight. A successor reads this many objects at the end of a volume to find
/// the seal.
pub const ROUNDS_IN_FLIGHT_MAX: usize = 16;

/// The memory for the last objects of an owner has the size of at least this many parts.
const RECENT_PARTS: usize = 8;

/// How a server uses the store. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeSettings {
    /// How many rounds may be in flight, at most [`ROUNDS_IN_FLIGHT_MAX`].
    pub rounds_in_flight: usize,
    /// The owner closes its volume and opens the next one after this many bytes, because rounds are only
    /// deleted in closed volumes.
    pub volume_bytes_max: u64,
    /// The same, after this many rounds.
    pub volume_rounds_max: u64,
    /// The size of the uploaded objects with parts of segment files, and of the pieces of manifests.
    pub part_bytes: usize,
    /// About how much of the unchanged files each manifest repeats, so that earlier manifests can be deleted.
    pub slice_bytes: usize,
    /// The longest extent at the end of a file that is uploaded again together with new bytes.
    pub merged_bytes_max: u64,
    /// The longest extent. Only benchmarks lower it, to make a store with many extents out of little data.
    pub extent_bytes_max: u64,
    /// The largest object that the store takes. Only tests lower it.
    pub object_bytes_max: usize,
    /// The size of the local cache. Data that is not uploaded yet can exceed it.
    pub cache_bytes_max: u64,
    /// The memory for the last objects of an owner, which it writes again if the store loses them. Rounds and
    /// checkpoints get half each.
    pub recent_bytes_max: usize,
    /// The memory for a standby's copies of the journal. A takeover reads the rest from the store.
    pub copies_bytes_max: usize,
    /// The parts may have twice the size of the files, and this much more.
    pub spare_garbage_bytes: u64,
    /// The bytes of a removed file leave the store within this time, which is above 0.
    pub garbage_ms: u64,
    /// To keep that time, a purge may copy at least this much.
    pub purge_bytes_min: u64,
    /// The bug that the simulation has planted. It has no effect in a release build.
    pub collector_bug: Option<CollectorBug>,
    /// The bug that a test has planted.
    #[cfg(test)]
    pub(crate) bug: Option<Bug>,
}

/// Bugs in the collection of garbage that the simulation must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CollectorBug {
    /// A part is deleted when it is read, before a checkpoint names the copies.
    PartDeletedEarly,
    /// A live extent is not copied, and gets the place of its neighbour's copy.
    LiveExtentLeftOut,
}

/// Bugs that the random histories must find.
#[cfg(test)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// Trimming deletes the openings of closed volumes.
    OpeningsTrimmed,
    /// Trimming deletes rounds in the open volume.
    OpenVolumeTrimmed,
    /// A request without an answer counts as a success.
    SilenceIsSuccess,
    /// Every request for a proof gets one at once.
    NoProofNeeded,
    /// A contender seals the place behind the last object instead of the lowest free one.
    SealedBehindLast,
    /// An owner tells its successor the place behind rounds that are still in flight.
    UnsettledEndTold,
    /// A contender does not look around its seal.
    GapIsEnd,
    /// An owner acknowledges on a new connection without a look at its last objects.
    NewConnectionTrusted,
    /// A checkpoint does not wait for the pieces of its manifest.
    RootBeforePieces,
    /// A manifest leaves out the oldest one that it needs.
    ChainCutEarly,
    /// A new owner takes the manifests of earlier owners for leftovers.
    ChainRemovedAsLeftovers,
    /// An extent that erasure has moved does not count as a change.
    MovedExtentLeftOut,
    /// The changes of a failed checkpoint are missing in the next one.
    ChangesForgottenAfterFailure,
}

impl VolumeSettings {
    /// These settings with at most this much memory for the last objects of an owner, and for the copies of a
    /// standby. Parts shrink too, so that several of them fit.
    #[must_use]
    pub fn within_memory(self, recent_bytes: usize, copies_bytes: usize) -> Self {
        Self {
            part_bytes: self.part_bytes.min(recent_bytes / RECENT_PARTS).max(1),
            recent_bytes_max: self.recent_bytes_max.min(recent_bytes),
            copies_bytes_max: self.copies_bytes_max.min(copies_bytes),
            ..self
        }
    }

    fn has_collector_bug(&self, bug: CollectorBug) -> bool {
        cfg!(debug_assertions) && self.collector_bug == Some(bug)
    }

    #[cfg(test)]
    fn has_bug(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

impl Default for VolumeSettings {
    fn default() -> Self {
        Self {
            rounds_in_flight: 6,
            volume_bytes_max: 256 << 20,
            volume_rounds_max: 10_000,
            part_bytes: 8 << 20,
            slice_bytes: 1 << 20,
            merged_bytes_max: 1 << 20,
            extent_bytes_max: u64::MAX,
            object_bytes_max: OBJECT_BYTES_MAX,
            cache_bytes_max: 10 << 30,
            recent_bytes_max: 64 << 20,
            copies_bytes_max: 256 << 20,
            spare_garbage_bytes: 16 << 20,
            garbage_ms: 86_400_000,
            purge_bytes_min: 1 << 30,
            collector_bug: None,
            #[cfg(test)]
            bug: None,
        }
    }
}

/// The server that wants to own the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contender {
    /// Its name, for people.
    pub node: String,
    /// What other servers have to know to reach it. The opening of each of its volumes contains this.
    pub about: Bytes,
    /// A random number that no other attempt has. It tells the objects of this ownership from all others.
    pub attempt: u128,
}

/// Takes the journal over, and opens it. Waits for the answers of the store, so it needs a thread that may
/// wait.
///
/// `cache` is an empty segment store on a local disk. `connect` opens a connection to the shared store.
///
/// # Errors
/// [`AcquireError::Owned`] if another server was quicker, [`AcquireError::Io`] while the store does not
/// answer, [`AcquireError::Corrupt`].
pub fn take_over(
    connect: &dyn Fn() -> Box<dyn Store>,
    cache: Box<dyn SegmentStore>,
    contender: &Contender,
    settings: VolumeSettings,
) -> Result<Engine, AcquireError> {
    Standby::new(cache, settings).take_over(connect, contender, None).map(|(engine, _)| engine)
}

/// The engine of a server that has taken the journal over.
fn engine(
    connect: &dyn Fn() -> Box<dyn Store>,
    contender: &Contender,
    settings: VolumeSettings,
    taken: takeover::Taken,
    (manifest, checkpoint): Checkpoint,
    copies: FileCopies,
) -> (Engine, Progress) {
    let replay = Replay::in_memory(taken.begins_at, taken.rounds.clone());
    let volume = taken.volume;
    let core = Arc::new(Mutex::new(JournalCore::new(connect(), contender, settings, taken, manifest.keys())));
    let segments = StoreSegments::new(Arc::clone(&core), connect(), copies, manifest, volume, settings);
    let progress = Progress(Arc::downgrade(&core));
    let journal = Box::new(VolumeJournal::new(core));
    (Engine { journal, segments: Box::new(segments), checkpoint, replay }, progress)
}

/// Decodes an object of the store with this content and a right checksum. For fuzzing: with a wrong one,
/// nothing is decoded.
pub fn decode_any(content: &[u8]) {
    let bytes = codec::finish(content.to_vec());
    let _object = object::Object::decode(bytes.clone());
    let name = keys::ObjectRef { volume: u64::MAX, count: 0 };
    let _manifest = Root::decode(name, bytes).and_then(|root| root.decode_inline());
}

/// Locks a mutex, also after a thread panicked: each change below a lock is complete before anything can
/// panic.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
