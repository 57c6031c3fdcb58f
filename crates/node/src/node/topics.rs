//! The methods with which handlers read and change topics and the metadata log.
//!
//! Handlers see what is durable: a topic that a crash could undo is shown to nobody. Without an ownership they see what the node
//! knew last, and every change is refused with NOT_CONTROLLER.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_metadata::{GroupConfigs, MetadataRecord, ProposeError, Topic};
use milepost_model::{Now, Offset, TopicId, TopicPartition};
use milepost_wire::ErrorCode;

use super::{Node, RequestKey};
use crate::access::{
    Access, ClusterPermit, DeletionPermit, GroupPermit, NewTopicPermit, PermittedTopic, TopicPermit,
};
use crate::errors::{self, Refusal};
use crate::placement::{Broker, Replicas};
use crate::topics;
use milepost_config::random;

/// The partitions and settings of a topic to be created.
#[derive(Clone, Debug)]
pub(crate) struct NewTopic {
    pub(crate) partition_count: i32,
    pub(crate) configs: BTreeMap<String, String>,
}

impl Node {
    /// The cluster's id; `None` before it is durable.
    pub fn cluster_id(&self) -> Option<&str> {
        self.image().cluster_id()
    }

    /// A topic by its name.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION.
    pub(crate) fn topic<'k>(&self, permit: TopicPermit<'k>) -> Result<PermittedTopic<'k>, ErrorCode> {
        let found = self.image().topic(permit.name());
        found.map(|topic| permit.found(topic)).ok_or(self.missing(ErrorCode::UnknownTopicOrPartition))
    }

    /// A topic by its id. The client needs the right to use the topic's name.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_ID, and those of [`crate::access::Access::topic`].
    pub(crate) fn topic_by_id<'k>(
        &self,
        key: &'k RequestKey,
        id: TopicId,
    ) -> Result<PermittedTopic<'k>, ErrorCode> {
        self.topic_with(self.access(key), id)
    }

    /// As [`Node::topic_by_id`], for a client whose rights are not those that its API needs usually.
    pub(crate) fn topic_with<'k>(
        &self,
        access: Access<'_, 'k>,
        id: TopicId,
    ) -> Result<PermittedTopic<'k>, ErrorCode> {
        let found = self.image().topic_by_id(id).ok_or(self.missing(ErrorCode::UnknownTopicId))?;
        access.found_topic(found)
    }

    /// The error for a topic that this node does not know. Without an ownership, the owner may have created it.
    fn missing(&self, code: ErrorCode) -> ErrorCode {
        if self.is_owner() { code } else { ErrorCode::NotLeaderOrFollower }
    }

    /// All topics that the client may see, in the order of their names.
    pub(crate) fn visible_topics<'k>(&self, key: &'k RequestKey) -> Vec<PermittedTopic<'k>> {
        let access = self.access(key);
        let visible = self.image().topics().filter(|topic| access.sees_topic(&topic.name));
        visible.filter_map(|topic| access.found_topic(topic).ok()).collect()
    }

    /// The leader and the replicas of a partition.
    pub(crate) fn replicas(&self, topic: &PermittedTopic<'_>, index: i32) -> Replicas {
        let logs = self.ownership.as_ref().map(|owned| &owned.logs);
        self.placement.replicas(logs, self.leader_epoch(), topic, index)
    }

    /// The leader of a partition, as the client of a request reaches it. `None`: the partition has no leader, or its leader has no
    /// address for the client's listener.
    pub(crate) fn leader(&self, key: &RequestKey, partition: TopicPartition) -> Option<Broker<'_>> {
        let logs = self.ownership.as_ref().map(|owned| &owned.logs);
        let leader_id = self.placement.leader_id(logs, partition)?;
        self.placement.broker(leader_id, key.session.listener)
    }

    /// Whether a topic can be created under this name.
    ///
    /// # Errors
    /// INVALID_TOPIC_EXCEPTION, TOPIC_ALREADY_EXISTS.
    pub(crate) fn check_new_topic(&self, permit: &NewTopicPermit<'_>) -> Result<(), Refusal> {
        let name = permit.name();
        topics::check_name(name)
            .map_err(|why| Refusal::with_message(ErrorCode::InvalidTopicException, why))?;
        // That the topic exists wins over a collision: an existing topic collides with its own name.
        let metadata = &self.ownership.as_ref().ok_or(ErrorCode::NotController)?.metadata;
        if metadata.image().topic(name).is_some() || metadata.is_pending(name) {
            let why = format!("topic {name:?} already exists");
            return Err(Refusal::with_message(ErrorCode::TopicAlreadyExists, why));
        }
        match metadata.topic_colliding_with(name) {
            Some(other) => Err(Refusal::with_message(
                ErrorCode::InvalidTopicException,
                format!(
                    "topic {name:?} collides with existing topic {other:?}: '.' and '_' are treated as the same character"
                ),
            )),
            None => Ok(()),
        }
    }

    /// Writes the record of a new topic, which exists once the record is durable. Returns the topic's id and the record's
    /// position.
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

    /// The topic that [`Node::create_topic`] would write.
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
            id: self.new_uuid(),
            name: permit.name().to_owned(),
            partition_count: new.partition_count,
            replication_factor: 1,
            is_internal: false,
            configs: new.configs,
        };
        self.check_memory_for_topic(now.monotonic, topic.size_bytes())?;
        Ok(topic)
    }

    /// Refuses to change a topic while an earlier change of it is not durable, because a crash could undo the state on which
    /// the second change was decided. Admin clients try again.
    ///
    /// # Errors
    /// NOT_CONTROLLER.
    pub(crate) fn check_not_changing(&self, topic: &PermittedTopic<'_>) -> Result<(), Refusal> {
        if self.ownership.as_ref().is_some_and(|owned| owned.metadata.is_pending(&topic.name)) {
            let why = "another change of the topic is in progress; try again";
            return Err(Refusal::with_message(ErrorCode::NotController, why));
        }
        Ok(())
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
        self.check_not_changing(topic)?;
        let changed = self.plan_change(topic, now, change)?;
        self.propose(MetadataRecord::Topic(Arc::new(changed)), now)
    }

    /// The topic that [`Node::change_topic`] would write.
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
        self.check_memory_for_settings(topic, &changed)?;
        if changed.partition_count > topic.partition_count {
            self.check_memory_for_topic(
                now.monotonic,
                changed.size_bytes().saturating_sub(topic.size_bytes()),
            )?;
        }
        Ok(changed)
    }

    /// Writes that a topic is deleted. Returns the record's position.
    ///
    /// # Errors
    /// As [`Node::change_topic`].
    pub(crate) fn delete_topic(&mut self, permit: &DeletionPermit<'_>, now: Now) -> Result<Offset, Refusal> {
        self.check_not_changing(permit.topic())?;
        self.propose(MetadataRecord::TopicDeletion(permit.topic().id), now)
    }

    /// The settings of a group, which need not exist.
    pub(crate) fn configs_of_group(&self, group: &GroupPermit<'_>) -> Option<&Arc<GroupConfigs>> {
        self.image().configs_of_group(group.id())
    }

    /// The groups that have settings of their own, in the order of their ids.
    pub(crate) fn groups_with_configs(&self, _: &ClusterPermit<'_>) -> impl Iterator<Item = &str> {
        self.image().group_configs().map(|set| set.group.as_str())
    }

    /// How many groups have settings of their own, for a client that wants to add those of a group.
    pub(crate) fn groups_with_configs_count(&self, _: &GroupPermit<'_>) -> usize {
        self.image().group_configs().len()
    }

    /// Refuses to change the settings of a group while an earlier change is not durable.
    ///
    /// # Errors
    /// NOT_CONTROLLER.
    pub(crate) fn check_group_not_changing(&self, group: &GroupPermit<'_>) -> Result<(), Refusal> {
        if self.ownership.as_ref().is_some_and(|owned| owned.metadata.is_group_pending(group.id())) {
            let why = "another change of the group is in progress; try again";
            return Err(Refusal::with_message(ErrorCode::NotController, why));
        }
        Ok(())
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

    pub(super) fn propose(&mut self, record: MetadataRecord, now: Now) -> Result<Offset, Refusal> {
        self.propose_all(vec![record], now)
    }

    /// Writes records that take effect together. Returns the position of the last.
    pub(super) fn propose_all(&mut self, records: Vec<MetadataRecord>, now: Now) -> Result<Offset, Refusal> {
        self.check_memory_for_records(&records)?;
        let owned = self.ownership.as_mut().ok_or(ErrorCode::NotController)?;
        let proposed = owned.metadata.propose(&mut owned.logs, records, now);
        proposed.map_err(|error: ProposeError| errors::of_proposal(&error))
    }

    /// A random (version 4) UUID.
    pub(crate) fn new_uuid(&mut self) -> TopicId {
        random::uuid(self.random.as_mut())
    }
}
