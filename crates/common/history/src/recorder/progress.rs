//! The short path for most records: a consumer moves an offset forward, and changes nothing else. It checks no name for UTF-8, because
//! it only compares them with known ones, and builds no move.

use milepost_model::Offset;
use milepost_records::offsets::{OffsetCommitKey, OffsetCommitValue};

use super::commits::{Applier, At};
use super::runs::{Change, Committer};
use crate::delivery::Advance;
use crate::{Move, Position};

/// Progress of a consumer that uses `assign()`. It becomes a move if its run turns out to be a tool's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    list: usize,
    slot: usize,
    before: Offset,
}

impl Applier<'_> {
    /// Applies a record if it is such progress. Otherwise it returns `None`, and the record takes the long path.
    #[inline]
    pub(super) fn progress(&mut self, at: At, written: Offset, key: &[u8], value: &[u8]) -> Option<()> {
        let (group, topic, partition) = OffsetCommitKey::split(key)?;
        let index = self.groups.find_bytes(group)?;
        if self.source.is_uncertain || written < self.groups.at(index).restored_end {
            return None;
        }
        let commit = OffsetCommitValue::decode(value).ok()?;
        self.continue_run(index, false, at);
        let group = self.groups.at(index);
        let series = &mut group.series;
        let place = series.find_bytes(topic).ok()?;
        let list = &mut series.lists[place];
        let slot = list.slots.find(partition).ok()?;
        let before = list.slots.offset(slot);
        let is_progress = matches!(self.run.committer, Committer::Member | Committer::SelfAssigned)
            && (Offset::ZERO..=commit.offset).contains(&before)
            && !list.slots.is_overtaken(slot)
            && commit.expire_timestamp.is_none()
            && list.slots.has_detail(slot, commit.leader_epoch, commit.metadata)
            && (commit.topic_id.is_none() || commit.topic_id == list.topic_id);
        if !is_progress {
            return None;
        }
        if before < commit.offset {
            let advance = Advance {
                group: &group.name,
                topic: &list.name,
                topic_id: list.topic_id,
                partition,
                offsets: before..commit.offset,
                record: at.record?,
                is_read_here: self.run.committer == Committer::Member,
            };
            if self.context.delivery(&advance).0.is_miss() {
                return None;
            }
        }
        list.slots.move_to(slot, commit.offset);
        list.slots.note_commit(slot, written, self.source.gap_number, 0);
        list.time = series.time;
        if before != commit.offset {
            series.note_change();
            if self.run.committer == Committer::SelfAssigned {
                self.run.steps.push(Step { list: place, slot, before });
            }
        }
        Some(())
    }

    /// Turns the steps of the run into moves, before another kind of commit changes the group.
    pub(super) fn keep_steps(&mut self, index: usize) {
        let lists = &self.groups.at(index).series.lists;
        for Step { list, slot, before } in std::mem::take(&mut self.run.steps) {
            let list = &lists[list];
            let before = Position { offset: before, ..list.position(slot) };
            let moved = Move::new(list.place(slot), Some(before), Some(list.position(slot)));
            self.run.push(Change { moved, was_overtaken: false });
        }
    }
}
