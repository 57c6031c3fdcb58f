//! Turns Protobuf's encoding into JSON. It builds no `DynamicMessage`, which can take hundreds of bytes for each byte of a record.

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::Schema;
use crate::json::{self, TYPE_KEY, Writer};
use crate::{take, take_array, varint, zigzag};

/// The values of one message that are held at once. A packed list counts as one.
const FIELDS_MAX: usize = 200_000;
const MISMATCH: &str = "a field has another type than in the schema";

/// A value as the encoding has it.
#[derive(Clone, Copy)]
enum Raw<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Fixed32([u8; 4]),
    Sized(&'a [u8]),
}

/// A value with the number of its field.
type Field<'a> = (u64, Raw<'a>);

impl Schema {
    /// The data begins with the path to its message in the file: a count, and an index for each level. Returns the full name of
    /// that message.
    pub(crate) fn write(&self, mut data: &[u8], out: &mut Writer) -> Result<String, String> {
        let count = zigzag(varint(&mut data)?);
        let mut index = || Ok::<_, String>(usize::try_from(zigzag(varint(&mut data)?)).unwrap_or(usize::MAX));
        let first = match count {
            ..0 => None,
            0 => self.0.messages().next(),
            _ => self.0.messages().nth(index()?),
        };
        // Confluent's serializer for Java counts only declared messages. That for Python also counts the entry of each map.
        let (mut of_java, mut of_python) = (first.clone(), first);
        for _ in 1..count {
            if of_java.is_none() && of_python.is_none() {
                break;
            }
            let index = index()?;
            of_java = of_java.and_then(|outer| outer.child_messages().filter(is_declared).nth(index));
            of_python = of_python.and_then(|outer| outer.child_messages().nth(index)).filter(is_declared);
        }
        let found = match (of_java, of_python) {
            (Some(one), Some(other)) if one != other => {
                let (one, other) = (one.full_name(), other.full_name());
                return Err(format!("the data is a {one} if Java wrote it, and a {other} if Python did"));
            }
            (one, other) => one.or(other).ok_or("the data names a message that the schema does not have")?,
        };

        // A topic with several kinds of events often has one file with a message for each.
        let is_one_of_several = self.0.messages().len() > 1 || found.parent_message().is_some();
        let is_labelled = is_one_of_several && out.asks_for_annotation();
        message(&found, is_labelled.then(|| found.full_name()), &[(0, Raw::Sized(data))], out)?;
        Ok(found.full_name().to_owned())
    }
}

fn is_declared(message: &MessageDescriptor) -> bool {
    !message.is_map_entry()
}

fn raw<'a>(wire_type: u64, data: &mut &'a [u8]) -> Result<Raw<'a>, String> {
    Ok(match wire_type {
        0 => Raw::Varint(varint(data)?),
        1 => Raw::Fixed64(take_array(data)?),
        2 => {
            let size = usize::try_from(varint(data)?).unwrap_or(usize::MAX);
            Raw::Sized(take(data, size)?)
        }
        5 => Raw::Fixed32(take_array(data)?),
        _ => return Err("a field is a group, or has an invalid wire type".to_owned()),
    })
}

/// The fields of a message by number. A message may come in several parts.
fn fields<'a>(parts: &[Field<'a>]) -> Result<Vec<Field<'a>>, String> {
    let mut fields = Vec::new();
    for (_, part) in parts {
        let Raw::Sized(mut data) = *part else { return Err(MISMATCH.to_owned()) };
        while !data.is_empty() {
            let key = varint(&mut data)?;
            if key >> 3 == 0 {
                return Err("a field has the number 0".to_owned());
            }
            if fields.len() == FIELDS_MAX {
                return Err(format!("a message has more than {FIELDS_MAX} values"));
            }
            fields.push((key >> 3, raw(key & 7, &mut data)?));
        }
    }
    fields.sort_by_key(|(number, _)| *number);
    Ok(fields)
}

/// All values of one field.
fn numbered<'a, 'b>(fields: &'a [Field<'b>], number: u64) -> &'a [Field<'b>] {
    &fields[fields.partition_point(|one| one.0 < number)..fields.partition_point(|one| one.0 <= number)]
}

fn described(descriptor: &MessageDescriptor, number: u64) -> Option<FieldDescriptor> {
    descriptor.get_field(u32::try_from(number).ok()?)
}

fn message(
    descriptor: &MessageDescriptor,
    label: Option<&str>,
    parts: &[Field<'_>],
    out: &mut Writer,
) -> Result<(), String> {
    let fields = fields(parts)?;
    if let Some(written) = well_known(descriptor, &fields, out) {
        return written;
    }
    out.object(|out| {
        if let Some(name) = label {
            out.key(TYPE_KEY)?;
            out.value(name)?;
        }
        for values in fields.chunk_by(|one, next| one.0 == next.0) {
            let number = values[0].0;
            if let Some(known) = described(descriptor, number) {
                out.key(known.name())?;
                field(&known, values, out)?;
            } else {
                out.key(&number.to_string())?;
                out.array(|out| values.iter().try_for_each(|(_, value)| unknown(*value, out)))?;
            }
        }
        Ok(())
    })
}

/// Times, decimals and wrappers are plain values. `None` for any other message.
fn well_known(
    descriptor: &MessageDescriptor,
    fields: &[Field<'_>],
    out: &mut Writer,
) -> Option<Result<(), String>> {
    let last = |number| numbered(fields, number).last().map(|(_, value)| *value);
    let integer = |number| match last(number) {
        None => Some(0),
        Some(Raw::Varint(value)) => Some(value.cast_signed()),
        Some(_) => None,
    };
    if descriptor.full_name() == "confluent.type.Decimal" {
        let Raw::Sized(unscaled) = last(1).unwrap_or(Raw::Sized(&[])) else { return None };
        // Protobuf leaves out the bytes of a zero.
        if !unscaled.is_empty() && !json::is_decimal(unscaled) {
            return None;
        }
        return Some(out.decimal(unscaled, integer(3)?));
    }
    let number = match descriptor.full_name().strip_prefix("google.protobuf.")? {
        "Timestamp" => {
            let nanoseconds = i128::from(integer(1)?) * 1_000_000_000 + i128::from(integer(2)?);
            return Some(out.value(json::time(nanoseconds)?));
        }
        "Value" => fields.last()?.0,
        "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value"
        | "Int32Value" | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => 1,
        _ => return None,
    };
    let only = described(descriptor, number)?;
    Some(out.nested(|out| field(&only, numbered(fields, number), out)))
}

fn field(descriptor: &FieldDescriptor, values: &[Field<'_>], out: &mut Writer) -> Result<(), String> {
    let kind = descriptor.kind();
    match &kind {
        _ if descriptor.cardinality() != Cardinality::Repeated => single(&kind, values, out),
        Kind::Message(entry) if entry.is_map_entry() => {
            out.object(|out| values.iter().try_for_each(|value| map_entry(entry, *value, out)))
        }
        _ => out.array(|out| {
            values.iter().try_for_each(|value| match (value.1, wire_type(&kind)) {
                (Raw::Sized(mut packed), wire_type @ (0 | 1 | 5)) => {
                    while !packed.is_empty() {
                        scalar(&kind, raw(wire_type, &mut packed)?, out)?;
                    }
                    Ok(())
                }
                _ => single(&kind, &[*value], out),
            })
        }),
    }
}

fn map_entry(entry: &MessageDescriptor, value: Field<'_>, out: &mut Writer) -> Result<(), String> {
    let fields = fields(&[value])?;
    let (key, value) = entry.get_field(1).zip(entry.get_field(2)).ok_or(MISMATCH)?;
    match (key.kind(), last_or_zero(&key.kind(), numbered(&fields, 1))?) {
        (Kind::String, Raw::Sized(name)) => out.key(&String::from_utf8_lossy(name))?,
        (kind, other) => {
            let mut name = Writer::for_input_of(0);
            scalar(&kind, other, &mut name)?;
            out.key(&name.finish())?;
        }
    }
    single(&value.kind(), numbered(&fields, 2), out)
}

/// The last value counts, but the parts of a message are merged.
fn single(kind: &Kind, values: &[Field<'_>], out: &mut Writer) -> Result<(), String> {
    match kind {
        Kind::Message(descriptor) => message(descriptor, None, values, out),
        _ => scalar(kind, last_or_zero(kind, values)?, out),
    }
}

fn last_or_zero<'a>(kind: &Kind, values: &[Field<'a>]) -> Result<Raw<'a>, String> {
    const ZERO: &[u8] = &[0; 8];
    values.last().map_or_else(|| raw(wire_type(kind), &mut { ZERO }), |(_, value)| Ok(*value))
}

fn wire_type(kind: &Kind) -> u64 {
    kind.wire_type() as u64
}

fn scalar(kind: &Kind, value: Raw<'_>, out: &mut Writer) -> Result<(), String> {
    match (kind, value) {
        (Kind::Bool, Raw::Varint(number)) => out.value(number != 0),
        (Kind::Int32, Raw::Varint(number)) => out.value(number as i32),
        (Kind::Int64, Raw::Varint(number)) => out.value(number.cast_signed()),
        (Kind::Uint32 | Kind::Uint64, Raw::Varint(number)) => out.value(number),
        (Kind::Sint32 | Kind::Sint64, Raw::Varint(number)) => out.value(zigzag(number)),
        (Kind::Enum(names), Raw::Varint(_)) if names.full_name() == "google.protobuf.NullValue" => out.null(),
        (Kind::Enum(names), Raw::Varint(number)) => match names.get_value(number as i32) {
            Some(known) => out.value(known.name()),
            None => out.value(number as i32),
        },
        (Kind::Fixed32, Raw::Fixed32(bytes)) => out.value(u32::from_le_bytes(bytes)),
        (Kind::Sfixed32, Raw::Fixed32(bytes)) => out.value(i32::from_le_bytes(bytes)),
        (Kind::Float, Raw::Fixed32(bytes)) => out.float(f32::from_le_bytes(bytes)),
        (Kind::Fixed64, Raw::Fixed64(bytes)) => out.value(u64::from_le_bytes(bytes)),
        (Kind::Sfixed64, Raw::Fixed64(bytes)) => out.value(i64::from_le_bytes(bytes)),
        (Kind::Double, Raw::Fixed64(bytes)) => out.float(f64::from_le_bytes(bytes)),
        (Kind::String, Raw::Sized(bytes)) => out.string(bytes),
        (Kind::Bytes, Raw::Sized(bytes)) => out.bytes(bytes),
        _ => Err(MISMATCH.to_owned()),
    }
}

/// A value of a field that the schema does not have.
fn unknown(value: Raw<'_>, out: &mut Writer) -> Result<(), String> {
    match value {
        Raw::Varint(number) => out.value(number),
        Raw::Fixed64(bytes) => out.bytes(&bytes),
        Raw::Fixed32(bytes) => out.bytes(&bytes),
        Raw::Sized(bytes) => out.bytes(bytes),
    }
}
