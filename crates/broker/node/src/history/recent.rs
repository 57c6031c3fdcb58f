//! The latest events of each group, in memory: for the records that it has skipped, and for the offsets that it has lost.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use milepost_history::{
    AcknowledgedRange, Acknowledgement, Event, EventKind, Evidence, Move, Place, Position, Query, Reader,
    SKIP_LASTS_MS,
};
use milepost_metrics::Skipped;
use milepost_model::{Budget, Offset, PartitionIndex, Timestamp};

/// The most events of one group, and their memory. Its skips are computed in one step.
const GROUP_EVENTS_MAX: usize = 128;
const GROUP_BYTES_MAX: usize = 8 << 20;
/// The memory of an event beside its moves: its places in the lists, and names.
const EVENT_BYTES: usize = size_of::<Event>() + 512;

#[derive(Default)]
pub(super) struct Recent {
    groups: BTreeMap<Arc<str>, Group>,
    /// The group of each event, by its number.
    order: BTreeMap<u64, Arc<str>>,
    next_number: u64,
    bytes: usize,
    bytes_max: usize,
}

#[derive(Default)]
struct Group {
    events: VecDeque<(u64, Event)>,
    /// Without their texts.
    acknowledgements: VecDeque<Acknowledgement>,
    bytes: usize,
    /// `None` after a change.
    skips: Option<Skips>,
}

/// The open skips of a group.
#[derive(Default)]
struct Skips {
    /// The numbers of skipped records by topic, evidence and time.
    counts: BTreeMap<SkipKey, u64>,
    /// For each partition: the first offset and the time of each skip that an undo can bring back.
    starts: BTreeMap<Place, Vec<(Offset, Timestamp)>>,
}

type SkipKey = (Arc<str>, Evidence, Timestamp);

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

    pub(super) fn add(&mut self, event: &Event) {
        let bytes = size_bytes(event);
        // Most groups only ever start.
        let is_plain =
            matches!(event.kind, EventKind::Start | EventKind::SelfAssigned | EventKind::TopicDeletion)
                && !event.moves.iter().any(|one| one.delivery.is_miss());
        if (is_plain && !self.groups.contains_key(&event.group))
            || bytes > GROUP_BYTES_MAX.min(self.bytes_max)
        {
            return;
        }
        self.next_number += 1;
        self.order.insert(self.next_number, Arc::clone(&event.group));
        let group = self.groups.entry(Arc::clone(&event.group)).or_default();
        group.events.push_back((self.next_number, event.clone()));
        (group.bytes, group.skips, self.bytes) = (group.bytes + bytes, None, self.bytes + bytes);
        while let Some(number) = self.groups.get(&event.group).and_then(Group::surplus) {
            self.remove(number);
        }
        self.make_room();
    }

    pub(super) fn acknowledge(&mut self, one: &Acknowledgement) {
        let Some(group) = self.groups.get_mut(&one.group).filter(|_| !one.ranges.is_empty()) else { return };
        group.skips = None;
        group.acknowledgements.push_back(Acknowledgement {
            user: String::new(),
            reason: String::new(),
            ..one.clone()
        });
        self.bytes += acknowledgement_bytes(one);
        // A move has at most two skips, so further ranges are outdated. The newest acknowledgement always stays.
        let mut room = 2 * group.events.iter().map(|(_, event)| event.moves.len()).sum::<usize>();
        let has_room = |one: &&Acknowledgement| {
            let left = room.saturating_sub(one.ranges.len());
            std::mem::replace(&mut room, left) > 0
        };
        let surplus =
            group.acknowledgements.len() - group.acknowledgements.iter().rev().take_while(has_room).count();
        self.bytes -=
            group.acknowledgements.drain(..surplus).map(|one| acknowledgement_bytes(&one)).sum::<usize>();
        self.make_room();
    }

    fn make_room(&mut self) {
        while self.bytes > self.bytes_max
            && let Some((oldest, _)) = self.order.first_key_value()
        {
            self.remove(*oldest);
        }
    }

    fn remove(&mut self, number: u64) {
        let name = self.order.remove(&number).expect("each event has a number");
        let group = self.groups.get_mut(&name).expect("each number has an event");
        let index = group.events.partition_point(|(other, _)| *other < number);
        let bytes = group.events.remove(index).map_or(0, |(_, event)| size_bytes(&event));
        (group.bytes, group.skips, self.bytes) = (group.bytes - bytes, None, self.bytes - bytes);
        if group.events.is_empty() {
            self.bytes -= group.acknowledgements.iter().map(acknowledgement_bytes).sum::<usize>();
            self.groups.remove(&name);
        }
    }

    /// The shared name of a group that has events.
    pub(super) fn group(&self, name: &str) -> Option<&Arc<str>> {
        Some(self.groups.get_key_value(name)?.0)
    }

    /// The offset that a group has lost in a partition, unless it has committed since.
    pub(super) fn lost(&self, group: &str, topic: &str, partition: PartitionIndex) -> Option<Lost> {
        let events = self.groups.get(group)?.events.iter().rev().map(|(_, event)| event);
        let (event, moved) = events.filter(|event| event.kind != EventKind::Overtaken).find_map(|event| {
            let order = |one: &Move| (&*one.place.topic, one.place.partition).cmp(&(topic, partition));
            Some((event, &event.moves[event.moves.binary_search_by(order).ok()?]))
        })?;
        let lost = Lost { kind: event.kind, time: event.time, offset: moved.before.as_ref()?.offset };
        (event.kind.is_removal() && event.kind != EventKind::TopicDeletion).then_some(lost)
    }

    /// The first offset that a group has skipped in a partition, while that skip is open.
    pub(super) fn first_skipped(&mut self, group: &str, place: &Place, now: Timestamp) -> Option<Offset> {
        let group = self.groups.get_mut(group)?;
        let skips = group.skips.get_or_insert_with(|| skips(&group.events, &group.acknowledgements));
        let open = skips.starts.get(place)?.iter().filter(|(_, time)| now < time.plus_ms(SKIP_LASTS_MS));
        open.map(|(offset, _)| *offset).min()
    }

    /// The next group after `last`, and the records that it has skipped.
    pub(super) fn skipped_after(
        &mut self,
        last: Option<&str>,
        now: Timestamp,
        budget: &mut Budget<'_>,
    ) -> Option<(Arc<str>, Vec<Skipped>)> {
        let after = last.map_or(Bound::Unbounded, Bound::Excluded);
        let (name, group) = self.groups.range_mut::<str, _>((after, Bound::Unbounded)).next()?;
        let skips = group.skips.get_or_insert_with(|| {
            budget.spend(group.events.iter().map(|(_, event)| event.moves.len()).sum());
            skips(&group.events, &group.acknowledgements)
        });
        let mut sums: BTreeMap<_, u64> = BTreeMap::new();
        for ((topic, evidence, _), count) in
            skips.counts.iter().filter(|(of, _)| now < of.2.plus_ms(SKIP_LASTS_MS))
        {
            let sum = sums.entry((topic, *evidence)).or_default();
            *sum = sum.saturating_add(*count);
        }
        let skipped = sums.into_iter().map(|((topic, evidence), records)| Skipped {
            group: Arc::clone(name),
            topic: Arc::clone(topic),
            is_certain: evidence == Evidence::Certain,
            records,
        });
        Some((Arc::clone(name), skipped.collect()))
    }
}

impl Group {
    /// The event to drop if there are too many. A consumer that rewinds all day must not hide a deletion.
    fn surplus(&self) -> Option<u64> {
        if self.events.len() <= GROUP_EVENTS_MAX && self.bytes <= GROUP_BYTES_MAX {
            return None;
        }
        let older = self.events.range(..self.events.len() - 1);
        older.min_by_key(|(_, event)| event.kind != EventKind::Rewind).map(|(number, _)| *number)
    }
}

fn skips(events: &VecDeque<(u64, Event)>, acknowledgements: &VecDeque<Acknowledgement>) -> Skips {
    let mut reader = Reader::new(Query::default());
    for (_, event) in events {
        reader.take_event(event.clone());
    }
    acknowledgements.iter().for_each(|one| reader.take_acknowledgement(one.clone()));
    let history = reader.finish();
    let mut open = Skips::default();
    for skip in history
        .unconfirmed_skips(Timestamp(0), &[])
        .iter()
        .filter(|skip| skip.evidence != Evidence::Unverified)
    {
        let sum: &mut u64 =
            open.counts.entry((Arc::clone(&skip.place.topic), skip.evidence, skip.time)).or_default();
        *sum = sum.saturating_add(skip.count());
        if !skip.is_deleted {
            open.starts.entry(skip.place.clone()).or_default().push((skip.offsets.start, skip.time));
        }
    }
    open
}

fn size_bytes(event: &Event) -> usize {
    let metadata =
        |one: &Option<Position>| one.as_ref().and_then(|one| one.metadata.as_deref()).map_or(0, str::len);
    let of_move = |one: &Move| size_of::<Move>() + metadata(&one.before) + metadata(&one.after);
    EVENT_BYTES + event.group.len() + event.moves.iter().map(of_move).sum::<usize>()
}

fn acknowledgement_bytes(one: &Acknowledgement) -> usize {
    EVENT_BYTES
        + one
            .ranges
            .iter()
            .map(|range| size_of::<AcknowledgedRange>() + range.place.topic.len())
            .sum::<usize>()
}
