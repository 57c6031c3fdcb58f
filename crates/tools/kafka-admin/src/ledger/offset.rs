//! What the ledger knows about one group's offset in one partition.

use milepost_doctor::CommitFacts;
use milepost_history::save_fields;
use milepost_history::saved::Saved;
use milepost_model::{Offset, Timestamp};

use crate::trace::{Depth, Moves};

const MINUTE_MS: i64 = 60_000;

/// One record with a committed offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    /// The offset of the record in `__consumer_offsets`.
    pub(super) record: Offset,
    pub(super) offset: Offset,
    /// The commit timestamp inside the record, from which the expiry counts.
    pub(super) time: Timestamp,
    pub(super) expires: Option<Timestamp>,
}

save_fields!(Commit { record, offset, time, expires });

/// What a partition had before its present offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Replaced {
    /// The partition had this other offset.
    Offset(Offset),
    /// The partition had no offset, because an earlier one had been removed.
    Removal,
}

/// The statistics of an offset that exists.
#[derive(Clone, Debug)]
pub(super) struct OffsetStats {
    pub(super) facts: CommitFacts,
    /// The record of the last commit.
    pub(super) record: Offset,
    /// The minute of the last commit, counted from the epoch.
    minute: i64,
    commits_in_minute: u32,
    /// What the present offset has replaced.
    pub(super) replaced: Option<Replaced>,
    pub(super) moves: Moves,
}

/// The tombstone of an offset.
#[derive(Clone, Debug)]
pub(super) struct Removal {
    pub(super) time: Timestamp,
    /// The last commit before the tombstone, if the log still has it.
    pub(super) commit: Option<Commit>,
    /// Since when the classic group had been empty.
    pub(super) empty_since: Option<Timestamp>,
}

save_fields!(Removal { time, commit, empty_since });

impl Removal {
    /// Whether the offset was old enough to expire when it was removed.
    pub(super) fn was_due(&self, retention_ms: i64) -> bool {
        let Some(commit) = self.commit else { return false };
        let by_retention = self.empty_since.unwrap_or(commit.time).plus_ms(retention_ms);
        self.time >= commit.expires.unwrap_or(by_retention)
    }
}

impl OffsetStats {
    /// Returns the statistics before this first commit is added.
    pub(super) fn before(commit: Commit, replaced: Option<Replaced>) -> Self {
        Self {
            facts: CommitFacts::first(commit.offset, commit.time),
            record: commit.record,
            minute: 0,
            commits_in_minute: 0,
            replaced,
            moves: Moves::first(commit.time, commit.offset),
        }
    }

    pub(super) fn last_commit(&self) -> Commit {
        let CommitFacts { offset, last, expires, .. } = self.facts;
        Commit { record: self.record, offset, time: last, expires }
    }

    /// Adds a commit.
    #[inline]
    pub(super) fn add(&mut self, commit: Commit, is_group_empty: bool, depth: Depth) {
        let Commit { record, offset, time, expires } = commit;
        let facts = &mut self.facts;
        let before = facts.offset;
        self.record = record;
        facts.commits = facts.commits.saturating_add(1);
        facts.offset = offset;
        facts.last = time;
        facts.expires = expires;

        if offset == before {
            facts.unmoved = facts.unmoved.saturating_add(1);
        } else {
            facts.unmoved = 0;
            facts.reached = time;
            self.replaced = Some(Replaced::Offset(before));
            self.moves.add(time, offset, depth);
        }
        if offset > before {
            facts.moves = facts.moves.saturating_add(1);
        }
        // A user who moves a group back while it has no members does so on purpose, so the move is not a
        // rewind.
        if offset < before && !is_group_empty {
            facts.rewinds = facts.rewinds.saturating_add(1);
            facts.last_rewind = Some((before, offset, time));
        }

        let minute = time.0.div_euclid(MINUTE_MS);
        if minute != self.minute {
            self.minute = minute;
            self.commits_in_minute = 0;
        }
        self.commits_in_minute += 1;
        facts.most_a_minute = facts.most_a_minute.max(self.commits_in_minute);
    }
}

impl Saved for Replaced {
    fn save(&self, out: &mut Vec<u8>) {
        let offset = if let Self::Offset(offset) = self { Some(*offset) } else { None };
        offset.save(out);
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        Some(Option::load(input)?.map_or(Self::Removal, Self::Offset))
    }
}

impl Saved for OffsetStats {
    fn save(&self, out: &mut Vec<u8>) {
        let facts = &self.facts;
        self.last_commit().save(out);
        facts.reached.save(out);
        [facts.commits, facts.most_a_minute, facts.moves, facts.rewinds, facts.unmoved].save(out);
        facts.last_rewind.map(|(from, to, time)| ([from, to], time)).save(out);
        self.minute.save(out);
        self.commits_in_minute.save(out);
        self.replaced.save(out);
        self.moves.save(out);
    }

    fn load(input: &mut &[u8]) -> Option<Self> {
        let Commit { record, offset, time: last, expires } = Commit::load(input)?;
        let reached = Timestamp::load(input)?;
        let [commits, most_a_minute, moves, rewinds, unmoved] = <[u32; 5]>::load(input)?;
        let last_rewind = Option::<([Offset; 2], Timestamp)>::load(input)?;
        let last_rewind = last_rewind.map(|([from, to], time)| (from, to, time));
        Some(Self {
            facts: CommitFacts {
                offset,
                last,
                expires,
                reached,
                commits,
                most_a_minute,
                moves,
                rewinds,
                last_rewind,
                unmoved,
            },
            record,
            minute: Saved::load(input)?,
            commits_in_minute: Saved::load(input)?,
            replaced: Saved::load(input)?,
            moves: Saved::load(input)?,
        })
    }
}
