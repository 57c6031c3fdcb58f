//! The folders, backups, snapshots and exports of releases open whole. `tests/released/make_data.py` says
//! what they contain.

use std::path::{Path, PathBuf};
use std::process::Command;

use milepost_client::{Address, Cluster, Options, Target};
use milepost_wire::messages::describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use milepost_wire::messages::describe_client_quotas::{
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};
use milepost_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use milepost_wire::messages::describe_transactions::{
    DescribeTransactionsRequest, DescribeTransactionsResponse,
};
use milepost_wire::messages::end_txn::{EndTxnRequest, EndTxnResponse};
use milepost_wire::{ErrorCode, Request, Response};

use crate::commands::support::{Server, eventually, run_alone};

/// Nothing expires, however old the data is and however slow the test.
const SETTINGS: &[&str] = &[
    "log.retention.ms=-1",
    "milepost.history.retention.ms=4000000000000",
    "milepost.history.fine.retention.ms=4000000000000",
    "offsets.retention.minutes=2147483647",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=2147483647",
    "transaction.remove.expired.transaction.cleanup.interval.ms=2147483647",
    "group.consumer.max.session.timeout.ms=3600000",
    "group.consumer.session.timeout.ms=3600000",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
];

/// Kafka's numbers for the types of resources with settings.
const BROKER: i8 = 4;
const GROUP: i8 = 32;

fn start(folder: tempfile::TempDir, more: &[&str]) -> Server {
    let flags: Vec<&str> = SETTINGS.iter().chain(more).flat_map(|setting| ["--set", setting]).collect();
    Server::start_with(folder, &flags)
}

/// The folder that has a folder for each release.
pub(crate) fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released")
}

pub(crate) fn unpack(release: &str, archive: &str, into: &Path) {
    std::fs::create_dir_all(into).unwrap();
    let archive = releases().join(release).join(format!("{archive}.tar.gz"));
    assert!(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(into).status().unwrap().success());
}

pub(crate) fn open(release: &str, archive: &str) -> Server {
    open_with(release, archive, &[])
}

pub(crate) fn open_with(release: &str, archive: &str, settings: &[&str]) -> Server {
    let folder = tempfile::tempdir().unwrap();
    unpack(release, archive, &folder.path().join("data"));
    run_alone(&["check", "data"], folder.path()).ok();
    start(folder, settings)
}

pub(crate) fn restart(mut server: Server, more: &[&str]) -> Server {
    server.stop();
    start(std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap()), more)
}

/// The rows of a report, without the zero byte that confluent-kafka appends to metadata.
pub(crate) fn rows(server: &Server, command: &str, columns: &str) -> Vec<String> {
    let words: Vec<&str> =
        command.split(' ').chain(["--format", "csv", "--no-headers", "--columns", columns]).collect();
    server.run(&words).lines().iter().map(|row| row.replace('\0', "")).collect()
}

fn offsets(server: &Server, group: &str) -> Vec<String> {
    let mut rows =
        rows(server, &format!("group describe {group}"), "PARTITION,COMMITTED,LEADER-EPOCH,METADATA");
    rows.retain(|row| row != "1,-,-,");
    rows
}

fn records(server: &Server, arguments: &[&str]) -> Vec<String> {
    server.run(&[&["consume", "--until-end", "--format", "%o %T %k %v %h"], arguments].concat()).lines()
}

fn record(offset: usize, key: &str, value: &str) -> String {
    format!("{offset} 1700000000000 {key} {value} h={key}")
}

pub(crate) fn ask<'a, R: Response<'a>>(
    cluster: &'a mut Cluster,
    request: &impl Request<'a>,
    version: i16,
) -> R {
    let deadline = cluster.deadline();
    let connection = cluster.connection(Target::Any, deadline).unwrap();
    connection.call(request, version, deadline).unwrap().decode().unwrap()
}

fn connect(server: &Server) -> Cluster {
    Cluster::connect(Address::parse_list(&server.bootstrap).unwrap(), Options::default()).unwrap()
}

fn setting(server: &Server, resource_type: i8, resource_name: &str, name: &str) -> String {
    let resource =
        DescribeConfigsResource { resource_type, resource_name, configuration_keys: Some(vec![name]) };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let mut cluster = connect(server);
    let answer: DescribeConfigsResponse<'_> = ask(&mut cluster, &request, 4);
    answer.results[0].configs[0].value.unwrap().to_owned()
}

fn check_topics(server: &Server) {
    assert_eq!(rows(server, "topic list", "TOPIC,PARTITIONS"), ["orders,2", "payments,1", "prices,1"]);
    let expected = [
        "0,5,\"max.message.bytes=500000,retention.ms=-1\"",
        "1,3,\"max.message.bytes=500000,retention.ms=-1\"",
        "0,4,\"cleanup.policy=compact,min.cleanable.dirty.ratio=0.01,segment.ms=1000\"",
    ];
    assert_eq!(rows(server, "topic describe orders prices", "START,END,CONFIGS"), expected);
    let codecs = ["none", "gzip", "snappy", "lz4", "zstd"].iter().enumerate();
    let expected: Vec<String> =
        codecs.map(|(offset, codec)| record(offset, codec, &codec.repeat(50))).collect();
    assert_eq!(records(server, &["orders", "-p", "0"]), expected);
    assert_eq!(records(server, &["orders", "-p", "1"]), [record(1, "k", "kept"), record(2, "k", "last")]);
    let last = "3 1700000060000 c 4 h=c".to_owned();
    assert_eq!(records(server, &["prices"]), [record(1, "b", "2"), record(2, "a", "3"), last]);
}

fn check_groups(server: &Server) {
    let expected = [
        "billing,classic,Empty",
        "classic,classic,Stable",
        "consumer,consumer,Stable",
        "ledger,classic,Empty",
    ];
    assert_eq!(rows(server, "group list", "GROUP,TYPE,STATE"), expected);
    assert_eq!(offsets(server, "billing"), BILLING);
    assert_eq!(setting(server, GROUP, "billing", "consumer.session.timeout.ms"), "50000");
    for group in ["classic", "consumer"] {
        assert_eq!(offsets(server, group), [format!("0,3,1,{group}")]);
        let members = rows(server, &format!("group members {group}"), "CLIENT-ID,SUBSCRIBED,ASSIGNED");
        assert_eq!(members, [format!("{group}-client,orders,\"orders:0,1\"")]);
    }
}

/// The open transaction is invisible, and its producer can still commit it.
fn check_transactions(server: &Server) {
    let all = [record(0, "k", "committed"), record(2, "k", "aborted"), record(4, "k", "open")];
    let committed = || records(server, &["payments", "--isolation", "read-committed"]);
    assert_eq!(records(server, &["payments", "--isolation", "read-uncommitted"]), all);
    assert_eq!(committed(), all[..1]);
    assert_eq!(offsets(server, "ledger"), ["0,1,-,committed"]);

    let mut cluster = connect(server);
    let request = DescribeTransactionsRequest { transactional_ids: vec!["committed", "aborted", "open"] };
    let mut producer = (0, 0);
    eventually("the transactions are loaded", || {
        let answer: DescribeTransactionsResponse<'_> = ask(&mut cluster, &request, 0);
        let states = &answer.transaction_states;
        producer = (states[2].producer_id, states[2].producer_epoch);
        states.iter().map(|state| state.transaction_state).eq(["CompleteCommit", "CompleteAbort", "Ongoing"])
    });
    let (producer_id, producer_epoch) = producer;
    let request = EndTxnRequest { transactional_id: "open", producer_id, producer_epoch, committed: true };
    assert_eq!(ask::<EndTxnResponse>(&mut cluster, &request, 3).error_code, ErrorCode::None);
    eventually("the offset is committed", || offsets(server, "ledger") == ["0,3,-,open"]);
    eventually("the record is committed", || committed() == [all[0].as_str(), all[2].as_str()]);
}

/// The ACL, the user, the quota and the changed setting of the server.
fn check_protection(server: Server) {
    assert_eq!(setting(&server, BROKER, "1", "message.max.bytes"), "2000000");
    let mut cluster = connect(&server);
    // 1 matches everything.
    let any = DescribeAclsRequest {
        resource_type_filter: 1,
        resource_name_filter: None,
        pattern_type_filter: 1,
        principal_filter: None,
        host_filter: None,
        operation: 1,
        permission_type: 1,
    };
    let answer: DescribeAclsResponse<'_> = ask(&mut cluster, &any, 3);
    let acls =
        answer.resources.iter().flat_map(|on| on.acls.iter().map(|acl| (on.resource_name, acl.principal)));
    assert_eq!(Vec::from_iter(acls), [("ord", "User:alice")]);
    let answer: DescribeClientQuotasResponse<'_> =
        ask(&mut cluster, &DescribeClientQuotasRequest::default(), 1);
    let quota = &answer.entries.unwrap()[0];
    let quota = (quota.entity[0].entity_name, quota.values[0].key, quota.values[0].value);
    assert_eq!(quota, (Some("alice"), "producer_byte_rate", 1e6));

    let logins =
        ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "sasl.enabled.mechanisms=SCRAM-SHA-256"];
    let server = restart(server, &logins);
    let file = server.folder.path().join("alice.properties");
    let login = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.username=alice\nsasl.password=secret\n";
    std::fs::write(&file, login).unwrap();
    let read =
        |topic| server.run(&["consume", topic, "--until-end", "--client-config", file.to_str().unwrap()]);
    assert_eq!(read("orders").lines().len(), 7);
    let refused = read("payments");
    assert!(refused.code == 1 && refused.stderr.contains("not authorized"), "{refused:?}");
}

const BILLING: [&str; 2] = ["0,4,1,für später", "1,2,-,"];

/// Checks the data as the release left it, and again after this version has written its own checkpoint.
fn opens_whole(release: &str, archive: &str) -> Server {
    let server = open(release, archive);
    check_topics(&server);
    check_groups(&server);
    let server = restart(server, &[]);
    check_topics(&server);
    check_groups(&server);
    check_transactions(&server);
    server
}

#[test]
fn folders_of_28f9633_open_whole() {
    opens_whole("28f9633", "folder");
    opens_whole("28f9633", "folder-killed");
}

#[test]
fn folders_and_backups_of_34f7b88d_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("34f7b88d", archive));
    }
}

#[test]
fn folders_and_backups_of_66985419_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("66985419", archive));
    }
}

#[test]
fn folders_and_backups_of_0_1_3_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.1.3", archive));
    }
}

#[test]
fn folders_and_backups_of_0_1_4_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.1.4", archive));
    }
}

#[test]
fn folders_and_backups_of_0_1_5_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.1.5", archive));
    }
}

#[test]
fn folders_and_backups_of_0_1_6_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.1.6", archive));
    }
}

#[test]
fn folders_and_backups_of_0_1_7_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.1.7", archive));
    }
}

#[test]
fn folders_and_backups_of_0_2_0_open_whole() {
    for archive in ["folder", "folder-killed", "backup"] {
        check_protection(opens_whole("0.2.0", archive));
    }
}

/// `tests/released/make_team_data.py` says what this folder contains.
#[test]
fn a_folder_of_level_8_keeps_its_retention_and_the_name_of_a_deleted_user() {
    let mut folder = tempfile::tempdir().unwrap();
    unpack("0.2.0", "folder-level-8", &folder.path().join("data"));
    run_alone(&["check", "data"], folder.path()).ok();
    let new_users = [
        "--add-scram=SCRAM-SHA-256=[name=bob,password=secret]",
        "--add-scram=SCRAM-SHA-256=[name=carol,password=secret]",
    ];

    // The second start reads the checkpoint that this version has written.
    for _ in 0..2 {
        let mut server = Server::start_with(folder, &new_users);
        assert_eq!(setting(&server, BROKER, "1", "log.retention.ms"), "7776000000");
        let mut users = rows(&server, "user list", "USER");
        users.dedup();
        assert_eq!(users, ["alice", "carol"]);

        server.stop();
        folder = std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap());
    }
}

/// The history has all events of the deleted group `retired`, and brings it back.
fn check_history(server: &Server, flags: &str) {
    let events =
        rows(server, &format!("group history retired --since 2020-01-01T00:00:00Z{flags}"), "WHAT,ID");
    let events =
        Vec::from_iter(events.iter().map(|row| row.split_once(',').unwrap()).filter(|row| row.1 != "-"));
    assert_eq!(Vec::from_iter(events.iter().map(|row| row.0)), ["start", "reset", "deletion"]);
    let undo = format!("group undo retired --yes --event {}{flags}", events[2].1);
    server.run(&Vec::from_iter(undo.split(' '))).ok();
    assert_eq!(offsets(server, "retired"), ["0,4,1,"]);
}

fn check_histories(release: &str) {
    for archive in ["folder", "folder-killed", "backup"] {
        check_history(&open(release, archive), "");
    }
    let server = open(release, "folder");
    let recorded = server.folder.path().join("recorded");
    unpack(release, "recorded", &recorded);
    check_history(&server, &format!(" --recorded {}", recorded.display()));
}

#[test]
fn histories_of_66985419_open_whole() {
    check_histories("66985419");
}

#[test]
fn histories_of_0_1_3_open_whole() {
    check_histories("0.1.3");
}

#[test]
fn histories_of_0_1_4_open_whole() {
    check_histories("0.1.4");
}

#[test]
fn histories_of_0_1_5_open_whole() {
    check_histories("0.1.5");
}

#[test]
fn histories_of_0_1_6_open_whole() {
    check_histories("0.1.6");
}

#[test]
fn histories_of_0_1_7_open_whole() {
    check_histories("0.1.7");
}

#[test]
fn histories_of_0_2_0_open_whole() {
    check_histories("0.2.0");
}

fn restore_snapshot_of_address(release: &str) {
    let server = open(release, "folder");
    let saved = std::fs::read_to_string(releases().join(release).join("snapshot-kafka.jsonl")).unwrap();
    let (old_bootstrap, _) = saved.split_once("kafka://").unwrap().1.split_once('/').unwrap();
    let snapshots = server.folder.path().join("snapshots");
    std::fs::create_dir(&snapshots).unwrap();
    std::fs::write(snapshots.join("address.jsonl"), saved.replace(old_bootstrap, &server.bootstrap)).unwrap();
    server.run(&["group", "delete", "billing", "--yes"]).ok();
    server.run(&["group", "snapshot", "restore", "address", "--yes"]).ok();
    assert_eq!(offsets(&server, "billing"), BILLING);
}

#[test]
fn a_snapshot_of_an_address_is_restored() {
    restore_snapshot_of_address("66985419");
    restore_snapshot_of_address("0.1.3");
    restore_snapshot_of_address("0.1.4");
    restore_snapshot_of_address("0.1.5");
    restore_snapshot_of_address("0.1.6");
    restore_snapshot_of_address("0.1.7");
    restore_snapshot_of_address("0.2.0");
}

#[test]
fn snapshots_and_exports_are_restored() {
    for release in ["28f9633", "34f7b88d", "66985419", "0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"] {
        let server = open(release, "folder");
        let (files, snapshots) = (releases().join(release), server.folder.path().join("snapshots"));
        std::fs::create_dir(&snapshots).unwrap();
        std::fs::copy(files.join("snapshot.jsonl"), snapshots.join("released.jsonl")).unwrap();
        let export = files.join("export.jsonl");
        for restore in [&["snapshot", "restore", "released"][..], &["import", export.to_str().unwrap()]] {
            server.run(&["group", "delete", "billing", "--yes"]).ok();
            server.run(&[&["group"], restore, &["--yes"]].concat()).ok();
            assert_eq!(offsets(&server, "billing"), BILLING, "{release}: {restore:?}");
        }
    }
}
