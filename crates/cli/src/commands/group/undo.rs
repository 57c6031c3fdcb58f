//! `milepost group undo`: takes back an event of the history, also one of another tool.

use clap::Args;
use milepost_history::EventId;
use milepost_ops::change::Request;

use super::live::LiveFlags;
use super::plan_view;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group undo billing --dry-run";

const HELP: &str = "\
`group undo` restores the offsets, leader epochs and metadata that a group had before a reset, deletion or \
expiry. A partition that had no committed offset at that time goes to the start of its log if the group read \
its topic, and otherwise loses its offset.

You can undo a reset even if the consumers have read further since. `group undo` then shows which skipped \
records the group will recover, and which records it will read twice.

`group undo` takes the old offsets from the offset history, which `milepost group history` shows. A \
milepost server keeps this history by itself; for any other cluster, run `milepost record`. Without a \
history, the command finds only what Kafka has not yet compacted in __consumer_offsets.

If a stopped group's offsets have expired, one `group undo` restores them all, even if they expired at \
different times. Running it again changes nothing.

Running `group undo` twice reapplies the reset that you undid. If that would skip records, the command \
refuses to run with --yes, and prints the --event flag that forces it.

The command restores no old offsets in topics that were deleted and recreated.";

/// The flags of `group undo`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}\n\n{}", plan_view::HELP))]
pub(crate) struct Undo {
    /// Group or address to move back
    pub(super) group: String,
    /// Event to undo [default: the last reset, rewind, jump, deletion or expiry]
    #[arg(long, short, value_name = "ID")]
    event: Option<EventId>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    pub(super) change: LiveFlags,
}

pub(super) fn run(undo: &Undo) -> Result<(), Failure> {
    undo.change.run(
        Request::Undo { name: undo.group.clone(), event: undo.event },
        &undo.topics.concat(),
        &undo.moves,
    )
}
