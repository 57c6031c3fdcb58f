//! The cache of all that one principal has read. All open pages of that principal share it.
//!
//! A *principal* is one login: that of the profile, or that of a person. A *cluster* is a Kafka cluster or
//! another server. A *poll* reads its positions, a *check* applies the rules of `doctor`, and a
//! [`Board`] has the last result of both. *Marks* are acknowledgements and silences.
//!
//! In a poll, the web UI reads the committed offsets of all groups, with the client id `milepost-ui`. It
//! polls once at its start, and then while somebody has it open in a browser. With `--metrics` or `--notify`,
//! it polls all the time, and a Kafka cluster that it records every 15 seconds. With `--login`, it polls
//! separately for each user.
//!
//! The web UI polls the offsets at most every 2 seconds (`--interval`), and runs the health checks of
//! `doctor` every 15 seconds. On a large or slow cluster, it lengthens these intervals to as much as five
//! minutes, so that polling uses at most 5% of a CPU core per cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use bytes::Bytes;
use milepost_client::{Clock, Stop};
use milepost_ops::documents::group_peek::GroupPeek;

use crate::board::Board;
use crate::findings::Findings;
use crate::listing::Index;
use crate::model::{Checks, Key, Period, SKIPPED, Statuses, Story, WatchedCluster};
use crate::shared::{Pace, Seen, Shared};
use crate::{Backend, Document, Excerpt, Marks, Polling, Problem, RecordPermit, lock};

/// The most entries in each cache of details about single readers: stories, documents and records.
const DETAILS_MAX: usize = 64;
/// A detail for which nobody has asked in this time is dropped.
const DETAIL_IDLE_MAX: Duration = Duration::from_secs(60);
/// An open view asks for its period more often than this.
const PERIOD_IDLE_MAX: Duration = Duration::from_secs(10);
/// How long a view waits for fresh values, so that it appears within a second.
const WAIT: Duration = Duration::from_millis(400);
/// The time between two runs of `doctor`, unless eight polls are shorter.
const SLOW_INTERVAL: Duration = Duration::from_secs(15);
/// All open readers together get a fiftieth of a processor for their histories, and as much for their
/// records.
const DETAIL_PACE: Pace = Pace { interval: Duration::from_secs(5), rest: 10, cpu_rest: 50, wait: WAIT };
/// A program that asks for a document waits until it is there.
const DOCUMENT_PACE: Pace = Pace { wait: Duration::from_secs(60), cpu_rest: 0, ..DETAIL_PACE };
/// Older records are not shown, because the cluster may have revoked the right to read them.
const RECORDS_AGE_MAX_MS: i64 = 10_000;
/// How long a view waits for records that replace too old ones.
const RECORDS_WAIT: Duration = Duration::from_secs(2);
/// How often a watching thread looks whether a refresh is due.
const TICK: Duration = Duration::from_millis(50);

/// How often the history is asked for new events between two checks.
const NEWS_PER_CHECK: u32 = 5;
/// The time from one such question to the next is at least this many times as long as the question took, up
/// to [`NEWS_PAUSE_MAX`].
const NEWS_REST: u32 = 10;
const NEWS_PAUSE_MAX: Duration = Duration::from_secs(60);

/// The age of the oldest list that a program gets without waiting for a refresh.
const STALE_MS: i64 = 10_000;

/// Returns the time between two runs of `doctor`, and between two collections of metrics, if polls come at
/// this interval.
pub(crate) fn slow_interval(interval: Duration) -> Duration {
    SLOW_INTERVAL.min(interval * 8)
}

/// All that a list of findings is made of. While these inputs stay the same, the list need not be made again.
struct Inputs {
    poll: Weak<Statuses>,
    checks: Weak<Checks>,
    marks: Weak<Marks>,
    poll_problem: Option<Problem>,
    check_problem: Option<Problem>,
    /// The time counts too, because a silence can end and a recorder can fall behind while no poll ends.
    minute: i64,
}

impl Inputs {
    fn new(poll: &Seen<Statuses>, checks: &Seen<Checks>, marks: &Arc<Marks>, now_ms: i64) -> Self {
        Self {
            poll: poll.value.as_ref().map(Arc::downgrade).unwrap_or_default(),
            checks: checks.value.as_ref().map(Arc::downgrade).unwrap_or_default(),
            marks: Arc::downgrade(marks),
            poll_problem: poll.problem.clone(),
            check_problem: checks.problem.clone(),
            minute: now_ms / 60_000,
        }
    }

    fn is_same(&self, other: &Self) -> bool {
        self.poll.ptr_eq(&other.poll)
            && self.checks.ptr_eq(&other.checks)
            && self.marks.ptr_eq(&other.marks)
            && self.poll_problem == other.poll_problem
            && self.check_problem == other.check_problem
            && self.minute == other.minute
    }
}

/// The last list of findings of a cluster, and the inputs from which it was made.
#[derive(Default)]
struct CachedFindings {
    inputs: Option<Inputs>,
    findings: Arc<Findings>,
}

/// The cached values of one cluster.
struct ClusterCache {
    cluster: WatchedCluster,
    poll: Arc<Shared<Statuses>>,
    checks: Arc<Shared<Checks>>,
    /// When the history is next asked for new events.
    news_due: Mutex<Instant>,
    findings: Mutex<CachedFindings>,
    clock: Clock,
}

impl ClusterCache {
    /// Makes a board of these values. It gets a new list of findings only if an input of that list has
    /// changed.
    fn board(&self, poll: Seen<Statuses>, checks: Seen<Checks>, marks: &Arc<Marks>) -> Board {
        let now_ms = self.clock.now().0;
        let inputs = Inputs::new(&poll, &checks, marks, now_ms);

        let mut cached = lock(&self.findings);
        let is_current = cached.inputs.as_ref().is_some_and(|earlier| earlier.is_same(&inputs));
        if !is_current {
            let mut findings = Findings::new(&self.cluster, &poll, &checks, marks, now_ms);
            findings.continue_from(&cached.findings, now_ms);
            *cached = CachedFindings { inputs: Some(inputs), findings: Arc::new(findings) };
        }
        Board { cluster: self.cluster.clone(), poll, checks, findings: Arc::clone(&cached.findings) }
    }
}

/// A cache of one kind of details about single readers.
type Details<K, T> = Mutex<BTreeMap<K, Arc<Shared<T>>>>;

/// A page collects from a [`Backend`]. The exporter has no page, and its source only polls and checks.
pub(crate) struct Collector<Source: ?Sized = dyn Backend> {
    pub(crate) source: Arc<Source>,
    pub(crate) clock: Clock,
    /// The shortest time between two polls.
    pub(crate) interval: Duration,
    clusters: Vec<ClusterCache>,
    index: Mutex<Arc<Index>>,
    /// The stories, by reader and span of time.
    stories: Details<(Key, Period), Story>,
    /// The documents as text. A tree of JSON values would take many times the memory.
    documents: Details<(Key, Document), Bytes>,
    /// The records around a position, by permit and lane.
    records: Details<(RecordPermit, String), GroupPeek>,
}

impl<Source: Polling + ?Sized> Collector<Source> {
    /// Makes a collector that does not spare the processor, because each poll is a sample for Prometheus.
    pub(crate) fn without_page(source: Arc<Source>, interval: Duration) -> Self {
        // Polls take at most half of the time, because a check waits for each poll that runs.
        let poll_pace = Pace { interval, rest: 2, cpu_rest: 0, wait: Duration::ZERO };
        // Checks take at most a twentieth of the time, so that a large cluster is not kept busy.
        Self::with_paces(source, poll_pace, Pace { rest: 20, ..poll_pace })
    }

    fn with_paces(source: Arc<Source>, poll_pace: Pace, check_pace: Pace) -> Self {
        let clock = source.clock();
        let new_cache = |cluster| ClusterCache {
            cluster,
            poll: Shared::new(poll_pace, &clock),
            checks: Shared::new(check_pace, &clock),
            news_due: Mutex::new(clock.instant()),
            findings: Mutex::default(),
            clock: clock.clone(),
        };
        Self {
            clusters: source.clusters().into_iter().map(new_cache).collect(),
            source,
            clock,
            interval: poll_pace.interval,
            index: Mutex::default(),
            stories: Mutex::default(),
            documents: Mutex::default(),
            records: Mutex::default(),
        }
    }

    pub(crate) fn clusters(&self) -> impl Iterator<Item = &WatchedCluster> {
        self.clusters.iter().map(|cache| &cache.cluster)
    }

    /// Polls and checks all clusters until `stop` is set, whether or not anybody looks.
    /// Each cluster has one thread for its polls and one for its checks, so a slow one delays no other.
    pub(crate) fn watch(self: &Arc<Self>, stop: &Stop) -> io::Result<()> {
        for index in 0..self.clusters.len() {
            let collector = Arc::clone(self);
            repeat_on_thread(stop, move || collector.poll_if_due(index))?;

            let collector = Arc::clone(self);
            repeat_on_thread(stop, move || collector.check_if_due(index))?;
        }
        Ok(())
    }

    pub(crate) fn poll_if_due(&self, index: usize) {
        self.clusters[index].poll.watch(|| self.source.poll(index));
    }

    /// Checks the groups with new events, and then all readers of a cluster, each if it is due.
    pub(crate) fn check_if_due(&self, index: usize) {
        let cache = &self.clusters[index];

        // A renewal of offsets may have ended findings, and a webhook must not announce a loss that is
        // already repaired.
        if cache.cluster.renewal.take_are_findings_outdated() {
            cache.checks.outdate();
        }
        self.outdate_incomplete_check(index);
        if self.clock.instant() >= *lock(&cache.news_due) {
            *lock(&cache.news_due) = self.check_news(index);
        }
        cache.checks.watch(|| self.source.check(index));
    }

    fn outdate_incomplete_check(&self, index: usize) {
        if self.source.take_is_check_outdated(index) {
            self.clusters[index].checks.outdate();
        }
    }

    /// Checks the groups that have new events in the history, and returns when to look for further events. On
    /// a large cluster, the check of all groups comes only every few minutes, and a skip must not wait for
    /// it.
    fn check_news(&self, index: usize) -> Instant {
        let begun = self.clock.instant();
        let check_interval = slow_interval(self.interval);

        // An error can be dropped here, because the check of all groups meets the same error, and reports it.
        let Ok(Some(checked_groups)) = self.source.check_news(index) else {
            return self.clock.instant() + check_interval;
        };
        let pause_for_load = (self.clock.since(begun) * NEWS_REST).min(NEWS_PAUSE_MAX);
        let next_due = begun + (check_interval / NEWS_PER_CHECK).max(pause_for_load);

        if !checked_groups.is_empty() {
            self.clusters[index].checks.amend(|earlier| {
                let mut checks = earlier.clone();
                checks.readers.extend(checked_groups);
                checks
            });
        }
        next_due
    }

    /// Returns all clusters as they were last read, and starts no refresh.
    pub(crate) fn peek(&self) -> Vec<Board> {
        let marks = self.source.marks();
        self.clusters
            .iter()
            .map(|cache| cache.board(cache.poll.peek(), cache.checks.peek(), &marks))
            .collect()
    }

    /// Whether each cluster has been polled, with or without success.
    pub(crate) fn has_polled_all(&self) -> bool {
        self.clusters.iter().all(|cache| cache.poll.peek().has_been_tried())
    }
}

impl Collector {
    pub(crate) fn new(source: Arc<dyn Backend>, interval: Duration) -> Self {
        // Polls take at most half of the time, and a twentieth of a processor.
        let poll_pace = Pace { interval, rest: 2, cpu_rest: 20, wait: WAIT };
        // `doctor` reads `__consumer_offsets`, so it runs for at most a fiftieth of the time.
        let check_pace = Pace { interval: slow_interval(interval), rest: 50, cpu_rest: 0, wait: WAIT };
        Self::with_paces(source, poll_pace, check_pace)
    }

    /// Polls each recorded Kafka cluster now and then until `stop` is set, and runs no check. A recorder
    /// needs these polls too: it sees only commits, and none shows that records wait in a new partition.
    pub(crate) fn poll_recorded_clusters(self: &Arc<Self>, stop: &Stop) -> io::Result<()> {
        let pause = slow_interval(self.interval);
        for (index, cluster) in self.clusters().enumerate() {
            if !cluster.is_kafka() {
                continue;
            }
            let has_recorder = cluster.recorder.is_some();
            let collector = Arc::clone(self);
            let mut due = self.clock.instant() + pause;
            repeat_on_thread(stop, move || {
                let now = collector.clock.instant();
                if now < due {
                    return;
                }
                due = now + pause;
                if has_recorder || collector.source.records_next_poll(index) {
                    collector.refresh_poll(index);
                }
            })?;
        }
        Ok(())
    }

    /// Returns the index of these boards. All requests between two polls share it.
    pub(crate) fn index(&self, boards: &[Board]) -> Arc<Index> {
        let mut index = lock(&self.index);
        if !index.was_built_from(boards) {
            *index = Arc::new(Index::new(boards));
        }
        Arc::clone(&index)
    }

    /// Starts the polls and checks that are due, and returns all clusters after a short wait for them.
    /// The clusters are read at the same time, so a slow one delays no other.
    pub(crate) fn boards(&self) -> Vec<Board> {
        self.refresh_polls();
        for (index, cache) in self.clusters.iter().enumerate() {
            self.outdate_incomplete_check(index);
            let source = Arc::clone(&self.source);
            cache.checks.refresh(move || source.check(index));
        }

        let marks = self.source.marks();
        self.clusters.iter().map(|cache| cache.board(cache.poll.get(), cache.checks.get(), &marks)).collect()
    }

    /// Refreshes the clusters, and waits for those whose values are left over from an earlier visit.
    /// A browser would ask again in a moment, but a program asks only once.
    pub(crate) fn replace_stale(&self) {
        let deadline = self.clock.instant() + DOCUMENT_PACE.wait;
        let time_left = || deadline.saturating_duration_since(self.clock.instant());
        let stale_before_ms = self.clock.now().0 - STALE_MS;

        for (cache, board) in self.clusters.iter().zip(self.boards()) {
            let is_stale = board.poll.value.is_some() && board.poll.time_ms < stale_before_ms;
            if is_stale && board.poll.problem.is_none() {
                cache.poll.wait_for_refresh(time_left());
                cache.checks.wait_for_refresh(time_left());
            }
        }
    }

    pub(crate) fn refresh_polls(&self) {
        for index in 0..self.clusters.len() {
            self.refresh_poll(index);
        }
    }

    /// Starts a poll of a cluster if one is due, and returns the value that will hold its result.
    pub(crate) fn refresh_poll(&self, index: usize) -> &Shared<Statuses> {
        let source = Arc::clone(&self.source);
        let poll = &self.clusters[index].poll;
        poll.refresh(move || source.poll(index));
        poll
    }

    /// Returns since when the oldest serious finding about a reader holds, as far as that is known without a
    /// refresh. A skip whose finding has no time counts as old.
    pub(crate) fn incident_start_ms(&self, key: &Key) -> Option<i64> {
        let poll = self.clusters[key.source].poll.peek().value;
        let checks = self.clusters[key.source].checks.peek().value;
        let polled = poll.iter().filter_map(|poll| poll.findings.get(&key.name)).flatten();
        let checked = checks.iter().flat_map(|checks| checks.findings(Some(&key.name)));
        let serious = polled.chain(checked).filter(|finding| finding.is_serious());
        serious.filter_map(|finding| finding.since_ms.or((finding.rule == SKIPPED).then_some(0))).min()
    }

    /// Starts to read the story of a reader if that is due. It does not wait, so the caller can start other
    /// reads meanwhile.
    pub(crate) fn story(&self, key: &Key, period: Period) -> Result<Arc<Shared<Story>>, Problem> {
        // A period that somebody has left by zooming must not slow down the refreshes of the new one.
        lock(&self.stories).retain(|(other_key, other_period), shared| {
            let is_left = shared.idle_time().is_some_and(|idle| idle > PERIOD_IDLE_MAX);
            other_key != key || *other_period == period || !is_left
        });
        let shared = find_or_add(&self.stories, (key.clone(), period), DETAIL_PACE, &self.clock)?;
        let source = Arc::clone(&self.source);
        let key = key.clone();
        shared.refresh(move || source.story(&key, period));
        Ok(shared)
    }

    /// Returns a document about a reader, after a refresh if one is due.
    pub(crate) fn document(&self, key: &Key, document: Document) -> Result<Seen<Bytes>, Problem> {
        let shared =
            find_or_add(&self.documents, (key.clone(), document.clone()), DOCUMENT_PACE, &self.clock)?;
        let source = Arc::clone(&self.source);
        let key = key.clone();
        shared.refresh(move || source.document(&key, &document));
        Ok(shared.get())
    }

    /// Returns the records around a reader's position in one lane, after a short wait for a refresh if one is
    /// due. Unlike other values, records are dropped if they are old, or if their refresh has failed.
    pub(crate) fn records(&self, permit: &RecordPermit, lane: String) -> Result<Seen<GroupPeek>, Problem> {
        let shared = find_or_add(&self.records, (permit.clone(), lane.clone()), DETAIL_PACE, &self.clock)?;
        let is_too_old = |seen: &Seen<GroupPeek>| self.clock.now().0 - seen.time_ms > RECORDS_AGE_MAX_MS;
        let earlier = shared.peek();
        let must_replace = earlier.value.is_some() && earlier.problem.is_none() && is_too_old(&earlier);
        if must_replace {
            shared.outdate();
        }

        let source = Arc::clone(&self.source);
        let permit = permit.clone();
        shared.refresh(move || source.records(&permit, Excerpt::AtPosition(&lane)));
        if must_replace {
            shared.wait_for_refresh(RECORDS_WAIT);
        }

        let mut seen = shared.get();
        if seen.problem.is_some() || is_too_old(&seen) {
            seen.value = None;
        }
        Ok(seen)
    }

    /// Makes the next request read a cluster and one of its readers again, so that no view shows the state
    /// before a change for long.
    pub(crate) fn outdate(&self, source: usize, reader: Option<&Key>) {
        self.clusters[source].poll.outdate();
        self.clusters[source].checks.outdate();

        if let Some(reader) = reader {
            lock(&self.stories).retain(|(key, _), _| key != reader);
            lock(&self.records).retain(|(permit, _), _| permit.key() != reader);
            lock(&self.documents).retain(|(key, _), _| key != reader);
        }
    }
}

/// Starts a thread that calls `step` at each [`TICK`] until `stop` is set.
fn repeat_on_thread(stop: &Stop, mut step: impl FnMut() + Send + 'static) -> io::Result<()> {
    let stop = stop.clone();
    thread::Builder::new().name("watch".to_owned()).spawn(move || {
        while !stop.is_set() {
            step();
            thread::sleep(TICK);
        }
    })?;
    Ok(())
}

/// Returns the entry for a key, and adds an empty one if the cache has none.
///
/// In a full cache, a new entry replaces the one that has been idle the longest. This fails if all entries
/// are being refreshed.
fn find_or_add<K: Clone + Ord, T: Send + Sync + 'static>(
    cache: &Details<K, T>,
    key: K,
    pace: Pace,
    clock: &Clock,
) -> Result<Arc<Shared<T>>, Problem> {
    let mut entries = lock(cache);
    entries.retain(|_, shared| shared.idle_time().is_none_or(|idle| idle < DETAIL_IDLE_MAX));

    if entries.len() >= DETAILS_MAX && !entries.contains_key(&key) {
        let idle_entries = entries.iter().filter_map(|(key, shared)| Some((shared.idle_time()?, key)));
        let Some((_, longest_idle)) = idle_entries.max() else {
            return Err(Problem::new(format!("{DETAILS_MAX} other views are being read; try again")));
        };
        let longest_idle = longest_idle.clone();
        entries.remove(&longest_idle);
    }

    let shared = Arc::clone(entries.entry(key).or_insert_with(|| Shared::new(pace, clock)));
    shared.note_request(u32::try_from(entries.len()).expect("there are few"));
    Ok(shared)
}
