//! How much a group will read, and how long that takes: on request, and in each plan.
//!
//! A *plan* lists the offsets that a command is about to write. The *pace* is how fast the history shows the
//! group to read.

mod plans;
mod sentences;

use std::collections::BTreeSet;

use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_history::{History, Tier};
use milepost_kafka_admin::forecast::gather::{self as facts, Depth};
use milepost_kafka_admin::forecast::{self, Consumers, Forecast, When};
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::plan::reset::{self, Metadata};
use milepost_kafka_admin::{GroupFacts, Reason, Target, TopicFilter, collect, few, gather, shown_name};
use milepost_model::Timestamp;

use crate::documents::group_forecast::GroupForecast as Document;
use crate::documents::group_protect::Protection;
use crate::monitor::{CatchUp, Memory, Monitor, ReaderStatus};
use crate::pipeline::check_groups;
use crate::recorded::{self, OffsetsLog, Wanted};
use crate::targets::offsets::Source;
use crate::{Error, Session, similar, targets};
use milepost_assess::LimitSource;

pub use plans::PlanForecast;
pub(crate) use plans::for_plans;

/// The forecast for a group.
pub struct GroupForecast {
    /// The figures of the forecast.
    pub document: Document,
    /// The forecast in lines for people.
    pub summary: Vec<String>,
    /// Why partitions are missing.
    pub errors: Vec<Reason>,
}

/// Returns the forecast for a group that starts from its committed offsets, or from `target` as after a
/// reset.
pub fn for_group(
    session: &Session,
    name: &str,
    target: Option<&str>,
    topics: &[TopicFilter],
) -> Result<GroupForecast, Error> {
    check_groups(session, &[name])?;
    let target = target.map(|text| Target::parse(text, session.clock.now())).transpose()?;
    let mut cluster = session.connect()?;
    cluster.locate(&[name], &[])?;
    let group = gather::group_to_write(&mut cluster, name)?.map_err(Error::from)?;
    if let Some(reason) = group.unknown.clone() {
        return Err(reason.into());
    }

    let mut wanted = wanted_history([&group], Tier::Coarse.default_retention_ms(), session.clock.now());
    wanted.topics.extend(topics.iter().map(|filter| filter.topic.clone()));
    wanted.offsets_log = OffsetsLog::IfNeeded;
    let found = recorded::load(session, &mut cluster, &wanted)?;
    for note in &found.notes {
        session.note(note);
    }

    let topics = chosen_topics(topics, &group, &found.history);
    let plan =
        target.map(|target| plan_reset(session, &mut cluster, &group, &target, &topics)).transpose()?;
    let partitions = if topics.is_empty() {
        partitions_after_plan(&group, plan.as_ref())
    } else {
        gather::scope(&mut cluster, &topics)?.map_err(Error::from)?
    };
    if partitions.is_empty() {
        session.note(&format!(
            "{}: for a group that has not started, specify its topics with --topic",
            shown_name(&group.group)
        ));
        return Err(match group.absence() {
            Some(_) => similar::no_group(session, &mut cluster, &group.group)?.into(),
            None => Error::Failed("the group has no committed offsets".to_owned()),
        });
    }

    let mut forecast =
        make_forecast(&mut cluster, &group, plan.as_ref(), partitions, &found.history, Depth::Losses)?;
    let mut errors: Vec<Reason> = Vec::new();
    if let Some(plan) = &plan {
        errors.extend(plan.left_out.iter().map(|left_out| left_out.why.clone()));
    }
    errors.extend(forecast.partitions.iter().filter_map(|partition| partition.start.log.clone().err()));

    let status = present_status(session, &mut cluster, &group, &topics)?;
    // A watcher has seen how the whole group gains on its backlog, and its findings have that time too.
    if let CatchUp::After(left_ms) = status.catch_up
        && forecast.present.is_some()
        && matches!(forecast.catch_up, Some(When::After(_)))
    {
        forecast.catch_up = Some(When::After(left_ms));
    }

    let document = Document::new(&group.group, (&status).into(), &forecast, &errors);
    let flags = session.history_flag() + &session.cluster_flags();
    let summary = sentences::summary(&group.group, &forecast, &flags);
    Ok(GroupForecast { document, summary, errors })
}

/// Returns the monitor's status of the group in these topics, or in all if the list is empty. A note says if
/// a hold protects the group.
fn present_status(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    topics: &[TopicFilter],
) -> Result<ReaderStatus, Error> {
    let mut facts = group.clone();
    let mut monitor = Monitor::new(cluster.clock()).exhaustive();
    if topics.is_empty() {
        monitor = monitor.assessing(Memory::load_for_cluster(session, cluster)?);
    } else {
        // A watcher has saved the lag of all partitions, so the lag of some would look like a gain.
        facts.partitions.retain(|facts| topics.iter().any(|topic| topic.takes(&facts.partition)));
    }

    monitor.begin_poll();
    let mut statuses = monitor.observe_groups(cluster, vec![facts])?;
    if let Some(problem) = monitor.problem() {
        session.note(&problem.message);
    }
    let partitions = group.partitions.iter().map(|facts| &facts.partition);
    let stated: BTreeSet<&str> = partitions
        .filter(|partition| monitor.limit_source(partition) == Some(LimitSource::Profile))
        .map(|partition| &*partition.topic)
        .collect();
    if !stated.is_empty() {
        session.note(&format!(
            "the retention of {} is from the profile; a limit of size is not checked",
            few(stated)
        ));
    }
    if let Some(hold) = monitor.hold_of(&group.group) {
        session.note(&format!(
            "{}; the times of its partitions are those without that",
            Protection::new(&group.group, hold).sentence()
        ));
    }
    // One group has gone in, so there is exactly one status.
    Ok(statuses.remove(0))
}

/// Returns the topics of `--topic`, or for a group without offsets the topics that it had last.
/// An empty list stands for all topics of the group.
fn chosen_topics(asked: &[TopicFilter], group: &GroupFacts, history: &History) -> Vec<TopicFilter> {
    if !asked.is_empty() || !group.partitions.is_empty() {
        return asked.to_vec();
    }
    forecast::recorded_topics(&group.group, history).iter().filter_map(|topic| topic.parse().ok()).collect()
}

/// Returns the plan that a reset of the group to `target` would have. Nothing is written.
fn plan_reset(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    target: &Target,
    topics: &[TopicFilter],
) -> Result<OffsetPlan, Error> {
    let source = Source::for_target(session, cluster, target, std::slice::from_ref(&group.group))?;
    let wanted = targets::groups::Wanted { session, target, source: source.as_ref(), topics };
    let mut gathered = wanted.gather(cluster, std::slice::from_ref(&group.group))?;
    let (facts, destination) = wanted.named().facts(cluster, &mut gathered, group)??;
    Ok(reset::plan(&facts, &destination, Metadata::Cleared))
}

/// Returns the request for the part of the history that shows the pace of these groups within the last
/// `lookback_ms`.
fn wanted_history<'a>(
    groups: impl IntoIterator<Item = &'a GroupFacts>,
    lookback_ms: i64,
    now: Timestamp,
) -> Wanted {
    let mut names = BTreeSet::new();
    let mut topics = BTreeSet::new();
    for group in groups {
        names.insert(group.group.clone());
        topics.extend(group.topics().into_iter().map(str::to_owned));
    }

    Wanted {
        is_for_findings: false,
        groups: Some(names),
        topics,
        coarse: Some(now.plus_ms(-lookback_ms)..now),
        fine: Some(now.plus_ms(-Tier::Fine.default_retention_ms())..now),
        offsets_log: OffsetsLog::Never,
    }
}

/// Returns the partitions that a group reads after a plan. It does not read a topic that is gone, or whose
/// offsets the plan deletes.
fn partitions_after_plan(group: &GroupFacts, plan: Option<&OffsetPlan>) -> BTreeSet<TopicPartition> {
    let existing = group.partitions.iter().filter(|facts| !facts.log.as_ref().is_err_and(Reason::is_gone));
    let mut partitions: BTreeSet<TopicPartition> = existing.map(|facts| facts.partition.clone()).collect();
    let Some(plan) = plan else { return partitions };

    let mut kept_offsets = gather::committed(group);
    for (partition, _) in &plan.forgets {
        kept_offsets.remove(partition);
    }
    let moved = plan.moves.iter().map(|change| &change.partition);
    let topics_with_offsets: BTreeSet<&str> =
        kept_offsets.keys().chain(moved.clone()).map(|partition| &*partition.topic).collect();

    partitions.retain(|partition| topics_with_offsets.contains(&*partition.topic));
    partitions.extend(moved.cloned());
    partitions
}

/// Reads the facts about the logs of `partitions`, and makes the forecast for a group that starts there after
/// `plan`.
fn make_forecast(
    cluster: &mut Cluster,
    group: &GroupFacts,
    plan: Option<&OffsetPlan>,
    partitions: BTreeSet<TopicPartition>,
    history: &History,
    depth: Depth,
) -> Result<Forecast, ClientError> {
    let logs = collect::logs(cluster, partitions)?;
    let starts = forecast::starts(group, plan, logs, history);
    let now = cluster.clock().now();
    let facts = facts::facts(cluster, starts, depth, now)?;
    let consumers = if plan.is_some() { Consumers::Starting } else { consumers_of(group) };
    Ok(forecast::forecast(&group.group, consumers, &facts, history, now))
}

fn consumers_of(group: &GroupFacts) -> Consumers {
    let Some(description) = group.known() else { return Consumers::Starting };
    // While a command of milepost pauses the group, its members get nothing.
    if description.guest().is_some() {
        return Consumers::Starting;
    }
    if !description.members.is_empty() {
        return Consumers::Running;
    }
    if description.never_had_members() { Consumers::Untold } else { Consumers::Starting }
}
