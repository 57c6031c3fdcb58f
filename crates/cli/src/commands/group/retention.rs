//! `milepost group retention`.

use clap::Args;
use milepost_admin::snapshot::Scope;
use milepost_admin::time::parse_span_ms;
use milepost_admin::{Reason, checkup, counted, gather, shown_name};
use milepost_client::Cluster;
use milepost_client::groups::{self, Retention};
use milepost_doctor::{Position, expires};

use super::change::{Change, ChangeFlags};
use super::commit_times::with_commits;
use super::words;
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_retention::GroupRetention as Document;
use crate::failure::{Failure, say};
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::{clock, confirm};

const MINUTE_MS: i64 = 60_000;
/// An expiry within this time counts as immediate: by default the server looks for expired offsets that often.
const AT_ONCE_MS: i64 = 10 * MINUTE_MS;

const EXAMPLE: &str = "Example: milepost group retention billing never";

const HELP: &str = "\
Only milepost's server has this setting, offsets.retention.minutes of a group. It belongs to the name of the group: you can set it \
before the group exists, and it stays when the group is deleted.

If a shorter retention lets offsets expire within ten minutes, the command asks first, and saves them as a snapshot.";

/// The flags of `group retention`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{HELP}\n\n{EXAMPLE}"))]
pub(crate) struct GroupRetention {
    /// Group; it need not exist
    group: String,
    /// A time such as 30d, `never`, or `default`; omit it to show
    #[arg(value_parser = parse)]
    retention: Option<Own>,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// The retention to set; `None` for the cluster's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Own(Option<Retention>);

fn parse(text: &str) -> Result<Own, String> {
    match text {
        "default" => Ok(Own(None)),
        "never" => Ok(Own(Some(Retention::Forever))),
        _ => parse_span_ms(text)
            .filter(|ms| *ms > 0 && ms % MINUTE_MS == 0)
            .and_then(|ms| i32::try_from(ms / MINUTE_MS).ok())
            .map(|minutes| Own(Some(Retention::Minutes(minutes))))
            .ok_or_else(|| {
                "expected a time in whole minutes, such as 90m or 30d, or never, or default".to_owned()
            }),
    }
}

pub(super) fn run(command: &mut GroupRetention) -> Result<(), Failure> {
    command.cluster.localise(std::slice::from_mut(&mut command.group))?;
    command.report.check_columns(COLUMNS)?;
    if command.group.is_empty() {
        return Err(Failure::Usage(
            "the name of the group is empty; only a group with a name can have settings".to_owned(),
        ));
    }
    let mut cluster = command.cluster.connect()?;
    let (mut retention, mut undo) = (read(&mut cluster, &command.group)?, None);
    if let Some(absence) =
        gather::group(&mut cluster, &command.group)?.absence().map(|_| shown_name(&command.group))
    {
        say(&format!("{absence}: the group does not exist; the retention applies once it does"));
    }
    if let Some(Own(own)) = command.retention {
        let new = groups::GroupRetention { own, ..retention };
        if new.effective() < retention.effective() {
            undo = command.guard(&mut cluster, new.effective())?;
        }
        if !command.change.dry_run {
            groups::set_retention(&mut cluster, &command.group, own)?;
        }
        retention = new;
    }
    let document = Document::new(&command.group, retention, undo);
    command.report.show(&document, COLUMNS, [&document], IfEmpty::Reported)
}

fn read(cluster: &mut Cluster, group: &str) -> Result<groups::GroupRetention, Failure> {
    let found = groups::retention(cluster, &[group])?.remove(group).transpose()?.flatten();
    found.ok_or_else(|| {
        Failure::from(Reason::other(
            "this cluster has no retention for single groups; only a current milepost server has. Set offsets.retention.minutes on \
             its brokers, or save the offsets with `milepost group snapshot create`",
        ))
    })
}

impl GroupRetention {
    /// Asks and saves a snapshot if a shorter retention may let offsets expire at once. Returns the command that restores them.
    fn guard(&self, cluster: &mut Cluster, shorter: Retention) -> Result<Option<String>, Failure> {
        let Some(danger) = self.danger(cluster, shorter)? else { return Ok(None) };
        let group = shown_name(&self.group);
        say(&format!("{group}: {danger}"));
        if self.change.dry_run {
            return Ok(None);
        }
        if !self.change.yes {
            let stop = cluster.options().stop.clone();
            confirm::ask(&format!("Shorten the retention of {group}?"), "nothing was changed", &stop)?;
        }
        let change =
            Change { verb: "retention", flags: &self.change, report: &self.report, cluster: &self.cluster };
        Ok(change.keep_groups(cluster, &[(self.group.as_str(), Scope::default())])?.map(|(_, undo)| undo))
    }

    /// What a shorter retention does to the offsets, if it may do harm.
    fn danger(&self, cluster: &mut Cluster, shorter: Retention) -> Result<Option<String>, Failure> {
        let mut found = with_commits(cluster, std::slice::from_ref(&self.group))?;
        let Some(mut group) = found.facts.groups.pop() else { return Ok(None) };
        group.retention = checkup::retention(Some(shorter));
        let soon = clock::now().plus_ms(AT_ONCE_MS);
        let is_doomed = |one: &&_| expires(&found.facts, &group, one).is_some_and(|end| end <= soon);
        let doomed = group.partitions.iter().filter(is_doomed).count();
        if doomed > 0 {
            return Ok(Some(format!(
                "this retention lets {} expire at once",
                counted(doomed, "committed offset")
            )));
        }
        let is_unknown = group.kind.is_none()
            || group.partitions.iter().any(|one| one.position != Position::Never && one.commits.is_none());
        let why = found.unseen().into_iter().next().map(|reason| format!(" ({reason})")).unwrap_or_default();
        Ok(is_unknown.then(|| format!("cannot tell whether this retention lets offsets expire at once{why}")))
    }
}

const COLUMNS: &[Column<Document>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("RETENTION", |row| time(row.retention_minutes)),
    Column::new("SET-FOR", |row| if row.is_own { "group" } else { "cluster" }.into()),
    Column::new("DEFAULT", |row| time(row.default_minutes)),
];

fn time(minutes: i32) -> Cell {
    if minutes < 0 { "never".into() } else { words::duration(i64::from(minutes) * MINUTE_MS).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retention_is_a_time_in_whole_minutes_or_a_word() {
        assert_eq!(parse("30d"), Ok(Own(Some(Retention::Minutes(43_200)))));
        assert_eq!((parse("never"), parse("default")), (Ok(Own(Some(Retention::Forever))), Ok(Own(None))));
        for text in ["", "30", "0m", "90s", "-1", "-1d", "5000000d", "forever"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
