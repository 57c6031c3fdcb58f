//! The replicas that the clients of a cluster see.

use milepost_node::{Server, ServerState};
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartition,
    ReassignableTopic,
};
use milepost_wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest, CreateTopicsResponse};
use milepost_wire::messages::metadata::MetadataResponse;

use crate::node::harness::Broker;
use crate::node::membership::me;
use crate::node::roster::{absent, forget, tell, warm};
use crate::node::topics::metadata_of;

fn three_servers() -> Broker {
    let mut broker = Broker::founding(me(), &[]);
    tell(&mut broker, &[warm(2), warm(3)], 9092);
    broker
}

/// Returns the replication factor in the answer.
fn create(broker: &mut Broker, name: &str, replication_factor: i16) -> i16 {
    let topic = CreatableTopic { name, num_partitions: 1, replication_factor, ..Default::default() };
    let frame = broker.ask(7, &CreateTopicsRequest { topics: vec![topic], ..Default::default() });
    frame.read::<CreateTopicsResponse<'_>>().topics[0].replication_factor
}

/// All replicas, those in sync, and the offline ones.
fn replicas(broker: &mut Broker, name: &str) -> String {
    let frame = broker.ask(12, &metadata_of(&[name]));
    let partition = &frame.read::<MetadataResponse<'_>>().topics[0].partitions[0];
    format!("{:?} {:?} {:?}", partition.replica_nodes, partition.isr_nodes, partition.offline_replicas)
}

fn reassignment(ids: &[i32]) -> AlterPartitionReassignmentsRequest<'static> {
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(ids.to_vec()) }];
    let topics = vec![ReassignableTopic { name: "t", partitions }];
    AlterPartitionReassignmentsRequest { topics, ..Default::default() }
}

fn reassign(broker: &mut Broker, request: &AlterPartitionReassignmentsRequest<'_>) -> ErrorCode {
    let frame = broker.ask(1, request);
    frame.read::<AlterPartitionReassignmentsResponse<'_>>().responses[0].partitions[0].error_code
}

#[test]
fn a_topic_keeps_its_factor_through_a_takeover_and_an_absent_server_is_out_of_sync() {
    let mut broker = three_servers();
    let topics = [("one", 1), ("two", 2), ("three", 3), ("five", 5), ("default", -1)];
    assert_eq!(topics.map(|(name, factor)| create(&mut broker, name, factor)), [1, 2, 3, 3, 3]);
    assert_eq!(replicas(&mut broker, "three"), "[1, 2, 3] [1, 2, 3] []");

    broker.replace_with(me(), &[]).unwrap();
    tell(&mut broker, &[absent(2), warm(3)], 9092);
    assert_eq!(
        topics.map(|(name, _)| replicas(&mut broker, name)),
        [
            "[1] [1] []",
            "[1, 3] [1, 3] []",
            "[1, 3, 2] [1, 3] [2]",
            "[1, 3, 2] [1, 3] [2]",
            "[1, 3] [1, 3] []"
        ]
    );

    forget(&mut broker, "s2").unwrap();
    tell(&mut broker, &[absent(2), Server { state: ServerState::Cold, ..warm(3) }], 9092);
    assert_eq!(replicas(&mut broker, "three"), "[1, 3] [1] []");
}

#[test]
fn a_topic_without_a_factor_shows_the_running_servers_until_it_is_reassigned() {
    let mut broker = Broker::start(&[]);
    create(&mut broker, "t", 1);
    broker.replace_with(me(), &[]).unwrap();
    tell(&mut broker, &[warm(2), warm(3)], 9092);

    let same_factor = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: false,
        ..reassignment(&[1, 2])
    };
    assert_eq!(reassign(&mut broker, &same_factor), ErrorCode::InvalidReplicationFactor);
    assert_eq!(reassign(&mut broker, &reassignment(&[1, 9])), ErrorCode::InvalidReplicaAssignment);
    assert_eq!(replicas(&mut broker, "t"), "[1, 2, 3] [1, 2, 3] []");

    assert_eq!(reassign(&mut broker, &reassignment(&[3, 2])), ErrorCode::None);
    assert_eq!(replicas(&mut broker, "t"), "[1, 2] [1, 2] []");
    assert_eq!(reassign(&mut broker, &same_factor), ErrorCode::None);
}
