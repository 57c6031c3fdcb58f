//! When the topics of a cluster delete records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, TopicPartition, stamps, topics};
use milepost_kafka_admin::forecast::Deletion;
use milepost_kafka_admin::{GroupFacts, PartitionFacts};
use milepost_model::Offset;

/// For how long settings count. A refused request is repeated less often, because the cluster logs each one.
const RENEWAL: Duration = Duration::from_secs(60);
const RENEWAL_AFTER_REFUSAL: Duration = Duration::from_secs(900);

/// The most topics whose records one poll samples for their size.
const SAMPLES_MAX: usize = 64;

/// When a topic deletes records. `None` is unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Retention {
    pub(super) deletion: Option<Deletion>,
    pub(super) bytes_per_offset: Option<f64>,
}

/// By topic, each with the time until which it counts.
#[derive(Default)]
pub(super) struct Retentions(BTreeMap<Arc<str>, (Retention, Instant)>);

impl Retentions {
    pub(super) fn of(&self, topic: &str) -> Retention {
        self.0.get(topic).map(|(retention, _)| *retention).unwrap_or_default()
    }

    pub(super) fn forget_old(&mut self) {
        self.0.retain(|_, (_, until)| Instant::now() < *until);
    }

    /// A topic whose settings the user may not read stays unknown until the next renewal.
    pub(super) fn learn(&mut self, cluster: &mut Cluster, groups: &[GroupFacts]) -> Result<(), ClientError> {
        let partitions = || groups.iter().flat_map(|group| &group.partitions).filter(|one| one.log.is_ok());
        let new: BTreeSet<&str> = partitions()
            .map(|one| &*one.partition.topic)
            .filter(|topic| !self.0.contains_key(*topic))
            .collect();
        let mut samples: BTreeMap<TopicPartition, Offset> = BTreeMap::new();
        for (topic, settings) in topics::settings_of_topics(cluster, &Vec::from_iter(new))? {
            let is_refused =
                settings.as_ref().is_err_and(|error| error.code().is_some() && !error.is_transient());
            let mut until = Instant::now() + if is_refused { RENEWAL_AFTER_REFUSAL } else { RENEWAL };
            let deletion = settings.ok().as_ref().and_then(Deletion::of);
            let needs_sample = deletion.is_some_and(|deletion| deletion.above_bytes.is_some());
            if needs_sample && samples.len() >= SAMPLES_MAX {
                // The next poll samples it.
                until = Instant::now();
            } else if needs_sample {
                let newest = |one: &PartitionFacts| {
                    let log =
                        one.log.as_ref().ok().filter(|log| {
                            *one.partition.topic == topic && log.start.offset < log.end.offset
                        })?;
                    Some((one.partition.clone(), Offset(log.end.offset.0 - 1)))
                };
                samples.extend(partitions().find_map(newest));
            }
            self.0.insert(topic.into(), (Retention { deletion, bytes_per_offset: None }, until));
        }
        for (one, sample) in stamps::sizes_at(cluster, &samples)? {
            if let (Some((retention, _)), Ok(Some((bytes, offsets @ 1..)))) =
                (self.0.get_mut(&one.topic), sample)
            {
                retention.bytes_per_offset = Some(bytes as f64 / offsets as f64);
            }
        }
        Ok(())
    }
}
