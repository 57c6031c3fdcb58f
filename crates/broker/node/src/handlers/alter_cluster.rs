//! AlterCluster (32001), version 0: begins a hand-over, raises the format level, or forgets a server.

use milepost_model::Offset;
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_cluster::{
    AlterClusterRequest, AlterClusterResponse, FORGET, HAND_OVER, UPGRADE,
};

use super::{Context, Handled};
use crate::cluster::placement::{Server, ServerState};
use crate::errors::Refusal;
use crate::node::Node;
use crate::request::RequestKey;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &AlterClusterRequest<'_>) -> Handled {
    let result = alter(node, context, request);
    let last = result.as_ref().ok().copied().flatten();
    node.finish_changes(context, last, context.default_disk_deadline(), vec![result.map(drop)], finish);
    Ok(())
}

/// Returns the position of the record, if it writes one.
fn alter(
    node: &mut Node,
    context: Context<'_>,
    request: &AlterClusterRequest<'_>,
) -> Result<Option<Offset>, Refusal> {
    let permit = node.access(context.key).cluster()?;
    let servers = node.cluster().servers(&permit)?;
    match request.action {
        HAND_OVER => {
            let successor = successor(&servers, request.server)?.clone();
            if node.cluster().wanted_successor().is_some_and(|id| id != successor.id) {
                let why = "a hand-over to another server is in progress; try again";
                return Err(Refusal::with_message(ErrorCode::ReassignmentInProgress, why));
            }
            if successor.state != ServerState::Owner && !request.validate_only {
                node.want_hand_over(&permit, successor);
            }
            Ok(None)
        }
        UPGRADE if request.format_level == node.metadata().format_level() => Ok(None),
        UPGRADE => {
            check_level(&servers, node.metadata().format_level(), request)
                .map_err(|why| Refusal::with_message(ErrorCode::FeatureUpdateFailed, why))?;
            let raise = || node.controller().raise_format_level(&permit, request.format_level, context.now);
            (!request.validate_only).then(raise).transpose()
        }
        FORGET if node.cluster().has_forgotten(request.server) => Ok(None),
        FORGET => {
            check_absent(&servers, request.server)?;
            let forget = || node.controller().forget_server(&permit, request.server, context.now);
            (!request.validate_only).then(forget).transpose()
        }
        action => Err(Refusal::with_message(ErrorCode::InvalidRequest, format!("unknown action {action}"))),
    }
}

fn successor<'s>(servers: &[&'s Server], name: &str) -> Result<&'s Server, Refusal> {
    let present = || servers.iter().copied().filter(|server| server.state != ServerState::Absent);
    present().find(|server| server.name == name).ok_or_else(|| {
        let names: Vec<&str> = present().map(|server| server.name.as_str()).collect();
        let why = format!("no running server has this name; choose one of {}", names.join(", "));
        Refusal::with_message(ErrorCode::BrokerNotAvailable, why)
    })
}

fn check_absent(servers: &[&Server], name: &str) -> Result<(), Refusal> {
    let absent = servers.iter().filter(|server| server.state == ServerState::Absent);
    let absent: Vec<&str> = absent.map(|server| server.name.as_str()).collect();
    if absent.contains(&name) {
        return Ok(());
    }

    let why = if servers.iter().any(|server| server.name == name) {
        "the server is running; stop it first".to_owned()
    } else if absent.is_empty() {
        "no server has this name, and none is absent".to_owned()
    } else {
        format!("no server has this name; choose one of {}", absent.join(", "))
    };
    Err(Refusal::with_message(ErrorCode::InvalidRequest, why))
}

fn check_level(servers: &[&Server], present: i16, request: &AlterClusterRequest<'_>) -> Result<(), String> {
    if request.format_level < present {
        return Err(format!("the cluster has level {present}, and a level cannot be lowered"));
    }
    servers.iter().try_for_each(|Server { name, format_level_max, .. }| match format_level_max {
        Some(max) if *max < request.format_level => {
            Err(format!("the server {name} understands only levels up to {max}; update it first"))
        }
        None if !request.ignore_absent => Err(format!(
            "the server {name} is absent, so its version is unknown; start it, remove it with `milepost cluster forget {name}`, or use --ignore-absent"
        )),
        _ => Ok(()),
    })
}

fn finish(node: &mut Node, key: &RequestKey, results: &[Result<(), Refusal>]) {
    let refusal = results.iter().find_map(|result| result.as_ref().err());
    let response = AlterClusterResponse {
        error_code: refusal.map_or(ErrorCode::None, |refusal| refusal.code),
        error_message: refusal.and_then(|refusal| refusal.message.as_deref()),
        ..AlterClusterResponse::default()
    };
    node.respond(key, &response);
}
