//! Keys and values as people read them: as text, as decoded JSON, or in hex.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_schemas::hex;
use serde::Serialize;

use super::Optional;

/// What a schema registry made of a key or value.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
pub struct Decoded {
    /// The id of the schema, from its first five bytes.
    pub schema_id: u32,
    /// `avro`, `protobuf` or `json`; null if it was not decoded.
    pub format: Option<&'static str>,
    /// Its content as the text of a JSON value, in which all numbers are exact; null if it was not decoded.
    pub json: Option<String>,
    /// `json` as people see it: with `@type` where types look alike, and Debezium's decimals and times as text. Only if it has any of these.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub annotated_json: Optional<String>,
    /// The full name of its Avro record or Protobuf message; only if it was decoded as one.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    pub type_name: Optional<String>,
    /// Why it was not decoded; null if it was.
    pub error: Option<String>,
}

impl Decoded {
    /// The size of its texts.
    pub(crate) fn size_bytes(&self) -> usize {
        [&self.json, &self.annotated_json.0, &self.type_name.0].into_iter().flatten().map(String::len).sum()
    }
}

/// A key, a value, or a part of a header.
#[derive(Debug)]
pub struct Content<'a> {
    bytes: Cow<'a, [u8]>,
    /// Present if the bytes begin with a schema id.
    pub decoded: Option<&'a Decoded>,
}

impl<'a> Content<'a> {
    /// These bytes.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { bytes: Cow::Borrowed(bytes), decoded: None }
    }

    /// The bytes in two fields of a document; `None` for null.
    pub fn of_fields(text: &'a Optional<Option<String>>, base64: &Optional<String>) -> Option<Self> {
        match &text.0 {
            Some(text) => text.as_ref().map(|text| Self::new(text.as_bytes())),
            None => Some(Self { bytes: Cow::Owned(BASE64.decode(base64.0.as_ref()?).ok()?), decoded: None }),
        }
    }

    /// The same, with the result of a decoder.
    #[must_use]
    pub fn with(self, decoded: &'a Optional<Decoded>) -> Self {
        Self { decoded: decoded.0.as_ref(), ..self }
    }

    /// Its text: UTF-8 without control characters other than tabs and line breaks.
    pub fn text(&self) -> Option<&str> {
        let is_binary = |letter: char| letter.is_control() && !matches!(letter, '\t' | '\n' | '\r');
        std::str::from_utf8(&self.bytes).ok().filter(|text| !text.contains(is_binary))
    }

    /// Its JSON for people, if it was decoded.
    pub fn json(&self) -> Option<&str> {
        let decoded = self.decoded?;
        decoded.annotated_json.0.as_deref().or(decoded.json.as_deref())
    }

    /// All of it.
    pub fn whole(&self) -> Cow<'_, str> {
        self.json().or_else(|| self.text()).map_or_else(|| Cow::Owned(hex(&self.bytes)), Cow::Borrowed)
    }

    /// Its first characters. Binary data that is cut ends with a checksum, so that different keys look different.
    pub fn excerpt(&self, chars_max: usize) -> String {
        let beginning = || Cow::Owned(hex(&self.bytes[..self.bytes.len().min(chars_max)]));
        let shown = self.json().or_else(|| self.text()).map_or_else(beginning, Cow::Borrowed);
        match shown.char_indices().nth(chars_max) {
            None => shown.into_owned(),
            Some((end, _)) if self.text().is_some() => format!("{}…", &shown[..end]),
            Some((end, _)) => {
                format!(
                    "{}… ({} bytes, crc {:08x})",
                    &shown[..end],
                    self.bytes.len(),
                    crc32c::crc32c(&self.bytes)
                )
            }
        }
    }

    /// The excerpt on one line, after the schema id if it was not decoded.
    pub fn line(&self, chars_max: usize) -> String {
        let text = self.excerpt(chars_max).replace('\t', "\\t").replace('\n', "\\n").replace('\r', "\\r");
        match self.decoded {
            Some(Decoded { schema_id, json: None, .. }) => format!("schema {schema_id}: {text}"),
            _ => text,
        }
    }
}
