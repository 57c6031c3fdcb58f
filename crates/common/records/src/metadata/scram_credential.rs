//! Type 6: what checks a user's password with SCRAM. Key: user (string), mechanism (`i8`: 1 SCRAM-SHA-256, 2
//! SCRAM-SHA-512). Value version 0: iterations (`i32`), salt, stored key, server key (bytes each).

use std::fmt;

use super::{VERSION, read_version};
use crate::bytes::{Format, Reader, put_i16, put_i32, put_nullable_bytes, put_string, put_unsigned_varint};
use crate::{DecodeError, EncodeError};

pub(super) const TYPE: i16 = 6;

/// The numbers of the mechanisms, as in Kafka's requests.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;

/// A user and a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramUser<'a> {
    /// The name.
    pub user: &'a str,
    /// 1 is SCRAM-SHA-256, 2 SCRAM-SHA-512.
    pub mechanism: i8,
}

/// What checks the password of a user. The keys are not printed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ScramCredential<'a> {
    /// Whose password it checks.
    pub of: ScramUser<'a>,
    /// How often the password was hashed.
    pub iterations: i32,
    /// What was added to the password.
    pub salt: &'a [u8],
    /// Checks the client's proof.
    pub stored_key: &'a [u8],
    /// Creates the server's proof.
    pub server_key: &'a [u8],
}

impl fmt::Debug for ScramCredential<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramCredential").field("of", &self.of).finish_non_exhaustive()
    }
}

impl<'a> ScramUser<'a> {
    pub(crate) fn decode(key: &mut Reader<'a>) -> Result<Self, DecodeError> {
        let user = key.string(Format::Flexible, "user")?;
        let mechanism = key.i8("mechanism")?;
        if !MECHANISMS.contains(&mechanism) {
            return Err(DecodeError::InvalidValue("mechanism"));
        }
        Ok(Self { user, mechanism })
    }

    pub(super) fn encode(self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        put_i16(out, TYPE);
        put_string(out, Format::Flexible, self.user, "user")?;
        out.extend_from_slice(&self.mechanism.to_be_bytes());
        Ok(())
    }
}

impl<'a> ScramCredential<'a> {
    pub(super) fn decode_value(of: ScramUser<'a>, value: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(value);
        read_version(&mut reader, "ScramCredential")?;
        let credential = Self {
            of,
            iterations: reader.i32("iterations")?,
            salt: reader.byte_string(Format::Flexible, "salt")?,
            stored_key: reader.byte_string(Format::Flexible, "stored key")?,
            server_key: reader.byte_string(Format::Flexible, "server key")?,
        };
        reader.unknown_tagged_fields()?;
        reader.finish()?;
        Ok(credential)
    }

    pub(super) fn encode_value(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        put_i16(out, VERSION);
        put_i32(out, self.iterations);
        put_nullable_bytes(out, Format::Flexible, Some(self.salt), "salt")?;
        put_nullable_bytes(out, Format::Flexible, Some(self.stored_key), "stored key")?;
        put_nullable_bytes(out, Format::Flexible, Some(self.server_key), "server key")?;
        put_unsigned_varint(out, 0);
        Ok(())
    }
}
