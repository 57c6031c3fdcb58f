//! Shows plans and their results.

use milepost_admin::outside::Outside;
use milepost_admin::plan::OffsetPlan;
use milepost_admin::target::write_time;
use milepost_admin::{counted, shown_name};
use milepost_model::Timestamp;

use super::change::Results;
use crate::documents::offset_change::{Change, Group, OffsetChange, Partition, Stage, Written};
use crate::failure::Failure;
use crate::palette::{Palette, Tone};
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible;

/// How a plan is carried out, for `--help`.
pub(super) const HELP: &str = "\
The command shows its plan first; `milepost group reset --help` explains the columns. Before it writes anything, it saves the current \
offsets as a snapshot.

To take the change back, run `milepost group undo GROUP`. If the cluster has no history, use the line that the command prints after \
`undo:`, which restores the snapshot.";

/// The same with the columns of the plan.
pub(super) const LONG_HELP: &str = "\
The command shows its plan first. CHANGE says what happens to a partition:
  replays N    the group reads N records again
  skips N      the group never reads N records
  first        the group has no committed offset yet
  stays        the offset stays, but the leader epoch or metadata changes
  none         nothing changes
  deletes      the committed offset is deleted

FROM and TO are the times of the first and the last record that it replays or skips.

Before it writes anything, the command saves the current offsets as a snapshot. Afterwards \
it reads the new offsets back to verify them. It writes nothing for partitions where nothing changes.

To take the change back, run `milepost group undo GROUP`. If the cluster has no history, use the line that the command prints after \
`undo:`, which restores the snapshot.";

/// A partition, with its group.
struct PartitionRow<'a> {
    group: &'a Group,
    partition: &'a Partition,
}

impl<'a> PartitionRow<'a> {
    const COLUMNS: &'a [Column<Self>] = &[
        Column::new("GROUP", |row| Cell::name(&row.group.group)),
        Column::new("TOPIC", |row| row.partition.topic.as_str().into()),
        Column::new("PARTITION", |row| row.partition.partition.to_string().into()),
        Column::new("OLD", |row| Cell::or_dash(row.partition.offsets.old_offset)),
        Column::new("NEW", |row| Cell::or_dash(row.partition.offsets.new_offset)),
        Column::new("CHANGE", |row| change(row.partition)),
        Column::new("FROM", |row| time(row.partition.way.and_then(|way| way.from_time_ms))),
        Column::new("TO", |row| time(row.partition.way.and_then(|way| way.to_time_ms))),
        Column::wide("OLD-EPOCH", |row| Cell::or_dash(row.partition.offsets.old_leader_epoch)),
        Column::wide("NEW-EPOCH", |row| Cell::or_dash(row.partition.offsets.new_leader_epoch)),
        Column::wide("OLD-METADATA", |row| {
            row.partition.offsets.old_metadata.as_deref().unwrap_or_default().into()
        }),
        Column::wide("NEW-METADATA", |row| {
            row.partition.offsets.new_metadata.as_deref().unwrap_or_default().into()
        }),
        Column::wide("RESULT", |row| match (row.partition.result, &row.partition.problem) {
            (None, _) => "-".into(),
            (Some(Written::Ok), _) => Cell::toned("ok", Tone::Good),
            (Some(Written::Failed), problem) => {
                let error = problem.as_ref().map(|problem| problem.error.as_str());
                Cell::toned(error.unwrap_or("failed"), Tone::Bad)
            }
        }),
    ];

    fn all(document: &'a OffsetChange) -> impl Iterator<Item = Self> {
        let of_group =
            |group: &'a Group| group.partitions.iter().map(move |partition| Self { group, partition });
        document.groups.iter().flat_map(of_group)
    }
}

/// The plans and their results.
pub(super) fn document(plans: &[OffsetPlan], results: &Results, stage: Stage) -> OffsetChange {
    OffsetChange::new(stage, plans, &results.outcomes, results.snapshot.as_ref(), results.undo.as_ref())
}

/// Prints the plans and their results.
pub(super) fn show(
    report: &ReportFlags,
    plans: &[OffsetPlan],
    results: &Results,
    stage: Stage,
) -> Result<(), Failure> {
    let document = document(plans, results, stage);
    report.show(&document, PartitionRow::COLUMNS, PartitionRow::all(&document), IfEmpty::Reported)
}

/// The plans as a table, to be confirmed.
pub(super) fn table(plans: &[OffsetPlan]) -> String {
    let document = document(plans, &Results::default(), Stage::Planned);
    report::table(PartitionRow::COLUMNS, PartitionRow::all(&document), Palette::of_stdout())
}

fn time(ms: Option<i64>) -> Cell {
    Cell::or_dash(ms.map(|ms| write_time(Timestamp(ms))))
}

fn change(partition: &Partition) -> Cell {
    let records = partition.way.and_then(|way| way.records).unwrap_or_default();
    let is_clamped = partition.way.is_some_and(|way| way.clamped_from.is_some());
    let clamped = if is_clamped { " (clamped)" } else { "" };
    match partition.change {
        Change::Replays => Cell::toned(format!("replays {records}{clamped}"), Tone::Warning),
        Change::Skips => Cell::toned(format!("skips {records}{clamped}"), Tone::Bad),
        Change::Stays if partition.offsets.is_same() => format!("none{clamped}").into(),
        Change::Stays => format!("stays{clamped}").into(),
        Change::First => format!("first{clamped}").into(),
        Change::Deletes => Cell::toned("deletes", Tone::Bad),
    }
}

/// The totals of the plans in one line.
pub(super) fn sums(plans: &[OffsetPlan]) -> String {
    let (replayed, skipped) =
        plans.iter().map(OffsetPlan::records).fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    let deleted: usize = plans.iter().map(|plan| plan.forgets.len()).sum();
    let deleted = match deleted {
        0 => String::new(),
        deleted => format!(", deletes {}", counted(deleted, "committed offset")),
    };
    format!("total: replays {}, skips {}{deleted}\n", records(replayed), records(skipped))
}

fn records(count: i64) -> String {
    counted(usize::try_from(count).unwrap_or_default(), "record")
}

/// The result for each partition, one per line.
pub(super) fn outcomes(plans: &[OffsetPlan], results: &Results) -> String {
    let mut text = String::new();
    for plan in plans {
        for one in results.outcomes.get(&plan.group).into_iter().flatten() {
            let (group, partition) = (shown_name(&plan.group), one.partition.to_string());
            let (group, partition) = (visible(&group), visible(&partition));
            let what = match plan.moves.iter().find(|planned| planned.partition == one.partition) {
                Some(planned) => planned.new.offset.to_string(),
                None => "deleted".to_owned(),
            };
            match &one.result {
                Ok(()) if plan.outside != Outside::NotSeen => {
                    text.push_str(&format!(
                        "{group} {partition}: {what}, written, but a consumer may overwrite it\n"
                    ));
                }
                Ok(()) if plan.doubts.contains_key(&one.partition) => {
                    text.push_str(&format!(
                        "{group} {partition}: {what}, written, but it may skip records\n"
                    ));
                }
                Ok(()) => text.push_str(&format!("{group} {partition}: {what}, verified\n")),
                Err(_) => text.push_str(&format!("{group} {partition}: FAILED\n")),
            }
        }
    }
    text
}
