use milepost_model::Timestamp;
use milepost_positions::{Cause, Effect, HazardKind, Measure, Plan, Problem, Saved, Target, Undo, Unit};
use serde_json::{Value, json};

use super::*;
use crate::kinesis::api::{CALLS_AT_ONCE, Call, Failure, Service};
use crate::kinesis::search::Search;
use crate::kinesis::stream::Cursor;
use crate::workers::tests::Gate;

fn planned(fake: &Fake, target: &Target) -> Result<(Kcl, Reader, Plan), Problem> {
    let mut kcl = open(fake, APP);
    let reader = kcl.read(Effort::BeforeMove)?.readers.remove(0);
    let plan = kcl.plan(&reader, target)?;
    Ok((kcl, reader, plan))
}

/// Moves, and checks that a new look finds what the plan said.
fn moved(fake: &Fake, target: &Target) -> Plan {
    let (mut kcl, before, plan) = planned(fake, target).unwrap();
    kcl.apply(&before, target, &plan).unwrap();
    let after = reader(fake);
    assert!(plan.changes().all(|step| step.read_back(&after).1), "{plan:?}");
    plan
}

fn goes_to(fake: &Fake, target: &Target) -> String {
    moved(fake, target).steps[0].to.to_string().replace(&sequence(0)[..49], "").replace("00000", "")
}

fn refusal(fake: &Fake, target: &Target) -> Problem {
    planned(fake, target).err().unwrap()
}

fn ago(fake: &Fake, ms: i64) -> Target {
    Target::Since(Timestamp(fake.state().now - ms))
}

#[test]
fn each_target_leads_to_its_record() {
    let at = |target: &dyn Fn(&Fake) -> Target| {
        let fake = ten_records();
        fake.change(0, |shard| (shard.records[5].1, shard.records[9].1, shard.quiet_reads) = (3, 2, 2));
        goes_to(&fake, &target(&fake))
    };
    for (target, place) in [
        (Target::Earliest, "TRIM_HORIZON"),
        (Target::Latest, "after 10:1"),
        (Target::Place(sequence(8)), "08"),
        (Target::Place(format!("{}:2", sequence(6))), "after 06:1"),
        (Target::Place(sequence(5)), "after 04"),
        (Target::Shift(3), "after 06:1"),
        (Target::Shift(99), "after 10:1"),
        (Target::Shift(0), "after 04"),
        (Target::Shift(-2), "03"),
        (Target::Shift(i64::MIN), "01"),
    ] {
        assert_eq!(at(&|_| target.clone()), place, "{target:?}");
    }
    for (age_ms, place) in [
        (3 * HOUR, "08"),
        (3 * HOUR - 1, "09"),
        (99 * HOUR, "01"),
        (1, "after 10:1"),
        (-9 * HOUR, "after 10:1"),
    ] {
        assert_eq!(at(&|fake| ago(fake, age_ms)), place, "{age_ms}");
    }
}

#[test]
fn a_plan_says_how_far_it_moves() {
    let effect = |target| moved(&ten_records(), &target).steps[0].effect;
    assert_eq!(
        effect(Target::Place(sequence(8))),
        Effect::Skips(Some(Measure::exact(3 * 3_600_000, Unit::Milliseconds)))
    );
    assert_eq!(effect(Target::Shift(-9)), Effect::Replays(Some(Measure::exact(4, Unit::Messages))));
    assert!(moved(&ten_records(), &Target::Shift(9)).notes[0].contains("only 6 of 9"));
}

#[test]
fn the_end_of_a_long_backlog_is_found_with_few_reads() {
    for silence_ms in [0, 5 * HOUR] {
        let fake = ten_records();
        fake.shard(0, None, (0..200_000).rev().map(|index| silence_ms + index * 10));
        let (.., plan) = planned(&fake, &Target::Latest).unwrap();
        assert_eq!(plan.steps[0].to.to_string(), format!("after {}", sequence(200_000)));
        assert!(fake.count("GetRecords") < 25, "{}", fake.count("GetRecords"));
    }
}

#[test]
fn a_long_silence_is_crossed_once() {
    const STRIDE_MS: i64 = HOUR / 4;
    for (quiet_hours, since_hours) in [(3, None), (6, Some(1)), (23, Some(22)), (100, None)] {
        // The clock of Kinesis may differ from that of this machine.
        for skew_ms in [0, -HOUR / 2, HOUR / 2] {
            let fake = ten_records();
            fake.state().now += skew_ms;
            let burst = |hours: i64| (0..500).rev().map(move |index| hours * HOUR + index * 10);
            fake.shard(0, None, burst(quiet_hours + 2).chain(burst(quiet_hours)));
            fake.change(0, |shard| shard.stride_ms = Some(STRIDE_MS));
            let target = since_hours.map_or(Target::Latest, |hours| ago(&fake, hours * HOUR));
            let (.., plan) = planned(&fake, &target).unwrap();
            assert_eq!(plan.steps[0].to.to_string(), format!("after {}", sequence(1000)));
            let (reads, once) = (fake.count("GetRecords") as i64, (quiet_hours + 2) * HOUR / STRIDE_MS);
            assert!(reads <= once + 50, "{reads} reads for {quiet_hours} hours");
        }
    }
}

#[test]
fn a_record_that_arrives_during_the_search_for_a_time_is_not_skipped() {
    let (fake, stop) = (ten_records(), Context::default().stop);
    let (now, name) = (Timestamp(fake.state().now), shard(0));
    let mut search = Search::new(Cursor::new(&fake, "orders", &name, 100), &stop);
    assert_eq!(search.record_since(now.plus_ms(-1000)), Ok(None));
    fake.change(0, |shard| shard.records.push((now.0, 1)));
    assert_eq!(search.end(None, now).unwrap().unwrap().0.sequence, sequence(10));
}

#[test]
fn latest_is_never_written_and_a_search_is_bounded() {
    let fake = Fake::new();
    fake.shard(0, None, []);
    fake.lease(&shard(0), "LATEST");
    assert!(refusal(&fake, &Target::Shift(1)).message.contains("cannot count from LATEST"));
    assert_eq!(goes_to(&fake, &Target::Latest), "TRIM_HORIZON");
    fake.change(0, |shard| shard.quiet_reads = 2000);
    assert!(refusal(&fake, &Target::Latest).message.contains("too many reads"));
}

#[test]
fn a_typed_place_must_be_a_message_of_one_shard() {
    let fake = ten_records();
    fake.change(0, |shard| shard.expired = 2);
    for (text, words) in [
        (sequence(11), "beyond the end"),
        (sequence(1), "the next one is"),
        (format!("{}:1", sequence(8)), "there is no message"),
        ("123".to_owned(), "InvalidArgumentException"),
    ] {
        let problem = refusal(&fake, &Target::Place(text));
        assert!(problem.message.contains(words), "{problem}");
    }
    assert_eq!(refusal(&fake, &Target::Place("nonsense".to_owned())).cause, Cause::Invalid);
    fake.shard(1, None, []);
    fake.lease(&shard(1), "TRIM_HORIZON");
    assert!(refusal(&fake, &Target::Place(sequence(8))).message.contains("--lane"));
}

#[test]
fn a_restore_is_exact_or_says_what_is_not() {
    let fake = ten_records();
    fake.set(&shard(0), "checkpointSubSequenceNumber", json!({"N": "7"}));
    let saved = Target::Saved(Saved::from_reader(&reader(&fake)));
    assert_eq!(moved(&fake, &Target::Latest).undo, Undo::Exact);
    assert!(moved(&fake, &saved).notes.is_empty());
    assert_eq!(fake.state().rows[&shard(0)]["checkpointSubSequenceNumber"], json!({"N": "7"}));
    fake.set(&shard(0), "pendingCheckpoint", json!({"S": sequence(5)}));
    assert!(matches!(moved(&fake, &Target::Latest).undo, Undo::Partial(_)));
    fake.change(0, |shard| shard.expired = 6);
    assert!(moved(&fake, &saved).unrestored[0].contains("its first unread record, which has expired"));
    fake.state().created += 1000;
    assert!(saved.check(&reader(&fake)).is_err());
    fake.state().rows.clear();
    assert!(refusal(&fake, &saved).message.contains("has no lease"));
}

#[test]
fn a_restore_after_an_expired_checkpoint_is_doubted_only_without_the_first_unread_record() {
    let fake = ten_records();
    let before = reader(&fake);
    fake.change(0, |shard| shard.expired = 4);
    for (saved, hazard_count) in [(Saved::from_reader(&before), 0), (Saved::positions_of(&before), 1)] {
        moved(&fake, &Target::Latest);
        let plan = moved(&fake, &Target::Saved(saved));
        assert_eq!((plan.hazards.len(), plan.unrestored.len()), (hazard_count, 0), "{plan:?}");
    }
}

#[test]
fn a_checkpoint_of_another_stream_can_be_replaced() {
    let fake = ten_records();
    fake.lease(&shard(0), "123");
    fake.lease(&shard(7), "123");
    let plan = moved(&fake, &Target::Latest);
    assert_eq!((plan.steps.len(), plan.steps[0].effect), (1, Effect::Changes));
    assert!(
        plan.notes[0].contains("its shard does not exist") && plan.hazards[0].kind == HazardKind::OtherSource
    );
}

#[test]
fn no_move_goes_back_across_a_reshard() {
    let fake = ten_records();
    let saved = Target::Saved(Saved::from_reader(&reader(&fake)));
    fake.shard(1, Some(0), [2000, 1000]);
    let plan = moved(&fake, &Target::Latest);
    assert!(matches!(plan.undo, Undo::Partial(_)) && plan.notes[0].contains("no lease yet"), "{plan:?}");
    assert_eq!(goes_to(&fake, &saved), "after 04");
    fake.lease(&shard(0), "SHARD_END");
    for _ in ["finished", "deleted"] {
        fake.lease(&shard(1), &sequence(2));
        for target in [&saved, &ago(&fake, 2 * HOUR)] {
            assert!(refusal(&fake, target).message.contains("across a reshard"));
        }
        assert_eq!(goes_to(&fake, &ago(&fake, 1500)), "02");
        let plan = moved(&fake, &Target::Earliest);
        assert!(plan.steps.len() == 1 && plan.notes[0].contains("do not come again"), "{plan:?}");
        fake.state().rows.remove(&shard(0));
    }
}

#[test]
fn a_move_stops_at_a_changed_lease_or_a_signal_and_can_be_finished() {
    let fake = ten_records();
    fake.shard(1, None, [HOUR]);
    fake.lease(&shard(1), &sequence(1));
    let (mut kcl, before, plan) = planned(&fake, &Target::Earliest).unwrap();
    fake.set(&shard(1), "leaseCounter", json!({"N": "5"}));
    let problem = kcl.apply(&before, &Target::Earliest, &plan).unwrap_err();
    assert!(problem.message.starts_with(&format!("{}: its lease has changed", shard(1))), "{problem}");
    kcl.context.stop.set();
    assert!(kcl.apply(&before, &Target::Earliest, &plan).unwrap_err().message.starts_with("interrupted"));
    assert_eq!(moved(&fake, &Target::Earliest).changes().count(), 1);
}

/// Holds the writes until several of them are in flight.
struct Held {
    fake: Fake,
    gate: Gate,
}

impl Service for Held {
    fn send(&self, call: Call<'_>, request: &Value) -> Result<Vec<u8>, Failure> {
        // The first lease is written alone.
        if call.action() == "UpdateItem" && request["Key"]["leaseKey"]["S"] != shard(0) {
            self.gate.pass();
        }
        self.fake.send(call, request)
    }
}

#[test]
fn the_writes_of_many_leases_share_their_round_trips() {
    let fake = ten_records();
    for number in 1..=2 * CALLS_AT_ONCE {
        fake.shard(number, None, [HOUR]);
        fake.lease(&shard(number), &sequence(1));
    }
    let (mut kcl, before, plan) = planned(&fake, &Target::Earliest).unwrap();
    let held = Arc::new(Held { fake: fake.clone(), gate: Gate::new(CALLS_AT_ONCE) });
    kcl.service = held.clone();
    kcl.apply(&before, &Target::Earliest, &plan).unwrap();
    assert_eq!((fake.count("UpdateItem"), held.gate.round_trips()), (1 + 2 * CALLS_AT_ONCE, 2));
}
