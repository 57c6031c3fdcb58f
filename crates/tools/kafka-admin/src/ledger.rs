//! Statistics of all groups from the log of committed offsets: the time and the number of commits of each partition, and
//! whether the offset has moved. The caller passes the log batch by batch. The memory depends on the number of partitions.
//!
//! The log is compacted, so it may have fewer commits than were made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_batch::{BatchError, BatchView};
use milepost_client::TopicPartition;
use milepost_doctor::{CommitFacts, LogFacts};
use milepost_history::settled::{Open, Written};
use milepost_model::{Generation, Offset, PartitionIndex, Timestamp};
use milepost_records::offsets::Record;
use milepost_records::offsets::consumer_group::ConsumerGroupPart;

use crate::outside::Series;
use crate::trace::{Trace, Traces};

/// The maximum number of offsets that are kept; a million need some two hundred megabytes. Further ones are counted and dropped.
const POSITIONS_MAX: usize = 1_000_000;
const MINUTE_MS: i64 = 60_000;

/// Facts about a classic group from its own records.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rounds {
    generation: Option<Generation>,
    /// The time at which it became empty, if it is empty.
    pub(crate) empty_since: Option<Timestamp>,
    /// The number of rebalances since one of its offsets last moved forward.
    pub(crate) without_progress: u32,
    /// Whether it has had members. Otherwise each offset expires by the time of its commit.
    has_protocol: bool,
}

/// The statistics. An offset counts when its partition of the log was read to the end.
#[derive(Debug, Default)]
pub struct Ledger {
    positions: BTreeMap<Arc<str>, BTreeMap<TopicPartition, Box<Line>>>,
    held: usize,
    left_out: usize,
    rounds: BTreeMap<Arc<str>, Rounds>,
    /// A series outlives the deletion of its group, as its consumer does.
    series: BTreeMap<Arc<str>, Series>,
    traces: Traces,
    /// For the groups with a trace: the last removal in each partition that has no offset now.
    removals: BTreeMap<Arc<str>, BTreeMap<TopicPartition, Removal>>,
    open: Open<Entry>,
    logs: BTreeMap<PartitionIndex, LogFacts>,
}

#[derive(Debug)]
struct Entry {
    place: Written,
    group: Arc<str>,
    what: What,
}

#[derive(Debug)]
enum What {
    Committed {
        partition: TopicPartition,
        offset: Offset,
        expires: Option<Timestamp>,
    },
    Removed {
        partition: TopicPartition,
    },
    Shared {
        generation: Generation,
        members: Vec<Arc<str>>,
        since: Option<Timestamp>,
        has_protocol: bool,
    },
    /// A record about the members of a consumer group (KIP-848).
    Members,
    /// The same, if it says whether a member is there.
    Member {
        id: Arc<str>,
        is_present: bool,
    },
    Gone,
}

#[derive(Debug)]
struct Line {
    facts: CommitFacts,
    /// The minute of the last commit, and the number of commits in it.
    minute: (i64, u32),
    /// What its offset has replaced.
    replaced: Option<Replaced>,
}

/// What a partition had before its present offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// Another offset.
    Offset(Offset),
    /// None, because the one before had been removed.
    Removal,
}

/// The tombstone of an offset.
#[derive(Debug)]
struct Removal {
    time: Timestamp,
    /// The last commit before it, if the log still has that.
    commit: Option<CommitFacts>,
    /// Since when its classic group had been empty.
    empty_since: Option<Timestamp>,
}

impl Removal {
    fn was_due(&self, retention_ms: i64) -> bool {
        let Some(commit) = self.commit else { return false };
        let by_retention = self.empty_since.unwrap_or(commit.last).plus_ms(retention_ms);
        self.time >= commit.expires.unwrap_or(by_retention)
    }
}

impl Ledger {
    /// A ledger that also keeps a [`Trace`] of these groups.
    #[must_use]
    pub fn tracing(groups: impl IntoIterator<Item = String>) -> Self {
        Self { traces: Traces::of(groups), ..Self::default() }
    }

    /// The trace of a group, if it was asked for.
    #[must_use]
    pub fn trace(&self, group: &str) -> Option<&Trace> {
        self.traces.get(group)
    }

    /// Adds the next batch of a partition of the log.
    ///
    /// # Errors
    /// If the batch cannot be decompressed, or a record in it is malformed.
    pub fn take(&mut self, log: PartitionIndex, batch: &BatchView<'_>) -> Result<(), BatchError> {
        let of_log = self.logs.entry(log).or_default();
        of_log.partition = log;
        of_log.bytes += u64::try_from(batch.size_bytes()).unwrap_or(u64::MAX);
        let (mut records, mut unreadable) = (0, None);
        let mut settled = Vec::new();
        let outcome = self.open.take(
            log,
            batch,
            |place, record| {
                records += 1;
                if record.is_none() {
                    unreadable = Some(place.offset);
                }
                entry(place, record?)
            },
            |entry| settled.push(entry),
        );
        of_log.records += records;
        if unreadable.is_some() {
            of_log.unreadable += 1;
            of_log.last_unreadable = unreadable;
        }
        for entry in settled {
            self.settle(entry);
        }
        outcome
    }

    fn settle(&mut self, entry: Entry) {
        let Entry { place, group, what } = entry;
        match what {
            What::Committed { partition, offset, expires } => {
                let lines = self.positions.entry(Arc::clone(&group)).or_default();
                if !lines.contains_key(&partition) && self.held == POSITIONS_MAX {
                    self.left_out += 1;
                    return;
                }
                if lines.get(&partition).is_none_or(|line| line.facts.offset != offset) {
                    self.traces.note_move(&group, &partition, place.time, offset);
                }
                let was_removed =
                    self.removals.get_mut(&group).and_then(|removals| removals.remove(&partition)).is_some();
                let line = lines.entry(partition).or_insert_with(|| {
                    self.held += 1;
                    let replaced = was_removed.then_some(Replaced::Removal);
                    Box::new(Line { facts: CommitFacts::first(offset, place.time), minute: (0, 0), replaced })
                });
                let has_room = self.series.len() < POSITIONS_MAX || self.series.contains_key(&group);
                let is_renewal = expires.is_some() && offset == line.facts.offset;
                if offset >= line.facts.offset && has_room && !is_renewal {
                    self.series.entry(Arc::clone(&group)).or_default().add(place.time);
                }
                let is_empty = self.rounds.get(&group).is_some_and(|rounds| rounds.empty_since.is_some());
                if line.commit(offset, place.time, expires, is_empty) {
                    self.rounds.entry(group).or_default().without_progress = 0;
                }
            }
            What::Removed { partition } => self.remove(group, partition, place.time),
            What::Shared { generation, members, since, has_protocol } => {
                let has_members = !members.is_empty();
                self.traces
                    .note_members(&group, place.time, |present| *present = members.into_iter().collect());
                self.series.remove(&group);
                let rounds = self.rounds.entry(group).or_default();
                if has_members && rounds.generation != Some(generation) {
                    rounds.without_progress += u32::from(rounds.generation.is_some());
                }
                rounds.generation = Some(generation);
                rounds.has_protocol = has_protocol;
                rounds.empty_since = since.filter(|_| !has_members);
            }
            What::Members => drop(self.series.remove(&group)),
            What::Member { id, is_present } => {
                self.series.remove(&group);
                self.traces.note_members(&group, place.time, |present| {
                    if is_present {
                        present.insert(id);
                    } else {
                        present.remove(&id);
                    }
                });
            }
            What::Gone => drop(self.rounds.remove(&group)),
        }
    }

    fn remove(&mut self, group: Arc<str>, partition: TopicPartition, time: Timestamp) {
        let line = self.positions.get_mut(&group).and_then(|lines| lines.remove(&partition));
        if line.is_some() {
            self.held -= 1;
        }
        self.traces.note_removal(&group, &partition);
        if self.traces.get(&group).is_some() {
            let removal =
                Removal { time, commit: line.map(|line| line.facts), empty_since: self.empty_since(&group) };
            self.removals.entry(group).or_default().insert(partition, removal);
        }
    }

    /// The offsets of a group with a trace that have certainly expired. A deletion leaves the same tombstones, but it also takes offsets
    /// that are not due yet. So all that were removed at one time must have been due.
    #[must_use]
    pub fn expired(&self, group: &str, retention_ms: i64) -> BTreeMap<TopicPartition, Offset> {
        let Some(removals) = self.removals.get(group) else { return BTreeMap::new() };
        let deletions: BTreeSet<Timestamp> = removals
            .values()
            .filter(|removal| !removal.was_due(retention_ms))
            .map(|removal| removal.time)
            .collect();
        let expired = removals.iter().filter(|(_, removal)| !deletions.contains(&removal.time));
        expired.filter_map(|(partition, removal)| Some((partition.clone(), removal.commit?.offset))).collect()
    }

    /// What the present offset of a partition has replaced. Only a group with a trace has [`Replaced::Removal`].
    #[must_use]
    pub fn replaced(&self, group: &str, partition: &TopicPartition) -> Option<Replaced> {
        self.positions.get(group)?.get(partition)?.replaced
    }

    /// Since when a classic group that has had members is empty. The expiry of its offsets counts from then.
    #[must_use]
    pub fn empty_since(&self, group: &str) -> Option<Timestamp> {
        let rounds = self.rounds(group);
        rounds.empty_since.filter(|_| rounds.has_protocol)
    }

    /// The last commits of a group.
    pub fn commits(&self, group: &str) -> impl Iterator<Item = &CommitFacts> {
        self.positions.get(group).into_iter().flat_map(BTreeMap::values).map(|line| &line.facts)
    }

    /// Whether somebody outside has committed for a group more than once, the last time at `since` or later.
    #[must_use]
    pub fn is_committing(&self, group: &str, since: Timestamp) -> bool {
        self.series.get(group).is_some_and(|series| series.has_repeated_since(since))
    }

    /// Whether the log has had a commit of this group.
    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.positions.contains_key(group)
    }

    /// When a group without members last committed an offset or had a member, as far as it is known.
    #[must_use]
    pub fn last_use(&self, group: &str) -> Option<Timestamp> {
        let commits = self.positions.get(group).into_iter().flat_map(BTreeMap::values);
        commits.map(|line| line.facts.last).chain(self.rounds(group).empty_since).max()
    }

    /// The last commit of a consumer that still seems to commit for a group without members.
    #[must_use]
    pub fn outside_commit(&self, group: &str, now: Timestamp) -> Option<Timestamp> {
        self.series.get(group)?.going_on(now)
    }

    /// The number of offsets that were dropped.
    #[must_use]
    pub fn left_out(&self) -> usize {
        self.left_out + self.open.left_out()
    }

    /// The last commit of a group for a partition.
    #[must_use]
    pub fn commit(&self, group: &str, partition: &TopicPartition) -> Option<&CommitFacts> {
        Some(&self.positions.get(group)?.get(partition)?.facts)
    }

    pub(crate) fn rounds(&self, group: &str) -> Rounds {
        self.rounds.get(group).copied().unwrap_or_default()
    }

    /// The facts about each partition of the log, with the number of offsets that its records describe.
    pub(crate) fn logs(&self, home: impl Fn(&str) -> PartitionIndex) -> Vec<LogFacts> {
        let mut logs = self.logs.clone();
        for (group, lines) in &self.positions {
            if let Some(log) = logs.get_mut(&home(group)) {
                log.live += lines.len();
            }
        }
        logs.into_values().collect()
    }
}

impl Line {
    /// Adds a commit. Returns whether the offset moved forward.
    fn commit(
        &mut self,
        offset: Offset,
        time: Timestamp,
        expires: Option<Timestamp>,
        is_group_empty: bool,
    ) -> bool {
        let facts = &mut self.facts;
        let before = facts.offset;
        facts.commits += 1;
        let moved = facts.commits > 1 && offset > before;
        if offset != before {
            facts.reached = time;
            self.replaced = Some(Replaced::Offset(before));
        }
        // Whoever moves a group back while its members are away does so on purpose.
        if offset < before && !is_group_empty {
            facts.rewinds += 1;
            facts.last_rewind = Some((before, offset, time));
        }
        facts.unmoved = if offset == before { facts.unmoved + 1 } else { 0 };
        facts.moves += u32::from(moved);
        (facts.offset, facts.last, facts.expires) = (offset, time, expires);
        let minute = time.0.div_euclid(MINUTE_MS);
        self.minute = if self.minute.0 == minute { (minute, self.minute.1 + 1) } else { (minute, 1) };
        facts.most_a_minute = facts.most_a_minute.max(self.minute.1);
        moved
    }
}

fn entry(place: Written, record: Record<'_>) -> Option<Entry> {
    let (group, what) = match record {
        Record::OffsetCommit { key, value } => {
            let partition = TopicPartition::new(key.topic, key.partition);
            let what = match value {
                None => What::Removed { partition },
                Some(value) => {
                    What::Committed { partition, offset: value.offset, expires: value.expire_timestamp }
                }
            };
            // The commit timestamp in the record, because expiry counts from it.
            let time = value.map_or(place.time, |value| value.commit_timestamp);
            return Some(Entry { place: Written { time, ..place }, group: key.group.into(), what });
        }
        Record::GroupMetadata { key, value } => {
            let what = value.map_or(What::Gone, |value| What::Shared {
                generation: value.generation,
                members: value.members.iter().map(|member| member.member_id.into()).collect(),
                since: value.current_state_timestamp,
                has_protocol: value.protocol_type.is_some(),
            });
            (key.group, what)
        }
        Record::ConsumerGroup { key, value } => match key.part {
            ConsumerGroupPart::MemberMetadata(id) => {
                (key.group, What::Member { id: id.into(), is_present: value.is_some() })
            }
            _ => (key.group, What::Members),
        },
        Record::Unknown { .. } => return None,
    };
    Some(Entry { place, group: group.into(), what })
}

#[cfg(test)]
#[path = "ledger_tests.rs"]
mod tests;
