//! Responses that wait for a proof that the broker still owns the journal.

use milepost_shared_store::StoreFaults;
use milepost_wire::ErrorCode;
use milepost_wire::messages::describe_producers::{
    DescribeProducersRequest, DescribeProducersResponse, TopicRequest,
};
use milepost_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use milepost_wire::messages::fetch::FetchResponse;
use milepost_wire::messages::find_coordinator::FindCoordinatorRequest;
use milepost_wire::messages::init_producer_id::{InitProducerIdRequest, InitProducerIdResponse};
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use milepost_wire::messages::list_transactions::{ListTransactionsRequest, ListTransactionsResponse};

use crate::node::harness::{batch, produce_request};
use crate::node::ownership::{
    commit, commit_code, committed, create_topic, fetch, fetch_code, offset_or_code,
};
use crate::node::slow_store::FarStore;

/// A broker with a topic, a committed offset and a transactional id.
fn with_data() -> FarStore {
    let mut far = FarStore::start(2, StoreFaults::default());
    create_topic(&mut far, "t");
    assert_eq!(commit_code(&far.ask(0, 8, &commit("g", 1))), ErrorCode::None);
    // This creates the topic of the coordinators.
    let find = FindCoordinatorRequest {
        key_type: 1,
        coordinator_keys: vec!["tx"],
        ..FindCoordinatorRequest::default()
    };
    far.ask(0, 4, &find);
    far.pass_ms(1_000);
    let init = InitProducerIdRequest {
        transactional_id: Some("tx"),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    assert_eq!(far.ask(0, 4, &init).read::<InitProducerIdResponse>().error_code, ErrorCode::None);
    far.pass_ms(500);
    far
}

/// Asks the first broker, and returns the error code of the response.
type Ask = fn(&mut FarStore) -> ErrorCode;

const READS: [(&str, Ask); 7] = [
    ("OffsetFetch", |far| offset_or_code(&far.ask(0, 5, &committed("g"))).err().unwrap_or(ErrorCode::None)),
    ("Fetch", |far| fetch_code(&far.ask(0, 11, &fetch(0, 0)))),
    ("ListOffsets", |far| {
        let partitions = vec![ListOffsetsPartition { timestamp: -1, ..ListOffsetsPartition::default() }];
        let topics = vec![ListOffsetsTopic { name: "t", partitions }];
        let frame = far.ask(0, 7, &ListOffsetsRequest { topics, ..ListOffsetsRequest::default() });
        frame.read::<ListOffsetsResponse<'_>>().topics[0].partitions[0].error_code
    }),
    ("ListGroups", |far| {
        far.ask(0, 4, &ListGroupsRequest::default()).read::<ListGroupsResponse<'_>>().error_code
    }),
    ("DescribeProducers", |far| {
        let topics = vec![TopicRequest { name: "t", partition_indexes: vec![0] }];
        let frame = far.ask(0, 0, &DescribeProducersRequest { topics });
        frame.read::<DescribeProducersResponse<'_>>().topics[0].partitions[0].error_code
    }),
    ("DescribeTransactions", |far| {
        let frame = far.ask(0, 0, &DescribeTransactionsRequest { transactional_ids: vec!["tx"] });
        frame.read::<DescribeTransactionsResponse<'_>>().transaction_states[0].error_code
    }),
    ("ListTransactions", |far| {
        far.ask(0, 0, &ListTransactionsRequest::default()).read::<ListTransactionsResponse<'_>>().error_code
    }),
];

#[test]
fn a_replaced_owner_shows_nothing_from_its_memory() {
    for (api, ask) in READS {
        let mut far = with_data();
        assert_eq!(ask(&mut far), ErrorCode::None, "{api}");
        far.start_another();
        far.pass_ms(500);
        // The old owner has had nothing to write since, so it does not know of the new one.
        assert!(far.brokers[0].is_owner());
        let code = ask(&mut far);
        assert!(code.is_retriable(), "{api}: {code}");
        assert!(!far.brokers[0].is_owner());
    }
}

#[test]
fn an_owner_without_requests_learns_that_it_was_replaced() {
    let mut far = with_data();
    far.start_another();
    far.pass_ms(10_500);
    assert_eq!([0, 1].map(|broker: usize| far.brokers[broker].is_owner()), [false, true]);
}

#[test]
fn a_response_that_waits_for_its_proof_shows_what_was_before_the_next_request() {
    let mut far = with_data();
    let client = far.brokers[0].connect();
    far.brokers[0].send(client, 5, &committed("g"));
    far.brokers[0].send(client, 8, &commit("g", 2));
    far.brokers[0].settle();
    assert!(far.brokers[0].answer(client).is_none(), "the proof takes a request to the store");
    assert_eq!(offset_or_code(&far.answer(0, client)), Ok(1));
    assert_eq!(commit_code(&far.answer(0, client)), ErrorCode::None);
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Ok(2));
}

#[test]
fn while_the_store_does_not_answer_consumers_read_on_and_other_reads_are_refused() {
    let mut far = with_data();
    let bytes = batch(&["a"]);
    far.ask(0, 9, &produce_request("t", 0, &bytes));
    far.store.configure(StoreFaults { refused_percent: 100, ..StoreFaults::default() });
    let frame = far.brokers[0].ask(11, &fetch(0, 0));
    let records = frame.read::<FetchResponse<'_>>().responses[0].partitions[0].records.map(<[u8]>::len);
    assert_eq!((fetch_code(&frame), records), (ErrorCode::None, Some(bytes.len())));
    let asked_at_ms = far.now_ms();
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Err(ErrorCode::NotCoordinator));
    assert_eq!(far.now_ms() - asked_at_ms, 5_000);
    assert!(far.brokers[0].is_owner());
    far.store.configure(StoreFaults::default());
    far.pass_ms(500);
    assert_eq!(offset_or_code(&far.ask(0, 5, &committed("g"))), Ok(1));
}
