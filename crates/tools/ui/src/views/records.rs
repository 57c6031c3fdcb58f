//! The records around the position of a group.

use maud::{Markup, html};
use milepost_ops::documents::content::Content;
use milepost_ops::documents::group_peek::{self, Record};
use milepost_ops::documents::record::Header;

use super::reader::Detail;
use super::{lacking, words};
use crate::query::Query;

/// The most characters of text or hex, and of decoded JSON.
const TEXT_CHARS_MAX: usize = 300;
const JSON_CHARS_MAX: usize = 2000;
/// The most headers of a record.
const HEADERS_MAX: usize = 20;

pub(super) fn records(detail: &Detail, may_move: bool) -> Markup {
    let Some((seen, lane)) = &detail.records else { return html! {} };
    let peek = seen.value.as_deref();
    let skip_link = |record: &Record| {
        let skip = Query {
            skip: Some(record.offset.to_string()),
            lane: Some(lane.clone()),
            ..Query::of(&detail.key)
        };
        (may_move && record.place == group_peek::Place::Next).then(|| skip.link("plan"))
    };
    html! {
        section.card #records {
            header { h2 { "Records around the position" } code { (lane) } }
            (lacking(seen))
            @if let Some(peek) = peek {
                @let records: Vec<&Record> = peek.partitions.iter().flat_map(|one| &one.records).collect();
                @for error in errors(&records) { p.empty { "Not decoded: " (error) } }
                @if records.is_empty() { p.empty { "The log has no records there." } } @else {
                    table.records {
                        thead { tr { @for name in ["Offset", "Place", "Time", "Key", "Value"] { th scope="col" { (name) } } } }
                        tbody { @for one in records { (record(one, skip_link(one).as_deref())) } }
                    }
                }
            }
        }
    }
}

/// Why keys or values are not decoded, each reason once.
fn errors<'a>(records: &[&'a Record]) -> std::collections::BTreeSet<&'a str> {
    let decoded = records.iter().flat_map(|one| one.key_decoded.0.iter().chain(&one.value_decoded.0));
    decoded.filter_map(|one| one.error.as_deref()).collect()
}

fn record(record: &Record, skip_link: Option<&str>) -> Markup {
    html! {
        tr.next[record.place == group_peek::Place::Next] {
            td { (words::number(record.offset.unsigned_abs())) }
            td { (record.place.name()) @if let Some(state) = &record.transaction { " " span.tag { (state.name()) } } @if let Some(link) = skip_link { " " a.button href=(link) { "Skip" } } }
            td { @if let Some(ms) = record.timestamp { (words::time(ms)) } }
            td { (content(record.key_content())) }
            td { (content(record.value_content())) (headers(&record.headers)) }
        }
    }
}

fn content(content: Option<Content<'_>>) -> Markup {
    let Some(content) = content else { return html! { span.soft { "null" } } };
    let chars_max = if content.json().is_some() { JSON_CHARS_MAX } else { TEXT_CHARS_MAX };
    html! {
        @if let Some(decoded) = content.decoded {
            span.tag { @if let Some(format) = decoded.format { (format) ", " } "schema " (decoded.schema_id) } " "
            @if let Some(name) = &decoded.type_name.0 { code.soft { (name) } " " }
        }
        code { (content.excerpt(chars_max)) }
    }
}

fn headers(headers: &[Header]) -> Markup {
    html! {
        @if !headers.is_empty() {
            ul.headers aria-label="Headers" {
                @for header in headers.iter().take(HEADERS_MAX) { li { code { (header.line(TEXT_CHARS_MAX)) } } }
                @if headers.len() > HEADERS_MAX { li { "and " (headers.len() - HEADERS_MAX) " more" } }
            }
        }
    }
}
