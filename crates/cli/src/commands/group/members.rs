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
    selection: SelectionFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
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
    let if_empty = match document.0.groups.is_empty() {
        _ if !errors.is_empty() => IfEmpty::Reported,
        true => IfEmpty::Say(selection.why_empty()),
        false => IfEmpty::Say("no members"),
    };

    let rows = document
        .0
        .groups
        .iter()
        .flat_map(|group| group.members.iter().map(move |member| MemberRow { group, member }));
    members.report.show(&document, MemberRow::COLUMNS, rows, if_empty)?;
    Failure::of_all(errors)
}

/// What a member does besides reading partitions: `active 0:0,1 1:0; standby 1:1` of Kafka Streams, `files:connector,0 sink:1` of
/// Kafka Connect.
fn work(member: &Member) -> Option<String> {
    let streams = member.streams.0.as_ref().map(|streams| tasks(&streams.tasks));
    streams.or_else(|| {
        let connectors = member.connect.0.as_ref()?.assigned.iter().map(connector);
        Some(connectors.collect::<Vec<_>>().join(" "))
    })
}

fn tasks(tasks: &Tasks) -> String {
    let kinds = [("active", &tasks.active), ("standby", &tasks.standby), ("warmup", &tasks.warmup)];
    let some = kinds.into_iter().filter(|(_, tasks)| !tasks.is_empty());
    let words = some.map(|(kind, tasks)| {
        let of =
            tasks.iter().map(|(subtopology, partitions)| format!(" {subtopology}:{}", numbers(partitions)));
        format!("{kind}{}", of.collect::<String>())
    });
    words.collect::<Vec<_>>().join("; ")
}

fn connector(one: &Connector) -> String {
    let connector = one.runs_connector.then(|| "connector".to_owned());
    let parts: Vec<String> = connector.into_iter().chain(one.tasks.iter().map(ToString::to_string)).collect();
    format!("{}:{}", one.connector, parts.join(","))
}

fn numbers(numbers: &[i32]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// `orders:0,1;payments:0`, as Kafka's own tool writes it.
fn partitions(partitions: &Partitions) -> String {
    let topics = partitions.iter().map(|(topic, partitions)| format!("{topic}:{}", numbers(partitions)));
    topics.collect::<Vec<_>>().join(";")
}
