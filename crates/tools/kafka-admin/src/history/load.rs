//! Reads what a command wants from a kept history, and adds what `__consumer_offsets` has beyond it.
//!
//! For that, a recorder in memory continues the kept history from its cursor. So it reads little, its events are exact, and it marks only
//! the gaps that the kept history would have too.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use milepost_client::groups::{self, Commits, Pending};
use milepost_client::{ClientError, Cluster, Deadline, Isolation};
use milepost_history::{Damage, Query, Reader, Recorder, Settings, Tier};
use milepost_model::{Budget, Instant, Now, Timestamp};

use super::kept::{self, HistoryError, Logs};
use super::offsets_log::{self, Asking, Ends, Retentions, TOPIC};

/// The longest time between two samples of a recorder for a folder or topic.
pub const INTERVAL_MS_MAX: i64 = 600_000;
/// A recorder that catches up writes samples long after their time, for at most about this long.
pub const CATCH_UP_MS: i64 = 3_600_000;
const WAIT: Duration = Duration::from_millis(200);

/// What a command needs from a history.
#[derive(Clone, Debug, Default)]
pub struct Wanted {
    /// Only these groups; `None`: all.
    pub groups: Option<BTreeSet<String>>,
    /// The logs of these topics, beside those that the events and samples of the groups name.
    pub topics: BTreeSet<String>,
    /// The times for which coarse samples are needed. All events are always read.
    pub coarse: Option<Range<Timestamp>>,
    /// The times for which fine samples are needed.
    pub fine: Option<Range<Timestamp>>,
    /// Whether to read `__consumer_offsets`.
    pub offsets_log: OffsetsLog,
}

/// Whether a command reads `__consumer_offsets`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OffsetsLog {
    /// It does not.
    #[default]
    Never,
    /// It reads what no history has yet, for at most this long.
    IfNeeded(Option<Duration>),
    /// The same, but only to continue a kept history. Without one, the command reads the topic itself.
    AfterKept(Duration),
}

impl Wanted {
    /// A reader for this.
    #[must_use]
    pub fn reader(&self, cluster_id: &str) -> Reader {
        let (groups, topics) = (self.groups.clone(), self.topics.clone());
        Reader::new(Query { groups, topics, cluster_id: Some(cluster_id.to_owned()) })
    }
}

/// How far a kept history reaches, by its last cursor.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    /// It has each event until then, or a gap.
    pub through: Option<Timestamp>,
    /// Whether its recorder polls.
    pub is_polled: bool,
}

/// Passes the wanted parts of a kept history to a reader.
///
/// # Errors
/// If they cannot be read, are foreign or newer, or belong to another cluster.
pub fn read_kept(
    logs: &mut dyn Logs,
    cluster_id: &str,
    wanted: &Wanted,
    reader: &mut Reader,
) -> Result<Extent, HistoryError> {
    logs.read(Tier::Events, None, &mut |_, chunk| reader.take(chunk).map(ControlFlow::Continue))?;
    for (tier, times) in [(Tier::Coarse, &wanted.coarse), (Tier::Fine, &wanted.fine)] {
        let Some(times) = times else { continue };
        let mut first_after = None;
        let from = tier.lookback_ms().map(|ms| times.start.plus_ms(-ms));
        logs.read(tier, from, &mut |header, chunk| {
            if header.written > times.end
                && header.written > first_after.get_or_insert(header.written).plus_ms(CATCH_UP_MS)
            {
                return Ok(ControlFlow::Break(()));
            }
            reader.take(chunk).map(ControlFlow::Continue)
        })?;
    }
    let mut cursors = Wanted { groups: Some(BTreeSet::new()), ..Wanted::default() }.reader(cluster_id);
    let tier = if logs.newest(Tier::Fine).is_some() { Tier::Fine } else { Tier::Coarse };
    let from = logs.newest(tier).map(|newest| newest.plus_ms(-INTERVAL_MS_MAX));
    logs.read(tier, from, &mut |_, chunk| {
        let reader = if Damage::of_chunk(chunk).is_some() { &mut *reader } else { &mut cursors };
        reader.take(chunk).map(ControlFlow::Continue)
    })?;
    let found = cursors.finish();
    Ok(Extent { through: found.through, is_polled: found.is_polled })
}

/// Reads the part of `__consumer_offsets` that a kept history lacks.
#[derive(Debug)]
pub struct Sequel {
    recorder: Recorder,
    ends: Ends,
    /// The tiers that the reader gets.
    tiers: Vec<Tier>,
    began: Timestamp,
    /// The named groups that had offsets before the ends were read.
    groups_with_offsets: Vec<String>,
}

impl Sequel {
    /// Finds out what there is to read. `seed` is a random number.
    ///
    /// # Errors
    /// If the user may not read the topic, the cluster does not answer, or the kept history is unusable.
    pub fn open(
        cluster: &mut Cluster,
        kept: Option<&mut (dyn Logs + '_)>,
        wanted: &Wanted,
        now: Timestamp,
        seed: u128,
    ) -> Result<Self, HistoryError> {
        let groups_with_offsets = with_offsets(cluster, wanted)?;
        let metadata = cluster.metadata(Some(&[TOPIC]))?;
        let ends = offsets_log::ends(cluster, &metadata, wanted.groups.as_ref())?;
        offsets_log::check_right(cluster, &ends)?;
        let mut settings = Settings::new(offsets_log::cluster_id(&metadata), seed);
        settings.only_group =
            wanted.groups.as_ref().filter(|all| all.len() == 1).and_then(BTreeSet::first).cloned();
        let mut tiers = vec![Tier::Events];
        if settings.only_group.is_some() && (wanted.coarse.is_some() || wanted.fine.is_some()) {
            settings.sample_interval_ms = 0;
            tiers.push(Tier::Fine);
        } else {
            tiers.extend(wanted.coarse.as_ref().map(|_| Tier::Coarse));
            tiers.extend(wanted.fine.as_ref().map(|_| Tier::Fine));
        }
        let mut recorder = match kept {
            Some(logs) => kept::restore(logs, settings)?,
            None => Recorder::new(settings),
        };
        offsets_log::restart_shorter(&mut recorder, &ends, now);
        Ok(Self { recorder, ends, tiers, began: now, groups_with_offsets })
    }

    /// Whether the cluster has the topic.
    #[must_use]
    pub fn has_log(&self) -> bool {
        !self.ends.is_empty()
    }

    /// The number of offsets that are not read yet.
    #[must_use]
    pub fn left(&self) -> usize {
        let left =
            self.ends.iter().map(|(one, end)| (end.0 - self.recorder.next_offset(one.partition).0).max(0));
        usize::try_from(left.sum::<i64>()).unwrap_or(usize::MAX)
    }

    /// After a read to the end: the groups that have offsets, but no record in their partitions. The cluster keeps them elsewhere.
    pub fn unseen_groups(&mut self) -> Vec<String> {
        let groups = std::mem::take(&mut self.groups_with_offsets);
        groups.into_iter().filter(|group| !self.recorder.knows_group(group)).collect()
    }

    /// Reads to the end, or for at most `time`. `advance` gets the number of offsets of each step. Returns whether it reached the end.
    ///
    /// # Errors
    /// If the cluster refuses or does not answer. The reader has what was read until then.
    pub fn read(
        &mut self,
        cluster: &mut Cluster,
        reader: &mut Reader,
        time: Option<Duration>,
        advance: &dyn Fn(usize),
    ) -> Result<bool, HistoryError> {
        self.recorder.damage().iter().for_each(|damage| reader.take_damage(*damage));
        let deadline = time.map(Deadline::after);
        let mut log = milepost_client::Reader::new(cluster.options(), Isolation::ReadUncommitted);
        let next =
            |one: &milepost_client::TopicPartition| (one.clone(), self.recorder.next_offset(one.partition));
        log.assign(self.ends.keys().map(next).filter(|(one, next)| *next < self.ends[one]));
        let (retentions, events) = (&mut Retentions::default(), &mut Vec::new());
        let mut context = Asking { cluster, retentions, events };
        let outcome = loop {
            if log.has_reached(&self.ends) {
                break Ok(true);
            }
            if deadline.is_some_and(|deadline| deadline.left().is_none()) {
                break Ok(false);
            }
            let polled = match log.poll(context.cluster, WAIT) {
                Ok(polled) => polled,
                Err(error) => break Err(error.into()),
            };
            let left = self.left();
            for fetched in &polled.fetched {
                for batch in fetched.batches() {
                    self.recorder.take(fetched.partition().partition, &batch, self.began, &mut context);
                }
                context.events.clear();
                self.pass_on(reader)?;
            }
            advance(left - self.left());
        };
        if matches!(outcome, Ok(true)) {
            self.recorder.caught_up(self.began);
        }
        while self.recorder.is_sampling() {
            let now = Now { monotonic: Instant::default(), wall: self.began };
            self.recorder.sample(now, &mut Budget::new(usize::MAX), &mut context);
            self.pass_on(reader)?;
        }
        outcome
    }

    fn pass_on(&mut self, reader: &mut Reader) -> Result<(), HistoryError> {
        while self.recorder.has_chunks() {
            for chunk in self.recorder.take_chunks().iter().filter(|chunk| self.tiers.contains(&chunk.tier)) {
                reader
                    .take(&chunk.bytes)
                    .map_err(|source| HistoryError::Format { place: TOPIC.into(), source })?;
            }
        }
        Ok(())
    }
}

/// The named groups that have a committed offset. A group that the user may not describe counts as one without.
fn with_offsets(cluster: &mut Cluster, wanted: &Wanted) -> Result<Vec<String>, ClientError> {
    let names: Vec<&str> = wanted.groups.iter().flatten().map(String::as_str).collect();
    let committed = groups::committed(cluster, &names, Pending::Passed)?;
    let has_offset = |commits: &Commits| commits.values().any(|commit| matches!(commit, Ok(Some(_))));
    Ok(committed
        .into_iter()
        .filter(|(_, commits)| commits.as_ref().is_ok_and(has_offset))
        .map(|(name, _)| name)
        .collect())
}
