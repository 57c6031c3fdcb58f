//! Adds partitions to topics.

use std::time::Duration;

use milepost_wire::messages::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::deadline::Deadline;
use crate::error::ClientError;

/// What the cluster does with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// The cluster only checks the request.
    Validate,
    /// The cluster adds the partitions.
    Apply,
}

/// What a request asks for.
#[derive(Clone, Copy)]
struct Growth<'a> {
    topic: &'a str,
    /// The new total number of partitions.
    count: i32,
    mode: Mode,
}

/// Checks whether the cluster would let a topic have this total number of partitions. Changes nothing, but
/// Kafka charges the check to the quota `controller_mutation_rate` like a real addition.
///
/// # Errors
/// If the cluster would refuse.
pub fn check_partitions(cluster: &mut Cluster, name: &str, count: i32) -> Result<(), ClientError> {
    let growth = Growth { topic: name, count, mode: Mode::Validate };
    send_within_quota(cluster, growth, cluster.deadline(), &mut 0)
}

/// Returns for how long the quota `controller_mutation_rate` refuses new partitions, or `None` if it admits
/// them now. Kafka tells that only in a refusal, so this checks one more partition than the `present_count`.
///
/// # Errors
/// If the cluster would refuse that partition for another reason.
pub fn time_until_quota(
    cluster: &mut Cluster,
    name: &str,
    present_count: i32,
) -> Result<Option<Duration>, ClientError> {
    let growth = Growth { topic: name, count: present_count.saturating_add(1), mode: Mode::Validate };
    send(cluster, growth, cluster.deadline(), &mut 0)
}

/// Adds partitions to a topic until it has this total number, and waits until they can be used.
///
/// # Errors
/// If the cluster refuses, or the partitions do not appear in time.
pub fn add_partitions(cluster: &mut Cluster, name: &str, count: i32) -> Result<(), ClientError> {
    let deadline = cluster.deadline();
    let mut attempts = 0;
    let growth = Growth { topic: name, count, mode: Mode::Apply };
    let outcome = send_within_quota(cluster, growth, deadline, &mut attempts);
    let pending = match outcome {
        Ok(()) => ClientError::refused(name, ErrorCode::RequestTimedOut, None),
        // If an answer was lost, the partitions may exist. A repeated request is then refused.
        Err(error) if error.is_connection() => error,
        Err(error) if attempts > 1 && error.code() == Some(ErrorCode::InvalidPartitions) => error,
        Err(error) => return Err(error),
    };
    await_partitions(cluster, name, count, deadline, &pending)
}

/// Repeats a request until the quota admits it. It fails at once if that would take until after the deadline.
fn send_within_quota(
    cluster: &mut Cluster,
    growth: Growth<'_>,
    deadline: Deadline,
    attempts: &mut u32,
) -> Result<(), ClientError> {
    let mut backoff = Backoff::default();
    while let Some(throttle) = send(cluster, growth, deadline, attempts)? {
        let advice = format!("try again in {}s", throttle.as_secs() + 1);
        let refusal = ClientError::refused(growth.topic, ErrorCode::ThrottlingQuotaExceeded, Some(&advice));
        if deadline.left(cluster.clock()).is_none_or(|left| left <= throttle) {
            return Err(refusal);
        }
        cluster.pause(throttle)?;
        backoff.wait(deadline, cluster.options(), refusal)?;
    }
    Ok(())
}

/// Sends a request, and counts the `attempts`. Returns the time to wait if the quota has refused it.
fn send(
    cluster: &mut Cluster,
    Growth { topic: name, count, mode }: Growth<'_>,
    deadline: Deadline,
    attempts: &mut u32,
) -> Result<Option<Duration>, ClientError> {
    let refusal = cluster.with(Target::Controller, deadline, |connection| {
        *attempts += 1;
        let broker = connection.address().clone();
        let version = connection.version(ApiKey::CreatePartitions)?;
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic { name, count, assignments: None }],
            timeout_ms: deadline.left_ms(connection.clock()),
            validate_only: mode == Mode::Validate,
        };
        let answer: CreatePartitionsResponse<'_> = connection.call(&request, version, deadline)?.decode()?;
        let Some(result) = answer.results.iter().find(|result| result.name == name) else {
            return Err(ClientError::incomplete("CreatePartitions", name));
        };
        if result.error_code == ErrorCode::ThrottlingQuotaExceeded {
            return Ok(Some((broker, answer.throttle_time_ms)));
        }
        ClientError::check_code(name, result.error_code, result.error_message)?;
        Ok(None)
    })?;

    let Some((broker, throttle_ms)) = refusal else { return Ok(None) };
    cluster.disconnect(&broker);
    Ok(Some(Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0))))
}

/// Waits for the partitions, because brokers learn of them a moment after the controller has added them.
/// Returns `pending` if they do not appear.
fn await_partitions(
    cluster: &mut Cluster,
    name: &str,
    count: i32,
    deadline: Deadline,
    pending: &ClientError,
) -> Result<(), ClientError> {
    let mut backoff = Backoff::default();
    loop {
        let metadata = cluster.topics_with_leaders(&[name])?;
        let found = metadata.topic(name).map_or(0, |topic| topic.partitions.len());
        if i32::try_from(found).is_ok_and(|found| found >= count) {
            return Ok(());
        }
        backoff.wait(deadline, cluster.options(), pending.clone())?;
    }
}
