//! The page continues with the silences, the baselines and the kept groups of a release.
//!
//! `tests/released/make_monitor_data.py` says what the data contains.

use std::fs;
use std::path::{Path, PathBuf};

use milepost_ops::state::stable_hash;
use serde_json::{Value, json};

use crate::commands::doctor_history::ago;
use crate::commands::exporter::series;
use crate::commands::released_data::{open, restart, rows, unpack};
use crate::commands::released_page::{Page, request};
use crate::commands::support::{Server, eventually};

const RELEASES: [&str; 5] = ["0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"];
/// The releases whose baselines have version 1.
const RELEASES_WITHOUT_CLOCKS: [&str; 3] = ["0.1.4", "0.1.5", "0.1.6"];
const DAY_MS: i64 = 86_400_000;

/// The server that the released page has watched, with the state of that page beside it.
fn monitored_server(release: &str) -> Server {
    let server = open(release, "folder-monitored");
    unpack(release, "monitor", &state_folder(&server));
    server
}

fn state_folder(server: &Server) -> PathBuf {
    server.folder.path().join("snapshots/page")
}

fn silence_files(server: &Server) -> Vec<PathBuf> {
    let paths = fs::read_dir(state_folder(server)).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "silence")).collect()
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

fn start_page(server: &Server, flags: &[&str]) -> Page {
    let words = ["ui", "--listen", "0", "--metrics", "0", "--interval", "0.2"];
    Page::when_ready(server.spawn(&[&words, flags].concat()))
}

#[test]
fn silences_cover_the_same_readers_and_rules() {
    for release in RELEASES {
        check_silences(release);
    }
}

fn check_silences(release: &str) {
    let server = monitored_server(release);
    let mut released = Vec::new();
    // A silence names the address of its cluster and has an end, so it gets this server's address and another
    // day.
    for path in silence_files(&server) {
        let mut file = read_json(&path);
        file["content"]["address"] = json!(server.bootstrap);
        file["content"]["until_ms"] = json!(ago(0).0 + DAY_MS);
        fs::write(path, file.to_string()).unwrap();
        released.push(file["content"].take());
    }
    let page = start_page(&server, &[]);

    // The silence of `ahead` is for another rule.
    for (reader, value) in [("ahead", " 1"), ("payments.eu", " 0"), ("search", " 0")] {
        let labels = format!(r#"reader="{reader}",rule="beyond-log-end""#);
        for metric in ["milepost_finding{", "milepost_partition_finding{"] {
            eventually(&format!("{metric}{labels}}} has the value{value}"), || {
                let lines = series(&page.metrics, &[metric]);
                lines.iter().any(|line| line.contains(&labels) && line.ends_with(value))
            });
        }
    }

    let response = request(&page.address, "GET /api/findings", "");
    let document: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    let shown = document["silences"].as_array().unwrap();
    assert_eq!(shown.len(), 3, "{shown:?}");
    for silence in released {
        let today = shown.iter().find(|today| today["readers"] == silence["readers"]).unwrap();
        for field in ["rule", "user", "reason", "time_ms", "until_ms"] {
            assert_eq!(today[field], silence[field], "{field}");
        }
    }
}

#[test]
fn baselines_are_converted_and_need_not_be_learned_again() {
    for release in RELEASES_WITHOUT_CLOCKS {
        check_baselines(release);
    }
}

fn check_baselines(release: &str) {
    let server = monitored_server(release);
    // The released file is named after the address of its cluster, which each silence has too.
    let file_of = |address: &str| {
        state_folder(&server).join(format!("groups-{:016x}.behaviour", stable_hash([address])))
    };
    let silence = read_json(&silence_files(&server)[0]);
    let file = file_of(&server.bootstrap);
    fs::rename(file_of(silence["content"]["address"].as_str().unwrap()), &file).unwrap();

    let released = read_json(&file)["content"].take();
    let _page = start_page(&server, &[]);
    let saved = saved_baselines(&server, &read_json(&file));
    assert_eq!(read_json(&file)["content"], released, "the file of {release} stays as it is");
    assert_keeps_baselines(&saved, &released, release);
}

/// Waits until the page has replaced the copy of the released file in the folder of its cluster.
fn saved_baselines(server: &Server, released: &Value) -> Value {
    let saved = || {
        let folder =
            fs::read_dir(server.folder.path().join("milepost/clusters")).ok()?.next()?.unwrap().path();
        let file = folder.join("all.behaviour");
        file.exists().then(|| read_json(&file)).filter(|saved| saved != released)
    };
    eventually("the page has saved the baselines", || saved().is_some());
    let mut saved = saved().unwrap();
    assert_eq!(saved["version"], 2);
    saved["content"].take()
}

fn assert_keeps_baselines(saved: &Value, released: &Value, release: &str) {
    // `billing` has stopped since, so only the released file shows its ten commits, and that it has run.
    let bills = &saved["billing"]["clocks"]["topics"]["bills"];
    assert_eq!((&bills["commits"], &bills["has_run"]), (&json!(10), &json!(true)), "{release}: {bills}");
    let misplaced_since = |content: &Value| {
        content["ahead"]["sources"]["parcels"]["lanes"]["0"]["misplacement"]["since_ms"].as_i64().unwrap()
    };
    assert_eq!(misplaced_since(saved), misplaced_since(released), "{release}");
}

#[test]
fn baselines_of_version_2_need_not_be_learned_again() {
    let server = monitored_server("0.1.7");
    let mut paths = fs::read_dir(state_folder(&server)).unwrap().map(|entry| entry.unwrap().path());
    let file = paths.find(|path| path.extension().is_some_and(|extension| extension == "behaviour")).unwrap();
    let released = read_json(&file);
    assert_eq!(released["version"], 2);

    let _page = start_page(&server, &[]);
    assert_keeps_baselines(&saved_baselines(&server, &released), &released["content"], "0.1.7");
}

#[test]
fn baselines_in_the_folder_of_a_cluster_need_not_be_learned_again() {
    let server = monitored_server("0.2.0");
    let clusters = server.folder.path().join("milepost/clusters");
    unpack("0.2.0", "clusters-monitored", &clusters);
    let cluster_folder = fs::read_dir(clusters).unwrap().next().unwrap().unwrap().path();
    let released = read_json(&cluster_folder.join("all.behaviour"));

    let _page = start_page(&server, &[]);
    assert_keeps_baselines(&saved_baselines(&server, &released), &released["content"], "0.2.0");
}

/// After the expiry, only the file of the release names the group, and shows that its topic is still the
/// same.
#[test]
fn offsets_of_a_kept_group_that_have_expired_during_the_upgrade_are_restored() {
    for release in RELEASES {
        check_kept_group(release);
    }
}

fn check_kept_group(release: &str) {
    let settings = ["offsets.retention.minutes=1", "log.cleaner.backoff.ms=86400000"];
    let server = restart(open(release, "folder-expired"), &settings);
    unpack(release, "monitor", &state_folder(&server));
    let has_group = || rows(&server, "group list", "GROUP").contains(&"kept".to_owned());
    assert!(!has_group());

    let _page = start_page(&server, &["--keep-offsets", "kept"]);
    eventually("the offsets are back", has_group);
    assert_eq!(rows(&server, "group describe kept", "TOPIC,PARTITION,COMMITTED"), ["parcels,0,3"]);
}
