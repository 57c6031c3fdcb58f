//! The findings about a group in one partition.

use std::ops::Range;

use milepost_wire::ErrorCode;

use super::account::{Account, Blamed, Failure, Way};
use super::ledger::Reads;
use super::members::BeganAtEnd;
use super::{Kind, Mistake};
use crate::ranges::Ranges;

/// A finding before the question is applied to it.
pub(super) struct Found {
    pub(super) kind: Kind,
    pub(super) mistake: Option<Mistake>,
    /// It fails unless it is allowed.
    pub(super) is_failure: bool,
    /// The verdict waits for it to disappear.
    pub(super) is_pending: bool,
    pub(super) blamed: Blamed,
}

impl Found {
    fn new(kind: Kind, blamed: Blamed) -> Self {
        let is_failure = kind <= Kind::Incomplete || kind == Kind::NotOwner;
        Self { kind, mistake: None, is_failure, is_pending: false, blamed }
    }

    fn of(kind: Kind, offsets: Ranges) -> Self {
        Self::new(kind, Blamed { offsets, ..Blamed::default() })
    }

    /// Blames a consumer that has dropped these records from its buffer.
    pub(super) fn blame_drop(&mut self, mistake: Mistake) {
        self.mistake = Some(mistake);
        if mistake == Mistake::CommitAfterFailure {
            "it dropped them when a record of another partition failed".clone_into(&mut self.blamed.evidence);
            self.blamed.advice =
                Some("after a failure, seek back in each partition of the poll, or stop without a commit");
        }
    }

    /// One that is not about offsets.
    pub(super) fn general(kind: Kind, detail: &str) -> Self {
        Self::new(kind, Blamed { evidence: detail.to_owned(), ..Blamed::default() })
    }
}

pub(super) struct Case<'a> {
    pub(super) account: &'a Account,
    pub(super) reads: &'a Reads,
    /// The reported records, or the delivered ones if the group reports nothing of this topic.
    pub(super) consumed: &'a Ranges,
    pub(super) began_at_end: Option<BeganAtEnd>,
    /// Some of the reads may be those of another group.
    pub(super) is_shared: bool,
    /// The group has had its time to commit.
    pub(super) is_commit_due: bool,
    /// In some partition, the group has shown that it knows which offset to commit.
    pub(super) has_committed_next_offset: bool,
}

impl Case<'_> {
    /// `log` has its offsets, and the records that are not both consumed and committed.
    pub(super) fn findings(&self, log: Option<(Range<i64>, Ranges)>) -> Vec<Found> {
        let Self { account, reads, consumed, is_shared, .. } = *self;
        let (first_fetch, last_fetch) = reads.positions.filter(|_| !is_shared).unzip();
        let (lowest_commit, highest_commit) = account.bounds.unzip();
        let start = [first_fetch, lowest_commit, account.processed.first()].into_iter().flatten().min();
        let start = start.or(reads.positions.map(|(lowest, _)| lowest)).unwrap_or(0);
        let reached = last_fetch.max(highest_commit).unwrap_or(0);
        let (Range { start: log_start, end: log_end }, open) =
            log.unwrap_or((reached..reached, Ranges::default()));

        let missing = open.without(consumed);
        let before_start = missing.below(start);
        let missing = missing.without(&before_start);
        let never_delivered = missing.without(&reads.delivered).below(reached);
        let mut never_processed = missing.and(&reads.delivered).below(self.reports_due_below());
        let unfinished = missing.without(&never_delivered).without(&never_processed);
        let no_records = reads.covered.without(&reads.delivered);
        let deleted = Ranges::of(start..log_start).without(consumed).without(&no_records);
        // A record that the group received and skipped stays skipped when retention deletes it.
        let skipped = deleted.and(&reads.delivered).below(self.reports_due_below());
        let deleted = deleted.without(&skipped);
        never_processed.add(&skipped);

        let uncommitted = self.uncommitted(open.and(consumed), &unfinished);
        let mut all = vec![
            self.with_restart(self.lost(Kind::NeverDelivered, &never_delivered)),
            self.with_restart(self.lost(Kind::NeverProcessed, &never_processed)),
            self.with_restart(Found::of(Kind::Unfinished, unfinished)),
            Found::of(Kind::DeliveredAgain, if is_shared { Ranges::default() } else { reads.again.clone() }),
            Found::of(Kind::ProcessedTwice, account.twice.clone()),
            self.with_restart(uncommitted),
            Found::of(Kind::BeforeStart, before_start),
            Found::of(Kind::DeletedUnread, deleted),
        ];
        all.retain(|found| found.blamed.offsets.count() > 0);
        let blames = account.blames.iter();
        all.extend(
            blames.map(|(&(kind, mistake), blamed)| Found { mistake, ..Found::new(kind, blamed.clone()) }),
        );
        if let Some(BeganAtEnd { offset, is_after_loss: true }) = self.began_at_end {
            let found = Found::general(Kind::BeganAtEnd, &began_at(offset));
            all.push(Found { mistake: Some(Mistake::StartAtLatest), ..found });
        }
        if let Some(commit) = highest_commit.filter(|commit| *commit > log_end) {
            let blamed = Blamed { commits: vec![commit], evidence: log_end.to_string(), ..Blamed::default() };
            all.push(Found::new(Kind::BeyondEnd, blamed));
            // Each earlier commit of such a consumer looks like one before the work on the next record.
            let follows =
                |kind| kind <= Kind::CommittedEarly || matches!(kind, Kind::BeyondEnd | Kind::Replayed);
            for found in all.iter_mut().filter(|found| commit - 1 == log_end && follows(found.kind)) {
                found.mistake = Some(Mistake::OneTooHigh);
            }
        }
        all.sort_by_key(|found| found.kind);
        all
    }

    fn lost(&self, kind: Kind, offsets: &Ranges) -> Found {
        use Mistake::{CommitAfterFailure, CommitAtRebalance, CommitAtShutdown, WrongResume};
        let is_cause = |mistake: &Mistake| {
            self.account.at_risk.get(mistake).is_some_and(|risked| risked.and(offsets).count() > 0)
        };
        let mut found = Found::of(kind, offsets.clone());

        // The strongest evidence comes first.
        if let Some(mistake) =
            [CommitAfterFailure, CommitAtShutdown, CommitAtRebalance].into_iter().find(is_cause)
        {
            found.mistake = Some(mistake);
        } else if let Some(mistake) = self.account.cause_of_drop(offsets) {
            found.blame_drop(mistake);
        } else if is_cause(&WrongResume) {
            found.mistake = Some(WrongResume);
        }
        found
    }

    /// Blames a start at the end of the log for the records just before it.
    fn with_restart(&self, mut found: Found) -> Found {
        if let Some(BeganAtEnd { offset, .. }) = self.began_at_end
            && found.blamed.offsets.first().is_some_and(|first| first < offset)
        {
            (found.mistake, found.blamed.evidence) = (Some(Mistake::StartAtLatest), began_at(offset));
        }
        found
    }

    fn uncommitted(&self, offsets: Ranges, unfinished: &Ranges) -> Found {
        let account = self.account;
        let covering = account.refused.values().filter(|(sent, _)| sent.end() > offsets.end());
        let errors: Vec<_> = covering.map(|(_, error)| *error).collect();
        // A member that keeps its partition need not repeat a commit: its next one covers these records.
        let is_passing = |error: &ErrorCode| {
            Failure::of(*error) == Failure::Retried || *error == ErrorCode::RebalanceInProgress
        };
        let is_failure = self.is_commit_due && !errors.iter().any(is_passing);
        // The last commit of a correct consumer comes before the record at its offset is finished.
        let last = account.commits.back().filter(|last| {
            let offset = last.commit.offset;
            unfinished.count() == 0
                && !self.has_committed_next_offset
                && offsets == Ranges::of(offset..offset.saturating_add(1))
                && (account.processed.end().is_none()
                    || last.reported_end > offset
                    || last.commit.way == Way::InTransaction)
        });
        let (mistake, evidence) = match (errors.first(), last) {
            (Some(error), _) => (None, format!("the server refused their commit with {}", error.name())),
            _ if !is_failure => (None, String::new()),
            (None, Some(last)) => {
                let text = format!("its last commit is {}, the offset of that record", last.commit.offset);
                (Some(Mistake::OneTooLow), text)
            }
            _ if account.bounds.is_none() => (None, "it has never committed".to_owned()),
            _ => match self.effect_of_gaps() {
                Some(text) => (Some(Mistake::ExpectsNoGaps), text),
                None => (None, String::new()),
            },
        };
        let blamed = Blamed { offsets, evidence, ..Blamed::default() };
        Found { kind: Kind::Uncommitted, mistake, is_failure, is_pending: !self.is_commit_due, blamed }
    }

    /// Describes how the gaps among the consumed records explain a commit that is too low, if they do.
    fn effect_of_gaps(&self) -> Option<String> {
        let committed = self.account.committed()?;
        let end = self.consumed.end()?;
        let gaps = self.reads.covered.without(&self.reads.delivered).below(end);
        if gaps.first()? == committed {
            return Some(format!("its commits stop at offset {committed}, which no record has"));
        }
        let counts_all = end.abs_diff(committed) == gaps.count();
        let counts_last_poll = committed == end - 1 && gaps.contains(committed - 1);
        if counts_all || counts_last_poll {
            return Some(format!("its last commit, {committed}, counts the records and leaves out the gaps"));
        }
        None
    }

    /// The records below this offset must have been reported. The reports of the last transaction may still be on their way.
    fn reports_due_below(&self) -> i64 {
        let mut newest = self.account.commits.iter().rev().map(|stored| stored.commit);
        match newest.next() {
            Some(last) if last.way == Way::InTransaction => newest.next().map_or(0, |commit| commit.offset),
            Some(last) => last.offset,
            None => self.account.bounds.map_or(0, |(_, highest)| highest),
        }
    }
}

fn began_at(offset: i64) -> String {
    format!("without a committed offset, the group began at the end of the log, at offset {offset}")
}
