//! Plans how long the offsets of a group are kept. A milepost server has a setting for that. Kafka needs a
//! commit with a retention time.

use milepost_client::groups::{GroupRetention, Retention};
use milepost_client::{Cluster, history};
use milepost_doctor::KAFKAS_DEFAULT_MS;
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::collect::Needs;
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::plan::{EpochSource, Expiry, Move, OffsetPlan, Presence, Span, Unchanged};
use milepost_kafka_admin::{Position, Reason, gather, shown_name};
use milepost_model::Timestamp;
use milepost_model::words::format_ms;

use crate::change::gathering;
use crate::change::groups::GroupChange;
use crate::change::kept::{FOREVER_MS, to_ms};
use crate::change::retention::RetentionChange;
use crate::change::{Options, Prepared, expiry};
use crate::log::Kind;
use crate::pipeline::check_groups;
use crate::{Code, Error, Remark, Session, ledger};

const MINUTE_MS: i64 = 60_000;

/// Plans `group retention`. `own` is as in [`crate::change::Request::Retention`].
pub(super) fn plan(
    session: &Session,
    name: &str,
    own: Option<Option<Retention>>,
    options: &Options,
) -> Result<Prepared, Error> {
    check_groups(session, &[name])?;
    let group = name.to_owned();
    if group.is_empty() {
        return Err(Error::Usage(
            "the name of the group is empty; only a group with a name can have settings".to_owned(),
        ));
    }
    let mut cluster = gathering::connect(session, &[name], [])?;
    if history::is_milepost(&mut cluster)? {
        let change = RetentionChange::plan(session, cluster, group, own)?;
        return Ok(Prepared::new(session, options, Kind::Retention, change));
    }

    let clusters_retention = offsets_log::retentions(&mut cluster, &[&group]).remove(&group);
    let default = clusters_retention.unwrap_or(from_ms(KAFKAS_DEFAULT_MS));
    let Some(own) = own else {
        if clusters_retention.is_none() {
            session.note(&format!(
                "the cluster does not tell its offset retention, so milepost assumes {}",
                format_ms(KAFKAS_DEFAULT_MS)
            ));
        }
        return show(session, cluster, group, default, options);
    };
    if let Some(own) = own
        && own < default
    {
        let whose = if clusters_retention.is_some() { "the cluster's" } else { "Kafka's default" };
        return Err(Error::Usage(format!(
            "{} is less than {whose} offset retention, {}, so a quiet partition could lose its offset at the next stop; use at least that",
            format_ms(to_ms(own)),
            format_ms(to_ms(default))
        )));
    }

    let gathered = gathering::gather(&mut cluster, &Needs { groups: &[name], ..Needs::default() })?;
    let mut plan = same_offsets(gathered.group(name))?;
    if let Some(own) = own {
        // On Kafka, only a commit with a retention time keeps offsets for longer than the cluster's
        // retention.
        keep_for(&mut plan, to_ms(own), true, session.clock.now());
    } else {
        // A commit without a retention time has room for the leader epoch again.
        for planned in &mut plan.moves {
            planned.epoch = EpochSource::Log;
        }
    }

    let retention = GroupRetention { own, default, is_protected: false };
    let mut change = GroupChange::new(session, cluster, gathered, vec![plan])?;
    change.retention = Some(retention);
    Ok(Prepared::new(session, options, Kind::Retention, change))
}

/// Plans a renewal whose caller has read `__consumer_offsets` already.
pub(super) fn plan_renewal(
    session: &Session,
    group: &str,
    lifetime_ms: i64,
    needs_retention_time: bool,
    options: &Options,
) -> Result<Prepared, Error> {
    let mut cluster = session.connect()?;
    let mut plan = same_offsets(&gather::group(&mut cluster, group)?)?;
    keep_for(&mut plan, lifetime_ms, needs_retention_time, session.clock.now());
    if needs_retention_time {
        expiry::check_version(&mut cluster, group)?;
    }
    let mut change = GroupChange::empty(session, cluster)?;
    change.add(plan)?;
    Ok(Prepared::new(session, options, Kind::Retention, change))
}

/// Notes in a plan when its offsets should expire, and gives its commit a retention time if a plain one would
/// not keep them that long.
fn keep_for(plan: &mut OffsetPlan, lifetime_ms: i64, needs_retention_time: bool, now: Timestamp) {
    if needs_retention_time {
        plan.retain_for(lifetime_ms);
    }
    plan.expiry = Some(Expiry::assumed(lifetime_ms, now));
}

/// Makes the plan that commits each offset of a stopped group again as it is, even an offset outside its log.
fn same_offsets(group: &GroupFacts) -> Result<OffsetPlan, Error> {
    let name = group.group.as_str();
    gather::check_writable(group)?;
    if let Some(reason) = group.unknown.clone().or(group.absence()) {
        return Err(reason.into());
    }
    let presence = Presence::from_description(group.description.as_ref());
    match &presence {
        Presence::Members { .. } => {
            let message = format!(
                "{}: the group has members, and on Kafka only a stopped group can get a retention",
                shown_name(name)
            );
            let remedy = "stop them first; they keep only the offsets of the topics that they read, so save any others with `milepost group snapshot create`";
            return Err(Error::Refused(Remark::manual(Code::Running, message, remedy)));
        }
        Presence::Unknown(reason) => return Err(reason.clone().into()),
        Presence::Absent | Presence::Empty => {}
    }

    let mut plan = OffsetPlan::new(name, presence);
    plan.unchanged = Unchanged::Renewed;
    for facts in &group.partitions {
        // The offsets of a deleted topic are not worth keeping.
        if facts.log.as_ref().is_err_and(Reason::is_gone) {
            continue;
        }
        match &facts.position {
            Position::Committed(committed) => plan.moves.push(Move {
                partition: facts.partition.clone(),
                old: Some(committed.clone()),
                new: committed.clone(),
                epoch: EpochSource::AsGiven,
                clamped: None,
                log: facts.log.as_ref().ok().copied(),
                span: Span::default(),
            }),
            Position::Unknown(reason) => return Err(reason.clone().into()),
            Position::Never | Position::Negative | Position::Share(_) => {}
        }
    }
    if plan.moves.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has no committed offsets to keep",
            shown_name(name)
        )));
    }
    Ok(plan)
}

/// Makes a plan that only shows the retention which the last commits of a Kafka group have. If they differ,
/// the shortest counts.
fn show(
    session: &Session,
    mut cluster: Cluster,
    name: String,
    default: Retention,
    options: &Options,
) -> Result<Prepared, Error> {
    let (checkup, _) = ledger::with_commits(session, &mut cluster, std::slice::from_ref(&name))?;
    let Some(group) = checkup.facts.groups.first() else { return Err(Reason::no_such_group(&name).into()) };
    let commits: Vec<_> = group.partitions.iter().filter_map(|partition| partition.commits).collect();
    if commits.is_empty() {
        let why = checkup.unseen().into_iter().next().map(|reason| format!(": {reason}")).unwrap_or_default();
        return Err(Error::Failed(format!(
            "{}: cannot see a commit of the group in __consumer_offsets{why}",
            shown_name(&name)
        )));
    }

    let own_ms: Vec<i64> =
        commits.iter().filter_map(|commit| Some(commit.expires?.0 - commit.last.0)).collect();
    let has_own = own_ms.len() == commits.len();
    if !has_own && !own_ms.is_empty() {
        session.note(&format!(
            "{}: only {} of {} offsets still have a retention of their own",
            shown_name(&name),
            own_ms.len(),
            commits.len()
        ));
    }
    let own = if has_own { own_ms.into_iter().min().map(from_ms) } else { None };
    let retention = GroupRetention { own, default, is_protected: false };

    // An unknown time may be the earliest, so it makes the result unknown.
    let ends: Option<Vec<_>> = group
        .partitions
        .iter()
        .filter(|partition| partition.commits.is_some())
        .map(|partition| milepost_doctor::expires(&checkup.facts, group, partition))
        .collect();
    let first_end = ends.and_then(|ends| ends.into_iter().min());
    let expiry =
        first_end.map(|time| Expiry { lifetime_ms: to_ms(retention.effective()), time, is_verified: true });

    let change = RetentionChange::shown(session, cluster, name, retention, expiry);
    Ok(Prepared::new(session, options, Kind::Retention, change))
}

/// A move that carries a retention time over shortens it, so half of [`FOREVER_MS`] still counts as for ever.
fn from_ms(ms: i64) -> Retention {
    match i32::try_from(ms / MINUTE_MS) {
        Ok(minutes) if ms < FOREVER_MS / 2 => Retention::Minutes(minutes),
        _ => Retention::Forever,
    }
}
