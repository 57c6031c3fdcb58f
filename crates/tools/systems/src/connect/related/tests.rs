//! Plans beside fake systems. Each database server has the slot `shop/billing`, and the host `down` does not
//! answer.

use std::sync::Arc;

use milepost_positions::{Adapter, Position, Step, Undo};
use serde_json::{Value, json};

use super::*;
use crate::connect::tests::{SHOP, SLOT, at, cluster, connector, file, listing, offset, planned};

struct Fake(Address, Reader);

impl Adapter for Fake {
    fn read(&mut self, _: Effort) -> Result<Listing, Problem> {
        match self.0.hosts.as_str() {
            "down" => Err(Problem::unreachable("no answer")),
            "worker" => Ok(listing(self.1.clone())),
            "partial" => Ok(Listing { missing: vec![Problem::other("late")], ..listing(self.1.clone()) }),
            _ => Ok(postgres::tests::listing(&self.0.to_string(), &[json!({})])),
        }
    }
}

fn debezium(config: &Value) -> Reader {
    connector("STOPPED", config, &at(&offset(SLOT + 100)))
}

fn context(config: &Value, related: &[&str]) -> Context {
    let reader = debezium(config);
    Context {
        related: related.iter().map(|text| Address::parse(text).unwrap()).collect(),
        open: Arc::new(move |address| Ok(Box::new(Fake(address.clone(), reader.clone())))),
        ..Context::default()
    }
}

/// The notes of the connector's move to an offset, or its refusal.
fn moved(config: &Value, related: &[&str], to: &Value, is_saved: bool) -> Result<String, String> {
    let source = debezium(config).native.get::<Facts>().unwrap().debezium.unwrap().postgres.unwrap();
    let mut plan = planned(config, &at(&offset(SLOT + 100)), &file(SHOP, &to.to_string())).unwrap();
    let limited = limit(&mut plan, &context(config, related), &cluster(), &source, is_saved);
    limited.map(|()| plan.notes.join("\n")).map_err(|problem| problem.message)
}

#[test]
fn a_connector_is_checked_against_the_slot_on_its_own_server() {
    for server in ["postgres://db", "postgres://db/archive/other", "postgres://tunnel/shop?alias=db"] {
        let to = |lsn| moved(&json!({}), &["postgres://a", "postgres://down", server], &offset(lsn), true);
        assert_eq!(to(SLOT), Ok(String::new()));
        assert!(to(SLOT - 1).unwrap_err().contains("cannot go back to the LSN"));
        assert!(to(SLOT * 2).unwrap_err().contains("beyond the end"));
    }
}

#[test]
fn a_connector_without_its_slot_can_only_lose_its_offset() {
    for config in [json!({"slot.name": "other"}), json!({"database.dbname": "archive"})] {
        let to = |offset| moved(&config, &["postgres://db"], &offset, false);
        assert!(to(offset(SLOT)).unwrap_err().ends_with("does not exist"));
        assert!(to(Value::Null).is_ok());
    }
}

#[test]
fn a_plan_says_why_it_could_not_check_the_slot() {
    for (config, server, why) in [
        (json!({}), "postgres://down", "no answer"),
        (json!({}), "postgres://staging", "?alias=db:5432"),
        (json!({"database.port": "5433"}), "postgres://db", "?alias=db:5433"),
        (json!({"slot.name": "${env:SLOT}"}), "postgres://db", "config provider"),
    ] {
        let back = |is_saved| moved(&config, &[server], &offset(SLOT - 1), is_saved);
        for text in [back(true).unwrap(), back(false).unwrap_err()] {
            assert!(text.contains("could not check") && text.contains(why), "{text}");
        }
    }
    assert!(!moved(&json!({}), &["nats://down"], &offset(SLOT), true).unwrap().contains("could not"));
}

#[test]
fn the_plan_of_a_slot_names_its_connector() {
    let notes = |config: Value, related: &[&str]| {
        let slots = postgres::tests::listing("postgres://db/shop", &[json!({})]);
        let [from, to] = [1, 2].map(|lsn| Position::At(postgres::Lsn(lsn).place()));
        let plan = Plan::new(vec![Step::new("wal", &from, to, None)], Undo::Exact);
        let context = context(&config, related);
        let connectors = Connectors::read(&context);
        let users = connectors.notes_on_users(&plan, &context, &slots.readers[0].address, &slots);
        users.into_iter().chain(connectors.notes_on_unseen()).collect::<String>()
    };
    let worker = "connect+http://worker";
    let uses = "the connector connect+http://worker/pg uses this slot; the skipped changes never reach Kafka, and its task may refuse to start because the slot no longer has its offset";
    assert_eq!(notes(json!({}), &["connect+http://worker/pg", worker]), uses);
    assert_eq!(notes(json!({"slot.name": "other"}), &[worker]), "");
    assert_eq!(notes(json!({"database.dbname": "archive"}), &[worker]), "");
    assert!(notes(json!({"slot.name": "${env:SLOT}"}), &[worker]).contains("may use"));
    let inner = |server| notes(json!({"database.hostname": "inner"}), &[worker, server]);
    assert_eq!(inner("postgres://db?alias=inner"), uses);
    assert!(inner("postgres://staging?alias=inner").starts_with("if the connector's inner:5432 is"));
    for cluster in ["connect+http://down", "connect+http://partial"] {
        assert!(notes(json!({}), &[cluster]).contains("could not check"));
    }
}
