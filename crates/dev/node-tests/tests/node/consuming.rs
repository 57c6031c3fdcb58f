//! A consumer of the topic `t` with `auto.offset.reset=latest`, for tests that judge by the records it gets.

use milepost_batch::{BatchBuilder, BatchOptions, BatchView};
use milepost_model::Offset;
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::FetchResponse;
use milepost_wire::messages::leave_group::LeaveGroupRequest;
use milepost_wire::messages::metadata::MetadataResponse;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};

use crate::node::consumer_groups::{beat, joining, staying};
use crate::node::harness::Broker;
use crate::node::members::join_alone;
use crate::node::ownership::commit_code;
use crate::node::topics::metadata_of;
use crate::node::transaction_requests::fetch;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Protocol {
    Classic,
    Consumer,
}

pub(crate) const PROTOCOLS: [Protocol; 2] = [Protocol::Classic, Protocol::Consumer];

/// Writes a record with the current time.
pub(crate) fn write(broker: &mut Broker, partition: i32, value: &str) {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(broker.now().wall, None, Some(value.as_bytes()), &[]).unwrap();
    broker.produce("t", partition, &builder.build(Offset::ZERO)).unwrap();
}

/// Joins a new group, commits the start of each partition, and leaves.
pub(crate) fn start_and_stop(broker: &mut Broker, group_id: &str, protocol: Protocol) {
    let (member_id, generation) = match protocol {
        Protocol::Classic => (join_alone(broker, group_id), 1),
        Protocol::Consumer => ("m".to_owned(), beat(broker, 1, &joining(group_id, "m", "t")).1),
    };
    let partition = |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
    let partitions = (0..partition_count(broker)).map(partition).collect();
    let commit = OffsetCommitRequest {
        group_id,
        member_id: &member_id,
        generation_id_or_member_epoch: generation,
        topics: vec![OffsetCommitRequestTopic { name: "t", partitions, ..Default::default() }],
        ..Default::default()
    };
    assert_eq!(commit_code(&broker.ask(9, &commit)), ErrorCode::None);

    match protocol {
        Protocol::Classic => {
            broker.ask(2, &LeaveGroupRequest { group_id, member_id: &member_id, ..Default::default() });
        }
        Protocol::Consumer => {
            beat(broker, 1, &staying(group_id, "m", -1));
        }
    }
}

pub(crate) fn partition_count(broker: &mut Broker) -> i32 {
    let frame = broker.ask(12, &metadata_of(&["t"]));
    frame.read::<MetadataResponse<'_>>().topics[0].partitions.len().try_into().unwrap()
}

/// The committed offset of a group, or -1.
pub(crate) fn offset(broker: &mut Broker, group_id: &str, partition: i32) -> i64 {
    let topics = vec![OffsetFetchRequestTopic { name: "t", partition_indexes: vec![partition] }];
    let frame = broker.ask(5, &OffsetFetchRequest { group_id, topics: Some(topics), ..Default::default() });
    frame.read::<OffsetFetchResponse<'_>>().topics[0].partitions[0].committed_offset
}

/// The records that a consumer of the group would get now. It starts at the end where it has no usable
/// offset.
pub(crate) fn unread(broker: &mut Broker, group_id: &str) -> Vec<String> {
    let mut values = Vec::new();
    for partition in 0..partition_count(broker) {
        let mut position = offset(broker, group_id, partition);
        while position >= 0 {
            let frame = broker.ask(12, &fetch("t", partition, position, 0));
            let response: FetchResponse<'_> = frame.read();
            let bytes = response.responses[0].partitions[0].records.unwrap_or_default();
            let Ok((batch, _)) = BatchView::parse(bytes) else { break };
            for record in &batch.records().unwrap() {
                values.push(String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
            }
            position = batch.next_offset().0;
        }
    }
    values
}
