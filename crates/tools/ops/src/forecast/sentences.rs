//! A forecast in words.

use milepost_doctor::size;
use milepost_kafka_admin::counted;
use milepost_kafka_admin::forecast::{Basis, Forecast, Origin, Pace, Start, When};
use milepost_kafka_admin::time::{write_duration as duration, write_time};

use crate::quote;

const NO_PACE: &str = "no history shows the pace of this group";

/// The forecast in one line. `no_history` is why there is no history.
pub(super) fn line(forecast: &Forecast, no_history: Option<&str>) -> String {
    let mut line = format!("reads {}", amount(forecast));
    match (&forecast.pace, forecast.reading_ms) {
        _ if forecast.records.is_none_or(|records| records == 0) => {}
        (Some(pace), Some(ms)) => {
            let which =
                if pace.basis == Basis::Peak { "fastest recorded pace" } else { "pace with a backlog" };
            line += &format!(" in {} at its {which} ({}/s)", about(pace, ms), rate(pace.per_second));
            line += &format!("; catches up: {}", catch_up(forecast));
        }
        _ => line.extend(no_history.map(|why| format!("; time unknown: {why}"))),
    }
    match records(forecast, Origin::Earliest, Start::records) {
        0 => line,
        count => format!("{line}; {count} of the records only with auto.offset.reset=earliest"),
    }
}

/// The lines below the table. `flags` select the cluster in another command line.
pub(super) fn summary(group: &str, forecast: &Forecast, flags: &str) -> Vec<String> {
    let unknown = || "unknown".to_owned();
    let takes = match (forecast.reading_ms, &forecast.pace) {
        (Some(0), _) => "no time".to_owned(),
        (Some(ms), Some(pace)) => about(pace, ms),
        _ => unknown(),
    };
    let production =
        forecast.production.map(|production| format!("{} records/s in the last hour", rate(production)));
    let mut lines = vec![
        format!("reads:       {}", amount(forecast)),
        format!(
            "pace:        {}",
            forecast.pace.as_ref().map_or_else(|| format!("unknown: {NO_PACE}"), pace)
        ),
        format!("takes:       {takes}"),
        format!("production:  {}", production.unwrap_or_else(unknown)),
        format!("catches up:  {}", catch_up(forecast)),
    ];
    lines.extend(without_offsets(group, forecast, flags));
    lines
}

/// What consumers do where the group has no offset.
fn without_offsets(group: &str, forecast: &Forecast, flags: &str) -> Vec<String> {
    let mut lines = Vec::new();
    if forecast.partitions.iter().any(|one| one.start.origin == Origin::Recorded) {
        let before = |start: &Start| Some(start.unread()?.start.0 - start.log.as_ref().ok()?.start.0);
        lines.push(format!(
            "The group has lost offsets. The forecast holds once it has them back: {}",
            quote::command("group undelete", [group], flags)
        ));
        lines.push(format!(
            "Otherwise auto.offset.reset=latest skips {}, and earliest reads {} again.",
            counted(records(forecast, Origin::Recorded, Start::records), "record"),
            records(forecast, Origin::Recorded, before),
        ));
    }
    let unbegun = records(forecast, Origin::Earliest, Start::records);
    if unbegun > 0 {
        lines.push(format!(
            "Where the group has no offset, auto.offset.reset=earliest reads {}, and latest none of them.",
            counted(unbegun, "record")
        ));
    }
    lines
}

/// A sum over the partitions with this origin.
fn records(forecast: &Forecast, origin: Origin, count: impl Fn(&Start) -> Option<i64>) -> i64 {
    let starts = forecast.partitions.iter().map(|one| &one.start).filter(|start| start.origin == origin);
    starts.filter_map(count).fold(0, i64::saturating_add)
}

fn amount(forecast: &Forecast) -> String {
    match (forecast.records, forecast.bytes) {
        (None, _) => "an unknown number of records".to_owned(),
        (Some(records), None | Some(0)) => counted(records, "record"),
        (Some(records), Some(bytes)) => format!("{} (about {})", counted(records, "record"), size(bytes)),
    }
}

fn pace(pace: &Pace) -> String {
    let (rate, until) = (rate(pace.per_second), write_time(pace.until));
    match pace.basis {
        Basis::Backlog => format!(
            "{rate} records/s, measured for {} with a backlog, until {until}",
            duration(pace.measured_ms)
        ),
        Basis::Peak => {
            format!("at least {rate} records/s, its fastest at {until}; the history shows no backlog")
        }
    }
}

fn catch_up(forecast: &Forecast) -> String {
    match (forecast.catch_up, &forecast.pace) {
        (Some(When::After(0)), _) => "it has caught up".to_owned(),
        (Some(When::After(ms)), Some(pace)) => format!("in {}", about(pace, ms)),
        (Some(When::Never), _) => "never at this pace".to_owned(),
        _ => "unknown".to_owned(),
    }
}

/// A time at this pace. A group may be faster than its peak.
fn about(pace: &Pace, ms: i64) -> String {
    format!("{} {}", if pace.basis == Basis::Peak { "at most" } else { "about" }, duration(ms.max(1000)))
}

fn rate(per_second: f64) -> String {
    if per_second > 0.0 && per_second < 9.95 {
        format!("{:.2}", per_second.max(0.01))
    } else {
        format!("{per_second:.0}")
    }
}
