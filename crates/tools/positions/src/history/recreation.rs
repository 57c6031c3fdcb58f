//! Compares a reader with the deleted one of the same name.

use super::{Change, Loss, What};
use crate::rules::shared::READER_REPLACED;
use crate::{Activity, Difference, Lane, Measure, Reader, Saved, SavedLane, Tally, Unit, differences};

/// A server that restarts may tell a slightly later time of creation: that of the reader's file.
const CREATION_DRIFT_MS: i64 = 100;

/// What waited for a reader with one lane, whose places are numbers.
#[derive(Clone)]
pub(super) struct Backlog {
    tally: Option<Tally>,
    next: u64,
    end: u64,
    lag: Measure,
    /// Otherwise it may have read on between this look and its deletion.
    is_resting: bool,
}

impl Backlog {
    pub(super) fn of(reader: &Reader, has_moved: bool) -> Option<Self> {
        let [lane] = &reader.lanes[..] else { return None };
        Some(Self {
            tally: lane.tally.clone(),
            next: lane.position.place()?.number()?,
            end: lane.end.get()?.number()?,
            lag: *lane.lag.first()?,
            is_resting: !has_moved && matches!(reader.activity, Activity::Idle | Activity::SeemsIdle),
        })
    }

    pub(super) fn is_of_older_reader(&self, now: &Self) -> bool {
        let (Some(then), Some(now)) = (&self.tally, &now.tally) else { return false };
        now.created_ms.saturating_sub(then.created_ms) > CREATION_DRIFT_MS
    }

    /// What the reader that has this lane now will never get.
    fn skipped(&self, lane: &Lane) -> Option<Measure> {
        let next = lane.position.place()?.number()?;
        let Some(then) = &self.tally else { return self.skipped_bytes(next) };
        let tally = lane.tally.as_ref().filter(|now| now.filter == then.filter)?;

        let passed = if tally.is_dense {
            // The lag may count records that arrived after the end was read.
            self.lag.amount.saturating_add(next).checked_sub(self.end)?.min(next.checked_sub(self.next)?)
        } else {
            self.lag.amount.checked_sub(lane.lag.first()?.amount)?
        };
        let skipped = passed.checked_sub(tally.deliveries?).filter(|skipped| *skipped > 0)?;

        // A reader that was at work may have read on until its deletion.
        let measure = if self.is_resting { Measure::at_least } else { Measure::at_most };
        Some(measure(skipped, self.lag.unit))
    }

    /// A slot always begins at the end of the WAL. Only decoding could tell whether the bytes in between had rows for it.
    fn skipped_bytes(&self, next: u64) -> Option<Measure> {
        if self.lag.unit != Unit::Bytes || next <= self.next {
            return None;
        }
        Some(Measure::at_most(next - self.next, Unit::Bytes))
    }

    /// What has gone with the old data, if the reader was meant to get each record.
    fn unread(&self) -> Option<Measure> {
        self.tally.as_ref()?.deliveries?;
        (self.lag.amount > 0).then_some(self.lag)
    }
}

/// The last look at a reader that was deleted.
pub(super) struct Former {
    pub(super) lanes: Vec<SavedLane>,
    pub(super) seen_ms: i64,
    pub(super) backlog: Option<Backlog>,
}

impl Former {
    /// The change to its successor, and the loss if one is known.
    pub(super) fn events(self, reader: &Reader) -> Vec<What> {
        let mut differences = differences(&self.lanes, &Saved::positions_of(reader).lanes);
        differences.retain(|one| one.new.place().is_some());
        let Some(first) = differences.first() else { return Vec::new() };
        let kind = if first.is_other_source { Change::Replacement } else { Change::Removal };
        let message = self.backlog.and_then(|backlog| describe_loss(&backlog, first, reader));
        let loss = message.map(|message| Loss {
            rule: READER_REPLACED.id.to_owned(),
            lane: Some(first.lane.clone()),
            message,
        });
        let change = What::Change { kind, previous_ms: self.seen_ms, before: self.lanes, differences };
        [change].into_iter().chain(loss.map(What::Loss)).collect()
    }
}

fn describe_loss(backlog: &Backlog, difference: &Difference, reader: &Reader) -> Option<String> {
    let Difference { lane, old, new, is_other_source } = difference;
    if *is_other_source {
        let unread = backlog.unread()?;
        return Some(format!(
            "{lane} was deleted and created again, which lost {unread} unless it read them just before"
        ));
    }
    let skipped = backlog.skipped(reader.lane(lane)?)?;
    Some(format!(
        "it was deleted and created again, which skipped {skipped} of {lane} unless it read them just before: the position was {old}, and then {new}"
    ))
}
