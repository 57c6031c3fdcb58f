//! The records and commits that go on. One connection plays the producer, and the members that Kafka has
//! loaded from the log. Kafka counts a commit as a heartbeat.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};

use super::groups::{self, GENERATION, PARTITIONS, ROUND_MS, TOPICS};
use super::segments::GENERATED_EPOCH;
use super::{Topics, describe_topics, now, require_success};
use crate::client::Client;
use crate::cluster;
use crate::compare::progress;
use crate::error::BenchError;

const PRODUCE_VERSION: i16 = 9;
const PRODUCE_TIMEOUT_MS: i32 = 30_000;
const COMMIT_VERSION: i16 = 9;
/// The topics take turns within a round.
const TURN: Duration = Duration::from_millis(ROUND_MS as u64 / TOPICS as u64);

/// The thread that produces and commits until this value is dropped.
pub(super) struct LiveCommits {
    stop: Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl LiveCommits {
    /// Returns when each group has committed once.
    pub(super) fn start(address: &str, first_round: i64) -> Result<Self, BenchError> {
        let mut client = Client::connect(address)?;
        let topics = describe_topics(&mut client)?;
        let mut clients = Clients { client, topics, first_round };
        for topic in 0..TOPICS {
            clients.play_turn(topic, first_round)?;
        }

        let (stop, stopped) = mpsc::channel();
        let thread = thread::spawn(move || {
            for round in first_round + 1.. {
                for topic in 0..TOPICS {
                    let begin = Instant::now();
                    if let Err(error) = clients.play_turn(topic, round) {
                        progress("busy cluster", &error.to_string());
                        return;
                    }
                    let pause = TURN.saturating_sub(begin.elapsed());
                    if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                        return;
                    }
                }
            }
        });
        Ok(Self { stop, thread: Some(thread) })
    }

    pub(super) fn is_running(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }
}

impl Drop for LiveCommits {
    fn drop(&mut self) {
        // A thread that has ended early has printed the reason.
        let _sent = self.stop.send(());
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

struct Clients {
    client: Client,
    topics: Topics,
    first_round: i64,
}

impl Clients {
    fn play_turn(&mut self, topic: i32, round: i64) -> Result<(), BenchError> {
        let name = groups::topic_name(topic);
        self.produce(&name, round)?;

        let partitions = (0..PARTITIONS).map(|partition| self.position(&name, partition, round)).collect();
        let positions = OffsetCommitRequestTopic { name: &name, partitions, ..Default::default() };
        for group in groups::readers_of(topic) {
            cluster::when_ready(|| self.commit(&group, positions.clone()))?;
        }
        Ok(())
    }

    fn produce(&mut self, topic: &str, round: i64) -> Result<(), BenchError> {
        let batch = |partition| {
            groups::numbered_records(partition, groups::offsets_in_round(partition, round), now())
        };
        let batches: Vec<Vec<u8>> = (0..PARTITIONS).map(batch).collect();
        let partition_data = (0..)
            .zip(&batches)
            .filter(|(_, batch)| !batch.is_empty())
            .map(|(index, batch)| PartitionProduceData { index, records: Some(batch) })
            .collect();
        let topic_data = vec![TopicProduceData { name: topic, partition_data, ..Default::default() }];
        let request =
            ProduceRequest { transactional_id: None, acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data };

        let response: ProduceResponse<'_> = self.client.call(&request, PRODUCE_VERSION)?;
        let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        require_success("cannot produce", partitions.map(|partition| partition.error_code))
    }

    fn position(&self, topic: &str, partition: i32, round: i64) -> OffsetCommitRequestPartition<'static> {
        let offset = groups::offsets_in_round(partition, round).end;
        // A consumer commits the epoch of its last record, and the restart has begun a new epoch.
        let is_generated = offset == groups::offsets_in_round(partition, self.first_round).start;
        let epoch = if is_generated { GENERATED_EPOCH } else { self.topics[topic].leader_epochs[&partition] };
        OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: offset,
            committed_leader_epoch: epoch.0,
            committed_metadata: Some(""),
        }
    }

    fn commit(&mut self, group: &str, positions: OffsetCommitRequestTopic<'_>) -> Result<(), BenchError> {
        let request = OffsetCommitRequest {
            group_id: group,
            generation_id_or_member_epoch: GENERATION,
            member_id: &groups::member_id(group),
            topics: vec![positions],
            ..OffsetCommitRequest::default()
        };
        let response: OffsetCommitResponse<'_> = self.client.call(&request, COMMIT_VERSION)?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        require_success("cannot commit", partitions.map(|partition| partition.error_code))
    }
}
