//! `milepost group peek`: shows the records just before and after the committed offset.

use clap::Args;
use milepost_kafka_admin::time::write_time;
use milepost_model::{Offset, Timestamp};
use milepost_ops::documents::content::Content;
use milepost_ops::inspect::peek::{self, Query};
use milepost_ops::inspect::peek_reader;
use milepost_ops::select::Lanes;
use milepost_positions::Window;

use super::topics::{self, TopicList};
use super::words;
use crate::cluster_flags::{ClusterFlags, RecordedFlags, RegistryFlags, StoreFlags};
use crate::documents::group_peek::{Hidden, Partition, Record};
use crate::documents::positions::records;
use crate::documents::trace::Outcome;
use crate::failure::Failure;
use crate::output;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible_lines;

/// How much of a key or value a table shows.
const SHOWN_CHARS: usize = 60;
/// How much of decoded JSON a table shows. The names of its fields take much of the room.
const SHOWN_JSON_CHARS: usize = 400;

const HELP: &str = "\
PLACE:
  next   the group reads this record next
  ahead  the group reads the record later

An earlier record gets the answer of `milepost trace`, such as `committed` or `skipped`, or `before the committed \
offset` if the history cannot tell. In CSV and JSON its place is always `before`, and the answer has a field of its own.

TRANSACTION, if consumers with isolation.level=read_committed do not get a record:
  aborted  its transaction was aborted; these consumers skip the record
  open     an open transaction began at or before the record; these consumers wait

To help you find a poison pill, `group peek` examines the next 500 records, and points out one whose value \
has a different format from those around it. If a partition has no committed offset, the command shows its \
first records.

--before and --after count offsets, so you may see fewer records than you asked for in a compacted or \
transactional topic. Tables shorten long keys and values; --whole and --format json do not.

Keys and values that begin with a schema id appear as JSON if a schema registry is named. Other binary data appears in hex.

In other systems, --before and --after count NATS messages, Pulsar entries or PostgreSQL changes instead of \
offsets. PostgreSQL cannot show the changes before a replication slot's position.

There, `passed` means that a record is acknowledged, or lies before the position. \
NATS does not always report whether a consumer has acknowledged a message that it received. `group peek` \
marks such a message as `delivered`.";

/// The flags of `group peek`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Peek {
    /// Group, or an address in NATS, Pulsar or PostgreSQL
    pub(super) group: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    /// How many offsets to show before the committed one
    #[arg(long, value_name = "N", default_value_t = peek::BEFORE, value_parser = clap::value_parser!(i64).range(0..=100))]
    before: i64,
    /// How many offsets to show from the committed one on
    #[arg(long, value_name = "N", default_value_t = peek::AFTER, value_parser = clap::value_parser!(i64).range(0..=100))]
    after: i64,
    /// Show only the record at this offset of a Kafka partition
    #[arg(long, value_name = "N", conflicts_with_all = ["before", "after"], requires = "topics", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    /// Print each record whole, instead of a table
    #[arg(long, conflicts_with_all = ["format", "columns"])]
    whole: bool,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
    #[command(flatten)]
    registry: RegistryFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    store: StoreFlags,
}

pub(super) fn run(peek: &Peek) -> Result<(), Failure> {
    let topics = peek.topics.concat();
    let session = peek.registry.apply(peek.cluster.session_with(&peek.recorded, &peek.store)?);
    let names_one_partition = matches!(&topics[..], [topic] if topic.partitions.len() == 1);
    if peek.offset.is_some() && !names_one_partition {
        return Err(Failure::Usage(
            "--offset needs exactly one partition, as in --topic orders:3".to_owned(),
        ));
    }
    let before = u32::try_from(peek.before).expect("the flags have a range");
    let after = u32::try_from(peek.after).expect("the flags have a range");

    // For a Kafka group, `peek_reader` returns no document.
    let lanes = Lanes { names: &[], topics: &topics };
    if let Some(document) = peek_reader::peek(&session, &peek.group, lanes, Window { before, after })? {
        if peek.offset.is_some() {
            return Err(Failure::Usage(
                "--offset applies only to Kafka; use --before and --after".to_owned(),
            ));
        }
        if peek.whole && !document.records.is_empty() {
            return output::print(&document.records.iter().map(whole_message).collect::<Vec<_>>().join("\n"));
        }
        return peek.report.show(
            &document,
            MESSAGES,
            &document.records,
            IfEmpty::Say("no records at this position"),
        );
    }

    peek.report.check_columns(RecordRow::COLUMNS)?;
    let (before, after) = if peek.offset.is_some() { (0, 1) } else { (peek.before, peek.after) };
    let query = Query {
        group: &peek.group,
        topics: &topics,
        centre: peek.offset.map(Offset),
        before,
        after,
        adds_unusual: peek.report.is_for_people() && peek.offset.is_none(),
        is_for_people: peek.report.is_for_people(),
        reads_history: true,
    };
    let (document, errors) = peek::peek(&session, &query)?;
    let rows: Vec<RecordRow<'_>> = document
        .all_partitions()
        .flat_map(|partition| partition.records.iter().map(move |record| RecordRow { partition, record }))
        .collect();
    if peek.whole && !rows.is_empty() {
        output::print(&rows.iter().map(RecordRow::whole).collect::<Vec<_>>().join("\n"))?;
        return Failure::report_all(errors);
    }

    let if_empty =
        if errors.is_empty() { IfEmpty::Say("no records at these offsets") } else { IfEmpty::Reported };
    peek.report.show(&document, RecordRow::COLUMNS, rows, if_empty)?;
    Failure::report_all(errors)
}

/// The columns for the records of other systems.
pub(super) const MESSAGES: &[Column<records::Record>] = &[
    Column::new("LANE", |row| row.lane.as_str().into()),
    Column::new("OFFSET", |row| row.offset.as_str().into()),
    Column::new("PLACE", |row| row.place.into()),
    Column::new("TIME", |row| words::time(row.timestamp)),
    Column::if_any("DUE", |row| row.due_ms.0.is_some(), |row| words::time(row.due_ms.0)),
    Column::new("KEY", |row| short(row.key.as_ref().map(|key| Content::new(key.as_bytes())))),
    Column::new("VALUE", |row| short(Content::from_fields(&row.value, &row.value_base64))),
];

/// A record, with its partition.
struct RecordRow<'a> {
    partition: &'a Partition,
    record: &'a Record,
}

impl<'a> RecordRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("TOPIC", |row| row.partition.topic.as_str().into()),
        Column::new("PARTITION", |row| row.partition.partition.to_string().into()),
        Column::new("OFFSET", |row| row.record.offset.to_string().into()),
        Column::new("PLACE", |row| {
            let Record { place, answer, .. } = row.record;
            Cell::from(place.name()).for_people(place.label(answer.0).into())
        }),
        Column::new("TIME", |row| words::time(row.record.timestamp)),
        Column::new("KEY", |row| short(row.record.key_content())),
        Column::new("VALUE", |row| short(row.record.value_content())),
        Column::if_any(
            "TRANSACTION",
            |row| row.record.transaction.is_some(),
            |row| Cell::or_dash(row.record.transaction.map(Hidden::name)),
        ),
        Column::if_any("HEADERS", Self::needs_headers, |row| {
            let headers: Vec<String> =
                row.record.headers.iter().map(|header| header.line(SHOWN_CHARS)).collect();
            Cell::list_or_dash(&headers)
        }),
        Column::wide("ANSWER", |row| Cell::or_dash(row.record.answer.0.map(Outcome::name))),
    ];

    /// Returns the record with nothing cut, on several lines.
    fn whole(&self) -> String {
        let Self { partition, record } = self;
        let mut title = format!(
            "{}:{} offset {}, {}",
            partition.topic,
            partition.partition,
            record.offset,
            record.place.label(record.answer.0)
        );
        if let Some(hidden) = record.transaction {
            title += &format!(", transaction {}", hidden.name());
        }

        let headers: Vec<String> = record.headers.iter().map(|header| header.line(usize::MAX)).collect();
        whole_lines(&title, record.timestamp, &headers, record.key_content(), record.value_content())
    }

    /// Whether the record has headers and a binary key or value. Headers often say what the binary data is.
    fn needs_headers(&self) -> bool {
        let mut contents = self.record.key_content().into_iter().chain(self.record.value_content());
        !self.record.headers.is_empty() && contents.any(|content| content.text().is_none())
    }
}

/// Returns a record of another system with nothing cut, on several lines.
fn whole_message(record: &records::Record) -> String {
    let title = format!("{} {}, {}", record.lane, record.offset, record.place);
    let key = record.key.as_ref().map(|key| Content::new(key.as_bytes()));
    let value = Content::from_fields(&record.value, &record.value_base64);
    whole_lines(&title, record.timestamp, &record.header_lines(), key, value)
}

fn whole_lines(
    title: &str,
    time_ms: Option<i64>,
    headers: &[String],
    key: Option<Content<'_>>,
    value: Option<Content<'_>>,
) -> String {
    let mut text = format!("{title}\n");
    if let Some(time_ms) = time_ms {
        text += &format!("time: {}\n", write_time(Timestamp(time_ms)));
    }
    for header in headers {
        text += &format!("header: {header}\n");
    }
    for (label, content) in [("key", key), ("value", value)] {
        text += &match content {
            Some(content) => format!("{label}: {}\n", content.whole()),
            None => format!("{label} is null\n"),
        };
    }
    // A record may have the escape sequences of a terminal.
    visible_lines(&text).into_owned()
}

/// Shows as much of a key or value as fits into a table, on one line. Null is a dash.
fn short(content: Option<Content<'_>>) -> Cell {
    let Some(content) = content else { return "-".into() };
    let chars_max = if content.json().is_some() { SHOWN_JSON_CHARS } else { SHOWN_CHARS };
    content.line(chars_max).into()
}
