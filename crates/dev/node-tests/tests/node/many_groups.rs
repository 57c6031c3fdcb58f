//! Listings, descriptions, offsets and deletions of very many groups: each step adds only a part to the
//! response.

use milepost_node::ClusterEvent;
use milepost_node::Principal;
use milepost_shared_store::StoreFaults;
use milepost_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
use milepost_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics, OffsetFetchResponse,
};
use milepost_wire::{ApiKey, ErrorCode, Response, encode_response};

use crate::node::acls;
use crate::node::harness::{Broker, Client, Frame, all_versions};
use crate::node::membership::me;
use crate::node::ownership::{commit, create_topic};
use crate::node::slow_store::FarStore;

/// More groups than two turns of a listing take.
const SOME: usize = 4_500;
/// What a step may allocate. Everything that it does with a group takes some memory, so this limits their
/// number.
const STEP_BYTES_MAX: u64 = 1_500_000;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("group-{number:05}")).collect()
}

fn filled(mut broker: Broker, names: &[String]) -> Broker {
    broker.create_topic("t", 1);
    let client = broker.main();
    for some in names.chunks(100) {
        for name in some.iter() {
            broker.send(client, 8, &commit(name, 1));
        }
        broker.settle();
        while broker.answer(client).is_some() {}
    }
    broker
}

fn describe(names: &[String]) -> DescribeGroupsRequest<'_> {
    DescribeGroupsRequest { groups: names.iter().map(String::as_str).collect(), ..Default::default() }
}

fn listed(frame: &Frame) -> Result<Vec<String>, ErrorCode> {
    let response: ListGroupsResponse<'_> = frame.read();
    let mut names: Vec<_> = response.groups.iter().map(|group| group.group_id.to_owned()).collect();
    names.sort();
    if response.error_code.is_error() { Err(response.error_code) } else { Ok(names) }
}

fn described(frame: &Frame) -> Vec<(String, ErrorCode)> {
    let response: DescribeGroupsResponse<'_> = frame.read();
    response.groups.iter().map(|group| (group.group_id.to_owned(), group.error_code)).collect()
}

/// Asserts that a frame has the bytes of a response that is encoded at once.
fn assert_usual<'a>(frame: &Frame, response: &impl Response<'a>, version: i16) {
    let mut usual = Vec::new();
    encode_response(&mut usual, response, version, 0).expect("it can be encoded");
    assert!(frame.bytes()[4..] == usual[8..], "version {version}");
}

/// Steps until the node has nothing to do. Returns the most bytes that a step has allocated.
fn largest_step_bytes(broker: &mut Broker) -> u64 {
    let (now, mut goes_on, mut largest) = (broker.now(), true, 0);
    while goes_on {
        let step = || goes_on = broker.node().step(now, &|| now.monotonic, &mut |_| {});
        largest = largest.max(allocation_counter::measure(step).bytes_total);
    }
    broker.settle();
    largest
}

/// A client whose listing has had a turn and needs more.
fn paused_listing(broker: &mut Broker) -> Client {
    let client = broker.connect();
    broker.send(client, 5, &ListGroupsRequest::default());
    let has_had_turn = (0..100).any(|_| broker.step_parts().contains(&"a part of a large request"));
    assert!(has_had_turn && !broker.accepts_more(client), "the listing ended without a pause");
    client
}

#[test]
fn a_step_lists_or_describes_a_bounded_number_of_groups() {
    let names = names(20_000);
    let mut broker = filled(Broker::start(&[]), &names);
    let client = broker.main();
    broker.send(client, 5, &ListGroupsRequest::default());
    let bytes = largest_step_bytes(&mut broker);
    assert!(bytes < STEP_BYTES_MAX, "{bytes} bytes for a listing");
    assert_eq!(listed(&broker.answer(client).unwrap()).as_ref(), Ok(&names));
    broker.send(client, 5, &describe(&names));
    let bytes = largest_step_bytes(&mut broker);
    assert!(bytes < STEP_BYTES_MAX, "{bytes} bytes for a description");
    let expected: Vec<_> = names.into_iter().map(|name| (name, ErrorCode::None)).collect();
    assert_eq!(described(&broker.answer(client).unwrap()), expected);
}

#[test]
fn responses_of_several_turns_have_the_usual_bytes_in_every_version() {
    let names = names(SOME);
    let mut broker = filled(Broker::start(&[]), &names);
    for version in all_versions(ApiKey::ListGroups) {
        let frame = broker.ask(version, &ListGroupsRequest::default());
        assert_eq!(listed(&frame).as_ref(), Ok(&names));
        assert_usual(&frame, &frame.read::<ListGroupsResponse<'_>>(), version);
    }
    let twice = [&names[..700], &names[..700]].concat();
    for version in all_versions(ApiKey::DescribeGroups) {
        let frame = broker.ask(version, &describe(&twice));
        assert_eq!(described(&frame).len(), 700);
        assert_usual(&frame, &frame.read::<DescribeGroupsResponse<'_>>(), version);
    }
    for version in all_versions(ApiKey::ConsumerGroupDescribe) {
        let request =
            ConsumerGroupDescribeRequest { group_ids: describe(&twice).groups, ..Default::default() };
        let frame = broker.ask(version, &request);
        let response: ConsumerGroupDescribeResponse<'_> = frame.read();
        assert_eq!(response.groups.len(), 700);
        assert_usual(&frame, &response, version);
    }
}

#[test]
fn every_part_needs_its_permits_and_denied_groups_come_first() {
    const GROUP: i8 = 3;
    let names = names(SOME);
    let mut broker = filled(acls::start(), &names);
    acls::create(
        &mut broker,
        vec![AclCreation { resource_type: GROUP, resource_name: "group-00", ..acls::rule() }],
    );
    let alice = broker.connect_as(Principal::user("alice"));
    assert_eq!(listed(&broker.ask_on(alice, 5, &ListGroupsRequest::default())).unwrap(), names[..1_000]);
    let denied = names[1_000..].iter().map(|name| (name.clone(), ErrorCode::GroupAuthorizationFailed));
    let expected: Vec<_> =
        denied.chain(names[..1_000].iter().map(|name| (name.clone(), ErrorCode::None))).collect();
    assert_eq!(described(&broker.ask_on(alice, 5, &describe(&names))), expected);
    let requests = broker.counters().requests;
    let counts = requests.iter().find(|counts| counts.api == ApiKey::DescribeGroups).unwrap();
    assert_eq!(counts.errors().collect::<Vec<_>>(), [(ErrorCode::GroupAuthorizationFailed, 3_500)]);
}

#[test]
fn an_unfinished_response_counts_as_memory_until_it_is_sent_or_its_client_is_gone() {
    let mut broker = filled(Broker::start(&["queued.max.request.bytes=2000000"]), &names(SOME));
    let (main, names) = (broker.main(), names(30_000));
    let is_full = |broker: &mut Broker| !broker.accepts(main, 100_000);
    for leaves in [true, false] {
        let client = broker.connect();
        broker.send(client, 5, &describe(&names));
        assert!(!broker.accepts_more(client), "a later request would overtake it");
        while !is_full(&mut broker) {
            assert!(broker.step(), "the memory was never full");
        }
        assert!(broker.answer(client).is_none());
        if leaves {
            broker.disconnect(client);
            assert!((0..3).any(|_| !broker.step()), "nobody wants the rest");
        }
        broker.settle();
        broker.step();
        assert!(!is_full(&mut broker) && (leaves || broker.accepts_more(client)));
    }
}

#[test]
fn a_stop_and_the_end_of_an_ownership_answer_unfinished_requests() {
    let names = names(2 * SOME);
    for resigns in [false, true] {
        let mut broker = filled(Broker::start(&[]), &names);
        let (listing, describing) = (paused_listing(&mut broker), broker.main());
        broker.send(describing, 5, &describe(&names));
        broker.step();
        if resigns {
            broker.resign("other");
        } else {
            broker.begin_stop();
        }
        broker.step();
        let expected = if resigns { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(names.clone()) };
        assert_eq!(listed(&broker.answer(listing).unwrap()), expected);
        let groups = described(&broker.answer(describing).unwrap());
        assert_eq!(groups.len(), names.len());
        assert_eq!([groups[0].1, groups[names.len() - 1].1], [ErrorCode::None, ErrorCode::NotCoordinator]);
    }
}

fn fetch_offsets(names: &[String]) -> OffsetFetchRequest<'_> {
    let groups =
        names.iter().map(|group_id| OffsetFetchRequestGroup { group_id, topics: None, ..Default::default() });
    OffsetFetchRequest { groups: groups.collect(), ..Default::default() }
}

/// The name of each group, and its first offset or its code.
fn fetched(frame: &Frame) -> Vec<(String, Result<i64, ErrorCode>)> {
    let response: OffsetFetchResponse<'_> = frame.read();
    let groups = response.groups.iter().map(|group| {
        let offset = match group.error_code {
            ErrorCode::None => Ok(group.topics[0].partitions[0].committed_offset),
            code => Err(code),
        };
        (group.group_id.to_owned(), offset)
    });
    groups.collect()
}

fn delete(names: &[String]) -> DeleteGroupsRequest<'_> {
    DeleteGroupsRequest { groups_names: describe(names).groups }
}

fn deleted(frame: &Frame) -> Vec<(String, ErrorCode)> {
    let response: DeleteGroupsResponse<'_> = frame.read();
    response.results.iter().map(|result| (result.group_id.to_owned(), result.error_code)).collect()
}

#[test]
fn a_step_fetches_the_offsets_of_a_bounded_number_of_groups() {
    let names = names(10_000);
    let mut broker = filled(Broker::start(&[]), &names);
    let client = broker.main();
    broker.send(client, 8, &fetch_offsets(&names));
    broker.send(client, 8, &commit(&names[9_999], 2));
    let bytes = largest_step_bytes(&mut broker);
    assert!(bytes < STEP_BYTES_MAX, "{bytes} bytes");
    let expected: Vec<_> = names.into_iter().map(|name| (name, Ok(1))).collect();
    assert!(fetched(&broker.answer(client).unwrap()) == expected, "the commit does not overtake it");
}

#[test]
fn offsets_of_several_turns_have_the_usual_bytes_and_need_their_permits() {
    let names = names(1_200);
    let mut broker = filled(acls::start(), &names);
    for version in 8..=ApiKey::OffsetFetch.range().max {
        let frame = broker.ask(version, &fetch_offsets(&names));
        assert!(fetched(&frame).into_iter().eq(names.iter().map(|name| (name.clone(), Ok(1)))));
        assert_usual(&frame, &frame.read::<OffsetFetchResponse<'_>>(), version);
    }
    let rules = [(3, "group-00"), (2, "t")];
    let rules = rules.map(|(resource_type, resource_name)| AclCreation {
        resource_type,
        resource_name,
        ..acls::rule()
    });
    acls::create(&mut broker, rules.into());
    let alice = broker.connect_as(Principal::user("alice"));
    let groups = fetched(&broker.ask_on(alice, 8, &fetch_offsets(&names)));
    assert_eq!([groups[999].1, groups[1_000].1], [Ok(1), Err(ErrorCode::GroupAuthorizationFailed)]);
}

#[test]
fn a_turn_counts_the_partitions_of_groups_and_never_splits_one() {
    let names = names(2);
    let mut broker = filled(Broker::start(&[]), &names);
    let (client, mut request) = (broker.main(), fetch_offsets(&names));
    let topic =
        OffsetFetchRequestTopics { name: "t", partition_indexes: (0..5_000).collect(), ..Default::default() };
    request.groups[0].topics = Some(vec![topic]);
    for count in [2, 1] {
        request.groups.truncate(count);
        broker.send(client, 8, &request);
        assert_eq!(broker.accepts_more(client), count == 1);
        broker.settle();
        assert_eq!(fetched(&broker.answer(client).unwrap()).len(), count);
    }
}

#[test]
fn offsets_of_several_turns_wait_for_their_proof_also_while_the_store_is_down() {
    let mut far = FarStore::start(1, StoreFaults::default());
    far.brokers[0].notify(ClusterEvent::Joined { me: me(), store_fingerprint: 0 });
    create_topic(&mut far, "t");
    far.store.configure(StoreFaults { refused_percent: 100, ..StoreFaults::default() });
    far.pass_ms(20_000);
    let names = names(600);
    let code = |far: &mut FarStore, count| fetched(&far.ask(0, 8, &fetch_offsets(&names[..count])))[0].1;
    assert_eq!(code(&mut far, 1), Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(code(&mut far, 600), Err(ErrorCode::NotCoordinator));
}

/// Each of the fifty shards could take all its groups at once.
#[test]
fn a_step_deletes_a_bounded_number_of_groups_and_the_audit_log_has_all() {
    let names = names(SOME);
    let settings = ["offsets.topic.num.partitions=50", "milepost.audit.file=-"];
    let mut broker = filled(Broker::start(&settings), &names);
    let client = broker.main();
    broker.take_audit();
    broker.send(client, 2, &delete(&[&names[..], &names[..]].concat()));
    let mut steps = 0;
    while !broker.accepts_more(client) {
        assert!(steps < 100);
        broker.step();
        steps += 1;
    }
    assert!(steps >= 8, "{steps} steps");
    broker.settle();
    let frame = broker.answer(client).unwrap();
    assert_usual(&frame, &frame.read::<DeleteGroupsResponse<'_>>(), 2);
    let mut results = deleted(&frame);
    results.sort_by(|one, other| one.0.cmp(&other.0));
    assert!(results.into_iter().eq(names.iter().map(|name| (name.clone(), ErrorCode::None))));
    assert_eq!(listed(&broker.ask(5, &ListGroupsRequest::default())), Ok(Vec::new()));
    let events = broker.take_audit().unwrap().to_text();
    assert!(events.contains("DeleteGroups group group-04499: t-0 1 -> none") && !events.contains("failed"));
}

#[test]
fn a_hand_over_does_not_wait_for_the_rest_of_a_deletion() {
    let names = names(SOME);
    let mut broker = filled(Broker::start(&[]), &names);
    let client = broker.main();
    broker.send(client, 2, &delete(&names));
    broker.notify(milepost_node::Event::Pause);
    broker.settle();
    assert!(broker.node().is_settled());
    let results = deleted(&broker.answer(client).unwrap());
    assert_eq!(results.len(), SOME);
    assert_eq!([results[0].1, results[1_000].1], [ErrorCode::None, ErrorCode::NotCoordinator]);
}

#[test]
fn a_commit_does_not_overtake_a_deletion_that_a_coordinator_interrupts() {
    let names = names(1_000);
    let mut broker = filled(Broker::start(&["offsets.topic.num.partitions=1"]), &names);
    let client = broker.main();
    broker.send(client, 2, &delete(&names));
    broker.send(client, 8, &commit(&names[999], 2));
    broker.settle();
    while broker.answer(client).is_some() {}
    assert_eq!(listed(&broker.ask(5, &ListGroupsRequest::default())), Ok(vec![names[999].clone()]));
}

#[test]
fn a_deletion_goes_on_without_its_client() {
    let names = names(SOME);
    let mut broker = filled(Broker::start(&[]), &names);
    let client = broker.connect();
    broker.send(client, 2, &delete(&names));
    broker.disconnect(client);
    broker.settle();
    assert_eq!(listed(&broker.ask(5, &ListGroupsRequest::default())), Ok(Vec::new()));
}

#[test]
fn a_stop_and_the_end_of_an_ownership_answer_unfinished_fetches_and_deletions() {
    let names = names(SOME);
    for resigns in [false, true] {
        let mut broker = filled(Broker::start(&[]), &names);
        let (fetching, deleting) = (broker.connect(), broker.connect());
        broker.send(fetching, 8, &fetch_offsets(&names));
        broker.send(deleting, 2, &delete(&names));
        broker.step();
        if resigns {
            broker.resign("other");
        } else {
            broker.begin_stop();
        }
        broker.settle();
        let response = broker.answer(fetching).unwrap();
        let groups = response.read::<OffsetFetchResponse<'_>>().groups;
        assert_eq!((groups.len(), groups[0].error_code), (SOME, ErrorCode::None));
        assert_eq!(groups[SOME - 1].error_code, ErrorCode::NotCoordinator);
        let results = deleted(&broker.answer(deleting).unwrap());
        assert_eq!((results.len(), results[0].1), (SOME, ErrorCode::None));
        assert_eq!(results[SOME - 1].1, ErrorCode::NotCoordinator);
    }
}
