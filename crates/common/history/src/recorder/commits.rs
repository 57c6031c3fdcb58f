//! Applies records to the state of their groups, and collects what they change into runs.

use std::sync::Arc;

use milepost_batch::{BatchError, BatchView};
use milepost_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use milepost_records::consumer_protocol::is_moving_guest;
use milepost_records::offsets::consumer_group::ConsumerGroupPart;
use milepost_records::offsets::{OffsetCommitKey, OffsetCommitValue, Record, streams_group_part};

use super::groups::Groups;
use super::logs::Logs;
use super::outbox::Outbox;
use super::runs::{Change, Committer, Run};
use super::source::Source;
use super::{Context, Recorder, Settings};
use crate::delivery::Advance;
use crate::optional_time::OptionalTime;
use crate::series::{List, Membership};
use crate::settled::{Open, Written};
use crate::slots::{Slots, insert_tightly};
use crate::{Members, Move, Place, Position, RecordId};

/// The most members of a consumer group that the recorder tells apart.
const CONSUMERS_MAX: usize = 100_000;

/// A commit in an open transaction.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) written: Offset,
    group: String,
    place: Place,
    position: Position,
}

/// A committed offset, borrowed from its record.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit<'a> {
    offset: Offset,
    leader_epoch: Option<LeaderEpoch>,
    metadata: &'a str,
    topic_id: Option<TopicId>,
}

impl<'a> From<OffsetCommitValue<'a>> for Commit<'a> {
    fn from(
        OffsetCommitValue { offset, leader_epoch, metadata, topic_id, .. }: OffsetCommitValue<'a>,
    ) -> Self {
        Self { offset, leader_epoch, metadata, topic_id }
    }
}

impl<'a> From<&'a Position> for Commit<'a> {
    fn from(position: &'a Position) -> Self {
        let Position { offset, leader_epoch, topic_id, .. } = *position;
        Self { offset, leader_epoch, metadata: position.metadata.as_deref().unwrap_or_default(), topic_id }
    }
}

impl Commit<'_> {
    fn shared_metadata(self) -> Option<Arc<str>> {
        (!self.metadata.is_empty()).then(|| self.metadata.into())
    }
}

/// When a change takes effect.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct At {
    pub(super) record: Option<RecordId>,
    pub(super) time: Timestamp,
}

impl From<Written> for At {
    fn from(written: Written) -> Self {
        Self { record: Some(RecordId { source: written.log, offset: written.offset }), time: written.time }
    }
}

/// The parts of a recorder that a record can change.
pub(super) struct Applier<'a> {
    pub(super) settings: &'a Settings,
    pub(super) groups: &'a mut Groups,
    pub(super) logs: &'a mut Logs,
    pub(super) source: &'a mut Source,
    pub(super) run: &'a mut Run,
    pub(super) outbox: &'a mut Outbox,
    pub(super) context: &'a mut dyn Context,
}

impl Recorder {
    pub(super) fn applier<'a>(
        &'a mut self,
        source: &'a mut Source,
        context: &'a mut dyn Context,
    ) -> Applier<'a> {
        let Self { settings, groups, logs, run, outbox, .. } = self;
        Applier { settings, groups, logs, source, run, outbox, context }
    }
}

impl Applier<'_> {
    /// Returns whether it could read and keep all records.
    pub(super) fn apply_batch(&mut self, batch: &BatchView<'_>, open: &mut Open<Pending>) -> bool {
        let log = self.source.index.expect("batches have a partition");
        if !batch.is_transactional() && !batch.is_control() {
            return self.apply_plain(log, batch).unwrap_or(false);
        }
        let (mut is_readable, left_out) = (true, open.left_out());
        let settings = self.settings;
        let read = |written: Written, record: Option<Record<'_>>| {
            is_readable &= record.is_some();
            let Record::OffsetCommit { key, value: Some(value) } = record? else { return None };
            let commit = Commit::from(value);
            let Commit { offset, leader_epoch, topic_id, .. } = commit;
            settings.records(key.group).then(|| Pending {
                written: written.offset,
                group: key.group.to_owned(),
                place: Place::new(key.topic, key.partition),
                position: Position { offset, leader_epoch, metadata: commit.shared_metadata(), topic_id },
            })
        };
        let marker = Written { log, offset: batch.base_offset(), time: batch.max_timestamp() }.into();
        let mut settled: Vec<Pending> = Vec::new();
        let outcome = open.take(log, batch, read, |pending| settled.push(pending));
        // Only the last commit for a partition ever shows, and each group has one run.
        settled.reverse();
        settled.sort_by(|one, other| (&one.group, &one.place).cmp(&(&other.group, &other.place)));
        settled.dedup_by(|one, other| (&one.group, &one.place) == (&other.group, &other.place));
        settled.iter().for_each(|pending| self.settle(marker, pending));
        outcome.is_ok() && is_readable && open.left_out() == left_out
    }

    fn apply_plain(&mut self, log: PartitionIndex, batch: &BatchView<'_>) -> Result<bool, BatchError> {
        let mut is_readable = true;
        for record in &batch.records()? {
            let record = record?;
            let at = Written { log, offset: record.offset, time: record.timestamp }.into();
            if let (Some(key), Some(value)) = (record.key, record.value)
                && self.progress(at, record.offset, key, value).is_some()
            {
                continue;
            }
            match Record::decode_from_any_broker(record.key, record.value) {
                Ok(Record::OffsetCommit { key, value: Some(value) }) => {
                    self.commit(at, record.offset, key, value.into());
                    if let Some(expiry) = value.expire_timestamp {
                        self.note_own_expiry(at, key.group, expiry);
                    }
                }
                Ok(Record::OffsetCommit { key, value: None }) => self.remove(at, key),
                Ok(Record::GroupMetadata { key, value }) => {
                    let group =
                        value.filter(|group| group.protocol_type.is_some() || !group.members.is_empty());
                    let has_guest =
                        group.as_ref().is_some_and(|group| group.leader.is_some_and(is_moving_guest));
                    let member_count = group.map(|group| group.members.len());
                    self.change_members(at, key.group, |membership| {
                        membership.classic = member_count.map(|count| count > 0 && !has_guest);
                        membership.has_classic_members_beside_guest =
                            has_guest && member_count.is_some_and(|count| count > 1);
                    });
                }
                Ok(Record::ConsumerGroup { key, value }) => {
                    self.apply_consumer(at, key.group, key.part, value.is_some());
                }
                Ok(Record::Unknown { .. }) => {
                    if let Some((group, part)) = record.key.and_then(streams_group_part) {
                        self.apply_consumer(at, group, part, record.value.is_some());
                    }
                }
                Err(_) => is_readable = false,
            }
        }
        Ok(is_readable)
    }

    fn apply_consumer(&mut self, at: At, group: &str, part: ConsumerGroupPart<'_>, exists: bool) {
        match part {
            ConsumerGroupPart::GroupMetadata => self.change_members(at, group, |membership| {
                membership.is_consumer_group = exists;
                membership.consumers.retain(|_| exists);
            }),
            ConsumerGroupPart::MemberMetadata(id) => self.change_members(at, group, |membership| {
                let hash =
                    if is_moving_guest(id) { Membership::GUEST } else { crc32c::crc32c(id.as_bytes()) };
                let consumers = &mut membership.consumers;
                match consumers.binary_search(&hash) {
                    Err(index) if exists && consumers.len() < CONSUMERS_MAX => consumers.insert(index, hash),
                    Ok(index) if !exists => drop(consumers.remove(index)),
                    _ => {}
                }
            }),
            _ => {}
        }
    }

    /// The group of a record, unless the recorder leaves it out, or its restored state includes the record.
    #[inline]
    fn group_of(&mut self, at: At, name: &str) -> Option<usize> {
        let index = self.settings.records(name).then(|| self.groups.find_or_add(name, at.time))??;
        let restored_end = self.groups.at(index).restored_end;
        at.record.is_none_or(|record| record.offset >= restored_end).then_some(index)
    }

    pub(super) fn change_members(&mut self, at: At, name: &str, change: impl FnOnce(&mut Membership)) {
        self.finish_run();
        let Some(index) = self.group_of(at, name) else { return };
        let group = self.groups.at(index);
        let series = &mut group.series;
        let facts = |one: &Membership| (one.classic, one.is_consumer_group, one.consumers.len());
        let before = facts(&series.membership);
        change(&mut series.membership);
        series.record = at.record.or(series.record);
        let after = facts(&series.membership);
        if series.membership.members() == Members::Active {
            (series.membership.is_self_assigned, group.streak_since) = (false, OptionalTime::NONE);
        }
        if after.0 == Some(false) && before.0 != after.0 {
            group.emptied = OptionalTime::some(at.time);
            series.membership.has_commit_since_empty = false;
        }
        if series.lists.is_empty() {
            series.time = series.time.max(at.time);
        }
        for chain in series.chains.iter_mut().filter(|_| before != after) {
            chain.unsampled_since.get_or_insert(at.time);
            // Only a whole sample has the ids of members.
            if before.2 != after.2 {
                chain.length = 0;
            }
        }
        self.groups.note_if_gone(index);
    }

    fn note_own_expiry(&mut self, at: At, name: &str, expiry: Timestamp) {
        let Some(index) = self.group_of(at, name) else { return };
        let group = self.groups.at(index);
        group.own_expiry_set = OptionalTime::some(group.series.time);
        group.own_expiry = OptionalTime::some(expiry);
        if !group.series.membership.has_own_expiry {
            group.series.membership.has_own_expiry = true;
            group.series.note_change();
        }
    }

    /// Applies a commit of a transaction, unless a later record has set or removed the offset (KAFKA-14505).
    fn settle(&mut self, marker: At, pending: &Pending) {
        let Pending { written, group, place, position } = pending;
        let key = OffsetCommitKey { group, topic: &place.topic, partition: place.partition };
        let newest = self.groups.find(group).map(|index| {
            let last_removal = self.groups.at(index).last_removal;
            self.slot(key).map_or(last_removal, |(slots, slot)| slots.written(slot))
        });
        if newest.is_none_or(|newest| newest <= *written) {
            self.commit(marker, *written, key, position.into());
        }
    }

    fn slot(&mut self, key: OffsetCommitKey<'_>) -> Option<(&mut Slots, usize)> {
        let index = self.groups.find(key.group)?;
        let series = &mut self.groups.at(index).series;
        let list = series.find(key.topic).ok()?;
        let slots = &mut series.lists[list].slots;
        let slot = slots.find(key.partition).ok()?;
        Some((slots, slot))
    }

    #[inline]
    pub(super) fn commit(&mut self, at: At, written: Offset, key: OffsetCommitKey<'_>, commit: Commit<'_>) {
        let Some(index) = self.group_of(at, key.group) else {
            // An open transaction may have an older commit.
            return self.slot(key).into_iter().for_each(|(slots, slot)| slots.set_written(slot, written));
        };
        self.continue_run(index, false, at);
        self.keep_steps(index);
        let Some((list, slot, is_new)) = self.find_or_add_slot(index, key, commit, at.time) else { return };
        let series = &mut self.groups.at(index).series;
        let list = &mut series.lists[list];
        let before = (!is_new).then(|| list.position(slot));
        let has_new_id = commit.topic_id.is_some() && commit.topic_id != list.topic_id;
        (list.time, list.topic_id) = (series.time, commit.topic_id.or(list.topic_id));
        let (slots, gap_number) = (&mut list.slots, self.source.gap_number);
        self.source.is_uncertain &= is_new || !slots.is_after_gap(slot, gap_number);
        let has_new_detail = !slots.has_detail(slot, commit.leader_epoch, commit.metadata);
        let offset = slots.offset(slot);
        let has_moved = is_new || offset != commit.offset;
        if has_new_detail {
            slots.set_detail(slot, commit.leader_epoch, commit.shared_metadata());
        }
        // A consumer goes on with what it has fetched, and jumps only afterwards.
        let was_overtaken = has_moved
            && slots.is_overtaken(slot)
            && self
                .logs
                .start(key.topic, key.partition)
                .is_none_or(|start| !(offset..start).contains(&commit.offset));
        if was_overtaken {
            slots.forget_overtaken(slot);
        }
        let streak = self.run.streak_after(slots.streak(slot), commit.offset < offset);
        slots.move_to(slot, commit.offset);
        slots.note_commit(slot, written, gap_number, streak);
        let moved = (has_moved || has_new_detail)
            .then(|| Move::new(list.place(slot), before, Some(list.position(slot))));
        if is_new || has_new_id {
            series.note_new_shape();
        }
        if let Some(mut moved) = moved {
            series.note_change();
            // The new offset may lie before the start of the log.
            self.logs.has_new_starts |= moved.is_backward();
            self.add_evidence(index, at, commit, &mut moved);
            self.run.push(Change { moved, was_overtaken });
        }
    }

    /// Asks the driver about the offsets that a commit passes. Where a new group begins is its own choice.
    fn add_evidence(&mut self, index: usize, at: At, commit: Commit<'_>, moved: &mut Move) {
        let group = self.groups.at(index);
        let since = group.since.get_or_insert(at.time);
        let from = match &moved.before {
            Some(before) => before.offset.max(Offset::ZERO),
            None if since < at.time
                && commit.offset > Offset::ZERO
                && !self.source.is_uncertain
                && self.context.is_newer(&moved.place, since) =>
            {
                moved.is_new_log = true;
                Offset::ZERO
            }
            None => return,
        };
        let Some(record) = at.record.filter(|_| from < commit.offset) else { return };
        let is_read_here = match group.series.membership.members() {
            Members::Active => true,
            Members::Empty => moved.before.is_some() && self.run.committer != Committer::SelfAssigned,
            Members::Never => false,
        };
        let (topic, partition, topic_id) = (&moved.place.topic, moved.place.partition, commit.topic_id);
        let advance = Advance {
            group: &group.name,
            topic,
            topic_id,
            partition,
            offsets: from..commit.offset,
            record,
            is_read_here,
        };
        (moved.delivery, moved.began) = self.context.delivery(&advance);
        if moved.is_new_log
            && moved.delivery.is_miss()
            && let Ok(list) = group.series.find(topic)
        {
            moved.is_new_log = self.context.is_newer(&moved.place, group.series.lists[list].since);
        }
    }

    /// The indexes of the list and the slot of a commit, and whether the slot is new. `None`: there is no memory for the commit.
    #[inline]
    fn find_or_add_slot(
        &mut self,
        index: usize,
        key: OffsetCommitKey<'_>,
        commit: Commit<'_>,
        time: Timestamp,
    ) -> Option<(usize, usize, bool)> {
        let series = &self.groups.at(index).series;
        let list = series.find(key.topic);
        let slot = list.map_or(Err(0), |list| series.lists[list].slots.find(key.partition));
        let new_bytes = Slots::bytes_with(commit.leader_epoch, commit.metadata);
        if let (Ok(list), Ok(slot)) = (list, slot) {
            let old_bytes = series.lists[list].slots.bytes_of(slot);
            if new_bytes < old_bytes {
                self.groups.shrink(index, old_bytes - new_bytes);
            }
            let fits = new_bytes <= old_bytes || self.groups.grow(index, new_bytes - old_bytes, time);
            return fits.then_some((list, slot, false));
        }
        if !self.groups.grow(
            index,
            new_bytes + if list.is_ok() { 0 } else { List::bytes_with(key.topic) },
            time,
        ) {
            return None;
        }
        let list = list.unwrap_or_else(|place| {
            let new = List::new(self.groups.use_topic(key.topic), time);
            insert_tightly(&mut self.groups.at(index).series.lists, place, new);
            place
        });
        let (Ok(slot) | Err(slot)) = slot;
        self.groups.at(index).series.lists[list].slots.insert(slot, key.partition, commit.offset);
        Some((list, slot, true))
    }

    pub(super) fn remove(&mut self, at: At, key: OffsetCommitKey<'_>) {
        let index = self.group_of(at, key.group);
        if let (Some(index), Some(record)) = (self.groups.find(key.group), at.record) {
            self.groups.at(index).last_removal = record.offset;
        }
        let Some(index) = index else { return };
        self.continue_run(index, true, at);
        let group = self.groups.at(index);
        let series = &mut group.series;
        let found = series.find(key.topic).ok();
        let Some((place, slot)) =
            found.and_then(|list| Some((list, series.lists[list].slots.find(key.partition).ok()?)))
        else {
            // Compaction may have removed the commit, or there was no memory for it.
            if self.source.gap_number != 0 || self.groups.has_left_out {
                let moved = Move::new(Place::new(key.topic, key.partition), None, None);
                self.run.push(Change { moved, was_overtaken: false });
            }
            return;
        };
        let list = &mut series.lists[place];
        self.source.is_uncertain &= !list.slots.is_after_gap(slot, self.source.gap_number);
        self.run.last_commit = self.run.last_commit.max(Some(list.time));
        let moved = Move::new(list.place(slot), Some(list.position(slot)), None);
        let slot_bytes = list.slots.bytes_of(slot);
        list.slots.remove(slot);
        let is_last = list.slots.is_empty();
        series.note_new_shape();
        if is_last {
            series.lists.remove(place);
            self.groups.release_topic(key.topic);
        }
        self.groups.shrink(index, slot_bytes + if is_last { List::bytes_with(key.topic) } else { 0 });
        self.run.push(Change { moved, was_overtaken: false });
    }
}

impl Settings {
    #[inline]
    pub(super) fn records(&self, group: &str) -> bool {
        self.only_group.as_deref().is_none_or(|only| only == group)
    }
}
