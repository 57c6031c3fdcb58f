//! The short path for most records: a consumer moves an offset forward, and changes nothing else. This path
//! checks no name for UTF-8, because it only compares names with known ones, and it builds no move.
//!
//! The *long path* is `Applier::commit`. A *run* is the commits of one group that follow each other in a
//! batch.

use milepost_model::Offset;
use milepost_records::offsets::{OffsetCommitKey, OffsetCommitValue};

use super::applier::Applier;
use super::run::{At, Change, Committer, RunKey, Step};
use crate::delivery::Advance;
use crate::event::Move;
use crate::position::Position;

impl Applier<'_> {
    /// Applies a record if it is ordinary progress, and returns true. Otherwise no position changes, and the
    /// record must take the long path. `written` is the offset of the record.
    #[inline]
    pub(super) fn apply_progress(&mut self, at: At, written: Offset, key: &[u8], value: &[u8]) -> bool {
        let Some((group_name, topic, partition)) = OffsetCommitKey::split(key) else { return false };
        let Some(group_index) = self.groups.find_bytes(group_name) else { return false };
        // The long path knows when an uncertainty ends, and passes over the records that the restored state
        // includes.
        if self.source.is_uncertain || written < self.groups.at(group_index).restored_end {
            return false;
        }
        let Ok(commit) = OffsetCommitValue::decode(value) else { return false };

        self.continue_run(RunKey::commits(group_index), at);
        let group = self.groups.at(group_index);
        let return_record = group.return_record();
        let series = &mut group.series;
        let Ok(list_index) = series.find_bytes(topic) else { return false };
        let list = &mut series.lists[list_index];
        let Ok(slot) = list.slots.find(partition) else { return false };

        let before = list.slots.offset(slot);
        let is_progress = matches!(self.run.committer, Committer::Member | Committer::SelfAssigned)
            && (Offset::ZERO..=commit.offset).contains(&before)
            && !list.slots.is_overtaken(slot)
            && return_record <= list.slots.written(slot)
            && commit.expire_timestamp.is_none()
            && list.slots.has_detail(slot, commit.leader_epoch, commit.metadata)
            && (commit.topic_id.is_none() || commit.topic_id == list.topic_id);
        if !is_progress {
            return false;
        }

        // A commit that passes offsets which the group was not given is a jump, and needs an event.
        if before < commit.offset {
            let Some(record) = at.record else { return false };
            let advance = Advance {
                group: &group.name,
                topic: &list.name,
                topic_id: list.topic_id,
                partition,
                offsets: before..commit.offset,
                record,
                is_read_here: self.run.committer == Committer::Member,
            };
            let (delivery, _) = self.context.delivery(&advance);
            if delivery.is_miss() {
                return false;
            }
        }

        list.slots.move_to(slot, commit.offset);
        // A streak counts only the commits of unknown outsiders, so a consumer's commit sets it to 0.
        list.slots.note_commit(slot, written, self.source.gap_number, 0);
        list.time = series.time;
        if before != commit.offset {
            series.note_change();
            // The run may still turn out to be a tool's, and its event then needs this partition too.
            if self.run.committer == Committer::SelfAssigned {
                self.run.steps.push(Step { list_index, slot, before });
            }
        }
        true
    }

    /// Turns the steps of the run into changes. That must happen before a commit on the long path, which can
    /// shift their indexes.
    pub(super) fn turn_steps_into_changes(&mut self, group_index: usize) {
        let lists = &self.groups.at(group_index).series.lists;
        for Step { list_index, slot, before } in std::mem::take(&mut self.run.steps) {
            let list = &lists[list_index];
            let before = Position { offset: before, ..list.position(slot) };
            let moved = Move::new(list.topic_partition(slot), Some(before), Some(list.position(slot)));
            self.run.push(Change { moved, was_overtaken: false });
        }
    }
}
