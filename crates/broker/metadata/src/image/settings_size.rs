//! About how much memory the settings of groups, the limits of clients and the credentials of users take in
//! the whole server.

use std::collections::BTreeMap;

use super::{ClientQuotas, EntityName, GroupConfigs, MetadataImage, MetadataRecord};
use crate::ScramCredential;

/// The settings of a group or of some clients in all tables, beside names and values.
const SET_BYTES: usize = 1_000;
/// A credential in all tables, beside its name and its salt.
const CREDENTIAL_BYTES: usize = 650;
/// The name of a deleted user in all tables, beside its bytes.
const DELETED_USER_BYTES: usize = 100;
/// How many copies of a name the tables keep.
const NAME_COPIES: usize = 4;

impl MetadataImage {
    /// The size of the entry that a record replaces, and of the one that it sets. Both are 0 for other kinds
    /// of records.
    pub(crate) fn settings_sizes(&self, record: &MetadataRecord) -> (usize, usize) {
        let credential = |user: &str, mechanism: i8| {
            let present = self.credentials.scram_of(user).find(|present| present.mechanism == mechanism);
            present.map_or(0, |present| credential_bytes(present))
        };
        match record {
            MetadataRecord::GroupConfigs(set) => (
                self.groups.get(&set.group).map_or(0, |present| group_configs_bytes(present)),
                group_configs_bytes(set),
            ),
            MetadataRecord::ClientQuotas(set) => {
                (self.quotas.get(&set.entity).map_or(0, |present| quotas_bytes(present)), quotas_bytes(set))
            }
            MetadataRecord::ScramCredential(new) => {
                (credential(&new.user, new.mechanism), credential_bytes(new))
            }
            MetadataRecord::ScramCredentialDeletion { user, mechanism } => (credential(user, *mechanism), 0),
            MetadataRecord::DeletedUser(user) if !self.credentials.was_deleted(user) => {
                (0, deleted_user_bytes(user))
            }
            _ => (0, 0),
        }
    }
}

fn group_configs_bytes(set: &GroupConfigs) -> usize {
    value_set_bytes(set.group.len(), &set.configs)
}

fn quotas_bytes(set: &ClientQuotas) -> usize {
    let parts = [&set.entity.user, &set.entity.client_id, &set.entity.ip].into_iter().flatten();
    let names = parts.map(|part| match part {
        EntityName::Default => 0,
        EntityName::Named(name) => name.len(),
    });
    value_set_bytes(names.sum(), &set.limits)
}

/// An empty set is not stored.
fn value_set_bytes(name_bytes: usize, values: &BTreeMap<String, String>) -> usize {
    let values_bytes: usize = values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if values.is_empty() { 0 } else { SET_BYTES + NAME_COPIES * name_bytes + values_bytes }
}

fn credential_bytes(credential: &ScramCredential) -> usize {
    CREDENTIAL_BYTES + NAME_COPIES * credential.user.len() + credential.salt.len()
}

pub(super) fn deleted_user_bytes(user: &str) -> usize {
    DELETED_USER_BYTES + NAME_COPIES * user.len()
}
