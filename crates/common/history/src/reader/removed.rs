//! Finds the offsets that groups have lost, and have not committed again.

use std::collections::BTreeMap;

use milepost_model::Offset;

use super::History;
use crate::{Event, EventKind, Place, Position};

/// An offset that has expired or was deleted.
#[derive(Clone, Copy, Debug)]
pub struct RemovedOffset<'a> {
    /// The event that removed it.
    pub event: &'a Event,
    /// The partition.
    pub place: &'a Place,
    /// What the group had committed.
    pub position: &'a Position,
}

impl History {
    /// The removed offsets that neither a commit nor an acknowledgement has followed, by group and partition. They have no age limit.
    #[must_use]
    pub fn removed_offsets(&self) -> Vec<RemovedOffset<'_>> {
        let mut open: BTreeMap<&str, BTreeMap<&Place, RemovedOffset<'_>>> = BTreeMap::new();
        for event in self.events.iter().filter(|event| event.kind != EventKind::Overtaken) {
            let can_be_undone = event.kind.is_removal() && event.kind != EventKind::TopicDeletion;
            if event.kind == EventKind::Deletion && event.is_group_gone {
                // Whoever deletes a group does not want its earlier offsets either.
                open.remove(&*event.group);
            }
            let of_group = open.entry(&event.group).or_default();
            for moved in &event.moves {
                if !can_be_undone || moved.resumed.is_some() {
                    of_group.remove(&moved.place);
                } else if let Some(position) =
                    moved.before.as_ref().filter(|before| before.offset >= Offset::ZERO)
                {
                    of_group.insert(&moved.place, RemovedOffset { event, place: &moved.place, position });
                }
            }
        }

        for acknowledgement in &self.acknowledgements {
            let Some(until) = acknowledgement.until else { continue };
            let Some(of_group) = open.get_mut(&*acknowledgement.group) else { continue };
            for range in &acknowledgement.ranges {
                let is_accepted = |removed: &RemovedOffset<'_>| {
                    removed.event.time <= until && range.from == Some(removed.position.offset)
                };
                if of_group.get(&range.place).is_some_and(is_accepted) {
                    of_group.remove(&range.place);
                }
            }
        }
        open.into_values().flat_map(BTreeMap::into_values).collect()
    }
}
