//! `milepost offsets folder`: the offsets in a data folder, through the embedded library. No server checks
//! the names of topics here.

mod change;
mod list;
mod open;

use clap::Subcommand;

use crate::failure::Failure;

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Folder {
    /// Show the groups and committed offsets in a data folder
    ///
    /// The command changes nothing. If a program uses the folder, the command reads a temporary copy of it
    /// (TMPDIR).
    List(list::List),
    /// Set one committed offset in a data folder
    ///
    /// Stop the program that uses the data folder first. The command sets the offset, and prints how to undo
    /// the change. As after a rebalance, commits from the group's previous generation are then rejected.
    Set(change::Set),
    /// Delete committed offsets in a data folder
    ///
    /// Stop the program that uses the data folder first. The command deletes the offsets, keeps the group,
    /// and prints how to undo the change. As after a rebalance, commits from the group's previous generation
    /// are then rejected.
    Delete(change::Delete),
}

pub(super) fn run(command: &Folder) -> Result<(), Failure> {
    match command {
        Folder::List(list) => list::run(list),
        Folder::Set(set) => change::set(set),
        Folder::Delete(delete) => change::delete(delete),
    }
}

impl From<milepost::Error> for Failure {
    fn from(error: milepost::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
