//! `milepost check` on sound and damaged data folders.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::commands::support::{Ran, Server, run_alone};

/// The folder of a server that was killed: the topic `orders` with records, and the group `billing`.
fn killed() -> TempDir {
    // With this durability, the journal tells which data was acknowledged.
    let mut server = Server::start_with(tempfile::tempdir().unwrap(), &["--durability", "sync"]);
    server.run(&["topic", "create", "orders"]).ok();
    server.run_with(&["produce", "orders"], "one\ntwo\nMARKMARK\n").ok();
    server.run(&["group", "create", "billing", "2", "--topic", "orders", "--yes"]).ok();
    std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap())
}

/// The folder of a server that was stopped, so that all data is in the segment files.
fn stopped() -> TempDir {
    let folder = killed();
    let mut server = Server::start_in(folder);
    server.stop();
    std::mem::replace(&mut server.folder, tempfile::tempdir().unwrap())
}

fn check(folder: &TempDir, flags: &[&str]) -> Ran {
    run_alone(&[&["check", "data"], flags].concat(), folder.path())
}

/// Every file with its content.
pub(crate) fn content(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(content(&path));
        } else {
            found.push((path.clone(), fs::read(&path).unwrap()));
        }
    }
    found.sort();
    found
}

/// Checks a damaged folder. Returns the rules of its damage, and the first finding with that rule.
fn damage(folder: &TempDir) -> (Vec<String>, Value) {
    let before = content(folder.path());
    let ran = check(folder, &["--format", "json"]);
    assert!(content(folder.path()) == before, "the check changed something");
    assert_eq!(ran.code, 1, "{ran:?}");
    let document: Value = serde_json::from_str(&ran.stdout).unwrap();
    assert_eq!(document["sound"], false);
    let findings = document["findings"].as_array().unwrap();
    let damage: Vec<_> = findings.iter().filter(|finding| finding["severity"] == "damage").collect();
    let rules = damage.iter().map(|finding| finding["rule"].as_str().unwrap().to_owned()).collect();
    (rules, damage[0].clone())
}

fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// The position of a text in a file.
fn find(path: &Path, text: &[u8]) -> Option<usize> {
    fs::read(path).unwrap().windows(text.len()).position(|window| window == text)
}

fn journal_files(folder: &TempDir) -> Vec<PathBuf> {
    let files = fs::read_dir(folder.path().join("data/journal")).unwrap();
    files.map(|file| file.unwrap().path()).filter(|path| path.extension().unwrap() == "journal").collect()
}

#[test]
fn a_sound_folder_is_left_as_it_is_also_after_a_crash() {
    for folder in [killed(), stopped()] {
        let before = content(folder.path());
        let document = check(&folder, &["--format", "json"]).json();
        assert_eq!((&document["sound"], &document["groups"]), (&json!(true), &json!(1)), "{document}");
        assert_eq!(document["committed_offsets"], 1);
        let said = check(&folder, &[]);
        assert!(said.code == 0 && said.stderr.contains("the data folder is sound"), "{said:?}");
        assert!(content(folder.path()) == before, "the check changed something");
    }
}

#[test]
fn a_folder_that_cannot_be_checked_is_an_error() {
    let server = Server::start();
    let used = check(&server.folder, &[]);
    assert!(used.code == 2 && used.stderr.contains("another process is using the data folder"), "{used:?}");
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("data")).unwrap();
    let empty = check(&folder, &[]);
    assert!(empty.code == 2 && empty.stderr.contains("is not a milepost data folder"), "{empty:?}");
    assert!(content(folder.path()).is_empty());
}

#[test]
fn a_torn_tail_and_unknown_files_are_notices() {
    let folder = killed();
    // The beginning of a next write, which the kill interrupted.
    let last = journal_files(&folder).into_iter().max().unwrap();
    let mut bytes = fs::read(&last).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap().next_multiple_of(512);
    bytes[end..end + 100].fill(7);
    fs::write(&last, bytes).unwrap();
    fs::write(folder.path().join("data/notes.txt"), "mine").unwrap();
    fs::create_dir_all(folder.path().join("data/orders-0")).unwrap();
    fs::write(folder.path().join("data/orders-0/00000000000000000099.log"), "left behind").unwrap();
    let document = check(&folder, &["--format", "json"]).json();
    let findings = document["findings"].as_array().unwrap();
    let of = |rule: &str| {
        findings.iter().find(|finding| finding["rule"] == rule).unwrap_or_else(|| panic!("{document}"))
    };
    assert_eq!(of("torn-tail")["position"], end);
    assert_eq!(of("foreign-file")["file"], "notes.txt");
    assert_eq!(of("unused-file")["file"], "orders-0/00000000000000000099.log");
    assert_eq!(document["sound"], true);
}

#[test]
fn damage_in_a_segment_is_found_with_its_place_and_meaning() {
    let folder = stopped();
    let log = folder.path().join("data/orders-0/00000000000000000000.log");
    flip(&log, find(&log, b"MARK").unwrap());
    let (rules, finding) = damage(&folder);
    assert_eq!(rules, ["batch-damaged"]);
    assert_eq!((&finding["topic"], &finding["partition"]), (&json!("orders"), &json!(0)));
    assert_eq!(
        (&finding["file"], &finding["position"]),
        (&json!("orders-0/00000000000000000000.log"), &json!(0))
    );
    let said = check(&folder, &[]);
    assert!(
        said.stdout.contains("at orders-0/00000000000000000000.log byte 0, orders-0 offset 0"),
        "{said:?}"
    );
    assert!(said.stdout.contains("Consumers get an error"), "{said:?}");

    fs::remove_file(&log).unwrap();
    assert_eq!(damage(&folder).0, ["partition-offline", "file-missing"]);
}

#[test]
fn damage_in_internal_topics_names_the_consequence() {
    let folder = stopped();
    let data = folder.path().join("data");
    let offsets: Vec<PathBuf> = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path()).collect();
    let log = offsets
        .iter()
        .filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("__consumer_offsets-"))
        .map(|path| path.join("00000000000000000000.log"))
        .find(|log| log.exists() && find(log, b"billing").is_some())
        .unwrap();
    flip(&log, find(&log, b"billing").unwrap());
    assert_eq!(damage(&folder).0, ["batch-damaged", "coordinator-damaged"]);
    let metadata = data.join("__milepost_metadata-0/00000000000000000000.log");
    flip(&metadata, find(&metadata, b"orders").unwrap());
    let rules = damage(&folder).0;
    assert!(rules.contains(&"metadata-damaged".to_owned()), "{rules:?}");
}

#[test]
fn damage_in_the_journal_is_found() {
    // A later write proves that the damaged one was acknowledged.
    let folder = killed();
    let marked = |path: &PathBuf| Some((path.clone(), find(path, b"MARK")?));
    let (path, at) = journal_files(&folder).iter().find_map(marked).unwrap();
    flip(&path, at);
    let (rules, finding) = damage(&folder);
    assert_eq!(rules, ["round-damaged", "partition-offline"], "{finding}");
    // Now also the header of that frame, so that nothing tells whose data it is.
    let frame = finding["position"].as_u64().unwrap();
    flip(&path, usize::try_from(frame).unwrap() + 20);
    let (rules, finding) = damage(&folder);
    assert_eq!((rules[0].as_str(), &finding["position"]), ("journal-damaged", &json!(frame)));
    assert!(finding["file"].as_str().unwrap().starts_with("journal/"), "{finding}");
}

#[test]
fn a_missing_journal_a_damaged_checkpoint_and_another_format_are_found() {
    let folder = stopped();
    let checkpoint = folder.path().join("data/checkpoint");
    flip(&checkpoint, 40);
    let (rules, finding) = damage(&folder);
    assert_eq!((rules, &finding["file"]), (vec!["start-impossible".to_owned()], &json!("checkpoint")));
    flip(&checkpoint, 40);
    for file in journal_files(&folder) {
        fs::remove_file(file).unwrap();
    }
    assert_eq!(damage(&folder).0, ["journal-damaged"]);
    fs::write(folder.path().join("data/milepost.format"), "milepost data folder, format 9\n").unwrap();
    assert_eq!(damage(&folder).0, ["other-format"]);
}
