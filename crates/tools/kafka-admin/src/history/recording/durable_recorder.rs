//! A recorder together with the writer that stores its chunks.
//!
//! The recorder turns commits into *events*, such as resets, and into regular *samples* of the positions. It
//! packs both into *chunks*, the units that are appended to a history. Retention has *overtaken* a group if
//! it has deleted records that the group had not read.

use milepost_client::{ClientError, Cluster, Metadata, offsets};
use milepost_history::{Context, Event, LogEnds, Recorder};
use milepost_model::{Budget, Instant, Timestamp};

use super::{Host, StepError};
use crate::history::kept::{HistoryError, Writer};
use crate::history::offsets_log::{self, ClusterContext, LookupCache, TOPIC};

/// For how many topics the ends of the logs are requested together.
const TOPICS_AT_ONCE: usize = 200;

/// The time between two checks of the logs is this many times as long as a check takes, so that a large
/// cluster is not kept busy.
const REST_FACTOR: u64 = 20;

/// Feeds a recorder with answers of the cluster, stores its chunks, and reports each event once it is stored.
pub(super) struct DurableRecorder {
    next_log_check: Instant,
    cluster_id: String,
    pub(super) recorder: Recorder,
    pub(super) writer: Box<dyn Writer>,
    cache: LookupCache,
    /// The events that are not stored yet, and so not reported either.
    events: Vec<Event>,
}

impl DurableRecorder {
    pub(super) fn new(cluster_id: String, recorder: Recorder, writer: Box<dyn Writer>) -> Self {
        Self {
            next_log_check: Instant::default(),
            cluster_id,
            recorder,
            writer,
            cache: LookupCache::default(),
            events: Vec::new(),
        }
    }

    /// Fetches the metadata of `__consumer_offsets`. Fails if the address leads to another cluster than the
    /// one in the history.
    pub(super) fn checked_metadata(&self, cluster: &mut Cluster) -> Result<Metadata, StepError> {
        let metadata = cluster.metadata(Some(&[TOPIC]))?;
        if offsets_log::cluster_id(&metadata) != self.cluster_id {
            return Err(StepError::Changed);
        }
        Ok(metadata)
    }

    /// Calls the recorder with a context that asks this cluster and collects the events.
    pub(super) fn with_context(
        &mut self,
        cluster: &mut Cluster,
        call: impl FnOnce(&mut Recorder, &mut dyn Context),
    ) {
        let mut context = ClusterContext { cluster, cache: &mut self.cache, events: &mut self.events };
        call(&mut self.recorder, &mut context);
    }

    /// Makes the waiting chunks durable, and reports their events.
    pub(super) fn store(&mut self, host: &mut dyn Host) -> Result<(), HistoryError> {
        while self.recorder.has_chunks() {
            self.writer.append(self.recorder.take_chunks())?;
        }
        for event in std::mem::take(&mut self.events) {
            host.on_event(&event);
        }
        Ok(())
    }

    /// Drops the cluster's answers, because its settings and logs may change.
    pub(super) fn forget_lookups(&mut self) {
        self.cache = LookupCache::default();
    }

    /// Stores the waiting chunks if they, or their events, take much memory.
    pub(super) fn store_if_full(&mut self, host: &mut dyn Host) -> Result<(), StepError> {
        const EVENTS_MAX: usize = 1_000;
        if self.recorder.is_full() || self.events.len() >= EVENTS_MAX {
            self.store(host).map_err(StepError::Writing)?;
        }
        Ok(())
    }

    /// Checks the starts of the logs between two samples, if that is due. A consumer that retention overtakes
    /// commits again within seconds, so the samples alone would miss the loss.
    pub(super) fn watch_starts(&mut self, cluster: &mut Cluster, host: &dyn Host) -> Result<(), ClientError> {
        let began = host.now().monotonic;
        if began < self.next_log_check {
            return Ok(());
        }

        let outcome = self.note_logs(cluster, host);
        let took_ms = host.now().monotonic.ms_since(began);
        self.next_log_check = began.plus_ms(took_ms * REST_FACTOR);
        outcome
    }

    /// Tells the recorder that it has all commits until this time, and lets it look for groups that retention
    /// has overtaken.
    pub(super) fn caught_up(&mut self, cluster: &mut Cluster, time: Timestamp) {
        self.recorder.caught_up(time);
        self.with_context(cluster, |recorder, context| recorder.find_overtaken(context));
    }

    /// Tells the recorder the starts and ends of the logs that groups read. A log that is gone, offline or
    /// forbidden gets no sample.
    pub(super) fn note_logs(&mut self, cluster: &mut Cluster, host: &dyn Host) -> Result<(), ClientError> {
        let topics: Vec<_> = self.recorder.topics(None).cloned().collect();
        for part in topics.chunks(TOPICS_AT_ONCE) {
            let names: Vec<&str> = part.iter().map(|name| &**name).collect();
            let metadata = cluster.metadata(Some(&names))?;
            let online = names
                .iter()
                .filter_map(|name| metadata.partitions_of(name).ok())
                .flatten()
                .filter(|log| metadata.leader(&log.topic, log.partition).is_ok());
            let found = offsets::bounds(cluster, online)?;

            let time = host.now().wall;
            for (log, bounds) in found {
                if let Ok(bounds) = bounds {
                    let ends = LogEnds { start: bounds.start.offset, end: bounds.end.offset };
                    self.recorder.note_log(&log.topic, log.partition, ends, time);
                }
            }
        }
        Ok(())
    }

    /// Takes and stores the samples that are due.
    pub(super) fn sample(&mut self, cluster: &mut Cluster, host: &mut dyn Host) -> Result<(), HistoryError> {
        let now = host.now();
        loop {
            self.with_context(cluster, |recorder, context| {
                recorder.sample(now, &mut Budget::new(usize::MAX), context);
            });
            self.store(host)?;
            if !self.recorder.is_sampling() {
                return Ok(());
            }
        }
    }
}
