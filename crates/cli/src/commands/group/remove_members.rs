//! `milepost group remove-members`.

use clap::Args;
use milepost_ops::change::Request;

use super::change::ChangeFlags;
use super::readers::MoveFlags;
use crate::failure::Failure;

const EXAMPLE: &str = "Example: milepost group remove-members billing billing-2";
const HELP: &str = "\
A static member keeps its partitions until its session times out, even after it has shut down. \
`group remove-members` removes it at once, so that the other members get its partitions. \
`milepost group members` shows the ids to pass.";

/// The flags of `group remove-members`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}"))]
pub(crate) struct RemoveMembers {
    /// Name of the group
    pub(super) group: String,
    /// Instance ids or member ids
    #[arg(value_name = "MEMBER", required_unless_present = "all")]
    members: Vec<String>,
    /// Remove all static members
    #[arg(long, conflicts_with = "members")]
    all: bool,
    #[command(flatten)]
    pub(super) change: ChangeFlags,
}

pub(super) fn run(flags: &RemoveMembers) -> Result<(), Failure> {
    let request = Request::RemoveMembers { group: flags.group.clone(), members: flags.members.clone() };
    flags.change.run(request, &[], &MoveFlags::default())
}
