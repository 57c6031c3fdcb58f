//! Works out what the book's table lets milepost claim about an offset, and which steps an undo takes.
//!
//! The ledger has every commit with its true author. The tools see less: our server sees clients and fetches,
//! the log has each commit and the members, and polls show only two states. The story does not know when the
//! polls come, so it tries each pair of seconds around a commit, and accepts all rows that they give.
//!
//! For example, a job without leader epochs runs for one second in a stopped group. If a poll sees its
//! member, the step has row 11, and otherwise row 9. So "not checked" and "may have" are right, and silence
//! is not.

use std::collections::BTreeSet;
use std::ops::Range;

use super::change::Change;
use super::ledger::{Author, Commit, Ledger};
use super::plan::Place;
use crate::operator::Machine;
use crate::setup::{COMPACTION_LAG_MS, ClusterKind, Setup};
use crate::time::{MINUTE, SECOND};

/// The longest time between two polls, not counting outages.
const POLL_GAP_MS: i64 = 16 * SECOND;
const CLOSE_POLLS_MS: i64 = 3 * SECOND;
/// The recorder polls a stopped group every second for at least this long.
const CLOSELY_POLLED_MS: i64 = 14 * MINUTE;
/// The recorder stores the polled offsets every minute.
pub(super) const STORED_WITHIN_MS: i64 = MINUTE + POLL_GAP_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    /// No commit has passed the offset.
    Ahead,
    Read,
    NotChecked,
    MayHave,
    Skipped,
    Acknowledged,
}

/// How an undo finds a step, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Undo {
    Plain,
    WithEvent,
    Never,
}

/// Who was in the group during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Members {
    /// The log has members, or both polls have the same one.
    Lasting,
    /// The log has members and the guest of a live move.
    BesideGuest,
    InEitherPoll,
    StoppedInLog,
    StoppedInClosePolls,
    /// The group never had any, or distant polls show none.
    Unseen,
}

impl Members {
    /// Whether an advance has row 9.
    fn may_be_tool(self) -> bool {
        matches!(self, Self::BesideGuest | Self::StoppedInLog | Self::StoppedInClosePolls)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    All,
    Miss,
    Unknown,
}

/// One way in which the tools may see a commit.
struct Step {
    /// The number in the table, or `None` for a commit that is no step, and so counts as reading.
    row: Option<u8>,
    passed: Range<i64>,
    members: Members,
}

impl Step {
    fn claim(&self) -> Claim {
        match self.row {
            Some(1) => Claim::Acknowledged,
            Some(5) => Claim::Skipped,
            Some(8) if self.members == Members::StoppedInLog => Claim::Skipped,
            Some(6 | 8 | 9) => Claim::MayHave,
            Some(11) => Claim::NotChecked,
            _ => Claim::Read,
        }
    }

    fn undo(&self) -> Undo {
        match self.row {
            Some(1 | 3 | 5 | 6 | 8 | 9) => Undo::Plain,
            Some(11) => Undo::WithEvent,
            _ => Undo::Never,
        }
    }
}

/// The claim about an offset that has had the claim `old`, and that a step with the claim `new` passes.
fn passed_again(old: Claim, new: Claim) -> Claim {
    match (old, new) {
        (Claim::Ahead, _) => new,
        (Claim::Read, _) | (_, Claim::Read) => Claim::Read,
        // The group may have read the offset in the doubtful one of the two steps.
        (Claim::Skipped | Claim::MayHave, Claim::NotChecked)
        | (Claim::NotChecked | Claim::MayHave, Claim::Skipped) => Claim::MayHave,
        _ => new,
    }
}

/// The last usable offset of these commits.
fn position(commits: &[&Commit]) -> Option<i64> {
    commits.iter().rev().find_map(|commit| commit.usable_offset())
}

/// The highest start of the log that the tools may see with this commit. They poll the starts, so they cannot
/// tell whether an overtaken group has got ahead just before retention moved on, or just after.
fn seen_log_start(commits: &[&Commit], index: usize) -> i64 {
    let commit = commits[index];
    let is_near = |other: &Commit| (other.time_ms - commit.time_ms).abs() <= POLL_GAP_MS;
    let was_overtaken = commits[..=index]
        .windows(2)
        .any(|pair| is_near(pair[1]) && pair[0].offset.is_some_and(|offset| offset < pair[1].log.start));
    if !was_overtaken {
        return commit.log.start;
    }
    let near = commits.iter().filter(|other| is_near(other));
    near.map(|other| other.log.start).max().unwrap_or(commit.log.start)
}

/// The rows that a commit may get from any two looks around it.
fn rows_between_looks(commits: &[&Commit], index: usize) -> Vec<Option<u8>> {
    let (earlier, later) = commits.split_at(index);
    let mut rows = vec![None, Some(11)];
    if earlier.is_empty()
        || earlier
            .iter()
            .any(|commit| commit.usable_offset().is_none_or(|offset| offset < later[0].log.start))
    {
        rows.push(Some(6));
    }
    if earlier.iter().any(|commit| commit.has_epoch) && later.iter().any(|commit| !commit.has_epoch) {
        rows.push(Some(8));
    }
    if later[0].author != Author::Consumer {
        rows.push(Some(9));
    }
    rows
}

/// Whether our server knows where a consumer has begun between an unusable offset and the next commit. It
/// watches only after a removal, and needs a fetch of the only member that has looked for an offset.
fn has_seen_return(ledger: &Ledger, unusable: &Commit, next: &Commit) -> bool {
    let is_between = |partition, time_ms| {
        partition == next.partition && (unusable.time_ms..=next.time_ms).contains(&time_ms)
    };
    unusable.offset.is_none()
        && unusable.author != Author::OtherTool
        && ledger.fetches.iter().any(|fetch| is_between(fetch.partition, fetch.time_ms))
        && ledger.fallbacks.iter().filter(|start| is_between(start.partition, start.time_ms)).count() == 1
}

pub(super) fn is_removal(change: &Change) -> bool {
    matches!(change.subject.as_str(), "expiry" | "foreign deletion" | "delete" | "delete-offsets")
}

/// A group, as the tools on one machine can know it.
pub(crate) struct View<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) machine: Machine,
    pub(crate) ledgers: Vec<&'a Ledger>,
    pub(crate) changes: &'a [Change],
    /// Whether the watcher renews the group's offsets. The ledger lacks a renewal that changes nothing.
    pub(crate) is_kept: bool,
    pub(crate) now_ms: i64,
}

impl View<'_> {
    /// The claims that the table allows for an offset, by the commits until this time.
    pub(crate) fn claims(
        &self,
        ledger: &Ledger,
        partition: i32,
        offset: i64,
        until_ms: i64,
    ) -> BTreeSet<Claim> {
        let commits = ledger.commits_in(partition);
        let mut claims = BTreeSet::from([Claim::Ahead]);
        for (index, commit) in commits.iter().enumerate() {
            if commit.time_ms > until_ms || offset >= commit.usable_offset().unwrap_or(0) {
                continue;
            }
            if offset < position(&commits[..index]).unwrap_or(0) {
                // Without a usable offset, a consumer may have begun at the start of the log.
                if commits[index - 1].usable_offset().is_none() && !self.is_ours(commit) {
                    let doubted: Vec<_> =
                        claims.iter().map(|old| passed_again(*old, Claim::NotChecked)).collect();
                    claims.extend(doubted);
                    if ledger.was_fetched(partition, offset, commit.time_ms) {
                        claims.insert(Claim::Read);
                    }
                }
                continue;
            }
            // This is row 2. The story does not know who was in the group when retention passed it.
            let is_overtaken = offset < seen_log_start(&commits, index);
            if is_overtaken {
                claims.extend([Claim::NotChecked, Claim::MayHave, Claim::Skipped]);
            }

            let earlier = claims.clone();
            claims.retain(|claim| is_overtaken && *claim != Claim::Ahead);
            for step in self.steps(ledger, &commits, index) {
                if !step.passed.contains(&offset) {
                    claims.extend(&earlier);
                    continue;
                }
                claims.extend(earlier.iter().map(|old| passed_again(*old, step.claim())));
                // A miss ends where the consumer has begun to fetch.
                if step.row == Some(5) && ledger.was_fetched(partition, offset, commit.time_ms) {
                    claims.insert(Claim::Read);
                }
            }
        }
        claims
    }

    /// The worst way in which an undo may find this change. A later step that a plain undo takes hides it.
    pub(crate) fn undo(&self, change: &Change) -> Undo {
        let mut best = Undo::Never;
        for ledger in &self.ledgers {
            let partitions: BTreeSet<i32> = ledger.commits.iter().map(|commit| commit.partition).collect();
            for commits in partitions.into_iter().map(|partition| ledger.commits_in(partition)) {
                for index in (0..commits.len()).filter(|index| commits[*index].time_ms >= change.begin_ms) {
                    let steps = self.steps(ledger, &commits, index);
                    let commit = commits[index];
                    if commit.time_ms <= change.end_ms && commit.author != Author::Consumer {
                        best = best.min(steps.iter().map(Step::undo).max().unwrap_or(Undo::Never));
                        continue;
                    }
                    // The first commit after an unusable offset is taken back with its cause.
                    let has_cause = index > 0 && commits[index - 1].usable_offset().is_none();
                    let is_later = commit.time_ms >= change.end_ms && !has_cause;
                    // The present offsets are one more poll, which may follow the last stored one directly.
                    let may_drop_epoch = self.setup.cluster.is_restricted()
                        && index > 0
                        && commits[index - 1].has_epoch
                        && commits[index - 1].author == Author::OtherTool
                        && !commit.has_epoch;
                    if is_later && (may_drop_epoch || steps.iter().any(|step| step.undo() == Undo::Plain)) {
                        return Undo::Never;
                    }
                }
            }
        }
        best
    }

    /// Whether the last poll before this time may have shown this offset.
    pub(super) fn was_polled_before(&self, place: &Place<'_>, offset: i64, time_ms: i64) -> bool {
        let commits = place.ledger.commits_in(place.partition);
        self.polls(&commits, time_ms)
            .iter()
            .any(|(before, ..)| commits.get(*before).is_some_and(|commit| commit.offset == Some(offset)))
    }

    /// All ways in which the tools may see the commit with this index.
    fn steps(&self, ledger: &Ledger, commits: &[&Commit], index: usize) -> Vec<Step> {
        let commit = commits[index];
        let from = position(&commits[..index]);
        let passed = from.unwrap_or(0)..commit.usable_offset().unwrap_or(0);
        let with_row = |row| Step { row, passed: passed.clone(), members: Members::Unseen };
        if self.is_ours(commit) {
            return vec![with_row(Some(1))];
        }

        let is_polled = self.setup.cluster.is_restricted();
        let mut steps = Vec::new();
        if self.machine == Machine::Laptop && is_polled {
            return rows_between_looks(commits, index).into_iter().map(with_row).collect();
        }
        // The laptop has no recorder, and may not have read the commit before its compaction.
        let may_be_compacted = commit.time_ms + COMPACTION_LAG_MS < self.now_ms;
        if self.machine == Machine::Laptop && self.setup.cluster == ClusterKind::Kafka && may_be_compacted {
            steps.extend(rows_between_looks(commits, index).into_iter().map(with_row));
        }
        if from.is_none() {
            steps.extend(self.first_steps(ledger, commit, &passed));
            return steps;
        }
        // The first commit that a poll finds may be a later one.
        if is_polled && commit.time_ms <= commits[0].time_ms + POLL_GAP_MS {
            steps.extend(self.first_steps(ledger, commit, &passed));
        }

        let sightings = if is_polled { self.polls(commits, commit.time_ms) } else { self.log(commit, index) };
        for (before, after, members) in sightings {
            let is_across_ours = commits[before + 1..=after].iter().any(|commit| self.is_ours(commit));
            if is_across_ours {
                steps.extend([with_row(None), with_row(Some(11))]);
            } else {
                steps.extend(self.classify(ledger, &commits[..=before], commits[after], members));
            }
        }
        steps
    }

    /// The ways in which the tools may see the first commit of a partition.
    fn first_steps(&self, ledger: &Ledger, commit: &Commit, passed: &Range<i64>) -> Vec<Step> {
        let step = |row, members| Step { row, passed: passed.clone(), members };
        let mut rows = Vec::new();
        if self.deliveries(ledger, commit, passed).contains(&Delivery::Miss) {
            rows.push(Some(5));
        }
        let mut earlier = self.changes.iter().filter(|change| change.begin_ms <= commit.time_ms);
        let has_cause = self.has_had_members()
            && earlier.any(|change| is_removal(change) || change.subject.contains("reset"));
        if has_cause || ledger.is_recreated {
            rows.push(Some(6));
            // Our server may have seen where the consumer has begun.
            if self.setup.cluster == ClusterKind::Milepost {
                rows.push(Some(5));
            }
        }
        let is_certain = self.machine == Machine::Team
            && commit.author == Author::Consumer
            && self.is_in_removal(ledger, commit.partition, commit.time_ms);
        if !is_certain {
            rows.extend([None, Some(11)]);
        }

        let mut steps: Vec<Step> = rows.into_iter().map(|row| step(row, Members::Unseen)).collect();
        if has_cause && commit.author != Author::Consumer {
            steps.push(step(Some(8), Members::StoppedInLog));
        }
        steps
    }

    /// Whether a partition that had no offset until this time belongs to the last change, because that was a
    /// removal in its topic or of the whole group, and it had records by then.
    pub(super) fn is_in_removal(&self, ledger: &Ledger, partition: i32, time_ms: i64) -> bool {
        let Some(last) = self.changes.iter().rfind(|change| change.begin_ms <= time_ms) else { return false };
        let had_offset =
            ledger.commits_in(partition).first().is_some_and(|first| first.time_ms <= last.end_ms);
        let had_records = ledger.records_in(partition).any(|record| record.arrived_ms < last.end_ms);
        let was_stopped = self.stays_ms().all(|stay| !stay.contains(&last.end_ms));
        let is_covered = last.moves.iter().any(|row| row.topic == ledger.topic)
            || (was_stopped && last.subject != "delete-offsets" && !last.moves.is_empty());
        self.has_had_members() && is_removal(last) && !had_offset && had_records && is_covered
    }

    /// Whether a recorder or our server keeps the history that the tools on this machine read.
    pub(crate) fn has_recorder(&self) -> bool {
        self.machine == Machine::Team || self.setup.cluster == ClusterKind::Milepost
    }

    pub(super) fn has_had_members(&self) -> bool {
        self.stays_ms().next().is_some()
    }

    /// Finds the rows of the step from the last of the `earlier` commits to `after`.
    fn classify(&self, ledger: &Ledger, earlier: &[&Commit], after: &Commit, members: Members) -> Vec<Step> {
        let before = earlier[earlier.len() - 1];
        let passed = position(earlier).unwrap_or(0)..after.usable_offset().unwrap_or(0);
        let was_usable = before.usable_offset().is_some_and(|offset| offset >= after.log.start);
        let drops_epoch = before.has_epoch && !after.has_epoch;
        let keeps_epoch = after.has_epoch && (before.has_epoch || self.is_ours(before));

        let mut deliveries = self.deliveries(ledger, after, &passed);
        if !was_usable && !has_seen_return(ledger, before, after) {
            deliveries.push(Delivery::Unknown);
        }

        let mut steps = Vec::new();
        for delivery in deliveries {
            let row = if was_usable && after.usable_offset().is_none_or(|offset| offset < passed.start) {
                3
            } else if delivery == Delivery::All && !drops_epoch {
                4
            } else if delivery == Delivery::Miss {
                5
            } else if !was_usable {
                6
            } else if members == Members::Lasting {
                7
            } else if drops_epoch && !self.is_ours(before) {
                8
            } else if members.may_be_tool() {
                9
            } else if keeps_epoch && members == Members::InEitherPoll {
                10
            } else {
                11
            };
            steps.push(Step { row: Some(row), passed: passed.clone(), members });
            if row == 8 && self.may_be_renewed(before.time_ms..after.time_ms) {
                steps.push(Step {
                    row: Some(if members.may_be_tool() { 9 } else { 11 }),
                    passed: passed.clone(),
                    members,
                });
            }
            // Row 6 does not check the return after a loss of one offset, which is often only a marker.
            if row == 6 && before.offset == Some(after.log.start - 1) {
                steps.push(Step { row: Some(11), passed: passed.clone(), members });
            }

            // The recorder does not store the steady commits of a consumer with `assign()`, also if one of
            // them leaves the log. The commit after that one then has no cause.
            if self.has_had_members() {
                continue;
            }
            if after.offset >= before.offset && !drops_epoch && matches!(row, 3 | 11) {
                steps.push(Step { row: None, passed: passed.clone(), members });
            } else if row == 6 && before.offset > before.usable_offset() {
                steps.push(Step { row: Some(11), passed: passed.clone(), members });
            }
        }
        steps
    }

    fn may_be_renewed(&self, period_ms: Range<i64>) -> bool {
        self.is_kept
            || self.changes.iter().any(|change| change.must_stay && period_ms.contains(&change.begin_ms))
    }

    fn is_ours(&self, commit: &Commit) -> bool {
        let Author::Milepost(machine) = commit.author else { return false };
        machine == self.machine || self.setup.cluster == ClusterKind::Milepost
    }

    fn deliveries(&self, ledger: &Ledger, commit: &Commit, passed: &Range<i64>) -> Vec<Delivery> {
        if self.setup.cluster != ClusterKind::Milepost {
            return vec![Delivery::Unknown];
        }
        let has_all =
            passed.clone().all(|offset| ledger.was_fetched(commit.partition, offset, commit.time_ms));
        // The consumers may only have fetched ahead, so their fetches prove nothing about a tool's commit.
        let mut deliveries = match (has_all, commit.author) {
            (true, Author::Consumer) => vec![Delivery::All],
            (true, _) => vec![Delivery::Unknown],
            (false, _) => vec![Delivery::Miss],
        };

        // Without members, only a fetch right before the offsets tells our server that this is no mirror.
        // After a restart of the server, a running consumer's fetches no longer count for its group.
        let has_read_before = ledger.was_fetched(commit.partition, passed.start - 1, commit.time_ms)
            && self.setup.broker_outage.as_ref().is_none_or(|outage| commit.time_ms < outage.start);
        if !self.has_had_members() && !has_read_before && !has_all {
            deliveries.push(Delivery::Unknown);
        }

        // A server that has restarted does not know who was given the records from before.
        let last_read =
            ledger.records_in(commit.partition).filter(|record| record.offset < passed.start).last();
        let age_ms = last_read.map_or(0, |record| record.arrived_ms)..commit.time_ms;
        if self.setup.broker_outage.as_ref().is_some_and(|outage| age_ms.contains(&outage.start)) {
            deliveries.extend([Delivery::Unknown, Delivery::All]);
        }
        deliveries
    }

    fn stays_ms(&self) -> impl Iterator<Item = &Range<i64>> {
        self.ledgers.iter().flat_map(|ledger| ledger.stays_ms.values())
    }

    /// Whether a command may have paused the group in this period. Its guest then replaces the members.
    fn may_be_paused(&self, period_ms: &Range<i64>) -> bool {
        self.changes.iter().any(|change| {
            let is_live = self.stays_ms().any(|stay_ms| stay_ms.contains(&change.begin_ms));
            is_live && change.begin_ms <= period_ms.end && period_ms.start <= change.end_ms + POLL_GAP_MS
        })
    }

    /// Whether the recorder may have restarted between these polls. It then goes on from the offsets that it
    /// has last stored, and knows no member ids.
    fn may_span_restart(&self, polls_ms: Range<i64>) -> bool {
        let outage = self.setup.watcher_outage.as_ref();
        outage.is_some_and(|down| polls_ms.start < down.end && down.start - STORED_WITHIN_MS < polls_ms.end)
    }

    /// What the log shows: the indexes of two commits, and the members.
    fn log(&self, commit: &Commit, index: usize) -> BTreeSet<(usize, usize, Members)> {
        let had_members = self.stays_ms().any(|stay_ms| stay_ms.start <= commit.time_ms);
        let all: &[Members] = if !had_members {
            &[Members::Unseen]
        } else if self.may_be_paused(&(commit.time_ms..commit.time_ms)) {
            match commit.author {
                Author::Milepost(_) => &[Members::BesideGuest, Members::StoppedInLog],
                _ => &[Members::Lasting, Members::BesideGuest, Members::StoppedInLog],
            }
        } else if commit.author == Author::Consumer {
            &[Members::Lasting]
        } else {
            &[Members::StoppedInLog]
        };
        all.iter().map(|members| (index - 1, index, *members)).collect()
    }

    /// The same for each pair of polls between which this time may lie.
    fn polls(&self, commits: &[&Commit], time_ms: i64) -> BTreeSet<(usize, usize, Members)> {
        let seconds = |first_ms: i64, step_ms: i64| {
            let times_ms = (0..).map(move |count| first_ms + count * step_ms);
            let watched = times_ms.filter(|time_ms| self.setup.blind_ms(*time_ms..time_ms + SECOND) == 0);
            watched.take((POLL_GAP_MS / SECOND) as usize)
        };
        let index_at =
            |time_ms| commits.partition_point(|commit| commit.time_ms <= time_ms).saturating_sub(1);

        let mut sightings = BTreeSet::new();
        for first_ms in seconds(time_ms - SECOND, -SECOND) {
            let stop_ms = self.stays_ms().filter(|stay| stay.start <= first_ms).map(|stay| stay.end).max();
            for second_ms in seconds(time_ms, SECOND) {
                let is_close = second_ms - first_ms <= CLOSE_POLLS_MS;
                let must_be_close = stop_ms.is_some_and(|stop_ms| {
                    (POLL_GAP_MS..CLOSELY_POLLED_MS).contains(&(first_ms - stop_ms))
                        && self.setup.blind_ms(stop_ms - POLL_GAP_MS..second_ms) == 0
                });
                if must_be_close && !is_close {
                    break;
                }

                let seen = |stay: &Range<i64>| [first_ms, second_ms].map(|poll_ms| stay.contains(&poll_ms));
                let members = if self.stays_ms().any(|stay| seen(stay) == [true, true]) {
                    Members::Lasting
                } else if self.stays_ms().any(|stay| seen(stay).contains(&true)) {
                    Members::InEitherPoll
                } else if stop_ms.is_some() && is_close {
                    Members::StoppedInClosePolls
                } else {
                    Members::Unseen
                };
                let [before, after] = [first_ms, second_ms].map(index_at);
                sightings.insert((before, after, members));
                if members == Members::Lasting && self.may_span_restart(first_ms..second_ms) {
                    sightings.insert((before, after, Members::InEitherPoll));
                }
                if self.may_be_paused(&(first_ms..second_ms)) {
                    let others = [Members::Lasting, Members::StoppedInClosePolls, Members::Unseen];
                    sightings.extend(others.map(|members| (before, after, members)));
                }
            }
        }
        sightings
    }
}
