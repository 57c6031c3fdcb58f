//! Reads a consumer's messages from its stream, so that none counts as delivered.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_positions::{Excerpt, Measure, Position, Problem, Progress, Reader, Record, Unit, Window};

use super::api::Api;
use super::reader::{ConsumerState, Facts};
use super::{moves, seek};

/// Returns the state of a consumer, and fails if the consumer does not exist or its position is unknown.
pub(super) fn required_state(reader: &Reader) -> Result<ConsumerState, Problem> {
    if let Some(state) = ConsumerState::from_reader(reader) {
        return Ok(state);
    }
    match reader.lanes.first().map(|lane| &lane.position) {
        Some(Position::Unknown(why)) => Err(Problem::other(format!("the position is unknown: {why}"))),
        _ => Err(Problem::not_found("the consumer does not exist")),
    }
}

/// Returns the consumer's messages around its position: up to `window.before` below it, and up to
/// `window.after` from it on.
pub(super) fn peek(api: &mut Api, reader: &Reader, window: Window) -> Result<Excerpt, Problem> {
    let ConsumerState { facts, log, next } = required_state(reader)?;
    let (stream, _) = moves::stream_and_consumer(&reader.address);
    let filters = facts.config.filters();

    // If the stream has fewer messages before the position than were asked for, the excerpt begins with the
    // oldest.
    let first =
        seek::shifted(&log, next, -i64::from(window.before), &mut |seq| api.message(stream, seq, &filters))?;
    let mut from = first.unwrap_or(log.start());

    let mut excerpt = Excerpt::default();
    let mut shown_after = 0;
    for _ in 0..window.before.saturating_add(window.after) {
        let Some(message) = api.message(stream, from, &filters)? else { break };

        let mut progress = Progress::Before;
        if message.seq >= next {
            if shown_after == window.after {
                break;
            }
            progress =
                if shown_after == 0 { Progress::Next } else { progress_after_next(&facts, message.seq) };
            shown_after += 1;
        }
        excerpt.records.extend(record(api, stream, message.seq, progress)?);
        from = message.seq.saturating_add(1);
    }

    let is_passed = |progress| matches!(progress, Progress::Before | Progress::Acknowledged);
    if excerpt.records.iter().any(|record| is_passed(record.progress)) && facts.given_up_max() > 0 {
        let given_up = Measure::at_most(facts.given_up_max(), Unit::Messages);
        excerpt.notes.push(format!(
            "the consumer has given up on {given_up} after max_deliver attempts; the server does not tell which, so they look like the acknowledged ones"
        ));
    }
    if facts.config.leaves_out_superseded() {
        excerpt.notes.push("this also shows the messages that last_per_subject leaves out".to_owned());
    }
    Ok(excerpt)
}

/// Returns how far the consumer is with a message that comes after its first unfinished one.
fn progress_after_next(facts: &Facts, seq: u64) -> Progress {
    if seq > facts.delivered {
        Progress::Ahead
    } else if facts.num_ack_pending == 1 {
        // The only open message is the first unfinished one, so all later ones that were delivered are done.
        Progress::Acknowledged
    } else {
        // The server does not tell which of the delivered messages are still open.
        Progress::Delivered
    }
}

/// Reads one message with its content. Returns `None` if the stream no longer has the message.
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

    let header_bytes = decoded(&message.hdrs)?;
    let mut headers = Vec::new();
    // The first line is no header; it has the version of the protocol.
    for line in String::from_utf8_lossy(&header_bytes).lines().skip(1) {
        if let Some((name, value)) = line.split_once(':') {
            headers.push((name.to_owned(), value.trim_start().to_owned()));
        }
    }

    Ok(Some(Record {
        lane: stream.to_owned(),
        offset: seq.to_string(),
        progress,
        time: Some(message.time.0),
        due: None,
        key: Some(message.subject),
        value: Some(decoded(&message.data)?),
        headers,
    }))
}
