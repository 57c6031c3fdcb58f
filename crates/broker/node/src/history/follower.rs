//! The state of the history, and its steps.
//!
//! An *ownership* is the time for which this server owns the data. It begins with a *restore*, which rebuilds
//! the recorder from the stored history. The recorder then reads the *sources*, the partitions of
//! `__consumer_offsets`, and writes *chunks* into the history's three logs.

use milepost_config::HistorySettings;
use milepost_coordinator::Coordinators;
use milepost_groups::Groups;
use milepost_history::{Settings, Tier};
use milepost_history_logs::{self as history_logs, Unread};
use milepost_log::{LogSet, PartitionConfig, PartitionLog, Progress, Space};
use milepost_metadata::HISTORY_TOPIC;
use milepost_model::{Budget, Instant, Now, Offset, PartitionIndex};

use super::client_groups;
use super::deliveries::Deliveries;
use super::inputs::{Known, RETRY_MS, Sources};
use super::lines;
use super::recorder_context::Notes;
use super::recording::Recording;
use super::restoring::Restoring;
use super::starts::Starts;
use crate::audit::notices::Notice;
use crate::request::RequestKey;

/// How long new records wait until they are read, in milliseconds. Many at once cost less.
const FOLLOW_MS: u64 = 100;

/// How long a stop waits for the last samples, in milliseconds.
const STOP_MS: u64 = 3_000;

/// From this delay on, the history gets as much time as work that clients wait for, in milliseconds.
const LATE_MS: u64 = 1_000;

/// The recent events get the memory of the history divided by this number.
const RECENT_PARTS: usize = 4;

pub(super) enum State {
    /// The history waits for the id of a new cluster.
    Waiting,
    /// The settings have switched the history off.
    Off,
    Restoring(Box<Restoring>),
    Recording(Box<Recording>),
    /// A log is unusable, and the text says which and why. Nothing is written or deleted any more.
    Damaged(String),
}

/// The history of one ownership.
pub(crate) struct History {
    pub(super) state: State,
    pub(super) sources: Sources,
    seed: u128,
    /// The settings that the logs have.
    settings: Option<HistorySettings>,
    pub(super) notes: Notes,
    /// When [`History::step`] has something to do.
    due: Option<Instant>,
    /// When the budget of the last step ended, if it was too small.
    work_left_at: Option<Instant>,
    /// Whether the next durable records must be read at once.
    is_urgent: bool,
    /// Since when a durable record is not in the durable history.
    behind_since: Option<Instant>,
    /// Until when a stop of the node waits for the history.
    stop_by: Option<Instant>,
    has_stopped: bool,
}

impl History {
    /// `seed` must be a secret random number. Call [`History::adjust`] before the logs are cleaned or
    /// written.
    pub(crate) fn new(groups: &Coordinators<Groups>, seed: u128) -> Self {
        Self {
            state: State::Waiting,
            sources: Sources { topic: groups.topic(), count: groups.partition_count() },
            seed,
            settings: None,
            notes: Notes::default(),
            due: None,
            work_left_at: None,
            is_urgent: false,
            behind_since: None,
            stop_by: None,
            has_stopped: false,
        }
    }

    /// Follows the settings and the metadata: gives the logs their retention, and begins to record when it
    /// may.
    pub(crate) fn adjust(&mut self, logs: &mut LogSet, known: Known<'_>, now: Now) {
        let settings = known.settings.history;
        let before = self.settings.replace(settings);
        if before != Some(settings) {
            self.configure_logs(logs, &settings, before.is_none());
        }

        if !matches!(self.state, State::Waiting) || self.has_stopped {
            return;
        }
        if !settings.is_enabled {
            self.state = State::Off;
        } else if let Some(cluster_id) = known.image.cluster_id() {
            self.begin_restore(logs, known, cluster_id, now);
        }
    }

    /// Gives the three logs their retention. If the ownership begins with a size limit of 0, it deletes them
    /// instead.
    fn configure_logs(&self, logs: &mut LogSet, settings: &HistorySettings, is_start: bool) {
        for tier in Tier::ALL {
            let id = history_logs::partition(tier);
            if is_start && settings.max_bytes == 0 && logs.log(id).is_some() {
                tracing::warn!("deleting {}: milepost.history.max.bytes is 0", history_logs::directory(tier));
                logs.delete_partition(id);
            } else if !matches!(self.state, State::Damaged(_)) {
                // A damaged history gets no retention, so that its logs stay as they are.
                logs.configure(id, history_logs::KIND, history_logs::config(tier, settings));
            }
        }
    }

    /// Begins to note requests and deliveries, and to restore the recorder.
    fn begin_restore(&mut self, logs: &mut LogSet, known: Known<'_>, cluster_id: &str, now: Now) {
        let memory_bytes = known.settings.memory.history_bytes;
        let recent_bytes = memory_bytes / RECENT_PARTS;
        let settings = Settings {
            sample_interval_ms: known.settings.history.sample_interval_ms,
            memory_bytes_max: memory_bytes - recent_bytes,
            planted: known.settings.history.planted,
            rebalance_tier: Some(Tier::Coarse),
            ..Settings::new(cluster_id, self.seed)
        };

        // Requests are noted from these offsets on. A loaded coordinator may be ahead of its log, by a batch
        // that it has not appended yet.
        let next_offsets = self.sources.all().map(|id| {
            let log_end = logs.log(id).map(PartitionLog::log_end_offset);
            known.groups.next_offset(id.partition).or(log_end).unwrap_or_default()
        });
        self.notes = Notes::new(next_offsets, recent_bytes, now.wall);

        // Deliveries are tracked from the present end of each partition of each topic.
        let log_ends = known
            .image
            .topics()
            .flat_map(|topic| (0..).map_while(|index| crate::topics::partition(topic, index)))
            .filter_map(|id| Some((id, logs.log(id)?.log_end_offset())));
        self.notes.deliveries = Deliveries::new(log_ends, memory_bytes);
        self.notes.starts = Starts::new(client_groups::clients_max(memory_bytes));

        // Until the first samples are durable, the cleaner must leave all of `__consumer_offsets`.
        for id in self.sources.all() {
            logs.keep_uncleaned(id, Some(Offset::ZERO));
        }
        self.state = State::Restoring(Box::new(Restoring::new(settings, self.sources.ends(logs))));
        self.due = Some(now.monotonic);
        self.behind_since = Some(now.monotonic);
    }

    /// Whether the history restores or records, and so needs to be told of requests and deliveries.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.state, State::Restoring(_) | State::Recording(_)) && !self.has_stopped
    }

    /// Notes that a request has written these records to a partition of `__consumer_offsets`, so that their
    /// events can name its client.
    #[inline]
    pub(crate) fn note_request(
        &mut self,
        key: &RequestKey,
        source: PartitionIndex,
        offsets: std::ops::Range<Offset>,
    ) {
        if self.is_running() && !offsets.is_empty() {
            // The records must be read at once after a deletion of offsets, and when the queue of noted
            // requests is filling up.
            let must_read_at_once = self.notes.causes.note_request(key, source, offsets);
            self.is_urgent |= must_read_at_once;
        }
    }

    /// Notes the deletion of a topic, which explains the removal of its offsets. A later step frees the
    /// topic's deliveries.
    pub(crate) fn note_topic_deleted(&mut self, name: &str, now: Now) {
        self.notes.causes.note_topic_deleted(name, now.monotonic);
        self.notes.deliveries.note_topic_deleted();
        self.wake_at(now.monotonic.plus_ms(LATE_MS));
    }

    /// Notes that records have become durable, or have been downloaded.
    #[inline]
    pub(crate) fn note_progress(&mut self, progress: &Progress, logs: &LogSet, now: Now) {
        for id in &progress.advanced {
            if id.topic == self.sources.topic {
                let read_at = if self.is_urgent { now.monotonic } else { now.monotonic.plus_ms(FOLLOW_MS) };
                self.is_urgent = false;
                self.follow_at(read_at, now.monotonic);
            } else if id.topic == HISTORY_TOPIC {
                // The next chunks wait until the last ones are durable.
                self.wake_at(now.monotonic);
            } else if self.is_running()
                && let Some(log) = logs.log(*id)
            {
                self.notes.deliveries.note_end(*id, log.high_watermark(), now.wall);
            }
        }
        // The restore or the recorder may be waiting for a segment that was only in the store.
        if !progress.downloaded.is_empty() {
            self.wake_at(now.monotonic);
        }
    }

    /// Lets the recorder read the new records of `__consumer_offsets` at the time `at`, or earlier if that is
    /// planned already.
    #[inline]
    pub(super) fn follow_at(&mut self, at: Instant, now: Instant) {
        if let State::Recording(recording) = &mut self.state
            && recording.follow_by(at)
        {
            self.behind_since.get_or_insert(now);
            self.wake_at(at);
        }
    }

    /// Makes the next step due at this time at the latest.
    pub(super) fn wake_at(&mut self, at: Instant) {
        if self.is_running() {
            self.due = Instant::earliest(&[self.due, Some(at)]);
        }
    }

    /// When [`History::step`] has something to do.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// Whether further waiting would leave events without their client.
    pub(crate) fn cannot_wait(&self) -> bool {
        self.notes.causes.is_filling()
    }

    /// Leaves what is due to a later step.
    pub(crate) fn postpone(&mut self, now: Instant) {
        self.due = Some(now.plus_ms(FOLLOW_MS));
    }

    /// Does a part of what is due.
    pub(crate) fn step(
        &mut self,
        logs: &mut LogSet,
        known: Known<'_>,
        now: Now,
        clock: &dyn Fn() -> Instant,
    ) {
        // The history is background work, because no commit waits for it. Once it is late, it gets a larger
        // budget to catch up.
        let waited_us = self.work_left_at.map_or(0, |left_at| now.monotonic.us_since(left_at));
        let mut budget = if self.behind_ms(now.monotonic) >= LATE_MS {
            Budget::for_step(clock, waited_us)
        } else {
            Budget::for_background(clock, waited_us)
        };

        self.due = match self.work(logs, known, now, &mut budget) {
            Ok(_) if budget.has_left_work() => Some(now.monotonic),
            Ok(due) => due,
            Err(Unread::Downloading) => Some(now.monotonic.plus_ms(RETRY_MS)),
            Err(Unread::Failed(why)) => {
                known.audit.log(Notice::new("the history of positions waits".to_owned(), why).warning());
                Some(now.monotonic.plus_ms(RETRY_MS))
            }
            Err(Unread::Damaged(why)) => {
                self.halt(logs, why);
                return;
            }
        };
        self.work_left_at = budget.work_left_at();
    }

    /// Restores or records, as far as the budget allows. Returns when there is more to do, apart from work
    /// that the budget has left.
    fn work(
        &mut self,
        logs: &mut LogSet,
        known: Known<'_>,
        now: Now,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Instant>, Unread> {
        self.notes.deliveries.forget_deleted(known.image);

        if let State::Restoring(restoring) = &mut self.state {
            let was_reading_events = restoring.is_reading_events();
            let restored = restoring.step(logs, &mut self.notes.recent, now, budget);
            // A step can finish the events and then fail on the samples, so this comes before the error is
            // returned.
            if was_reading_events && !restoring.is_reading_events() {
                self.find_early_returns(known);
            }
            let Some(recorder) = restored? else { return Ok(Some(now.monotonic)) };
            self.state = State::Recording(Box::new(Recording::new(recorder, self.sources, now)));
        }

        let State::Recording(recording) = &mut self.state else { return Ok(None) };
        let due = recording.step(logs, &mut self.notes.recorder_context(known, now), budget);
        self.behind_since = recording.behind_since(self.behind_since);
        due
    }

    /// For how long the oldest commit that the history lacks has been durable; 0 if it lacks none.
    pub(super) fn behind_ms(&self, now: Instant) -> u64 {
        self.behind_since.map_or(0, |since| now.ms_since(since))
    }

    /// Stops recording for good, because a log of the history is unusable.
    pub(super) fn halt(&mut self, logs: &mut LogSet, why: String) {
        tracing::error!("{}", lines::unusable_history_message(&why));

        // The cleaner must not wait for a recorder that reads no more.
        for id in self.sources.all() {
            logs.keep_uncleaned(id, None);
        }
        // The default settings delete nothing, so the logs stay as they are.
        for tier in Tier::ALL {
            logs.configure(history_logs::partition(tier), history_logs::KIND, PartitionConfig::default());
        }

        self.state = State::Damaged(why);
        self.notes = Notes::default();
        self.due = None;
        self.behind_since = None;
    }

    /// Takes the last samples, when the node stops and writes no further commit. The node calls this until it
    /// returns true: when the history has all commits, when the time is up, or when the disk has no room.
    /// Without those samples, the next start would read the last commits again. The library, or a server
    /// without a history, may have compacted them by then.
    pub(crate) fn finish(&mut self, logs: &LogSet, now: Instant) -> bool {
        if !self.has_stopped
            && let State::Recording(recording) = &mut self.state
        {
            let is_first_call = self.stop_by.is_none();
            if is_first_call {
                recording.sample_now(now);
                self.due = Some(now);
            }
            let stop_by = *self.stop_by.get_or_insert(now.plus_ms(STOP_MS));
            if !recording.is_idle() && now < stop_by && logs.space() == Space::Ready {
                return false;
            }
        }

        self.has_stopped = true;
        self.due = None;
        true
    }

    /// The parts that take long to drop.
    pub(crate) fn into_large_parts(self) -> impl Send + 'static {
        (self.state, self.notes.recent, self.notes.deliveries)
    }
}
