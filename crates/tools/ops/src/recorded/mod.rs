//! Finds the history of a cluster, and reads what a command needs from it. Every command gets a history through [`load()`].

pub mod acknowledge;
mod blindness;
mod freshness;
mod news;
pub mod overwritten;
pub mod past;
pub mod readers;
pub mod removed;
mod server;
pub mod skipped;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::path::PathBuf;
use std::time::Duration;

use milepost_client::history::Doubt;
use milepost_client::{ClientError, Cluster};
use milepost_history::{Damage, History, Reader, Tier};
use milepost_kafka_admin::few;
use milepost_kafka_admin::history::kept::{self, DEFAULT_TOPIC, HistoryError, Location, Logs};
use milepost_kafka_admin::history::load::{self, Extent, INTERVAL_MS_MAX, Sequel};
use milepost_kafka_admin::history::offsets_log::{self, TOPIC};
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;

use crate::{Error, Session, clock};

pub use freshness::Freshness;
pub use milepost_kafka_admin::history::load::{OffsetsLog, Wanted};
pub use news::SkipNews;
pub use server::is_server_recording;

/// A recorder that has written nothing for this long has stopped.
const STOPPED_AFTER_MS: i64 = INTERVAL_MS_MAX * 3 / 2;

/// Where a history comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A milepost server.
    Server,
    /// The folder of a recorder.
    Folder(PathBuf),
    /// The topic of a recorder.
    Topic(String),
    /// What `__consumer_offsets` still has.
    OffsetsLog,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Server => f.write_str("the server"),
            Self::Folder(path) => write!(f, "the folder {}", path.display()),
            Self::Topic(name) => write!(f, "the topic {name}"),
            Self::OffsetsLog => f.write_str(TOPIC),
        }
    }
}

/// The history that a command gets.
#[derive(Debug, Default)]
pub struct Found {
    /// The events and samples.
    pub history: History,
    /// Empty if there is no history.
    pub sources: Vec<Source>,
    /// Whether it has each event until the command began, or a gap. Otherwise nobody may call it complete.
    pub is_current: bool,
    /// Whether the server records, but has not read the newest commits yet.
    is_server_behind: bool,
    /// Sentences for standard error.
    pub notes: Vec<String>,
    /// Those of the notes that are about damage.
    pub damage: Vec<String>,
    /// When its recorder stopped, if it has.
    pub stopped: Option<Timestamp>,
    /// Whether the server has no space, and so refuses commits.
    pub is_disk_full: bool,
    /// The groups that the server has lately been unable to check for skips.
    pub unchecked_groups: Vec<(String, Doubt)>,
    /// Where its acknowledgements are, unless the server has them.
    home: Option<Location>,
}

/// A history in a folder or topic.
struct Kept {
    location: Location,
    logs: Box<dyn Logs>,
    last_written: Timestamp,
}

/// A load in progress.
struct Loading<'a> {
    session: &'a Session,
    cluster: &'a mut Cluster,
    cluster_id: String,
    wanted: &'a Wanted,
    began: Timestamp,
    reader: Reader,
    extent: Extent,
    is_server_recording: bool,
    found: Found,
}

/// Reads the history that the user has named, or the best one that there is. A missing history or right is a note.
pub fn load(session: &Session, cluster: &mut Cluster, wanted: &Wanted) -> Result<Found, Error> {
    let named = session.named_history()?;
    let cluster_id = offsets_log::cluster_id(&cluster.metadata(Some(&[]))?).to_owned();
    let (reader, began) = (wanted.reader(&cluster_id), clock::now());
    let (extent, found) = Default::default();
    let mut loading = Loading {
        session,
        cluster,
        cluster_id,
        wanted,
        began,
        reader,
        extent,
        is_server_recording: false,
        found,
    };
    if named.is_none() {
        loading.read_server()?;
    }
    let mut kept = if loading.found.is_current { None } else { loading.find(named.clone())? };
    if let Some(kept) = &mut kept {
        loading.read_kept(kept)?;
    }
    if !loading.is_server_recording {
        let unrecorded = || {
            named
                .filter(|one| matches!(one, Location::Folder(_)))
                .or(session.history_folder(&loading.cluster_id).map(Location::Folder))
        };
        loading.found.home = kept.as_ref().map(|kept| kept.location.clone()).or_else(unrecorded);
        loading.read_acknowledgements()?;
    }
    if let OffsetsLog::IfNeeded(time) = wanted.offsets_log
        && !loading.found.is_current
    {
        loading.read_offsets_log(kept.as_mut(), time)?;
    }
    if let (OffsetsLog::AfterKept(time), Some(kept)) = (wanted.offsets_log, &mut kept)
        && !loading.found.is_current
    {
        loading.read_offsets_log(Some(kept), Some(time))?;
    }
    if let OffsetsLog::IfNeeded(time) = wanted.offsets_log
        && wanted.groups.is_some()
        && loading.reader.has_fillable_gap()
    {
        loading.fill_gaps(time)?;
    }
    Ok(loading.finish())
}

impl Loading<'_> {
    /// Opens the named history. Otherwise it prefers one whose recorder runs, and then the topic, which the whole team reads.
    fn find(&mut self, named: Option<Location>) -> Result<Option<Kept>, Error> {
        let is_named = named.is_some();
        let mut locations: Vec<Location> = named.into_iter().collect();
        if !is_named {
            locations.extend(self.session.history_folder(&self.cluster_id).map(Location::Folder));
            // Without the right to describe the topic, nothing suggests that it exists.
            let has_topic =
                self.cluster.metadata(Some(&[DEFAULT_TOPIC]))?.existing_topic(DEFAULT_TOPIC).is_ok();
            locations.extend(has_topic.then(|| Location::Topic(DEFAULT_TOPIC.to_owned())));
        }
        let mut all = Vec::new();
        for location in locations {
            // A folder knows no rights, and has the topics that this person may not see too.
            if matches!(location, Location::Folder(_)) && self.session.identity.login.is_some() {
                if is_named {
                    self.note(
                        "a page with --login reads no history from a folder; record into a topic".to_owned(),
                    );
                }
                continue;
            }
            match location.open(self.cluster) {
                Ok(logs) => match logs.and_then(|logs| Some((kept::last_written(&*logs)?, logs))) {
                    Some((last_written, logs)) => all.push(Kept { location, logs, last_written }),
                    None if is_named => {
                        self.note(format!("{location} has no history; `milepost record` writes one"));
                    }
                    None => {}
                },
                Err(error) => self.excuse(&location.to_string(), error)?,
            }
        }
        all.sort_by_key(|kept| kept.last_written.min(self.began.plus_ms(-STOPPED_AFTER_MS)));
        let best = all.pop();
        for Kept { location, .. } in all {
            self.note(format!("{location} has another history of this cluster; select it with --recorded"));
        }
        Ok(best)
    }

    fn read_kept(&mut self, Kept { location, logs, last_written }: &mut Kept) -> Result<(), Error> {
        self.extent = load::read_kept(&mut **logs, &self.cluster_id, self.wanted, &mut self.reader)?;
        self.found.sources.push(match location.clone() {
            Location::Folder(path) => Source::Folder(path),
            Location::Topic(name) => Source::Topic(name),
        });
        // Other programs write acknowledgements, so only samples show that the recorder runs.
        let end = logs.newest(Tier::Fine).max(logs.newest(Tier::Coarse)).unwrap_or(*last_written);
        if end.plus_ms(STOPPED_AFTER_MS) < self.began {
            self.found.stopped = Some(end);
            let time = write_time(end);
            self.note(format!("the history in {location} ends at {time}; `milepost record` continues it"));
        }
        if self.extent.is_polled {
            self.note(format!(
                "the recorder of {location} polls, so it misses what is taken back between two polls"
            ));
        }
        Ok(())
    }

    /// Reads those of a folder. A topic has them among its events.
    fn read_acknowledgements(&mut self) -> Result<(), Error> {
        let (Some(Location::Folder(folder)), None) = (&self.found.home, &self.session.identity.login) else {
            return Ok(());
        };
        let location = Location::Folder(kept::acknowledgements_folder(folder));
        let read = location.open(self.cluster).and_then(|logs| {
            logs.map_or(Ok(()), |mut logs| {
                logs.read(Tier::Events, None, &mut |_, chunk| {
                    self.reader.take(chunk).map(ControlFlow::Continue)
                })
            })
        });
        read.or_else(|error| self.excuse(&location.to_string(), error))
    }

    fn read_offsets_log(&mut self, kept: Option<&mut Kept>, time: Option<Duration>) -> Result<(), Error> {
        let logs = kept.map(|kept| &mut *kept.logs);
        let mut sequel = match Sequel::open(self.cluster, logs, self.wanted, self.began, seed()) {
            Ok(sequel) => sequel,
            Err(error) => return self.excuse(TOPIC, error),
        };
        self.found.sources.extend(sequel.has_log().then_some(Source::OffsetsLog));
        let progress = self.session.reporter.progress("reading __consumer_offsets", sequel.left());
        match sequel.read(self.cluster, &mut self.reader, time, &progress) {
            Ok(true) => {
                let unseen = sequel.unseen_groups();
                if unseen.is_empty() {
                    self.found.is_current = true;
                    self.extent.through = Some(self.began);
                } else {
                    self.note(words::unseen_history(&few(unseen.iter().map(String::as_str))));
                    if self.found.sources == [Source::OffsetsLog]
                        && self.wanted.groups.as_ref().is_some_and(|all| all.len() == unseen.len())
                    {
                        self.found.sources.clear();
                    }
                }
            }
            Ok(false) => {
                let seconds = time.unwrap_or_default().as_secs_f64();
                self.note(format!("{TOPIC} was not read to its end within {seconds} s"));
            }
            Err(error) => self.excuse(TOPIC, error)?,
        }
        Ok(())
    }

    /// Reads `__consumer_offsets` from its start, for the events that the history has missed.
    fn fill_gaps(&mut self, time: Option<Duration>) -> Result<(), Error> {
        let wanted = Wanted { groups: self.wanted.groups.clone(), ..Wanted::default() };
        let mut other = wanted.reader(&self.cluster_id);
        let read = Sequel::open(self.cluster, None, &wanted, self.began, seed()).and_then(|mut sequel| {
            let progress = self.session.reporter.progress("reading __consumer_offsets", sequel.left());
            sequel.read(self.cluster, &mut other, time, &progress)
        });
        match read {
            // Each event is a fact, also if the time has not sufficed for later ones.
            Ok(_) => self.reader.fill_gaps(other),
            Err(error) => return self.excuse(TOPIC, error),
        }
        if !self.found.sources.contains(&Source::OffsetsLog) {
            self.found.sources.push(Source::OffsetsLog);
        }
        Ok(())
    }

    /// Turns an error into a note, unless it is about the content of a history.
    fn excuse(&mut self, what: &str, error: HistoryError) -> Result<(), Error> {
        match &error {
            HistoryError::Cluster(ClientError::Stopped) => return Err(Error::Stopped),
            HistoryError::Cluster(_) => {}
            HistoryError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied => {}
            _ => return Err(error.into()),
        }
        self.note(format!("cannot read {what}: {error}"));
        Ok(())
    }

    fn note(&mut self, note: String) {
        self.found.notes.push(note);
    }

    fn finish(mut self) -> Found {
        let mut history = self.reader.finish();
        history.through = history.through.max(self.extent.through);
        history.is_polled |= self.extent.is_polled;
        self.found.damage.extend(history.damage.iter().copied().map(words::damage));
        self.found.notes.extend_from_slice(&self.found.damage);
        for gap in history.gaps.iter_mut().filter(|gap| gap.until == Damage::OPEN) {
            gap.until = self.began;
        }
        if history.is_cut {
            let note =
                "the history is too large, so parts are left out; ask for fewer groups or a shorter time";
            self.found.notes.push(note.to_owned());
        }
        Found { history, ..self.found }
    }
}

/// A random number for a recorder.
pub fn seed() -> u128 {
    let state = RandomState::new();
    u128::from(state.hash_one(0)) << 64 | u128::from(state.hash_one(1))
}
