//! `milepost group wait`.

use clap::{Args, ValueEnum};
use milepost_kafka_admin::{counted, few};
use milepost_model::words::format_ms;
use milepost_ops::wait::{Until, wait};

use super::topics::{self, TopicList};
use crate::cluster_flags::{ClusterFlags, RecordedFlags, StoreFlags};
use crate::documents::group_wait::{Group, GroupWait, Partition};
use crate::failure::Failure;
use crate::output;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible;

const EXAMPLE: &str = "Example: milepost group wait billing --timeout 30m";
const HELP: &str = "\
`group wait` exits with 0 when each group has committed all records that its logs had when the command \
began. Later records, aborted records and transaction markers do not count.

It exits with 1 if that takes longer than --timeout, which is 10 minutes by default here, or if the history \
shows that a group has skipped some of those records.";

/// The flags of `group wait`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Wait {
    /// Names of the groups
    #[arg(required = true, value_name = "GROUP")]
    pub(super) groups: Vec<String>,
    /// What to wait for
    #[arg(long, value_enum, default_value_t = Condition::CaughtUp, value_name = "STATE")]
    until: Condition,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Condition {
    /// The groups have no lag up to the present ends of their logs
    CaughtUp,
    /// The groups have no members
    Empty,
}

pub(super) fn run(command: &Wait) -> Result<(), Failure> {
    let Wait { report, until: condition, .. } = command;
    let topics = command.topics.concat();
    let until = match condition {
        Condition::CaughtUp => {
            report.check_columns(COLUMNS)?;
            Until::CaughtUp(&topics)
        }
        Condition::Empty if topics.is_empty() => {
            report.check_columns(GROUP_COLUMNS)?;
            Until::Empty
        }
        Condition::Empty => {
            return Err(Failure::Usage(
                "--until empty waits for all members of a group; leave out --topic".to_owned(),
            ));
        }
    };
    let session = command.cluster.session_with(&command.recorded, &command.store)?;
    let (document, errors) = wait(&session, &command.groups, until)?;

    if report.is_default_table() {
        if errors.is_empty() {
            output::print(&format!("{}\n", visible(&success_line(&document, *condition))))?;
        }
    } else if *condition == Condition::Empty {
        report.show(&document, GROUP_COLUMNS, &document.groups, IfEmpty::Reported)?;
    } else {
        report.show(&document, COLUMNS, &document.partitions, IfEmpty::Reported)?;
    }
    Failure::report_all(errors)
}

fn success_line(document: &GroupWait, condition: Condition) -> String {
    let names = few(document.groups.iter().map(|group| group.group.as_str()));
    let have = if document.groups.len() == 1 { "has" } else { "have" };
    let state = match condition {
        Condition::CaughtUp => format!("caught up in {}", counted(document.partitions.len(), "partition")),
        Condition::Empty => "no members".to_owned(),
    };
    format!("{names} {have} {state} after {}", format_ms(document.waited_ms))
}

const COLUMNS: &[Column<Partition>] = &[
    Column::new("TOPIC", |row| row.topic.as_str().into()),
    Column::new("PARTITION", |row| row.partition.to_string().into()),
    Column::new("COMMITTED", |row| Cell::or_dash(row.offset)),
    Column::new("END", |row| row.log_end.to_string().into()),
    Column::new("REMAINING", |row| row.remaining.to_string().into()),
    Column::new("RESULT", |row| row.result.name().into()),
    Column::new("GROUP", |row| row.group.as_str().into()),
];

const GROUP_COLUMNS: &[Column<Group>] = &[
    Column::new("GROUP", |row| row.group.as_str().into()),
    Column::new("MEMBERS", |row| row.members.to_string().into()),
    Column::new("RESULT", |row| row.result.name().into()),
];
