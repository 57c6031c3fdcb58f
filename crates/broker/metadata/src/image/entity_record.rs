//! Converts the client entities of quotas to and from their form in a record.

use milepost_records::metadata as records;

use super::{ClientEntity, EntityName};

impl ClientEntity {
    pub(super) fn as_record(&self) -> records::ClientEntity<'_> {
        records::ClientEntity {
            user: self.user.as_ref().map(EntityName::as_record),
            client_id: self.client_id.as_ref().map(EntityName::as_record),
            ip: self.ip.as_ref().map(EntityName::as_record),
        }
    }

    pub(super) fn from_record(entity: records::ClientEntity<'_>) -> Self {
        Self {
            user: entity.user.map(EntityName::from_record),
            client_id: entity.client_id.map(EntityName::from_record),
            ip: entity.ip.map(EntityName::from_record),
        }
    }
}

impl EntityName {
    fn as_record(&self) -> records::EntityName<'_> {
        match self {
            Self::Default => records::EntityName::Default,
            Self::Named(name) => records::EntityName::Named(name),
        }
    }

    fn from_record(name: records::EntityName<'_>) -> Self {
        match name {
            records::EntityName::Default => Self::Default,
            records::EntityName::Named(name) => Self::Named(name.to_owned()),
        }
    }
}
