//! The guard of commits: its settings, its errors, its counters and DescribeSuspectCommits.
//! `tests/scenarios/commit_guard*.txt` have its decisions.

use milepost_model::PartitionIndex;
use milepost_node::Principal;
use milepost_records::consumer_protocol::{AssignedTopic, Assignment};
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::describe_suspect_commits::{
    DescribeSuspectCommitsRequest, DescribeSuspectCommitsResponse, FOREIGN_REFUSED, FOREIGN_STORED, REWIND,
};
use milepost_wire::messages::incremental_alter_configs::IncrementalAlterConfigsResponse;
use milepost_wire::messages::join_group::JoinGroupResponse;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use milepost_wire::{ApiKey, ErrorCode};

use crate::node::acls;
use crate::node::altering_configs::{incremental, resource};
use crate::node::harness::{Broker, all_versions};
use crate::node::members::{join, sync};

const GUARD: &str = "milepost.commit.guard.enable";

/// Makes a group `g` whose members own the partitions 0 and 1 of `t`, and returns their ids.
fn pair(broker: &mut Broker) -> [String; 2] {
    let clients = [broker.connect(), broker.connect()];
    for client in clients {
        broker.send(client, 3, &join("g", ""));
    }
    broker.pass_ms(3_000);
    broker.pass_ms(3_000);
    let answers = clients.map(|client| broker.answer(client).expect("the rebalance has ended"));
    let joined = answers.each_ref().map(super::harness::Frame::read::<JoinGroupResponse<'_>>);
    let shares = [0, 1].map(|index| {
        let partitions = vec![AssignedTopic { topic: "t", partitions: vec![PartitionIndex(index)] }];
        Assignment { partitions, user_data: None }.encode().unwrap()
    });
    let assign =
        |(response, assignment): (&JoinGroupResponse<'_>, _)| (response.member_id.to_owned(), assignment);
    let assigned: Vec<(String, &Vec<u8>)> = joined.iter().zip(&shares).map(assign).collect();
    let assignments =
        assigned.iter().map(|(member_id, assignment)| SyncGroupRequestAssignment { member_id, assignment });
    broker.ask(5, &SyncGroupRequest { assignments: assignments.collect(), ..sync("g", joined[0].leader, 1) });
    joined.map(|response| response.member_id.to_owned())
}

/// Commits an offset for both partitions.
fn commit(broker: &mut Broker, version: i16, member_id: &str, committed_offset: i64) -> Vec<ErrorCode> {
    let commit_partition = |partition_index| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let topics = vec![OffsetCommitRequestTopic {
        name: "t",
        partitions: vec![commit_partition(0), commit_partition(1)],
        ..Default::default()
    }];
    let request = OffsetCommitRequest {
        group_id: "g",
        member_id,
        generation_id_or_member_epoch: 1,
        topics,
        ..Default::default()
    };
    let frame = broker.ask(version, &request);
    frame.read::<OffsetCommitResponse<'_>>().topics[0]
        .partitions
        .iter()
        .map(|partition| partition.error_code)
        .collect()
}

/// Sets the guard of `g`. Returns the error.
fn guard(broker: &mut Broker, value: &str) -> Option<String> {
    const GROUP: i8 = 32;
    let frame = broker.ask(1, &incremental(vec![resource(GROUP, "g", &[(GUARD, 0, Some(value))])]));
    frame.read::<IncrementalAlterConfigsResponse<'_>>().responses[0].error_message.map(str::to_owned)
}

/// The kind, the count, the partition, the offset before and the offset.
type Suspect = (i8, i64, i32, i64, i64);

fn suspects(broker: &mut Broker) -> Result<Vec<Suspect>, ErrorCode> {
    let frame = broker.ask(0, &DescribeSuspectCommitsRequest { groups: vec!["g"] });
    let group = frame.read::<DescribeSuspectCommitsResponse<'_>>().groups.remove(0);
    let found = group
        .commits
        .iter()
        .map(|commit| (commit.kind, commit.count, commit.partition, commit.offset_before, commit.offset));
    if group.error_code == ErrorCode::None { Ok(found.collect()) } else { Err(group.error_code) }
}

#[test]
fn foreign_commits_are_counted_and_stored_until_the_group_has_a_guard() {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 2);
    let [first, _] = pair(&mut broker);
    assert_eq!(commit(&mut broker, 8, &first, 10), [ErrorCode::None; 2]);
    assert_eq!(guard(&mut broker, "true"), None);
    assert_eq!(commit(&mut broker, 8, &first, 4), [ErrorCode::None, ErrorCode::InvalidCommitOffsetSize]);
    let counts = broker.counters().group_counts;
    assert_eq!(
        (counts.foreign_commits_stored, counts.foreign_commits_refused, counts.member_rewinds),
        (1, 1, 1)
    );
    assert_eq!((counts.offset_commits, counts.fenced_commits), (3, 0));
    let expected =
        vec![(FOREIGN_STORED, 1, 1, -1, 10), (FOREIGN_REFUSED, 1, 1, 10, 4), (REWIND, 1, 0, 10, 4)];
    assert_eq!(suspects(&mut broker), Ok(expected));
    broker.crash();
    assert_eq!(commit(&mut broker, 8, &first, 5), [ErrorCode::None, ErrorCode::InvalidCommitOffsetSize]);
    assert_eq!(suspects(&mut broker), Ok(vec![(FOREIGN_REFUSED, 1, 1, 10, 5)]));
}

#[test]
fn the_guard_of_the_server_answers_old_versions_with_an_error_of_rebalances() {
    let mut broker = Broker::start(&[&format!("{GUARD}=true")]);
    broker.create_topic("t", 2);
    let [_, second] = pair(&mut broker);
    // Version 10 names topics by id.
    for version in all_versions(ApiKey::OffsetCommit).filter(|version| *version < 10) {
        let code =
            if version < 7 { ErrorCode::RebalanceInProgress } else { ErrorCode::InvalidCommitOffsetSize };
        assert_eq!(commit(&mut broker, version, &second, 1), [code, ErrorCode::None], "version {version}");
    }
    assert_eq!(guard(&mut broker, "false"), None);
    assert_eq!(commit(&mut broker, 8, &second, 1), [ErrorCode::None; 2]);
}

#[test]
fn a_client_learns_of_suspect_commits_only_in_groups_and_topics_that_it_may_describe() {
    const GROUP: i8 = 3;
    let mut broker = acls::start();
    broker.create_topic("t", 2);
    let [first, _] = pair(&mut broker);
    commit(&mut broker, 8, &first, 10);
    let (admin, alice) = (broker.main(), broker.connect_as(Principal::user("alice")));
    let group = AclCreation { resource_type: GROUP, resource_name: "g", ..acls::rule() };
    let topic = AclCreation { resource_name: "t", ..acls::rule() };
    let steps = [(acls::rule(), Err(ErrorCode::GroupAuthorizationFailed)), (group, Ok(0)), (topic, Ok(1))];
    for (rule, expected) in steps {
        broker.set_main(admin);
        acls::create(&mut broker, vec![rule]);
        broker.set_main(alice);
        assert_eq!(suspects(&mut broker).map(|found| found.len()), expected);
    }
}
