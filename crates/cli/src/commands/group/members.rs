//! `milepost group members`.

use clap::Args;

use super::select::SelectionFlags;
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_members::{Connector, Group, Member, Partitions, Tasks};
use crate::failure::Failure;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// The flags of `group members`.
#[derive(Debug, Args)]
pub(crate) struct Members {
    #[command(flatten)]
    pub(super) selection: SelectionFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

/// A member, with the group that it belongs to.
struct MemberRow<'a> {
    group: &'a Group,
    member: &'a Member,
}

impl<'a> MemberRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("GROUP", |row| Cell::name(&row.group.identity.group)),
        Column::new("MEMBER", |row| row.member.member_id.as_str().into()),
        Column::wide("INSTANCE", |row| Cell::or_dash(row.member.instance_id.as_ref())),
        Column::new("HOST", |row| row.member.host.as_str().into()),
        Column::new("CLIENT-ID", |row| row.member.client_id.as_str().into()),
        Column::new("PARTITIONS", |row| {
            row.member.assigned.values().map(Vec::len).sum::<usize>().to_string().into()
        }),
        Column::wide("EPOCH", |row| Cell::or_dash(row.member.epoch)),
        Column::wide("ASSIGNED", |row| partitions(&row.member.assigned).into()),
        Column::wide("TARGET", |row| Cell::or_dash(row.member.target.as_ref().map(partitions))),
        Column::wide("SUBSCRIBED", |row| {
            let topics = row.member.subscribed.as_ref();
            Cell::or_dash(topics.map(|topics| topics.iter().cloned().collect::<Vec<_>>().join(",")))
        }),
        Column::if_any("WORK", |row| work(row.member).is_some(), |row| Cell::or_dash(work(row.member))),
    ];
}

pub(super) fn run(members: &Members) -> Result<(), Failure> {
    members.report.check_columns(MemberRow::COLUMNS)?;
    let selection = members.selection.get();
    let (document, errors) = milepost_ops::inspect::members(&members.cluster.session()?, &selection)?;
    let if_empty = if !errors.is_empty() {
        IfEmpty::Reported
    } else if document.0.groups.is_empty() {
        IfEmpty::Say(selection.why_empty())
    } else {
        IfEmpty::Say("no members")
    };

    let rows = document
        .0
        .groups
        .iter()
        .flat_map(|group| group.members.iter().map(move |member| MemberRow { group, member }));
    members.report.show(&document, MemberRow::COLUMNS, rows, if_empty)?;
    Failure::report_all(errors)
}

/// Describes what a member does besides reading partitions: `active 0:0,1 1:0; standby 1:1` in Kafka Streams,
/// and `files:connector,0 sink:1` in Kafka Connect.
fn work(member: &Member) -> Option<String> {
    if let Some(streams) = &member.streams.0 {
        return Some(streams_tasks(&streams.tasks));
    }
    let connect = member.connect.0.as_ref()?;
    let connectors: Vec<String> = connect.assigned.iter().map(connector_tasks).collect();
    Some(connectors.join(" "))
}

fn streams_tasks(tasks: &Tasks) -> String {
    let mut parts = Vec::new();
    for (role, tasks) in [("active", &tasks.active), ("standby", &tasks.standby), ("warmup", &tasks.warmup)] {
        if tasks.is_empty() {
            continue;
        }
        let mut part = role.to_owned();
        for (subtopology, partitions) in tasks {
            part += &format!(" {subtopology}:{}", numbers(partitions));
        }
        parts.push(part);
    }
    parts.join("; ")
}

fn connector_tasks(assigned: &Connector) -> String {
    let mut parts = Vec::new();
    if assigned.runs_connector {
        parts.push("connector".to_owned());
    }
    parts.extend(assigned.tasks.iter().map(ToString::to_string));
    format!("{}:{}", assigned.connector, parts.join(","))
}

fn numbers(numbers: &[i32]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Writes partitions as Kafka's own tool does: `orders:0,1;payments:0`.
fn partitions(partitions: &Partitions) -> String {
    let topics = partitions.iter().map(|(topic, partitions)| format!("{topic}:{}", numbers(partitions)));
    topics.collect::<Vec<_>>().join(";")
}
