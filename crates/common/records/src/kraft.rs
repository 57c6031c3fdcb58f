//! The records of `__cluster_metadata`, the log of Kafka's KRaft controllers: topics, partitions,
//! settings, ACLs and users.
//!
//! A record has no key. Its value is three unsigned varints (frame version, record type, schema version) and
//! a flexible struct. The schemas are in `metadata/src/main/resources/common/metadata` of Kafka's source.

use milepost_model::{PartitionIndex, TopicId};

use crate::DecodeError;
use crate::bytes::{Format, Reader};
use crate::metadata::{Acl, ScramCredential, ScramUser};

const FRAME_VERSION: u32 = 1;

const TOPIC: u32 = 2;
const PARTITION: u32 = 3;
const CONFIG: u32 = 4;
const REMOVE_TOPIC: u32 = 9;
const SCRAM_CREDENTIAL: u32 = 11;
const ACL: u32 = 18;
const REMOVE_ACL: u32 = 19;
const REMOVE_SCRAM_CREDENTIAL: u32 = 22;
const BEGIN_TRANSACTION: u32 = 23;
const END_TRANSACTION: u32 = 24;
const ABORT_TRANSACTION: u32 = 25;

/// The resource types of a setting, as in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

/// The id by which a later record removes an ACL.
pub type AclId = [u8; 16];

/// A record of Kafka's metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// The topic with this name and id was created.
    Topic(&'a str, TopicId),
    /// The topic with this id got a partition.
    Partition(TopicId, PartitionIndex),
    /// The topic was deleted, together with its settings.
    RemoveTopic(TopicId),
    /// A setting of a topic.
    TopicConfig(Config<'a>),
    /// A setting of a broker, or of all brokers if the resource is empty.
    BrokerConfig(Config<'a>),
    /// An ACL was created.
    Acl(AclId, Acl<'a>),
    /// An ACL was deleted.
    RemoveAcl(AclId),
    /// A user has a new password.
    ScramCredential(ScramCredential<'a>),
    /// A user has lost the password of one mechanism.
    RemoveScramCredential(ScramUser<'a>),
    /// The following records count only once [`Record::EndTransaction`] follows.
    BeginTransaction,
    /// The records of the transaction count.
    EndTransaction,
    /// The records of the transaction do not count.
    AbortTransaction,
    /// A record about something else, such as a broker or a group's settings.
    Other,
}

/// A change of one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config<'a> {
    /// The name of the topic, or the id of the broker.
    pub resource: &'a str,
    /// The name of the setting.
    pub name: &'a str,
    /// `None` removes the setting.
    pub value: Option<&'a str>,
}

impl<'a> Record<'a> {
    /// Decodes the value of a record.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed, or a record that matters has a newer version.
    pub fn decode(value: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(value);
        if reader.unsigned_varint("the frame version")? != FRAME_VERSION {
            return Err(DecodeError::InvalidValue("the frame version"));
        }
        let read_fields = match reader.unsigned_varint("the record type")? {
            TOPIC => topic,
            CONFIG => config,
            REMOVE_TOPIC => remove_topic,
            SCRAM_CREDENTIAL => scram_credential,
            ACL => acl,
            REMOVE_ACL => remove_acl,
            REMOVE_SCRAM_CREDENTIAL => remove_scram_credential,
            PARTITION => return partition(&mut reader),
            BEGIN_TRANSACTION => return Ok(Self::BeginTransaction),
            END_TRANSACTION => return Ok(Self::EndTransaction),
            ABORT_TRANSACTION => return Ok(Self::AbortTransaction),
            _ => return Ok(Self::Other),
        };

        let version = reader.unsigned_varint("the version")?;
        if version != 0 {
            let version = i16::try_from(version).unwrap_or(i16::MAX);
            return Err(DecodeError::UnsupportedVersion { record: "Kafka's metadata record", version });
        }
        let record = read_fields(&mut reader)?;
        reader.unknown_tagged_fields()?;
        reader.finish()?;
        Ok(record)
    }
}

fn topic<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    let name = reader.string(Format::Flexible, "topic name")?;
    Ok(Record::Topic(name, TopicId(reader.array("topic id")?)))
}

/// Reads only the first fields, which all versions have.
fn partition<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    reader.unsigned_varint("the version")?;
    let index = PartitionIndex(reader.i32("partition")?);
    Ok(Record::Partition(TopicId(reader.array("topic id")?), index))
}

fn remove_topic<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    Ok(Record::RemoveTopic(TopicId(reader.array("topic id")?)))
}

fn config<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    let resource_type = reader.i8("resource type")?;
    let config = Config {
        resource: reader.string(Format::Flexible, "resource name")?,
        name: reader.string(Format::Flexible, "setting name")?,
        value: reader.nullable_string(Format::Flexible, "setting value")?,
    };
    Ok(match resource_type {
        TOPIC_RESOURCE => Record::TopicConfig(config),
        BROKER_RESOURCE => Record::BrokerConfig(config),
        _ => Record::Other,
    })
}

fn acl<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    let id = reader.array("ACL id")?;
    let acl = Acl {
        resource_type: reader.i8("resource type")?,
        resource_name: reader.string(Format::Flexible, "resource name")?,
        pattern_type: reader.i8("pattern type")?,
        principal: reader.string(Format::Flexible, "principal")?,
        host: reader.string(Format::Flexible, "host")?,
        operation: reader.i8("operation")?,
        permission: reader.i8("permission")?,
    };
    Ok(Record::Acl(id, acl))
}

fn remove_acl<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    Ok(Record::RemoveAcl(reader.array("ACL id")?))
}

fn scram_credential<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    Ok(Record::ScramCredential(ScramCredential {
        of: ScramUser::decode(reader)?,
        salt: reader.byte_string(Format::Flexible, "salt")?,
        stored_key: reader.byte_string(Format::Flexible, "stored key")?,
        server_key: reader.byte_string(Format::Flexible, "server key")?,
        iterations: reader.i32("iterations")?,
    }))
}

fn remove_scram_credential<'a>(reader: &mut Reader<'a>) -> Result<Record<'a>, DecodeError> {
    Ok(Record::RemoveScramCredential(ScramUser::decode(reader)?))
}
