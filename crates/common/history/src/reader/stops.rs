//! The stops of polled groups. They are no events, but a reset may hide in one (see `recorder/stops.rs`).

use milepost_model::Timestamp;

use super::History;
use crate::event::Event;
use crate::position::Members;

/// A poll of all groups ends within this time.
const POLL_MS_MAX: i64 = 10_000;

impl History {
    /// The stops and restarts of a group, the oldest first. [`Event::members`] says whether it ran
    /// afterwards.
    pub fn stops_of<'a>(&'a self, group: &str) -> impl DoubleEndedIterator<Item = &'a Event> + use<'a> {
        self.stops.get(group).into_iter().flatten()
    }

    /// When polls last saw the group stop, or else when a sample last showed it with members.
    #[must_use]
    pub fn stopped_at(&self, group: &str) -> Option<Timestamp> {
        let stop = self.stops_of(group).rfind(|stop| stop.members == Members::Empty);
        let stopped_at = stop.map(|stop| self.earliest_time(group, stop.time));
        stopped_at.max(self.seen_running.get(group).copied())
    }

    /// Dates what a poll has found at this time. After a gap, it may have happened at the gap's beginning.
    #[must_use]
    pub fn earliest_time(&self, group: &str, polled_at: Timestamp) -> Timestamp {
        let gap = self.gaps_of(group).find(|gap| gap.overlaps(polled_at.plus_ms(-POLL_MS_MAX), polled_at));
        gap.and_then(|gap| gap.from).unwrap_or(polled_at)
    }
}
