//! Sends requests to all coordinators of some groups at the same time, and repeats them for groups with
//! temporary errors.

use std::collections::BTreeMap;

use milepost_wire::ErrorCode;

use crate::address::Address;
use crate::backoff::Backoff;
use crate::cluster::{Cluster, Target};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The result for each requested group.
pub type PerGroup<T> = BTreeMap<String, Result<T, ClientError>>;

/// Calls `ask` for each coordinator with its groups. A result in the map is final, unless it is a temporary
/// error.
///
/// # Errors
/// If no broker answers, or the client was stopped.
pub(super) fn each_group<T: Send>(
    cluster: &mut Cluster,
    groups: &[&str],
    ask: impl Fn(&mut Connection, &[&str], Deadline, &mut PerGroup<T>) -> Result<(), ClientError> + Sync,
) -> Result<PerGroup<T>, ClientError> {
    let deadline = cluster.deadline();
    let retry_deadline = cluster.known().silent_brokers.until(deadline, cluster.clock());
    let mut backoff = Backoff::default();
    let mut settled: PerGroup<T> = BTreeMap::new();
    let mut pending: Vec<&str> = groups.to_vec();
    pending.sort_unstable();
    pending.dedup();

    loop {
        let mut failed: BTreeMap<String, ClientError> = BTreeMap::new();
        for (group, outcome) in ask_coordinators(cluster, &pending, deadline, &ask)? {
            match outcome {
                Err(error) if is_worth_retrying(&error) => {
                    failed.insert(group, error);
                }
                outcome => {
                    settled.insert(group, outcome);
                }
            }
        }
        let Some(error) = failed.values().next().cloned() else { return Ok(settled) };

        // The coordinators of the failed groups may have moved, so the next round looks them up again.
        for group in failed.keys() {
            cluster.forget(Target::Coordinator(group));
        }
        match backoff.wait(retry_deadline, cluster.options(), error) {
            Ok(()) => pending.retain(|group| failed.contains_key(*group)),
            Err(ClientError::Stopped) => return Err(ClientError::Stopped),
            // There is no time for another round, so each failed group keeps its last error.
            Err(_) => {
                cluster.known().silent_brokers.give_up(cluster.clock().instant());
                settled.extend(failed.into_iter().map(|(group, error)| (group, Err(error))));
                return Ok(settled);
            }
        }
    }
}

/// Whether to repeat the request. That an open transaction is about to change an offset is a valid answer for
/// the caller.
fn is_worth_retrying(error: &ClientError) -> bool {
    error.is_transient() && error.code() != Some(ErrorCode::UnstableOffsetCommit)
}

/// Finds the coordinators of these groups, and asks each of them once.
fn ask_coordinators<T: Send>(
    cluster: &mut Cluster,
    groups: &[&str],
    deadline: Deadline,
    ask: &(impl Fn(&mut Connection, &[&str], Deadline, &mut PerGroup<T>) -> Result<(), ClientError> + Sync),
) -> Result<PerGroup<T>, ClientError> {
    let mut outcomes = PerGroup::new();
    let mut coordinators = cluster.coordinators(groups, deadline)?;
    let mut by_coordinator: BTreeMap<Address, Vec<&str>> = BTreeMap::new();
    for &group in groups {
        match coordinators.remove(group) {
            Some(Ok(address)) => by_coordinator.entry(address).or_default().push(group),
            Some(Err(error)) => {
                outcomes.insert(group.to_owned(), Err(error));
            }
            None => {}
        }
    }

    let answers = cluster.at_once(
        &by_coordinator,
        deadline,
        |connection, groups: &Vec<&str>, deadline, found: &mut PerGroup<T>| {
            ask(connection, groups, deadline, found)
        },
    )?;

    for (asked_groups, (mut found, request_outcome)) in by_coordinator.into_values().zip(answers) {
        for group in asked_groups {
            // A coordinator may have answered for some of its groups before a request failed.
            let outcome = match (found.remove(group), &request_outcome) {
                (Some(outcome), _) => outcome,
                (None, Err(error)) => Err(error.clone()),
                (None, Ok(())) => Err(ClientError::incomplete("coordinator's", group)),
            };
            outcomes.insert(group.to_owned(), outcome);
        }
    }
    Ok(outcomes)
}
