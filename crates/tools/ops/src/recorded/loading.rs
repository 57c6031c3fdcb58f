//! Asks the sources of a history, the best first, and merges their evidence.

use std::io::ErrorKind;
use std::ops::ControlFlow;
use std::time::Duration;

use milepost_client::{ClientError, Cluster};
use milepost_history::{Damage, Evidence, Rank, Reader, Tier, merge};
use milepost_kafka_admin::few;
use milepost_kafka_admin::history::kept::{self, DEFAULT_TOPIC, HistoryError, Location, Logs};
use milepost_kafka_admin::history::load::{self, Extent, INTERVAL_MS_MAX};
use milepost_kafka_admin::history::offsets_log::{self, TOPIC};
use milepost_kafka_admin::history::tail::{TailRead, TailRequest};
use milepost_kafka_admin::log_reader::Summarize;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;

use super::local::{self, AddsOperations};
use super::{Found, HistoryOrigin, OffsetsLog, Reach, Wanted, is_server_recording, losses, seed};
use crate::{Error, Session, ledger};

/// A recorder that has written nothing for this long has stopped.
const STOPPED_AFTER_MS: i64 = INTERVAL_MS_MAX * 3 / 2;

/// A history in a folder or topic.
struct Kept {
    location: Location,
    logs: Box<dyn Logs>,
    last_written: Timestamp,
}

/// A load in progress.
pub(super) struct Loading<'a> {
    session: &'a Session,
    pub(super) cluster: &'a mut Cluster,
    pub(super) cluster_id: String,
    pub(super) wanted: &'a Wanted,
    began: Timestamp,
    pub(super) sources: Vec<Evidence>,
    /// Until when a source has each event, or a gap.
    pub(super) through: Option<Timestamp>,
    is_polled: bool,
    /// Whether `__consumer_offsets` was read to its end.
    has_read_log: bool,
    pub(super) found: Found,
}

/// Reads the history that the user has named, or the best one that there is. A missing history or permission
/// is only a note.
///
/// It tries the sources in this order, until the history is current: a milepost server, a recorder's folder
/// or topic, and then `__consumer_offsets` if `wanted` allows that.
pub fn load(session: &Session, cluster: &mut Cluster, wanted: &Wanted) -> Result<Found, Error> {
    let mut found = load_recorded(session, cluster, wanted)?;
    losses::extend(cluster, &mut found.history)?;
    losses::compare(session, cluster, &mut found.history)?;
    Ok(found)
}

/// As [`load()`], but does not compare the history with the present logs.
pub(crate) fn load_recorded(
    session: &Session,
    cluster: &mut Cluster,
    wanted: &Wanted,
) -> Result<Found, Error> {
    let named = session.named_history()?;
    let metadata = cluster.metadata(Some(&[]))?;
    let mut loading = Loading {
        session,
        cluster,
        cluster_id: offsets_log::cluster_id(&metadata).to_owned(),
        wanted,
        began: session.clock.now(),
        sources: Vec::new(),
        through: None,
        is_polled: false,
        has_read_log: false,
        found: Found::default(),
    };

    let has_server_history = named.is_none() && loading.read_server()?;
    let kept = if loading.found.is_current() { None } else { loading.open_best_kept(named.is_some())? };
    if !has_server_history {
        // Without a recorded history, acknowledgements go to the folder that a recorder would use.
        loading.found.acknowledgements_location = match (&kept, named) {
            (Some(kept), _) => Some(kept.location.clone()),
            (None, Some(folder @ Location::Folder(_))) => Some(folder),
            (None, _) => session.history_folder(&loading.cluster_id).map(Location::Folder),
        };
    }

    let (has_asked_log, time_limit) = match wanted.offsets_log {
        OffsetsLog::Never | OffsetsLog::Lacking => (false, None),
        OffsetsLog::AfterKept(time_limit) => (kept.is_some(), time_limit),
        OffsetsLog::IfNeeded => (true, None),
        OffsetsLog::AtMost(time_limit) => (true, Some(time_limit)),
    };
    let has_done_without_log = wanted.offsets_log == OffsetsLog::Lacking && kept.is_some();
    loading.read_kept_and_tail(kept, has_asked_log, time_limit)?;

    let fills_gaps = wanted.offsets_log == OffsetsLog::IfNeeded
        && wanted.groups.is_some()
        && loading.sources.iter().any(Evidence::needs_log);
    if fills_gaps || (loading.is_polled && loading.has_read_log) {
        loading.read_whole_log(time_limit)?;
    }

    let remembered = loading.read_memory(has_asked_log || has_done_without_log)?;
    Ok(loading.finish(remembered, metadata.cluster_id.as_deref()))
}

/// Returns the named location, or else where a recorder writes by default: the folder of this cluster, and
/// then the topic if it exists.
pub(super) fn locations(session: &Session, cluster: &mut Cluster) -> Result<Vec<Location>, Error> {
    if let Some(named) = session.named_history()? {
        return Ok(vec![named]);
    }
    let metadata = cluster.metadata(Some(&[DEFAULT_TOPIC]))?;
    let folder = session.history_folder(offsets_log::cluster_id(&metadata));
    let mut locations = Vec::from_iter(folder.map(Location::Folder));
    // Without the permission to describe the topic, nothing suggests that it exists.
    if metadata.existing_topic(DEFAULT_TOPIC).is_ok() {
        locations.push(Location::Topic(DEFAULT_TOPIC.to_owned()));
    }
    Ok(locations)
}

/// Whether the server or a running recorder keeps a history. One that this user cannot read does not count.
pub(crate) fn has_current_history(session: &Session, cluster: &mut Cluster) -> bool {
    let is_named = session.named_history().is_ok_and(|named| named.is_some());
    if !is_named && is_server_recording(cluster).unwrap_or(false) {
        return true;
    }

    let stopped_before = session.clock.now().plus_ms(-STOPPED_AFTER_MS);
    locations(session, cluster).unwrap_or_default().iter().any(|location| {
        let Ok(Some(logs)) = location.open(cluster) else { return false };
        newest_sample(&*logs).or_else(|| kept::last_written(&*logs)).is_some_and(|end| end >= stopped_before)
    })
}

/// Other programs write acknowledgements among the events, so only samples show that a recorder runs.
fn newest_sample(logs: &dyn Logs) -> Option<Timestamp> {
    [Tier::Fine, Tier::Coarse].into_iter().filter_map(|tier| logs.newest(tier)).max()
}

impl Loading<'_> {
    /// Opens the named history. Otherwise it prefers one whose recorder runs, and then the topic, which the
    /// whole team reads.
    fn open_best_kept(&mut self, is_named: bool) -> Result<Option<Kept>, Error> {
        let mut candidates = Vec::new();
        for location in locations(self.session, self.cluster)? {
            candidates.extend(self.open_kept(location, is_named)?);
        }

        // All recorders that still run get the same key. The sort is stable, so the topic then stays last and
        // wins.
        let stopped_before = self.began.plus_ms(-STOPPED_AFTER_MS);
        candidates.sort_by_key(|kept| kept.last_written.min(stopped_before));
        let best = candidates.pop();
        for Kept { location, .. } in candidates {
            self.note(format!("{location} has another history of this cluster; select it with --recorded"));
        }
        Ok(best)
    }

    /// Opens the history at a location, or returns `None` if it does not exist or this session lacks the
    /// right to read it.
    fn open_kept(&mut self, location: Location, is_named: bool) -> Result<Option<Kept>, Error> {
        // The cluster's permissions do not guard a folder, so it would show topics that a person who has
        // logged in may not see.
        if matches!(location, Location::Folder(_)) && self.session.identity.login.is_some() {
            if is_named {
                self.note(
                    "a web UI with --login reads no history from a folder; record into a topic".to_owned(),
                );
            }
            return Ok(None);
        }

        let logs = match location.open(self.cluster) {
            Ok(logs) => logs,
            Err(error) => {
                self.found.reaches.push(Reach::KeptFailed);
                self.note_or_fail(&location.to_string(), error)?;
                return Ok(None);
            }
        };
        if let Some(logs) = logs
            && let Some(last_written) = kept::last_written(&*logs)
        {
            return Ok(Some(Kept { location, logs, last_written }));
        }

        if is_named {
            self.note(format!("{location} has no history; `milepost record` writes one"));
        }
        Ok(None)
    }

    /// Reads the wanted parts of a recorder's history, and notes whether that recorder has stopped.
    fn read_kept(&mut self, kept: &mut Kept, reader: &mut Reader) -> Result<Extent, Error> {
        let Kept { location, logs, last_written } = kept;
        let extent = load::read_kept(&mut **logs, &self.cluster_id, self.wanted, reader)?;
        self.found.sources.push(match location.clone() {
            Location::Folder(path) => HistoryOrigin::Folder(path),
            Location::Topic(name) => HistoryOrigin::Topic(name),
        });

        let end = newest_sample(&**logs).unwrap_or(*last_written);
        if end.plus_ms(STOPPED_AFTER_MS) < self.began {
            self.found.reaches.push(Reach::RecorderStopped(end));
            let time = write_time(end);
            self.note(format!("the history in {location} ends at {time}; `milepost record` continues it"));
        }
        Ok(extent)
    }

    /// Reads the acknowledgements of a history in a folder. A topic has them among its events, so it needs no
    /// further read.
    fn read_acknowledgements(&mut self, reader: &mut Reader) -> Result<(), Error> {
        let Some(Location::Folder(folder)) = &self.found.acknowledgements_location else { return Ok(()) };
        // A person who has logged in reads nothing from a folder, because the cluster's permissions do not
        // guard it.
        if self.session.identity.login.is_some() {
            return Ok(());
        }

        let location = Location::Folder(kept::acknowledgements_folder(folder));
        let result = match location.open(self.cluster) {
            Ok(Some(mut logs)) => {
                logs.read(Tier::Events, None, &mut |_, chunk| reader.take(chunk).map(ControlFlow::Continue))
            }
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        result.or_else(|error| self.note_or_fail(&location.to_string(), error))
    }

    /// Reads a recorder's history, and continues it with the records of `__consumer_offsets` that follow it.
    /// If nothing is kept, those are all its records.
    fn read_kept_and_tail(
        &mut self,
        mut kept: Option<Kept>,
        may_read_log: bool,
        time_limit: Option<Duration>,
    ) -> Result<(), Error> {
        let mut reader = self.wanted.reader(&self.cluster_id);
        let mut until = None;
        let mut unseen_groups = Vec::new();
        if let Some(kept) = &mut kept {
            let extent = self.read_kept(kept, &mut reader)?;
            until = extent.through;
            self.through = self.through.max(extent.through);
            // A recorder that has written no cursor yet shows only by its events that it polls.
            self.is_polled = extent.is_polled || (extent.through.is_none() && reader.has_polled_events());
            // A recorder that follows the log writes an event long before the cursor that covers it.
            if !self.is_for_command() && !self.is_polled && self.found.stopped().is_none() {
                until = Some(self.began);
            }
        }
        self.read_acknowledgements(&mut reader)?;

        if may_read_log
            && !self.found.is_current()
            && let Some(tail) = self.read_tail(self.wanted, kept.as_mut(), &mut reader, time_limit)?
        {
            if tail.unseen_groups.is_empty() {
                self.found.reaches.push(Reach::Present);
                self.through = Some(self.began);
            } else {
                self.note_unseen(&tail.unseen_groups);
            }
            // Where `__consumer_offsets` is hidden, the empty history of a deleted group passes for current.
            if self.has_read_log {
                until = Some(Evidence::PRESENT);
                unseen_groups = tail.unseen_groups;
            }
        }
        let rank = if self.is_polled { Rank::Polls } else { Rank::Log };
        self.sources.push(Evidence::new(rank, reader, until).except(unseen_groups));
        Ok(())
    }

    fn note_unseen(&mut self, unseen: &[String]) {
        self.note(words::unseen_history(&few(unseen.iter().map(String::as_str))));
        // If the only source shows none of the wanted groups, there is no history.
        let are_all_unseen = self.wanted.groups.as_ref().is_some_and(|groups| groups.len() == unseen.len());
        if are_all_unseen && self.found.sources == [HistoryOrigin::OffsetsLog] {
            self.found.sources.clear();
        }
    }

    /// Reads the events of `__consumer_offsets` from its start, for what the history has missed or only
    /// polled.
    fn read_whole_log(&mut self, time_limit: Option<Duration>) -> Result<(), Error> {
        let wanted = Wanted { coarse: None, fine: None, ..self.wanted.clone() };
        let mut reader = wanted.reader(&self.cluster_id);
        match self.read_tail(&wanted, None, &mut reader, time_limit)? {
            Some(tail) => {
                let until = if tail.partitions.is_empty() { None } else { Some(Evidence::PRESENT) };
                self.sources.push(Evidence::new(Rank::Log, reader, until).except(tail.unseen_groups));
            }
            // Polls alone are not what the log would show.
            None if self.is_polled => {
                self.found.reaches.retain(|reach| *reach != Reach::Present);
                self.through = None;
            }
            None => {}
        }
        Ok(())
    }

    /// Reads `__consumer_offsets`. Returns `None` if the reading has ended early.
    fn read_tail(
        &mut self,
        wanted: &Wanted,
        kept: Option<&mut Kept>,
        reader: &mut Reader,
        time_limit: Option<Duration>,
    ) -> Result<Option<TailRead>, Error> {
        // A stopped recorder leaves much to read, and the command's next step would read that a second time.
        let reads_all = self.found.stopped().is_some() && time_limit.is_none();
        let request = TailRequest {
            wanted,
            kept: kept.map(|kept| (&kept.location, &mut *kept.logs as _)),
            summarize: if reads_all { Summarize::ToEnd } else { Summarize::OnTheWay },
            limit: time_limit,
            began: self.began,
            seed: seed(),
            on_progress: &self.session.reporter.log_progress(),
        };
        let log = ledger::shared(self.session, self.cluster);
        let tail = match log.tails.read(&log.reader, self.cluster, request, reader) {
            Ok(tail) => tail,
            Err(error) => return self.note_or_fail(TOPIC, error).map(|()| None),
        };
        self.found.permitted_groups.clone_from(&tail.permitted_groups);
        if !tail.partitions.is_empty() && !self.found.sources.contains(&HistoryOrigin::OffsetsLog) {
            self.found.sources.push(HistoryOrigin::OffsetsLog);
        }
        match tail.has_reached_end {
            Ok(true) => {
                self.has_read_log |= !tail.partitions.is_empty();
                return Ok(Some(tail));
            }
            Ok(false) => self.found.reaches.push(Reach::LogUnfinished),
            Err(error) => self.note_or_fail(TOPIC, error.into())?,
        }
        Ok(None)
    }

    /// Returns what earlier commands have read in the log and polled, unless a recorder has seen it all.
    fn read_memory(&mut self, has_asked_log: bool) -> Result<Vec<Evidence>, Error> {
        let Self { session, found, wanted, .. } = self;
        let is_recorded = found.sources.contains(&HistoryOrigin::Server)
            || (found.has_recorder() && found.stopped().is_none());
        // Without the log, the polls serve only the plans for named groups, with their subscriptions.
        let needs_polls = !is_recorded && (has_asked_log || wanted.groups.is_some());
        if !needs_polls && !self.has_read_log {
            return Ok(Vec::new());
        }

        let mut memory = local::recall(session, self.cluster, wanted.groups.as_ref())?;
        // The unread part of the log may show what polls have only guessed, or the undo of an earlier event.
        let is_log_open = !has_asked_log || found.ends(Reach::LogFailed) || found.ends(Reach::LogUnfinished);
        if is_log_open && !self.has_read_log {
            return Ok(vec![memory.polls().without_events()]);
        }

        local::keep_permitted(session, self.cluster, &mut memory, &found.permitted_groups)?;
        let mut remembered = vec![memory.earlier_log(|_| true)];
        if needs_polls {
            remembered.push(if is_log_open { memory.polls().without_events() } else { memory.polls() });
        }
        let has_events = remembered.iter().flat_map(Evidence::groups_with_events).next().is_some();
        if has_events && !found.sources.contains(&HistoryOrigin::OffsetsLog) {
            found.sources.push(HistoryOrigin::Polls);
        }
        Ok(remembered)
    }

    fn is_for_command(&self) -> bool {
        self.wanted.offsets_log == OffsetsLog::IfNeeded && !self.wanted.is_for_findings
    }

    /// Our server lacks no operation, and findings need them only beside a recorder or remembered events.
    fn adds_operations(&self, remembered: &[Evidence]) -> AddsOperations {
        // The cluster's permissions do not guard the files, so they would show a person other people's
        // topics.
        if self.found.sources.contains(&HistoryOrigin::Server) || self.session.identity.login.is_some() {
            return AddsOperations::beside(&[]);
        }
        if self.is_for_command() || self.found.has_recorder() {
            return AddsOperations::Everywhere;
        }
        AddsOperations::beside(remembered)
    }

    /// Turns an error of the cluster, or a missing permission for a file, into a note. It returns a stop and
    /// any other error.
    pub(super) fn note_or_fail(&mut self, what: &str, error: HistoryError) -> Result<(), Error> {
        match &error {
            HistoryError::Cluster(ClientError::Stopped) => return Err(Error::Stopped),
            HistoryError::Cluster(refusal) if what == TOPIC && offsets_log::is_hidden(refusal) => {
                self.found.reaches.push(Reach::LogHidden);
                return Ok(());
            }
            HistoryError::Cluster(error) => {
                let is_refusal = error.code().is_some() && !error.is_transient();
                if what == TOPIC && !is_refusal {
                    self.found.reaches.push(Reach::LogFailed);
                }
            }
            HistoryError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied => {}
            _ => return Err(error.into()),
        }
        self.note(format!("cannot read {what}: {error}"));
        Ok(())
    }

    pub(super) fn note(&mut self, note: String) {
        self.found.notes.push(note);
    }

    /// Returns all that was read as one history, with notes about damage and about parts that were left out.
    fn finish(mut self, remembered: Vec<Evidence>, cluster_id: Option<&str>) -> Found {
        let adds = self.adds_operations(&remembered);
        self.sources.extend(remembered);
        let groups = self.wanted.groups.as_ref();
        let operations = self.found.read_operations(self.session, cluster_id, groups, &self.sources, &adds);
        if self.found.sources.is_empty() && operations.iter().any(|change| change.may_be_added) {
            self.found.sources.push(HistoryOrigin::Operations);
        }

        let mut history = merge(self.sources, operations);
        // The later time wins, and any time wins over `None`.
        history.through = history.through.max(self.through);
        history.is_polled |= self.is_polled;

        self.found.notes.extend_from_slice(&self.found.server.unusable_logs);
        self.found.notes.extend(history.damage.iter().copied().map(words::damage));
        // A gap from damage that nothing follows lasts until the present.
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
