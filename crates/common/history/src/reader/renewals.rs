//! Judges a polled advance again if a renewal has removed its leader epoch before the poll.
//!
//! A commit with a retention time has no leader epoch. If it follows a consumer's last commit within one
//! poll, the recorder sees an advance without an epoch, as after a reset by Kafka's tool. Only the command
//! knows better.

use milepost_model::LeaderEpoch;

use super::History;
use crate::event::{Event, EventKind, Move};
use crate::position::Members;

impl Event {
    /// Whether polls have taken this advance for that of a tool, and it lacks a leader epoch.
    #[must_use]
    pub fn misses_epoch(&self, moved: &Move) -> bool {
        let is_suspect = self.is_polled() && matches!(self.kind, EventKind::Jump | EventKind::Reset);
        is_suspect && moved.is_forward() && !moved.has_epoch_after()
    }
}

impl History {
    /// `removed_epoch` returns the leader epoch that the offset after a move had until a renewal.
    /// A jump then becomes a stop in doubt, and a reset may be the run of a job.
    pub fn restore_epochs(&mut self, mut removed_epoch: impl FnMut(&Event, &Move) -> Option<LeaderEpoch>) {
        for mut event in std::mem::take(&mut self.events) {
            let epochs: Vec<_> = event.moves.iter().map(|moved| removed_epoch(&event, moved)).collect();
            if event.kind == EventKind::Jump && self.is_explained_jump(&event, &epochs) {
                let stops = self.stops.entry(event.group.clone()).or_default();
                stops.insert(stops.partition_point(|stop| stop.time < event.time), event);
                continue;
            }

            if event.kind == EventKind::Reset {
                for (moved, epoch) in event.moves.iter_mut().zip(epochs) {
                    if let (Some(after), Some(_)) = (&mut moved.after, epoch) {
                        after.leader_epoch = epoch;
                        moved.forget_pace();
                    }
                }
            }
            self.events.push(event);
        }
    }

    /// Whether only the removed epochs have made the recorder write this jump.
    fn is_explained_jump(&self, jump: &Event, removed_epochs: &[Option<LeaderEpoch>]) -> bool {
        let mut has_dropped_epoch = false;
        for (moved, removed) in jump.moves.iter().zip(removed_epochs) {
            let drops_epoch = moved.drops_epoch();
            // The jump of a stopped group has other moves only if its size is implausible.
            let is_implausible = !drops_epoch && jump.members == Members::Empty;
            if is_implausible || (drops_epoch && removed.is_none()) {
                return false;
            }
            has_dropped_epoch |= drops_epoch;
        }

        // While no recorder ran, there was time for a reset and for a consumer's commit after it.
        has_dropped_epoch && !self.has_gap_between(&jump.group, jump.previous.unwrap_or(jump.time), jump.time)
    }
}
