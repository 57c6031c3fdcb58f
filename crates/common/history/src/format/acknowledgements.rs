//! Acknowledgements are notes with a notation of their own.

use milepost_model::{Offset, PartitionIndex, Timestamp};

use super::bytes::{Input, put_bytes, put_optional, put_signed};
use super::{Chunk, Entry, FormatError, Kind, seal};
use crate::acknowledgement::{AcknowledgedRange, Acknowledgement};
use crate::position::TopicPartition;
use crate::tier::Tier;

/// The first byte of an acknowledgement's body, which tells it from other notes.
const NOTATION: u8 = 2;

impl Acknowledgement {
    /// A chunk for the log of events. It depends on no other chunk, so any program can append it.
    #[must_use]
    pub fn seal(&self, cluster_id: &str) -> Chunk {
        let mut body = Vec::new();
        encode(self, &mut body);

        let mut entries = Vec::new();
        Entry { kind: Kind::Note, name: &self.group, body: &body }.put(&mut entries);
        // The writer 0 tells readers that no recorder made this chunk.
        seal(Tier::Events, self.time, 0, cluster_id, &entries)
    }
}

/// Writes the body of an acknowledgement. Its group is the name of the entry, and its ranges reach to the end
/// of the body.
pub(crate) fn encode(acknowledgement: &Acknowledgement, out: &mut Vec<u8>) {
    out.push(NOTATION);
    put_signed(out, acknowledgement.time.0);
    put_optional(out, acknowledgement.until.map(|time| time.0));
    put_bytes(out, acknowledgement.user.as_bytes());
    put_bytes(out, acknowledgement.reason.as_bytes());
    for AcknowledgedRange { partition, from, to } in &acknowledgement.ranges {
        put_bytes(out, partition.topic.as_bytes());
        put_signed(out, partition.partition.0);
        put_optional(out, from.map(|offset| offset.0));
        put_signed(out, to.0);
    }
}

/// Decodes a note. Returns `None` if the note has another notation, and so is no acknowledgement.
pub(crate) fn decode(entry: Entry<'_>) -> Result<Option<Acknowledgement>, FormatError> {
    let [NOTATION, body @ ..] = entry.body else { return Ok(None) };
    let input = &mut Input(body);
    let time = Timestamp(input.signed()?);
    let until = input.optional()?.map(Timestamp);
    let user = input.text()?.to_owned();
    let reason = input.text()?.to_owned();

    let mut ranges = Vec::new();
    while !input.is_empty() {
        let partition = TopicPartition::new(input.text()?, PartitionIndex(input.signed()?));
        let from = input.optional()?.map(Offset);
        let to = Offset(input.signed()?);
        ranges.push(AcknowledgedRange { partition, from, to });
    }
    Ok(Some(Acknowledgement { group: entry.name.into(), time, until, user, reason, ranges }))
}
