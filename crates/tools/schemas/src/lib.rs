//! Decodes keys and values in Confluent's wire format: a zero byte, the id of a schema, and data in Avro, Protobuf or JSON.
//!
//! The result is the text of JSON, because no tree of values holds every number exactly. Records and schemas come from outside, so each
//! has limits, and time and memory grow only with its size. `ops` calls this crate.

mod avro;
mod json;
mod protobuf;
mod registry;
mod time;

pub use json::hex;
pub use registry::{Endpoint, Registry};

/// The zero byte and the id.
const PREFIX_BYTES: usize = 5;
/// Twice the largest record that Kafka accepts by default.
const RECORD_BYTES_MAX: usize = 2 << 20;
/// The longest name of a type, with its namespace. Each type has a copy of the namespace.
const NAME_BYTES_MAX: usize = 512;

/// The id of the schema, if these bytes begin as the wire format does.
pub fn schema_id(bytes: &[u8]) -> Option<u32> {
    let [0, id @ ..] = *bytes.first_chunk::<PREFIX_BYTES>()? else { return None };
    u32::try_from(i32::from_be_bytes(id)).ok().filter(|id| *id > 0)
}

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl Format {
    /// Its word in documents.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Avro => "avro",
            Self::Protobuf => "protobuf",
            Self::Json => "json",
        }
    }
}

/// The text of a schema that another one refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// The name under which it is imported.
    pub name: String,
    /// Its text.
    pub text: String,
}

/// A decoded key or value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// Its JSON on one line.
    pub json: String,
    /// The same with the names of types that look alike, and with Debezium's decimals and times as text. `None` if it has none of these.
    pub annotated_json: Option<String>,
    /// The full name of its Avro record or Protobuf message.
    pub type_name: Option<String>,
}

/// A parsed schema.
pub struct Schema(Parsed);

enum Parsed {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json,
}

impl Schema {
    /// Parses a schema. Each reference comes after those that it needs.
    ///
    /// # Errors
    /// If it is invalid or exceeds a limit.
    pub fn parse(format: Format, text: &str, references: &[Reference]) -> Result<Self, String> {
        Ok(Self(match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, references)?),
            Format::Protobuf => Parsed::Protobuf(protobuf::Schema::parse(text, references)?),
            Format::Json => Parsed::Json,
        }))
    }

    /// Its language.
    pub const fn format(&self) -> Format {
        match self.0 {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json => Format::Json,
        }
    }

    /// Decodes a key or value, with its prefix, to JSON on one line.
    ///
    /// # Errors
    /// If it does not match the schema or exceeds a limit.
    pub fn decode(&self, bytes: &[u8]) -> Result<Decoded, String> {
        if bytes.len() > RECORD_BYTES_MAX {
            return Err(format!("the data has more than {RECORD_BYTES_MAX} bytes"));
        }
        let mut data = bytes;
        take(&mut data, PREFIX_BYTES)?;

        let write = |out: &mut json::Writer| match &self.0 {
            Parsed::Avro(schema) => schema.write(data, out),
            Parsed::Protobuf(schema) => schema.write(data, out).map(Some),
            Parsed::Json => out.json(data).map(|()| None),
        };
        let mut plain = json::Writer::for_input_of(data.len());
        let type_name = write(&mut plain)?;

        let mut annotated_json = None;
        if plain.has_left_out_annotations() {
            let mut annotated = json::Writer::for_input_of(data.len()).with_annotations();
            // The annotations may exceed a limit that the plain text keeps.
            if write(&mut annotated).is_ok() {
                annotated_json = Some(annotated.finish());
            }
        }
        Ok(Decoded { json: plain.finish(), annotated_json, type_name })
    }
}

const ENDS_EARLY: &str = "the data ends before its last value";

fn take<'a>(data: &mut &'a [u8], count: usize) -> Result<&'a [u8], String> {
    Ok(data.split_off(..count).ok_or(ENDS_EARLY)?)
}

fn take_array<const N: usize>(data: &mut &[u8]) -> Result<[u8; N], String> {
    let (first, rest) = data.split_first_chunk().ok_or(ENDS_EARLY)?;
    *data = rest;
    Ok(*first)
}

fn varint(data: &mut &[u8]) -> Result<u64, String> {
    prost_reflect::prost::encoding::decode_varint(data)
        .map_err(|_| "a number is cut off or too long".to_owned())
}

const fn zigzag(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

fn check_name(bytes: usize) -> Result<(), String> {
    if bytes > NAME_BYTES_MAX { Err(format!("a name has more than {NAME_BYTES_MAX} bytes")) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
