//! `milepost group undo`: takes back an event of the history, also one of another tool.

use clap::Args;
use milepost_admin::plan::reset::{self, Destination, Metadata};
use milepost_admin::recorded::undo::{self, Effects};
use milepost_admin::{TopicFilter, counted, gather, shown_name};
use milepost_history::{Event, EventId};

use super::change::{Change, ChangeFlags};
use super::readers::{self, MoveFlags};
use super::{Sources, past, plan_view};
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say, say_few};
use crate::pipeline::{Pipeline, is_kafka};
use crate::quote;
use crate::recorded::RecordedFlags;
use crate::report::ReportFlags;

const EXAMPLE: &str = "Example: milepost group undo billing --dry-run";

const HELP: &str = "\
The command commits the offsets, leader epochs and metadata that the group had before the event. It deletes the offset of a partition \
that had none. This also works after the consumers have moved on: the command lists the skipped records that come back, and those that \
the group reads twice. `milepost group history` shows the events.

The events come from the history. A milepost server keeps one by itself; on any other cluster, run `milepost record`. Without a history, \
the command finds only what Kafka has not yet compacted in __consumer_offsets.

An undo is an event too, so a second undo takes back the first. For example, a reset skips 50 records, and an undo brings them back: a \
second undo would skip them again. To protect scripts that run twice, the command then refuses --yes, unless --event names the event. \
If the undo would skip records that a different event has brought back, it always refuses --yes: leave it out, and confirm the plan.

The command does not change topics that were deleted and created again.";

/// The flags of `group undo`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLE, after_long_help = format!("{EXAMPLE}\n\n{HELP}\n\n{}", plan_view::HELP))]
pub(crate) struct Undo {
    /// Group or address to move back; it must have no members
    group: String,
    /// Event to undo [default: the last reset, rewind, deletion or expiry]
    #[arg(long, short, value_name = "ID")]
    event: Option<EventId>,
    /// Only this topic, or partitions of it: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    #[command(flatten)]
    moves: MoveFlags,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(flags: &mut Undo) -> Result<(), Failure> {
    match Pipeline::of(&flags.cluster, std::slice::from_ref(&flags.group))? {
        Some(pipeline) if !is_kafka(&pipeline.addresses[0]) => undo_reader(flags, &pipeline),
        _ => {
            flags.moves.check_for_groups()?;
            flags.cluster.localise(std::slice::from_mut(&mut flags.group))?;
            undo_group(flags)
        }
    }
}

fn undo_reader(undo: &Undo, pipeline: &Pipeline) -> Result<(), Failure> {
    let (flags, moves, topics, report) = (&undo.change, &undo.moves, &undo.topics[..], &undo.report);
    let address = &pipeline.addresses[0];
    readers::change::check_one(address)?;
    let sources =
        Sources { recorded: &flags.recorded, cluster: &undo.cluster, store: flags.store().store().ok() };
    let (before, unfinished) =
        sources.before(address, undo.event.map(|id| id.to_string()).as_deref(), flags.yes)?;
    let wanted = vec![(address.clone(), milepost_positions::Target::Saved(before))];
    readers::change::Change { verb: "undo", pipeline, flags, moves, topics, report }.carry_out(wanted)?;
    if flags.dry_run { Ok(()) } else { sources.forget(&unfinished) }
}

fn undo_group(flags: &Undo) -> Result<(), Failure> {
    let mut cluster = flags.cluster.connect()?;
    let group = gather::group_to_write(&mut cluster, &flags.group)?.map_err(Failure::from)?;
    let found =
        past::load(&mut cluster, &flags.change.recorded, &flags.cluster, &past::events_of(&flags.group))?;
    let chosen = undo::choose(&found.history, &flags.group, flags.event, &flags.topics);
    past::say_gap_after(&found.history, &flags.group, chosen.as_ref().ok().map(|event| event.time));
    let event = chosen.map_err(|why| group.unknown.clone().unwrap_or(why))?;
    let mut earlier = undo::before(&found.history, event, &flags.topics);
    TopicFilter::check_used(&flags.topics, &earlier.partitions().collect()).map_err(Failure::Usage)?;
    earlier.check_topics(&mut cluster)?;
    let mut facts = gather::reset(&mut cluster, &group, earlier.partitions().cloned().collect())?;
    facts.left_out.extend(earlier.left_out);
    let plan = reset::plan(&facts, &Destination::Earlier(earlier.positions), Metadata::Kept);
    let effects = undo::effects(&found.history, event, &plan, &facts.logs);
    effects.summary.iter().for_each(|sentence| say(sentence));
    for sentences in [&effects.replays, &effects.gone, &effects.warnings] {
        say_few(sentences);
    }
    flags.refuse_unseen_skip(event, &effects)?;
    let change =
        Change { verb: "undo", flags: &flags.change, report: &flags.report, cluster: &flags.cluster };
    change.carry_out(&mut cluster, vec![plan])
}

impl Undo {
    /// A script that runs twice would undo its own undo, the undo of a later skip would repeat an earlier one, and nobody would see the warning.
    fn refuse_unseen_skip(&self, event: &Event, effects: &Effects) -> Result<(), Failure> {
        let is_named = self.event.is_some() && effects.brought_back_by_others == 0;
        if effects.skipped_again == 0 || !self.change.yes || is_named {
            return Ok(());
        }
        let remedy = if effects.brought_back_by_others == 0 {
            format!("add --event {}", event.id())
        } else {
            "leave out --yes and confirm the plan, or use `milepost group reset`".to_owned()
        };
        Err(Failure::Failed(format!(
            "{}: nothing was changed, because the undo would skip {} again; to do it anyway, {remedy}",
            shown_name(&self.group),
            counted(effects.skipped_again, "record")
        )))
    }
}

/// The command that undoes an event.
pub(super) fn command(event: &Event, cluster: &ClusterFlags, recorded: &RecordedFlags) -> String {
    let flags = format!(" --event {}{}{}", event.id(), recorded.words(), cluster.words());
    quote::command("group undo", [&*event.group], &flags)
}
