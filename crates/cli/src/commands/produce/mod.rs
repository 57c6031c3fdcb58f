//! `milepost produce`: lines of standard input become records of a topic.
//!
//! After Ctrl-C, `produce` waits up to five seconds for the outstanding acknowledgements.

mod line;
mod lines;
mod retention;

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use milepost_batch::Codec;
use milepost_client::{Cluster, Partitioning, Producer, ProducerOptions};
use milepost_kafka_admin::counted;
use milepost_model::PartitionIndex;
use milepost_ops::Code;

use crate::cluster_flags::ClusterFlags;
use crate::consent::AcceptFlags;
use crate::documents::records;
use crate::failure::Failure;
use crate::host;
use crate::output;
use line::{LineFormat, LineRules};
use lines::{Lines, Next};
use retention::RetentionCheck;

/// After a pause of this length in the input, batches are sent although they are not full.
const LINGER: Duration = Duration::from_millis(5);
/// After this time, a shorter pause is enough, so that a steady trickle of lines is sent too.
const LINGER_MAX: Duration = Duration::from_millis(100);
/// How often an idle command looks for Ctrl-C.
const IDLE_WAIT: Duration = Duration::from_millis(100);
/// How long to wait for acknowledgements after Ctrl-C.
const FINISH: Duration = Duration::from_secs(5);

const HELP: &str = "\
With --format json, each line is an object as `milepost consume --format json` prints it. All fields are optional, and topic and \
offset are ignored. A partition in the object overrides --partition and the key.

At the end, the command prints how many records the cluster acknowledged.";

/// The flags of `produce`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Produce {
    /// Topic to write to; it must exist
    topic: String,
    /// Split each line into key and value at the first TEXT
    #[arg(long, short = 'k', value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key_separator: Option<String>,
    /// Write to this partition [default: chosen by the key]
    ///
    /// Without --partition, milepost maps each key to the same partition as Kafka's own clients do. Records
    /// without a key are spread over all partitions.
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Add this header to every record; repeatable
    #[arg(long = "header", short = 'H', value_name = "KEY=VALUE", value_parser = parse_header)]
    headers: Vec<(String, String)>,
    /// Compression of batches
    #[arg(long, short = 'z', value_name = "CODEC", value_enum, default_value_t = Compression::None)]
    compression: Compression,
    /// Format of the input lines and of the result
    #[arg(long, value_enum, default_value_t = LineFormat::Text)]
    format: LineFormat,
    /// Replace each timestamp with the current time
    #[arg(long, hide_short_help = true)]
    new_timestamps: bool,
    /// Fail unless the cluster has acknowledged exactly N records
    #[arg(long, value_name = "N", hide_short_help = true)]
    expect: Option<u64>,
    #[command(flatten)]
    accept: AcceptFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Compression {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Compression> for Codec {
    fn from(flag: Compression) -> Self {
        match flag {
            Compression::None => Self::None,
            Compression::Gzip => Self::Gzip,
            Compression::Snappy => Self::Snappy,
            Compression::Lz4 => Self::Lz4,
            Compression::Zstd => Self::Zstd,
        }
    }
}

fn parse_header(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// Writes the records, and reports how many were acknowledged, also after an error.
pub(crate) fn run(produce: &Produce) -> Result<(), Failure> {
    if produce.format == LineFormat::Json && produce.key_separator.is_some() {
        return Err(Failure::Usage("--key-separator cannot be used with --format json".to_owned()));
    }
    let mut cluster = produce.cluster.connect()?;
    let partition = produce.partition.map(PartitionIndex);
    let options = ProducerOptions {
        codec: produce.compression.into(),
        partitioning: partition.map_or(Partitioning::ByKey, Partitioning::Fixed),
    };
    let mut producer = Producer::open(&mut cluster, &produce.topic, options)?;
    let rules = LineRules {
        key_separator: produce.key_separator.clone(),
        headers: produce.headers.clone(),
        format: produce.format,
        sets_new_timestamps: produce.new_timestamps,
    };
    let mut retention = RetentionCheck::new(&produce.topic, produce.accept.has(Code::Retention), host::now());
    let mut outcome = write_all(&mut cluster, &mut producer, &rules, &mut retention);
    if matches!(outcome, Err(Failure::Stopped)) {
        // The lines that were read before the signal are still written.
        cluster.finish_within(FINISH);
        if let Err(error) = producer.flush(&mut cluster) {
            outcome = Err(error.into());
        }
    }
    report(&producer, produce.format)?;
    let acknowledged = producer.delivery().acknowledged;
    if acknowledged > 0 {
        retention.warn_of_oldest(host::now());
    }
    outcome?;
    check_refusals(&producer)?;

    match produce.expect {
        Some(expected) if expected != acknowledged => Err(Failure::Failed(format!(
            "the input had {}, but --expect says {expected}; check where it comes from",
            counted(acknowledged, "record")
        ))),
        _ => Ok(()),
    }
}

/// Sends each line.
fn write_all(
    cluster: &mut Cluster,
    producer: &mut Producer,
    rules: &LineRules,
    retention: &mut RetentionCheck<'_>,
) -> Result<(), Failure> {
    let mut lines = Lines::from_stdin();
    // When the records that wait are sent at the latest, unless further lines are there already.
    let mut due: Option<Instant> = None;
    loop {
        if cluster.options().stop.is_set() {
            return Err(Failure::Stopped);
        }
        let wait = || due.map_or(IDLE_WAIT, |due| due.saturating_duration_since(Instant::now()).min(LINGER));
        match lines.next(wait) {
            Next::Line { number, bytes } => {
                if let Err(failure) = send_line(cluster, producer, rules, number, &bytes, retention) {
                    // The lines before the bad one are still written, so that the report has their outcome.
                    if matches!(failure, Failure::Failed(_)) {
                        producer.flush(cluster)?;
                    }
                    return Err(failure);
                }
                due.get_or_insert_with(|| Instant::now() + LINGER_MAX);
            }
            Next::Nothing => {
                producer.send_waiting(cluster)?;
                due = (producer.waiting() > 0).then(|| Instant::now() + LINGER_MAX);
            }
            Next::End => return Ok(producer.flush(cluster)?),
            Next::Failed(why) => {
                producer.flush(cluster)?;
                return Err(Failure::Failed(why));
            }
        }
    }
}

fn send_line(
    cluster: &mut Cluster,
    producer: &mut Producer,
    rules: &LineRules,
    number: u64,
    bytes: &[u8],
    retention: &mut RetentionCheck<'_>,
) -> Result<(), Failure> {
    if rules.format == LineFormat::Json && bytes.trim_ascii().is_empty() {
        return Ok(());
    }
    let at_line = |why: String| Failure::Failed(format!("line {number}: {why}"));
    let input = line::parse(bytes, rules, host::now()).map_err(at_line)?;
    retention.admit(cluster, input.record.timestamp).map_err(at_line)?;
    producer.send_to(cluster, input.partition, input.record).map_err(|error| match Failure::from(error) {
        Failure::Failed(why) => at_line(why),
        other => other,
    })
}

fn report(producer: &Producer, format: LineFormat) -> Result<(), Failure> {
    let delivery = producer.delivery();
    let acknowledged = delivery.acknowledged;
    let failed = delivery.failed;
    let unknown = producer.waiting();
    match format {
        LineFormat::Text => {
            let mut text = format!("acknowledged {acknowledged}");
            if failed > 0 {
                text.push_str(&format!(", refused {failed}"));
            }
            if unknown > 0 {
                text.push_str(&format!(", unknown {unknown}"));
            }
            output::print(&format!("{text}\n"))
        }
        LineFormat::Json => output::print_line(&records::Produce { acknowledged, refused: failed, unknown }),
    }
}

fn check_refusals(producer: &Producer) -> Result<(), Failure> {
    let delivery = producer.delivery();
    match &delivery.first_failure {
        None => Ok(()),
        Some(why) => Err(Failure::Failed(format!(
            "the cluster refused {}; the first error: {why}",
            counted(usize::try_from(delivery.failed).unwrap_or(usize::MAX), "record")
        ))),
    }
}
