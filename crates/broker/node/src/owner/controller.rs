//! How handlers change the metadata. A change exists once its record is durable. Without an ownership every
//! change is refused with NOT_CONTROLLER.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_access::Acl;
use milepost_config::random::{self, Random};
use milepost_log::LogSet;
use milepost_metadata::{
    BrokerConfigs, ClientQuotas, DELETED_USERS_LEVEL, GroupConfigs, MetadataLog, MetadataRecord,
    ProposeError, Topic,
};
use milepost_model::{Now, Offset, TopicId};
use milepost_wire::ErrorCode;

use super::metadata::check_not_changing;
use crate::access::{ClusterPermit, DeletionPermit, GroupPermit, NewTopicPermit, PermittedTopic};
use crate::cluster::roster;
use crate::errors::{self, Refusal};
use crate::owner::memory::{Memory, MemoryLog};
use crate::owner::settings::LiveSettings;
use crate::topics::{self, TRANSACTIONS_TOPIC};

/// The partitions and settings of a topic to be created.
#[derive(Clone, Debug)]
pub(crate) struct NewTopic {
    pub(crate) partition_count: i32,
    pub(crate) replication_factor: Option<i16>,
    pub(crate) configs: BTreeMap<String, String>,
}

/// A view for one change of the metadata.
pub(crate) struct Controller<'a> {
    owned: Option<(&'a mut MetadataLog, &'a mut LogSet)>,
    settings: &'a LiveSettings,
    memory: Memory,
    memory_log: &'a mut MemoryLog,
    random: &'a mut dyn Random,
}

impl<'a> Controller<'a> {
    pub(crate) fn new(
        owned: Option<(&'a mut MetadataLog, &'a mut LogSet)>,
        settings: &'a LiveSettings,
        memory: Memory,
        memory_log: &'a mut MemoryLog,
        random: &'a mut dyn Random,
    ) -> Self {
        Self { owned, settings, memory, memory_log, random }
    }

    fn log(&self) -> Option<&MetadataLog> {
        self.owned.as_ref().map(|(metadata, _)| &**metadata)
    }

    /// Writes the record of a new topic, which exists once the record is durable. Returns the topic's id and
    /// the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn create_topic(
        &mut self,
        permit: &NewTopicPermit<'_>,
        new: NewTopic,
        now: Now,
    ) -> Result<(TopicId, Offset), Refusal> {
        let topic = self.plan_topic(permit, new, now)?;
        Ok((topic.id, self.propose(MetadataRecord::Topic(Arc::new(topic)), now)?))
    }

    /// The topic that [`Controller::create_topic`] would write.
    ///
    /// # Errors
    /// A refusal if it does not fit into the memory.
    pub(crate) fn plan_topic(
        &mut self,
        permit: &NewTopicPermit<'_>,
        new: NewTopic,
        now: Now,
    ) -> Result<Topic, Refusal> {
        let topic = Topic {
            id: random::uuid(self.random),
            name: permit.name().to_owned(),
            partition_count: new.partition_count,
            replication_factor: new.replication_factor,
            is_internal: false,
            configs: new.configs,
        };
        self.memory.check_topic(self.memory_log, now.monotonic, topic.size_bytes())?;
        Ok(topic)
    }

    /// Writes a changed topic. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now, or the topic is being changed.
    pub(crate) fn change_topic(
        &mut self,
        topic: &PermittedTopic<'_>,
        now: Now,
        change: impl FnOnce(&mut Topic),
    ) -> Result<Offset, Refusal> {
        check_not_changing(self.log(), topic)?;
        let changed = self.plan_change(topic, now, change)?;
        self.propose(MetadataRecord::Topic(Arc::new(changed)), now)
    }

    /// The topic that [`Controller::change_topic`] would write.
    ///
    /// # Errors
    /// A refusal if new partitions or settings do not fit into the memory.
    pub(crate) fn plan_change(
        &mut self,
        topic: &PermittedTopic<'_>,
        now: Now,
        change: impl FnOnce(&mut Topic),
    ) -> Result<Topic, Refusal> {
        let mut changed = Topic::clone(topic);
        change(&mut changed);
        self.memory.check_settings(topic, &changed)?;
        if changed.partition_count > topic.partition_count {
            self.memory.check_topic(
                self.memory_log,
                now.monotonic,
                changed.size_bytes().saturating_sub(topic.size_bytes()),
            )?;
        }
        Ok(changed)
    }

    /// Writes that a topic is deleted. Returns the record's position.
    ///
    /// # Errors
    /// As [`Controller::change_topic`].
    pub(crate) fn delete_topic(&mut self, permit: &DeletionPermit<'_>, now: Now) -> Result<Offset, Refusal> {
        check_not_changing(self.log(), permit.topic())?;
        self.propose(MetadataRecord::TopicDeletion(permit.topic().id), now)
    }

    /// Writes the settings of a group. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn change_group_configs(
        &mut self,
        group: &GroupPermit<'_>,
        configs: BTreeMap<String, String>,
        now: Now,
    ) -> Result<Offset, Refusal> {
        let set = GroupConfigs { group: group.id().to_owned(), configs };
        self.propose(MetadataRecord::GroupConfigs(Arc::new(set)), now)
    }

    /// Writes new ACLs, all or none. Returns the position of the record that the response must wait for, if
    /// it is not durable.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn create_acls(
        &mut self,
        _: &ClusterPermit<'_>,
        acls: Vec<Arc<Acl>>,
        now: Now,
    ) -> Result<Option<Offset>, Refusal> {
        self.change_acls(acls.into_iter().map(MetadataRecord::Acl).collect(), now)
    }

    /// Writes that ACLs are deleted, all or none. Returns the same as [`Controller::create_acls`].
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn delete_acls(
        &mut self,
        _: &ClusterPermit<'_>,
        acls: Vec<Arc<Acl>>,
        now: Now,
    ) -> Result<Option<Offset>, Refusal> {
        self.change_acls(acls.into_iter().map(MetadataRecord::AclDeletion).collect(), now)
    }

    /// The response also depends on changes that others have in progress: what exists already may not be
    /// durable yet.
    fn change_acls(&mut self, records: Vec<MetadataRecord>, now: Now) -> Result<Option<Offset>, Refusal> {
        if !records.is_empty() {
            self.propose_all(records, now)?;
        }
        Ok(self.owned.as_ref().and_then(|(metadata, logs)| metadata.last_pending(logs)))
    }

    /// Writes changes of credentials, all or none, and the names of the users who lose one. Returns the
    /// position of the last record.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn change_credentials(
        &mut self,
        _: &ClusterPermit<'_>,
        mut records: Vec<MetadataRecord>,
        now: Now,
    ) -> Result<Offset, Refusal> {
        if self.log().is_some_and(|log| log.proposed_format_level() >= DELETED_USERS_LEVEL) {
            let deleted = records.iter().filter_map(|record| match record {
                MetadataRecord::ScramCredentialDeletion { user, .. } => {
                    Some(MetadataRecord::DeletedUser(user.clone()))
                }
                _ => None,
            });
            let deleted: Vec<MetadataRecord> = deleted.collect();
            records.extend(deleted);
        }
        self.propose_all(records, now)
    }

    /// Writes the limits of some clients. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now, or an earlier change of these limits is not durable.
    pub(crate) fn change_client_quotas(
        &mut self,
        _: &ClusterPermit<'_>,
        quotas: ClientQuotas,
        now: Now,
    ) -> Result<Offset, Refusal> {
        if self.owned.as_ref().is_some_and(|(metadata, _)| metadata.are_quotas_pending(&quotas.entity)) {
            let why = "another change of these quotas is in progress; try again";
            return Err(Refusal::with_message(ErrorCode::NotController, why));
        }
        self.propose(MetadataRecord::ClientQuotas(Arc::new(quotas)), now)
    }

    /// Writes the settings of this broker or of all brokers. Returns the record's position.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn change_broker_configs(
        &mut self,
        broker: &str,
        configs: BTreeMap<String, String>,
        now: Now,
    ) -> Result<Offset, Refusal> {
        let set = BrokerConfigs { broker: broker.to_owned(), configs };
        self.propose(MetadataRecord::BrokerConfigs(Arc::new(set)), now)
    }

    /// Writes a higher format level, together with the stored settings in the form of that level. Returns the
    /// position of the last record.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn raise_format_level(
        &mut self,
        _: &ClusterPermit<'_>,
        level: i16,
        now: Now,
    ) -> Result<Offset, Refusal> {
        let image = self.log().ok_or(ErrorCode::NotController)?.image();
        let mut records = vec![MetadataRecord::FormatLevel(level)];
        records.extend(self.settings.shared_record(image, level));
        self.propose_all(records, now)
    }

    /// Writes that an absent server is forgotten. Returns the position of the record.
    ///
    /// # Errors
    /// A refusal when nothing can be written now.
    pub(crate) fn forget_server(
        &mut self,
        _: &ClusterPermit<'_>,
        name: &str,
        now: Now,
    ) -> Result<Offset, Refusal> {
        self.propose(roster::forgetting(name), now)
    }

    /// Writes the record of `__transaction_state`, unless the topic exists or is being created, or another
    /// server owns the journal.
    ///
    /// # Errors
    /// [`ProposeError`] when nothing can be written now.
    pub(crate) fn propose_transactions_topic(&mut self, now: Now) -> Result<(), ProposeError> {
        let id = random::uuid(self.random);
        let Some((metadata, logs)) = &mut self.owned else { return Ok(()) };
        let exists = metadata.image().topic(TRANSACTIONS_TOPIC).is_some();
        if exists || metadata.is_pending(TRANSACTIONS_TOPIC) {
            return Ok(());
        }
        let topic = topics::new_transactions_topic(id, self.settings.present());
        metadata.propose(logs, vec![MetadataRecord::Topic(Arc::new(topic))], now)?;
        Ok(())
    }

    fn propose(&mut self, record: MetadataRecord, now: Now) -> Result<Offset, Refusal> {
        self.propose_all(vec![record], now)
    }

    /// Writes records that take effect together. Returns the position of the last.
    fn propose_all(&mut self, records: Vec<MetadataRecord>, now: Now) -> Result<Offset, Refusal> {
        let (metadata, logs) = self.owned.as_mut().ok_or(ErrorCode::NotController)?;
        self.memory.check_records(metadata.settings_growth_bytes(&records))?;
        metadata.propose(logs, records, now).map_err(|error: ProposeError| errors::proposal_refusal(&error))
    }
}
