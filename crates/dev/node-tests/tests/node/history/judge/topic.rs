//! The topic of the simulation on a real node, and which of its offsets have records.

use std::collections::BTreeSet;

use milepost_batch::{BatchBuilder, BatchOptions, BatchView};
use milepost_model::{Offset, ProducerEpoch, ProducerId, ProducerIdentity};
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use milepost_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use milepost_wire::messages::fetch::FetchResponse;

use crate::node::harness::{Broker, Frame};
use crate::node::transaction_requests::{end, init};

#[derive(Default)]
pub(super) struct Log {
    pub(super) start: i64,
    pub(super) end: i64,
    /// The offsets of committed records, deleted ones included.
    pub(super) records: BTreeSet<i64>,
    /// When it got its first record, in milliseconds since 1970.
    pub(super) filled_ms: Option<i64>,
}

impl Log {
    /// Writes two records, perhaps in a transaction that commits or aborts.
    pub(super) fn write(&mut self, broker: &mut Broker, partition: usize, commits: Option<bool>) {
        let (now, key, index) = (broker.now().wall, [(self.end % 3) as u8], partition as i32);
        let batch = |options| {
            let mut builder = BatchBuilder::new(options);
            (0..2).for_each(|_| builder.append(now, Some(&key), Some(b"a"), &[]).unwrap());
            builder.build(Offset(0))
        };
        if let Some(commits) = commits {
            let producer = init(broker, 5, "tx").unwrap();
            let identity =
                ProducerIdentity { id: ProducerId(producer.id), epoch: ProducerEpoch(producer.epoch) };
            let bytes = batch(BatchOptions {
                producer: Some(identity),
                base_sequence: Some(0),
                transactional: true,
                ..BatchOptions::default()
            });
            let request = milepost_wire::messages::produce::ProduceRequest {
                transactional_id: Some("tx"),
                ..crate::node::harness::produce_request("t", index, &bytes)
            };
            broker.ask(12, &request);
            end(broker, 5, producer, commits).unwrap();
        } else {
            assert_eq!(broker.produce("t", index, &batch(BatchOptions::default())), Ok(self.end));
        }
        self.filled_ms.get_or_insert(broker.now().wall.0);
        self.records.extend((self.end..self.end + 2).filter(|_| commits != Some(false)));
        self.end += 2 + i64::from(commits.is_some());
    }

    pub(super) fn delete_before(&mut self, broker: &mut Broker, partition: usize, offset: i64) {
        self.start = offset.clamp(self.start, self.end);
        let partitions =
            vec![DeleteRecordsPartition { partition_index: partition as i32, offset: self.start }];
        broker.ask(
            1,
            &DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic { name: "t", partitions }],
                timeout_ms: 1_000,
            },
        );
    }
}

pub(super) fn add_partition(broker: &mut Broker, logs: &mut Vec<Log>) {
    logs.push(Log::default());
    let topics = vec![CreatePartitionsTopic { name: "t", count: logs.len() as i32, assignments: None }];
    broker.ask(2, &CreatePartitionsRequest { topics, ..Default::default() });
}

/// The batches in the answer to a Fetch of one partition.
pub(super) fn batches(frame: &Frame) -> Result<Vec<BatchView<'_>>, ErrorCode> {
    let data = frame.read::<FetchResponse<'_>>().responses.remove(0).partitions.remove(0);
    let (mut rest, mut all) = (data.records.unwrap_or_default(), Vec::new());
    while let Ok((batch, after)) = BatchView::parse(rest) {
        all.push(batch);
        rest = after;
    }
    if data.error_code == ErrorCode::None { Ok(all) } else { Err(data.error_code) }
}
