//! Type 1: a topic, by its id.

use milepost_model::TopicId;

use super::{Config, VERSION, configs, read_version};
use crate::bytes::{Format, Reader, Tag, put_i16, put_i32, put_string, put_unsigned_varint};
use crate::{DecodeError, EncodeError};

pub(super) const TYPE: i16 = 1;
const FACTOR_REQUESTED_TAG: u32 = 0;

/// A topic.
///
/// Key: id (16 bytes). Value version 0: name (string), partition count (`i32`), replication factor (`i16`),
/// internal (`i8`, 0 or 1), configs (array of key (string), value (string)). The empty tagged field 0 says
/// that a client has requested the factor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic<'a> {
    /// Its identity.
    pub id: TopicId,
    /// Its name.
    pub name: &'a str,
    /// The number of its partitions, at least 1.
    pub partition_count: i32,
    /// The number of replicas. It means nothing unless a client has requested it.
    pub replication_factor: i16,
    /// Whether a client has requested the factor. A record without this flag has 1 for every topic.
    pub is_factor_requested: bool,
    /// Whether only the server writes to it (`__consumer_offsets`).
    pub is_internal: bool,
    /// The settings of this topic, ordered by name.
    pub configs: Vec<Config<'a>>,
}

impl<'a> Topic<'a> {
    pub(super) fn decode_value(id: TopicId, value: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(value);
        read_version(&mut reader, "Topic")?;
        let name = reader.string(Format::Flexible, "name")?;
        let partition_count = reader.i32("partition count")?;
        if partition_count < 1 {
            return Err(DecodeError::InvalidValue("partition count"));
        }
        let replication_factor = reader.i16("replication factor")?;
        let is_internal = match reader.i8("internal")? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::InvalidValue("internal")),
        };
        let configs = configs::read(&mut reader)?;
        let mut is_factor_requested = false;
        reader.tagged_fields(|tag, _| {
            if tag != FACTOR_REQUESTED_TAG {
                return Ok(Tag::Unknown);
            }
            is_factor_requested = true;
            Ok(Tag::Known)
        })?;
        reader.finish()?;
        Ok(Self { id, name, partition_count, replication_factor, is_factor_requested, is_internal, configs })
    }

    pub(super) fn encode_value(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        put_i16(out, VERSION);
        put_string(out, Format::Flexible, self.name, "name")?;
        put_i32(out, self.partition_count);
        put_i16(out, self.replication_factor);
        out.push(u8::from(self.is_internal));
        configs::put(out, &self.configs)?;
        if self.is_factor_requested {
            // One tagged field follows, with a size of 0.
            put_unsigned_varint(out, 1);
            put_unsigned_varint(out, FACTOR_REQUESTED_TAG);
            put_unsigned_varint(out, 0);
            return Ok(());
        }
        put_unsigned_varint(out, 0);
        Ok(())
    }
}
