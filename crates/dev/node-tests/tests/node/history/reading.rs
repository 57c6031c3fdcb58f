//! What a page has: its size, and only the names that the client may describe.

use milepost_history::{Query, Reader, Tier};
use milepost_node::Principal;
use milepost_wire::ErrorCode;
use milepost_wire::messages::create_acls::AclCreation;
use milepost_wire::messages::read_history::{NAMES_MAX, ReadHistoryRequest, ReadHistoryResponse};

use super::{first_page, history, moves, set, started};
use crate::node::acls;
use crate::node::clocks::pass_minutes;
use crate::node::ownership::commit;

#[test]
fn a_client_sees_only_the_groups_and_topics_that_it_may_describe() {
    const GROUP: i8 = 3;
    let mut broker = acls::start();
    broker.create_topic("t", 1);
    for (group, topic) in [("open", "orders"), ("open", "t"), ("secret", "orders")] {
        let mut request = commit(group, 1);
        request.topics[0].name = topic;
        broker.ask(8, &request);
    }
    pass_minutes(&mut broker, 1);
    acls::create(
        &mut broker,
        vec![acls::rule(), AclCreation { resource_type: GROUP, resource_name: "op", ..acls::rule() }],
    );
    assert_eq!(history(&mut broker).groups().collect::<Vec<_>>(), ["open", "secret"]);
    let alice = broker.connect_as(Principal::user("alice"));
    broker.set_main(alice);
    let seen = history(&mut broker);
    assert_eq!(seen.groups().collect::<Vec<_>>(), ["open"]);
    assert_eq!(seen.points_of("open").map(|(place, _)| place.to_string()).collect::<Vec<_>>(), ["orders:0"]);
    let mut logs =
        Reader::new(Query { topics: ["orders", "t"].map(String::from).into(), ..Query::default() });
    let frame =
        broker.ask(0, &ReadHistoryRequest { groups: Some(vec!["secret", "open"]), ..first_page(Tier::Fine) });
    let page: ReadHistoryResponse<'_> = frame.read();
    page.chunks.iter().for_each(|chunk| logs.take(chunk).unwrap());
    let logs = logs.finish();
    let has_log = |topic| {
        !logs
            .log_points(&milepost_history::TopicPartition::new(topic, milepost_model::PartitionIndex(0)))
            .is_empty()
    };
    assert_eq!(["orders", "t"].map(has_log), [true, false]);
    let refused: Vec<_> =
        page.refused_groups.iter().map(|group| (group.group_id, group.error_code)).collect();
    assert_eq!(refused, [("secret", ErrorCode::GroupAuthorizationFailed)]);
}

#[test]
fn a_page_without_a_wait_has_the_work_of_one_turn_and_begins_at_a_time() {
    let mut broker = started(&[]);
    let start = broker.now().wall;
    for group in 0..1_000 {
        set(&mut broker, &format!("g{group}"), 1);
        broker.pass_ms(100);
    }
    let mut read = |request: ReadHistoryRequest<'_>| {
        let frame = broker.ask(0, &ReadHistoryRequest { max_wait_ms: 0, ..request });
        let page: ReadHistoryResponse<'_> = frame.read();
        (page.chunks.len(), page.has_more)
    };
    assert_eq!(read(ReadHistoryRequest { groups: Some(vec!["g3"]), ..first_page(Tier::Events) }), (1, true));
    assert_eq!(
        read(ReadHistoryRequest { groups: Some(vec!["g999"]), ..first_page(Tier::Events) }),
        (0, true)
    );
    assert_eq!(
        read(ReadHistoryRequest { from_timestamp: start.0 + 99_100, ..first_page(Tier::Events) }),
        (10, false)
    );
    assert_eq!(read(ReadHistoryRequest { offset: i64::MAX, ..first_page(Tier::Events) }), (0, false));
    assert_eq!(history(&mut broker).events.len(), 1_000);
}

#[test]
fn a_quiet_group_takes_one_request_and_a_page_of_all_groups_is_bounded() {
    const GROUPS: usize = 4_000;
    let mut broker = started(&[]);
    set(&mut broker, "quiet", 5);
    for group in 0..GROUPS {
        set(&mut broker, &format!("a-group-with-a-name-of-some-length-{group}"), 1);
        broker.pass_ms(100);
    }
    set(&mut broker, "quiet", 1);

    let frame =
        broker.ask(0, &ReadHistoryRequest { groups: Some(vec!["quiet"]), ..first_page(Tier::Events) });
    let page: ReadHistoryResponse<'_> = frame.read();
    assert_eq!((page.has_more, page.is_current), (false, true));
    let mut reader = Reader::new(Query::default());
    for chunk in &page.chunks {
        reader.take(chunk).unwrap();
    }
    let whole = history(&mut broker);
    assert_eq!(whole.events.len(), GROUPS + 2);
    assert_eq!(moves(&reader.finish(), "quiet"), moves(&whole, "quiet"));

    let frame = broker.ask(0, &first_page(Tier::Events));
    let page: ReadHistoryResponse<'_> = frame.read();
    let page_bytes: usize = page.chunks.iter().map(|chunk| chunk.len()).sum();
    assert!(page.has_more && page_bytes < (512 + 256) << 10, "{page_bytes}");
}

#[test]
fn an_unknown_tier_and_too_many_names_are_refused() {
    let mut broker = started(&[]);
    let many = ReadHistoryRequest { topics: Some(vec!["t"; NAMES_MAX + 1]), ..Default::default() };
    for request in [ReadHistoryRequest { tier: 3, ..Default::default() }, many] {
        assert_eq!(
            broker.ask(0, &request).read::<ReadHistoryResponse<'_>>().error_code,
            ErrorCode::InvalidRequest
        );
    }
}
