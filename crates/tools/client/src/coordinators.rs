//! Finds the coordinators of groups.

use std::collections::BTreeMap;

use milepost_wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use milepost_wire::{ApiKey, ErrorCode};

use crate::address::Address;
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::ClientError;

/// The first version with several groups in one request.
const MANY_KEYS_FROM: i16 = 4;
/// The number of groups in one request.
const KEYS_PER_REQUEST: usize = 500;

type Found = BTreeMap<String, Result<Address, ClientError>>;

/// Sends the requests to one broker. Every group gets a result.
pub(crate) fn find(
    connection: &mut Connection,
    groups: &[&str],
    deadline: Deadline,
) -> Result<Found, ClientError> {
    let version = connection.version(ApiKey::FindCoordinator)?;
    let mut found: Found = BTreeMap::new();
    if version >= MANY_KEYS_FROM {
        let requests = groups.chunks(KEYS_PER_REQUEST).map(|part| FindCoordinatorRequest {
            coordinator_keys: part.to_vec(),
            ..FindCoordinatorRequest::default()
        });
        connection.pipeline(requests, version, deadline, |answer| {
            let answer: FindCoordinatorResponse<'_> = answer.decode()?;
            for coordinator in &answer.coordinators {
                found.insert(coordinator.key.to_owned(), read_address(coordinator.key, coordinator));
            }
            Ok(())
        })?;
    } else {
        let mut asked = groups.iter();
        let requests = groups.iter().map(|group| FindCoordinatorRequest { key: group, ..Default::default() });
        connection.pipeline(requests, version, deadline, |answer| {
            let answer: FindCoordinatorResponse<'_> = answer.decode()?;
            let coordinator = Coordinator {
                key: "",
                node_id: answer.node_id,
                host: answer.host,
                port: answer.port,
                error_code: answer.error_code,
                error_message: answer.error_message,
            };
            // The answers have the order of the requests.
            if let Some(group) = asked.next() {
                found.insert((*group).to_owned(), read_address(group, &coordinator));
            }
            Ok(())
        })?;
    }
    for group in groups {
        if !found.contains_key(*group) {
            found.insert((*group).to_owned(), Err(missing(group)));
        }
    }
    Ok(found)
}

/// The error for a group that is missing in the answer.
pub(crate) fn missing(group: &str) -> ClientError {
    ClientError::incomplete("FindCoordinator", group)
}

fn read_address(group: &str, coordinator: &Coordinator<'_>) -> Result<Address, ClientError> {
    let what = || format!("coordinator of group {group}");
    if coordinator.error_code != ErrorCode::None {
        return Err(ClientError::refused(what(), coordinator.error_code, coordinator.error_message));
    }
    Address::advertised(coordinator.host, coordinator.port)
        .ok_or_else(|| ClientError::refused(what(), ErrorCode::CoordinatorNotAvailable, None))
}
