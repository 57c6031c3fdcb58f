//! What a gap means for the events after it. A recorder that has missed a position takes the next commit for
//! a first one, and does not know what a removal has removed.
//!
//! A *gap* is a time in which events may be missing. An event is *exact* if its earlier positions are certain
//! to be those right before it.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Reader;
use crate::event::{Event, Gap, GapReason};
use crate::position::TopicPartition;

impl Reader {
    /// Whether any event is the difference between two polls.
    #[must_use]
    pub fn has_polled_events(&self) -> bool {
        self.events.iter().any(Event::is_polled)
    }
}

/// Whether the gap arose in the history only, so that `__consumer_offsets` may still have the records.
pub(super) fn is_fillable(gap: &Gap) -> bool {
    matches!(gap.reason, GapReason::Memory | GapReason::Damaged | GapReason::NoisyGroup)
}

/// Returns one gap from the earliest start to the latest end of these gaps, if there are any.
fn covering_gap<'a>(mut gaps: impl Iterator<Item = &'a Gap>) -> Option<Gap> {
    let mut covering = gaps.next()?.clone();
    for gap in gaps {
        covering.extend(gap.from, gap.until);
    }
    Some(covering)
}

fn is_before(event: &Event, gap: &Gap) -> bool {
    gap.from.is_some_and(|from| event.time < from)
}

/// Marks an event as not exact if it has a first commit after a gap in which the recorder may have missed a
/// position. A removal after the last such gap proves that the partition had no offset, so the commit after
/// that removal stays exact.
pub(super) fn doubt_first_commits(events: &mut [Event], gaps: &[Gap]) {
    let hiding = gaps
        .iter()
        .filter(|gap| matches!(gap.reason, GapReason::Memory | GapReason::Damaged | GapReason::Unreadable));
    let Some(gap) = covering_gap(hiding) else { return };

    let mut proven_empty: BTreeSet<(Arc<str>, TopicPartition)> = BTreeSet::new();
    for event in events.iter_mut().filter(|event| !is_before(event, &gap)) {
        // Only first commits and removals lack one of the two offsets.
        for moved in event.moves.iter().filter(|moved| moved.offsets().is_none()) {
            let partition = (Arc::clone(&event.group), moved.partition.clone());
            let was_proven_empty = proven_empty.remove(&partition);
            if moved.before.is_none() && !was_proven_empty {
                event.is_exact = false;
            }
            if moved.after.is_none() && event.time > gap.until {
                proven_empty.insert(partition);
            }
        }
    }
}
