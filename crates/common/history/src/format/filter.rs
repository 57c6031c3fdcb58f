//! Copies the part of a chunk that a client has asked for and may see. The server sends that, so clients need
//! no second format.

use super::{
    Chunk, Entry, FormatError, Kind, Opened, acknowledgements, events, rebalances, samples, seal,
    subscriptions,
};

/// Which entries to keep.
pub trait Filter {
    /// Whether to keep the events and samples of this group.
    fn keeps_group(&mut self, group: &str) -> bool;

    /// Whether to keep the positions that the kept groups have in this topic.
    fn keeps_positions_in(&mut self, topic: &str) -> bool;

    /// Whether to keep the starts and ends of this topic's logs.
    fn keeps_logs_of(&mut self, topic: &str) -> bool;
}

/// Returns a chunk with the entries that the filter keeps, and those that name neither a group nor a topic.
/// Returns `None` if no entry is left.
///
/// # Errors
/// If the bytes are not an intact chunk.
pub fn extract(chunk: &[u8], filter: &mut dyn Filter) -> Result<Option<Chunk>, FormatError> {
    let opened = Opened::new(chunk, None)?;
    let mut kept = Vec::new();
    let mut body = Vec::new();
    opened.for_each(|entry| {
        body.clear();
        if keeps_name(entry, filter) && copy_body(entry, filter, &mut body)? {
            Entry { body: &body, ..entry }.put(&mut kept);
        }
        Ok(())
    })?;

    if kept.is_empty() {
        return Ok(None);
    }
    let header = opened.header;
    Ok(Some(seal(header.tier, header.written, header.writer, opened.cluster_id, &kept)))
}

/// Whether the filter keeps the group or the topic that an entry is about.
fn keeps_name(entry: Entry<'_>, filter: &mut dyn Filter) -> bool {
    match entry.kind {
        Kind::Gap | Kind::Cursor => true,
        Kind::LogSample => filter.keeps_logs_of(entry.name),
        Kind::GroupGap | Kind::Note | Kind::GroupSample | Kind::Event => filter.keeps_group(entry.name),
    }
}

/// Copies the body of an entry to `out`, without the positions in topics that the filter refuses. Returns
/// false if the whole entry must be left out, because it was only about such topics, or is a note that no
/// client needs.
fn copy_body(entry: Entry<'_>, filter: &mut dyn Filter, out: &mut Vec<u8>) -> Result<bool, FormatError> {
    match entry.kind {
        Kind::Gap | Kind::Cursor | Kind::LogSample | Kind::GroupGap => out.extend_from_slice(entry.body),
        Kind::GroupSample => samples::copy_lists(entry.body, |topic| filter.keeps_positions_in(topic), out)?,
        Kind::Note if rebalances::is_rebalance(entry) => out.extend_from_slice(entry.body),
        Kind::Note => {
            if let Some(mut subscription) = subscriptions::decode(entry)? {
                subscription.topics.retain(|topic| filter.keeps_positions_in(topic));
                subscriptions::encode(&subscription, out);
                return Ok(!subscription.topics.is_empty());
            }
            let Some(mut acknowledgement) = acknowledgements::decode(entry)? else { return Ok(false) };
            let had_ranges = !acknowledgement.ranges.is_empty();
            acknowledgement.ranges.retain(|range| filter.keeps_positions_in(&range.partition.topic));
            // Without ranges, it would turn into an acknowledgement of gaps.
            if had_ranges && acknowledgement.ranges.is_empty() {
                return Ok(false);
            }
            acknowledgements::encode(&acknowledgement, out);
        }
        Kind::Event => {
            let mut event = events::decode_fields(entry)?;
            let had_moves = !event.moves.is_empty();
            event.moves.retain(|moved| filter.keeps_positions_in(&moved.partition.topic));
            // Even without its moves, the event would tell of a change in topics that the client may not see.
            if had_moves && event.moves.is_empty() {
                return Ok(false);
            }
            events::encode_event(&event, out);
        }
    }
    Ok(true)
}
