//! `milepost trace`: what each group has done with a record.

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args};
use milepost_kafka_admin::{TopicFilter, shown_name};
use milepost_model::{Offset, Timestamp};
use milepost_ops::inspect::trace::{
    self, Criteria, HeaderCriterion, Query, SEARCHED_MS, SEARCHED_RECORDS, SearchQuery, Sought,
};

use super::group::select::FilterFlags;
use super::group::words;
use super::offsets::history_time;
use crate::cluster_flags::{ClusterFlags, RecordedFlags, RegistryFlags, StoreFlags};
use crate::documents::trace::{self as document, COMMIT_IS_NO_PROOF, GroupAnswer, Record, State};
use crate::failure::{Failure, say};
use crate::palette::Tone;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

const EXAMPLES: &str = "\
Examples:
  milepost trace orders:2 1234
  milepost trace orders --key order-17 --since -6h
  milepost trace orders --header trace-id=4bf92f35
  milepost trace orders --value ada@example.com";

const HELP: &str = "\
ANSWER:
  committed  the group's commits passed the record, with no known skip
  skipped    an event moved the group past the record, or may have
  deleted    the record was deleted before the group committed it
  waiting    the group has not come to the record
  unknown    the history cannot tell; DETAILS has the reason

DETAILS names the consumer that committed the record, if the history knows it. Details that end in … are \
shortened; --format wide has them whole.

A group that no longer exists gets a row only if you name it with --group.

A record must match all of --key, --header and --value. A search finds only the records that the log still has, so none that retention or compaction has removed.

The exit code is 1 if a search is incomplete or finds nothing, or if a group cannot be read. The answers do not change it.";

/// The flags of `trace`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, after_long_help = format!("{EXAMPLES}\n\n{HELP}"))]
#[command(
    override_usage = "milepost trace [OPTIONS] <TOPIC[:P]> <OFFSET|--key <KEY>|--header <NAME=VALUE>|--value <TEXT>>"
)]
#[command(group(ArgGroup::new("sought").required(true).multiple(true).args(["offset", "key", "headers", "value"])))]
pub(crate) struct Trace {
    /// Partition of the record, such as orders:2; for a search, its topic
    #[arg(value_name = "TOPIC[:P]")]
    topic: TopicFilter,
    /// Offset of the record
    #[arg(value_parser = clap::value_parser!(i64).range(0..), conflicts_with_all = ["key", "headers", "value"])]
    offset: Option<i64>,
    /// Trace the records with this key
    ///
    /// Write the key as `milepost consume --decode` prints it: as text, as JSON, or in hex after 0x. The
    /// search reads all partitions, because producers partition in different ways.
    #[arg(long, short, value_name = "KEY", allow_hyphen_values = true)]
    key: Option<String>,
    /// Trace the records with this header; repeat it for several
    ///
    /// The name and the whole value must be equal. Write a binary value in hex after 0x.
    #[arg(long = "header", value_name = "NAME=VALUE")]
    headers: Vec<HeaderCriterion>,
    /// Trace the records whose value contains this text
    ///
    /// A value with a schema is searched as the JSON that `milepost consume --decode` prints. Case matters.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    value: Option<String>,
    /// Search from this time on, such as -6h or 2026-01-31T12:00Z [default: -1d]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = history_time, conflicts_with = "offset")]
    since: Option<Timestamp>,
    /// Stop at the first record from this time on [default: the end of the log]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = history_time, conflicts_with = "offset")]
    until: Option<Timestamp>,
    /// Search at most this many records
    #[arg(long, short = 'n', value_name = "N", default_value_t = SEARCHED_RECORDS, conflicts_with = "offset")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
    /// Only this group; repeat it for several
    #[arg(long = "group", short, value_name = "GROUP")]
    groups: Vec<String>,
    #[command(flatten)]
    filter: FilterFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    registry: RegistryFlags,
}

impl Trace {
    fn sought(&self, now: Timestamp) -> Result<Sought, Failure> {
        if let Some(offset) = self.offset {
            return Ok(Sought::Offset(Offset(offset)));
        }
        let since = self.since.unwrap_or(self.until.unwrap_or(now).plus_ms(-SEARCHED_MS));
        if self.until.is_some_and(|until| until <= since) {
            return Err(Failure::Usage("--until is not after --since; give a later time".to_owned()));
        }
        let criteria =
            Criteria { key: self.key.clone(), headers: self.headers.clone(), value: self.value.clone() };
        Ok(Sought::Content(SearchQuery { criteria, since, until: self.until, limit: self.limit }))
    }
}

pub(crate) fn run(flags: &mut Trace) -> Result<(), Failure> {
    flags.cluster.resolve_groups(&mut flags.groups)?;
    let columns = Row::columns(&flags.report);
    flags.report.check_columns(&columns)?;
    let session = flags.registry.apply(flags.cluster.session_with(&flags.recorded, &flags.store)?);
    let query = Query {
        topic: flags.topic.clone(),
        sought: flags.sought(session.clock.now())?,
        selection: flags.filter.with_names(&flags.groups),
    };
    let (document, errors) = trace::trace(&session, &query)?;

    let rows = document
        .records
        .iter()
        .flat_map(|record| record.groups.iter().map(move |group| Row { record, group }));
    let no_groups =
        format!("found no group that reads {}; name a deleted one with --group", flags.topic.topic);
    let if_empty = if errors.is_empty() { IfEmpty::Say(&no_groups) } else { IfEmpty::Reported };
    flags.report.show(&document, &columns, rows, if_empty)?;
    if flags.report.is_for_people() {
        say_notes(&document);
    }
    Failure::report_all(errors)
}

/// Explains the unusual records, and prints the commands for those that a group has skipped.
fn say_notes(document: &document::Trace) {
    let mut undos = Vec::new();
    for record in &document.records {
        let place = format!("{}:{} offset {}", record.topic, record.partition, record.offset);
        if let Some(explanation) = record.state.explanation() {
            say(&format!("{place}: {explanation}"));
        }
        if let Some(command) = &record.print
            && record.groups.iter().any(|group| group.answer.is_miss())
        {
            say(&format!("to print the record: {command}"));
        }
        for group in &record.groups {
            if !group.former_members.is_empty() {
                let members = group.former_members.join(", ");
                say(&format!("{place}: at that time, {} also had {members}", shown_name(&group.group)));
            }
            let Some(undo) = &group.undo else { continue };
            let line = format!("to take the skip of {} back: {undo}", shown_name(&group.group));
            // One event may have skipped several records of a key.
            if !undos.contains(&line) {
                undos.push(line);
            }
        }
    }

    for line in undos {
        say(&line);
    }
    if let Some(search) = &document.search
        && !document.records.is_empty()
    {
        say(&format!("the search has read {}", search.extent()));
    }
    if document.has_commit() {
        say(COMMIT_IS_NO_PROOF);
    }
}

/// The answer of one group about one record.
struct Row<'a> {
    record: &'a Record,
    group: &'a GroupAnswer,
}

impl<'a> Row<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::wide("TOPIC", |row| row.record.topic.as_str().into()),
        Column::new("PARTITION", |row| row.record.partition.to_string().into()),
        Column::new("OFFSET", |row| row.record.offset.to_string().into()),
        Column::wide("TIME", |row| words::time(row.record.timestamp)),
        Column::if_any(
            "RECORD",
            |row| row.record.state != State::Present,
            |row| row.record.state.name().into(),
        ),
        Column::new("GROUP", |row| Cell::name(&row.group.group)),
        Column::new("ANSWER", Self::answer),
        Column::new("DETAILS", |row| row.group.message.as_str().into()),
        Column::wide("EVENT", |row| Cell::or_dash(row.group.event.as_ref())),
        Column::wide("UNDO", |row| Cell::or_dash(row.group.undo.as_ref())),
    ];

    /// In the default table, the details give way to the width of a row.
    fn columns(report: &ReportFlags) -> Vec<Column<Self>> {
        let mut columns = Self::COLUMNS.to_vec();
        if report.is_default_table() {
            columns.retain(|column| column.name != "DETAILS");
            columns
                .push(Column::new("DETAILS", |row| Cell::shrinking(&row.group.message, &row.group.shorter)));
        }
        columns
    }

    fn answer(&self) -> Cell {
        let answer = self.group.answer;
        let shown =
            if answer.is_miss() { Cell::toned(answer.label(), Tone::Warning) } else { answer.label().into() };
        Cell::from(answer.name()).for_people(shown)
    }
}
