//! Compares a reader with the deleted reader of the same name, to find the records that neither of them got.
//!
//! A reader that is created again often starts at the end. The records that waited for the old reader, and
//! that the new reader has passed without a delivery, are skipped:
//!
//! ```text
//! old reader:  next record 60, end 100, lag 40
//! new reader:  next record 105, 5 deliveries
//! passed:      105 - 60 = 45
//! skipped:     45 - 5 = 40
//! ```
//!
//! A *look* is one read of an address.
//! A `Tally` has a reader's time of creation and its count of deliveries, if the system tells them.
//!
//! A loss is known in three cases: a slot of PostgreSQL is created again at a later position; a durable
//! consumer of NATS, with the same filter and the `deliver_policy` `new` or `all`, has passed more messages
//! than it got; or the stream of such a consumer is created again while messages wait.
//!
//! The recorder cannot see what happens between two looks. So the records that the old reader has processed
//! after the last look count as skipped. If milepost moves the new reader before the next look, the history
//! has that move, but not the recreation.

use super::{Change, Loss, What};
use crate::rules::shared::READER_REPLACED;
use crate::{Activity, Difference, Lane, Measure, Reader, Saved, SavedLane, Tally, Unit, differences};

/// After a restart, a server may tell a slightly later time of creation for the same reader, because it takes
/// the time of the reader's file.
const CREATION_DRIFT_MS: i64 = 100;

/// What waited for a reader at one look. Only a reader with one lane, whose places are numbers, has a
/// backlog.
#[derive(Clone)]
pub(super) struct Backlog {
    tally: Option<Tally>,
    /// The number of the reader's next record.
    next: u64,
    /// The number after the newest record.
    end: u64,
    lag: Measure,
    /// Whether the reader was idle and had not moved. A reader at work may have read on between this look and
    /// its deletion.
    is_resting: bool,
}

impl Backlog {
    /// Takes the backlog from a look. `has_moved` says whether the reader has moved since the previous look.
    pub(super) fn from_reader(reader: &Reader, has_moved: bool) -> Option<Self> {
        let [lane] = &reader.lanes[..] else { return None };
        Some(Self {
            tally: lane.tally.clone(),
            next: lane.position.place()?.number()?,
            end: lane.end.get()?.number()?,
            lag: *lane.lag.first()?,
            is_resting: !has_moved && matches!(reader.activity, Activity::Idle | Activity::SeemsIdle),
        })
    }

    /// Whether the reader was created again between this backlog and a later one. Without times of creation,
    /// the answer is no.
    pub(super) fn is_recreated_in(&self, later: &Self) -> bool {
        let (Some(old), Some(new)) = (&self.tally, &later.tally) else { return false };
        new.created_ms.saturating_sub(old.created_ms) > CREATION_DRIFT_MS
    }

    /// Returns how much the successor of this backlog's reader has passed without a delivery. `None` if that
    /// is nothing, or unknown.
    fn skipped(&self, successor: &Lane) -> Option<Measure> {
        let new_next = successor.position.place()?.number()?;
        // A slot of PostgreSQL has no count of deliveries, so only the distance in bytes is known.
        let Some(old_tally) = &self.tally else { return self.skipped_bytes(new_next) };
        let new_tally = successor.tally.as_ref()?;

        // A reader with another filter wants other records, so the counts cannot be compared.
        if new_tally.filter != old_tally.filter {
            return None;
        }

        let passed = if new_tally.is_dense {
            // There are two ways to count the passed records. In the module's example, `by_lag` is the old
            // lag plus the way beyond the old end, 40 + (105 - 100), and `by_position` is 105 - 60. The
            // smaller number counts, because the lag may include records that arrived after the end was read.
            let by_lag = self.lag.amount.saturating_add(new_next).checked_sub(self.end)?;
            let by_position = new_next.checked_sub(self.next)?;
            by_lag.min(by_position)
        } else {
            // Not every number is a record for this reader, so only the fall of the lag counts records.
            let new_lag = successor.lag.first()?;
            self.lag.amount.checked_sub(new_lag.amount)?
        };
        let skipped = passed.saturating_sub(new_tally.deliveries?);
        if skipped == 0 {
            return None;
        }

        // A reader that was at work may have read on until its deletion, so its amount is only an upper
        // bound.
        if self.is_resting {
            Some(Measure::at_least(skipped, self.lag.unit))
        } else {
            Some(Measure::at_most(skipped, self.lag.unit))
        }
    }

    /// Returns an upper bound for the WAL that a new slot of PostgreSQL has skipped. A new slot always begins
    /// at the end of the WAL, and only decoding could tell whether the bytes in between had rows for it.
    fn skipped_bytes(&self, new_next: u64) -> Option<Measure> {
        if self.lag.unit != Unit::Bytes || new_next <= self.next {
            return None;
        }
        Some(Measure::at_most(new_next - self.next, Unit::Bytes))
    }

    /// Returns the lag that is lost if the data is replaced. `None` without a lag, or if the reader was not
    /// meant to get every record.
    fn unread(&self) -> Option<Measure> {
        let wants_every_record = self.tally.as_ref().is_some_and(|tally| tally.deliveries.is_some());
        if wants_every_record && self.lag.amount > 0 { Some(self.lag) } else { None }
    }
}

/// The last look at a reader that was deleted.
pub(super) struct DeletedReader {
    pub(super) lanes: Vec<SavedLane>,
    pub(super) seen_ms: i64,
    pub(super) backlog: Option<Backlog>,
}

impl DeletedReader {
    /// Returns the events for a new reader of the same name: the change of the positions, and the loss if one
    /// is known. There are no events if the new reader is where the deleted one was.
    pub(super) fn recreation_events(self, successor: &Reader) -> Vec<What> {
        let mut differences = differences(&self.lanes, &Saved::positions_of(successor).lanes);
        // A lane in which the new reader has no place yet cannot show what it has skipped.
        differences.retain(|difference| difference.new.place().is_some());
        let Some(first) = differences.first() else { return Vec::new() };

        let kind = if first.is_other_source { Change::Replacement } else { Change::Recreation };
        let lane = first.lane.clone();
        let loss_message = self.backlog.and_then(|backlog| describe_loss(&backlog, first, successor));

        let mut events =
            vec![What::Change { kind, previous_ms: self.seen_ms, before: self.lanes, differences }];
        if let Some(message) = loss_message {
            events.push(What::Loss(Loss { rule: READER_REPLACED.id.to_owned(), lane: Some(lane), message }));
        }
        events
    }
}

/// Returns the message about the records that a recreation has cost, or `None` if no loss is known.
fn describe_loss(backlog: &Backlog, difference: &Difference, successor: &Reader) -> Option<String> {
    let Difference { lane, old, new, is_other_source } = difference;
    // The data itself was replaced, so the positions cannot be compared, and all that the old reader had left
    // is gone.
    if *is_other_source {
        let unread = backlog.unread()?;
        return Some(format!(
            "{lane} was deleted and recreated, which lost {unread} unless it read them just before"
        ));
    }

    let skipped = backlog.skipped(successor.lane(lane)?)?;
    Some(format!(
        "it was deleted and recreated, which skipped {skipped} of {lane} unless it read them just before: the position was {old}, and then {new}"
    ))
}
