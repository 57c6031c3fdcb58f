//! The guest of a classic group. The first member of an empty group becomes its leader, and this one assigns
//! nothing to anybody.

use std::collections::BTreeSet;
use std::time::Duration;

use milepost_records::consumer_protocol::encode_subscription;
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment, SyncGroupResponse};
use milepost_wire::{ApiKey, ErrorCode};

use super::{Member, Membership};
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::groups::remove::{Removal, call_after};

const PROTOCOL_TYPE: &str = "consumer";
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// A rebalance waits for the slowest member. Nobody has a partition meanwhile.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// An empty subscription, and also an empty assignment: version 0, no topics, and user data of length 0,
/// because some clients fail on null.
const NOTHING: &[u8] = &[0; 10];

pub(super) fn join_request<'a>(
    group: &'a str,
    member_id: &'a str,
    assignor: &'a str,
) -> JoinGroupRequest<'a> {
    JoinGroupRequest {
        group_id: group,
        session_timeout_ms: SESSION_TIMEOUT_MS,
        rebalance_timeout_ms: SESSION_TIMEOUT_MS,
        member_id,
        protocol_type: PROTOCOL_TYPE,
        protocols: vec![JoinGroupRequestProtocol { name: assignor, metadata: NOTHING }],
        ..JoinGroupRequest::default()
    }
}

pub(super) struct Leader<'a> {
    group: &'a str,
    assignor: &'a str,
    topics: &'a BTreeSet<String>,
    membership: Membership,
}

impl<'a> Leader<'a> {
    pub(super) fn new(group: &'a str, assignor: &'a str, topics: &'a BTreeSet<String>) -> Self {
        Self { group, assignor, topics, membership: Membership::default() }
    }

    /// Asks for a member id, which starts no rebalance. With it, a single request behind the removal joins.
    ///
    /// JoinGroup 3 needs no id, but Kafka before 3.3.2 never answers a leader in that version if the group
    /// has a static member (KAFKA-14422).
    fn new_member_id(&self, connection: &mut Connection, deadline: Deadline) -> Result<String, ClientError> {
        let version = connection.version(ApiKey::JoinGroup)?;
        let request = join_request(self.group, "", self.assignor);
        let answer: JoinGroupResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        if answer.error_code != ErrorCode::MemberIdRequired {
            ClientError::check_code("JoinGroup", answer.error_code, None)?;
        }
        Ok(answer.member_id.to_owned())
    }

    /// Joins and syncs until a generation is complete. Returns `None` if another member has become the
    /// leader. Only the first JoinGroup is sent behind the removal.
    fn rebalance(
        &mut self,
        connection: &mut Connection,
        mut removal: Option<&Removal<'_>>,
        deadline: Deadline,
    ) -> Result<Option<Membership>, ClientError> {
        let subscription = encode_subscription(self.topics.iter().map(String::as_str))
            .map_err(|error| ClientError::Guest(error.to_string()))?;
        loop {
            let mut request = join_request(self.group, &self.membership.member_id, self.assignor);
            request.protocols[0].metadata = &subscription;
            let version = connection.version(ApiKey::JoinGroup)?;
            let joined: JoinGroupResponse<'_> =
                call_after(connection, self.group, removal.take(), &request, version, deadline)?.decode()?;
            ClientError::check_code("JoinGroup", joined.error_code, None)?;
            if joined.leader != joined.member_id {
                return Ok(None);
            }

            self.membership =
                Membership { member_id: joined.member_id.to_owned(), generation: joined.generation_id };
            let members: Vec<String> =
                joined.members.iter().map(|member| member.member_id.to_owned()).collect();
            let request = SyncGroupRequest {
                group_id: self.group,
                generation_id: self.membership.generation,
                member_id: &self.membership.member_id,
                protocol_type: Some(PROTOCOL_TYPE),
                protocol_name: Some(self.assignor),
                assignments: members
                    .iter()
                    .map(|member_id| SyncGroupRequestAssignment { member_id, assignment: NOTHING })
                    .collect(),
                ..SyncGroupRequest::default()
            };
            let version = connection.version(ApiKey::SyncGroup)?;
            let synced: SyncGroupResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
            // If the next rebalance has begun meanwhile, the guest must join again.
            if synced.error_code != ErrorCode::RebalanceInProgress {
                ClientError::check_code("SyncGroup", synced.error_code, None)?;
                return Ok(Some(self.membership.clone()));
            }
        }
    }
}

impl Member for Leader<'_> {
    fn join(
        &mut self,
        cluster: &mut Cluster,
        removal: &Removal<'_>,
    ) -> Result<Option<Membership>, ClientError> {
        let deadline = cluster.deadline();
        let connection = cluster.connection(Target::Coordinator(self.group), deadline)?;
        self.membership.member_id = self.new_member_id(connection, deadline)?;
        self.rebalance(connection, Some(removal), deadline)
    }

    fn heartbeat(&mut self, cluster: &mut Cluster) -> Result<Option<Membership>, ClientError> {
        let deadline = cluster.deadline();
        cluster.with(Target::Coordinator(self.group), deadline, |connection| {
            let Membership { member_id, generation } = &self.membership;
            let request = HeartbeatRequest {
                group_id: self.group,
                generation_id: *generation,
                member_id,
                group_instance_id: None,
            };
            let version = connection.version(ApiKey::Heartbeat)?;
            match connection.call(&request, version, deadline)?.decode::<HeartbeatResponse>()?.error_code {
                ErrorCode::None => Ok(Some(self.membership.clone())),
                ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => {
                    let deadline = Deadline::after(connection.clock(), REBALANCE_TIMEOUT);
                    self.rebalance(connection, None, deadline)
                }
                code => Err(ClientError::refused("Heartbeat", code, None)),
            }
        })
    }
}
