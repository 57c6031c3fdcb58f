//! `milepost topic alter`.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::Args;
use milepost_client::{Cluster, topics};
use milepost_kafka_admin::counted;
use milepost_kafka_admin::plan::add_partitions::{self, PartitionsPlan, Topic};
use milepost_kafka_admin::shown_name;
use milepost_ops::change::{InitOffsets, Options, Request};
use milepost_ops::inspect::protection::unprotected_readers;
use milepost_ops::inspect::streams;

use crate::cluster_flags::{ClusterFlags, Format, RecordedFlags, SAFETY_HEADING, StoreFlags};
use crate::commands::group::{ChangeFlags, InterruptionFlags, duration, parse_reason};
use crate::consent::AcceptFlags;
use crate::documents::topics::TopicAlter;
use crate::failure::{Failure, say};
use crate::{confirm, other_tools, output};

/// The most groups that the warning names.
const GROUPS_SHOWN: usize = 50;

/// The flags of `topic alter`.
#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Name of the topic
    name: String,
    /// New total number of partitions
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    #[command(flatten)]
    offsets: InitOffsetsFlags,
    /// Do not ask for confirmation; required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// Check the change and show its effects, but change nothing
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    cluster: ClusterFlags,
}

#[derive(Debug, Args)]
#[command(
    mut_arg("wait_for_members", |flag| flag.requires("live")),
    mut_arg("assume_dead", |flag| flag.requires("live")),
)]
struct InitOffsetsFlags {
    /// Start the topic's groups at the beginning of new partitions (default)
    ///
    /// milepost commits the start of each new partition for the consumer groups that read the topic, so that
    /// they skip no record there. If the command is killed or fails, run it again with the same snapshot
    /// folder. It then rewinds the new partitions of the groups that it had not finished.
    #[arg(long, hide_short_help = true)]
    init_offsets: bool,
    /// Only add the partitions; groups may skip their first records
    #[arg(long, conflicts_with_all = ["init_offsets", "live", "exclude_group", "reason", "begin_at", "accept"])]
    no_init_offsets: bool,
    /// Interrupt running groups for a few seconds to set their offsets
    #[arg(long)]
    live: bool,
    /// Leave this group alone; can be repeated
    #[arg(long, value_name = "GROUP")]
    exclude_group: Vec<String>,
    #[command(flatten)]
    accept: AcceptFlags,
    /// Why you make the change; `milepost group operations` shows it
    #[arg(long, value_name = "TEXT", value_parser = parse_reason, help_heading = SAFETY_HEADING, hide_short_help = true)]
    reason: Option<String>,
    /// The longest wait for a commit after a live move [default: 70s]
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "live", help_heading = SAFETY_HEADING, hide_short_help = true)]
    watch: Option<Duration>,
    #[command(flatten)]
    interruption: InterruptionFlags,
    #[command(flatten)]
    store: StoreFlags,
    #[command(flatten)]
    recorded: RecordedFlags,
}

/// How far the command came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Planned,
    Written,
}

pub(super) fn run(alter: &Alter) -> Result<(), Failure> {
    if !alter.offsets.no_init_offsets && !other_tools::is_kafkas_tool() {
        return run_with_offsets(alter);
    }
    let mut cluster = alter.cluster.connect()?;
    let metadata = cluster.metadata(Some(&[alter.name.as_str()]))?;
    let topic = Topic::from(metadata.existing_topic(&alter.name)?);
    let plan = add_partitions::plan(topic, usize::try_from(alter.partitions).unwrap_or(usize::MAX))?;
    if plan.added() == 0 {
        return report(alter, &plan, Stage::Planned);
    }
    if alter.dry_run {
        topics::check_partitions(&mut cluster, &alter.name, alter.partitions)?;
        warn(&mut cluster, &alter.name, &plan);
        return report(alter, &plan, Stage::Planned);
    }
    warn(&mut cluster, &alter.name, &plan);
    if !alter.yes {
        let added = counted(plan.added(), "partition");
        let question = format!("Add {added} to the topic {}? They cannot be removed again.", alter.name);
        confirm::ask(&question, "nothing was changed", &cluster.options().stop.clone())?;
    }
    topics::add_partitions(&mut cluster, &alter.name, alter.partitions)?;
    report(alter, &plan, Stage::Written)
}

/// Runs the command as a change of offsets.
fn run_with_offsets(alter: &Alter) -> Result<(), Failure> {
    let flags = &alter.offsets;
    let change = ChangeFlags {
        yes: alter.yes,
        dry_run: alter.dry_run,
        accept: flags.accept.clone(),
        reason: flags.reason.clone(),
        no_snapshot: false,
        store: flags.store.clone(),
        recorded: flags.recorded.clone(),
        report: alter.format.into(),
        cluster: alter.cluster.clone(),
    };
    let request = Request::InitOffsets(InitOffsets {
        topic: alter.name.clone(),
        partitions: alter.partitions,
        excluded: flags.exclude_group.clone(),
    });
    let live = flags.live.then(|| flags.interruption.live(&change, flags.watch));
    change.run_with(
        &change.session()?,
        request,
        Options { live, begin: flags.interruption.begin.get(), ..Options::default() },
    )
}

/// Warns of the effect on groups, and on records with keys.
fn warn(cluster: &mut Cluster, topic: &str, plan: &PartitionsPlan) {
    let (mut groups, mut problem) =
        unprotected_readers(cluster, topic).unwrap_or_else(|error| (Vec::new(), Some(error)));
    let broken_applications = streams::broken_by_growth(cluster, topic).unwrap_or_else(|error| {
        problem.get_or_insert(error);
        BTreeMap::new()
    });
    for failure in broken_applications.values() {
        say(&format!("WARNING: {failure}"));
    }

    groups.retain(|name| !broken_applications.contains_key(name));
    if !groups.is_empty() && topics::inits_offsets(cluster).unwrap_or(false) {
        say(
            "the server commits the starts of groups that have had members and have offsets in the topic; others may skip records",
        );
    } else if !groups.is_empty() {
        let mut names: Vec<String> =
            groups.iter().take(GROUPS_SHOWN).map(|name| shown_name(name).to_string()).collect();
        if groups.len() > GROUPS_SHOWN {
            names.push(format!("and {} more", groups.len() - GROUPS_SHOWN));
        }
        say(&format!(
            "with auto.offset.reset=latest, these groups skip what is written to a new partition before they notice it: {}",
            names.join(", ")
        ));
    }
    if let Some(error) = problem {
        say(&format!("cannot check all groups that may read {topic}: {error}"));
    }

    say(&format!(
        "new records of about {}% of the keys will go to another partition than the old ones, so consumers may read \
         them out of order",
        plan.moved_keys_percent()
    ));
}

fn report(alter: &Alter, plan: &PartitionsPlan, stage: Stage) -> Result<(), Failure> {
    let name = &alter.name;
    let old = plan.old;
    let new = counted(plan.new, "partition");
    match (alter.format, stage) {
        (Format::Json, _) => output::print_json(&TopicAlter {
            name: name.clone(),
            old_partitions: plan.old,
            new_partitions: plan.new,
            moved_keys_percent: plan.moved_keys_percent(),
            written: stage == Stage::Written,
        }),
        (Format::Text, Stage::Written) => output::print(&format!("{name} now has {new} (before: {old})\n")),
        (Format::Text, Stage::Planned) if plan.added() == 0 => {
            output::print(&format!("{name} already has {new}\n"))
        }
        (Format::Text, Stage::Planned) => output::print(&format!("{name} would have {new} (now: {old})\n")),
    }
}
