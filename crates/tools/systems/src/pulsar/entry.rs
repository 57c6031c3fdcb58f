//! An entry as the admin interface returns it: its metadata in headers, and its payload without compression.
//!
//! Each message of a batch is a size of four bytes, a `SingleMessageMetadata` of that size in Protocol
//! Buffers, and the content.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_http::Response;
use milepost_model::Timestamp;
use milepost_positions::{Progress, Record};

use super::ledgers::Boundary;

/// The numbers of the fields of `SingleMessageMetadata`.
const PROPERTY: u64 = 1;
const KEY: u64 = 2;
const PAYLOAD_SIZE: u64 = 3;
const EVENT_TIME: u64 = 5;
const KEY_IS_BASE64: u64 = 6;
const ORDERING_KEY: u64 = 7;
const NULL_VALUE: u64 = 9;
/// The headers in which Pulsar tells these fields of a message outside a batch.
const EVENT_TIME_HEADER: &str = "x-pulsar-event-time";
const KEY_IS_BASE64_HEADER: &str = "x-pulsar-partition-key-b64-encoded";
const ORDERING_KEY_HEADER: &str = "x-pulsar-base64-ordering-key";
/// A batch with more messages than this is not split. Clients put 1,000 messages into a batch by default.
const BATCH_MESSAGES_MAX: u64 = 100_000;
/// The prefixes of the headers without which a payload cannot be decoded.
const DECODING_HEADERS: [&str; 4] =
    ["x-pulsar-base64-schema", "x-pulsar-base64-encryption", "x-pulsar-encryption", "x-pulsar-chunk-id"];

pub(super) struct Entry(pub(super) Response);

impl Entry {
    fn number(&self, header: &str) -> Option<u64> {
        self.0.header(header)?.parse().ok()
    }

    fn time(&self, header: &str) -> Option<Timestamp> {
        let time: jiff::Timestamp = self.0.header(header)?.parse().ok()?;
        Some(Timestamp(time.as_millisecond()))
    }

    /// Returns when the entry is to be delivered, if its producer has scheduled it.
    fn due(&self) -> Option<Timestamp> {
        self.time("x-pulsar-deliver-at-time")
    }

    /// Returns the time until which Pulsar holds the entry back, or `None` if the entry is due.
    pub(super) fn scheduled_after(&self, now: Timestamp) -> Option<Timestamp> {
        self.due().filter(|due| *due > now)
    }

    /// Returns the headers whose names begin with one of these prefixes.
    fn headers_with(&self, prefixes: &[&str]) -> Vec<(String, String)> {
        let has_prefix = |name: &str| prefixes.iter().any(|prefix| name.starts_with(prefix));
        self.0.headers.iter().filter(|(name, _)| has_prefix(name)).cloned().collect()
    }

    /// Returns the number of messages, if the entry is a batch.
    pub(super) fn batch_size(&self) -> Option<u64> {
        self.number("x-pulsar-num-batch-message")
    }

    /// Whether the entry is only a part of a larger message.
    pub(super) fn is_chunk(&self) -> bool {
        self.number("x-pulsar-num-chunks-from-msg").is_some_and(|chunks| chunks > 1)
    }

    /// Returns how many chunks of the same message come before the entry, if it is a chunk.
    pub(super) fn chunk_index(&self) -> Option<u64> {
        self.number("x-pulsar-chunk-id")
    }

    /// Returns the messages of the entry. A batch that cannot be split, such as an encrypted batch, is one
    /// record.
    pub(super) fn records(&self, lane: &str, at: Boundary, progress: Progress) -> Vec<Record> {
        let mut record = Record {
            lane: lane.to_owned(),
            offset: at.to_string(),
            progress,
            time: self.time("x-pulsar-publish-time"),
            due: self.due(),
            key: None,
            value: None,
            headers: self.headers_with(&DECODING_HEADERS),
        };
        if let Some(count) = self.batch_size()
            && let Some(records) = split_batch(&self.0.body, count, &record)
        {
            return records;
        }

        let properties_json = self.0.header("x-pulsar-property").unwrap_or("{}");
        if self.batch_size().is_none()
            && let Ok(properties) = serde_json::from_str::<BTreeMap<String, String>>(properties_json)
        {
            record.headers.extend(properties);
            // Older versions of Pulsar send a header for each property.
            record.headers.extend(self.headers_with(&["x-pulsar-property-"]));
            record.headers.extend(self.headers_with(&[EVENT_TIME_HEADER, ORDERING_KEY_HEADER]));
            if self.0.header(KEY_IS_BASE64_HEADER) == Some("true") {
                record.headers.extend(self.headers_with(&[KEY_IS_BASE64_HEADER]));
            }
        } else {
            // The batch or the properties could not be decoded, so the record keeps all that Pulsar says
            // about the entry.
            record.headers = self.headers_with(&["x-pulsar-"]);
        }

        record.key = self.0.header("x-pulsar-partition-key").map(str::to_owned);
        let is_null = self.0.header("x-pulsar-null-value") == Some("true");
        if !is_null {
            record.value = Some(self.0.body.clone());
        }
        vec![record]
    }
}

/// Splits the payload of a batch. Returns `None` unless the bytes are exactly `count` messages.
/// `template` has what all messages of the batch share.
fn split_batch(mut rest: &[u8], count: u64, template: &Record) -> Option<Vec<Record>> {
    if count == 0 || count > BATCH_MESSAGES_MAX {
        return None;
    }

    let mut records = Vec::new();
    for _ in 0..count {
        records.push(read_message(&mut rest, template)?);
    }
    if rest.is_empty() { Some(records) } else { None }
}

/// Reads the next message of a batch.
fn read_message(rest: &mut &[u8], template: &Record) -> Option<Record> {
    let metadata_size = u32::from_be_bytes(read_bytes(rest, 4)?.try_into().ok()?);
    let mut metadata = read_bytes(rest, metadata_size.into())?;

    let mut record = template.clone();
    let mut payload_size = None;
    let mut is_null = false;
    while !metadata.is_empty() {
        match read_field(&mut metadata)? {
            (PROPERTY, Value::Bytes(mut pair)) => {
                let (_, name) = read_field(&mut pair)?;
                let (_, value) = read_field(&mut pair)?;
                record.headers.push((name.text()?, value.text()?));
            }
            (KEY, key) => record.key = Some(key.text()?),
            (EVENT_TIME, Value::Number(ms @ 1..)) => {
                record.headers.push((EVENT_TIME_HEADER.to_owned(), ms.to_string()));
            }
            (KEY_IS_BASE64, Value::Number(1)) => {
                record.headers.push((KEY_IS_BASE64_HEADER.to_owned(), "true".to_owned()));
            }
            (ORDERING_KEY, Value::Bytes(key)) => {
                record.headers.push((ORDERING_KEY_HEADER.to_owned(), BASE64.encode(key)));
            }
            (PAYLOAD_SIZE, Value::Number(size)) => payload_size = Some(size),
            (NULL_VALUE, Value::Number(flag)) => is_null = flag != 0,
            _ => {}
        }
    }

    let payload = read_bytes(rest, payload_size?)?;
    record.value = if is_null { None } else { Some(payload.to_vec()) };
    Some(record)
}

/// The value of a field in Protocol Buffers. The metadata has only these two wire types.
enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

impl Value<'_> {
    fn text(self) -> Option<String> {
        let Self::Bytes(bytes) = self else { return None };
        String::from_utf8(bytes.to_vec()).ok()
    }
}

/// Reads a field of Protocol Buffers, and returns its number and its value.
fn read_field<'a>(rest: &mut &'a [u8]) -> Option<(u64, Value<'a>)> {
    const VARINT: u64 = 0;
    const LENGTH_DELIMITED: u64 = 2;

    let tag = read_varint(rest)?;
    let field_number = tag >> 3;
    let wire_type = tag & 7;

    let value = match wire_type {
        VARINT => Value::Number(read_varint(rest)?),
        LENGTH_DELIMITED => {
            let size = read_varint(rest)?;
            Value::Bytes(read_bytes(rest, size)?)
        }
        _ => return None,
    };
    Some((field_number, value))
}

/// Reads a number of up to ten bytes. Each byte has seven bits, the lowest first, and a high bit that says
/// whether a byte follows.
fn read_varint(rest: &mut &[u8]) -> Option<u64> {
    let last = rest.iter().take(10).position(|byte| *byte < 0x80)?;
    let bytes = rest.split_off(..=last)?;
    Some(bytes.iter().rev().fold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}

fn read_bytes<'a>(rest: &mut &'a [u8], size: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(size).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A message with a property and a key, and one without a value.
    const BATCH: &[u8] = b"\0\0\0\x0d\x0a\x06\x0a\x01p\x12\x01v\x12\x01k\x18\x02hi\0\0\0\x04\x18\0\x48\x01";

    fn records(body: &[u8]) -> Vec<Record> {
        let headers = vec![("x-pulsar-num-batch-message".to_owned(), "2".to_owned())];
        Entry(Response { status: 200, headers, body: body.to_vec() }).records(
            "t",
            Boundary { ledger: 3, next: 1 },
            Progress::Next,
        )
    }

    #[test]
    fn a_batch_is_split_into_its_messages() {
        let [first, second] = records(BATCH).try_into().unwrap();
        assert_eq!(first.headers, [("p".to_owned(), "v".to_owned())]);
        assert_eq!((first.key.as_deref(), first.value.as_deref()), (Some("k"), Some(&b"hi"[..])));
        assert_eq!((second.key, second.value), (None, None));
    }

    #[test]
    fn a_batch_that_cannot_be_split_keeps_all_its_bytes() {
        for index in 0..BATCH.len() {
            assert_eq!(records(&BATCH[..index])[0].value.as_deref(), Some(&BATCH[..index]));
            for byte in 0..=u8::MAX {
                let damaged = [&BATCH[..index], &[byte], &BATCH[index + 1..]].concat();
                let found = records(&damaged);
                assert!(found.len() == 2 || found[0].value == Some(damaged));
            }
        }
    }
}
