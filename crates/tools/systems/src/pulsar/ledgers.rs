//! Places and distances in a partition.
//!
//! The entries of a partition are in ledgers, whose ids have gaps. A [`Boundary`] names a place by ledger and
//! entry. Its *index* is the number of existing entries before it, so a distance is the difference of two
//! indexes. With 4 entries in ledger 7 and 2 in ledger 19:
//!
//! ```text
//! entry   7:0  7:1  7:2  7:3  19:0  19:1
//! index  0    1    2    3    4     5     6
//! ```
//!
//! Index 4 has two names: the end of ledger 7 ("after 7:3"), and the start of ledger 19 ("after 19:-1").
//! Pulsar may delete ledger 7 or add ledger 19 between two looks, so such a place carries both names, and
//! equals each of them.
//!
//! The position in an empty partition can change without any consumer activity, because Pulsar opens a new
//! ledger each time it loads the topic.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Range;

use milepost_positions::{Place, Position, Side};

/// The boundary before the entry `next` of a ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Boundary {
    pub(super) ledger: u64,
    pub(super) next: u64,
}

impl Boundary {
    /// Parses `LEDGER:ENTRY` as the boundary before that entry, which is how a user types a target.
    pub(super) fn before(text: &str) -> Option<Self> {
        let (ledger, entry) = text.split_once(':')?;
        // Pulsar writes the start of a ledger as the entry -1.
        let entry = if entry == "-1" { "0" } else { entry };
        Some(Self { ledger: ledger.parse().ok()?, next: entry.parse().ok()? })
    }

    /// Parses `LEDGER:ENTRY` as the boundary after that entry, which is how Pulsar writes cursors.
    pub(super) fn after(text: &str) -> Option<Self> {
        // This position is before all ledgers.
        if text == "-1:-1" {
            return Some(Self { ledger: 0, next: 0 });
        }

        let before = Self::before(text)?;
        // The entry -1 stands for the start of its ledger, so there is no entry to pass.
        if text.ends_with(":-1") {
            return Some(before);
        }
        Some(Self { next: before.next.checked_add(1)?, ..before })
    }

    /// Reads back the boundary that [`Boundary::place`] has written.
    pub(super) fn from_place(place: &Place) -> Option<Self> {
        Self::after(&place.text)
    }

    pub(super) fn from_position(position: &Position) -> Option<Self> {
        Self::from_place(position.place()?)
    }

    /// Returns the boundary in the notation of cursors, which names the entry before it.
    pub(super) fn place(self) -> Place {
        let previous_entry = i128::from(self.next) - 1;
        Place::new(format!("{}:{previous_entry}", self.ledger), Side::After, self.order())
    }

    const fn order(self) -> [u64; 2] {
        [self.ledger, self.next]
    }
}

/// Writes the entry after the boundary.
impl fmt::Display for Boundary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.ledger, self.next)
    }
}

/// Splits the text of `individuallyDeletedMessages` into its ranges, such as `(3:3..3:5]`. Returns `None` for
/// any other notation.
pub(super) fn split_ranges(text: &str) -> Option<Vec<String>> {
    let list = text.strip_prefix('[')?.strip_suffix(']')?;
    let ranges: Vec<String> =
        list.split(',').map(str::trim).filter(|range| !range.is_empty()).map(str::to_owned).collect();
    let is_valid = ranges.iter().all(|range| parse_range(range).is_some());
    if is_valid { Some(ranges) } else { None }
}

/// Parses a range such as `(3:3..3:5]`, which excludes its first entry and includes its last.
fn parse_range(range: &str) -> Option<Range<Boundary>> {
    let (from, to) = range.strip_prefix('(')?.strip_suffix(']')?.split_once("..")?;
    Some(Boundary::after(from)?..Boundary::after(to)?)
}

#[derive(Clone, Copy, Debug)]
struct Ledger {
    id: u64,
    /// The index before the ledger's first entry.
    start_index: u64,
    entries: u64,
}

impl Ledger {
    const fn end_index(&self) -> u64 {
        self.start_index.saturating_add(self.entries)
    }
}

/// The entries that exist in a partition.
#[derive(Clone, Debug)]
pub(super) struct Ledgers {
    /// The ledgers that have entries, in order.
    filled: Vec<Ledger>,
    /// The boundary after the last confirmed entry.
    end: Boundary,
    /// The id of an open ledger after the end, which has no entry yet.
    empty_open_ledger: Option<u64>,
}

impl Ledgers {
    /// Takes the id and the number of entries of each ledger, as Pulsar lists them.
    pub(super) fn new(mut listed: Vec<(u64, u64)>, end: Boundary) -> Self {
        listed.sort_unstable();
        let empty_open_ledger = listed.last().map(|(id, _)| *id).filter(|id| *id > end.ledger);

        let mut ledgers = Self { filled: Vec::new(), end, empty_open_ledger };
        for (id, listed_entries) in listed.into_iter().filter(|(id, _)| *id <= end.ledger) {
            // Pulsar lists the open ledger with 0 entries, so only the end tells its size.
            let entries = if id == end.ledger { end.next } else { listed_entries };
            if entries > 0 {
                ledgers.filled.push(Ledger { id, start_index: ledgers.entry_count(), entries });
            }
        }
        ledgers
    }

    /// Returns how many entries exist, which is also the index of the end.
    pub(super) fn entry_count(&self) -> u64 {
        self.filled.last().map_or(0, Ledger::end_index)
    }

    /// Returns the index of a boundary. For a boundary that does not exist, it takes the next entry or the
    /// end, as Pulsar does.
    pub(super) fn index(&self, boundary: Boundary) -> u64 {
        let ledgers_before = self.filled.partition_point(|ledger| ledger.id < boundary.ledger);
        let Some(ledger) = self.filled.get(ledgers_before) else { return self.entry_count() };
        if ledger.id != boundary.ledger {
            return ledger.start_index;
        }
        ledger.start_index.saturating_add(boundary.next.min(ledger.entries))
    }

    /// Returns the boundary at an index, or the end for an index beyond it.
    ///
    /// Between two ledgers, the boundary is named by the later ledger. A cursor keeps that ledger, while
    /// Pulsar may delete the earlier one.
    pub(super) fn boundary(&self, index: u64) -> Boundary {
        let ledgers_before = self.filled.partition_point(|ledger| ledger.end_index() <= index);
        match self.filled.get(ledgers_before) {
            Some(ledger) => Boundary { ledger: ledger.id, next: index - ledger.start_index },
            None => self.end,
        }
    }

    /// Returns the place at an index. Between two ledgers, the place also has its name in the other ledger.
    pub(super) fn place(&self, index: u64) -> Place {
        let boundary = self.boundary(index);
        let other_name = if boundary == self.end {
            // The end is also the start of an open ledger that has no entry yet.
            self.empty_open_ledger.map_or(boundary, |ledger| Boundary { ledger, next: 0 })
        } else if index > 0 {
            // This is the same boundary, named by the ledger of the previous entry.
            let previous = self.boundary(index - 1);
            Boundary { next: previous.next + 1, ..previous }
        } else {
            boundary
        };
        boundary.place().with_alias(other_name.order())
    }

    /// Returns the place of a cursor.
    pub(super) fn cursor_place(&self, cursor: Boundary) -> Place {
        let place = self.place(self.index(cursor));
        // A cursor may still name the end of a ledger that Pulsar has deleted. The place keeps that name too.
        if cursor < self.boundary(0) { place.with_alias(cursor.order()) } else { place }
    }

    /// Whether a boundary is directly before or after an entry that exists.
    pub(super) fn contains(&self, boundary: Boundary) -> bool {
        let nearest = self.place(self.index(boundary));
        nearest.compare(&boundary.place()) == Some(Ordering::Equal)
    }

    /// Returns the index of the first entry at or after `from` that is not acknowledged. The acknowledged
    /// ranges must be in order.
    pub(super) fn first_open(&self, acknowledged: &[String], from: u64) -> u64 {
        let mut index = from;
        for range in self.index_ranges(acknowledged) {
            if range.contains(&index) {
                index = range.end;
            }
        }
        index
    }

    /// Returns how many entries between two indexes are in the acknowledged ranges.
    pub(super) fn count_acknowledged(&self, acknowledged: &[String], from: u64, to: u64) -> u64 {
        let mut count: u64 = 0;
        for range in self.index_ranges(acknowledged) {
            let overlap = range.end.min(to).saturating_sub(range.start.max(from));
            count = count.saturating_add(overlap);
        }
        count
    }

    /// Converts ranges in Pulsar's notation to ranges of indexes.
    fn index_ranges(&self, ranges: &[String]) -> impl Iterator<Item = Range<u64>> {
        let boundaries = ranges.iter().filter_map(|range| parse_range(range));
        boundaries.map(|range| self.index(range.start)..self.index(range.end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(text: &str) -> Boundary {
        Boundary::after(text).unwrap()
    }

    fn ledgers(listed: &[(u64, u64)], end: &str) -> Ledgers {
        Ledgers::new(listed.to_vec(), after(end))
    }

    #[test]
    fn distances_pass_over_gaps_and_empty_ledgers() {
        let all = ledgers(&[(7, 4), (8, 0), (19, 4), (100, 0)], "100:1");
        let indexes =
            ["-1:-1", "7:-1", "7:3", "8:-1", "19:0", "50:7", "100:1", "101:0"].map(|at| all.index(after(at)));
        assert_eq!(indexes, [0, 0, 4, 4, 5, 8, 10, 10]);
        assert!((0..=10).all(|index| all.index(all.boundary(index)) == index));
        assert_eq!([4, 5, 10].map(|index| all.place(index).text), ["19:-1", "19:0", "100:1"]);
        let done = split_ranges("[(7:2..19:0], (19:1..19:3]]").unwrap();
        assert_eq!((all.count_acknowledged(&done, 0, 10), all.count_acknowledged(&done, 4, 7)), (4, 2));
        assert_eq!([2, 3, 5, 6].map(|from| all.first_open(&done, from)), [2, 5, 5, 8]);
    }

    #[test]
    fn a_boundary_stays_the_same_while_ledgers_come_and_go() {
        let story = [
            ledgers(&[(3, 0)], "3:3").cursor_place(after("3:3")),
            ledgers(&[(3, 4), (9, 0)], "3:3").cursor_place(after("9:-1")),
            ledgers(&[(3, 4), (9, 0)], "9:1").cursor_place(after("3:3")),
            ledgers(&[(3, 4), (9, 0)], "9:1").cursor_place(after("9:-1")),
            ledgers(&[(9, 0)], "9:1").cursor_place(after("3:3")),
            ledgers(&[(9, 0)], "3:3").cursor_place(after("9:-1")),
        ];
        let is_same = |place: &Place, other: &Place| place.compare(other) == Some(Ordering::Equal);
        assert!(story.iter().all(|place| story.iter().all(|other| is_same(place, other))), "{story:?}");
        let last = ledgers(&[(9, 0)], "9:1").cursor_place(after("9:-1"));
        assert!(story[1..].iter().all(|place| is_same(place, &last)));
        assert!(story.iter().all(|place| after("3:2").place().compare(place) == Some(Ordering::Less)));
    }

    #[test]
    fn other_notations_are_refused() {
        for text in ["", "3", "3:", "3:1:0", "-1:-1", "3:-2", "a:b"] {
            assert_eq!(Boundary::before(text), None, "{text}");
        }
        assert_eq!(Boundary::after(&format!("1:{}", u64::MAX)), None);
        assert_eq!(
            (split_ranges("[]"), split_ranges("[3:1]"), split_ranges("")),
            (Some(Vec::new()), None, None)
        );
    }
}
