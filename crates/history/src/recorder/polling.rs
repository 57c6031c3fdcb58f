//! Positions that a driver has fetched, because it may not read `__consumer_offsets` or has missed a part of it. The recorder sees
//! only the sum of the changes since the last poll, so no event of it is exact.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::{Offset, Timestamp};
use milepost_records::offsets::OffsetCommitKey;

use super::commits::At;
use super::source::Source;
use super::{Context, Recorder};
use crate::{Gap, GapReason, Members, Place, Position};

impl Recorder {
    /// The groups that have offsets.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        let groups = (0..self.groups.places()).filter_map(|index| self.groups.get(index));
        groups.filter(|group| !group.series.lists.is_empty()).map(|group| &group.name)
    }

    /// Takes all committed offsets that a group had at this time. A group that is gone has none, and [`Members::Never`].
    pub fn observe(
        &mut self,
        group: &str,
        members: Members,
        positions: &BTreeMap<Place, Position>,
        time: Timestamp,
        context: &mut dyn Context,
    ) {
        self.outbox.now = self.outbox.now.max(time);
        let known = self.groups.find(group).and_then(|index| self.groups.get(index));
        let known: BTreeMap<Place, Position> =
            known.iter().flat_map(|group| group.series.positions()).collect();
        let (at, mut source) = (At { record: None, time }, Source::polled());
        let mut applier = self.applier(&mut source, context);
        // A member that has come or gone since the last poll may have committed.
        if members == Members::Active {
            applier.change_members(at, group, |membership| membership.classic = Some(true));
        }
        for place in known.keys().filter(|place| !positions.contains_key(place)) {
            applier.remove(at, key(group, place));
        }
        let unnamed = |position: &Position| Position { topic_id: None, ..position.clone() };
        for (place, position) in positions {
            if known.get(place).map(unnamed) != Some(unnamed(position)) {
                applier.commit(at, Offset::ZERO, key(group, place), position.into());
            }
        }
        applier.change_members(at, group, |membership| {
            membership.classic = (members != Members::Never).then_some(members == Members::Active);
            (membership.is_consumer_group, membership.consumers) = (false, Vec::new());
        });
    }

    /// Marks the time since [`Recorder::through`] as a gap, because the driver could not poll.
    pub fn note_missed_polls(&mut self, until: Timestamp) {
        self.outbox.now = self.outbox.now.max(until);
        let gap = Gap { reason: GapReason::NotPolled, from: self.through, until, source: None, group: None };
        self.outbox.push_gap(&gap);
    }
}

fn key<'a>(group: &'a str, place: &'a Place) -> OffsetCommitKey<'a> {
    OffsetCommitKey { group, topic: &place.topic, partition: place.partition }
}
