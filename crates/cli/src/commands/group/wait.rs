//! `milepost group wait`.

use clap::Args;
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::words::format_ms;

use super::topics::{self, TopicList};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, StoreFlags};
use crate::documents::group_wait::Partition;
use crate::failure::Failure;
use crate::output;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible;

const EXAMPLE: &str = "Example: milepost group wait billing --timeout 30m";
const HELP: &str = "\
`group wait` exits with 0 when the group has committed all records that its logs had when the command \
began. Later records, aborted records and transaction markers do not count.

It exits with 1 if that takes longer than --timeout, which is 10 minutes by default here, or if it sees that \
the group has skipped some of those records.";

/// The flags of `group wait`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Wait {
    /// Name of the group
    pub(super) group: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Repeat --topic to select several topics. The flag is required if the group has not started consuming
    /// yet.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
}

pub(super) fn run(command: &Wait) -> Result<(), Failure> {
    command.report.check_columns(COLUMNS)?;
    let session = command.cluster.session_with(&command.recorded, &command.store)?;
    let (document, errors) = milepost_ops::wait::wait(&session, &command.group, &command.topics.concat())?;

    if !command.report.is_default_table() {
        command.report.show(&document, COLUMNS, &document.partitions, IfEmpty::Reported)?;
    } else if errors.is_empty() {
        let line = format!(
            "{} has caught up in {} after {}",
            shown_name(&document.group),
            counted(document.partitions.len(), "partition"),
            format_ms(document.waited_ms)
        );
        output::print(&format!("{}\n", visible(&line)))?;
    }
    Failure::report_all(errors)
}

const COLUMNS: &[Column<Partition>] = &[
    Column::new("TOPIC", |row| row.topic.as_str().into()),
    Column::new("PARTITION", |row| row.partition.to_string().into()),
    Column::new("COMMITTED", |row| Cell::or_dash(row.offset)),
    Column::new("END", |row| row.log_end.to_string().into()),
    Column::new("REMAINING", |row| row.remaining.to_string().into()),
    Column::new("RESULT", |row| row.result.name().into()),
];
