//! The two ways in which a member commits: at once, or in a transaction.

use milepost_model::ProducerIdentity;
use milepost_wire::ErrorCode;
use milepost_wire::messages::add_offsets_to_txn::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    TxnOffsetCommitResponse,
};

use super::membership::Membership;
use crate::cluster::Connection;
use crate::cluster::admin::Position;

/// Returns whether the group has accepted the position of each partition.
pub(super) fn commit(
    connection: &mut Connection,
    membership: &Membership,
    name: &str,
    positions: &[(i32, Position)],
) -> bool {
    let partitions = positions.iter().map(|(partition, position)| OffsetCommitRequestPartition {
        partition_index: *partition,
        committed_offset: position.offset,
        committed_leader_epoch: position.leader_epoch,
        committed_metadata: Some(""),
    });
    let request = OffsetCommitRequest {
        group_id: &membership.group,
        generation_id_or_member_epoch: membership.generation,
        member_id: &membership.member_id,
        topics: vec![OffsetCommitRequestTopic {
            name,
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let answer = connection.ask(9, &request);
    answer.read::<OffsetCommitResponse<'_>>().topics[0].partitions[0].error_code == ErrorCode::None
}

/// Sends the positions to a new transaction, and returns its producer. Returns `None` after a refusal.
pub(super) fn begin_commit(
    connection: &mut Connection,
    membership: &Membership,
    name: &str,
    positions: &[(i32, Position)],
) -> Option<ProducerIdentity> {
    let transactional_id = &membership.transactional_id();
    let group_id = &membership.group;
    let producer = connection.init_producer(transactional_id);
    let producer_id = producer.id.0;
    let producer_epoch = producer.epoch.0;
    let request = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id };
    connection.ask(3, &request).expect_success::<AddOffsetsToTxnResponse>();

    let partitions = positions.iter().map(|(partition, position)| TxnOffsetCommitRequestPartition {
        partition_index: *partition,
        committed_offset: position.offset,
        committed_leader_epoch: position.leader_epoch,
        committed_metadata: Some(""),
    });
    let request = TxnOffsetCommitRequest {
        transactional_id,
        group_id,
        producer_id,
        producer_epoch,
        generation_id_or_member_epoch: membership.generation,
        member_id: &membership.member_id,
        group_instance_id: None,
        topics: vec![TxnOffsetCommitRequestTopic {
            name,
            partitions: partitions.collect(),
            ..Default::default()
        }],
    };
    let answer = connection.ask(3, &request);
    if answer.read::<TxnOffsetCommitResponse<'_>>().topics[0].partitions[0].error_code != ErrorCode::None {
        connection.end_transaction(transactional_id, producer, false);
        return None;
    }
    Some(producer)
}
