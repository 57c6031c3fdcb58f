//! The adapter with a mock of a worker, whose answers have the form of those of Connect 4.4.

use milepost_model::Timestamp;
use milepost_positions::rules::{Severity, Survey};
use milepost_positions::{Activity, Effect, Measure, Position, Saved, Unit};
use serde_json::{Value, json};

use super::debezium::SlotRange;
use super::topic::{Stored, TopicFacts};
use super::*;
use crate::postgres;
use crate::rest::mock::{self, Mock};
use crate::workers::tests::Gate;

/// The position of the slot in the tests of `postgres`.
pub(super) const SLOT: u64 = 0x192_08E8;
pub(super) const SHOP: &str = r#"{"server":"shop"}"#;

fn answer(state: &str, changes: &Value) -> Value {
    let mut config = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "topic.prefix": "shop", "slot.name": "billing",
        "database.hostname": "db", "database.dbname": "shop", "database.user": "app", "database.password": "hunter2", "name": "pg"});
    config.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let trace = "org.apache.kafka.connect.errors.ConnectException: password=hunter2\n\tat x";
    let (state, tasks) = match state {
        "STOPPED" => (state, json!([])),
        "FAILED" => ("RUNNING", json!([{"id": 0, "state": state, "worker_id": "w:1", "trace": trace}])),
        _ => (state, json!([{"id": 0, "state": state, "worker_id": "w:1"}])),
    };
    json!({"info": {"name": "pg", "config": config, "tasks": [], "type": "source"},
        "status": {"name": "pg", "connector": {"state": state, "worker_id": "w:1"}, "tasks": tasks, "type": "source"}})
}

pub(super) fn offset(lsn: u64) -> Value {
    json!({"lsn": lsn, "lsn_proc": lsn, "lsn_commit": lsn - 8, "messageType": "INSERT", "ts_usec": 1_798_289_626_035_368_u64})
}

pub(super) fn cluster() -> Address {
    Address::parse("connect+http://worker").unwrap()
}

pub(super) fn connector(state: &str, config: &Value, offsets: &Offsets) -> Reader {
    connectors::reader(&cluster(), "pg", &serde_json::from_value(answer(state, config)).unwrap(), offsets)
}

pub(super) fn at(offset: &Value) -> Offsets {
    [(SHOP.to_owned(), offset.to_string())].into()
}

fn found(listings: &[Listing], earlier: Option<&[Listing]>) -> Vec<(&'static str, Severity)> {
    let survey = Survey {
        earlier: earlier.map(|earlier| (Timestamp(0), earlier)),
        ..Survey::new(Timestamp(1), listings)
    };
    let mut found = Vec::new();
    for listing in listings {
        let rules = System::for_address(&listing.address).unwrap().rules.iter();
        found.extend(
            rules
                .flat_map(|rule| rule.find(listing, &survey))
                .inspect(|finding| assert!(finding.is_short(), "{finding:?}"))
                .map(|finding| (finding.rule, finding.severity)),
        );
    }
    found
}

pub(super) fn listing(reader: Reader) -> Listing {
    Listing::new(SYSTEM.name, &cluster(), vec![reader])
}

/// The findings about a connector at this LSN, and the slot `billing` at each address.
fn compared(state: &str, config: &Value, lsn: u64, servers: &[&str]) -> Vec<(&'static str, Severity)> {
    let mut listings = vec![listing(connector(state, config, &at(&offset(lsn))))];
    listings.extend(servers.iter().map(|server| postgres::tests::listing(server, &[json!({})])));
    found(&listings, None)
}

#[test]
fn a_slot_ahead_is_critical_only_if_that_is_certain() {
    let ahead = |severity| vec![("slot-ahead-of-reader", severity)];
    let stopped = |config, server| compared("STOPPED", &config, SLOT - 1, &[server]);
    assert_eq!(compared("STOPPED", &json!({}), SLOT, &["postgres://db"]), []);
    assert_eq!(compared("RUNNING", &json!({}), SLOT - 1, &["postgres://db"]), ahead(Severity::Warning));
    for (config, server) in [
        (json!({}), "postgres://DB./shop"),
        (json!({}), "postgres://localhost?alias=x,db"),
        (json!({"database.hostname": "127.0.0.1"}), "postgres://worker/shop/billing"),
    ] {
        assert_eq!(stopped(config, server), ahead(Severity::Critical), "{server}");
    }
    for (config, server) in [
        (json!({}), "postgres://db.example.com"),
        (json!({"database.port": "5433"}), "postgres://db"),
        (json!({"database.hostname": "localhost"}), "postgres://localhost"),
        (json!({"database.hostname": "${file:/a:host}"}), "postgres://db"),
        (json!({"lsn.flush.mode": "connector_and_driver"}), "postgres://db"),
    ] {
        assert_eq!(stopped(config, server), ahead(Severity::Warning), "{server}");
    }
}

#[test]
fn a_slot_ahead_on_another_server_or_for_a_moment_is_not_reported() {
    let slots = |server, lsn| postgres::tests::listing(server, &[json!({"confirmed_flush_lsn": lsn})]);
    let pg = |state, offset| listing(connector(state, &json!({}), &at(&offset)));
    let both = [
        pg("STOPPED", offset(SLOT)),
        slots("postgres://db", "0/19208E8"),
        slots("postgres://staging", "0/1921000"),
    ];
    assert_eq!(found(&both, None), []);
    let now = [pg("RUNNING", offset(SLOT)), slots("postgres://db", "0/1921000")];
    assert_eq!(found(&now, Some(&both)), []);
    assert_eq!(found(&now, Some(&now)).len(), 1);
    let snapshot =
        |is_done| pg("STOPPED", json!({"lsn": 8, "snapshot": "INITIAL", "snapshot_completed": is_done}));
    assert_eq!(found(&[snapshot(false), now[1].clone()], None), []);
    assert_eq!(found(&[snapshot(true), now[1].clone()], None).len(), 1);
}

#[test]
fn missing_and_unused_slots_are_found() {
    let with = |slot, server| compared("STOPPED", &json!({"slot.name": slot}), SLOT, &[server]);
    let unused = ("unused-slot", Severity::Notice);
    assert_eq!(with("other", "postgres://db"), [("slot-missing", Severity::Critical), unused]);
    assert_eq!(with("other", "postgres://elsewhere"), [("slot-missing", Severity::Notice), unused]);
    assert_eq!(with("other", "postgres://db/shop/billing"), [unused]);
    assert_eq!(with("other", "postgres://db/archive"), []);
    assert_eq!(with("${env:SLOT}", "postgres://db"), []);
    let mut partial = Listing::new(SYSTEM.name, &cluster(), Vec::new());
    partial.missing.push(Problem::other("late"));
    assert_eq!(found(&[partial, postgres::tests::listing("postgres://db", &[json!({})])], None), []);
}

#[test]
fn failures_renamed_partitions_and_orphans_are_found_without_secrets() {
    let offsets = at(&offset(SLOT));
    let failed = connector("FAILED", &json!({"database.hostname": "app:hunter2@db"}), &offsets);
    let native = failed.native.json().to_string();
    assert!(native.contains("ConnectException") && !native.contains("hunter2"), "{native}");
    assert_eq!(found(&[listing(failed)], None), [("task-failed", Severity::Warning)]);
    let renamed =
        |offsets| found(&[listing(connector("RUNNING", &json!({"topic.prefix": "store"}), offsets))], None);
    assert_eq!(renamed(&offsets), [("partition-renamed", Severity::Warning)]);
    let both =
        offsets.clone().into_iter().chain([(r#"{"server":"store"}"#.to_owned(), "{}".to_owned())]).collect();
    assert_eq!(renamed(&both), [("partition-renamed", Severity::Notice)]);
    let orphan = connectors::orphan(&cluster(), "old", &offsets);
    assert!(plan::movable(&orphan).unwrap_err().message.contains("initial_state"));
    assert_eq!(found(&[listing(orphan)], None), [("orphaned-offsets", Severity::Notice)]);
}

#[test]
fn an_unsafe_offsets_topic_is_found() {
    let with = |policy: &str, replicas| {
        let cleanup_policy = Some(policy.to_owned());
        let facts = TopicFacts {
            topic: "t".to_owned(),
            brokers: 3,
            cleanup_policy,
            min_in_sync: Some(2),
            replicas: vec![replicas],
        };
        let listing = Listing {
            native: Native::from_facts(&facts),
            ..Listing::new(SYSTEM.name, &cluster(), Vec::new())
        };
        Vec::from_iter(
            found(&[listing], None).into_iter().map(|(rule, _)| rule.trim_start_matches("offsets-topic-")),
        )
    };
    assert!(with("compact", (3, 3)).is_empty());
    assert_eq!(with("compact,delete", (3, 2)), ["not-compacted", "under-replicated"]);
    assert_eq!(with("compact", (1, 1)), ["below-min-in-sync", "one-replica"]);
}

#[test]
fn the_topic_has_the_last_offset_of_each_partition() {
    let mut stored = Stored::default();
    stored.apply_record(br#"["a",{"y":1,"x":2}]"#, Some(br#"{"n":1}"#));
    stored.apply_record(br#"["a",{"x":2,"y":1}]"#, Some(br#"{"n":9223372036854775807}"#));
    stored.apply_record(br#"["b",{}]"#, Some(b"{}"));
    stored.apply_record(br#"["b",{}]"#, None);
    stored.apply_record(b"no JSON", Some(b"{}"));
    assert_eq!(
        json!(stored.by_connector),
        json!({"a": {r#"{"x":2,"y":1}"#: r#"{"n":9223372036854775807}"#}})
    );
}

pub(super) fn planned(config: &Value, stored: &Offsets, target: &Target) -> Result<Plan, Problem> {
    let reader = connector("STOPPED", config, stored);
    plan::plan(&reader, &plan::movable(&reader)?, stored, target)
}

pub(super) fn file(partition: &str, offset: &str) -> Target {
    Target::File(format!(r#"{{"offsets":[{{"partition":{partition},"offset":{offset}}}]}}"#))
}

#[test]
fn a_file_is_compared_with_what_the_connector_writes() {
    let (other, stored) = (json!({"connector.class": "Other"}), at(&json!({"position": 1, "name": "a"})));
    for (target, why) in [
        (file(SHOP, r#"{"position":"banana"}"#), "position is a text, but the connector writes an integer"),
        (file(SHOP, r#"{"position":1e3}"#), "a number with a fraction"),
        (file(SHOP, r#"{"position":9223372036854775808}"#), "64 bits"),
        (file(SHOP, r#"{"position":[1]}"#), "a list"),
        (file(SHOP, r#"{"positon":1}"#), "none of the fields"),
        (file(SHOP, "7"), "not a JSON object"),
        (file(SHOP, &format!(r#"null}},{{"partition":{SHOP},"offset":null"#)), "has two"),
        (file(r#"{"sever":"shop"}"#, r#"{"position":1}"#), "other fields"),
        (file(r#"{"server":"x"}"#, "null"), "no such partition"),
        (
            Target::File(format!(r#"{{"offsets":[{{"partition":{SHOP},"ofset":{{}}}}]}}"#)),
            "missing field `offset`",
        ),
        (Target::File(r#"{"offsets":[]}"#.to_owned()), "no offsets"),
        (Target::Latest, "file:PATH"),
    ] {
        let problem = planned(&other, &stored, &target).unwrap_err();
        assert!(problem.cause == Cause::Invalid && problem.message.contains(why), "{problem}");
    }
    let plan = planned(&other, &stored, &file(SHOP, r#"{"position":9223372036854775807}"#)).unwrap();
    assert!(plan::request(&plan).unwrap().to_string().contains(":9223372036854775807}"));
    assert!(plan.notes[0].ends_with("drops name"));
    assert!(planned(&other, &stored, &file(r#"{"server":"x"}"#, "{}")).unwrap().notes[0].contains("is new"));
    let debezium = |partition, offset| {
        planned(&json!({}), &Offsets::new(), &file(partition, offset)).unwrap_err().message
    };
    assert!(debezium(r#"{"server":"shpo"}"#, r#"{"lsn":1}"#).ends_with(SHOP));
    assert!(debezium(SHOP, r#"{"lsn":"0/1"}"#).contains("not an LSN"));
}

#[test]
fn a_restore_deletes_younger_partitions_unless_they_were_left_out() {
    let (other, then) = (json!({"connector.class": "Other"}), at(&json!({"n": 1})));
    let saved = Saved::positions_of(&connector("STOPPED", &other, &then));
    let mut now = at(&json!({"n": 2}));
    now.insert(r#"{"server":"young"}"#.to_owned(), "{}".to_owned());
    let request = plan::request(&planned(&other, &now, &Target::Saved(saved.clone())).unwrap()).unwrap();
    let expected = json!([{"partition": {"server": "shop"}, "offset": {"n": 1}}, {"partition": {"server": "young"}, "offset": null}]);
    assert_eq!(request["offsets"], expected);
    let partial = planned(&other, &now, &Target::Saved(Saved { is_partial: true, ..saved })).unwrap();
    assert_eq!(partial.steps.len(), 1);
    let chosen = connector("STOPPED", &other, &then);
    let plan =
        plan::plan(&chosen, &plan::movable(&chosen).unwrap(), &now, &file(r#"{"server":"young"}"#, "null"));
    assert!(plan.unwrap().steps.is_empty());
}

/// The messages of a plan's hazards, and then its notes.
fn remarks(plan: &Plan) -> String {
    plan.hazards.iter().map(|hazard| &hazard.message).chain(&plan.notes).cloned().collect()
}

#[test]
fn debezium_goes_back_only_as_far_as_its_slot() {
    let limited = |lsn, slot: Option<SlotRange>, is_saved| {
        let mut plan = planned(&json!({}), &at(&offset(500)), &file(SHOP, &offset(lsn).to_string())).unwrap();
        debezium::limit(&mut plan, slot.as_ref(), is_saved).map(|()| (plan.steps[0].effect, remarks(&plan)))
    };
    let (slot, bytes) =
        (Some(SlotRange { confirmed: 400, end: Some(600) }), Some(Measure::exact(100, Unit::Bytes)));
    assert_eq!(limited(400, slot, false), Ok((Effect::Replays(bytes), String::new())));
    assert_eq!(limited(600, slot, false), Ok((Effect::Skips(bytes), String::new())));
    assert!(limited(399, slot, true).unwrap_err().message.contains("cannot go back to the LSN 399"));
    assert!(limited(601, slot, false).unwrap_err().message.contains("beyond the end"));
    assert!(limited(400, None, false).unwrap_err().message.contains("?postgres="));
    let (effect, note) = limited(400, None, true).unwrap();
    assert!(effect == Effect::Changes && note.contains("no change comes again"), "{note}");
}

/// Reads a path from a worker with these answers. Any other request gets 404, and status 0 is no answer.
fn read(path: &str, answers: Vec<(&'static str, u16, Value)>) -> Result<Listing, Problem> {
    let worker = Mock::new(move |request| {
        match answers.iter().find(|(path, ..)| request.line.split([' ', '?']).nth(1) == Some(path)) {
            Some((_, 0, _)) => String::new(),
            Some((_, status, body)) => mock::answer(*status, &body.to_string()),
            None => mock::answer(404, r#"{"error_code":404,"message":"not found"}"#),
        }
    });
    let address = Address::parse(&format!("connect+http://127.0.0.1:{}/{path}", worker.port)).unwrap();
    open(&address, &crate::retry::tests::without_retries())?.read(Effort::Thorough)
}

#[test]
fn reads_and_writes_outlast_a_rebalance() {
    let mock = Mock::with_statuses(&[409, 200, 409, 200], r#"{"offsets":[]}"#);
    let address = Address::parse(&format!("connect+http://127.0.0.1:{}", mock.port)).unwrap();
    let worker = Worker::new(&address, &Context::default()).unwrap();
    assert_eq!((worker.offsets("pg"), worker.write("pg", &json!({}))), (Ok(Offsets::new()), Ok(())));
    assert_eq!(
        mock.lines(),
        ["GET", "GET", "PATCH", "PATCH"].map(|method| format!("{method} /connectors/pg/offsets"))
    );
}

#[test]
fn one_connector_hides_no_other() {
    let source = answer("PAUSED", &json!({}));
    let sink = json!({"info": {"type": "sink", "config": {}}});
    let all = json!({"a/b": source, "broken": source, "deleted": source, "new": {}, "sink": sink, "y": source, "z": source});
    let offsets = json!({"offsets": [{"partition": {"server": "shop"}, "offset": {"lsn": i64::MAX}}]});
    let answers = vec![
        ("/connectors", 200, all),
        ("/connectors/a%2Fb/offsets", 200, offsets),
        ("/connectors/broken/offsets", 500, json!({"message": "no class"})),
        ("/connectors/new/offsets", 200, json!({"offsets": []})),
        ("/connectors/y/offsets", 0, Value::Null),
    ];
    let Listing { readers, missing, .. } = read("", answers).unwrap();
    let [paused, new] = &readers[..] else { panic!("{readers:?}") };
    assert!(
        matches!(&paused.lanes[0].position, Position::At(place) if place.text == r#"{"lsn":9223372036854775807}"#)
    );
    assert!(matches!(&paused.activity, Activity::Active(how) if how.ends_with("/connectors/a%2Fb/stop`")));
    assert!(matches!(new.activity, Activity::Unknown(_)));
    assert_eq!(
        Vec::from_iter(missing.iter().map(|problem| problem.cause)),
        [Cause::Other, Cause::Unreachable]
    );
}

#[test]
fn the_offsets_of_many_connectors_share_their_round_trips() {
    let count = 2 * CONNECTORS_AT_ONCE;
    let all: Value = (0..count).map(|number| (number.to_string(), answer("STOPPED", &json!({})))).collect();
    let gate = Gate::new(CONNECTORS_AT_ONCE);
    let worker = Mock::new(move |request| {
        if !request.line.ends_with("/offsets") {
            return mock::answer(200, &all.to_string());
        }
        gate.pass();
        mock::answer(200, r#"{"offsets":[]}"#)
    });
    let address = Address::parse(&format!("connect+http://127.0.0.1:{}", worker.port)).unwrap();
    let listing = open(&address, &Context::default()).unwrap().read(Effort::Routine).unwrap();
    assert_eq!((listing.readers.len(), listing.missing), (count, Vec::new()));
}

#[test]
fn errors_name_their_cause() {
    let old = |version| {
        let all = json!({"pg": answer("RUNNING", &json!({}))});
        read("", vec![("/", 200, json!({"version": version})), ("/connectors", 200, all)]).unwrap().missing
    };
    assert!(
        old("3.4.1")[0].message.contains("needs Kafka 3.5")
            && old("7.4.0-ccs").len() == 1
            && old("7.5.0-ccs").is_empty()
    );
    assert!(read("", vec![("/connectors", 200, json!({}))]).unwrap().readers.is_empty());
    assert_eq!(read("", vec![("/connectors", 401, Value::Null)]).unwrap_err().cause, Cause::Denied);
    assert_eq!(read("pg", Vec::new()).unwrap_err().cause, Cause::NotFound);
    let sink = read("out", vec![("/connectors/out", 200, json!({"type": "sink", "config": {}}))]);
    assert!(sink.unwrap_err().message.ends_with("connect-out"));
    assert_eq!(read("pg?postgres=db/shop", Vec::new()).unwrap_err().cause, Cause::Invalid);
}

#[test]
fn a_failed_connector_and_an_orphan_have_a_status() {
    let of = |state| (SYSTEM.trouble)(&connector(state, &json!({}), &Offsets::new()));
    assert_eq!([of("RUNNING"), of("STOPPED"), of("FAILED")], [None, None, Some("failed: task 0".to_owned())]);
    let orphan = connectors::orphan(&cluster(), "pg", &at(&offset(SLOT)));
    assert_eq!((SYSTEM.trouble)(&orphan).unwrap(), "orphan: the connector is deleted");
}

#[test]
fn a_deleted_connector_does_not_block_a_restore() {
    let worker = Mock::new(|_| mock::answer(404, "{}"));
    let address = Address::parse(&format!("connect+http://127.0.0.1:{}/old", worker.port)).unwrap();
    let mut adapter = open(&address, &Context::default()).unwrap();
    let orphan = |lsn| connectors::orphan(&address, "old", &at(&offset(lsn)));
    let saved = Target::Saved(Saved::from_reader(&orphan(SLOT)));
    assert!(adapter.plan(&orphan(SLOT), &saved).unwrap().is_noop());
    for reader in [orphan(SLOT + 1), Reader::absent(&address)] {
        assert_eq!(adapter.plan(&reader, &saved).unwrap_err().cause, Cause::ReadOnly);
    }
}

#[test]
fn an_offset_beyond_the_wal_is_found_after_another_look_at_its_end() {
    const END: u64 = 0x192_1E88;
    let with = |lsn, server| compared("RUNNING", &json!({}), lsn, &[server]);
    assert_eq!(with(END, "postgres://db"), []);
    assert_eq!(with(END + 1, "postgres://db"), [("beyond-log-end", Severity::Critical)]);
    assert_eq!(with(END + 1, "postgres://staging"), [("beyond-log-end", Severity::Notice)]);
    let slots = postgres::tests::listing("postgres://db", &[json!({})]);
    let again =
        |lsn| crate::is_overtaken(&slots, &listing(connector("RUNNING", &json!({}), &at(&offset(lsn)))));
    assert_eq!([END, END + 1].map(again), [false, true]);
}

#[test]
fn the_offset_of_a_failed_task_is_not_late() {
    let found = compared("FAILED", &json!({}), SLOT - 1, &["postgres://db"]);
    assert_eq!(found[0], ("slot-ahead-of-reader", Severity::Critical));
}

#[test]
fn two_connectors_must_not_run_with_one_slot() {
    let beside = |state, config| {
        let mut both = listing(connector("RUNNING", &json!({}), &Offsets::new()));
        both.readers.push(Reader {
            address: cluster().with_path(["twin"]),
            ..connector(state, &config, &Offsets::new())
        });
        found(&[both], None)
    };
    assert_eq!(beside("RUNNING", json!({})), [("slot-shared", Severity::Warning); 2]);
    assert_eq!(beside("STOPPED", json!({})), [("slot-shared", Severity::Notice); 2]);
    assert_eq!(beside("RUNNING", json!({"database.hostname": "other"})), []);
}

#[test]
fn a_deletion_writes_null_for_each_partition() {
    let reader = connector("STOPPED", &json!({}), &at(&offset(SLOT)));
    let plan = plan::deletion(&reader, &plan::movable(&reader).unwrap());
    assert_eq!(
        plan::request(&plan).unwrap()["offsets"],
        json!([{"partition": {"server": "shop"}, "offset": null}])
    );
    assert!(plan.notes[0].contains("snapshot.mode"));
}

#[test]
fn a_copy_names_what_keeps_the_new_connector_from_going_on() {
    let source = connector("STOPPED", &json!({}), &at(&offset(SLOT)));
    let copied = |config, stored: &Offsets| {
        let reader = connector("STOPPED", &config, stored);
        plan::copy(&reader, &plan::movable(&reader).unwrap(), &source)
    };
    for (config, words) in [
        (json!({"connector.class": "Postgres"}), "both connectors name the same slot"),
        (json!({"slot.name": "new"}), "changes are LOST"),
        (json!({"connector.class": "Other"}), "the offsets are those of io.debezium"),
    ] {
        let plan = copied(config, &Offsets::new()).unwrap();
        assert_eq!(plan::request(&plan).unwrap()["offsets"][0]["offset"], offset(SLOT));
        assert!(remarks(&plan).starts_with(words), "{plan:?}");
        assert_eq!(plan.hazards.is_empty(), words.starts_with("both"));
    }
    let renamed = copied(json!({"topic.prefix": "store"}), &Offsets::new()).unwrap_err();
    assert!(renamed.message.contains("set that to shop"), "{renamed}");
    let unlike = copied(json!({"connector.class": "Other"}), &at(&json!({"position": 1}))).unwrap_err();
    assert!(unlike.message.contains("none of the fields"), "{unlike}");
}
