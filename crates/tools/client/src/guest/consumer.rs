//! The guest of a consumer group (KIP-848). The only member gets all partitions, and the coordinator gives
//! none to another member before its owner has revoked it. This one never does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use milepost_model::TopicId;
use milepost_wire::ApiKey;
use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerGroupHeartbeatTopicPartitions,
};

use super::{HEARTBEAT_INTERVAL, Member, Membership, STAY_MAX};
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::groups::remove::{Removal, call_after};

/// The coordinator may compute the assignment after it has answered the join.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the guest may take to revoke a partition.
const REBALANCE_TIMEOUT_MS: i32 = 2 * STAY_MAX.as_millis() as i32;

pub(super) struct Owner<'a> {
    group: &'a str,
    topics: Vec<&'a str>,
    membership: Membership,
    /// All partitions that the guest was ever assigned. It keeps reporting them as its own.
    owned: BTreeMap<TopicId, BTreeSet<i32>>,
}

impl<'a> Owner<'a> {
    pub(super) fn new(group: &'a str, topics: &'a BTreeSet<String>) -> Self {
        Self {
            group,
            topics: topics.iter().map(String::as_str).collect(),
            membership: Membership::default(),
            owned: BTreeMap::new(),
        }
    }

    /// Sends a heartbeat, behind the removal if there is one, and notes the new member epoch and any new
    /// partitions.
    fn send(
        &mut self,
        connection: &mut Connection,
        removal: Option<&Removal<'_>>,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let owned = self.owned.iter().map(|(topic_id, partitions)| ConsumerGroupHeartbeatTopicPartitions {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: self.group,
            member_id: &self.membership.member_id,
            member_epoch: self.membership.generation,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(self.topics.clone()),
            topic_partitions: Some(owned.collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let version = connection.version(ApiKey::ConsumerGroupHeartbeat)?;
        let answer: ConsumerGroupHeartbeatResponse<'_> =
            call_after(connection, self.group, removal, &request, version, deadline)?.decode()?;
        ClientError::check_code("ConsumerGroupHeartbeat", answer.error_code, answer.error_message)?;
        self.membership.generation = answer.member_epoch;
        for topic in answer.assignment.into_iter().flat_map(|assignment| assignment.topic_partitions) {
            self.owned.entry(topic.topic_id).or_default().extend(topic.partitions);
        }
        Ok(())
    }
}

impl Member for Owner<'_> {
    fn join(
        &mut self,
        cluster: &mut Cluster,
        removal: &Removal<'_>,
    ) -> Result<Option<Membership>, ClientError> {
        let partitions: usize =
            cluster.metadata(Some(&self.topics))?.topics.iter().map(|topic| topic.partitions.len()).sum();
        self.membership = Membership { member_id: cluster.options().client_id.clone(), generation: 0 };
        self.owned.clear();
        let deadline = cluster.deadline();
        self.send(cluster.connection(Target::Coordinator(self.group), deadline)?, Some(removal), deadline)?;

        let assigned_by = deadline.or_after(cluster.clock(), ASSIGNMENT_TIMEOUT);
        while self.owned.values().map(BTreeSet::len).sum::<usize>() < partitions {
            // If the guest has got only some of the partitions, another member has the rest.
            if !self.owned.is_empty() || assigned_by.left(cluster.clock()).is_none() {
                return Ok(None);
            }
            cluster.pause(HEARTBEAT_INTERVAL)?;
            self.heartbeat(cluster)?;
        }
        Ok(Some(self.membership.clone()))
    }

    fn heartbeat(&mut self, cluster: &mut Cluster) -> Result<Option<Membership>, ClientError> {
        let deadline = cluster.deadline();
        cluster.with(Target::Coordinator(self.group), deadline, |connection| {
            self.send(connection, None, deadline)
        })?;
        Ok(Some(self.membership.clone()))
    }
}
