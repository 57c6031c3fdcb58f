//! What the passes of one process share.

use std::time::{Duration, Instant};

use milepost_client::bulk_fetch::BulkFetcher;
use milepost_client::{ClientError, Clock, Cluster, Metadata, topics};
use milepost_model::PartitionIndex;
use parking_lot::{FairMutex, Mutex};

use super::cache::Cache;
use super::summaries::{Premises, Summaries};
use crate::history::offsets_log::{self, TOPIC};

/// For how long a setting of the cluster is remembered.
const SETTING_LIFETIME: Duration = Duration::from_secs(60);
/// Stands for a `delete.retention.ms` that the cluster does not tell. Kafka's default is a day.
const ASSUMED_DELETE_RETENTION_MS: u64 = 3_600_000;
/// Nobody waits for a recorder that has made no step for this long.
const RECORDER_TIMEOUT: Duration = Duration::from_secs(60);

/// The reader of `__consumer_offsets` for one cluster and one set of credentials.
#[derive(Debug, Default)]
pub struct LogReader {
    /// A pass holds this lock for one round.
    pub(super) fetcher: FairMutex<BulkFetcher>,
    /// Nobody holds this lock during a request.
    pub(super) summaries: Mutex<Summaries>,
    offsets_retention_ms: Setting<i64>,
    delete_retention_ms: Setting<u64>,
    /// The time of the recorder's last step, while it catches up.
    recorder_behind_at: Mutex<Option<Instant>>,
}

/// A setting of the cluster, and when it was read.
#[derive(Debug, Default)]
struct Setting<T>(Mutex<Option<(Instant, Option<T>)>>);

impl<T: Copy> Setting<T> {
    /// Keeps the last value while the cluster tells none, because an outage must not discard the summaries.
    fn get(&self, now: Instant, read: impl FnOnce() -> Option<T>) -> Option<T> {
        let last = *self.0.lock();
        if let Some((read_at, value)) = last
            && now < read_at + SETTING_LIFETIME
        {
            return value;
        }
        let value = read().or(last.and_then(|(_, value)| value));
        *self.0.lock() = Some((now, value));
        value
    }
}

impl LogReader {
    /// Makes a reader that has read nothing. `seed` is a random number.
    #[must_use]
    pub fn new(cache: Option<Cache>, seed: u128) -> Self {
        Self { summaries: Mutex::new(Summaries::new(cache, seed)), ..Self::default() }
    }

    /// Returns a number that changes when what was read may have become void.
    pub fn generation(&self) -> u64 {
        self.summaries.lock().generation
    }

    /// Returns the broker's retention of offsets, on which the summaries rest.
    pub(crate) fn offsets_retention_ms(&self, cluster: &mut Cluster) -> Option<i64> {
        self.offsets_retention_ms.get(cluster.clock().instant(), || offsets_log::broker_retention_ms(cluster))
    }

    /// Provides the summaries of these partitions, and discards those that can no longer be continued.
    pub(super) fn open_summaries(
        &self,
        cluster: &mut Cluster,
        metadata: &Metadata,
        partitions: &[PartitionIndex],
    ) {
        let instant = cluster.clock().instant();
        let premises = Premises {
            cluster_id: metadata.cluster_id.clone(),
            topic_id: metadata.topic(TOPIC).and_then(|topic| topic.id),
            offsets_retention_ms: self.offsets_retention_ms(cluster),
        };

        let now = cluster.clock().now();
        let mut summaries = self.summaries.lock();
        summaries.set_premises(premises);
        let mut pauses = Vec::new();
        for &partition in partitions {
            if let Some(pause_ms) = summaries.open(partition, now) {
                pauses.push((partition, pause_ms));
            }
        }
        drop(summaries);

        // After `delete.retention.ms`, compaction may have removed a tombstone that the summary lacks.
        for (partition, pause_ms) in pauses {
            let retention_ms = self.delete_retention_ms.get(instant, || read_delete_retention_ms(cluster));
            if pause_ms > retention_ms.unwrap_or(ASSUMED_DELETE_RETENTION_MS) {
                self.summaries.lock().discard(partition, now);
            }
        }
    }

    /// Takes the time of the recorder's last step while it has much to read, and otherwise `None`.
    pub(crate) fn note_recorder_behind(&self, at: Option<Instant>) {
        *self.recorder_behind_at.lock() = at;
    }

    pub(super) fn is_recorder_behind(&self, clock: &Clock) -> bool {
        self.recorder_behind_at.lock().is_some_and(|at| clock.since(at) < RECORDER_TIMEOUT)
    }

    /// Waits until the recorder of this process has caught up, if there is one.
    ///
    /// # Errors
    /// [`ClientError::Stopped`].
    pub fn wait_for_recorder(&self, cluster: &Cluster) -> Result<(), ClientError> {
        while self.is_recorder_behind(cluster.clock()) {
            cluster.pause(Duration::from_millis(100))?;
        }
        Ok(())
    }
}

fn read_delete_retention_ms(cluster: &mut Cluster) -> Option<u64> {
    let settings = topics::settings_of_topics(cluster, &[TOPIC]).ok()?.remove(TOPIC)?.ok()?;
    settings.get("delete.retention.ms")?.parse().ok()
}
