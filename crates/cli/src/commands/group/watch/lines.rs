//! Prints a JSON object for each refresh, for programs.

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_kafka_admin::Reason;
use milepost_kafka_admin::watch::Watched;
use milepost_ops::watcher::{Pace, Schedule, Watcher};
use milepost_ops::{Error, Session};

use super::Watch;
use crate::documents::group_watch::{Group, GroupWatch};
use crate::documents::status::Status;
use crate::failure::Failure;
use crate::host;
use crate::output;
use crate::report::{Layout, LongDocument};

/// How often a wait checks for signals and closed pipes.
const SLICE: Duration = Duration::from_millis(50);

/// Prints a line about the groups of a cluster for each poll.
pub(super) fn run(watch: &Watch, watcher: &Watcher) -> Result<(), Failure> {
    repeat(watch, watcher.session(), || {
        let mut statuses = BTreeMap::new();
        let result = watcher.poll_with(
            |_| {},
            |part, _| {
                statuses.extend(part.iter().map(|status| (status.name.clone(), Status::from(status))));
            },
        );
        if watcher.session().stop.is_set() {
            return Err(Failure::Stopped);
        }

        if let Some(failure) = result.failure {
            let errors = vec![Reason::from(failure)];
            write_line(None, statuses, watch, &errors)?;
            return Ok(errors);
        }
        let errors = result.ended.errors;
        watcher.with_monitor(|monitor| write_line(Some(monitor.groups()), statuses, watch, &errors))?;
        Ok(errors)
    })
}

/// Calls `print_poll` at each interval, until `--count` is reached, a signal comes, or the reader closes the
/// pipe. The errors of the last poll decide the exit code.
pub(super) fn repeat<E: Into<Error>>(
    watch: &Watch,
    session: &Session,
    mut print_poll: impl FnMut() -> Result<Vec<E>, Failure>,
) -> Result<(), Failure> {
    let Session { clock, stop, .. } = session;
    let mut schedule = Schedule::new(Pace::every(watch.interval), clock);
    let mut done = 0;
    while schedule.wait(stop) {
        let errors = match print_poll() {
            Err(Failure::Stopped) => break,
            result => result?,
        };
        done += 1;
        if watch.count.is_some_and(|count| done >= count) {
            return Failure::report_all(errors);
        }

        output::check_open()?;
        while clock.instant() + SLICE < schedule.due() && clock.pause(SLICE, stop) {
            output::check_open()?;
        }
    }

    // A signal is the normal end of a watch, but with `--count` it has cut the watch short.
    if watch.count.is_some() { Err(Failure::Stopped) } else { Ok(()) }
}

/// Writes a line group by group, so that a line with ten thousand groups is never in memory as a whole.
fn write_line(
    watched: Option<&Watched>,
    mut statuses: BTreeMap<String, Status>,
    watch: &Watch,
    errors: &[Reason],
) -> Result<(), Failure> {
    let document = GroupWatch::new(host::now().0, errors);
    let mut line = LongDocument::new(Layout::Line, "groups", &document)?;
    let groups = watched.into_iter().flat_map(Watched::groups);
    for (name, group) in groups.filter(|(_, group)| !watch.only_with_lag || group.is_behind()) {
        line.push(&Group::new(name, group, statuses.remove(name)))?;
    }
    line.end(&document)
}
