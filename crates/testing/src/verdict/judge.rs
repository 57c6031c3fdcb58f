//! Compares the ledger with the logs. A consumer is only blamed for records that are in a log now and belong to no open or aborted
//! transaction.

use std::collections::BTreeSet;
use std::ops::Range;

use milepost_model::{PartitionIndex, TopicId, TopicPartition};

use super::account::{Account, Blamed, NAMED_MAX};
use super::case::{Case, Found};
use super::ledger::{Group, Ledger, Reads};
use super::members::{Protocol, name_of};
use super::{Finding, GroupSummary, Injected, Kind, Mistake, Question, Verdict, words};
use crate::Error;
use crate::ranges::Ranges;

/// The most findings and faults in a verdict.
const LISTED_MAX: usize = 200;
const VERSION: u32 = 1;
/// A group that has come no further for this long has had its time to commit. Automatic commits come every five seconds by default.
const COMMIT_DUE_MS: u64 = 7_000;
/// How long a verdict waits for a member that is out of its group, if nothing else happens.
const AWAY_MS: u64 = 30_000;
/// How often members may time out. A busy machine can cause that once or twice.
const TIMEOUTS_MAX: u64 = 2;
/// How often they may on an overloaded machine, without a commit in between.
const OVERLOADED_TIMEOUTS_MAX: u64 = 9;

/// The topics and groups as they are now.
pub(crate) trait Logs {
    /// The name of a topic and its number of partitions, also if it was deleted.
    fn topic(&self, id: TopicId) -> Option<(&str, usize)>;

    /// The offsets of a log, and its records outside `except`. `None`: the topic was deleted.
    fn records(&mut self, at: TopicPartition, except: &Ranges)
    -> Result<Option<(Range<i64>, Ranges)>, Error>;

    /// The ids of the members that the coordinator has.
    fn members(&mut self, group: &str) -> Result<Vec<String>, Error>;
}

/// What the verdict needs to know of the test.
#[derive(Clone, Copy)]
pub(crate) struct Circumstances<'a> {
    pub(crate) injected: &'a [Injected],
    /// A requested rebalance, a delayed report or a scenario is not over.
    pub(crate) is_playing: bool,
    /// Reports are due also for a topic that has none.
    pub(crate) reports_all: bool,
    pub(crate) time: Time,
}

/// Whether the consumers get more time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Time {
    Running,
    /// The test has waited for them as long as it wants to.
    Up,
}

pub(crate) fn judge(
    ledger: &Ledger,
    logs: &mut dyn Logs,
    test: Circumstances<'_>,
    question: &Question,
) -> Result<Verdict, Error> {
    let mut judge = Judge {
        ledger,
        question,
        is_commit_due: test.time == Time::Up || (!test.is_playing && ledger.idle_ms() >= COMMIT_DUE_MS),
        reports_all: test.reports_all,
        failing: Vec::new(),
        notes: Vec::new(),
        count: 0,
        is_finished: !test.is_playing,
    };
    let mut groups = Vec::new();
    if let Some(why) = &ledger.given_up {
        judge.add(Place::default(), Found::general(Kind::Incomplete, why));
    } else {
        let asked = || ledger.groups.iter().filter(|(name, _)| question.includes(name));
        for (name, group) in asked() {
            groups.push(judge.judge_partitions(logs, name, group)?);
            judge.judge_members(logs, name, group)?;
        }
        if groups.iter().all(|group| group.delivered == 0) {
            let mut claims = asked().flat_map(|(_, group)| group.members.claims.values());
            let mistake = claims.any(|claim| claim.began_at_end.is_some()).then_some(Mistake::StartAtLatest);
            let place = Place { group: question.group.as_deref(), partition: None };
            judge.add(place, Found { mistake, ..Found::general(Kind::NothingConsumed, "") });
        }
    }
    for missed in test.injected.iter().filter(|fault| fault.hits == 0) {
        judge.add(Place::default(), Found::general(Kind::FaultMissed, &missed.fault));
    }
    let passed = judge.failing.is_empty();
    let findings: Vec<_> = judge.failing.into_iter().chain(judge.notes).take(LISTED_MAX).collect();
    let mut verdict = Verdict {
        version: VERSION,
        passed,
        finished: judge.is_finished,
        text: String::new(),
        groups,
        faults: test.injected[test.injected.len().saturating_sub(LISTED_MAX)..].to_vec(),
        omitted_findings: judge.count - findings.len(),
        findings,
    };
    verdict.text = words::of_verdict(&verdict);
    Ok(verdict)
}

/// Names the cause of records that a resting consumer has left unfinished, if it has finished all others.
///
/// A consumer that drops the last records of a log from its buffer never commits past them, so they only look unfinished. The next
/// record would make them lost. A consumer that has merely stopped leaves other records too.
fn blame_drops(group: &Group, findings: &mut [(TopicPartition, Found)]) {
    let mut dropped = Vec::new();
    for (at, found) in findings.iter_mut().filter(|(_, found)| found.kind == Kind::Unfinished) {
        let Some(account) = group.accounts.get(at) else { return };
        let offsets = &found.blamed.offsets;

        // A consumer may stop at a failed record. It then leaves the other partitions too.
        let failed = account.at_risk.get(&Mistake::CommitAfterFailure);
        if failed.is_some_and(|failed| failed.and(offsets).count() > 0) {
            return;
        }
        let Some(mistake) = account.cause_of_drop(offsets) else { return };
        dropped.push((found, mistake));
    }
    for (found, mistake) in dropped {
        found.blame_drop(mistake);
    }
}

/// What a finding is about.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    group: Option<&'a str>,
    partition: Option<(&'a str, i32)>,
}

struct Judge<'a> {
    ledger: &'a Ledger,
    question: &'a Question,
    /// All groups have had their time to commit.
    is_commit_due: bool,
    reports_all: bool,
    failing: Vec<Finding>,
    notes: Vec<Finding>,
    count: usize,
    is_finished: bool,
}

impl<'a> Judge<'a> {
    fn add(&mut self, place: Place<'_>, found: Found) {
        let Found { kind, mistake, is_failure, is_pending, blamed } = found;
        let fails = self.question.fails(kind, is_failure);
        // Time may still remove these.
        self.is_finished &= match kind {
            Kind::Unfinished
            | Kind::NothingConsumed
            | Kind::NoReports
            | Kind::UnreportedTopic
            | Kind::FaultMissed => !fails,
            Kind::Uncommitted | Kind::MemberAway => {
                !fails && (!is_pending || self.question.allow.contains(&kind))
            }
            _ => true,
        };
        self.count += 1;
        let list = if fails { &mut self.failing } else { &mut self.notes };
        if list.len() == LISTED_MAX {
            return;
        }
        let Blamed { offsets, commits, .. } = &blamed;
        let mut finding = Finding {
            kind,
            fails,
            group: place.group.map(str::to_owned),
            topic: place.partition.map(|(topic, _)| topic.to_owned()),
            partition: place.partition.map(|(_, partition)| partition),
            count: offsets.count(),
            offsets: offsets.iter().take(NAMED_MAX).map(|range| (range.start, range.end - 1)).collect(),
            commits: commits.clone(),
            text: String::new(),
            mistake,
        };
        finding.text = words::of_finding(&finding, &blamed);
        list.push(finding);
    }

    fn judge_partitions(
        &mut self,
        logs: &mut dyn Logs,
        name: &str,
        group: &Group,
    ) -> Result<GroupSummary, Error> {
        let processed: u64 = group.accounts.values().map(|account| account.processed.count()).sum();
        let mut summary = GroupSummary {
            group: name.to_owned(),
            delivered: 0,
            processed: (processed > 0).then_some(processed),
        };
        let mut partitions: Vec<_> =
            group.accounts.keys().filter(|at| !group.topics.contains(&at.topic)).copied().collect();
        for &topic in &group.topics {
            let count = logs.topic(topic).map_or(0, |(_, count)| count);
            partitions.extend(
                (0..).take(count).map(|index| TopicPartition { topic, partition: PartitionIndex(index) }),
            );
        }
        let (untouched, mut shared_id) = (Account::default(), None);
        // A framework may read topics of its own, whose records the application never sees.
        let (reported_topics, mut unreported) = (group.reported_topics(), BTreeSet::new());
        let has_committed_next_offset =
            group.accounts.values().any(|account| account.has_committed_next_offset);
        let mut findings = Vec::new();
        for at in partitions {
            let account = group.accounts.get(&at).unwrap_or(&untouched);
            let (reads, shared) = self.reads_of(name, group, at);
            shared_id = shared_id.or(shared);
            summary.delivered += reads.delivered.count();
            let reported = account.reported();
            let has_reports = self.reports_all || reported_topics.contains(&at.topic);
            if processed > 0 && !has_reports && reads.delivered.count() > 0 {
                unreported.insert(at.topic);
            }
            let consumed = if has_reports { &reported } else { &reads.delivered };
            let log = logs.records(at, &consumed.below(account.settled().unwrap_or(0)))?;
            let case = Case {
                account,
                reads: &reads,
                consumed,
                began_at_end: group.members.claims.get(&at).and_then(|claim| claim.began_at_end),
                is_shared: shared.is_some(),
                is_commit_due: self.is_commit_due || group.members.have_gone(),
                has_committed_next_offset,
            };
            findings.extend(case.findings(log).into_iter().map(|found| (at, found)));
        }
        if self.ledger.idle_ms() >= COMMIT_DUE_MS {
            blame_drops(group, &mut findings);
        }
        for (at, mut found) in findings {
            if found.kind == Kind::Uncommitted
                && let Some(reader) = self.unreported_reader(group, at)
            {
                found.blamed.evidence =
                    format!("no consumer is in this group, but the group {reader:?} reads these records");
                found.blamed.advice = Some("use the consumer's group id in the reports");
            }
            let partition = logs.topic(at.topic).map(|(topic, _)| (topic, at.partition.0));
            self.add(Place { group: Some(name), partition }, found);
        }
        let place = Place { group: Some(name), partition: None };
        if let Some(client_id) = shared_id {
            self.add(place, Found::general(Kind::SharedClientId, client_id));
        }
        // Kafka Streams and Faust, which read topics of their own, are known by their assignors.
        let is_failure = self.question.forbid.contains(&Kind::NoReports)
            && group.members.terms.is_none_or(|terms| terms.protocol != Protocol::OwnAssignor);
        for (topic, _) in unreported.into_iter().filter_map(|topic| logs.topic(topic)) {
            self.add(place, Found { is_failure, ..Found::general(Kind::UnreportedTopic, topic) });
        }
        if processed == 0 && !self.reports_all && summary.delivered > 0 {
            self.add(place, Found::general(Kind::NoReports, ""));
        }
        Ok(summary)
    }

    fn judge_members(&mut self, logs: &mut dyn Logs, name: &str, group: &Group) -> Result<(), Error> {
        let (members, place) = (&group.members, Place { group: Some(name), partition: None });
        if let Some(terms) = members.terms.filter(|_| members.timeouts > 0) {
            let is_failure =
                members.clear_timeouts > TIMEOUTS_MAX || members.timeouts_in_a_row > OVERLOADED_TIMEOUTS_MAX;
            let found = Found::general(Kind::LeftGroup, &words::of_timeouts(members.timeouts, terms));
            self.add(place, Found { is_failure, mistake: is_failure.then_some(Mistake::SlowPoll), ..found });
        }
        if members.connected().next().is_none() {
            return Ok(());
        }
        let present: Vec<_> = logs.members(name)?.iter().map(|id| name_of(id)).collect();
        let is_pending = self.ledger.idle_ms() < AWAY_MS;
        if let Some(away) = members.connected().find(|member| !present.iter().any(|id| id == member)) {
            self.add(place, Found { is_pending, ..Found::general(Kind::MemberAway, away) });
        }
        let has_credit = |at| group.accounts.get(&at).is_some_and(|account| account.credit.is_some());
        self.is_finished &= !(is_pending && members.are_returning(self.ledger.now.ms, &has_credit));
        Ok(())
    }

    /// For a group that exists only in reports, the group that reads the partition and reports nothing. NestJS, for one, appends
    /// `-server` to the group id that it is given.
    fn unreported_reader(&self, group: &Group, at: TopicPartition) -> Option<&'a str> {
        if !group.client_ids.is_empty() {
            return None;
        }
        let is_reader = |other: &Group| other.topics.contains(&at.topic) && other.pace.reports == 0;
        self.ledger.groups.iter().find(|(_, other)| is_reader(other)).map(|(name, _)| name.as_str())
    }

    /// The fetches of a group, and a client id among them that another group uses for this partition too.
    fn reads_of(&self, name: &str, group: &Group, at: TopicPartition) -> (Reads, Option<&'a str>) {
        let is_of_another = |client_id: &String| {
            self.ledger.groups.iter().any(|(other_name, other)| {
                let reads_it = other.topics.contains(&at.topic) || other.accounts.contains_key(&at);
                other_name != name && reads_it && other.client_ids.contains(client_id)
            })
        };
        let readers = || self.ledger.reads.get(&at).into_iter().flatten();
        let (mut all, mut shared) = (Reads::default(), None);
        for (client_id, reads) in readers().filter(|(id, _)| group.client_ids.contains(*id)) {
            all.add(reads);
            shared = shared.or_else(|| is_of_another(client_id).then_some(client_id.as_str()));
        }
        // Some applications fetch with one client and commit with another.
        if all.positions.is_none() && group.accounts.contains_key(&at) {
            readers().filter(|(id, _)| !is_of_another(id)).for_each(|(_, reads)| all.add(reads));
        }
        (all, shared)
    }
}
