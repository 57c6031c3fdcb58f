//! `milepost group delete-offsets`.

use clap::Args;
use milepost_kafka_admin::plan::Deletion;
use milepost_ops::change::Request;

use super::change::ChangeFlags;
use super::plan_view;
use super::readers::MoveFlags;
use super::topics::{self, TopicList};
use crate::failure::Failure;

/// The flags of `group delete-offsets`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct DeleteOffsets {
    /// Group to change
    ///
    /// The group may have members, as long as none of them subscribes to the topics whose offsets you delete.
    ///
    /// In place of a group, you can give the address of a stopped Kafka Connect source connector. The command
    /// then deletes the connector's offsets, so that it starts over. Use --lane to delete the offsets of only
    /// some source partitions.
    pub(super) group: String,
    /// Delete offsets of this topic, or its partitions: orders:0,1
    ///
    /// To select several topics, repeat --topic or use commas: orders:0,1,refunds.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]", value_parser = topics::parse)]
    topics: Vec<TopicList>,
    /// Delete offsets of topics that no member subscribes to
    #[arg(long)]
    unsubscribed: bool,
    /// Delete offsets of topics and partitions that are gone
    ///
    /// Brokers usually refuse to delete an offset of a topic that no longer exists. If --gone fails for that
    /// reason, add --rebuild.
    #[arg(long)]
    gone: bool,
    /// Delete the whole group, and commit the rest again
    ///
    /// --rebuild deletes the group and recreates it with only the offsets that should stay. This works even
    /// for offsets of topics that no longer exist. The group must have no members.
    #[arg(long)]
    rebuild: bool,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
    #[command(flatten)]
    moves: MoveFlags,
}

pub(super) fn run(delete: &DeleteOffsets) -> Result<(), Failure> {
    let deletion = if delete.rebuild { Deletion::WithGroup } else { Deletion::ByPartition };
    let request = Request::DeleteOffsets {
        group: delete.group.clone(),
        unsubscribed: delete.unsubscribed,
        gone: delete.gone,
        deletion,
    };
    delete.change.run(request, &delete.topics.concat(), &delete.moves)
}
