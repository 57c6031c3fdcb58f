//! What a group has committed and reported in one partition, and what was wrong with that when it happened.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use milepost_wire::ErrorCode;

use super::{Kind, Mistake};
use crate::ranges::Ranges;

/// How many commits of a partition are kept to name the one that came early.
const RECENT_COMMITS_MAX: usize = 64;
/// How many commits or ranges a finding names.
pub(super) const NAMED_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Plain,
    /// The work and the commit take effect together, so the report may come afterwards.
    InTransaction,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Commit {
    pub(crate) offset: i64,
    pub(crate) way: Way,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    pub(super) commit: Commit,
    /// The offset after the highest record that was reported when the commit took effect.
    pub(super) reported_end: i64,
}

/// The kind of a finding, and the mistake behind it.
pub(super) type Charge = (Kind, Option<Mistake>);

const REPLAY: Charge = (Kind::Replayed, Some(Mistake::WrongResume));

/// Offsets, and the first commits that are to blame for them.
#[derive(Clone, Default)]
pub(super) struct Blamed {
    pub(super) offsets: Ranges,
    pub(super) commits: Vec<i64>,
    pub(super) has_more_commits: bool,
    /// How the first case came about, in words.
    pub(super) evidence: String,
    /// What to do, if the usual advice would mislead.
    pub(super) advice: Option<&'static str>,
}

/// What a commit means if it turns out to be lower than the one before.
pub(super) struct Suspicion {
    pub(super) offset: i64,
    pub(super) charge: Charge,
    pub(super) evidence: String,
}

/// What a client does with a commit that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Failure {
    /// Some libraries send it again by themselves.
    Retried,
    /// The application learns that its member has lost all partitions.
    Fenced,
    /// The application gets the error.
    Passed,
}

impl Failure {
    pub(super) fn of(error: ErrorCode) -> Self {
        match error {
            ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::FencedInstanceId
            | ErrorCode::FencedMemberEpoch => Self::Fenced,
            // librdkafka and the Java client repeat an automatic commit with the new epoch.
            ErrorCode::StaleMemberEpoch => Self::Retried,
            _ if error.is_retriable() => Self::Retried,
            _ => Self::Passed,
        }
    }
}

/// A group in one partition.
#[derive(Default)]
pub(super) struct Account {
    /// In ascending order. The last one is in force.
    pub(super) commits: VecDeque<Stored>,
    /// The offset of that commit's record in `__consumer_offsets`.
    written_at: i64,
    /// The lowest and the highest offset that was ever committed.
    pub(super) bounds: Option<(i64, i64)>,
    /// An offset that was committed, and then lost or lowered. The group owes no new commit below it, unless it reads those records again.
    pub(super) credit: Option<i64>,
    /// The highest offset that a client has tried to commit.
    pub(super) highest_sent: Option<i64>,
    /// The offsets of refused commits that have not succeeded since, each kind with its last error.
    pub(super) refused: BTreeMap<Failure, (Ranges, ErrorCode)>,
    pub(super) suspicion: Option<Suspicion>,
    pub(super) processed: Ranges,
    /// Offsets whose reports a kill may have cut off.
    pub(super) excused: Ranges,
    pub(super) twice: Ranges,
    /// Offsets that were in danger, by the mistake that is to blame if they are never processed.
    pub(super) at_risk: BTreeMap<Mistake, Ranges>,
    /// Records that waited in the consumer while something happened to another partition, by the mistake of dropping them then.
    pub(super) buffered: BTreeMap<Mistake, Ranges>,
    /// Whether a commit has ever been the offset after the highest reported record. No commit that is one too low is.
    pub(super) has_committed_next_offset: bool,
    /// The committed offset when the partition was last assigned.
    assigned_at: i64,
    /// A second report below this offset is a replay, and not the end of a former owner's work.
    replay_below: i64,
    pub(super) blames: BTreeMap<Charge, Blamed>,
}

/// The range of one offset. It is empty for the highest number, which no record has.
pub(super) fn only(offset: i64) -> Range<i64> {
    offset..offset.saturating_add(1)
}

pub(super) fn widen(bounds: &mut Option<(i64, i64)>, offset: i64) {
    let (lowest, highest) = bounds.unwrap_or((offset, offset));
    *bounds = Some((lowest.min(offset), highest.max(offset)));
}

impl Account {
    pub(super) fn committed(&self) -> Option<i64> {
        self.commits.back().map(|stored| stored.commit.offset)
    }

    /// The records below this offset need no further commit.
    pub(super) fn settled(&self) -> Option<i64> {
        self.committed().max(self.credit)
    }

    pub(super) fn blame(&mut self, charge: Charge, offsets: Range<i64>, commit: i64, evidence: String) {
        let blamed = self.blames.entry(charge).or_insert_with(|| Blamed { evidence, ..Blamed::default() });
        blamed.offsets.insert(offsets);
        if blamed.commits.contains(&commit) {
            return;
        }
        if blamed.commits.len() < NAMED_MAX {
            blamed.commits.push(commit);
        } else {
            blamed.has_more_commits = true;
        }
    }

    /// A record of `__consumer_offsets` at the offset `written_at` has taken effect. `None` is a tombstone.
    pub(super) fn commit(&mut self, commit: Option<Commit>, written_at: i64) {
        // The marker of a transaction does not replace what was committed after the transaction's own record.
        if written_at < self.written_at {
            return;
        }
        self.written_at = written_at;
        let before = self.committed();
        let Some(commit) = commit.filter(|commit| commit.offset >= 0) else {
            if let Some(before) = before {
                self.credit = self.settled();
                self.blame((Kind::OffsetLost, None), 0..0, before, String::new());
            }
            (self.assigned_at, self.replay_below) = (0, 0);
            return self.commits.clear();
        };
        if let Some(before) = before.filter(|before| *before > commit.offset) {
            let suspicion = self.suspicion.take_if(|suspicion| suspicion.offset == commit.offset);
            let (charge, evidence) =
                suspicion.map_or(((Kind::WentBack, None), String::new()), |one| (one.charge, one.evidence));
            self.credit = self.settled();
            self.blame(charge, commit.offset..before, commit.offset, evidence);
            // A group that was set back must read again. One that replays sets itself back.
            if !self.blames.contains_key(&REPLAY) {
                (self.assigned_at, self.replay_below) = (0, 0);
            }
            self.commits.retain(|earlier| earlier.commit.offset <= commit.offset);
        }
        widen(&mut self.bounds, commit.offset);
        if commit.way == Way::Plain && self.processed.end() == Some(commit.offset) {
            self.has_committed_next_offset = true;
        }
        self.credit.take_if(|credit| *credit <= commit.offset);
        if self.committed() != Some(commit.offset) {
            if self.commits.len() == RECENT_COMMITS_MAX {
                self.commits.pop_front();
            }
            self.commits.push_back(Stored { commit, reported_end: self.processed.end().unwrap_or(0) });
        }
    }

    pub(super) fn note_refused(&mut self, offset: i64, error: ErrorCode) {
        let (offsets, last) = self.refused.entry(Failure::of(error)).or_insert((Ranges::default(), error));
        offsets.insert(only(offset));
        *last = error;
    }

    pub(super) fn note_accepted(&mut self, offset: i64) {
        for (offsets, _) in self.refused.values_mut().filter(|(offsets, _)| offsets.contains(offset)) {
            *offsets = offsets.without(&Ranges::of(only(offset)));
        }
    }

    /// The error of an earlier commit of this offset, if it is of this kind.
    pub(super) fn refusal_of(&self, offset: i64, failure: Failure) -> Option<ErrorCode> {
        self.refused.get(&failure).filter(|(offsets, _)| offsets.contains(offset)).map(|(_, error)| *error)
    }

    /// The offset is that of a record.
    pub(super) fn process(&mut self, offset: i64) {
        if self.processed.contains(offset) {
            if offset < self.replay_below {
                self.blame(REPLAY, only(offset), self.replay_below, String::new());
            }
            return self.twice.insert(only(offset));
        }
        self.processed.insert(only(offset));
        let passing = self.commits.iter().find(|stored| stored.commit.offset > offset).copied();
        let Some(Stored { commit, reported_end }) = passing.filter(|one| one.commit.way == Way::Plain) else {
            return;
        };
        let began_at_shutdown =
            !self.blames.contains_key(&(Kind::CommittedEarly, Some(Mistake::CommitBeforeWork)))
                && self.at_risk.get(&Mistake::CommitAtShutdown).is_some_and(|risked| risked.contains(offset));
        // A consumer that commits first has not finished the last record of its commit either.
        let mistake = if reported_end >= commit.offset {
            Mistake::HighestFinished
        } else if began_at_shutdown {
            Mistake::CommitAtShutdown
        } else {
            Mistake::CommitBeforeWork
        };
        let charge = (Kind::CommittedEarly, Some(mistake));
        let began_at_rebalance = !self.blames.contains_key(&charge)
            && self.at_risk.get(&Mistake::CommitAtRebalance).is_some_and(|risked| risked.contains(offset));
        self.blame(charge, only(offset), commit.offset, String::new());
        if began_at_rebalance {
            let advice = "this began in a rebalance, so also check that the rebalance listener commits only processed records (mistake 9)";
            self.blames.entry(charge).or_default().advice = Some(advice);
        }
    }

    pub(super) fn risk(&mut self, mistake: Mistake, offsets: Range<i64>) {
        self.at_risk.entry(mistake).or_default().insert(offsets);
    }

    /// The mistake by which the consumer may have dropped some of these records from its buffer.
    pub(super) fn cause_of_drop(&self, offsets: &Ranges) -> Option<Mistake> {
        let mut causes = self.buffered.iter();
        causes.find(|(_, buffered)| buffered.and(offsets).count() > 0).map(|(mistake, _)| *mistake)
    }

    /// A member gets the partition, and must read it from the committed offset.
    pub(super) fn note_assigned(&mut self) {
        self.assigned_at = self.committed().unwrap_or(0);

        // The member reads the uncommitted records again, so an earlier drop can no longer lose them.
        for offsets in self.buffered.values_mut() {
            *offsets = offsets.below(self.assigned_at);
        }

        if let Some(next) = self.committed().or(self.processed.end()) {
            self.risk(Mistake::WrongResume, only(next));
        }
    }

    /// The owner has fetched from this offset since its assignment.
    pub(super) fn note_position(&mut self, offset: i64) {
        if offset < self.assigned_at {
            self.replay_below = self.assigned_at;
        }
    }

    /// No old work goes on, and the reports of the last transaction may have been cut off.
    pub(super) fn note_consumer_ended(&mut self) {
        self.replay_below = self.committed().unwrap_or(0);
        self.excuse_last_transaction();
    }

    /// The process that owned the partition has ended, perhaps between its last transaction and the reports.
    pub(super) fn excuse_last_transaction(&mut self) {
        let mut newest = self.commits.iter().rev().map(|stored| stored.commit);
        if let Some(Commit { offset, way: Way::InTransaction }) = newest.next() {
            self.excused.insert(newest.next().map_or(0, |before| before.offset)..offset);
        }
    }

    /// The offsets for which no report is missing.
    pub(super) fn reported(&self) -> Ranges {
        let mut reported = self.processed.clone();
        reported.add(&self.excused);
        reported
    }

    /// The number of ranges, and of bytes of text.
    pub(super) fn size(&self) -> (usize, usize) {
        let refused = self.refused.values().map(|(offsets, _)| offsets);
        let blamed = self.blames.values().map(|blamed| &blamed.offsets).chain(self.at_risk.values());
        let ranges = [&self.processed, &self.excused, &self.twice].into_iter().chain(refused).chain(blamed);
        let ranges = ranges.chain(self.buffered.values());
        (ranges.map(Ranges::range_count).sum(), self.blames.values().map(|one| one.evidence.len()).sum())
    }
}
