//! Decides for each round which thread writes and syncs it: the caller's if that will be quick, else the journal's (ADR 40).

use std::time::Duration;

/// The longest mean sync that runs on the caller's thread. Above it, passing the round to another thread costs less
/// than the requests that would wait (measured: passing it takes 36 µs; a sync of 1 ms on the event loop cost 25 % of
/// its commits).
const INLINE_SYNC_MAX: Duration = Duration::from_micros(500);
/// The largest round that the caller's thread writes: a dozen commits. With more requests, the caller has work during the sync.
const INLINE_BYTES_MAX: u64 = 2 << 10;
/// About how many rounds the means cover.
const ROUNDS_IN_MEAN: u32 = 16;

/// The thread that writes and syncs a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushedBy {
    /// The caller of [`crate::Journal::submit`], before it returns.
    Caller,
    /// The journal's thread.
    Thread,
}

/// Whether a sync has the disk for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    Idle,
    /// The engine syncs or frees other files, or must begin a new journal file first.
    Busy,
}

/// The mean size and time of recent rounds.
#[derive(Debug, Default)]
pub(super) struct RecentRounds {
    mean_bytes: u64,
    /// `None` before the first round.
    mean_time: Option<Duration>,
}

impl RecentRounds {
    /// A round of this size took this long, on either thread.
    pub(super) fn note(&mut self, frame_bytes: u64, took: Duration) {
        let earlier = ROUNDS_IN_MEAN - 1;
        self.mean_bytes = (self.mean_bytes * u64::from(earlier) + frame_bytes) / u64::from(ROUNDS_IN_MEAN);
        self.mean_time = Some((self.mean_time.unwrap_or(took) * earlier + took) / ROUNDS_IN_MEAN);
    }

    /// The thread for the next round.
    pub(super) fn choose(&self, frame_bytes: u64, disk: Disk) -> FlushedBy {
        let is_quick = self.mean_time.is_some_and(|time| time <= INLINE_SYNC_MAX);
        if is_quick && disk == Disk::Idle && frame_bytes.max(self.mean_bytes) <= INLINE_BYTES_MAX {
            FlushedBy::Caller
        } else {
            FlushedBy::Thread
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Duration = Duration::from_micros(100);

    #[test]
    fn the_caller_syncs_only_small_rounds_on_a_disk_that_is_quick_and_idle() {
        let mut recent = RecentRounds::default();
        assert_eq!(recent.choose(512, Disk::Idle), FlushedBy::Thread, "the disk is unknown");
        recent.note(512, QUICK);
        assert_eq!(recent.choose(512, Disk::Idle), FlushedBy::Caller);
        assert_eq!(recent.choose(512, Disk::Busy), FlushedBy::Thread);
        assert_eq!(recent.choose(1 << 20, Disk::Idle), FlushedBy::Thread);
        recent.note(1 << 20, QUICK);
        assert_eq!(recent.choose(512, Disk::Idle), FlushedBy::Thread, "a small round between large ones");
    }

    #[test]
    fn one_slow_sync_moves_rounds_to_the_thread_until_many_were_quick() {
        let mut recent = RecentRounds::default();
        recent.note(512, QUICK);
        recent.note(512, Duration::from_millis(20));
        let mut after_quick = |count| {
            (0..count).for_each(|_| recent.note(512, QUICK));
            recent.choose(512, Disk::Idle)
        };
        assert_eq!(
            [0, 10, 100].map(&mut after_quick),
            [FlushedBy::Thread, FlushedBy::Thread, FlushedBy::Caller]
        );
    }
}
