//! The settings that delete data belong to the data.

use milepost_node::{Server, ServerState};

use crate::node::altering_configs::SET;
use crate::node::broker_configs::change;
use crate::node::clocks::{pass_days, present};
use crate::node::harness::{Broker, batch};
use crate::node::log_capture::log_of;
use crate::node::membership::{founded, me};

const NINETY_DAYS: &str = "log.retention.ms=7776000000";
const THIRTY_DAYS: &str = "log.retention.hours=720";

/// A server that founds a cluster at the format level of release 0.1.7.
pub(crate) fn old_server() -> Server {
    Server { state: ServerState::Owner, format_level_max: Some(7), ..me() }
}

fn with_record(mut broker: Broker) -> Broker {
    assert_eq!(broker.produce("t", 0, &batch(&["a"])), Ok(0));
    broker
}

fn single_with_record(settings: &[&str]) -> Broker {
    let mut broker = Broker::start(settings);
    broker.create_topic("t", 1);
    with_record(broker)
}

/// Whether a consumer still gets the record after so many more days.
fn has_record_after(broker: &mut Broker, days: u64) -> bool {
    pass_days(broker, days);
    present(broker).0
}

#[test]
fn a_single_server_keeps_the_stored_retention_until_it_is_given_another() {
    let mut broker = single_with_record(&[NINETY_DAYS]);
    let log = log_of(|| broker.kill_and_set(&[]));
    assert!(log.contains("using log.retention.ms=7776000000, which is stored with the data"));
    assert!(!log.contains("log.retention.bytes"), "defaults are not stored");
    assert!(has_record_after(&mut broker, 20));

    broker.kill_and_set(&[THIRTY_DAYS]);
    broker.kill_and_set(&[]);
    assert!(has_record_after(&mut broker, 9));
    assert!(!has_record_after(&mut broker, 2));
}

#[test]
fn a_change_overrides_the_stored_retention() {
    let mut broker = single_with_record(&[NINETY_DAYS]);
    assert_eq!(change(&mut broker, "", &[("log.retention.ms", SET, Some("1000"))]), Ok(()));
    broker.kill_and_set(&[NINETY_DAYS]);
    assert!(!has_record_after(&mut broker, 1));
}

#[test]
fn a_change_for_one_broker_keeps_the_records_under_another_node_id() {
    for (name, value) in [("log.retention.ms", "7776000000"), ("log.cleanup.policy", "compact")] {
        let mut broker = single_with_record(&[]);
        assert_eq!(change(&mut broker, "1", &[(name, SET, Some(value))]), Ok(()));
        broker.kill_and_set(&["node.id=5", "log.retention.hours=168"]);
        assert!(has_record_after(&mut broker, 20), "{name}");
    }
}

#[test]
fn a_server_that_starts_on_a_full_disk_stores_its_retention_once_there_is_room() {
    let mut broker = single_with_record(&[]);
    broker.set_space(milepost_engine::Space::Full);
    broker.kill_and_set(&[NINETY_DAYS]);
    broker.set_space(milepost_engine::Space::Ready);
    broker.kill_and_set(&[]);
    assert!(has_record_after(&mut broker, 20));
}

#[test]
fn a_cluster_of_either_level_stores_only_a_retention_that_keeps_more() {
    for founder in [me(), old_server()] {
        let mut broker = Broker::founding(founder, &[]);
        broker.create_topic("t", 1);
        let mut broker = with_record(broker);
        broker.replace_with(me(), &[NINETY_DAYS]).unwrap();

        let log = log_of(|| broker.replace_with(me(), &[THIRTY_DAYS, "log.retention.bytes=0"]).unwrap());
        assert!(log.contains("log.retention.ms=2592000000 has no effect, because the data has 7776000000"));
        assert!(has_record_after(&mut broker, 89));
        assert!(!has_record_after(&mut broker, 2));
    }
}

#[test]
fn a_new_cluster_stores_a_retention_below_the_default() {
    let mut broker = with_record(founded(&["log.retention.hours=24"]));
    broker.replace_with(me(), &[]).unwrap();
    assert!(!has_record_after(&mut broker, 2));
}

#[test]
fn the_retention_moves_with_the_data_between_a_single_server_and_a_cluster() {
    let mut broker = single_with_record(&[NINETY_DAYS]);
    broker.replace_with(me(), &[]).unwrap();
    assert!(has_record_after(&mut broker, 20));

    let mut broker = Broker::founding(old_server(), &[NINETY_DAYS]);
    broker.create_topic("t", 1);
    let mut broker = with_record(broker);
    broker.kill_and_set(&[]);
    assert!(has_record_after(&mut broker, 20));
}
