//! Decides how the commit of a plan keeps its offsets from expiring, and finds when they will expire.
//!
//! Kafka has three clocks for an unused offset. In a classic group that has had members, the time counts from
//! when the last one left, and a later commit does not restart it. In any other group, it counts from the
//! commit. A commit with a retention time replaces both clocks until the next commit for its partition, but
//! cannot have a leader epoch.
//!
//! So a renewal sends a retention time only for such a classic group, and any plan sends one if it would
//! otherwise cut one short, or if its offsets would soon expire. The deadline is far away, because in a quiet
//! partition it also passes while the group runs. The offset would then expire at the shortest stop, which it
//! survives without a renewal.
//!
//! Without `__consumer_offsets`, an offset without a leader epoch may have any retention time. The plan then
//! carries over the one that this machine has set, or else sends a year. A renewal sends its far deadline.
//!
//! A *ledger* is a summary of the records that were read from `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::{self, GroupDescription, Retention};
use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_doctor::{CommitFacts, GroupKind, KAFKAS_DEFAULT_MS, NEAR_PART};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::ledger::Ledger;
use milepost_kafka_admin::plan::{Deletion, Expiry, OffsetPlan, Presence};
use milepost_kafka_admin::{GroupFacts, Reason, checkup, counted, shown_name};
use milepost_model::Timestamp;
use milepost_model::words::format_ms;

use super::kept::{self, FOREVER_MS};
use super::outlook::{self, Expiries};
use super::stopped::StoppedGroups;
use crate::log::OwnCommits;
use crate::recorded::stops::{self, OUTLIVED_AFTER_MS, PolledStop};
use crate::{Code, Error, Remark, Session, snapshots};

/// Who decides whether the commit of a plan has a retention time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    /// Each plan gets a retention time if it needs one.
    Automatic,
    /// The user has decided, with `group retention`.
    ByUser,
}

/// What decides when the offsets of a stopped group expire.
struct Clocks<'a> {
    now: Timestamp,
    /// The retention of the group's offsets; `None` if the cluster does not tell.
    retention_ms: Option<i64>,
    /// Whether the time counts from when the group became empty.
    counts_from_stop: bool,
    /// The group's records in `__consumer_offsets`, or why they cannot be read.
    log: Result<&'a Ledger, &'a Reason>,
    unread_deadline: Option<UnreadDeadline>,
    polled_stop: Option<PolledStop>,
}

/// A deadline that the offsets may have, and that `__consumer_offsets` would show.
#[derive(Clone, Copy)]
enum UnreadDeadline {
    /// This machine has set it.
    Own(Timestamp),
    Unknown,
}

/// Gives the plans of stopped groups the retention time that they need, and returns when their offsets will
/// expire. `groups` has the group of each plan.
pub(super) fn settle(
    session: &Session,
    cluster: &mut Cluster,
    stopped: &StoppedGroups,
    retentions: &BTreeMap<String, Retention>,
    plans: &mut [OffsetPlan],
    groups: &[GroupFacts],
    choice: Choice,
) -> Result<BTreeMap<String, Expiries>, Error> {
    let mut concerned = Vec::new();
    for (plan, group) in plans.iter_mut().zip(groups) {
        let commits_offsets = plan.share.is_none() && plan.written().next().is_some();
        if !commits_offsets {
            continue;
        }
        let Some(description) = stopped.descriptions.get(&plan.group) else {
            refuse_renewal_of_unknown_kind(plan)?;
            continue;
        };
        let unwritten = unwritten_offsets(plan, group);
        let may_be_kept = plan.kept_until.is_some() || may_have_own_expiry(plan);
        // In all other cases a plain commit keeps the offsets for the cluster's whole retention, so there is
        // nothing to decide.
        if plan.is_renewal() || counts_from_stop(plan, description) || may_be_kept || !unwritten.is_empty() {
            concerned.push((plan, description, unwritten, group));
        }
    }
    let mut expiries = BTreeMap::new();
    if concerned.is_empty() {
        return Ok(expiries);
    }

    let with_old_records: BTreeSet<String> = concerned
        .iter()
        .filter(|(plan, description, unwritten, _)| {
            !stopped.has_all_records && needs_old_records(plan, description, unwritten, &stopped.recent)
        })
        .map(|(plan, ..)| plan.group.clone())
        .collect();
    let whole_log = match &stopped.unseen {
        // If even the recent records could not be read, a longer read is not worth trying.
        Some(reason) => Err(reason.clone()),
        None => snapshots::read_commits(session, cluster, &with_old_records)?,
    };

    let own_commits = if whole_log.is_err() {
        Some(OwnCommits::read(session, cluster, concerned.iter().map(|(plan, ..)| &plan.group))?)
    } else {
        None
    };

    let mut polled_stops = BTreeMap::new();
    if whole_log.is_err() && !with_old_records.is_empty() {
        let mut undated = Vec::new();
        let mut to_estimate = BTreeSet::new();
        for (plan, description, _, group) in &concerned {
            if with_old_records.contains(&plan.group) {
                undated.push(*group);
            }
            // Any other plan sends a retention time, or its offsets count from the commit.
            if choice == Choice::Automatic && !plan.is_renewal() && counts_from_stop(plan, description) {
                to_estimate.insert(group.group.as_str());
            }
        }
        let since = session.clock.now().plus_ms(-longest_ms(retentions) - OUTLIVED_AFTER_MS);
        match stops::read(session, cluster, &undated, &to_estimate, since) {
            Ok(stops) => polled_stops = stops,
            Err(Error::Stopped) => return Err(Error::Stopped),
            Err(error) => session.note(&format!("cannot tell when the group has stopped: {error}")),
        }
    }

    for (plan, description, unwritten, group) in concerned {
        let retention_ms = match retentions.get(&plan.group) {
            Some(Retention::Forever) => continue,
            Some(Retention::Minutes(minutes)) => Some(i64::from(*minutes) * 60_000),
            None => None,
        };
        let is_recent_enough = stopped.unseen.is_none() && !with_old_records.contains(&plan.group);
        let log = if is_recent_enough { Ok(&stopped.recent) } else { whole_log.as_ref() };
        let mut clocks = Clocks {
            now: session.clock.now(),
            retention_ms,
            counts_from_stop: counts_from_stop(plan, description),
            log,
            unread_deadline: None,
            polled_stop: polled_stops.get(&plan.group).copied(),
        };
        if let (Err(_), Some(own_commits), Choice::Automatic) = (log, &own_commits, choice) {
            clocks.unread_deadline = unread_deadline(cluster, own_commits, plan, group, &clocks)?;
        }

        plan.assumes_retention = retention_ms.is_none();
        if choice == Choice::Automatic {
            clocks.choose_retention(plan);
            if clocks.expires_soon(plan) && groups::check_retention_commits(cluster, &plan.group).is_ok() {
                plan.retain_for(Expiry::PRECAUTION_MS);
                plan.expiry = Some(Expiry::assumed(Expiry::PRECAUTION_MS, clocks.now));
            }
        }
        if plan.retention_ms.is_some() {
            check_version(cluster, &plan.group)?;
        }
        clocks.report(session, plan);
        expiries.insert(plan.group.clone(), clocks.expiries(plan, unwritten));
    }
    Ok(expiries)
}

fn longest_ms(retentions: &BTreeMap<String, Retention>) -> i64 {
    let limited = retentions.values().filter(|retention| !matches!(retention, Retention::Forever));
    limited.copied().map(kept::to_ms).max().unwrap_or(KAFKAS_DEFAULT_MS)
}

/// Returns the deadline that a plain commit may cut short, or that a first offset beside kept ones would
/// lack.
fn unread_deadline(
    cluster: &mut Cluster,
    own_commits: &OwnCommits,
    plan: &OffsetPlan,
    group: &GroupFacts,
    clocks: &Clocks<'_>,
) -> Result<Option<UnreadDeadline>, ClientError> {
    let has_first_offset = plan.written().any(|planned| planned.old.is_none());
    let may_join_kept = has_first_offset && kept::may_have_deadline(group);
    if !may_have_own_expiry(plan) && !may_join_kept {
        return Ok(None);
    }
    // Nobody can have set a retention time on a cluster without such commits.
    match groups::check_retention_commits(cluster, &plan.group) {
        Err(ClientError::NoVersion { .. }) => return Ok(None),
        checked => checked?,
    }

    let has_foreign_commit = plan.written().any(|planned| {
        let Some(old) = &planned.old else { return false };
        old.leader_epoch.is_none() && own_commits.deadline(&plan.group, &planned.partition, old).is_none()
    });
    // A deadline that is near may have been extended by a colleague, and a renewal is meant to extend it.
    let least_ms = if has_foreign_commit { Expiry::PRECAUTION_MS } else { clocks.assumed_retention_ms() };
    let least = clocks.now.plus_ms(least_ms);
    Ok(Some(match own_commits.last_deadline(group) {
        Some(deadline) if deadline > least && !plan.is_renewal() => UnreadDeadline::Own(deadline),
        _ => UnreadDeadline::Unknown,
    }))
}

/// Returns the partitions of the plan's topics that keep their commit, and so their expiry.
fn unwritten_offsets(plan: &OffsetPlan, group: &GroupFacts) -> Vec<TopicPartition> {
    let topics = outlook::gather::topics_of(plan);
    let touched = plan.touched();
    let committed = group.partitions.iter().filter(|facts| facts.position.committed().is_some());
    committed
        .map(|facts| facts.partition.clone())
        .filter(|partition| topics.contains(&*partition.topic) && !touched.contains(partition))
        .collect()
}

/// Takes the offsets with a far deadline out of a live renewal, whose plain commit would cut that deadline
/// short.
pub(super) fn spare_far_deadlines(
    session: &Session,
    cluster: &mut Cluster,
    plan: &mut OffsetPlan,
    group: &GroupFacts,
) -> Result<(), Error> {
    let is_live_renewal =
        plan.is_renewal() && plan.is_in_place && matches!(plan.presence, Presence::Members { .. });
    if !is_live_renewal || !kept::may_have_deadline(group) {
        return Ok(());
    }
    let name = group.group.as_str();
    let ledger = match snapshots::read_commits(session, cluster, &[name.to_owned()].into())? {
        Ok(ledger) => ledger,
        Err(reason) => {
            session.warn(unknown_deadline(name, &reason));
            return Ok(());
        }
    };

    let now = session.clock.now();
    let usual_ms =
        offsets_log::retentions(cluster, &[name]).remove(name).map_or(KAFKAS_DEFAULT_MS, kept::to_ms);
    // A deadline of which `doctor` warns is not far, because the renewal is the fix of that warning.
    let is_far = |commit: &CommitFacts| {
        commit.expires.is_some_and(|end| end.0 - now.0 > usual_ms.max((end.0 - commit.last.0) / NEAR_PART))
    };
    let count = plan.moves.len();
    plan.moves.retain(|planned| !ledger.commit(name, &planned.partition).is_some_and(is_far));
    if plan.moves.len() < count {
        let offsets = counted(count - plan.moves.len(), "offset");
        session.note(&format!("{}: the plan leaves out {offsets} with a longer retention", shown_name(name)));
    }
    Ok(())
}

fn unknown_deadline(group: &str, reason: &Reason) -> Remark {
    let why = if reason.is_withheld() { String::new() } else { format!(" ({reason})") };
    let message = format!(
        "{}: cannot check whether the offsets have a retention time of their own, which this change ends{why}",
        shown_name(group)
    );
    Remark::note(Code::ExpiryUnknown, message)
}

/// Refuses to renew a group that could not be described, because its kind decides which commit restarts the
/// time.
fn refuse_renewal_of_unknown_kind(plan: &OffsetPlan) -> Result<(), Error> {
    if !plan.is_renewal() {
        return Ok(());
    }
    let Presence::Unknown(reason) = &plan.presence else { return Ok(()) };
    let message = format!(
        "{}: cannot renew the offsets, because the kind of the group is unknown: {reason}",
        shown_name(&plan.group)
    );
    Err(Reason { message, cause: reason.cause.clone() }.into())
}

/// Refuses a commit with a retention time on a cluster that has no such request.
pub(super) fn check_version(cluster: &mut Cluster, group: &str) -> Result<(), Error> {
    match groups::check_retention_commits(cluster, group) {
        Err(error @ ClientError::NoVersion { .. }) => Err(Error::Failed(format!(
            "{}: only a commit with a retention time keeps these offsets, and {error}; \
             start a member, or save the offsets with `milepost group snapshot create`",
            shown_name(group)
        ))),
        checked => Ok(checked?),
    }
}

/// Whether the retention counts from when the last member left, also after the plan.
fn counts_from_stop(plan: &OffsetPlan, description: &GroupDescription) -> bool {
    // A group that the plan creates or rebuilds has never had a member afterwards.
    let stays = description.exists() && plan.deletion != Deletion::WithGroup;
    stays && checkup::kind(description).is_some_and(GroupKind::counts_from_stop)
}

/// Whether the plan overwrites an offset that may have a retention time of its own. An offset with a leader
/// epoch never has one.
fn may_have_own_expiry(plan: &OffsetPlan) -> bool {
    plan.written().any(|planned| planned.old.as_ref().is_some_and(|old| old.leader_epoch.is_none()))
}

/// Whether the recent records of `__consumer_offsets` leave the expiry open.
fn needs_old_records(
    plan: &OffsetPlan,
    description: &GroupDescription,
    unwritten: &[TopicPartition],
    recent: &Ledger,
) -> bool {
    let lacks_stop = counts_from_stop(plan, description) && recent.empty_since(&plan.group).is_none();
    let lacks_commit = plan.written().any(|planned| {
        let lacks_epoch = planned.old.as_ref().is_some_and(|old| old.leader_epoch.is_none());
        lacks_epoch && recent.commit(&plan.group, &planned.partition).is_none()
    });
    lacks_stop
        || lacks_commit
        || unwritten.iter().any(|partition| recent.commit(&plan.group, partition).is_none())
}

impl Clocks<'_> {
    /// Returns the retention of the group's offsets, or Kafka's default if the cluster does not tell it.
    fn assumed_retention_ms(&self) -> i64 {
        self.retention_ms.unwrap_or(KAFKAS_DEFAULT_MS)
    }

    /// When the offsets would expire after a commit without a retention time. `None` if that is unknown.
    fn plain_expiry(&self, group: &str) -> Option<Timestamp> {
        let stop = match (self.log, self.polled_stop) {
            (Ok(ledger), _) => ledger.empty_since(group),
            (Err(_), Some(PolledStop::Seen(time))) => Some(time),
            (Err(_), _) => None,
        };
        let start = if self.counts_from_stop { stop? } else { self.now };
        Some(start.plus_ms(self.assumed_retention_ms()))
    }

    /// The expiry of which a plan warns. As in `doctor`, an estimate from polls ends when the offsets outlive
    /// it.
    fn estimated_expiry(&self, group: &str) -> Option<Timestamp> {
        if self.log.is_ok() || !self.counts_from_stop {
            return self.plain_expiry(group);
        }
        let (PolledStop::Seen(stop) | PolledStop::AtLatest(stop)) = self.polled_stop?;
        let expiry = stop.plus_ms(self.assumed_retention_ms());
        if expiry.plus_ms(OUTLIVED_AFTER_MS) < self.now { None } else { Some(expiry) }
    }

    /// Whether this time is so near that `doctor` would warn of it.
    fn is_near(&self, expiry: Timestamp) -> bool {
        expiry.0 - self.now.0 < self.assumed_retention_ms() / NEAR_PART
    }

    /// Whether the plan's offsets would soon expire, and so take its move with them.
    fn expires_soon(&self, plan: &OffsetPlan) -> bool {
        plan.expiry.is_none() && self.estimated_expiry(&plan.group).is_some_and(|time| self.is_near(time))
    }

    /// Returns the expiry that the plan must keep, if an earlier commit has a retention time that outlasts a
    /// plain commit. A renewal starts that retention time again.
    fn own_expiry(&self, plan: &OffsetPlan) -> Option<Timestamp> {
        match self.unread_deadline {
            Some(UnreadDeadline::Own(deadline)) => return Some(deadline),
            Some(UnreadDeadline::Unknown) => {
                let lifetime_ms = if plan.is_renewal() { FOREVER_MS } else { Expiry::PRECAUTION_MS };
                return Some(self.now.plus_ms(lifetime_ms));
            }
            None => {}
        }
        let ledger = self.log.ok()?;
        // If the expiry after a plain commit is unknown, it may be at once, so any retention time is worth
        // keeping.
        let plain_expiry = self.plain_expiry(&plan.group).unwrap_or(self.now);
        let has_first_offset = plan.written().any(|planned| planned.old.is_none());
        let commits: Vec<&CommitFacts> = if self.is_near(plain_expiry) || has_first_offset {
            // After a plain commit the new offsets would expire, while the others of the group stay. So those
            // count too.
            ledger.commits(&plan.group).collect()
        } else {
            plan.written().filter_map(|planned| ledger.commit(&plan.group, &planned.partition)).collect()
        };

        let with_own_expiry = commits.into_iter().filter_map(|commit| Some((commit.last, commit.expires?)));
        let (committed_at, expires) = with_own_expiry.max_by_key(|(_, expires)| *expires)?;
        let expiry = if plan.is_renewal() { self.now.plus_ms(expires.0 - committed_at.0) } else { expires };
        if expiry > plain_expiry { Some(expiry) } else { None }
    }

    /// Gives the plan a retention time if it needs one, and notes the expected expiry. The time is never less
    /// than the cluster's retention.
    fn choose_retention(&self, plan: &mut OffsetPlan) {
        let usual_ms = self.assumed_retention_ms();
        let saved_expiry =
            plan.kept_until.filter(|time| *time > self.plain_expiry(&plan.group).unwrap_or(self.now));
        let mut own_expiry = self.own_expiry(plan).into_iter().chain(saved_expiry).max();
        if plan.is_renewal() {
            // Earlier releases renewed with the cluster's retention. That deadline is nobody's choice.
            own_expiry = own_expiry.filter(|time| *time > self.now.plus_ms(usual_ms));
        }

        let lifetime_ms = if let Some(expiry) = own_expiry {
            // A plain commit would cut the earlier retention time short, so the plan carries it over.
            let left_ms = expiry.0 - self.now.0;
            // The cluster's retention may be longer than the assumed one, so that is never sent.
            let lifetime_ms =
                if left_ms >= usual_ms { left_ms } else { self.retention_ms.unwrap_or(FOREVER_MS) };
            plan.retain_for(lifetime_ms);
            lifetime_ms
        } else if !plan.is_renewal() {
            return;
        } else if self.counts_from_stop {
            // A plain commit would not restart the time of this group.
            plan.retain_for(FOREVER_MS);
            FOREVER_MS
        } else {
            usual_ms
        };
        plan.expiry = Some(Expiry::assumed(lifetime_ms, self.now));
    }

    /// Tells the user for how long the plan keeps the offsets, and warns where that is uncertain.
    fn report(&self, session: &Session, plan: &OffsetPlan) {
        let group = shown_name(&plan.group);
        if let Some(expiry) = plan.expiry {
            let time = if expiry.lifetime_ms > FOREVER_MS / 2 {
                "ever".to_owned()
            } else {
                format_ms(expiry.lifetime_ms)
            };
            let message = format!("{group}: the commit keeps the offsets for {time}");
            // A precaution is no reason to decide otherwise, and the result names it.
            if Expiry::is_precaution(expiry.lifetime_ms) {
                session.detail(&message);
            } else {
                session.note(&message);
            }
        }
        if let Some(expiry) = plan.expiry
            && plan.assumes_retention
            && expiry.lifetime_ms <= FOREVER_MS / 2
            && self.unread_deadline.is_none()
        {
            let relation = if plan.retention_ms.is_some() { "at most " } else { "" };
            let message = format!(
                "{group}: the cluster does not tell its offset retention, so milepost assumes {relation}{}",
                format_ms(expiry.lifetime_ms)
            );
            session.warn(Remark::note(Code::ExpiryUnknown, message));
        }
        if plan.expiry.is_none() && self.log.is_err() && self.plain_expiry(&plan.group).is_none() {
            let usually = if self.retention_ms.is_some() { "" } else { "by default " };
            session.detail(&format!(
                "{group}: the new offsets expire {usually}{} after the group's stop, whose time is unknown",
                format_ms(self.assumed_retention_ms())
            ));
        }
    }

    /// Finds when the offsets expire that get a plain commit, or no commit.
    fn expiries(&self, plan: &OffsetPlan, unwritten: Vec<TopicPartition>) -> Expiries {
        let mut expiries = Expiries { now: self.now, retention_ms: self.retention_ms, ..Expiries::default() };
        // An expiry that rests on an assumed retention is too uncertain to name.
        let plain_expiry = self.retention_ms.and(self.estimated_expiry(&plan.group));
        if plan.expiry.is_none() {
            match plain_expiry {
                Some(time) => {
                    expiries.times.extend(plan.written().map(|planned| (planned.partition.clone(), time)));
                }
                None => {
                    expiries.may_be_overdue =
                        self.counts_from_stop && (plan.is_renewal() || self.expires_soon(plan));
                }
            }
        }

        let Ok(ledger) = self.log else { return expiries };
        for partition in unwritten {
            let Some(commit) = ledger.commit(&plan.group, &partition) else { continue };
            let after_commit = self.retention_ms.map(|retention_ms| commit.last.plus_ms(retention_ms));
            let usual = if self.counts_from_stop { plain_expiry } else { after_commit };
            if let Some(time) = commit.expires.or(usual) {
                expiries.times.insert(partition, time);
            }
        }
        expiries
    }
}
