//! Type 12: a user from whom a password was deleted. Key: user (string). Value version 0: nothing more.

use super::{VERSION, read_version};
use crate::bytes::{Format, Reader, put_i16, put_string, put_unsigned_varint};
use crate::{DecodeError, EncodeError};

pub(super) const TYPE: i16 = 12;

pub(super) fn decode<'a>(key: &mut Reader<'a>, value: &[u8]) -> Result<&'a str, DecodeError> {
    let mut reader = Reader::new(value);
    read_version(&mut reader, "DeletedUser")?;
    reader.unknown_tagged_fields()?;
    reader.finish()?;
    key.string(Format::Flexible, "user")
}

pub(super) fn encode_key(user: &str, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    put_i16(out, TYPE);
    put_string(out, Format::Flexible, user, "user")
}

pub(super) fn encode_value(out: &mut Vec<u8>) {
    put_i16(out, VERSION);
    put_unsigned_varint(out, 0);
}
