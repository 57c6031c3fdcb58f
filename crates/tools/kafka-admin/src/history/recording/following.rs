//! Follows `__consumer_offsets`, and passes its batches to the recorder.
//!
//! It makes one pass after the other to the ends of the partitions. Before some of them it sets a *mark*: it
//! checks the cluster, and notes the time. After such a pass, the recorder has every commit until that time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{ClientError, Cluster, Metadata, Polled};
use milepost_history::TopicPartition;
use milepost_model::{Instant, Timestamp};

use super::durable_recorder::DurableRecorder;
use super::{Host, StepError, fetching};
use crate::collect::GROUPS_AT_ONCE;
use crate::history::offsets_log::{self, Ends};
use crate::log_reader::{LogReader, Pass, Route, Summarize};

/// The pause before a pass without a mark. Brokers would otherwise answer one Fetch for each commit.
const PASS_PAUSE: Duration = Duration::from_millis(350);
/// A pass that goes on after this many bytes is catching up.
const FAR_BEHIND_BYTES: u64 = 1 << 20;
/// The least time between two requests for the ends of the partitions.
const MARK_INTERVAL_MS: u64 = 1_000;

/// Offsets that the recorder knows and the cluster lacks, by group.
type Missing = BTreeMap<String, BTreeSet<TopicPartition>>;

#[derive(Default)]
pub(super) struct Following {
    log: Arc<LogReader>,
    summarize: Summarize,
    /// The metadata and the ends of the partitions at the last mark.
    metadata: Metadata,
    ends: Ends,
    pass: Option<Pass>,
    /// The time of the mark before the present pass, if it has one.
    mark: Option<Timestamp>,
    next_mark: Instant,
    /// Whether the offsets were compared with the cluster since the start, and since compaction last removed
    /// unread records.
    is_compared: bool,
    /// The offsets that the cluster lacked at the previous mark.
    missing: Missing,
}

impl Following {
    pub(super) fn new(log: &Arc<LogReader>, summarize: Summarize) -> Self {
        Self { log: Arc::clone(log), summarize, ..Self::default() }
    }

    pub(super) fn is_far_behind(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.progress().bytes >= FAR_BEHIND_BYTES)
    }

    /// Fetches once, and passes the batches to the recorder. After an error, the next step begins with a new
    /// mark.
    pub(super) fn step(
        &mut self,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &mut dyn Host,
    ) -> Result<(), StepError> {
        let Err(failure) = self.follow(durable, cluster, host) else { return Ok(()) };
        self.pass = None;
        self.mark = None;
        self.next_mark = Instant::default();

        match failure {
            // The user has lost the right to read the topic, so a new session must poll.
            StepError::Reading(error) if offsets_log::is_hidden(&error) => Err(StepError::Changed),
            // The partition has lost records. The next mark will show that, and restart the partition.
            StepError::Reading(ClientError::OutOfRange { .. }) => Ok(cluster.pause(PASS_PAUSE)?),
            failure => Err(failure),
        }
    }

    /// Fetches once, and tells the recorder if that ends a pass with a mark.
    fn follow(
        &mut self,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &mut dyn Host,
    ) -> Result<(), StepError> {
        let mut pass = match self.pass.take() {
            Some(pass) => pass,
            None => self.begin_pass(durable, cluster, host)?,
        };
        if let Some(polled) = pass.fetch(cluster)? {
            // The first batches raise many questions, and the checks must not read ahead meanwhile.
            if pass.progress().bytes >= FAR_BEHIND_BYTES {
                self.log.note_recorder_behind(Some(cluster.clock().instant()));
            }
            self.take_batches(&polled, durable, cluster, host)?;
        }
        pass.check()?;
        if !pass.is_over() {
            self.pass = Some(pass);
            return Ok(());
        }

        if let Some(time) = self.mark.take() {
            durable.caught_up(cluster, time);
            self.note_unseen_removals(durable, cluster, host)?;
        }
        Ok(())
    }

    fn begin_pass(
        &mut self,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &dyn Host,
    ) -> Result<Pass, StepError> {
        if self.next_mark <= host.now().monotonic {
            self.set_mark(durable, cluster, host)?;
        } else {
            cluster.pause(PASS_PAUSE)?;
        }
        let starts =
            self.ends.keys().map(|log| (log.partition, Some(durable.recorder.next_offset(log.partition))));
        let route = Route { starts: starts.collect(), summarize: self.summarize, ..Route::default() };
        Ok(Pass::begin(&self.log, cluster, &self.metadata, route))
    }

    /// Finds the present partitions, restarts the truncated ones, and notes the time.
    fn set_mark(
        &mut self,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &dyn Host,
    ) -> Result<(), StepError> {
        let metadata = durable.checked_metadata(cluster)?;
        durable.watch_starts(cluster, host)?;
        let now = host.now();
        let ends = offsets_log::ends(cluster, &metadata, None)?;

        // A broker that has just started may not know the topic yet. If the recorder knows groups, a missing
        // topic is thus an error.
        if ends.is_empty() && durable.recorder.groups().next().is_some() {
            metadata.existing_topic(offsets_log::TOPIC)?;
        }

        offsets_log::restart_truncated(&mut durable.recorder, &ends, now.wall);
        self.metadata = metadata;
        self.ends = ends;
        self.mark = Some(now.wall);
        self.next_mark = now.monotonic.plus_ms(MARK_INTERVAL_MS);
        Ok(())
    }

    /// Passes the fetched batches to the recorder.
    fn take_batches(
        &mut self,
        polled: &Polled,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &mut dyn Host,
    ) -> Result<(), StepError> {
        let now = host.now().wall;
        for fetched in &polled.fetched {
            let source = fetched.partition().partition;
            for batch in fetched.batches() {
                // If compaction has removed records before this batch or from it, tombstones may have been
                // among them.
                let follows_gap = batch.base_offset() > durable.recorder.next_offset(source);
                let lacks_records = batch.record_count() <= batch.last_offset_delta();
                if follows_gap || lacks_records {
                    self.is_compared = false;
                }

                durable
                    .with_context(cluster, |recorder, context| recorder.take(source, &batch, now, context));
                durable.store_if_full(host)?;
            }
        }
        Ok(())
    }

    /// Tells the recorder of removed offsets whose tombstones compaction has dropped. It finds them by
    /// comparing the recorder with the cluster. An offset must be missing at two marks in a row, because at
    /// the first its tombstone may still be on the way.
    fn note_unseen_removals(
        &mut self,
        durable: &mut DurableRecorder,
        cluster: &mut Cluster,
        host: &mut dyn Host,
    ) -> Result<(), StepError> {
        let suspects: Vec<Arc<str>> = self.missing.keys().map(|group| group.as_str().into()).collect();
        for (group, missing_now) in find_missing(durable, cluster, &suspects)? {
            let Some(missing_before) = self.missing.get(&group) else { continue };
            let removed: Vec<TopicPartition> = missing_now.intersection(missing_before).cloned().collect();
            let time = host.now().wall;
            durable.with_context(cluster, |recorder, context| {
                recorder.note_removed(&group, &removed, time, context);
            });
            durable.store_if_full(host)?;
        }
        self.missing.clear();

        if !self.is_compared {
            let all_groups: Vec<Arc<str>> = durable.recorder.groups().cloned().collect();
            self.missing = find_missing(durable, cluster, &all_groups)?;
            self.is_compared = true;
        }
        Ok(())
    }
}

/// Returns the offsets of these groups that the recorder knows and the cluster lacks.
fn find_missing(
    durable: &mut DurableRecorder,
    cluster: &mut Cluster,
    groups: &[Arc<str>],
) -> Result<Missing, ClientError> {
    let mut missing = Missing::new();
    for part in groups.chunks(GROUPS_AT_ONCE) {
        let names: Vec<&str> = part.iter().map(|name| &**name).collect();
        for (group, found) in fetching::positions(cluster, &mut durable.recorder, &names)?.positions {
            let found = match found {
                Ok(found) => found,
                Err(error) if error.is_transient() => return Err(error),
                // A group that the user may not describe cannot be compared.
                Err(_) => continue,
            };

            let known = durable.recorder.positions(&group).into_keys();
            let partitions: BTreeSet<TopicPartition> =
                known.filter(|partition| !found.contains_key(partition)).collect();
            if !partitions.is_empty() {
                missing.insert(group, partitions);
            }
        }
    }
    Ok(missing)
}
