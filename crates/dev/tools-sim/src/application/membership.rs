//! How a member gets its partitions, in the classic protocol with eager rebalances and in that of KIP-848.

use std::collections::BTreeMap;

use milepost_model::PartitionIndex;
use milepost_records::consumer_protocol::{
    AssignedTopic, Assignment, encode_subscription, subscribed_topics,
};
use milepost_wire::ErrorCode;
use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatTopicPartitions,
};
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::leave_group::LeaveGroupRequest;
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};

use super::{Behaviour, Protocol, Topic};
use crate::cluster::{Answer, Connection};

const SESSION_TIMEOUT_MS: i32 = 45_000;
const REBALANCE_TIMEOUT_MS: i32 = 300_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Outside,
    Joining,
    Syncing,
    /// The member has an assignment of KIP-848 that it has not acknowledged.
    Reconciling,
    Stable,
}

pub(super) struct Membership {
    pub(super) group: String,
    pub(super) member_id: String,
    /// The generation, or the member epoch.
    pub(super) generation: i32,
    pub(super) assigned: Vec<i32>,
    /// Tells this member from the others that the application has started.
    number: usize,
    phase: Phase,
    /// The number of partitions at the last classic join. Another number calls for a rebalance.
    known_partitions: usize,
    /// The same for all topics that the member has dealt out as the leader. Only its join rebalances them.
    dealt_topics: Vec<(String, i32)>,
    connection: Connection,
}

impl Membership {
    pub(super) fn new(connection: Connection, group: &str, number: usize) -> Self {
        Self {
            group: group.to_owned(),
            member_id: String::new(),
            generation: -1,
            assigned: Vec::new(),
            number,
            phase: Phase::Outside,
            known_partitions: 0,
            dealt_topics: Vec::new(),
            connection,
        }
    }

    pub(super) fn transactional_id(&self) -> String {
        format!("{}-{}", self.group, self.number)
    }

    pub(super) fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// Whether the member has asked to join under its id.
    pub(super) fn has_joined(&self) -> bool {
        self.phase != Phase::Outside && !self.member_id.is_empty()
    }

    /// Takes the next step of the protocol. The caller gives up revoked partitions before the next one.
    pub(super) fn step(&mut self, behaviour: &Behaviour, topic: &Topic) {
        match behaviour.protocol {
            Protocol::Classic => self.step_classic(behaviour, topic),
            Protocol::Consumer => self.consumer_heartbeat(topic),
            Protocol::Assign => {
                self.assigned = topic.partitions().collect();
                self.phase = Phase::Stable;
            }
        }
    }

    pub(super) fn leave(&self, protocol: Protocol, connection: &mut Connection) {
        let group_id = &self.group;
        let member_id = &self.member_id;
        if member_id.is_empty() {
            return;
        }
        // As in real clients, the answer does not matter: the member may have been removed already.
        if protocol == Protocol::Classic {
            connection.ask(2, &LeaveGroupRequest { group_id, member_id, members: Vec::new() });
        } else {
            let request =
                ConsumerGroupHeartbeatRequest { group_id, member_id, member_epoch: -1, ..Default::default() };
            connection.ask(1, &request);
        }
    }

    fn rejoin_after(&mut self, error: ErrorCode) {
        match error {
            ErrorCode::UnknownMemberId => self.member_id.clear(),
            ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::MemberIdRequired => {}
            other => panic!("a member of {} has got {other:?}", self.group),
        }
        self.assigned.clear();
        self.phase = Phase::Outside;
    }

    fn step_classic(&mut self, behaviour: &Behaviour, topic: &Topic) {
        if self.phase == Phase::Stable {
            return self.classic_heartbeat(behaviour, topic);
        }
        if self.phase == Phase::Outside || self.connection.is_broken() {
            self.join(topic);
        }
        while let Some(answer) = self.connection.receive() {
            if self.phase == Phase::Joining {
                self.sync(&answer.read(), behaviour);
            } else {
                self.take_assignment(&answer);
            }
        }
    }

    fn classic_heartbeat(&mut self, behaviour: &Behaviour, topic: &Topic) {
        let request = HeartbeatRequest {
            group_id: &self.group,
            generation_id: self.generation,
            member_id: &self.member_id,
            group_instance_id: None,
        };
        let error = self.connection.ask(3, &request).read::<HeartbeatResponse>().error_code;
        if error != ErrorCode::None {
            self.rejoin_after(error);
        } else if self.connection.broker.time.now_ms() >= behaviour.metadata_refresh_ms
            && (self.known_partitions != topic.ends.len() || self.has_other_topic_grown(topic))
        {
            self.rejoin_after(ErrorCode::RebalanceInProgress);
        }
    }

    fn has_other_topic_grown(&mut self, own: &Topic) -> bool {
        let mut others = self.dealt_topics.clone().into_iter().filter(|(name, _)| name != own.name());
        others.any(|(name, count)| self.connection.partition_count(&name) != count)
    }

    fn join(&mut self, topic: &Topic) {
        let subscription = encode_subscription([topic.name()].into_iter()).expect("the name is short");
        let request = JoinGroupRequest {
            group_id: &self.group,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: &self.member_id,
            protocol_type: "consumer",
            protocols: vec![JoinGroupRequestProtocol { name: "roundrobin", metadata: &subscription }],
            ..Default::default()
        };
        self.connection.send(5, &request);
        self.known_partitions = topic.ends.len();
        self.phase = Phase::Joining;
    }

    fn sync(&mut self, joined: &JoinGroupResponse<'_>, behaviour: &Behaviour) {
        joined.member_id.clone_into(&mut self.member_id);
        if joined.error_code != ErrorCode::None {
            return self.rejoin_after(joined.error_code);
        }
        self.generation = joined.generation_id;

        let assignments = self.assign(joined, behaviour.unassigned);
        let assignments = assignments
            .iter()
            .map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment });
        let request = SyncGroupRequest {
            group_id: &self.group,
            generation_id: self.generation,
            member_id: &self.member_id,
            assignments: assignments.collect(),
            ..Default::default()
        };
        self.connection.send(3, &request);
        self.phase = Phase::Syncing;
    }

    /// Deals out the partitions of each topic to its subscribers. Only the leader is told of any members.
    fn assign<'a>(
        &mut self,
        joined: &JoinGroupResponse<'a>,
        left_out: Option<i32>,
    ) -> Vec<(&'a str, Vec<u8>)> {
        let mut subscribers: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for member in &joined.members {
            let topics = subscribed_topics(member.metadata).expect("the subscription is valid");
            if let Some(topic) = topics.first() {
                subscribers.entry(topic).or_default().push(member.member_id);
            }
        }

        self.dealt_topics.clear();
        let mut assignments = Vec::new();
        for (topic, members) in subscribers {
            let partition_count = self.connection.partition_count(topic);
            self.dealt_topics.push((topic.to_owned(), partition_count));
            for (first, member_id) in (0..).zip(&members) {
                let dealt = (first..partition_count).step_by(members.len());
                let partitions = dealt.filter(|index| Some(*index) != left_out).map(PartitionIndex).collect();
                let assignment =
                    Assignment { partitions: vec![AssignedTopic { topic, partitions }], user_data: None };
                assignments.push((*member_id, assignment.encode().expect("the assignment is small")));
            }
        }
        assignments
    }

    fn take_assignment(&mut self, answer: &Answer) {
        let synced: SyncGroupResponse<'_> = answer.read();
        if synced.error_code != ErrorCode::None {
            return self.rejoin_after(synced.error_code);
        }
        let topics = Assignment::decode(synced.assignment).expect("the assignment is valid").partitions;
        self.assigned = topics.iter().flat_map(|topic| &topic.partitions).map(|index| index.0).collect();
        self.phase = Phase::Stable;
    }

    fn consumer_heartbeat(&mut self, topic: &Topic) {
        let mut request = ConsumerGroupHeartbeatRequest::default();
        if self.phase == Phase::Outside {
            self.member_id = format!("member-{}", self.number);
            self.generation = 0;
            request.rebalance_timeout_ms = REBALANCE_TIMEOUT_MS;
            request.subscribed_topic_names = Some(vec![topic.name()]);
            request.topic_partitions = Some(Vec::new());
        } else if self.phase == Phase::Reconciling {
            let owned = ConsumerGroupHeartbeatTopicPartitions {
                topic_id: topic.id,
                partitions: self.assigned.clone(),
            };
            request.topic_partitions = Some(vec![owned]);
        }
        request.group_id = &self.group;
        request.member_id = &self.member_id;
        request.member_epoch = self.generation;

        let answer = self.connection.ask(1, &request);
        let response: ConsumerGroupHeartbeatResponse<'_> = answer.read();
        if response.error_code != ErrorCode::None {
            return self.rejoin_after(response.error_code);
        }
        self.generation = response.member_epoch;
        self.phase = Phase::Stable;
        if let Some(assignment) = response.assignment {
            self.assigned =
                assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
            self.phase = Phase::Reconciling;
        }
    }
}
