//! `milepost topic list`.

use std::collections::BTreeMap;

use clap::Args;
use milepost_client::{Cluster, topics};
use milepost_kafka_admin::{Reason, collect, shown_name};
use milepost_ops::select::Filter;

use crate::cluster_flags::ClusterFlags;
use crate::commands::group::UnknownTopics;
use crate::documents::Optional;
use crate::documents::topics::{ListedTopic, TopicList};
use crate::failure::Failure;
use crate::progress::Progress;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// The flags of `topic list`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// Include internal topics, such as __consumer_offsets
    #[arg(long)]
    internal: bool,
    /// Show the groups that read each topic
    ///
    /// A group reads a topic if it has a committed offset there, or a member that subscribes to it. --groups
    /// shows only the groups that you may describe.
    #[arg(long)]
    groups: bool,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

const COLUMNS: &[Column<ListedTopic>] = &[
    Column::new("TOPIC", |row| row.name.as_str().into()),
    Column::new("PARTITIONS", |row| row.partitions.to_string().into()),
    Column::wide("ID", |row| Cell::or_dash(row.id.as_ref())),
];

pub(super) fn run(list: &List) -> Result<(), Failure> {
    let mut columns = COLUMNS.to_vec();
    if list.groups {
        columns.push(Column::new("GROUPS", groups_cell));
    }
    list.report.check_columns(&columns)?;

    let mut cluster = list.cluster.connect()?;
    cluster.reuse_metadata();
    let topics = topics::list(&mut cluster)?;
    let topics = topics.iter().filter(|topic| list.internal || !topic.is_internal);
    let mut document = TopicList(topics.map(ListedTopic::from).collect());
    let errors = if list.groups { add_groups(&mut cluster, &mut document.0)? } else { Vec::new() };

    let empty = if list.internal {
        "the cluster has no topics"
    } else {
        "no topics; --internal includes internal ones"
    };
    list.report.show(&document, &columns, &document.0, IfEmpty::Say(empty))?;
    Failure::report_all(errors)
}

/// Adds to each topic the groups that read it, the leftovers of tools last. Returns why groups may be
/// missing.
fn add_groups(cluster: &mut Cluster, topics: &mut [ListedTopic]) -> Result<Vec<Reason>, Failure> {
    let mut groups_by_topic: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut unknown_topics = UnknownTopics::default();
    let listed = Filter::default().list_with(cluster, |cluster, names| {
        let progress = Progress::new("groups", names.len());
        collect::in_parts(cluster, names, Failure::from, |_, part| {
            for group in &part.groups {
                for topic in group.topics() {
                    groups_by_topic.entry(topic.to_owned()).or_default().push(group.group.clone());
                }
                // A group that was read only in part may have further topics.
                unknown_topics.note(group);
            }
            progress.advance(part.groups.len());
            Ok(())
        })
    })?;
    let mut errors: Vec<Reason> = listed.refused.iter().map(Reason::from).collect();
    errors.extend(unknown_topics.into_reason());

    for topic in topics {
        let mut groups = groups_by_topic.remove(&topic.name).unwrap_or_default();
        groups.sort();
        groups.sort_by_key(|group| milepost_model::is_name_for_one_run(group));
        topic.groups = Optional(Some(groups));
    }
    Ok(errors)
}

fn groups_cell(topic: &ListedTopic) -> Cell {
    let names = topic.groups.0.iter().flatten().map(|group| shown_name(group).into_owned());
    Cell::list_or_dash(&names.collect::<Vec<_>>())
}
