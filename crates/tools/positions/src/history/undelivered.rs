//! Finds the records that a reader has passed without a delivery between two looks.
//!
//! A purge or a limit can delete unread records, and the reader can go on, before any look shows a position
//! below the start. But the reader's place then outruns its deliveries: if it went from record 0 to 20 with 5
//! deliveries, it missed at least 15.
//!
//! A *look* is one read of an address.

use super::Loss;
use crate::rules::shared::RECORDED_LOSS;
use crate::{Delivered, Lane, Measure, Place, PositionStatus, Quality, Reader, Tally, Unit};

/// What one look has shown of a reader's deliveries.
struct Look {
    time_ms: i64,
    tally: Tally,
    source: Option<String>,
    delivered: Delivered,
    /// The number of the last record before the oldest one.
    deleted_until: u64,
    /// The number of the newest record.
    written_until: u64,
    /// Whether this look alone cannot tell if the deleted records ahead of the reader were unread.
    is_in_doubt: bool,
}

impl Look {
    fn new(lane: &Lane, time_ms: i64) -> Option<Self> {
        Some(Self {
            time_ms,
            tally: lane.tally.clone()?,
            source: lane.source.clone(),
            delivered: lane.delivered?,
            deleted_until: lane.start.get().and_then(Place::number)?.saturating_sub(1),
            written_until: lane.end.get().and_then(Place::number)?.saturating_sub(1),
            is_in_doubt: match &lane.standing {
                PositionStatus::BelowStart(Some(lost)) => lost.quality == Quality::AtMost,
                standing => *standing == PositionStatus::Unchecked,
            },
        })
    }

    fn is_same_reader(&self, other: &Self) -> bool {
        self.tally.created_ms == other.tally.created_ms
            && self.tally.filter == other.tally.filter
            && self.source == other.source
    }
}

/// The deliveries of one reader over the looks.
#[derive(Default)]
pub(super) struct Undelivered {
    previous: Option<Look>,
    /// The records up to this number count no more. The reader has had them before a move back, a look has
    /// shown them below the start, which is a finding of its own, or no look has seen them go.
    counted_until: u64,
    /// The records missed in the looks that have each shown such a loss, up to the last look.
    missed: u64,
    /// The time of the last look before these.
    pub(super) since_ms: i64,
}

impl Undelivered {
    /// Takes a look. Returns the loss, with its total so far, if the reader has missed records since the
    /// previous look.
    pub(super) fn observe(&mut self, reader: &Reader, now_ms: i64) -> Option<Loss> {
        let [lane] = &reader.lanes[..] else { return None };
        let Some(now) = Look::new(lane, now_ms) else {
            *self = Self::default();
            return None;
        };
        let previous = self.previous.take().filter(|previous| previous.is_same_reader(&now));
        if previous.is_none() {
            *self = Self::default();
        }

        // A move restarts the count of deliveries, and the records that it passes are not lost to a limit.
        let previous = previous.filter(|previous| previous.delivered.count <= now.delivered.count);

        let missed = previous.as_ref().map_or(0, |previous| self.missed_between(previous, &now));
        self.counted_until = self.counted_until.max(now.delivered.last);
        if previous.is_none() || !now.is_in_doubt {
            self.counted_until = self.counted_until.max(now.deleted_until);
        }
        // The gaps that a new or moved reader finds may be finished records, and can be anywhere.
        if previous.is_none() && !now.tally.is_dense {
            self.counted_until = self.counted_until.max(now.written_until);
        }
        self.previous = Some(now);
        if missed == 0 {
            self.missed = 0;
            return None;
        }

        if self.missed == 0 {
            self.since_ms = previous?.time_ms;
        }
        self.missed = self.missed.saturating_add(missed);
        // A reader that is moved and reads on between two looks can have the very numbers of a purge.
        let message = format!(
            "unless it was moved just then, it has missed {} of {}, which a limit, a purge or a deletion had removed",
            Measure::at_least(self.missed, Unit::Messages),
            lane.name
        );
        Some(Loss { rule: RECORDED_LOSS.id.to_owned(), lane: Some(lane.name.clone()), message })
    }

    fn missed_between(&self, previous: &Look, now: &Look) -> u64 {
        let deliveries = now.delivered.count.saturating_sub(previous.delivered.count);
        let passed = now.delivered.last.saturating_sub(self.counted_until);
        let undelivered = passed.saturating_sub(deliveries);
        if !now.tally.is_dense {
            return undelivered;
        }

        // A move of a reader with few deliveries can leave the count as high as it was. But the records that
        // a move has passed still exist.
        undelivered.min(now.deleted_until.saturating_sub(self.counted_until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::testing::reader;
    use crate::{Known, Side};

    /// Takes looks with the creation, the last delivery, the count of deliveries and the start, and returns
    /// the total after each.
    fn totals<const N: usize>(looks: [(i64, u64, u64, u64); N]) -> [u64; N] {
        let mut undelivered = Undelivered::default();
        looks.map(|(created_ms, last, count, start)| {
            let mut reader = reader();
            let lane = &mut reader.lanes[0];
            lane.tally = Some(Tally { created_ms, deliveries: None, filter: String::new(), is_dense: true });
            lane.delivered = Some(Delivered { last, count });
            lane.start = Known::Is(Place::new("", Side::Before, [start]));
            undelivered.observe(&reader, 0).map_or(0, |_| undelivered.missed)
        })
    }

    #[test]
    fn a_place_that_outruns_the_deliveries_is_a_loss() {
        assert_eq!(totals([(0, 0, 0, 1), (0, 20, 5, 16), (0, 30, 10, 26), (0, 33, 13, 29)]), [0, 15, 20, 0]);
    }

    #[test]
    fn a_move_a_new_reader_and_a_gap_that_a_look_has_shown_are_none() {
        assert_eq!(totals([(0, 0, 0, 1), (0, 20, 0, 1)]), [0, 0]);
        assert_eq!(totals([(0, 9, 9, 1), (0, 20, 0, 21)]), [0, 0]);
        assert_eq!(totals([(0, 9, 9, 1), (0, 0, 0, 1), (0, 10, 2, 11)]), [0, 0, 0]);
        assert_eq!(totals([(0, 0, 0, 1), (500, 20, 0, 21)]), [0, 0]);
        assert_eq!(totals([(0, 0, 0, 16), (0, 20, 5, 16)]), [0, 0]);
    }
}
