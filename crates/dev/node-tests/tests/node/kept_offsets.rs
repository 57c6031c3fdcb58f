//! With default settings, a committed offset outlives the records that it points to.

use milepost_wire::ErrorCode;
use milepost_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse};
use milepost_wire::messages::offset_commit::OffsetCommitRequest;

use crate::node::altering_configs::{SET, change, change_group};
use crate::node::clocks::pass_days;
use crate::node::consumer_groups::{beat, joining, staying};
use crate::node::consuming::{PROTOCOLS, Protocol, offset, start_and_stop, unread, write};
use crate::node::harness::Broker;
use crate::node::members::AT_ONCE;
use crate::node::membership::{me, upgrade};
use crate::node::metrics::{collect, group};
use crate::node::ownership::commit;
use crate::node::stored_settings::old_server;

const DAY_MS: i64 = 86_400_000;
const THROW_AWAY: [&str; 2] = ["console-consumer-4711", "job-3f2504e0-4f89-41d3-9a0c-0305e82c3301"];

/// Creates the topic `t` with two partitions.
fn keeping_days(mut broker: Broker, days: i64) -> Broker {
    broker.create_topic("t", 2);
    let retention_ms = (days * DAY_MS).to_string();
    assert_eq!(change(&mut broker, "t", &[("retention.ms", SET, Some(&retention_ms))]), ErrorCode::None);
    broker
}

fn groups(broker: &mut Broker) -> Vec<String> {
    let frame = broker.ask(4, &ListGroupsRequest::default());
    frame.read::<ListGroupsResponse<'_>>().groups.iter().map(|group| group.group_id.to_owned()).collect()
}

#[test]
fn a_group_that_stops_for_90_days_beside_a_topic_that_keeps_100_misses_nothing() {
    for protocol in PROTOCOLS {
        let mut broker = keeping_days(Broker::start(&[AT_ONCE]), 100);
        start_and_stop(&mut broker, "g", protocol);
        // The logs are empty at first, so the offsets are at their ends.
        pass_days(&mut broker, 10);
        let written: Vec<String> = (10..90).map(|day| format!("day {day}")).collect();
        for (index, value) in written.iter().enumerate() {
            write(&mut broker, 0, value);
            pass_days(&mut broker, 1);
            if index == 40 {
                broker.crash();
            }
        }
        assert_eq!(unread(&mut broker, "g"), written, "{protocol:?}");
    }
}

#[test]
fn a_group_goes_away_once_retention_has_passed_all_its_offsets_in_the_topic() {
    for protocol in PROTOCOLS {
        let mut broker = keeping_days(Broker::start(&[AT_ONCE]), 7);
        start_and_stop(&mut broker, "g", protocol);
        write(&mut broker, 0, "early");
        pass_days(&mut broker, 10);
        write(&mut broker, 1, "late");
        assert_eq!(unread(&mut broker, "g"), ["late"], "{protocol:?}");
        assert_eq!(offset(&mut broker, "g", 0), 0, "one offset within its log keeps all in the topic");

        pass_days(&mut broker, 10);
        assert_eq!(groups(&mut broker), [""; 0], "{protocol:?}");
    }
}

#[test]
fn offsets_within_their_logs_expire_after_400_days_and_those_of_throw_away_groups_after_seven() {
    for protocol in PROTOCOLS {
        let mut broker = keeping_days(Broker::start(&[AT_ONCE]), 1000);
        for name in ["g", THROW_AWAY[0], THROW_AWAY[1]] {
            start_and_stop(&mut broker, name, protocol);
        }
        write(&mut broker, 0, "a");
        pass_days(&mut broker, 6);
        assert_eq!(groups(&mut broker).len(), 3);
        pass_days(&mut broker, 2);
        assert_eq!(groups(&mut broker), ["g"]);
        pass_days(&mut broker, 391);
        assert_eq!(unread(&mut broker, "g"), ["a"]);
        pass_days(&mut broker, 2);
        assert_eq!(groups(&mut broker), [""; 0]);
    }
}

#[test]
fn a_retention_that_is_set_for_the_server_the_group_or_the_commit_means_what_it_means_in_kafka() {
    let mut broker = keeping_days(Broker::start(&[AT_ONCE, "offsets.retention.minutes=10080"]), 100);
    start_and_stop(&mut broker, "g", Protocol::Classic);
    pass_days(&mut broker, 8);
    assert_eq!(groups(&mut broker), [""; 0]);

    let mut broker = keeping_days(Broker::start(&[]), 100);
    for name in ["default", "own"] {
        broker.ask(8, &commit(name, 0));
    }
    change_group(&mut broker, "own", &[("offsets.retention.minutes", SET, Some("10080"))]);
    broker.ask(4, &OffsetCommitRequest { retention_time_ms: 7 * DAY_MS, ..commit("by-commit", 0) });
    assert_eq!(groups(&mut broker).len(), 3);
    pass_days(&mut broker, 8);
    assert_eq!(groups(&mut broker), ["default"]);
}

#[test]
fn a_running_group_loses_the_offsets_of_a_topic_that_it_has_dropped() {
    let session =
        ["group.consumer.session.timeout.ms=200000000", "group.consumer.max.session.timeout.ms=200000000"];
    let mut broker = keeping_days(Broker::start(&session), 100);
    start_and_stop(&mut broker, "g", Protocol::Consumer);
    let (_, epoch, _) = beat(&mut broker, 1, &joining("g", "m", "another"));
    for day in 0..8 {
        assert_eq!(offset(&mut broker, "g", 0), if day < 7 { 0 } else { -1 }, "day {day}");
        assert_eq!(beat(&mut broker, 1, &staying("g", "m", epoch)).0, ErrorCode::None);
        pass_days(&mut broker, 1);
    }
}

#[test]
fn a_cluster_of_an_older_level_keeps_kafkas_rule_until_it_is_upgraded() {
    let mut broker = keeping_days(Broker::founding(old_server(), &[]), 100);
    broker.replace_with(me(), &[]).unwrap();
    broker.ask(8, &commit("before", 0));
    pass_days(&mut broker, 8);
    assert_eq!(groups(&mut broker), [""; 0]);

    assert_eq!(upgrade(&mut broker, 8), None);
    broker.ask(8, &commit("after", 0));
    write(&mut broker, 0, "a");
    pass_days(&mut broker, 8);
    broker.replace_with(me(), &["offsets.retention.minutes=20160"]).unwrap();
    pass_days(&mut broker, 30);
    assert_eq!(unread(&mut broker, "after"), ["a"]);
}

#[test]
fn the_metrics_have_the_expiry_for_the_logs_as_they_are() {
    let mut broker = keeping_days(Broker::start(&[]), 1);
    write(&mut broker, 0, "deleted");
    pass_days(&mut broker, 3);
    write(&mut broker, 0, "waiting");
    let now = broker.now().wall.0;
    let commits = [("within", 1, 400), ("passed", 0, 7), (THROW_AWAY[0], 1, 7)];
    for (name, offset, _) in commits {
        broker.ask(8, &commit(name, offset));
    }
    let metrics = collect(&mut broker);
    for (name, _, days) in commits {
        assert_eq!(group(&metrics, name).topics[0].expires_ms, Some(now + days * DAY_MS), "{name}");
    }
}
