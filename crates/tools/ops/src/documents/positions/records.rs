//! The records of readers with addresses, as `group peek` and `group skip` show them.

use serde::Serialize;

use crate::documents::{Optional, text_or_base64};

/// The records around the positions of a reader in NATS, Pulsar or PostgreSQL.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Records {
    /// Version of the document.
    pub version: u32,
    /// The address of the reader.
    pub address: String,
    /// The records by lane, in the order in which the reader gets them.
    pub records: Vec<Record>,
}

/// A message, or a change of a row.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Record {
    /// The name of its lane.
    pub lane: String,
    /// Its sequence, `LEDGER:ENTRY` or LSN. The messages of a batch share one.
    pub offset: String,
    /// `before`, `next` or `ahead`. A later record may also be `acknowledged`, `scheduled` if Pulsar holds it
    /// back, or `delivered` if NATS does not tell whether it is acknowledged.
    pub place: &'static str,
    /// When it was written, in milliseconds since 1970; null in PostgreSQL.
    pub timestamp: Option<i64>,
    /// When it is to be delivered, in milliseconds since 1970; only if its producer has scheduled it.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub due_ms: Optional<i64>,
    /// Its subject in NATS, its key in Pulsar, or the id of its transaction in PostgreSQL; null if it has
    /// none.
    pub key: Option<String>,
    /// Its value; null if it has none. Absent if the value is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value: Optional<Option<String>>,
    /// The value in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value_base64: Optional<String>,
    /// Its headers or properties.
    headers: Vec<Header>,
}

/// A header or property.
#[derive(Debug, Serialize, schemars::JsonSchema)]
struct Header {
    /// Its name.
    key: String,
    /// Its value.
    value: String,
}

impl Record {
    /// Returns each header as `key=value`.
    pub fn header_lines(&self) -> Vec<String> {
        self.headers.iter().map(|header| format!("{}={}", header.key, header.value)).collect()
    }
}

impl From<&milepost_positions::Record> for Record {
    fn from(record: &milepost_positions::Record) -> Self {
        let (value, value_base64) = text_or_base64(record.value.as_deref());
        Self {
            lane: record.lane.clone(),
            offset: record.offset.clone(),
            place: record.progress.name(),
            timestamp: record.time.map(|time| time.0),
            due_ms: Optional(record.due.map(|time| time.0)),
            key: record.key.clone(),
            value,
            value_base64,
            headers: record.headers.iter().cloned().map(|(key, value)| Header { key, value }).collect(),
        }
    }
}
