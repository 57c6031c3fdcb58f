//! Permits: proofs that the guard was asked. The methods of `Node` that handlers call take them.

use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

use milepost_groups::Request as GroupsRequest;
use milepost_metadata::Topic;
use milepost_model::TopicPartition;
use milepost_transactions::Request as TransactionsRequest;
use milepost_wire::ErrorCode;

use crate::topics;

/// A topic's name that the request may ask for. The topic need not exist.
#[derive(Debug)]
pub(crate) struct TopicPermit<'k>(&'k str);

impl<'k> TopicPermit<'k> {
    pub(super) fn new(name: &'k str) -> Self {
        Self(name)
    }

    pub(crate) fn name(&self) -> &'k str {
        self.0
    }

    /// The topic that has the name.
    pub(crate) fn found(self, topic: &Arc<Topic>) -> PermittedTopic<'k> {
        if milepost_model::IS_DEVELOPMENT_BUILD {
            assert_eq!(topic.name, self.0, "a permit is for one name");
        }
        PermittedTopic::new(Arc::clone(topic))
    }
}

/// A topic that exists and that the request may use.
#[derive(Clone, Debug)]
pub(crate) struct PermittedTopic<'k> {
    topic: Arc<Topic>,
    /// The error for a partition that it does not have.
    missing: ErrorCode,
    request: PhantomData<&'k ()>,
}

impl<'k> PermittedTopic<'k> {
    pub(super) fn new(topic: Arc<Topic>) -> Self {
        Self { topic, missing: ErrorCode::UnknownTopicOrPartition, request: PhantomData }
    }

    /// Sets the error for a partition that it does not have.
    pub(crate) fn with_missing(self, missing: ErrorCode) -> Self {
        Self { missing, ..self }
    }

    /// The topic, for a response that is sent later.
    pub(crate) fn shared(&self) -> Arc<Topic> {
        Arc::clone(&self.topic)
    }

    /// One of its partitions.
    ///
    /// # Errors
    /// UNKNOWN_TOPIC_OR_PARTITION; NOT_LEADER_OR_FOLLOWER without an ownership.
    pub(crate) fn partition(&self, index: i32) -> Result<PermittedPartition<'k>, ErrorCode> {
        let id = topics::partition(&self.topic, index).ok_or(self.missing)?;
        Ok(PermittedPartition { id, request: PhantomData })
    }
}

impl Deref for PermittedTopic<'_> {
    type Target = Topic;

    fn deref(&self) -> &Topic {
        &self.topic
    }
}

/// A partition of a topic that the request may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PermittedPartition<'k> {
    id: TopicPartition,
    request: PhantomData<&'k ()>,
}

impl PermittedPartition<'_> {
    pub(crate) fn id(&self) -> TopicPartition {
        self.id
    }
}

/// A name under which the request may create a topic.
#[derive(Debug)]
pub(crate) struct NewTopicPermit<'k>(&'k str);

impl<'k> NewTopicPermit<'k> {
    pub(super) fn new(name: &'k str) -> Self {
        Self(name)
    }

    pub(crate) fn name(&self) -> &'k str {
        self.0
    }
}

/// A topic that the request may delete.
#[derive(Debug)]
pub(crate) struct DeletionPermit<'k>(PermittedTopic<'k>);

impl<'k> DeletionPermit<'k> {
    pub(super) fn new(topic: PermittedTopic<'k>) -> Self {
        Self(topic)
    }

    pub(crate) fn topic(&self) -> &PermittedTopic<'k> {
        &self.0
    }
}

/// What concerns the cluster as a whole.
#[derive(Debug)]
pub(crate) struct ClusterPermit<'k>(PhantomData<&'k ()>);

impl ClusterPermit<'_> {
    pub(super) fn new() -> Self {
        Self(PhantomData)
    }
}

/// A group that the request may use, whether it exists or not.
#[derive(Debug)]
pub(crate) struct GroupPermit<'k>(&'k str);

impl<'k> GroupPermit<'k> {
    pub(super) fn new(id: &'k str) -> Self {
        Self(id)
    }

    pub(crate) fn id(&self) -> &'k str {
        self.0
    }

    /// The request to the group's coordinator. It is built from the id that was permitted, so that nobody
    /// asks for one group with the permit of another.
    pub(crate) fn ask(self, request: impl FnOnce(&'k str) -> GroupsRequest<'k>) -> GroupRequest<'k> {
        GroupRequest { group_id: self.0, request: request(self.0) }
    }

    /// One request about several groups, of which there is at least one. All must have the same coordinator.
    pub(crate) fn ask_together(
        groups: Vec<Self>,
        request: impl FnOnce(Vec<&'k str>) -> GroupsRequest<'k>,
    ) -> GroupRequest<'k> {
        let ids: Vec<&'k str> = groups.into_iter().map(|group| group.0).collect();
        let group_id = ids.first().expect("a request names a group");
        GroupRequest { group_id, request: request(ids) }
    }
}

/// A request to the coordinator of a group.
#[derive(Debug)]
pub(crate) struct GroupRequest<'k> {
    group_id: &'k str,
    request: GroupsRequest<'k>,
}

impl<'k> GroupRequest<'k> {
    /// The group, which determines the coordinator, and the request.
    pub(crate) fn into_parts(self) -> (&'k str, GroupsRequest<'k>) {
        (self.group_id, self.request)
    }
}

/// A transactional id that the request may use, whether it exists or not.
#[derive(Debug)]
pub(crate) struct TransactionalIdPermit<'k>(&'k str);

impl<'k> TransactionalIdPermit<'k> {
    pub(super) fn new(id: &'k str) -> Self {
        Self(id)
    }

    pub(crate) fn id(&self) -> &'k str {
        self.0
    }

    /// The request to the id's coordinator, built from the id that was permitted.
    pub(crate) fn ask(
        self,
        request: impl FnOnce(&'k str) -> TransactionsRequest<'k>,
    ) -> TransactionRequest<'k> {
        TransactionRequest { transactional_id: self.0, request: request(self.0) }
    }
}

/// A request to the coordinator of a transactional id.
#[derive(Debug)]
pub(crate) struct TransactionRequest<'k> {
    transactional_id: &'k str,
    request: TransactionsRequest<'k>,
}

impl<'k> TransactionRequest<'k> {
    /// The transactional id, which determines the coordinator, and the request.
    pub(crate) fn into_parts(self) -> (&'k str, TransactionsRequest<'k>) {
        (self.transactional_id, self.request)
    }
}
