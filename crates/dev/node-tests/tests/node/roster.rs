//! What clients are told of the other servers of a cluster: absent and forgotten ones, and those that forward
//! requests.

use milepost_config::Endpoint;
use milepost_node::ClusterEvent;
use milepost_node::{FORMAT_LEVEL_MAX, OtherBroker, Server, ServerState, Succession};
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_cluster::{AlterClusterRequest, AlterClusterResponse, FORGET};
use milepost_wire::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use milepost_wire::messages::describe_log_dirs::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use milepost_wire::messages::describe_servers::{DescribeServersRequest, DescribeServersResponse};
use milepost_wire::messages::find_coordinator::FindCoordinatorRequest;
use milepost_wire::messages::init_producer_id::InitProducerIdRequest;
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};

use crate::node::acls::AUTHORIZER;
use crate::node::clocks::pass_minutes;
use crate::node::harness::Broker;
use crate::node::membership::{founded, me};
use crate::node::ownership::commit;
use crate::node::topics::metadata_of;

pub(crate) fn absent(id: i32) -> Server {
    Server { id, name: format!("s{id}"), ..Server::default() }
}

pub(crate) fn warm(id: i32) -> Server {
    Server {
        state: ServerState::Warm,
        rack: Some(format!("r{id}")),
        format_level_max: Some(FORMAT_LEVEL_MAX),
        ..absent(id)
    }
}

/// Tells the node of the other servers, as its driver does.
pub(crate) fn tell(broker: &mut Broker, others: &[Server], port: u16) {
    let running = others.iter().filter(|server| server.state != ServerState::Absent).map(|server| {
        let address = Endpoint { host: server.name.clone(), port };
        OtherBroker { id: server.id, addresses: vec![("PLAINTEXT".to_owned(), address)] }
    });
    broker.notify(ClusterEvent::OtherBrokers(running.collect()));
    broker.notify(ClusterEvent::OtherServers(others.to_vec()));
    broker.settle();
}

/// A cluster in which the servers 2 and 3 have run.
fn with_three_servers(settings: &[&str]) -> Broker {
    let mut broker = Broker::founding(me(), settings);
    broker.create_topic("t", 1);
    tell(&mut broker, &[warm(2), warm(3)], 9092);
    broker
}

/// The server 2 takes over from the server 1, and has no link yet.
fn fail_over(broker: &mut Broker, settings: &[&str]) {
    let owner = Server { state: ServerState::Owner, ..warm(2) };
    broker.replace_with(owner, &[&["node.id=2"], settings].concat()).expect("the successor starts");
    broker.notify(ClusterEvent::Succession(Succession {
        predecessor: Some("s1".to_owned()),
        ..Succession::default()
    }));
    tell(broker, &[absent(1), absent(3)], 9092);
}

fn listed(broker: &mut Broker, version: i16, request: &MetadataRequest<'_>) -> Vec<i32> {
    broker
        .ask(version, request)
        .read::<MetadataResponse<'_>>()
        .brokers
        .iter()
        .map(|server| server.node_id)
        .collect()
}

fn for_producers(broker: &mut Broker) -> Vec<i32> {
    listed(broker, 12, &metadata_of(&["t"]))
}

/// The brokers in the answers that Java's, sarama's and KafkaJS's admin clients get.
fn for_admins(broker: &mut Broker) -> [Vec<i32>; 3] {
    let all = MetadataRequest { topics: None, ..MetadataRequest::default() };
    [(12, metadata_of(&[])), (10, all), (6, metadata_of(&["t"]))]
        .map(|(version, request)| listed(broker, version, &request))
}

#[test]
fn the_first_metadata_of_a_new_owner_has_all_servers() {
    let mut broker = with_three_servers(&[]);
    fail_over(&mut broker, &[]);
    assert_eq!(for_producers(&mut broker), [2, 1, 3]);
    let frame = broker.ask(12, &metadata_of(&["t"]));
    let response: MetadataResponse<'_> = frame.read();
    let last = &response.brokers[2];
    assert_eq!((last.host, last.port, last.rack), ("s3", 9092, Some("r3")));
    assert_eq!(response.topics[0].partitions[0].replica_nodes, [2]);
    assert_eq!(for_admins(&mut broker), [[2, 3]; 3], "the server 3 may be about to link");
}

#[test]
fn admin_clients_are_not_told_of_absent_servers() {
    let mut broker = with_three_servers(&[]);
    fail_over(&mut broker, &[]);
    broker.pass_ms(2_000);
    assert_eq!(for_admins(&mut broker), [[2]; 3]);
    let frame = broker.ask(0, &DescribeClusterRequest::default());
    assert_eq!(frame.read::<DescribeClusterResponse<'_>>().brokers.len(), 1);
}

#[test]
fn clients_that_bootstrap_again_are_told_of_an_absent_server_for_a_minute() {
    let mut broker = with_three_servers(&[]);
    fail_over(&mut broker, &[]);
    broker.pass_ms(59_000);
    assert_eq!(listed(&mut broker, 13, &metadata_of(&["t"])), [2, 1, 3]);
    broker.pass_ms(1_000);
    assert_eq!(listed(&mut broker, 13, &metadata_of(&["t"])), [2]);
}

#[test]
fn an_absent_server_is_listed_with_its_last_address_for_twenty_minutes() {
    let mut broker = with_three_servers(&[]);
    tell(&mut broker, &[warm(2), absent(3)], 9092);
    pass_minutes(&mut broker, 19);
    tell(&mut broker, &[warm(2), warm(3)], 9093);
    tell(&mut broker, &[warm(2), absent(3)], 9093);
    pass_minutes(&mut broker, 19);
    assert_eq!(broker.ask(12, &metadata_of(&["t"])).read::<MetadataResponse<'_>>().brokers[2].port, 9093);
    pass_minutes(&mut broker, 2);
    assert_eq!(for_producers(&mut broker), [1, 2]);
    fail_over(&mut broker, &[]);
    assert_eq!(for_producers(&mut broker), [2, 1]);
}

#[test]
fn a_restored_cluster_sends_no_client_to_the_original() {
    let mut broker = with_three_servers(&[]);
    broker.store_fingerprint = 7;
    fail_over(&mut broker, &[]);
    assert_eq!(for_producers(&mut broker), [2]);
}

fn alter(broker: &mut Broker, request: &AlterClusterRequest<'_>) -> Result<(), String> {
    let frame = broker.ask(0, request);
    let response: AlterClusterResponse<'_> = frame.read();
    match response.error_code {
        ErrorCode::None => Ok(()),
        code => Err(response.error_message.map_or(format!("{code:?}"), str::to_owned)),
    }
}

pub(crate) fn forget(broker: &mut Broker, server: &str) -> Result<(), String> {
    alter(broker, &AlterClusterRequest { action: FORGET, server, ..AlterClusterRequest::default() })
}

fn in_status(broker: &mut Broker) -> Vec<i32> {
    let frame = broker.ask(0, &DescribeServersRequest::default());
    frame.read::<DescribeServersResponse<'_>>().servers.iter().map(|server| server.broker_id).collect()
}

#[test]
fn a_forgotten_server_stays_forgotten_until_it_joins_again() {
    let mut broker = with_three_servers(&[]);
    assert_eq!(forget(&mut broker, "s3").unwrap_err(), "the server is running; stop it first");
    tell(&mut broker, &[warm(2), absent(3)], 9092);
    assert_eq!(forget(&mut broker, "s4").unwrap_err(), "no server has this name; choose one of s3");
    assert_eq!([forget(&mut broker, "s3"), forget(&mut broker, "s3")], [Ok(()), Ok(())]);
    assert_eq!([in_status(&mut broker), for_producers(&mut broker)], [[1, 2]; 2]);
    pass_minutes(&mut broker, 30);
    fail_over(&mut broker, &[]);
    assert_eq!([in_status(&mut broker), for_producers(&mut broker)], [[2, 1]; 2]);
    tell(&mut broker, &[warm(1), absent(3)], 9092);
    tell(&mut broker, &[warm(1), warm(3)], 9092);
    tell(&mut broker, &[warm(1), absent(3)], 9092);
    assert_eq!([in_status(&mut broker), for_producers(&mut broker)], [[2, 1, 3]; 2]);
}

#[test]
fn forgetting_needs_a_right_and_is_audited() {
    let mut broker = with_three_servers(&[]);
    fail_over(&mut broker, &[AUTHORIZER]);
    assert!(forget(&mut broker, "s3").is_err());
    fail_over(&mut broker, &["milepost.audit.file=-"]);
    assert_eq!(in_status(&mut broker), [2, 1, 3]);
    broker.take_audit();
    assert_eq!([forget(&mut broker, "s3"), forget(&mut broker, "s3")], [Ok(()), Ok(())]);
    let events = broker.take_audit().unwrap().to_text();
    assert!(
        events.lines().count() == 1 && events.contains("AlterCluster") && events.contains("s3"),
        "{events}"
    );
}

#[test]
fn only_the_clients_of_the_owner_itself_get_groups_transactions_and_sizes() {
    let mut broker = founded(&[]);
    broker.ask(8, &commit("g", 1));
    broker.ask(3, &FindCoordinatorRequest { key: "x", key_type: 1, ..FindCoordinatorRequest::default() });
    let init = InitProducerIdRequest {
        transactional_id: Some("x"),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    broker.ask(4, &init);
    for (client, count) in [(broker.main(), 1), (broker.connect_forwarded(), 0)] {
        let frame = broker.ask_on(client, 4, &ListGroupsRequest::default());
        let groups: ListGroupsResponse<'_> = frame.read();
        assert_eq!((groups.error_code, groups.groups.len()), (ErrorCode::None, count));
        let frame = broker.ask_on(client, 1, &ListTransactionsRequest::default());
        let transactions: ListTransactionsResponse<'_> = frame.read();
        assert_eq!(
            (transactions.error_code, transactions.transaction_states.len()),
            (ErrorCode::None, count)
        );
        let frame = broker.ask_on(client, 4, &DescribeLogDirsRequest { topics: None });
        let folders = frame.read::<DescribeLogDirsResponse<'_>>().results;
        assert_eq!(
            (folders.len(), folders[0].topics.iter().filter(|topic| topic.name == "t").count()),
            (1, count)
        );
    }
}
