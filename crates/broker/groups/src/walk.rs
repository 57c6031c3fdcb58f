//! Walks through all groups of a shard, in bounded steps.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use milepost_model::Budget;

use crate::hard::{Hard, HardGroup, OffsetKey};
use crate::within_log::Search;

/// Remembers the last group of the step before. Groups may be created and removed between two steps.
#[derive(Debug, Default)]
pub(crate) struct Walk {
    last: Option<Arc<str>>,
    before_last: Option<Arc<str>>,
}

impl Walk {
    /// The next group, in the order of ids. `None`: the walk is complete, and the next one begins; or the
    /// budget is exceeded, and this one continues in the next step.
    /// If there is a set of ids, the walk visits only those groups.
    pub(crate) fn next_among<'a>(
        &mut self,
        hard: &'a Hard,
        ids: Option<&BTreeSet<impl Borrow<str> + Ord>>,
        budget: &mut Budget<'_>,
    ) -> Option<&'a HardGroup> {
        if budget.is_exceeded() {
            // The caller will continue, so the walk must not end here, even if this was the last group.
            return None;
        }
        let after = (self.last.as_deref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let group = match ids {
            Some(ids) => ids.range::<str, _>(after).find_map(|group_id| hard.group(group_id.borrow())),
            None => hard.next_group_id(self.last.as_ref()).and_then(|group_id| hard.group(&group_id)),
        };
        let Some(group) = group else {
            self.end();
            return None;
        };
        if !budget.take() {
            return None;
        }
        self.before_last = self.last.replace(Arc::clone(group.id()));
        Some(group)
    }

    /// Ends the step. The next one visits the last group again.
    pub(crate) fn repeat_in_next_step(&mut self, budget: &mut Budget<'_>) {
        self.last = self.before_last.take();
        budget.spend(usize::MAX);
    }

    /// Lets the next walk begin with the first group.
    pub(crate) fn end(&mut self) {
        self.last = None;
    }
}

/// How far the search for expired offsets has come. It may end a step within a group.
#[derive(Clone, Debug)]
pub(crate) struct SweptGroup {
    pub(crate) id: Arc<str>,
    /// The offset of this group that comes next; `None` if the search is through with the group.
    pub(crate) next: Option<OffsetKey>,
    /// What is known about the group's offsets in the topic of `next`.
    pub(crate) search: Search,
}

impl SweptGroup {
    /// The group to look at after `last`, in the order of ids: the same one again if something is left to
    /// look at.
    pub(crate) fn after(hard: &Hard, last: Option<&Self>) -> Option<Self> {
        if let Some(unfinished) = last.filter(|last| last.next.is_some()) {
            return Some(unfinished.clone());
        }
        let id = hard.next_group_id(last.map(|last| &last.id))?;
        Some(Self { id, next: None, search: Search::default() })
    }
}
