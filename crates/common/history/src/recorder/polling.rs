//! Positions that a driver has fetched, because it may not read `__consumer_offsets` or has missed a part of
//! it. The recorder sees only the sum of the changes since the last poll, so no event of it is exact.
//!
//! The *driver* is the program that feeds the recorder. A polled commit has no record in
//! `__consumer_offsets`, so 0 stands in for the offset of that record.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::{Offset, Timestamp};
use milepost_records::offsets::OffsetCommitKey;

use super::run::At;
use super::source::Source;
use super::{Context, NoContext, Recorder};
use crate::event::{Event, Gap, GapReason};
use crate::position::{Members, Position, TopicPartition};

impl Recorder {
    /// The groups that have offsets.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        let groups = (0..self.groups.places()).filter_map(|index| self.groups.get(index));
        groups.filter(|group| !group.series.lists.is_empty()).map(|group| &group.name)
    }

    /// The offsets of a group.
    #[must_use]
    pub fn positions(&mut self, group: &str) -> BTreeMap<TopicPartition, Position> {
        let Some(index) = self.groups.find(group) else { return BTreeMap::new() };
        self.groups.at(index).series.positions().collect()
    }

    /// Takes all committed offsets that a group had at this time. A group that is gone has none, and
    /// [`Members::Never`].
    pub fn observe(
        &mut self,
        group: &str,
        members: Members,
        positions: &BTreeMap<TopicPartition, Position>,
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        self.observe_from(Source::polled(), group, members, positions, time, context);
    }

    pub(super) fn observe_from(
        &mut self,
        mut source: Source,
        group: &str,
        members: Members,
        positions: &BTreeMap<TopicPartition, Position>,
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        self.outbox.now = self.outbox.now.max(time);
        self.make_room();
        let mut known = self.positions(group);
        let at = At { record: None, time };
        let mut applier = self.applier(&mut source, context);

        // A member that has come or gone since the last poll may have committed. So new members count before
        // the commits, and a departure only after them.
        if members == Members::Active {
            applier.change_members(at, group, |membership| membership.classic = Some(true));
        }

        // If a topic was created again since the last poll, its deletion has removed the old offsets. That
        // removal is an event of its own, which must sort before the new commits.
        let just_before = At { record: None, time: time.plus_ms(-1) };
        let is_recreated = |partition: &TopicPartition, old: &mut Position| {
            positions.get(partition).is_some_and(|new| old.is_of_other_topic(new))
        };
        for (partition, _) in known.extract_if(.., is_recreated) {
            applier.remove(just_before, commit_key(group, &partition));
        }
        applier.finish_run();

        for partition in known.keys().filter(|partition| !positions.contains_key(partition)) {
            applier.remove(at, commit_key(group, partition));
        }
        for (partition, position) in positions {
            let is_unchanged = known.get(partition).is_some_and(|old| is_same_commit(old, position));
            if !is_unchanged {
                applier.commit(at, Offset::ZERO, commit_key(group, partition), position.into());
            }
        }

        // A poll does not show the protocol of a group, so each group counts as a classic one.
        applier.change_members(at, group, |membership| {
            membership.classic = match members {
                Members::Never => None,
                Members::Empty => Some(false),
                Members::Active => Some(true),
            };
            membership.is_consumer_group = false;
            membership.consumers = Vec::new();
        });
    }

    /// Removes offsets whose tombstones compaction has dropped before the recorder read them.
    pub fn note_removed(
        &mut self,
        group: &str,
        partitions: &[TopicPartition],
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        self.outbox.now = self.outbox.now.max(time);

        // The time of the removal is unknown, so it tells nothing about the cause. An uncertain source makes
        // no guess, and with this gap number no known commit ends the uncertainty.
        let mut source = Source::polled();
        source.is_uncertain = true;
        source.gap_number = u16::MAX;

        let mut applier = self.applier(&mut source, context);
        for partition in partitions {
            applier.remove(At { record: None, time }, commit_key(group, partition));
        }
        applier.finish_run();
    }

    /// Applies the events that are newer than the restored samples, so that the next poll does not find them
    /// again.
    pub(super) fn replay_polled(&mut self, mut events: Vec<Event>) {
        events.retain(|event| {
            let known = self.groups.find(&event.group).and_then(|index| self.groups.get(index));
            known.is_none_or(|group| group.series.time < event.time)
        });
        events.sort_by_key(|event| event.time);

        for Event { group, time, moves, .. } in events {
            self.outbox.now = self.outbox.now.max(time);
            let at = At { record: None, time };
            let mut source = Source::replayed(time);
            let mut context = NoContext;
            let mut applier = self.applier(&mut source, &mut context);
            for moved in &moves {
                let key = commit_key(&group, &moved.partition);
                match &moved.after {
                    Some(position) => applier.commit(at, Offset::ZERO, key, position.into()),
                    None => applier.remove(at, key),
                }
            }
            applier.finish_run();
        }
    }

    /// Marks the time since [`Recorder::through`] as a gap, because the driver could not poll.
    pub fn note_missed_polls(&mut self, until: Timestamp) {
        self.outbox.now = self.outbox.now.max(until);
        let gap = Gap { reason: GapReason::NotPolled, from: self.through, until, source: None, group: None };
        self.outbox.push_gap(&gap);
    }
}

/// Whether two positions are equal apart from the id of their topic, which not every commit or poll has.
fn is_same_commit(old: &Position, new: &Position) -> bool {
    old.offset == new.offset && old.leader_epoch == new.leader_epoch && old.metadata == new.metadata
}

fn commit_key<'a>(group: &'a str, partition: &'a TopicPartition) -> OffsetCommitKey<'a> {
    OffsetCommitKey { group, topic: &partition.topic, partition: partition.partition }
}
