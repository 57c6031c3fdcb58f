//! The order of the requests of one connection.
//!
//! A request sees the effects of all requests before it on its connection, whether or not they have a response. Kafka reads the next
//! request only after it has answered the one before. This node handles requests at the same time if something else keeps their order.
//! Any other request waits until the ones before it have their responses. Meanwhile the node takes no further request from the
//! connection, so at most one frame of each connection waits.

use milepost_model::Now;
use milepost_wire::ApiKey;

use super::Node;
use super::fetch_waits::WaitPolicy;
use super::request::{CloseConnection, ConnectionId, Context, Handled, HeldFrame};

/// Which other requests of its connection may have no response yet when a request begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Overlap {
    /// Reads topics, settings or the cluster as soon as it begins. It may overlap with all requests that change none of them. Clients
    /// ask for metadata between the requests of a producer.
    Describes,
    /// Reads durable records and changes nothing. It may overlap with other reads.
    Reads,
    /// Appends to logs or asks coordinators. Both handle requests in their order, and know what they have accepted before it is durable.
    /// It may overlap with others of this kind.
    InOrder,
    /// Changes the state that other requests read, and only when the change is durable. It overlaps with no other request.
    Nothing,
}

impl Overlap {
    /// There is no wildcard here, so that a new API cannot be forgotten.
    pub(crate) fn of(api: ApiKey) -> Self {
        match api {
            ApiKey::ApiVersions
            | ApiKey::AlterPartitionReassignments
            | ApiKey::AlterReplicaLogDirs
            | ApiKey::DescribeClientQuotas
            | ApiKey::DescribeAcls
            | ApiKey::DescribeCluster
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeServers
            | ApiKey::DescribeTopicPartitions
            | ApiKey::DescribeUserScramCredentials
            | ApiKey::ElectLeaders
            | ApiKey::FindCoordinator
            | ApiKey::ListConfigResources
            | ApiKey::ListPartitionReassignments
            | ApiKey::Metadata => Self::Describes,

            ApiKey::DescribeLogDirs
            | ApiKey::DescribeProducers
            | ApiKey::Fetch
            | ApiKey::ListOffsets
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::ReadHistory => Self::Reads,

            ApiKey::Produce
            | ApiKey::AddOffsetsToTxn
            | ApiKey::AddPartitionsToTxn
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::DeleteGroups
            | ApiKey::DescribeGroups
            | ApiKey::DescribeSuspectCommits
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::DescribeTransactions
            | ApiKey::EndTxn
            | ApiKey::Heartbeat
            | ApiKey::InitProducerId
            | ApiKey::JoinGroup
            | ApiKey::LeaveGroup
            | ApiKey::ListGroups
            | ApiKey::ListTransactions
            | ApiKey::OffsetCommit
            | ApiKey::OffsetDelete
            | ApiKey::OffsetFetch
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe
            | ApiKey::SyncGroup
            | ApiKey::TxnOffsetCommit => Self::InOrder,

            ApiKey::AlterClientQuotas
            | ApiKey::AlterCluster
            | ApiKey::AlterConfigs
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateAcls
            | ApiKey::CreatePartitions
            | ApiKey::CreateTopics
            | ApiKey::DeleteAcls
            | ApiKey::DeleteRecords
            | ApiKey::DeleteTopics
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::SaslAuthenticate
            | ApiKey::SaslHandshake
            | ApiKey::WriteTxnMarkers => Self::Nothing,
        }
    }

    /// Whether a request may begin while another one of its connection, of the kind `earlier`, has no response.
    pub(super) fn joins(self, earlier: Self) -> bool {
        match self {
            Self::Describes => earlier != Self::Nothing,
            Self::Reads | Self::InOrder => self == earlier,
            Self::Nothing => false,
        }
    }
}

impl Node {
    /// Whether a request that was just admitted may begin. If not, it waits until the requests before it have their responses.
    pub(crate) fn begins_now(&mut self, context: Context<'_>) -> bool {
        let key = context.key;
        if self.connections.get_mut().begin(key) {
            return true;
        }
        // A fetch that waits for more records would delay this request. It gets the records that exist.
        for wait in self.take_fetches_of(key.connection) {
            wait.read_again(self, WaitPolicy::ReadAvailable);
        }
        let begins = self.connections.get_mut().begin(key);
        if !begins {
            self.connections.get_mut().wait_for_turn(HeldFrame::new(context));
        }
        begins
    }

    /// Begins the requests that waited for those before them. Returns whether there were any.
    pub(super) fn begin_waiting(&mut self, now: Now) -> bool {
        let mut any = false;
        while let Some(held) = self.connections.get_mut().take_turn() {
            any = true;
            let handled = held.begin(self, now);
            self.handled_later(held.key.connection, handled);
        }
        any
    }

    /// Closes the connection if a request that had to wait is invalid.
    pub(crate) fn handled_later(&mut self, connection: ConnectionId, handled: Handled) {
        if let Err(CloseConnection(reason)) = handled {
            self.log_notice(super::Notice::new("closing a connection".to_owned(), reason));
            self.connections.get_mut().close(connection);
        }
    }
}
