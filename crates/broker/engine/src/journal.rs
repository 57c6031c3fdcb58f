//! The journal's contract: one owner, many streams, and rounds that become durable in order.
//!
//! The journal may be a file on a local disk or objects in a store far away. So a round may take long,
//! requests may fail for a while, and another process may take the journal over. Callers never wait for a
//! round: they submit it, and poll.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::ProofNumber;

/// The number of a round, counted from 1 over the whole life of the journal, without gaps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoundNumber(pub u64);

impl RoundNumber {
    /// The next round.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The name of a stream of entries. Its meaning is the caller's; `log` has one stream for each partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub [u8; 20]);

/// One entry of a round.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The stream it belongs to. A damaged round still names its streams.
    pub stream: StreamId,
    /// The kind of the entry. Its meaning is the caller's.
    pub tag: u8,
    /// The content, shared and not copied.
    pub payload: Bytes,
}

/// What an engine may add to the payload of an entry when it stores it, in bytes.
pub const ENTRY_OVERHEAD_BYTES: u64 = 25;

/// The state of a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalState {
    /// Every round up to and including this one is durable; 0 means none. Later rounds are in flight.
    Durable(RoundNumber),
    /// The same, but the storage refuses requests or does not answer. The engine repeats them until they
    /// succeed, so this state ends by itself and nothing is lost.
    Delayed {
        /// The last durable round.
        durable: RoundNumber,
        /// The last failure, for people.
        reason: String,
    },
    /// A write or sync failed and must not be repeated. No round will become durable through this journal any
    /// more: the process must stop writing, report the reason, and recover at its next start. The reason is
    /// for people.
    Poisoned(String),
    /// The journal belongs to another owner now. The caller must not acknowledge any round that was not
    /// reported durable before. The new owner may have received some of these rounds.
    Fenced,
}

impl JournalState {
    /// The last durable round, while the journal is usable.
    #[must_use]
    pub fn durable(&self) -> Option<RoundNumber> {
        match self {
            Self::Durable(durable) | Self::Delayed { durable, .. } => Some(*durable),
            Self::Poisoned(_) | Self::Fenced => None,
        }
    }
}

/// Whether ordinary rounds may be submitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Space {
    /// There is space for the next round, in the journal and in the segment files.
    Ready,
    /// There is not. Only rounds that free space (deletions, checkpoint records) may be submitted. Each call
    /// of [`Journal::space`] may look again, at a bounded rate, so this ends without a restart.
    Full,
}

/// Called from any thread when [`Journal::poll`], [`Journal::proven`] or
/// [`crate::SegmentStore::poll_checkpoint`] has news.
pub type Waker = Arc<dyn Fn() + Send + Sync>;

/// The journal is the unit of ownership: it has one writer and many streams, and moves to another owner as a
/// whole.
pub trait Journal: Send {
    /// The epoch of this ownership, which is durable. Each ownership has a higher epoch than the one before.
    fn epoch(&self) -> u32;

    /// The number of rounds that may be submitted now, beside those in flight. If it is 0, the waker is
    /// called when a further round is accepted. The local engine has one round in flight, and none while it
    /// is behind with its segment files.
    fn free_slots(&self) -> usize;

    /// The size of the largest round that the engine can store and read again, in bytes. Each entry counts
    /// with its payload and [`ENTRY_OVERHEAD_BYTES`]. A larger round would never become durable, nor would
    /// any later one, so the caller must not submit it.
    fn round_bytes_max(&self) -> u64 {
        u32::MAX.into()
    }

    /// Submits the next round and returns its number, which is higher than that of every earlier round. An
    /// engine may write rounds without entries of its own in between.
    ///
    /// Rounds become durable in the order of their numbers. After a crash a round is either complete or
    /// absent. An engine may do the work before it returns, or later; [`Journal::poll`] tells.
    ///
    /// # Panics
    /// If [`Journal::free_slots`] is 0.
    fn submit(&mut self, entries: Vec<Entry>) -> RoundNumber;

    /// The state of the journal now. Never waits.
    fn poll(&mut self) -> JournalState;

    /// Requests a proof that the journal still belongs to this owner. An owner that was paused may have been
    /// replaced without knowing it, so an answer from memory needs a proof that is newer than its request.
    ///
    /// The proof is given when [`Journal::proven`] reaches the returned number. The local engine gives it at
    /// once, because its folder is locked. A remote engine needs one request for all proofs that wait, or
    /// none if a round follows.
    fn confirm(&mut self) -> ProofNumber;

    /// Every proof up to and including this one is given.
    fn proven(&self) -> ProofNumber;

    /// Whether ordinary rounds may be submitted.
    fn space(&mut self) -> Space;

    /// A finished checkpoint covers all rounds below this one, so the engine may reuse their storage. It may
    /// keep more than it must.
    fn trim(&mut self, below: RoundNumber);

    /// Whether the engine still stores the last trim, without which the next start would read many covered
    /// rounds. The waker is called when that ends.
    fn is_storing_trim(&self) -> bool {
        false
    }

    /// The size in bytes of the rounds since the last trim, which bounds the duration of a recovery.
    fn untrimmed_bytes(&self) -> u64;

    /// Sets the waker.
    fn set_waker(&mut self, waker: Waker);
}

/// A round that was found when the engine opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredRound {
    /// Its number.
    pub number: RoundNumber,
    /// The epoch of the ownership that wrote it.
    pub epoch: u32,
    /// Its entries.
    pub entries: Vec<Entry>,
}

/// Where something is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The file or folder, as users see it.
    pub path: String,
    /// The position in the file, in bytes. `None` if it concerns the whole file.
    pub position: Option<u64>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.position {
            Some(position) => write!(f, "{} at byte {position}", self.path),
            None => write!(f, "{}", self.path),
        }
    }
}

/// An acknowledged round whose payload is damaged and whose header is not. Its data is lost, so its streams
/// must be held offline from this round on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedRound {
    /// Its number.
    pub number: RoundNumber,
    /// The streams that had entries in it.
    pub streams: Vec<StreamId>,
    /// Where the round begins.
    pub place: Place,
}

/// Bytes after the last valid round of the journal, which recovery truncated. Either the last write was
/// interrupted, or the last round was damaged afterwards; the two cannot be told apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// Where it starts.
    pub place: Place,
    /// The number of bytes that were not zero.
    pub bytes: u64,
}

/// Why an engine could not be opened.
#[derive(Debug)]
pub enum AcquireError {
    /// Another process uses the folder.
    InUse {
        /// The lock file.
        path: String,
    },
    /// Another server owns the journal in a shared store.
    Owned {
        /// The name of that server.
        owner: String,
    },
    /// The folder is not a data folder, or is not complete.
    NotDataFolder {
        /// What is wrong, and what to do.
        why: String,
    },
    /// Another version of the format wrote the folder.
    Version {
        /// The version that was found.
        found: String,
        /// The supported version.
        expected: String,
    },
    /// Acknowledged data is damaged, and nothing tells which streams it belonged to. The reason says whether
    /// `--accept-loss` helps.
    Corrupt {
        /// Where.
        place: Place,
        /// The damage.
        reason: String,
    },
    /// The operating system or the store refused a request.
    Io {
        /// The request, with the path.
        action: String,
        /// The error.
        source: std::io::Error,
    },
}

impl fmt::Display for AcquireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InUse { path } => {
                write!(f, "another process is using the data folder (it holds a lock on {path})")
            }
            Self::Owned { owner } => write!(f, "the server {owner} owns the journal"),
            Self::NotDataFolder { why } => f.write_str(why),
            Self::Version { found, expected } => {
                write!(f, "unsupported data folder: found {found}, expected {expected}")
            }
            Self::Corrupt { place, reason } => write!(f, "acknowledged data is damaged at {place}: {reason}"),
            Self::Io { action, source } => write!(f, "cannot {action}: {source}"),
        }
    }
}

impl std::error::Error for AcquireError {}
