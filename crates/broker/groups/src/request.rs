//! The requests to a shard of groups. Names borrow from the connection's buffer.
//!
//! A request contains everything that its decision needs: fresh random text for member ids, the client's
//! address, and enums for what the client's version of the API expects. Numbers of the wire such as −1 are
//! `None` here.

use std::sync::Arc;

use milepost_model::{Generation, LeaderEpoch, Offset, PartitionIndex, ProducerIdentity, TopicId};

use crate::consumer::{Assignment, Epoch, VisibleTopics};
use crate::{GroupError, GroupState};

/// One request to a shard.
#[derive(Clone, Debug)]
pub enum Request<'a> {
    /// A member joins the group.
    JoinGroup(JoinGroup<'a>),
    /// A member fetches its assignment. The leader sends those of all members.
    SyncGroup(SyncGroup<'a>),
    /// A member keeps its session.
    Heartbeat(Heartbeat<'a>),
    /// Members leave.
    LeaveGroup(LeaveGroup<'a>),
    /// A member of a consumer group (KIP-848) sends its heartbeat.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeat<'a>),
    /// Describes one consumer group.
    DescribeConsumerGroup(DescribeGroup<'a>),
    /// Commits offsets.
    OffsetCommit(OffsetCommit<'a>),
    /// Commits offsets within a producer's transaction.
    TxnOffsetCommit(TxnOffsetCommit<'a>),
    /// Fetches committed offsets.
    OffsetFetch(OffsetFetch<'a>),
    /// Lists groups.
    ListGroups(ListGroups),
    /// Collects groups and offsets for metrics.
    CollectGroups(CollectGroups),
    /// Commits the starts of partitions that are about to be added.
    CommitStarts(CommitStarts<'a>),
    /// Describes one group.
    DescribeGroup(DescribeGroup<'a>),
    /// Describes the suspect commits of one group.
    DescribeSuspectCommits(DescribeGroup<'a>),
    /// Deletes groups without members, with their offsets.
    DeleteGroups(DeleteGroups<'a>),
    /// Deletes committed offsets.
    OffsetDelete(OffsetDelete<'a>),
    /// A request of the embedded library.
    Embedded(EmbeddedRequest<'a>),
}

/// JoinGroup.
#[derive(Clone, Debug)]
pub struct JoinGroup<'a> {
    /// The group; empty is refused.
    pub group_id: &'a str,
    /// The member's id; `None` for a new member.
    pub member_id: Option<&'a str>,
    /// The id of a static member (KIP-345).
    pub group_instance_id: Option<&'a str>,
    /// The client's own name.
    pub client_id: &'a str,
    /// The client's address as it is recorded, such as `/10.0.0.5`.
    pub client_host: &'a str,
    /// Why the client joins, in its own words (KIP-800).
    pub reason: Option<&'a str>,
    /// "consumer" for consumers.
    pub protocol_type: &'a str,
    /// The protocols (assignors) that the member supports, best first.
    pub protocols: Vec<JoinProtocol<'a>>,
    /// The session timeout.
    pub session_timeout_ms: i32,
    /// How long the group waits for the member when it rebalances; `None`: the session timeout.
    pub rebalance_timeout_ms: Option<i32>,
    /// A fresh UUID, if the member has no id. It is the end of a new member id.
    pub member_id_suffix: &'a str,
    /// The same in Kafka's own text form. It is the whole id of a new member of a consumer group.
    pub bare_member_id: &'a str,
    /// What the client does as a new dynamic member.
    pub new_member: NewMember,
    /// What the client understands as a static leader that returns.
    pub static_leader: StaticLeader,
    /// The topics that the client may see. A consumer group may have members with regular expressions, and
    /// they match no others if this request causes their evaluation.
    pub visible_topics: VisibleTopics,
}

/// One protocol of a joining member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinProtocol<'a> {
    /// Its name, such as "range".
    pub name: &'a str,
    /// The member's bytes for it.
    pub metadata: &'a [u8],
}

/// How a new dynamic member joins (KIP-394).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewMember {
    /// JoinGroup from version 4: it gets an id, and joins again with that.
    JoinsAgainWithId,
    /// Older versions: it joins at once.
    JoinsAtOnce,
}

/// How a static leader that returns to a stable group learns that it must not assign (KIP-814).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StaticLeader {
    /// JoinGroup from version 9: a field of the answer says so.
    CanSkipAssignment,
    /// Older versions: the answer names its former id as the leader.
    SeesFormerLeader,
}

/// SyncGroup.
#[derive(Clone, Debug)]
pub struct SyncGroup<'a> {
    /// The group.
    pub group_id: &'a str,
    /// The member.
    pub member_id: &'a str,
    /// The id of a static member.
    pub group_instance_id: Option<&'a str>,
    /// The generation in the answer to JoinGroup.
    pub generation: Generation,
    /// The protocol type, from version 5.
    pub protocol_type: Option<&'a str>,
    /// The protocol, from version 5.
    pub protocol: Option<&'a str>,
    /// From the leader: the assignment of each member. Empty from the others.
    pub assignments: Vec<MemberAssignment<'a>>,
}

/// The assignment of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberAssignment<'a> {
    /// The member.
    pub member_id: &'a str,
    /// Its bytes, which only clients understand.
    pub assignment: &'a [u8],
}

/// Heartbeat.
#[derive(Clone, Debug)]
pub struct Heartbeat<'a> {
    /// The group.
    pub group_id: &'a str,
    /// The member.
    pub member_id: &'a str,
    /// The id of a static member.
    pub group_instance_id: Option<&'a str>,
    /// The member's generation.
    pub generation: Generation,
}

/// LeaveGroup.
#[derive(Clone, Debug)]
pub struct LeaveGroup<'a> {
    /// The group.
    pub group_id: &'a str,
    /// The members that leave.
    pub members: Vec<LeavingMember<'a>>,
}

/// One member that leaves.
#[derive(Clone, Copy, Debug)]
pub struct LeavingMember<'a> {
    /// Its id; `None` with a group instance id: an administrator removes that static member.
    pub member_id: Option<&'a str>,
    /// The id of a static member.
    pub group_instance_id: Option<&'a str>,
    /// Why it leaves, in the client's own words (KIP-800).
    pub reason: Option<&'a str>,
}

/// ConsumerGroupHeartbeat. A field that is `None` has not changed.
#[derive(Clone, Debug)]
pub struct ConsumerGroupHeartbeat<'a> {
    /// The group; empty is refused.
    pub group_id: &'a str,
    /// The member's id. The client chose it; for older clients, the broker did.
    pub member_id: &'a str,
    /// Whether the member joins, stays or leaves.
    pub step: HeartbeatStep,
    /// The id of a static member.
    pub instance_id: Option<&'a str>,
    /// The rack in which it runs.
    pub rack_id: Option<&'a str>,
    /// The client's own name.
    pub client_id: &'a str,
    /// The client's address as it is recorded, such as `/10.0.0.5`.
    pub client_host: &'a str,
    /// How long it may take to give up partitions, in milliseconds.
    pub rebalance_timeout_ms: Option<i32>,
    /// The topics that it subscribes to by name.
    pub subscribed_topics: Option<Vec<&'a str>>,
    /// The regular expression that it subscribes to; empty for none.
    pub subscribed_regex: Option<&'a str>,
    /// Whether that expression is valid, if the caller knows it. Otherwise the shard compiles one that is new
    /// to the group, however long that takes.
    pub regex_check: Option<Result<(), GroupError>>,
    /// The topics that the client may see. Regular expressions of the group match no others if this request
    /// causes their evaluation.
    pub visible_topics: VisibleTopics,
    /// The assignor that it prefers.
    pub server_assignor: Option<&'a str>,
    /// The partitions that it owns.
    pub owned: Option<Assignment>,
}

/// Whether a member joins, stays or leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatStep {
    /// Epoch 0: it joins, or joins again.
    Join,
    /// It stays, and is in this epoch.
    Stay(Epoch),
    /// It leaves.
    Leave(HowToLeave),
}

/// How a member leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HowToLeave {
    /// Epoch −1.
    ForGood,
    /// Epoch −2: a static member restarts. It keeps its partitions until its session ends.
    ForAWhile,
}

/// OffsetCommit. The broker has checked that the topics exist.
#[derive(Clone, Debug)]
pub struct OffsetCommit<'a> {
    /// The group; may be empty.
    pub group_id: &'a str,
    /// The member; `None` or empty for a client outside group management.
    pub member_id: Option<&'a str>,
    /// The id of a static member.
    pub group_instance_id: Option<&'a str>,
    /// The member's generation, or its epoch in a consumer group; `None` for a client outside group
    /// management.
    pub generation: Option<Generation>,
    /// How long to keep the offsets, in milliseconds. Only versions 2 to 4 have this field.
    pub retention_ms: Option<i64>,
    /// The error for a member of a group that does not exist.
    pub missing_group: MissingGroup,
    /// The offsets, in the request's order. Those of one topic follow each other.
    pub offsets: Vec<OffsetToCommit<'a>>,
}

/// TxnOffsetCommit. The broker has checked that the topics exist, and that the partition of
/// `__consumer_offsets` is part of the transaction.
#[derive(Clone, Debug)]
pub struct TxnOffsetCommit<'a> {
    /// The group; empty is refused.
    pub group_id: &'a str,
    /// The member; `None` or empty for a client outside group management.
    pub member_id: Option<&'a str>,
    /// The id of a static member.
    pub group_instance_id: Option<&'a str>,
    /// The member's generation, or its epoch in a consumer group; `None` for a client outside group
    /// management.
    pub generation: Option<Generation>,
    /// The producer of the transaction.
    pub producer: ProducerIdentity,
    /// The offsets, in the request's order. Those of one topic follow each other.
    pub offsets: Vec<OffsetToCommit<'a>>,
}

/// The error of OffsetCommit for a member of a group that does not exist. It depends on the version of the
/// API. Members of consumer groups cannot use the older versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingGroup {
    /// Version 9 and later.
    GroupIdNotFound,
    /// Older versions.
    IllegalGeneration,
}

/// One offset to commit.
#[derive(Clone, Copy, Debug)]
pub struct OffsetToCommit<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The topic's id, if it is known.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
    /// The offset. Clients may choose any number.
    pub offset: Offset,
    /// The epoch of the last consumed record's leader.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The metadata of the commit; empty for none.
    pub metadata: &'a str,
}

/// OffsetFetch for one group.
#[derive(Clone, Debug)]
pub struct OffsetFetch<'a> {
    /// The group; may be empty.
    pub group_id: &'a str,
    /// The partitions.
    pub partitions: PartitionsToFetch<'a>,
    /// Whether offsets that an open transaction may change are refused.
    pub stability: Stability,
    /// The member, if a member of a consumer group sends the request.
    pub member_id: Option<&'a str>,
    /// Its epoch.
    pub member_epoch: Option<Epoch>,
}

/// The partitions whose committed offsets are fetched.
#[derive(Clone, Debug)]
pub enum PartitionsToFetch<'a> {
    /// All partitions with a committed offset.
    All,
    /// These partitions. The answer has the same order.
    Named(Vec<PartitionToFetch<'a>>),
}

/// One partition whose committed offset is fetched.
#[derive(Clone, Copy, Debug)]
pub struct PartitionToFetch<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The topic's id. An offset of a topic with another id counts as never committed. `None`: any.
    pub topic_id: Option<TopicId>,
    /// The partition.
    pub partition: PartitionIndex,
}

/// How OffsetFetch treats offsets in open transactions (KIP-447).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stability {
    /// Returns the offsets that are committed now.
    CommittedNow,
    /// Refuses partitions that an open transaction may change.
    RequireStable,
}

/// ListGroups. An empty filter matches nothing.
#[derive(Clone, Debug, Default)]
pub struct ListGroups {
    /// Only groups in one of these states.
    pub states: Option<Vec<GroupState>>,
    /// Only groups of one of these types.
    pub types: Option<Vec<GroupType>>,
}

/// The protocol of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupType {
    /// The leader assigns (JoinGroup and SyncGroup), or the group has only offsets.
    Classic,
    /// The coordinator assigns (KIP-848), although some members may use the classic protocol.
    Consumer,
}

/// DescribeGroups, for one group.
#[derive(Clone, Copy, Debug)]
pub struct DescribeGroup<'a> {
    /// The group.
    pub group_id: &'a str,
}

/// DeleteGroups, for the groups of one shard.
#[derive(Clone, Debug)]
pub struct DeleteGroups<'a> {
    /// The groups.
    pub group_ids: Vec<&'a str>,
}

/// OffsetDelete. The broker has checked that the topics exist.
#[derive(Clone, Debug)]
pub struct OffsetDelete<'a> {
    /// The group; empty is refused.
    pub group_id: &'a str,
    /// The partitions whose offsets are deleted.
    pub partitions: Vec<PartitionToDelete<'a>>,
}

/// One partition whose committed offset is deleted.
#[derive(Clone, Copy, Debug)]
pub struct PartitionToDelete<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition.
    pub partition: PartitionIndex,
}

/// A request of the embedded library about one group. Each answer contains the group's generation afterwards.
#[derive(Clone, Debug)]
pub enum EmbeddedRequest<'a> {
    /// The caller takes the group over, and gets its next generation.
    Rebalance {
        /// The group; empty is refused.
        group_id: &'a str,
    },
    /// Commits all of these offsets or none.
    Commit {
        /// The group.
        group_id: &'a str,
        /// It must be the current one.
        generation: Generation,
        /// The offsets. Those of one topic follow each other.
        offsets: Vec<OffsetToCommit<'a>>,
    },
    /// Returns the current generation.
    Generation {
        /// The group.
        group_id: &'a str,
    },
    /// Removes one committed offset, if it exists.
    DeleteOffset {
        /// The group.
        group_id: &'a str,
        /// It must be the current one.
        generation: Generation,
        /// The topic's name.
        topic: &'a str,
        /// The partition.
        partition: PartitionIndex,
    },
    /// Removes all committed offsets of the group. Its generation stays.
    DeleteOffsets {
        /// The group.
        group_id: &'a str,
    },
    /// Removes the group with its generation. The next one is the first again.
    Forget {
        /// The group.
        group_id: &'a str,
    },
}

impl<'a> EmbeddedRequest<'a> {
    /// The group.
    #[must_use]
    pub fn group_id(&self) -> &'a str {
        match self {
            Self::Rebalance { group_id }
            | Self::Commit { group_id, .. }
            | Self::Generation { group_id }
            | Self::DeleteOffset { group_id, .. }
            | Self::DeleteOffsets { group_id }
            | Self::Forget { group_id } => group_id,
        }
    }
}

/// A request that the coordinator waits for, or that waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AwaitedRequest {
    Join,
    Sync,
}

impl JoinGroup<'_> {
    /// The rebalance timeout as it is recorded. In a record, −1 means the session timeout.
    pub(crate) fn effective_rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms.filter(|timeout_ms| *timeout_ms != -1).unwrap_or(self.session_timeout_ms)
    }
}

/// Asks for the next groups.
#[derive(Clone, Debug, Default)]
pub struct CollectGroups {
    /// The last group of the part before; `None` for the first part.
    pub after: Option<Arc<str>>,
    /// The size of the part: groups and committed offsets. The last group may exceed it.
    pub entries_max: usize,
}

/// Asks for the next part of the starts, which are the first offsets in new partitions.
#[derive(Clone, Debug)]
pub struct CommitStarts<'a> {
    /// The topics, each with the number of partitions that it will have.
    pub topics: &'a [(TopicId, i32)],
    /// Where the last part has ended.
    pub from: StartsPosition,
    /// The size of the part: topics, groups and commits.
    pub entries_max: usize,
}

/// How far the starts have come in one shard. The default is their beginning.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartsPosition {
    /// The number of topics that are complete.
    pub(crate) topics_done: usize,
    /// The last group that is complete in the next topic.
    pub(crate) last_group: Option<Arc<str>>,
    /// A group that has only some of its starts, and its first partition without one.
    pub(crate) unfinished: Option<(Arc<str>, i32)>,
}
