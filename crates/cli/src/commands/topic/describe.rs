//! `milepost topic describe`.

use clap::Args;
use milepost_client::topics;

use crate::cluster_flags::ClusterFlags;
use crate::documents::topics::{Partition, Topic, TopicDescribe};
use crate::failure::Failure;
use crate::output;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{self, Cell, Column, Headings, Surface};
use crate::visible::visible;

const HELP: &str = "\
The default format shows each topic with its settings and a table of its partitions. With --format wide or csv, the output is one \
table with a row for each partition.";

/// The flags of `topic describe`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Describe {
    /// Topics to show
    #[arg(required = true, value_name = "TOPIC")]
    names: Vec<String>,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

/// A partition, with its topic.
struct PartitionRow<'a> {
    topic: &'a Topic,
    partition: &'a Partition,
}

impl<'a> PartitionRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new(TOPIC, |row| row.topic.name.as_str().into()),
        Column::new("PARTITION", |row| row.partition.partition.to_string().into()),
        Column::new("LEADER", |row| Cell::or_dash(row.partition.leader)),
        Column::new("START", |row| Cell::or_dash(row.partition.start_offset)),
        Column::new("END", |row| Cell::or_dash(row.partition.end_offset)),
        Column::new("REPLICAS", |row| table::numbers(&row.partition.replicas).into()),
        Column::new("IN-SYNC", |row| table::numbers(&row.partition.in_sync).into()),
        Column::wide("ID", |row| Cell::or_dash(row.topic.id.as_ref())),
        Column::wide("CONFIGS", |row| settings(row.topic).collect::<Vec<_>>().join(",").into()),
    ];

    fn all(topic: &'a Topic) -> impl Iterator<Item = Self> {
        topic.partitions.iter().map(move |partition| Self { topic, partition })
    }
}

/// The column that is omitted if each topic has its own table.
const TOPIC: &str = "TOPIC";

pub(super) fn run(describe: &Describe) -> Result<(), Failure> {
    describe.report.check_columns(PartitionRow::COLUMNS)?;
    let mut cluster = describe.cluster.connect()?;
    let names: Vec<&str> = describe.names.iter().map(String::as_str).collect();
    let topics::Described { topics, refused } = topics::describe(&mut cluster, &names)?;
    let document = TopicDescribe(topics.iter().map(Topic::from).collect());
    if describe.report.is_default_table() {
        let texts = document.0.iter().map(|topic| text(topic, describe.report.headings()));
        output::print(&texts.collect::<Vec<_>>().join("\n"))?;
    } else {
        let rows = document.0.iter().flat_map(PartitionRow::all);
        describe.report.show(&document, PartitionRow::COLUMNS, rows, IfEmpty::Reported)?;
    }
    Failure::report_all(refused)
}

fn settings(topic: &Topic) -> impl Iterator<Item = String> {
    topic.configs.iter().map(|(name, value)| format!("{name}={}", value.as_deref().unwrap_or("(hidden)")))
}

fn text(topic: &Topic, headings: Headings) -> String {
    let mut text = format!("{}\n", visible(&topic.name));
    if let Some(id) = &topic.id {
        text.push_str(&format!("  id {id}\n"));
    }
    for setting in settings(topic) {
        text.push_str(&format!("  {}\n", visible(&setting)));
    }
    let rows: Vec<PartitionRow<'_>> = PartitionRow::all(topic).collect();
    let columns =
        PartitionRow::COLUMNS.iter().filter(|column| column.name != TOPIC && column.is_shown(&rows));
    let columns: Vec<_> = columns.collect();
    text.push_str(&table::render_rows(2, &columns, headings, &rows, Surface::for_stdout()));
    text
}
