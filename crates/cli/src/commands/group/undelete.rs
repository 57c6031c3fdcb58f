//! `milepost group undelete`: restores deleted and expired offsets that the history has.

use clap::Args;
use milepost_ops::change::Request;

use super::live::LiveFlags;
use super::plan_view;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::failure::Failure;

const HELP: &str = "\
To take back a deletion or an expiry, use `milepost group undo`. `group undelete` is a more limited form of \
it, which restores only missing offsets and never overwrites an existing one.

`group undelete` finds the last commit before the deletion in the offset history, and commits it again with \
its leader epoch and metadata. If no history was recorded, it searches __consumer_offsets instead. In that \
case, run it soon, before compaction removes the old commit.

If the group has committed a new offset since the deletion, `group undelete` keeps it. It reports any \
records that the group has skipped as a result, and prints a `milepost group undo` command that rewinds to \
them. Offsets in a topic that was deleted and recreated are never restored.";

fn help() -> String {
    format!("{HELP}\n\n{}", plan_view::HELP)
}

/// The flags of `group undelete`.
#[derive(Debug, Args)]
#[command(after_long_help = help())]
pub(crate) struct Undelete {
    /// Group to restore
    pub(super) group: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    #[command(flatten)]
    pub(super) change: LiveFlags,
}

pub(super) fn run(undelete: &Undelete) -> Result<(), Failure> {
    undelete.change.run(
        Request::Undelete(undelete.group.clone()),
        &undelete.topics.concat(),
        &MoveFlags::default(),
    )
}
