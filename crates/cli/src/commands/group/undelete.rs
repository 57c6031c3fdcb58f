//! `milepost group undelete`: restores deleted and expired offsets that the history has.

use clap::Args;
use milepost_admin::plan::EpochSource;
use milepost_admin::plan::reset::{self, Destination, Metadata};
use milepost_admin::recorded::removed;
use milepost_admin::{TopicFilter, gather, shown_name};

use super::change::{Change, ChangeFlags};
use super::{past, plan_view, undo};
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say, say_few};
use crate::report::ReportFlags;

const HELP: &str = "\
To take back a deletion or an expiry, use `milepost group undo`. This command does a part of that: it never overwrites an offset.

The command takes the last commit before the deletion from the history, and commits it again with its leader epoch and metadata. \
Without a recorded history it reads __consumer_offsets. Kafka compacts this log, so a deleted commit may be gone soon: do not wait.

The command does not change topics that were deleted and created again, nor partitions that have a committed offset. For those it says \
what the group has skipped since the deletion, and prints the `milepost group undo` that brings it back.";

fn help() -> String {
    format!("{HELP}\n\n{}", plan_view::HELP)
}

/// The flags of `group undelete`.
#[derive(Debug, Args)]
#[command(after_long_help = help())]
pub(crate) struct Undelete {
    /// Group to restore
    group: String,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(undelete: &mut Undelete) -> Result<(), Failure> {
    undelete.cluster.localise(std::slice::from_mut(&mut undelete.group))?;
    let mut cluster = undelete.cluster.connect()?;
    let wanted = past::events_of(&undelete.group);
    let found = past::load(&mut cluster, &undelete.change.recorded, &undelete.cluster, &wanted)?;
    let group = gather::group_to_write(&mut cluster, &undelete.group)?.map_err(Failure::from)?;
    let mut removed = removed::of_group(&found.history, &group, &undelete.topics);
    let name = shown_name(&undelete.group);
    say_few(&removed.skipped);
    if let Some(event) = removed.to_undo {
        let command = undo::command(event, &undelete.cluster, &undelete.change.recorded);
        say(&format!("{name}: to bring the skipped records back, stop the consumers and run: {command}"));
    }
    if removed.earlier.partitions().next().is_none() {
        past::say_gap_after(&found.history, &undelete.group, None);
        return Err(Failure::Failed(match removed.to_undo {
            Some(_) => {
                format!("{name}: nothing was changed, because undelete does not overwrite committed offsets")
            }
            None => format!("{name}: no deleted or expired offsets found"),
        }));
    }
    TopicFilter::check_used(&undelete.topics, &removed.earlier.partitions().collect())
        .map_err(Failure::Usage)?;
    removed.earlier.check_topics(&mut cluster)?;
    say_few(&removed.times);
    let mut facts = gather::reset(&mut cluster, &group, removed.earlier.partitions().cloned().collect())?;
    facts.left_out.extend(removed.earlier.left_out);
    let restored =
        removed.earlier.positions.into_iter().filter_map(|(one, committed)| Some((one, committed?)));
    let plan =
        reset::plan(&facts, &Destination::Given(restored.collect(), EpochSource::AsGiven), Metadata::Kept);
    let change = Change {
        verb: "undelete",
        flags: &undelete.change,
        report: &undelete.report,
        cluster: &undelete.cluster,
    };
    change.carry_out(&mut cluster, vec![plan])
}
