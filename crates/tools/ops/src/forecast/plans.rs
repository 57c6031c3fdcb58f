//! The line of a plan that says what the group has to read afterwards. It is a courtesy, so it never fails a
//! plan, and does not wait long.
//!
//! A *plan* lists the offsets that a command is about to write. The *pace* is how fast the history shows the
//! group to read.

use std::time::Duration;

use milepost_client::{ClientError, Cluster, Stop};
use milepost_history::History;
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::collect::Gathered;
use milepost_kafka_admin::forecast::gather::Depth;
use milepost_kafka_admin::forecast::{Basis, Forecast, When};
use milepost_kafka_admin::plan::OffsetPlan;

use super::{make_forecast, partitions_after_plan, sentences, wanted_history};
use crate::recorded::{self, Wanted};
use crate::{Error, Session};

/// The most groups of a plan that get a forecast.
const GROUPS_MAX: usize = 10;
/// How long a plan waits for the history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(2);
/// How far back a plan looks for the pace of a group. This is longer than the usual retention of offsets.
const LOOKBACK_MS: i64 = 14 * 86_400_000;
/// A brief plan has a forecast if the group needs this long, or has this many records at an unknown pace.
const NOTABLE_MS: i64 = 60_000;
const NOTABLE_RECORDS: i64 = 100_000;
const UNREADABLE: &str = "the history cannot be read; milepost group forecast says why";

/// What a group has to read after a plan.
#[derive(Debug)]
pub struct PlanForecast {
    /// The id of the group, or `None` if the message is about all groups of the plan.
    pub group: Option<String>,
    /// The forecast in one line.
    pub message: String,
}

/// Returns a line for each plan, or one line that says why there is no forecast. It fails only after a stop.
pub(crate) fn for_plans(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &Gathered,
    plans: &[&OffsetPlan],
) -> Result<Vec<PlanForecast>, Error> {
    // A share group has no history, and so no pace.
    let plans: Vec<&OffsetPlan> = plans.iter().copied().filter(|plan| plan.share.is_none()).collect();
    if plans.is_empty() {
        return Ok(Vec::new());
    }
    if plans.len() > GROUPS_MAX {
        let message = format!("none for more than {GROUPS_MAX} groups; use milepost group forecast");
        return Ok(vec![PlanForecast { group: None, message }]);
    }

    match forecast_each_group(session, cluster, gathered, &plans) {
        Ok(forecasts) => Ok(forecasts),
        Err(ClientError::Stopped) => Err(Error::Stopped),
        Err(error) => Ok(vec![PlanForecast { group: None, message: format!("unknown ({error})") }]),
    }
}

/// Returns a line for each plan. Without a history, a line still says how much the group reads, but not how
/// long that takes.
fn forecast_each_group(
    session: &Session,
    cluster: &mut Cluster,
    gathered: &Gathered,
    plans: &[&OffsetPlan],
) -> Result<Vec<PlanForecast>, ClientError> {
    let groups: Vec<GroupFacts> = plans.iter().map(|plan| gathered.group(&plan.group).clone()).collect();

    let mut wanted = wanted_history(&groups, LOOKBACK_MS, session.clock.now());
    for plan in plans {
        wanted.topics.extend(plan.moves.iter().map(|change| change.partition.topic.to_string()));
    }
    let loaded = load_history_in_time(session.clone(), cluster.share(Stop::default()), wanted);
    let why_no_history = loaded.as_ref().err().copied();
    let history = loaded.unwrap_or_default();

    let line = |cluster: &mut Cluster, group: &GroupFacts, plan: &OffsetPlan| {
        let partitions = partitions_after_plan(group, Some(plan));
        let message = if let Some(reason) = &group.unknown {
            format!("unknown ({reason})")
        } else if partitions.is_empty() {
            "no offsets are left, so auto.offset.reset decides what the group reads".to_owned()
        } else {
            let forecast = make_forecast(cluster, group, Some(plan), partitions, &history, Depth::Totals)?;
            if session.is_brief && !is_notable(&forecast, plan) {
                return Ok(None);
            }
            sentences::line(&forecast, why_no_history)
        };
        Ok(Some(PlanForecast { group: Some(group.group.clone()), message }))
    };
    std::thread::scope(|scope| {
        let mut branches = Vec::new();
        for (group, plan) in groups.iter().zip(plans) {
            branches.push(cluster.spawn(scope, move |cluster| line(cluster, group, plan)));
        }
        branches.into_iter().filter_map(|branch| branch.join().transpose()).collect()
    })
}

/// Whether a forecast may change the decision about a plan.
fn is_notable(forecast: &Forecast, plan: &OffsetPlan) -> bool {
    // The total of a plan counts nothing in a partition that has no offset before it, or none after it.
    let has_first_offset = plan.moves.iter().any(|planned| planned.old.is_none());
    if has_first_offset || !plan.forgets.is_empty() {
        return true;
    }
    // A group that has never had a backlog may be far faster than its recorded pace.
    let is_pace_known = forecast.pace.as_ref().is_some_and(|pace| pace.basis == Basis::Backlog);
    match forecast.catch_up.or(forecast.reading_ms.map(When::After)) {
        Some(When::Never) if is_pace_known => true,
        Some(When::After(ms)) if is_pace_known => ms >= NOTABLE_MS,
        _ => forecast.records.is_none_or(|records| records >= NOTABLE_RECORDS),
    }
}

/// Returns the history if it can be read within [`HISTORY_TIMEOUT`], and otherwise a sentence that says why
/// not. Another thread reads it, because nothing interrupts the read of a large folder.
fn load_history_in_time(
    session: Session,
    mut cluster: Cluster,
    wanted: Wanted,
) -> Result<History, &'static str> {
    let stop = cluster.options().stop.clone();
    let clock = cluster.clock().clone();
    let load = move || recorded::load(&session, &mut cluster, &wanted).ok().map(|found| found.history);

    let answer = clock.run_within(HISTORY_TIMEOUT, load);
    stop.set();
    match answer {
        Some(Some(history)) => Ok(history),
        Some(None) => Err(UNREADABLE),
        None => Err("the history takes long to read; milepost group forecast waits for it"),
    }
}
