//! The encoding of each type of field: numbers, strings, bytes, arrays, and null.
//!
//! [`schema`](crate::schema) composes messages from these. No other module calls them.

use milepost_model::{SecretBytes, TopicId};

use crate::api::ApiKey;
use crate::error_code::ErrorCode;
use crate::errors::{DecodeError, EncodeError};
use crate::reader::Reader;
#[cfg(test)]
use crate::testing::{Random, Sketch};

/// The maximum length of a string in bytes, also in compact form. Kafka has the same limit.
const MAX_STRING_BYTES: usize = i16::MAX as usize;

/// What the encoding of a field depends on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    /// The version of the API.
    pub(crate) version: i16,
    /// Whether lengths are compact and structures end with a tag section.
    pub(crate) flexible: bool,
    /// Whether this field can be null in this version.
    pub(crate) nullable: bool,
}

impl Shape {
    /// The shape of the outermost structure.
    pub(crate) fn outermost(api: ApiKey, version: i16) -> Self {
        Self { version, flexible: api.is_flexible(version), nullable: false }
    }

    /// The shape of a field within a structure of this shape.
    pub(crate) fn field(self, nullable: bool) -> Self {
        Self { nullable, ..self }
    }

    pub(crate) fn length_len(self, plain: usize) -> usize {
        if self.flexible { 1 } else { plain }
    }
}

/// A value that is a field of a message, or a part of one.
pub(crate) trait Field<'a>: Sized {
    /// The minimum size of a value in bytes.
    fn min_len(shape: Shape) -> usize;

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError>;

    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError>;

    /// Returns the first field that this version does not have and whose value the receiver must not miss.
    /// `name` is the name of this field.
    fn lost_field(&self, _name: &'static str, _shape: Shape) -> Option<&'static str> {
        None
    }

    /// Calls `visit` with each error code in the value.
    fn for_each_error(&self, _visit: &mut dyn FnMut(ErrorCode)) {}

    /// Sets the field `throttle_time_ms`, if the structure has one. Does not search inner structures.
    fn set_throttle_time_ms(&mut self, _throttle_time_ms: i32) {}

    /// A random value that this version can encode completely.
    #[cfg(test)]
    fn arbitrary(random: &mut Random, shape: Shape) -> Self;

    /// The value in a form in which two implementations can be compared.
    #[cfg(test)]
    fn sketch(&self) -> Sketch;
}

/// A value with an encoding for null. `Option` of it is a field.
pub(crate) trait Nullable<'a>: Field<'a> {
    fn read_nullable(reader: &mut Reader<'a>, shape: Shape) -> Result<Option<Self>, DecodeError>;

    fn write_null(out: &mut Vec<u8>, shape: Shape);

    fn write_present(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        self.write(out, shape)
    }

    /// The value instead of null in a version that has no null, as in Kafka's old JoinGroup responses.
    fn write_empty(out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError>;

    fn min_len_nullable(shape: Shape) -> usize {
        Self::min_len(shape)
    }
}

impl<'a, T: Nullable<'a>> Field<'a> for Option<T> {
    fn min_len(shape: Shape) -> usize {
        if shape.nullable { T::min_len_nullable(shape) } else { T::min_len(shape) }
    }

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        if shape.nullable { T::read_nullable(reader, shape) } else { T::read(reader, shape).map(Some) }
    }

    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        match self {
            Some(value) if shape.nullable => value.write_present(out, shape),
            Some(value) => value.write(out, shape),
            None if shape.nullable => {
                T::write_null(out, shape);
                Ok(())
            }
            None => T::write_empty(out, shape),
        }
    }

    fn lost_field(&self, name: &'static str, shape: Shape) -> Option<&'static str> {
        match self {
            Some(value) => value.lost_field(name, shape),
            None => (!shape.nullable).then_some(name),
        }
    }

    fn for_each_error(&self, visit: &mut dyn FnMut(ErrorCode)) {
        if let Some(value) = self {
            value.for_each_error(visit);
        }
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, shape: Shape) -> Self {
        (!shape.nullable || random.below(3) > 0).then(|| T::arbitrary(random, shape.field(false)))
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        self.as_ref().map_or(Sketch::Empty, Field::sketch)
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl<'a> Field<'a> for $number {
            fn min_len(_shape: Shape) -> usize {
                size_of::<Self>()
            }

            fn read(reader: &mut Reader<'a>, _shape: Shape) -> Result<Self, DecodeError> {
                reader.array().map(Self::from_be_bytes)
            }

            fn write(&self, out: &mut Vec<u8>, _shape: Shape) -> Result<(), EncodeError> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }

            #[cfg(test)]
            fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
                Self::from_be_bytes(random.bytes())
            }

            #[cfg(test)]
            fn sketch(&self) -> Sketch {
                Sketch::Scalar(self.to_string())
            }
        }
    )+};
}

numbers!(i8, i16, i32, i64, u16, u32);

impl<'a> Field<'a> for f64 {
    fn min_len(_shape: Shape) -> usize {
        size_of::<Self>()
    }

    fn read(reader: &mut Reader<'a>, _shape: Shape) -> Result<Self, DecodeError> {
        reader.array().map(Self::from_be_bytes)
    }

    fn write(&self, out: &mut Vec<u8>, _shape: Shape) -> Result<(), EncodeError> {
        out.extend_from_slice(&self.to_be_bytes());
        Ok(())
    }

    /// A number that stays the same when it is printed and parsed.
    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        Self::from(i32::from_be_bytes(random.bytes())) / 8.0
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::Scalar(format!("{self:?}"))
    }
}

impl<'a> Field<'a> for bool {
    fn min_len(_shape: Shape) -> usize {
        1
    }

    fn read(reader: &mut Reader<'a>, _shape: Shape) -> Result<Self, DecodeError> {
        reader.array().map(|[byte]| byte != 0)
    }

    fn write(&self, out: &mut Vec<u8>, _shape: Shape) -> Result<(), EncodeError> {
        out.push(u8::from(*self));
        Ok(())
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        random.below(2) == 1
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::Scalar(self.to_string())
    }
}

impl<'a> Field<'a> for TopicId {
    fn min_len(_shape: Shape) -> usize {
        size_of::<Self>()
    }

    fn read(reader: &mut Reader<'a>, _shape: Shape) -> Result<Self, DecodeError> {
        reader.array().map(Self)
    }

    fn write(&self, out: &mut Vec<u8>, _shape: Shape) -> Result<(), EncodeError> {
        out.extend_from_slice(&self.0);
        Ok(())
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        Self(random.bytes())
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::Scalar(self.0.iter().map(|byte| format!("{byte:02x}")).collect())
    }
}

impl<'a> Field<'a> for ErrorCode {
    fn min_len(_shape: Shape) -> usize {
        size_of::<i16>()
    }

    fn read(reader: &mut Reader<'a>, _shape: Shape) -> Result<Self, DecodeError> {
        reader.i16().map(Self::from_code)
    }

    fn write(&self, out: &mut Vec<u8>, _shape: Shape) -> Result<(), EncodeError> {
        out.extend_from_slice(&self.code().to_be_bytes());
        Ok(())
    }

    fn for_each_error(&self, visit: &mut dyn FnMut(ErrorCode)) {
        if self.is_error() {
            visit(*self);
        }
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        Self::ALL[random.below(Self::ALL.len())]
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::Scalar(self.code().to_string())
    }
}

impl<'a> Field<'a> for &'a str {
    fn min_len(shape: Shape) -> usize {
        shape.length_len(size_of::<i16>())
    }

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        Self::read_nullable(reader, shape)?.ok_or(DecodeError::UnexpectedNull)
    }

    #[inline]
    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        let length = i16::try_from(self.len()).map_err(|_| EncodeError::StringTooLong)?;
        if shape.flexible {
            write_compact_length(out, self.len())?;
        } else {
            out.extend_from_slice(&length.to_be_bytes());
        }
        // The metadata of nearly every committed offset is empty, and a copy of nothing still costs a call.
        if !self.is_empty() {
            out.extend_from_slice(self.as_bytes());
        }
        Ok(())
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        random.text()
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::text(format!("{self:?}"))
    }
}

impl<'a> Nullable<'a> for &'a str {
    fn read_nullable(reader: &mut Reader<'a>, shape: Shape) -> Result<Option<Self>, DecodeError> {
        let length = if shape.flexible {
            reader.compact_length()?
        } else {
            Reader::plain_length(reader.i16()?.into())?
        };
        let Some(length) = length else { return Ok(None) };
        if length == 0 {
            // Such as the metadata of nearly every committed offset.
            return Ok(Some(""));
        }
        if length > MAX_STRING_BYTES {
            return Err(DecodeError::StringTooLong);
        }
        reader.names_bytes += length;
        std::str::from_utf8(reader.take(length)?).map(Some).map_err(|_| DecodeError::InvalidUtf8)
    }

    fn write_null(out: &mut Vec<u8>, shape: Shape) {
        if shape.flexible {
            out.push(0);
        } else {
            out.extend_from_slice(&(-1_i16).to_be_bytes());
        }
    }

    fn write_empty(out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        "".write(out, shape)
    }
}

/// Bytes and record batches, which have the same encoding.
impl<'a> Field<'a> for &'a [u8] {
    fn min_len(shape: Shape) -> usize {
        shape.length_len(size_of::<i32>())
    }

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        Self::read_nullable(reader, shape)?.ok_or(DecodeError::UnexpectedNull)
    }

    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        write_length(out, self.len(), shape)?;
        out.extend_from_slice(self);
        Ok(())
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, _shape: Shape) -> Self {
        random.text().as_bytes()
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        Sketch::text(format!("{:?}", bytes::Bytes::copy_from_slice(self)))
    }
}

impl<'a> Field<'a> for SecretBytes<'a> {
    fn min_len(shape: Shape) -> usize {
        <&[u8]>::min_len(shape)
    }

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        Field::read(reader, shape).map(Self)
    }

    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        self.0.write(out, shape)
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, shape: Shape) -> Self {
        Self(Field::arbitrary(random, shape))
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        self.0.sketch()
    }
}

impl<'a> Nullable<'a> for &'a [u8] {
    fn read_nullable(reader: &mut Reader<'a>, shape: Shape) -> Result<Option<Self>, DecodeError> {
        read_length(reader, shape)?.map(|length| reader.take(length)).transpose()
    }

    fn write_null(out: &mut Vec<u8>, shape: Shape) {
        write_null_length(out, shape);
    }

    fn write_empty(out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        write_length(out, 0, shape)
    }
}

impl<'a, T: Field<'a>> Field<'a> for Vec<T> {
    fn min_len(shape: Shape) -> usize {
        shape.length_len(size_of::<i32>())
    }

    fn read(reader: &mut Reader<'a>, shape: Shape) -> Result<Self, DecodeError> {
        Self::read_nullable(reader, shape)?.ok_or(DecodeError::UnexpectedNull)
    }

    fn write(&self, out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        write_length(out, self.len(), shape)?;
        let element_shape = shape.field(false);
        let start = out.len();
        self.iter().try_for_each(|element| element.write(out, element_shape))?;
        if milepost_model::IS_DEVELOPMENT_BUILD {
            assert!(out.len() - start >= self.len() * T::min_len(element_shape), "min_len is not the least");
        }
        Ok(())
    }

    fn lost_field(&self, name: &'static str, shape: Shape) -> Option<&'static str> {
        self.iter().find_map(|element| element.lost_field(name, shape.field(false)))
    }

    fn for_each_error(&self, visit: &mut dyn FnMut(ErrorCode)) {
        for element in self.iter() {
            element.for_each_error(visit);
        }
    }

    #[cfg(test)]
    fn arbitrary(random: &mut Random, shape: Shape) -> Self {
        (0..random.below(4)).map(|_| T::arbitrary(random, shape.field(false))).collect()
    }

    #[cfg(test)]
    fn sketch(&self) -> Sketch {
        if self.is_empty() { Sketch::Empty } else { Sketch::Array(self.iter().map(Field::sketch).collect()) }
    }
}

impl<'a, T: Field<'a>> Nullable<'a> for Vec<T> {
    fn read_nullable(reader: &mut Reader<'a>, shape: Shape) -> Result<Option<Self>, DecodeError> {
        let Some(count) = read_length(reader, shape)? else { return Ok(None) };
        let element = shape.field(false);
        if count > reader.remaining() / T::min_len(element).max(1) {
            return Err(DecodeError::ArrayTooLong);
        }
        reader.reserve_elements(count)?;
        let names_bytes = reader.names_bytes;
        // Elements may need about twenty times as much memory as their bytes. So the first allocation never
        // exceeds the number of bytes that are left, or one element. It grows only as elements are decoded.
        let room = (reader.remaining() / size_of::<T>().max(1)).max(1);
        let mut elements = Self::with_capacity(count.min(room));
        for read in 0..count {
            if read == elements.capacity() {
                elements.reserve_exact((count - read).min(read.max(4)));
            }
            elements.push(T::read(reader, element)?);
            reader.names_bytes = names_bytes;
        }
        Ok(Some(elements))
    }

    fn write_null(out: &mut Vec<u8>, shape: Shape) {
        write_null_length(out, shape);
    }

    fn write_empty(out: &mut Vec<u8>, shape: Shape) -> Result<(), EncodeError> {
        write_length(out, 0, shape)
    }
}

fn read_length(reader: &mut Reader<'_>, shape: Shape) -> Result<Option<usize>, DecodeError> {
    if shape.flexible { reader.compact_length() } else { Reader::plain_length(reader.i32()?) }
}

pub(crate) fn write_length(out: &mut Vec<u8>, length: usize, shape: Shape) -> Result<(), EncodeError> {
    if shape.flexible {
        write_compact_length(out, length)
    } else {
        let length = i32::try_from(length).map_err(|_| EncodeError::TooLarge)?;
        out.extend_from_slice(&length.to_be_bytes());
        Ok(())
    }
}

fn write_null_length(out: &mut Vec<u8>, shape: Shape) {
    if shape.flexible {
        out.push(0);
    } else {
        out.extend_from_slice(&(-1_i32).to_be_bytes());
    }
}

fn write_compact_length(out: &mut Vec<u8>, length: usize) -> Result<(), EncodeError> {
    let length = i32::try_from(length).map_err(|_| EncodeError::TooLarge)?;
    write_unsigned_varint(out, length.unsigned_abs() + 1);
    Ok(())
}

pub(crate) fn write_unsigned_varint(out: &mut Vec<u8>, mut value: u32) {
    while value >= 0x80 {
        out.push((value & 0x7f) as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// The tag section of a structure that is being encoded.
#[derive(Default)]
pub(crate) struct TaggedFields {
    count: u32,
    fields: Vec<u8>,
}

impl TaggedFields {
    /// Adds a field. Tags must come in ascending order.
    pub(crate) fn add<'a>(
        &mut self,
        tag: u32,
        field: &impl Field<'a>,
        shape: Shape,
    ) -> Result<(), EncodeError> {
        let mut value = Vec::new();
        field.write(&mut value, shape)?;
        self.count += 1;
        write_unsigned_varint(&mut self.fields, tag);
        write_unsigned_varint(
            &mut self.fields,
            u32::try_from(value.len()).map_err(|_| EncodeError::TooLarge)?,
        );
        self.fields.extend_from_slice(&value);
        Ok(())
    }

    #[inline]
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        if self.count == 0 {
            return out.push(0);
        }
        write_unsigned_varint(out, self.count);
        out.extend_from_slice(&self.fields);
    }
}

/// Decodes the byte before a structure that can be null.
pub(crate) fn read_presence(reader: &mut Reader<'_>) -> Result<bool, DecodeError> {
    let [presence] = reader.array()?;
    Ok(i8::from_be_bytes([presence]) >= 0)
}

/// Encodes the byte before a structure that can be null.
pub(crate) fn write_presence(out: &mut Vec<u8>, present: bool) {
    out.push(if present { 1 } else { (-1_i8).to_be_bytes()[0] });
}
