use milepost_positions::rules::Severity::{Critical, Notice, Warning};
use milepost_positions::{Activity, Cause, Lane, Measure, Position, PositionStatus, Unit};
use serde_json::json;

use super::*;

fn lag_hours(lane: &Lane) -> Option<u64> {
    lane.lag.first().map(|lag| lag.amount / HOUR.unsigned_abs())
}

fn found(fake: &Fake) -> Vec<(&'static str, Severity)> {
    findings(&look(&mut open(fake, APP)))
}

#[test]
fn lag_is_the_age_of_the_first_unread_record_and_costs_one_read() {
    let fake = ten_records();
    let listing = look(&mut open(&fake, APP));
    let lane = &listing.readers[0].lanes[0];
    assert_eq!(lane.position.to_string(), format!("after {}", sequence(4)));
    assert_eq!((lag_hours(lane), &lane.standing), (Some(6), &PositionStatus::Within));
    assert_eq!(lane.margins[0].left.amount + lane.lag[0].amount, 24 * HOUR.unsigned_abs());
    assert_eq!((fake.count("GetRecords"), findings(&listing)), (1, Vec::new()));
    fake.lease(&shard(0), &sequence(10));
    let lane = &reader(&fake).lanes[0];
    assert_eq!((lane.lag[0], lane.margins.len()), (Measure::exact(0, Unit::Milliseconds), 0));
}

#[test]
fn the_rest_of_an_aggregated_record_is_unread() {
    let fake = ten_records();
    fake.change(0, |shard| shard.records[3].1 = 3);
    for (sub_sequence, hours) in [("-1", 7), ("1", 7), ("2", 6)] {
        fake.set(&shard(0), "checkpointSubSequenceNumber", json!({"N": sub_sequence}));
        assert_eq!(lag_hours(&reader(&fake).lanes[0]), Some(hours));
    }
}

#[test]
fn all_pages_are_read_and_rows_that_are_no_leases_are_left_out() {
    let fake = Fake::new();
    for number in 0..41 {
        fake.shard(number, None, [HOUR]);
        fake.lease(&shard(number), "TRIM_HORIZON");
    }
    fake.set(&shard(1), "entityType", json!({"S": "LEASE"}));
    fake.lease("worker-1", "1");
    fake.set("worker-1", "entityType", json!({"S": "WORKER_METRIC_STATS"}));
    fake.state().rows.insert("Leader".to_owned(), json!({"leaseKey": {"S": "Leader"}}));
    let lanes = reader(&fake).lanes;
    assert_eq!(
        Vec::from_iter(lanes.iter().map(|lane| lane.name.clone())),
        Vec::from_iter((0..41).map(shard))
    );
    assert!(lanes.iter().all(|lane| lag_hours(lane) == Some(1)));
    for number in 41..250 {
        fake.lease(&shard(number), "LATEST");
    }
    assert!(open(&fake, APP).read(Effort::Routine).unwrap_err().message.contains("more than 100 pages"));
}

#[test]
fn the_keys_of_an_application_with_several_streams_name_them() {
    let fake = ten_records();
    fake.state().rows.clear();
    fake.lease(&format!("123:orders:1:{}", shard(0)), &sequence(4));
    fake.lease(&format!("123:returns:1:{}", shard(0)), &sequence(4));
    let listing = look(&mut open(&fake, "kcl://cn-north-1/app"));
    let lanes = &listing.readers[0].lanes;
    assert_eq!((lag_hours(&lanes[0]), &lanes[1].standing), (Some(6), &PositionStatus::Gone));
    assert_eq!(
        fake.state().calls.last().unwrap().1["StreamARN"],
        "arn:aws-cn:kinesis:cn-north-1:123:stream/orders"
    );
}

#[test]
fn positions_are_shown_without_the_stream_and_the_reason_is_named() {
    let fake = ten_records();
    let why = |address| {
        let listing = look(&mut open(&fake, address));
        let lane = &listing.readers[0].lanes[0];
        assert!(lane.position.place().is_some() && lane.lag.is_empty() && findings(&listing).is_empty());
        listing.unseen[0].clone()
    };
    assert!(why("kcl://eu-west-1/app").message.contains("add ?stream=NAME"));
    assert!(why("kcl://eu-west-1/app?stream=typo").message.starts_with("the stream typo: "));
    fake.state().errors.insert("GetRecords", "AccessDeniedException");
    assert_eq!(why(APP).cause, Cause::Denied);
}

#[test]
fn a_region_lists_the_tables_with_leases() {
    let fake = ten_records();
    let mut kcl = open(&fake, "kcl://eu-west-1");
    let listing = look(&mut kcl);
    assert_eq!(Vec::from_iter(listing.readers.iter().map(|reader| reader.address.name())), ["app"]);
    assert!(listing.missing.is_empty() && listing.unseen.is_empty());
    fake.state().errors.insert("Scan", "AccessDeniedException");
    assert_eq!(look(&mut kcl).missing[0].cause, Cause::Denied);
    fake.state().errors.clear();
    let cause = |address| open(&fake, address).read(Effort::Routine).unwrap_err().cause;
    assert_eq!(
        ["kcl://eu-west-1/other", "kcl://eu-west-1/none"].map(cause),
        [Cause::Invalid, Cause::NotFound]
    );
}

#[test]
fn a_time_without_records_is_crossed_once_over_several_looks() {
    let fake = ten_records();
    fake.lease(&shard(0), &sequence(10));
    fake.change(0, |shard| shard.quiet_reads = 3);
    let mut kcl = open(&fake, APP);
    let mut lag = || look(&mut kcl).readers[0].lanes[0].lag[0].to_string();
    assert_eq!([lag(), lag(), lag()], ["up to 2h", "0s", "0s"]);
    assert_eq!((fake.count("GetShardIterator"), fake.count("GetRecords")), (1, 5));
}

#[test]
fn a_check_is_unfinished_while_the_unread_part_of_a_shard_may_be_near_a_loss() {
    let causes_in_two_looks = |quiet_reads| {
        let fake = ten_records();
        fake.lease(&shard(0), &sequence(10));
        // Each empty read crosses an hour, and the retention is a day.
        fake.change(0, |shard| shard.quiet_reads = quiet_reads);
        let mut kcl = open(&fake, APP);
        [(); 2].map(|()| kcl.read(Effort::Thorough).unwrap().unseen.first().map(|problem| problem.cause))
    };
    assert_eq!(causes_in_two_looks(25), [None, None]);
    assert_eq!(causes_in_two_looks(40), [Some(Cause::Unfinished), None]);
}

#[test]
fn an_expired_checkpoint_is_a_loss_only_with_evidence() {
    let with_oldest = |age_ms| {
        let fake = Fake::new();
        fake.shard(0, None, [30 * HOUR, 29 * HOUR, age_ms]);
        fake.change(0, |shard| shard.expired = 2);
        fake.lease(&shard(0), &sequence(1));
        found(&fake)
    };
    assert_eq!(with_oldest(1000), [("checkpoint-expired", Notice)]);
    assert_eq!(with_oldest(2 * HOUR), [("checkpoint-expired", Warning)]);
    assert_eq!(with_oldest(24 * HOUR - 1000), [("below-log-start", Critical)]);
}

#[test]
fn a_second_look_knows_whether_an_unread_record_has_expired() {
    let fake = ten_records();
    let mut kcl = open(&fake, APP);
    look(&mut kcl);
    for (expired, is_lost) in [(4, false), (5, true), (5, true), (10, true)] {
        fake.change(0, |shard| shard.expired = expired);
        assert_eq!(
            findings(&look(&mut kcl)),
            Vec::from_iter(is_lost.then_some(("below-log-start", Critical)))
        );
    }
}

#[test]
fn the_other_rules_find_their_cases() {
    let with = |key: usize, checkpoint: &str, change: fn(&Fake)| {
        let fake = ten_records();
        fake.lease(&shard(key), checkpoint);
        change(&fake);
        found(&fake)
    };
    assert_eq!(with(0, "LATEST", |_| ()), [("never-committed", Warning)]);
    assert_eq!(
        with(0, &sequence(1), |fake| fake.shard(0, None, [21 * HOUR, 20 * HOUR])),
        [("shrinking-margin", Notice)]
    );
    let replaced = [("source-replaced", Critical)];
    assert_eq!(with(0, "123", |_| ()), replaced);
    assert_eq!(with(1, &sequence(1), |_| ()), replaced);
    assert_eq!(with(0, &sequence(11), |fake| fake.state().created += 160 * HOUR), replaced);
    let thorough = open(&ten_records(), APP).read(Effort::Thorough).unwrap();
    assert_eq!(findings(&thorough), [("store-unprotected", Notice)]);
}

#[test]
fn the_children_of_a_shard_wait_until_it_is_finished() {
    let fake = ten_records();
    fake.shard(1, Some(0), [HOUR]);
    fake.shard(2, Some(1), []);
    assert_eq!(found(&fake), []);
    fake.lease(&shard(0), &sequence(10));
    let waiting = reader(&fake);
    assert_eq!((waiting.lanes.len(), &waiting.lanes[1].position), (3, &Position::Never));
    assert!(waiting.lag()[0].amount >= HOUR.unsigned_abs());
    assert_eq!(found(&fake), [("parent-unfinished", Warning)]);
    fake.state().shards.remove(&0);
    assert_eq!(found(&fake), [("below-log-start", Critical)]);
    fake.lease(&shard(0), "SHARD_END");
    fake.lease(&shard(2), "TRIM_HORIZON");
    assert_eq!((reader(&fake).lanes.len(), found(&fake)), (2, vec![("never-committed", Notice)]));
}

#[test]
fn a_move_watches_the_counter_of_a_lease_with_an_owner() {
    let fake = ten_records();
    fake.set(&shard(0), "leaseOwner", json!({"S": "worker-1"}));
    let mut kcl = open(&fake, APP);
    let mut activity = |effort| kcl.read(effort).unwrap().readers.remove(0).activity;
    assert!(matches!(activity(Effort::Routine), Activity::Unknown(_)));
    assert_eq!(activity(Effort::BeforeMove), Activity::SeemsIdle);
    fake.set(&shard(0), "leaseCounter", json!({"N": "5"}));
    assert!(matches!(activity(Effort::BeforeMove), Activity::Active(who) if who.contains("worker-1")));
}
