//! `milepost record`: crashes, gaps, unusable histories, and what readers get.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use milepost_client::{Cluster, Options, groups};
use milepost_history::{GapReason, History, NoContext, Query, Reader, Recorder, Settings, Tier};
use milepost_kafka_admin::history::kept::{DEFAULT_TOPIC, Limits, Location};
use milepost_kafka_admin::history::load::{self, Wanted};
use milepost_kafka_admin::history::tail::{TailRequest, Tails};
use milepost_kafka_admin::log_reader::Summarize;
use milepost_model::{Budget, ClockWatch, Instant, Now};
use serde_json::Value;

use crate::commands::doctor_history::{ago, committed, server_with_offsets};
use crate::commands::exporter::series;
use crate::commands::group_describe::{commit, server};
use crate::commands::support::{Running, Server, eventually};

/// A group, and its offset before and after an event.
type Change = (String, Option<i64>, Option<i64>);

pub(crate) fn connect(server: &Server) -> Cluster {
    Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap()
}

pub(crate) fn flag(location: &Location) -> String {
    match location {
        Location::Folder(path) => format!("--recorded={}", path.display()),
        Location::Topic(name) => format!("--recorded=topic:{name}"),
    }
}

fn record(server: &Server, location: &Location) -> Running {
    server.spawn(&["record", &flag(location), "--sample-interval=0.05", "--format=json"])
}

/// Reads the output until an event of this group, and returns it.
fn event_of(recorder: &mut Running, group: &str) -> Value {
    loop {
        let event: Value = serde_json::from_str(&recorder.line()).expect("the recorder runs");
        if event["group"] == group {
            return event;
        }
    }
}

/// Stops a recorder after it has caught up.
fn stop(server: &Server, location: &Location, recorder: Running) {
    let now = Some(ago(0));
    eventually("the recorder catches up", || {
        read(server, location, Reader::new(Query::default())).through > now
    });
    recorder.signal("TERM");
    recorder.end().ok();
}

pub(crate) fn read(server: &Server, location: &Location, mut reader: Reader) -> History {
    visit(server, location, &Tier::ALL, &mut |chunk| reader.take(chunk).unwrap());
    reader.finish()
}

fn visit(server: &Server, location: &Location, tiers: &[Tier], take: &mut dyn FnMut(&[u8])) {
    let Some(mut logs) = location.open(&mut connect(server)).unwrap() else { return };
    for tier in tiers {
        let mut each = |_: &_, chunk: &[u8]| {
            take(chunk);
            Ok(ControlFlow::Continue(()))
        };
        logs.read(*tier, None, &mut each).unwrap();
    }
}

fn changes(history: &History) -> Vec<Change> {
    let mut found = Vec::new();
    for event in &history.events {
        for moved in &event.moves {
            let [before, after] = [&moved.before, &moved.after]
                .map(|position| position.as_ref().map(|position| position.offset.0));
            found.push((event.group.to_string(), before, after));
            found.extend(
                moved
                    .resumed
                    .iter()
                    .map(|resumed| (event.group.to_string(), None, Some(resumed.position.offset.0))),
            );
        }
    }
    found
}

fn random(limit: u64) -> u64 {
    RandomState::new().hash_one(0) % limit
}

/// Resets and deletes groups until the sender is dropped, beside one that makes progress. Returns the
/// changes.
fn cause_events(server: &Server, running: &mpsc::Receiver<()>) -> Vec<Change> {
    let (mut cluster, mut offsets, mut caused) = (connect(server), BTreeMap::new(), Vec::new());
    for step in (0..).take_while(|_| running.try_recv() == Err(TryRecvError::Empty)) {
        let group = format!("g{}", random(20));
        let before = offsets.remove(&group);
        let after = (before.is_none() || random(4) > 0).then_some(1_000_000 - step);
        match after {
            Some(offset) => commit(server, &group, &[(0, offset, None, "")]),
            None => groups::delete(&mut cluster, &[&group]).unwrap().into_values().for_each(Result::unwrap),
        }
        commit(server, "steady", &[(0, step, None, "")]);
        offsets.extend(after.map(|offset| (group.clone(), offset)));
        caused.push((group, before, after));
        std::thread::sleep(Duration::from_millis(10));
    }
    caused
}

fn survives_kills(server: &Server, location: &Location) {
    let mut caused = std::thread::scope(|scope| {
        let (running, receiver) = mpsc::channel();
        let load = scope.spawn(move || cause_events(server, &receiver));
        for round in 0..16 {
            let mut recorder = record(server, location);
            // Three of four are killed at work, and the others perhaps while they start.
            assert!(round % 4 == 0 || !recorder.line().is_empty(), "{:?}", recorder.end());
            std::thread::sleep(Duration::from_millis(random(300)));
            recorder.child.kill().unwrap();
            let ended = recorder.end();
            assert_eq!(ended.code, -1, "{ended:?}");
        }
        drop(running);
        load.join().unwrap()
    });
    let mut recorder = record(server, location);
    let mut output = recorder.take_stdout();
    std::thread::spawn(move || std::io::copy(&mut output, &mut std::io::sink()));
    stop(server, location, recorder);

    // A reader drops copies, so each chunk gets its own.
    let mut stored = Vec::new();
    visit(server, location, &[Tier::Events], &mut |chunk| {
        let mut reader = Reader::new(Query::default());
        reader.take(chunk).unwrap();
        stored.extend(changes(&reader.finish()).into_iter().filter(|(group, ..)| group != "steady"));
    });
    stored.sort();
    caused.sort();
    assert_eq!(stored, caused);
    let history = read(server, location, Reader::new(Query::default()));
    assert!(
        history.gaps.is_empty() && history.events.iter().all(|event| event.is_exact),
        "{:?}",
        history.gaps
    );
}

#[test]
fn a_killed_recorder_writes_each_event_once_into_a_folder() {
    let server = server();
    survives_kills(&server, &Location::Folder(server.folder.path().join("recorded")));
}

#[test]
fn a_killed_recorder_writes_each_event_once_into_a_topic() {
    survives_kills(&server(), &Location::Topic(DEFAULT_TOPIC.to_owned()));
}

/// A server whose log has a commit of offset 5 for each group, at these offsets of the log.
fn server_of(records: &[(i64, &str)]) -> Server {
    server_with_offsets(records.iter().map(|(at, group)| (*at, committed(group, 5, ago(0), None))))
}

#[test]
fn lost_records_leave_a_gap_and_a_lost_tombstone_is_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let location = Location::Folder(folder.path().to_owned());
    let gaps = |server: &Server| -> Vec<GapReason> {
        read(server, &location, Reader::new(Query::default())).gaps.iter().map(|gap| gap.reason).collect()
    };
    let whole = server_of(&[(0, "stays"), (1, "goes")]);
    stop(&whole, &location, record(&whole, &location));
    assert_eq!(gaps(&whole), []);

    let compacted = server_of(&[(0, "stays"), (5, "new")]);
    let mut recorder = record(&compacted, &location);
    let removal = event_of(&mut recorder, "goes");
    assert!(removal["kind"] == "removal" && removal["exact"] == false, "{removal}");
    assert_eq!(removal["partitions"][0]["old_offset"], 5);
    stop(&compacted, &location, recorder);
    assert_eq!(gaps(&compacted), [GapReason::Compacted]);

    let truncated = server_of(&[(0, "stays")]);
    stop(&truncated, &location, record(&truncated, &location));
    let mut recorder = record(&truncated, &location);
    commit(&truncated, "stays", &[(0, 2, None, "")]);
    assert_eq!(event_of(&mut recorder, "stays")["partitions"][0]["old_offset"], 5);
    stop(&truncated, &location, recorder);
    assert_eq!(gaps(&truncated), [GapReason::Compacted, GapReason::Replaced]);
}

#[test]
fn the_offsets_log_adds_only_what_a_kept_history_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let location = Location::Folder(folder.path().to_owned());
    let whole = server_of(&[(0, "g"), (1, "other"), (2, "other")]);
    stop(&whole, &location, record(&whole, &location));
    let compacted = server_of(&[(0, "g"), (2, "other")]);
    commit(&compacted, "g", &[(0, 1, None, "")]);

    let (log, tails) = (Default::default(), Tails::default());
    let load = |kept: Option<&Location>| {
        let (mut cluster, wanted) =
            (connect(&compacted), Wanted { groups: Some(["g".into()].into()), ..Wanted::default() });
        let mut reader = wanted.reader("an-old-cluster");
        let mut logs = kept.and_then(|location| location.open(&mut cluster).unwrap());
        if let Some(logs) = &mut logs {
            assert!(
                load::read_kept(&mut **logs, "an-old-cluster", &wanted, &mut reader)
                    .unwrap()
                    .through
                    .is_some()
            );
        }
        let request = TailRequest {
            wanted: &wanted,
            kept: kept.zip(logs.as_deref_mut().map(|logs| logs as _)),
            summarize: Summarize::Never,
            limit: None,
            began: ago(0),
            seed: 1,
            on_progress: &|_| {},
        };
        assert!(tails.read(&log, &mut cluster, request, &mut reader).unwrap().has_reached_end.unwrap());
        let history = reader.finish();
        assert_eq!(changes(&history), [("g".into(), None, Some(5)), ("g".into(), Some(5), Some(1))]);
        (history.gaps.len(), history.events[1].is_exact)
    };
    // The second time, the tails continue.
    for _ in 0..2 {
        assert_eq!(load(Some(&location)), (0, true));
        assert_eq!(load(None), (1, false));
    }
}

fn content(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

#[test]
fn an_unusable_folder_is_refused_and_stays_as_it_is() {
    let (server, other, folder) = (server(), server(), tempfile::tempdir().unwrap());
    let location = Location::Folder(folder.path().to_owned());
    let refused = |server: &Server, why: &str| {
        let ran = server.run(&["record", &flag(&location)]);
        assert!(
            ran.code == 1 && ran.stderr.contains(why) && ran.stderr.contains(folder.path().to_str().unwrap()),
            "{ran:?}"
        );
    };
    let untouched = |server: &Server, why: &str| {
        let before = content(folder.path());
        refused(server, why);
        let read = server.run(&["group", "history", &flag(&location)]);
        assert!(read.code == 1 && read.stderr.contains(why), "{read:?}");
        assert_eq!(content(folder.path()), before);
    };
    fs::write(folder.path().join("notes.txt"), "mine").unwrap();
    untouched(&server, "not a history of milepost");
    fs::remove_file(folder.path().join("notes.txt")).unwrap();

    let mut recorder = record(&server, &location);
    for offset in [5, 4] {
        commit(&server, "g", &[(0, offset, None, "")]);
        event_of(&mut recorder, "g");
    }
    refused(&server, "another recorder writes");
    stop(&server, &location, recorder);
    untouched(&other, "belongs to the cluster");
    let is_events = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().starts_with("events");
    let (events, mut bytes) = content(folder.path()).into_iter().find(|(path, _)| is_events(path)).unwrap();
    bytes[3] ^= 2;
    fs::write(&events, bytes).unwrap();
    untouched(&server, "format version 3");
}

#[test]
fn a_profile_names_the_history_and_commands_add_the_newest_events() {
    let server = server();
    let profile =
        format!("[profiles.p]\nbootstrap.servers = {:?}\nrecorded = \"topic:past\"\n", server.bootstrap);
    fs::create_dir(server.folder.path().join("milepost")).unwrap();
    fs::write(server.folder.path().join("milepost/config.toml"), profile).unwrap();
    let history = || server.run(&["group", "history", "g", "--profile=p", "--format=json"]);
    commit(&server, "g", &[(0, 5, None, "")]);
    assert!(history().stderr.contains("the topic past has no history"));
    let recorder = server.spawn(&["record", "--profile=p", "--sample-interval=0.05"]);
    stop(&server, &Location::Topic("past".to_owned()), recorder);
    commit(&server, "g", &[(0, 3, None, "")]);
    let found = history().json();
    assert_eq!(found["sources"], serde_json::json!(["the topic past", "__consumer_offsets"]));
    assert_eq!(found["events"].as_array().unwrap().len(), 2, "{found}");
}

#[test]
fn a_topic_with_other_records_is_refused() {
    let server = server();
    server.run(&["topic", "create", "three", "--partitions", "3"]).ok();
    server.run_with(&["produce", "three", "--partition", "1"], "an order\n").ok();
    for topic in ["t", "three"] {
        let ran = server.run(&["record", &format!("--recorded=topic:{topic}")]);
        assert!(ran.code == 1 && ran.stderr.contains("not a history of milepost"), "{ran:?}");
    }
    assert_eq!(server.run(&["consume", "three", "--from", "earliest", "--until-end"]).lines(), ["an order"]);
}

#[test]
fn a_topic_loses_the_fine_samples_of_the_day_before() {
    const HOUR_MS: i64 = 3_600_000;
    let server = server();
    let (location, mut cluster) = (Location::Topic("past".to_owned()), connect(&server));
    let (mut writer, _) = location.open_to_write(&mut cluster, Limits::default()).unwrap();
    let now = |hours_ago| Now { monotonic: Instant::default(), wall: ago(hours_ago * HOUR_MS) };
    for hours_ago in [30, 25, 23, 1] {
        let mut recorder = Recorder::new(Settings { writes_heartbeats: true, ..Settings::new("c", 1) });
        recorder.sample(now(hours_ago), &mut Budget::new(100), &mut NoContext);
        while recorder.has_chunks() {
            writer.append(recorder.take_chunks()).unwrap();
        }
    }
    let notes = writer.thin(ClockWatch::for_new_data(now(0)).look(now(0)).settled()).unwrap();
    assert!(notes.is_empty(), "{notes:?}");
    let count = |tier| {
        let mut chunks = 0;
        visit(&server, &location, &[tier], &mut |_| chunks += 1);
        chunks
    };
    assert_eq!(Tier::ALL.map(count), [0, 4, 2]);
}

#[test]
fn the_exporter_records_and_shows_the_skips_that_nobody_has_confirmed() {
    let server = server();
    // Members make a later jump a skip.
    for group in ["hit", "moved"] {
        server.run(&["consume", "t", "--group", group, "--from", "earliest", "--until-end"]).ok();
    }
    let mut exporter =
        server.spawn(&["exporter", "--listen=0", "--interval=0.2", "--record", "--recorded=topic:"]);
    let ready = exporter.line();
    let address = ready.strip_prefix("milepost exporter ready listen=").expect("it names the port");
    server.run_with(&["produce", "t", "--partition", "0"], "a\nb\nc\n").ok();
    server.run(&["group", "reset", "moved", "latest", "--all", "--yes"]).ok();
    commit(&server, "hit", &[(0, 13, None, "")]);
    let expected = [
        "milepost_exporter_recorder_current 1",
        "milepost_group_skipped_records{group=\"hit\",topic=\"t\",evidence=\"certain\"} 3",
    ];
    eventually("the exporter shows the skip", || {
        series(address, &["milepost_exporter_recorder", "milepost_group_skipped"]) == expected
    });
    exporter.signal("TERM");
    exporter.end().ok();
}
