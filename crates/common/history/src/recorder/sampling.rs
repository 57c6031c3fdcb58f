//! Takes samples. In each interval, a *pass* visits all groups and logs in bounded steps, samples those that
//! have changed, and ends with a cursor. Batches may arrive between the steps, so the cursor says how far the
//! recorder had read when the pass began.
//!
//! There are two *rates* of samples, coarse and fine, each with its own passes. A group is *gone* when it has
//! neither offsets nor a record about its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_model::{Budget, Instant, Now, Offset, PartitionIndex, Timestamp};

use super::groups::Group;
use super::{Context, Recorder};
use crate::event::{Event, EventKind, Move};
use crate::format::cursor::{Cursor, SourceCursor};
use crate::format::{Kind, samples};
use crate::position::{Position, TopicPartition};
use crate::series::Series;
use crate::tier::Rate;

/// One call of [`Recorder::make_room`] gives up after this many groups that are gone, but still needed.
const STILL_NEEDED_MAX: usize = 8;

/// Schedules the passes of one rate.
#[derive(Debug)]
pub(super) struct Sampler {
    rate: Rate,
    due: Instant,
    pass: Option<Pass>,
    /// The sources in the last cursor.
    pub(super) written: Vec<SourceCursor>,
}

#[derive(Debug)]
struct Pass {
    cursor: Cursor,
    /// The index of the next group to visit.
    next_group: usize,
    /// The last topic whose logs were visited.
    last_topic: Option<Arc<str>>,
    /// The last group whose roster was visited.
    last_roster: Option<Arc<str>>,
    /// Whether the pass also looks for positions that the start of their log has passed.
    compares_with_starts: bool,
    has_sampled: bool,
}

impl Sampler {
    pub(super) fn new(rate: Rate) -> Self {
        Self { rate, due: Instant::default(), pass: None, written: Vec::new() }
    }

    /// When the sampler has work. `Instant::default()` means at once.
    pub(super) fn deadline(&self) -> Instant {
        if self.pass.is_some() { Instant::default() } else { self.due }
    }

    /// Makes the next pass due at once.
    pub(super) fn hurry(&mut self) {
        self.due = Instant::default();
    }
}

impl Recorder {
    /// Takes the samples that are due, as far as the budget allows, unless the recorder
    /// [is full](Recorder::is_full).
    pub fn sample(&mut self, now: Now, budget: &mut Budget<'_>, context: &mut dyn Context) {
        self.outbox.now = now.wall;
        for index in 0..self.samplers.len() {
            let sampler = &mut self.samplers[index];
            let rate = sampler.rate;
            let mut pass = match sampler.pass.take() {
                Some(pass) => pass,
                None if sampler.due <= now.monotonic => {
                    // With an interval of 0, the next pass must still lie in the future, or the driver would
                    // never stop sampling.
                    sampler.due = now.monotonic.plus_ms(self.settings.interval_ms(rate).max(1));
                    self.begin_pass(rate, now.wall)
                }
                None => continue,
            };

            if !self.continue_pass(rate, &mut pass, budget, context) {
                self.samplers[index].pass = Some(pass);
                return;
            }

            // An idle recorder writes nothing, unless readers need to see that it runs.
            let sampler = &mut self.samplers[index];
            if pass.has_sampled || self.settings.writes_heartbeats || sampler.written != pass.cursor.sources {
                // With heartbeats, the fine log gets a chunk in each interval anyway.
                if rate == Rate::Coarse && !self.settings.writes_heartbeats {
                    self.outbox.mark_fine_log(pass.cursor.time);
                }
                self.outbox.push_cursor(rate, &pass.cursor);
                sampler.written = pass.cursor.sources;
            }
        }
    }

    /// The offset from which a restored recorder reads a partition of `__consumer_offsets` again, once the
    /// last complete pass of fine samples is durable.
    #[must_use]
    pub fn resume_offset(&self, source: PartitionIndex) -> Offset {
        let written = &self.samplers[Rate::Fine as usize].written;
        let found = written.binary_search_by_key(&source, |cursor| cursor.source);
        found.map_or(Offset::ZERO, |index| written[index].resume)
    }

    /// Begins a pass, with a cursor that says how far the recorder has read by this time.
    fn begin_pass(&mut self, rate: Rate, time: Timestamp) -> Pass {
        // The cursor promises that the history has each event or a gap, so the gaps must be written before
        // it.
        self.write_gaps();

        let mut sources = Vec::new();
        for (index, source) in self.sources.iter() {
            // No sample has the commits of open transactions, so a restart must read them again.
            let resume =
                self.open.firsts(*index).map(|pending| pending.written).fold(source.next, Offset::min);
            // After a restart, an earlier recorder may have written events beyond what this one has read
            // again.
            let next = source.next.max(source.recorded_until);
            sources.push(SourceCursor { source: *index, next, resume, is_uncertain: source.is_uncertain });
        }
        let cursor = Cursor { time, through: self.through, is_polled: self.settings.is_polling, sources };

        let compares_with_starts = rate == Rate::Fine && self.logs.has_new_starts;
        if compares_with_starts {
            self.logs.has_new_starts = false;
        }
        Pass {
            cursor,
            next_group: 0,
            last_topic: None,
            last_roster: None,
            compares_with_starts,
            has_sampled: false,
        }
    }

    /// Visits the next groups, then the topics, and then the rosters. Returns whether the pass is complete.
    fn continue_pass(
        &mut self,
        rate: Rate,
        pass: &mut Pass,
        budget: &mut Budget<'_>,
        context: &mut dyn Context,
    ) -> bool {
        while pass.next_group < self.groups.places() {
            if self.outbox.is_full() || !budget.take() {
                return false;
            }
            let index = pass.next_group;
            pass.next_group += 1;
            let Some(group) = self.groups.get(index) else { continue };

            // A group that is gone can be forgotten once the samples of both rates say so.
            let has_unsampled_change =
                group.series.chains.iter().any(|chain| chain.unsampled_since.is_some());
            if self.is_obsolete(group) && !has_unsampled_change {
                self.groups.remove(index);
                continue;
            }

            if pass.compares_with_starts {
                self.compare_with_starts(index, budget, context);
            }
            let group = self.groups.at(index);
            if is_due(&group.series, rate, self.outbox.now) {
                budget.spend(group.series.slot_count());
                self.outbox.push_sample(rate, Kind::GroupSample, &group.name, &mut group.series);
                pass.has_sampled = true;
            }
        }

        while let Some((name, topic)) = self.logs.next_after(pass.last_topic.as_deref()) {
            if self.outbox.is_full() || !budget.take() {
                return false;
            }
            let name = Arc::clone(name);
            if self.groups.topic(&name).is_none() {
                // No group has offsets in the topic any more.
                self.logs.remove(&name);
            } else if is_due(&topic.series, rate, self.outbox.now) {
                budget.spend(topic.series.slot_count());
                self.outbox.push_sample(rate, Kind::LogSample, &name, &mut topic.series);
                pass.has_sampled = true;
            }
            pass.last_topic = Some(name);
        }
        self.groups.rosters.sample(
            rate,
            &mut pass.last_roster,
            &mut pass.has_sampled,
            &mut self.outbox,
            budget,
        )
    }

    /// If memory is short, samples and forgets the groups that are gone. They would otherwise stay until the
    /// next coarse pass.
    #[inline]
    pub(super) fn make_room(&mut self) {
        let mut still_needed = 0;
        while still_needed < STILL_NEEDED_MAX
            && let Some(index) = self.groups.next_surplus()
        {
            if !self.groups.get(index).is_some_and(|group| self.is_obsolete(group)) {
                still_needed += 1;
                continue;
            }

            let group = self.groups.at(index);
            for rate in Rate::ALL {
                if group.series.chains[rate as usize].unsampled_since.is_some() {
                    self.outbox.push_sample(rate, Kind::GroupSample, &group.name, &mut group.series);
                }
            }
            self.groups.remove(index);
        }
    }

    /// Whether a group is gone, and neither a restart nor an open transaction needs to know that.
    fn is_obsolete(&self, group: &Group) -> bool {
        if !group.series.is_gone() {
            return false;
        }
        // A group without a record comes from polling, or was added only for its quota, so no record of it is
        // read again.
        let Some(last_record) = group.series.record else { return true };

        // After a restart, the recorder reads some records again. It needs the group to pass over those that
        // the group's state includes.
        let has_read_last_record = last_record.offset < self.next_offset(last_record.source);
        // An older commit in an open transaction must not bring back an offset that was removed after it.
        has_read_last_record
            && self.open.firsts(last_record.source).all(|pending| pending.written > last_record.offset)
    }

    /// Compares all positions with the starts of their logs, if one has moved. A driver that does not know
    /// deliveries calls this between samples, because a running consumer soon commits again. This visits all
    /// groups.
    pub fn find_overtaken(&mut self, context: &mut dyn Context) {
        if !std::mem::take(&mut self.logs.has_new_starts) {
            return;
        }
        for index in 0..self.groups.places() {
            if self.groups.get(index).is_some() {
                self.compare_with_starts(index, &mut Budget::new(usize::MAX), context);
            }
        }
    }

    /// Writes an event for the positions of a group that the start of their log has passed.
    fn compare_with_starts(&mut self, index: usize, budget: &mut Budget<'_>, context: &mut dyn Context) {
        budget.spend(self.groups.at(index).series.slot_count());
        let mut starts = self.starts_beyond_positions(index);
        if starts.is_empty() {
            return;
        }

        // Kafka Streams deletes the records of a repartition topic as soon as it has committed them, and the
        // marker of that transaction comes later. They are lost only if it aborts, so a later pass tries
        // again.
        for partition in self.covered_by_commits(index, &starts, budget, context) {
            starts.remove(&partition);
            self.logs.has_new_starts = true;
        }

        let group = self.groups.at(index);
        // The last commit may have set such a position, and the event of that commit must sort first.
        let mut time = group.series.time.plus_ms(1);
        let mut moves = Vec::new();
        for (partition, start) in starts {
            let Some((list_index, slot)) = group.series.find_slot(&partition.topic, partition.partition)
            else {
                continue;
            };
            let list = &mut group.series.lists[list_index];
            list.slots.note_overtaken(slot);
            if let Some((_, starts_since)) = self.logs.starts(&partition.topic) {
                time = time.max(starts_since);
            }
            moves.push(Move::new(partition, Some(list.position(slot)), Some(Position::at(start))));
        }
        if moves.is_empty() {
            return;
        }

        let members = group.series.membership.members();
        let loss = Event::new(&group.name, EventKind::Overtaken, time, members, moves);
        let loss = Event { previous: Some(group.series.time), is_exact: true, ..loss };
        self.write_consumer_event(index, &loss, context);
    }

    /// Returns the starts of the logs that have passed the positions of a group, unless an event says so.
    fn starts_beyond_positions(&mut self, index: usize) -> BTreeMap<TopicPartition, Offset> {
        let mut passed = BTreeMap::new();
        for list in &self.groups.at(index).series.lists {
            let Some((starts, starts_since)) = self.logs.starts(&list.name) else { continue };
            // A commit that the recorder has not read yet may have moved the group on in time. A later pass
            // tries again.
            if self.through.is_none_or(|through| through < starts_since) {
                self.logs.has_new_starts = true;
                continue;
            }

            for slot in 0..list.slots.len() {
                let Ok(start_slot) = starts.slots.find(list.slots.partition(slot)) else { continue };
                let start = starts.slots.offset(start_slot);
                // A negative offset means none, so retention cannot pass it.
                let is_before_start = (Offset::ZERO..start).contains(&list.slots.offset(slot));
                if is_before_start && !list.slots.is_overtaken(slot) {
                    passed.insert(list.topic_partition(slot), start);
                }
            }
        }
        passed
    }

    /// Returns the partitions in which a commit that does not count yet may take a group to these `starts`.
    fn covered_by_commits(
        &mut self,
        index: usize,
        starts: &BTreeMap<TopicPartition, Offset>,
        budget: &mut Budget<'_>,
        context: &mut dyn Context,
    ) -> BTreeSet<TopicPartition> {
        let group = self.groups.at(index);
        if self.settings.is_polling {
            return context.covered_by_commits(&group.name, starts);
        }

        let mut covered = BTreeSet::new();
        for (source, _) in self.sources.iter() {
            // A group has all its records in one source, which is unknown if its offsets come from polls.
            if group.series.record.is_some_and(|record| record.source != *source) {
                continue;
            }
            for pending in self.open.records(*source) {
                budget.spend(1);
                let reaches_start = |start: &Offset| pending.position.offset >= *start;
                if pending.group == *group.name && starts.get(&pending.partition).is_some_and(reaches_start) {
                    covered.insert(pending.partition.clone());
                }
            }
        }
        covered
    }
}

/// Whether a series needs a sample. The coarse tier repeats each one daily, so that no reader has to go back
/// further.
fn is_due(series: &Series, rate: Rate, now: Timestamp) -> bool {
    let chain = &series.chains[rate as usize];
    chain.unsampled_since.is_some() || (rate == Rate::Coarse && samples::is_old(chain, rate, now))
}
