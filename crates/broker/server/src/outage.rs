//! What a server says by itself while no server owns the journal.
//!
//! All other requests wait for an owner, even ApiVersions. A tool that gets no answer opens a second
//! connection, and sends ApiVersions with [`OUTAGE_CLIENT_ID`]. The server offers only DescribeServers, and
//! refuses that with the reason.

use std::io;

use milepost_cluster::Outage;
use milepost_model::words::format_duration;
use milepost_wire::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use milepost_wire::messages::describe_servers::{DescribeServersResponse, OUTAGE_CLIENT_ID};
use milepost_wire::{ApiKey, ErrorCode, RequestHeader, Response, decode_request, encode_response};

use super::socket::LENGTH_BYTES;
use super::transport::Stream;

/// The largest frame of the two requests, which have little more than a header.
const FRAME_BYTES_MAX: usize = 256;

/// The outage for people, with the error of the store.
pub(super) fn describe(outage: &Outage) -> String {
    match &outage.store_error {
        Some(error) => format!("{}; the store fails: {error}", lack_of_owner(outage)),
        None => lack_of_owner(outage),
    }
}

fn lack_of_owner(outage: &Outage) -> String {
    format!("no server that answers owns the journal, for {} now", format_duration(outage.duration))
}

/// The outage for a client whose rights nobody can check. Errors of the store name hosts, buckets and users.
pub(super) fn without_details(outage: Outage) -> Outage {
    let hint = "this server cannot check your rights now, so only its log and /readyz have the error";
    Outage { store_error: outage.store_error.map(|_| hint.to_owned()), ..outage }
}

/// Whether the unread bytes of a connection begin with the question about an outage.
pub(super) fn is_question(unread: &[u8]) -> bool {
    first_request(unread).is_some_and(|(header, _)| {
        header.api_key == ApiKey::ApiVersions && header.client_id == Some(OUTAGE_CLIENT_ID)
    })
}

/// Answers both requests.
pub(super) async fn answer(stream: &mut Stream, outage: &Outage) -> io::Result<()> {
    let only_api = ApiVersion { api_key: ApiKey::DescribeServers.code(), min_version: 0, max_version: 0 };
    respond(stream, &ApiVersionsResponse { api_keys: vec![only_api], ..Default::default() }).await?;

    let message = lack_of_owner(outage);
    let refusal = DescribeServersResponse {
        error_code: ErrorCode::NotController,
        error_message: Some(&message),
        store_error: outage.store_error.as_deref(),
        ..DescribeServersResponse::default()
    };
    respond(stream, &refusal).await
}

/// Waits for the next request, which must be the one for this response, and sends the response.
async fn respond<'a, R: Response<'a>>(stream: &mut Stream, response: &R) -> io::Result<()> {
    let unexpected = || io::Error::other(format!("expected {} during an outage", R::API));
    while first_request(&stream.unread).is_none() {
        if stream.unread.len() > FRAME_BYTES_MAX || stream.incoming.read(&mut stream.unread).await? == 0 {
            return Err(unexpected());
        }
    }
    let request = first_request(&stream.unread).filter(|(header, _)| header.api_key == R::API);
    let (header, request_bytes) = request.ok_or_else(unexpected)?;

    let mut frame = Vec::new();
    encode_response(&mut frame, response, header.api_version, header.correlation_id)
        .map_err(io::Error::other)?;
    stream.unread.drain(..request_bytes);
    stream.outgoing.write_all(&frame).await
}

/// The header and the whole size of the first request, if that is complete, small and valid.
fn first_request(unread: &[u8]) -> Option<(RequestHeader<'_>, usize)> {
    let (length, rest) = unread.split_first_chunk::<LENGTH_BYTES>()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
    if length > FRAME_BYTES_MAX {
        return None;
    }
    let (header, _) = decode_request(rest.get(..length)?).ok()?;
    Some((header, LENGTH_BYTES + length))
}
