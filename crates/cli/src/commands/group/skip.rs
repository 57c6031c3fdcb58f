//! `milepost group skip`.

use clap::Args;
use milepost_kafka_admin::TopicFilter;
use milepost_ops::change::Request;

use super::live::AlwaysLiveFlags;
use super::readers::MoveFlags;
use crate::cluster_flags::RegistryFlags;
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group skip billing";
const HELP: &str = "\
By default, `group skip` shows the record at the committed offset, and moves the group past it. The bad \
record may come later, because a crashing consumer often has not committed the records before it. In that \
case, find the bad record's offset in the consumer's log, and pass it to --offset.

You can skip a record while a Kafka group is running. Its consumers then pause for some seconds, and repeat \
their work since the last commit.

`group skip` first saves the skipped records to a file in the snapshot folder. Only you can read the file. \
If the group is at offset 10 and you pass `--offset 13`, the good records 10 to 12 are skipped too, which needs consent. \
milepost then prints a command to produce them again.

With several offsets of a Kafka partition, `group skip` skips each one only when the group has reached it, \
so the consumer processes all good records in order. If the group does not reach the next offset within \
--watch, the command stops, and exits with 1. You can then run it again as it is.";

/// The flags of `group skip`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct Skip {
    /// Group or address
    pub(super) group: String,
    /// Partition of the record: orders:3; required with --yes [default: the one that stands still]
    #[arg(long, short, value_name = "TOPIC:P")]
    topic: Option<TopicFilter>,
    /// Record to skip, or several: 10,13; required with --yes [default: the next one]
    #[arg(long, value_name = "PLACE", value_delimiter = ',')]
    offset: Vec<String>,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    pub(super) change: AlwaysLiveFlags,
    #[command(flatten)]
    registry: RegistryFlags,
}

pub(super) fn run(flags: &Skip) -> Result<(), Failure> {
    let request = Request::Skip { name: flags.group.clone(), offsets: flags.offset.clone() };
    let session = flags.registry.apply(flags.change.flags.session()?);
    let options = flags.moves.options(flags.topic.as_slice());
    flags.change.run_with(&session, request, options)
}
