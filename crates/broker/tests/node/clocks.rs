//! A wall clock that is set wrong for a while deletes nothing, and what is too old still goes.

use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};

use crate::harness::{Broker, batch};

const MINUTE_MS: u64 = 60_000;
/// Longer than the seven days for which records and offsets are kept.
const EIGHT_DAYS_MS: i64 = 8 * 86_400_000;

/// A broker with one record and one committed offset.
fn with_data() -> Broker {
    let mut broker = Broker::start(&[]);
    broker.create_topic("t", 1);
    assert_eq!(broker.produce("t", 0, &batch(&["a"])), Ok(0));
    commit(&mut broker, "g");
    broker
}

fn commit(broker: &mut Broker, group_id: &str) {
    let partition = OffsetCommitRequestPartition { committed_offset: 1, ..Default::default() };
    let topic = OffsetCommitRequestTopic {
        name: "t",
        partitions: vec![partition],
        ..OffsetCommitRequestTopic::default()
    };
    let request = OffsetCommitRequest { group_id, topics: vec![topic], ..OffsetCommitRequest::default() };
    let frame = broker.ask(8, &request);
    let response: OffsetCommitResponse<'_> = frame.read();
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::None);
}

/// Whether the record and the committed offset are still there.
pub(crate) fn present(broker: &mut Broker) -> (bool, bool) {
    let partition = FetchPartition { partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topics = vec![FetchTopic { topic: "t", partitions: vec![partition], ..FetchTopic::default() }];
    let frame = broker.ask(12, &FetchRequest { topics, ..FetchRequest::default() });
    let response: FetchResponse<'_> = frame.read();
    let has_record = response.responses[0].partitions[0].error_code == ErrorCode::None;
    let topics = vec![OffsetFetchRequestTopic { name: "t", partition_indexes: vec![0] }];
    let request = OffsetFetchRequest { group_id: "g", topics: Some(topics), ..OffsetFetchRequest::default() };
    let frame = broker.ask(5, &request);
    let response: OffsetFetchResponse<'_> = frame.read();
    (has_record, response.topics[0].partitions[0].committed_offset == 1)
}

pub(crate) fn pass_minutes(broker: &mut Broker, minutes: u64) {
    for _ in 0..minutes {
        broker.pass_ms(MINUTE_MS);
    }
}

#[test]
fn a_wall_clock_that_jumps_ahead_for_a_while_deletes_nothing() {
    let mut broker = with_data();
    pass_minutes(&mut broker, 3);
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    pass_minutes(&mut broker, 11);
    assert_eq!(present(&mut broker), (true, true));
    broker.set_wall_clock_ahead_ms(-EIGHT_DAYS_MS);
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
}

#[test]
fn a_server_that_starts_with_its_clock_ahead_deletes_nothing() {
    let mut broker = with_data();
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    broker.kill();
    pass_minutes(&mut broker, 11);
    assert_eq!(present(&mut broker), (true, true));
    broker.set_wall_clock_ahead_ms(-EIGHT_DAYS_MS);
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
}

#[test]
fn a_server_that_was_off_for_a_week_deletes_what_is_too_old_after_a_day() {
    let mut broker = with_data();
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    broker.kill();
    // The clock of this machine may have been wrong all the time.
    pass_minutes(&mut broker, 23 * 60);
    assert_eq!(present(&mut broker), (true, true));
    pass_minutes(&mut broker, 60 + 21);
    assert_eq!(present(&mut broker), (false, false));
}

/// Its clock is suspicious at each start, and it never runs for a whole day.
#[test]
fn a_server_that_runs_for_an_hour_a_week_deletes_what_is_too_old() {
    let mut broker = with_data();
    for expected in [(true, true), (false, false)] {
        broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
        broker.kill();
        pass_minutes(&mut broker, 60);
        assert_eq!(present(&mut broker), expected);
        commit(&mut broker, "another");
    }
}
