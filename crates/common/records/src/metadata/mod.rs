//! The records of `__milepost_metadata`, our own format: topics, the cluster's id, reserved producer ids,
//! settings, users and their rights.
//!
//! The envelope is that of `__consumer_offsets`: a key is an `i16` record type and a struct, a value is an
//! `i16` schema version and a struct; big-endian. All structs are flexible (compact lengths, and a tag
//! section after each value and after each element of an array), so that a later version can add fields that
//! this one skips. Fields are listed in wire order on each type. Each record type has its own file.
//!
//! | type | record | key | value (version 0) |
//! | --- | --- | --- | --- |
//! | 1 | Topic | id | name, partition count, replication factor, internal, configs |
//! | 2 | ClusterId | - | cluster id |
//! | 3 | ProducerIdBlock | - | next producer id |
//! | 4 | GroupConfigs | group | configs |
//! | 5 | Acl | all of the ACL | - |
//! | 6 | ScramCredential | user, mechanism | iterations, salt, stored key, server key |
//! | 7 | LoginSecret | - | secret |
//! | 8 | ClientQuotas | user, client id, address | configs |
//! | 9 | BrokerConfigs | broker | configs |
//! | 10 | FormatLevel | - | level |
//! | 11 | Takeovers | - | epoch, time, server and cause of each |
//! | 12 | DeletedUser | user | - |
//!
//! A Topic tombstone deletes the topic. A GroupConfigs or BrokerConfigs tombstone removes all of these
//! settings, an Acl tombstone deletes the ACL, a ScramCredential tombstone deletes the credential, and a
//! ClientQuotas tombstone removes all limits of these clients. Type 0 is never used, so that zeroed bytes are
//! never a record.

mod acl;
mod broker_configs;
mod client_quotas;
mod cluster_id;
mod configs;
mod deleted_user;
mod format_level;
mod group_configs;
mod login_secret;
mod producer_id_block;
mod scram_credential;
mod takeovers;
mod topic;

#[cfg(test)]
mod tests;

pub use acl::Acl;
pub use broker_configs::BrokerConfigs;
pub use client_quotas::{ClientEntity, ClientQuotas, EntityName};
pub use configs::Config;
pub use group_configs::GroupConfigs;
pub use scram_credential::{ScramCredential, ScramUser};
pub use takeovers::Takeover;
pub use topic::Topic;

use milepost_model::{ProducerId, SecretBytes, TopicId};

use crate::bytes::{Reader, put_i16};
use crate::{DecodeError, EncodeError};

/// A record of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// Type 1: the complete state of a new or changed topic.
    Topic(Topic<'a>),
    /// Type 1 without a value: the topic is deleted. Its id is never reused.
    TopicDeletion(TopicId),
    /// Type 2: the id of this cluster, chosen at the first start.
    ClusterId(&'a str),
    /// Type 3: all producer ids below this one may be in use.
    ProducerIdBlock {
        /// The first id that is certainly free.
        next_producer_id: ProducerId,
    },
    /// Type 4: the complete settings of a group.
    GroupConfigs(GroupConfigs<'a>),
    /// Type 4 without a value: the group has no settings.
    GroupConfigsDeletion(&'a str),
    /// Type 9: the complete settings of a broker, or of all brokers.
    BrokerConfigs(BrokerConfigs<'a>),
    /// Type 9 without a value: there are no such settings.
    BrokerConfigsDeletion(&'a str),
    /// Type 8: the limits of these clients from here on, all of them.
    ClientQuotas(ClientQuotas<'a>),
    /// Type 8 without a value: these clients have no limits of their own.
    ClientQuotasDeletion(ClientEntity<'a>),
    /// Type 5: an ACL.
    Acl(Acl<'a>),
    /// Type 5 without a value: the ACL is deleted.
    AclDeletion(Acl<'a>),
    /// Type 6: what checks a user's password.
    ScramCredential(ScramCredential<'a>),
    /// Type 6 without a value: the user has no password for this mechanism.
    ScramCredentialDeletion(ScramUser<'a>),
    /// Type 7: random bytes that nobody else knows.
    LoginSecret(SecretBytes<'a>),
    /// Type 10: the newest formats that servers may write.
    FormatLevel(i16),
    /// Type 11: the latest takeovers, oldest first.
    Takeovers(Vec<Takeover>),
    /// Type 12: a password of this user was deleted once.
    DeletedUser(&'a str),
    /// A type of a newer version. Later records may depend on it, so a start must not skip it.
    Unknown {
        /// The type.
        record_type: i16,
    },
}

impl<'a> Record<'a> {
    /// Decodes a record of the log.
    ///
    /// # Errors
    /// [`DecodeError`] if there is no key, the version of the value is unknown, or the bytes are malformed;
    /// also for a tombstone of a type without deletions.
    pub fn decode(key: Option<&'a [u8]>, value: Option<&'a [u8]>) -> Result<Self, DecodeError> {
        let mut key = Reader::new(key.ok_or(DecodeError::MissingKey)?);
        let record = match key.i16("the record type")? {
            topic::TYPE => {
                let id = TopicId(key.array("topic id")?);
                match value {
                    None => Self::TopicDeletion(id),
                    Some(value) => Self::Topic(Topic::decode_value(id, value)?),
                }
            }
            cluster_id::TYPE => Self::ClusterId(cluster_id::decode_value(present(value)?)?),
            producer_id_block::TYPE => {
                let next_producer_id = producer_id_block::decode_value(present(value)?)?;
                Self::ProducerIdBlock { next_producer_id }
            }
            group_configs::TYPE => {
                let group = GroupConfigs::decode_key(&mut key)?;
                match value {
                    None => Self::GroupConfigsDeletion(group),
                    Some(value) => Self::GroupConfigs(GroupConfigs::decode_value(group, value)?),
                }
            }
            broker_configs::TYPE => {
                let broker = BrokerConfigs::decode_key(&mut key)?;
                match value {
                    None => Self::BrokerConfigsDeletion(broker),
                    Some(value) => Self::BrokerConfigs(BrokerConfigs::decode_value(broker, value)?),
                }
            }
            client_quotas::TYPE => {
                let entity = ClientQuotas::decode_key(&mut key)?;
                match value {
                    None => Self::ClientQuotasDeletion(entity),
                    Some(value) => Self::ClientQuotas(ClientQuotas::decode_value(entity, value)?),
                }
            }
            acl::TYPE => {
                let acl = Acl::decode_key(&mut key)?;
                match value {
                    None => Self::AclDeletion(acl),
                    Some(value) => acl::decode_value(value).map(|()| Self::Acl(acl))?,
                }
            }
            scram_credential::TYPE => {
                let user = ScramUser::decode(&mut key)?;
                match value {
                    None => Self::ScramCredentialDeletion(user),
                    Some(value) => Self::ScramCredential(ScramCredential::decode_value(user, value)?),
                }
            }
            login_secret::TYPE => {
                Self::LoginSecret(SecretBytes(login_secret::decode_value(present(value)?)?))
            }
            format_level::TYPE => Self::FormatLevel(format_level::decode_value(present(value)?)?),
            takeovers::TYPE => Self::Takeovers(takeovers::decode_value(present(value)?)?),
            deleted_user::TYPE => Self::DeletedUser(deleted_user::decode(&mut key, present(value)?)?),
            record_type => return Ok(Self::Unknown { record_type }),
        };
        key.finish()?;
        Ok(record)
    }

    /// Appends the bytes of the key.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    pub fn encode_key(&self, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match self {
            Self::Topic(Topic { id, .. }) | Self::TopicDeletion(id) => {
                put_i16(out, topic::TYPE);
                out.extend_from_slice(&id.0);
            }
            Self::ClusterId(_) => put_i16(out, cluster_id::TYPE),
            Self::ProducerIdBlock { .. } => put_i16(out, producer_id_block::TYPE),
            Self::GroupConfigs(GroupConfigs { group, .. }) | Self::GroupConfigsDeletion(group) => {
                GroupConfigs::encode_key(group, out)?;
            }
            Self::BrokerConfigs(BrokerConfigs { broker, .. }) | Self::BrokerConfigsDeletion(broker) => {
                BrokerConfigs::encode_key(broker, out)?;
            }
            Self::ClientQuotas(ClientQuotas { entity, .. }) | Self::ClientQuotasDeletion(entity) => {
                ClientQuotas::encode_key(entity, out)?;
            }
            Self::Acl(acl) | Self::AclDeletion(acl) => acl.encode_key(out)?,
            Self::ScramCredential(ScramCredential { of, .. }) | Self::ScramCredentialDeletion(of) => {
                of.encode(out)?;
            }
            Self::FormatLevel(_) => put_i16(out, format_level::TYPE),
            Self::Takeovers(_) => put_i16(out, takeovers::TYPE),
            Self::LoginSecret(_) => put_i16(out, login_secret::TYPE),
            Self::DeletedUser(user) => deleted_user::encode_key(user, out)?,
            Self::Unknown { record_type } => put_i16(out, *record_type),
        }
        Ok(())
    }

    /// Returns the bytes of the value; `None` for a tombstone and for a record of an unknown type.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    pub fn encode_value(&self) -> Result<Option<Vec<u8>>, EncodeError> {
        let mut out = Vec::new();
        match self {
            Self::TopicDeletion(_)
            | Self::GroupConfigsDeletion(_)
            | Self::BrokerConfigsDeletion(_)
            | Self::ClientQuotasDeletion(_)
            | Self::AclDeletion(_)
            | Self::ScramCredentialDeletion(_)
            | Self::Unknown { .. } => return Ok(None),
            Self::Topic(topic) => topic.encode_value(&mut out)?,
            Self::ClusterId(id) => cluster_id::encode_value(id, &mut out)?,
            Self::GroupConfigs(configs) => configs.encode_value(&mut out)?,
            Self::BrokerConfigs(configs) => configs.encode_value(&mut out)?,
            Self::ClientQuotas(quotas) => quotas.encode_value(&mut out)?,
            Self::Acl(_) => acl::encode_value(&mut out),
            Self::DeletedUser(_) => deleted_user::encode_value(&mut out),
            Self::ScramCredential(credential) => credential.encode_value(&mut out)?,
            Self::FormatLevel(level) => format_level::encode_value(*level, &mut out),
            Self::Takeovers(all) => takeovers::encode_value(all, &mut out)?,
            Self::LoginSecret(secret) => login_secret::encode_value(secret.0, &mut out)?,
            Self::ProducerIdBlock { next_producer_id } => {
                producer_id_block::encode_value(*next_producer_id, &mut out);
            }
        }
        Ok(Some(out))
    }
}

fn present(value: Option<&[u8]>) -> Result<&[u8], DecodeError> {
    value.ok_or(DecodeError::InvalidValue("a record that cannot be deleted"))
}

/// Reads the version of a value. Only version 0 exists so far.
fn read_version(reader: &mut Reader<'_>, record: &'static str) -> Result<(), DecodeError> {
    match reader.i16("the version")? {
        VERSION => Ok(()),
        version => Err(DecodeError::UnsupportedVersion { record, version }),
    }
}

const VERSION: i16 = 0;
