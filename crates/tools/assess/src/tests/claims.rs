//! A statement claims no more than what was measured.

use milepost_client::TopicPartition;
use milepost_client::acls::{Acl, AclOperation, PatternType, Permission, ResourceType};
use milepost_client::quotas::{BYTE_RATE, Entity, Quota};
use milepost_kafka_admin::forecast::Deletion;

use super::service::Service;
use super::*;

fn ten_minutes_at(partitions: usize, writes: u64, capacity: u64) -> Service {
    let mut service = Service::new(partitions, 1);
    service.set_all(writes, capacity);
    service.run(10 * MINUTE_MS);
    service
}

#[track_caller]
fn assert_states(statement: &Statement, fact: &str, first_cause: &str) {
    assert!(statement.facts.iter().any(|stated| stated.contains(fact)), "{statement:#?}");
    assert!(statement.causes[0].contains(first_cause), "{statement:#?}");
}

/// Leaves what a consumer's login shows in ten seconds.
fn measure(around: &mut Surroundings) {
    around.why_no_commits = Some("no permission".to_owned());
    around.quotas = Err("no permission".to_owned());
    for lane in &mut around.past.lanes {
        lane.positions.drain(..lane.positions.len() - 2);
    }
}

#[test]
fn a_jump_over_deleted_records_is_stated_and_is_no_read() {
    let mut service = ten_minutes_at(1, 20, 3);
    service.partitions[0].start = service.partitions[0].position + 50;
    service.partitions[0].position += 1_000;
    service.run(MINUTE_MS);
    let retention = TopicRetention { limits: Deletion::by_age(HOUR_MS), lowered: None };
    let statement =
        service.state_afresh(|around| around.retentions = [("orders".to_owned(), Ok(retention))].into());
    assert_states(&statement, "leapt from 7380 to 8383", "raise the retention first");
    assert_states(&statement, "reads 0.3 (by the offsets of the last 50s)", "has skipped unread records");
}

#[test]
fn a_measurement_gives_counts_and_names_the_quota_that_it_cannot_see() {
    let statement = ten_minutes_at(2, 20, 3).state_afresh(measure);
    let fact = "in the 10s that milepost watched orders, its end offsets advanced by 40, and the committed ones by 6";
    assert_states(&statement, fact, "a quota looks the same, and milepost cannot rule one out");
    assert!(!format!("{statement:?}").contains("a second"), "{statement:#?}");
}

#[test]
fn a_hot_partition_and_a_near_start_need_no_rate_of_reads() {
    let mut service = Service::new(4, 4);
    service.set_all(10, 40);
    service.partitions[2].writes = 90;
    service.run(10 * MINUTE_MS);
    service.partitions[2].start = 9_500;
    let statement = service.state_afresh(|around| {
        measure(around);
        around.retentions = [("orders".to_owned(), Err("no permission".to_owned()))].into();
    });
    assert_states(&statement, "orders:2 has 75% of the recent records", "hot key");
    assert_states(&statement, "deleted its records before offset 9500, and the group is at 9600", "hot key");
}

#[test]
fn one_long_stay_does_not_blame_the_poll_interval() {
    let mut service = Service::new(1, 1);
    service.set_all(10, 0);
    for (round, steps) in [30, 5, 5, 5, 5, 5].into_iter().enumerate() {
        service.members = vec![(format!("new-{round}"), "/a")];
        service.run(steps * STEP_MS);
    }
    let statement = service.state_with(|around| around.timeouts.poll_interval_ms = Some(5 * MINUTE_MS));
    assert_states(&statement, "about 50s after it joined", "crashes after each start");
}

#[test]
fn without_the_past_a_new_member_points_to_crashes_and_no_member_to_an_eviction_too() {
    let mut service = ten_minutes_at(1, 10, 0);
    service.members[0].0 = "new".to_owned();
    let statement = service.state_with(measure);
    assert_states(&statement, "a member left at 02:10 UTC, and one joined", "keeps crashing");

    service.members.clear();
    assert_states(&service.state_afresh(measure), "no members", "or it runs and was evicted");
}

#[test]
fn a_streams_application_stands_in_its_repartition_topic() {
    let mut service = Service::new(2, 1);
    service.partitions[1].topic = "totals-repartition";
    service.set_all(10, 0);
    service.run(10 * MINUTE_MS);
    let statement = service.state_with(|around| around.is_streams = true);
    assert_states(&statement, "totals-repartition:1 has stayed at offset 7200", "totals-repartition:1");
}

#[test]
fn a_partition_without_a_commit_is_named_beside_the_lag() {
    let partition = TopicPartition::new("orders", PartitionIndex(1));
    let statement = ten_minutes_at(1, 10, 5).state_afresh(|around| {
        around.uncommitted.insert(partition, 0..300);
        let added =
            LanePast { topic: "orders".to_owned(), partition: PartitionIndex(1), ..LanePast::default() };
        around.past.lanes.push(added);
    });
    assert_eq!(statement.headline, "the group reads 0.5 records a second in orders:0, and 1 arrive");
    assert_states(&statement, "the lag leaves out about 300 offsets in orders:1", "takes longer");
}

#[test]
fn neither_a_rewind_nor_an_own_move_shows_a_consumer_at_work() {
    let says_that_it_works = |shift: i64, is_own: bool| {
        let mut service = ten_minutes_at(2, 10, 40);
        service.partitions[1].capacity = 0;
        service.run(2 * MINUTE_MS);
        service.partitions[0].capacity = 0;
        service.run(10 * MINUTE_MS);
        let offset = service.partitions[0].position.strict_add_signed(shift);
        if is_own {
            service.reset(offset);
        }
        service.partitions[0].position = offset;
        service.run(MINUTE_MS);
        let statement = service.state_afresh(|_| {});
        format!("{statement:?}").contains("works on a backlog in orders:0")
    };
    assert!(says_that_it_works(50, false));
    assert!(!says_that_it_works(50, true));
    assert!(!says_that_it_works(-50, false));
}

#[test]
fn one_step_tells_a_pause_from_a_bad_record() {
    let mut service = Service::new(2, 1);
    service.partitions[1].capacity = 0;
    service.run(10 * MINUTE_MS);
    let statement = service.state_afresh(|_| {});
    assert_states(&statement, "still commits in 1 other partition", "has paused the partition");
    assert!(statement.causes[0].contains("its log tells which"), "{statement:#?}");
}

#[test]
fn a_pause_by_milepost_is_all_that_is_stated() {
    let mut service = ten_minutes_at(1, 10, 0);
    service.state.is_paused = true;
    let statement = service.state_afresh(|around| around.quotas = Err("no permission".to_owned()));
    assert_eq!(statement.facts, ["a command of milepost pauses the group"]);
    assert_eq!(statement.causes, ["end that command"]);
    assert!(statement.checked.is_empty() && statement.unchecked.is_empty(), "{statement:#?}");
}

#[test]
fn with_roles_no_user_is_named() {
    let acl = Acl {
        resource_type: ResourceType::Topic,
        name: "orders".to_owned(),
        pattern_type: PatternType::Literal,
        principal: "User:payroll".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::All,
        permission: Permission::Allow,
    };
    let user = Some(Entity::Named("payroll".to_owned()));
    let quota = Quota { user, client_id: None, limits: [(BYTE_RATE.to_owned(), 1024.0)].into() };
    let statement = ten_minutes_at(1, 10, 0).state_afresh(|around| {
        around.hides_users = true;
        around.acls = Ok(Some(vec![acl]));
        around.quotas = Ok(vec![quota]);
    });
    let text = format!("{statement:#?}");
    assert!(
        text.contains("Read on the topic orders for 1 user") && text.contains("a quota lets one user read"),
        "{text}"
    );
    assert!(!text.contains("payroll"), "{text}");
}
