//! `milepost topic alter`.

use clap::Args;
use milepost_client::{Cluster, topics};
use milepost_kafka_admin::counted;
use milepost_kafka_admin::plan::add_partitions::{self, PartitionsPlan, Topic};
use milepost_kafka_admin::shown_name;
use milepost_ops::inspect::protection::unprotected_readers;

use crate::cluster_flags::{ClusterFlags, Format};
use crate::documents::topics::TopicAlter;
use crate::failure::{Failure, say};
use crate::{confirm, output};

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

/// How far the command came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Planned,
    Written,
}

pub(super) fn run(alter: &Alter) -> Result<(), Failure> {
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

/// Warns of the effect on groups, and on records with keys.
fn warn(cluster: &mut Cluster, topic: &str, plan: &PartitionsPlan) {
    let (groups, problem) =
        unprotected_readers(cluster, topic).unwrap_or_else(|error| (Vec::new(), Some(error)));
    if !groups.is_empty() {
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
