//! Creates topics.

use milepost_model::TopicId;
use milepost_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest, CreateTopicsResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The first version in which −1 means the cluster's default number of partitions or replicas (KIP-464).
const DEFAULTS_FROM: i16 = 4;

/// A topic to create.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions; `None` for the cluster's default.
    pub partitions: Option<i32>,
    /// The number of replicas; `None` for the cluster's default.
    pub replicas: Option<i16>,
    /// Its settings, with Kafka's names.
    pub configs: Vec<(String, String)>,
}

/// Creates a topic, and waits until its partitions can be used. Returns its id if the broker reports it.
///
/// # Errors
/// If the cluster refuses, or the topic does not appear in time.
pub fn create(cluster: &mut Cluster, topic: &NewTopic) -> Result<Option<TopicId>, ClientError> {
    let deadline = cluster.deadline();
    let id =
        cluster.with(Target::Controller, deadline, |connection| create_once(connection, topic, deadline))?;
    await_leaders(cluster, &topic.name, deadline)?;
    Ok(id)
}

fn create_once(
    connection: &mut Connection,
    topic: &NewTopic,
    deadline: Deadline,
) -> Result<Option<TopicId>, ClientError> {
    let version = connection.version(ApiKey::CreateTopics)?;
    // Older brokers have no such default. Theirs is one of each unless configured otherwise.
    let default: i16 = if version >= DEFAULTS_FROM { -1 } else { 1 };
    let creatable = CreatableTopic {
        name: &topic.name,
        num_partitions: topic.partitions.unwrap_or(default.into()),
        replication_factor: topic.replicas.unwrap_or(default),
        configs: topic
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name, value: Some(value) })
            .collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![creatable],
        timeout_ms: deadline.left_ms(connection.clock()),
        validate_only: false,
    };
    let answer: CreateTopicsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
    let Some(result) = answer.topics.iter().find(|result| result.name == topic.name) else {
        return Err(ClientError::incomplete("CreateTopics", &topic.name));
    };
    if result.error_code != ErrorCode::None {
        return Err(ClientError::refused(&topic.name, result.error_code, result.error_message));
    }
    Ok(if result.topic_id.is_zero() { None } else { Some(result.topic_id) })
}

/// Waits for the leaders, because brokers learn of a new topic a moment after the controller has created it.
///
/// # Errors
/// If the topic is still unknown at the deadline, or the cluster refuses or does not answer.
pub fn await_leaders(cluster: &mut Cluster, name: &str, deadline: Deadline) -> Result<(), ClientError> {
    let mut backoff = Backoff::default();
    loop {
        let error = match cluster.topics_with_leaders(&[name]) {
            Ok(_) => return Ok(()),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => error,
            Err(error) => return Err(error),
        };
        backoff.wait(deadline, cluster.options(), error)?;
    }
}
