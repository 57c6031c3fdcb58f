//! Which requests may change something.

use milepost_wire::RequestBody;

use super::draft::Draft;
use super::transactions::Moving;
use super::{acls, cluster, configs, groups, offsets, quotas, topics, transactions, users};
use crate::node::{Context, Node};

impl Node {
    /// What a request may change. A request that is only validated changes nothing.
    pub(super) fn drafts(&self, context: Context<'_>, body: &RequestBody<'_>, moving: &Moving) -> Vec<Draft> {
        use RequestBody as Body;
        // There is no wildcard here, so that a new API cannot be forgotten.
        match body {
            Body::OffsetCommit(request) => offsets::committed(self, request),
            Body::TxnOffsetCommit(request) => offsets::committed_in_transaction(self, request),
            Body::EndTxn(request) => moving.ended(request),
            Body::OffsetDelete(request) => offsets::deleted(self, request),
            Body::DeleteGroups(request) => groups::deleted(self, request),
            Body::LeaveGroup(request) => groups::removed(self, context, request),
            Body::CreateTopics(request) => topics::created(self, request),
            Body::DeleteTopics(request) => topics::deleted(self, request),
            Body::CreatePartitions(request) => topics::grown(self, request),
            Body::DeleteRecords(request) => topics::truncated(self, request),
            Body::AlterConfigs(request) => configs::replaced(self, request),
            Body::IncrementalAlterConfigs(request) => configs::altered(self, request),
            Body::CreateAcls(request) => acls::created(self, request),
            Body::DeleteAcls(request) => acls::selected(request),
            Body::AlterUserScramCredentials(request) => users::altered(self, request),
            Body::AlterClientQuotas(request) => quotas::altered(self, request),
            Body::AlterCluster(request) => cluster::altered(self, request),
            Body::WriteTxnMarkers(request) => transactions::ended(request),

            // Producers and members of groups, who do not act by hand.
            Body::Produce(_)
            | Body::InitProducerId(_)
            | Body::AddPartitionsToTxn(_)
            | Body::AddOffsetsToTxn(_)
            | Body::JoinGroup(_)
            | Body::SyncGroup(_)
            | Body::Heartbeat(_)
            | Body::ConsumerGroupHeartbeat(_) => Vec::new(),

            // They change nothing, or nothing can change because the owner leads all partitions. A topic that Metadata
            // creates is noted where that happens.
            Body::ApiVersions(_)
            | Body::Metadata(_)
            | Body::DescribeAcls(_)
            | Body::DescribeConfigs(_)
            | Body::ListConfigResources(_)
            | Body::DescribeTopicPartitions(_)
            | Body::DescribeLogDirs(_)
            | Body::DescribeProducers(_)
            | Body::ElectLeaders(_)
            | Body::AlterReplicaLogDirs(_)
            | Body::AlterPartitionReassignments(_)
            | Body::ListPartitionReassignments(_)
            | Body::DescribeClientQuotas(_)
            | Body::DescribeQuorum(_)
            | Body::DescribeServers(_)
            | Body::ReadHistory(_)
            | Body::SaslHandshake(_)
            | Body::SaslAuthenticate(_)
            | Body::DescribeUserScramCredentials(_)
            | Body::DescribeCluster(_)
            | Body::Fetch(_)
            | Body::ListOffsets(_)
            | Body::OffsetForLeaderEpoch(_)
            | Body::DescribeTransactions(_)
            | Body::ListTransactions(_)
            | Body::FindCoordinator(_)
            | Body::ConsumerGroupDescribe(_)
            | Body::OffsetFetch(_)
            | Body::ListGroups(_)
            | Body::DescribeSuspectCommits(_)
            | Body::DescribeGroups(_) => Vec::new(),
        }
    }
}
