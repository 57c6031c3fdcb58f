//! Sets of offsets. Their size depends on the number of gaps, not of records.

use std::collections::BTreeMap;
use std::ops::Range;

/// The end of each range by its start. Ranges are not empty and do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(BTreeMap<i64, i64>);

impl Ranges {
    pub(crate) fn of(range: Range<i64>) -> Self {
        let mut ranges = Self::default();
        ranges.insert(range);
        ranges
    }

    pub(crate) fn insert(&mut self, Range { mut start, mut end }: Range<i64>) {
        if start >= end {
            return;
        }
        while let Some((&from, &to)) = self.0.range(..=end).next_back().filter(|(_, to)| **to >= start) {
            self.0.remove(&from);
            (start, end) = (start.min(from), end.max(to));
        }
        self.0.insert(start, end);
    }

    pub(crate) fn add(&mut self, other: &Self) {
        other.iter().for_each(|range| self.insert(range));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    /// The offsets of both. The time grows with the size of `self`.
    pub(crate) fn and(&self, other: &Self) -> Self {
        let mut both = Self::default();
        for Range { start, end } in self.iter() {
            for (from, to) in other.0.range(..end).rev().take_while(|(_, to)| **to > start) {
                both.insert(start.max(*from)..end.min(*to));
            }
        }
        both
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for Range { start, mut end } in self.iter() {
            for (from, to) in other.0.range(..end).rev().take_while(|(_, to)| **to > start) {
                rest.insert(*to..end);
                end = *from;
            }
            rest.insert(start..end);
        }
        rest
    }

    pub(crate) fn below(&self, end: i64) -> Self {
        Self::of(0..end).and(self)
    }

    /// The first offset from this one on that is not in the set.
    pub(crate) fn next_absent(&self, offset: i64) -> i64 {
        self.0.range(..=offset).next_back().map_or(offset, |(_, end)| offset.max(*end))
    }

    pub(crate) fn contains(&self, offset: i64) -> bool {
        self.next_absent(offset) > offset
    }

    /// The offset after the highest one.
    pub(crate) fn end(&self) -> Option<i64> {
        self.0.values().next_back().copied()
    }

    pub(crate) fn first(&self) -> Option<i64> {
        self.0.keys().next().copied()
    }

    /// The number of offsets.
    pub(crate) fn count(&self) -> u64 {
        self.iter().map(|range| range.end.abs_diff(range.start)).sum()
    }

    pub(crate) fn range_count(&self) -> usize {
        self.0.len()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::proptest;

    use super::*;

    fn both(parts: &[(i64, i64)]) -> (Ranges, BTreeSet<i64>) {
        let mut ranges = Ranges::default();
        parts.iter().for_each(|(start, length)| ranges.insert(*start..start + length));
        (ranges, parts.iter().flat_map(|(start, length)| *start..start + length).collect())
    }

    proptest! {
        #[test]
        fn ranges_behave_like_sets(left in vec((0..40i64, 0..6i64), 0..9), right in vec((0..40i64, 0..6i64), 0..9)) {
            let ((left, left_set), (right, right_set)) = (both(&left), both(&right));
            let set = |ranges: Ranges| ranges.iter().flatten().collect::<BTreeSet<_>>();
            assert_eq!(set(left.and(&right)), &left_set & &right_set);
            assert_eq!(set(left.without(&right)), &left_set - &right_set);
            assert_eq!(left.count(), left_set.len() as u64);
            assert_eq!(left.range_count(), left_set.iter().filter(|one| !left_set.contains(&(*one + 1))).count());
            assert_eq!(Some(left.next_absent(20)), (20..50).find(|one| !left_set.contains(one)));
        }
    }
}
