//! The line of a plan that says what the group has to read afterwards. It is a courtesy, so it never fails a plan, and does not wait long.

use std::sync::mpsc;
use std::time::Duration;

use milepost_admin::collect::{self, Detail};
use milepost_admin::forecast::gather::Depth;
use milepost_admin::plan::OffsetPlan;
use milepost_admin::shown_name;
use milepost_client::{ClientError, Cluster, Stop};
use milepost_history::History;

use super::{all_partitions, make, sentences, wanted};
use crate::cluster_flags::ClusterFlags;
use crate::failure::Failure;
use crate::recorded::{self, RecordedFlags, Wanted};
use crate::visible::visible;

/// The most groups of a plan that get a forecast.
const GROUPS_MAX: usize = 10;
/// How long a plan waits for the history.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(2);
/// How far back it looks for a pace: past the usual retention of offsets.
const LOOKBACK_MS: i64 = 14 * 86_400_000;

/// A line for each plan.
pub(in crate::commands::group) fn of_plans(
    cluster: &mut Cluster,
    history: (&RecordedFlags, &ClusterFlags),
    plans: &[&OffsetPlan],
) -> Result<String, Failure> {
    if plans.len() > GROUPS_MAX {
        return Ok(format!(
            "forecast: none for more than {GROUPS_MAX} groups; use milepost group forecast\n"
        ));
    }
    match lines(cluster, history, plans) {
        Ok(lines) => Ok(lines),
        Err(ClientError::Stopped) => Err(Failure::Stopped),
        Err(error) => Ok(format!("forecast: unknown ({})\n", visible(&error.to_string()))),
    }
}

fn lines(
    cluster: &mut Cluster,
    flags: (&RecordedFlags, &ClusterFlags),
    plans: &[&OffsetPlan],
) -> Result<String, ClientError> {
    let names: Vec<&str> = plans.iter().map(|plan| plan.group.as_str()).collect();
    let groups = collect::groups(cluster, &names, Detail::Members)?;
    let mut wanted = wanted(&groups, LOOKBACK_MS);
    wanted
        .topics
        .extend(plans.iter().flat_map(|plan| &plan.moves).map(|one| one.partition.topic.to_string()));
    let (history, why) = match load(cluster, flags, wanted) {
        Ok(history) => (history, None),
        Err(why) => (History::default(), Some(why)),
    };
    let mut text = String::new();
    for (group, plan) in groups.iter().zip(plans) {
        let scope = all_partitions(group, Some(plan));
        let line = match &group.unknown {
            Some(reason) => format!("unknown ({reason})"),
            None if scope.is_empty() => {
                "no offsets are left, so auto.offset.reset decides what the group reads".to_owned()
            }
            None => sentences::line(&make(cluster, group, Some(plan), scope, &history, Depth::Totals)?, why),
        };
        let whose =
            if plans.len() > 1 { format!(" for {}", shown_name(&group.group)) } else { String::new() };
        text += &format!("{}\n", visible(&format!("forecast{whose}: {line}")));
    }
    Ok(text)
}

/// The history, or why there is none. Another thread reads it, because nothing interrupts the read of a large folder.
fn load(
    cluster: &Cluster,
    (flag, flags): (&RecordedFlags, &ClusterFlags),
    wanted: Wanted,
) -> Result<History, &'static str> {
    const UNREADABLE: &str = "the history cannot be read; milepost group forecast says why";
    let named = flag.named(flags).map_err(|_| UNREADABLE)?;
    let (stop, (sender, receiver)) = (Stop::default(), mpsc::channel());
    let mut own = cluster.another(stop.clone()).map_err(|_| UNREADABLE)?;
    std::thread::spawn(move || {
        let found = recorded::load(&mut own, named, &wanted);
        // The plan may have gone on without it.
        let _ = sender.send(found.ok().map(|found| found.history));
    });
    let answer = receiver.recv_timeout(HISTORY_TIMEOUT);
    stop.set();
    answer
        .map_err(|_| "the history takes long to read; milepost group forecast waits for it")?
        .ok_or(UNREADABLE)
}
