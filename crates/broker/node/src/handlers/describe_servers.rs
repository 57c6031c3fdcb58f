//! DescribeServers (32000), version 0: the servers of a cluster, for `milepost cluster status`.

use milepost_wire::messages::describe_servers::{
    DescribeServersRequest, DescribeServersResponse, DescribedServer, DescribedTakeover,
};

use super::{Context, Handled};
use crate::cluster::membership::HandOver;
use crate::errors::Refusal;
use crate::node::Node;

pub(crate) fn handle(node: &mut Node, context: Context<'_>, request: &DescribeServersRequest) -> Handled {
    match describe(node, context, request) {
        Ok(response) => node.respond(context.key, &response),
        Err(refusal) => {
            let error_code = refusal.code;
            let error_message = refusal.message.as_deref();
            let response =
                DescribeServersResponse { error_code, error_message, ..DescribeServersResponse::default() };
            node.respond(context.key, &response);
        }
    }
    Ok(())
}

fn describe<'n>(
    node: &'n Node,
    context: Context<'_>,
    request: &DescribeServersRequest,
) -> Result<DescribeServersResponse<'n>, Refusal> {
    let permit = node.access(context.key).cluster()?;
    let servers = node.cluster().servers(&permit)?;
    let described = servers.iter().map(|server| {
        let broker = node.placement().broker(server.id, context.key.session.listener);
        DescribedServer {
            broker_id: server.id,
            name: &server.name,
            state: server.state.name(),
            host: broker.map(|broker| broker.host),
            port: broker.map_or(-1, |broker| broker.port),
            rack: server.rack.as_deref(),
            program_version: server.version.as_deref(),
            format_level_max: server.format_level_max.unwrap_or(-1),
        }
    });
    let (takeovers, hand_over) = node.cluster().takeovers(&permit);
    let takeovers = if request.include_takeovers { takeovers } else { &[] };
    let takeovers = takeovers.iter().map(|takeover| DescribedTakeover {
        epoch: takeover.epoch.0,
        server: &takeover.server,
        timestamp: takeover.time.0,
        cause: &takeover.cause,
    });
    Ok(DescribeServersResponse {
        cluster_id: node.metadata().cluster_id().unwrap_or(""),
        owner: &servers[0].name,
        epoch: node.partitions().leader_epoch().0,
        format_level: node.metadata().format_level(),
        is_store_reachable: node.cluster().is_store_reachable(),
        store_has_standby: node.cluster().store_has_standby(&permit).map_or(-1, i8::from),
        store_error: node.cluster().store_error(&permit),
        successor: if let HandOver::Wanted(_, name) = hand_over { Some(name) } else { None },
        hand_over_failure: if let HandOver::Failed(why) = hand_over { Some(why) } else { None },
        servers: described.collect(),
        takeovers: takeovers.collect(),
        ..DescribeServersResponse::default()
    })
}
