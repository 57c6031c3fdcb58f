//! The decoded records of a shard's log. The hard state consists of the same values.
//!
//! They contain only what their bytes can express, so that the live state equals a replay of the log. For
//! example, an offset with an expiry has no leader epoch. `codec` converts them to bytes.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use milepost_model::{Generation, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};

use crate::consumer::ConsumerRecord;

/// A record. A clone is cheap, because it shares names and values.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// A committed offset, or its tombstone.
    Offset(OffsetRecord),
    /// A classic group, or its tombstone.
    Group(GroupRecord),
    /// One of the records of a consumer group, or its tombstone.
    Consumer(ConsumerRecord),
}

impl Record {
    /// The group of the record.
    #[must_use]
    pub fn group(&self) -> &Arc<str> {
        match self {
            Self::Offset(record) => &record.group,
            Self::Group(record) => &record.group,
            Self::Consumer(record) => &record.group,
        }
    }
}

/// A committed offset.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetRecord {
    /// The group.
    pub group: Arc<str>,
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The committed offset; `None` removes it.
    pub committed: Option<CommittedOffset>,
}

/// A classic group.
#[derive(Clone, Debug, PartialEq)]
pub struct GroupRecord {
    /// The group.
    pub group: Arc<str>,
    /// Its state; `None` removes it.
    pub classic: Option<Arc<ClassicGroup>>,
}

/// The committed offset of a partition.
#[derive(Clone, PartialEq)]
pub struct CommittedOffset {
    offset: Offset,
    commit_timestamp: Timestamp,
    /// −1 for none, as in the record.
    leader_epoch: i32,
    topic_id: TopicId,
    detail: Option<Arc<Detail>>,
}

/// Fields that few commits have.
#[derive(Debug, PartialEq)]
pub(crate) struct Detail {
    metadata: Box<str>,
    expire_timestamp: Option<Timestamp>,
}

impl CommittedOffset {
    /// An offset committed at `commit_timestamp`, with nothing else known about it.
    #[must_use]
    pub fn new(offset: Offset, commit_timestamp: Timestamp) -> Self {
        Self { offset, commit_timestamp, leader_epoch: -1, topic_id: TopicId::ZERO, detail: None }
    }

    /// The same with the epoch of the last consumed record's leader.
    #[must_use]
    pub fn with_leader_epoch(mut self, leader_epoch: Option<LeaderEpoch>) -> Self {
        self.leader_epoch = leader_epoch.map_or(-1, |epoch| epoch.0);
        self
    }

    /// The same with the topic's id.
    #[must_use]
    pub fn with_topic_id(mut self, topic_id: Option<TopicId>) -> Self {
        self.topic_id = topic_id.unwrap_or(TopicId::ZERO);
        self
    }

    /// The same with the metadata of the commit.
    #[must_use]
    pub fn with_metadata(mut self, metadata: &str) -> Self {
        let expire_timestamp = self.expire_timestamp();
        self.detail = Detail::shared(metadata, expire_timestamp);
        self
    }

    /// The same with an explicit expiry. Only an old format of the record has this field. It has none for the
    /// leader epoch and the topic id, so they are dropped. It uses −1 for no expiry.
    #[must_use]
    pub fn with_expire_timestamp(mut self, expire_timestamp: Option<Timestamp>) -> Self {
        let expire_timestamp = expire_timestamp.filter(|time| time.0 != -1);
        self.detail = Detail::shared(self.metadata(), expire_timestamp);
        if expire_timestamp.is_some() {
            self.leader_epoch = -1;
            self.topic_id = TopicId::ZERO;
        }
        self
    }

    /// The same with the metadata and the expiry of another one.
    pub(crate) fn with_detail(mut self, detail: Option<Arc<Detail>>) -> Self {
        self.detail = detail;
        self
    }

    pub(crate) fn detail(&self) -> Option<&Arc<Detail>> {
        self.detail.as_ref()
    }

    /// The next offset to read. Clients may commit any number.
    #[must_use]
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// The epoch of the last consumed record's leader (KIP-320).
    #[must_use]
    pub fn leader_epoch(&self) -> Option<LeaderEpoch> {
        (self.leader_epoch != -1).then_some(LeaderEpoch(self.leader_epoch))
    }

    /// The metadata of the commit; empty if there is none.
    #[must_use]
    #[inline]
    pub fn metadata(&self) -> &str {
        self.detail.as_ref().map_or("", |detail| &detail.metadata)
    }

    /// When it was committed.
    #[must_use]
    pub fn commit_timestamp(&self) -> Timestamp {
        self.commit_timestamp
    }

    /// The explicit expiry time, if the client set one.
    #[must_use]
    pub fn expire_timestamp(&self) -> Option<Timestamp> {
        self.detail.as_ref().and_then(|detail| detail.expire_timestamp)
    }

    /// The topic's id, if it was known.
    #[must_use]
    pub fn topic_id(&self) -> Option<TopicId> {
        (!self.topic_id.is_zero()).then_some(self.topic_id)
    }
}

impl fmt::Debug for CommittedOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CommittedOffset")
            .field("offset", &self.offset.0)
            .field("leader_epoch", &self.leader_epoch().map(|epoch| epoch.0))
            .field("metadata", &self.metadata())
            .field("commit_timestamp", &self.commit_timestamp.0)
            .field("expire_timestamp", &self.expire_timestamp().map(|time| time.0))
            .field("topic_id", &self.topic_id().map(|id| id.to_string()))
            .finish()
    }
}

impl Detail {
    pub(crate) fn metadata_bytes(&self) -> usize {
        self.metadata.len()
    }

    fn shared(metadata: &str, expire_timestamp: Option<Timestamp>) -> Option<Arc<Self>> {
        if metadata.is_empty() && expire_timestamp.is_none() {
            return None;
        }
        Some(Arc::new(Self { metadata: metadata.into(), expire_timestamp }))
    }
}

/// A classic group after its last rebalance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicGroup {
    /// "consumer" for consumers; `None` for a group that has never had a member.
    pub protocol_type: Option<Arc<str>>,
    /// The generation.
    pub generation: Generation,
    /// The chosen protocol; `None` without members.
    pub protocol: Option<Arc<str>>,
    /// The leader's member id; `None` without members.
    pub leader: Option<Arc<str>>,
    /// When the group reached this state.
    pub state_timestamp: Option<Timestamp>,
    /// The members.
    pub members: Members,
}

impl ClassicGroup {
    /// The member with this id.
    #[must_use]
    pub fn member(&self, member_id: &str) -> Option<&Member> {
        let index = self.members.binary_search_by(|member| (*member.member_id).cmp(member_id)).ok()?;
        Some(&self.members[index])
    }
}

/// Members in the order of their ids, whatever the order in the record; each id once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members(Vec<Member>);

impl From<Vec<Member>> for Members {
    fn from(mut members: Vec<Member>) -> Self {
        members.sort_by(|member, other| member.member_id.cmp(&other.member_id));
        members.dedup_by(|member, other| member.member_id == other.member_id);
        Self(members)
    }
}

impl Deref for Members {
    type Target = [Member];

    fn deref(&self) -> &[Member] {
        &self.0
    }
}

/// A member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The id that the coordinator gave it.
    pub member_id: Arc<str>,
    /// The id of a static member, from its configuration.
    pub group_instance_id: Option<Arc<str>>,
    /// The client's own name.
    pub client_id: Arc<str>,
    /// The client's address.
    pub client_host: Arc<str>,
    /// How long a rebalance waits for it, in milliseconds.
    pub rebalance_timeout_ms: i32,
    /// The session timeout in milliseconds.
    pub session_timeout_ms: i32,
    /// Its bytes for the chosen protocol.
    pub subscription: Arc<[u8]>,
    /// The bytes that the leader assigned to it.
    pub assignment: Arc<[u8]>,
}

impl Member {
    /// The session timeout; an invalid one in a record of another program counts as 0.
    pub(crate) fn session_ms(&self) -> u64 {
        u64::try_from(self.session_timeout_ms).unwrap_or(0)
    }

    /// The rebalance timeout; an invalid one counts as 0.
    pub(crate) fn rebalance_ms(&self) -> u64 {
        u64::try_from(self.rebalance_timeout_ms).unwrap_or(0)
    }
}
