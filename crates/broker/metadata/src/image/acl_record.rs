//! ACLs as records.

use milepost_access::{Acl, AclOperation, PatternType, Permission, ResourceType};
use milepost_records::{DecodeError, metadata as records};

pub(super) fn from_acl(acl: &Acl) -> records::Acl<'_> {
    records::Acl {
        resource_type: acl.resource_type as i8,
        pattern_type: acl.pattern_type as i8,
        operation: acl.operation.code(),
        permission: acl.permission as i8,
        resource_name: &acl.name,
        principal: &acl.principal,
        host: &acl.host,
    }
}

/// An unknown number means that a newer version wrote the record. A start must not ignore a rule.
pub(super) fn read(record: &records::Acl<'_>) -> Result<Acl, DecodeError> {
    Ok(Acl {
        resource_type: ResourceType::from_code(record.resource_type)
            .ok_or(DecodeError::InvalidValue("resource type"))?,
        name: record.resource_name.to_owned(),
        pattern_type: PatternType::from_code(record.pattern_type)
            .ok_or(DecodeError::InvalidValue("pattern type"))?,
        principal: record.principal.to_owned(),
        host: record.host.to_owned(),
        operation: AclOperation::from_code(record.operation).ok_or(DecodeError::InvalidValue("operation"))?,
        permission: Permission::from_code(record.permission)
            .ok_or(DecodeError::InvalidValue("permission"))?,
    })
}
