//! A plan, and its result.

use maud::{Markup, html};
use milepost_ops::Remedy;
use milepost_ops::change::{Document, REASON_CHARS_MAX, partition_result};
use milepost_ops::documents::offset_change::{self, Group, Partition, Written};
use milepost_ops::documents::positions::changes::{ReadBack, Step};
use milepost_ops::documents::positions::{Measure, Position};

use super::{Frame, Motion, command, crumbs, figure, reader, words};
use crate::model::{Key, Place};
use crate::query::Query;
use crate::source::Begin;
use crate::{Change, ChangeRequest};

/// `id` is that of a plan which can be applied.
pub(crate) fn planned(
    frame: &Frame<'_>,
    place: &Place,
    key: &Key,
    request: &ChangeRequest,
    change: &Change,
    id: Option<&str>,
) -> Markup {
    let content = html! {
        (heading(place, Some(key), &html! {
            @match request {
                ChangeRequest { target: Some(target), .. } => { "Move to " code { (target) } }
                ChangeRequest { event: Some(event), .. } => { "Go back to before event " code { (event) } }
                ChangeRequest { skip: Some(offset), .. } => { "Skip the record at offset " code { (offset) } }
                ChangeRequest { snapshot: Some(_), .. } => "Undo the change",
                _ => "Plan",
            }
        }))
        @if let Some(error) = &change.error { p.notice.bad role="alert" { (error) } }
        @if change.document.is_some() { (body(change)) } @else { (reader::target(place, key, None, &Query::of_request(key, request.clone()))) }
        (warnings(change))
        div.actions {
            @if let Some(id) = id {
                form method="post" action="apply" {
                    input type="hidden" name="plan" value=(id);
                    input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Reason (optional)" aria-label="Reason, for the log of operations";
                    button.primary { "Apply this plan" @if let Some(unread) = &change.unread { ", and skip " (unread) } }
                }
            }
            @for (label, request) in remedies(request, change) {
                a.button href=(Query::of_request(key, request).link("plan")) { (label) }
            }
            a.button href=(Query::of(key).link("reader")) { "Cancel" }
            p.soft {
                @if id.is_some() && (request.live || request.skip.is_some()) {
                    "milepost pauses the consumers, saves a snapshot, moves the group and watches it. That takes up to a minute."
                } @else if id.is_some() { "milepost saves a snapshot first, and refuses the plan if a position has moved since." }
                @else if !frame.allows_changes && change.error.is_none() { "This page is read-only. Run the command, or start the page with --allow-changes." }
            }
        }
    };
    frame.around("Plan", Motion::Still, &html! { div.narrow { (content) } })
}

/// A button for each remedy that is another plan.
fn remedies(request: &ChangeRequest, change: &Change) -> Vec<(&'static str, ChangeRequest)> {
    let mut buttons = Vec::new();
    for remedy in change.remedies.iter().chain(change.warnings.iter().map(|warning| &warning.remedy)) {
        match remedy {
            Remedy::Live => {
                buttons.push(("Plan a live move", ChangeRequest { live: true, ..request.clone() }));
            }
            Remedy::Irreversible | Remedy::Recreate => {
                buttons
                    .push(("Accept that, and plan again", ChangeRequest { force: true, ..request.clone() }));
            }
            Remedy::OnlyBack => {
                buttons.push(("Move only back", ChangeRequest { only_back: true, ..request.clone() }));
            }
            Remedy::BeginAt => {
                for (label, begin) in
                    [("Begin there at the start", Begin::Earliest), ("Begin there at the end", Begin::Latest)]
                {
                    buttons.push((label, ChangeRequest { begin: Some(begin), ..request.clone() }));
                }
            }
            _ => {}
        }
    }
    buttons.dedup();
    buttons
}

fn warnings(change: &Change) -> Markup {
    html! {
        @for warning in &change.warnings { p.notice.bad[warning.code.may_lose_records()] role="alert" { (warning) } }
    }
}

pub(crate) fn applied(frame: &Frame<'_>, place: &Place, key: &Key, change: &Change) -> Markup {
    let title = match (&change.error, &change.undo) {
        (None, _) => "The plan was applied",
        (Some(_), Some(_)) => "The change is incomplete",
        (Some(_), None) => "The plan was not applied",
    };
    let content = html! {
        (heading(place, Some(key), &html! { (title) }))
        @match &change.error {
            Some(error) => p.notice.bad role="alert" { (error) },
            None if groups(change).iter().any(|group| group.outside_commit_ms.is_some()) => p.notice.bad role="alert" {
                "A consumer without membership seems to be committing. Its next commit overwrites this change; stop it, and check the positions."
            },
            None if groups(change).iter().any(|group| group.outside_commit_unknown) => p.notice role="status" {
                "milepost has read the new positions back, but cannot check whether a consumer without membership is committing. If one is, it overwrites this change."
            },
            None if groups(change).iter().flat_map(|group| &group.partitions).any(|one| one.result.is_some() && one.held.0 == Some(false)) => p.notice role="status" {
                "milepost has read the new positions back, but has not seen the consumers follow them in every partition."
            },
            None => p.notice.good role="status" { "milepost has read the new positions back." },
        }
        (body(change))
        (warnings(change))
        div.actions {
            a.button.primary href=(Query::of(key).link("reader")) { "Back to the reader" }
            @if let (Some(snapshot), Some(_)) = (change.snapshot.clone(), &change.undo) {
                a.button href=(Query { snapshot: Some(snapshot), ..Query::of(key) }.link("plan")) { "Undo" }
            }
        }
    };
    frame.around(title, Motion::Still, &html! { div.narrow { (content) } })
}

/// The way back, the title, and the cluster of a change.
pub(super) fn heading(place: &Place, key: Option<&Key>, title: &Markup) -> Markup {
    html! {
        (crumbs(&html! { @if let Some(key) = key { a #back href=(Query::of(key).link("reader")) { (words::name(&key.name)) } } }))
        div.heading { h1 { span { (title) } } ul.places { li { (super::place(place)) } } }
    }
}

fn document(change: &Change) -> Option<&Document> {
    change.document.as_ref().map(|document| &document.change)
}

fn groups(change: &Change) -> &[Group] {
    if let Some(Document::Offsets(plan)) = document(change) { &plan.groups } else { &[] }
}

fn body(change: &Change) -> Markup {
    // The notes end with the warnings, which stand directly above the buttons.
    let notes = &change.notes[..change.notes.len().saturating_sub(change.warnings.len())];
    let commands = [
        ("The same as a command", &change.command),
        ("The undo as a command, on the machine of this page", &change.undo),
        ("To send the other skipped records to a TOPIC, on the machine of this page", &change.resend),
    ];
    html! {
        @for group in groups(change) {
            dl.figures {
                (figure("Reads again", &html! { (words::number(group.replayed.unsigned_abs())) }, &html! { "records" @if group.is_share_group { " at most" } }))
                (figure("Never reads", &html! { span.bad[group.skipped > 0] { (words::number(group.skipped.unsigned_abs())) } }, &html! { "records" @if group.is_share_group { " at most" } }))
                (figure("Partitions", &html! { (changed_partitions(group).len()) }, &html! { "in the plan" }))
            }
        }
        @if change.document.is_some() {
            section.card aria-label="Positions" { table.steps {
                thead { tr {
                    th scope="col" { "Where" } th.number scope="col" { "From" } th.number scope="col" { "To" }
                    th scope="col" { "Effect" } th.detail scope="col" { "Details" }
                } }
                tbody {
                    @for group in groups(change) { @for one in changed_partitions(group) { (partition(group, one)) } }
                    @if let Some(Document::Moves(moves)) = document(change) { @for one in moves.steps() { (step(one)) } }
                }
            } }
        }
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

/// Those that skip records come first.
fn changed_partitions(group: &Group) -> Vec<&Partition> {
    let mut partitions: Vec<&Partition> =
        group.partitions.iter().filter(|partition| partition.is_planned).collect();
    partitions.sort_by_key(|partition| partition.change != offset_change::Change::Skips);
    partitions
}

fn partition(group: &Group, one: &Partition) -> Markup {
    let offset = |offset: Option<i64>| match offset.map(u64::try_from) {
        Some(Ok(offset)) => html! { (words::number(offset)) },
        Some(Err(_)) => html! { "negative" },
        None => html! { span.never { "none" } },
    };
    html! {
        tr {
            th scope="row" { (one.topic) ":" (one.partition) }
            td.number { (offset(one.offsets.old_offset)) }
            td.number { (offset(one.offsets.new_offset)) }
            td {
                (effect(one.change.name(), one.way.and_then(|way| way.records).filter(|records| *records > 0).map(i64::unsigned_abs).map(words::number).as_deref()))
                @match one.result {
                    Some(Written::Ok) => {
                        @let is_good = !group.may_be_overwritten() && !one.may_skip && one.held.0 != Some(false);
                        " " span.good[is_good] { (partition_result(group, one).unwrap_or_default()) }
                    }
                    Some(Written::Failed) => (failed("failed")),
                    None => {}
                }
            }
            td.detail {
                @if let Some(problem) = &one.problem { (problem.error) }
                @else if let Some((from, to)) = one.way.and_then(|way| way.from_time_ms.zip(way.to_time_ms)) { "records of " (words::time(from)) " to " (words::time(to)) }
            }
        }
    }
}

fn step(one: &Step) -> Markup {
    let position = |position: &Position| {
        let text = position.text.as_deref().unwrap_or(position.kind);
        html! { @if position.side == Some("after") { "after " } (text) }
    };
    html! {
        tr {
            th scope="row" { (one.lane) }
            td.number { (position(&one.from)) }
            td.number { (position(&one.to)) }
            td {
                (effect(one.effect.name(), one.amount.as_ref().map(measure).as_deref()))
                @match one.result { Some(ReadBack::Ok) => (verified()), Some(other) => (failed(other.name())), None => {} }
            }
            td.detail { @if let Some(deletes) = &one.deletes { "the system may then delete " (measure(deletes)) } }
        }
    }
}

fn measure(measure: &Measure) -> String {
    let bound = match measure.quality {
        "at-most" => "up to ",
        "at-least" => "at least ",
        _ => "",
    };
    let unit = Some(measure.unit).filter(|unit| !matches!(*unit, "bytes" | "milliseconds"));
    format!("{bound}{} {}", words::amount(measure.amount, measure.unit), unit.unwrap_or_default())
}

fn effect(word: &str, amount: Option<&str>) -> Markup {
    html! { span.chip.critical[matches!(word, "skips" | "deletes")] { (word) @if let Some(amount) = amount { " " (amount) } } }
}

fn verified() -> Markup {
    html! { " " span.good { "verified" } }
}

fn failed(word: &str) -> Markup {
    html! { " " strong.bad { (word) } }
}
