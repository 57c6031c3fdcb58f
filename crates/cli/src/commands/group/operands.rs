//! Turns `kafka://HOST/GROUP` into a name and brokers, before a command runs.

use std::slice;

use super::Group;
use super::snapshot::SnapshotVerb;
use crate::failure::Failure;

/// Replaces the addresses of Kafka groups in a command by their names, and points its flags to their cluster.
pub(super) fn resolve(command: &mut Group) -> Result<(), Failure> {
    match command {
        Group::Describe(flags) => flags.cluster.resolve_groups(&mut flags.selection.names),
        Group::Members(flags) => flags.cluster.resolve_groups(&mut flags.selection.names),
        Group::State(flags) => flags.cluster.resolve_groups(&mut flags.selection.names),
        Group::Watch(flags) => flags.cluster.resolve_groups(&mut flags.selection.names),
        Group::Export(flags) => flags.cluster.resolve_groups(&mut flags.selection.names),
        Group::Peek(flags) => flags.cluster.resolve_group(&mut flags.group),
        Group::Wait(flags) => flags.cluster.resolve_groups(&mut flags.groups),
        Group::Forecast(flags) => flags.cluster.resolve_group(&mut flags.group),
        Group::Acknowledge(flags) => flags.cluster.resolve_group(&mut flags.group),
        Group::History(flags) => flags.cluster.resolve_groups(flags.group.as_mut_slice()),
        Group::Config(flags) => flags.resolve_group(),
        Group::Delete(flags) => flags.change.cluster.resolve_groups(&mut flags.selection.names),
        Group::Create(flags) => flags.change.cluster.resolve_group(&mut flags.group),
        Group::DeleteOffsets(flags) => flags.change.cluster.resolve_group(&mut flags.group),
        Group::Pause(flags) => flags.change.cluster.resolve_group(&mut flags.group),
        Group::RemoveMembers(flags) => flags.change.cluster.resolve_group(&mut flags.group),
        Group::Retention(flags) => flags.change.cluster.resolve_group(&mut flags.group),
        Group::Protect(flags) => flags.change.cluster.resolve_groups(flags.group.as_mut_slice()),
        Group::Skip(flags) => flags.change.flags.cluster.resolve_group(&mut flags.group),
        Group::Replay(flags) => flags.change.flags.cluster.resolve_group(&mut flags.group),
        Group::Undo(flags) => flags.change.cluster().resolve_group(&mut flags.group),
        Group::Undelete(flags) => flags.change.cluster().resolve_group(&mut flags.group),
        Group::Import(flags) => flags.change.cluster().resolve_groups(flags.group.as_mut_slice()),
        Group::Reset(flags) => match flags.words.split_last_mut() {
            Some((_target, names)) => flags.change.cluster().resolve_groups(names),
            None => Ok(()),
        },
        // A snapshot keeps the address, so that its restore finds the cluster.
        Group::Snapshot(SnapshotVerb::Create(flags)) => {
            flags.cluster.resolve_at_brokers(&mut flags.selection.names)
        }
        // The plans of a copy and a restore choose their clusters, because a copy may have two.
        Group::Copy(flags) => {
            let cluster = flags.change.cluster();
            if flags.from_profile.is_none() {
                cluster.resolve_at_brokers(slice::from_mut(&mut flags.from))?;
            }
            cluster.resolve_at_brokers(slice::from_mut(&mut flags.to))
        }
        Group::Snapshot(SnapshotVerb::Restore(flags)) => {
            flags.change.cluster().resolve_at_brokers(&mut flags.groups)
        }
        Group::List(_) | Group::Operations(_) | Group::Snapshot(_) => Ok(()),
    }
}
