//! `milepost group`: one file per command.

mod acknowledge;
mod change;
mod copy;
mod delete;
mod delete_offsets;
mod describe;
mod describe_order;
mod forecast;
mod history;
mod list;
mod live;
mod members;
mod metadata_view;
mod operands;
mod operations;
mod partition_row;
mod partitions_view;
mod pause;
mod peek;
mod plan_view;
mod protect;
mod readers;
mod reading;
mod refusal;
mod remove_members;
mod replay;
mod reset;
mod retention;
pub(super) mod select;
mod short_plan;
mod skip;
mod snapshot;
mod state;
mod sums;
mod topics;
mod transfer;
mod undelete;
mod undo;
mod wait;
mod watch;
pub(super) mod words;

use clap::Subcommand;

use super::config;
use crate::failure::Failure;

pub(super) use change::{ChangeFlags, parse_reason};
pub(super) use live::{InterruptionFlags, duration};
pub(super) use reading::UnknownTopics;
pub(super) use reset::GROUPS_AND_TARGET;
pub(super) use select::FilterFlags;

/// The commands. Each also needs a place in `headings.rs`.
#[derive(Debug, Subcommand)]
pub(crate) enum Group {
    /// List groups
    List(list::List),
    /// Show committed offsets and lag for each partition
    Describe(describe::Describe),
    /// Show the members of groups and their partitions
    Members(members::Members),
    /// Show the state, coordinator and epochs of groups
    State(state::State),
    /// Watch lag, throughput and catch-up time live
    Watch(watch::Watch),
    /// Wait until groups have caught up, or have no members
    Wait(wait::Wait),
    /// Show the records around a committed offset
    Peek(peek::Peek),
    /// Show how much a group will read, and how long it takes
    Forecast(forecast::GroupForecast),
    /// Show resets, deletions, expiries and progress over time
    History(history::History),
    /// Move committed offsets to a new position
    ///
    /// Stop the group's consumers first, or add --live to reset the offsets while they run.
    Reset(reset::Reset),
    /// Save bad records and step over them, also while the group runs
    Skip(skip::Skip),
    /// Keep a running group from reading for a time
    Pause(pause::Pause),
    /// Remove static members that are gone
    RemoveMembers(remove_members::RemoveMembers),
    /// Send a group through a window or its skipped records, and back
    Replay(replay::Replay),
    /// Create a group with committed offsets
    Create(reset::Create),
    /// Copy committed offsets from one group to another
    Copy(copy::Copy),
    /// Delete groups and their committed offsets
    Delete(delete::Delete),
    /// Delete the committed offsets of a group for some topics
    DeleteOffsets(delete_offsets::DeleteOffsets),
    /// Take back a reset, deletion or expiry, whatever caused it
    Undo(undo::Undo),
    /// Accept the skipped records of a group, and end their alarms
    Acknowledge(acknowledge::Acknowledge),
    /// List the changes that milepost has made: who, when and why
    Operations(operations::Operations),
    /// Restore deleted offsets only where the group has none
    Undelete(undelete::Undelete),
    /// Keep a group from losing offsets or records, on a milepost server
    Protect(protect::Protect),
    /// Show or set how long a group's offsets are kept
    Retention(retention::GroupRetention),
    /// Show or change the settings of a group
    Config(config::GroupConfig),
    /// Save, compare and restore committed offsets
    #[command(subcommand)]
    Snapshot(snapshot::SnapshotVerb),
    /// Write committed offsets to standard output
    Export(transfer::Export),
    /// Commit the offsets in a file
    Import(transfer::Import),
}

/// Runs the command.
pub(crate) fn run(group: &mut Group) -> Result<(), Failure> {
    operands::resolve(group)?;
    match group {
        Group::List(list) => list::run(list),
        Group::Describe(describe) => describe::run(describe),
        Group::Members(members) => members::run(members),
        Group::State(state) => state::run(state),
        Group::Watch(watch) => watch::run(watch),
        Group::Wait(wait) => wait::run(wait),
        Group::Peek(peek) => peek::run(peek),
        Group::Forecast(forecast) => forecast::run(forecast),
        Group::History(history) => history::run(history),
        Group::Reset(reset) => reset::run(reset),
        Group::Skip(skip) => skip::run(skip),
        Group::Pause(pause) => pause::run(pause),
        Group::RemoveMembers(remove) => remove_members::run(remove),
        Group::Replay(replay) => replay::run(replay),
        Group::Create(create) => reset::run_create(create),
        Group::Copy(copy) => copy::run(copy),
        Group::Delete(delete) => delete::run(delete),
        Group::DeleteOffsets(delete) => delete_offsets::run(delete),
        Group::Undo(undo) => undo::run(undo),
        Group::Acknowledge(flags) => acknowledge::run(flags),
        Group::Operations(operations) => operations::run(operations),
        Group::Undelete(undelete) => undelete::run(undelete),
        Group::Retention(retention) => retention::run(retention),
        Group::Protect(protect) => protect::run(protect),
        Group::Config(command) => config::run_for_group(command),
        Group::Snapshot(verb) => snapshot::run(verb),
        Group::Export(export) => transfer::run_export(export),
        Group::Import(import) => transfer::run_import(import),
    }
}
