//! Requests about very many groups, and a subscription that is costly to evaluate.

use milepost_wire::messages::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use milepost_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchResponse,
};

use super::{Stalling, expect_successes};
use crate::client::Client;
use crate::cluster;
use crate::commits::Shape;
use crate::compare::server::{Protocol, Server};
use crate::compare::workloads::commits::commit;
use crate::compare::workloads::{Prepared, Rounds, Scale, Workload, offset_fetch};
use crate::error::BenchError;

const LISTED_GROUPS: u32 = 1_000_000;
const NAMED_GROUPS: u32 = 100_000;
const CONNECTIONS: u32 = 64;
/// Both servers support these versions.
const LIST_VERSION: i16 = 5;
const DESCRIBE_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 1;
/// Sixty letters of any script: a short text that becomes a large program.
const COSTLY_EXPRESSION: &str = r"\pL{60}";

pub(crate) const LIST: Workload = Workload {
    name: "stall-list-groups",
    description: "A client lists a million groups, while another one sends a small request every millisecond.",
    protocol: Protocol::Plaintext,
    rounds: Rounds::Cold,
    settings: &[],
    prepare: list,
};

pub(crate) const DESCRIBE: Workload = Workload {
    name: "stall-describe-groups",
    description: "The same with a request that describes 100,000 groups.",
    prepare: describe,
    ..LIST
};

pub(crate) const OFFSETS: Workload = Workload {
    name: "stall-offset-fetch",
    description: "The same with a request for the committed offsets of 100,000 groups.",
    prepare: fetch_offsets,
    ..LIST
};

pub(crate) const EXPRESSION: Workload = Workload {
    name: "stall-regex",
    description: "The same with a member that subscribes to a costly regular expression.",
    prepare: |server, _| subscribe(server),
    ..LIST
};

/// Creates groups with one committed offset each, and returns their names.
fn create_groups(server: &Server, count: u32) -> Result<Vec<String>, BenchError> {
    let shape = Shape::new(CONNECTIONS.min(count), count, 1);
    let names = shape.group_names();
    commit(server, shape, u64::from(count))?;
    Ok(names)
}

fn list(server: &Server, scale: Scale) -> Prepared {
    let count = scale.apply(LISTED_GROUPS);
    create_groups(server, count)?;
    Stalling::boxed(server, move |client| {
        let response: ListGroupsResponse<'_> = client.call(&ListGroupsRequest::default(), LIST_VERSION)?;
        expect_successes(1, [response.error_code])?;
        expect_successes(count, response.groups.iter().map(|_| response.error_code))
    })
}

fn describe(server: &Server, scale: Scale) -> Prepared {
    let count = scale.apply(NAMED_GROUPS);
    let names = create_groups(server, count)?;
    Stalling::boxed(server, move |client| {
        let groups = names.iter().map(String::as_str).collect();
        let request = DescribeGroupsRequest { groups, ..DescribeGroupsRequest::default() };
        let response: DescribeGroupsResponse<'_> = client.call(&request, DESCRIBE_VERSION)?;
        expect_successes(count, response.groups.iter().map(|group| group.error_code))
    })
}

fn fetch_offsets(server: &Server, scale: Scale) -> Prepared {
    let count = scale.apply(NAMED_GROUPS);
    let names = create_groups(server, count)?;
    Stalling::boxed(server, move |client| {
        let all_of = |group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() };
        let groups = names.iter().map(|name| all_of(name.as_str())).collect();
        let request = OffsetFetchRequest { groups, ..OffsetFetchRequest::default() };
        let response: OffsetFetchResponse<'_> = client.call(&request, offset_fetch::VERSION)?;
        expect_successes(count, response.groups.iter().map(|group| group.error_code))
    })
}

fn subscribe(server: &Server) -> Prepared {
    cluster::create_topic(&mut Client::connect(server.address())?, "bench-regex", 1)?;
    let mut round = 0;
    Stalling::boxed(server, move |client| {
        // A new expression in each round, because a server may keep those that it has compiled.
        round += 1;
        let (group, expression) = (format!("bench-regex-{round}"), format!("{COSTLY_EXPRESSION}{round}"));
        let request = ConsumerGroupHeartbeatRequest {
            group_id: &group,
            member_id: "bench-member",
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some(&expression),
            topic_partitions: Some(Vec::new()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let response: ConsumerGroupHeartbeatResponse<'_> = client.call(&request, HEARTBEAT_VERSION)?;
        expect_successes(1, [response.error_code])
    })
}
