//! The view of one whole record, with its neighbours.

use maud::{Markup, html};
use milepost_ops::documents::content::Content;
use milepost_ops::documents::group_peek::{GroupPeek, Place, Record};

use super::records::{self, Table};
use super::{Frame, Motion, change_heading, words};
use crate::Problem;
use crate::model::{Key, ReaderStatus, WatchedCluster};
use crate::people::Act;

/// The record that a person has opened.
pub(crate) struct Opened<'a> {
    pub(crate) key: &'a Key,
    pub(crate) row: Option<&'a ReaderStatus>,
    pub(crate) lane: &'a str,
    /// Without an offset, it is the next record that the group reads.
    pub(crate) offset: Option<i64>,
    /// The records around it.
    pub(crate) read: &'a Result<GroupPeek, Problem>,
}

pub(crate) fn page(frame: &Frame<'_>, cluster: &WatchedCluster, opened: &Opened<'_>) -> Markup {
    let Opened { key, row, lane, offset, read } = *opened;
    let may_skip = frame.rights.allows(Act::Move, &key.cluster, Some(&key.name));
    let table = Table { key, lane, passed: &[], may_skip };
    let content = html! {
        (change_heading(cluster, Some(key), &html! { "A record in " (lane) }))
        section.card { (records::form(key, row, lane, offset)) }
        @match read {
            Ok(document) => {
                (whole(&table, document, offset))
                section.card #records { header { h2 { "Its neighbours" } } (table.show(document)) }
            }
            Err(problem) => p.notice.bad role="alert" { (words::sentence(&problem.message)) "." },
        }
    };
    frame.around("Record", Motion::Still, &html! { div.narrow { (content) } })
}

fn whole(table: &Table<'_>, document: &GroupPeek, offset: Option<i64>) -> Markup {
    let Some(partition) = document.all_partitions().next() else {
        return html! { p.notice { "The partition has no records." } };
    };
    let is_opened =
        |record: &&Record| offset.map_or(record.place == Place::Next, |offset| record.offset == offset);
    let Some(record) = partition.records.iter().find(is_opened) else {
        return html! {
            p.notice {
                "There is no record at offset " (offset.unwrap_or(partition.position)) ". The log begins at " (partition.log_start)
                ", and ends before " (partition.log_end) ". Compaction and transactions leave gaps in it."
            }
        };
    };

    html! {
        section.card #record {
            header {
                h2 { "Offset " (words::number(record.offset.unsigned_abs())) }
                span.soft {
                    (record.place.label(record.answer.0))
                    @if let Some(state) = record.transaction { ", transaction " (state.name()) }
                    @if let Some(ms) = record.timestamp { " · " (words::time(ms)) }
                }
                @if let Some(link) = table.skip_link(record) { a.button href=(link) { "Skip this record" } }
            }
            dl.whole {
                dt { "Key" } dd { (content(record.key_content())) }
                dt { "Value" } dd { (content(record.value_content())) }
                @if !record.headers.is_empty() { dt { "Headers" } }
                @for header in &record.headers { dd { pre { code { (header.line(usize::MAX)) } } } }
            }
        }
    }
}

fn content(content: Option<Content<'_>>) -> Markup {
    let Some(content) = content else { return html! { span.soft { "null" } } };
    // A browser drops a line end directly after `<pre>`, but keeps one in `<code>`.
    html! { (records::schema(&content)) pre { code { (content.whole()) } } }
}
