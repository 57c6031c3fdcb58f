//! The one reader of a history. It takes chunks from a folder, a topic, a server or a recorder in memory.

mod events;
mod evidence;
mod gaps;
mod past;
mod removed;
mod skips;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use milepost_model::{PartitionIndex, Timestamp};

use crate::acknowledgement::Acknowledgement;
use crate::format::cursor::Cursor;
use crate::format::{self, ChunkHeader, Entry, Kind, Opened, samples};
use crate::series::{ENDS, STARTS, Series};
use crate::{Damage, Event, FormatError, Gap, GapReason, LogEnds, Place, Position, RecordId, Tier};

pub use evidence::Evidence;
pub use past::{LogPoint, PastPosition, Point};
pub use removed::RemovedOffset;
pub use skips::{SKIP_LASTS_MS, Skip};

/// The most moves of events that a reader keeps, about 200 MB. It drops the oldest.
const MOVES_MAX: usize = 1_000_000;
/// The most points of samples that a reader keeps, about 400 MB. It drops further ones.
const POINTS_MAX: usize = 4_000_000;
/// The most gaps that a reader keeps apart. The last one covers all further ones.
const GAPS_MAX: usize = 100_000;

/// The most acknowledgements that a reader keeps, each counted with its ranges. It drops the oldest.
const ACKNOWLEDGED_MAX: usize = 200_000;

/// What to read.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Only these groups; `None`: all.
    pub groups: Option<BTreeSet<String>>,
    /// The logs of these topics, beside those in which the groups are found to have positions.
    pub topics: BTreeSet<String>,
    /// Refuse the history of any other cluster.
    pub cluster_id: Option<String>,
}

impl Query {
    /// All about one group.
    #[must_use]
    pub fn of_group(group: &str) -> Self {
        Self { groups: Some([group.to_owned()].into()), ..Self::default() }
    }

    fn has_group(&self, group: &str) -> bool {
        self.groups.as_ref().is_none_or(|groups| groups.contains(group))
    }
}

/// Reads a history. The caller passes the chunks of each log in order, the logs in any order, and only the logs and times that it
/// needs ([`crate::Tier::lookback_ms`]). It may pass several histories of one cluster, one after the other: what they share counts once.
#[derive(Clone, Debug)]
pub struct Reader {
    query: Query,
    events: VecDeque<Event>,
    moves: usize,
    points: usize,
    acknowledged: usize,
    /// By tier, kind and name: the state of the last sample.
    chains: [[BTreeMap<Arc<str>, Series>; 2]; 3],
    history: History,
}

/// What a reader has found.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The events, the oldest first. A removal includes the first commit after it.
    pub events: Vec<Event>,
    /// What people have accepted.
    pub acknowledgements: VecDeque<Acknowledgement>,
    /// The times in which events may be missing. [`History::gaps_of`] has those of one group.
    pub gaps: Vec<Gap>,
    /// The latest damage of each log. That of events is also a gap; that of samples only makes positions less exact.
    pub damage: Vec<Damage>,
    /// When the oldest chunk that the reader got was written.
    pub oldest: Option<Timestamp>,
    /// The time until which the history has each event or a gap, by the last cursor among the samples that the reader got. The
    /// caller may know a later one.
    pub through: Option<Timestamp>,
    /// Whether that recorder polled. It then misses a move that is taken back between two polls.
    pub is_polled: bool,
    /// Whether the reader dropped old events or some samples, because there were too many.
    pub is_cut: bool,
    positions: BTreeMap<Arc<str>, BTreeMap<Place, Vec<Point>>>,
    logs: BTreeMap<Place, Vec<LogPoint>>,
    /// The partition of `__consumer_offsets` of each group.
    sources: BTreeMap<Arc<str>, PartitionIndex>,
}

impl Reader {
    /// A reader that has no chunk yet.
    #[must_use]
    pub fn new(query: Query) -> Self {
        Self {
            query,
            events: VecDeque::new(),
            moves: 0,
            points: 0,
            acknowledged: 0,
            chains: Default::default(),
            history: History::default(),
        }
    }

    /// Takes the next chunk, or the stand-in for [`Damage`].
    ///
    /// # Errors
    /// If it is damaged, newer than this version, or of another cluster.
    pub fn take(&mut self, chunk: &[u8]) -> Result<(), FormatError> {
        if let Some(damage) = Damage::of_chunk(chunk) {
            self.take_damage(damage);
            return Ok(());
        }
        let opened = Opened::new(chunk, self.query.cluster_id.as_deref())?;
        let header = opened.header;
        // An acknowledgement can be older than the recording.
        if header.writer != 0 {
            self.history.oldest =
                Some(self.history.oldest.map_or(header.written, |oldest| oldest.min(header.written)));
        }
        opened.for_each(|entry| {
            match entry.kind {
                Kind::Cursor => self.take_cursor(&Cursor::decode(entry.body)?),
                Kind::Gap => self.take_gap(format::events::decode_gap(entry)?),
                Kind::LogSample if self.query.topics.contains(entry.name) => {
                    self.take_logs(&header, entry)?;
                }
                Kind::LogSample => {}
                _ if !self.query.has_group(entry.name) => {}
                Kind::Note => format::acknowledgements::decode(entry)?
                    .into_iter()
                    .for_each(|one| self.take_acknowledgement(one)),
                Kind::GroupGap => self.take_gap(format::events::decode_gap(entry)?),
                Kind::Event => self.take_event(format::events::decode_event(entry)?),
                Kind::GroupSample => self.take_positions(&header, entry)?,
            }
            Ok(())
        })
    }

    /// The topics whose logs the reader wants so far.
    #[must_use]
    pub fn topics(&self) -> &BTreeSet<String> {
        &self.query.topics
    }

    /// Takes an event that a recorder has just written, without its chunk.
    pub fn take_event(&mut self, event: Event) {
        event.moves.iter().for_each(|one| want(&mut self.query, &one.place.topic));
        self.moves += event.moves.len();
        self.events.push_back(event);
        while self.moves > MOVES_MAX {
            self.moves -= self.events.pop_front().map_or(0, |event| event.moves.len());
            self.history.is_cut = true;
        }
    }

    /// Takes an acknowledgement without its chunk.
    pub fn take_acknowledgement(&mut self, one: Acknowledgement) {
        self.acknowledged += 1 + one.ranges.len();
        self.history.acknowledgements.push_back(one);
        while self.acknowledged > ACKNOWLEDGED_MAX
            && let Some(oldest) = self.history.acknowledgements.pop_front()
        {
            self.acknowledged -= 1 + oldest.ranges.len();
            self.history.is_cut = true;
        }
    }

    /// Takes damage that a recorder has found, without its stand-in.
    pub fn take_damage(&mut self, damage: Damage) {
        damage.add_to(&mut self.history.damage);
        // The next difference may be one from a lost sample.
        self.chains[damage.tier as usize] = Default::default();
        if damage.tier == Tier::Events {
            let until = damage.until;
            self.take_gap(Gap { reason: GapReason::Damaged, from: None, until, source: None, group: None });
        }
    }

    fn take_cursor(&mut self, cursor: &Cursor) {
        if cursor.through > self.history.through {
            (self.history.through, self.history.is_polled) = (cursor.through, cursor.is_polled);
        }
    }

    fn take_gap(&mut self, gap: Gap) {
        let gaps = &mut self.history.gaps;
        let is_full = gaps.len() >= GAPS_MAX;
        match gaps.last_mut() {
            Some(last) if is_full => {
                *last = Gap {
                    from: last.from.min(gap.from),
                    until: last.until.max(gap.until),
                    source: None,
                    group: None,
                    ..gap
                };
            }
            _ => gaps.push(gap),
        }
    }

    fn take_positions(&mut self, chunk: &ChunkHeader, entry: Entry<'_>) -> Result<(), FormatError> {
        let (name, series) = chain(&mut self.chains[chunk.tier as usize][0], entry.name);
        if !samples::apply(series, chunk, entry.body)? || !has_room(self.points, &mut self.history) {
            return Ok(());
        }
        series.lists.iter().for_each(|list| want(&mut self.query, &list.name));
        self.history.note_source(&name, series.record);
        let places = self.history.positions.entry(name).or_default();
        let point = |position| Point { time: series.time, record: series.record, position };
        for (place, position) in series.positions() {
            self.points += usize::from(add_point(places.entry(place).or_default(), point(Some(position))));
        }
        let has = |place: &Place| {
            series.find(&place.topic).is_ok_and(|list| series.lists[list].slots.find(place.partition).is_ok())
        };
        for (_, points) in places.iter_mut().filter(|(place, _)| !has(place)) {
            self.points += usize::from(add_point(points, point(None)));
        }
        Ok(())
    }

    fn take_logs(&mut self, chunk: &ChunkHeader, entry: Entry<'_>) -> Result<(), FormatError> {
        let (name, series) = chain(&mut self.chains[chunk.tier as usize][1], entry.name);
        if !samples::apply(series, chunk, entry.body)? || !has_room(self.points, &mut self.history) {
            return Ok(());
        }
        let (Ok(ends), Ok(starts)) = (series.find(ENDS), series.find(STARTS)) else {
            return Err(FormatError::Damaged("a sample of logs lacks their starts or ends"));
        };
        let (ends, starts) = (&series.lists[ends].slots, &series.lists[starts].slots);
        for slot in 0..ends.len().min(starts.len()) {
            let points =
                self.history.logs.entry(Place::new(Arc::clone(&name), ends.partition(slot))).or_default();
            let ends = LogEnds { start: starts.offset(slot), end: ends.offset(slot) };
            points.push(LogPoint { time: series.time, ends });
            self.points += 1;
        }
        Ok(())
    }

    /// The history.
    #[must_use]
    pub fn finish(self) -> History {
        let mut history = self.history;
        let mut events = events::in_order(self.events.into());
        gaps::doubt_first_commits(&mut events, &history.gaps);
        events.iter().for_each(|event| history.add_points_of(event));
        history.events = events::joined(events);
        history.tidy();
        history
    }
}

fn want(query: &mut Query, topic: &str) {
    if !query.topics.contains(topic) {
        query.topics.insert(topic.to_owned());
    }
}

fn has_room(points: usize, history: &mut History) -> bool {
    history.is_cut |= points >= POINTS_MAX;
    points < POINTS_MAX
}

fn chain<'a>(chains: &'a mut BTreeMap<Arc<str>, Series>, name: &str) -> (Arc<str>, &'a mut Series) {
    let name = chains.get_key_value(name).map_or_else(|| name.into(), |(name, _)| Arc::clone(name));
    (Arc::clone(&name), chains.entry(name).or_default())
}

/// Adds a point. Of a row of equal positions, it keeps the first and the last. Returns whether there is one more now.
fn add_point(points: &mut Vec<Point>, point: Point) -> bool {
    if let [.., first, last] = &mut points[..]
        && (first.time..=point.time).contains(&last.time)
        && [&first.position, &last.position] == [&point.position; 2]
    {
        *last = point;
        return false;
    }
    points.push(point);
    true
}

impl History {
    fn note_source(&mut self, group: &Arc<str>, record: Option<RecordId>) {
        if let Some(record) = record {
            self.sources.insert(Arc::clone(group), record.source);
        }
    }

    fn add_points_of(&mut self, event: &Event) {
        self.note_source(&event.group, event.record);
        if event.kind == crate::EventKind::Overtaken {
            return;
        }
        let places = self.positions.entry(Arc::clone(&event.group)).or_default();
        let point =
            |time, record, position: &Option<Position>| Point { time, record, position: position.clone() };
        let earlier = event.record.map(|record| RecordId { offset: record.offset.plus(-1), ..record });
        for one in &event.moves {
            let points = places.entry(one.place.clone()).or_default();
            if event.is_exact {
                points.push(point(event.time, earlier, &one.before));
            }
            if let Some(previous) = event
                .previous
                .filter(|_| one.before.is_some() && event.kind != crate::EventKind::SelfAssigned)
            {
                points.push(point(previous, earlier, &one.before));
            }
            points.push(point(event.time, event.record, &one.after));
        }
    }

    /// Sorts what came from several logs, and joins gaps that touch.
    fn tidy(&mut self) {
        for points in self.positions.values_mut().flat_map(BTreeMap::values_mut) {
            points.sort_by_key(|point| (point.time, point.record));
            let sorted = std::mem::take(points);
            sorted.into_iter().for_each(|point| _ = add_point(points, point));
            points.dedup_by(|later, earlier| {
                (later.time, &later.position) == (earlier.time, &earlier.position)
            });
        }
        for points in self.logs.values_mut() {
            points.sort_by_key(|point| point.time);
            points.dedup();
        }
        self.gaps.sort_by(|one, other| {
            (&one.group, one.source, one.from).cmp(&(&other.group, other.source, other.from))
        });
        self.gaps.dedup_by(|later, earlier| {
            let touches = (&later.group, later.source, later.reason)
                == (&earlier.group, earlier.source, earlier.reason)
                && later.from <= Some(earlier.until);
            if touches {
                earlier.until = earlier.until.max(later.until);
            }
            touches
        });
        self.gaps.sort_by_key(|gap| gap.until);
    }

    /// The events of one group, the oldest first.
    pub fn events_of<'a>(&'a self, group: &'a str) -> impl DoubleEndedIterator<Item = &'a Event> {
        self.events.iter().filter(move |event| *event.group == *group)
    }

    /// The gaps that may concern a group, by their ends.
    pub fn gaps_of<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a Gap> {
        let source = self.sources.get(group).copied();
        self.gaps.iter().filter(move |gap| {
            gap.group.as_deref().is_none_or(|only| only == group)
                && gap.source.zip(source).is_none_or(|(one, other)| one == other)
        })
    }
}
