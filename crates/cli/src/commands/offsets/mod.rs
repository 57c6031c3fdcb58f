//! `milepost offsets`: one file or folder per command.

mod dump;
mod history;
pub(super) mod ledger;
mod log;

use clap::Subcommand;

pub(super) use history::history_time;
pub(super) use log::TOPIC;

use crate::failure::Failure;

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Offsets {
    /// Print the records of __consumer_offsets
    Dump(dump::Dump),
    /// Show the committed offsets of a group over time
    History(history::OffsetsHistory),
}

/// Runs the command.
pub(crate) fn run(offsets: &Offsets) -> Result<(), Failure> {
    match offsets {
        Offsets::Dump(dump) => dump::run(dump),
        Offsets::History(history) => history::run(history),
    }
}
