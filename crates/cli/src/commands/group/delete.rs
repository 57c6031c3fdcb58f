//! `milepost group delete`.

use clap::Args;

use milepost_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_admin::execute;
use milepost_admin::plan::delete::{self, DeletePlan};
use milepost_admin::snapshot::Scope;
use milepost_admin::{Reason, shown_name};

use super::change::{Change, ChangeFlags};
use super::readers::keepers;
use super::select::Selection;
use crate::cluster_flags::ClusterFlags;
use crate::documents::group_delete::{Deletion, Group, GroupDelete};
use crate::failure::{Failure, say};
use crate::palette::{Palette, Tone};
use crate::pipeline::is_kafka;
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::{confirm, output};

const HELP: &str = "\
The cluster does not delete a group that has members.

Before it deletes anything, the command saves the committed offsets as a snapshot. It cannot save the start offsets of share groups.

To take the deletion back, run `milepost group undo GROUP`. If the cluster has no history, use the line that the command prints after \
`undo:`, which restores the snapshot.

In other systems, the command deletes only keepers. A keeper is a second reader that milepost creates before a move forward, so that the \
system keeps the skipped data for an undo. Once it is deleted, the system may delete that data.";

/// The flags of `group delete`.
#[derive(Debug, Args)]
#[command(after_long_help = HELP)]
pub(crate) struct Delete {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    change: ChangeFlags,
    #[command(flatten)]
    report: ReportFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
}

pub(super) fn run(delete: &mut Delete) -> Result<(), Failure> {
    if delete.selection.is_by_name()
        && let Some((pipeline, _)) = delete.selection.pipeline(&delete.cluster)?
    {
        if !pipeline.addresses.iter().all(is_kafka) {
            return keepers::run(&pipeline, &delete.change, &delete.report);
        }
        delete.cluster.localise(delete.selection.names_mut())?;
    }
    delete.report.check_columns(COLUMNS)?;
    let mut cluster = delete.cluster.connect()?;
    let stop = cluster.options().stop.clone();
    let (names, refused) = delete.selection.names(&mut cluster)?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut plan = DeletePlan::default();
    for part in names.chunks(GROUPS_AT_ONCE) {
        let part = delete::plan(&collect::groups(&mut cluster, part, Detail::Members)?);
        plan.groups.extend(part.groups);
        plan.refused.extend(part.refused);
    }
    let mut results: Vec<Result<(), Reason>> = Vec::new();
    let mut kept = None;
    for why in plan.groups.iter().filter_map(|one| one.not_kept.as_ref()) {
        say(&format!("{why}; its deletion cannot be undone"));
    }
    if !delete.change.dry_run && !plan.groups.is_empty() {
        if !delete.change.yes {
            let groups = GroupDelete::new(&plan, &[], None).groups;
            output::print(&report::table(COLUMNS, groups, Palette::of_stdout()))?;
            let question = match plan.groups.as_slice() {
                [one] => format!("Delete {} and its committed offsets?", shown_name(&one.group)),
                groups => format!("Delete {} groups and their committed offsets?", groups.len()),
            };
            confirm::ask(&question, "nothing was deleted", &stop)?;
        }
        let change = Change {
            verb: "delete",
            flags: &delete.change,
            report: &delete.report,
            cluster: &delete.cluster,
        };
        let doomed: Vec<&str> = plan.groups.iter().map(|one| one.group.as_str()).collect();
        kept = change.keep_groups(&mut cluster, &kept_parts(&plan))?;
        let mut deleted = execute::delete_groups(&mut cluster, &doomed);
        results = doomed.iter().filter_map(|group| deleted.remove(*group)).collect();
    }
    let document = GroupDelete::new(&plan, &results, kept.as_ref());
    let if_empty =
        if refused.is_empty() { IfEmpty::Say(delete.selection.why_empty()) } else { IfEmpty::Reported };
    delete.report.show(&document, COLUMNS, &document.groups, if_empty)?;
    let failed: Vec<Reason> = results.into_iter().filter_map(Result::err).collect();
    if stop.is_set() && !failed.is_empty() {
        return Err(Failure::stopped_because(&failed));
    }
    let refused = refused.iter().map(Reason::from);
    Failure::of_reasons(
        failed.into_iter().chain(refused).chain(plan.refused.into_iter().map(|(_, why)| why)).collect(),
    )
}

/// What to save in a snapshot.
fn kept_parts(plan: &DeletePlan) -> Vec<(&str, Scope)> {
    let kept = plan.groups.iter().filter(|one| one.not_kept.is_none());
    kept.map(|one| (one.group.as_str(), Scope::default())).collect()
}

const COLUMNS: &[Column<Group>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("OFFSETS", |row| Cell::or_dash(row.offsets)),
    Column::new("RESULT", |row| match row.result {
        None => "would be deleted".into(),
        Some(Deletion::Ok) => Cell::toned("deleted", Tone::Good),
        Some(Deletion::Failed) => Cell::toned("FAILED", Tone::Bad),
        Some(Deletion::Refused) => Cell::toned(refusal(row), Tone::Bad),
    }),
];

/// Why the command did not try to delete a group, in a table. Standard error has the details.
fn refusal(group: &Group) -> &'static str {
    match group.problem.as_ref().and_then(|problem| problem.code) {
        Some("GROUP_ID_NOT_FOUND") => "does not exist",
        Some("NON_EMPTY_GROUP") => "has members",
        _ => "refused",
    }
}
