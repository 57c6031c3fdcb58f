//! Finds how long the next record of each partition has been waiting: the lag in time.
//!
//! That takes a Fetch for each position, so commands that show it without being asked limit the number of
//! them. A *watch* is a command that shows groups again and again. Each of its rounds is a *refresh*.
//! Services bill traffic and reads of old records, so a watch estimates the ages at positions that keep
//! moving.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use milepost_client::stamps::{self, Next, Stamp};
use milepost_client::{ClientError, Cluster, Isolation, TopicPartition};
use milepost_model::{Offset, Timestamp};

use crate::facts::{GroupFacts, NextRecord, PartitionFacts};
use crate::known_times::KnownTimes;
use crate::reason::Reason;

/// The positions that a command looks up without being asked: usually at most 32 MiB of records.
const UNASKED_MAX: usize = 500;
/// The positions that one refresh of a watch looks up.
const PER_REFRESH_MAX: usize = 100;
/// How many further fetches a lookup makes to get past aborted records.
const ABORTED_FETCHES_MAX: usize = 16;
/// For how long a watch leaves a topic alone that it may not read.
const FORBIDDEN_MS: i64 = 900_000;
/// The most positions that are remembered.
const KNOWN_MAX: usize = 200_000;
/// A watch never fetches a record that it saw arrive within this time.
const FRESH_MS: i64 = 10_000;
/// A watch fetches the record before which a member has stood for this long. Most members commit more often.
const STANDING_MS: i64 = 45_000;

/// Which ages a watch may estimate.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Estimates {
    OnlyFresh,
    WhileMoving,
}

/// A position with an estimated age.
#[derive(Debug)]
struct Estimated {
    since: Timestamp,
    /// The last refresh in which a group was at this position.
    refreshed: Timestamp,
}

/// Finds and remembers the records at the positions of groups.
#[derive(Debug, Default)]
pub struct RecordTimes {
    /// What the lookups have found at each position.
    known: BTreeMap<(TopicPartition, Offset), Known>,
    /// Topics that the user may not read. Each further attempt would be another line in the cluster's audit
    /// log.
    forbidden: BTreeSet<Arc<str>>,
    /// When a watch tries the forbidden topics again.
    forbidden_until: Timestamp,
    lookups_left: usize,
    /// Whether a position was not looked up because no lookups were left.
    is_cut: bool,
    /// The known times of each log. Only a watch has them.
    logs: Option<BTreeMap<TopicPartition, KnownTimes>>,
    estimated: BTreeMap<(TopicPartition, Offset), Estimated>,
    /// When the current refresh began.
    refreshed: Timestamp,
}

/// The result of a lookup.
#[derive(Debug)]
struct Known {
    next: Next,
    /// Whether a group was at this position in the current refresh.
    is_used: bool,
    /// Whether the record was beyond the last stable offset, so that it could still be aborted.
    is_unstable: bool,
}

impl RecordTimes {
    /// Looks up all positions if the user has asked for the lag in time, and otherwise the first few hundred.
    #[must_use]
    pub fn new(is_asked: bool) -> Self {
        Self { lookups_left: if is_asked { usize::MAX } else { UNASKED_MAX }, ..Self::default() }
    }

    /// Creates the state for a watch, which must call [`RecordTimes::begin_refresh`] before each refresh.
    #[must_use]
    pub fn watching() -> Self {
        Self { logs: Some(BTreeMap::new()), ..Self::default() }
    }

    /// Allows new lookups, and forgets the positions that groups have left.
    pub fn begin_refresh(&mut self, now: Timestamp) {
        self.lookups_left = PER_REFRESH_MAX;
        if now >= self.forbidden_until {
            self.forbidden.clear();
            self.forbidden_until = now.plus_ms(FORBIDDEN_MS);
        }

        // Failed lookups are forgotten too, so that they are tried again.
        self.known.retain(|_, known| known.is_used && !matches!(known.next, Next::Unknown(_)));
        for known in self.known.values_mut() {
            known.is_used = false;
        }

        self.estimated.retain(|_, position| position.refreshed == self.refreshed);
        self.refreshed = now;
        if let Some(logs) = &mut self.logs {
            logs.retain(|_, times| {
                times.forget_old(now);
                !times.is_empty()
            });
        }
    }

    /// Takes records that were looked up for another purpose, each the first at or after its offset.
    pub fn note_records(&mut self, stamps: &BTreeMap<(TopicPartition, Offset), Stamp>) {
        self.remember(stamps.iter().map(|(place, stamp)| (place.clone(), Next::Record(*stamp))).collect());
    }

    /// Allows the lookups of this many refreshes in the one that has just begun.
    pub const fn multiply_lookups(&mut self, refreshes: usize) {
        self.lookups_left = self.lookups_left.saturating_mul(refreshes);
    }

    /// Whether a position was not looked up because of the limit.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Sets [`PartitionFacts::next_record`] where it can be found.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add_to(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        self.add(cluster, groups, Estimates::OnlyFresh, now)
    }

    /// Like [`RecordTimes::add_to`], but a watch estimates the ages at positions that keep moving.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add_estimates_to(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        self.add(cluster, groups, Estimates::WhileMoving, now)
    }

    /// Like [`RecordTimes::add_estimates_to`], but its lookups do not count against the limit.
    ///
    /// # Errors
    /// If the cluster does not answer.
    pub fn add_without_limit(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let lookups_left = std::mem::replace(&mut self.lookups_left, usize::MAX);
        let result = self.add_estimates_to(cluster, groups, now);
        self.lookups_left = lookups_left;
        result
    }

    /// Whether a group has an estimate that [`RecordTimes::add_to`] would replace.
    #[must_use]
    pub fn has_estimates(group: &GroupFacts) -> bool {
        let mut records = group.partitions.iter().filter_map(|facts| facts.next_record);
        records.any(|next| next.timestamp.is_none() && next.age_ms > FRESH_MS)
    }

    fn add(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        estimates: Estimates,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let wanted = self.choose_lookups(groups, estimates, now);
        // Some consumers read aborted records. But a watch judges consumers, and must not accuse the others.
        let is_watch = self.logs.is_some();
        if is_watch {
            self.look_up_committed(cluster, wanted, groups)?;
        } else {
            self.remember(stamps::next_at_each(cluster, wanted, Isolation::ReadUncommitted)?);
        }

        for facts in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            facts.next_record = self.next_record(facts, estimates, now);
        }
        Ok(())
    }

    /// Looks up the next record at each position, and passes over aborted records.
    fn look_up_committed(
        &mut self,
        cluster: &mut Cluster,
        mut wanted: BTreeMap<TopicPartition, BTreeSet<Offset>>,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let mut stable_ends = BTreeMap::new();
        let mut with_open_transaction = BTreeSet::new();
        for facts in groups.iter().flat_map(|group| &group.partitions) {
            let Ok(log) = &facts.log else { continue };
            let Some(stable_end) = log.stable_end else { continue };
            stable_ends.insert(&facts.partition, stable_end);
            if stable_end < log.end.offset {
                with_open_transaction.insert(&facts.partition);
            }
        }

        // From the last stable offset on, only a reader of uncommitted records gets anything. The same reader
        // is used if that offset is unknown.
        let mut unstable = BTreeMap::new();
        for (partition, offsets) in &mut wanted {
            let stable_end = stable_ends.get(partition).copied().unwrap_or(Offset::ZERO);
            unstable.insert(partition.clone(), offsets.split_off(&stable_end));
        }
        self.remember(stamps::next_at_each(cluster, unstable, Isolation::ReadUncommitted)?);

        // A fetch may return nothing but aborted records and markers. The lookup then goes on where that
        // fetch has ended.
        let mut found = stamps::next_at_each(cluster, wanted, Isolation::ReadCommitted)?;
        for _ in 0..ABORTED_FETCHES_MAX {
            look_further(cluster, &mut found, Isolation::ReadCommitted, |partition, offset| {
                stable_ends.get(partition).is_some_and(|end| offset < *end)
            })?;
        }
        look_further(cluster, &mut found, Isolation::ReadUncommitted, |partition, offset| {
            with_open_transaction.contains(partition) && stable_ends.get(partition) == Some(&offset)
        })?;
        self.remember(found);
        Ok(())
    }

    /// Returns the positions whose next record is still unknown, as far as lookups are left. Also notes the
    /// ends of the logs.
    fn choose_lookups(
        &mut self,
        groups: &[GroupFacts],
        estimates: Estimates,
        now: Timestamp,
    ) -> BTreeMap<TopicPartition, BTreeSet<Offset>> {
        // Emptying the cache bounds its memory, and only costs new lookups.
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }

        let mut wanted: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
        for facts in groups.iter().flat_map(|group| &group.partitions) {
            self.note_end(facts, now);
            let Some(unread) = unread_offsets(facts) else { continue };
            let needs_no_lookup = self.forbidden.contains(&facts.partition.topic)
                || self.next_record(facts, estimates, now).is_some()
                || wanted.get(&facts.partition).is_some_and(|offsets| offsets.contains(&unread.start));
            if needs_no_lookup {
                continue;
            }

            if self.lookups_left == 0 {
                self.is_cut = true;
                continue;
            }
            self.lookups_left -= 1;
            wanted.entry(facts.partition.clone()).or_default().insert(unread.start);
        }
        wanted
    }

    /// Stores the results of lookups, and notes the topics that the user may not read.
    fn remember(&mut self, found: BTreeMap<(TopicPartition, Offset), Next>) {
        for ((partition, offset), next) in found {
            if let Next::Unknown(Some(error)) = &next
                && Reason::from(error).code() == Some("TOPIC_AUTHORIZATION_FAILED")
            {
                self.forbidden.insert(Arc::clone(&partition.topic));
            }
            if let Next::Record(stamp) = &next
                && let Some(written) = stamp.timestamp
                && let Some(times) = self.logs.as_mut().and_then(|logs| logs.get_mut(&partition))
            {
                times.note_record(offset, written, self.refreshed);
            }
            self.known.insert((partition, offset), Known { next, is_used: true, is_unstable: false });
        }
    }

    /// Remembers the current end of a log, if this is a watch.
    fn note_end(&mut self, facts: &PartitionFacts, now: Timestamp) {
        let (Some(logs), Ok(log)) = (&mut self.logs, &facts.log) else { return };
        logs.entry(facts.partition.clone()).or_default().note_end(log.end.offset, now);
    }

    /// Returns what is known of a group's next record without a further lookup. Also marks the position as
    /// used in this refresh.
    fn next_record(
        &mut self,
        facts: &PartitionFacts,
        estimates: Estimates,
        now: Timestamp,
    ) -> Option<NextRecord> {
        let unread = unread_offsets(facts)?;
        let Some(known) = self.known.get_mut(&(facts.partition.clone(), unread.start)) else {
            let written = self.estimate(facts, estimates, now)?;
            // The age must be at least 1, because 0 means that nothing waits.
            return Some(NextRecord {
                timestamp: None,
                age_ms: (now.0 - written.0).max(1),
                is_unstable: false,
            });
        };
        known.is_used = true;

        if let Next::Record(stamp) = &known.next {
            let is_unstable = facts.log.as_ref().ok()?.stable_end.is_some_and(|end| stamp.offset >= end);
            // The transaction has ended, so another lookup must tell whether it was aborted.
            if known.is_unstable && !is_unstable {
                return None;
            }
            known.is_unstable = is_unstable;
        }

        match &known.next {
            // A producer's clock may be ahead, but the age must be at least 1, because 0 means that nothing
            // waits.
            Next::Record(stamp) => stamp.timestamp.map(|time| NextRecord {
                timestamp: Some(time),
                age_ms: now.0.saturating_sub(time.0).max(1),
                is_unstable: known.is_unstable,
            }),
            // No record lies between the position and the end of the log, for example only the marker of a
            // transaction.
            Next::NoneBefore(until) if *until >= unread.end => {
                Some(NextRecord { timestamp: None, age_ms: 0, is_unstable: false })
            }
            Next::NoneBefore(_) | Next::Unknown(_) => None,
        }
    }

    /// Estimates when a group's next record was written. Returns `None` if the record must be fetched.
    fn estimate(
        &mut self,
        facts: &PartitionFacts,
        estimates: Estimates,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let unread = unread_offsets(facts)?;
        let times = self.logs.as_ref()?.get(&facts.partition)?;
        let arrival = times.arrival(unread.start, unread.end, now);
        if arrival.is_some_and(|time| now.0 - time.0 <= FRESH_MS) {
            return arrival;
        }
        // Only a fetch tells whether a single offset is the marker of a transaction.
        if estimates == Estimates::OnlyFresh || unread.end.0 - unread.start.0 == 1 {
            return None;
        }

        let written = arrival.or_else(|| times.in_backlog(unread.start, self.refreshed))?;
        let key = (facts.partition.clone(), unread.start);
        if self.estimated.len() >= KNOWN_MAX && !self.estimated.contains_key(&key) {
            return None;
        }
        let position =
            self.estimated.entry(key).or_insert(Estimated { since: now, refreshed: self.refreshed });
        position.refreshed = self.refreshed;

        // One fetch serves for as long as a position stands, and shows whether only aborted records follow
        // it.
        let standing_ms = if facts.member.is_some() { STANDING_MS } else { FRESH_MS };
        if now.0 - position.since.0 >= standing_ms {
            return None;
        }
        Some(written)
    }
}

/// Continues each lookup that has ended without a record, if `goes_on` accepts the offset at which it has
/// ended.
fn look_further(
    cluster: &mut Cluster,
    found: &mut BTreeMap<(TopicPartition, Offset), Next>,
    isolation: Isolation,
    goes_on: impl Fn(&TopicPartition, Offset) -> bool,
) -> Result<(), ClientError> {
    let mut further: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
    for ((partition, _), next) in &*found {
        if let Next::NoneBefore(until) = next
            && goes_on(partition, *until)
        {
            further.entry(partition.clone()).or_default().insert(*until);
        }
    }

    let later_records = stamps::next_at_each(cluster, further, isolation)?;
    for ((partition, _), next) in found {
        if let Next::NoneBefore(until) = next
            && let Some(later) = later_records.get(&(partition.clone(), *until))
        {
            *next = later.clone();
        }
    }
    Ok(())
}

/// Returns the offsets from the group's position to the end of the log, if the position is at one of the
/// log's offsets.
fn unread_offsets(facts: &PartitionFacts) -> Option<Range<Offset>> {
    let position = facts.position.next()?;
    let log = facts.log.as_ref().ok()?;
    let is_in_log = (log.start.offset..log.end.offset).contains(&position);
    if is_in_log { Some(position..log.end.offset) } else { None }
}

#[cfg(test)]
mod tests {
    use milepost_client::groups::Committed;
    use milepost_client::offsets::{Bounds, Found};
    use milepost_client::stamps::Stamp;
    use milepost_model::PartitionIndex;

    use super::*;
    use crate::facts::Position;

    fn group(offset: i64, end: i64) -> GroupFacts {
        let found = |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: None };
        let facts = PartitionFacts {
            position: Position::Committed(Committed {
                offset: Offset(offset),
                leader_epoch: None,
                metadata: String::new(),
            }),
            log: Ok(Bounds { start: found(0), end: found(end), stable_end: None }),
            ..PartitionFacts::unasked(TopicPartition::new("t", PartitionIndex(0)))
        };
        GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions: vec![facts] }
    }

    /// One refresh, in which a lookup finds `next`. Returns whether there was a lookup, and the age.
    fn refresh(
        times: &mut RecordTimes,
        now_ms: i64,
        (offset, end): (i64, i64),
        next: &Next,
    ) -> (bool, Option<i64>) {
        let (now, groups) = (Timestamp(now_ms), [group(offset, end)]);
        times.begin_refresh(now);
        let wanted = times.choose_lookups(&groups, Estimates::WhileMoving, now);
        times.remember(
            wanted.keys().map(|partition| ((partition.clone(), Offset(offset)), next.clone())).collect(),
        );
        (
            !wanted.is_empty(),
            times.next_record(&groups[0].partitions[0], Estimates::WhileMoving, now).map(|next| next.age_ms),
        )
    }

    #[test]
    fn ten_thousand_groups_cause_few_lookups_unless_the_user_asks() {
        let lookups = |is_asked, positions: i64| {
            let groups: Vec<GroupFacts> =
                (0..10_000).map(|number| group(number % positions, 20_000)).collect();
            let mut times = RecordTimes::new(is_asked);
            (
                times
                    .choose_lookups(&groups, Estimates::OnlyFresh, Timestamp(0))
                    .values()
                    .map(BTreeSet::len)
                    .sum::<usize>(),
                times.is_cut(),
            )
        };
        assert_eq!(
            [lookups(false, 3), lookups(false, 10_000), lookups(true, 10_000)],
            [(3, false), (500, true), (10_000, false)]
        );
    }

    #[test]
    fn a_watch_fetches_an_old_record_once_and_a_fresh_one_never() {
        let (mut times, old) = (
            RecordTimes::watching(),
            Next::Record(Stamp { offset: Offset(5), timestamp: Some(Timestamp(0)) }),
        );
        assert_eq!(refresh(&mut times, 60_000, (5, 100), &old), (true, Some(60_000)));
        assert_eq!(refresh(&mut times, 62_000, (5, 110), &old), (false, Some(62_000)));
        assert_eq!(refresh(&mut times, 64_000, (105, 120), &old), (false, Some(2_900)));
    }

    fn record(offset: i64, written_ms: i64) -> Next {
        Next::Record(Stamp { offset: Offset(offset), timestamp: Some(Timestamp(written_ms)) })
    }

    /// Counts the lookups in an hour, for a group that stays behind a log with a record in each millisecond.
    fn lookups_in_an_hour(behind_ms: i64, poll_ms: usize) -> usize {
        let mut times = RecordTimes::watching();
        let mut lookups = 0;
        for now_ms in (100_000_000..103_600_000).step_by(poll_ms) {
            let offset = now_ms / 5_000 * 5_000 - behind_ms;
            let (is_fetched, age_ms) = refresh(&mut times, now_ms, (offset, now_ms), &record(offset, offset));
            assert_eq!(age_ms, Some(now_ms - offset));
            if is_fetched {
                lookups += 1;
            }
        }
        lookups
    }

    #[test]
    fn the_720_commits_of_an_hour_cause_few_lookups() {
        assert_eq!(lookups_in_an_hour(7_200_000, 2_000), 12);
        assert!(lookups_in_an_hour(600_000, 2_000) <= 60);
        for poll_ms in [2_000, 15_000, 60_000] {
            assert_eq!(lookups_in_an_hour(1_000, poll_ms), 1);
        }
    }

    #[test]
    fn the_records_of_a_burst_seem_at_most_a_tenth_younger() {
        let mut times = RecordTimes::watching();
        for offset in 0..1_000 {
            let now_ms = 7_200_000 + offset * 2_000;
            let (_, age_ms) = refresh(&mut times, now_ms, (offset, 1_000), &record(offset, 0));
            assert!((now_ms / 10 * 9..=now_ms).contains(&age_ms.unwrap()), "{offset}: {age_ms:?}");
        }
    }

    #[test]
    fn a_position_that_stands_is_fetched_once() {
        let mut times = RecordTimes::watching();
        refresh(&mut times, 900_000, (5, 1_000), &record(5, 0));
        let fetches = [902_000, 904_000, 912_000, 2_000_000]
            .map(|now_ms| refresh(&mut times, now_ms, (6, 1_000), &record(6, 0)).0);
        assert_eq!(fetches, [false, false, true, false]);
    }

    #[test]
    fn a_marker_is_no_waiting_record_until_the_log_grows() {
        let mut times = RecordTimes::watching();
        assert_eq!(refresh(&mut times, 0, (5, 6), &Next::NoneBefore(Offset(6))), (true, Some(0)));
        assert_eq!(refresh(&mut times, 60_000, (5, 9), &Next::Unknown(None)), (true, None));
    }
}
