//! `milepost group state`.

use clap::Args;

use super::select::SelectionFlags;
use super::words;
use crate::cluster_flags::ClusterFlags;
use crate::documents::Groups;
use crate::documents::group_state::{Group, GroupState, Subtopology, Topology};
use crate::failure::Failure;
use crate::report::{IfEmpty, ReportFlags};
use crate::table::{Cell, Column};

/// The flags of `group state`.
#[derive(Debug, Args)]
pub(crate) struct State {
    #[command(flatten)]
    pub(super) selection: SelectionFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    pub(super) cluster: ClusterFlags,
}

const COLUMNS: &[Column<Group>] = &[
    Column::new("GROUP", |row| Cell::name(&row.identity.group)),
    Column::new("COORDINATOR", |row| Cell::or_dash(row.coordinator.as_ref())),
    Column::new("TYPE", |row| row.identity.kind.as_str().into()),
    Column::new("STATE", |row| words::state(Some(&row.identity.state))),
    Column::new("ASSIGNOR", |row| Cell::or_dash(row.assignor.as_ref())),
    Column::new("MEMBERS", |row| row.members.to_string().into()),
    Column::wide("GROUP-EPOCH", |row| Cell::or_dash(row.group_epoch)),
    Column::wide("ASSIGNMENT-EPOCH", |row| Cell::or_dash(row.assignment_epoch)),
    Column::wide("TOPOLOGY-EPOCH", |row| Cell::or_dash(row.topology.as_ref().map(|topology| topology.epoch))),
    Column::wide("SUBTOPOLOGIES", |row| Cell::or_dash(row.topology.as_ref().map(subtopologies))),
];

pub(super) fn run(state: &State) -> Result<(), Failure> {
    let (session, selection) = state.selection.get().resolve_groups(&state.cluster.session()?)?;
    state.report.check_columns(COLUMNS)?;
    let mut cluster = session.connect()?;
    let mut groups = Vec::new();
    let errors = selection.describe(&session, &mut cluster, |cluster, name, known| {
        let deadline = cluster.deadline();
        let coordinator = cluster.coordinator(name, deadline).ok().map(|address| address.to_string());
        groups.push(Group::new(name, coordinator, known));
    })?;
    let if_empty = if errors.is_empty() { IfEmpty::Say(selection.why_empty()) } else { IfEmpty::Reported };
    let document = GroupState(Groups::new(groups, &errors));
    state.report.show(&document, COLUMNS, &document.0.groups, if_empty)?;
    Failure::report_all(errors)
}

/// Lists the topics that each subtopology reads, and the topics that it writes for other subtopologies:
/// `0: orders -> words; 1: words`.
fn subtopologies(topology: &Topology) -> String {
    let Some(parts) = &topology.subtopologies else { return "not initialized".to_owned() };
    let part = |part: &Subtopology| {
        let reads = [part.source_topics.as_slice(), &part.repartition_source_topics].concat().join(",");
        let writes = match part.repartition_sink_topics.as_slice() {
            [] => String::new(),
            topics => format!(" -> {}", topics.join(",")),
        };
        format!("{}: {reads}{writes}", part.subtopology)
    };
    parts.iter().map(part).collect::<Vec<_>>().join("; ")
}
