//! How far each partition is: what to commit, whether it can be handed over, and whether it is stuck.

use std::collections::HashSet;
use std::mem;
use std::time::{Duration, Instant};

use super::Dispatch;
use super::lane::{Lane, Lease, Phase, Standstill};
use crate::kafka::done::Done;
use crate::kafka::settings::Home;
use crate::kafka::status::{Status, Undone};
use crate::{Counts, Partition, PartitionStatus};

/// How long a hand-over waits for a worker to take the batch that reads the row back. A program that ends may take none.
const READ_BACK_TIMEOUT: Duration = Duration::from_secs(1);

/// What the group should have for a partition.
pub(crate) struct Entry {
    pub(crate) lease: Lease,
    pub(crate) offset: i64,
    pub(crate) metadata: String,
    /// Whether the metadata had room for all finished records.
    is_whole: bool,
    is_committed: bool,
}

impl Dispatch {
    pub(crate) fn status(&self) -> Status {
        let partitions = self.lanes.iter().filter_map(|(partition, lane)| {
            let committed = lane.committed.as_ref().map(|(offset, _)| *offset);
            Some(PartitionStatus { committed, ..self.tracker.status(partition)? })
        });
        let stuck = self.lanes.iter().filter(|(_, lane)| lane.standstill.is_stuck);
        let Counts { commits_begun, commits_confirmed, .. } = self.totals.counts;
        Status {
            partitions: partitions.collect(),
            draining_partitions: self.lanes.values().filter(|lane| lane.phase == Phase::Draining).count(),
            stuck_partitions: stuck.map(|(partition, _)| partition.clone()).collect(),
            held_bytes: self.lanes.values().map(|lane| lane.held_bytes).sum(),
            counts: Counts { commits_begun, commits_confirmed, ..self.tracker.counts() },
            ..self.totals.clone()
        }
    }

    /// Takes the positions of the client, which pass the markers of transactions. All records before them must be delivered.
    pub(crate) fn catch_up(&mut self, positions: &[(Partition, Option<i64>)], now: Instant) {
        // After an error the client may have passed a record that was not delivered.
        let is_sound = !matches!(self.outcome, Some(Err(_)));
        for (partition, position) in positions {
            if let Some(position) = position.filter(|_| is_sound && self.expected(partition).is_some()) {
                self.tracker
                    .skip_to(partition, position, None)
                    .expect("a partition that is read is assigned");
            }
            self.check_row(partition, now);
        }
    }

    fn entry(&self, lane: &Lane) -> Option<Entry> {
        let partition = &lane.lease.partition;
        let (offset, (metadata, is_whole)) = match self.home {
            Home::Database { mark } => (lane.read_back?, (mark.to_owned(), true)),
            Home::Group => {
                let window = self.tracker.window(partition)?;
                let (offset, expected) = (window.status(partition).position?, window.expected()?);
                let mut done = Done { ranges: window.finished_ranges(), newest_ms: lane.inherited.newest_ms };
                let unread = lane.inherited.ranges.iter().map(|range| range.start.max(expected)..range.end);
                done.ranges.extend(unread.filter(|range| !range.is_empty()));
                (offset, done.encode(&self.group, partition, offset, self.max_metadata_bytes))
            }
        };
        let is_committed = lane.committed.as_ref().is_some_and(|it| it.0 == offset && it.1 == metadata);
        Some(Entry { lease: lane.lease.clone(), offset, metadata, is_whole, is_committed })
    }

    pub(crate) fn uncommitted(&self) -> Vec<Entry> {
        self.lanes.values().filter_map(|lane| self.entry(lane)).filter(|entry| !entry.is_committed).collect()
    }

    /// The assignments for which the group is known to have had an offset.
    pub(crate) fn with_offset(&self) -> Vec<Lease> {
        self.lanes.values().filter(|lane| lane.committed.is_some()).map(|lane| lane.lease.clone()).collect()
    }

    /// The progress may be that of a deleted topic, and would skip records of a new one with its name.
    pub(crate) fn offset_deleted(&mut self, lease: &Lease, now: Instant) {
        if self.lane(lease).is_none() {
            return;
        }
        let partition = &lease.partition;
        let text = format!(
            "the group has lost its offset of {partition}, as when the topic is deleted; the consumer forgets its progress there"
        );
        self.totals.alarm(text, now);
        self.has_deleted_offsets = true;
        if lease.is_ending() { self.revoke(partition) } else { self.assign(partition, now) }
    }

    pub(crate) fn confirm(&mut self, entries: Vec<Entry>) {
        self.totals.counts.commits_confirmed += 1;
        for entry in entries {
            if let Some(lane) = self.lane(&entry.lease) {
                lane.committed = Some((entry.offset, entry.metadata));
            }
        }
    }

    pub(crate) fn is_committed(&self, partitions: &[Partition]) -> bool {
        partitions.iter().filter_map(|it| self.entry(self.lanes.get(it)?)).all(|entry| entry.is_committed)
    }

    /// Whether draining partitions have all their work back.
    pub(crate) fn is_drained(&mut self, partitions: &[Partition], now: Instant) -> bool {
        partitions.iter().for_each(|partition| self.check_row(partition, now));
        partitions.iter().filter_map(|it| self.lanes.get(it)).all(|lane| lane.in_work == 0)
            && !self.ready.iter().any(|job| job.lease.is_ending() && now < job.due + READ_BACK_TIMEOUT)
    }

    /// Ends the assignments, and returns what their next owner repeats.
    pub(crate) fn give_up(&mut self, partitions: &[Partition]) -> Undone {
        let mut undone = Undone::default();
        for partition in partitions {
            let Some(lane) = self.lanes.get(partition) else { continue };
            undone.in_work += lane.in_work;
            if self.home == Home::Group
                && self.entry(lane).is_some_and(|it| !(it.is_committed && it.is_whole))
            {
                undone.uncommitted.push(partition.clone());
            }
            self.revoke(partition);
        }
        undone
    }

    /// Warns once of each position that stands still although its partition has work.
    pub(crate) fn find_stuck(&mut self, now: Instant) {
        // A record that waits for its turn in a moving queue is a backlog. A restart by a health check would not help it.
        let is_moving = mem::take(&mut self.has_finished_work);
        let queued = self.ready.iter().filter(|job| is_moving && job.is_fresh());
        let queued: HashSet<_> = queued.map(|job| (&job.lease.partition, job.offset())).collect();
        for (partition, lane) in &mut self.lanes {
            let (position, oldest) =
                self.tracker.status(partition).map_or((None, None), |it| (it.position, it.oldest));
            let stored = if self.home == Home::Group { position } else { lane.read_back };
            let standstill = &mut lane.standstill;
            let is_held = oldest.as_ref().is_some_and(|it| !queued.contains(&(partition, Some(it.offset))));
            let has_work = position.is_none() || is_held || standstill.has_failed;
            if stored != standstill.position || !has_work || self.totals.is_paused {
                *standstill = Standstill::new(stored, now);
                continue;
            }
            let age = now.saturating_duration_since(standstill.since);
            if age < self.options.stuck_after || mem::replace(&mut standstill.is_stuck, true) {
                continue;
            }
            let why = match oldest {
                _ if standstill.has_failed => "its transactions fail or are rolled back".to_owned(),
                Some(it) => format!(
                    "the record at offset {} is unfinished, and holds back {} records",
                    it.offset, it.records_behind
                ),
                None if lane.phase == Phase::Claiming => "no transaction has claimed its row".to_owned(),
                None => "the brokers have not said where it starts".to_owned(),
            };
            self.totals.alarm(format!("{partition} has stood still for {} s: {why}", age.as_secs()), now);
        }
    }
}
