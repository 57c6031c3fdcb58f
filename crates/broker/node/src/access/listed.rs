//! The lists of groups from all coordinators, which a client gets without the groups that it may not see.

use milepost_coordinator::Refusal;
use milepost_groups::{ListedGroup, Reply};

use super::Access;
use crate::schedule::coordinators::GroupResults;

/// At how many bytes of names a turn ends, whatever their number is.
const LISTED_BYTES_PER_TURN: usize = 128 << 10;

/// The lists of all coordinators. None of them is empty.
#[derive(Default)]
pub(crate) struct ListedGroups {
    /// Why a list is missing.
    refusal: Option<Refusal>,
    lists: Vec<std::vec::IntoIter<ListedGroup>>,
    /// The index of the list that is next.
    next: usize,
    count: usize,
}

impl ListedGroups {
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.refusal
    }

    pub(crate) fn new(results: GroupResults) -> Self {
        let mut listed = Self::default();
        for result in results {
            match result {
                Ok(Reply::ListGroups(groups)) if groups.is_empty() => {}
                Ok(Reply::ListGroups(groups)) => {
                    listed.count += groups.len();
                    listed.lists.push(groups.into_iter());
                }
                Ok(other) => panic!("a coordinator answered ListGroups with {other:?}"),
                Err(refusal) => listed.refusal = Some(refusal),
            }
        }
        listed
    }

    /// Takes the groups of one turn, and returns those that the client may see.
    pub(crate) fn take_part(&mut self, access: &Access<'_, '_>, count_max: usize) -> Vec<ListedGroup> {
        let mut part = Vec::new();
        let mut bytes = 0;
        while let Some(list) = self.lists.get_mut(self.next)
            && part.len() < count_max
            && bytes < LISTED_BYTES_PER_TURN
            && let Some(group) = list.next()
        {
            if list.len() == 0 {
                self.next += 1;
            }
            bytes += group.group_id.len() + group.protocol_type.as_deref().map_or(0, str::len);
            part.push(group);
        }
        part.retain(|group| access.sees_group(&group.group_id));
        part
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.next == self.lists.len()
    }

    /// The memory of the lists, until they are dropped. The names belong to the coordinators.
    pub(crate) fn size_bytes(&self) -> usize {
        self.count * size_of::<ListedGroup>()
    }
}
