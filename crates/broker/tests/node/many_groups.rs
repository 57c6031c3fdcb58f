//! Listings and descriptions of very many groups: each step adds only a part to the response.

use milepost_broker::node::Principal;
use milepost_wire::messages::consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::{ApiKey, ErrorCode, Response, encode_response};

use crate::acls;
use crate::harness::{Broker, Client, Frame, all_versions};
use crate::ownership::commit;

/// More groups than two turns of a listing take.
const SOME: usize = 4_500;
/// What a step may allocate. Everything that it does with a group takes some memory, so this limits their number.
const STEP_BYTES_MAX: u64 = 1_500_000;

fn names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("group-{number:05}")).collect()
}

fn filled(mut broker: Broker, names: &[String]) -> Broker {
    broker.create_topic("t", 1);
    let client = broker.main();
    for some in names.chunks(100) {
        some.iter().for_each(|name| broker.send(client, 8, &commit(name, 1)));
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
    while broker.accepts_more(client) {
        assert!(broker.step(), "the listing ended without a pause");
    }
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
        let (listing, describing, now) = (paused_listing(&mut broker), broker.main(), broker.now());
        broker.send(describing, 5, &describe(&names));
        broker.step();
        if resigns {
            broker.node().resign(now, Some("other"));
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
