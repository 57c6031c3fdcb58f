//! The three logs of a history in a folder or a topic. One recorder appends to them, while any number of
//! commands read.
//!
//! Each log has a [`Tier`]: events, coarse samples or fine samples. A *chunk* is the unit that is appended,
//! with a header and a checksum. The *cursor*, which is stored among the samples, says how far the recorder
//! has read `__consumer_offsets`.

mod folder;
mod folder_writer;
#[cfg(test)]
mod tests;
mod topic;

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use milepost_client::{ClientError, Cluster};
use milepost_history::{
    Acknowledgement, Chunk, ChunkHeader, Damage, FormatError, Recorder, Restore, Settings, Tier,
};
use milepost_model::{Budget, SteadyTime, Timestamp};

use topic::{TopicLogs, TopicWriter};

pub use folder::FolderLogs;
pub use folder_writer::FolderWriter;

/// The writer of a history, and its logs as they are.
pub type OpenHistory = (Box<dyn Writer>, Box<dyn Logs>);

/// The topic in which commands look for a history.
pub const DEFAULT_TOPIC: &str = "__milepost_history";

/// The folder, within that of a history, for the histories of other systems.
pub(super) const SYSTEMS_FOLDER: &str = "systems";

/// Where a history is kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// In a folder of this machine.
    Folder(PathBuf),
    /// In a topic of the cluster.
    Topic(String),
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => write!(f, "the folder {}", path.display()),
            Self::Topic(name) => write!(f, "the topic {name}"),
        }
    }
}

/// Why a history cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The cluster refused a request, or did not answer.
    #[error(transparent)]
    Cluster(#[from] ClientError),
    /// The stored data is foreign or newer, or has the right checksum but makes no sense.
    #[error("{place}: {source}")]
    Format {
        /// The file or partition, and the position in it.
        place: String,
        /// What is wrong.
        source: FormatError,
    },
    /// An error of the operating system.
    #[error("{}: {source}", .path.display())]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The folder or topic cannot take a history.
    #[error("{0}")]
    Unusable(String),
}

/// How much a history keeps.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// For how long events and coarse samples are kept.
    pub retention_ms: i64,
    /// For how long fine samples are kept.
    pub fine_retention_ms: i64,
    /// The size of the three logs together.
    pub size_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            retention_ms: Tier::Events.default_retention_ms(),
            fine_retention_ms: Tier::Fine.default_retention_ms(),
            size_bytes: Settings::HISTORY_BYTES,
        }
    }
}

impl Limits {
    fn retention_ms(&self, tier: Tier) -> i64 {
        if tier == Tier::Fine { self.fine_retention_ms } else { self.retention_ms }
    }
}

/// Receives an intact chunk or the stand-in for [`Damage`], and decides whether reading goes on.
pub type Visit<'a> = &'a mut dyn FnMut(&ChunkHeader, &[u8]) -> Result<ControlFlow<()>, FormatError>;

/// The logs of a history as they were at one moment. The end of the log of events is looked up last, so that
/// log has every event that a cursor in the logs of samples promises.
pub trait Logs {
    /// Returns when the last chunk of a log was written.
    fn newest(&self, tier: Tier) -> Option<Timestamp>;

    /// Visits the chunks of a log, beginning with the first one that was written at `from` or later, or
    /// somewhat earlier.
    ///
    /// # Errors
    /// If the log cannot be read, is foreign or is newer, or if `visit` fails.
    fn read(&mut self, tier: Tier, from: Option<Timestamp>, visit: Visit<'_>) -> Result<(), HistoryError>;
}

/// Appends to a history. It changes nothing before its first [`Writer::append`]. After an error, the caller
/// opens another one.
pub trait Writer: Send {
    /// Appends chunks of one log, and waits until they are durable.
    ///
    /// # Errors
    /// If they cannot be written. The first ones may be stored.
    fn append(&mut self, chunks: Vec<Chunk>) -> Result<(), HistoryError>;

    /// Removes the chunks that are too old at `now`; without a trusted time it removes none. Returns notes
    /// for the user.
    ///
    /// # Errors
    /// If the history cannot be reached.
    fn thin(&mut self, now: Option<SteadyTime>) -> Result<Vec<String>, HistoryError>;

    /// Returns notes for the user about a history that this writer has just created.
    fn take_notes(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// Lets the last chunks be written after a signal.
    fn ignore_stop(&mut self) {}
}

/// Returns the folder for the acknowledgements of a history. They need their own logs, because only the
/// recorder may write the main ones. These lie among the histories of other systems.
#[must_use]
pub fn acknowledgements_folder(folder: &Path) -> PathBuf {
    folder.join(SYSTEMS_FOLDER).join("acknowledgements")
}

impl Location {
    /// Adds acknowledgements, also while a recorder writes.
    ///
    /// # Errors
    /// If they cannot be written.
    pub fn acknowledge(
        &self,
        cluster: &mut Cluster,
        cluster_id: &str,
        acknowledgements: &[Acknowledgement],
    ) -> Result<(), HistoryError> {
        const LOCK_RETRIES_MAX: usize = 40;
        const LOCK_RETRY_PAUSE: std::time::Duration = std::time::Duration::from_millis(50);

        let location = match self {
            Self::Folder(path) => &Self::Folder(acknowledgements_folder(path)),
            Self::Topic(_) => self,
        };
        // Another command may hold the folder's lock for a moment.
        let mut opened = location.open_to_write(cluster, Limits::default());
        for _ in 0..LOCK_RETRIES_MAX {
            if !matches!((location, &opened), (Self::Folder(_), Err(HistoryError::Unusable(_)))) {
                break;
            }
            cluster.pause(LOCK_RETRY_PAUSE)?;
            opened = location.open_to_write(cluster, Limits::default());
        }
        let (mut writer, _logs) = opened?;
        let chunks = acknowledgements.iter().map(|acknowledgement| acknowledgement.seal(cluster_id));
        writer.append(chunks.collect())
    }

    /// Opens the history for reading. Returns `None` if the folder or topic does not exist.
    ///
    /// # Errors
    /// If it cannot be read, or is not a history.
    pub fn open(&self, cluster: &mut Cluster) -> Result<Option<Box<dyn Logs>>, HistoryError> {
        Ok(match self {
            Self::Folder(path) => FolderLogs::open(path)?.map(|logs| Box::new(logs) as _),
            Self::Topic(name) => TopicLogs::open(cluster, name)?.map(|logs| Box::new(logs) as _),
        })
    }

    /// Opens the history for writing, and creates its folder or topic if necessary.
    ///
    /// # Errors
    /// If it cannot be created or read, is not a history, or another recorder has locked it.
    pub fn open_to_write(&self, cluster: &mut Cluster, limits: Limits) -> Result<OpenHistory, HistoryError> {
        Ok(match self {
            Self::Folder(path) => {
                let (writer, logs) = FolderWriter::open(path, limits)?;
                (Box::new(writer), Box::new(logs))
            }
            Self::Topic(name) => {
                let (writer, logs) = TopicWriter::open(cluster, name, limits)?;
                (Box::new(writer), Box::new(logs))
            }
        })
    }
}

/// Returns when the last chunk of any log was written.
#[must_use]
pub fn last_written(logs: &dyn Logs) -> Option<Timestamp> {
    Tier::ALL.into_iter().filter_map(|tier| logs.newest(tier)).max()
}

/// Restores a recorder that continues this history.
pub(super) fn restore(logs: &mut dyn Logs, settings: Settings) -> Result<Recorder, HistoryError> {
    let mut restore = Restore::new(settings, logs.newest(Tier::Coarse));
    for tier in Tier::ALL {
        let from = restore.from(tier);
        logs.read(tier, Some(from), &mut |_, chunk| restore.take(chunk).map(ControlFlow::Continue))?;
    }
    Ok(restore.finish(&mut Budget::new(usize::MAX)).expect("the budget has no limit"))
}

/// Passes the intact chunks of a log to a visitor. In place of each run of damaged chunks, it passes one
/// stand-in chunk.
struct ChunkForwarder<'a> {
    tier: Tier,
    visit: Visit<'a>,
    /// Whether damage was met since the last intact chunk. The reader of the log sets this.
    is_after_damage: bool,
}

impl<'a> ChunkForwarder<'a> {
    fn new(tier: Tier, visit: Visit<'a>) -> Self {
        Self { tier, visit, is_after_damage: false }
    }

    /// Passes an intact chunk on, after the stand-in for any damage before it.
    fn pass(&mut self, header: &ChunkHeader, chunk: &[u8]) -> Result<ControlFlow<()>, FormatError> {
        self.report_damage(header.written)?;
        (self.visit)(header, chunk)
    }

    /// If damage was met, passes on a stand-in which says that chunks before `until` are missing.
    fn report_damage(&mut self, until: Timestamp) -> Result<(), FormatError> {
        if !self.is_after_damage {
            return Ok(());
        }
        self.is_after_damage = false;

        let chunk = Damage { tier: self.tier, until }.stand_in().bytes;
        let header = ChunkHeader::parse(&chunk)?;
        _ = (self.visit)(&header, &chunk)?;
        Ok(())
    }

    /// Reports any damage at the end of the log.
    fn finish(mut self) -> Result<(), HistoryError> {
        let place = format!("the end of the {} log", self.tier.name());
        self.report_damage(Damage::OPEN).map_err(|source| HistoryError::Format { place, source })
    }
}

/// Checks that a whole chunk is intact and belongs to the log of this tier, and returns its header.
fn verify_chunk(tier: Tier, chunk: &[u8]) -> Result<ChunkHeader, FormatError> {
    ChunkHeader::verify(chunk)?;
    parse_header(tier, chunk)
}

/// Parses the header of a chunk that must belong to the log of this tier.
fn parse_header(tier: Tier, bytes: &[u8]) -> Result<ChunkHeader, FormatError> {
    let header = ChunkHeader::parse(bytes)?;
    if header.tier == tier { Ok(header) } else { Err(FormatError::Damaged("a chunk is in the wrong log")) }
}
