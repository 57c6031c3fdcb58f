//! A topic with its producers, which note each record in the ledger.

use std::ops::Range;
use std::rc::Rc;

use fastrand::Rng;
use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_model::{Offset, ProducerIdentity, TopicId};
use milepost_wire::messages::add_partitions_to_txn::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AddPartitionsToTxnTopic,
};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::Shape;
use crate::cluster::admin::LogEdge;
use crate::cluster::{Broker, Connection};
use crate::oracle::ledger::{Author, Commit, Ledger, Record};
use crate::time::{DAY, SECOND};

const KEYS_PER_PARTITION: usize = 5;
/// This many of the keys are new each time.
const UNIQUE_KEYS: usize = 2;
const BATCH_RECORDS_MAX: usize = 20;
/// The consumers have their partitions by then, so that `latest` makes them miss nothing.
const FIRST_RECORD_AFTER_MS: i64 = 30 * SECOND;

pub(crate) struct Topic {
    pub(crate) ledger: Ledger,
    pub(super) id: TopicId,
    /// The end of each partition. A member fetches only below it, which stands in for a fetch that waits.
    pub(crate) ends: Vec<i64>,
    /// The partitions that get the regular traffic.
    pub(crate) busy: Range<i32>,
    pub(crate) records_per_write: usize,
    /// How old the timestamps of new records are.
    pub(crate) backdating_ms: i64,
    /// The producers look for a partition that a command adds, and write to it at once.
    pub(crate) awaits_partition: bool,
    /// Its own reader deletes records, which overtakes nobody.
    pub(super) is_purged: bool,
    record_gap_ms: i64,
    is_transactional: bool,
    next_write_ms: i64,
    /// The producer of the open transaction.
    transaction: Option<ProducerIdentity>,
    connection: Connection,
    rng: Rng,
}

/// The value of a record has its index in the ledger. A bad record does not decode like the others.
fn value(index: usize, is_bad: bool) -> String {
    if is_bad { format!("<html>Bad Gateway {index}</html>") } else { format!("{{\"order\":{index}}}") }
}

pub(super) fn ledger_index(value: &[u8]) -> usize {
    let digits = value.iter().filter(|byte| byte.is_ascii_digit());
    digits.fold(0, |index, digit| index * 10 + usize::from(digit - b'0'))
}

impl Topic {
    pub(super) fn create(broker: &Rc<Broker>, name: String, shape: &Shape, rng: Rng) -> Self {
        let retention_ms = shape.retention_ms.to_string();
        let mut settings = vec![("retention.ms", retention_ms.as_str())];
        if shape.is_compacted {
            let segment_ms = if shape.is_cleaner_late { "86400000" } else { "600000" };
            settings.extend([("cleanup.policy", "compact"), ("segment.ms", segment_ms)]);
        } else if shape.retention_ms < DAY {
            settings.push(("segment.ms", "60000"));
        }

        let mut connection = Connection::open(broker, "producer");
        let partitions = shape.partitions + shape.idle_partitions;
        Self {
            id: connection.create_topic(&name, partitions, &settings),
            ledger: Ledger {
                topic: name,
                is_compacted: shape.is_compacted,
                has_short_retention: shape.retention_ms < DAY,
                ..Ledger::default()
            },
            ends: vec![0; partitions as usize],
            busy: 0..shape.partitions,
            records_per_write: 1,
            backdating_ms: 0,
            awaits_partition: false,
            is_purged: false,
            record_gap_ms: shape.record_gap_ms,
            is_transactional: shape.is_transactional,
            next_write_ms: broker.time.now_ms() + FIRST_RECORD_AFTER_MS,
            transaction: None,
            connection,
            rng,
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.ledger.topic
    }

    pub(crate) fn partitions(&self) -> Range<i32> {
        0..self.ends.len() as i32
    }

    pub(crate) fn write_to_all_partitions(&mut self) {
        self.busy = self.partitions();
    }

    pub(crate) fn add_partition(&mut self) {
        self.ends.push(0);
        self.connection.set_partition_count(&self.ledger.topic, self.ends.len() as i32);
    }

    /// Learns of records and markers that these producers have not written.
    pub(crate) fn refresh_ends(&mut self) {
        for (partition, end) in (0..).zip(&mut self.ends) {
            *end = self.connection.log_edge(&self.ledger.topic, partition, LogEdge::Latest).offset.max(*end);
        }
    }

    /// Adds to the ledger each offset of the group that differs from the last one there.
    pub(crate) fn note_commits(&mut self, group: &str, author: Author, time_ms: i64) {
        for partition in self.partitions() {
            let position = self.connection.committed(group, &self.ledger.topic, partition);
            let offset = position.map(|position| position.offset);
            let last = self.ledger.commits.iter().rfind(|commit| commit.partition == partition);
            if last.and_then(|last| last.offset) == offset {
                continue;
            }

            let mut log = 0..self.ends[partition as usize];
            if !self.is_purged {
                log.start = self.connection.log_edge(&self.ledger.topic, partition, LogEdge::Earliest).offset;
            }
            self.ledger.commits.push(Commit { time_ms, partition, offset, author, log });
        }
    }

    pub(super) fn step(&mut self, now_ms: i64) {
        if self.awaits_partition
            && self.connection.partition_count(&self.ledger.topic) > self.partitions().end
        {
            self.ends.push(0);
            self.write_to_all_partitions();
            self.write_burst(3);
        }
        if now_ms < self.next_write_ms || self.records_per_write == 0 || self.busy.is_empty() {
            return;
        }
        self.next_write_ms = now_ms + self.rng.i64(self.record_gap_ms / 2..=self.record_gap_ms * 3 / 2);

        if self.is_transactional && self.transaction.is_none() && self.rng.u8(..3) == 0 {
            let commits = self.rng.u8(..4) > 0;
            self.begin_transaction();
            self.end_transaction(commits);
        } else {
            self.write_burst(self.records_per_write);
        }
    }

    /// Writes this many good records to each busy partition.
    pub(crate) fn write_burst(&mut self, records: usize) {
        for batch in vec![false; records].chunks(BATCH_RECORDS_MAX) {
            self.write(self.busy.clone(), batch, None);
        }
    }

    /// Writes one batch with a bad record between good ones, and returns the offset of the bad one.
    pub(crate) fn write_bad_record(&mut self, partition: i32, good_on_each_side: usize) -> i64 {
        let mut are_bad = vec![false; 2 * good_on_each_side + 1];
        are_bad[good_on_each_side] = true;
        self.write(partition..partition + 1, &are_bad, None);
        self.ends[partition as usize] - 1 - good_on_each_side as i64
    }

    /// Begins a transaction, with two records in each busy partition.
    pub(crate) fn begin_transaction(&mut self) {
        let name = self.ledger.topic.as_str();
        let producer = self.connection.init_producer(name);
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: name,
            v3_and_below_producer_id: producer.id.0,
            v3_and_below_producer_epoch: producer.epoch.0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name,
                partitions: self.busy.clone().collect(),
            }],
            ..Default::default()
        };
        self.connection.ask(3, &request).expect_success::<AddPartitionsToTxnResponse<'_>>();

        self.transaction = Some(producer);
        self.write(self.busy.clone(), &[false; 2], self.transaction);
    }

    pub(crate) fn end_transaction(&mut self, commits: bool) {
        let producer = self.transaction.take().expect("a transaction is open");
        self.connection.end_transaction(&self.ledger.topic, producer, commits);
        self.ledger.end_transaction(commits, self.connection.broker.time.now_ms());
        self.refresh_ends();
    }

    /// Writes one batch to each of these partitions.
    fn write(&mut self, partitions: Range<i32>, are_bad: &[bool], producer: Option<ProducerIdentity>) {
        let batches: Vec<_> = partitions.map(|index| (index, self.batch(index, are_bad, producer))).collect();
        let data =
            batches.iter().map(|(index, batch)| PartitionProduceData { index: *index, records: Some(batch) });
        let name = self.ledger.topic.as_str();
        let request = ProduceRequest {
            transactional_id: producer.map(|_| name),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData { name, partition_data: data.collect(), ..Default::default() }],
        };

        let answer = self.connection.ask(9, &request);
        let response: ProduceResponse<'_> = answer.expect_success();
        let first_new = self.ledger.records.len() - batches.len() * are_bad.len();
        let new_records = self.ledger.records[first_new..].chunks_mut(are_bad.len());
        for (records, written) in new_records.zip(&response.responses[0].partition_responses) {
            for (record, offset) in records.iter_mut().zip(written.base_offset..) {
                record.offset = offset;
                self.ends[record.partition as usize] = offset + 1;
            }
        }
    }

    /// Builds a batch, and adds its records to the ledger without their offsets.
    fn batch(&mut self, partition: i32, are_bad: &[bool], producer: Option<ProducerIdentity>) -> Vec<u8> {
        let time = &self.connection.broker.time;
        let timestamp = time.now().wall.plus_ms(-self.backdating_ms);
        let transactional = producer.is_some();
        let base_sequence = producer.map(|_| 0);
        let mut builder =
            BatchBuilder::new(BatchOptions { producer, base_sequence, transactional, ..Default::default() });

        for &is_bad in are_bad {
            let index = self.ledger.records.len();
            // Some keys never come again, so that compaction neither ends an incident nor hides a loss.
            let slot = index % KEYS_PER_PARTITION;
            let key = if is_bad || slot < UNIQUE_KEYS {
                format!("once-{index}")
            } else {
                format!("{partition}-{slot}")
            };
            let value = value(index, is_bad);
            builder
                .append(timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[])
                .expect("it is small");

            let arrived_ms = time.now_ms();
            let committed_ms = if transactional { None } else { Some(arrived_ms) };
            let timestamp_ms = arrived_ms - self.backdating_ms;
            let record = Record {
                partition,
                key,
                is_bad,
                arrived_ms,
                timestamp_ms,
                committed_ms,
                ..Record::default()
            };
            self.ledger.records.push(record);
        }
        builder.build(Offset(0))
    }
}
