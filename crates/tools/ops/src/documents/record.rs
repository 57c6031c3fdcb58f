//! A record, as `milepost consume` prints it and `milepost group skip` saves it.

use milepost_client::Record as Fetched;
use serde::Serialize;

use super::content::{Content, Decoded};
use super::{Optional, text_or_base64};

/// A record. `milepost produce --format json` reads the same fields.
// Its fields are printed in this order.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Record {
    /// Its headers, in order.
    headers: Vec<Header>,
    /// Its key; null if it has none. Absent if the key is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key: Optional<Option<String>>,
    /// The key in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    key_base64: Optional<String>,
    /// The key as its schema describes it; only if it begins with a schema id, and with `--decode`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub key_decoded: Optional<Decoded>,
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
    /// The value as its schema describes it; only if it begins with a schema id, and with `--decode`.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value_decoded: Optional<Decoded>,
}

/// A header of a record.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Header {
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
        let (key, key_base64) = text_or_base64(record.key);
        let (value, value_base64) = text_or_base64(record.value);
        Self {
            headers: record.headers.map(Header::from).collect(),
            key,
            key_base64,
            key_decoded: Optional::default(),
            offset: record.offset.0,
            partition: record.partition.partition.0,
            timestamp: record.timestamp.map(|timestamp| timestamp.0),
            topic: record.partition.topic.to_string(),
            value,
            value_base64,
            value_decoded: Optional::default(),
        }
    }
}

impl Header {
    /// Returns the header as `key=value`, with the first characters of each.
    pub fn line(&self, chars_max: usize) -> String {
        // The key of a header is never null, so its field has a simpler type than that of a value.
        let key_text = Optional(self.key.0.clone().map(Some));
        let key = Content::from_fields(&key_text, &self.key_base64).map(|key| key.line(chars_max));
        let value = Content::from_fields(&self.value, &self.value_base64).map(|value| value.line(chars_max));
        format!("{}={}", key.unwrap_or_default(), value.as_deref().unwrap_or("null"))
    }

    /// Returns the memory that the header takes, with its key and value.
    pub(super) fn size_bytes(&self) -> usize {
        let texts = [&self.key.0, &self.key_base64.0, &self.value_base64.0].into_iter().chain(&self.value.0);
        size_of::<Self>() + texts.flatten().map(String::len).sum::<usize>()
    }
}

impl From<milepost_batch::Header<'_>> for Header {
    fn from(header: milepost_batch::Header<'_>) -> Self {
        let (key, key_base64) = text_or_base64(Some(header.key));
        let (value, value_base64) = text_or_base64(header.value);
        Self { key: Optional(key.0.flatten()), key_base64, value, value_base64 }
    }
}
