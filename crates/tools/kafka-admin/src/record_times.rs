//! Finds how long the next record of each partition has been waiting: the lag in time.
//!
//! That takes a Fetch for each position, so commands that show it without being asked limit the number of them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use milepost_client::stamps::{self, Next};
use milepost_client::{ClientError, Cluster, Isolation, TopicPartition};
use milepost_model::{Offset, Timestamp};

use crate::facts::{GroupFacts, NextRecord, PartitionFacts};
use crate::reason::Reason;

/// The positions that a command looks up without being asked: usually at most 32 MiB of records.
const UNASKED_MAX: usize = 500;
/// The positions that one refresh of a watch looks up.
const PER_REFRESH_MAX: usize = 100;
/// How many further fetches a watch makes to get past aborted records.
const ABORTED_FETCHES_MAX: usize = 16;
/// For how long a watch leaves a topic alone that it may not read.
const FORBIDDEN_MS: i64 = 900_000;
/// The most positions that are remembered.
const KNOWN_MAX: usize = 200_000;
/// A watch does not fetch a record that it saw arrive within this time. So groups that keep up cause no Fetch.
const FRESH_MS: i64 = 10_000;
/// The shortest time between two remembered ends of a log, which bounds their number.
const END_INTERVAL_MS: i64 = 500;

/// The ends of a log in the last seconds, the oldest first.
type Ends = VecDeque<(Timestamp, Offset)>;

/// The records at the positions of groups.
#[derive(Debug, Default)]
pub struct RecordTimes {
    /// What is at each position, and whether a group was there in this refresh.
    known: BTreeMap<(TopicPartition, Offset), (Next, bool)>,
    /// Topics that the user may not read. Each further attempt would be another line in the cluster's audit log.
    forbidden: BTreeSet<Arc<str>>,
    /// When a watch tries them again.
    forbidden_until: Timestamp,
    lookups_left: usize,
    is_cut: bool,
    /// Only for a watch.
    ends: Option<BTreeMap<TopicPartition, Ends>>,
}

impl RecordTimes {
    /// Looks up all positions if the user has asked for the lag in time, and otherwise the first few hundred.
    #[must_use]
    pub fn new(is_asked: bool) -> Self {
        Self { lookups_left: if is_asked { usize::MAX } else { UNASKED_MAX }, ..Self::default() }
    }

    /// For a watch, which calls [`RecordTimes::begin_refresh`].
    #[must_use]
    pub fn watching() -> Self {
        Self { ends: Some(BTreeMap::new()), ..Self::default() }
    }

    /// Allows new lookups, and forgets the positions that groups have left.
    pub fn begin_refresh(&mut self, now: Timestamp) {
        self.lookups_left = PER_REFRESH_MAX;
        if now >= self.forbidden_until {
            self.forbidden.clear();
            self.forbidden_until = now.plus_ms(FORBIDDEN_MS);
        }
        self.known.retain(|_, (next, is_used)| std::mem::take(is_used) && !matches!(next, Next::Unknown(_)));
        if let Some(logs) = &mut self.ends {
            logs.retain(|_, ends| {
                ends.retain(|(time, _)| (0..=FRESH_MS).contains(&(now.0 - time.0)));
                !ends.is_empty()
            });
        }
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
        let wanted = self.wanted(groups, now);
        if self.ends.is_some() {
            self.look_up_readable(cluster, wanted, groups)?;
        } else {
            self.learn(stamps::next_at_each(cluster, wanted, Isolation::ReadUncommitted)?);
        }
        for one in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            one.next_record = self.next_record(one, now);
        }
        Ok(())
    }

    /// A watch judges readers by these records, so an aborted one must not count as waiting.
    fn look_up_readable(
        &mut self,
        cluster: &mut Cluster,
        mut wanted: BTreeMap<TopicPartition, BTreeSet<Offset>>,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        if wanted.is_empty() {
            return Ok(());
        }
        let partitions = groups
            .iter()
            .flat_map(|group| &group.partitions)
            .filter(|facts| wanted.contains_key(&facts.partition));
        let stable_ends: BTreeMap<TopicPartition, Offset> = partitions
            .filter_map(|facts| Some((facts.partition.clone(), facts.log.as_ref().ok()?.stable_end?)))
            .collect();

        // Only a reader of uncommitted records gets those of an open transaction.
        let mut unstable = BTreeMap::new();
        for (partition, offsets) in &mut wanted {
            let stable_end = stable_ends.get(partition).copied().unwrap_or(Offset::ZERO);
            unstable.insert(partition.clone(), offsets.split_off(&stable_end));
        }
        self.learn(stamps::next_at_each(cluster, unstable, Isolation::ReadUncommitted)?);

        let mut found = stamps::next_at_each(cluster, wanted, Isolation::ReadCommitted)?;
        for _ in 0..ABORTED_FETCHES_MAX {
            let mut further: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
            for ((partition, _), next) in &found {
                if let Next::NoneBefore(until) = next
                    && stable_ends.get(partition).is_some_and(|end| until < end)
                {
                    further.entry(partition.clone()).or_default().insert(*until);
                }
            }
            let after_aborted = stamps::next_at_each(cluster, further, Isolation::ReadCommitted)?;
            for ((partition, _), next) in &mut found {
                if let Next::NoneBefore(until) = next
                    && let Some(later) = after_aborted.get(&(partition.clone(), *until))
                {
                    *next = later.clone();
                }
            }
        }
        self.learn(found);
        Ok(())
    }

    fn wanted(
        &mut self,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> BTreeMap<TopicPartition, BTreeSet<Offset>> {
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        let mut wanted: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
        for one in groups.iter().flat_map(|group| &group.partitions) {
            self.note_end(one, now);
            let Some((offset, _)) = waiting(one) else { continue };
            let is_settled = self.forbidden.contains(&one.partition.topic)
                || self.next_record(one, now).is_some()
                || wanted.get(&one.partition).is_some_and(|offsets| offsets.contains(&offset));
            if is_settled {
                continue;
            }
            match self.lookups_left.checked_sub(1) {
                Some(left) => {
                    self.lookups_left = left;
                    wanted.entry(one.partition.clone()).or_default().insert(offset);
                }
                None => self.is_cut = true,
            }
        }
        wanted
    }

    fn learn(&mut self, found: BTreeMap<(TopicPartition, Offset), Next>) {
        for (place, next) in found {
            if let Next::Unknown(Some(error)) = &next
                && Reason::from(error).code() == Some("TOPIC_AUTHORIZATION_FAILED")
            {
                self.forbidden.insert(Arc::clone(&place.0.topic));
            }
            self.known.insert(place, (next, true));
        }
    }

    fn note_end(&mut self, one: &PartitionFacts, now: Timestamp) {
        let (Some(logs), Ok(log)) = (&mut self.ends, &one.log) else { return };
        let ends = logs.entry(one.partition.clone()).or_default();
        ends.retain(|(_, end)| *end <= log.end.offset);
        if ends.back().is_none_or(|(time, _)| now.0 - time.0 >= END_INTERVAL_MS) {
            ends.push_back((now, log.end.offset));
        }
    }

    fn next_record(&mut self, one: &PartitionFacts, now: Timestamp) -> Option<NextRecord> {
        let (offset, end) = waiting(one)?;
        let Some((next, is_used)) = self.known.get_mut(&(one.partition.clone(), offset)) else {
            return self.seen_arriving(&one.partition, offset, now);
        };
        *is_used = true;
        match next {
            // A producer's clock may be ahead. The age 0 means that nothing waits.
            Next::Record(stamp) => stamp.timestamp.map(|time| NextRecord {
                timestamp: Some(time),
                age_ms: now.0.saturating_sub(time.0).max(1),
            }),
            Next::NoneBefore(until) if *until >= end => Some(NextRecord { timestamp: None, age_ms: 0 }),
            Next::NoneBefore(_) | Next::Unknown(_) => None,
        }
    }

    /// A record that was written between two refreshes is taken to be from the middle of that time.
    fn seen_arriving(
        &self,
        partition: &TopicPartition,
        offset: Offset,
        now: Timestamp,
    ) -> Option<NextRecord> {
        let ends = self.ends.as_ref()?.get(partition)?;
        let first_with = ends.partition_point(|(_, end)| *end <= offset);
        let (without, with) =
            (ends[first_with.checked_sub(1)?].0, ends.get(first_with).map_or(now, |end| end.0));
        Some(NextRecord { timestamp: None, age_ms: (now.0 - without.0.midpoint(with.0)).max(1) })
    }
}

/// The position and the end of the log, if the log has the position.
fn waiting(one: &PartitionFacts) -> Option<(Offset, Offset)> {
    let (offset, log) = (one.position.next()?, one.log.as_ref().ok()?);
    (log.start.offset..log.end.offset).contains(&offset).then_some((offset, log.end.offset))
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
        let one = PartitionFacts {
            position: Position::Committed(Committed {
                offset: Offset(offset),
                leader_epoch: None,
                metadata: String::new(),
            }),
            log: Ok(Bounds { start: found(0), end: found(end), stable_end: None }),
            ..PartitionFacts::unasked(TopicPartition::new("t", PartitionIndex(0)))
        };
        GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions: vec![one] }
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
        let wanted = times.wanted(&groups, now);
        times.learn(wanted.keys().map(|one| ((one.clone(), Offset(offset)), next.clone())).collect());
        (!wanted.is_empty(), times.next_record(&groups[0].partitions[0], now).map(|next| next.age_ms))
    }

    #[test]
    fn ten_thousand_groups_cause_few_lookups_unless_the_user_asks() {
        let lookups = |is_asked, positions: i64| {
            let groups: Vec<GroupFacts> =
                (0..10_000).map(|number| group(number % positions, 20_000)).collect();
            let mut times = RecordTimes::new(is_asked);
            (times.wanted(&groups, Timestamp(0)).values().map(BTreeSet::len).sum::<usize>(), times.is_cut())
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
        assert_eq!(refresh(&mut times, 64_000, (105, 120), &old), (false, Some(3_000)));
    }

    #[test]
    fn a_marker_is_no_waiting_record_until_the_log_grows() {
        let mut times = RecordTimes::watching();
        assert_eq!(refresh(&mut times, 0, (5, 6), &Next::NoneBefore(Offset(6))), (true, Some(0)));
        assert_eq!(refresh(&mut times, 60_000, (5, 9), &Next::Unknown(None)), (true, None));
    }
}
