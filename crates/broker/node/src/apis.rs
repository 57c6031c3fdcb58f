//! One row for each API: its handler, its [`Overlap`] and [`Proof`], the rights that it needs, and what the
//! audit log notes of it.
//!
//! A new API is its messages in `wire`, its file in `handlers`, and its row here. It does not compile without
//! the row.

use milepost_wire::{ApiKey, RequestBody};

use crate::access::needs::{self, Needs};
use crate::audit::Draft;
use crate::audit::drafts::before::Before;
use crate::audit::drafts::{acls, cluster, configs, groups, offsets, quotas, topics, transactions, users};
use crate::handlers;
use crate::node::Node;
use crate::request::{Context, Handled};
use crate::rules::{Overlap, Proof, Rules};

/// The first version of AddPartitionsToTxn that only brokers send.
const BETWEEN_BROKERS_FROM: i16 = 4;

/// The draft of a request that nobody uses to change something by hand.
fn nothing<R>(_: &Before<'_>, _: &R) -> Vec<Draft> {
    Vec::new()
}

macro_rules! apis {
    ($($api:ident: $handler:ident, $overlap:ident, $proof:ident, [$($kind:ident: $rights:ident),*], $draft:path;)*) => {
        /// The rules of a request that was decoded.
        #[allow(clippy::needless_update, reason = "a row may name every kind of resource")]
        pub(crate) fn rules(api: ApiKey, version: i16) -> &'static Rules {
            match api {
                ApiKey::AddPartitionsToTxn if version >= BETWEEN_BROKERS_FROM => {
                    &Rules { overlap: Overlap::InOrder, proof: Proof::ByWrite, needs: needs::BETWEEN_BROKERS }
                }
                $(ApiKey::$api => &Rules {
                    overlap: Overlap::$overlap,
                    proof: Proof::$proof,
                    needs: Needs { $($kind: needs::$rights,)* ..needs::NONE },
                },)*
                _ => unreachable!("the server decodes no {api}"),
            }
        }

        /// Passes a request to its handler.
        pub(crate) fn handle(node: &mut Node, context: Context<'_>, body: &RequestBody<'_>) -> Handled {
            match body {
                $(RequestBody::$api(request) => handlers::$handler::handle(node, context, request),)*
            }
        }

        /// What a request may change.
        pub(crate) fn drafts(before: &Before<'_>, body: &RequestBody<'_>) -> Vec<Draft> {
            match body {
                $(RequestBody::$api(request) => $draft(before, request),)*
            }
        }
    };
}

apis! {
    // Records
    Produce: produce, InOrder, ByWrite, [topic: WRITE, transactional_id: WRITE], nothing;
    // Only brokers fetch as replicas.
    Fetch: fetch, Reads, Needed, [topic: READ, cluster: CLUSTER_ACTION], nothing;
    ListOffsets: list_offsets, Reads, Needed, [topic: DESCRIBE], nothing;
    OffsetForLeaderEpoch: offset_for_leader_epoch, Reads, Needed, [topic: DESCRIBE_OR_AS_BROKER], nothing;
    DeleteRecords: delete_records, Nothing, ByWrite, [topic: DELETE], topics::truncated;
    DescribeProducers: describe_producers, Reads, Needed, [topic: READ], nothing;

    // Groups. Members do not act by hand, so the audit log has only what others do to them.
    // Share groups are looked up by the brokers.
    FindCoordinator: find_coordinator, Describes, Exempt, [group: DESCRIBE, transactional_id: DESCRIBE, cluster: CLUSTER_ACTION], nothing;
    JoinGroup: join_group, InOrder, Exempt, [group: READ], nothing;
    SyncGroup: sync_group, InOrder, Exempt, [group: READ], nothing;
    Heartbeat: heartbeat, InOrder, Exempt, [group: READ], nothing;
    LeaveGroup: leave_group, InOrder, Exempt, [group: READ], groups::removed;
    ConsumerGroupHeartbeat: consumer_group_heartbeat, InOrder, Exempt, [group: READ, topic: DESCRIBE], nothing;
    OffsetCommit: offset_commit, InOrder, ByWrite, [group: READ, topic: READ], offsets::committed;
    OffsetFetch: offset_fetch, InOrder, Needed, [group: DESCRIBE, topic: DESCRIBE], nothing;
    OffsetDelete: offset_delete, InOrder, ByWrite, [group: DELETE, topic: READ], offsets::deleted;
    ListGroups: list_groups, InOrder, Needed, [group: DESCRIBE_OR_ALL], nothing;
    DescribeGroups: describe_groups, InOrder, Needed, [group: DESCRIBE], nothing;
    ConsumerGroupDescribe: consumer_group_describe, InOrder, Needed, [group: DESCRIBE, topic: DESCRIBE], nothing;
    DeleteGroups: delete_groups, InOrder, ByWrite, [group: DELETE], groups::deleted;
    DescribeSuspectCommits: describe_suspect_commits, InOrder, Needed, [group: DESCRIBE, topic: DESCRIBE], nothing;
    ReadHistory: read_history, Reads, Needed, [group: DESCRIBE, topic: DESCRIBE], nothing;
    AcknowledgeSkips: acknowledge_skips, InOrder, Needed, [group: READ, topic: READ], nothing;
    DescribeHolds: describe_holds, InOrder, Needed, [group: DESCRIBE, topic: DESCRIBE], nothing;

    // Transactions
    InitProducerId: init_producer_id, InOrder, ByWrite, [transactional_id: WRITE, cluster: WRITE_IDEMPOTENTLY], nothing;
    AddPartitionsToTxn: add_partitions_to_txn, InOrder, ByWrite, [transactional_id: WRITE, topic: WRITE], nothing;
    AddOffsetsToTxn: add_offsets_to_txn, InOrder, ByWrite, [transactional_id: WRITE, group: READ], nothing;
    TxnOffsetCommit: txn_offset_commit, InOrder, ByWrite,
        [transactional_id: WRITE, group: READ, topic: READ], offsets::committed_in_transaction;
    EndTxn: end_txn, InOrder, ByWrite, [transactional_id: WRITE], transactions::ended;
    WriteTxnMarkers: write_txn_markers, Nothing, ByWrite, [topic: ALTER_OR_AS_BROKER], transactions::marked;
    DescribeTransactions: describe_transactions, InOrder, Needed, [transactional_id: DESCRIBE, topic: DESCRIBE], nothing;
    ListTransactions: list_transactions, InOrder, Needed, [transactional_id: DESCRIBE], nothing;

    // Topics. A new name needs the right `CREATE_TOPIC`, and the handler of Metadata notes the topics that it
    // creates.
    Metadata: metadata, Describes, Exempt, [topic: DESCRIBE], nothing;
    DescribeTopicPartitions: describe_topic_partitions, Describes, Exempt, [topic: DESCRIBE], nothing;
    CreateTopics: create_topics, Nothing, ByWrite, [], topics::created;
    DeleteTopics: delete_topics, Nothing, ByWrite, [topic: FIND_TO_DELETE], topics::deleted;
    CreatePartitions: create_partitions, Nothing, ByWrite, [topic: ALTER], topics::grown;

    // Settings and quotas
    DescribeConfigs: describe_configs, Describes, Needed,
        [topic: DESCRIBE_CONFIGS, group: DESCRIBE_CONFIGS, cluster: DESCRIBE_CLUSTER_CONFIGS], nothing;
    AlterConfigs: alter_configs, Nothing, ByWrite,
        [topic: ALTER_CONFIGS, group: ALTER_CONFIGS, cluster: ALTER_CLUSTER_CONFIGS], configs::replaced;
    IncrementalAlterConfigs: incremental_alter_configs, Nothing, ByWrite,
        [topic: ALTER_CONFIGS, group: ALTER_CONFIGS, cluster: ALTER_CLUSTER_CONFIGS], configs::altered;
    ListConfigResources: list_config_resources, Describes, Needed,
        [topic: DESCRIBE_CLUSTER_CONFIGS, group: DESCRIBE_CLUSTER_CONFIGS, cluster: DESCRIBE_CLUSTER_CONFIGS], nothing;
    DescribeClientQuotas: describe_client_quotas, Describes, Needed, [cluster: DESCRIBE_CLUSTER_CONFIGS], nothing;
    AlterClientQuotas: alter_client_quotas, Nothing, ByWrite, [cluster: ALTER_CLUSTER_CONFIGS], quotas::altered;

    // Security. ACLs that exist already, or do not exist, need no record, so their changes need a proof.
    SaslHandshake: sasl_handshake, Nothing, Exempt, [], nothing;
    SaslAuthenticate: sasl_authenticate, Nothing, Exempt, [], nothing;
    DescribeAcls: describe_acls, Describes, Needed, [cluster: DESCRIBE_CLUSTER], nothing;
    CreateAcls: create_acls, Nothing, Needed, [cluster: ALTER_CLUSTER], acls::created;
    DeleteAcls: delete_acls, Nothing, Needed, [cluster: ALTER_CLUSTER], acls::selected;
    DescribeUserScramCredentials: describe_user_scram_credentials, Describes, Needed, [cluster: DESCRIBE_CLUSTER], nothing;
    AlterUserScramCredentials: alter_user_scram_credentials, Nothing, ByWrite, [cluster: ALTER_CLUSTER], users::altered;

    // The cluster. The owner leads all partitions, so elections and reassignments change nothing.
    ApiVersions: api_versions, Describes, Exempt, [], nothing;
    DescribeCluster: describe_cluster, Describes, Exempt, [], nothing;
    DescribeServers: describe_servers, Describes, Exempt, [cluster: DESCRIBE_CLUSTER], nothing;
    DescribeTasks: describe_tasks, Describes, Exempt, [cluster: DESCRIBE_CLUSTER_OR_CONFIGS], nothing;
    AlterCluster: alter_cluster, Nothing, ByWrite, [cluster: ALTER_CLUSTER], cluster::altered;
    DescribeQuorum: describe_quorum, Describes, Needed, [cluster: DESCRIBE_CLUSTER], nothing;
    DescribeLogDirs: describe_log_dirs, Reads, Needed, [topic: DESCRIBE_CLUSTER, cluster: DESCRIBE_CLUSTER], nothing;
    ElectLeaders: elect_leaders, Describes, Exempt, [topic: ALTER_CLUSTER, cluster: ALTER_CLUSTER], nothing;
    AlterReplicaLogDirs: alter_replica_log_dirs, Describes, Exempt, [topic: ALTER_CLUSTER, cluster: ALTER_CLUSTER], nothing;
    AlterPartitionReassignments: alter_partition_reassignments, Nothing, ByWrite, [topic: ALTER_CLUSTER, cluster: ALTER_CLUSTER], nothing;
    ListPartitionReassignments: list_partition_reassignments, Describes, Exempt, [cluster: DESCRIBE_CLUSTER], nothing;
}
