//! The way of a request from its frame to its handler: login, decoding, its place in line, the order of its
//! connection, the load of its shard, the proof of ownership and the audit log.

use bytes::Bytes;
use milepost_batch::RecordsSummary;
use milepost_login::Framing;
use milepost_model::{Instant, Now, PartitionIndex};
use milepost_wire::{ApiKey, DecodeError, RequestBody, RequestError, RequestHeader, decode_request_within};

use crate::apis;
use crate::handlers::{api_versions, sasl_authenticate};
use crate::logins;
use crate::node::Node;
use crate::request::{Admission, CloseConnection, ConnectionId, Context, Handled, HeldFrame, RequestKey};
use crate::rules::{Overlap, Proof};
use crate::schedule::fetches::WaitPolicy;
use crate::schedule::parked::{Purpose, Wait, WaitFor};

/// Where each request is logged, at the level `trace`: Kafka's request log. The stories read it to know what
/// clients ask.
const REQUEST_LOG: &str = "milepost::requests";

/// The largest frame of a request that is not mostly payload (Produce, SyncGroup). Lists of names and numbers
/// take many times more memory once they are decoded. A million of them still fits.
const REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

pub(super) fn admit(
    node: &mut Node,
    now: Now,
    id: ConnectionId,
    frame: &[u8],
    shared: Option<&Bytes>,
    summaries: &[(usize, RecordsSummary)],
) -> Admission {
    node.set_now(now);
    match dispatch(node, now, id, frame, shared, summaries) {
        Ok(()) => Admission::Admitted,
        Err(CloseConnection(reason)) => {
            node.close(id);
            Admission::Close(reason)
        }
    }
}

/// Decodes a frame, gives it its place in the queue, and passes it to the handler of its API: now, or when
/// its turn comes.
fn dispatch(
    node: &mut Node,
    now: Now,
    connection: ConnectionId,
    frame: &[u8],
    shared: Option<&Bytes>,
    summaries: &[(usize, RecordsSummary)],
) -> Handled {
    check_size(frame)?;
    if node.has_logins {
        let framing = logins::check(node.connections.get_mut(), now, connection, frame);
        if framing.map_err(|why| CloseConnection(why.to_owned()))? == Framing::Raw {
            let header = RequestHeader {
                api_key: ApiKey::SaslAuthenticate,
                api_version: 0,
                correlation_id: 0,
                client_id: None,
            };
            let key = queue(node, now, connection, &header, frame)?;
            return sasl_authenticate::handle_raw(node, Context::new(now, &key, None, frame), frame);
        }
    }
    let room_bytes = node.request_room_bytes().saturating_sub(frame.len());
    let (header, body) = match decode_request_within(frame, room_bytes) {
        Ok(request) => request,
        Err(RequestError::Malformed(DecodeError::TooManyElements)) => {
            return Err(node.beyond_request_room("the names and partitions in the request"));
        }
        Err(RequestError::UnsupportedVersion(header)) if header.api_key == ApiKey::ApiVersions => {
            let key = queue(node, now, connection, &RequestHeader { api_version: 0, ..header }, frame)?;
            api_versions::refuse_version(node, &key);
            return Ok(());
        }
        Err(error) => return Err(CloseConnection(error.to_string())),
    };
    let key = queue(node, now, connection, &header, frame)?;
    let context = Context::new(now, &key, header.client_id, frame).sharing(shared).summarized(summaries);
    tracing::trace!(target: REQUEST_LOG, api = %key.api, version = key.version, client_id = context.client_id);
    if begins_now(node, context) { begin(node, context, &body) } else { Ok(()) }
}

fn check_size(frame: &[u8]) -> Result<(), CloseConnection> {
    let key = frame.first_chunk().map(|bytes| i16::from_be_bytes(*bytes)).and_then(ApiKey::from_code);
    if frame.len() > REQUEST_BYTES_MAX && !matches!(key, Some(ApiKey::Produce | ApiKey::SyncGroup)) {
        let bytes = frame.len();
        return Err(CloseConnection(format!(
            "the request has {bytes} bytes; the limit is {REQUEST_BYTES_MAX} except for Produce"
        )));
    }
    Ok(())
}

/// Gives a request its place in line.
fn queue(
    node: &mut Node,
    now: Now,
    connection: ConnectionId,
    header: &RequestHeader<'_>,
    frame: &[u8],
) -> Result<RequestKey, CloseConnection> {
    let rules = apis::rules(header.api_key, header.api_version);
    let key = node.connections.get_mut().admit(now.monotonic, connection, header, rules, frame.len());
    let key = key.ok_or_else(|| CloseConnection("the connection is closed".to_owned()))?;
    node.charges().charge_request(now.monotonic, &key, header, frame.len());
    Ok(key)
}

/// Whether a request that was just admitted may begin. If not, it waits until the requests before it have
/// their responses.
fn begins_now(node: &mut Node, context: Context<'_>) -> bool {
    let key = context.key;
    // Responses leave in order, so even a request that begins now waits for an earlier fetch.
    node.fetch_waits.end_added_waits(key.connection);
    if node.connections.get_mut().begin(key) {
        return true;
    }
    // A fetch that waits for more records would delay this request. It gets the records that exist.
    for wait in node.fetch_waits.take_yielding(key.connection) {
        node.resume_fetch(wait, WaitPolicy::ReadAvailable);
    }
    let begins = node.connections.get_mut().begin(key);
    if !begins {
        node.connections.get_mut().wait_for_earlier(HeldFrame::new(context));
    }
    begins
}

/// Begins the requests that waited for those before them. Returns whether there were any.
pub(super) fn begin_waiting(node: &mut Node, now: Now) -> bool {
    let mut any = false;
    while let Some(request) = node.connections.get_mut().take_next_to_begin() {
        any = true;
        begin_again(node, now, &request);
    }
    any
}

/// Handles a request whose proof of ownership has failed again, as a node that does not own the journal.
pub(super) fn refuse_unproven(node: &mut Node, now: Now, request: &HeldFrame) {
    // The fetches that wait belong to the ownership, and must not be answered now.
    let owned = (node.ownership.take(), std::mem::take(&mut node.fetch_waits));
    begin_again(node, now, request);
    (node.ownership, node.fetch_waits) = owned;
}

fn begin_again(node: &mut Node, now: Now, request: &HeldFrame) {
    let handled = request.context(now).decode().and_then(|(context, body)| begin(node, context, &body));
    node.close_if_invalid(request.key.connection, handled);
}

/// The request sees the effects of those before it. Right after a takeover in a cluster, it waits for the
/// shards that it may ask, which are then loaded before the others.
fn begin(node: &mut Node, context: Context<'_>, body: &RequestBody<'_>) -> Handled {
    let Some((shard, until)) = awaited_load(node, context, body) else { return handle(node, context, body) };
    if let (Some(shard), Some(owned)) = (shard, &mut node.ownership) {
        owned.shards.groups_mut().prefer(shard);
    }
    node.park(context, Wait::new(WaitFor::Load(shard), Purpose::Write).until(until), |node, context, _| {
        if node.connections.get_mut().is_closing(context.key.connection) {
            node.respond_nothing(context.key);
            return Ok(());
        }
        let (context, body) = context.decode()?;
        handle(node, context, &body)
    });
    Ok(())
}

/// The shard of groups that a request waits for (`None`: all shards), and until when.
fn awaited_load(
    node: &Node,
    context: Context<'_>,
    body: &RequestBody<'_>,
) -> Option<(Option<PartitionIndex>, Instant)> {
    let owned = node.ownership.as_ref()?;
    let until = owned
        .load_waits_until
        .filter(|until| context.now.monotonic < *until && context.key.rules.overlap == Overlap::InOrder)?;
    let group_id = match body {
        RequestBody::Produce(request) if request.transactional_id.is_none() => return None,
        RequestBody::OffsetCommit(request) => Some(request.group_id),
        RequestBody::Heartbeat(request) => Some(request.group_id),
        RequestBody::ConsumerGroupHeartbeat(request) => Some(request.group_id),
        RequestBody::JoinGroup(request) => Some(request.group_id),
        RequestBody::SyncGroup(request) => Some(request.group_id),
        RequestBody::OffsetFetch(request) if request.groups.len() <= 1 => {
            Some(request.groups.first().map_or(request.group_id, |group| group.group_id))
        }
        _ => None,
    };
    let shard = group_id.map(|id| node.routing().shard_of(id));
    owned.shards.is_loading(shard).then_some((shard, until))
}

fn handle(node: &mut Node, context: Context<'_>, body: &RequestBody<'_>) -> Handled {
    if let (Proof::Needed, Some(owned)) = (context.key.rules.proof, &mut node.ownership) {
        let proof = owned.logs.confirm();
        if owned.logs.proven() < proof {
            node.connections.get_mut().proofs().begin(context.now.monotonic, proof, HeldFrame::new(context));
        }
    }
    if node.audit.has_trail() {
        node.audit.note_request((node.stored(), node.cluster()), context, body, apis::drafts);
    }
    apis::handle(node, context, body).inspect_err(|_| node.audit.note_unanswered(context.key))
}
