//! The one reader of `__consumer_offsets` in a process.
//!
//! A [`LogReader`] keeps a *summary* of each partition: the [`Ledger`] of its groups, and its events. It has
//! no thread. A caller that needs the log makes a [`Pass`], which fetches from where the summaries are to the
//! present ends. So the first pass reads the log, and each later one only what is new. Passes take turns
//! round by round, which leaves one Fetch in flight for each broker.
//!
//! A pass can also hand its batches to the caller, and continue the summaries on the way. For example, an
//! undo reads its group's partition for the history. Its plan then asks when the offsets expire, and that
//! pass finds the summary at the end already. In the same way, a recorder reads for the checks beside it.
//!
//! Summaries outlast the process in a [`Cache`]. A pass uses none before the cluster has answered its own
//! Fetch for that partition, so a summary shows nobody more than the log would.

mod cache;
mod pass;
mod shared;
mod summaries;
mod summary;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{ClientError, Cluster, Metadata, TopicPartition};
use milepost_history::{Evidence, Query, Rank, Reader};
use milepost_model::{Offset, PartitionIndex, Timestamp};

use crate::history::offsets_log::{self, Ends};
use crate::ledger::{Ledger, LedgerBuilder};
use crate::offsets_topic::{OffsetsTopic, TOPIC};
use crate::reason::Reason;
pub use cache::Cache;
pub use pass::{Pass, Progress, Route, Summarize, Turn};
pub use shared::LogReader;

/// What a pass has found in the partitions that it has read to their ends.
#[derive(Debug, Default)]
pub struct LedgerRead {
    /// The statistics of their groups.
    pub ledger: Ledger,
    /// These partitions.
    pub whole: BTreeSet<PartitionIndex>,
    /// The number of partitions for which the time was too short.
    pub unfinished: usize,
    /// The number of partitions that have failed, although the user may read them.
    pub failed: usize,
    /// Whether a signal has ended the reading.
    pub is_stopped: bool,
    /// What else could not be read, and why.
    pub unseen: Vec<(String, Reason)>,
    topic: Option<OffsetsTopic>,
    /// The chunks with the events of each whole partition, unless it has too many.
    events: BTreeMap<PartitionIndex, Vec<Vec<u8>>>,
}

impl LedgerRead {
    /// Returns why the ledger may lack records.
    #[must_use]
    pub fn problem(&self) -> Option<Reason> {
        if let Some((_, reason)) = self.unseen.first() {
            return Some(reason.clone());
        }
        if self.unfinished == 0 {
            return None;
        }
        Some(Reason::incomplete(format!("{TOPIC} takes too long to read")))
    }

    /// Returns the events, such as resets and expiries, as a source that covers the time up to `until`.
    #[must_use]
    pub fn evidence(&self, query: Query, until: Timestamp) -> Evidence {
        let mut reader = Reader::new(query);
        let mut is_cut = self.events.len() < self.whole.len();
        for chunk in self.events.values().flatten() {
            is_cut |= reader.take(chunk).is_err();
        }
        if is_cut {
            reader.note_cut();
        }
        Evidence::new(Rank::Log, reader, Some(until))
    }

    /// Whether the reading has all that the log has of this group's events.
    #[must_use]
    pub fn has_events_of(&self, group: &str) -> bool {
        self.topic.is_some_and(|topic| self.events.contains_key(&topic.partition_of(group)))
    }

    /// Notes what a pass over this many partitions has missed.
    fn note_misses(&mut self, pass: &Pass, partition_count: usize) {
        self.unfinished = partition_count - self.whole.len() - pass.errors().count();
        for (partition, error) in pass.errors() {
            self.unseen.push((TopicPartition::new(TOPIC, partition).to_string(), Reason::from(error)));
            // A refusal, such as a missing permission, applies to all partitions.
            if error.code().is_some() && !error.is_transient() {
                break;
            }
            self.failed += 1;
        }
        self.unseen.extend(self.ledger.problems().into_iter().map(|reason| (TOPIC.to_owned(), reason)));
    }
}

impl LogReader {
    /// Reads these partitions to their ends, for at most `limit`, or until a signal.
    ///
    /// # Errors
    /// If no broker answers, or the topic is unusable.
    pub fn read(
        self: &Arc<Self>,
        cluster: &mut Cluster,
        partitions: &BTreeSet<PartitionIndex>,
        limit: Option<Duration>,
        turn: Turn,
        on_progress: &dyn Fn(Progress),
    ) -> Result<LedgerRead, ClientError> {
        if partitions.is_empty() {
            return Ok(LedgerRead::default());
        }
        let metadata = cluster.metadata(Some(&[TOPIC]))?;
        let topic = OffsetsTopic::in_metadata(cluster, &metadata)?;
        let starts = partitions.iter().map(|partition| (*partition, None)).collect();
        let route = Route { starts, summarize: Summarize::ToEnd, limit, turn };
        let mut pass = Pass::begin(self, cluster, &metadata, route);

        loop {
            let is_stopped = match pass.fetch(cluster) {
                Ok(Some(_)) => {
                    on_progress(pass.progress());
                    continue;
                }
                Ok(None) => false,
                Err(ClientError::Stopped) => true,
                Err(error) => return Err(error),
            };
            let mut read = LedgerRead { is_stopped, ..self.collect(&pass, topic) };
            read.note_misses(&pass, partitions.len());
            // Another thread may just have discarded a summary.
            if read.unfinished == 0 || limit.is_some() || is_stopped {
                return Ok(read);
            }
        }
    }

    fn collect(&self, pass: &Pass, topic: OffsetsTopic) -> LedgerRead {
        let summaries = self.summaries.lock();
        let mut read =
            LedgerRead { whole: pass.whole_in(&summaries), topic: Some(topic), ..LedgerRead::default() };
        for &partition in &read.whole {
            let Some(summary) = summaries.get(partition) else { continue };
            read.ledger
                .add(partition, &summary.statistics.ledger, |group| topic.partition_of(group) == partition);
            read.events.extend(summary.events().map(|chunks| (partition, chunks.to_vec())));
        }
        read
    }

    /// Returns a ledger of only the records from these offsets on, as far as they were read within `limit`.
    ///
    /// # Errors
    /// If no broker answers, or a signal stops the command.
    pub fn read_from(
        self: &Arc<Self>,
        cluster: &mut Cluster,
        starts: &BTreeMap<TopicPartition, Offset>,
        limit: Option<Duration>,
    ) -> Result<LedgerRead, ClientError> {
        let mut pass = self.plain_pass(cluster, starts.iter(), limit);
        let mut builders: BTreeMap<PartitionIndex, LedgerBuilder> = BTreeMap::new();
        while let Some(polled) = pass.fetch(cluster)? {
            for fetched in &polled.fetched {
                let all_entries: usize = builders.values().map(|builder| builder.entries).sum();
                let builder = builders.entry(fetched.partition().partition).or_default();
                builder.entries_elsewhere = all_entries - builder.entries;
                for batch in fetched.batches() {
                    builder.take(&batch);
                }
            }
        }

        let mut read = LedgerRead { whole: pass.whole(), ..LedgerRead::default() };
        for (partition, builder) in &builders {
            read.ledger.add(*partition, builder, |_| true);
        }
        read.note_misses(&pass, starts.len());
        Ok(read)
    }

    /// Begins a pass that leaves the summaries alone, and so needs no metadata.
    pub fn plain_pass<'a>(
        self: &Arc<Self>,
        cluster: &mut Cluster,
        starts: impl Iterator<Item = (&'a TopicPartition, &'a Offset)>,
        limit: Option<Duration>,
    ) -> Pass {
        let starts = starts.map(|(log, start)| (log.partition, Some(*start))).collect();
        Pass::begin(self, cluster, &Metadata::default(), Route { starts, limit, ..Route::default() })
    }

    /// Fails unless the user may read the topic. A Fetch at the end of one partition shows that.
    pub(crate) fn check_right(
        self: &Arc<Self>,
        cluster: &mut Cluster,
        ends: &Ends,
    ) -> Result<(), ClientError> {
        let mut pass = self.plain_pass(cluster, ends.iter().take(1), None);
        while pass.fetch(cluster)?.is_some() {}
        pass.check()
    }

    /// Fails unless the user may read the topic, or no group has created it yet.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub fn check_readable(self: &Arc<Self>, cluster: &mut Cluster) -> Result<(), ClientError> {
        let metadata = cluster.metadata(Some(&[TOPIC]))?;
        let ends = offsets_log::ends(cluster, &metadata, None)?;
        self.check_right(cluster, &ends)
    }
}
