//! Turns the batches of `__consumer_offsets` into chunks. It never reads what it wrote, except through
//! [`Restore`] at its start.
//!
//! A driver repeats these calls:
//!
//! 1. [`Recorder::note_log`] for the [`Recorder::topics`], once in each interval of samples.
//! 2. [`Recorder::take`] with the durable batches of each partition, from [`Recorder::next_offset`] on,
//!    unless [`Recorder::is_full`].
//! 3. [`Recorder::caught_up`], when it has passed on all that the partitions had at some time.
//! 4. [`Recorder::sample`], at [`Recorder::next_deadline`].
//! 5. [`Recorder::take_chunks`], once the chunks of the last call are durable. After a failed write it
//!    restores a new recorder.
//!
//! Chunks leave in an order that makes each crash harmless: an event before the samples that include it, and
//! those before the cursor. A restart reads `__consumer_offsets` again from the cursor, and skips for each
//! group what its samples and events already have.
//!
//! A *sample* is a periodic copy of the positions of groups, and the *cursor* says how far the recorder had
//! read. A *source* is one partition of `__consumer_offsets`. A *gap* is a time in which events may be
//! missing.

mod applier;
mod cached;
mod classify;
mod commits;
mod groups;
mod logs;
mod long_stops;
mod lost;
mod outbox;
mod polling;
mod progress;
mod quotas;
mod rebalances;
mod removals;
mod restore;
mod rosters;
mod run;
mod sampling;
mod source;
mod stop_times;
mod stops;
mod subscribers;
mod subscriptions;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use milepost_batch::BatchView;
use milepost_model::{Generation, Instant, Offset, PartitionIndex, Planted, Timestamp};

use crate::acknowledgement::Acknowledgement;
use crate::delivery::{Advance, Delivery};
use crate::event::{Actor, Event, EventKind, Gap, GapReason, Move};
use crate::format::Chunk;
use crate::format::damage::Damage;
use crate::planted_bug::PlantedBug;
use crate::position::{LogEnds, Members, Position, RecordId, TopicPartition};
use crate::rebalance::RebalanceCauses;
use crate::settled::Open;
use crate::tier::{HOUR_MS, MINUTE_MS, Rate, Tier};
use applier::Applier;
use commits::Pending;
use groups::Groups;
use logs::Logs;
use outbox::Outbox;
use run::Run;
use sampling::Sampler;
use source::{Source, Sources};

pub use restore::{Restore, Stored};
pub use stops::{Poll, PolledGroup};

/// The settings of a recorder.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The id of the cluster, which each chunk names.
    pub cluster_id: String,
    /// The time between fine samples, at most an hour. The time between coarse samples is 60 times as long,
    /// and at most an hour too. With 0, each commit is a sample.
    pub sample_interval_ms: u64,
    /// About how much memory the positions may take. Further ones are not recorded, and a gap says so.
    pub memory_bytes_max: usize,
    /// Whether to write a cursor in each interval, even if nothing has changed. Readers can then tell that
    /// the recorder runs.
    pub writes_heartbeats: bool,
    /// Whether the driver gets the positions by polling ([`Recorder::observe`]), and not from
    /// `__consumer_offsets`.
    pub is_polling: bool,
    /// Whether the events of each group have a quota. A recorder that stores nothing can do without, and then
    /// finds the events that the quota of another recorder has dropped.
    pub has_quotas: bool,
    /// Whether to write the first commits after long stops. That is for a driver that reads past commits, and
    /// stores no chunks.
    pub writes_long_stops: bool,
    /// The log of samples that gets the rebalances; `None` records none. A stored history has them in the
    /// coarse log, where they cannot push events out.
    pub rebalance_tier: Option<Tier>,
    /// Record only these groups.
    pub only_groups: Option<BTreeSet<String>>,
    /// A random number, new for each recorder, so that clients cannot choose names that collide.
    pub seed: u128,
    /// A bug for the simulation to find.
    pub planted: Planted<PlantedBug>,
}

impl Settings {
    /// The default for [`Settings::sample_interval_ms`].
    pub const SAMPLE_INTERVAL_MS: u64 = MINUTE_MS.unsigned_abs();
    /// The default for the size of the three logs together; see [`Tier::share_bytes`].
    pub const HISTORY_BYTES: u64 = 4 << 30;

    /// The default settings.
    #[must_use]
    pub fn new(cluster_id: &str, seed: u128) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            sample_interval_ms: Self::SAMPLE_INTERVAL_MS,
            memory_bytes_max: 512 << 20,
            writes_heartbeats: false,
            is_polling: false,
            has_quotas: true,
            writes_long_stops: false,
            rebalance_tier: None,
            only_groups: None,
            seed,
            planted: Planted::default(),
        }
    }

    /// The time between two samples of a rate; see [`Settings::sample_interval_ms`].
    fn interval_ms(&self, rate: Rate) -> u64 {
        let factor = if rate == Rate::Fine { 1 } else { 60 };
        self.sample_interval_ms.saturating_mul(factor).min(HOUR_MS.unsigned_abs())
    }
}

/// What caused a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The request of a client.
    Client(Actor),
    /// The retention of offsets.
    Expiry,
    /// The deletion of a topic.
    TopicDeleted,
}

/// What a driver knows beyond the records. The recorder asks when it writes an event, unless a method says
/// otherwise.
pub trait Context {
    /// The retention of this group's offsets. With it, the recorder tells an expiry from a deletion if it
    /// gets no cause.
    fn offsets_retention_ms(&mut self, _group: &str) -> Option<i64> {
        None
    }

    /// What caused the record with which an event of this group begins. `partition` is the first partition of
    /// the event.
    fn cause(&mut self, _group: &str, _partition: &TopicPartition, _record: RecordId) -> Option<Cause> {
        None
    }

    /// Whether a tool of administrators has written this record. The recorder asks for each commit from
    /// outside a group.
    fn is_by_tool(&mut self, _record: RecordId) -> bool {
        false
    }

    /// Whether no client is known to have written this record, on a server that commits the starts of new
    /// partitions itself.
    fn may_be_by_server(&mut self, _record: RecordId) -> bool {
        false
    }

    /// Where the client that makes the first commit began to read a partition for which its group had no
    /// offset.
    fn began_at(
        &mut self,
        _group: &str,
        _partition: &TopicPartition,
        _committer: Option<&Actor>,
    ) -> Option<Offset> {
        None
    }

    /// The same for a group that has lost no offset there. `record` is the commit.
    fn first_fetch(
        &mut self,
        _group: &str,
        _partition: &TopicPartition,
        _record: RecordId,
    ) -> Option<Offset> {
        None
    }

    /// What the group was given of the offsets that a commit passes, and after a miss, from where it has read
    /// on. The recorder asks for each such commit.
    fn delivery(&mut self, _advance: &Advance<'_>) -> (Delivery, Option<Offset>) {
        (Delivery::Unknown, None)
    }

    /// Whether the first record of a partition is known to be newer than this time.
    fn is_newer(&mut self, _partition: &TopicPartition, _time: Timestamp) -> bool {
        false
    }

    /// The partitions in which a commit that no poll has shown yet may take the group to the start of the
    /// log. Only a recorder that polls asks, when it finds a group below these `starts`.
    fn covered_by_commits(
        &mut self,
        _group: &str,
        _starts: &BTreeMap<TopicPartition, Offset>,
    ) -> BTreeSet<TopicPartition> {
        BTreeSet::new()
    }

    /// What the coordinator knows about the rebalance behind a record of this time. Only the record of a
    /// classic group has a generation.
    fn rebalance_causes(
        &mut self,
        _group: &str,
        _generation: Option<Generation>,
        _time: Timestamp,
    ) -> RebalanceCauses {
        RebalanceCauses::default()
    }

    /// Receives each new event, for a driver that logs or counts them.
    fn on_event(&mut self, _event: &Event) {}
}

/// A driver that knows only the records.
#[derive(Clone, Copy, Debug)]
pub struct NoContext;

impl Context for NoContext {}

/// The writer of one history.
#[derive(Debug)]
pub struct Recorder {
    settings: Settings,
    groups: Groups,
    logs: Logs,
    sources: Sources,
    /// The commits of open transactions.
    open: Open<Pending>,
    run: Run,
    /// The sampler of each rate, indexed by `Rate`.
    samplers: [Sampler; 2],
    outbox: Outbox,
    /// See [`Recorder::through`].
    through: Option<Timestamp>,
    /// An earlier recorder has polled until then, so the records before it make no events.
    polled_until: Option<Timestamp>,
    damage: Vec<Damage>,
}

impl Recorder {
    /// A recorder for a new history. [`Restore`] makes one that continues a history.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self {
            groups: Groups::new(&settings),
            logs: Logs::default(),
            sources: Sources::default(),
            open: Open::default(),
            run: Run::default(),
            samplers: Rate::ALL.map(Sampler::new),
            outbox: Outbox::new(&settings),
            through: None,
            polled_until: None,
            damage: Vec::new(),
            settings,
        }
    }

    /// The offset from which to read a partition of `__consumer_offsets`. If the log starts later, the driver
    /// reads from there.
    #[must_use]
    #[inline]
    pub fn next_offset(&self, source: PartitionIndex) -> Offset {
        self.sources.get(source).map_or(Offset::ZERO, |source| source.next)
    }

    /// The offset until which this recorder or an earlier one has seen a partition. A partition that ends
    /// before this offset needs [`Recorder::restart_source`].
    #[must_use]
    pub fn seen_until(&self, source: PartitionIndex) -> Offset {
        self.sources.get(source).map_or(Offset::ZERO, |source| source.next.max(source.recorded_until))
    }

    /// Takes the next batch of a partition of `__consumer_offsets`, whether or not its transaction is open or
    /// aborted. A batch that the recorder has seen changes nothing. A batch that cannot be decoded becomes a
    /// gap.
    pub fn take(
        &mut self,
        source: PartitionIndex,
        batch: &BatchView<'_>,
        now: Timestamp,
        context: &mut dyn Context,
    ) {
        self.outbox.now = now;
        self.make_room();

        let Self { settings, groups, logs, sources, open, run, outbox, polled_until, .. } = self;
        // After a recorder that polled, the log is read from its start, and the records that the polls have
        // covered make no events.
        let source = sources.get_or_insert(source, |source| match *polled_until {
            Some(time) => Source::restarted(source, time),
            None => Source::new(source),
        });
        if batch.next_offset() <= source.next {
            return;
        }

        source.note_batch(batch);
        let mut applier = Applier { settings, groups, logs, source, run, outbox, context };
        let is_readable = applier.apply_batch(batch, open);
        applier.finish_run();

        if !is_readable {
            source.note_gap(GapReason::Unreadable, batch.max_timestamp());
        }
        source.finish_batch(batch.max_timestamp());
    }

    /// Notes that the driver has passed on all that `__consumer_offsets` had at this time.
    pub fn caught_up(&mut self, time: Timestamp) {
        self.through = Some(time);
        self.outbox.now = self.outbox.now.max(time);
        for source in self.sources.values_mut() {
            // The compacted part of a log lies before its end.
            source.is_uncertain = false;
            source.last_time = Some(time);
        }
        self.write_gaps();
        if std::mem::take(&mut self.outbox.needs_coarse_cursor) {
            self.samplers[Rate::Coarse as usize].hurry();
        }
    }

    /// The time until which the recorder has seen every event, or a gap.
    #[must_use]
    pub fn through(&self) -> Option<Timestamp> {
        self.through
    }

    /// Begins a partition of `__consumer_offsets` again, because it ends before [`Recorder::next_offset`].
    /// The recorder marks a gap, and forgets the groups of the partition. This visits all groups.
    pub fn restart_source(&mut self, source: PartitionIndex, now: Timestamp) {
        self.outbox.now = now;
        let from = self.sources.get(source).and_then(|old| old.last_time).or(self.through);
        self.outbox.push_gap(&Gap {
            reason: GapReason::Replaced,
            from,
            until: now,
            source: Some(source),
            group: None,
        });
        self.groups.forget_source(source);
        self.open.forget(source);
        *self.sources.get_or_insert(source, Source::new) = Source::restarted(source, now);
        self.sample_now();
    }

    /// Whether the history has records of a partition of `__consumer_offsets` at this offset or later. If the
    /// partition ends there, it needs [`Recorder::restart_source`].
    #[must_use]
    pub fn has_read_beyond(&self, source: PartitionIndex, end: Offset) -> bool {
        let Some(source) = self.sources.get(source) else { return false };
        let mut recorded_end = source.recorded_until;
        // An earlier recorder has written events for the record at `recorded_until` itself.
        if !source.recorded_there.is_empty() {
            recorded_end = recorded_end.plus(1);
        }
        source.next.max(recorded_end) > end
    }

    /// Continues a partition of `__consumer_offsets` at `next`, because the driver cannot read what lies
    /// before. That is a gap.
    pub fn skip_to(&mut self, source: PartitionIndex, next: Offset, now: Timestamp) {
        let source = self.sources.get_or_insert(source, Source::new);
        source.note_gap(GapReason::Unreadable, now);
        source.next = next;
        // The records that were passed over may have changed any position, so the positions so far count as
        // older than this gap.
        source.is_uncertain = true;
        source.gap_number = source.gap_number.wrapping_add(1);
    }

    /// Writes a gap of which only the driver knows.
    pub fn mark_gap(&mut self, gap: &Gap, now: Timestamp) {
        self.outbox.now = now;
        self.outbox.push_gap(gap);
    }

    /// Writes an acknowledgement. Returns false if the group has used its quota, or if there is no memory for
    /// the group.
    pub fn acknowledge(&mut self, acknowledgement: &Acknowledgement) -> bool {
        self.outbox.now = acknowledgement.time;
        let Some(index) = self.groups.find_or_add(&acknowledgement.group, acknowledgement.time) else {
            return false;
        };
        // The group may have been added only for its quota, and must not keep its memory for good.
        self.groups.note_if_gone(index);
        self.outbox.push_acknowledgement(acknowledgement, self.groups.at(index).quotas.acknowledgements())
    }

    /// Writes the jump of a consumer that has no committed offset in these partitions: it had waited at the
    /// start of each range, and has now begun at its end. No record shows that, so only the driver can know
    /// it.
    pub fn note_jumps(
        &mut self,
        name: &str,
        jumps: &[(TopicPartition, Range<Offset>)],
        actor: Actor,
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        self.outbox.now = time;
        // Without memory for a new group the jump is not written, and `find_or_add` notes a gap instead.
        let Some(index) = self.groups.find_or_add(name, time) else { return };
        // A group without any commit may have been added only for its quota, and must not keep its memory for
        // good.
        self.groups.note_if_gone(index);

        let jump = |(partition, offsets): &(TopicPartition, Range<Offset>)| Move {
            began: Some(offsets.end),
            delivery: Delivery::Nothing,
            ..Move::new(partition.clone(), Some(Position::at(offsets.start)), Some(Position::at(offsets.end)))
        };
        let mut moves: Vec<Move> = jumps.iter().map(jump).collect();
        moves.sort_by(|left, right| left.partition.cmp(&right.partition));
        let event = Event::new(name, EventKind::Jump, time, Members::Active, moves);
        self.write_consumer_event(index, &Event { is_exact: true, actor: Some(actor), ..event }, context);
    }

    /// Writes an event that no record has caused, within the quota for the consumers of its group.
    fn write_consumer_event(&mut self, group_index: usize, event: &Event, context: &mut dyn Context) {
        let group = self.groups.at(group_index);
        if self.outbox.push_event(event, group.quotas.consumers(), group.series.slot_count()) {
            context.on_event(event);
        }
    }

    /// Whether the recorder has seen a record of this group, and still knows it.
    pub fn knows_group(&mut self, group: &str) -> bool {
        self.groups.find(group).is_some()
    }

    /// The offset of a group after the last record that the recorder has taken.
    pub fn offset(&mut self, group: &str, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        let index = self.groups.find(group)?;
        let series = &self.groups.at(index).series;
        let (list_index, slot) = series.find_slot(topic, partition)?;
        Some(series.lists[list_index].slots.offset(slot))
    }

    /// Whether a group has an offset in a topic.
    pub fn has_offsets(&mut self, group: &str, topic: &str) -> bool {
        self.groups.find(group).is_some_and(|index| self.groups.at(index).series.find(topic).is_ok())
    }

    /// The latest damage that its restore has found in each log.
    #[must_use]
    pub fn damage(&self) -> &[Damage] {
        &self.damage
    }

    /// How many gaps this recorder has written.
    #[must_use]
    pub fn gap_count(&self) -> u64 {
        self.outbox.gap_count
    }

    /// The topics in which a group has an offset, in order, after `last`.
    pub fn topics(&self, last: Option<&str>) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.groups.topics_after(last)
    }

    /// Notes the start and the end that a log had at this time, if a group has offsets in its topic.
    pub fn note_log(&mut self, topic: &str, partition: PartitionIndex, ends: LogEnds, time: Timestamp) {
        if let Some(name) = self.groups.topic(topic) {
            self.logs.note(name, partition, ends, time);
        }
    }

    /// Lets the next calls of [`Recorder::sample`] take fine samples at once, as before a stop. They are done
    /// when [`Recorder::is_sampling`] is false.
    pub fn sample_now(&mut self) {
        self.samplers[Rate::Fine as usize].hurry();
    }

    /// Whether samples are being taken, or due at once.
    #[must_use]
    pub fn is_sampling(&self) -> bool {
        // The earliest instant is how a sampler says "at once".
        self.next_deadline() == Instant::default()
    }

    /// When [`Recorder::sample`] has something to do, unless the recorder [is full](Recorder::is_full).
    #[must_use]
    pub fn next_deadline(&self) -> Instant {
        self.samplers.iter().map(Sampler::deadline).min().unwrap_or_default()
    }

    /// Whether the queue of chunks is full. The driver must then store them before it passes more batches.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.outbox.is_full()
    }

    /// Whether [`Recorder::take_chunks`] would return any.
    #[must_use]
    pub fn has_chunks(&self) -> bool {
        self.outbox.has_chunks_with_positions() || self.outbox.has_open_rebalances
    }

    /// Whether chunks with events or samples wait. Rebalances alone do not count.
    #[must_use]
    pub fn has_chunks_with_positions(&self) -> bool {
        self.outbox.has_chunks_with_positions()
    }

    /// The next chunks, all for one log. The driver appends them in this order, and waits until they are
    /// durable before it calls again.
    #[must_use]
    pub fn take_chunks(&mut self) -> Vec<Chunk> {
        self.outbox.take()
    }

    /// Takes the waiting events in place of their chunks, from a recorder that takes no samples.
    pub(crate) fn take_events(&mut self) -> Vec<Event> {
        self.outbox.take_events()
    }

    /// About how much memory the recorder takes.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.groups.size_bytes() + self.logs.size_bytes() + self.outbox.size_bytes()
    }

    /// Writes the gaps that the sources and the groups have collected. Otherwise they wait for the next
    /// event, or for [`Recorder::caught_up`].
    pub fn write_gaps(&mut self) {
        for source in self.sources.values_mut() {
            if let Some(gap) = source.unwritten_gap.take() {
                self.outbox.push_gap(&gap);
            }
        }
        if let Some(gap) = self.groups.unwritten_gap.take() {
            self.outbox.push_gap(&gap);
        }
    }
}
