//! Drives the recorder: passes it the durable batches of `__consumer_offsets` and the ends of the logs, and
//! lets it take samples.
//!
//! The batches are read in *sweeps*. A sweep reads each partition up to the end that it had when the sweep
//! began, in as many steps as the budget demands. A *sample* is a periodic copy of the positions of groups,
//! and a *gap* is a time in which events may be missing.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use milepost_batch::BatchView;
use milepost_history::{Damage, LogEnds, Recorder, Tier};
use milepost_history_logs::Unread;
use milepost_log::{FirstBatch, INTERNAL_RECORD_BYTES_MIN, IsolationLevel, LogSet, ReadError};
use milepost_metadata::MetadataImage;
use milepost_model::{Budget, Instant, Now, Offset, TopicPartition};

use super::cleaner_limits::CleanerLimits;
use super::inputs::{RETRY_MS, Sources};
use super::lines;
use super::recorder_context::RecorderContext;
use super::writing::{Sweep, Writer};
use crate::topics;

/// About how many bytes are read at once. Between two reads a step can end.
const READ_BYTES: usize = 32 << 10;
/// The budget counts at least one record for this number of bytes.
const RECORD_BYTES: usize = 1 << 10;
/// How many records or partitions cost as much as one entry of a budget.
const RECORDS_PER_ENTRY: usize = 32;

pub(super) struct Recording {
    pub(super) recorder: Recorder,
    sources: Sources,
    /// When the next sweep begins; `None` if it would find nothing.
    follow_at: Option<Instant>,
    reading: Option<Reading>,
    /// The last complete sweep.
    swept: Option<Sweep>,
    /// Whether `__consumer_offsets` has any records. Samples wait for that: they would be empty, and a
    /// restart needs a coarse one.
    has_records: bool,
    sampling: Sampling,
    writer: Writer,
    cleaner_limits: CleanerLimits,
    /// The damage that the restore has found.
    damage: Vec<Damage>,
    /// The number of gaps that the server's log has reported.
    logged_gaps: u64,
}

/// A sweep in progress.
struct Reading {
    sweep: Sweep,
    /// The end of each partition of `__consumer_offsets` when the sweep began.
    ends: Vec<Offset>,
    /// The partition that is being read.
    source: i32,
}

/// The stages that lead to the samples once they are due. A sweep follows each of them.
enum Sampling {
    /// The first sweep is still needed, so that the topics of the groups are known.
    NotBegun,
    /// The starts and ends of the logs are being noted. The value is the topic that is being visited, and its
    /// next partition.
    Logs(Option<(Arc<str>, i32)>),
    /// The samples are being taken. Because of the second sweep, no position is older than the start of its
    /// log.
    Samples,
}

/// What one read of `__consumer_offsets` has done.
struct ReadOutcome {
    /// The offset from which the recorder continues.
    next: Offset,
    /// The cost of the read, counted in records.
    records: usize,
    /// The size of the records, as it counts for a load of their log.
    bytes: usize,
}

impl Recording {
    /// Takes over a restored recorder, warns of the damage that its restore has found, and plans the first
    /// sweep at once.
    pub(super) fn new(recorder: Recorder, sources: Sources, now: Now) -> Self {
        let mut damage = Vec::new();
        for found in recorder.damage() {
            tracing::warn!("{}", lines::damaged_chunks_message(found.tier));
            // Damage at the end of a log lasts until now, because intact chunks will follow it.
            damage.push(Damage { tier: found.tier, until: found.until.min(now.wall) });
        }

        Self {
            recorder,
            sources,
            follow_at: Some(now.monotonic),
            reading: None,
            swept: None,
            has_records: false,
            sampling: Sampling::NotBegun,
            writer: Writer::new(&damage),
            cleaner_limits: CleanerLimits::new(sources),
            damage,
            logged_gaps: 0,
        }
    }

    /// Lets a sweep begin at this time at the latest. Returns whether that is earlier than it was planned.
    #[inline]
    pub(super) fn follow_by(&mut self, at: Instant) -> bool {
        let is_earlier = self.follow_at.is_none_or(|before| at < before);
        if is_earlier {
            self.follow_at = Some(at);
        }
        is_earlier
    }

    /// Makes a sweep and the samples due at once, as before a stop.
    pub(super) fn sample_now(&mut self, now: Instant) {
        self.follow_by(now);
        self.recorder.sample_now();
    }

    /// The number of the next sweep that begins.
    pub(super) fn next_sweep(&self) -> u64 {
        let last = self.reading.as_ref().map(|reading| reading.sweep).or(self.swept);
        last.map_or(0, |sweep| sweep.number) + 1
    }

    /// The last sweep whose events are durable.
    pub(super) fn durable(&self) -> Option<Sweep> {
        self.writer.durable
    }

    /// The damage to samples that the restore has found, until those samples would have been deleted by their
    /// age. A client that reads only events would not notice this damage.
    pub(super) fn damaged_samples(&self) -> impl Iterator<Item = &Damage> {
        let through = self.recorder.through();
        self.damage.iter().filter(move |damage| {
            let expiry = damage.until.plus_ms(damage.tier.default_retention_ms());
            damage.tier != Tier::Events && through.is_none_or(|through| through < expiry)
        })
    }

    /// Whether the durable history has each durable record: no sweep is planned or in progress, and the last
    /// one is durable.
    pub(super) fn is_current(&self) -> bool {
        self.follow_at.is_none() && self.durable().is_some_and(|sweep| sweep.number + 1 == self.next_sweep())
    }

    /// Whether the history is current, and has nothing left to sample or to write.
    pub(super) fn is_idle(&self) -> bool {
        let is_sampling = self.has_records && self.recorder.is_sampling();
        self.is_current() && self.writer.is_idle() && !is_sampling && !self.recorder.has_chunks()
    }

    /// Returns since when the durable history lacks a durable record, or `None` if it lacks none. `before` is
    /// the last such time.
    pub(super) fn behind_since(&self, before: Option<Instant>) -> Option<Instant> {
        if self.is_current() {
            return None;
        }
        // A durable sweep has all records from before it began.
        let complete_until = self.durable().map(|sweep| sweep.began.monotonic);
        [before, complete_until].into_iter().flatten().max()
    }

    /// Works as far as the budget allows. Returns when there is more to do, apart from work that the budget
    /// has left.
    pub(super) fn step(
        &mut self,
        logs: &mut LogSet,
        context: &mut RecorderContext<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<Option<Instant>, Unread> {
        let now = context.now;

        // A sweep that fails, or waits for a download, holds the samples back, but not the events so far. So
        // its error is returned only after the write.
        let swept = self.continue_sweep(logs, context, budget);
        let is_between_sweeps = matches!(swept, Ok(true));
        if is_between_sweeps && self.has_records && self.recorder.next_deadline() <= now.monotonic {
            self.continue_sampling(logs, context, budget);
        }
        self.writer.write(logs, &mut self.recorder, self.swept, &context.known.settings.history, now)?;

        self.cleaner_limits.apply(logs, self.durable().map_or(0, |sweep| sweep.number));
        if !self.recorder.is_sampling() && self.cleaner_limits.needs_early_samples(logs, &self.recorder) {
            self.recorder.sample_now();
        }

        let gap_count = self.recorder.gap_count();
        if gap_count > self.logged_gaps {
            context.known.audit.log(lines::gap_notice());
        }
        self.logged_gaps = gap_count;
        swept?;

        let retry_at = self.writer.is_refused().then(|| now.monotonic.plus_ms(RETRY_MS));
        // A full recorder can do nothing. The history is woken when its next chunk is durable.
        if self.recorder.is_full() {
            return Ok(retry_at);
        }
        let read_on_at = self.reading.is_some().then_some(now.monotonic);
        let sample_at = self.has_records.then(|| self.recorder.next_deadline());
        Ok(Instant::earliest(&[retry_at, read_on_at, self.follow_at, sample_at]))
    }

    /// Continues the sweep, or begins the one that is due. Returns true if no sweep is in progress
    /// afterwards.
    fn continue_sweep(
        &mut self,
        logs: &mut LogSet,
        context: &mut RecorderContext<'_>,
        budget: &mut Budget<'_>,
    ) -> Result<bool, Unread> {
        let now = context.now;
        if self.reading.is_none() && self.follow_at.is_some_and(|at| at <= now.monotonic) {
            self.follow_at = None;
            let sweep = Sweep { number: self.next_sweep(), began: now };
            self.reading = Some(Reading { sweep, ends: self.sources.ends(logs), source: 0 });
        }
        let Some(reading) = &mut self.reading else { return Ok(true) };

        // Most reads have a few records. If each asked the budget, the clock and further steps would cost as
        // much as the reads do. So the budget is asked before the first read, and then whenever enough
        // records have added up.
        let mut unpaid_records = RECORDS_PER_ENTRY;
        while let Some(&end) = reading.ends.get(reading.source.unsigned_abs() as usize) {
            let id = self.sources.get(reading.source);
            let mut next = self.recorder.next_offset(id.partition);
            if next < end {
                if self.recorder.is_full() {
                    return Ok(false);
                }
                if unpaid_records >= RECORDS_PER_ENTRY {
                    if !budget.take() {
                        return Ok(false);
                    }
                    unpaid_records = 0;
                }

                let outcome = read_batches(logs, id, next..end, &mut self.recorder, context)?;
                next = outcome.next;
                self.cleaner_limits.note_read(outcome.bytes);
                // A read without records takes time too.
                unpaid_records += outcome.records.max(1);
                if outcome.records >= RECORDS_PER_ENTRY {
                    budget.spend(outcome.records / RECORDS_PER_ENTRY);
                }
            }

            if next >= end {
                reading.source += 1;
            }
        }

        self.has_records |= reading.ends.iter().any(|end| *end > Offset::ZERO);
        self.recorder.caught_up(reading.sweep.began.wall);
        self.swept = Some(reading.sweep);
        self.reading = None;
        Ok(true)
    }

    /// Works on the current stage of [`Sampling`], and goes to the next one when it is complete.
    fn continue_sampling(
        &mut self,
        logs: &LogSet,
        context: &mut RecorderContext<'_>,
        budget: &mut Budget<'_>,
    ) {
        let now = context.now;
        budget.begin_next_work();
        match &mut self.sampling {
            Sampling::NotBegun => {
                self.sampling = Sampling::Logs(None);
                self.follow_by(now.monotonic);
            }
            Sampling::Logs(next) => {
                let has_noted_all =
                    note_logs(logs, context.known.image, &mut self.recorder, next, now, budget);
                if has_noted_all {
                    self.sampling = Sampling::Samples;
                    self.follow_by(now.monotonic);
                }
            }
            Sampling::Samples => {
                self.recorder.sample(now, budget, context);
                if self.recorder.next_deadline() > now.monotonic {
                    self.sampling = Sampling::NotBegun;
                    self.cleaner_limits.note_sampled(&self.recorder, self.next_sweep());
                    self.follow_by(now.monotonic);
                }
            }
        }
    }
}

/// Passes the next batches of a partition of `__consumer_offsets` to the recorder. `unread` reaches from the
/// recorder's next offset to the end of the sweep. If not even one batch can be read, all these offsets
/// become a gap.
fn read_batches(
    logs: &mut LogSet,
    id: TopicPartition,
    unread: Range<Offset>,
    recorder: &mut Recorder,
    context: &mut RecorderContext<'_>,
) -> Result<ReadOutcome, Unread> {
    let source = id.partition;
    let from = logs.log(id).map_or(unread.start, |log| log.log_start_offset().max(unread.start));
    let read = logs.read(id, from, READ_BYTES, FirstBatch::AlwaysWhole, IsolationLevel::ReadUncommitted);
    let bytes = match read {
        Ok(bytes) => bytes,
        Err(ReadError::NotLocal) => return Err(Unread::Downloading),
        Err(ReadError::Store(error)) => return Err(Unread::Failed(error.to_string())),
        Err(error) => {
            tracing::warn!(partition = %id, %error, "the history of positions cannot read __consumer_offsets");
            Bytes::new()
        }
    };

    let mut rest = &bytes[..];
    let mut records = 0;
    while let Ok((batch, after)) = BatchView::parse(rest)
        && batch.crc_matches()
    {
        if batch.is_transactional() {
            context.causes.note_transactional(source, &batch);
        }
        recorder.take(source, &batch, context.now.wall, context);
        records += batch.record_count().unsigned_abs() as usize;
        rest = after;
    }

    // Without any progress, the next read would fail in the same way.
    if recorder.next_offset(source) == unread.start {
        recorder.skip_to(source, unread.end, context.now.wall);
    }
    let next = recorder.next_offset(source);
    context.causes.forget_before(source, next);
    let load_bytes = bytes.len().max(records * INTERNAL_RECORD_BYTES_MIN as usize);
    // A few large records take longer than their number says, so their bytes set a minimum for the cost.
    Ok(ReadOutcome { next, records: records.max(bytes.len() / RECORD_BYTES), bytes: load_bytes })
}

/// Continues to note the starts and ends of the logs in which groups have offsets. `next` is the topic that
/// is being visited, and its next partition. Returns whether the budget was enough for all remaining logs.
fn note_logs(
    logs: &LogSet,
    image: &MetadataImage,
    recorder: &mut Recorder,
    next: &mut Option<(Arc<str>, i32)>,
    now: Now,
    budget: &mut Budget<'_>,
) -> bool {
    while budget.take() {
        // Each entry of the budget pays for some partitions of the current topic.
        if let Some((name, next_partition)) = next
            && let Some(topic) = image.topic(name)
            && *next_partition < topic.partition_count
        {
            for _ in 0..RECORDS_PER_ENTRY {
                let Some(id) = topics::partition(topic, *next_partition) else { break };
                if let Some(log) = logs.log(id).filter(|log| log.offline().is_none()) {
                    let ends = LogEnds { start: log.log_start_offset(), end: log.high_watermark() };
                    recorder.note_log(name, id.partition, ends, now.wall);
                }
                *next_partition += 1;
            }
            continue;
        }

        // The current topic is done or deleted, or there is none yet.
        let last = next.as_ref().map(|(name, _)| &**name);
        let Some(name) = recorder.topics(last).next() else { return true };
        *next = Some((Arc::clone(name), 0));
    }
    false
}
