//! `milepost topic`, and the common behaviour of all commands.

use serde_json::json;

use crate::commands::support::{Server, run_alone};

#[test]
fn topics_are_created_listed_described_and_deleted() {
    let server = Server::start();
    assert_eq!(server.run(&["topic", "list", "--format", "json"]).json(), json!([]));
    let made = ["topic", "create", "orders", "--partitions", "2", "--config", "segment.bytes=1048576"];
    assert_eq!(server.run(&made).ok(), "created orders\n");
    let id = server.run(&["topic", "create", "other", "--format", "json"]).json()["id"].clone();
    assert!(id.as_str().is_some_and(|id| id.len() == 22), "{id}");

    let listed = server.run(&["topic", "list"]).lines();
    assert_eq!(listed, ["TOPIC   PARTITIONS", "orders  2", "other   1"]);
    let internal = server.run(&["topic", "list", "--internal", "--format", "json"]).json();
    assert_eq!(internal[0]["name"], "__consumer_offsets");

    let described = server.run(&["topic", "describe", "other", "orders", "--format", "json"]).json();
    assert_eq!(described[0]["id"], id);
    assert_eq!(described[1]["configs"], json!({ "segment.bytes": "1048576" }));
    let partition = |number| {
        json!({
            "partition": number, "leader": 1, "start_offset": 0, "end_offset": 0, "replicas": [1], "in_sync": [1],
        })
    };
    assert_eq!(described[1]["partitions"], json!([partition(0), partition(1)]));
    let formed = |flags: &[&str]| server.run(&[&["topic", "describe", "orders"], flags].concat()).ok();
    assert_eq!(
        formed(&["--format", "csv", "--columns", "topic,partition,end,in-sync,configs"]),
        "TOPIC,PARTITION,END,IN-SYNC,CONFIGS\norders,0,0,1,segment.bytes=1048576\norders,1,0,1,segment.bytes=1048576\n"
    );
    assert_eq!(formed(&["--columns", "partition,topic", "--no-headers"]), "0  orders\n1  orders\n");
    assert!(formed(&["--format", "yaml"]).contains("  name: orders\n"));
    assert!(formed(&["--format", "wide"]).starts_with("TOPIC   PARTITION  LEADER"));
    assert!(formed(&["--format", "text"]).starts_with("orders\n  id "));

    assert_eq!(
        server.run(&["topic", "delete", "orders", "other", "--yes"]).ok(),
        "deleted orders\ndeleted other\n"
    );
    let empty = server.run(&["topic", "list"]);
    assert_eq!((empty.code, empty.stdout.as_str()), (0, ""), "{empty:?}");
    assert_eq!(empty.stderr, "milepost: no topics; --internal includes internal ones\n");
}

#[test]
fn a_server_starts_with_the_properties_file_of_a_kafka_broker() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.properties");
    let settings = "# Server Basics\n\
        process.roles=broker,controller\n\
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        advertised.listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://localhost:9093\n\
        controller.listener.names=CONTROLLER\n\
        num.io.threads=8\n\
        num.partitions=3\n\
        metric.reporters=com.example.Reporter\n";
    std::fs::write(&file, settings).unwrap();
    let server = Server::start_with(folder, &["--config", file.to_str().unwrap()]);
    server.run(&["topic", "create", "t"]).ok();
    assert_eq!(server.run(&["topic", "list"]).lines(), ["TOPIC  PARTITIONS", "t      3"]);
}

#[test]
fn errors_are_reported_in_words_and_by_the_exit_code() {
    let server = Server::start();
    server.run(&["topic", "create", "there"]).ok();
    let refused = [
        (["topic", "create", "there"], "milepost: there: the topic already exists [TOPIC_ALREADY_EXISTS]"),
        (["topic", "create", "no/name"], "milepost: no/name: invalid topic name"),
        (["topic", "describe", "gone"], "milepost: gone: the topic or partition does not exist"),
    ];
    for (arguments, words) in refused {
        let ran = server.run(&arguments);
        assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
        assert!(ran.stderr.starts_with(words), "{ran:?}");
    }
    let taken = server.run(&["topic", "create", "there"]).stderr;
    assert!(taken.ends_with("[TOPIC_ALREADY_EXISTS]\n"), "the message of the server adds nothing: {taken}");
    // A missing topic hides neither the others nor another error.
    let ran = server.run(&["topic", "describe", "gone", "there", "lost", "--format", "json"]);
    let described: serde_json::Value = serde_json::from_str(&ran.stdout).expect("JSON");
    assert_eq!((ran.code, &described[0]["name"]), (1, &json!("there")), "{ran:?}");
    assert!(ran.stderr.contains("gone: ") && ran.stderr.contains("lost: "), "{ran:?}");
    // One name is mistyped, so no topic is deleted.
    let ran = server.run(&["topic", "delete", "there", "gone", "--yes"]);
    assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
    assert!(
        ran.stderr.starts_with("milepost: gone: ") && ran.stderr.ends_with("nothing was deleted\n"),
        "{ran:?}"
    );
    assert_eq!(server.run(&["topic", "delete", "there", "--dry-run"]).ok(), "would delete there\n");
    server.run(&["topic", "describe", "there"]).ok();
}

#[test]
fn nothing_is_deleted_without_confirmation() {
    let server = Server::start();
    server.run(&["topic", "create", "kept"]).ok();
    let ran = server.run(&["topic", "delete", "kept"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("--yes"), "{ran:?}");
    assert_eq!(server.run(&["topic", "describe", "kept", "--format", "json"]).json()[0]["name"], "kept");
}

#[test]
fn a_running_group_needs_no_pause_if_the_server_commits_its_starts() {
    for is_on in [true, false] {
        let setting = format!("milepost.init.offsets.enable={is_on}");
        let server = Server::start_with(tempfile::tempdir().unwrap(), &["--set", &setting]);
        server.run(&["topic", "create", "orders"]).ok();
        server.run(&["group", "create", "billing", "earliest", "--topic", "orders", "--yes"]).ok();
        server.run_with(&["produce", "orders"], "old\n").ok();
        let mut member = server.spawn(&["consume", "orders", "--group", "billing"]);
        assert_eq!(member.line(), "old");

        let ran = server.run(&["topic", "alter", "orders", "--partitions", "2", "--yes"]);
        member.signal("TERM");
        member.end().ok();
        if !is_on {
            assert!(ran.code != 0 && ran.stderr.contains("--live"), "{ran:?}");
            continue;
        }
        assert!(ran.ok().contains("the server commits its starts"));
        server.run_with(&["produce", "orders", "--partition", "1"], "new\n").ok();
        let unread =
            server.run(&["consume", "orders", "--group", "billing", "--from", "latest", "--until-end"]);
        assert_eq!(unread.lines(), ["new"]);
    }
}

#[test]
fn partitions_are_added_after_a_warning_about_keys() {
    let server = Server::start();
    server.run(&["topic", "create", "orders", "--partitions", "2"]).ok();
    let alter = |flags: &[&str]| server.run(&[&["topic", "alter", "orders", "--partitions"], flags].concat());
    let partitions = || server.run(&["topic", "list", "--format", "json"]).json()[0]["partitions"].clone();

    let planned = alter(&["4", "--dry-run"]);
    assert!(
        planned.code == 0 && planned.stdout.ends_with("orders would have 4 partitions (now: 2)\n"),
        "{planned:?}"
    );
    assert!(planned.stderr.contains("about 50% of the keys"), "{planned:?}");
    let unconfirmed = alter(&["4"]);
    assert!(unconfirmed.code == 2 && unconfirmed.stderr.contains("--yes"), "{unconfirmed:?}");
    assert_eq!(partitions(), 2);

    let added = alter(&["4", "--yes", "--format", "json"]);
    assert!(added.stderr.contains("about 50% of the keys"), "{added:?}");
    let document = json!({
        "name": "orders", "old_partitions": 2, "new_partitions": 4, "moved_keys_percent": 50, "written": true,
    });
    let added = added.json();
    for (field, value) in document.as_object().unwrap() {
        assert_eq!(&added[field], value, "{field}");
    }
    assert_eq!(partitions(), 4);
    assert_eq!(server.run_with(&["produce", "orders", "--partition", "3"], "a\n").ok(), "acknowledged 1\n");

    let repeated = alter(&["4", "--yes"]);
    assert_eq!(repeated.ok(), "orders already has 4 partitions\n");
    assert!(alter(&["5", "--yes"]).ok().contains("orders now has 5 partitions (before: 4)"));
}

#[test]
fn a_topic_that_cannot_get_the_partitions_stays_as_it_is() {
    let server = Server::start();
    server.run(&["topic", "create", "orders", "--partitions", "2"]).ok();
    for (topic, partitions, words) in [
        (
            "orders",
            "1",
            "orders: the topic has 2 partitions, and partitions cannot be removed [INVALID_PARTITIONS]",
        ),
        ("orders", "2000000000", "[POLICY_VIOLATION]"),
        ("gone", "4", "gone: the topic or partition does not exist"),
        ("__consumer_offsets", "100", "[INVALID_PARTITIONS]"),
    ] {
        for flag in ["--dry-run", "--yes"] {
            let ran = server.run(&["topic", "alter", topic, "--partitions", partitions, flag]);
            assert_eq!((ran.code, ran.stdout.as_str()), (1, ""), "{ran:?}");
            assert!(ran.stderr.contains(words), "{ran:?}");
        }
    }
    assert_eq!(server.run(&["topic", "list", "--format", "json"]).json()[0]["partitions"], 2);
}

#[test]
fn invalid_flags_and_unreachable_clusters_have_their_own_exit_codes() {
    let folder = tempfile::tempdir().unwrap();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = listener.local_addr().unwrap().to_string();
    // A port that was free a moment ago, so no program listens on it.
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let cases: [(&[&str], i32, &str); 8] = [
        (&["topic", "list", "--bootstrap", &closed], 4, "; check the address, and that the broker runs"),
        (&["topic", "list", "--bootstrap", &silent, "--timeout", "0.2"], 4, "did not answer within 0.2s"),
        (
            &["topic", "list", "--bootstrap", "host:port"],
            2,
            "invalid address \"host:port\": expected HOST:PORT",
        ),
        (&["topic", "list", "--timeout", "never"], 2, "expected a number of seconds above 0"),
        (&["doctor", "--history", "abc"], 2, "expected a number of seconds from 0 to 86400"),
        (&["topic", "lost"], 2, "unrecognized subcommand"),
        (&["group", "create", "", "earliest", "--topic", "t"], 2, "the name of the new group is empty"),
        (
            &["serve", "--log", "warning"],
            2,
            "--log warning: unknown level \"warning\"; use error, warn, info",
        ),
    ];
    for (arguments, code, words) in cases {
        let ran = run_alone(arguments, folder.path());
        assert_eq!((ran.code, ran.stdout.as_str()), (code, ""), "{ran:?}");
        assert!(ran.stderr.contains(words), "{ran:?}");
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "a client leaves nothing behind");
}

#[test]
fn an_internal_topic_belongs_to_the_streams_application_with_the_longest_name() {
    let server = Server::start();
    let run = |line: &str| server.run(&line.split(' ').collect::<Vec<_>>());
    for topic in ["in", "orders-audit-log-repartition", "orders-eu-sums-repartition"] {
        run(&format!("topic create {topic} --partitions 1")).ok();
    }
    run("group create orders 0 --topic in --topic orders-audit-log-repartition --yes").ok();
    run("group create orders-eu 0 --topic in --topic orders-eu-sums-repartition --yes").ok();
    run("group create orders-audit 0 --topic in --yes").ok();

    let ran = run("topic alter in --partitions 2 --yes");
    let application = "is a Kafka Streams application with internal topics, such as";
    let words = ran.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains(&format!("orders {application} orders-audit-log-repartition")), "{ran:?}");
    assert!(words.contains(&format!("orders-eu {application} orders-eu-sums-repartition")), "{ran:?}");
    assert_eq!(words.matches(application).count(), 2, "{ran:?}");
}

#[test]
fn the_search_for_unread_records_looks_up_only_the_doomed_topics() {
    let server = crate::commands::released_page::server_with_groups(&[("billing", 1)]);
    server.run(&["topic", "create", "refunds", "--partitions", "1"]).ok();
    server.run(&["group", "create", "both", "0", "--topic", "orders,refunds", "--yes"]).ok();

    let brokers = vec![server.bootstrap.parse().unwrap()];
    let mut cluster =
        milepost_client::Cluster::connect(brokers, milepost_client::Options::default()).unwrap();
    let doomed = ["refunds".to_owned()];
    let groups =
        milepost_kafka_admin::collect::groups_in_topics(&mut cluster, &["billing", "both"], &doomed).unwrap();
    assert!(groups[0].partitions.is_empty());
    assert_eq!(Vec::from_iter(groups[1].topics()), ["refunds"]);
    assert!(groups[1].partitions[0].log.is_ok());
}
