//! Decides where a replay moves a group next in one partition.

use std::ops::Range;

use milepost_client::groups::Committed;
use milepost_model::Offset;

/// The way from the first skipped offset of a partition back to the group's position before the replay.
#[derive(Clone)]
pub(super) struct Route {
    /// The skipped offsets, in order.
    pub(super) ranges: Vec<Range<Offset>>,
    /// The position before the replay.
    pub(super) original: Committed,
    /// The committed offset at the last poll.
    pub(super) current: Offset,
}

impl Route {
    /// Counts the skipped offsets that the group has not committed yet.
    pub(super) fn remaining(&self) -> usize {
        // A range counts only from the group's offset on. One that the group has passed has a negative
        // length, and counts as 0.
        let ahead = |range: &Range<Offset>| {
            let start = range.start.max(self.current);
            usize::try_from(range.end.0 - start.0).unwrap_or(0)
        };
        self.ranges.iter().map(ahead).sum()
    }

    /// Counts the offsets that the group had read before, and passes again with a commit of this offset.
    pub(super) fn repeated_until(&self, committed: Offset) -> i64 {
        let passed = self.current..committed.min(self.original.offset);
        let overlap =
            |range: &Range<Offset>| (range.end.min(passed.end).0 - range.start.max(passed.start).0).max(0);
        (passed.end.0 - passed.start.0).max(0) - self.ranges.iter().map(overlap).sum::<i64>()
    }

    /// Returns the skipped range that the group is in, or else the next one.
    fn next_range(&self) -> Option<&Range<Offset>> {
        self.ranges.iter().find(|range| self.current < range.end)
    }

    /// Returns the offsets from the group's position to the end of the range that it is in.
    pub(super) fn rest_of_range(&self) -> Option<Range<Offset>> {
        let range = self.next_range().filter(|range| range.start <= self.current)?;
        Some(self.current..range.end)
    }

    /// Drops the range that the group is in, so that it moves on.
    pub(super) fn end_range(&mut self) {
        self.ranges.retain(|range| !range.contains(&self.current));
    }

    /// Whether only unread records lie ahead, so that the group needs no further move.
    pub(super) fn is_done(&self) -> bool {
        if self.current >= self.original.offset {
            return true;
        }
        // The group is in a skipped range that reaches its original position, so it gets there by reading on.
        self.next_range()
            .is_some_and(|range| range.start <= self.current && range.end >= self.original.offset)
    }

    /// Returns where to move the group if it is among records that it has read before: to the next skipped
    /// range, or else to its original position.
    pub(super) fn jump_target(&self) -> Option<Committed> {
        let target = match self.next_range() {
            Some(range) if range.start < self.original.offset => {
                Committed { offset: range.start, leader_epoch: None, metadata: String::new() }
            }
            _ => self.original.clone(),
        };
        if self.current < target.offset { Some(target) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_jump_passes_a_skipped_offset_or_the_old_position() {
        let step = |current, original| {
            let original =
                Committed { offset: Offset(original), leader_epoch: None, metadata: String::new() };
            let ranges = vec![Offset(10)..Offset(20), Offset(40)..Offset(50)];
            let route = Route { ranges, original, current: Offset(current) };
            (route.jump_target().map(|target| target.offset.0), route.remaining(), route.is_done())
        };
        assert_eq!(step(19, 90), (None, 11, false));
        assert_eq!(step(20, 90), (Some(40), 10, false));
        assert_eq!(step(45, 90), (None, 5, false));
        assert_eq!(step(50, 90), (Some(90), 0, false));
        assert_eq!(step(95, 90), (None, 0, true));
        assert_eq!(step(40, 50), (None, 10, true));
        assert_eq!(step(20, 30), (Some(30), 10, false));
    }
}
