//! Which operations each API needs, as in Kafka 4.4.

use milepost_access::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs, IdempotentWrite,
    Read, Write,
};
use milepost_wire::ApiKey;

/// One way to be allowed to use a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Right {
    /// An operation on the resource itself.
    Named(Operation),
    /// An operation on the cluster, which then holds for every resource.
    Cluster(Operation),
    /// An operation on some topic, whichever.
    AnyTopic(Operation),
}

/// Rights of which one is enough, for a log that names the resource.
pub(super) fn one_of(rights: &[Right]) -> String {
    let text = |right: &Right| match right {
        Right::Named(operation) => format!("{operation:?}"),
        Right::Cluster(operation) => format!("{operation:?} on the cluster"),
        Right::AnyTopic(operation) => format!("{operation:?} on any topic"),
    };
    if rights.is_empty() {
        return "a right that this API does not have".to_owned();
    }
    rights.iter().rev().map(text).collect::<Vec<_>>().join(", or ")
}

/// What the client of a request must be allowed to do with each kind of resource. One of the rights is enough. Without any,
/// the API has no use for the kind, and the guard refuses it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Needs {
    pub(super) topic: &'static [Right],
    pub(super) group: &'static [Right],
    pub(super) transactional_id: &'static [Right],
    pub(super) cluster: &'static [Right],
}

/// To create a topic: CreateTopics, and Metadata with automatic creation.
pub(super) const CREATE_TOPIC: &[Right] = &[Right::Cluster(Create), Right::Named(Create)];
/// To delete a topic, beside the right to know that it exists.
pub(super) const DELETE_TOPIC: &[Right] = &[Right::Cluster(Delete), Right::Named(Delete)];
/// To read a new topic's settings in the answer to CreateTopics.
pub(super) const DESCRIBE_TOPIC_CONFIGS: &[Right] = &[Right::Named(DescribeConfigs)];

/// The first version of AddPartitionsToTxn that only brokers send.
const BETWEEN_BROKERS_FROM: i16 = 4;

const READ: &[Right] = &[Right::Named(Read)];
const WRITE: &[Right] = &[Right::Named(Write)];
const DELETE: &[Right] = &[Right::Named(Delete)];
const ALTER: &[Right] = &[Right::Named(Alter)];
const DESCRIBE: &[Right] = &[Right::Named(Describe)];
const DESCRIBE_CONFIGS: &[Right] = &[Right::Named(DescribeConfigs)];
const ALTER_CONFIGS: &[Right] = &[Right::Named(AlterConfigs)];
const ALTER_CLUSTER: &[Right] = &[Right::Cluster(Alter)];
const DESCRIBE_CLUSTER: &[Right] = &[Right::Cluster(Describe)];
const DESCRIBE_CLUSTER_CONFIGS: &[Right] = &[Right::Cluster(DescribeConfigs)];
const CLUSTER_ACTION: &[Right] = &[Right::Cluster(ClusterAction)];

const NONE: Needs = Needs { topic: &[], group: &[], transactional_id: &[], cluster: &[] };
const INIT_PRODUCER_ID: Needs = Needs {
    transactional_id: WRITE,
    // Without a transactional id: who may write anywhere may do so idempotently.
    cluster: &[Right::Cluster(IdempotentWrite), Right::AnyTopic(Write)],
    ..NONE
};
/// To act as a broker.
pub(super) const BETWEEN_BROKERS: Needs =
    Needs { topic: CLUSTER_ACTION, transactional_id: CLUSTER_ACTION, cluster: CLUSTER_ACTION, ..NONE };
const READ_CONFIGS: Needs =
    Needs { topic: DESCRIBE_CONFIGS, group: DESCRIBE_CONFIGS, cluster: DESCRIBE_CLUSTER_CONFIGS, ..NONE };
const CHANGE_CONFIGS: Needs =
    Needs { topic: ALTER_CONFIGS, group: ALTER_CONFIGS, cluster: &[Right::Cluster(AlterConfigs)], ..NONE };
const LIST_CONFIG_RESOURCES: Needs = Needs {
    topic: DESCRIBE_CLUSTER_CONFIGS,
    group: DESCRIBE_CLUSTER_CONFIGS,
    cluster: DESCRIBE_CLUSTER_CONFIGS,
    ..NONE
};

impl Needs {
    /// There is no wildcard here, so that a new API cannot be forgotten.
    pub(super) const fn of(api: ApiKey, version: i16) -> Self {
        match api {
            ApiKey::Produce => Self { topic: WRITE, transactional_id: WRITE, ..NONE },
            // Only brokers fetch as replicas.
            ApiKey::Fetch => Self { topic: READ, cluster: CLUSTER_ACTION, ..NONE },
            ApiKey::ListOffsets | ApiKey::Metadata | ApiKey::DescribeTopicPartitions => {
                Self { topic: DESCRIBE, ..NONE }
            }
            ApiKey::OffsetForLeaderEpoch => {
                Self { topic: &[Right::Cluster(ClusterAction), Right::Named(Describe)], ..NONE }
            }
            ApiKey::DeleteRecords => Self { topic: DELETE, ..NONE },
            ApiKey::DescribeProducers => Self { topic: READ, ..NONE },

            // Share groups are looked up by the brokers.
            ApiKey::FindCoordinator => {
                Self { group: DESCRIBE, transactional_id: DESCRIBE, cluster: CLUSTER_ACTION, ..NONE }
            }
            ApiKey::JoinGroup | ApiKey::SyncGroup | ApiKey::Heartbeat | ApiKey::LeaveGroup => {
                Self { group: READ, ..NONE }
            }
            ApiKey::OffsetCommit => Self { group: READ, topic: READ, ..NONE },
            ApiKey::OffsetFetch
            | ApiKey::ConsumerGroupDescribe
            | ApiKey::DescribeSuspectCommits
            | ApiKey::ReadHistory => Self { group: DESCRIBE, topic: DESCRIBE, ..NONE },
            ApiKey::OffsetDelete => Self { group: DELETE, topic: READ, ..NONE },
            ApiKey::ListGroups => Self { group: &[Right::Cluster(Describe), Right::Named(Describe)], ..NONE },
            ApiKey::DescribeGroups => Self { group: DESCRIBE, ..NONE },
            ApiKey::DeleteGroups => Self { group: DELETE, ..NONE },
            ApiKey::ConsumerGroupHeartbeat => Self { group: READ, topic: DESCRIBE, ..NONE },

            ApiKey::InitProducerId => INIT_PRODUCER_ID,
            ApiKey::AddPartitionsToTxn if version >= BETWEEN_BROKERS_FROM => BETWEEN_BROKERS,
            ApiKey::AddPartitionsToTxn => Self { topic: WRITE, transactional_id: WRITE, ..NONE },
            ApiKey::AddOffsetsToTxn => Self { transactional_id: WRITE, group: READ, ..NONE },
            ApiKey::TxnOffsetCommit => Self { transactional_id: WRITE, group: READ, topic: READ, ..NONE },
            ApiKey::EndTxn => Self { transactional_id: WRITE, ..NONE },
            ApiKey::WriteTxnMarkers => {
                Self { topic: &[Right::Cluster(Alter), Right::Cluster(ClusterAction)], ..NONE }
            }
            ApiKey::DescribeTransactions => Self { transactional_id: DESCRIBE, topic: DESCRIBE, ..NONE },
            ApiKey::ListTransactions => Self { transactional_id: DESCRIBE, ..NONE },

            // The name of a new topic is asked for by `CREATE_TOPIC` alone.
            ApiKey::CreateTopics => NONE,
            // To know that the topic exists. `DELETE_TOPIC` comes on top.
            ApiKey::DeleteTopics => Self { topic: &[Right::Cluster(Delete), Right::Named(Describe)], ..NONE },
            ApiKey::CreatePartitions => Self { topic: ALTER, ..NONE },
            ApiKey::DescribeConfigs => READ_CONFIGS,
            ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => CHANGE_CONFIGS,
            ApiKey::ListConfigResources => LIST_CONFIG_RESOURCES,
            ApiKey::DescribeClientQuotas => Self { cluster: DESCRIBE_CLUSTER_CONFIGS, ..NONE },
            ApiKey::AlterClientQuotas => Self { cluster: &[Right::Cluster(AlterConfigs)], ..NONE },

            ApiKey::DescribeLogDirs => Self { topic: DESCRIBE_CLUSTER, cluster: DESCRIBE_CLUSTER, ..NONE },
            ApiKey::ListPartitionReassignments
            | ApiKey::DescribeQuorum
            | ApiKey::DescribeServers
            | ApiKey::DescribeAcls
            | ApiKey::DescribeUserScramCredentials => Self { cluster: DESCRIBE_CLUSTER, ..NONE },
            ApiKey::AlterPartitionReassignments | ApiKey::AlterReplicaLogDirs | ApiKey::ElectLeaders => {
                Self { topic: ALTER_CLUSTER, cluster: ALTER_CLUSTER, ..NONE }
            }
            ApiKey::AlterCluster
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls => Self { cluster: ALTER_CLUSTER, ..NONE },

            // Everybody may ask; or there is no handler.
            ApiKey::ApiVersions
            | ApiKey::DescribeCluster
            | ApiKey::DescribeShareGroupOffsets
            | ApiKey::SaslAuthenticate
            | ApiKey::SaslHandshake
            | ApiKey::ShareGroupDescribe
            | ApiKey::StreamsGroupDescribe => NONE,
        }
    }
}
