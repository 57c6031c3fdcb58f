//! The records around the position of a group.

use std::collections::BTreeSet;

use maud::{Markup, html};
use milepost_ops::documents::content::Content;
use milepost_ops::documents::group_peek::{GroupPeek, Place, Record};
use milepost_ops::documents::record::Header;

use super::detail::Detail;
use super::{why_not_current, words};
use crate::model::{Key, Passed, ReaderStatus};
use crate::query::Query;

/// The most characters of text or hex, and of decoded JSON.
const TEXT_CHARS_MAX: usize = 300;
const JSON_CHARS_MAX: usize = 2000;
/// The most headers of a record.
const HEADERS_MAX: usize = 20;
/// The most partitions that the form suggests. A person can type any other.
const SUGGESTIONS_MAX: usize = 1_000;

/// The card with the records, if the view has any.
pub(super) fn card(detail: &Detail, may_skip: bool) -> Markup {
    let Some((peek, lane)) = &detail.records else { return html! {} };
    let table = Table { key: &detail.key, lane, passed: detail.passed(lane), may_skip };
    let lacks_commit = peek.value.as_ref().is_some_and(|document| document.partitions.is_empty());
    html! {
        section.card #records {
            header {
                h2 { @if lacks_commit { "First records of a partition without a commit" } @else { "Records around the committed offset" } }
                code { (lane) }
            }
            div {
                (why_not_current(peek))
                @if let Some(document) = &peek.value { (table.show(document)) }
            }
            (form(&detail.key, detail.row(), lane, None))
        }
    }
}

/// The form that opens any record of any partition.
pub(super) fn form(key: &Key, row: Option<&ReaderStatus>, lane: &str, offset: Option<i64>) -> Markup {
    let lanes = row.map_or(&[][..], |row| &row.lanes);
    html! {
        form.target method="post" action=(Query::for_reader(key).link("record")) {
            label { "Record in" input name="lane" value=(lane) list="suggested" required autocomplete="off" autocapitalize="none"; }
            label { "At offset" input name="offset" value=[offset] placeholder="the next one" inputmode="numeric" autocomplete="off"; }
            button { "Open" }
            datalist #suggested { @for lane in lanes.iter().take(SUGGESTIONS_MAX) { option value=(lane.name) {} } }
        }
    }
}

/// A table with the beginnings of some records of one partition. Each offset is a link to its whole record.
pub(super) struct Table<'a> {
    pub(super) key: &'a Key,
    pub(super) lane: &'a str,
    /// What the history knows about the offsets before the committed one.
    pub(super) passed: &'a [Passed],
    pub(super) may_skip: bool,
}

impl Table<'_> {
    pub(super) fn show(&self, document: &GroupPeek) -> Markup {
        let unusual_offset = document.all_partitions().find_map(|partition| partition.unusual_offset.0);
        let records: Vec<&Record> =
            document.all_partitions().flat_map(|partition| &partition.records).collect();
        html! {
            @for error in decoding_errors(&records) { p.empty { "Not decoded: " (error) } }
            @if let Some(offset) = unusual_offset {
                p.empty { "The record at " a href=(self.record_link(offset)) { "offset " (offset) } " does not decode like its neighbours." }
            }
            @if records.is_empty() {
                p.empty { "The log has no records there." }
            } @else {
                table.records {
                    thead { tr { @for name in ["Offset", "Place", "Time", "Key", "Value"] { th scope="col" { (name) } } } }
                    tbody { @for record in records { (self.row(record, unusual_offset)) } }
                }
            }
        }
    }

    fn lane_query(&self) -> Query {
        Query { lane: Some(self.lane.to_owned()), ..Query::for_reader(self.key) }
    }

    fn record_link(&self, offset: i64) -> String {
        Query { offset: Some(offset.to_string()), ..self.lane_query() }.link("record")
    }

    /// Returns the link to the plan that skips a record, unless the group has passed that record.
    pub(super) fn skip_link(&self, record: &Record) -> Option<String> {
        if !self.may_skip || record.place == Place::Before {
            return None;
        }
        Some(Query { skip: Some(record.offset.to_string()), ..self.lane_query() }.link("plan"))
    }

    /// Only the likeliest obstacle has a button, which is the unusual record, or else the next one. Any other
    /// record has one in its own view.
    fn row(&self, record: &Record, unusual_offset: Option<i64>) -> Markup {
        let range = self.passed.iter().find(|range| range.offsets.contains(&record.offset.unsigned_abs()));
        let outcome = range.map(|range| range.outcome).or(record.answer.0);
        let is_suspect = unusual_offset.map_or(record.place == Place::Next, |offset| offset == record.offset);
        let skip_link = if is_suspect { self.skip_link(record) } else { None };
        html! {
            tr.next[record.place == Place::Next] {
                td { a href=(self.record_link(record.offset)) { (words::number(record.offset.unsigned_abs())) } }
                td {
                    (record.place.label(outcome))
                    @if let Some(state) = &record.transaction { " " span.tag { (state.name()) } }
                    @if let Some(link) = skip_link { " " a.button href=(link) { "Skip" } }
                }
                td { @if let Some(ms) = record.timestamp { (words::time(ms)) } }
                td { (content(record.key_content())) }
                td { (content(record.value_content())) (headers(&record.headers)) }
            }
        }
    }
}

/// Returns why keys or values could not be decoded, each reason once.
fn decoding_errors<'a>(records: &[&'a Record]) -> BTreeSet<&'a str> {
    let attempts =
        records.iter().flat_map(|record| record.key_decoded.0.iter().chain(&record.value_decoded.0));
    attempts.filter_map(|decoded| decoded.error.as_deref()).collect()
}

/// Shows the start of a key or a value, and its schema if it has one.
fn content(content: Option<Content<'_>>) -> Markup {
    let Some(content) = content else { return html! { span.soft { "null" } } };
    let chars_max = if content.json().is_some() { JSON_CHARS_MAX } else { TEXT_CHARS_MAX };
    html! { (schema(&content)) code { (content.excerpt(chars_max)) } }
}

/// Names the schema of a key or a value, if it has one.
pub(super) fn schema(content: &Content<'_>) -> Markup {
    html! {
        @if let Some(decoded) = content.decoded {
            span.tag { @if let Some(format) = decoded.format { (format) ", " } "schema " (decoded.schema_id) } " "
            @if let Some(name) = &decoded.type_name.0 { code.soft { (name) } " " }
        }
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
