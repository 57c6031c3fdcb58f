//! A wall clock that is set wrong for a while deletes nothing, and what is too old still goes.

use milepost_batch::{BatchBuilder, BatchOptions};
use milepost_model::Offset;
use milepost_node::{Server, ServerState};
use milepost_wire::ErrorCode;
use milepost_wire::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use milepost_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic, OffsetCommitResponse,
};
use milepost_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestTopic, OffsetFetchResponse,
};

use crate::node::harness::{Broker, batch};

const MINUTE_MS: u64 = 60_000;
/// Longer than the seven days for which records and offsets are kept.
const EIGHT_DAYS_MS: i64 = 8 * 86_400_000;

/// A broker with one record and one committed offset.
fn with_data() -> Broker {
    filled(Broker::start(&["offsets.retention.minutes=10080"]))
}

fn filled(mut broker: Broker) -> Broker {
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

/// The server sweeps once a day meanwhile.
pub(crate) fn pass_days(broker: &mut Broker, days: u64) {
    for _ in 0..days {
        broker.pass_ms(24 * 60 * MINUTE_MS);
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
fn a_server_that_runs_for_some_hours_a_week_deletes_what_is_too_old_after_a_day_of_work() {
    let mut broker = with_data();
    for is_kept in [true, true, true, false] {
        broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
        broker.kill();
        pass_minutes(&mut broker, 7 * 60);
        assert_eq!(present(&mut broker), (is_kept, is_kept));
        commit(&mut broker, "another");
    }
}

#[test]
fn a_second_start_with_the_same_wrong_clock_deletes_nothing_before_the_day_is_over() {
    let mut broker = with_data();
    broker.stop();
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    broker.start_again();
    commit(&mut broker, "another");
    pass_minutes(&mut broker, 12 * 60);
    broker.stop();
    broker.start_again();
    pass_minutes(&mut broker, 11 * 60);
    assert_eq!(present(&mut broker), (true, true));
    pass_minutes(&mut broker, 60 + 21);
    assert_eq!(present(&mut broker), (false, false));
}

/// No checkpoint was written before the crash.
#[test]
fn a_crash_right_after_a_jump_does_not_make_the_clock_trusted() {
    let mut broker = with_data();
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    commit(&mut broker, "another");
    broker.kill();
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
}

#[test]
fn takeovers_by_servers_with_other_clocks_delete_nothing() {
    let server = |id| Server {
        id,
        name: format!("s{id}"),
        state: ServerState::Owner,
        format_level_max: Some(milepost_node::FORMAT_LEVEL_MAX),
        ..Server::default()
    };
    let mut broker = filled(Broker::founding(server(1), &[]));
    for (id, ahead_ms) in [(2, EIGHT_DAYS_MS), (3, 0), (4, EIGHT_DAYS_MS), (2, -EIGHT_DAYS_MS)] {
        broker.set_wall_clock_ahead_ms(ahead_ms);
        broker.replace_with(server(id), &[]).unwrap();
        commit(&mut broker, "another");
        pass_minutes(&mut broker, 60);
        assert_eq!(present(&mut broker), (true, true), "server {id}");
    }
}

#[test]
fn an_offset_committed_under_a_clock_that_is_behind_survives_its_correction() {
    let mut broker = with_data();
    broker.set_wall_clock_ahead_ms(-EIGHT_DAYS_MS);
    commit(&mut broker, "g");
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    broker.kill();
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
}

/// The folder has no stored time yet, like one of an earlier version.
#[test]
fn a_producer_cannot_make_a_wrong_clock_trusted() {
    let mut broker = filled(Broker::start(&["log.message.timestamp.after.max.ms=9223372036854775807"]));
    broker.create_topic("future", 1);
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.append(broker.now().wall.plus_ms(EIGHT_DAYS_MS), None, Some(b"a"), &[]).unwrap();
    assert_eq!(broker.produce("future", 0, &builder.build(Offset(0))), Ok(0));
    broker.set_wall_clock_ahead_ms(EIGHT_DAYS_MS);
    broker.kill();
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (true, true));
}

/// Otherwise the time since its last record would count only a day after the start.
#[test]
fn an_idle_server_with_a_correct_clock_deletes_on_time_after_a_restart() {
    let mut broker = with_data();
    for _ in 0..7 * 24 - 1 {
        broker.pass_ms(60 * MINUTE_MS);
    }
    broker.kill();
    pass_minutes(&mut broker, 30);
    assert_eq!(present(&mut broker), (true, true));
    pass_minutes(&mut broker, 60);
    assert_eq!(present(&mut broker), (false, false));
}
