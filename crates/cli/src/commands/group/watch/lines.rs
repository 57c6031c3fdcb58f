//! Prints a JSON object for each refresh, for programs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Stop};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::watch::{Coverage, Watched};
use milepost_ops::clock;
use milepost_ops::monitor::{Monitor, Scope};
use milepost_ops::silent::Outages;

use super::Watch;
use crate::documents::group_watch::{Group, GroupWatch};
use crate::documents::status::Status;
use crate::failure::Failure;
use crate::output;
use crate::report::{Layout, LongDocument};

/// How often a wait checks for signals and closed pipes.
const SLICE: Duration = Duration::from_millis(50);

/// Refreshes and prints until `--count` is reached, a signal comes, or the reader closes the pipe.
pub(super) fn run(watch: &Watch, mut cluster: Cluster, scope: &Scope) -> Result<(), Failure> {
    let stop = cluster.options().stop.clone();
    let mut monitor = Monitor::default();
    let mut done = 0;
    loop {
        let next = Instant::now() + watch.interval;
        let mut statuses = BTreeMap::new();
        let polled = monitor.poll_groups(&mut cluster, scope, |part, _| {
            statuses.extend(part.iter().map(|status| (status.name.clone(), Status::from(status))));
        });
        let errors = match polled {
            Ok(ended) => {
                write_line(Some(monitor.groups()), statuses, watch, &ended.errors)?;
                ended.errors
            }
            Err(ClientError::Stopped) => return stopped(watch),
            Err(error) => {
                monitor.end_poll(Coverage::Partial, Outages::default());
                let errors = vec![Reason::from(error)];
                write_line(None, statuses, watch, &errors)?;
                errors
            }
        };
        done += 1;
        if watch.count.is_some_and(|count| done >= count) {
            return Failure::report_all(errors);
        }
        if !wait(next, &stop)? {
            return stopped(watch);
        }
    }
}

/// The result after a signal. A signal is the normal end of a watch, but with `--count` it has cut the watch short.
pub(super) fn stopped(watch: &Watch) -> Result<(), Failure> {
    if watch.count.is_some() { Err(Failure::Stopped) } else { Ok(()) }
}

/// Sleeps until `until`. Returns false if a signal comes first, and fails if the reader closes the pipe.
pub(super) fn wait(until: Instant, stop: &Stop) -> Result<bool, Failure> {
    loop {
        if stop.is_set() {
            return Ok(false);
        }
        output::check_open()?;
        match until.checked_duration_since(Instant::now()) {
            Some(left) if !left.is_zero() => std::thread::sleep(left.min(SLICE)),
            _ => return Ok(true),
        }
    }
}

/// Writes a line group by group, so that a line with ten thousand groups is never in memory as a whole.
fn write_line(
    watched: Option<&Watched>,
    mut statuses: BTreeMap<String, Status>,
    watch: &Watch,
    errors: &[Reason],
) -> Result<(), Failure> {
    let document = GroupWatch::new(clock::now().0, errors);
    let mut line = LongDocument::new(Layout::Line, "groups", &document)?;
    let groups = watched.into_iter().flat_map(Watched::groups);
    for (name, group) in groups.filter(|(_, group)| !watch.only_with_lag || group.is_behind()) {
        line.push(&Group::new(name, group, statuses.remove(name)))?;
    }
    line.end(&document)
}
