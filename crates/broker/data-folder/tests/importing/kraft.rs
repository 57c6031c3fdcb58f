//! What an import takes from Kafka's metadata log. A story imports the log of a real broker.

use std::fs;

use milepost_batch::{BatchOptions, Marker, build_marker, stamp};
use milepost_data_folder::import::{Import, ImportError, Incomplete, NoMetadata, Scope};
use milepost_metadata::STORED_SETTINGS_KEY;
use milepost_model::{LeaderEpoch, Offset, Timestamp, TopicId, TransactionEnd};

use super::{ORDERS, Source, batch, opened, producer, run};

const METADATA: &str = "__cluster_metadata";
const BEGIN: u8 = 23;
const END: u8 = 24;
const ABORT: u8 = 25;

fn record(record_type: u8, fields: &[&[u8]]) -> Vec<u8> {
    [&[1, record_type, 0][..], &fields.concat(), &[0]].concat()
}

fn text(text: &str) -> Vec<u8> {
    [&[u8::try_from(text.len() + 1).unwrap()], text.as_bytes()].concat()
}

fn topic(id: TopicId) -> Vec<u8> {
    record(2, &[&text("orders"), &id.0])
}

fn topic_setting(name: &str, value: &str) -> Vec<u8> {
    record(4, &[&[2], &text("orders"), &text(name), &text(value)])
}

/// Denies an operation on the topic `orders` to a user. Operation 3 is Read.
fn deny(id: u8, user: &str, operation: u8) -> Vec<u8> {
    record(18, &[&[id; 16], &[2], &text("orders"), &[3], &text(user), &text("*"), &[operation, 2]])
}

/// One batch for each record.
fn batches(base: i64, records: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let batch_of =
        |(offset, value): (i64, &Vec<u8>)| batch(offset, 1, BatchOptions::default(), &[(b"", Some(value))]);
    (base..).zip(records).map(batch_of).collect()
}

fn control_batch(offset: i64) -> Vec<u8> {
    let marker = Marker { end: TransactionEnd::Commit, coordinator_epoch: 0 };
    let mut bytes = build_marker(producer(1), marker, Timestamp(0), Offset(offset));
    stamp(&mut bytes, Offset(offset), LeaderEpoch(1));
    bytes
}

fn source_with(base: i64, records: &[Vec<u8>]) -> Source {
    let source = Source::new();
    source.partition("orders", 0, ORDERS);
    fs::create_dir(source.path().join("__cluster_metadata-0")).unwrap();
    source.segment(METADATA, 0, base, &batches(base, records));
    source
}

fn refusal(source: &Source) -> String {
    let target = tempfile::tempdir().unwrap();
    source.import(target.path()).unwrap_err().to_string()
}

fn denied_users(source: &Source) -> Vec<String> {
    let target = tempfile::tempdir().unwrap();
    source.import(target.path()).unwrap();
    let (_, metadata) = opened(target.path());
    let mut users: Vec<_> = metadata.image().acls().iter().map(|acl| acl.principal.clone()).collect();
    users.sort();
    users
}

#[test]
fn topics_need_the_metadata_log_and_offsets_do_not() {
    let target = tempfile::tempdir().unwrap();
    for source in [Source::new(), source_with(0, &[])] {
        let order = Import { no_metadata: NoMetadata::Refuse, ..source.order(target.path()) };
        assert!(matches!(run(&order), Err(ImportError::NoKraft(_))));
    }
    let source = Source::new();
    run(&Import {
        no_metadata: NoMetadata::Refuse,
        scope: Scope::OffsetsOnly,
        ..source.order(target.path())
    })
    .unwrap();
}

#[test]
fn a_metadata_log_that_does_not_know_a_topic_is_refused() {
    let target = tempfile::tempdir().unwrap();
    let source = source_with(0, &[topic(TopicId([7; 16]))]);
    let order = Import { no_metadata: NoMetadata::Refuse, ..source.order(target.path()) };
    assert!(matches!(run(&order), Err(ImportError::NotInKraft(name)) if name == "orders"));
}

#[test]
fn a_folder_that_lacks_a_topic_or_its_last_partition_is_refused() {
    let partition = |id: TopicId, index: i32| record(3, &[&index.to_be_bytes(), &id.0]);
    let late = TopicId([7; 16]);
    let orders = [topic(ORDERS), partition(ORDERS, 0)];
    let other = [record(2, &[&text("late"), &late.0]), partition(late, 0)];
    let deleted = [&orders[..], &other, &[record(9, &[&late.0])]].concat();
    source_with(0, &deleted).import(tempfile::tempdir().unwrap().path()).unwrap();

    for (added, missing) in [(&[partition(ORDERS, 1)][..], "orders-1"), (&other, "late-0")] {
        let source = source_with(0, &[&orders[..], added].concat());
        assert!(refusal(&source).contains(&format!("the folder lacks {missing}")));
        let target = tempfile::tempdir().unwrap();
        run(&Import { incomplete: Incomplete::Accept, ..source.order(target.path()) }).unwrap();
    }
}

#[test]
fn a_user_whom_kafka_has_deleted_stays_deleted() {
    let target = tempfile::tempdir().unwrap();
    let deletion = |user| record(22, &[&text(user), &[1]]);
    let source = source_with(0, &[deletion("before"), deletion("after")]);
    let snapshot = [control_batch(0), batches(1, &[topic(ORDERS)]).concat(), control_batch(2)].concat();
    source.put("__cluster_metadata-0/00000000000000000001-0000000001.checkpoint", &snapshot);
    source.import(target.path()).unwrap();

    let (_, metadata) = opened(target.path());
    for user in ["before", "after"] {
        assert!(metadata.image().credentials().was_deleted(user), "{user}");
    }
}

#[test]
fn the_retention_of_all_brokers_is_kept_and_no_default_applies() {
    let of_brokers = record(4, &[&[4], &text(""), &text("log.retention.bytes"), &text("4096")]);
    let target = tempfile::tempdir().unwrap();
    source_with(0, &[topic(ORDERS), of_brokers]).import(target.path()).unwrap();

    let (_, metadata) = opened(target.path());
    let configs = |key| &metadata.image().configs_of_broker(key).unwrap().configs;
    assert_eq!(configs("")["log.retention.bytes"], "4096");
    assert_eq!(configs(STORED_SETTINGS_KEY)["log.retention.ms"], "-1");
}

#[test]
fn a_topic_has_its_settings_but_not_those_of_a_deleted_topic_with_its_name() {
    let deleted = TopicId([7; 16]);
    let records = [
        topic(deleted),
        topic_setting("retention.ms", "1"),
        record(9, &[&deleted.0]),
        topic(ORDERS),
        topic_setting("cleanup.policy", "compact"),
        topic_setting("of.a.vendor", "1"),
    ];
    let target = tempfile::tempdir().unwrap();
    let imported = source_with(0, &records).import(target.path()).unwrap();
    assert_eq!(imported.skipped_settings, [("orders".to_owned(), "of.a.vendor".to_owned())]);

    let (_, metadata) = opened(target.path());
    let configs = &metadata.image().topic("orders").unwrap().configs;
    assert_eq!(Vec::from_iter(configs.keys()), ["cleanup.policy"]);
}

#[test]
fn only_the_acls_of_transactions_that_ended_count() {
    let transaction = |id, user, last| [record(BEGIN, &[]), deny(id, user, 3), record(last, &[])];
    let open = [record(BEGIN, &[]), record(19, &[&[1; 16]])];
    let records = [&transaction(1, "User:ended", END)[..], &transaction(2, "User:aborted", ABORT), &open];
    assert_eq!(denied_users(&source_with(0, &records.concat())), ["User:ended"]);
}

#[test]
fn the_log_continues_a_complete_snapshot_and_has_no_gap() {
    let source = source_with(9, &[deny(1, "User:deleted", 3), deny(2, "User:later", 3)]);
    assert!(refusal(&source).contains("the records from offset 0 on are missing"));

    let name = "__cluster_metadata-0/00000000000000000010-0000000001.checkpoint";
    let unfinished = [control_batch(0), batches(1, &[deny(3, "User:earlier", 3)]).concat()].concat();
    source.put(name, &unfinished);
    assert!(refusal(&source).contains("the snapshot is incomplete"));

    source.put(name, &[unfinished, control_batch(2)].concat());
    assert_eq!(denied_users(&source), ["User:earlier", "User:later"]);
}

#[test]
fn an_acl_that_this_version_does_not_understand_is_refused() {
    assert!(refusal(&source_with(0, &[deny(1, "User:a", 99)])).contains("operation"));
    let mut newer = deny(1, "User:a", 3);
    newer[2] = 1;
    assert!(refusal(&source_with(0, &[newer])).contains("version"));
}
