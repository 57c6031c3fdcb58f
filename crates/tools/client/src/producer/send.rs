//! Sends the batches that are ready, and hands each answer to its partition's queue.
//!
//! A request has at most one batch for each partition. After an error, all requests in flight get their
//! answers before the leaders are looked up again, so a partition never has batches on the way to two
//! brokers.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use milepost_model::PartitionIndex;
use milepost_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceData,
};
use milepost_wire::{ApiKey, ErrorCode};

use super::Producer;
use super::queue::Outcome;
use crate::address::Address;
use crate::backoff::Backoff;
use crate::cluster::Cluster;
use crate::connection::{Answer, Connection};
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The size of the batches at which a request is full.
const REQUEST_BYTES: usize = 2 << 20;
/// How long a broker may take to copy a batch to all replicas.
const REPLICATION_TIMEOUT_MS: i32 = 30_000;
/// The broker answers when all in-sync replicas have the batch.
const ALL_REPLICAS: i16 = -1;

/// A request with the next batches of these partitions.
#[derive(Debug)]
struct Request {
    leader: Address,
    partitions: Vec<PartitionIndex>,
}

/// The requests in flight, and the state of the retries.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    /// The unanswered requests, oldest first.
    requests: VecDeque<Request>,
    /// The connection to each leader that has unanswered requests.
    connections: BTreeMap<Address, Connection>,
    /// The error since the last lookup of the leaders.
    error: Option<ClientError>,
    /// The timeout limits the time without progress, not the time for all records.
    deadline: Option<Deadline>,
    backoff: Backoff,
}

impl Traffic {
    /// Keeps the first error, or else the first one that no further attempt can mend.
    fn note_error(&mut self, error: ClientError) {
        if self.error.as_ref().is_none_or(|first| may_pass(first) && !may_pass(&error)) {
            self.error = Some(error);
        }
    }

    fn restart_timeout(&mut self) {
        self.deadline = None;
        self.backoff = Backoff::default();
    }
}

/// Whether another attempt may succeed. The leader of a new topic can hear of it after the broker that named
/// the leader. If the topic is really gone, the next lookup fails.
fn may_pass(error: &ClientError) -> bool {
    error.is_transient() || error.code() == Some(ErrorCode::UnknownTopicOrPartition)
}

impl Producer {
    /// Sends the batches that are ready, and waits for answers until `is_enough` holds.
    pub(super) fn advance(
        &mut self,
        cluster: &mut Cluster,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Result<(), ClientError> {
        // After Ctrl-C the caller has a new stop, and the answers in flight still count.
        for connection in self.traffic.connections.values_mut() {
            connection.set_stop(&cluster.options().stop);
        }
        let outcome = self.exchange(cluster, is_enough);
        // A stop ends only this call.
        self.traffic.error.take_if(|error| matches!(error, ClientError::Stopped));
        if outcome.is_err() || self.traffic.requests.is_empty() {
            self.traffic.restart_timeout();
        }
        outcome
    }

    fn exchange(
        &mut self,
        cluster: &mut Cluster,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Result<(), ClientError> {
        loop {
            while self.receive_oldest(None)? {}
            if self.traffic.error.is_some() {
                self.recover(cluster)?;
            }

            let deadline = self.deadline(cluster);
            // Answers are taken between the requests, because on a slow line the timeout may not last for
            // all.
            if self.send_ready(cluster, deadline) || self.traffic.error.is_some() {
                continue;
            }
            // A caller that never has to wait must still hear of a leader that does not answer.
            let is_overdue = deadline.left(cluster.clock()).is_none() && !self.traffic.requests.is_empty();
            if !is_overdue && is_enough(self) {
                return Ok(());
            }
            self.receive_oldest(Some(deadline))?;
        }
    }

    fn deadline(&mut self, cluster: &Cluster) -> Deadline {
        *self.traffic.deadline.get_or_insert_with(|| cluster.deadline())
    }

    /// Waits for all answers after an error. If the error may pass, pauses and looks the leaders up again.
    fn recover(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let deadline = self.deadline(cluster);
        while self.receive_oldest(Some(deadline))? {}

        let error = self.traffic.error.take().expect("the caller has seen an error");
        if !may_pass(&error) {
            return Err(error);
        }
        let deadline = self.deadline(cluster);
        self.traffic.backoff.wait(deadline, cluster.options(), error)?;
        match cluster.topics_with_leaders(&[&self.topic]) {
            Ok(metadata) => self.metadata = metadata,
            // The next attempt fails as well, and another lookup follows.
            Err(error) if error.is_transient() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Sends one request to each leader with ready partitions, even if another leader fails. Returns whether
    /// it has sent any.
    fn send_ready(&mut self, cluster: &Cluster, deadline: Deadline) -> bool {
        let mut has_sent = false;
        for request in self.next_requests() {
            match self.send_request(cluster, request, deadline) {
                Ok(()) => has_sent = true,
                Err(error) => self.traffic.note_error(error),
            }
        }
        has_sent
    }

    /// Plans one request for each leader that has ready partitions.
    fn next_requests(&mut self) -> Vec<Request> {
        let mut by_leader: BTreeMap<&Address, (Vec<PartitionIndex>, usize)> = BTreeMap::new();
        for (partition, queue) in self.queues.iter_mut().filter(|(_, queue)| queue.is_ready()) {
            let prepared = queue.prepare_next(self.packing);
            let leader = match prepared.and_then(|()| self.metadata.leader(&self.topic, *partition)) {
                Ok(leader) => leader,
                Err(error) => {
                    self.traffic.note_error(error);
                    continue;
                }
            };
            // A connection whose login ends is replaced only after its last answer, which keeps the order.
            if self.traffic.connections.get(leader).is_some_and(|connection| !connection.is_usable()) {
                continue;
            }
            let (partitions, bytes) = by_leader.entry(leader).or_default();
            if *bytes < REQUEST_BYTES {
                *bytes += queue.next_bytes().len();
                partitions.push(*partition);
            }
        }
        let requests = by_leader.into_iter();
        requests.map(|(leader, (partitions, _))| Request { leader: leader.clone(), partitions }).collect()
    }

    fn send_request(
        &mut self,
        cluster: &Cluster,
        request: Request,
        deadline: Deadline,
    ) -> Result<(), ClientError> {
        let connection = match self.traffic.connections.entry(request.leader.clone()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let connection = cluster.pool.connect(&request.leader, cluster.options(), deadline)?;
                connection.version(ApiKey::Produce)?;
                entry.insert(connection)
            }
        };
        let partition_data = request.partitions.iter().map(|partition| PartitionProduceData {
            index: partition.0,
            records: Some(self.queues[partition].next_bytes()),
        });
        let message = ProduceRequest {
            acks: ALL_REPLICAS,
            timeout_ms: REPLICATION_TIMEOUT_MS,
            topic_data: vec![TopicProduceData {
                name: &self.topic,
                partition_data: partition_data.collect(),
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        let sent = connection.send(&message, connection.version(ApiKey::Produce)?, deadline);

        // Even a request that has failed may have reached the leader.
        let leader = request.leader.clone();
        for partition in &request.partitions {
            self.queues.get_mut(partition).expect("the request is made of the queues").note_sent();
        }
        self.traffic.requests.push_back(request);
        sent.inspect_err(|_| self.abandon(&leader))
    }

    /// Ends the oldest request with its answer, or with the failure of its connection. Without a deadline it
    /// does not wait. Returns whether a request has ended.
    ///
    /// # Errors
    /// Only [`ClientError::Stopped`].
    fn receive_oldest(&mut self, deadline: Option<Deadline>) -> Result<bool, ClientError> {
        let Some(oldest) = self.traffic.requests.front() else { return Ok(false) };
        let leader = oldest.leader.clone();
        let connection = self.traffic.connections.get_mut(&leader).expect("a request has a connection");
        let now = Deadline::after(connection.clock(), Duration::ZERO);
        let answer = match deadline {
            Some(deadline) => connection.receive(deadline),
            None => match connection.receive_if_there(now).transpose() {
                Some(answer) => answer,
                None => return Ok(false),
            },
        };

        match answer.and_then(|answer| read_outcomes(answer, &self.topic)) {
            Ok(outcomes) => {
                if connection.unanswered() == 0 {
                    self.traffic.connections.remove(&leader);
                }
                let request = self.traffic.requests.pop_front().expect("it was the oldest");
                self.apply_answer(&request, outcomes);
            }
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            Err(error) => {
                self.traffic.note_error(error);
                self.abandon(&leader);
            }
        }
        Ok(true)
    }

    fn apply_answer(&mut self, request: &Request, mut outcomes: BTreeMap<PartitionIndex, Outcome>) {
        for partition in &request.partitions {
            let outcome = outcomes.remove(partition).unwrap_or_else(|| {
                let lacks = format!("{}:{partition}", self.topic);
                self.traffic.note_error(ClientError::incomplete("Produce", lacks));
                Outcome::Unanswered
            });
            self.apply(*partition, outcome);
        }
    }

    /// Closes the connection to a leader, and ends its requests without answers.
    fn abandon(&mut self, leader: &Address) {
        self.traffic.connections.remove(leader);
        for request in std::mem::take(&mut self.traffic.requests) {
            if request.leader != *leader {
                self.traffic.requests.push_back(request);
                continue;
            }
            for partition in request.partitions {
                self.apply(partition, Outcome::Unanswered);
            }
        }
    }

    fn apply(&mut self, partition: PartitionIndex, outcome: Outcome) {
        let settled_before = self.delivery.acknowledged + self.delivery.failed;
        let queue = self.queues.get_mut(&partition).expect("the request is made of the queues");
        if let Err(error) = queue.apply(outcome, &mut self.packing, &mut self.delivery) {
            self.traffic.note_error(error);
        }
        if self.delivery.acknowledged + self.delivery.failed > settled_before {
            self.traffic.restart_timeout();
        }
    }
}

/// Returns the first result for each partition in an answer.
fn read_outcomes(answer: Answer<'_>, topic: &str) -> Result<BTreeMap<PartitionIndex, Outcome>, ClientError> {
    let answer: ProduceResponse<'_> = answer.decode()?;
    let topic_responses = answer.responses.iter().filter(|response| response.name == topic);
    let mut outcomes = BTreeMap::new();
    for response in topic_responses.flat_map(|response| &response.partition_responses) {
        outcomes.entry(PartitionIndex(response.index)).or_insert_with(|| match response.error_code {
            // A duplicate was stored by an earlier request whose answer was lost.
            ErrorCode::None | ErrorCode::DuplicateSequenceNumber => Outcome::Stored,
            code => Outcome::Failed(code, message(response)),
        });
    }
    Ok(outcomes)
}

/// The broker's message about the batch, or about the first refused record.
fn message(response: &PartitionProduceResponse<'_>) -> Option<String> {
    let record_message = response.record_errors.iter().find_map(|error| error.batch_index_error_message);
    response.error_message.or(record_message).map(str::to_owned)
}
