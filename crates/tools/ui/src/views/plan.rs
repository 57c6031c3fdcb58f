//! A plan, and its result.

use maud::{Markup, html};
use milepost_model::words::counted;
use milepost_ops::change::{Document, REASON_CHARS_MAX, partition_result};
use milepost_ops::documents::group_delete::GroupDelete;
use milepost_ops::documents::offset_change::{self, Group, Partition, Written};
use milepost_ops::documents::positions::changes::{ReadBack, Step};
use milepost_ops::documents::positions::{Measure, Position};
use milepost_ops::{Code, Remedy};

use super::terms::Terms;
use super::{Frame, Motion, change_heading, command, figure, reader, words};
use crate::change_request::{Begin, Delete};
use crate::model::{Key, WatchedCluster};
use crate::query::Query;
use crate::{Change, ChangeRequest};

/// The view of a plan. With a `plan_id`, it has the button that applies the plan.
pub(crate) fn planned(
    frame: &Frame<'_>,
    place: &WatchedCluster,
    key: &Key,
    request: &ChangeRequest,
    change: &Change,
    plan_id: Option<&str>,
) -> Markup {
    let terms = place.terms();
    let is_live = request.live || request.skip.is_some();
    let is_final_deletion =
        request.delete.is_some() && change.warnings.iter().any(|warning| warning.code == Code::NoUndo);
    let content = html! {
        (change_heading(place, Some(key), &plan_title(terms, request)))
        @if let Some(error) = &change.error { p.notice.bad role="alert" { (error) } }
        @if change.document.is_some() {
            (body(terms, change))
        } @else if request.delete.is_none() {
            // No plan could be made, so the person gets the form to correct the request.
            (reader::move_form(place, key, None, &[], &Query::for_change(key, request.clone())))
        }
        (warnings(change))
        div.actions {
            @if let Some(id) = plan_id {
                form method="post" action="apply" {
                    input type="hidden" name="plan" value=(id);
                    input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Reason (optional)"
                        aria-label="Reason, for the operation log";
                    button.primary { "Apply this plan" @if let Some(unread) = &change.unread { ", and skip " (unread) } }
                }
            }
            @for (label, request) in remedies(terms, request, change) {
                a.button href=(Query::for_change(key, request).link("plan")) { (label) }
            }
            a.button href=(Query::for_reader(key).link("reader")) { "Cancel" }
            p.soft {
                @if plan_id.is_some() && is_live {
                    "milepost pauses the consumers, saves a snapshot, resets the offsets and watches the group. That takes up to a minute."
                } @else if plan_id.is_some() && !is_final_deletion {
                    "milepost saves a snapshot first, and refuses the plan if a " (terms.position) " has moved since."
                } @else if !frame.allows_changes && change.error.is_none() {
                    "This web UI is read-only. Run the command, or start the web UI with --allow-changes."
                }
            }
        }
    };
    frame.around("Plan", Motion::Still, &html! { div.narrow { (content) } })
}

fn plan_title(terms: &Terms, request: &ChangeRequest) -> Markup {
    html! {
        @match request {
            ChangeRequest { delete: Some(Delete::Group), .. } => "Delete the group",
            ChangeRequest { delete: Some(Delete::Offsets), lane: Some(lane), .. } => { "Delete the offsets of " code { (lane) } }
            ChangeRequest { target: Some(target), .. } => { (terms.move_label) " to " code { (target) } }
            ChangeRequest { event: Some(event), .. } => { "Go back to before event " code { (event) } }
            ChangeRequest { skip: Some(offset), .. } => { "Skip the record at offset " code { (offset) } }
            // The page links to a snapshot only in the button "Undo" after a change, which restores the
            // snapshot of that change.
            ChangeRequest { snapshot: Some(_), .. } => "Undo the change",
            _ => "Plan",
        }
    }
}

/// Returns the label and the request of a button for each refusal or warning that another plan would remedy.
fn remedies(terms: &Terms, request: &ChangeRequest, change: &Change) -> Vec<(String, ChangeRequest)> {
    let remedies_of_warnings = change.warnings.iter().map(|warning| &warning.remedy);
    let mut buttons = Vec::new();
    for remedy in change.remedies.iter().chain(remedies_of_warnings) {
        match remedy {
            Remedy::Live => {
                buttons
                    .push(("Plan a live reset".to_owned(), ChangeRequest { live: true, ..request.clone() }));
            }
            Remedy::Irreversible | Remedy::Recreate => {
                let forced = ChangeRequest { force: true, ..request.clone() };
                buttons.push(("Accept that, and plan again".to_owned(), forced));
            }
            Remedy::OnlyBack => {
                buttons.push((
                    format!("{} only back", terms.move_label),
                    ChangeRequest { only_back: true, ..request.clone() },
                ));
            }
            Remedy::BeginAt => {
                let beginning_at = |begin| ChangeRequest { begin: Some(begin), ..request.clone() };
                buttons.push(("Begin there at the start".to_owned(), beginning_at(Begin::Earliest)));
                buttons.push(("Begin there at the end".to_owned(), beginning_at(Begin::Latest)));
            }
            _ => {}
        }
    }
    buttons.dedup();
    buttons
}

fn warnings(change: &Change) -> Markup {
    html! {
        @for warning in &change.warnings { p.notice.bad[warning.may_lose_records()] role="alert" { (warning) } }
    }
}

/// The view of the result of a change.
pub(crate) fn applied(frame: &Frame<'_>, place: &WatchedCluster, key: &Key, change: &Change) -> Markup {
    // A failed change that has an undo may have moved some positions.
    let title = match (&change.error, &change.undo) {
        (None, _) => "The plan was applied",
        (Some(_), Some(_)) => "The change is incomplete",
        (Some(_), None) => "The plan was not applied",
    };
    let terms = place.terms();
    let content = html! {
        (change_heading(place, Some(key), &html! { (title) }))
        (result_notice(terms, change))
        (body(terms, change))
        (warnings(change))
        div.actions {
            @if deletions(change).is_some() && change.error.is_none() { a.button.primary href="./" { "Back to the list" } }
            @else { a.button.primary href=(Query::for_reader(key).link("reader")) { "Back to the " (terms.reader) } }
            @if change.snapshot.is_some() && change.undo.is_some() {
                a.button href=(Query { snapshot: change.snapshot.clone(), ..Query::for_reader(key) }.link("plan")) { "Undo" }
            }
        }
    };
    frame.around(title, Motion::Still, &html! { div.narrow { (content) } })
}

/// Shows the error of a change, or else how sure milepost is that the new positions will hold. The worst
/// doubt wins.
fn result_notice(terms: &Terms, change: &Change) -> Markup {
    let groups = kafka_groups(change);
    let has_outside_commits = groups.iter().any(|group| group.outside_commit_ms.is_some());
    let may_have_outside_commits = groups.iter().any(Group::may_be_overwritten);
    let has_unfollowed_partition = groups
        .iter()
        .flat_map(|group| &group.partitions)
        .any(|partition| partition.result.is_some() && partition.held.0 == Some(false));

    html! {
        @if let Some(error) = &change.error {
            p.notice.bad role="alert" { (error) }
        } @else if deletions(change).is_some() {
            p.notice.good role="status" { "The cluster has deleted the group." }
        } @else if has_outside_commits {
            p.notice.bad role="alert" {
                "A consumer without membership seems to be committing. Its next commit overwrites this change; stop it, and check the offsets."
            }
        } @else if may_have_outside_commits {
            p.notice role="status" {
                "milepost has read the offsets back, but cannot check whether a consumer without membership is committing. \
                 If one is, it overwrites this change."
            }
        } @else if has_unfollowed_partition {
            p.notice role="status" {
                "milepost has read the offsets back, but has not seen the consumers follow them in every partition."
            }
        } @else {
            p.notice.good role="status" { "milepost has read the " (terms.positions) " back." }
        }
    }
}

fn document(change: &Change) -> Option<&Document> {
    change.document.as_ref().map(|document| &document.change)
}

/// Returns the groups of a change in Kafka. A change in another system has none.
fn kafka_groups(change: &Change) -> &[Group] {
    if let Some(Document::Offsets(plan)) = document(change) { &plan.groups } else { &[] }
}

fn deletions(change: &Change) -> Option<&GroupDelete> {
    if let Some(Document::Deletions(plan)) = document(change) { Some(plan) } else { None }
}

/// What a plan and a result both show: the figures, the positions, the notes and the commands.
fn body(terms: &Terms, change: &Change) -> Markup {
    // The notes end with the warnings, which are left out here because they stand directly above the buttons.
    let notes = &change.notes[..change.notes.len().saturating_sub(change.warnings.len())];
    let commands = [
        ("The same as a command", &change.command),
        ("The undo as a command, on the machine of this web UI", &change.undo),
        ("To send the other skipped records to a TOPIC, on the machine of this web UI", &change.resend),
    ];
    html! {
        @for group in kafka_groups(change) { (group_figures(group, change)) }
        @if let Some(plan) = deletions(change) { (deletion_card(plan)) }
        @else if change.document.is_some() { (positions_table(terms, change)) }
        @if change.forecast.is_some() || !notes.is_empty() {
            section.card {
                header { h2 { "What to expect" } }
                ul.expect {
                    @if let Some(forecast) = &change.forecast { li { strong { "Forecast: " } (forecast) } }
                    @for note in notes { li { (note) } }
                }
            }
        }
        @for (title, text) in commands {
            @if let Some(text) = text { section.card { header { h2 { (title) } } div.padded { (command(text)) } } }
        }
    }
}

/// Says what goes with a group. It is empty if the group cannot be deleted, because the error then says why.
fn deletion_card(plan: &GroupDelete) -> Markup {
    html! {
        @for group in plan.groups.iter().filter(|group| group.problem.is_none()) {
            section.card { p.padded {
                (effect("deletes", None)) " " code { (words::name(&group.group)) }
                @if let Some(count) = group.offsets { " with " (counted(count, "committed offset")) }
            } }
        }
    }
}

fn group_figures(group: &Group, change: &Change) -> Markup {
    let replayed = html! { (words::number(group.replayed.unsigned_abs())) };
    let count = words::number(group.skipped.unsigned_abs());
    let skipped = match (group.may_skip_more(&change.warnings), group.skipped) {
        (false, _) => html! { span.bad[group.skipped > 0] { (count) } },
        (true, 1..) if !group.is_skipped_a_bound() => html! { span.bad { "≥ " (count) } },
        (true, _) => html! { span.bad { "unknown" } },
    };
    let unit = |is_bound: bool| html! { "records" @if is_bound { " at most" } };
    html! {
        dl.figures {
            (figure("Reads again", &replayed, &unit(group.is_share_group)))
            (figure("Never reads", &skipped, &unit(group.is_skipped_a_bound())))
            (figure("Partitions", &html! { (planned_partitions(group).len()) }, &html! { "in the plan" }))
        }
    }
}

/// A table with a row for each partition of a Kafka group, or for each lane of another reader.
fn positions_table(terms: &Terms, change: &Change) -> Markup {
    html! {
        section.card.positions tabindex="0" aria-label=(words::sentence(terms.positions)) { table.steps {
            thead { tr {
                th scope="col" { (words::sentence(terms.lane)) } th.number scope="col" { "From" } th.number scope="col" { "To" }
                th scope="col" { "Effect" } th.detail scope="col" { "Details" }
            } }
            tbody {
                @for group in kafka_groups(change) {
                    @for partition in planned_partitions(group) { (partition_row(group, partition)) }
                }
                @if let Some(Document::Moves(moves)) = document(change) {
                    @for step in moves.steps() { (step_row(step)) }
                }
            }
        } }
    }
}

/// Returns the partitions that the plan covers. Those in which it skips records come first.
fn planned_partitions(group: &Group) -> Vec<&Partition> {
    let mut partitions: Vec<&Partition> =
        group.partitions.iter().filter(|partition| partition.is_planned).collect();
    partitions.sort_by_key(|partition| partition.change != offset_change::Change::Skips);
    partitions
}

fn partition_row(group: &Group, partition: &Partition) -> Markup {
    let passed_records = match partition.way.and_then(|way| way.records) {
        Some(records) if records > 0 => Some(words::number(records.unsigned_abs())),
        _ => None,
    };
    let from_time_ms = partition.way.and_then(|way| way.from_time_ms);
    let to_time_ms = partition.way.and_then(|way| way.to_time_ms);
    let is_beyond_doubt =
        !group.may_be_overwritten() && !partition.may_skip && partition.held.0 != Some(false);

    html! {
        tr {
            th scope="row" { (partition.topic) ":" (partition.partition) }
            td.number { (offset(partition.offsets.old_offset)) }
            td.number { (offset(partition.offsets.new_offset)) }
            td {
                (effect(partition.change.name(), passed_records.as_deref()))
                @match partition.result {
                    Some(Written::Ok) => { " " span.good[is_beyond_doubt] { (partition_result(group, partition).unwrap_or_default()) } }
                    Some(Written::Failed) => (failed("failed")),
                    None => {}
                }
            }
            td.detail {
                @if let Some(problem) = &partition.problem {
                    (problem.error)
                } @else if let (Some(from_ms), Some(to_ms)) = (from_time_ms, to_time_ms) {
                    "records of " (words::time(from_ms)) " to " (words::time(to_ms))
                }
            }
        }
    }
}

fn offset(offset: Option<i64>) -> Markup {
    match offset {
        Some(offset) if offset < 0 => html! { "negative" },
        Some(offset) => html! { (words::number(offset.unsigned_abs())) },
        None => html! { span.never { "none" } },
    }
}

/// The row of one lane in another system than Kafka.
fn step_row(step: &Step) -> Markup {
    let position = |position: &Position| {
        let text = position.text.as_deref().unwrap_or(position.kind);
        html! { @if position.side == Some("after") { "after " } (text) }
    };
    let amount = step.amount.as_ref().map(measure);
    html! {
        tr {
            th scope="row" { (step.lane) }
            td.number { (position(&step.from)) }
            td.number { (position(&step.to)) }
            td {
                (effect(step.effect.name(), amount.as_deref()))
                @match step.result {
                    Some(ReadBack::Ok) => (verified()),
                    Some(other) => (failed(other.name())),
                    None => {}
                }
            }
            td.detail { @if let Some(deletes) = &step.deletes { "the system may then delete " (measure(deletes)) } }
        }
    }
}

/// Prints an amount with its bound and its unit, such as `up to 1,200 messages`.
fn measure(measure: &Measure) -> String {
    let bound = match measure.quality {
        "at-most" => "up to ",
        "at-least" => "at least ",
        _ => "",
    };
    format!("{bound}{} {}", words::amount(measure.amount, measure.unit), words::unit_to_add(measure.unit))
}

/// A chip with what a change does in one lane. It is highlighted if the reader misses records because of the
/// change.
fn effect(word: &str, amount: Option<&str>) -> Markup {
    let misses_records = matches!(word, "skips" | "deletes");
    html! { span.chip.critical[misses_records] { (word) @if let Some(amount) = amount { " " (amount) } } }
}

fn verified() -> Markup {
    html! { " " span.good { "verified" } }
}

fn failed(word: &str) -> Markup {
    html! { " " strong.bad { (word) } }
}
