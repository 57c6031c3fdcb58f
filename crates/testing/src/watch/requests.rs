//! Reads memberships, assignments and commits from the requests of consumers and the answers that they get.

use std::collections::BTreeSet;

use milepost_model::{PartitionIndex, TopicId, TopicPartition};
use milepost_records::consumer_protocol::{Assignment, Subscription};
use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milepost_wire::messages::heartbeat::HeartbeatResponse;
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupResponse};
use milepost_wire::messages::list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use milepost_wire::messages::offset_commit::OffsetCommitResponse;
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use milepost_wire::messages::txn_offset_commit::TxnOffsetCommitResponse;
use milepost_wire::{ErrorCode, RequestBody};

use super::Watch;
use crate::Error;
use crate::broker::Broker;
use crate::faults::frames;
use crate::inspect::{Answer, LATEST};
use crate::verdict::account::Way;
use crate::verdict::attempts::Attempt;
use crate::verdict::members::{Protocol, Terms, Visit};

/// The assignors whose members take an empty assignment without user data. The last two are those of KafkaJS and kafka-go.
const PLAIN_ASSIGNORS: [&str; 6] =
    ["range", "roundrobin", "sticky", "cooperative-sticky", "RoundRobinAssigner", "rack-affinity"];

/// A partition as a commit names it: the topic by name or by id, and the index.
type Named<'a> = (&'a str, TopicId, i32);

pub(super) fn terms_of_classic(request: &JoinGroupRequest<'_>) -> Terms {
    let session_ms = u64::try_from(request.session_timeout_ms).unwrap_or(0);
    let poll_interval_ms = u64::try_from(request.rebalance_timeout_ms).unwrap_or(session_ms);
    let is_plain = request.protocols.first().is_some_and(|protocol| PLAIN_ASSIGNORS.contains(&protocol.name));
    let protocol = if is_plain { Protocol::Classic } else { Protocol::OwnAssignor };
    Terms { protocol, poll_interval_ms, timeout_ms: session_ms.min(poll_interval_ms) }
}

pub(super) fn terms_of_consumer(request: &ConsumerGroupHeartbeatRequest<'_>) -> Terms {
    let poll_interval_ms = u64::try_from(request.rebalance_timeout_ms).unwrap_or(0);
    Terms { protocol: Protocol::Consumer, poll_interval_ms, timeout_ms: poll_interval_ms }
}

/// The error of each partition in the answer to a commit.
fn results(way: Way, answer: &Answer) -> Result<Vec<(Named<'_>, ErrorCode)>, Error> {
    let mut results = Vec::new();
    if way == Way::Plain {
        for topic in answer.decode::<OffsetCommitResponse<'_>>()?.topics {
            let partitions = topic.partitions.iter();
            results.extend(
                partitions.map(|one| ((topic.name, topic.topic_id, one.partition_index), one.error_code)),
            );
        }
    } else {
        for topic in answer.decode::<TxnOffsetCommitResponse<'_>>()?.topics {
            let partitions = topic.partitions.iter();
            results.extend(
                partitions.map(|one| ((topic.name, topic.topic_id, one.partition_index), one.error_code)),
            );
        }
    }
    Ok(results)
}

impl Watch {
    /// `None` if there is no such topic.
    pub(crate) fn partition(
        &mut self,
        broker: &mut Broker,
        named: Named<'_>,
    ) -> Result<Option<TopicPartition>, Error> {
        let (name, id, index) = named;
        let topic = if name.is_empty() { Some(id) } else { self.topics.id(broker, name)? };
        Ok(topic.map(|topic| TopicPartition { topic, partition: PartitionIndex(index) }))
    }

    /// The commits in a request, for partitions that a client has read. Others come from an administrator, or are invalid.
    pub(crate) fn attempts<'a>(
        &mut self,
        broker: &mut Broker,
        request: &RequestBody<'a>,
    ) -> Result<Vec<Attempt<'a>>, Error> {
        let mut offsets = Vec::new();
        let (group, member, way) = match request {
            RequestBody::OffsetCommit(commit) => {
                for topic in &commit.topics {
                    let named = |index| (topic.name, topic.topic_id, index);
                    offsets.extend(
                        topic.partitions.iter().map(|one| (named(one.partition_index), one.committed_offset)),
                    );
                }
                (commit.group_id, commit.member_id, Way::Plain)
            }
            RequestBody::TxnOffsetCommit(commit) => {
                for topic in &commit.topics {
                    let named = |index| (topic.name, topic.topic_id, index);
                    offsets.extend(
                        topic.partitions.iter().map(|one| (named(one.partition_index), one.committed_offset)),
                    );
                }
                (commit.group_id, commit.member_id, Way::InTransaction)
            }
            _ => return Ok(Vec::new()),
        };
        let mut attempts = Vec::new();
        for (named, offset) in offsets {
            let at = self.partition(broker, named)?.filter(|at| self.ledger.is_read(*at));
            attempts.extend(at.map(|at| Attempt { group, member, at, offset, way }));
        }
        Ok(attempts)
    }

    /// The coordinator is about to get this request.
    pub(crate) fn note_passed(&mut self, broker: &mut Broker, visit: Visit, request: &RequestBody<'_>) {
        self.observe(|watch| {
            let attempts = watch.attempts(broker, request)?;
            if attempts.iter().any(|attempt| watch.ledger.may_go_back(attempt)) {
                watch.commits.catch_up(broker, &mut watch.topics, &mut watch.ledger)?;
            }
            attempts.iter().for_each(|attempt| watch.ledger.note_sent(attempt, visit));
            Ok(())
        });
    }

    /// Notes an answer of the coordinator as the client gets it.
    pub(super) fn note_group_answer(
        &mut self,
        broker: &mut Broker,
        visit: Visit,
        request: &RequestBody<'_>,
        answer: &Answer,
    ) -> Result<(), Error> {
        match request {
            RequestBody::SyncGroup(request) => return self.note_sync(broker, visit, request, answer),
            RequestBody::JoinGroup(request) => return self.note_owned(broker, request, answer),
            RequestBody::Heartbeat(request) if answer.accepted::<HeartbeatResponse>().is_ok() => {
                self.ledger.note_member(request.group_id, visit, request.member_id);
            }
            RequestBody::ConsumerGroupHeartbeat(request) if request.member_epoch >= 0 => {
                let Ok(response) = answer.accepted::<ConsumerGroupHeartbeatResponse<'_>>() else {
                    return Ok(());
                };
                let member = response.member_id.unwrap_or(request.member_id);
                self.ledger.note_member(request.group_id, visit, member);
                // A member that joins again has lost all its partitions.
                if request.member_epoch == 0 {
                    self.ledger.note_owned(request.group_id, member, &BTreeSet::new());
                }
                if let Some(assignment) = response.assignment {
                    self.catch_up(broker);
                    let assigned = frames::partitions_in(&assignment.topic_partitions);
                    self.ledger.note_assignment(request.group_id, member, &assigned, self.requests);
                }
            }
            RequestBody::OffsetCommit(commit) if commit.member_id.is_empty() => {
                self.ledger.note_member(commit.group_id, visit, "");
            }
            _ => {}
        }
        let attempts = self.attempts(broker, request)?;
        let Some(first) = attempts.first() else { return Ok(()) };
        for (named, error) in results(first.way, answer)? {
            let at = self.partition(broker, named)?;
            if let Some(attempt) = attempts.iter().find(|attempt| Some(attempt.at) == at) {
                self.ledger.note_result(attempt, visit, error);
            }
        }
        Ok(())
    }

    /// franz-go keeps its partitions through a removal, and revokes them only after its next assignment.
    fn note_owned(
        &mut self,
        broker: &mut Broker,
        request: &JoinGroupRequest<'_>,
        answer: &Answer,
    ) -> Result<(), Error> {
        let Ok(response) = answer.accepted::<JoinGroupResponse<'_>>() else { return Ok(()) };
        let chosen = request.protocols.iter().find(|protocol| Some(protocol.name) == response.protocol_name);
        // Other protocols than that of consumers have other metadata.
        let subscription = chosen.and_then(|protocol| Subscription::decode(protocol.metadata).ok());
        let mut owned = BTreeSet::new();
        for one in subscription.unwrap_or_default().owned {
            let Some(topic) = self.topics.id(broker, one.topic)? else { continue };
            owned.extend(one.partitions.into_iter().map(|partition| TopicPartition { topic, partition }));
        }
        self.ledger.note_owned(request.group_id, response.member_id, &owned);
        Ok(())
    }

    fn note_sync(
        &mut self,
        broker: &mut Broker,
        visit: Visit,
        request: &SyncGroupRequest<'_>,
        answer: &Answer,
    ) -> Result<(), Error> {
        let Ok(response) = answer.accepted::<SyncGroupResponse<'_>>() else { return Ok(()) };
        self.ledger.note_member(request.group_id, visit, request.member_id);
        if request.protocol_type.is_some_and(|name| name != "consumer") {
            return Ok(());
        }
        // The ledger must know where the new owner should go on.
        self.catch_up(broker);
        // Old versions do not name their protocol, and other protocols have other assignments.
        let mut assigned = BTreeSet::new();
        for entry in Assignment::decode(response.assignment).unwrap_or_default().partitions {
            let Some(topic) = self.topics.id(broker, entry.topic)? else { continue };
            assigned
                .extend(entry.partitions.into_iter().map(|partition| TopicPartition { topic, partition }));
        }
        self.ledger.note_assignment(request.group_id, request.member_id, &assigned, self.requests);
        Ok(())
    }

    pub(super) fn note_listed(
        &mut self,
        broker: &mut Broker,
        client_id: &str,
        request: &ListOffsetsRequest<'_>,
        answer: &Answer,
    ) -> Result<(), Error> {
        // It matters whether the group has an offset now.
        self.commits.catch_up(broker, &mut self.topics, &mut self.ledger)?;
        for listed in answer.decode::<ListOffsetsResponse<'_>>()?.topics {
            let asked = request.topics.iter().filter(|topic| topic.name == listed.name);
            for one in listed.partitions.iter().filter(|one| one.error_code == ErrorCode::None) {
                let mut partitions = asked.clone().flat_map(|topic| &topic.partitions);
                let is_end =
                    partitions.any(|it| it.partition_index == one.partition_index && it.timestamp == LATEST);
                if let Some(topic) = self.topics.id(broker, listed.name)? {
                    let at = TopicPartition { topic, partition: PartitionIndex(one.partition_index) };
                    self.ledger.note_listed(client_id, at, is_end.then_some(one.offset));
                }
            }
        }
        Ok(())
    }
}
