//! Adds to a history what `__consumer_offsets` has beyond it.
//!
//! A recorder in memory continues the kept history from its cursor. It therefore reads little, its events are
//! exact, and it marks only the gaps that the kept history would have too. Without a kept history, the *tail*
//! is the whole log. A process keeps its last tails, so that the same question again reads only what is new.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use milepost_client::groups::{self, Commits, Pending};
use milepost_client::{Branch, ClientError, Cluster};
use milepost_history::{Reader, Recorder, Settings, Tier};
use milepost_model::{Budget, Instant, Now, PartitionIndex, Timestamp, TopicId};
use parking_lot::Mutex;

use super::kept::{self, HistoryError, Location, Logs};
use super::load::{OffsetsLog, Wanted};
use super::offsets_log::{self, ClusterContext, LookupCache, TOPIC};
use crate::log_reader::{LogReader, Pass, Progress, Route, Summarize, Turn};

const TAILS_MAX: usize = 8;
/// A tail with more bytes of chunks is not kept.
const CHUNKS_BYTES_MAX: usize = 16 << 20;
/// After a longer pause, compaction may have removed a tombstone that the tail has not read.
const PAUSE_MS_MAX: u64 = 600_000;
/// After this time a tail begins again, which drops what compaction has removed.
const AGE_MS_MAX: u64 = 6 * 3_600_000;

/// How a tail is read.
pub struct TailRequest<'a> {
    /// The groups and the samples.
    pub wanted: &'a Wanted,
    /// The history to continue.
    pub kept: Option<(&'a Location, &'a mut dyn Logs)>,
    /// What the reading does for the summaries of the log.
    pub summarize: Summarize,
    /// How long it may take.
    pub limit: Option<Duration>,
    /// When the command began to load the history.
    pub began: Timestamp,
    /// A random number.
    pub seed: u128,
    /// Is called after each round of fetches.
    pub on_progress: &'a dyn Fn(Progress),
}

/// How the reading of a tail has ended.
#[derive(Debug)]
pub struct TailRead {
    /// The partitions that were read. There are none if the cluster lacks the topic.
    pub partitions: Vec<PartitionIndex>,
    /// Whether the reading has reached the end, or why it has failed on the way.
    pub has_reached_end: Result<bool, ClientError>,
    /// The named groups that have offsets, but no record in what was read.
    pub unseen_groups: Vec<String>,
    /// The named groups whose offsets the cluster tells this user.
    pub permitted_groups: BTreeSet<String>,
}

/// The question that a tail answers.
#[derive(Debug, PartialEq, Eq)]
struct Question {
    groups: Option<BTreeSet<String>>,
    /// The tiers whose chunks are wanted.
    tiers: Vec<Tier>,
    location: Option<Location>,
}

/// What must stay the same, so that a tail can be continued.
#[derive(Debug, PartialEq, Eq)]
struct Premises {
    cluster_id: String,
    topic_id: Option<TopicId>,
    log_generation: u64,
    /// When the kept history was last written.
    kept_until: Option<Timestamp>,
}

#[derive(Debug)]
struct Tail {
    question: Question,
    premises: Premises,
    recorder: Recorder,
    /// All wanted chunks so far, unless they exceed [`CHUNKS_BYTES_MAX`].
    chunks: Vec<Vec<u8>>,
    chunks_bytes: usize,
    begun: Timestamp,
    continued: Timestamp,
}

/// The last tails of one reader of the log, the oldest first.
#[derive(Debug, Default)]
pub struct Tails(Mutex<VecDeque<Tail>>);

impl Tails {
    /// Passes the tail of a history to a reader.
    ///
    /// # Errors
    /// If the user may not read the topic, the cluster does not answer at the start, or the kept history is
    /// unusable.
    pub fn read(
        &self,
        log: &Arc<LogReader>,
        cluster: &mut Cluster,
        request: TailRequest<'_>,
        reader: &mut Reader,
    ) -> Result<TailRead, HistoryError> {
        let TailRequest { wanted, kept, summarize, limit, began, seed, on_progress } = request;
        let metadata = cluster.metadata(Some(&[TOPIC]))?;
        let (offsets, ends) = thread::scope(|scope| {
            let offsets = cluster.spawn(scope, |cluster| has_offsets(cluster, wanted));
            // The pass needs this setting before its first Fetch, and the reader of the log keeps it.
            let needs_setting = summarize != Summarize::Never && metadata.existing_topic(TOPIC).is_ok();
            let setting =
                needs_setting.then(|| cluster.spawn(scope, |cluster| log.offsets_retention_ms(cluster)));
            let ends = offsets_log::ends(cluster, &metadata, wanted.groups.as_ref())?;
            setting.map(Branch::join);
            Ok::<_, ClientError>((offsets.join()?, ends))
        })?;

        let (location, logs) = kept.unzip();
        let question = Question::new(wanted, location);
        let premises = Premises {
            cluster_id: offsets_log::cluster_id(&metadata).to_owned(),
            topic_id: metadata.topic(TOPIC).and_then(|topic| topic.id),
            log_generation: log.generation(),
            kept_until: logs.as_deref().and_then(kept::last_written),
        };
        let earlier = self.take(&question, began).filter(|tail| {
            let is_truncated = ends.iter().any(|(log, end)| *end < tail.recorder.next_offset(log.partition));
            tail.premises == premises && !is_truncated
        });
        // What was read earlier goes to the reader before the first Fetch would show a missing right.
        let has_read_before = earlier.is_some() || logs.is_some();
        if has_read_before {
            log.check_right(cluster, &ends)?;
        }
        let mut tail = match earlier {
            Some(tail) => tail,
            None => Tail::new(question, premises, logs, began, seed)?,
        };
        tail.continued = began;
        offsets_log::restart_truncated(&mut tail.recorder, &ends, began);

        let starts = ends.keys().map(|log| (log.partition, Some(tail.recorder.next_offset(log.partition))));
        let is_for_check = matches!(wanted.offsets_log, OffsetsLog::AfterKept(_));
        let turn = if is_for_check { Turn::AfterRecorder } else { Turn::Now };
        let route = Route { starts: starts.collect(), summarize, limit, turn };
        let pass = Pass::begin(log, cluster, &metadata, route);
        let has_reached_end = tail.read(cluster, pass, reader, on_progress)?;

        if let Err(error) = &has_reached_end
            && offsets_log::is_forbidden(error)
            && !has_read_before
        {
            return Err(error.clone().into());
        }

        let with_offsets = offsets.iter().filter(|(_, has_offsets)| **has_offsets).map(|(group, _)| group);
        let unseen_groups = with_offsets.filter(|group| !tail.recorder.knows_group(group)).cloned().collect();
        tail.continued = cluster.clock().now();
        self.keep(tail);
        let partitions = ends.keys().map(|log| log.partition).collect();
        Ok(TailRead {
            partitions,
            has_reached_end,
            unseen_groups,
            permitted_groups: offsets.into_keys().collect(),
        })
    }

    fn take(&self, question: &Question, now: Timestamp) -> Option<Tail> {
        let mut tails = self.0.lock();
        tails.retain(|tail| {
            now.0.abs_diff(tail.continued.0) < PAUSE_MS_MAX && now.0.abs_diff(tail.begun.0) < AGE_MS_MAX
        });
        let index = tails.iter().position(|tail| tail.question == *question)?;
        tails.remove(index)
    }

    fn keep(&self, tail: Tail) {
        if tail.chunks_bytes > CHUNKS_BYTES_MAX {
            return;
        }
        let mut tails = self.0.lock();
        tails.retain(|other| other.question != tail.question);
        if tails.len() == TAILS_MAX {
            tails.pop_front();
        }
        tails.push_back(tail);
    }
}

impl Question {
    fn new(wanted: &Wanted, location: Option<&Location>) -> Self {
        let mut question =
            Self { groups: wanted.groups.clone(), tiers: vec![Tier::Events], location: location.cloned() };
        // For a single group, every commit becomes a fine sample, so coarse ones would add nothing.
        let is_single = question.is_single_group();
        if wanted.coarse.is_some() && !is_single {
            question.tiers.push(Tier::Coarse);
        }
        if wanted.fine.is_some() || (wanted.coarse.is_some() && is_single) {
            question.tiers.push(Tier::Fine);
        }
        question
    }

    fn is_single_group(&self) -> bool {
        self.groups.as_ref().is_some_and(|groups| groups.len() == 1)
    }
}

impl Tail {
    fn new(
        question: Question,
        premises: Premises,
        kept: Option<&mut dyn Logs>,
        now: Timestamp,
        seed: u128,
    ) -> Result<Self, HistoryError> {
        let mut settings = Settings::new(&premises.cluster_id, seed);
        settings.only_groups.clone_from(&question.groups);
        // The log fills in what the quota of a recorded history has dropped.
        settings.has_quotas = question.groups.is_none();
        settings.writes_long_stops = true;
        if question.is_single_group() && question.tiers.contains(&Tier::Fine) {
            settings.sample_interval_ms = 0;
            settings.rebalance_tier = Some(Tier::Fine);
        }
        let recorder = match kept {
            Some(logs) => kept::restore(logs, settings)?,
            None => Recorder::new(settings),
        };
        Ok(Self {
            question,
            premises,
            recorder,
            chunks: Vec::new(),
            chunks_bytes: 0,
            begun: now,
            continued: now,
        })
    }

    /// Gives the reader the earlier chunks, and those of the pass. The inner result says whether the pass has
    /// reached its end.
    fn read(
        &mut self,
        cluster: &mut Cluster,
        mut pass: Pass,
        reader: &mut Reader,
        on_progress: &dyn Fn(Progress),
    ) -> Result<Result<bool, ClientError>, HistoryError> {
        for damage in self.recorder.damage() {
            reader.take_damage(*damage);
        }
        for chunk in &self.chunks {
            pass_chunk(chunk, reader)?;
        }

        let mut context =
            ClusterContext { cluster, cache: &mut LookupCache::default(), events: &mut Vec::new() };
        let has_reached_end = loop {
            let polled = match pass.fetch(context.cluster) {
                Ok(Some(polled)) => polled,
                Ok(None) => break pass.check().map(|()| pass.is_over()),
                Err(error) => break Err(error),
            };
            for fetched in &polled.fetched {
                for batch in fetched.batches() {
                    self.recorder.take(fetched.partition().partition, &batch, self.continued, &mut context);
                }
                // The reader gets the events from the chunks, so the copies in the context are not needed.
                context.events.clear();
                self.pass_chunks(reader)?;
            }
            on_progress(pass.progress());
        };
        if matches!(has_reached_end, Ok(true)) {
            self.recorder.caught_up(self.continued);
        }

        // The reader also gets the samples of what was read before an error or the limit.
        self.recorder.sample_now();
        while self.recorder.is_sampling() {
            let now = Now { monotonic: Instant::default(), wall: self.continued };
            self.recorder.sample(now, &mut Budget::new(usize::MAX), &mut context);
            self.pass_chunks(reader)?;
        }
        Ok(has_reached_end)
    }

    /// Passes the recorder's waiting chunks of the wanted tiers to the reader, and drops the others.
    fn pass_chunks(&mut self, reader: &mut Reader) -> Result<(), HistoryError> {
        while self.recorder.has_chunks() {
            for chunk in self.recorder.take_chunks() {
                if !self.question.tiers.contains(&chunk.tier) {
                    continue;
                }
                pass_chunk(&chunk.bytes, reader)?;
                self.chunks_bytes += chunk.bytes.len();
                if self.chunks_bytes <= CHUNKS_BYTES_MAX {
                    self.chunks.push(chunk.bytes);
                }
            }
        }
        Ok(())
    }
}

fn pass_chunk(chunk: &[u8], reader: &mut Reader) -> Result<(), HistoryError> {
    reader.take_replayed(chunk).map_err(|source| HistoryError::Format { place: TOPIC.into(), source })
}

/// Returns for each named group whether it has a committed offset. A group that the user may not describe is
/// missing.
fn has_offsets(cluster: &mut Cluster, wanted: &Wanted) -> Result<BTreeMap<String, bool>, ClientError> {
    let names: Vec<&str> = wanted.groups.iter().flatten().map(String::as_str).collect();
    // If a transaction is open, `Pending::Passed` returns the offsets from before it, instead of an error.
    let committed = groups::committed(cluster, &names, Pending::Passed)?;
    let has_offset = |commits: &Commits| commits.values().any(|commit| matches!(commit, Ok(Some(_))));
    Ok(committed.into_iter().filter_map(|(name, commits)| Some((name, has_offset(&commits.ok()?)))).collect())
}
