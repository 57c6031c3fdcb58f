//! The output of `milepost group peek`.

use milepost_kafka_admin::Reason;
use milepost_model::Offset;
use serde::Serialize;

use super::content::{Content, Decoded};
use super::record::Header;
use super::trace::Outcome;
use super::{Optional, PositionStatus, Problem, VERSION};

/// The records around the committed offsets of a group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct GroupPeek {
    /// Version of the document.
    version: u32,
    /// Group id.
    group: String,
    /// Its partitions that have a committed offset.
    pub partitions: Vec<Partition>,
    /// Its partitions with records and without a committed offset; only if there are any. Their `position` is
    /// the log start offset.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub uncommitted: Optional<Vec<Partition>>,
    /// What could not be read.
    errors: Vec<Problem>,
}

/// A partition of the group.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Partition {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: i32,
    /// Committed offset, or start offset of a share group: the next offset to read.
    pub position: i64,
    /// How that offset relates to the log.
    pub standing: PositionStatus,
    /// Log start offset.
    pub log_start: i64,
    /// Log end offset, which is the high watermark.
    pub log_end: i64,
    /// The records, by offset. Compaction and transaction markers leave gaps.
    pub records: Vec<Record>,
    /// The offset of a record among the next 500 whose value does not decode like its neighbours; only if
    /// there is one.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub unusual_offset: Optional<i64>,
}

/// A record.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Record {
    /// Its offset.
    pub offset: i64,
    /// Where it lies.
    pub place: Place,
    /// What the history says about it, as in `trace`; only if it lies before the committed offset.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub answer: Optional<Outcome>,
    /// Its timestamp in milliseconds since 1970; null if it has none.
    pub timestamp: Option<i64>,
    /// Its key; null if it has none. Absent if the key is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub key: Optional<Option<String>>,
    /// The key in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub key_base64: Optional<String>,
    /// The key as its schema describes it; only if it begins with a schema id.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub key_decoded: Optional<Decoded>,
    /// Its value; null if it has none. Absent if the value is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value: Optional<Option<String>>,
    /// The value in base64; only if it is not UTF-8.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value_base64: Optional<String>,
    /// The value as its schema describes it; only if it begins with a schema id.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub value_decoded: Optional<Decoded>,
    /// Its first 1,000 headers, in order.
    pub headers: Vec<Header>,
    /// Why consumers with `isolation.level=read_committed` do not get it, or null if they do.
    pub transaction: Option<Hidden>,
}

/// Where a record lies, seen from the committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum Place {
    /// Before the committed offset. That alone does not prove that the group has read it.
    #[serde(rename = "before")]
    Before,
    /// The next record that the group reads.
    #[serde(rename = "next")]
    Next,
    /// After that.
    #[serde(rename = "ahead")]
    Ahead,
}

/// Why some consumers do not get a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub enum Hidden {
    /// Its transaction was aborted.
    #[serde(rename = "aborted")]
    Aborted,
    /// It is at or after the start of an open transaction.
    #[serde(rename = "open")]
    Open,
}

impl GroupPeek {
    /// Returns the partitions with and without a committed offset.
    pub fn all_partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.iter().chain(self.uncommitted.0.iter().flatten())
    }

    /// Returns the size of all keys, values and headers.
    pub fn size_bytes(&self) -> usize {
        self.all_partitions().flat_map(|partition| &partition.records).map(Record::size_bytes).sum()
    }

    /// The document with these partitions.
    pub fn new(group: &str, partitions: Vec<Partition>, errors: &[Reason]) -> Self {
        Self {
            version: VERSION,
            group: group.to_owned(),
            partitions,
            uncommitted: Optional(None),
            errors: Problem::from_reasons(errors),
        }
    }
}

impl Record {
    /// Returns the key, unless it is null.
    pub fn key_content(&self) -> Option<Content<'_>> {
        Some(Content::from_fields(&self.key, &self.key_base64)?.with_decoded(&self.key_decoded))
    }

    /// Returns the value, unless it is null.
    pub fn value_content(&self) -> Option<Content<'_>> {
        Some(Content::from_fields(&self.value, &self.value_base64)?.with_decoded(&self.value_decoded))
    }

    fn size_bytes(&self) -> usize {
        let texts =
            [&self.key_base64.0, &self.value_base64.0].into_iter().chain(&self.key.0).chain(&self.value.0);
        let decoded = self.key_decoded.0.iter().chain(&self.value_decoded.0).map(Decoded::size_bytes);
        let headers = self.headers.iter().map(Header::size_bytes);
        texts.flatten().map(String::len).chain(decoded).chain(headers).sum()
    }
}

impl Place {
    /// Returns the word for this value in JSON and CSV.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Before => "before",
            Self::Next => "next",
            Self::Ahead => "ahead",
        }
    }

    /// Returns the words for people. Only the history can say what became of a record that the group has
    /// passed.
    pub const fn label(self, outcome: Option<Outcome>) -> &'static str {
        match (self, outcome) {
            (Self::Before, None | Some(Outcome::Unknown | Outcome::Waiting)) => "before the committed offset",
            (Self::Before, Some(outcome)) => outcome.label(),
            _ => self.name(),
        }
    }
}

impl Hidden {
    /// Says why consumers with `isolation.level=read_committed` have not got a record. All transactions
    /// before the last stable offset have ended.
    pub(crate) fn at(offset: Offset, stable_end: Offset) -> Self {
        if offset < stable_end { Self::Aborted } else { Self::Open }
    }

    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Aborted => "aborted",
            Self::Open => "open",
        }
    }
}
