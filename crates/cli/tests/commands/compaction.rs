//! Without a recorder, the findings and undos of a machine outlast the compaction of `__consumer_offsets`.

use std::fs;
use std::path::PathBuf;

use milepost_client::{Cluster, GroupEvent, GroupMember, GroupOptions, Options};
use serde_json::Value;

use crate::commands::exporter::series;
use crate::commands::group_describe::{commit, fill};
use crate::commands::group_undo::delete;
use crate::commands::interfaces::word;
use crate::commands::quiet_partitions::{findings, follow_fix, offsets_of};
use crate::commands::support::{PATIENCE, Ran, Server, eventually};

const SKIPPED: &str =
    r#"milepost_finding{system="kafka",reader="g",rule="skipped-records",severity="critical""#;

/// A server that keeps no history, as Kafka. Its stopped group `g` is at 2.
fn server_with_stopped_group() -> Server {
    let settings = [
        "--set=milepost.history.enable=false",
        "--set=offsets.topic.num.partitions=1",
        "--set=offsets.topic.segment.bytes=1048576",
        "--set=log.cleaner.backoff.ms=100",
    ];
    let server = Server::start_with(tempfile::tempdir().unwrap(), &settings);
    fill(&server);
    commit(&server, "g", &[(0, 2, Some(0), ""), (1, 0, Some(0), "")]);

    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    let mut member = GroupMember::new(&mut cluster, GroupOptions::new("g"), &["t".to_owned()]).unwrap();
    while !matches!(member.poll(&mut cluster, PATIENCE).unwrap(), GroupEvent::Assigned(_)) {}
    member.leave(&mut cluster).unwrap();
    server
}

/// The same, after another tool has moved `g` to 9.
fn server_with_skip() -> Server {
    let server = server_with_stopped_group();
    commit(&server, "g", &[(0, 9, None, "")]);
    server
}

/// Commits for another group, until the log has lost the earlier commits of `g`.
fn compact(server: &Server) {
    let metadata = "m".repeat(4_000);
    eventually("the log is compacted", || {
        for _ in 0..70 {
            commit(server, "filler", &[(0, 10, None, &metadata), (1, 0, None, &metadata)]);
        }
        let history = on_another_machine(server, &["group", "history", "g", "--format=json"]).stdout;
        !history.contains("\"reset\"") && !history.contains("\"deletion\"")
    });
}

fn on_another_machine(server: &Server, arguments: &[&str]) -> Ran {
    let home = tempfile::tempdir().unwrap();
    let mut command = server.command(arguments);
    for variable in ["XDG_DATA_HOME", "XDG_CACHE_HOME", "MILEPOST_SNAPSHOTS"] {
        command.env(variable, home.path());
    }
    Ran::from_output(&command.output().unwrap())
}

fn skip_findings(ran: &Ran) -> Vec<Value> {
    let document: Value = serde_json::from_str(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"));
    let findings = document["findings"].as_array().unwrap().iter();
    findings.filter(|finding| finding["rule"] == "skipped-records").cloned().collect()
}

fn doctor(server: &Server) -> Ran {
    server.run(&["doctor", "g", "--format=json"])
}

fn delete_cache(server: &Server) {
    let cache = server.folder.path().join("cache");
    if cache.exists() {
        fs::remove_dir_all(cache).unwrap();
    }
}

fn file_of_events(server: &Server) -> PathBuf {
    let mut folders = fs::read_dir(server.folder.path().join("milepost/clusters")).unwrap();
    let mut files =
        fs::read_dir(folders.next().unwrap().unwrap().path()).unwrap().map(|file| file.unwrap().path());
    files.find(|path| path.extension().is_some_and(|extension| extension == "memory")).unwrap()
}

#[test]
fn a_finding_and_its_fix_outlast_a_compaction_and_the_cache() {
    let server = server_with_skip();
    let found = skip_findings(&doctor(&server));
    assert_eq!(found[0]["severity"], "critical");

    compact(&server);
    assert!(skip_findings(&on_another_machine(&server, &["doctor", "g", "--format=json"])).is_empty());
    for _ in 0..2 {
        assert_eq!(skip_findings(&doctor(&server)), found);
        delete_cache(&server);
    }

    let fix: Vec<&str> = found[0]["fix"].as_str().unwrap().split(' ').skip(1).collect();
    server.run(&[&fix[..], &["--yes"]].concat()).ok();
    let consumed = server.run(&["consume", "t", "--group", "g", "--until-end"]).lines();
    assert_eq!(consumed, ["2", "3", "4", "5", "6", "7", "8", "9"]);

    // The log loses the undo too, before any check has read it.
    compact(&server);
    delete_cache(&server);
    assert_eq!(skip_findings(&doctor(&server)), [] as [Value; 0]);
}

#[test]
fn an_exporter_has_its_finding_again_after_a_compaction_and_a_restart() {
    let server = server_with_skip();
    let watch = || {
        let mut exporter = server.spawn(&["exporter", "--listen=0", "--interval=0.2"]);
        let address = word(&exporter.line(), "listen=");
        eventually("the exporter shows the skip", || series(&address, &[SKIPPED]).len() == 1);
        exporter.signal("TERM");
        exporter.end().ok();
    };
    watch();
    compact(&server);
    delete_cache(&server);
    watch();
}

#[test]
fn a_damaged_file_is_replaced_a_newer_one_stays_and_no_place_costs_only_the_memory() {
    let server = server_with_skip();
    let found = skip_findings(&doctor(&server));
    let path = file_of_events(&server);
    let intact = fs::read(&path).unwrap();

    let mut newer = intact.clone();
    newer[3] = 2;
    fs::write(&path, &newer).unwrap();
    let ran = doctor(&server);
    assert!(skip_findings(&ran) == found && ran.stderr.contains("format version 2"), "{ran:?}");
    assert_eq!(fs::read(&path).unwrap(), newer);

    fs::write(&path, &intact[..intact.len() - 1]).unwrap();
    let ran = doctor(&server);
    assert!(skip_findings(&ran) == found && ran.stderr.contains("is damaged"), "{ran:?}");
    assert!(!doctor(&server).stderr.contains("is damaged"));

    let events = server.folder.path().join("milepost/clusters");
    fs::remove_dir_all(&events).unwrap();
    fs::write(events, "").unwrap();
    let ran = doctor(&server);
    assert!(skip_findings(&ran) == found && ran.stderr.contains("cannot keep the events"), "{ran:?}");
}

#[test]
fn a_poll_has_the_offsets_of_a_deletion_that_was_compacted_before_anybody_read_it() {
    let server = server_with_stopped_group();
    doctor(&server);
    delete(&server);
    compact(&server);
    let lost = findings(&server, "lost-offsets");
    assert_eq!(lost.len(), 1, "{lost:?}");
    follow_fix(&server, &lost[0]);
    assert_eq!(offsets_of(&server, "g"), ["t:0 at 2", "t:1 at 0"]);
    assert_eq!(findings(&server, "lost-offsets").len(), 0);
}
