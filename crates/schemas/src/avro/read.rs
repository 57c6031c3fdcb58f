//! Turns Avro's binary encoding into JSON. No declared length sizes an allocation.

use super::{Meaning, Part, Schema, Type, TypeId};
use crate::json::{self, Writer};
use crate::{take, take_array, varint, zigzag};

impl Schema {
    pub(crate) fn write(&self, mut data: &[u8], out: &mut Writer) -> Result<(), String> {
        // Confluent's serializers write a value of this schema without its length.
        if matches!(self.types[self.root], Type::Bytes(None, Meaning::None)) {
            return out.bytes(data);
        }
        self.value(self.root, &mut data, out)?;
        if data.is_empty() { Ok(()) } else { Err("the data goes on after its last value".to_owned()) }
    }

    fn value(&self, id: TypeId, data: &mut &[u8], out: &mut Writer) -> Result<(), String> {
        match &self.types[id] {
            Type::Null => out.null(),
            Type::Boolean => match take_array(data)? {
                [byte @ (0 | 1)] => out.value(byte == 1),
                _ => Err("a boolean is neither 0 nor 1".to_owned()),
            },
            Type::Integer => out.value(long(data)?),
            Type::Time(part, unit) => {
                let count = long(data)?;
                match time(*part, i128::from(count) * unit) {
                    Some(text) => out.value(text),
                    None => out.value(count),
                }
            }
            Type::Float => out.float(f32::from_le_bytes(take_array(data)?)),
            Type::Double => out.float(f64::from_le_bytes(take_array(data)?)),
            Type::String => out.value(json::utf8(sized(data)?)?),
            Type::Bytes(size, meaning) => {
                let mut bytes = match size {
                    Some(size) => take(data, *size)?,
                    None => sized(data)?,
                };
                match meaning {
                    Meaning::None => out.bytes(bytes),
                    Meaning::Decimal { scale } => out.decimal(bytes, *scale),
                    Meaning::BigDecimal => out.decimal(sized(&mut bytes)?, long(&mut bytes)?),
                }
            }
            Type::Enum(symbols) => out.value(chosen(symbols, data)?),
            Type::Union(branches) => self.value(*chosen(branches, data)?, data, out),
            Type::Array(items) => out.array(|out| blocks(data, |data| self.value(*items, data, out))),
            Type::Map(values) => out.object(|out| {
                blocks(data, |data| {
                    out.key(json::utf8(sized(data)?)?)?;
                    self.value(*values, data, out)
                })
            }),
            Type::Record(fields) => out.object(|out| {
                fields.iter().try_for_each(|(name, id)| {
                    out.key(name)?;
                    self.value(*id, data, out)
                })
            }),
        }
    }
}

fn long(data: &mut &[u8]) -> Result<i64, String> {
    varint(data).map(zigzag)
}

fn sized<'a>(data: &mut &'a [u8]) -> Result<&'a [u8], String> {
    let size = usize::try_from(long(data)?).map_err(|_| "a length is negative")?;
    take(data, size)
}

fn chosen<'a, T>(all: &'a [T], data: &mut &[u8]) -> Result<&'a T, String> {
    let found = usize::try_from(long(data)?).ok().and_then(|index| all.get(index));
    Ok(found.ok_or("the index of a union or an enum is out of range")?)
}

/// The items of an array or a map.
fn blocks(data: &mut &[u8], mut item: impl FnMut(&mut &[u8]) -> Result<(), String>) -> Result<(), String> {
    loop {
        let count = long(data)?;
        match count {
            0 => return Ok(()),
            // The size of the block follows.
            ..0 => _ = long(data)?,
            _ => {}
        }
        (0..count.unsigned_abs()).try_for_each(|_| item(data))?;
    }
}

/// `None` if the number is out of range.
fn time(part: Part, nanoseconds: i128) -> Option<String> {
    let text = json::time(nanoseconds)?;
    let local = text.trim_end_matches('Z');
    let shown = match part {
        Part::Date => local.split_once('T')?.0,
        Part::TimeOfDay => local.strip_prefix("1970-01-01T")?,
        Part::Local => local,
        Part::Instant => &text,
    };
    Some(shown.to_owned())
}
