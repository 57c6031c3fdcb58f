//! The routes that show records, or reveal their keys. Each needs a [`RecordPermit`](crate::RecordPermit).

use std::sync::atomic::Ordering;

use bytes::Bytes;
use hyper::StatusCode;

use super::Visit;
use crate::query::{Query, Span, parse_offset};
use crate::responses::{Refusal, Response, json_text, parse, redirect};
use crate::{Cause, Excerpt, Problem, Search, views};

/// The most requests that read records at once. Each holds a thread that other views need.
const READS_MAX: usize = 8;

/// Calls `read`, unless too many other requests are reading records.
fn within_limit<T>(visit: &Visit<'_>, read: impl FnOnce() -> Result<T, Problem>) -> Result<T, Problem> {
    let other_reads = visit.site.running_reads.fetch_add(1, Ordering::Relaxed);
    let result = if other_reads < READS_MAX {
        read()
    } else {
        Err(Problem::with_cause(Cause::Busy, "too many requests are reading records; try again in a moment"))
    };
    visit.site.running_reads.fetch_sub(1, Ordering::Relaxed);
    result
}

/// Returns the document of `group peek`. It is never cached, so a revoked right ends it at once.
pub(super) fn document(visit: &Visit<'_>, query: &Query) -> Result<Bytes, Refusal> {
    let permit = visit.record_permit(query)?;
    let excerpt = Excerpt::Document(query.lane.as_deref());
    Ok(json_text(&within_limit(visit, || visit.collector.source.records(&permit, excerpt))?))
}

/// Sends the person from a form to the view at `path`. The reader's name is in the URL of the form, because a
/// browser would change its line ends in a field.
pub(super) fn open(visit: &Visit<'_>, query: &Query, body: &[u8], path: &str) -> Result<Response, Refusal> {
    let permit = visit.record_permit(query)?;
    let Query { lane, record, part, offset, span, .. } = parse(body)?;
    Ok(redirect(&Query { lane, record, part, offset, span, ..Query::for_reader(permit.key()) }.link(path)))
}

/// Shows one record whole, with its neighbours.
pub(super) fn record(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let permit = visit.record_permit(query)?;
    let (_, cluster) = visit.cluster(query)?;
    let Some(lane) = &query.lane else {
        let why = "the address names no partition; add lane=TOPIC:PARTITION";
        return Err(Refusal(StatusCode::BAD_REQUEST, why.to_owned()));
    };
    // An offset names a record only within one partition.
    if !lane.contains(':') || lane.contains(',') {
        let first = lane.split_once(',').map_or_else(|| format!("{lane}:0"), |(first, _)| first.to_owned());
        let first_partition =
            Query { lane: Some(first), offset: query.offset.clone(), ..Query::for_reader(permit.key()) };
        return Ok(redirect(&first_partition.link("/record")));
    }
    let typed = query.offset.as_deref().filter(|text| !text.trim().is_empty());
    let offset = typed.map(parse_offset).transpose().map_err(Problem::invalid)?;

    let poll = visit.collector.refresh_poll(permit.key().source);
    let excerpt = offset.map_or(Excerpt::AtPosition(lane), |offset| Excerpt::AtOffset(lane, offset));
    let read = within_limit(visit, || visit.collector.source.records(&permit, excerpt));
    let poll = poll.get();
    let row = poll.value.as_ref().and_then(|statuses| statuses.row(&permit.key().name));

    let opened = views::record::Opened { key: permit.key(), row, lane, offset, read: &read };
    Ok(visit.view(views::record::page(&visit.frame_now(), cluster, &opened)))
}

/// Shows what a group has done with a record. A search reveals what records contain.
pub(super) fn trace(visit: &Visit<'_>, query: &Query) -> Result<Response, Refusal> {
    let permit = visit.record_permit(query)?;
    let (_, cluster) = visit.cluster(query)?;
    let (Some(lane), Some(text)) = (&query.lane, &query.record) else {
        let why = "the address names no record; add lane=TOPIC:P&record=OFFSET, or lane=TOPIC&record=KEY";
        return Err(Refusal(StatusCode::BAD_REQUEST, why.to_owned()));
    };

    let poll = visit.collector.refresh_poll(permit.key().source);
    let part = query.part.unwrap_or_default();
    let search = Search { lane, text, part, span_ms: query.span.unwrap_or(Span::Day).ms() };
    let traced = within_limit(visit, || visit.collector.source.trace(&permit, search));
    let poll = poll.get();
    let row = poll.value.as_ref().and_then(|statuses| statuses.row(&permit.key().name));
    Ok(visit.view(views::trace::page(&visit.frame_now(), cluster, permit.key(), row, query, &traced)))
}
