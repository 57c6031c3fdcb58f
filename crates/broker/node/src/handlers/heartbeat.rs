//! Heartbeat (12), versions 0–4.

use milepost_coordinator::Refusal;
use milepost_groups::{Heartbeat, Reply, Request};
use milepost_model::Generation;
use milepost_wire::ErrorCode;
use milepost_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};

use super::{Context, Handled};
use crate::errors;
use crate::node::Node;
use crate::request::RequestKey;
use crate::schedule::coordinators::GroupResult;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &HeartbeatRequest<'_>) -> Handled {
    let group = match node.access(context.key).group(request.group_id) {
        Ok(group) => group,
        Err(error_code) => {
            respond(node, context.key, error_code);
            return Ok(());
        }
    };
    let heartbeat = group.ask(|group_id| {
        Request::Heartbeat(Heartbeat {
            group_id,
            member_id: request.member_id,
            group_instance_id: request.group_instance_id,
            generation: Generation(request.generation_id),
        })
    });
    node.ask(context.now, context.key, heartbeat, finish);
    Ok(())
}

fn finish(node: &mut Node, key: &RequestKey, result: GroupResult) {
    let error_code = match result {
        Ok(Reply::Heartbeat(Ok(()))) => ErrorCode::None,
        Ok(Reply::Heartbeat(Err(error))) => errors::group_error_code(error),
        Ok(other) => panic!("a coordinator answered Heartbeat with {other:?}"),
        // No session expires while the shard loads, so Kafka answers every member with success.
        Err(Refusal::Loading) => ErrorCode::None,
        Err(refusal) => errors::runtime_error_code(refusal),
    };
    respond(node, key, error_code);
}

fn respond(node: &Node, key: &RequestKey, error_code: ErrorCode) {
    node.respond(key, &HeartbeatResponse { error_code, ..HeartbeatResponse::default() });
}
