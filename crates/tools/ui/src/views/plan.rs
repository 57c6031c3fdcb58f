//! A plan, and its result.

use maud::{Markup, html};
use milepost_ops::change::{Document, REASON_CHARS_MAX};
use milepost_ops::documents::offset_change::{Group, Partition, Written};
use milepost_ops::documents::positions::changes::{ReadBack, Step};
use milepost_ops::documents::positions::{Measure, Position};

use super::{Frame, Motion, command, crumbs, figure, reader, words};
use crate::model::{Key, Place};
use crate::query::Query;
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
    let needs_consent =
        change.error.iter().any(|why| why.contains("--irreversible") || why.contains("--recreate"));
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
        div.actions {
            @if let Some(id) = id {
                form method="post" action="apply" {
                    input type="hidden" name="plan" value=(id);
                    input.reason type="text" name="reason" maxlength=(REASON_CHARS_MAX) placeholder="Reason (optional)" aria-label="Reason, for the log of operations";
                    button.primary { "Apply this plan" }
                }
            } @else if !request.live && change.error.iter().any(|why| why.contains("add --live")) {
                a.button href=(Query::of_request(key, ChangeRequest { live: true, ..request.clone() }).link("plan")) { "Plan a live move" }
            } @else if needs_consent && !request.force {
                a.button href=(Query::of_request(key, ChangeRequest { force: true, ..request.clone() }).link("plan")) { "Accept that, and plan again" }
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
                "milepost has read the new positions back, but does not know whether the consumers follow them."
            },
            None => p.notice.good role="status" { "milepost has read the new positions back." },
        }
        (body(change))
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

fn groups(change: &Change) -> &[Group] {
    if let Some(Document::Offsets(plan)) = &change.document { &plan.groups } else { &[] }
}

fn body(change: &Change) -> Markup {
    html! {
        @for group in groups(change) {
            dl.figures {
                (figure("Reads again", &html! { (words::number(group.replayed.unsigned_abs())) }, &html! { "records" @if group.is_share_group { " at most" } }))
                (figure("Never reads", &html! { span.bad[group.skipped > 0] { (words::number(group.skipped.unsigned_abs())) } }, &html! { "records" @if group.is_share_group { " at most" } }))
                (figure("Partitions", &html! { (group.partitions.len()) }, &html! { "in the plan" }))
            }
        }
        @if change.document.is_some() {
            section.card aria-label="Positions" { table.steps {
                thead { tr {
                    th scope="col" { "Where" } th.number scope="col" { "From" } th.number scope="col" { "To" }
                    th scope="col" { "Effect" } th.detail scope="col" { "Details" }
                } }
                tbody {
                    @for group in groups(change) { @for one in &group.partitions { (partition(group, one)) } }
                    @if let Some(Document::Moves(moves)) = &change.document { @for one in moves.steps() { (step(one)) } }
                }
            } }
        }
        @if change.forecast.is_some() || !change.notes.is_empty() {
            section.card {
                header { h2 { "What to expect" } }
                ul.expect {
                    @if let Some(forecast) = &change.forecast { li { strong { "Forecast: " } (forecast) } }
                    @for note in &change.notes { li { (note) } }
                }
            }
        }
        @for (title, text) in [("The same as a command", &change.command), ("The undo as a command, on the machine of this page", &change.undo)] {
            @if let Some(text) = text { section.card { header { h2 { (title) } } div.padded { (command(text)) } } }
        }
    }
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
                    Some(Written::Ok) if group.may_be_overwritten() || one.may_skip || one.held.0 == Some(false) => " written",
                    Some(Written::Ok) if one.held.0.is_some() => { " " span.good { "held" } }
                    Some(Written::Ok) => (verified()),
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
