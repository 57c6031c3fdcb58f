//! Keeps the offsets of chosen groups from expiring, for `milepost ui --keep-offsets`.
//!
//! Each step lists the groups, and fetches the offsets of those that are stopped. That is cheap. It reads
//! `__consumer_offsets` only for a group that has just stopped, whose offsets have changed, or whose expiry
//! comes near. It then renews the offsets if they are due, and restores those that have certainly expired.
//! Both are ordinary changes, with an entry in the log of operations.
//!
//! A *look* at a group is one such read of `__consumer_offsets`, and a *ledger* is the summary of what it has
//! read. Where that topic is hidden, `polled.rs` makes the steps instead.

mod decision;
mod polled;
mod restore;
mod schedule;
mod status;
mod topic_ids;
mod unfinished;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::groups::{self, Commits, GroupListing, ListFilter, Pending};
use milepost_client::{Cluster, Stop, TopicPartition};
use milepost_doctor::retention_ms;
use milepost_kafka_admin::checkup::Checkup;
use milepost_kafka_admin::collect::GROUPS_AT_ONCE;
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::log_reader::LedgerRead;
use milepost_kafka_admin::{counted, gather, shown_name};
use milepost_model::words::format_ms;
use milepost_model::{Offset, Timestamp};

use crate::change::{self, Approval, Options, Request};
use crate::ledger;
use crate::log::{Origin, State};
use crate::state::stable_hash;
use crate::{Error, KeptConnection, Session};
use decision::Decision;
use polled::PolledGroups;
pub use status::RenewalStatus;
use topic_ids::TopicIds;

/// The longest time for one request, unless the user has set another. The next step tries again.
const TIMEOUT: Duration = Duration::from_secs(10);
/// A KIP-848 group can lose old commits at the cluster's first check after its stop, so steps follow each
/// other closely.
const STEP_INTERVAL: Duration = Duration::from_secs(2);
/// After a step, the next one waits this many times as long as its reads took, up to [`REST_MAX`], so that a
/// large cluster is not kept busy.
const REST_FACTOR: u32 = 5;
const REST_MAX: Duration = Duration::from_secs(60);
/// The *short time* is the cluster's retention divided by this, and at most [`SHORT_MS_MAX`]. A group counts
/// as committing for that long after a commit, and a failed write is repeated after half of it.
const SHORT_PART: i64 = 10;
const SHORT_MS_MAX: i64 = 600_000;
/// Each further failure adds half the short time to the wait, up to this many times. The wait grows because
/// each attempt is logged.
const RETRY_STEPS_MAX: i64 = 12;
/// The log is read again after the retention divided by this at the latest, because the cluster's setting may
/// have changed.
const STALE_PART: i64 = 7;
/// The time between two looks at the topics of a running group.
const RUNNING_INTERVAL_MS: i64 = 60_000;
/// The reason in the log of operations, which also marks an operation as the renewer's.
const REASON: &str = "milepost ui --keep-offsets";
/// The time of the next look for a group that needs none.
const NEVER: Timestamp = Timestamp(i64::MAX);

/// What the last steps have seen of a group.
#[derive(Default)]
struct Seen {
    is_running: bool,
    /// A hash of the group's offsets, which shows when they change.
    offsets: u64,
    /// When the group needs the next look, even if nothing changes.
    due: Timestamp,
    /// Whether a consumer without membership commits for the group. A change of its offsets then needs no
    /// look.
    is_committing: bool,
    problem: Option<String>,
    /// How many looks in a row have failed.
    failures: i64,
}

/// The connection to a cluster whose `__consumer_offsets` can be read.
struct Connected<'a> {
    cluster: &'a mut Cluster,
    topic_ids: &'a mut TopicIds,
}

impl Connected<'_> {
    /// Remembers the present id of each topic in which a group has offsets. If an offset expires later, the
    /// id shows whether the topic is still the same, so that the offset can be restored. Brokers before Kafka
    /// 2.8 tell no ids, so nothing is remembered there.
    fn note_topic_ids(
        &mut self,
        topics_by_group: &BTreeMap<String, BTreeSet<Arc<str>>>,
        now: Timestamp,
    ) -> Result<(), Error> {
        let names: BTreeSet<&str> = topics_by_group.values().flatten().map(|topic| &**topic).collect();
        let ids = topic_ids::present_ids(self.cluster, &Vec::from_iter(names))?;
        for (group, topics) in topics_by_group {
            for topic in topics {
                if let Some(id) = ids.get(&**topic) {
                    self.topic_ids.note(group, topic, id, now);
                }
            }
        }
        Ok(())
    }
}

/// How the renewer learns what its groups need.
enum Source {
    Log(TopicIds),
    Polls,
}

/// The result of a write that has not failed.
#[derive(PartialEq, Eq)]
enum Written {
    Done,
    /// A consumer has started meanwhile, and keeps the offsets itself.
    LeftToMembers,
}

/// Keeps the groups of one cluster that [`Session::kept_groups`] names.
pub struct Renewer {
    connection: KeptConnection,
    /// This is `None` after a failure, so that the next step begins as after a restart.
    source: Option<Source>,
    polled: PolledGroups,
    status: RenewalStatus,
    due: Instant,
    kept: KeptGroups,
}

/// What the renewer knows of its groups.
struct KeptGroups {
    session: Session,
    /// Whether the present step may end findings: it restores offsets, or it is the first one, whose renewals
    /// may be late.
    ends_findings: bool,
    /// How long the present step has spent on restores and renewals.
    writing_time: Duration,
    groups: BTreeMap<String, Seen>,
    /// The groups whose last write has yet to be checked in the log, and when it began.
    unverified: BTreeMap<String, Timestamp>,
}

impl Renewer {
    /// Makes a renewer that reports to `status`. The stop of the session should stay unset, so that no signal
    /// cuts a renewal short.
    pub fn new(session: Session, status: RenewalStatus) -> Self {
        let timeout = session.timeout.or(Some(TIMEOUT));
        let kept = KeptGroups {
            session: Session { timeout, ..session },
            ends_findings: true,
            writing_time: Duration::ZERO,
            groups: BTreeMap::new(),
            unverified: BTreeMap::new(),
        };
        let connection = KeptConnection::new(&kept.quiet_session(), TIMEOUT);
        Self {
            connection,
            source: None,
            polled: PolledGroups::default(),
            status,
            due: kept.session.clock.instant(),
            kept,
        }
    }

    /// Repeats the steps until `stop`.
    pub fn run(mut self, stop: &Stop) {
        while self.kept.session.clock.pause_until(self.due, stop) {
            self.step_if_due(stop);
        }
    }

    /// Renews and restores what needs it. A failure becomes the problem in the status.
    pub fn step_if_due(&mut self, stop: &Stop) {
        let clock = self.kept.session.clock.clone();
        let begun = clock.instant();
        if begun < self.due {
            return;
        }

        let problem = match self.connect_and_step(stop) {
            Ok(()) => self.kept.problem_of_groups(),
            Err(error) => {
                self.connection.note_failure();
                self.source = None;
                Some(format!("milepost keeps no offsets: {error}"))
            }
        };
        let is_news = self.status.set_problem(problem.clone());
        if is_news {
            self.kept.session.note(problem.as_deref().unwrap_or("milepost keeps the offsets again"));
        }
        if std::mem::take(&mut self.kept.ends_findings) {
            self.status.outdate_findings();
        }

        // Writes earn no rest, because more offsets have come due meanwhile.
        let reading_time = clock.since(begun).saturating_sub(std::mem::take(&mut self.kept.writing_time));
        self.due = clock.instant() + (reading_time * REST_FACTOR).clamp(STEP_INTERVAL, REST_MAX);
    }

    fn connect_and_step(&mut self, stop: &Stop) -> Result<(), Error> {
        let cluster = self.connection.cluster()?;
        let source = match &mut self.source {
            Some(source) => source,
            None => self.source.insert(self.kept.begin(cluster)?),
        };
        match source {
            Source::Log(topic_ids) => self.kept.step(&mut Connected { cluster, topic_ids }, stop),
            Source::Polls => self.polled.step(&mut self.kept, cluster, stop),
        }
    }
}

impl KeptGroups {
    /// Describes the problem of the first group that has one, and counts the others.
    fn problem_of_groups(&self) -> Option<String> {
        let mut problems = self.groups.iter().filter_map(|(name, seen)| Some((name, seen.problem.as_ref()?)));
        let (name, problem) = problems.next()?;
        let others = match problems.count() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "other group")),
        };
        Some(format!("cannot keep the offsets of {}{others}: {problem}", shown_name(name)))
    }

    /// Returns a session that drops its notes, because the steps would repeat them every few seconds.
    fn quiet_session(&self) -> Session {
        self.session.with_notes().0
    }

    /// Chooses the source. With the log, it checks the renewals that an earlier process or step has left
    /// unverified.
    fn begin(&self, cluster: &mut Cluster) -> Result<Source, Error> {
        if let Err(error) = ledger::shared(&self.session, cluster).reader.check_readable(cluster) {
            let problem = format!("__consumer_offsets cannot be read: {error}");
            // An outage passes, and is no reason to take the risk.
            if !offsets_log::is_hidden(&error) {
                return Err(Error::Failed(problem));
            }
            if self.session.may_renew_without_log {
                return Ok(Source::Polls);
            }
            return Err(Error::Failed(format!(
                "{problem}; without it, a renewal can overwrite somebody's move unnoticed; get Read on that topic, \
                 or accept this with --record --risk-overwriting-moves"
            )));
        }

        let session = self.quiet_session();
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        unfinished::check(&session, cluster, &self.unverified)?;
        TopicIds::load(&self.session, cluster_id.as_deref().unwrap_or_default()).map(Source::Log)
    }

    /// Lists the kept groups once, and renews or restores the offsets that need it.
    fn step(&mut self, connected: &mut Connected<'_>, stop: &Stop) -> Result<(), Error> {
        if !self.unverified.is_empty() {
            unfinished::check(&self.quiet_session(), connected.cluster, &self.unverified)?;
            self.unverified.clear();
        }
        let listed = groups::list(connected.cluster, &ListFilter::default())?;

        // A group whose offsets have all expired is no longer listed, so the remembered groups count too, as
        // stopped ones.
        let mut is_running: BTreeMap<String, bool> =
            connected.topic_ids.groups().map(|name| (name.clone(), false)).collect();
        for (name, group) in &listed.groups {
            is_running.insert(name.clone(), has_members(group));
        }
        is_running.retain(|name, _| self.session.keeps_offsets_of(name));
        self.groups.retain(|name, _| is_running.contains_key(name));

        let due_groups = self.find_due_groups(connected, &is_running)?;
        // A failure to save the ids must not prevent the renewals, so it is reported after them.
        let saved = connected.topic_ids.save();
        for chunk in due_groups.chunks(GROUPS_AT_ONCE) {
            self.look(connected, chunk, stop)?;
        }
        saved.map_err(|why| {
            Error::Failed(format!("it renews them, but cannot restore any after a restart: {why}"))
        })?;
        self.quiet_session().fail(listed.refused)
    }

    /// Fetches the offsets of the groups, and notes the ids of their topics. Returns the stopped groups that
    /// need a look at `__consumer_offsets`. `is_running` has each kept group, and whether it has members.
    fn find_due_groups(
        &mut self,
        connected: &mut Connected<'_>,
        is_running: &BTreeMap<String, bool>,
    ) -> Result<Vec<String>, Error> {
        let now = self.session.clock.now();
        // The offsets of a group that keeps running are fetched only now and then, to learn its topics.
        let can_wait = |name: &String| {
            is_running[name] && self.groups.get(name).is_some_and(|seen| seen.is_running && seen.due > now)
        };
        let names: Vec<&str> = is_running.keys().filter(|name| !can_wait(name)).map(String::as_str).collect();

        let mut due_groups = Vec::new();
        let mut topics_by_group: BTreeMap<String, BTreeSet<Arc<str>>> = BTreeMap::new();
        for chunk in names.chunks(GROUPS_AT_ONCE) {
            for (name, commits) in groups::committed(connected.cluster, chunk, Pending::Passed)? {
                let seen = self.groups.entry(name.clone()).or_default();
                let commits = match commits {
                    Ok(commits) => commits,
                    Err(error) => {
                        *seen = Seen { problem: Some(error.to_string()), ..Seen::default() };
                        continue;
                    }
                };

                let offsets = hash_of(&commits);
                let was_running = seen.is_running;
                let was_moved = seen.offsets != offsets && !seen.is_committing;
                seen.offsets = offsets;
                seen.is_running = is_running[&name];
                if seen.is_running {
                    // A group that has just started may have its first offsets in a moment.
                    seen.due = if commits.is_empty() { now } else { now.plus_ms(RUNNING_INTERVAL_MS) };
                    seen.is_committing = false;
                    seen.problem = None;
                } else if was_running || was_moved || seen.due <= now {
                    seen.due = now;
                    due_groups.push(name.clone());
                } else {
                    continue;
                }
                topics_by_group.insert(name, commits.into_keys().map(|partition| partition.topic).collect());
            }
        }

        connected.note_topic_ids(&topics_by_group, now)?;
        Ok(due_groups)
    }

    /// Reads the records of these stopped groups in `__consumer_offsets`, keeps their offsets, and schedules
    /// the next look at each.
    fn look(&mut self, connected: &mut Connected<'_>, names: &[String], stop: &Stop) -> Result<(), Error> {
        let session = self.quiet_session();
        let (mut checkup, history) = ledger::with_commits(&session, connected.cluster, names)?;
        // Retention may pass an offset at any time, so a renewal cannot wait for the later expiry.
        checkup.facts.cluster.retention_within_log_ms = None;
        // The right may have been withdrawn, or a new cluster turns out to hide the topic. The next step then
        // begins anew.
        if history.whole.is_empty() {
            ledger::shared(&session, connected.cluster).reader.check_readable(connected.cluster)?;
        }
        let Some(cluster_ms) = checkup.facts.cluster.offsets_retention_ms else {
            return Err(Error::Failed(
                "the cluster does not tell offsets.retention.minutes; get DescribeConfigs on the cluster, or set offsets_retention in the profile".to_owned(),
            ));
        };

        let short_ms = (cluster_ms / SHORT_PART).min(SHORT_MS_MAX);
        for name in names {
            if stop.is_set() {
                break;
            }

            // A consumer without membership keeps its offsets by its own commits, and a renewal could
            // overwrite one of them.
            let now = session.clock.now();
            let is_committing = history.ledger.is_committing(name, now.plus_ms(-short_ms));
            let next_look = if is_committing {
                Ok(now.plus_ms(short_ms))
            } else {
                let begun = session.clock.instant();
                let next_look = self.keep(connected, name, &checkup, &history, cluster_ms);
                self.writing_time += session.clock.since(begun);
                next_look
            };

            let seen = self.groups.entry(name.clone()).or_default();
            seen.is_committing = is_committing;
            match next_look {
                Ok(due) => {
                    seen.failures = 0;
                    seen.problem = None;
                    seen.due = due;
                }
                Err(error) => {
                    seen.failures = (seen.failures + 1).min(RETRY_STEPS_MAX);
                    seen.problem = Some(error.to_string());
                    seen.due = now.plus_ms(short_ms / 2 * seen.failures);
                }
            }
            // The cluster's retention may change, so even a group with nothing due gets another look.
            seen.due = seen.due.min(now.plus_ms(cluster_ms / STALE_PART));
        }
        Ok(())
    }

    /// Restores the expired offsets of a group, or renews those that are due. Returns when the group needs
    /// the next look.
    fn keep(
        &mut self,
        connected: &mut Connected<'_>,
        name: &str,
        checkup: &Checkup,
        history: &LedgerRead,
        cluster_ms: i64,
    ) -> Result<Timestamp, Error> {
        // The facts lack a group whose offsets have all expired.
        let group = checkup.facts.groups.iter().find(|group| group.group == name);
        if let Some(group) = group {
            match group.members {
                Some(0) => {}
                // A consumer has started since the listing, and keeps the offsets itself.
                Some(_) => return Ok(NEVER),
                None => return Err(unseen_error(checkup)),
            }
        }
        let is_log_read =
            checkup.offsets_topic().is_some_and(|topic| history.whole.contains(&topic.partition_of(name)));
        let may_be_left_out = history.ledger.is_full() && history.ledger.commits(name).next().is_none();
        if !is_log_read || may_be_left_out {
            return Err(unseen_error(checkup));
        }

        let group_retention_ms = match group {
            Some(group) => retention_ms(&checkup.facts, group),
            None => Some(cluster_ms),
        };
        let expired = match group_retention_ms {
            Some(retention_ms) => history.ledger.expired(name, retention_ms),
            None => BTreeMap::new(),
        };
        let restored = self.restore(connected, name, &expired);
        // A restore outdates the facts, so the next step looks at the group again.
        if matches!(restored, Ok(true)) {
            return Ok(self.session.clock.now());
        }
        // The group is gone, and has nothing that could be restored.
        let Some(group) = group else {
            restored?;
            connected.topic_ids.forget(name);
            return Ok(NEVER);
        };

        // The other offsets must not expire because one cannot be restored, so that error is returned only
        // after the renewal.
        let due = match decision::decide(&checkup.facts, group, self.session.clock.now()) {
            Decision::Nothing => NEVER,
            Decision::WaitUntil(due) => due,
            Decision::Unknown => return Err(unseen_error(checkup)),
            Decision::Renew { lifetime_ms, needs_retention_time } => {
                let request = Request::Renew { group: name.to_owned(), lifetime_ms, needs_retention_time };
                // A renewal needs no snapshot: it moves nothing, and its operation has the offsets.
                let options = Options { no_snapshot: true, ..Options::default() };
                let done = format!("renewed its offsets for {}", format_ms(lifetime_ms));
                self.write(connected.cluster, name, request, options, &done)?;
                // The next look comes before the last third of the new lifetime, in which the next renewal is
                // due.
                self.session.clock.now().plus_ms(lifetime_ms / 2)
            }
        };
        restored?;
        Ok(due)
    }

    /// Restores those of the `expired` offsets that need no person. Returns whether there were any.
    fn restore(
        &mut self,
        connected: &mut Connected<'_>,
        name: &str,
        expired: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<bool, Error> {
        let session = self.quiet_session();
        let topics = restore::restorable(&session, connected.cluster, connected.topic_ids, name, expired)?;
        if topics.is_empty() {
            return Ok(false);
        }

        let done = format!("restored {}, which had expired", counted(topics.len(), "offset"));
        let options = Options { topics, ..Options::default() };
        self.write(connected.cluster, name, Request::RestoreExpired(name.to_owned()), options, &done)?;
        self.ends_findings = true;
        Ok(true)
    }

    /// Makes a change to a group, and notes the text `done` if it succeeds. A failure is no error if the
    /// group has members by then.
    fn write(
        &mut self,
        cluster: &mut Cluster,
        name: &str,
        request: Request,
        options: Options,
        done: &str,
    ) -> Result<Written, Error> {
        let Err(error) = self.plan_and_apply(name, request, options) else {
            self.session.note(&format!("{}: {done}", shown_name(name)));
            return Ok(Written::Done);
        };

        let has_members = gather::group(cluster, name)?.has_members();
        if has_members { Ok(Written::LeftToMembers) } else { Err(error) }
    }

    /// Applies a request without asking. If the write could not be checked in `__consumer_offsets`, the next
    /// step makes up for that.
    fn plan_and_apply(&mut self, name: &str, request: Request, options: Options) -> Result<(), Error> {
        let session = self.quiet_session();
        let options = Options { is_unattended: true, ..options };
        let approval = Approval { user: None, origin: Origin::Page, reason: Some(REASON.to_owned()) };

        let began = session.clock.now();
        let outcome = change::plan(&session, request, &options)?.apply(approval, &mut |_| {})?;
        if outcome.report.has_unverified_expiry && outcome.state != State::Unchanged {
            self.unverified.insert(name.to_owned(), began);
        }
        session.fail(outcome.report.errors)
    }
}

fn has_members(group: &GroupListing) -> bool {
    group.state.as_deref().is_some_and(|state| !matches!(state, "Empty" | "Dead"))
}

/// Says why the expiry of a group is unknown: the first thing that could not be read, or else a missing
/// commit.
fn unseen_error(checkup: &Checkup) -> Error {
    Error::Failed(match checkup.unseen().into_iter().next() {
        Some(reason) => reason.message,
        None => "__consumer_offsets lacks a commit of the group".to_owned(),
    })
}

/// Hashes the partitions and commits of a group, so that a step notices a change without keeping them.
fn hash_of(commits: &Commits) -> u64 {
    let mut hash = 0;
    for (partition, commit) in commits {
        hash = stable_hash([format!("{hash} {partition} {:?}", commit.as_ref().ok()).as_str()]);
    }
    hash
}
