//! The latest events of each group, in memory: for the records that it has skipped, and for the offsets that
//! it has lost.
//!
//! A *move* is what an event did to one partition. A skip is *open* until the group goes back, somebody
//! acknowledges it, or it is older than [`SKIP_LASTS_MS`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use milepost_history::{
    AcknowledgedRange, Acknowledgement, Certainty, Event, EventKind, Move, Position, Query, Reader,
    SKIP_LASTS_MS, TopicPartition,
};
use milepost_metrics::Skipped;
use milepost_model::{Budget, Offset, PartitionIndex, Timestamp};

/// The most events of one group, and their most memory. The skips of a group are computed in one step, which
/// must stay short.
const GROUP_EVENTS_MAX: usize = 128;
const GROUP_BYTES_MAX: usize = 8 << 20;
/// The memory of an event beside its moves: its places in the lists, and names.
const EVENT_BYTES: usize = size_of::<Event>() + 512;

/// The latest events of all groups, within a limit of memory.
#[derive(Default)]
pub(super) struct Recent {
    groups: BTreeMap<Arc<str>, Group>,
    /// The group of each event, by the number of the event. The lowest number is the oldest event.
    order: BTreeMap<u64, Arc<str>>,
    last_number: u64,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Default)]
struct Group {
    /// The events with their numbers, the oldest first.
    events: VecDeque<(u64, Event)>,
    /// The acknowledgements without their users and reasons, the oldest first.
    acknowledgements: VecDeque<Acknowledgement>,
    /// The memory of the events.
    bytes: usize,
    /// The skips are computed on demand, and this is `None` after each change.
    skips: Option<Skips>,
}

/// The open skips of a group.
#[derive(Default)]
struct Skips {
    /// The numbers of skipped records.
    counts: BTreeMap<SkipKey, u64>,
    /// For each partition: the first offset and the time of each skip that an undo can bring back.
    starts: BTreeMap<TopicPartition, Vec<(Offset, Timestamp)>>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SkipKey {
    topic: Arc<str>,
    evidence: Certainty,
    time: Timestamp,
}

/// An offset that has expired or was deleted.
#[derive(Clone, Copy)]
pub(super) struct Lost {
    pub(super) kind: EventKind,
    pub(super) time: Timestamp,
    pub(super) offset: Offset,
}

impl Recent {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.bytes
    }

    /// Keeps an event, and drops older ones if the group or all groups together have too many.
    pub(super) fn add(&mut self, event: &Event) {
        // Most groups only ever start. Such an event matters only after another one, so it does not make a
        // group take memory.
        let is_harmless =
            matches!(event.kind, EventKind::Start | EventKind::SelfAssigned | EventKind::TopicDeletion)
                && !event.moves.iter().any(|moved| moved.delivery.is_miss());
        if is_harmless && !self.groups.contains_key(&event.group) {
            return;
        }
        let bytes = event_bytes(event);
        // An event that exceeds a limit by itself would only push the other events out.
        if bytes > GROUP_BYTES_MAX.min(self.bytes_max) {
            return;
        }

        self.last_number += 1;
        self.order.insert(self.last_number, Arc::clone(&event.group));
        let group = self.groups.entry(Arc::clone(&event.group)).or_default();
        group.events.push_back((self.last_number, event.clone()));
        group.skips = None;
        group.bytes += bytes;
        self.bytes += bytes;

        while let Some(number) = self.groups.get(&event.group).and_then(Group::event_to_drop) {
            self.remove_event(number);
        }
        self.make_room();
    }

    /// Keeps an acknowledgement, if it can end a skip of a group with recent events.
    pub(super) fn acknowledge(&mut self, acknowledgement: &Acknowledgement) {
        // Without ranges, it is about gaps.
        if acknowledgement.ranges.is_empty() {
            return;
        }
        let Some(group) = self.groups.get_mut(&acknowledgement.group) else { return };

        group.skips = None;
        group.acknowledgements.push_back(Acknowledgement {
            user: String::new(),
            reason: String::new(),
            ..acknowledgement.clone()
        });
        self.bytes += acknowledgement_bytes(acknowledgement);

        let outdated_count = group.acknowledgements.len() - group.count_needed_acknowledgements();
        for outdated in group.acknowledgements.drain(..outdated_count) {
            self.bytes -= acknowledgement_bytes(&outdated);
        }
        self.make_room();
    }

    /// Drops the oldest events of all groups, until the memory is within its limit.
    fn make_room(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((oldest, _)) = self.order.first_key_value()
        {
            self.remove_event(*oldest);
        }
    }

    /// Removes the event with this number, and its group if that has no further event.
    fn remove_event(&mut self, number: u64) {
        let name = self.order.remove(&number).expect("each event has a number");
        let group = self.groups.get_mut(&name).expect("each number has an event");
        let index = group.events.partition_point(|(other, _)| *other < number);
        let bytes = group.events.remove(index).map_or(0, |(_, event)| event_bytes(&event));
        group.skips = None;
        group.bytes -= bytes;
        self.bytes -= bytes;

        if group.events.is_empty() {
            self.bytes -= group.acknowledgements.iter().map(acknowledgement_bytes).sum::<usize>();
            self.groups.remove(&name);
        }
    }

    /// The shared name of a group, if the group has recent events.
    pub(super) fn group(&self, name: &str) -> Option<&Arc<str>> {
        self.groups.get_key_value(name).map(|(shared_name, _)| shared_name)
    }

    /// The offset that a group has lost in a partition, unless it has committed since.
    pub(super) fn lost(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<Lost> {
        let (event, moved) = self.groups.get(group)?.last_change(topic, partition)?;
        // An offset in a deleted topic is no loss.
        if !event.kind.is_removal() || event.kind == EventKind::TopicDeletion {
            return None;
        }
        Some(Lost { kind: event.kind, time: event.time, offset: moved.before.as_ref()?.offset })
    }

    /// The first offset that a group has skipped in a partition, while that skip is open.
    pub(super) fn first_skipped(
        &mut self,
        group: &str,
        partition: &TopicPartition,
        now: Timestamp,
    ) -> Option<Offset> {
        let group = self.groups.get_mut(group)?;
        let skips = group.skips.get_or_insert_with(|| find_skips(&group.events, &group.acknowledgements));
        let open = skips.starts.get(partition)?.iter().filter(|(_, time)| now < time.plus_ms(SKIP_LASTS_MS));
        open.map(|(offset, _)| *offset).min()
    }

    /// Returns the next group after `last`, and the numbers of records that it has skipped, by topic and
    /// evidence.
    pub(super) fn skipped_after(
        &mut self,
        last: Option<&str>,
        now: Timestamp,
        budget: &mut Budget<'_>,
    ) -> Option<(Arc<str>, Vec<Skipped>)> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        let (name, group) = self.groups.range_mut::<str, _>((after, Bound::Unbounded)).next()?;
        // Only a new computation of the skips takes notable time.
        if group.skips.is_none() {
            budget.spend(group.move_count());
        }
        let skips = group.skips.get_or_insert_with(|| find_skips(&group.events, &group.acknowledgements));

        let mut sums: BTreeMap<_, u64> = BTreeMap::new();
        for (key, count) in &skips.counts {
            if now < key.time.plus_ms(SKIP_LASTS_MS) {
                let sum = sums.entry((&key.topic, key.evidence)).or_default();
                *sum = sum.saturating_add(*count);
            }
        }

        let skipped = sums.into_iter().map(|((topic, evidence), records)| Skipped {
            group: Arc::clone(name),
            topic: Arc::clone(topic),
            is_certain: evidence == Certainty::Certain,
            records,
        });
        Some((Arc::clone(name), skipped.collect()))
    }
}

impl Group {
    fn move_count(&self) -> usize {
        self.events.iter().map(|(_, event)| event.moves.len()).sum()
    }

    /// Returns the newest event that has changed the offset of a partition, and its move. An overtaking
    /// changes no offset.
    fn last_change(&self, topic: &str, partition: PartitionIndex) -> Option<(&Event, &Move)> {
        let order =
            |moved: &Move| (&*moved.partition.topic, moved.partition.partition).cmp(&(topic, partition));
        for (_, event) in self.events.iter().rev() {
            if event.kind != EventKind::Overtaken
                && let Ok(index) = event.moves.binary_search_by(order)
            {
                return Some((event, &event.moves[index]));
            }
        }
        None
    }

    /// Returns the number of an event to drop, if the group has too many. The newest event always stays.
    fn event_to_drop(&self) -> Option<u64> {
        if self.events.len() <= GROUP_EVENTS_MAX && self.bytes <= GROUP_BYTES_MAX {
            return None;
        }

        // Rewinds go first, because a consumer that rewinds all day must not hide a deletion.
        let older = || self.events.range(..self.events.len() - 1);
        let oldest_rewind = older().find(|(_, event)| event.kind == EventKind::Rewind);
        let (number, _) = oldest_rewind.or(older().next())?;
        Some(*number)
    }

    /// Counts the newest acknowledgements that are worth keeping. A move has at most two skips, so older ones
    /// are outdated once the newer ones have twice as many ranges as the events have moves.
    fn count_needed_acknowledgements(&self) -> usize {
        let ranges_max = 2 * self.move_count();
        let mut ranges = 0;
        let mut count = 0;
        for acknowledgement in self.acknowledgements.iter().rev() {
            if ranges >= ranges_max {
                break;
            }
            ranges += acknowledgement.ranges.len();
            count += 1;
        }
        count
    }
}

/// Finds the certain and possible skips of one group, with the same reader as the commands use.
fn find_skips(events: &VecDeque<(u64, Event)>, acknowledgements: &VecDeque<Acknowledgement>) -> Skips {
    let mut reader = Reader::new(Query::default());
    for (_, event) in events {
        reader.take_event(event.clone());
    }
    for acknowledgement in acknowledgements {
        reader.take_acknowledgement(acknowledgement.clone());
    }
    let history = reader.finish();

    // At time 0 no skip is too old. The result is kept for long, so each user checks the ages.
    let mut open = Skips::default();
    for skip in history.unconfirmed_skips(Timestamp(0)) {
        // Ordinary use looks the same as an unverified skip, so such a skip changes no metric (ADR 62).
        if skip.evidence == Certainty::Unverified {
            continue;
        }
        let key =
            SkipKey { topic: Arc::clone(&skip.partition.topic), evidence: skip.evidence, time: skip.time };
        let count = open.counts.entry(key).or_default();
        *count = count.saturating_add(skip.count());
        // No undo brings back what retention has deleted.
        if !skip.is_deleted {
            open.starts.entry(skip.partition.clone()).or_default().push((skip.offsets.start, skip.time));
        }
    }
    open
}

fn event_bytes(event: &Event) -> usize {
    let metadata_bytes = |position: &Option<Position>| {
        position.as_ref().and_then(|position| position.metadata.as_deref()).map_or(0, str::len)
    };
    let move_bytes =
        |moved: &Move| size_of::<Move>() + metadata_bytes(&moved.before) + metadata_bytes(&moved.after);
    EVENT_BYTES + event.group.len() + event.moves.iter().map(move_bytes).sum::<usize>()
}

fn acknowledgement_bytes(acknowledgement: &Acknowledgement) -> usize {
    let range_bytes =
        |range: &AcknowledgedRange| size_of::<AcknowledgedRange>() + range.partition.topic.len();
    EVENT_BYTES + acknowledgement.ranges.iter().map(range_bytes).sum::<usize>()
}
