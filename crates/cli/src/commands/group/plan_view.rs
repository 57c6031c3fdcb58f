//! Shows plans and their results.

use milepost_doctor::size;
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::words::format_ms;
use milepost_ops::change::{Document, Outcome, PlanDocument, Prepared};
use milepost_ops::documents::group_protect::Protection;
use milepost_ops::documents::member_change::Member;
use milepost_ops::documents::plan::ClusterName;
use milepost_ops::documents::result_words::{partition_result, result_line};
use milepost_ops::log::State;

use super::partition_row::PartitionRow;
use super::partitions_view;
use super::short_plan::{self, ROWS_MAX};
use crate::documents::group_delete::{self, Deletion};
use crate::documents::group_retention::GroupRetention;
use crate::documents::offset_change::{OffsetChange, OffsetExpiry, Partition, Written};
use crate::documents::positions::changes::{Effect, Moves, ReadBack, ReleasedKeeper, Step};
use crate::failure::Failure;
use crate::output;
use crate::palette::Tone;
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Cell, Column, Headings, Surface};
use crate::visible::visible;

/// How a plan is carried out, for `--help`.
pub(super) const HELP: &str = "\
Before it changes anything, the command shows the old and new offsets in a table, and backs up the old ones \
to a file. `milepost group reset --help` explains the table's columns.

To revert the change, run the command that milepost prints after `undo:`. If the cluster's offset history \
is being recorded, `milepost group undo GROUP` works too.";

/// Like [`HELP`], but it also explains the columns of the plan.
pub(super) const LONG_HELP: &str = "\
The command shows its plan first. CHANGE says what happens to a partition:
  replays N    the group reads N records again
  skips N      the group never reads N records
  first        the group has no committed offset yet
  stays        the offset stays, but the leader epoch or metadata changes
  none         nothing changes
  deletes      the committed offset is deleted

The preview table lists the partitions whose offsets change, or totals per topic if there are many. \
`--format wide` lists every partition, with the time range (FROM and TO) of the records that the group will \
reread or skip.

Before it writes anything, the command saves the current offsets as a snapshot. Afterwards \
it reads the new offsets back to verify them. It writes nothing for partitions where nothing changes.

To revert the change, run the command that milepost prints after `undo:`. If the cluster's offset history \
is being recorded, `milepost group undo GROUP` works too.";

const STEPS: &[Column<Step>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("FROM", |row| row.from.message.as_str().into()),
    Column::new("TO", |row| row.to.message.as_str().into()),
    Column::new("EFFECT", |row| {
        let amount = row.amount.as_ref().map_or_else(String::new, |amount| format!(" {}", amount.message));
        let tone = if row.effect == Effect::Skips { Tone::Warning } else { Tone::Plain };
        Cell::toned(format!("{}{amount}", row.effect.name()), tone)
    }),
    Column::if_any(
        "DELETES",
        |row| row.deletes.is_some(),
        |row| Cell::or_dash(row.deletes.as_ref().map(|deletes| &deletes.message)),
    ),
    Column::if_any(
        "KEEPER-HOLDS",
        |row| row.held.is_some(),
        |row| Cell::or_dash(row.held.as_ref().map(|held| &held.message)),
    ),
    Column::if_any(
        "RESULT",
        |row| row.result.is_some(),
        |row| match (row.result, &row.found) {
            (None, _) => "-".into(),
            (Some(ReadBack::Ok), _) => Cell::toned("ok", Tone::Good),
            (Some(ReadBack::Elsewhere), Some(found)) => {
                Cell::toned(format!("FAILED: found {}", found.message), Tone::Bad)
            }
            (Some(result), _) => Cell::toned(format!("FAILED: {}", result.name()), Tone::Bad),
        },
    ),
];

/// Renders a plan that moves readers by address: its table, and the sentences below it.
fn moves(document: &Moves, is_short: bool, surface: Surface) -> String {
    let mut steps: Vec<&Step> = document.steps().collect();
    let mut hidden_count = 0;
    if is_short && steps.iter().any(|step| step.effect != Effect::Nothing) {
        steps.retain(|step| step.effect != Effect::Nothing);
    }
    if is_short && steps.len() > ROWS_MAX {
        // The steps that skip records come first, so that they are the last to be hidden.
        steps.sort_by_key(|step| step.effect != Effect::Skips);
        hidden_count = steps.split_off(ROWS_MAX).len();
    }

    let mut text = report::table(STEPS, steps, surface) + &short_plan::hidden_rows(hidden_count);
    for reader in &document.readers {
        if !reader.records.is_empty() {
            text += &report::table(super::peek::MESSAGES, &reader.records, surface);
        }
        let subject =
            if document.readers.len() > 1 { format!("{}: ", reader.address) } else { String::new() };
        for sentence in reader.sentences() {
            text += &format!("{subject}{}\n", visible(&sentence));
        }
    }
    text
}

const DELETIONS: &[Column<group_delete::Group>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("OFFSETS", |row| Cell::or_dash(row.offsets)),
    Column::new("RESULT", |row| match row.result {
        None => "would be deleted".into(),
        Some(Deletion::Ok) => Cell::toned("deleted", Tone::Good),
        Some(Deletion::Failed) => Cell::toned("FAILED", Tone::Bad),
        Some(Deletion::Refused) => Cell::toned(refusal(row), Tone::Bad),
    }),
];

/// Says in a few words why the command did not try to delete a group. Standard error has the details.
fn refusal(group: &group_delete::Group) -> &'static str {
    match group.problem.as_ref().and_then(|problem| problem.code) {
        Some("GROUP_ID_NOT_FOUND") => "does not exist",
        Some("NON_EMPTY_GROUP") => "has members",
        _ => "refused",
    }
}

const KEEPERS: &[Column<ReleasedKeeper>] = &[
    Column::new("KEEPER", |row| row.address.as_str().into()),
    Column::new("RESULT", |row| row.result.name().into()),
];

const MEMBERS: &[Column<Member>] = &[
    Column::new("MEMBER", |row| row.member_id.as_str().into()),
    Column::new("INSTANCE", |row| Cell::or_dash(row.instance_id.as_ref())),
    Column::new("CLIENT-ID", |row| row.client_id.as_str().into()),
    Column::new("HOST", |row| row.host.as_str().into()),
];

const RETENTION: &[Column<GroupRetention>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("RETENTION", |row| retention(row.retention_minutes)),
    Column::new("SET-FOR", |row| if row.is_own { "group" } else { "cluster" }.into()),
    Column::new("DEFAULT", |row| retention(row.default_minutes)),
    Column::if_any("EXPIRES", |row| row.expiry.is_some(), |row| Cell::or_dash(row.expiry.map(expiry))),
];

fn expiry(expiry: OffsetExpiry) -> String {
    let evidence = if expiry.is_expiry_verified { "verified" } else { "assumed" };
    format!("{}, {evidence}", milepost_doctor::moment(milepost_model::Timestamp(expiry.expires_ms)))
}

fn retention(minutes: i32) -> Cell {
    if minutes < 0 { "never".into() } else { format_ms(i64::from(minutes) * 60_000).into() }
}

pub(super) const PROTECTIONS: &[Column<Protection>] = &[
    Column::new("GROUP", |row| Cell::name(&row.group)),
    Column::new("PROTECTED-IN", |row| if_protected(row, row.topics.join(","))),
    Column::new("HELD", |row| if_protected(row, size(row.held_bytes))),
    Column::new("LIMIT", |row| if_protected(row, size(row.max_bytes))),
];

fn if_protected(row: &Protection, text: String) -> Cell {
    if row.topics.is_empty() { "-".into() } else { text.into() }
}

pub(super) fn check_columns(report: &ReportFlags, document: &Document) -> Result<(), Failure> {
    match document {
        Document::Offsets(_) => report.check_columns(PartitionRow::COLUMNS),
        Document::Moves(_) => report.check_columns(STEPS),
        Document::Deletions(_) => report.check_columns(DELETIONS),
        Document::Members(_) => report.check_columns(MEMBERS),
        Document::Partitions(_) => report.check_columns(partitions_view::COLUMNS),
        Document::Keepers(_) => report.check_columns(KEEPERS),
        Document::Protection(_) => report.check_columns(PROTECTIONS),
        Document::Retention(_) => report.check_columns(RETENTION),
    }
}

fn show(report: &ReportFlags, document: &PlanDocument, if_empty: IfEmpty<'_>) -> Result<(), Failure> {
    match &document.change {
        Document::Offsets(plan) => {
            report.show(document, PartitionRow::COLUMNS, PartitionRow::all(plan), if_empty)
        }
        Document::Moves(plan) => report.show(document, STEPS, plan.steps(), if_empty),
        Document::Deletions(plan) => report.show(document, DELETIONS, &plan.groups, if_empty),
        Document::Members(plan) => report.show(document, MEMBERS, &plan.members, if_empty),
        Document::Partitions(plan) => report.show(document, partitions_view::COLUMNS, &plan.groups, if_empty),
        Document::Keepers(plan) => report.show(document, KEEPERS, &plan.keepers, if_empty),
        Document::Protection(plan) => report.show(document, PROTECTIONS, &plan.groups, if_empty),
        Document::Retention(plan) => report.show(document, RETENTION, [plan], if_empty),
    }
}

/// The line that names the clusters of a plan.
pub(super) fn clusters(clusters: &[ClusterName]) -> String {
    let names: Vec<String> = clusters.iter().map(cluster_name).collect();
    format!("cluster: {}", names.join("; "))
}

fn cluster_name(cluster: &ClusterName) -> String {
    let mut name = cluster.address.clone();
    if let Some(profile) = &cluster.profile {
        name += &format!(", profile {profile}");
    }
    if let Some(id) = &cluster.id {
        name += &format!(", id {id}");
    }
    name
}

/// Whether the text of a plan has its short form, which hides and sums rows.
fn is_short(report: &ReportFlags) -> bool {
    // Beside a document such as JSON, the text serves only the question of confirmation.
    if !report.is_for_people() {
        return true;
    }
    // A script that chooses columns or omits the headings gets every row.
    report.is_default_table() && report.headings() == Headings::Shown
}

/// Prints a plan as the result of the command.
pub(super) fn show_plan(
    report: &ReportFlags,
    prepared: &mut Prepared,
    document: &PlanDocument,
    if_empty: IfEmpty<'_>,
) -> Result<(), Failure> {
    if !report.is_for_people() {
        return show(report, document, if_empty);
    }
    let is_noop = prepared.subjects().is_empty();
    match &document.change {
        Document::Offsets(_) if is_noop => {
            // The short form has only the rows that change, so it is empty.
            if is_short(report) { Ok(()) } else { show(report, document, if_empty) }
        }
        Document::Offsets(plan) if !is_short(report) => {
            show(report, document, if_empty)?;
            output::print(&(short_plan::totals(plan, prepared.warnings()) + &forecasts(prepared)?))
        }
        change @ (Document::Offsets(_) | Document::Moves(_) | Document::Partitions(_)) => {
            output::print(&(text(report, prepared, change, Surface::for_stdout())? + &forecasts(prepared)?))
        }
        _ => show(report, document, if_empty),
    }
}

/// Renders a plan for the person who confirms it.
pub(super) fn text(
    report: &ReportFlags,
    prepared: &Prepared,
    document: &Document,
    surface: Surface,
) -> Result<String, Failure> {
    Ok(match document {
        Document::Offsets(plan) if is_short(report) => {
            short_plan::table(plan, surface) + &short_plan::totals(plan, prepared.warnings())
        }
        Document::Offsets(plan) => {
            report.rendered(plan, PartitionRow::COLUMNS, PartitionRow::all(plan), surface)?
                + &short_plan::totals(plan, prepared.warnings())
        }
        Document::Moves(plan) => moves(plan, is_short(report), surface),
        Document::Deletions(plan) => report::table(DELETIONS, &plan.groups, surface),
        Document::Members(plan) => {
            let shown_count =
                if is_short(report) { ROWS_MAX.min(plan.members.len()) } else { plan.members.len() };
            report::table(MEMBERS, &plan.members[..shown_count], surface)
                + &short_plan::hidden_rows(plan.members.len() - shown_count)
        }
        Document::Partitions(plan) => partitions_view::plan(plan, surface),
        // For these changes, the question of confirmation contains the whole plan.
        Document::Keepers(_) | Document::Retention(_) | Document::Protection(_) => String::new(),
    })
}

/// Renders a line for each forecast of the plan. The lines name their groups only if there are several.
pub(super) fn forecasts(prepared: &mut Prepared) -> Result<String, Failure> {
    if !prepared.refusals().is_empty() {
        return Ok(String::new());
    }
    let forecasts = prepared.forecasts()?;
    let mut text = String::new();
    for forecast in &forecasts {
        let for_group = match &forecast.group {
            Some(group) if forecasts.len() > 1 => format!(" for {}", shown_name(group)),
            _ => String::new(),
        };
        text += &visible(&format!("forecast{for_group}: {}", forecast.message));
        text.push('\n');
    }
    Ok(text)
}

/// Prints the result of a change that was applied.
pub(super) fn show_outcome(report: &ReportFlags, outcome: &Outcome) -> Result<(), Failure> {
    let is_done = outcome.state == State::Done;
    match &outcome.document.change {
        Document::Offsets(change) if report.is_for_people() => {
            if !is_short(report) {
                return output::print(&results(change));
            }
            let Some(line) = result_line(change) else { return Ok(()) };
            output::print(&format!("{}\n", visible(&line)))
        }
        Document::Moves(moves) if report.is_for_people() && is_done => output::print(&moves_result(moves)),
        Document::Members(change) if report.is_for_people() => {
            if !is_done {
                return Ok(());
            }
            match change.pause_ms {
                Some(ms) => output::print(&format!("the pause has ended after {}\n", format_ms(ms))),
                None => output::print(&format!("removed {}\n", counted(change.members.len(), "member"))),
            }
        }
        Document::Partitions(change) if report.is_for_people() => {
            output::print(&partitions_view::result(change))
        }
        // These documents have no field for a failure, so they would look like a success.
        Document::Retention(_) | Document::Protection(_) if !is_done => Ok(()),
        _ => show(report, &outcome.document, IfEmpty::Reported),
    }
}

/// The line that reports a successful move by address.
fn moves_result(moves: &Moves) -> String {
    if let Some(record) = moves.readers.iter().find_map(|reader| reader.records.first()) {
        return format!("skipped {} in {}\n", record.offset, visible(&record.lane));
    }

    let lanes = counted(moves.steps().filter(|step| step.result.is_some()).count(), "lane");
    format!("moved {lanes}\n")
}

/// The result for each partition, one per line.
fn results(change: &OffsetChange) -> String {
    let mut text = String::new();
    for group in &change.groups {
        let mut partitions: Vec<&Partition> = group.partitions.iter().collect();
        partitions.sort_by_key(|partition| (&partition.topic, partition.partition));
        for partition in partitions {
            let Some(mut result) = partition_result(group, partition) else { continue };
            if partition.result == Some(Written::Ok) {
                let offset = partition
                    .offsets
                    .new_offset
                    .map_or_else(|| "deleted".to_owned(), |offset| offset.to_string());
                result = format!("{offset}, {result}");
            }
            text += &visible(&format!(
                "{} {}:{}: {result}",
                shown_name(&group.group),
                partition.topic,
                partition.partition
            ));
            text.push('\n');
        }
    }
    text
}
