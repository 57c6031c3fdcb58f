//! What clients have fetched, committed and reported, in bounded memory.
//!
//! A Fetch names no group. So the ledger keeps fetches by client id, and the client ids of each group.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use milepost_model::{TopicId, TopicPartition};

use crate::ranges::Ranges;

/// About the most memory of a ledger. A full one takes nothing more, and its verdict fails.
const BYTES_MAX: usize = 64 << 20;
/// The memory of a range in a tree whose nodes are half empty.
const RANGE_BYTES: usize = 48;
/// The memory of a group, an account or a reader with its first nodes, without its name.
const ENTRY_BYTES: usize = 3 << 10;
/// How many commits of a partition are kept to name the one that came early.
const RECENT_COMMITS_MAX: usize = 64;
/// How many commits or ranges a finding names.
pub(super) const NAMED_MAX: usize = 10;

/// What the clients with one id have fetched from a partition.
#[derive(Default)]
pub(super) struct Reads {
    /// The lowest and the highest offset that they have asked for.
    pub(super) positions: Option<(i64, i64)>,
    /// All offsets in the responses, also those of markers and gaps.
    pub(super) covered: Ranges,
    pub(super) delivered: Ranges,
    pub(super) again: Ranges,
}

impl Reads {
    pub(super) fn add(&mut self, other: &Self) {
        if let Some((lowest, highest)) = other.positions {
            widen(&mut self.positions, lowest);
            widen(&mut self.positions, highest);
        }
        self.again.add(&other.again);
        self.again.add(&other.delivered.and(&self.delivered));
        self.delivered.add(&other.delivered);
        self.covered.add(&other.covered);
    }

    fn bytes(&self) -> usize {
        RANGE_BYTES * (self.covered.range_count() + self.delivered.range_count() + self.again.range_count())
    }
}

fn widen(bounds: &mut Option<(i64, i64)>, offset: i64) {
    let (lowest, highest) = bounds.unwrap_or((offset, offset));
    *bounds = Some((lowest.min(offset), highest.max(offset)));
}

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

/// Offsets, and the first commits that are to blame for them.
#[derive(Clone, Default)]
pub(super) struct Blamed {
    pub(super) offsets: Ranges,
    pub(super) commits: Vec<i64>,
}

impl Blamed {
    fn add(&mut self, offsets: Range<i64>, commit: i64) {
        self.offsets.insert(offsets);
        if self.commits.len() < NAMED_MAX && !self.commits.contains(&commit) {
            self.commits.push(commit);
        }
    }
}

/// A group in one partition.
#[derive(Default)]
pub(super) struct Account {
    /// In ascending order. The last one is in force.
    pub(super) commits: VecDeque<Commit>,
    /// The offset of that commit's record in `__consumer_offsets`.
    written_at: i64,
    /// The lowest and the highest offset that was ever committed.
    pub(super) bounds: Option<(i64, i64)>,
    pub(super) processed: Ranges,
    pub(super) twice: Ranges,
    pub(super) early: Blamed,
    pub(super) back: Blamed,
    pub(super) lost: Blamed,
}

impl Account {
    pub(super) fn committed(&self) -> Option<i64> {
        self.commits.back().map(|commit| commit.offset)
    }

    fn commit(&mut self, commit: Option<Commit>, written_at: i64) {
        // The marker of a transaction does not replace what was committed after the transaction's own record.
        if written_at < self.written_at {
            return;
        }
        self.written_at = written_at;
        let before = self.committed();
        let Some(commit) = commit.filter(|commit| commit.offset >= 0) else {
            before.into_iter().for_each(|before| self.lost.add(0..0, before));
            return self.commits.clear();
        };
        if let Some(before) = before.filter(|before| *before > commit.offset) {
            self.back.add(commit.offset..before, commit.offset);
            self.commits.retain(|earlier| earlier.offset <= commit.offset);
        }
        widen(&mut self.bounds, commit.offset);
        if self.committed() != Some(commit.offset) {
            if self.commits.len() == RECENT_COMMITS_MAX {
                self.commits.pop_front();
            }
            self.commits.push_back(commit);
        }
    }

    fn process(&mut self, offset: i64) {
        if self.processed.next_absent(offset) > offset {
            return self.twice.insert(offset..offset + 1);
        }
        self.processed.insert(offset..offset + 1);
        let passing = self.commits.iter().find(|commit| commit.offset > offset);
        if let Some(commit) = passing.filter(|commit| commit.way == Way::Plain) {
            self.early.add(offset..offset + 1, commit.offset);
        }
    }

    fn bytes(&self) -> usize {
        let all = [&self.processed, &self.twice, &self.early.offsets, &self.back.offsets];
        RANGE_BYTES * all.into_iter().map(Ranges::range_count).sum::<usize>()
    }
}

#[derive(Default)]
pub(super) struct Group {
    pub(super) client_ids: BTreeSet<String>,
    /// The topics in the assignments of its members.
    pub(super) topics: BTreeSet<TopicId>,
    pub(super) accounts: BTreeMap<TopicPartition, Account>,
}

#[derive(Default)]
pub(crate) struct Ledger {
    pub(super) reads: BTreeMap<TopicPartition, BTreeMap<String, Reads>>,
    pub(super) groups: BTreeMap<String, Group>,
    /// Why the ledger takes no more.
    pub(super) given_up: Option<String>,
    bytes: usize,
}

/// The value of a name. A new one counts towards `bytes`.
fn named<'a, T: Default>(map: &'a mut BTreeMap<String, T>, name: &str, bytes: &mut usize) -> &'a mut T {
    map.entry(name.to_owned()).or_insert_with(|| {
        *bytes += ENTRY_BYTES + name.len();
        T::default()
    })
}

impl Ledger {
    pub(crate) fn give_up(&mut self, why: String) {
        self.given_up.get_or_insert(why);
    }

    #[cfg(test)]
    pub(super) fn leave_room(&mut self, bytes: usize) {
        self.bytes = BYTES_MAX - bytes;
    }

    /// Whether the ledger takes another observation.
    pub(crate) fn is_open(&mut self) -> bool {
        if self.bytes > BYTES_MAX {
            self.give_up(format!(
                "the observations exceed {} MiB; reset the server between tests",
                BYTES_MAX >> 20
            ));
        }
        self.given_up.is_none()
    }

    /// A client has joined a group or committed for it.
    pub(crate) fn note_client(&mut self, group: &str, client_id: &str) {
        if self.is_open()
            && named(&mut self.groups, group, &mut self.bytes).client_ids.insert(client_id.to_owned())
        {
            self.bytes += 2 * RANGE_BYTES + client_id.len();
        }
    }

    pub(crate) fn note_assigned(&mut self, group: &str, topic: TopicId) {
        if self.is_open() && named(&mut self.groups, group, &mut self.bytes).topics.insert(topic) {
            self.bytes += RANGE_BYTES;
        }
    }

    /// `covered` reaches from the position of the fetch to the next one.
    pub(crate) fn note_fetch(
        &mut self,
        client_id: &str,
        at: TopicPartition,
        covered: Range<i64>,
        delivered: Ranges,
    ) {
        if self.is_open() {
            let reads = named(self.reads.entry(at).or_default(), client_id, &mut self.bytes);
            self.bytes -= reads.bytes();
            let positions = Some((covered.start, covered.start));
            reads.add(&Reads {
                positions,
                covered: Ranges::of(covered),
                delivered,
                again: Ranges::default(),
            });
            self.bytes += reads.bytes();
        }
    }

    /// A record of `__consumer_offsets` at the offset `written_at` has taken effect. `None` is a tombstone.
    pub(crate) fn note_commit(
        &mut self,
        group: &str,
        at: TopicPartition,
        commit: Option<Commit>,
        written_at: i64,
    ) {
        self.change(group, at, &|account| account.commit(commit, written_at));
    }

    /// The offset is that of a record, so it is less than `i64::MAX`.
    pub(crate) fn note_processed(&mut self, group: &str, at: TopicPartition, offset: i64) {
        self.change(group, at, &|account| account.process(offset));
    }

    fn change(&mut self, group: &str, at: TopicPartition, change: &dyn Fn(&mut Account)) {
        if self.is_open() {
            let account =
                named(&mut self.groups, group, &mut self.bytes).accounts.entry(at).or_insert_with(|| {
                    self.bytes += ENTRY_BYTES;
                    Account::default()
                });
            self.bytes -= account.bytes();
            change(account);
            self.bytes += account.bytes();
        }
    }

    /// Whether the ledger has anything about a topic.
    pub(crate) fn mentions(&self, topic: TopicId) -> bool {
        self.groups
            .values()
            .any(|group| group.topics.contains(&topic) || group.accounts.keys().any(|at| at.topic == topic))
    }
}
