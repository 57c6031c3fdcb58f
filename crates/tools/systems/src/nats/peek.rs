//! Reads a consumer's messages from its stream, so that none counts as delivered.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_positions::{Excerpt, Measure, Position, Problem, Progress, Reader, Record, Unit, Window};

use super::api::Api;
use super::reader::{Facts, Log};
use super::{moves, seek};

/// The consumer, its stream, and its next sequence.
pub(super) fn known(reader: &Reader) -> Result<(Facts, Log, u64), Problem> {
    moves::found(reader).ok_or_else(|| match reader.lanes.first().map(|lane| &lane.position) {
        Some(Position::Unknown(why)) => Problem::other(format!("the position is unknown: {why}")),
        _ => Problem::not_found("the consumer does not exist"),
    })
}

pub(super) fn peek(api: &mut Api, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
    let ((facts, log, next), (stream, _)) = (known(reader)?, moves::names(&reader.address));
    let filters = facts.config.filters();
    let back =
        seek::shifted(&log, next, -i64::from(window.before), &mut |seq| api.message(stream, seq, &filters))?;
    let (mut from, mut unread, mut excerpt) = (back.unwrap_or(log.start()), 0, Excerpt::default());
    for _ in 0..window.before.saturating_add(window.after) {
        let Some(seq) = api.message(stream, from, &filters)?.map(|message| message.seq) else { break };
        let progress = match unread {
            _ if seq < next => Progress::Read,
            _ if unread == window.after => break,
            0 => Progress::Next,
            _ if seq > facts.delivered => Progress::Ahead,
            _ if facts.num_ack_pending == 1 => Progress::Read,
            _ => Progress::Delivered,
        };
        excerpt.records.extend(record(api, stream, seq, progress)?);
        (from, unread) = (seq.saturating_add(1), unread + u32::from(seq >= next));
    }
    let has_read = excerpt.records.iter().any(|record| record.progress == Progress::Read);
    if has_read && facts.given_up_max() > 0 {
        let most = Measure::at_most(facts.given_up_max(), Unit::Messages);
        excerpt.notes.push(format!(
            "the consumer has given up on {most} after max_deliver attempts; the server does not tell which, so they appear as read"
        ));
    }
    if facts.config.leaves_out_superseded() {
        excerpt.notes.push("this also shows the messages that last_per_subject leaves out".to_owned());
    }
    Ok(excerpt)
}

/// `None` if the stream no longer has it.
pub(super) fn record(
    api: &mut Api,
    stream: &str,
    seq: u64,
    progress: Progress,
) -> Result<Option<Record>, Problem> {
    let Some(message) = api.whole_message(stream, seq)? else { return Ok(None) };
    let decoded = |text: &str| {
        BASE64.decode(text).map_err(|error| {
            Problem::other(format!("the server sent message {seq} in invalid base64: {error}"))
        })
    };
    // The first line has the version of the protocol.
    let headers = (String::from_utf8_lossy(&decoded(&message.hdrs)?).lines().skip(1))
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.to_owned(), value.trim_start().to_owned()))
        .collect();
    Ok(Some(Record {
        lane: stream.to_owned(),
        offset: seq.to_string(),
        progress,
        time: Some(message.time.0),
        key: Some(message.subject),
        value: Some(decoded(&message.data)?),
        headers,
    }))
}
