//! Deletes topics.

use std::collections::BTreeMap;

use milepost_wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest, DeleteTopicsResponse};
use milepost_wire::{ApiKey, ErrorCode};

use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The first version in which names and ids are in a separate structure.
const STATES_FROM: i16 = 6;
/// The most topics in one request, which a controller deletes in one step.
const TOPICS_PER_REQUEST: usize = 100;

/// The result of a deletion, by topic.
type Deleted = BTreeMap<String, Result<(), ClientError>>;

/// Finds the topics of these names that do not exist, each with the cluster's reason.
///
/// # Errors
/// If the cluster does not answer.
pub fn missing(cluster: &mut Cluster, names: &[&str]) -> Result<Vec<ClientError>, ClientError> {
    let metadata = cluster.metadata(Some(names))?;
    let is_missing =
        |error| matches!(error, ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException);
    let missing = metadata.topics.iter().filter(|topic| is_missing(topic.error));
    Ok(missing.map(|topic| ClientError::refused(&topic.name, topic.error, None)).collect())
}

/// Deletes topics, and waits until they have disappeared from the metadata of a broker. Each topic gets a
/// result. It is not an error if a topic is still visible at the deadline, because it disappears a moment
/// later.
pub fn delete(cluster: &mut Cluster, names: &[&str]) -> Deleted {
    let deadline = cluster.deadline();
    let mut results = Deleted::new();
    let outcome = cluster.with(Target::Controller, deadline, |connection| {
        // A repeat names only the topics that the controller has not answered for good.
        results.retain(|_, result| !result.as_ref().is_err_and(ClientError::is_transient));
        let pending: Vec<&str> = names.iter().copied().filter(|name| !results.contains_key(*name)).collect();
        delete_once(connection, &pending, deadline, &mut results)?;
        match results.values().filter_map(|result| result.as_ref().err()).find(|error| error.is_transient()) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    });
    if let Err(error) = outcome {
        for name in names {
            results.entry((*name).to_owned()).or_insert_with(|| Err(error.clone()));
        }
    }

    let mut visible = names.to_vec();
    visible.retain(|name| results[*name].is_ok());
    if let Err(error) = await_absence(cluster, &mut visible, deadline) {
        results.extend(visible.into_iter().map(|name| (name.to_owned(), Err(error.clone()))));
    }
    results
}

/// Removes the topics from `visible` as they disappear, until none is left or the deadline has passed.
fn await_absence(
    cluster: &mut Cluster,
    visible: &mut Vec<&str>,
    deadline: Deadline,
) -> Result<(), ClientError> {
    let mut backoff = Backoff::default();
    while !visible.is_empty() {
        let metadata = cluster.fresh_metadata(Some(visible))?;
        visible.retain(|name| {
            metadata.topic(name).is_some_and(|topic| topic.error != ErrorCode::UnknownTopicOrPartition)
        });
        let Some(first) = visible.first() else { break };
        let still_visible = ClientError::refused(*first, ErrorCode::RequestTimedOut, None);
        match backoff.wait(deadline, cluster.options(), still_visible) {
            // The deadline has passed. The controller has deleted the topics, so they will disappear.
            Err(ClientError::Refused { .. }) => break,
            other => other?,
        }
    }
    Ok(())
}

/// Adds the controller's answer about each topic to `results`.
fn delete_once(
    connection: &mut Connection,
    names: &[&str],
    deadline: Deadline,
    results: &mut Deleted,
) -> Result<(), ClientError> {
    let version = connection.version(ApiKey::DeleteTopics)?;
    let mut parts = names.chunks(TOPICS_PER_REQUEST);
    let timeout_ms = deadline.left_ms(connection.clock());
    let requests = parts.clone().map(|part| request(part, version, timeout_ms));
    connection.pipeline(requests, version, deadline, |answer| {
        let answer: DeleteTopicsResponse<'_> = answer.decode()?;
        for &name in parts.next().into_iter().flatten() {
            let outcome = match answer.responses.iter().find(|result| result.name == Some(name)) {
                Some(result) => ClientError::check_code(name, result.error_code, result.error_message),
                None => Err(ClientError::incomplete("DeleteTopics", name)),
            };
            results.insert(name.to_owned(), outcome);
        }
        Ok(())
    })
}

fn request<'a>(names: &[&'a str], version: i16, timeout_ms: i32) -> DeleteTopicsRequest<'a> {
    let mut request = DeleteTopicsRequest { timeout_ms, ..DeleteTopicsRequest::default() };
    if version >= STATES_FROM {
        let state = |name: &&'a str| DeleteTopicState { name: Some(*name), ..DeleteTopicState::default() };
        request.topics = names.iter().map(state).collect();
    } else {
        request.topic_names = names.to_vec();
    }
    request
}
