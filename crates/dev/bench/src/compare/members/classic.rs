//! A member in the classic protocol. The leader gives each member one partition.

use std::sync::Arc;

use milepost_model::PartitionIndex;
use milepost_records::consumer_protocol::{AssignedTopic, Assignment, encode_subscription};
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse, MemberIdentity};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use milepost_wire::{DecodeError, EncodeError, ErrorCode, decode_response, encode_request};

use crate::client::CLIENT_ID;
use crate::commits::committed;
use crate::compare::members::{Action, Member, REBALANCE_TIMEOUT_MS, Reply, SESSION_TIMEOUT_MS};

// Both servers support these versions.
const JOIN_VERSION: i16 = 9;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const LEAVE_VERSION: i16 = 5;
const COMMIT_VERSION: i16 = 9;

const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL_NAME: &str = "range";

/// A member of a group.
pub(crate) struct Classic {
    group: Arc<str>,
    topic: Arc<str>,
    client_id: String,
    session_timeout_ms: i32,
    /// The partition that the leader gives to the member with the lowest id.
    first_partition: i32,
    /// The partition and the offset that it commits.
    position: (i32, i64),
    /// Empty until the coordinator has given one.
    id: String,
    generation: i32,
    /// The ids of all members if this one is the leader.
    followers: Vec<String>,
    has_assignment: bool,
}

impl Classic {
    /// A member that has not joined yet.
    pub(crate) fn new(group: Arc<str>, topic: Arc<str>) -> Self {
        Self {
            group,
            topic,
            client_id: CLIENT_ID.to_owned(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            first_partition: 0,
            position: (0, 1),
            id: String::new(),
            generation: -1,
            followers: Vec::new(),
            has_assignment: false,
        }
    }

    /// A member with a client id of its own. Member ids begin with the client id, so the members of its group
    /// get the partitions from `first_partition` on in the order of their client ids.
    pub(crate) fn named(group: Arc<str>, topic: Arc<str>, client_id: String, first_partition: i32) -> Self {
        Self { client_id, first_partition, ..Self::new(group, topic) }
    }

    pub(crate) fn with_session_timeout_ms(self, session_timeout_ms: i32) -> Self {
        Self { session_timeout_ms, ..self }
    }

    /// Its next commits have this partition and offset.
    pub(crate) fn set_position(&mut self, partition: i32, offset: i64) {
        self.position = (partition, offset);
    }

    fn encode_join(&self, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let metadata = encode_subscription(std::iter::once(&*self.topic)).expect("one short name fits");
        let protocol = JoinGroupRequestProtocol { name: PROTOCOL_NAME, metadata: &metadata };
        let request = JoinGroupRequest {
            group_id: &self.group,
            session_timeout_ms: self.session_timeout_ms,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: &self.id,
            protocol_type: PROTOCOL_TYPE,
            protocols: vec![protocol],
            ..JoinGroupRequest::default()
        };
        encode_request(out, &request, JOIN_VERSION, correlation_id, Some(&self.client_id))
    }

    fn encode_sync(&self, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let partition = |index: i32| {
            let partitions =
                vec![AssignedTopic { topic: &self.topic, partitions: vec![PartitionIndex(index)] }];
            Assignment { partitions, user_data: None }.encode().expect("one short name fits")
        };
        let assignments: Vec<Vec<u8>> =
            (self.first_partition..).take(self.followers.len()).map(partition).collect();
        let assigned = |(member, assignment)| SyncGroupRequestAssignment { member_id: member, assignment };
        let request = SyncGroupRequest {
            group_id: &self.group,
            generation_id: self.generation,
            member_id: &self.id,
            protocol_type: Some(PROTOCOL_TYPE),
            protocol_name: Some(PROTOCOL_NAME),
            assignments: self
                .followers
                .iter()
                .map(String::as_str)
                .zip(assignments.iter().map(Vec::as_slice))
                .map(assigned)
                .collect(),
            ..SyncGroupRequest::default()
        };
        encode_request(out, &request, SYNC_VERSION, correlation_id, Some(&self.client_id))
    }

    fn encode_commit(&self, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let (partition_index, committed_offset) = self.position;
        let partition = OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            committed_leader_epoch: -1,
            committed_metadata: Some(""),
        };
        let topic = OffsetCommitRequestTopic {
            name: &self.topic,
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        };
        let request = OffsetCommitRequest {
            group_id: &self.group,
            generation_id_or_member_epoch: self.generation,
            member_id: &self.id,
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        encode_request(out, &request, COMMIT_VERSION, correlation_id, Some(&self.client_id))
    }

    fn joined(&mut self, response: &JoinGroupResponse<'_>) -> Reply {
        match response.error_code {
            ErrorCode::None => {
                response.member_id.clone_into(&mut self.id);
                self.generation = response.generation_id;
                self.followers = response.members.iter().map(|member| member.member_id.to_owned()).collect();
                self.followers.sort_unstable();
                Reply::Then(Action::Sync)
            }
            ErrorCode::MemberIdRequired => {
                response.member_id.clone_into(&mut self.id);
                Reply::Then(Action::Join)
            }
            code => Reply::Error(code),
        }
    }

    /// What follows from an error code that may mean a rebalance.
    fn after(&mut self, code: ErrorCode) -> Reply {
        self.has_assignment = code == ErrorCode::None;
        match code {
            ErrorCode::None => Reply::Rest,
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => Reply::Then(Action::Join),
            code => Reply::Error(code),
        }
    }
}

impl Member for Classic {
    fn request(&self, action: Action, correlation_id: i32, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match action {
            Action::Join => self.encode_join(correlation_id, out),
            Action::Sync => self.encode_sync(correlation_id, out),
            Action::Commit => self.encode_commit(correlation_id, out),
            Action::Heartbeat => {
                let request = HeartbeatRequest {
                    group_id: &self.group,
                    generation_id: self.generation,
                    member_id: &self.id,
                    group_instance_id: None,
                };
                encode_request(out, &request, HEARTBEAT_VERSION, correlation_id, Some(&self.client_id))
            }
            Action::Leave => {
                let member = MemberIdentity { member_id: &self.id, ..MemberIdentity::default() };
                let members = vec![member];
                let request =
                    LeaveGroupRequest { group_id: &self.group, members, ..LeaveGroupRequest::default() };
                encode_request(out, &request, LEAVE_VERSION, correlation_id, Some(&self.client_id))
            }
        }
    }

    fn response(&mut self, action: Action, frame: &[u8]) -> Result<Reply, DecodeError> {
        Ok(match action {
            Action::Join => self.joined(&decode_response(frame, JOIN_VERSION)?.1),
            Action::Sync => {
                let response: SyncGroupResponse<'_> = decode_response(frame, SYNC_VERSION)?.1;
                self.after(response.error_code)
            }
            Action::Heartbeat => {
                let response: HeartbeatResponse = decode_response(frame, HEARTBEAT_VERSION)?.1;
                self.after(response.error_code)
            }
            Action::Commit => committed(frame, COMMIT_VERSION, 1)?.error.map_or(Reply::Rest, Reply::Error),
            Action::Leave => {
                let response: LeaveGroupResponse<'_> = decode_response(frame, LEAVE_VERSION)?.1;
                match response.error_code {
                    ErrorCode::None => Reply::Rest,
                    code => Reply::Error(code),
                }
            }
        })
    }

    fn settled_in(&self) -> Option<i32> {
        self.has_assignment.then_some(self.generation)
    }
}
