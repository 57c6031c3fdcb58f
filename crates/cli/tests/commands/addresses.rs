//! Addresses in place of groups. The stories test each system with its real server.

use std::net::TcpListener;

use regex::Regex;

use crate::commands::exporter::series;
use crate::commands::support::{Server, eventually};

/// A server with three records in each of two partitions, and a group at 1 in both. Also returns the address
/// of the group.
fn with_group() -> (Server, String) {
    let server = Server::start();
    server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    for partition in ["0", "1"] {
        server.run_with(&["produce", "t", "--partition", partition], "a\nb\nc\n").ok();
    }
    server.run(&["group", "create", "g", "1", "--topic", "t", "--yes"]).ok();
    let address = format!("kafka://{}/g", server.bootstrap);
    (server, address)
}

fn positions(server: &Server, address: &str) -> Vec<String> {
    server.run(&["group", "describe", address, "--columns", "committed", "--no-headers"]).lines()
}

/// A port on which nothing listens.
pub(crate) fn closed() -> String {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string()
}

fn write_profiles(server: &Server, text: &str) {
    let folder = server.folder.path().join("milepost");
    std::fs::create_dir_all(&folder).unwrap();
    std::fs::write(folder.join("config.toml"), text).unwrap();
}

#[test]
fn beside_kafkas_bootstrap_a_name_with_a_scheme_is_a_group() {
    let (server, _) = with_group();
    let name = "nats://a/b/c";
    let refused = server.run(&["group", "create", name, "0", "--topic", "t", "--yes"]);
    assert!(refused.code == 2 && refused.stderr.contains("works only with Kafka"), "{}", refused.stderr);
    server.run(&["group", "create", name, "0", "--topic", "t", "--yes", "-b", &server.bootstrap]).ok();
    let described =
        server.run(&["group", "describe", name, "-b", &server.bootstrap, "--format", "json"]).json();
    assert_eq!(described["groups"][0]["group"], name);
    let encoded = format!("kafka://{}/nats%3A%2F%2Fa%2Fb%2Fc", server.bootstrap);
    assert_eq!(positions(&server, &encoded), ["0", "0"]);
    assert_eq!(
        server.run(&["group", "state", &encoded, "--format", "json"]).json()["groups"][0]["group"],
        name
    );
}

#[test]
fn the_address_of_a_group_gets_the_answer_of_its_name() {
    let (server, address) = with_group();
    server.run(&["group", "snapshot", "create", "g", "--name", "s"]).ok();
    server.run(&["group", "reset", "g", "2", "--all-topics", "--yes"]).ok();
    // These commands run beside another cluster, so only the address can lead them to the first one.
    let other = Server::start();
    let snapshots = server.folder.path().join("snapshots").display().to_string();
    let duration = Regex::new(r"\d+m?s\b").unwrap();
    for (command, code) in [
        ("group describe GROUP --format csv --columns group,topic,partition,committed,lag", 0),
        ("group members GROUP", 0),
        ("group state GROUP", 0),
        ("group export GROUP --as csv", 0),
        ("group peek GROUP", 0),
        ("group config GROUP", 0),
        ("group retention GROUP", 0),
        ("group history GROUP --columns id,what", 0),
        ("trace t:0 0 --group GROUP", 0),
        ("doctor GROUP --format csv", 0),
        ("group reset GROUP earliest --dry-run", 2),
        ("group reset GROUP earliest --all-topics --dry-run", 0),
        ("group reset GROUP 99 --topic t --dry-run", 0),
        ("group reset GROUP @2099-01-01T00:00Z --topic t --yes", 1),
        ("group reset GROUP 0 --lane t:0 --dry-run", 2),
        ("group create GROUP 0 --topic t --dry-run", 1),
        ("group skip GROUP --topic t:0 --dry-run", 0),
        ("group undo GROUP --dry-run --snapshots SNAPSHOTS", 0),
        ("group delete GROUP --dry-run", 0),
        ("group delete-offsets GROUP --topic t --dry-run", 0),
        ("group protect GROUP --dry-run", 0),
        ("group snapshot restore s GROUP --dry-run --snapshots SNAPSHOTS", 0),
    ] {
        let run = |group: &str, more: &[&str]| {
            let line = command.replace("GROUP", group).replace("SNAPSHOTS", &snapshots);
            let ran = other.run(&[&line.split(' ').collect::<Vec<_>>(), more].concat());
            assert_eq!(ran.code, code, "{line}: {ran:?}");
            duration.replace_all(&ran.stdout, "TIME").into_owned()
        };
        let by_name = run("g", &["--bootstrap", &server.bootstrap]);
        assert_eq!(run(&address, &[]), by_name, "{command}");
        assert_eq!(run(&address, &["--bootstrap", &server.bootstrap]), by_name, "{command}");
    }
}

#[test]
fn an_address_of_other_brokers_than_the_flag_changes_nothing() {
    let (server, address) = with_group();
    let (other, _) = with_group();
    for command in [
        &["group", "reset", &address, "0", "--topic", "t"][..],
        &["group", "copy", "g", &address],
        &["group", "copy", &address, "h"],
        &["group", "delete", &address],
    ] {
        let ran = server.run(&[command, &["--yes", "--bootstrap", &other.bootstrap]].concat());
        assert!(ran.code == 2 && ran.stderr.contains("other brokers than --bootstrap"), "{ran:?}");
    }
    assert_eq!(other.run(&["group", "list", "--columns", "group", "--no-headers"]).lines(), ["g"]);
    assert_eq!(positions(&other, "g"), ["1", "1"]);
    assert_eq!(positions(&server, "g"), ["1", "1"]);
}

#[test]
fn a_printed_command_keeps_a_name_that_looks_like_an_address() {
    let (server, address) = with_group();
    let brokers = ["--bootstrap", &server.bootstrap];
    let create = [&["group", "create", "--topic", "t", "--yes"][..], &brokers, &["--", &address, "0"]];
    server.run(&create.concat()).ok();
    let delete = [&["group", "delete", "--yes"][..], &brokers, &["--", &address]];
    server.run(&delete.concat()).ok();
    assert_eq!(positions(&server, "g"), ["1", "1"]);

    let reset = [&["group", "reset", &address, "--all-topics", "--dry-run"][..], &brokers, &["--", "-1"]];
    assert!(server.run(&reset.concat()).ok().contains("replays 2 records"));

    let flags = format!(" --yes --bootstrap {}", server.bootstrap);
    let undo = milepost_ops::quote::command("group undo", [address.as_str()], &flags);
    server.run(&undo.split(' ').skip(1).collect::<Vec<_>>()).ok();
    let encoded = format!("kafka://{}/{}", server.bootstrap, address.replace(':', "%3A").replace('/', "%2F"));
    assert_eq!(positions(&server, &encoded), ["0", "0"]);
    assert_eq!(positions(&server, "g"), ["1", "1"]);
}

#[test]
fn a_change_covers_one_cluster() {
    let (server, address) = with_group();
    let (other, other_address) = with_group();
    let slot = format!("postgres://app@{}/db/slot", closed());
    for names in [[&*address, &*other_address], ["g", &other_address], [&address, &slot]] {
        let ran = server.run(&[&["group", "reset"], &names[..], &["0", "--all-topics", "--yes"]].concat());
        assert_eq!(ran.code, 2, "{ran:?}");
    }
    assert_eq!(server.run(&["group", "copy", "g", &format!("{other_address}2"), "--yes"]).code, 2);
    assert_eq!(positions(&server, "g"), ["1", "1"]);
    assert_eq!(positions(&other, "g"), ["1", "1"]);
}

#[test]
fn a_snapshot_of_two_clusters_is_restored_one_by_one() {
    let (server, address) = with_group();
    let (other, other_address) = with_group();
    server.run(&["group", "snapshot", "create", &address, &other_address, "--name", "s"]).ok();
    for cluster in [&server, &other] {
        cluster.run(&["group", "reset", "g", "latest", "--all-topics", "--yes"]).ok();
    }

    let refused = server.run(&["group", "snapshot", "restore", "s", "--yes"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    for cluster in refused.stderr.split_whitespace().filter(|word| word.starts_with("kafka://")) {
        server.run(&["group", "snapshot", "restore", "s", cluster, "--yes"]).ok();
    }
    assert_eq!(positions(&server, "g"), ["1", "1"]);
    assert_eq!(positions(&other, "g"), ["1", "1"]);
}

#[test]
fn a_restore_takes_nothing_from_a_copy_of_its_cluster() {
    let (server, address) = with_group();
    let folder = tempfile::tempdir().unwrap();
    let [data, backup] =
        [server.folder.path(), folder.path()].map(|path| path.join("data").display().to_string());
    server.run(&["backup", "--data-dir", &data, &backup]).ok();
    let copy = Server::start_with(folder, &[]);
    copy.run(&["group", "reset", "g", "latest", "--all-topics", "--yes"]).ok();
    let copied = format!("kafka://{}/g", copy.bootstrap);
    for (name, addresses) in [("first", [&address, &copied]), ("last", [&copied, &address])] {
        server.run(&["group", "snapshot", "create", addresses[0], addresses[1], "--name", name]).ok();
    }

    for name in ["first", "last"] {
        server.run(&["group", "reset", "g", "2", "--all-topics", "--yes"]).ok();
        server.run(&["group", "snapshot", "restore", name, &address, "--yes"]).ok();
        assert_eq!(positions(&server, "g"), ["1", "1"]);
    }
    // The snapshot of one address leads to that cluster, although the environment names the original.
    server.run(&["group", "snapshot", "create", &copied, "--name", "copy"]).ok();
    copy.run(&["group", "reset", "g", "4", "--all-topics", "--yes"]).ok();
    server.run(&["group", "snapshot", "restore", "copy", "--yes"]).ok();
    assert_eq!([positions(&server, "g"), positions(&copy, "g")], [["1", "1"], ["3", "3"]]);

    let other_name = address.replace("127.0.0.1", "localhost");
    let refused = server.run(&["group", "snapshot", "restore", "first", &other_name, "--yes"]);
    assert!(refused.code == 1 && refused.stderr.contains("has both"), "{refused:?}");
}

#[test]
fn a_snapshot_of_addresses_is_never_taken_for_other_data() {
    let (server, address) = with_group();
    let path = server.run(&["group", "snapshot", "create", &address, "--name", "s"]).ok();
    let path = path.trim().rsplit(' ').next().unwrap();
    assert!(server.run(&["group", "import", path, "--yes"]).stderr.contains("snapshot of addresses"));
    let by_name = ["group", "reset", "g", "snapshot:s", "--all-topics", "--yes"];
    assert!(server.run(&by_name).stderr.contains("nothing to change"));
    let (other, _) = with_group();
    assert!(
        server
            .run(&[&by_name[..], &["--bootstrap", &other.bootstrap]].concat())
            .stderr
            .contains("another system or cluster")
    );
    let elsewhere = ["group", "snapshot", "restore", "s", "g", "--yes", "--bootstrap", &other.bootstrap];
    assert!(server.run(&elsewhere).stderr.contains("another system or cluster"));
    server.run(&["group", "delete", &address, "--yes"]).ok();
    assert_eq!(
        server.run(&["group", "snapshot", "diff", "s", "--columns", "new", "--no-headers"]).lines(),
        ["none"; 2]
    );
    server.run(&["group", "snapshot", "restore", "s", "--yes"]).ok();
    assert_eq!(positions(&server, &address), ["1", "1"]);
    server.run(&["topic", "delete", "t", "--yes"]).ok();
    server.run(&["topic", "create", "t", "--partitions", "2"]).ok();
    let refused = server.run(&["group", "snapshot", "restore", "s", "--yes"]);
    assert!(refused.code == 1 && refused.stderr.contains("topics were recreated"), "{}", refused.stderr);
}

#[test]
fn a_stored_snapshot_of_version_2_opens() {
    let server = Server::start();
    let folder = server.folder.path();
    let header = r#"{"format":"milepost-offsets","version":2,"name":"s","label":null,"created_ms":1,"cluster_id":null}"#;
    let lane = r#"{"name":"t","source":"x","position":{"at":{"text":"3:2","side":"after","order":["3","3"]}},"done":["(3:3..3:5]"]}"#;
    let reader =
        format!(r#"{{"address":"pulsar+http://h/a/b/t/s","lanes":[{lane}],"keeper":"milepost_undo_1_0"}}"#);
    std::fs::write(folder.join("s.jsonl"), format!("{header}\n{reader}\n")).unwrap();
    let shown = server.run(&[
        "group",
        "snapshot",
        "show",
        "s",
        "--snapshots",
        folder.to_str().unwrap(),
        "--format",
        "csv",
    ]);
    assert_eq!(shown.lines()[1], "pulsar+http://h/a/b/t/s,t,after 3:2,milepost_undo_1_0,(3:3..3:5]");
}

#[test]
fn a_profile_names_a_pipeline_and_an_unreachable_part_hides_nothing() {
    let (server, address) = with_group();
    let down = format!("connect+http://{}", closed());
    write_profiles(
        &server,
        &format!("[profiles.p]\naddresses = [{down:?}]\nbootstrap.servers = {:?}\n", server.bootstrap),
    );
    let listed = server.run(&["group", "list", "--profile", "p", "--columns", "reader,lag", "--no-headers"]);
    assert_eq!((listed.code, listed.stdout.trim()), (4, format!("{address}  4 offsets").as_str()));
    assert!(listed.stderr.contains(&down), "{}", listed.stderr);
    assert_eq!(
        server.run(&["group", "describe", "g", "--profile", "p", "--format", "json"]).json()["groups"][0]["group"],
        "g"
    );

    server.run(&["topic", "alter", "t", "--partitions", "3", "--no-init-offsets", "--yes"]).ok();
    server.run_with(&["produce", "t", "--partition", "2"], "a\n").ok();
    let checked = server.run(&["doctor", "--profile", "p", "--fail-on=notice"]);
    assert!(
        checked.code >= 10 && checked.stderr.contains(&format!("not checked: {down}")),
        "{}",
        checked.stderr
    );

    let mut exporter = server.spawn(&["exporter", "--profile", "p", "--listen", "0"]);
    let port = exporter.line().rsplit('=').next().unwrap().to_owned();
    let expected = [
        "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"} 4".to_owned(),
        format!("milepost_address_up{{address=\"{down}\"}} 0"),
    ];
    eventually("both parts show", || {
        series(&port, &["kafka_consumergroup_lag_sum", "milepost_address_up"]) == expected
    });
    exporter.signal("TERM");
    assert_eq!(exporter.end().code, 0);
}

#[test]
fn a_name_is_the_rest_of_the_path_of_the_only_address() {
    let server = Server::start();
    let down = format!("connect+http://{}", closed());
    write_profiles(
        &server,
        &format!(
            "[profiles.one]\naddresses = [{down:?}]\n[profiles.two]\naddresses = [{down:?}, \"nats://127.0.0.1:1\"]\n"
        ),
    );
    for flags in [["--profile", "one"], ["--bootstrap", &down]] {
        let ran = server.run(&[&["group", "describe", "pg"], &flags[..]].concat());
        assert!(ran.code == 4 && ran.stderr.contains(&format!("{down}/pg: ")), "{}", ran.stderr);
    }
    assert!(
        server.run(&["group", "describe", "pg", "--profile", "two"]).stderr.contains("several addresses")
    );
}

#[test]
fn no_secret_in_an_address_is_accepted_or_repeated() {
    let server = Server::start();
    write_profiles(
        &server,
        "[profiles.p]\naddresses = [\"nats://127.0.0.1:1\"]\nnats.pasword = \"hunter2\"\n",
    );
    let lines: [&[&str]; 6] = [
        &["group", "list", "postgres://app:hunter2@127.0.0.1:1"],
        &["group", "reset", "postgres://127.0.0.1:1/db/slot?password=hunter2", "latest"],
        &["doctor", "nats://hunter2@127.0.0.1:1"],
        &["group", "peek", "nats://a:hunter2@127.0.0.1:1/s/c"],
        &["topic", "list", "--bootstrap", "nats://a:hunter2@127.0.0.1:1"],
        &["group", "list", "--profile", "p"],
    ];
    for line in lines {
        let ran = server.run(line);
        assert!(ran.code == 2 && !ran.stderr.contains("hunter2"), "{line:?}: {}", ran.stderr);
    }
}

#[test]
fn by_address_only_a_keeper_is_deleted() {
    let ran = Server::start().run(&["group", "delete", "nats://127.0.0.1:1/ORDERS/billing", "--yes"]);
    assert!(ran.code == 2 && ran.stderr.contains("is not a keeper"), "{}", ran.stderr);
}

#[test]
fn beside_an_address_a_mistyped_scheme_is_no_group() {
    let (server, address) = with_group();
    let ran = server.run(&["group", "copy", &address, "kafak://127.0.0.1:1/billing", "--yes"]);
    assert!(ran.code == 2 && ran.stderr.contains("unknown scheme kafak://"), "{}", ran.stderr);
}

#[test]
fn an_address_finds_the_operations_on_its_group_under_any_host() {
    let (server, address) = with_group();
    server.run(&["group", "delete-offsets", "g", "--topic", "t:1", "--yes"]).ok();
    server.run(&["group", "reset", &address, "earliest", "--topic", "t", "--yes"]).ok();
    assert_eq!(positions(&server, &address), ["0", "0"]);
    let elsewhere = ["group", "operations", "kafka://another-name/g", "--columns", "what", "--no-headers"];
    assert!(server.run(&elsewhere).ok().ends_with("delete-offsets\nreset\n"));
}
