//! `milepost group delete`.

use clap::Args;
use milepost_ops::change::Request;

use super::change::ChangeFlags;
use super::readers::MoveFlags;
use super::select::SelectionFlags;
use crate::failure::Failure;

const HELP: &str = "\
The cluster does not delete a group that has members.

Before it deletes anything, the command saves the committed offsets as a snapshot. For a share group, it saves the start offsets.

To restore a deleted group, run the command that milepost prints after `undo:`. If the cluster's offset \
history is being recorded, `milepost group undo GROUP` works too.

Outside Kafka, `group delete` cannot delete your own consumers. It deletes only keepers: the idle \
consumers, subscriptions or slots that milepost creates to retain skipped data for an undo. The system may \
then discard that data.";

/// The flags of `group delete`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Delete {
    #[command(flatten)]
    pub(super) selection: SelectionFlags,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

pub(super) fn run(delete: &Delete) -> Result<(), Failure> {
    delete.change.run(Request::Delete(delete.selection.get()), &[], &MoveFlags::default())
}
