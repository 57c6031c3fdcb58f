//! Compares the ledger with the logs. A consumer is only blamed for records that are in a log now and belong to no open or aborted
//! transaction.

use milepost_model::{PartitionIndex, TopicId, TopicPartition};

use super::ledger::{Account, Blamed, Group, Ledger, NAMED_MAX, Reads, Way};
use super::{Finding, GroupSummary, Injected, Kind, Question, Verdict, words};
use crate::Error;
use crate::ranges::Ranges;

/// The most findings and faults in a verdict.
const LISTED_MAX: usize = 200;
const VERSION: u32 = 1;

/// The topics as they are now.
pub(crate) trait Logs {
    /// The name of a topic and its number of partitions, also if it was deleted.
    fn topic(&self, id: TopicId) -> Option<(&str, usize)>;

    /// The start of a log, and its records outside `except`. `None`: the topic was deleted.
    fn records(&mut self, at: TopicPartition, except: &Ranges) -> Result<Option<(i64, Ranges)>, Error>;
}

/// The faults of a test.
#[derive(Clone, Copy)]
pub(crate) struct Faults<'a> {
    pub(crate) injected: &'a [Injected],
    /// The number of groups whose requested rebalance is not over.
    pub(crate) rebalancing: usize,
}

pub(crate) fn judge(
    ledger: &Ledger,
    logs: &mut dyn Logs,
    faults: Faults<'_>,
    question: &Question,
) -> Result<Verdict, Error> {
    let mut judge = Judge {
        ledger,
        question,
        failing: Vec::new(),
        notes: Vec::new(),
        count: 0,
        is_finished: faults.rebalancing == 0,
    };
    let mut groups = Vec::new();
    if let Some(why) = &ledger.given_up {
        judge.add(general(Kind::Incomplete, None, why));
    } else {
        for (name, group) in ledger.groups.iter().filter(|(name, _)| question.includes(name)) {
            groups.push(judge.judge_group(logs, name, group)?);
        }
        if groups.iter().all(|group| group.delivered == 0) {
            judge.add(general(Kind::NothingConsumed, question.group.as_deref(), ""));
        }
    }
    for missed in faults.injected.iter().filter(|fault| fault.hits == 0) {
        judge.add(general(Kind::FaultMissed, None, &missed.fault));
    }
    let passed = judge.failing.is_empty();
    let findings: Vec<_> = judge.failing.into_iter().chain(judge.notes).take(LISTED_MAX).collect();
    let mut verdict = Verdict {
        version: VERSION,
        passed,
        finished: judge.is_finished,
        text: String::new(),
        groups,
        faults: faults.injected[faults.injected.len().saturating_sub(LISTED_MAX)..].to_vec(),
        omitted_findings: judge.count - findings.len(),
        findings,
    };
    verdict.text = words::of_verdict(&verdict);
    Ok(verdict)
}

/// A finding that is not about a partition. [`Judge::add`] completes it.
fn general(kind: Kind, group: Option<&str>, detail: &str) -> Finding {
    Finding {
        kind,
        fails: false,
        group: group.map(str::to_owned),
        topic: None,
        partition: None,
        count: 0,
        offsets: Vec::new(),
        commits: Vec::new(),
        text: detail.to_owned(),
    }
}

struct Judge<'a> {
    ledger: &'a Ledger,
    question: &'a Question,
    failing: Vec<Finding>,
    notes: Vec<Finding>,
    count: usize,
    is_finished: bool,
}

impl<'a> Judge<'a> {
    fn add(&mut self, mut finding: Finding) {
        finding.fails = self.question.fails(finding.kind);
        finding.text = words::of_finding(&finding);
        // Time may still remove these.
        self.is_finished &= match finding.kind {
            Kind::Unfinished | Kind::NothingConsumed | Kind::NoReports | Kind::FaultMissed => !finding.fails,
            Kind::Uncommitted => !finding.fails && self.question.allow.contains(&Kind::Uncommitted),
            _ => true,
        };
        self.count += 1;
        let list = if finding.fails { &mut self.failing } else { &mut self.notes };
        if list.len() < LISTED_MAX {
            list.push(finding);
        }
    }

    fn judge_group(&mut self, logs: &mut dyn Logs, name: &str, group: &Group) -> Result<GroupSummary, Error> {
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
        for at in partitions {
            let account = group.accounts.get(&at).unwrap_or(&untouched);
            let (reads, shared) = self.reads_of(name, group, at);
            shared_id = shared_id.or(shared);
            summary.delivered += reads.delivered.count();
            let consumed = if processed > 0 { &account.processed } else { &reads.delivered };
            let log = logs.records(at, &consumed.below(account.committed().unwrap_or(0)))?;
            let case = Case { account, reads: &reads, consumed, is_shared: shared.is_some() };
            for (kind, Blamed { offsets, commits }) in case.findings(log) {
                self.add(Finding {
                    topic: logs.topic(at.topic).map(|(name, _)| name.to_owned()),
                    partition: Some(at.partition.0),
                    count: offsets.count(),
                    offsets: offsets
                        .iter()
                        .take(NAMED_MAX)
                        .map(|range| (range.start, range.end - 1))
                        .collect(),
                    commits,
                    ..general(kind, Some(name), "")
                });
            }
        }
        if let Some(client_id) = shared_id {
            self.add(general(Kind::SharedClientId, Some(name), client_id));
        }
        if processed == 0 && summary.delivered > 0 {
            self.add(general(Kind::NoReports, Some(name), ""));
        }
        Ok(summary)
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

/// A group in one partition.
struct Case<'a> {
    account: &'a Account,
    reads: &'a Reads,
    /// The reported records, or the delivered ones if the group reports nothing.
    consumed: &'a Ranges,
    /// Some of the reads may be those of another group.
    is_shared: bool,
}

impl Case<'_> {
    /// `log` has its start, and the records that are not both consumed and committed.
    fn findings(&self, log: Option<(i64, Ranges)>) -> Vec<(Kind, Blamed)> {
        let Self { account, reads, consumed, is_shared } = *self;
        let (first_fetch, last_fetch) = reads.positions.filter(|_| !is_shared).unzip();
        let (lowest_commit, highest_commit) = account.bounds.unzip();
        let start = [first_fetch, lowest_commit, account.processed.first()].into_iter().flatten().min();
        let start = start.or(reads.positions.map(|(lowest, _)| lowest)).unwrap_or(0);
        let reached = last_fetch.max(highest_commit).unwrap_or(0);
        let (log_start, open) = log.unwrap_or((reached, Ranges::default()));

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

        let plain = |offsets| Blamed { offsets, commits: Vec::new() };
        let mut all = vec![
            (Kind::NeverDelivered, plain(never_delivered)),
            (Kind::NeverProcessed, plain(never_processed)),
            (Kind::CommittedEarly, account.early.clone()),
            (Kind::WentBack, account.back.clone()),
            (Kind::Unfinished, plain(unfinished)),
            (Kind::DeliveredAgain, plain(if is_shared { Ranges::default() } else { reads.again.clone() })),
            (Kind::ProcessedTwice, plain(account.twice.clone())),
            (Kind::Uncommitted, plain(open.and(consumed))),
            (Kind::BeforeStart, plain(before_start)),
            (Kind::DeletedUnread, plain(deleted)),
            (Kind::OffsetLost, account.lost.clone()),
        ];
        all.retain(|(_, found)| found.offsets.count() > 0 || !found.commits.is_empty());
        all
    }

    /// The records below this offset must have been reported. The reports of the last transaction may still be on their way.
    fn reports_due_below(&self) -> i64 {
        let mut newest = self.account.commits.iter().rev();
        match newest.next() {
            Some(last) if last.way == Way::InTransaction => newest.next().map_or(0, |commit| commit.offset),
            Some(last) => last.offset,
            None => self.account.bounds.map_or(0, |(_, highest)| highest),
        }
    }
}
