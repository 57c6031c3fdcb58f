//! `milepost group delete-offsets`.

use clap::Args;
use milepost_admin::plan::Deletion;
use milepost_admin::plan::delete_offsets::{self, Choice, Gone, Unsubscribed};
use milepost_admin::{GroupFacts, Reason, TopicFilter, gather, shown_name};
use milepost_client::TopicPartition;

use super::change::{Change, ChangeFlags};
use super::plan_view;
use crate::cluster_flags::ClusterFlags;
use crate::failure::{Failure, say};
use crate::report::ReportFlags;

/// The flags of `group delete-offsets`.
#[derive(Debug, Args)]
#[command(after_long_help = plan_view::HELP)]
pub(crate) struct DeleteOffsets {
    /// Group to change
    ///
    /// The group may have members, as long as none of them subscribes to the topics.
    group: String,
    /// Delete offsets of this topic, or its partitions: orders:0,1
    ///
    /// Can be given several times.
    #[arg(long = "topic", short, value_name = "TOPIC[:P,P]")]
    topics: Vec<TopicFilter>,
    /// Delete offsets of topics that no member subscribes to
    #[arg(long)]
    unsubscribed: bool,
    /// Delete offsets of topics and partitions that are gone
    ///
    /// Brokers usually refuse to delete an offset of a topic that they do not know. Add --rebuild then.
    #[arg(long)]
    gone: bool,
    /// Delete the whole group, and commit the rest again
    ///
    /// This also removes the offsets of topics that do not exist. The group must have no members.
    #[arg(long)]
    rebuild: bool,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(delete: &mut DeleteOffsets) -> Result<(), Failure> {
    delete.cluster.localise(std::slice::from_mut(&mut delete.group))?;
    if delete.topics.is_empty() && !delete.unsubscribed && !delete.gone {
        return Err(Failure::Usage(
            "specify which offsets to delete: --topic, --unsubscribed or --gone".to_owned(),
        ));
    }
    let mut cluster = delete.cluster.connect()?;
    let group = gather::group_to_write(&mut cluster, &delete.group)?.map_err(Failure::from)?;
    if let Some(absence) = group.absence() {
        return Err(absence.into());
    }
    let choice = Choice {
        named: delete.topics.clone(),
        unsubscribed: delete.unsubscribed.then_some(Unsubscribed),
        gone: delete.gone.then_some(Gone),
    };
    let deletion = if delete.rebuild { Deletion::WithGroup } else { Deletion::ByPartition };
    let plan = delete_offsets::plan(&group, &choice, deletion).map_err(Failure::from)?;
    if plan.forgets.is_empty() && plan.left_out.is_empty() {
        return Err(Failure::Failed(format!(
            "{}: the group has no such committed offsets",
            shown_name(&delete.group)
        )));
    }
    TopicFilter::check_used(&delete.topics, &group.partitions.iter().map(|one| &one.partition).collect())
        .map_err(Failure::Usage)?;
    if !delete.rebuild && plan.forgets.iter().any(|(one, _)| is_gone(&group, one)) {
        say(
            "brokers usually refuse to delete offsets of topics that do not exist; if this fails, use --rebuild",
        );
    }
    let change = Change {
        verb: "delete-offsets",
        flags: &delete.change,
        report: &delete.report,
        cluster: &delete.cluster,
    };
    change.carry_out(&mut cluster, vec![plan])
}

fn is_gone(group: &GroupFacts, partition: &TopicPartition) -> bool {
    let facts = group.partitions.iter().find(|one| one.partition == *partition);
    facts.and_then(|one| one.log.as_ref().err()).is_some_and(Reason::is_gone)
}
