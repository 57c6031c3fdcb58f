//! The adapter with a mock, whose answers have the form and the values of those of Pulsar 4.2.

use std::sync::{Arc, Mutex};

use milepost_model::Timestamp;
use milepost_positions::rules::{Severity, Survey};
use milepost_positions::{Activity, Cause, Consent, Effect, HazardKind, Holes, Measure, Saved, Undo, Unit};
use serde_json::{Value, json};

use super::*;
use crate::rest::mock::{Mock, answer};
use crate::workers::tests::Gate;

const NAMESPACE: &str = "/admin/v2/persistent/t/n";
const KEEPER: &str = "milepost_undo_1_0";

/// The topic `t/n/o`, with the subscription `s` in two partitions. The first has the ledgers 7 and 9 with
/// four entries each, and 10 with two. Of its entries 1 to 10, `s` has acknowledged 1 to 8, except 3 and 6.
/// The second has read its two entries.
struct Server {
    mock: Mock,
    /// By path, without the namespace and the query. A number above 299 is a status.
    answers: Arc<Mutex<Value>>,
    context: Context,
}

impl Server {
    fn new() -> Self {
        Self::holding(|_| {})
    }

    /// `hold` gets the path of each request, and delays its answer.
    fn holding(hold: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let stats = |backlog: u64, bytes: u64| {
            let subscription = json!({
                "msgBacklog": backlog, "backlogSize": bytes, "earliestMsgPublishTimeInBacklog": 0, "type": "Shared",
                "totalMsgExpired": 0, "lastAckedTimestamp": 0, "consumers": [], "isDurable": true, "isReplicated": false,
            });
            json!({ "msgInCounter": 10, "subscriptions": { "s": subscription }, "topicCreationTimeStamp": 1_798_327_230_981_u64 })
        };
        let internal = |end: &str, ledgers: &[(u64, u64)], at: &str, done: &str| {
            let ledgers = Vec::from_iter(
                ledgers.iter().map(|(id, entries)| json!({ "ledgerId": id, "entries": entries })),
            );
            let cursor = json!({ "markDeletePosition": at, "individuallyDeletedMessages": done });
            json!({ "lastConfirmedEntry": end, "ledgers": ledgers, "cursors": { "s": cursor } })
        };
        let quota =
            json!({ "limit": -1, "limitSize": -1, "limitTime": -1, "policy": "producer_request_hold" });
        let done = "[(7:2..7:3],(9:-1..9:0],(9:1..9:3]]";
        let answers = Arc::new(Mutex::new(json!({
            "/admin/v2/tenants": ["t"],
            "/admin/v2/namespaces/t": ["t/n"],
            "/admin/v2/brokers/configuration/runtime": { "managedLedgerMaxUnackedRangesToPersist": "10000", "tokenSecretKey": "hunter2" },
            "": ["persistent://t/n/o-partition-1", "persistent://t/n/o-partition-0"],
            "/partitioned": ["persistent://t/n/o"],
            "/o/partitions": { "partitions": 2, "deleted": false },
            "/o/retention": { "retentionTimeInMinutes": 0, "retentionSizeInMB": 0 },
            "/o/messageTTL": 0,
            "/o/subscriptionExpirationTime": 0,
            "/o/backlogQuotaMap": { "destination_storage": quota, "message_age": quota },
            "/o-partition-0/stats": stats(4, 289),
            "/o-partition-0/internalStats": internal("10:1", &[(7, 4), (9, 4), (10, 0)], "7:1", done),
            "/o-partition-0/subscription/s/analyzeBacklog": { "entries": 4, "messages": 40, "aborted": false },
            "/o-partition-0/messageid/5": { "ledgerId": 9, "entryId": 0, "partitionIndex": 0 },
            "/o-partition-1/stats": stats(0, 0),
            "/o-partition-1/internalStats": internal("8:1", &[(8, 0)], "8:1", "[]"),
            "/o-partition-1/messageid/5": { "ledgerId": 8, "entryId": 2, "partitionIndex": 1 },
        })));
        let shared = Arc::clone(&answers);
        let mock = Mock::new(move |request| {
            let (method, path) = request.line.split('?').next().unwrap().split_once(' ').unwrap();
            hold(path);
            // The search for the TTL has the present time, whose digits a test cannot know.
            let path = match path.split_once("/messageid/") {
                Some((partition, time)) if time.len() > 1 => &format!("{partition}/messageid/ttl"),
                _ => path,
            };
            let found = shared.lock().unwrap()[path.strip_prefix(NAMESPACE).unwrap_or(path)].clone();
            match (found.as_u64().filter(|status| *status > 299), found) {
                (Some(status), _) => answer(status.try_into().unwrap(), r#"{"reason":"no"}"#),
                (None, Value::Null) if method == "GET" => answer(404, r#"{"reason":"not found"}"#),
                (None, found) => answer(200, &found.to_string()),
            }
        });
        Self { mock, answers, context: Context::default() }
    }

    /// Sets a field of an answer, or the whole answer.
    fn set(&self, path: &str, fields: &[&str], value: Value) -> &Self {
        let mut answers = self.answers.lock().unwrap();
        *fields.iter().fold(&mut answers[path], |found, field| &mut found[*field]) = value;
        self
    }

    fn stat(&self, field: &str, value: Value) -> &Self {
        self.set("/o-partition-0/stats", &["subscriptions", "s", field], value)
    }

    fn cursor(&self, at: &str) -> &Self {
        let cursor = json!({ "markDeletePosition": at, "individuallyDeletedMessages": "[]" });
        self.set("/o-partition-0/internalStats", &["cursors", "s"], cursor)
    }

    fn unsubscribe(&self, partition: u8) -> &Self {
        self.set(&format!("/o-partition-{partition}/stats"), &["subscriptions"], json!({}))
    }

    fn address(&self, path: &str) -> Address {
        Address::parse(&format!("pulsar+http://127.0.0.1:{}/{path}", self.mock.port)).unwrap()
    }

    fn open(&self, path: &str) -> Box<dyn Adapter> {
        open(&self.address(path), &self.context).unwrap()
    }

    fn reader(&self) -> Reader {
        self.open("t/n/o/s").read(Effort::Thorough).unwrap().readers.remove(0)
    }

    /// The plan for the first partition alone.
    fn plan(&self, target: &Target) -> Result<Plan, Problem> {
        let mut reader = self.reader();
        reader.lanes.truncate(1);
        let plan = self.open("t/n/o/s").plan(&reader, target)?;
        plan.check(&reader, Consent::default())
            .map(|()| plan)
            .map_err(|obstacle| Problem::other(obstacle.message))
    }

    fn changes(&self) -> Vec<String> {
        let requests = self.mock.requests().into_iter();
        let changes = requests
            .filter(|request| !request.line.starts_with("GET") && !request.line.ends_with("analyzeBacklog"));
        changes.map(|request| format!("{} {}", request.line.replace(NAMESPACE, ""), request.body)).collect()
    }

    fn findings(&self) -> Vec<(&'static str, Severity)> {
        let listings = [self.open("t/n").read(Effort::Routine).unwrap()];
        let survey = Survey::new(self.context.now(), &listings);
        let found = SYSTEM
            .rules
            .iter()
            .flat_map(|rule| rule.find(&listings[0], &survey))
            .inspect(|finding| assert!(finding.is_short(), "{finding:?}"));
        found.map(|finding| (finding.rule, finding.severity)).collect()
    }

    fn ago(&self, minutes: i64) -> Value {
        json!(self.context.now().0 - minutes * 60_000)
    }
}

fn entries(count: u64) -> Option<Measure> {
    Some(Measure::exact(count, Unit::Entries))
}

fn place(text: &str) -> Target {
    Target::Place(text.to_owned())
}

#[test]
fn an_address_of_the_binary_protocol_is_told_the_admin_port() {
    for (address, message) in
        [("pulsar://h:6650", "pulsar+http://HOST:8080/"), ("pulsar+ssl://h", "pulsar+https://HOST:8443/")]
    {
        let problem = open(&Address::parse(address).unwrap(), &Context::default()).err().unwrap();
        assert!(problem.cause == Cause::Invalid && problem.message.contains(message), "{problem}");
    }
}

#[test]
fn a_subscription_has_a_lane_for_each_partition() {
    let server = Server::new();
    let reader = server.reader();
    let lanes = reader.lanes.iter().map(|lane| format!("{} {}", lane.name, lane.position));
    assert_eq!(Vec::from_iter(lanes), ["o-partition-0 after 7:1", "o-partition-1 after 8:1"]);
    assert_eq!(reader.lag(), [entries(4).unwrap(), Measure::exact(40, Unit::Messages)]);
    assert!(
        matches!(&reader.lanes[0].holes, Holes::Done(done) if done[0] == "(7:2..7:3]" && done.len() == 3)
    );
    assert_eq!(reader.lanes[0].done_ahead_min, 4);
    assert!(!format!("{reader:?}").contains("hunter2"));
    for path in ["", "t", "t/n", "t/n/o"] {
        let listing = server.open(path).read(Effort::Routine).unwrap();
        assert_eq!(Saved::positions_of(&listing.readers[0]), Saved::positions_of(&reader));
        assert_eq!((listing.readers.len(), listing.missing, listing.unseen), (1, Vec::new(), Vec::new()));
    }
    assert_eq!((server.findings(), server.changes()), (Vec::new(), Vec::new()));
    for path in ["x", "t/x", "t/n/x", "t/n/o/x"] {
        assert_eq!(server.open(path).read(Effort::Routine).unwrap_err().cause, Cause::NotFound, "{path}");
    }
}

#[test]
fn a_routine_look_reads_no_entry_and_remembers_policies() {
    let server = Server::new();
    let mut adapter = server.open("t/n/o/s");
    adapter.read(Effort::Routine).unwrap();
    let first = server.mock.lines().len();
    adapter.read(Effort::Routine).unwrap();
    assert_eq!((first, server.mock.lines().len() - first), (10, 5));
    assert!(
        !server.mock.lines().iter().any(|line| line.contains("Backlog=true&") && line.ends_with("=true"))
    );
    server.stat("msgBacklog", json!(10_001)).reader();
    assert!(!server.mock.lines().iter().any(|line| line.ends_with("analyzeBacklog")));
}

#[test]
fn readers_and_compaction_are_no_subscriptions() {
    let server = Server::new();
    for (name, is_durable) in [("reader-1", false), ("__compaction", true)] {
        server.set("/o-partition-0/stats", &["subscriptions", name], json!({ "isDurable": is_durable }));
        let cursor = json!({ "markDeletePosition": "7:0", "individuallyDeletedMessages": "[]" });
        server.set("/o-partition-0/internalStats", &["cursors", name], cursor);
    }
    assert_eq!(server.open("t/n").read(Effort::Routine).unwrap().readers.len(), 1);
}

#[test]
fn a_partition_that_cannot_be_read_is_unknown_and_never_absent() {
    let server = Server::new();
    server.set("/o-partition-1/internalStats", &["lastConfirmedEntry"], json!("?"));
    let listing = server.open("t/n").read(Effort::Routine).unwrap();
    assert!(listing.missing[0].message.contains("lastConfirmedEntry"));
    assert!(matches!(listing.readers[0].lanes[1].position, Position::Unknown(_)));
    assert!(server.plan(&Target::Latest).unwrap_err().message.contains("cannot tell whether"));
    assert_eq!(server.open("t/n/o/x").read(Effort::Routine).unwrap_err().cause, Cause::Other);
}

#[test]
fn a_look_gives_up_on_a_server_that_is_down() {
    let server = Server { context: crate::retry::tests::without_retries(), ..Server::new() };
    server.set("/o/partitions", &[], json!({ "partitions": 1000 }));
    for index in 0..1000 {
        server.set(&format!("/o-partition-{index}/stats"), &[], json!(503));
    }
    assert_eq!(server.open("t/n/o").read(Effort::Routine).unwrap_err().cause, Cause::Unreachable);
    assert!(server.mock.lines().len() < 20 + REQUESTS_AT_ONCE);
    server.set("/o/partitions", &[], json!({ "partitions": u64::MAX }));
    assert!(server.open("t/n/o").read(Effort::Routine).unwrap_err().message.contains("more than 100000"));
}

#[test]
fn policies_that_need_more_rights_are_unseen_and_a_move_assumes_the_worst() {
    let server = Server::new();
    server.set("/o/retention", &[], json!({ "retentionTimeInMinutes": -1, "retentionSizeInMB": -1 }));
    let plan = server.plan(&Target::Latest).unwrap();
    assert_eq!((plan.keeper, plan.steps[0].deletes), (None, None));
    server.set("/o/retention", &[], json!(403)).set(
        "/admin/v2/brokers/configuration/runtime",
        &[],
        json!(401),
    );
    let listing = server.open("t/n").read(Effort::Routine).unwrap();
    assert_eq!((listing.readers.len(), listing.missing.len(), listing.unseen.len()), (1, 0, 2));
    let plan = server.plan(&Target::Latest).unwrap();
    assert!(plan.keeper.is_some() && plan.notes[0].contains("retention is unknown"), "{plan:?}");
}

#[test]
fn each_target_counts_entries_and_what_is_acknowledged() {
    let server = Server::new();
    for (target, to, effect, deletes) in [
        (Target::Earliest, "7:-1", Effect::Replays(entries(6)), None),
        (Target::Latest, "10:1", Effect::Skips(entries(4)), entries(8)),
        (place("7:2"), "7:1", Effect::Replays(entries(4)), None),
        (place("9:2"), "9:1", Effect::Skips(entries(2)), entries(4)),
        (place("7:4"), "9:-1", Effect::Skips(entries(1)), entries(2)),
        (Target::Since(Timestamp(5)), "7:1", Effect::Replays(entries(4)), None),
        (Target::Shift(7), "10:0", Effect::Skips(entries(3)), entries(7)),
        (Target::Shift(i64::MAX), "10:1", Effect::Skips(entries(4)), entries(8)),
        (Target::Shift(i64::MIN), "7:-1", Effect::Replays(entries(6)), None),
    ] {
        let plan = server.plan(&target).unwrap();
        let step = &plan.steps[0];
        assert_eq!(
            (step.to.place().unwrap().text.as_str(), step.effect, step.deletes),
            (to, effect, deletes)
        );
        assert_eq!(plan.keeper.is_some(), deletes.is_some());
        assert!(
            matches!(&plan.undo, Undo::Partial(lost) if lost.ends_with("4 entries come again")),
            "{plan:?}"
        );
    }
    assert!(server.plan(&place("9:2")).unwrap().notes[0].ends_with("after the target: 2 entries come again"));
    assert!(server.plan(&Target::Shift(-3)).unwrap().notes[0].contains("only 2 entries before"));
    assert_eq!(server.cursor("10:1").plan(&Target::Earliest).unwrap().undo, Undo::Exact);
    let batches = Undo::Partial("a partly acknowledged batch comes again in full".to_owned());
    assert_eq!(server.cursor("7:1").plan(&Target::Latest).unwrap().undo, batches);
    assert!(server.plan(&place("7:2")).unwrap().is_noop());
    let forward = server.plan(&Target::Since(Timestamp(5))).unwrap();
    assert_eq!(forward.steps[0].effect, Effect::Skips(entries(2)));
}

#[test]
fn a_place_from_which_pulsar_would_go_elsewhere_is_refused() {
    let server = Server::new();
    for (text, message) in [
        ("10:3", "beyond the end"),
        ("11:0", "beyond the end"),
        ("3:0", "before the oldest entry of o-partition-0 (7:0)"),
        ("7:5", "the next one is 9:0"),
        ("8:1", "use --lane o-partition-1"),
        ("7", "expected LEDGER:ENTRY"),
    ] {
        let words = server.plan(&place(text)).unwrap_err().message;
        assert!(words.contains(message), "{words}");
    }
    let both = server.open("t/n/o/s").plan(&server.reader(), &place("9:1")).unwrap_err();
    assert!(both.message.ends_with("use --lane o-partition-0"), "{both}");
}

#[test]
fn latest_is_the_end_that_the_user_saw() {
    let server = Server::new();
    let reader = server.reader();
    server.set("/o-partition-0/internalStats", &["lastConfirmedEntry"], json!("10:3"));
    let plan = server.open("t/n/o/s").plan(&reader, &Target::Latest).unwrap();
    assert_eq!((plan.steps[0].to.to_string(), plan.changes().count()), ("after 10:1".to_owned(), 1));
}

#[test]
fn a_restore_says_what_comes_again_and_refuses_what_is_gone() {
    let server = Server::new();
    let saved = Target::Saved(Saved::from_reader(&server.reader()));
    assert!(server.plan(&saved).unwrap().is_noop());
    let plan = server.cursor("10:1").plan(&saved).unwrap();
    assert_eq!(plan.steps[0].effect, Effect::Replays(entries(8)));
    assert!(plan.notes[0].ends_with("cannot be set: 4 entries come again"), "{plan:?}");
    server.set("/o-partition-0/internalStats", &["ledgers"], json!([{ "ledgerId": 10, "entries": 0 }]));
    let words = server.plan(&saved).unwrap_err().message;
    assert!(
        words.contains("deleted the entries of o-partition-0 between") && words.contains("use earliest"),
        "{words}"
    );
}

#[test]
fn a_restore_creates_a_deleted_subscription() {
    let server = Server::new();
    let saved = Target::Saved(Saved::from_reader(&server.stat("isReplicated", json!(true)).reader()));
    server.unsubscribe(0).unsubscribe(1);
    server.set("/o-partition-0/internalStats", &["ledgers"], json!([{ "ledgerId": 10, "entries": 0 }]));
    let (mut adapter, absent) = (server.open("t/n/o/s"), Reader::absent(&server.address("t/n/o/s")));
    let plan = adapter.plan(&absent, &saved).unwrap();
    assert!(plan.notes[0].ends_with("and 10:0, so the subscription goes on there"), "{plan:?}");
    adapter.apply(&absent, &saved, &plan).unwrap();
    assert_eq!(
        server.changes().iter().map(|line| line.split_once(" {").unwrap().0).collect::<Vec<_>>(),
        [0, 1].map(|index| format!("PUT /o-partition-{index}/subscription/s?replicated=true"))
    );
    server.set("/o-partition-1/stats", &["topicCreationTimeStamp"], json!(7));
    assert!(adapter.plan(&absent, &saved).unwrap_err().message.contains("o-partition-1 was replaced"));
}

#[test]
fn a_signal_ends_a_move_and_a_failure_leaves_no_part_of_a_keeper() {
    let server = Server::new();
    let (mut adapter, reader) = (server.open("t/n/o/s"), server.reader());
    server.set(&format!("/o-partition-1/subscription/{KEEPER}"), &[], json!(404));
    assert!(adapter.keep(&reader, &Plan::new(Vec::new(), Undo::Exact), KEEPER).is_err());
    let methods = server.changes().into_iter().map(|line| line.split_once("/sub").unwrap().0.to_owned());
    let expected =
        ["PUT /o-partition-0", "PUT /o-partition-1", "DELETE /o-partition-0", "DELETE /o-partition-1"];
    assert_eq!(Vec::from_iter(methods), expected);
    let plan = adapter.plan(&reader, &Target::Earliest).unwrap();
    server.context.stop.set();
    assert!(adapter.apply(&reader, &Target::Earliest, &plan).unwrap_err().message.starts_with("interrupted"));
    assert_eq!(adapter.release().unwrap_err().cause, Cause::Invalid);
    assert_eq!(server.changes().len(), expected.len());
    assert_eq!(server.open(&format!("t/n/o/{KEEPER}")).release(), Ok(()));
}

#[test]
fn the_requests_for_all_partitions_share_their_round_trips() {
    // The first partition is written alone, so only the others must arrive together.
    let gate = Arc::new(Gate::new(REQUESTS_AT_ONCE - 1));
    let held = Arc::clone(&gate);
    let server = Server::holding(move |path| {
        if path.contains("-partition-") && !path.contains("-partition-0/") {
            held.pass();
        }
    });
    server.set("/o/partitions", &[], json!({ "partitions": REQUESTS_AT_ONCE }));
    for request in ["stats", "internalStats", "subscription/s/analyzeBacklog", "messageid/5"] {
        let answer = server.answers.lock().unwrap()[format!("/o-partition-0/{request}")].clone();
        for index in 1..REQUESTS_AT_ONCE {
            server.set(&format!("/o-partition-{index}/{request}"), &[], answer.clone());
        }
    }

    let mut adapter = server.open("t/n/o/s");
    let reader = adapter.read(Effort::Thorough).unwrap().readers.remove(0);
    assert_eq!((reader.lanes.len(), gate.round_trips()), (REQUESTS_AT_ONCE, 3));
    adapter.peek(&reader, Window { before: 0, after: 1 }).unwrap();
    assert_eq!(gate.round_trips(), 6);
    let target = Target::Since(Timestamp(5));
    let plan = adapter.plan(&reader, &target).unwrap();
    assert_eq!(gate.round_trips(), 10);
    adapter.keep(&reader, &plan, KEEPER).unwrap();
    adapter.apply(&reader, &target, &plan).unwrap();
    assert_eq!((server.changes().len(), gate.round_trips()), (2 * REQUESTS_AT_ONCE, 12));
}

#[test]
fn losses_and_their_approach_are_found() {
    let server = Server::new();
    server.set("/o/messageTTL", &[], json!(240)).stat("earliestMsgPublishTimeInBacklog", server.ago(1));
    for (entry, hazard_count) in [(0, 0), (1, 1)] {
        server.set("/o-partition-0/messageid/ttl", &[], json!({ "ledgerId": 7, "entryId": entry }));
        server.set("/o-partition-1/messageid/ttl", &[], json!({ "ledgerId": 8, "entryId": 0 }));
        let plan = server.plan(&Target::Earliest).unwrap();
        assert!(plan.notes[0].contains("messageTTL") && plan.hazards.len() == hazard_count, "{plan:?}");
    }
    server.stat("earliestMsgPublishTimeInBacklog", server.ago(3));
    assert_eq!(server.findings(), [("shrinking-margin", Severity::Notice)]);
    assert_eq!(
        Server::new().stat("totalMsgExpired", json!(5)).findings(),
        [("records-expired", Severity::Critical)]
    );
    let unkept = [("nobody-keeps-records", Severity::Warning)];
    assert_eq!(Server::new().unsubscribe(1).findings(), unkept);
    assert_eq!(Server::new().unsubscribe(0).unsubscribe(1).findings(), unkept);
    let compacted = Server::new();
    for path in ["/o-partition-0/stats", "/o-partition-1/stats"] {
        compacted.set(path, &["subscriptions"], json!({ "__compaction": { "isDurable": true } }));
    }
    assert_eq!(compacted.findings(), []);
}

#[test]
fn a_quota_drops_entries_or_stops_producers() {
    let with = |limit: u64, policy: &str| {
        let quota = json!({ "limitSize": limit, "limitTime": -1, "policy": policy });
        Server::new().set("/o/backlogQuotaMap", &["destination_storage"], quota).findings()
    };
    assert_eq!(with(1000, "producer_exception"), []);
    assert_eq!(with(300, "producer_exception"), [("backlog-quota", Severity::Warning)]);
    assert_eq!(with(200, "producer_request_hold"), [("backlog-quota", Severity::Critical)]);
    let evicting = [("backlog-quota", Severity::Notice), ("shrinking-margin", Severity::Notice)];
    assert_eq!(with(300, "consumer_backlog_eviction"), evicting);
}

#[test]
fn an_older_version_has_the_expiry_only_for_the_namespace() {
    let server = Server::new();
    server.set("/o/subscriptionExpirationTime", &[], json!(404));
    server.set("/admin/v2/namespaces/t/n/subscriptionExpirationTime", &[], json!(60));
    assert_eq!(server.findings(), [("near-expiry", Severity::Notice)]);
    assert_eq!(server.stat("lastConsumedFlowTimestamp", server.ago(1)).findings(), []);
    let late = server.stat("lastConsumedFlowTimestamp", server.ago(50));
    assert_eq!(late.findings(), [("near-expiry", Severity::Warning)]);
    assert_eq!(server.stat("isReplicated", json!(true)).findings(), []);
}

#[test]
fn holes_are_found_when_they_are_many_or_old() {
    let limit = ["managedLedgerMaxUnackedRangesToPersist"];
    let many = Server::new().set("/admin/v2/brokers/configuration/runtime", &limit, json!("4")).findings();
    assert_eq!(many, [("too-many-holes", Severity::Warning)]);
    let stuck = [("stuck-hole", Severity::Warning)];
    assert_eq!(Server::new().stat("blockedSubscriptionOnUnackedMsgs", json!(true)).findings(), stuck);

    let server = Server::new();
    let consumer = json!({ "consumerName": "c", "address": "/127.0.0.1:5", "connectedSince": "2020-12-26T23:20:32.115863105Z" });
    server.stat("consumers", json!([consumer])).stat("lastAckedTimestamp", server.ago(0));
    assert_eq!(
        server.reader().activity,
        Activity::Active(r#"the consumer "c" at 127.0.0.1:5 reads it"#.to_owned())
    );
    assert_eq!(server.stat("earliestMsgPublishTimeInBacklog", server.ago(1)).findings(), []);
    assert_eq!(server.stat("earliestMsgPublishTimeInBacklog", server.ago(11)).findings(), stuck);
    assert_eq!(server.stat("msgDelayed", json!(1)).findings(), []);
}

#[test]
fn a_plan_names_the_limits_of_its_keeper() {
    let with = |path: &str, fields: &[&str], value: Value| {
        Server::new().cursor("7:1").set(path, fields, value).plan(&Target::Latest)
    };
    let quota = |policy: &str| json!({ "limitSize": 500, "limitTime": -1, "policy": policy });
    let (quotas, size) = ("/o/backlogQuotaMap", &["destination_storage"][..]);
    for (plan, lost) in [
        (
            with("/o/subscriptionExpirationTime", &[], json!(1)),
            "ends the keeper, and with it the undo, after 1m",
        ),
        (with("/o/messageTTL", &[], json!(60)), "older than messageTTL (60s)"),
        (with(quotas, size, quota("consumer_backlog_eviction")), "beyond 500 bytes"),
        (with("/o/retention", &[], json!(403)), "policies are unknown"),
        (
            with("/o-partition-0/stats", &["subscriptions", "s", "isReplicated"], json!(true)),
            "only in this cluster",
        ),
    ] {
        let undo = plan.unwrap().undo;
        assert!(matches!(&undo, Undo::Partial(words) if words.contains(lost)), "{undo:?}");
    }
    let stopping = with(quotas, size, quota("producer_exception")).unwrap();
    assert!(stopping.keeper.unwrap().ends_with("stops the producers when its backlog reaches 500 bytes"));
    for limit in ["/o/maxSubscriptionsPerTopic", "/admin/v2/namespaces/t/n/maxSubscriptionsPerTopic"] {
        assert_eq!(with(limit, &[], json!(3)).unwrap().room.unwrap().free, 1);
        assert!(with(limit, &[], json!(2)).unwrap_err().message.contains("leaves no room for a keeper"));
        assert_eq!(with(limit, &[], json!(0)).unwrap().room, None);
    }
}

#[test]
fn a_time_before_the_oldest_entry_has_a_note() {
    let server = Server::new();
    server.cursor("7:1").set("/o-partition-0/messageid/1", &[], json!({ "ledgerId": 7, "entryId": 0 }));
    let notes = |time| server.plan(&Target::Since(Timestamp(time))).unwrap().notes;
    assert!(
        notes(1)[0].starts_with("no entry in o-partition-0 is older than that time") && notes(5).is_empty()
    );
}

#[test]
fn a_time_before_the_oldest_entry_needs_consent_unless_the_retention_covers_it() {
    let server = Server::new();
    server.cursor("7:1").set("/o-partition-0/messageid/1", &[], json!({ "ledgerId": 7, "entryId": 0 }));
    server.set("/o-partition-0/stats", &["topicCreationTimeStamp"], server.ago(30));
    for (minutes, megabytes, hazard_count) in [(0, 0, 1), (20, -1, 1), (40, 5, 1), (40, -1, 0), (-1, -1, 0)] {
        let retention = json!({ "retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes });
        let plan = server.set("/o/retention", &[], retention).plan(&Target::Since(Timestamp(1))).unwrap();
        assert_eq!(plan.hazards.len(), hazard_count, "{minutes} {megabytes}");
    }
}

#[test]
fn a_rewind_needs_consent_if_the_policies_are_unknown() {
    let server = Server::new();
    server.set("/o/messageTTL", &[], json!(403));
    let hazards = server.plan(&Target::Earliest).unwrap().hazards;
    assert!(matches!(&hazards[..], [hazard] if hazard.kind == HazardKind::UncheckedRewind), "{hazards:?}");
    assert!(hazards[0].message.contains("a quota can stop the producers"), "{hazards:?}");
    assert!(server.plan(&Target::Latest).unwrap().hazards.is_empty());
}

#[test]
fn only_the_undo_of_a_rewind_needs_a_new_keeper() {
    let server = Server::new();
    assert!(server.plan(&Target::Earliest).unwrap().undo_needs_keeper);
    assert!(!server.plan(&Target::Latest).unwrap().undo_needs_keeper);
}

#[test]
fn a_first_cursor_at_a_time_skips_the_older_entries() {
    let plan = Server::new().unsubscribe(0).plan(&Target::Since(Timestamp(5))).unwrap();
    assert_eq!((&plan.steps[0].from, plan.steps[0].effect), (&Position::Never, Effect::Skips(entries(4))));
}
