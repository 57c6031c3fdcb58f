//! Keeps the offsets of chosen groups from expiring, for `milepost ui --keep-offsets`.
//!
//! Each step lists the groups, and fetches the offsets of those that are stopped. That is cheap. It reads `__consumer_offsets` only
//! for a group that has just stopped, whose offsets have changed, or whose expiry comes near. It then renews the offsets if they are
//! due, and restores those that have certainly expired. Both are ordinary changes, with an entry in the log of operations.

mod decision;
mod restore;
mod status;
mod topic_ids;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::groups::{self, Commits, ListFilter, Pending};
use milepost_client::{Cluster, Stop, TopicPartition};
use milepost_doctor::{GroupFacts, retention_ms, span};
use milepost_kafka_admin::checkup::Checkup;
use milepost_kafka_admin::collect::GROUPS_AT_ONCE;
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::{counted, gather, shown_name};
use milepost_model::{Offset, Timestamp};

use crate::change::{self, Approval, Options, Request};
use crate::ledger::{self, History};
use crate::log::{Origin, State};
use crate::state::stable_hash;
use crate::{Error, Session, clock};
use decision::Decision;
pub use status::RenewalStatus;
use topic_ids::TopicIds;

/// The longest time for one request, unless the user has set another. The next step tries again.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A KIP-848 group can lose old commits at the cluster's first check after its stop, so steps follow each other closely.
const STEP_INTERVAL: Duration = Duration::from_secs(2);
/// After a step, the next one waits this many times as long as its reads took, up to [`REST_MAX`], so that a large cluster is not kept busy.
const REST_FACTOR: u32 = 5;
const REST_MAX: Duration = Duration::from_secs(60);
/// This part (one nth) of the retention is a short time, but no more than [`SHORT_MS_MAX`]. A group counts as committing for that
/// long, and a failed write is repeated after half of it.
const SHORT_PART: i64 = 10;
const SHORT_MS_MAX: i64 = 600_000;
/// Each further failure adds that time to the wait, up to this many times, because each attempt is logged.
const RETRY_STEPS_MAX: i64 = 12;
/// The log is read again after this part of the retention, because the cluster's setting may have changed.
const STALE_PART: i64 = 7;
/// The time between two looks at the topics of a running group.
const RUNNING_INTERVAL_MS: i64 = 60_000;
const REASON: &str = "milepost ui --keep-offsets";

/// What the last steps have seen of a group.
#[derive(Default)]
struct Seen {
    is_running: bool,
    /// A hash of its offsets.
    offsets: u64,
    /// When it needs the next look, even if nothing changes.
    due: Timestamp,
    /// Whether a consumer without membership commits for it. Its changes then need no look.
    is_committing: bool,
    problem: Option<String>,
    /// How many looks in a row have failed.
    failures: i64,
}

/// The connection to a cluster whose `__consumer_offsets` can be read.
struct Connected {
    cluster: Cluster,
    topic_ids: TopicIds,
}

/// Keeps the groups of one cluster that [`Session::kept_groups`] names.
pub struct Renewer {
    session: Session,
    status: RenewalStatus,
    /// Whether the present step may end findings: it restores offsets, or it is the first one, whose renewals may be late.
    ends_findings: bool,
    /// How long the present step has spent on restores and renewals.
    writing_time: Duration,
    groups: BTreeMap<String, Seen>,
    /// The groups whose last write has yet to be checked in the log, and when it began.
    unverified: BTreeMap<String, Timestamp>,
}

impl Renewer {
    /// The stop of the session should stay unset, so that no signal cuts a renewal short.
    pub fn new(session: Session, status: RenewalStatus) -> Self {
        let timeout = session.timeout.or(Some(TIMEOUT));
        Self {
            session: Session { timeout, ..session },
            status,
            ends_findings: true,
            writing_time: Duration::ZERO,
            groups: BTreeMap::new(),
            unverified: BTreeMap::new(),
        }
    }

    /// Works until `stop`. A failure becomes its problem, and the next step tries again.
    pub fn run(mut self, stop: &Stop) {
        let mut connected = None;
        loop {
            let begun = Instant::now();
            let problem = match self.step(&mut connected, stop) {
                Ok(()) => self.problem_of_groups(),
                Err(error) => {
                    connected = None;
                    Some(format!("milepost keeps no offsets: {error}"))
                }
            };
            if self.status.set_problem(problem.clone()) {
                self.session.note(problem.as_deref().unwrap_or("milepost keeps the offsets again"));
            }
            if std::mem::take(&mut self.ends_findings) {
                self.status.outdate_findings();
            }

            // Writes earn no rest, because more offsets have come due meanwhile.
            let reading_time = begun.elapsed().saturating_sub(std::mem::take(&mut self.writing_time));
            let rest = (reading_time * REST_FACTOR).clamp(STEP_INTERVAL, REST_MAX);
            if !clock::pause_until(Instant::now() + rest, stop) {
                return;
            }
        }
    }

    fn problem_of_groups(&self) -> Option<String> {
        let mut problems = self.groups.iter().filter_map(|(name, seen)| Some((name, seen.problem.as_ref()?)));
        let (name, problem) = problems.next()?;
        let others = match problems.count() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "other group")),
        };
        Some(format!("cannot keep the offsets of {}{others}: {problem}", shown_name(name)))
    }

    fn connect(&self) -> Result<Connected, Error> {
        let session = self.session.with_notes().0;
        let mut cluster = session.connect()?;
        offsets_log::check_readable(&mut cluster).map_err(|error| {
            Error::Failed(format!(
                "only __consumer_offsets shows when they expire, and it cannot be read: {error}"
            ))
        })?;
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        unfinished::check(&session, &mut cluster, &self.unverified)?;
        let topic_ids = TopicIds::load(&self.session, cluster_id.as_deref().unwrap_or_default())?;
        Ok(Connected { cluster, topic_ids })
    }

    fn step(&mut self, connected: &mut Option<Connected>, stop: &Stop) -> Result<(), Error> {
        let connected = match connected {
            Some(connected) => connected,
            None => connected.insert(self.connect()?),
        };
        if !self.unverified.is_empty() {
            unfinished::check(&self.session.with_notes().0, &mut connected.cluster, &self.unverified)?;
            self.unverified.clear();
        }
        let listed = groups::list(&mut connected.cluster, &ListFilter::default())?;

        // A group whose offsets have all expired is no longer listed.
        let mut running: BTreeMap<String, bool> =
            connected.topic_ids.groups().map(|name| (name.clone(), false)).collect();
        for (name, group) in &listed.groups {
            running.insert(
                name.clone(),
                group.state.as_deref().is_some_and(|state| !matches!(state, "Empty" | "Dead")),
            );
        }
        running.retain(|name, _| self.session.keeps_offsets_of(name));
        self.groups.retain(|name, _| running.contains_key(name));

        let wanted = self.find_wanted(connected, &running)?;
        let saved = connected.topic_ids.save();
        for part in wanted.chunks(GROUPS_AT_ONCE) {
            self.look(connected, part, stop)?;
        }
        saved.map_err(|why| {
            Error::Failed(format!("it renews them, but cannot restore any after a restart: {why}"))
        })?;
        self.session.with_notes().0.fail(listed.refused)
    }

    /// Fetches offsets, and notes their topics. Returns the stopped groups that need a look at the log.
    fn find_wanted(
        &mut self,
        connected: &mut Connected,
        running: &BTreeMap<String, bool>,
    ) -> Result<Vec<String>, Error> {
        let now = clock::now();
        let needs_fetch = |name: &&String| {
            !running[*name] || self.groups.get(*name).is_none_or(|seen| !seen.is_running || seen.due <= now)
        };
        let names: Vec<&str> = running.keys().filter(needs_fetch).map(String::as_str).collect();

        let mut wanted = Vec::new();
        let mut topics: BTreeMap<String, BTreeSet<Arc<str>>> = BTreeMap::new();
        for part in names.chunks(GROUPS_AT_ONCE) {
            for (name, commits) in groups::committed(&mut connected.cluster, part, Pending::Passed)? {
                let seen = self.groups.entry(name.clone()).or_default();
                let commits = match commits {
                    Ok(commits) => commits,
                    Err(error) => {
                        *seen = Seen { problem: Some(error.to_string()), ..Seen::default() };
                        continue;
                    }
                };
                let offsets = hash_of(&commits);
                let has_changed = seen.is_running || (seen.offsets != offsets && !seen.is_committing);
                seen.offsets = offsets;
                seen.is_running = running[&name];
                if seen.is_running {
                    // A group that has just started may have its first offsets in a moment.
                    seen.due = if commits.is_empty() { now } else { now.plus_ms(RUNNING_INTERVAL_MS) };
                    seen.is_committing = false;
                    seen.problem = None;
                } else if has_changed || seen.due <= now {
                    seen.due = now;
                    wanted.push(name.clone());
                } else {
                    continue;
                }
                topics.insert(name, commits.into_keys().map(|partition| partition.topic).collect());
            }
        }

        let names: BTreeSet<&str> = topics.values().flatten().map(|topic| &**topic).collect();
        let ids = topic_ids::present_ids(&mut connected.cluster, &Vec::from_iter(names))?;
        for (group, topics) in &topics {
            for (topic, id) in topics.iter().filter_map(|topic| ids.get_key_value(&**topic)) {
                connected.topic_ids.note(group, topic, id, now);
            }
        }
        Ok(wanted)
    }

    fn look(&mut self, connected: &mut Connected, names: &[String], stop: &Stop) -> Result<(), Error> {
        let session = self.session.with_notes().0;
        let (checkup, history) =
            ledger::with_ledger(&session, &mut connected.cluster, names, Ledger::tracing(names.to_vec()))?;
        let Some(cluster_ms) = checkup.facts.cluster.offsets_retention_ms else {
            return Err(Error::Failed("the cluster does not tell offsets.retention.minutes; reading it needs DescribeConfigs on the cluster".to_owned()));
        };

        let short_ms = (cluster_ms / SHORT_PART).min(SHORT_MS_MAX);
        for name in names.iter().take_while(|_| !stop.is_set()) {
            let now = clock::now();
            let is_committing = history.ledger.is_committing(name, now.plus_ms(-short_ms));
            let kept = if is_committing {
                Ok(now.plus_ms(short_ms))
            } else {
                let begun = Instant::now();
                let kept = self.keep(connected, name, &checkup, &history, cluster_ms);
                self.writing_time += begun.elapsed();
                kept
            };

            let seen = self.groups.entry(name.clone()).or_default();
            seen.is_committing = is_committing;
            seen.failures = if kept.is_ok() { 0 } else { (seen.failures + 1).min(RETRY_STEPS_MAX) };
            let due = kept.as_ref().map_or(now.plus_ms(short_ms / 2 * seen.failures), |due| *due);
            seen.due = due.min(now.plus_ms(cluster_ms / STALE_PART));
            seen.problem = kept.err().map(|error| error.to_string());
        }
        Ok(())
    }

    /// Does what a group needs now. Returns when it needs the next look.
    fn keep(
        &mut self,
        connected: &mut Connected,
        name: &str,
        checkup: &Checkup,
        history: &History,
        cluster_ms: i64,
    ) -> Result<Timestamp, Error> {
        let never = Timestamp(i64::MAX);
        let group = checkup.facts.groups.iter().find(|group| group.group == name);
        let is_read =
            checkup.offsets_topic().is_some_and(|topic| history.whole.contains(&topic.partition_of(name)));
        let unseen = || {
            checkup.unseen().into_iter().next().map_or_else(
                || "__consumer_offsets lacks a commit of the group".to_owned(),
                |reason| reason.message,
            )
        };
        if group.is_some_and(|group| group.members.is_some_and(|members| members > 0)) {
            return Ok(never);
        }
        if !is_read || group.is_some_and(|group| group.members.is_none()) {
            return Err(Error::Failed(unseen()));
        }

        let retention_ms =
            group.map_or(Some(cluster_ms), |group: &GroupFacts| retention_ms(&checkup.facts, group));
        let expired =
            retention_ms.map(|retention_ms| history.ledger.expired(name, retention_ms)).unwrap_or_default();
        let restored = self.restore(connected, name, &expired);
        if matches!(restored, Ok(true)) {
            return Ok(clock::now());
        }
        let Some(group) = group else {
            restored?;
            connected.topic_ids.forget(name);
            return Ok(never);
        };

        // The other offsets must not expire because one cannot be restored.
        let due = match decision::decide(&checkup.facts, group, clock::now()) {
            Decision::Nothing => never,
            Decision::WaitUntil(due) => due,
            Decision::Unknown => return Err(Error::Failed(unseen())),
            Decision::Renew { lifetime_ms, needs_retention_time } => {
                let request = Request::Renew { group: name.to_owned(), lifetime_ms, needs_retention_time };
                // A renewal moves nothing, and its operation has the offsets.
                let options = Options { no_snapshot: true, ..Options::default() };
                let done = format!("renewed its offsets for {}", span(lifetime_ms));
                self.write(&mut connected.cluster, name, request, options, &done)?;
                clock::now().plus_ms(lifetime_ms / 2)
            }
        };
        restored?;
        Ok(due)
    }

    /// Restores those of the `expired` offsets that need no person. Returns whether there were any.
    fn restore(
        &mut self,
        connected: &mut Connected,
        name: &str,
        expired: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<bool, Error> {
        let session = self.session.with_notes().0;
        let topics =
            restore::restorable(&session, &mut connected.cluster, &connected.topic_ids, name, expired)?;
        if topics.is_empty() {
            return Ok(false);
        }

        let done = format!("restored {}, which had expired", counted(topics.len(), "offset"));
        let options = Options { topics, ..Options::default() };
        self.write(&mut connected.cluster, name, Request::RestoreExpired(name.to_owned()), options, &done)?;
        self.ends_findings = true;
        Ok(true)
    }

    fn write(
        &mut self,
        cluster: &mut Cluster,
        name: &str,
        request: Request,
        options: Options,
        done: &str,
    ) -> Result<(), Error> {
        let session = self.session.with_notes().0;
        let options = Options { is_unattended: true, ..options };
        let approval = Approval { user: None, origin: Origin::Page, reason: Some(REASON.to_owned()) };
        let began = clock::now();
        let written = change::plan(&session, request, &options).and_then(|prepared| {
            let outcome = prepared.apply(approval, &mut |_| {})?;
            if outcome.report.has_unverified_expiry && outcome.state != State::Unchanged {
                self.unverified.insert(name.to_owned(), began);
            }
            session.fail(outcome.report.errors)
        });

        match written {
            Ok(()) => self.session.note(&format!("{}: {done}", shown_name(name))),
            // A consumer that has started meanwhile keeps the offsets itself.
            Err(_)
                if gather::group(cluster, name)?.known().is_some_and(|group| !group.members.is_empty()) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn hash_of(commits: &Commits) -> u64 {
    let mut hash = 0;
    for (partition, commit) in commits {
        hash = stable_hash([format!("{hash} {partition} {:?}", commit.as_ref().ok()).as_str()]);
    }
    hash
}
