//! The requests of a run with absences. All are about one topic.

use milepost_batch::{BatchBuilder, BatchOptions, BatchView};
use milepost_model::Offset;
use milepost_wire::ErrorCode;
use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milepost_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use milepost_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use milepost_wire::messages::leave_group::{LeaveGroupRequest, LeaveGroupResponse};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};

use super::server::Server;
use crate::check::{Checked, Violation};
use crate::link::{Answer, failed};
use crate::world::CALM_STEPS_MAX;

const TOPIC: &str = "orders";
const TIMEOUT_MS: i32 = 60_000;
/// The timestamp with which ListOffsets asks for the start of a log.
const EARLIEST: i64 = -2;
/// The epoch with which a member of a consumer group leaves.
const LEAVING: i32 = -1;

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Classic,
    Consumer,
}

pub(super) struct Member<'a> {
    group_id: &'a str,
    protocol: Protocol,
    id: String,
    generation: i32,
}

impl Server {
    pub(super) fn create_topic(&mut self, retention_ms: u64) -> Checked {
        let retention_ms = retention_ms.to_string();
        let topic = CreatableTopic {
            name: TOPIC,
            num_partitions: 1,
            replication_factor: 1,
            configs: vec![CreatableTopicConfig { name: "retention.ms", value: Some(&retention_ms) }],
            ..CreatableTopic::default()
        };
        let request =
            CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, ..Default::default() };
        self.ask(7, &request, |answer| Ok(answer.read::<CreateTopicsResponse<'_>>()?.topics[0].error_code))?;
        Ok(())
    }

    /// Asks for more partitions, and does not wait for the answer.
    pub(super) fn begin_to_grow(&mut self, count: i32) -> Checked {
        let topics = vec![CreatePartitionsTopic { name: TOPIC, count, assignments: None }];
        self.send(3, &CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, ..Default::default() })
    }

    pub(super) fn partition_count(&mut self) -> Checked<usize> {
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        let answer = self.ask(12, &request, |_| Ok(ErrorCode::None))?;
        let response: MetadataResponse<'_> = answer.read()?;
        let topic = response.topics.iter().find(|topic| topic.name == Some(TOPIC));
        topic
            .map(|topic| topic.partitions.len())
            .ok_or_else(|| Violation::new("the topic is gone".to_owned()))
    }

    pub(super) fn produce(&mut self, index: i32, number: u64) -> Checked {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        builder.append(self.now.wall, None, Some(&number.to_be_bytes()), &[]).expect("it is small");
        let batch = builder.build(Offset::ZERO);
        let partition_data = vec![PartitionProduceData { index, records: Some(&batch) }];
        let topic_data = vec![TopicProduceData { name: TOPIC, partition_data, ..Default::default() }];
        let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        self.ask(9, &request, |answer| {
            Ok(answer.read::<ProduceResponse<'_>>()?.responses[0].partition_responses[0].error_code)
        })?;
        Ok(())
    }

    pub(super) fn log_start(&mut self, partition_index: i32) -> Checked<i64> {
        let partitions =
            vec![ListOffsetsPartition { partition_index, timestamp: EARLIEST, ..Default::default() }];
        let request = ListOffsetsRequest {
            topics: vec![ListOffsetsTopic { name: TOPIC, partitions }],
            ..Default::default()
        };
        let answer = self.ask(7, &request, |answer| {
            Ok(answer.read::<ListOffsetsResponse<'_>>()?.topics[0].partitions[0].error_code)
        })?;
        Ok(answer.read::<ListOffsetsResponse<'_>>()?.topics[0].partitions[0].offset)
    }

    /// The numbers of the records from an offset on. There are none if the offset is outside the log.
    pub(super) fn read_from(&mut self, partition: i32, mut fetch_offset: i64) -> Checked<Vec<u64>> {
        let mut numbers = Vec::new();
        for _ in 0..CALM_STEPS_MAX {
            let asked = FetchPartition {
                partition,
                fetch_offset,
                partition_max_bytes: 1 << 20,
                ..Default::default()
            };
            let topics = vec![FetchTopic { topic: TOPIC, partitions: vec![asked], ..Default::default() }];
            let answer = self.ask(12, &FetchRequest { topics, ..Default::default() }, |answer| {
                let code = answer.read::<FetchResponse<'_>>()?.responses[0].partitions[0].error_code;
                Ok(if code == ErrorCode::OffsetOutOfRange { ErrorCode::None } else { code })
            })?;
            let response: FetchResponse<'_> = answer.read()?;
            let data = &response.responses[0].partitions[0];

            let mut bytes = data.records.unwrap_or_default();
            while let Ok((batch, rest)) = BatchView::parse(bytes) {
                for record in &batch.records().map_err(failed("a batch cannot be read"))? {
                    let value = record.map_err(failed("a record cannot be read"))?.value.unwrap_or_default();
                    numbers.push(u64::from_be_bytes(value.try_into().map_err(failed("a foreign record"))?));
                }
                (bytes, fetch_offset) = (rest, batch.next_offset().0);
            }
            if data.error_code == ErrorCode::OffsetOutOfRange || fetch_offset >= data.high_watermark {
                return Ok(numbers);
            }
        }
        Err(Violation::new("the log cannot be read to its end".to_owned()))
    }

    /// The committed offset, or -1.
    pub(super) fn committed(&mut self, group_id: &str, partition: i32) -> Checked<i64> {
        let topics = vec![OffsetFetchRequestTopic { name: TOPIC, partition_indexes: vec![partition] }];
        let request = OffsetFetchRequest { group_id, topics: Some(topics), ..Default::default() };
        let answer =
            self.ask(5, &request, |answer| Ok(answer.read::<OffsetFetchResponse<'_>>()?.error_code))?;
        Ok(answer.read::<OffsetFetchResponse<'_>>()?.topics[0].partitions[0].committed_offset)
    }

    pub(super) fn group_count(&mut self) -> Checked<usize> {
        let code_of = |answer: &Answer| Ok(answer.read::<ListGroupsResponse<'_>>()?.error_code);
        Ok(self
            .ask(4, &ListGroupsRequest::default(), code_of)?
            .read::<ListGroupsResponse<'_>>()?
            .groups
            .len())
    }

    pub(super) fn join<'a>(&mut self, group_id: &'a str, protocol: Protocol) -> Checked<Member<'a>> {
        let (id, generation) = match protocol {
            Protocol::Classic => self.join_classic(group_id)?,
            Protocol::Consumer => {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id: "member",
                    rebalance_timeout_ms: TIMEOUT_MS,
                    subscribed_topic_names: Some(vec![TOPIC]),
                    topic_partitions: Some(Vec::new()),
                    ..Default::default()
                };
                ("member".to_owned(), self.heartbeat(&request)?)
            }
        };
        Ok(Member { group_id, protocol, id, generation })
    }

    fn join_classic(&mut self, group_id: &str) -> Checked<(String, i32)> {
        let request = JoinGroupRequest {
            group_id,
            session_timeout_ms: TIMEOUT_MS,
            rebalance_timeout_ms: TIMEOUT_MS,
            protocol_type: "consumer",
            protocols: vec![JoinGroupRequestProtocol { name: "range", metadata: b"" }],
            ..Default::default()
        };
        let answer =
            self.ask(3, &request, |answer| Ok(answer.read::<JoinGroupResponse<'_>>()?.error_code))?;
        let JoinGroupResponse { member_id, generation_id, .. } = answer.read()?;
        let sync = SyncGroupRequest { group_id, member_id, generation_id, ..Default::default() };
        self.ask(2, &sync, |answer| Ok(answer.read::<SyncGroupResponse<'_>>()?.error_code))?;
        Ok((member_id.to_owned(), generation_id))
    }

    /// Returns the member's epoch.
    fn heartbeat(&mut self, request: &ConsumerGroupHeartbeatRequest<'_>) -> Checked<i32> {
        let code_of = |answer: &Answer| Ok(answer.read::<ConsumerGroupHeartbeatResponse<'_>>()?.error_code);
        Ok(self.ask(1, request, code_of)?.read::<ConsumerGroupHeartbeatResponse<'_>>()?.member_epoch)
    }

    /// Commits an offset for each partition, and leaves the group.
    pub(super) fn commit_and_leave(&mut self, member: &Member<'_>, offsets: &[i64]) -> Checked {
        let (group_id, member_id) = (member.group_id, member.id.as_str());
        let partitions = (0..).zip(offsets).map(|(partition_index, &committed_offset)| {
            OffsetCommitRequestPartition { partition_index, committed_offset, ..Default::default() }
        });
        let topic =
            OffsetCommitRequestTopic { name: TOPIC, partitions: partitions.collect(), ..Default::default() };
        let request = OffsetCommitRequest {
            group_id,
            member_id,
            generation_id_or_member_epoch: member.generation,
            topics: vec![topic],
            ..Default::default()
        };
        self.ask(9, &request, |answer| {
            Ok(answer.read::<OffsetCommitResponse<'_>>()?.topics[0].partitions[0].error_code)
        })?;

        match member.protocol {
            Protocol::Classic => {
                let request = LeaveGroupRequest { group_id, member_id, ..Default::default() };
                self.ask(2, &request, |answer| Ok(answer.read::<LeaveGroupResponse<'_>>()?.error_code))?;
            }
            Protocol::Consumer => {
                let member_epoch = LEAVING;
                self.heartbeat(&ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    ..Default::default()
                })?;
            }
        }
        Ok(())
    }
}
