//! Judges from the commits after a live move whether the move has held. milepost sees only members and
//! commits, not what consumers process. A *live move* changes the offsets of a group whose consumers are
//! running. During its *pause*, none of them can read the partition.
//!
//! The hard part is the *late commit*: a consumer finishes the records that it polled before the move, and
//! commits them afterwards. Take a rewind from 5200 to 100:
//!
//! - A commit of 300 has only one explanation, so the move has held.
//! - A commit of 5400 may be a late one, or the consumer has read that far again. If 300 follows, it was a
//!   late one.
//! - Commits of 5201, 5202 and 5203 are probably late ones: reading again would have taken far longer.
//! - A commit of 5400 during the pause overwrites the move, because the consumer then resumes there.
//!
//! After a move forward, the old batch may reach beyond the target, so only the second commit there shows
//! that the move has held. A late commit before the target overwrites the move, unless the next one is beyond
//! the target.

use std::ops::Range;

use milepost_model::Offset;

/// What was seen of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No consumer has had the partition since the move.
    Unassigned,
    /// A consumer has the partition, and has not committed another offset.
    Assigned,
    /// A consumer has the partition, which has no record after the target.
    AtEnd,
    /// The group has committed this offset by going on from the target.
    Held(Offset),
    /// The group has committed this offset after the target, but work from before the move may explain that
    /// too.
    Passed(Offset),
    /// After a rewind, the group has committed this offset, which is its old position or later.
    Returned(Offset),
    /// Somebody has committed this offset, or deleted it, without reading from the target.
    Overwritten(Option<Offset>),
}

/// Who could read a partition when its offset was fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Nobody has been able to read since the move.
    Paused,
    /// No reader is known, but a rebalance may hide one.
    Unknown,
    /// A consumer has the partition.
    Assigned,
}

/// What one poll of the group has shown about a partition.
#[derive(Clone, Copy, Debug)]
pub struct Look {
    /// The committed offset.
    pub committed: Option<Offset>,
    /// Who could read.
    pub readers: Readers,
    /// The end of the log, if it is known.
    pub end: Option<Offset>,
}

/// Follows one partition after its move.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    old: Option<Offset>,
    target: Offset,
    /// The committed offset at the previous poll.
    last: Offset,
    end: Option<Offset>,
    /// The end of the log at the first poll. No batch from before the move has a later record.
    first_end: Option<Offset>,
    /// The first commit after the move.
    first_commit: Option<Offset>,
    /// How often the committed offset has changed since the move.
    commit_count: u32,
    /// Whether a commit after a move forward was before the target.
    has_late_commit: bool,
    /// Whether the move is overwritten for good.
    has_failed: bool,
    /// The verdict so far.
    pub verdict: Verdict,
}

impl Watch {
    /// Begins to watch a partition that was moved from `old` to `target`.
    #[must_use]
    pub const fn new(old: Option<Offset>, target: Offset) -> Self {
        Self {
            old,
            target,
            last: target,
            end: None,
            first_end: None,
            first_commit: None,
            commit_count: 0,
            has_late_commit: false,
            has_failed: false,
            verdict: Verdict::Unassigned,
        }
    }

    /// Whether later commits cannot change the verdict.
    #[must_use]
    pub const fn is_decided(&self) -> bool {
        self.has_failed || matches!(self.verdict, Verdict::Held(_))
    }

    /// Whether the commits show how the move has ended. After a move forward, any commit beyond the target
    /// does: whichever work it comes from, the group is past the records that it was to skip.
    #[must_use]
    pub const fn has_result(&self) -> bool {
        self.is_decided() || matches!(self.verdict, Verdict::Passed(_))
    }

    /// Whether a second commit beyond the target can follow, and show that the move has held.
    #[must_use]
    pub fn may_be_verified(&self) -> bool {
        matches!(self.verdict, Verdict::Passed(offset) if self.expects_second_commit(offset))
    }

    /// A second commit comes only if records are left.
    fn expects_second_commit(&self, first: Offset) -> bool {
        self.commit_count == 1 && self.end.is_none_or(|end| first < end)
    }

    /// Whether all commits since a rewind, up to this one, look like those of an old batch.
    fn seems_late(&self, last: Offset) -> bool {
        let Some(first) = self.first_commit else { return false };
        if self.first_end.is_some_and(|end| last > end) {
            return false;
        }
        let is_at_end = self.end.is_some_and(|end| last >= end);
        if self.commit_count == 1 {
            // A group that had committed its whole log had no batch in hand.
            return !is_at_end || self.old != Some(last);
        }
        // The end of the log cuts the last step short, so that step alone shows nothing.
        if is_at_end && self.commit_count == 2 {
            return false;
        }
        // A consumer that has read from the target makes about as large a step each time as at first.
        let mean_step = (last.0 - first.0) / i64::from(self.commit_count - 1);
        mean_step < (first.0 - self.target.0) / 2
    }

    /// Returns the offsets after the first commit since a rewind, if the commits seem to be late ones.
    /// Without a record there, a consumer that has read everything again looks the same.
    #[must_use]
    pub fn after_doubtful_commit(&self) -> Option<Range<Offset>> {
        let Verdict::Returned(last) = self.verdict else { return None };
        let offsets = self.first_commit?..self.end?;
        if offsets.is_empty() || !self.seems_late(last) {
            return None;
        }
        Some(offsets)
    }

    /// Whether a consumer has records to read, and only its next commit can show the result.
    #[must_use]
    pub fn awaits_commit(&self) -> bool {
        match self.verdict {
            Verdict::Assigned => true,
            // After a late commit, the next one shows whether the consumer reads from there or from the
            // target.
            Verdict::Overwritten(_) => !self.has_failed,
            Verdict::Returned(offset) => self.seems_late(offset),
            Verdict::Unassigned | Verdict::AtEnd | Verdict::Held(_) | Verdict::Passed(_) => false,
        }
    }

    /// Updates the verdict with the result of the next poll.
    pub fn see(&mut self, look: Look) {
        if self.has_failed {
            return;
        }
        self.end = look.end.or(self.end);
        self.first_end = self.first_end.or(look.end);
        let Some(committed) = look.committed else {
            self.fail(None);
            return;
        };

        if committed != self.last {
            self.commit_count += 1;
            self.first_commit.get_or_insert(committed);
            match self.old {
                Some(old) if self.target < old => self.see_after_rewind(committed, old, look.readers),
                _ => self.see_after_move_forward(committed, look.readers),
            }
            self.last = committed;
        }

        // While the offset is still the target, we know only whether a consumer has got the partition, and
        // whether it has records to read.
        let has_had_consumer = look.readers == Readers::Assigned || self.verdict != Verdict::Unassigned;
        if committed == self.target && has_had_consumer && !self.has_failed {
            let is_at_end = self.end.is_some_and(|end| end <= self.target);
            self.verdict = if is_at_end { Verdict::AtEnd } else { Verdict::Assigned };
        }
    }

    /// Judges a new commit after a move back from `old`.
    fn see_after_rewind(&mut self, committed: Offset, old: Offset, readers: Readers) {
        // A step back from the old position or later is normal after a late commit. A consumer that reads
        // from the target makes no other step back, commits nothing before the target, and commits nothing
        // during the pause.
        let has_gone_back = committed < self.last && self.last < old;
        if readers == Readers::Paused || committed < self.target || has_gone_back {
            self.fail(Some(committed));
            return;
        }

        // Only a consumer that has read from the target commits below the old position.
        let is_from_target = committed < old || matches!(self.verdict, Verdict::Held(_));
        self.verdict = if is_from_target { Verdict::Held(committed) } else { Verdict::Returned(committed) };
    }

    /// Judges a new commit after a move forward.
    fn see_after_move_forward(&mut self, committed: Offset, readers: Readers) {
        if committed >= self.target {
            // Records that were polled before the move may reach beyond the target, so in these cases the
            // commit proves nothing.
            let may_be_old_work =
                self.commit_count == 1 || self.has_late_commit || readers == Readers::Paused;
            self.verdict =
                if may_be_old_work { Verdict::Passed(committed) } else { Verdict::Held(committed) };
            return;
        }

        // The commit lies before the target. A consumer that does not have the partition yet will resume at
        // this commit, and a second such commit shows that a consumer has done so.
        if readers != Readers::Assigned || self.has_late_commit {
            self.fail(Some(committed));
            return;
        }

        // The consumer may already read from the target, so its next commit can still repair the offset.
        self.has_late_commit = true;
        self.verdict = Verdict::Overwritten(Some(committed));
    }

    const fn fail(&mut self, committed: Option<Offset>) {
        self.has_failed = true;
        self.verdict = Verdict::Overwritten(committed);
    }
}

#[cfg(test)]
mod tests {
    use super::Readers::{Assigned, Paused, Unknown};
    use super::*;

    fn watch(old: i64, target: i64, looks: &[(i64, Readers)]) -> Watch {
        let mut watch = Watch::new(Some(Offset(old)), Offset(target));
        for &(offset, readers) in looks {
            watch.see(Look { committed: Some(Offset(offset)), readers, end: Some(Offset(100)) });
        }
        watch
    }

    fn verdict(old: i64, target: i64, looks: &[(i64, Readers)]) -> Verdict {
        watch(old, target, looks).verdict
    }

    fn overwritten(offset: i64) -> Verdict {
        Verdict::Overwritten(Some(Offset(offset)))
    }

    #[test]
    fn an_assignment_alone_proves_nothing() {
        assert_eq!(verdict(10, 20, &[(20, Paused), (20, Unknown)]), Verdict::Unassigned);
        assert_eq!(verdict(10, 20, &[(20, Assigned), (20, Unknown)]), Verdict::Assigned);
        assert_eq!(verdict(10, 100, &[(100, Assigned)]), Verdict::AtEnd);
        assert_eq!(verdict(10, 20, &[(20, Assigned), (25, Assigned)]), Verdict::Passed(Offset(25)));
        assert_eq!(verdict(10, 20, &[(25, Assigned), (30, Assigned)]), Verdict::Held(Offset(30)));
        assert_eq!(verdict(20, 10, &[(15, Unknown), (25, Assigned)]), Verdict::Held(Offset(25)));
    }

    #[test]
    fn a_late_commit_neither_proves_nor_fails_a_move() {
        let returned = watch(20, 10, &[(10, Assigned), (30, Assigned)]);
        assert!(returned.verdict == Verdict::Returned(Offset(30)) && returned.awaits_commit());
        assert_eq!(returned.after_doubtful_commit(), Some(Offset(30)..Offset(100)));
        assert_eq!(verdict(20, 10, &[(30, Assigned), (15, Assigned)]), Verdict::Held(Offset(15)));
        assert!(!watch(20, 10, &[(30, Assigned), (40, Assigned)]).awaits_commit());
        assert_eq!(verdict(10, 20, &[(12, Assigned), (30, Assigned)]), Verdict::Passed(Offset(30)));
    }

    #[test]
    fn small_steps_from_the_old_position_are_those_of_an_old_batch() {
        let old_batch = [(41, Assigned), (42, Assigned), (43, Assigned)];
        assert_eq!(watch(40, 0, &old_batch).after_doubtful_commit(), Some(Offset(41)..Offset(100)));
        let to_the_end = [(98, Assigned), (99, Assigned), (100, Assigned)];
        assert_eq!(watch(97, 0, &to_the_end).after_doubtful_commit(), Some(Offset(98)..Offset(100)));
        assert!(!watch(97, 0, &to_the_end[1..]).awaits_commit());

        let one_commit = watch(60, 0, &[(100, Assigned)]);
        assert!(one_commit.awaits_commit() && one_commit.after_doubtful_commit().is_none());
        assert!(!watch(100, 0, &[(100, Assigned)]).awaits_commit());
        assert!(!watch(40, 0, &[(41, Assigned), (80, Assigned)]).awaits_commit());

        let mut with_traffic = watch(100, 0, &[(0, Paused)]);
        with_traffic.see(Look { committed: Some(Offset(105)), readers: Assigned, end: Some(Offset(110)) });
        assert!(!with_traffic.awaits_commit());
    }

    #[test]
    fn one_commit_beyond_the_target_is_the_result_of_a_move_forward() {
        let passed = watch(10, 20, &[(25, Assigned)]);
        assert!(passed.has_result() && passed.may_be_verified() && !passed.awaits_commit());
        assert!(!watch(10, 20, &[(100, Assigned)]).may_be_verified());
        assert!(!watch(10, 20, &[(20, Assigned)]).has_result());
        assert!(!watch(10, 20, &[(12, Assigned)]).has_result());
        assert!(!watch(20, 10, &[(30, Assigned)]).has_result());
    }

    #[test]
    fn commits_that_no_reader_explains_fail_a_move() {
        assert_eq!(verdict(10, 20, &[(12, Assigned)]), overwritten(12));
        assert_eq!(verdict(10, 20, &[(12, Assigned), (14, Assigned), (30, Assigned)]), overwritten(14));
        assert_eq!(verdict(10, 20, &[(12, Unknown), (30, Assigned)]), overwritten(12));
        assert_eq!(verdict(20, 10, &[(21, Paused)]), overwritten(21));
        assert_eq!(verdict(20, 10, &[(15, Assigned), (12, Assigned)]), overwritten(12));
        assert_eq!(verdict(20, 10, &[(5, Assigned)]), overwritten(5));
    }
}
