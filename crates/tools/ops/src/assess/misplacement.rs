//! A position outside its log. It confirms what one look has found, and adds up a loss that goes on.

use milepost_doctor::{Finding, Severity};
use milepost_positions::Missed;
use serde::{Deserialize, Serialize};

use super::observation::{LaneObservation, System};
use super::{MINUTE_MS, SECOND_LOOK_MS};

/// A running reader leaves a loss behind within seconds. Its finding stays for this long, so that people see it, and the next loss
/// belongs to it.
const LINGERS_MS: i64 = 5 * MINUTE_MS;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Misplacement {
    pub(super) since_ms: i64,
    /// The last look that found it, and the start of the log then.
    seen_ms: i64,
    start: Option<u64>,
    pub(super) is_confirmed: bool,
    lingers: bool,
    pub(super) is_critical: bool,
    /// The records between the position and the start, over all looks, and where that count ends.
    pub(super) missed: u64,
    counted_until: u64,
    /// The number of separate ranges in that count.
    pub(super) ranges: u32,
    /// What the reader has missed between the looks, if the system counts its deliveries.
    #[serde(default)]
    undelivered: Missed,
}

/// Adds a look. `found` is what the rules about positions say of this look alone.
pub(super) fn note(
    slot: &mut Option<Box<Misplacement>>,
    found: Option<&Finding>,
    lane: &LaneObservation<'_>,
    context: Context,
) {
    let Some(found) = found else {
        if let Some(known) = slot {
            // The reader may have started and jumped between two looks.
            known.lingers |= known.is_critical && context.is_running;
            known.count_undelivered(lane);
        }
        if slot.as_ref().is_some_and(|known| !known.lingers || context.now_ms - known.seen_ms >= LINGERS_MS) {
            *slot = None;
        }
        return;
    };

    let is_first_look = slot.is_none();
    let known = slot.get_or_insert_with(|| {
        Box::new(Misplacement { since_ms: context.now_ms, ..Misplacement::default() })
    });
    // The other systems read the start of a log before the position, so their one look is evidence.
    if context.system != System::Kafka || (!is_first_look && known.is_confirmed_by(lane, context)) {
        known.is_confirmed = true;
    }
    known.seen_ms = context.now_ms;
    known.start = lane.start;
    if !known.is_confirmed {
        return;
    }

    known.is_critical |= found.severity == Severity::Critical;
    let Some((position, start)) = lane.number().zip(lane.start).filter(|(position, start)| position < start)
    else {
        return;
    };
    if position > known.counted_until || known.ranges == 0 {
        known.ranges = known.ranges.saturating_add(1);
    }
    known.missed += start.saturating_sub(position.max(known.counted_until));
    known.counted_until = known.counted_until.max(start);
    known.count_undelivered(lane);
    // A reset of a stopped reader ends the finding at once.
    known.lingers = context.may_be_reading && (known.is_critical || context.system != System::Kafka);
}

/// What a look knows about the reader as a whole.
#[derive(Clone, Copy, Debug)]
pub(super) struct Context {
    pub(super) system: System,
    pub(super) is_running: bool,
    pub(super) may_be_reading: bool,
    pub(super) now_ms: i64,
}

impl Misplacement {
    fn count_undelivered(&mut self, lane: &LaneObservation<'_>) {
        let Some((delivered, start)) = lane.delivered.zip(lane.start) else { return };
        self.undelivered.note(delivered);
        self.missed = self.missed.max(self.undelivered.total(start));
    }

    fn is_confirmed_by(&self, lane: &LaneObservation<'_>, context: Context) -> bool {
        // Kafka Streams deletes what it has committed. So a position proves a loss only beside a start that was read before it.
        let is_below_start = lane.number() < lane.start;
        if is_below_start && lane.number() >= self.start {
            return false;
        }
        // A running consumer may have fetched the records in time, and be about to commit them.
        !context.may_be_reading || context.now_ms - self.since_ms >= SECOND_LOOK_MS
    }
}
