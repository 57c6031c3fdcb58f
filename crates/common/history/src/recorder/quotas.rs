//! How many bytes of events each group may write, so that a noisy one does not push the others out of the
//! history. The quota grows with the group's offsets, so that one large change does not count as noise.

use milepost_model::Timestamp;

use crate::event::Event;
use crate::tier::{DAY_MS, HOUR_MS};

/// The events of any group may take this many bytes each day, about 3,000 rewinds. That is 23 MB in 90 days.
const BYTES_PER_DAY: i64 = 256 << 10;
/// A group may change each of its offsets this often in a day, however many bytes that takes. That leaves
/// room for its first commits, and for twenty resets and a deletion with their undos.
const CHANGES_PER_OFFSET_AND_DAY: i64 = 48;
/// A group may use the quota of this many days at once.
const BURST_MS: i64 = 4 * DAY_MS;

/// The quotas of one group. They are separate because a consumer that rewinds all day must not hide a
/// deletion.
#[derive(Debug, Default)]
pub(super) struct Quotas {
    /// The quota for resets, removals and first commits.
    pub(super) general: Quota,
    /// Most groups never use the other quotas, so those are allocated on demand.
    rare: Option<Box<RareQuotas>>,
}

crate::save_fields!(Quotas { general, rare });

#[derive(Debug, Default)]
struct RareQuotas {
    consumers: Quota,
    acknowledgements: Quota,
}

crate::save_fields!(RareQuotas { consumers, acknowledgements });

impl Quotas {
    pub(super) const BOXED_BYTES: usize = size_of::<RareQuotas>();

    /// The quota for what a running consumer can cause again and again: rewinds, jumps and overtakings.
    pub(super) fn consumers(&mut self) -> &mut Quota {
        &mut self.rare.get_or_insert_default().consumers
    }

    pub(super) fn acknowledgements(&mut self) -> &mut Quota {
        &mut self.rare.get_or_insert_default().acknowledgements
    }
}

/// What a group has used, kept as a debt that time pays off. A group may write while it owes no more than it
/// pays off in [`BURST_MS`].
#[derive(Debug, Default)]
pub(super) struct Quota {
    /// The time of the last event that was written, or that began a gap.
    used: Timestamp,
    /// When the debt will be paid off.
    paid_at: Timestamp,
    blocked_until: Timestamp,
}

crate::save_fields!(Quota { used, paid_at, blocked_until });

/// Whether a quota allows an event.
#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Allowed,
    /// The quota refuses the event, which no gap covers yet. It will refuse all events until this time.
    BlocksUntil(Timestamp),
    StillBlocked,
}

impl Quota {
    /// Decides whether an event at this time may be written.
    pub(super) fn admit(&mut self, time: Timestamp) -> Verdict {
        // If the clock was set back, the debt would look larger by that much, and block the group.
        if time.plus_ms(HOUR_MS) < self.used {
            *self = Self::default();
        }
        // An event from before the start of the gap needs a gap of its own.
        if (self.used..self.blocked_until).contains(&time) {
            return Verdict::StillBlocked;
        }

        self.used = time;
        if time >= self.blocked_until {
            if self.has_room(time) {
                return Verdict::Allowed;
            }
            // The block lasts an hour longer than necessary, so that the gaps are few.
            self.blocked_until = self.paid_at.plus_ms(HOUR_MS - BURST_MS);
        }
        Verdict::BlocksUntil(self.blocked_until)
    }

    pub(super) fn has_room(&self, time: Timestamp) -> bool {
        self.paid_at <= time.plus_ms(BURST_MS)
    }

    pub(super) fn has_debt(&self, time: Timestamp) -> bool {
        self.paid_at > time
    }

    pub(super) fn is_half_free(&self, time: Timestamp) -> bool {
        self.paid_at <= time.plus_ms(BURST_MS / 2)
    }

    /// Adds the bytes of an entry that was written at this time to the debt.
    pub(super) fn charge(&mut self, bytes: usize, time: Timestamp) {
        self.add_debt(time_to_pay_ms(bytes), time);
    }

    /// Adds an event to the debt: by its bytes, or by its share of the group's offsets if that costs less.
    /// `offset_count` is the number of offsets that the group has after the event.
    pub(super) fn charge_event(&mut self, event: &Event, bytes: usize, offset_count: usize) {
        let removed_count = event.moves.iter().filter(|moved| moved.after.is_none()).count();
        let width = (offset_count + removed_count).max(event.moves.len()).max(1);
        let by_share_ms = event.moves.len() as i64 * DAY_MS / (width as i64 * CHANGES_PER_OFFSET_AND_DAY);
        self.add_debt(by_share_ms.min(time_to_pay_ms(bytes)), event.time);
    }

    fn add_debt(&mut self, debt_ms: i64, time: Timestamp) {
        self.paid_at = self.paid_at.max(time).plus_ms(debt_ms);
    }
}

fn time_to_pay_ms(bytes: usize) -> i64 {
    bytes as i64 * DAY_MS / BYTES_PER_DAY
}
