//! `milepost consume`: the records of topics, on standard output.

mod alone;
mod ends;
pub(crate) mod from;
mod grouped;
mod printer;
mod skipped;
mod template;

use clap::{Args, ValueEnum};
use milepost_client::Isolation;

use crate::cluster_flags::{ClusterFlags, RecordedFlags, RegistryFlags};
use crate::failure::Failure;
use from::StartingPoint;
use milepost_client::start::Start;
use milepost_history::EventId;
use milepost_kafka_admin::TopicFilter;
use milepost_model::PartitionIndex;
use template::Template;

const HELP: &str = "\
Formats:
  text       the value
  json       a JSON object, which `milepost produce --format json` accepts as input
  TEMPLATE   text with placeholders:
               %t topic   %p partition   %o offset   %T timestamp in milliseconds
               %k key     %v value       %h headers as key=value, comma-separated
               %% percent sign           \\n newline, \\t tab, \\\\ backslash

Each record ends with a newline. If a key or value is null, the text format prints nothing for it, while the \
json format distinguishes null from empty.

With --group, the command shares the partitions with the other members of the group. Once a second it commits the offsets of the \
records that it has written to standard output, and never others. If it is killed, the group reads some records again, but skips none.

`consume` stops when you press Ctrl-C or its output pipe is closed. The exit code is then 0, unless it had \
not yet printed all the records that --count or --until-end asked for.";

const EXAMPLE: &str = "Example: milepost consume orders --from @-1h --until-end";

/// The flags of `consume`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
#[command(mut_arg("schema_registry", |flag| flag.requires("decode")))]
pub(crate) struct Consume {
    /// Topics to read, or partitions of them: orders:0,1
    #[arg(required_unless_present = "skipped", value_name = "TOPIC")]
    topics: Vec<TopicFilter>,
    /// Join this consumer group, and commit offsets
    #[arg(long, short, value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Where to start: earliest, latest, N, -N, @TIME [default: earliest]
    ///
    /// `--from 42` starts at offset 42, and `--from -5` five offsets before the end of each partition, which
    /// can be fewer than five records in a compacted or transactional topic.
    ///
    /// `--from @TIME` starts at the first record at or after a time, such as @2026-01-31T12:00Z, @-1h30m, or
    /// a Unix timestamp in milliseconds. `--from position:GROUP@TIME` starts at the offsets that a group had
    /// at that time.
    ///
    /// With --group, --from accepts only earliest and latest, and applies only to partitions without a
    /// committed offset. To move a group, use `milepost group reset`.
    #[arg(long, short, value_name = "PLACE", value_parser = from::parse_place, allow_hyphen_values = true)]
    from: Option<StartingPoint>,
    /// Read only this partition
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    partition: Option<i32>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Stop at the current end of the partitions
    ///
    /// With --group, --until-end stops the command at the end of the partitions that are assigned to it.
    #[arg(long, short = 'e')]
    until_end: bool,
    /// Stop before this place (N, -N, @TIME), or at the current end
    #[arg(long, value_name = "PLACE", value_parser = from::parse, allow_hyphen_values = true, conflicts_with = "group")]
    until: Option<Start>,
    /// Read only the records that this group has skipped
    ///
    /// --skipped prints the records that a group has skipped, for example because another tool reset its
    /// offsets. You need not name a topic, and the group's offsets do not change.
    ///
    /// By default, --skipped prints only records that were skipped by accident. A skip counts as deliberate
    /// if you made it with milepost, or accepted it with `group acknowledge`. If the group has only
    /// deliberate skips, you get the records of the latest one.
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "from", "until", "until_end"])]
    skipped: Option<String>,
    /// With --skipped: the event that has skipped them
    #[arg(long, value_name = "ID", requires = "skipped", hide_short_help = true)]
    event: Option<EventId>,
    /// With --skipped: leave out the record that `group skip` named
    #[arg(long, requires = "skipped", hide_short_help = true)]
    without_bad_record: bool,
    /// Which records of transactions to read [default: read-committed]
    #[arg(long, value_name = "LEVEL", value_enum)]
    isolation: Option<IsolationLevel>,
    /// Output format: text, json, or a template such as '%o %k %v'
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = template::parse)]
    format: Template,
    /// Decode with the schema registry, and print other binary data in hex
    ///
    /// --decode prints Avro, Protobuf and JSON Schema data as single-line JSON. With --format json, the
    /// output keeps the raw key and value, and the fields key_decoded and value_decoded are added.
    #[arg(long)]
    decode: bool,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
    #[command(flatten)]
    registry: RegistryFlags,
}

/// Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum IsolationLevel {
    /// All records, also those of open and aborted transactions
    ReadUncommitted,
    /// Only records of committed transactions; waits for open transactions to end
    ReadCommitted,
}

impl Consume {
    fn isolation(&self) -> Isolation {
        match self.isolation {
            Some(IsolationLevel::ReadUncommitted) => Isolation::ReadUncommitted,
            None if crate::other_tools::is_kafkas_tool() => Isolation::ReadUncommitted,
            Some(IsolationLevel::ReadCommitted) | None => Isolation::ReadCommitted,
        }
    }

    fn filters(&self) -> Vec<TopicFilter> {
        let mut filters = self.topics.clone();
        for filter in &mut filters {
            filter.partitions.extend(self.partition.map(PartitionIndex));
        }
        filters
    }

    fn topic_names(&self) -> Vec<String> {
        self.topics.iter().map(|filter| filter.topic.clone()).collect()
    }

    /// Whether the command runs until the user stops it.
    fn is_endless(&self) -> bool {
        self.count.is_none() && !self.until_end && self.until.is_none() && self.skipped.is_none()
    }

    /// The result after a signal. That is the normal end of an endless command, but it interrupts any other.
    fn stopped(&self) -> Result<(), Failure> {
        if self.is_endless() { Ok(()) } else { Err(Failure::Stopped) }
    }
}

/// Prints records: as a member of a group, from the ranges that a group has skipped, or without a group.
pub(crate) fn run(consume: &Consume) -> Result<(), Failure> {
    let names_partitions = consume.topics.iter().any(|filter| !filter.partitions.is_empty());
    if names_partitions && (consume.group.is_some() || consume.partition.is_some()) {
        return Err(Failure::Usage("with --group or --partition, name topics without partitions".to_owned()));
    }
    match (&consume.group, &consume.skipped) {
        (Some(group), _) => grouped::run(consume, group),
        (None, Some(group)) => skipped::run(consume, group),
        (None, None) => alone::run(consume),
    }
}
