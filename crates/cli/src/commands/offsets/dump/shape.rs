//! The formats of entries.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_kafka_admin::target::write_time;
use milepost_model::TransactionEnd;
use milepost_records::DecodeError;
use milepost_records::offsets::Record;
use serde_json::Value;

use super::decoded::{self, Embedded};
use super::entry::{Entry, What};
use super::{kafka, kafka3};
use crate::documents::Optional;
use crate::documents::field::Field;
use crate::documents::offsets_dump as documents;
use crate::output;
use crate::visible::visible;

/// The formats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Text,
    Json,
    Kafka,
    Kafka3,
}

impl Shape {
    /// Writes an entry and a newline, or nothing if the format does not have such entries.
    pub(super) fn write(self, entry: &Entry<'_>, out: &mut impl Write) -> io::Result<()> {
        match self {
            Self::Text => text(entry, out),
            Self::Json => output::write_line(&object(entry), out),
            Self::Kafka | Self::Kafka3 => {
                let What::Record { record: Ok(record), key, value } = &entry.what else { return Ok(()) };
                let line = match self {
                    Self::Kafka3 => kafka3::line(record),
                    _ => kafka::line(record, leading_number(*key), leading_number(*value)),
                };
                line.map_or(Ok(()), |line| writeln!(out, "{line}"))
            }
        }
    }
}

/// The first number of a key or value, which is its type or version.
fn leading_number(bytes: Option<&[u8]>) -> i16 {
    bytes.and_then(<[u8]>::first_chunk::<2>).map_or(-1, |number| i16::from_be_bytes(*number))
}

fn text(entry: &Entry<'_>, out: &mut impl Write) -> io::Result<()> {
    let or_unknown = |number: Option<String>| number.unwrap_or_else(|| "?".to_owned());
    let log = or_unknown(entry.log.map(|log| log.to_string()));
    let offset = or_unknown(entry.offset.map(|offset| offset.to_string()));
    write!(out, "{log}:{offset}  {}  ", entry.timestamp.map_or_else(|| "-".to_owned(), write_time))?;
    let words = match &entry.what {
        What::Record { record: Ok(Record::Unknown { record_type }), key, value } => {
            format!("unknown type {record_type}  {}", raw(*key, *value))
        }
        What::Record { record: Ok(record), value, .. } => {
            let about = decoded::key(record).map_or_else(String::new, |key| key.words());
            let value = decoded::value(record, leading_number(*value), Embedded::Words);
            let value = value.map_or_else(|| "deleted".to_owned(), |value| value.words());
            format!("{}  {about}  ->  {value}", decoded::name(record))
        }
        What::Described { record, .. } => {
            let value =
                decoded::described_value(record).map_or_else(|| "deleted".to_owned(), |value| value.words());
            format!("{}  {}  ->  {value}", record.name, decoded::described_key(record).words())
        }
        What::Record { record: Err(error), key, value } => {
            format!("cannot be read: {error}  {}", raw(*key, *value))
        }
        What::Marker { end, coordinator_epoch } => {
            format!("transaction {}  coordinatorEpoch={coordinator_epoch}", ended(*end))
        }
        What::Control(number) => format!("control record of type {number}"),
        What::Damaged(reason) => format!("damaged: {reason}"),
    };
    out.write_all(visible(&words).as_bytes())?;
    if let Some(producer) = entry.producer {
        write!(out, "  producer {}/{}", producer.id.0, producer.epoch.0)?;
    }
    out.write_all(b"\n")
}

fn raw(key: Option<&[u8]>, value: Option<&[u8]>) -> String {
    let shown = |bytes: Option<&[u8]>| bytes.map_or(Value::Null.into(), Field::bytes).json();
    format!("key_base64={} value_base64={}", shown(key), shown(value))
}

fn ended(end: TransactionEnd) -> &'static str {
    match end {
        TransactionEnd::Commit => "committed",
        TransactionEnd::Abort => "aborted",
    }
}

fn object(entry: &Entry<'_>) -> documents::Entry {
    let producer =
        entry.producer.map(|producer| documents::Producer { id: producer.id.0, epoch: producer.epoch.0 });
    let producer = Optional(producer);
    let at = documents::Entry { producer, ..documents::Entry::at(entry.log, entry.offset, entry.timestamp) };
    match &entry.what {
        What::Record { record, key, value } => record_fields(record, *key, *value, at),
        What::Described { record, key, value } => documents::Entry {
            kind: Optional(Some(Some(leading_number(Some(key))))),
            name: Optional(Some(record.name)),
            key: Optional(Some(decoded::described_key(record))),
            version: Optional(Some(value.map(|value| leading_number(Some(value))))),
            value: Optional(Some(decoded::described_value(record).unwrap_or(Field::Value(Value::Null)))),
            ..at
        },
        What::Marker { end, coordinator_epoch } => documents::Entry {
            marker: Optional(Some((*end).into())),
            coordinator_epoch: Optional(Some(*coordinator_epoch)),
            ..at
        },
        What::Control(number) => documents::Entry { control: Optional(Some(*number)), ..at },
        What::Damaged(reason) => documents::Entry { error: Optional(Some(reason.clone())), ..at },
    }
}

fn record_fields(
    record: &Result<Record<'_>, DecodeError>,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    at: documents::Entry,
) -> documents::Entry {
    let at = documents::Entry { kind: Optional(Some(key.map(|key| leading_number(Some(key))))), ..at };
    let known = record.as_ref().ok().and_then(|record| Some((record, decoded::key(record)?)));
    let Some((record, about)) = known else {
        let reason = match record {
            Ok(_) => "the type is unknown".to_owned(),
            Err(error) => error.to_string(),
        };
        return documents::Entry {
            error: Optional(Some(reason)),
            key_base64: Optional(Some(key.map(|key| BASE64.encode(key)))),
            value_base64: Optional(Some(value.map(|value| BASE64.encode(value)))),
            ..at
        };
    };
    let fields = decoded::value(record, leading_number(value), Embedded::Words);
    documents::Entry {
        name: Optional(Some(decoded::name(record))),
        key: Optional(Some(about)),
        version: Optional(Some(value.map(|value| leading_number(Some(value))))),
        value: Optional(Some(fields.unwrap_or(Field::Value(Value::Null)))),
        ..at
    }
}
