//! Takes records back, for a proposal that is refused after they were replayed. That costs as much as the
//! records, whatever the size of the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_model::{ProducerId, Secret, TopicId};

use super::settings_size::deleted_user_bytes;
use super::{BrokerConfigs, ClientQuotas, GroupConfigs, MetadataImage, MetadataRecord, Topic};

/// The part of an image that a record changes, as it was before.
#[derive(Debug)]
pub(crate) enum Undo {
    /// Replaying this record restores it.
    Replay(MetadataRecord),
    Topic(TopicId, Option<Arc<Topic>>),
    ClusterId(Option<String>),
    NextProducerId(ProducerId),
    LoginSecret(Option<Secret>),
    FormatLevel(i16),
    /// The name that becomes that of a deleted user; `None` if it is one already.
    DeletedUser(Option<String>),
}

impl MetadataImage {
    /// What takes a record back. Call this before its replay. It shares the present entries, because the log
    /// compares them by address.
    pub(crate) fn undo_of(&self, record: &MetadataRecord) -> Undo {
        let topic = |id: TopicId| Undo::Topic(id, self.topics.get(&id).cloned());
        let credential = |user: &str, mechanism: i8| {
            let present = self.credentials.scram_of(user).find(|it| it.mechanism == mechanism).cloned();
            let deletion = || MetadataRecord::ScramCredentialDeletion { user: user.to_owned(), mechanism };
            Undo::Replay(present.map_or_else(deletion, MetadataRecord::ScramCredential))
        };
        match record {
            MetadataRecord::Topic(new) => topic(new.id),
            MetadataRecord::TopicDeletion(id) => topic(*id),
            MetadataRecord::ClusterId(_) => Undo::ClusterId(self.cluster_id.clone()),
            MetadataRecord::ProducerIdBlock { .. } => Undo::NextProducerId(self.next_producer_id),
            MetadataRecord::GroupConfigs(set) => {
                let none = || Arc::new(GroupConfigs { group: set.group.clone(), configs: BTreeMap::new() });
                Undo::Replay(MetadataRecord::GroupConfigs(
                    self.groups.get(&set.group).map_or_else(none, Arc::clone),
                ))
            }
            MetadataRecord::BrokerConfigs(set) => {
                let none =
                    || Arc::new(BrokerConfigs { broker: set.broker.clone(), configs: BTreeMap::new() });
                Undo::Replay(MetadataRecord::BrokerConfigs(
                    self.brokers.get(&set.broker).map_or_else(none, Arc::clone),
                ))
            }
            MetadataRecord::ClientQuotas(set) => {
                let none = || Arc::new(ClientQuotas { entity: set.entity.clone(), limits: BTreeMap::new() });
                Undo::Replay(MetadataRecord::ClientQuotas(
                    self.quotas.get(&set.entity).map_or_else(none, Arc::clone),
                ))
            }
            MetadataRecord::Acl(acl) | MetadataRecord::AclDeletion(acl) => {
                let present =
                    if self.acls.contains(acl) { MetadataRecord::Acl } else { MetadataRecord::AclDeletion };
                Undo::Replay(present(Arc::clone(acl)))
            }
            MetadataRecord::ScramCredential(new) => credential(&new.user, new.mechanism),
            MetadataRecord::ScramCredentialDeletion { user, mechanism } => credential(user, *mechanism),
            MetadataRecord::DeletedUser(user) if self.credentials.was_deleted(user) => {
                Undo::DeletedUser(None)
            }
            MetadataRecord::DeletedUser(user) => Undo::DeletedUser(Some(user.clone())),
            MetadataRecord::LoginSecret(_) => Undo::LoginSecret(self.credentials.secret.clone()),
            MetadataRecord::FormatLevel(_) => Undo::FormatLevel(self.format_level),
            MetadataRecord::Takeovers(_) => Undo::Replay(MetadataRecord::Takeovers(self.takeovers.clone())),
        }
    }

    /// Takes the last record back.
    pub(crate) fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Replay(record) => _ = self.replay(&record).expect("the image had this state before"),
            Undo::Topic(id, before) => {
                // Without the deletion, the topic could not lose partitions.
                self.undo(Undo::Replay(MetadataRecord::TopicDeletion(id)));
                if let Some(topic) = before {
                    self.undo(Undo::Replay(MetadataRecord::Topic(topic)));
                }
            }
            Undo::DeletedUser(None) => {}
            Undo::DeletedUser(Some(user)) => {
                self.credentials.deleted.remove(&user);
                self.settings_bytes -= deleted_user_bytes(&user);
            }
            Undo::ClusterId(id) => self.cluster_id = id,
            Undo::NextProducerId(id) => self.next_producer_id = id,
            Undo::LoginSecret(secret) => self.credentials.secret = secret,
            Undo::FormatLevel(level) => self.format_level = level,
        }
    }
}
