//! Many clients that waste the server's memory and its disk, beside an honest one.

use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use milepost_wire::messages::metadata::MetadataRequest;
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};

use crate::node::harness::{Broker, batch};

fn commit(group_id: &str) -> OffsetCommitRequest<'_> {
    let partitions = vec![OffsetCommitRequestPartition::default()];
    let topics = vec![OffsetCommitRequestTopic { name: "t", partitions, ..Default::default() }];
    OffsetCommitRequest { group_id, topics, ..Default::default() }
}

fn fetch() -> FetchRequest<'static> {
    let partition = FetchPartition { partition_max_bytes: i32::MAX, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t", partitions: vec![partition], ..FetchTopic::default() }];
    FetchRequest { topics, ..FetchRequest::default() }
}

#[test]
fn clients_that_do_not_read_stay_below_the_ceiling_and_others_are_served() {
    const MEMORY_MAX_BYTES: usize = 4 << 20;
    const ROUNDS: usize = 50;
    // Half of this is for requests that are being received.
    let mut broker = Broker::start(&["queued.max.request.bytes=8388608"]);
    broker.create_topic("t", 1);
    for _ in 0..100 {
        broker.produce("t", 0, &batch(&[&"x".repeat(10_000)])).unwrap();
    }
    let crowd = [(); 100].map(|()| broker.connect());
    for client in crowd {
        broker.stop_reading(client);
    }
    for round in 0..ROUNDS {
        for pair in crowd.chunks(2) {
            broker.send(pair[0], 12, &fetch());
            broker.send(pair[1], 12, &MetadataRequest::default());
        }
        let frame = broker.ask(8, &commit("honest"));
        let response: OffsetCommitResponse<'_> = frame.read();
        assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None, "round {round}");
    }
    let ended = crowd.into_iter().filter(|client| broker.has_ended(*client)).count();
    assert!((1..crowd.len() / 2).contains(&ended), "{ended} connections ended");
    let unread_bytes = broker.take_unread_bytes();
    assert!((MEMORY_MAX_BYTES / 4..=MEMORY_MAX_BYTES).contains(&unread_bytes), "{unread_bytes} bytes");
}

#[test]
fn a_client_that_does_not_wait_for_answers_keeps_to_the_limit_of_its_group() {
    let mut broker = Broker::start(&["milepost.group.commits.per.second=5"]);
    broker.create_topic("t", 1);
    let client = broker.connect();
    for _ in 0..100 {
        broker.send(client, 8, &commit("busy"));
    }
    let answered = |broker: &mut Broker| std::iter::from_fn(|| broker.answer(client)).count();
    broker.settle();
    // Ten seconds' worth, and the one that exceeds it.
    assert_eq!(answered(&mut broker), 51);
    broker.pass_ms(200);
    assert_eq!(answered(&mut broker), 1);
    let calm = broker.ask(8, &commit("calm"));
    assert_eq!(calm.read::<OffsetCommitResponse<'_>>().throttle_time_ms, 0);
}
