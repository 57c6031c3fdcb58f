//! The node as a server of a cluster: hand-overs, shared settings, format levels, and a store that is down.

use milepost_engine::Pace;
use milepost_node::ClusterEvent;
use milepost_node::{FORMAT_LEVEL_MAX, Server, ServerState};
use milepost_shared_store::StoreFaults;
use milepost_wire::ErrorCode;
use milepost_wire::messages::alter_cluster::{AlterClusterRequest, AlterClusterResponse, UPGRADE};
use milepost_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
use milepost_wire::messages::describe_servers::{DescribeServersRequest, DescribeServersResponse};
use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::metadata::{MetadataRequest, MetadataResponse};
use milepost_wire::messages::offset_commit::OffsetCommitRequest;

use crate::node::altering_configs::SET;
use crate::node::broker_configs::{DELETE, change};
use crate::node::clocks::{pass_minutes, present};
use crate::node::consumer_groups::{beat, joining, staying};
use crate::node::harness::{Broker, batch};
use crate::node::members::{heartbeat, join, sync};
use crate::node::ownership::{
    commit, commit_code, committed, create_topic, fetch, fetch_code, offset_or_code,
};
use crate::node::slow_store::FarStore;

fn server(id: i32, state: ServerState, format_level_max: Option<i16>) -> Server {
    Server { id, name: format!("s{id}"), state, format_level_max, ..Server::default() }
}

pub(crate) fn me() -> Server {
    server(1, ServerState::Owner, Some(FORMAT_LEVEL_MAX))
}

pub(crate) fn founded(settings: &[&str]) -> Broker {
    let mut broker = Broker::founding(me(), settings);
    broker.create_topic("t", 1);
    broker
}

#[test]
fn right_after_a_takeover_a_request_waits_for_its_own_shard_only() {
    let mut broker = founded(&[]);
    broker.replace_unloaded(me(), &[]).unwrap();
    let [client, gone] = [(); 2].map(|()| broker.connect());
    broker.send(client, 8, &commit("g", 7));
    broker.send(gone, 8, &commit("g", 3));
    broker.disconnect(gone);
    assert!(!broker.accepts_more(client));
    let answer = (0..100).find_map(|_| {
        broker.step();
        broker.answer(client)
    });
    assert_eq!(commit_code(&answer.unwrap()), ErrorCode::None);
    assert!(broker.check_ready().is_err(), "other shards are still being loaded");
    assert_eq!(offset_or_code(&broker.ask(5, &committed("g"))), Ok(7));
}

#[test]
fn a_request_waits_for_its_shard_for_a_second_at_most() {
    let mut broker = founded(&[]);
    broker.replace_unloaded(me(), &[]).unwrap();
    let client = broker.connect();
    broker.send(client, 8, &commit("g", 7));
    broker.pass_ms(1_000);
    assert_eq!(commit_code(&broker.answer(client).unwrap()), ErrorCode::CoordinatorLoadInProgress);
}

#[test]
fn an_owner_that_hands_over_answers_all_begun_requests_without_errors() {
    let mut broker = founded(&[]);
    let [reader, writer] = [(); 2].map(|()| broker.connect());
    broker.send(reader, 11, &fetch(0, 60_000));
    broker.disk.set_pace(Pace::Held);
    broker.send(writer, 8, &commit("g", 7));
    broker.notify(milepost_node::Event::Pause);
    broker.settle();
    assert!(!broker.node().is_settled() && !broker.accepts_more(writer));
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
    assert!(broker.node().is_settled());
    broker.resign("s2");
    broker.settle();
    assert_eq!(commit_code(&broker.answer(writer).unwrap()), ErrorCode::None);
    assert_eq!(fetch_code(&broker.answer(reader).unwrap()), ErrorCode::None);
    assert!(!broker.is_owner() && !broker.is_closing(writer) && !broker.accepts_more(writer));
}

#[test]
fn standbys_are_replicas_and_the_warm_ones_are_in_sync() {
    let mut broker = founded(&[]);
    let others = [(3, ServerState::Warm), (2, ServerState::Cold), (4, ServerState::Absent)];
    broker.notify(ClusterEvent::OtherServers(others.map(|(id, state)| server(id, state, None)).into()));
    let frame = broker.ask(12, &MetadataRequest { topics: None, ..MetadataRequest::default() });
    let partition = &frame.read::<MetadataResponse<'_>>().topics[0].partitions[0];
    assert_eq!(
        (partition.leader_id, &partition.replica_nodes[..], &partition.isr_nodes[..]),
        (1, &[1, 3, 2][..], &[1, 3][..])
    );
}

#[test]
fn a_server_with_a_shorter_retention_deletes_nothing_until_the_cluster_changes_it() {
    let mut broker = founded(&[]);
    assert_eq!(broker.produce("t", 0, &batch(&["a"])), Ok(0));
    assert_eq!(commit_code(&broker.ask(8, &commit("g", 1))), ErrorCode::None);
    broker.replace_with(me(), &["log.retention.ms=1", "offsets.retention.minutes=1"]).unwrap();
    // Removing a change leads back to the value of the cluster.
    for (operation, value) in [(SET, Some("-1")), (DELETE, None)] {
        assert_eq!(change(&mut broker, "", &[("log.retention.ms", operation, value)]), Ok(()));
    }
    let short = ["log.retention.ms", "offsets.retention.minutes"].map(|name| (name, SET, Some("1")));
    assert!(change(&mut broker, "1", &short).unwrap_err().1.contains("use --entity-default"));
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
    assert_eq!(change(&mut broker, "", &short), Ok(()));
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (false, false));
    let alone = change(&mut Broker::start(&[]), "", &short).unwrap_err().1;
    assert_eq!(alone, "Cannot update these configs dynamically: [offsets.retention.minutes]");
}

/// Changes the retention of the group `g`. Returns the error.
fn retain(broker: &mut Broker, operation: i8, minutes: Option<&str>) -> Option<String> {
    use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsResponse;

    use crate::node::altering_configs::{incremental, resource};
    const GROUP: i8 = 32;
    let changes = [("offsets.retention.minutes", operation, minutes)];
    let frame = broker.ask(1, &incremental(vec![resource(GROUP, "g", &changes)]));
    frame.read::<IncrementalAlterConfigsResponse<'_>>().responses[0].error_message.map(str::to_owned)
}

#[test]
fn the_retention_of_a_group_outlasts_a_takeover() {
    let short = ["offsets.retention.minutes=1"];
    let mut broker = founded(&short);
    assert_eq!(retain(&mut broker, SET, Some("-1")), None);
    assert_eq!(commit_code(&broker.ask(8, &commit("g", 1))), ErrorCode::None);
    broker.replace_with(me(), &short).unwrap();
    pass_minutes(&mut broker, 60);
    assert!(present(&mut broker).1, "the next owner keeps the offset too");
    assert_eq!(retain(&mut broker, DELETE, None), None);
    pass_minutes(&mut broker, 60);
    assert!(!present(&mut broker).1);
}

pub(crate) fn upgrade(broker: &mut Broker, format_level: i16) -> Option<String> {
    let frame = broker.ask(0, &AlterClusterRequest { action: UPGRADE, format_level, ..Default::default() });
    frame.read::<AlterClusterResponse<'_>>().error_message.map(str::to_owned)
}

fn level_and_takeovers(broker: &mut Broker) -> (i16, usize) {
    let frame = broker.ask(0, &DescribeServersRequest { include_takeovers: true });
    let response: DescribeServersResponse<'_> = frame.read();
    (response.format_level, response.takeovers.len())
}

#[test]
fn the_data_of_a_single_server_has_the_newest_level_and_an_owner_keeps_the_last_takeovers() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    for takeovers in 1..=11 {
        broker.replace_with(me(), &[]).unwrap();
        assert_eq!(level_and_takeovers(&mut broker), (8, takeovers.min(10)));
    }
    let older = server(1, ServerState::Owner, Some(7));
    assert!(broker.replace_with(older, &[]).unwrap_err().contains("the cluster has format level 8"));
}

#[test]
fn a_higher_level_needs_all_servers() {
    let next = FORMAT_LEVEL_MAX + 1;
    let mut broker = founded(&[]);
    assert!(upgrade(&mut broker, next).unwrap().contains("s1 understands only"));
    assert!(upgrade(&mut broker, 6).unwrap().contains("cannot be lowered"));

    broker.replace_with(server(1, ServerState::Owner, Some(next)), &[]).unwrap();
    assert_eq!(level_and_takeovers(&mut broker).0, FORMAT_LEVEL_MAX);
    for (state, level, why) in [
        (ServerState::Warm, Some(FORMAT_LEVEL_MAX), "s2 understands only"),
        (ServerState::Absent, None, "s2 is absent"),
    ] {
        broker.notify(ClusterEvent::OtherServers(vec![server(2, state, level)]));
        assert!(upgrade(&mut broker, next).unwrap().contains(why));
    }

    // This version cannot store a level that it does not know, so the request only validates.
    broker.notify(ClusterEvent::OtherServers(vec![server(2, ServerState::Warm, Some(next))]));
    let request = AlterClusterRequest {
        action: UPGRADE,
        format_level: next,
        validate_only: true,
        ..Default::default()
    };
    assert_eq!(broker.ask(0, &request).read::<AlterClusterResponse<'_>>().error_code, ErrorCode::None);
}

fn joined(far: &mut FarStore, group: &str) -> String {
    let frame = far.ask(0, 3, &join(group, ""));
    let member = frame.read::<JoinGroupResponse<'_>>().member_id.to_owned();
    far.ask(0, 3, &sync(group, &member, 1));
    member
}

fn commit_as(far: &mut FarStore, (group, member_id, epoch): (&str, &str, i32), offset: i64) -> ErrorCode {
    let request =
        OffsetCommitRequest { member_id, generation_id_or_member_epoch: epoch, ..commit(group, offset) };
    commit_code(&far.ask(0, 9, &request))
}

#[test]
fn a_store_that_is_down_for_ten_minutes_costs_no_session_and_no_offset() {
    let healthy = StoreFaults::default();
    let mut far = FarStore::start(1, healthy);
    far.brokers[0].notify(ClusterEvent::Joined { me: me(), store_fingerprint: 0 });
    create_topic(&mut far, "t");
    let (busy, silent) = (joined(&mut far, "busy"), joined(&mut far, "silent"));
    let epoch =
        far.ask(0, 1, &joining("new", "m", "t")).read::<ConsumerGroupHeartbeatResponse<'_>>().member_epoch;
    let members = [("busy", busy.as_str(), 1), ("new", "m", epoch), ("silent", silent.as_str(), 1)];
    assert_eq!(members.map(|member| commit_as(&mut far, member, 1)), [ErrorCode::None; 3]);
    let before = far.brokers[0].counters().group_counts;

    far.store.configure(StoreFaults { refused_percent: 100, ..healthy });
    // Both groups have a commit that does not become durable.
    let other = far.brokers[0].connect();
    far.brokers[0].send(
        other,
        9,
        &OffsetCommitRequest { member_id: "m", generation_id_or_member_epoch: epoch, ..commit("new", 2) },
    );
    assert_eq!(commit_as(&mut far, members[0], 2), ErrorCode::CoordinatorNotAvailable);
    for _ in 0..200 {
        far.pass_ms(3_000);
        assert_eq!(commit_as(&mut far, members[0], 3), ErrorCode::CoordinatorLoadInProgress);
        assert_eq!(
            offset_or_code(&far.ask(0, 5, &committed("busy"))),
            Err(ErrorCode::CoordinatorLoadInProgress)
        );
        assert_eq!(heartbeat(&mut far.brokers[0], "busy", &busy, 1), ErrorCode::None);
        assert_eq!(beat(&mut far.brokers[0], 1, &staying("new", "m", epoch)).0, ErrorCode::None);
    }

    far.store.configure(healthy);
    far.pass_ms(2_000);
    assert_eq!(
        members.map(|(group, ..)| offset_or_code(&far.ask(0, 5, &committed(group)))),
        [Ok(2), Ok(2), Ok(1)]
    );
    assert_eq!(members.map(|member| commit_as(&mut far, member, 4)), [ErrorCode::None; 3]);
    let after = far.brokers[0].counters().group_counts;
    assert_eq!(after.group_completed_rebalances, before.group_completed_rebalances);
    assert_eq!(after.consumer_group_rebalances, before.consumer_group_rebalances);
    far.pass_ms(11_000);
    assert_eq!(
        heartbeat(&mut far.brokers[0], "silent", &silent, 1),
        ErrorCode::UnknownMemberId,
        "sessions end again"
    );
}
