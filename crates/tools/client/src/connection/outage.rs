//! Finds out why a broker accepts a connection and then says nothing.
//!
//! A server of a milepost cluster holds all requests while no server owns the journal, but tells the reason
//! on a second connection. To any other broker, that connection sends only an ordinary ApiVersions request.

use std::time::Duration;

use milepost_wire::ApiKey;
use milepost_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use milepost_wire::messages::describe_servers::{
    DescribeServersRequest, DescribeServersResponse, OUTAGE_CLIENT_ID,
};

use super::link::Patience;
use super::{Connection, Unanswered};
use crate::address::Address;
use crate::deadline::Deadline;
use crate::error::ClientError;
use crate::options::Options;

/// How long a broker may be silent before it is asked why. The time doubles after each question.
const FIRST_PATIENCE: Duration = Duration::from_millis(500);
/// How long the question may take.
const QUESTION_TIME: Duration = Duration::from_secs(1);

/// Waits until the answer to the first request of a connection has arrived.
pub(super) fn await_first_answer(
    connection: &mut Connection,
    options: &Options,
    deadline: Deadline,
) -> Result<Unanswered, ClientError> {
    let mut patience = FIRST_PATIENCE;
    let mut known_outage = None;
    loop {
        match connection.await_answer(deadline.or_after(&options.clock, patience)) {
            Err(ClientError::TimedOut { .. }) => {}
            outcome => return outcome,
        }
        if let Err(timed_out) = Patience::new(deadline, options).next_slice(connection.address()) {
            return Err(known_outage.unwrap_or(timed_out));
        }

        // A broker that does not answer the question either is only silent, and the timeout says so.
        if let Ok(Some(outage)) =
            ask(connection.address(), options, deadline.or_after(&options.clock, QUESTION_TIME))
        {
            // A takeover may end at any moment, but none succeeds while the store fails.
            if outage.is_store_failure() {
                return Err(outage);
            }
            known_outage = Some(outage);
        }
        patience *= 2;
    }
}

/// Returns [`ClientError::NoOwner`] if the broker reports an outage.
fn ask(address: &Address, options: &Options, deadline: Deadline) -> Result<Option<ClientError>, ClientError> {
    let mut connection = Connection::connect(address, options, deadline)?;
    OUTAGE_CLIENT_ID.clone_into(&mut connection.client_id);
    let versions: ApiVersionsResponse<'_> =
        connection.call(&ApiVersionsRequest::default(), 0, deadline)?.decode()?;
    if !matches!(&versions.api_keys[..], [only] if only.api_key == ApiKey::DescribeServers.code()) {
        return Ok(None);
    }

    let answer: DescribeServersResponse<'_> =
        connection.call(&DescribeServersRequest::default(), 0, deadline)?.decode()?;
    Ok(answer.error_message.map(|outage| ClientError::NoOwner {
        address: address.clone(),
        outage: outage.to_owned(),
        store_error: answer.store_error.map(str::to_owned),
    }))
}
