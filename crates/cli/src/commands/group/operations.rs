//! `milepost group operations`: the log of milepost's own changes.

use std::collections::BTreeSet;

use clap::Args;
use milepost_kafka_admin::few;
use milepost_model::Timestamp;
use milepost_ops::log::{Detail, Log, Operation, State, concerning};

use super::words;
use crate::cluster_flags::StoreFlags;
use crate::commands::offsets::history_time;
use crate::documents::{VERSION, group_operations};
use crate::failure::Failure;
use crate::palette::Tone;
use crate::report::{IfEmpty, ReportFlags, ReportFormat};
use crate::table::{Cell, Column};

const HELP: &str = "\
`group operations` reads milepost's operation log from the snapshot folder, and does not connect to a \
cluster. It shows the changes of everybody who uses that folder. To see changes by other tools too, use \
`milepost group history`.

STATE:
  done        everything that the plan changes was written
  incomplete  something may have changed, but not everything is known to have
  unchanged   nothing had changed when the command ended
  started     its end is not known: it still runs, it was killed, or an older version made it";

/// The flags of `group operations`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Operations {
    /// Only this group, or the readers at this address
    ///
    /// If several clusters have a group with the name that you give, the command lists the changes to all of
    /// them, even if you write the group as kafka://HOST/GROUP.
    group: Option<String>,
    /// Begin at this time, such as -2h or 2026-01-31T12:00Z
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = history_time)]
    since: Option<Timestamp>,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
}

const COLUMNS: &[Column<Operation>] = &[
    Column::new("TIME", |row| words::time(Some(row.time_ms))),
    Column::new("WHO", |row| Cell::or_dash(row.user.as_ref())),
    Column::new("WHAT", |row| row.kind.name().into()),
    Column::new("GROUPS", |row| few(row.subjects.iter().map(|subject| subject.name.as_str())).into()),
    Column::new("STATE", |row| match row.state {
        State::Done => "done".into(),
        State::Unchanged => "unchanged".into(),
        State::Started => Cell::toned("started", Tone::Warning),
        State::Incomplete => Cell::toned("incomplete", Tone::Bad),
    }),
    Column::new("ID", |row| row.id.as_str().into()),
    Column::if_any("UNDOES", |row| row.undoes.is_some(), |row| Cell::or_dash(row.undoes.as_ref())),
    Column::if_any("REASON", |row| row.reason.is_some(), |row| Cell::or_dash(row.reason.as_ref())),
    Column::wide("SNAPSHOT", |row| Cell::or_dash(row.snapshot.as_ref())),
];

pub(super) fn run(flags: &Operations) -> Result<(), Failure> {
    let store = flags.store.store()?;
    let is_wanted = flags.group.as_deref().map(concerning).transpose()?;
    let detail = match flags.report.format {
        ReportFormat::Json | ReportFormat::Yaml => Detail::Whole,
        ReportFormat::Table | ReportFormat::Wide | ReportFormat::Csv => Detail::Outline,
    };
    let mut log = Log::select(&store, flags.since, &|operation| {
        if is_wanted.as_ref().is_none_or(|is_wanted| is_wanted(operation)) { detail } else { Detail::Nothing }
    })?;

    // These fields belong only in the files of the log, and are no part of the output.
    for subject in log.operations.iter_mut().flat_map(|operation| &mut operation.subjects) {
        for lane in &mut subject.lanes {
            lane.skips_to = None;
            lane.has_known_result = false;
            lane.expires_ms = None;
        }
    }

    let document = group_operations::Operations { version: VERSION, operations: log.operations };
    let if_empty = if log.unreadable.is_empty() { IfEmpty::Say("no operations") } else { IfEmpty::Reported };
    let clusters: BTreeSet<&String> = document.operations.iter().filter_map(cluster_id).collect();
    let cluster = Column::asked(clusters.len() > 1, "CLUSTER", |row| Cell::or_dash(cluster_id(row)));
    flags.report.show(&document, &[COLUMNS, &[cluster]].concat(), &document.operations, if_empty)?;
    Failure::report_all(log.unreadable)
}

fn cluster_id(operation: &Operation) -> Option<&String> {
    operation.subjects.iter().find_map(|subject| subject.cluster_id.as_ref())
}
