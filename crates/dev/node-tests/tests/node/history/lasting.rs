//! The history through restarts, compaction, a full disk, damage, and its own retention.

use milepost_engine::{Pace, Space};
use milepost_history::EventKind::{Deletion, Reset, Start};
use milepost_history::{GapReason, Tier, TopicPartition};
use milepost_log::{LogKind, PartitionConfig};
use milepost_metadata::{HISTORY_TOPIC, MetadataLog};
use milepost_model::PartitionIndex;
use milepost_wire::ErrorCode;
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::read_history::{DISABLED, RECORDING, ReadHistoryResponse};

use super::{delete, first_page, history, moves, set, size_bytes, started};
use crate::node::clocks::pass_minutes;
use crate::node::harness::{Broker, batch};
use crate::node::log_capture::log_of;
use crate::node::membership::{founded, me};
use crate::node::ownership::{commit, commit_code};

const SMALL_SEGMENTS: &[&str] = &["offsets.topic.segment.bytes=1048576", "log.cleaner.backoff.ms=1"];

fn state(broker: &mut Broker) -> (ErrorCode, i8, bool) {
    let frame = broker.ask(0, &first_page(Tier::Events));
    let page: ReadHistoryResponse<'_> = frame.read();
    (page.error_code, page.state, page.is_current)
}

/// Writes 3 MB to the partition of the group, without time passing but for the cleaner.
fn fill(broker: &mut Broker, group: &str) {
    let metadata = "m".repeat(4_000);
    for offset in 1_000..1_750 {
        let mut request = commit(group, offset);
        request.topics[0].partitions[0].committed_metadata = Some(&metadata);
        assert_eq!(commit_code(&broker.ask(8, &request)), ErrorCode::None);
    }
    broker.pass_ms(2);
}

fn compact(broker: &mut Broker) {
    for _ in 0..20 {
        broker.pass_ms(1_000);
    }
    assert!(broker.offsets_bytes() < 1_500_000);
}

#[test]
fn no_kind_of_restart_loses_or_repeats_an_event() {
    let mut broker = started(&[]);
    let stop: fn(&mut Broker) = |broker| {
        broker.stop();
        broker.start_again();
    };
    let mut offset = 100;
    set(&mut broker, "g", offset);
    for restart in [Broker::crash, Broker::kill, stop] {
        for wait_ms in [0, 100, 60_000] {
            offset -= 1;
            set(&mut broker, "g", offset);
            broker.pass_ms(wait_ms);
            restart(&mut broker);
        }
    }
    let history = history(&mut broker);
    let resets: Vec<_> = (91..100).rev().map(|after| (Reset, Some(after + 1), Some(after))).collect();
    assert_eq!(moves(&history, "g")[1..], resets);
    assert!(history.gaps.is_empty() && history.events.iter().all(|event| event.is_exact));
}

#[test]
fn compaction_waits_for_the_history_and_a_clean_stop_leaves_no_gap() {
    let mut broker = started(SMALL_SEGMENTS);
    set(&mut broker, "g", 50);
    set(&mut broker, "g", 20);
    fill(&mut broker, "g");
    assert!(broker.offsets_bytes() > 3_000_000, "the history has not read it");
    compact(&mut broker);
    broker.stop();
    broker.start_again();
    delete(&mut broker, "g");
    let history = history(&mut broker);
    let moves = moves(&history, "g");
    assert_eq!(moves[..2], [(Start, None, Some(50)), (Reset, Some(50), Some(20))]);
    assert_eq!((moves.last(), &history.gaps[..]), (Some(&(Deletion, Some(1_749), None)), &[][..]));
}

#[test]
fn a_takeover_right_after_a_compaction_leaves_no_gap() {
    let mut broker = founded(SMALL_SEGMENTS);
    set(&mut broker, "g", 50);
    for _ in 0..3 {
        broker.pass_ms(1_000);
        fill(&mut broker, "g");
        compact(&mut broker);
        broker.resign("s2");
        broker.replace_with(me(), SMALL_SEGMENTS).unwrap();
        assert_eq!(history(&mut broker).gaps, []);
    }
}

#[test]
fn what_was_compacted_while_the_history_was_off_is_a_gap() {
    let mut broker = started(SMALL_SEGMENTS);
    set(&mut broker, "g", 50);
    broker.stop();
    broker.kill_and_set(&[SMALL_SEGMENTS, &["milepost.history.enable=false"]].concat());
    let before = size_bytes(&mut broker);
    fill(&mut broker, "g");
    compact(&mut broker);
    assert_eq!((state(&mut broker), size_bytes(&mut broker)), ((ErrorCode::None, DISABLED, false), before));
    assert_eq!(moves(&history(&mut broker), "g"), [(Start, None, Some(50))]);
    broker.kill_and_set(SMALL_SEGMENTS);
    let reasons: Vec<_> = history(&mut broker).gaps.iter().map(|gap| gap.reason).collect();
    assert_eq!(reasons, [GapReason::Compacted]);
    assert!(broker.counters().history.unwrap().gaps > 0);
}

#[test]
fn a_log_of_offsets_that_has_lost_its_end_is_read_again_behind_a_gap() {
    let mut broker = started(&[]);
    for offset in [50, 40, 30] {
        set(&mut broker, "g", offset);
    }
    broker.stop();
    broker.with_logs(|logs, _| {
        let metadata = MetadataLog::load(logs).unwrap();
        metadata
            .image()
            .topic("__consumer_offsets")
            .unwrap()
            .partitions()
            .for_each(|(id, _)| logs.delete_partition(id));
    });
    broker.pass_ms(1);
    set(&mut broker, "g", 9);
    let history = history(&mut broker);
    assert_eq!(moves(&history, "g").last(), Some(&(Start, None, Some(9))));
    assert_eq!(history.gaps.iter().map(|gap| gap.reason).collect::<Vec<_>>(), [GapReason::Replaced]);
}

#[test]
fn an_idle_server_writes_nothing_and_samples_have_the_ends_of_the_logs() {
    let mut broker = started(&[]);
    pass_minutes(&mut broker, 2);
    assert_eq!(size_bytes(&mut broker), [0; 3]);
    broker.produce("t", 0, &batch(&["a", "b"])).unwrap();
    set(&mut broker, "g", 1);
    pass_minutes(&mut broker, 61);
    let before = size_bytes(&mut broker);
    pass_minutes(&mut broker, 180);
    assert_eq!(size_bytes(&mut broker), before);
    assert!(before.iter().all(|bytes| *bytes > 0), "{before:?}");
    let (now, place) = (broker.now().wall, TopicPartition::new("t", PartitionIndex(0)));
    assert_eq!(history(&mut broker).log_at(&place, now).map(|point| point.ends.end.0), Some(2));
}

#[test]
fn fine_samples_end_by_age_and_all_logs_by_size_and_events_outlive_the_samples() {
    let mut broker = started(&["milepost.history.fine.retention.ms=3600000"]);
    let mut sizes = Vec::new();
    for minute in 0..240 {
        set(&mut broker, "g", minute);
        pass_minutes(&mut broker, 1);
        sizes.push(size_bytes(&mut broker)[2]);
    }
    assert!(sizes[239] < sizes[59] * 3 / 2, "{sizes:?}");
    broker.kill_and_set(&["milepost.history.max.bytes=16000"]);
    pass_minutes(&mut broker, 12);
    assert!(size_bytes(&mut broker)[2] <= 6_500 && sizes[239] > 6_500, "{:?}", size_bytes(&mut broker));
    assert_eq!(moves(&history(&mut broker), "g"), [(Start, None, Some(0))]);
}

#[test]
fn a_full_disk_only_delays_the_history() {
    let mut broker = started(&[]);
    set(&mut broker, "g", 50);
    broker.set_space(Space::Full);
    assert_eq!(state(&mut broker), (ErrorCode::None, RECORDING, false));
    broker.pass_ms(2_000);
    assert!(broker.counters().history.unwrap().behind_ms >= 2_000);
    broker.set_space(Space::Ready);
    assert_eq!(moves(&history(&mut broker), "g"), [(Start, None, Some(50))]);
    assert_eq!(broker.counters().history.unwrap().behind_ms, 0);
}

#[test]
fn a_reader_gets_no_event_before_it_is_durable() {
    let mut broker = started(&[]);
    set(&mut broker, "g", 50);
    broker.disk.set_pace(Pace::Held);
    let [patient, hasty] = [(); 2].map(|()| broker.connect());
    broker.send(hasty, 0, &first_page(Tier::Events));
    broker.pass_ms(500);
    broker.send(patient, 0, &first_page(Tier::Events));
    broker.pass_ms(500);
    let read = |broker: &mut Broker, client| {
        let frame = broker.answer(client)?;
        let page: ReadHistoryResponse<'_> = frame.read();
        Some((page.is_current, page.chunks.len()))
    };
    assert_eq!([read(&mut broker, hasty), read(&mut broker, patient)], [Some((false, 0)), None]);
    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
    assert_eq!(read(&mut broker, patient), Some((true, 1)));
}

#[test]
fn a_later_request_of_its_connection_does_not_end_the_wait_of_a_reader() {
    let mut broker = started(&[]);
    set(&mut broker, "g", 50);
    broker.disk.set_pace(Pace::Held);
    let client = broker.connect();
    broker.send(client, 0, &first_page(Tier::Events));
    broker.send(client, 4, &ListGroupsRequest::default());
    broker.pass_ms(500);
    assert!(broker.answer(client).is_none());

    broker.disk.set_pace(Pace::AtOnce);
    broker.disk.complete();
    broker.settle();
    let frame = broker.answer(client).expect("the page");
    let page: ReadHistoryResponse<'_> = frame.read();
    assert_eq!((page.is_current, page.chunks.len()), (true, 1));
    let frame = broker.answer(client).expect("the groups");
    assert_eq!(frame.read::<ListGroupsResponse<'_>>().groups.len(), 1);
}

#[test]
fn a_damaged_history_stays_as_it_is_until_the_operator_deletes_it() {
    let mut broker = started(&[]);
    set(&mut broker, "g", 50);
    broker.pass_ms(100);
    let log = log_of(|| broker.restart_with_damage(HISTORY_TOPIC, 0));
    assert!(
        log.contains("__milepost_history_events-0") && log.contains("milepost.history.max.bytes=0"),
        "{log}"
    );
    let before = size_bytes(&mut broker);
    set(&mut broker, "g", 20);
    pass_minutes(&mut broker, 2);
    assert_eq!((state(&mut broker).0, size_bytes(&mut broker)), (ErrorCode::InvalidRecord, before));
    assert!(broker.counters().history.unwrap().is_damaged);
    broker.kill_and_set(&["milepost.history.max.bytes=0"]);
    broker.kill_and_set(&["milepost.history.max.bytes=100000000"]);
    broker.kill();
    assert_eq!(moves(&history(&mut broker), "g"), [(Start, None, Some(50)), (Reset, Some(50), Some(20))]);
}

#[test]
fn foreign_bytes_in_its_log_stop_the_history_and_no_commit() {
    let mut broker = started(&[]);
    broker.with_logs(|logs, now| {
        let id = milepost_model::TopicPartition { topic: HISTORY_TOPIC, partition: PartitionIndex(0) };
        logs.create_partition(id, "foreign", LogKind::User, PartitionConfig::default()).unwrap();
        logs.append(id, &batch(&["no chunk"]), milepost_log::AppendOrigin::Coordinator, now).unwrap();
    });
    set(&mut broker, "g", 50);
    let frame = broker.ask(0, &first_page(Tier::Events));
    let message = frame.read::<ReadHistoryResponse<'_>>().error_message.unwrap_or_default().to_owned();
    assert!(message.contains("offset 0: the data is not a history of milepost"), "{message}");
}

#[test]
fn a_cluster_records_and_the_next_owner_downloads_what_it_needs() {
    let mut broker = founded(&[]);
    set(&mut broker, "g", 50);
    set(&mut broker, "g", 20);
    broker.stop();
    broker.disk.forget_local_files();
    // The settings that delete are those of the cluster.
    broker.replace_with(me(), &["milepost.history.max.bytes=0"]).unwrap();
    for _ in 0..20 {
        broker.disk.complete_downloads();
        broker.settle();
    }
    delete(&mut broker, "g");
    let expected = [(Start, None, Some(50)), (Reset, Some(50), Some(20)), (Deletion, Some(20), None)];
    assert_eq!(moves(&history(&mut broker), "g"), expected);
}

#[test]
fn positions_beyond_the_memory_of_the_history_are_a_gap_and_no_refusal() {
    let mut broker = started(&["milepost.memory.max.bytes=16777216"]);
    let metadata = "m".repeat(4_000);
    for group in (0..400).map(|number| format!("g{number}")) {
        let mut request = commit(&group, 1);
        request.topics[0].partitions[0].committed_metadata = Some(&metadata);
        assert_eq!(commit_code(&broker.ask(8, &request)), ErrorCode::None);
    }
    assert_eq!(history(&mut broker).gaps.first().map(|gap| gap.reason), Some(GapReason::Memory));
    let counters = broker.counters();
    assert!(
        (500_000..=counters.memory_limits.history_bytes).contains(&counters.history.unwrap().memory_bytes)
    );
}
