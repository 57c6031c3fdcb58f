//! A record, as `milepost consume` prints it and `milepost group skip` saves it.

use milepost_client::Record as Fetched;
use serde::Serialize;

use super::{Optional, text_or_base64};

/// A record. `milepost produce --format json` reads the same fields.
// Its fields are printed in this order.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Record {
    /// Its headers, in order.
    headers: Vec<Header>,
    /// Its key; null if it has none. Absent if the key is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key: Optional<Option<String>>,
    /// The key in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key_base64: Optional<String>,
    /// Its offset.
    offset: i64,
    /// Partition number.
    partition: i32,
    /// Its timestamp in milliseconds since 1970; null if it has none.
    timestamp: Option<i64>,
    /// Topic name.
    topic: String,
    /// Its value; null if it has none. Absent if the value is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    value: Optional<Option<String>>,
    /// The value in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    value_base64: Optional<String>,
}

/// A header of a record.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct Header {
    /// Its key. Absent if the key is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key: Optional<String>,
    /// The key in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key_base64: Optional<String>,
    /// Its value; null if it has none. Absent if the value is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    value: Optional<Option<String>>,
    /// The value in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    value_base64: Optional<String>,
}

impl From<&Fetched<'_>> for Record {
    fn from(record: &Fetched<'_>) -> Self {
        let ((key, key_base64), (value, value_base64)) =
            (text_or_base64(record.key), text_or_base64(record.value));
        Self {
            headers: record.headers.map(Header::from).collect(),
            key,
            key_base64,
            offset: record.offset.0,
            partition: record.partition.partition.0,
            timestamp: record.timestamp.map(|timestamp| timestamp.0),
            topic: record.partition.topic.to_string(),
            value,
            value_base64,
        }
    }
}

impl From<milepost_batch::Header<'_>> for Header {
    fn from(header: milepost_batch::Header<'_>) -> Self {
        let ((key, key_base64), (value, value_base64)) =
            (text_or_base64(Some(header.key)), text_or_base64(header.value));
        Self { key: Optional(key.0.flatten()), key_base64, value, value_base64 }
    }
}
