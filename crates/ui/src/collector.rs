//! All that the pages of one principal have read, and the plans that they show.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use milepost_ops::documents::group_peek::GroupPeek;
use serde_json::Value;

use crate::model::{Checks, Key, Place, Statuses, Story};
use crate::shared::{Pace, Seen, Shared};
use crate::{Apply, Document, Problem, Source, lock, now_ms};

/// The most histories, and the most documents, that are kept.
const DETAILS_MAX: usize = 64;
/// The most plans that wait for an answer. Each has a connection.
const PLANS_MAX: usize = 16;
/// How long a view waits for fresh values, so that it appears within a second.
const WAIT: Duration = Duration::from_millis(400);
/// `doctor` reads `__consumer_offsets`, so it runs for at most a fiftieth of the time.
const CHECKS: Pace = Pace { interval: Duration::from_secs(15), rest: 50, wait: WAIT };
const DETAILS: Pace = Pace { interval: Duration::from_secs(5), rest: 10, wait: WAIT };
/// A program that asks for a document waits until it is there.
const DOCUMENTS: Pace = Pace { wait: Duration::from_secs(60), ..DETAILS };

/// The oldest list that a program gets without waiting.
const STALE_MS: i64 = 10_000;

/// What is known about one place.
pub(crate) struct Board {
    pub(crate) place: Place,
    pub(crate) poll: Seen<Statuses>,
    pub(crate) checks: Seen<Checks>,
}

struct Watch {
    place: Place,
    poll: Arc<Shared<Statuses>>,
    checks: Arc<Shared<Checks>>,
}

type Details<K, T> = Mutex<BTreeMap<K, Arc<Shared<T>>>>;

pub(crate) struct Collector {
    pub(crate) source: Arc<dyn Source>,
    watches: Vec<Watch>,
    stories: Details<(Key, i64), Story>,
    documents: Details<(Key, Document), Value>,
    records: Details<(Key, String), GroupPeek>,
    plans: Mutex<VecDeque<(String, Key, Apply)>>,
}

impl Collector {
    pub(crate) fn new(source: Arc<dyn Source>, interval: Duration) -> Self {
        let pace = Pace { interval, rest: 2, wait: WAIT };
        let watch = |place| Watch { place, poll: Shared::new(pace), checks: Shared::new(CHECKS) };
        let watches = source.places().into_iter().map(watch).collect();
        Self {
            source,
            watches,
            stories: Mutex::default(),
            documents: Mutex::default(),
            records: Mutex::default(),
            plans: Mutex::default(),
        }
    }

    pub(crate) fn place(&self, source: usize) -> Option<&Place> {
        self.watches.get(source).map(|watch| &watch.place)
    }

    /// All places. They are read at the same time, so a slow one delays no other.
    pub(crate) fn boards(&self) -> Vec<Board> {
        self.refresh_polls();
        for (index, watch) in self.watches.iter().enumerate() {
            let source = Arc::clone(&self.source);
            watch.checks.refresh(move || source.check(index));
        }
        let board = |watch: &Watch| Board {
            place: watch.place.clone(),
            poll: watch.poll.get(),
            checks: watch.checks.get(),
        };
        self.watches.iter().map(board).collect()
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

    /// Keeps a plan under a secret id. It gives up the oldest one if there are too many.
    pub(crate) fn keep_plan(&self, id: String, key: Key, apply: Apply) {
        let mut plans = lock(&self.plans);
        if plans.len() >= PLANS_MAX {
            plans.pop_front();
        }
        plans.push_back((id, key, apply));
    }

    /// Each plan can be taken once.
    pub(crate) fn take_plan(&self, id: &str) -> Option<(Key, Apply)> {
        let mut plans = lock(&self.plans);
        let index = plans.iter().position(|(known, ..)| known == id)?;
        plans.remove(index).map(|(_, key, apply)| (key, apply))
    }

    /// After a change, no view shows the state before it for long.
    pub(crate) fn outdate(&self, key: &Key) {
        self.watches[key.source].poll.outdate();
        self.watches[key.source].checks.outdate();
        lock(&self.stories).retain(|(known, _), _| known != key);
        lock(&self.records).retain(|(known, _), _| known != key);
        lock(&self.documents).retain(|(known, ..), _| known != key);
    }
}

/// The shared value under a key. A new one replaces the one that nobody has asked for the longest.
fn entry<K: Clone + Ord, T: Send + Sync + 'static>(
    all: &Details<K, T>,
    key: K,
    pace: Pace,
) -> Result<Arc<Shared<T>>, Problem> {
    let mut all = lock(all);
    if all.len() >= DETAILS_MAX && !all.contains_key(&key) {
        let idle = all.iter().filter_map(|(key, shared)| Some((shared.due()?, key)));
        let oldest: Option<(Instant, &K)> = idle.min();
        let Some(oldest) = oldest.map(|(_, key)| key.clone()) else {
            return Err(Problem::new(format!("{DETAILS_MAX} other views are being read; try again")));
        };
        all.remove(&oldest);
    }
    Ok(Arc::clone(all.entry(key).or_insert_with(|| Shared::new(pace))))
}
