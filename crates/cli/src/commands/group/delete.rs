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

To take the deletion back, run `milepost group undo GROUP`. If the cluster has no history, use the line that the command prints after \
`undo:`, which restores the snapshot.

In other systems, the command deletes only keepers. A keeper is a second reader that milepost creates before a move forward, so that the \
system keeps the skipped data for an undo. Once it is deleted, the system may delete that data.";

/// The flags of `group delete`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Delete {
    #[command(flatten)]
    selection: SelectionFlags,
    #[command(flatten)]
    change: ChangeFlags,
}

pub(super) fn run(delete: &Delete) -> Result<(), Failure> {
    delete.change.run(Request::Delete(delete.selection.get()), &[], &MoveFlags::default())
}
