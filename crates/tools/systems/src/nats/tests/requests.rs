//! Pages, refusals and failures that a real server does not produce on demand.

use std::time::Duration;

use milepost_positions::{Address, Cause, Effort, Listing, Target};
use serde_json::{Value, json};

use super::super::api::PAGES_MAX;
use super::super::look::{ROUTINE_LOOKUPS_MAX, STREAMS_AT_ONCE};
use super::mock::{Mock, Reply};
use super::{SECOND_NS, TIME, consumer, done, stream};
use crate::retry::tests::without_retries;
use crate::{Context, Workers};

/// The page at the asked offset of the consumers with these numbers. Each is at its own position.
fn page(numbers: std::ops::Range<u64>, body: &Value) -> Reply {
    let entry =
        |number| consumer(&done(number, &json!({ "name": format!("c{number:04}"), "num_pending": 1 })));
    let offset = usize::try_from(body["offset"].as_u64().unwrap()).unwrap();
    let consumers: Vec<Value> = numbers.clone().skip(offset).take(256).map(entry).collect();
    Reply::Json(json!({ "total": numbers.count(), "consumers": consumers }))
}

fn long_stream(max_age: i64) -> Reply {
    Reply::Json(stream(
        &json!({ "config": { "max_age": max_age }, "state": { "messages": 5000, "last_seq": 5000 } }),
    ))
}

fn look(mock: &Mock, path: &str) -> Listing {
    mock.open(path, &Context::default()).read(Effort::Routine).unwrap()
}

#[test]
fn requests_go_by_pages_and_the_oldest_positions_get_margins() {
    let mock = Mock::new(|call, body| match call {
        "STREAM.INFO.A" => long_stream(SECOND_NS),
        "CONSUMER.LIST.A" => page(1..601, body),
        _ => Reply::Json(json!({ "message": { "seq": body["seq"], "time": TIME } })),
    });
    let listing = look(&mock, "/A");
    assert_eq!((listing.readers.len(), listing.missing.len()), (600, 0));
    assert_eq!(mock.calls().len(), 1 + 3 + ROUTINE_LOOKUPS_MAX);
    let with_margin = listing.readers.iter().take_while(|reader| !reader.lanes[0].margins.is_empty());
    assert_eq!(with_margin.count(), ROUTINE_LOOKUPS_MAX);
}

#[test]
fn a_check_gives_every_consumer_a_margin_with_one_lookup_each() {
    let mock = Mock::new(|call, body| match call {
        "STREAM.INFO.A" => long_stream(SECOND_NS),
        "CONSUMER.LIST.A" => page(1..1_101, body),
        _ => Reply::Json(json!({ "message": { "seq": body["seq"], "time": TIME } })),
    });
    let listing = mock.open("/A", &Context::default()).read(Effort::Thorough).unwrap();
    let with_margin = listing.readers.iter().filter(|reader| !reader.lanes[0].margins.is_empty());
    assert_eq!(with_margin.count(), 1_100);
    assert_eq!(mock.calls().iter().filter(|call| call.contains("MSG.GET")).count(), 1_100);
}

#[test]
fn deletions_between_pages_hide_no_consumer_in_silence() {
    let deleting = |count: u64| {
        let mock = Mock::new(move |call, body| match call {
            "STREAM.INFO.A" => long_stream(0),
            _ => page(if body["offset"] == 0 { 0..400 } else { count..400 }, body),
        });
        let listing = look(&mock, "/A");
        (listing.readers.len(), listing.missing.len())
    };
    assert_eq!(deleting(5), (400, 0));
    assert_eq!(deleting(50), (358, 1));
}

#[test]
fn a_list_that_is_short_or_endless_says_so() {
    for (consumers, calls) in [(Value::Null, 1), (json!([consumer(&json!({}))]), PAGES_MAX)] {
        let mock = Mock::new(move |call, _| match call {
            "STREAM.INFO.A" => long_stream(0),
            _ => Reply::Json(json!({ "total": u32::MAX, "consumers": consumers })),
        });
        let problem = look(&mock, "/A").missing.remove(0);
        assert!(problem.message.contains("has more than"));
        assert_eq!(problem.cause, Cause::CutShort);
        assert_eq!(mock.calls().len(), 1 + calls);
    }
}

#[test]
fn too_many_subjects_cut_a_check_short_unless_the_filters_cover_the_work_queue() {
    let is_cut_short = |filter: &'static str| {
        let mock = Mock::new(move |call, body| match call {
            "STREAM.INFO.A" => Reply::Json(stream(
                &json!({ "config": { "retention": "workqueue" }, "state": { "messages": 20_000, "num_subjects": 20_000 } }),
            )),
            "CONSUMER.LIST.A" => {
                let filtered = consumer(&done(0, &json!({ "config": { "filter_subject": filter } })));
                Reply::Json(json!({ "total": 1, "consumers": [filtered] }))
            }
            _ => Reply::Json(json!({ "message": { "seq": body["seq"], "time": TIME } })),
        });
        let listing = mock.open("/A", &Context::default()).read(Effort::Thorough).unwrap();
        listing.unseen.iter().any(|problem| problem.cause == Cause::CutShort)
    };
    assert!(is_cut_short("A.one"));
    assert!(!is_cut_short("A.*"));
}

#[test]
fn an_offline_consumer_is_missing_and_has_no_row() {
    let mock = Mock::new(|call, _| match call {
        "STREAM.INFO.A" => long_stream(0),
        _ => Reply::Json(
            json!({ "total": 1, "consumers": [consumer(&json!({ "name": "" }))], "missing": ["c"] }),
        ),
    });
    let listing = look(&mock, "/A");
    assert_eq!((listing.readers.len(), listing.missing.len()), (0, 1));
}

#[test]
fn one_stream_hides_no_other() {
    let mock = Mock::new(|call, body| match call {
        "STREAM.LIST" => {
            let named = |name| stream(&json!({ "config": { "name": name, "max_age": SECOND_NS } }));
            Reply::Json(json!({ "total": 4, "streams": (["A", "B", "C"].map(named)), "missing": ["D"] }))
        }
        "CONSUMER.LIST.B" => Reply::Json(json!({ "error": { "code": 404, "err_code": 10059 } })),
        "CONSUMER.LIST.C" => page(1..3, body),
        _ => Reply::Denied,
    });
    let listing = look(&mock, "");
    let causes: Vec<Cause> = listing.missing.iter().map(|problem| problem.cause).collect();
    assert_eq!((listing.readers.len(), causes), (2, vec![Cause::Unreachable, Cause::Denied]));
    assert!(listing.unseen[0].message.contains("$JS.API.STREAM.MSG.GET.C"), "{:?}", listing.unseen);
}

#[test]
fn a_look_gives_up_when_no_stream_answers() {
    let mock = Mock::new(|call, _| {
        let named = |number| stream(&json!({ "config": { "name": format!("S{number:02}") } }));
        Reply::Json(match call {
            "STREAM.LIST" => json!({ "total": 90, "streams": Vec::from_iter((0..90).map(named)) }),
            _ => json!({ "error": { "code": 503, "err_code": 10008 } }),
        })
    });
    let listing = mock.open("", &without_retries()).read(Effort::Routine).unwrap();
    assert!(listing.missing[STREAMS_AT_ONCE].message.contains("from S32 on were not read"));
    assert_eq!(mock.calls().len(), 1 + STREAMS_AT_ONCE);
}

#[test]
fn the_streams_share_a_round_trip_and_a_denial_fails_only_its_own() {
    let mut list_count = 0;
    let mock = Mock::new(move |call, _| {
        if call == "STREAM.LIST" {
            let named = |number| stream(&json!({ "config": { "name": format!("S{number}") } }));
            let streams = Vec::from_iter((0..STREAMS_AT_ONCE).map(named));
            return Reply::Json(json!({ "total": STREAMS_AT_ONCE, "streams": streams }));
        }
        list_count += 1;
        if list_count == STREAMS_AT_ONCE {
            return Reply::Denied;
        }
        Reply::Held(json!({ "total": 1, "consumers": [consumer(&json!({}))] }))
    });
    let listing = look(&mock, "");
    let causes: Vec<Cause> = listing.missing.iter().map(|problem| problem.cause).collect();
    assert_eq!((listing.readers.len(), causes), (STREAMS_AT_ONCE - 1, vec![Cause::Denied]));
}

#[test]
fn the_adapters_of_a_command_share_a_round_trip_on_one_connection() {
    const ADAPTERS: usize = 7;
    let mut call_count = 0;
    let mock = Mock::new(move |call, _| {
        let answer = if call == "STREAM.INFO.A" { stream(&json!({})) } else { consumer(&json!({})) };
        call_count += 1;
        if call_count % ADAPTERS == 0 { Reply::Json(answer) } else { Reply::Held(answer) }
    });
    let context = Context::default();
    let mut adapters = [(); ADAPTERS].map(|()| mock.open("/A/c", &context));
    Workers::new(ADAPTERS).try_map(&mut adapters, |adapter| adapter.read(Effort::Routine)).unwrap();
    assert_eq!(mock.calls().len(), 2 * ADAPTERS);
}

#[test]
fn silence_and_nonsense_are_named() {
    let impatient = Context { timeout: Duration::from_millis(200), ..Context::default() };
    let silent = Mock::new(|_, _| Reply::Silence).open("", &impatient).read(Effort::Routine);
    assert_eq!(silent.unwrap_err().cause, Cause::Unreachable);
    let other = Mock::new(|_, _| Reply::Json(json!({}))).open("", &Context::default()).read(Effort::Routine);
    assert!(other.unwrap_err().message.contains("is not JetStream's"));
}

#[test]
fn a_look_outlasts_closed_connections_and_an_election() {
    let empty = || Reply::Json(json!({ "total": 0, "streams": null }));
    let electing = Reply::Json(json!({ "error": { "code": 503, "err_code": 10008 } }));
    let mut replies = [empty(), Reply::Close, Reply::Close, electing, empty()].into_iter();
    let mock = Mock::new(move |_, _| replies.next().unwrap());
    let mut adapter = mock.open("", &Context::default());
    let results = [(); 2].map(|()| adapter.read(Effort::Routine).is_ok());
    assert_eq!((results, mock.calls().len()), ([true, true], 5));
}

#[test]
fn messages_that_arrive_during_a_look_put_nobody_beyond_the_end() {
    let mut ends = [20, 30].into_iter();
    let mock = Mock::new(move |call, _| match call {
        "STREAM.INFO.A" => Reply::Json(stream(&json!({ "state": { "last_seq": ends.next() } }))),
        _ => Reply::Json(consumer(&done(25, &json!({})))),
    });
    assert_eq!(look(&mock, "/A/c").readers[0].lanes[0].standing.name(), "ok");
}

#[test]
fn a_client_between_two_batches_is_found_before_a_move() {
    let mut last = 0;
    let mock = Mock::new(move |call, _| {
        last += 1;
        Reply::Json(if call == "STREAM.INFO.A" {
            stream(&json!({}))
        } else {
            consumer(&done(last, &json!({ "ts": TIME })))
        })
    });
    let mut adapter = mock.open("/A/c", &Context::default());
    let seen = [Effort::Routine, Effort::BeforeMove]
        .map(|effort| adapter.read(effort).unwrap().readers[0].activity.name());
    assert_eq!(seen, ["seems-idle", "active"]);
}

#[test]
fn no_consumer_is_deleted_without_the_right_to_create_it() {
    let mock = Mock::new(|call, _| match call {
        "STREAM.INFO.A" => Reply::Json(stream(&json!({}))),
        "CONSUMER.INFO.A.c" => Reply::Json(consumer(&json!({ "config": { "deliver_policy": "new" } }))),
        _ => Reply::Denied,
    });
    let mut adapter = mock.open("/A/c", &Context::default());
    let reader = adapter.read(Effort::Routine).unwrap().readers.remove(0);
    let plan = adapter.plan(&reader, &Target::Latest).unwrap();
    assert_eq!(adapter.apply(&reader, &Target::Latest, &plan).unwrap_err().cause, Cause::Denied);
    assert_eq!(mock.calls().last().unwrap(), "CONSUMER.CREATE.A.c");
    assert!(!mock.calls().iter().any(|call| call.contains("DELETE")));
}

#[test]
fn a_name_cannot_change_a_subject() {
    for rest in ["/A.B", "/A/*", "/A/c%0D%0APING", "?domain=a.b", "?inbox_prefix=a..b", "?tls_first=yes"] {
        let address = Address::parse(&format!("nats://127.0.0.1{rest}")).unwrap();
        let problem = super::super::open(&address, &Context::default()).err().unwrap();
        assert_eq!(problem.cause, Cause::Invalid, "{rest}");
    }
}
