//! The known facts about groups and logs at one moment. Plans and views are made from these alone.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::{Committed, GroupDescription, GroupKind};
use milepost_model::{Offset, Timestamp};

use crate::commit_metadata::{self, CommitMetadata, Elsewhere};
use crate::lag::{Lag, PositionStatus};
use crate::reason::Reason;
use crate::words::shown_name;

pub use crate::position::{LogFacts, Position};

/// The first and last offsets of several logs, or why they are unknown.
pub type Logs = BTreeMap<TopicPartition, Result<LogFacts, Reason>>;

/// One partition of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionFacts {
    /// The partition.
    pub partition: TopicPartition,
    /// The position of the group.
    pub position: Position,
    /// The first and last offsets of the log, read after the position.
    pub log: Result<LogFacts, Reason>,
    /// The member to which the partition is assigned, as an index in the description. `None` if several
    /// members of a share group read it.
    pub member: Option<usize>,
    /// The next record to read, if it was looked up and found.
    pub next_record: Option<NextRecord>,
    /// Whether the position is below the start of the log, but a pending or newer commit may cover the
    /// deleted offsets. Until a later look shows the outcome, nothing counts as lost.
    pub is_covered_by_commit: bool,
}

/// The next record that a group reads in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextRecord {
    /// Its timestamp, if it was fetched.
    pub timestamp: Option<Timestamp>,
    /// How long it has been waiting; 0 if the lag consists of markers of transactions.
    pub age_ms: i64,
    /// Whether it was fetched, and an open transaction keeps it from readers of committed records.
    pub is_unstable: bool,
}

impl PartitionFacts {
    /// Creates the facts for a partition about which nothing was asked yet.
    pub(crate) fn unasked(partition: TopicPartition) -> Self {
        Self {
            position: Position::Never,
            log: Err(Reason::other(format!("no data about {partition}"))),
            member: None,
            next_record: None,
            is_covered_by_commit: false,
            partition,
        }
    }

    /// The lag to the high watermark.
    #[must_use]
    pub fn lag(&self) -> Lag {
        Lag::between(&self.position, self.log.as_ref().map(|log| log.end.offset))
    }

    /// The lag to the last stable offset, where readers of committed records stop. `None` if the broker does
    /// not report that offset, and for a share group, whose lag the broker counts.
    #[must_use]
    pub fn stable_lag(&self) -> Option<Lag> {
        if matches!(self.position, Position::Share(_)) {
            return None;
        }
        let log = match &self.log {
            Ok(log) => log,
            Err(reason) => return Some(Lag::between(&self.position, Err(reason))),
        };

        match Lag::between(&self.position, Ok(log.stable_end?)) {
            // A reader of uncommitted records may be after the last stable offset, and yet within the log.
            Lag::BeyondEnd(_) if self.lag().behind().is_some() => Some(Lag::Behind(0)),
            lag => Some(lag),
        }
    }

    /// The number of waiting records: the lag, or all records of the log if no offset is committed. In that
    /// case `auto.offset.reset` decides whether the group reads them, so they are not lag. `None` if unknown.
    #[must_use]
    pub fn waiting(&self) -> Option<i64> {
        match self.lag() {
            Lag::Behind(count) => Some(count),
            Lag::Never => self.log.as_ref().ok().map(|log| (log.end.offset.0 - log.start.offset.0).max(0)),
            Lag::BeyondEnd(_) | Lag::Unknown(_) => None,
        }
    }

    /// Whether no offset is committed although the log has records. The group will read them from the
    /// beginning or from the end, depending on its configuration.
    #[must_use]
    pub fn is_unbegun(&self) -> bool {
        self.lag() == Lag::Never && self.waiting().is_some_and(|count| count > 0)
    }

    /// How long the next record to read has been waiting, or 0 if none waits. `None` if unknown. Compaction
    /// and producers' clocks make this an estimate, so show how it was determined.
    #[must_use]
    pub fn time_lag_ms(&self) -> Option<i64> {
        if self.lag().behind()? == 0 {
            return Some(0);
        }
        self.next_record.map(|next| next.age_ms)
    }

    /// The first offset of an open transaction, if the group has read all records before it and none after
    /// it.
    #[must_use]
    pub fn blocking_transaction(&self) -> Option<Offset> {
        let position = self.position.committed()?.offset;
        let log = self.log.as_ref().ok()?;
        let stable_end = log.stable_end?;
        if stable_end >= log.end.offset || position > stable_end {
            return None;
        }

        // A single offset is a marker, or the last record of a consumer that commits one too few.
        let has_read_all =
            stable_end.0 - position.0 <= 1 || self.next_record.is_some_and(|next| next.is_unstable);
        has_read_all.then_some(stable_end)
    }

    /// The state of the position.
    #[must_use]
    pub fn standing(&self) -> PositionStatus {
        if self.is_covered_by_commit && self.position != Position::Never {
            return PositionStatus::Inside;
        }
        PositionStatus::classify(&self.position, self.log.as_ref())
    }
}

/// One group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupFacts {
    /// The group id.
    pub group: String,
    /// Its state and members, if they were requested.
    pub description: Option<Result<GroupDescription, Reason>>,
    /// Why all of its offsets are unknown.
    pub unknown: Option<Reason>,
    /// Its partitions, in order: all partitions of each topic with a committed offset or a subscription.
    pub partitions: Vec<PartitionFacts>,
}

/// Sums over partitions. Unknown values are counted, not estimated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of partitions.
    pub partitions: usize,
    /// The lag, over the partitions whose lag is known. `None` if it is known for none of them.
    pub lag: Option<i64>,
    /// The lag to the last stable offset, over the partitions for which that is known.
    pub stable_lag: Option<i64>,
    /// Waiting records: the lag, and all records of partitions without a committed offset. `None` if unknown
    /// for all partitions.
    pub waiting: Option<i64>,
    /// Partitions without a committed offset.
    pub never: usize,
    /// Partitions whose committed offset is after the end of the log.
    pub beyond_end: usize,
    /// Partitions whose lag is unknown.
    pub unknown: usize,
    /// Partitions whose committed offset is before the first record. Their lag counts too.
    pub below_start: usize,
    /// Partitions with records and without a committed offset.
    pub unbegun: usize,
    /// The longest known lag in time. See [`Totals::time_lag_ms`].
    pub longest_wait_ms: Option<i64>,
    /// Partitions with lag, whose lag in time is unknown.
    pub untimed: usize,
}

/// The values of a partition that enter the sums.
#[derive(Clone, Debug)]
pub(crate) struct Counted<'a> {
    /// The lag to the high watermark.
    pub(crate) lag: &'a Lag,
    /// The lag to the last stable offset, if it is known.
    pub(crate) stable_lag: Option<i64>,
    /// The number of waiting records, if it is known.
    pub(crate) waiting: Option<i64>,
    pub(crate) standing: PositionStatus,
    /// Whether there are records and no offset is committed.
    pub(crate) is_unbegun: bool,
    pub(crate) time_lag_ms: Option<i64>,
}

impl Totals {
    /// Sums over these partitions.
    #[must_use]
    pub fn from_partitions<'a>(partitions: impl IntoIterator<Item = &'a PartitionFacts>) -> Self {
        let mut totals = Self::default();
        for facts in partitions {
            totals.count(&Counted {
                lag: &facts.lag(),
                stable_lag: facts.stable_lag().and_then(|lag| lag.behind()),
                waiting: facts.waiting(),
                standing: facts.standing(),
                is_unbegun: facts.is_unbegun(),
                time_lag_ms: facts.time_lag_ms(),
            });
        }
        totals
    }

    /// Whether the group needs attention: it has lag, or is after an end, or its lag is unknown.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.lag.is_some_and(|lag| lag > 0) || self.beyond_end > 0 || self.unknown > 0 || self.unbegun > 0
    }

    /// How long the oldest waiting record has been waiting. `None` if that is unknown for a partition, which
    /// could have the oldest.
    #[must_use]
    pub fn time_lag_ms(&self) -> Option<i64> {
        let is_known_for_all = self.untimed + self.unknown == 0;
        if is_known_for_all { self.longest_wait_ms } else { None }
    }

    /// Adds one partition.
    pub(crate) fn count(&mut self, partition: &Counted<'_>) {
        let add = |sum: &mut Option<i64>, count: i64| *sum = Some(sum.unwrap_or(0).saturating_add(count));

        self.partitions += 1;
        if partition.standing == PositionStatus::BelowStart {
            self.below_start += 1;
        }
        if partition.is_unbegun {
            self.unbegun += 1;
        }

        if let Some(wait_ms) = partition.time_lag_ms {
            self.longest_wait_ms = Some(self.longest_wait_ms.map_or(wait_ms, |longest| longest.max(wait_ms)));
        } else if partition.lag.behind().is_some() {
            self.untimed += 1;
        }

        if let Some(count) = partition.stable_lag {
            add(&mut self.stable_lag, count);
        }
        if let Some(count) = partition.waiting {
            add(&mut self.waiting, count);
        }
        match partition.lag {
            Lag::Behind(count) => add(&mut self.lag, *count),
            Lag::BeyondEnd(_) => self.beyond_end += 1,
            Lag::Never => self.never += 1,
            Lag::Unknown(_) => self.unknown += 1,
        }
    }
}

impl GroupFacts {
    /// Returns the partitions with a committed offset, and those that members read.
    pub fn used_partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        let used = self
            .partitions
            .iter()
            .filter(|facts| facts.position != Position::Never || facts.member.is_some());
        used.map(|facts| &facts.partition)
    }

    /// Returns `--begin-at` for a printed command, if the group has records in a partition without a usable
    /// offset.
    #[must_use]
    pub fn begin_flag(&self) -> &'static str {
        let is_gap = |facts: &PartitionFacts| {
            let Ok(log) = &facts.log else { return false };
            !log.is_empty() && !facts.position.next().is_some_and(|next| log.has(next))
        };
        if self.partitions.iter().any(is_gap) { " --begin-at earliest" } else { "" }
    }

    /// Returns the flags that a printed reset needs if the group has members.
    #[must_use]
    pub fn live_flags(&self) -> String {
        if self.has_members() { format!(" --live{}", self.begin_flag()) } else { String::new() }
    }

    pub(crate) fn stored_offsets(&self) -> BTreeMap<TopicPartition, Committed> {
        self.partitions
            .iter()
            .filter_map(|facts| Some((facts.partition.clone(), facts.position.stored()?)))
            .collect()
    }

    /// Where its real position is, if its committed offsets are only a copy.
    #[must_use]
    pub fn elsewhere(&self) -> Option<Elsewhere> {
        commit_metadata::elsewhere(self.partitions.iter().filter_map(|facts| facts.position.committed()))
    }

    /// Whether it is a Kafka Streams application. A stopped one has no assignor that would show that, but the
    /// metadata of its offsets does.
    #[must_use]
    pub fn is_streams(&self) -> bool {
        let mut commits = self.partitions.iter().filter_map(|facts| facts.position.committed());
        self.known().is_some_and(|known| known.kind == GroupKind::Streams || known.assignor == "stream")
            || commits
                .any(|commit| matches!(commit_metadata::decode(commit), Some(CommitMetadata::Streams(_))))
    }

    /// Every topic with a committed offset, an assignment or a subscription, as far as known.
    #[must_use]
    pub fn topics(&self) -> BTreeSet<&str> {
        let with_partitions = self.partitions.iter().map(|facts| &*facts.partition.topic);
        let members = self.known().into_iter().flat_map(|known| &known.members);
        let subscribed = members.filter_map(|member| member.subscribed.as_ref()).flatten();
        with_partitions.chain(subscribed.map(String::as_str)).collect()
    }

    /// Sums over all its partitions.
    #[must_use]
    pub fn totals(&self) -> Totals {
        Totals::from_partitions(&self.partitions)
    }

    /// Whether the group is known to be a share group.
    #[must_use]
    pub fn is_share(&self) -> bool {
        self.known().is_some_and(|known| known.kind == GroupKind::Share)
    }

    /// Why the group has neither committed offsets nor start offsets, if that is by design.
    #[must_use]
    pub fn keeps_no_positions(&self) -> Option<Reason> {
        if self.is_share() { None } else { self.keeps_no_offsets() }
    }

    /// Why committed offsets cannot be written for the group, if it has none by design.
    #[must_use]
    pub fn keeps_no_offsets(&self) -> Option<Reason> {
        let known = self.known()?;
        let why = if known.kind == GroupKind::Share {
            "share groups have no committed offsets, the broker tracks each record; \
             to move one, name it in `milepost group reset`"
        } else if known.is_connect() {
            "Kafka Connect workers commit no offsets in this group: each sink connector has its own group, connect-NAME, \
             and source connectors store their offsets in a topic"
        } else {
            return None;
        };
        Some(Reason::other(format!("{}: {why}", shown_name(&self.group))))
    }

    /// The error for a group that does not exist and has no committed offsets.
    #[must_use]
    pub fn absence(&self) -> Option<Reason> {
        let is_absent = self.known().is_some_and(|known| !known.exists()) && self.partitions.is_empty();
        if is_absent { Some(Reason::no_such_group(&self.group)) } else { None }
    }

    /// Whether the group is known to have members.
    #[must_use]
    pub fn has_members(&self) -> bool {
        self.known().is_some_and(|known| !known.members.is_empty())
    }

    /// Returns the group's description, if it is known.
    #[must_use]
    pub fn known(&self) -> Option<&GroupDescription> {
        self.description.as_ref().and_then(|description| description.as_ref().ok())
    }
}
