//! Finds the history of a cluster, and reads what a command needs from it. Every command gets a history
//! through [`load()`].
//!
//! A history has three *tiers*: the events, the coarse samples of positions, and the fine samples. A
//! *recorder* is a process that writes them into a folder or a topic, and such a history is *kept*. A *gap*
//! is a time in which events may be missing.

pub mod acknowledge;
mod blindness;
mod claims;
mod freshness;
mod loading;
pub(crate) mod local;
mod losses;
mod news;
pub mod overwritten;
pub mod past;
pub(crate) mod polls;
pub mod readers;
pub(crate) mod reading;
mod recorder;
pub mod removed;
mod retired;
pub(crate) mod rewinds;
mod server;
mod server_recording;
pub mod skipped;
pub(crate) mod stops;
pub mod tracks;

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;

use milepost_history::History;
use milepost_kafka_admin::history::kept::Location;
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_kafka_admin::recorded::words;
use milepost_model::Timestamp;

use loading::Loading;
pub(crate) use loading::load_recorded;
pub use local::is_watched;

pub use crate::ledger::seed;
pub use freshness::Freshness;
pub(crate) use loading::has_current_history;
pub use loading::load;
pub use milepost_kafka_admin::history::load::{OffsetsLog, Wanted};
pub use news::SkipNews;
pub use recorder::{ClusterRecorder, NO_HOME, RecorderSettings};
pub use server::ServerState;
pub use server_recording::is_server_recording;

/// By default, a recorder that runs notes that every minute.
const SILENCE_MS_MAX: i64 = 150_000;

/// Where a history comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryOrigin {
    /// A milepost server.
    Server,
    /// The folder of a recorder.
    Folder(PathBuf),
    /// The topic of a recorder.
    Topic(String),
    /// What `__consumer_offsets` still has.
    OffsetsLog,
    /// The changes that milepost has made on this machine, if there is no other source.
    Operations,
    /// What commands have seen on this machine, without a recorder and without `__consumer_offsets`.
    Polls,
}

/// Where one source of a history ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// It has each event until the command began, or a gap in its place.
    Present,
    /// The server records, but has not read the newest commits yet.
    ServerBehind,
    /// The server has not answered a request for its history.
    ServerFailed,
    RecorderStopped(Timestamp),
    /// The folder or topic of a recorder could not be opened.
    KeptFailed,
    /// A limit of time has ended the reading of `__consumer_offsets`.
    LogUnfinished,
    /// An outage or damage has ended it.
    LogFailed,
    /// The cluster does not let this user read that topic.
    LogHidden,
}

impl fmt::Display for HistoryOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => f.write_str("the server"),
            Self::Folder(path) => write!(f, "the folder {}", path.display()),
            Self::Topic(name) => write!(f, "the topic {name}"),
            Self::OffsetsLog => f.write_str(TOPIC),
            Self::Operations => f.write_str("the operations of this machine"),
            Self::Polls => f.write_str("the offsets that this machine has seen"),
        }
    }
}

/// The history that a command gets.
#[derive(Debug, Default)]
pub struct Found {
    /// The events and samples.
    pub history: History,
    /// Where the history comes from. This is empty if there is no history.
    pub sources: Vec<HistoryOrigin>,
    /// Where the sources end that were asked.
    reaches: Vec<Reach>,
    /// What a milepost server has said.
    pub server: ServerState,
    /// Why the log of operations cannot be read. Our own resets then count as skips too.
    pub(crate) operations_error: Option<String>,
    /// Sentences for standard error.
    pub notes: Vec<String>,
    /// Where acknowledgements are stored. This is `None` if the server stores them, or if there is no place
    /// for them.
    acknowledgements_location: Option<Location>,
    /// Groups whose offsets the cluster has just told this user.
    permitted_groups: BTreeSet<String>,
}

impl Found {
    /// Whether a source ends like this.
    pub(crate) fn ends(&self, reach: Reach) -> bool {
        self.reaches.contains(&reach)
    }

    /// Whether a source reaches the present. Otherwise nobody may call the history complete.
    pub fn is_current(&self) -> bool {
        self.ends(Reach::Present)
    }

    /// When the recorder stopped, if it has.
    fn stopped(&self) -> Option<Timestamp> {
        self.reaches.iter().find_map(|reach| match reach {
            Reach::RecorderStopped(time) => Some(*time),
            _ => None,
        })
    }

    /// The sentences about damage. `notes` has them too.
    pub(crate) fn damage(&self) -> Vec<String> {
        let damaged = self.history.damage.iter().copied().map(words::damage);
        self.server.unusable_logs.iter().cloned().chain(damaged).collect()
    }

    /// Whether the history is as recent as it can be. A recorder is always some seconds behind, and only
    /// `__consumer_offsets` can make up for that.
    pub(crate) fn is_followed(&self) -> bool {
        self.is_current() || (self.has_recorder() && self.stopped().is_none() && self.lacks_log())
    }

    /// The same, but a recorder must also have given a sign of life in the last minutes. One that has lost
    /// its login is silent long before it counts as stopped.
    pub(crate) fn is_followed_lately(&self, now: Timestamp) -> bool {
        let is_recent = self.history.through.is_some_and(|time| now < time.plus_ms(SILENCE_MS_MAX));
        self.is_current() || (self.is_followed() && is_recent)
    }

    /// Whether a server or a running recorder keeps the events.
    pub(crate) fn is_being_recorded(&self) -> bool {
        !self.sources.is_empty() && self.stopped().is_none()
    }

    /// Whether the history has only what milepost has done or seen on this machine.
    pub(crate) fn is_local(&self) -> bool {
        matches!(self.sources[..], [HistoryOrigin::Operations | HistoryOrigin::Polls])
    }

    fn has_recorder(&self) -> bool {
        matches!(self.sources.first(), Some(HistoryOrigin::Folder(_) | HistoryOrigin::Topic(_)))
    }

    /// Whether the history must do without the newest records of `__consumer_offsets`.
    pub(crate) fn lacks_log(&self) -> bool {
        let has_no_access = self.history.is_polled || self.ends(Reach::LogHidden);
        has_no_access && !self.is_current() && !self.ends(Reach::ServerBehind)
    }
}
