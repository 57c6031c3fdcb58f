//! Hanging transactions: those that are open in a partition, while no coordinator will end them.

use std::collections::{BTreeMap, BTreeSet};

use milepost_access::{Permission, ResourceType};
use milepost_model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdentity, Timestamp};
use milepost_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, ProducerState, TopicRequest,
};
use milepost_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use milepost_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use milepost_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::acls;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::leaders::each_partition;
use crate::sentinel::non_negative;
use crate::topic_partition::{TopicPartition, by_topic};

/// The number of partitions in one request.
const PARTITIONS_PER_REQUEST: usize = 2000;
/// A transactional id that nobody uses. Only a right on all ids covers it, so describing it tests for that
/// right. A coordinator hides the ids that a user may not describe, and their transactions would seem to
/// hang.
const UNUSED_ID: &str = "__milepost_unused_id";

/// A transaction that is open in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// Its producer.
    pub producer: ProducerIdentity,
    /// The offset of its first record.
    pub first_offset: Offset,
    /// The timestamp of its last record.
    pub last_timestamp: Timestamp,
    /// The epoch of the last marker, which the next one must reach.
    pub coordinator_epoch: i32,
}

impl OpenTransaction {
    /// Returns `None` if the producer has no open transaction in the partition.
    fn new(partition: &TopicPartition, state: &ProducerState) -> Option<Self> {
        let first_offset = Offset(non_negative(state.current_txn_start_offset)?);
        let epoch = ProducerEpoch(i16::try_from(state.producer_epoch).ok()?);
        Some(Self {
            partition: partition.clone(),
            producer: ProducerIdentity { id: ProducerId(state.producer_id), epoch },
            first_offset,
            last_timestamp: Timestamp(state.last_timestamp),
            // The coordinator epoch is −1 before the producer's first marker.
            coordinator_epoch: state.coordinator_epoch.max(0),
        })
    }
}

/// The open transactions in these partitions.
///
/// # Errors
/// If the cluster refuses a partition, or does not answer.
pub fn open(
    cluster: &mut Cluster,
    partitions: impl IntoIterator<Item = TopicPartition>,
) -> Result<Vec<OpenTransaction>, ClientError> {
    let asked: BTreeMap<_, ()> = partitions.into_iter().map(|partition| (partition, ())).collect();
    let found = each_partition(cluster, &asked, |connection, partitions, deadline, found| {
        let version = connection.version(ApiKey::DescribeProducers)?;
        let requests = partitions.chunks(PARTITIONS_PER_REQUEST).map(|part| {
            let topics = by_topic(part.iter().copied()).into_iter().map(|(name, partitions)| TopicRequest {
                name,
                partition_indexes: partitions.iter().map(|(index, _)| index.0).collect(),
            });
            DescribeProducersRequest { topics: topics.collect() }
        });
        connection.pipeline(requests, version, deadline, |answer| {
            let answer: DescribeProducersResponse<'_> = answer.decode()?;
            for topic in &answer.topics {
                for result in &topic.partitions {
                    let partition = TopicPartition::new(topic.name, PartitionIndex(result.partition_index));
                    let outcome = match result.error_code {
                        ErrorCode::None => {
                            let states = result.active_producers.iter();
                            Ok(Vec::from_iter(
                                states.filter_map(|state| OpenTransaction::new(&partition, state)),
                            ))
                        }
                        code => Err(ClientError::refused(partition.to_string(), code, result.error_message)),
                    };
                    found.insert(partition, outcome);
                }
            }
            Ok(())
        })
    })?;
    Ok(found.into_values().collect::<Result<Vec<_>, _>>()?.concat())
}

/// Returns the transactional id of a producer, or `None` if no coordinator shows it to this user.
///
/// # Errors
/// If a broker refuses, or does not answer.
pub fn transactional_id(cluster: &mut Cluster, producer: ProducerId) -> Result<Option<String>, ClientError> {
    let deadline = cluster.deadline();
    for broker in cluster.metadata(Some(&[]))?.brokers {
        let mut ids = cluster.with(Target::Broker(&broker.address), deadline, |connection| {
            list_ids(connection, vec![producer.0], deadline)
        })?;
        if let Some(id) = ids.pop() {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// Returns the transactions in `among` that no coordinator knows, and that are still open.
///
/// # Errors
/// If the user may describe only some transactional ids, or a broker refuses or does not answer.
pub fn hanging(
    cluster: &mut Cluster,
    mut among: Vec<OpenTransaction>,
) -> Result<Vec<OpenTransaction>, ClientError> {
    if among.is_empty() {
        return Ok(among);
    }

    let probes = ids_that_may_be_hidden(cluster)?;
    let deadline = cluster.deadline();
    let producers: BTreeSet<i64> = among.iter().map(|transaction| transaction.producer.id.0).collect();
    for broker in cluster.metadata(Some(&[]))?.brokers {
        let known = cluster.with(Target::Broker(&broker.address), deadline, |connection| {
            transactions_known_to_coordinator(connection, &producers, &probes, deadline)
        })?;
        among
            .retain(|transaction| !known.contains(&(transaction.producer.id, transaction.partition.clone())));
    }

    // A transaction that has ended meanwhile is unknown to its coordinator too, but does not hang.
    let still_open = open(cluster, among.iter().map(|transaction| transaction.partition.clone()))?;
    among.retain(|transaction| still_open.contains(transaction));
    Ok(among)
}

/// The transactional ids that the coordinators of a broker know for these producers.
fn list_ids(
    connection: &mut Connection,
    producer_id_filters: Vec<i64>,
    deadline: Deadline,
) -> Result<Vec<String>, ClientError> {
    let request = ListTransactionsRequest { producer_id_filters, ..ListTransactionsRequest::default() };
    let version = connection.version(ApiKey::ListTransactions)?;
    let listed: ListTransactionsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    ClientError::check_code("cannot list the transactions", listed.error_code, None)?;
    Ok(listed.transaction_states.iter().map(|transaction| transaction.transactional_id.to_owned()).collect())
}

/// Brokers leave the ids that a user may not describe out of their lists, without an error. Returns ids whose
/// description shows whether that concerns this user: one that only a rule for all ids allows, and the name
/// or prefix of each rule that denies anything.
fn ids_that_may_be_hidden(cluster: &mut Cluster) -> Result<BTreeSet<String>, ClientError> {
    let rules = match acls::list(cluster) {
        Ok(listed) => listed.rules,
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        Err(error) => return Err(error),
    };
    let denying = rules.into_iter().filter(|rule| {
        rule.resource_type == ResourceType::TransactionalId && rule.permission == Permission::Deny
    });
    Ok(denying.map(|rule| rule.name).chain([UNUSED_ID.to_owned()]).collect())
}

/// The partitions in which the coordinators of a broker will end the transactions of these producers.
fn transactions_known_to_coordinator(
    connection: &mut Connection,
    producers: &BTreeSet<i64>,
    probes: &BTreeSet<String>,
    deadline: Deadline,
) -> Result<BTreeSet<(ProducerId, TopicPartition)>, ClientError> {
    let ids = list_ids(connection, producers.iter().copied().collect(), deadline)?;
    let ids: BTreeSet<String> = ids.into_iter().collect();
    let transactional_ids = ids.union(probes).map(String::as_str).collect();
    let request = DescribeTransactionsRequest { transactional_ids };
    let version = connection.version(ApiKey::DescribeTransactions)?;
    let described: DescribeTransactionsResponse<'_> =
        connection.call(&request, version, deadline)?.decode()?;

    let mut known = BTreeSet::new();
    for transaction in &described.transaction_states {
        let id = transaction.transactional_id;
        if transaction.error_code == ErrorCode::TransactionalIdAuthorizationFailed {
            let denied =
                if id == UNUSED_ID { String::new() } else { format!(", which an ACL denies for {id:?}") };
            let what = format!(
                "cannot tell running transactions from hanging ones without Describe on all transactional ids{denied}"
            );
            return Err(ClientError::refused(what, transaction.error_code, None));
        }
        if !ids.contains(id) {
            continue;
        }
        ClientError::check_code("cannot describe a transaction", transaction.error_code, None)?;
        for topic in &transaction.topics {
            for index in &topic.partitions {
                let partition = TopicPartition::new(topic.topic, PartitionIndex(*index));
                known.insert((ProducerId(transaction.producer_id), partition));
            }
        }
    }
    Ok(known)
}

/// Aborts a transaction in its partition.
///
/// # Errors
/// If the cluster refuses, or does not answer.
pub fn abort(cluster: &mut Cluster, transaction: &OpenTransaction) -> Result<(), ClientError> {
    let OpenTransaction { partition, producer, coordinator_epoch, .. } = transaction;
    let asked = BTreeMap::from([(partition.clone(), ())]);
    let found = each_partition(cluster, &asked, |connection, _, deadline, found| {
        let topic =
            WritableTxnMarkerTopic { name: &partition.topic, partition_indexes: vec![partition.partition.0] };
        let marker = WritableTxnMarker {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            transaction_result: false,
            topics: vec![topic],
            coordinator_epoch: *coordinator_epoch,
            transaction_version: 0,
        };
        let request = WriteTxnMarkersRequest { markers: vec![marker] };
        let version = connection.version(ApiKey::WriteTxnMarkers)?;
        let answer: WriteTxnMarkersResponse<'_> = connection.call(&request, version, deadline)?.decode()?;

        let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
        for result in topics.flat_map(|topic| &topic.partitions) {
            let what = format!("cannot abort the transaction in {partition}");
            found.insert(partition.clone(), ClientError::check_code(&what, result.error_code, None));
        }
        Ok(())
    })?;
    found.into_values().collect()
}
