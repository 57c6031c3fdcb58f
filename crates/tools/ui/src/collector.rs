//! All that the pages of one principal have read.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use milepost_client::Stop;
use milepost_ops::documents::group_peek::GroupPeek;
use serde_json::Value;

use crate::findings::Findings;
use crate::listing::Index;
use crate::model::{Checks, Key, Place, Statuses, Story};
use crate::shared::{Pace, Seen, Shared};
use crate::{Document, Marks, Problem, Source, lock, now_ms};

/// The most histories, and the most documents, that are kept.
const DETAILS_MAX: usize = 64;
/// Such a value is in use for this long after a request, and is then dropped.
const IN_USE: Duration = Duration::from_secs(60);
/// How long a view waits for fresh values, so that it appears within a second.
const WAIT: Duration = Duration::from_millis(400);
/// The time between two runs of `doctor`, unless eight polls are shorter.
const SLOW_INTERVAL: Duration = Duration::from_secs(15);
/// All open readers together get a fiftieth of a processor for their histories, and as much for their records.
const DETAILS: Pace = Pace { interval: Duration::from_secs(5), rest: 10, cpu_rest: 50, wait: WAIT };
/// A program that asks for a document waits until it is there.
const DOCUMENTS: Pace = Pace { wait: Duration::from_secs(60), cpu_rest: 0, ..DETAILS };
/// How often a watching thread looks whether a refresh is due.
const TICK: Duration = Duration::from_millis(50);

/// The history is asked for new events this many times between two checks, and for at most this part of the time.
const NEWS_PER_CHECK: u32 = 5;
const NEWS_REST: u32 = 10;
const NEWS_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The oldest list that a program gets without waiting.
const STALE_MS: i64 = 10_000;

/// The time between two runs of `doctor`, and between two collections of metrics.
pub(crate) fn slow_interval(interval: Duration) -> Duration {
    SLOW_INTERVAL.min(interval * 8)
}

/// What is known about one place.
pub(crate) struct Board {
    pub(crate) place: Place,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) checks: Seen<Checks>,
    /// The findings of both, with what people have said about them.
    pub(crate) findings: Arc<Findings>,
}

impl Board {
    pub(crate) fn version(&self) -> Version {
        Version(Arc::downgrade(&self.findings))
    }
}

/// Tells whether a board has changed, without keeping its values in memory.
#[derive(Clone)]
pub(crate) struct Version(Weak<Findings>);

impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

/// All that a list of findings is made of.
struct Inputs {
    poll: Weak<Statuses>,
    checks: Weak<Checks>,
    marks: Weak<Marks>,
    problems: [Option<Problem>; 2],
    /// A silence ends, and a recorder falls behind, also while no poll ends.
    minute: i64,
}

impl Inputs {
    fn of(poll: &Seen<Statuses>, checks: &Seen<Checks>, marks: &Arc<Marks>, now_ms: i64) -> Self {
        Self {
            poll: poll.value.as_ref().map(Arc::downgrade).unwrap_or_default(),
            checks: checks.value.as_ref().map(Arc::downgrade).unwrap_or_default(),
            marks: Arc::downgrade(marks),
            problems: [poll.problem.clone(), checks.problem.clone()],
            minute: now_ms / 60_000,
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.poll.ptr_eq(&other.poll)
            && self.checks.ptr_eq(&other.checks)
            && self.marks.ptr_eq(&other.marks)
            && self.problems == other.problems
            && self.minute == other.minute
    }
}

struct Watch {
    place: Place,
    poll: Arc<Shared<Statuses>>,
    checks: Arc<Shared<Checks>>,
    findings: Mutex<(Option<Inputs>, Arc<Findings>)>,
}

impl Watch {
    fn board(&self, poll: Seen<Statuses>, checks: Seen<Checks>, marks: &Arc<Marks>) -> Board {
        let now_ms = now_ms();
        let inputs = Inputs::of(&poll, &checks, marks, now_ms);
        let (last_inputs, last) = &mut *lock(&self.findings);
        if !last_inputs.as_ref().is_some_and(|last_inputs| last_inputs.is_same(&inputs)) {
            let mut findings = Findings::new(&self.place, &poll, &checks, marks, now_ms);
            findings.continue_from(last, now_ms);
            *last = Arc::new(findings);
            *last_inputs = Some(inputs);
        }
        Board { place: self.place.clone(), poll, checks, findings: Arc::clone(last) }
    }
}

type Details<K, T> = Mutex<BTreeMap<K, Arc<Shared<T>>>>;

pub(crate) struct Collector {
    pub(crate) source: Arc<dyn Source>,
    pub(crate) interval: Duration,
    watches: Vec<Watch>,
    index: Mutex<Arc<Index>>,
    stories: Details<(Key, i64), Story>,
    documents: Details<(Key, Document), Value>,
    records: Details<(Key, String), GroupPeek>,
}

impl Collector {
    pub(crate) fn new(source: Arc<dyn Source>, interval: Duration) -> Self {
        // `doctor` reads `__consumer_offsets`, so it runs for at most a fiftieth of the time.
        let checks = Pace { interval: slow_interval(interval), rest: 50, cpu_rest: 0, wait: WAIT };
        let polls = Pace { interval, rest: 2, cpu_rest: 20, wait: WAIT };
        let watch = |place| Watch {
            place,
            poll: Shared::new(polls),
            checks: Shared::new(checks),
            findings: Mutex::default(),
        };
        let watches = source.places().into_iter().map(watch).collect();
        Self {
            source,
            interval,
            watches,
            index: Mutex::default(),
            stories: Mutex::default(),
            documents: Mutex::default(),
            records: Mutex::default(),
        }
    }

    pub(crate) fn places(&self) -> impl Iterator<Item = &Place> {
        self.watches.iter().map(|watch| &watch.place)
    }

    /// Polls and checks all places until `stop`, whether or not anybody looks. Each has its own threads, so a slow one delays no other.
    pub(crate) fn watch(self: &Arc<Self>, stop: &Stop) -> io::Result<()> {
        let steps: [fn(&Self, usize, &mut Instant); 2] = [
            |this, index, _| this.watches[index].poll.watch(|| this.source.poll(index)),
            |this, index, news_due| {
                if this.watches[index].place.renewal.take_are_findings_outdated() {
                    this.watches[index].checks.outdate();
                }
                this.check_news(index, news_due);
                this.watches[index].checks.watch(|| this.source.check(index));
            },
        ];
        for (index, step) in (0..self.watches.len()).flat_map(|index| steps.map(|step| (index, step))) {
            let (this, stop) = (Arc::clone(self), stop.clone());
            thread::Builder::new().name("watch".to_owned()).spawn(move || {
                let mut news_due = Instant::now();
                while !stop.is_set() {
                    step(&this, index, &mut news_due);
                    thread::sleep(TICK);
                }
            })?;
        }
        Ok(())
    }

    /// On a large cluster, the check of all groups comes only every few minutes. So a group with a new event gets its own at once.
    fn check_news(&self, index: usize, due: &mut Instant) {
        let begun = Instant::now();
        if begun < *due {
            return;
        }
        let interval = slow_interval(self.interval);
        // The check of all groups meets the same error, and reports it.
        let Ok(Some(checked)) = self.source.check_news(index) else {
            *due = Instant::now() + interval;
            return;
        };
        *due = begun + (interval / NEWS_PER_CHECK).max((begun.elapsed() * NEWS_REST).min(NEWS_PAUSE_MAX));

        if !checked.is_empty() {
            self.watches[index].checks.amend(|before| {
                let mut checks = before.clone();
                checks.readers.extend(checked);
                checks
            });
        }
    }

    /// All places as they were last read.
    pub(crate) fn peek(&self) -> Vec<Board> {
        let marks = self.source.marks();
        self.watches.iter().map(|watch| watch.board(watch.poll.peek(), watch.checks.peek(), &marks)).collect()
    }

    /// The index of these boards. All requests between two polls share it.
    pub(crate) fn index(&self, boards: &[Board]) -> Arc<Index> {
        let mut index = lock(&self.index);
        if !index.is_of(boards) {
            *index = Arc::new(Index::new(boards));
        }
        Arc::clone(&index)
    }

    /// All places. They are read at the same time, so a slow one delays no other.
    pub(crate) fn boards(&self) -> Vec<Board> {
        self.refresh_polls();
        for (index, watch) in self.watches.iter().enumerate() {
            let source = Arc::clone(&self.source);
            watch.checks.refresh(move || source.check(index));
        }
        let marks = self.source.marks();
        self.watches.iter().map(|watch| watch.board(watch.poll.get(), watch.checks.get(), &marks)).collect()
    }

    /// A program asks once, so it waits for the refresh of values from an earlier visit.
    pub(crate) fn replace_stale(&self) {
        let (until, stale_ms) = (Instant::now() + DOCUMENTS.wait, now_ms() - STALE_MS);
        let left = || until.saturating_duration_since(Instant::now());
        for (watch, board) in
            self.watches.iter().zip(self.boards()).filter(|(_, board)| board.poll.problem.is_none())
        {
            if board.poll.value.is_some() && board.poll.time_ms < stale_ms {
                watch.poll.settle(left());
                watch.checks.settle(left());
            }
        }
    }

    pub(crate) fn refresh_polls(&self) {
        for index in 0..self.watches.len() {
            self.refresh_poll(index);
        }
    }

    /// Begins to read a place, if that is due.
    pub(crate) fn refresh_poll(&self, index: usize) -> &Shared<Statuses> {
        let (source, poll) = (Arc::clone(&self.source), &self.watches[index].poll);
        poll.refresh(move || source.poll(index));
        poll
    }

    pub(crate) fn story(&self, key: &Key, span_ms: i64) -> Result<Arc<Shared<Story>>, Problem> {
        let shared = entry(&self.stories, (key.clone(), span_ms), DETAILS)?;
        let (source, key) = (Arc::clone(&self.source), key.clone());
        shared.refresh(move || source.story(&key, span_ms));
        Ok(shared)
    }

    pub(crate) fn document(&self, key: &Key, document: Document) -> Result<Seen<Value>, Problem> {
        let shared = entry(&self.documents, (key.clone(), document.clone()), DOCUMENTS)?;
        let (source, key) = (Arc::clone(&self.source), key.clone());
        shared.refresh(move || source.document(&key, &document));
        Ok(shared.get())
    }

    pub(crate) fn records(&self, key: &Key, lane: String) -> Result<Seen<GroupPeek>, Problem> {
        let shared = entry(&self.records, (key.clone(), lane.clone()), DETAILS)?;
        let (source, key) = (Arc::clone(&self.source), key.clone());
        shared.refresh(move || source.records(&key, &lane));
        Ok(shared.get())
    }

    /// After a change, no view shows the state before it for long.
    pub(crate) fn outdate(&self, source: usize, reader: Option<&Key>) {
        self.watches[source].poll.outdate();
        self.watches[source].checks.outdate();
        lock(&self.stories).retain(|(known, _), _| Some(known) != reader);
        lock(&self.records).retain(|(known, _), _| Some(known) != reader);
        lock(&self.documents).retain(|(known, ..), _| Some(known) != reader);
    }
}

/// The shared value under a key. A new one replaces the one that nobody has asked for the longest.
fn entry<K: Clone + Ord, T: Send + Sync + 'static>(
    all: &Details<K, T>,
    key: K,
    pace: Pace,
) -> Result<Arc<Shared<T>>, Problem> {
    let mut all = lock(all);
    all.retain(|_, shared| shared.idle().is_none_or(|idle| idle < IN_USE));
    if all.len() >= DETAILS_MAX && !all.contains_key(&key) {
        let oldest = all.iter().filter_map(|(key, shared)| Some((shared.idle()?, key))).max();
        let Some(oldest) = oldest.map(|(_, key)| key.clone()) else {
            return Err(Problem::new(format!("{DETAILS_MAX} other views are being read; try again")));
        };
        all.remove(&oldest);
    }
    let shared = Arc::clone(all.entry(key).or_insert_with(|| Shared::new(pace)));
    shared.ask(u32::try_from(all.len()).expect("there are few"));
    Ok(shared)
}
