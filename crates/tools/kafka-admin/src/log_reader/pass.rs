//! One reading of some partitions, up to the ends that they had in its first answers.
//!
//! A partition whose leader fails is *set aside*. The pass finishes the other partitions first, and then
//! waits for that leader without the fetcher, which the other passes of the process need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::bulk_fetch::{BulkFetcher, Portion, Range};
use milepost_client::{
    ClientError, Clock, Cluster, Deadline, Metadata, Moved, Polled, TopicPartition, offsets,
};
use milepost_model::{Offset, PartitionIndex};

use super::shared::LogReader;
use super::summaries::{Arrival, Summaries};
use crate::offsets_topic::TOPIC;

/// The interval at which a pass that has to wait looks at its stop and its limit.
const WAIT: Duration = Duration::from_millis(50);
/// An answer that is on its way at the limit gets this much longer, so that it need not be fetched again.
const GRACE: Duration = Duration::from_millis(500);
/// On Redpanda, the end of a transaction takes an offset, but no Fetch returns it. This many empty answers in
/// a row show such an end.
const EMPTY_ANSWERS_MIN: u32 = 3;
/// After this many answered rounds without any batch, the broker will not send one.
const FRUITLESS_ROUNDS_MAX: u32 = 20;

/// What a pass does for the summaries of its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Summarize {
    /// Nothing, because nobody will ask for them.
    #[default]
    Never,
    /// It adds the batches that it fetches anyway.
    OnTheWay,
    /// It also fetches what they lack.
    ToEnd,
}

/// What a pass does while the recorder of its process catches up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Turn {
    /// It reads at once, even if the recorder then fetches the same batches.
    #[default]
    Now,
    /// It waits, because the recorder continues the summaries.
    AfterRecorder,
}

/// What a pass reads.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// The partitions, each with the offset from which the caller wants its batches, if it wants any.
    pub starts: BTreeMap<PartitionIndex, Option<Offset>>,
    /// What the pass does for their summaries.
    pub summarize: Summarize,
    /// How long the pass may take.
    pub limit: Option<Duration>,
    /// Whether the pass lets the recorder go first.
    pub turn: Turn,
}

/// How far a pass has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The size of the fetched batches.
    pub bytes: u64,
    /// An estimate of the remaining time.
    pub left: Duration,
}

/// The state of one partition in a pass.
#[derive(Debug, Default)]
struct Cursor {
    /// The next offset for the caller.
    wanted: Option<Offset>,
    end: Option<Offset>,
    /// The offset after the last fetched batch, and the number of records so far.
    reached: Offset,
    records: i64,
    empty_answers: u32,
    leader: Leader,
    error: Option<ClientError>,
}

/// What a pass knows about the leader of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Leader {
    #[default]
    Answering,
    /// Its last Fetch has failed, so the partition is set aside.
    Failed,
    /// The pass has waited for it since then. If the next Fetch fails too, that error is final.
    Awaited,
}

/// A reading in progress. The caller repeats [`Pass::fetch`].
#[derive(Debug)]
pub struct Pass {
    log: Arc<LogReader>,
    cursors: BTreeMap<PartitionIndex, Cursor>,
    summarize: Summarize,
    limit: Option<Duration>,
    /// Whether the pass waits while the recorder catches up, which fetches the same batches.
    yields: bool,
    clock: Clock,
    begun: Instant,
    bytes: usize,
    fruitless_rounds: u32,
}

impl Pass {
    /// Begins a pass. `metadata` is that of `__consumer_offsets`.
    pub fn begin(log: &Arc<LogReader>, cluster: &mut Cluster, metadata: &Metadata, route: Route) -> Self {
        let Route { starts, summarize, limit, turn } = route;
        let clock = cluster.clock().clone();
        let begun = clock.instant();
        if summarize != Summarize::Never && !starts.is_empty() {
            log.open_summaries(cluster, metadata, &Vec::from_iter(starts.keys().copied()));
        }

        // A person may be waiting for the partition of one group, which is little to read twice.
        let yields = turn == Turn::AfterRecorder && starts.len() > 1;
        let cursors = starts
            .into_iter()
            .map(|(partition, wanted)| (partition, Cursor { wanted, ..Cursor::default() }))
            .collect();
        Self {
            log: Arc::clone(log),
            cursors,
            summarize,
            limit,
            yields,
            clock,
            begun,
            bytes: 0,
            fruitless_rounds: 0,
        }
    }

    /// Fetches one round, and returns the batches for the caller, which may begin before the wanted offsets.
    /// Returns `None` once each partition is at its end or has failed, or the time is over.
    ///
    /// # Errors
    /// If no broker answers, or a signal stops the command. [`Pass::errors`] has those of single partitions.
    pub fn fetch(&mut self, cluster: &mut Cluster) -> Result<Option<Polled>, ClientError> {
        let log = Arc::clone(&self.log);
        loop {
            let left = self.limit.map(|limit| limit.saturating_sub(self.clock.since(self.begun)));
            if self.is_over() || left == Some(Duration::ZERO) {
                return Ok(None);
            }
            if cluster.options().stop.is_set() {
                return Err(ClientError::Stopped);
            }
            if self.is_only_set_aside_left() {
                // The wait counts as a round, because callers look for new errors after each round.
                self.await_leaders(cluster)?;
                return Ok(Some(Polled::default()));
            }
            if self.yields && log.is_recorder_behind(&self.clock) {
                cluster.pause(WAIT)?;
                continue;
            }
            let Some(mut fetcher) = log.fetcher.try_lock_for(WAIT) else { continue };

            let give_up = left.map(|left| Deadline::after(&self.clock, left + GRACE));
            if let Some(polled) = self.round(&mut fetcher, cluster, give_up)? {
                return Ok(Some(polled));
            }
            drop(fetcher);
            cluster.pause(WAIT)?;
        }
    }

    /// Whether each partition is at its end or has failed.
    pub(crate) fn is_over(&self) -> bool {
        self.whole().len() + self.errors().count() == self.cursors.len()
    }

    fn set_aside(&self) -> impl Iterator<Item = PartitionIndex> {
        let set_aside = self.cursors.iter().filter(|(_, cursor)| cursor.leader == Leader::Failed);
        set_aside.map(|(partition, _)| *partition)
    }

    fn is_only_set_aside_left(&self) -> bool {
        self.whole().len() + self.errors().count() + self.set_aside().count() == self.cursors.len()
    }

    /// Waits until the partitions that were set aside have leaders that answer, or the client's timeout ends.
    fn await_leaders(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let logs = self.set_aside().map(|partition| TopicPartition::new(TOPIC, partition));
        for (log, bounds) in offsets::bounds(cluster, logs)? {
            let Some(cursor) = self.cursors.get_mut(&log.partition) else { continue };
            cursor.leader = Leader::Awaited;
            // The next Fetch shows whether a permanent error concerns the records too.
            cursor.error = bounds.err().filter(ClientError::is_transient);
        }
        Ok(())
    }

    /// Returns the partitions that were read to their ends.
    #[must_use]
    pub fn whole(&self) -> BTreeSet<PartitionIndex> {
        self.whole_in(&self.log.summaries.lock())
    }

    pub(super) fn whole_in(&self, summaries: &Summaries) -> BTreeSet<PartitionIndex> {
        let mut whole = BTreeSet::new();
        for (&partition, cursor) in &self.cursors {
            if let (Some(position), Some(end), None) =
                (self.position(partition, summaries), cursor.end, &cursor.error)
                && position >= end
                && cursor.leader != Leader::Failed
            {
                whole.insert(partition);
            }
        }
        whole
    }

    /// Returns the partitions that have failed.
    pub fn errors(&self) -> impl Iterator<Item = (PartitionIndex, &ClientError)> {
        self.cursors.iter().filter_map(|(partition, cursor)| Some((*partition, cursor.error.as_ref()?)))
    }

    /// Makes sure that no partition has failed.
    ///
    /// # Errors
    /// The error of the first one.
    pub fn check(&self) -> Result<(), ClientError> {
        self.errors().next().map_or(Ok(()), |(_, error)| Err(error.clone()))
    }

    /// Returns how far the pass has come.
    #[must_use]
    pub fn progress(&self) -> Progress {
        let offsets_left =
            |cursor: &Cursor| cursor.end.map_or(0.0, |end| (end.0 - cursor.reached.0).max(0) as f64);
        let (begun, untouched): (Vec<&Cursor>, Vec<&Cursor>) =
            self.cursors.values().partition(|cursor| cursor.records > 0);
        let read: f64 = begun.iter().map(|cursor| cursor.records as f64).sum();
        let mut unread: f64 = begun.iter().copied().map(offsets_left).sum();

        // Compaction has removed most offsets of an old log, so the other partitions give the better guess.
        let usual = (read + unread) / begun.len().max(1) as f64;
        unread += untouched.into_iter().map(|cursor| offsets_left(cursor).min(usual)).sum::<f64>();
        let seconds = self.clock.since(self.begun).as_secs_f64() * unread / read.max(1.0);
        Progress { bytes: self.bytes as u64, left: Duration::try_from_secs_f64(seconds).unwrap_or_default() }
    }

    /// Returns the offset to fetch next, or `None` while the partition waits for a usable summary.
    fn position(&self, partition: PartitionIndex, summaries: &Summaries) -> Option<Offset> {
        let wanted = self.cursors.get(&partition)?.wanted;
        if self.summarize != Summarize::ToEnd {
            return Some(wanted.unwrap_or_default());
        }
        let next = summaries.get(partition)?.statistics.next;
        Some(wanted.map_or(next, |wanted| wanted.min(next)))
    }

    /// Returns the landmarks to look for, if there are any, and otherwise the records to fetch.
    fn ranges(&self) -> BTreeMap<TopicPartition, Range> {
        let mut summaries = self.log.summaries.lock();
        let whole = self.whole_in(&summaries);
        let mut landmarks = BTreeMap::new();
        let mut records = BTreeMap::new();
        for (&partition, cursor) in &self.cursors {
            if whole.contains(&partition) || cursor.error.is_some() || cursor.leader == Leader::Failed {
                continue;
            }
            let log = TopicPartition::new(TOPIC, partition);
            if let Some(landmark) = summaries.unconfirmed(partition)
                && self.summarize != Summarize::Never
            {
                landmarks.insert(log, landmark.range());
            } else if let Some(from) = self.position(partition, &summaries) {
                records.insert(log, Range { from, bytes: None });
            } else {
                // Another pass has found new premises, and has dropped all summaries.
                summaries.open(partition, self.clock.now());
            }
        }
        if landmarks.is_empty() { records } else { landmarks }
    }

    /// Fetches once from each broker. Returns `None` if all have postponed their answers.
    fn round(
        &mut self,
        fetcher: &mut BulkFetcher,
        cluster: &mut Cluster,
        give_up: Option<Deadline>,
    ) -> Result<Option<Polled>, ClientError> {
        let ranges = self.ranges();
        let mut portions = fetcher.fetch(cluster, &ranges, give_up)?;
        portions.retain(|_, portion| !matches!(portion, Ok(Portion::Postponed)));
        if portions.is_empty() {
            return Ok(None);
        }

        let now = self.clock.now();
        let has_time_to_wait =
            self.limit.is_none_or(|limit| self.clock.since(self.begun) + cluster.options().timeout <= limit);
        let mut arrivals = BTreeMap::new();
        let mut outside = Vec::new();
        for (log, portion) in portions {
            let (Some(range), Some(cursor)) = (ranges.get(&log), self.cursors.get_mut(&log.partition)) else {
                continue;
            };
            let may_wait = has_time_to_wait && cursor.leader != Leader::Awaited;
            cursor.leader = Leader::Answering;
            match portion {
                Err(error) if error.is_transient() && may_wait => cursor.leader = Leader::Failed,
                Err(error) => cursor.error = Some(error),
                Ok(portion) if range.bytes.is_some() => {
                    let found =
                        if let Portion::Batches { fetched, .. } = &portion { Some(fetched) } else { None };
                    self.log.summaries.lock().confirm(log.partition, found, now);
                }
                Ok(Portion::OutOfRange) => outside.push(log),
                Ok(portion) => {
                    self.bytes += portion.size_bytes();
                    if self.summarize != Summarize::Never {
                        self.log.summaries.lock().note_answer(log.partition, range.from, now);
                    }
                    arrivals
                        .extend(cursor.advance(range.from, portion).map(|arrival| (log.partition, arrival)));
                }
            }
        }

        self.fruitless_rounds = if arrivals.is_empty() { self.fruitless_rounds + 1 } else { 0 };
        if self.fruitless_rounds > FRUITLESS_ROUNDS_MAX {
            return Err(ClientError::Incomplete {
                what: "Fetch".to_owned(),
                lacks: format!("the records of {TOPIC}"),
            });
        }
        if self.summarize != Summarize::Never {
            self.log.summaries.lock().take(&arrivals, now);
        }

        let mut polled = Polled { fetched: Vec::new(), moved: self.move_into_logs(cluster, outside)? };
        for (partition, (_, fetched)) in arrivals {
            if let Some(Cursor { wanted: Some(wanted), .. }) = self.cursors.get_mut(&partition)
                && fetched.next_offset() > *wanted
            {
                *wanted = fetched.next_offset();
                polled.fetched.push(fetched);
            } else {
                fetcher.recycle(fetched);
            }
        }
        Ok(Some(polled))
    }

    /// Continues at the start of logs whose first records were deleted. A caller whose offset lies beyond the
    /// end gets an error.
    fn move_into_logs(
        &mut self,
        cluster: &mut Cluster,
        logs: Vec<TopicPartition>,
    ) -> Result<Vec<Moved>, ClientError> {
        let mut moved = Vec::new();
        for (log, bounds) in offsets::bounds(cluster, logs)? {
            let Some(cursor) = self.cursors.get_mut(&log.partition) else { continue };
            let bounds = match bounds {
                Ok(bounds) => bounds,
                Err(error) => {
                    cursor.error = Some(error);
                    continue;
                }
            };
            let start = bounds.start.offset;
            let end = bounds.end.offset;
            cursor.end = None;
            self.log.summaries.lock().fit(log.partition, start, end, self.clock.now());

            let Some(wanted) = cursor.wanted else { continue };
            if wanted > end {
                cursor.error = Some(ClientError::OutOfRange {
                    partition: log.to_string(),
                    asked: wanted.0,
                    start: start.0,
                    end: end.0,
                });
            } else if wanted < start {
                cursor.wanted = Some(start);
                moved.push(Moved { partition: log, from: wanted, to: start });
            }
        }
        Ok(moved)
    }
}

impl Drop for Pass {
    /// Even an interrupted pass spares the next command some work.
    fn drop(&mut self) {
        self.log.summaries.lock().save();
    }
}

impl Cursor {
    /// Notes the answer to a Fetch from an offset, and returns its batches.
    fn advance(&mut self, from: Offset, portion: Portion) -> Option<Arrival> {
        self.reached = from;
        match portion {
            Portion::Batches { fetched, end } => {
                self.end.get_or_insert(end);
                self.reached = fetched.next_offset();
                self.records += fetched.batches().map(|batch| i64::from(batch.record_count())).sum::<i64>();
                self.empty_answers = 0;
                return Some((from, fetched));
            }
            Portion::Empty { end } => {
                self.end.get_or_insert(end);
                self.empty_answers += 1;
                if self.empty_answers >= EMPTY_ANSWERS_MIN {
                    self.end = Some(from);
                }
            }
            Portion::NoRoom { end } => {
                self.end.get_or_insert(end);
            }
            Portion::OutOfRange | Portion::Postponed => {}
        }
        None
    }
}
