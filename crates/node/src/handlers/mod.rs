//! One file for each API, named after it. It contains:
//!
//! - `handle(node, context, request) -> Handled`: asks `node.access(context.key)` for the permits that the API needs, makes its
//!   checks in Kafka's order, and then either responds with `node.respond` or waits for something. [`Node::admit`] leads to it when the
//!   request can see the effects of those before it on the connection (`node::order`).
//! - if the response comes later, a function `finish` that builds it from the result. `handle` gives it to the node, together with
//!   what it needs of the request.
//! - the differences between protocol versions, such as other error codes. No other module knows of them.
//!
//! To add an API: its messages in `wire`, a file here, a line in `handle`, its place in `node::order` and `node::proofs`, and the
//! operations that it needs in `access::needs`.

mod acls;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_cluster;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_user_scram_credentials;
mod api_versions;
mod commits;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_servers;
mod describe_suspect_commits;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod descriptions;
mod elect_leaders;
mod end_txn;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod metadata;
mod names;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod produce;
mod read_history;
mod sasl_authenticate;
mod sasl_handshake;
mod sync_group;
mod txn_offset_commit;
mod write_txn_markers;

use bytes::Bytes;
use milepost_log::IsolationLevel;
use milepost_login::Framing;
use milepost_model::Now;
use milepost_wire::{ApiKey, DecodeError, RequestBody, RequestError, RequestHeader, decode_request_within};

use crate::node::{Admission, CloseConnection, ConnectionId, Context, Handled, Node, RequestKey};

/// Where each request is logged, at the level `trace`: Kafka's request log. The stories read it to know what clients ask.
const REQUEST_LOG: &str = "milepost::requests";

/// The largest frame of a request that is not mostly payload (Produce, SyncGroup). Lists of names and numbers take many times more
/// memory once they are decoded. A million of them still fits.
const REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The isolation level of a request. An unknown number means the first level, as in Kafka.
fn isolation_level(number: i8) -> IsolationLevel {
    const READ_COMMITTED: i8 = 1;
    if number == READ_COMMITTED { IsolationLevel::ReadCommitted } else { IsolationLevel::ReadUncommitted }
}

impl Node {
    /// Admits one request frame, without its length.
    pub fn admit(&mut self, now: Now, id: ConnectionId, frame: &[u8]) -> Admission {
        self.admit_frame(now, id, frame, None)
    }

    /// As [`Node::admit`]. If the request has to wait, the node keeps the frame without a copy.
    pub fn admit_shared(&mut self, now: Now, id: ConnectionId, frame: &Bytes) -> Admission {
        self.admit_frame(now, id, frame, Some(frame))
    }

    fn admit_frame(&mut self, now: Now, id: ConnectionId, frame: &[u8], shared: Option<&Bytes>) -> Admission {
        self.set_now(now);
        match dispatch(self, now, id, frame, shared) {
            Ok(()) => Admission::Admitted,
            Err(CloseConnection(reason)) => {
                self.close(id);
                Admission::Close(reason)
            }
        }
    }
}

/// Decodes a frame, gives it its place in the queue, and passes it to the handler of its API: now, or when its turn comes.
fn dispatch(
    node: &mut Node,
    now: Now,
    connection: ConnectionId,
    frame: &[u8],
    shared: Option<&Bytes>,
) -> Handled {
    check_size(frame)?;
    let framing = node.check_login(now, connection, frame);
    if framing.map_err(|why| CloseConnection(why.to_owned()))? == Framing::Raw {
        return sasl_authenticate::handle_raw(node, now, connection, frame);
    }
    let room_bytes = node.request_room_bytes().saturating_sub(frame.len());
    let (header, body) = match decode_request_within(frame, room_bytes) {
        Ok(request) => request,
        Err(RequestError::Malformed(DecodeError::TooManyElements)) => {
            return Err(node.beyond_request_room("the names and partitions in the request"));
        }
        Err(RequestError::UnsupportedVersion(header)) if header.api_key == ApiKey::ApiVersions => {
            let key = admit(node, now, connection, &RequestHeader { api_version: 0, ..header }, frame)?;
            api_versions::refuse_version(node, &key);
            return Ok(());
        }
        Err(error) => return Err(CloseConnection(error.to_string())),
    };
    let key = admit(node, now, connection, &header, frame)?;
    let context = Context::new(now, &key, header.client_id, frame, handle).sharing(shared);
    tracing::trace!(target: REQUEST_LOG, api = %key.api, version = key.version, client_id = context.client_id);
    if node.begins_now(context) { handle(node, context, body) } else { Ok(()) }
}

/// Passes a request to the handler of its API. The node calls it for requests that had to wait for their turn.
fn handle(node: &mut Node, context: Context<'_>, body: RequestBody<'_>) -> Handled {
    if node.waits_for_load(context, &body) {
        return Ok(());
    }
    node.request_proof(context);
    node.audit_request(context, &body);
    handle_body(node, context, body).inspect_err(|_| node.audit_unanswered(context.key))
}

fn handle_body(node: &mut Node, context: Context<'_>, body: RequestBody<'_>) -> Handled {
    use RequestBody as Body;
    match body {
        Body::ApiVersions(request) => api_versions::handle(node, context, &request),
        Body::Metadata(request) => metadata::handle(node, context, &request),
        Body::CreateTopics(request) => create_topics::handle(node, context, &request),
        Body::DeleteTopics(request) => delete_topics::handle(node, context, &request),
        Body::DeleteRecords(request) => delete_records::handle(node, context, &request),
        Body::CreatePartitions(request) => create_partitions::handle(node, context, &request),
        Body::DescribeAcls(request) => describe_acls::handle(node, context, &request),
        Body::CreateAcls(request) => create_acls::handle(node, context, &request),
        Body::DeleteAcls(request) => delete_acls::handle(node, context, &request),
        Body::DescribeConfigs(request) => describe_configs::handle(node, context, &request),
        Body::AlterConfigs(request) => alter_configs::handle(node, context, &request),
        Body::IncrementalAlterConfigs(request) => incremental_alter_configs::handle(node, context, &request),
        Body::ListConfigResources(request) => list_config_resources::handle(node, context, &request),
        Body::DescribeTopicPartitions(request) => describe_topic_partitions::handle(node, context, &request),
        Body::DescribeLogDirs(request) => describe_log_dirs::handle(node, context, &request),
        Body::DescribeProducers(request) => describe_producers::handle(node, context, &request),
        Body::ElectLeaders(request) => elect_leaders::handle(node, context, &request),
        Body::AlterReplicaLogDirs(request) => alter_replica_log_dirs::handle(node, context, &request),
        Body::AlterPartitionReassignments(request) => {
            alter_partition_reassignments::handle(node, context, &request)
        }
        Body::ListPartitionReassignments(request) => {
            list_partition_reassignments::handle(node, context, &request)
        }
        Body::DescribeClientQuotas(request) => describe_client_quotas::handle(node, context, &request),
        Body::AlterClientQuotas(request) => alter_client_quotas::handle(node, context, &request),
        Body::DescribeQuorum(request) => describe_quorum::handle(node, context, &request),
        Body::SaslHandshake(request) => sasl_handshake::handle(node, context, &request),
        Body::SaslAuthenticate(request) => sasl_authenticate::handle(node, context, &request),
        Body::DescribeUserScramCredentials(request) => {
            describe_user_scram_credentials::handle(node, context, &request)
        }
        Body::AlterUserScramCredentials(request) => {
            alter_user_scram_credentials::handle(node, context, &request)
        }
        Body::DescribeCluster(request) => describe_cluster::handle(node, context, &request),
        Body::DescribeServers(request) => describe_servers::handle(node, context, &request),
        Body::AlterCluster(request) => alter_cluster::handle(node, context, &request),
        Body::ReadHistory(request) => read_history::handle(node, context, &request),
        Body::Produce(request) => produce::handle(node, context, &request),
        Body::Fetch(request) => fetch::handle(node, context, &request),
        Body::ListOffsets(request) => list_offsets::handle(node, context, &request),
        Body::OffsetForLeaderEpoch(request) => offset_for_leader_epoch::handle(node, context, &request),
        Body::InitProducerId(request) => init_producer_id::handle(node, context, &request),
        Body::AddPartitionsToTxn(request) => add_partitions_to_txn::handle(node, context, &request),
        Body::AddOffsetsToTxn(request) => add_offsets_to_txn::handle(node, context, &request),
        Body::TxnOffsetCommit(request) => txn_offset_commit::handle(node, context, &request),
        Body::EndTxn(request) => end_txn::handle(node, context, &request),
        Body::WriteTxnMarkers(request) => write_txn_markers::handle(node, context, &request),
        Body::DescribeTransactions(request) => describe_transactions::handle(node, context, &request),
        Body::ListTransactions(request) => list_transactions::handle(node, context, &request),
        Body::FindCoordinator(request) => find_coordinator::handle(node, context, &request),
        Body::JoinGroup(request) => join_group::handle(node, context, &request),
        Body::SyncGroup(request) => sync_group::handle(node, context, &request),
        Body::Heartbeat(request) => heartbeat::handle(node, context, &request),
        Body::LeaveGroup(request) => leave_group::handle(node, context, &request),
        Body::ConsumerGroupHeartbeat(request) => consumer_group_heartbeat::handle(node, context, &request),
        Body::ConsumerGroupDescribe(request) => consumer_group_describe::handle(node, context, &request),
        Body::OffsetCommit(request) => offset_commit::handle(node, context, &request),
        Body::OffsetFetch(request) => offset_fetch::handle(node, context, request),
        Body::ListGroups(request) => list_groups::handle(node, context, &request),
        Body::DescribeSuspectCommits(request) => describe_suspect_commits::handle(node, context, &request),
        Body::DescribeGroups(request) => describe_groups::handle(node, context, &request),
        Body::DeleteGroups(request) => delete_groups::handle(node, context, &request),
        Body::OffsetDelete(request) => offset_delete::handle(node, context, &request),
    }
}

fn check_size(frame: &[u8]) -> Result<(), CloseConnection> {
    let key = frame.first_chunk().map(|bytes| i16::from_be_bytes(*bytes)).and_then(ApiKey::from_code);
    if frame.len() > REQUEST_BYTES_MAX && !matches!(key, Some(ApiKey::Produce | ApiKey::SyncGroup)) {
        let bytes = frame.len();
        return Err(CloseConnection(format!(
            "the request has {bytes} bytes; the limit is {REQUEST_BYTES_MAX} except for Produce"
        )));
    }
    Ok(())
}

fn admit(
    node: &mut Node,
    now: Now,
    connection: ConnectionId,
    header: &RequestHeader<'_>,
    frame: &[u8],
) -> Result<RequestKey, CloseConnection> {
    let key = node.admit_request(now, connection, header, frame.len());
    key.ok_or_else(|| CloseConnection("the connection is closed".to_owned()))
}
