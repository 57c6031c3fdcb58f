//! Compares records with what a search looks for.

use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use milepost_client::Record;
use milepost_kafka_admin::counted;
use milepost_schemas::hex;
use regex::bytes::{Captures, Regex};
use serde_json::Value;

use crate::decoding::{Decoder, Side};
use crate::{Error, Session};

/// What a record must have. It must have all of it.
#[derive(Clone, Debug, Default)]
pub struct Criteria {
    /// The key as `consume --decode` prints it: as text, as JSON, or in hex.
    pub key: Option<String>,
    /// Some of its headers.
    pub headers: Vec<HeaderCriterion>,
    /// A text within its value. A value with a schema counts as its JSON.
    pub value: Option<String>,
}

/// A header, written as `NAME=VALUE`. The value is a text, or hex after `0x`.
#[derive(Clone, Debug)]
pub struct HeaderCriterion {
    name: String,
    value: String,
}

impl FromStr for HeaderCriterion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((name, value)) = text.split_once('=') else {
            return Err("write the header as NAME=VALUE, such as trace-id=4bf92f35".to_owned());
        };
        Ok(Self { name: name.to_owned(), value: value.to_owned() })
    }
}

impl HeaderCriterion {
    /// A record may have several headers of one name.
    fn is_in(&self, record: &Record<'_>) -> bool {
        let named = record.headers.filter(|header| header.key == self.name.as_bytes());
        let mut values = named.filter_map(|header| header.value);
        values.any(|value| value == self.value.as_bytes() || equals_hex(value, &self.value))
    }
}

impl Criteria {
    /// Returns one word for what is sought.
    pub(super) const fn noun(&self) -> &'static str {
        match (&self.key, self.headers.is_empty(), &self.value) {
            (Some(_), true, None) => "key",
            (None, false, None) => "header",
            (None, true, Some(_)) => "text",
            _ => "content",
        }
    }
}

impl fmt::Display for Criteria {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        parts.extend(self.key.iter().map(|key| format!("key {key:?}")));
        for HeaderCriterion { name, value } in &self.headers {
            parts.push(format!("header {:?}", format!("{name}={value}")));
        }
        parts.extend(self.value.iter().map(|text| format!("value with {text:?}")));
        f.write_str(&parts.join(" together with a "))
    }
}

/// Whether a text is hex after `0x`.
fn is_hex(text: &str) -> bool {
    text.strip_prefix("0x").is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

fn has_hex_length(bytes: &[u8], text: &str) -> bool {
    text.len() == "0x".len() + 2 * bytes.len()
}

fn equals_hex(bytes: &[u8], text: &str) -> bool {
    has_hex_length(bytes, text) && is_hex(text) && hex(bytes).eq_ignore_ascii_case(text)
}

/// Whether a text is in bytes that may be JSON. Many programs write `ü` there as `\u00fc`, or `/` as `\/`.
fn is_in_json(text: &Regex, bytes: &[u8]) -> bool {
    static STRING: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*""#).expect("the pattern is valid"));
    let unescape = |string: &Captures<'_>| match serde_json::from_slice::<String>(&string[0]) {
        Ok(content) => format!("\"{content}\"").into_bytes(),
        Err(_) => string[0].to_vec(),
    };
    if text.is_match(bytes) {
        return true;
    }
    bytes.contains(&b'\\') && text.is_match(&STRING.replace_all(bytes, unescape))
}

/// The key that is sought.
struct Key<'a> {
    text: &'a str,
    /// The key as JSON. Spaces and the order of fields do not matter there.
    json: Option<Value>,
    is_hex: bool,
}

impl Key<'_> {
    fn equals_json(&self, json: &[u8]) -> bool {
        let Ok(value) = serde_json::from_slice::<Value>(json) else { return false };
        value.as_str() == Some(self.text) || self.json.as_ref() == Some(&value)
    }
}

/// Compares records with some criteria.
pub(super) struct Matcher<'a> {
    key: Option<Key<'a>>,
    headers: &'a [HeaderCriterion],
    /// Matches the text in the value literally.
    value: Option<Regex>,
    decoder: Decoder,
    /// The number of keys that have a schema id, and could not be decoded.
    undecoded_keys: u64,
    /// The number of such values whose bytes lack the text.
    undecoded_values: u64,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(session: &Session, criteria: &'a Criteria) -> Result<Self, Error> {
        let key = criteria.key.as_deref();
        let value = criteria.value.as_deref().map(|text| Regex::new(&regex::escape(text))).transpose();
        Ok(Self {
            key: key.map(|text| Key { text, json: serde_json::from_str(text).ok(), is_hex: is_hex(text) }),
            headers: &criteria.headers,
            value: value.map_err(|error| Error::Usage(format!("cannot search for this text: {error}")))?,
            decoder: Decoder::new(session),
            undecoded_keys: 0,
            undecoded_values: 0,
        })
    }

    pub(super) fn matches(&mut self, record: &Record<'_>) -> bool {
        // Headers need no decoding, so they come first.
        self.headers.iter().all(|header| header.is_in(record))
            && self.matches_key(record)
            && self.matches_value(record)
    }

    fn matches_key(&mut self, record: &Record<'_>) -> bool {
        let Some(key) = &self.key else { return true };
        let Some(bytes) = record.key else { return false };
        if bytes == key.text.as_bytes() {
            return true;
        }
        // Eight bytes of a small number look like a schema id, and a key in hex needs no decoding.
        if key.is_hex && has_hex_length(bytes, key.text) {
            return equals_hex(bytes, key.text);
        }

        let Some(decoded) = self.decoder.decode(&record.partition.topic, Side::Key, Some(bytes)).0 else {
            return matches!(bytes.first(), Some(b'{' | b'[' | b'"')) && key.equals_json(bytes);
        };
        if decoded.json.is_none() && !key.is_hex {
            self.undecoded_keys += 1;
        }
        decoded.json.iter().chain(&decoded.annotated_json.0).any(|json| key.equals_json(json.as_bytes()))
    }

    fn matches_value(&mut self, record: &Record<'_>) -> bool {
        let Some(text) = &self.value else { return true };
        let Some(bytes) = record.value else { return false };
        let Some(decoded) = self.decoder.decode(&record.partition.topic, Side::Value, Some(bytes)).0 else {
            return is_in_json(text, bytes);
        };
        if decoded.json.is_some() {
            return decoded
                .json
                .iter()
                .chain(&decoded.annotated_json.0)
                .any(|json| is_in_json(text, json.as_bytes()));
        }

        // Avro and Protobuf keep strings as they are, so the bytes can show a match. They cannot rule one
        // out.
        let is_match = text.is_match(bytes);
        if !is_match {
            self.undecoded_values += 1;
        }
        is_match
    }

    /// Says which records could not be compared.
    pub(super) fn failures(&self) -> Vec<String> {
        let mut failures = Vec::new();
        if self.undecoded_keys > 0 {
            failures.push(format!(
                "the search could not decode {}; name the schema registry, or give the key in hex",
                counted(self.undecoded_keys, "key")
            ));
        }
        if self.undecoded_values > 0 {
            failures.push(format!(
                "the search could not decode {}; name the schema registry",
                counted(self.undecoded_values, "value")
            ));
        }
        failures
    }
}
