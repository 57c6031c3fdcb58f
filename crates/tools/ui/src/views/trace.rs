//! What a group has done with one record, or with the records that a search finds.

use maud::{Markup, html};
use milepost_model::words::counted;
use milepost_ops::documents::trace::{COMMIT_IS_NO_PROOF, Record};

use super::{Frame, Motion, change_heading, command, words};
use crate::model::{Key, ReaderStatus, WatchedCluster};
use crate::query::{Query, Span};
use crate::{Problem, RecordPart, Traced};

/// The most topics, and the most partitions, that the box offers.
const OPTIONS_MAX: usize = 1_000;
/// The parts of a record, each with its name in the URL and its label.
const PARTS: [(RecordPart, &str, &str); 3] = [
    (RecordPart::Key, "key", "the key"),
    (RecordPart::Header, "header", "a header, as NAME=VALUE"),
    (RecordPart::Value, "value", "a part of the value"),
];

/// The box on the page of a group.
pub(super) fn card(cluster: &WatchedCluster, key: &Key, row: &ReaderStatus, query: &Query) -> Markup {
    // The span of this query is that of the charts, and its lane that of the records.
    let blank = Query { topic: query.topic.clone(), ..Query::default() };
    html! {
        section.card #trace {
            header { h2 { "Did the group get a record?" } }
            (form(cluster, key, Some(row), &blank))
        }
    }
}

/// The form, filled with what the query asks for. It has no default between a text and an offset, because a
/// number can be either.
fn form(cluster: &WatchedCluster, key: &Key, row: Option<&ReaderStatus>, query: &Query) -> Markup {
    let all_lanes = row.iter().flat_map(|row| &row.lanes).map(|lane| lane.name.as_str());
    let lanes: Vec<&str> = all_lanes.filter(|lane| query.selects_topic(cluster.topic(lane))).collect();
    let mut topics: Vec<&str> = lanes.iter().map(|lane| cluster.topic(lane)).collect();
    topics.dedup();

    let mut choices: Vec<&str> = topics.into_iter().take(OPTIONS_MAX).collect();
    choices.extend(lanes.into_iter().take(OPTIONS_MAX));
    let chosen = query.lane.as_deref();
    choices.extend(chosen.filter(|chosen| !choices.contains(chosen)));

    html! {
        form.target.trace method="post" action=(Query::for_reader(key).link("trace")) {
            label { "Look for" select name="lane" required {
                option value="" { "choose…" }
                @for choice in choices {
                    option value=(choice) selected[chosen == Some(choice)] {
                        @if cluster.topic(choice) == choice { "a text in " } @else { "an offset in " } (choice)
                    }
                }
            } }
            label { "Text or offset" input name="record" value=[&query.record] required autocomplete="off" autocapitalize="none"; }
            label { "The text is" select name="part" {
                @for (part, name, label) in PARTS { option value=(name) selected[query.part == Some(part)] { (label) } }
            } }
            label { "Span for texts" select name="span" {
                @for (span, label) in Span::ALL { option value=(label) selected[span == query.span.unwrap_or(Span::Day)] { (label) } }
            } }
            button { "Trace" }
        }
    }
}

/// The view with the answer.
pub(crate) fn page(
    frame: &Frame<'_>,
    cluster: &WatchedCluster,
    key: &Key,
    row: Option<&ReaderStatus>,
    query: &Query,
    traced: &Result<Traced, Problem>,
) -> Markup {
    let content = html! {
        (change_heading(cluster, Some(key), &html! { "Did " (words::name(&key.name)) " get this record?" }))
        section.card { (form(cluster, key, row, query)) }
        @match traced {
            Ok(traced) => (answers(traced)),
            Err(problem) => p.notice.bad role="alert" { (words::sentence(&problem.message)) "." },
        }
    };
    frame.around("Trace", Motion::Still, &html! { div.narrow { (content) } })
}

fn answers(Traced { document, notes }: &Traced) -> Markup {
    html! {
        @for problem in &document.errors { p.notice.warn role="alert" { (words::sentence(&problem.error)) "." } }
        @for record in &document.records { (record_card(record)) }
        p.notes {
            @if let Some(search) = &document.search {
                "The search has read " (counted(search.records, "record")) " since " (words::time(search.since_ms)) ". "
            }
            @for note in notes { (words::with_code(&words::sentence(note))) ". " }
            @if document.has_commit() { (words::sentence(COMMIT_IS_NO_PROOF)) "." }
        }
    }
}

fn record_card(record: &Record) -> Markup {
    html! {
        section.card.traced {
            header {
                h2 { (record.topic) ":" (record.partition) " offset " (words::number(record.offset.unsigned_abs())) }
                @if let Some(ms) = record.timestamp { span.soft { (words::time(ms)) } }
            }
            @if let Some(explanation) = record.state.explanation() { p { (words::sentence(explanation)) "." } }
            @for group in &record.groups {
                p { span.chip.warning[group.answer.is_miss()] { (group.answer.label()) } " " (group.message) }
                @if let (Some(print), true) = (&record.print, group.answer.is_miss()) { p.soft { "Print the record:" } (command(print)) }
                @if let Some(undo) = &group.undo { p.soft { "Take the skip back:" } (command(undo)) }
            }
        }
    }
}
