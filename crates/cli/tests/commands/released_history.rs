//! The histories of releases keep their rebalances, and each of their events opens.
//!
//! `tests/released/make_history_data.py` says what the polled history contains.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use regex::Regex;
use serde_json::Value;

use crate::commands::released_data::{open_with, rows, unpack};
use crate::commands::support::{Ran, Server};

/// A time before all releases, so that commands show their events at any age.
pub(crate) const SINCE: &str = "--since=2020-01-01T00:00:00Z";

/// Retention moves no log start, and an ACL can hide a topic from the commands.
const SETTINGS: &[&str] = &[
    "log.retention.check.interval.ms=86400000",
    "super.users=User:nobody",
    "allow.everyone.if.no.acl.found=true",
];

/// The word in a source which says that the commands may not read `__consumer_offsets`.
const HIDDEN_LOG: &str = "hidden-log";

type EventCount = (&'static str, usize);

/// The releases, and their sources of events with the number of events in each. A source names a data folder,
/// and then what the commands use beside it: the folder of a recorder, and a log of operations. The killed
/// folder and the backup have the same events as `folder`.
const SOURCES: &[(&[&str], &[EventCount])] = &[
    (
        &["66985419", "0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"],
        &[("folder", 7), ("folder recorded", 7)],
    ),
    (
        &["0.1.3", "0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"],
        &[
            ("folder-level-5", 10),
            ("folder-level-5 operations", 10),
            ("folder-level-5 recorded-acknowledged", 7),
        ],
    ),
    (&["0.1.4", "0.1.5", "0.1.6", "0.1.7", "0.2.0"], &[("folder-monitored", 6), ("folder-expired", 12)]),
    (
        &["0.1.6", "0.1.7", "0.2.0"],
        &[
            ("folder-polled", 33),
            ("folder-polled recorded-polled", 33),
            ("folder-polled recorded-polled hidden-log", 34),
            ("folder-polled recorded-polled operations-polled hidden-log", 34),
        ],
    ),
];

/// A server with the data of a source.
pub(crate) struct OpenSource {
    pub(crate) server: Server,
    /// The flag `--recorded`, if the source has the folder of a recorder.
    recorded_flag: Option<String>,
}

impl OpenSource {
    pub(crate) fn open(release: &str, source: &str) -> Self {
        let mut words = source.split(' ');
        let server = open_with(release, words.next().unwrap(), SETTINGS);
        // Some folders have an ACL of another user.
        server.run(&["acl", "create", "--allow=ANONYMOUS", "--operation=All", "--topic=*", "--yes"]).ok();

        let mut recorded_flag = None;
        for word in words {
            if word == HIDDEN_LOG {
                let acl = "acl create --deny ANONYMOUS --operation Read --topic __consumer_offsets --yes";
                server.run(&Vec::from_iter(acl.split(' '))).ok();
            } else if word.starts_with("operations") {
                unpack(release, word, &server.folder.path().join("snapshots"));
            } else {
                let folder = server.folder.path().join("recorded");
                unpack(release, word, &folder);
                recorded_flag = Some(format!("--recorded={}", folder.display()));
            }
        }
        Self { server, recorded_flag }
    }

    pub(crate) fn run(&self, words: &[&str]) -> Ran {
        let mut words = words.to_vec();
        words.extend(self.recorded_flag.as_deref());
        self.server.run(&words)
    }

    /// Returns the groups that exist, and those that have events.
    fn groups(&self) -> BTreeSet<String> {
        let mut groups = BTreeSet::from_iter(rows(&self.server, "group list", "GROUP"));
        let history = self.run(&["group", "history", SINCE, "--format=json"]).json();
        for event in history["events"].as_array().unwrap() {
            groups.insert(event["group"].as_str().unwrap().to_owned());
        }
        groups
    }

    /// Returns `GROUP ID KIND` for each event, and for each polled stop whose undo `group history` offers.
    fn events(&self) -> Vec<String> {
        let offered_id = Regex::new("--event ([0-9a-f]{8})").unwrap();
        let mut events = Vec::new();
        for group in self.groups() {
            let history = self.run(&["group", "history", &group, SINCE, "--format=json"]).json();
            let notes = self.run(&["group", "history", &group, SINCE]).stderr;

            let mut kinds = BTreeMap::new();
            for offer in offered_id.captures_iter(&notes) {
                kinds.insert(offer[1].to_owned(), "stop");
            }
            for event in history["events"].as_array().unwrap() {
                kinds.insert(event["id"].as_str().unwrap().to_owned(), event["kind"].as_str().unwrap());
            }
            events.extend(kinds.iter().map(|(id, kind)| format!("{group} {id} {kind}")));
        }
        events
    }

    /// Requires that `group undo` finds an event and plans its undo. The event has the form `GROUP ID KIND`.
    fn assert_has_undo(&self, event: &str) {
        let words: Vec<&str> = event.split(' ').collect();
        let ran = self.run(&["group", "undo", words[0], "--event", words[1], "--dry-run", "--format=json"]);
        let plan: Value = serde_json::from_str(&ran.stdout).unwrap_or_default();
        assert!(plan["groups"].is_array(), "{event}: {ran:?}");
    }
}

fn check_events(release: &str, source: &str, count: usize) {
    let opened = OpenSource::open(release, source);
    let events = opened.events();
    // Which of the polled stops are offered is a judgement, and may change.
    let listed = events.iter().filter(|event| !event.ends_with(" stop"));
    assert_eq!(listed.count(), count, "{release} {source}: {events:#?}");
    for event in &events {
        opened.assert_has_undo(event);
    }
}

#[test]
fn each_stored_event_opens() {
    for (releases, sources) in SOURCES {
        for release in *releases {
            thread::scope(|scope| {
                for (source, count) in *sources {
                    scope.spawn(|| check_events(release, source, *count));
                }
            });
        }
    }
}

/// Returns who joined or left in each rebalance of a group, and the reason if the source has one.
fn member_changes(source: &OpenSource, group: &str) -> Vec<String> {
    let history = source.run(&["group", "history", group, SINCE, "--rebalances", "--format=json"]).json();
    let mut changes = Vec::new();
    for series in history["rebalances"].as_array().unwrap() {
        for step in series["steps"].as_array().unwrap() {
            for change in step["changes"].as_array().unwrap() {
                let fields = ["client_id", "host", "action", "reason"];
                changes
                    .push(Vec::from_iter(fields.iter().filter_map(|field| change[field].as_str())).join(" "));
            }
        }
    }
    changes
}

#[test]
fn stored_rebalances_name_their_members() {
    for release in ["0.1.6", "0.1.7", "0.2.0"] {
        check_rebalances(release);
    }
}

fn check_rebalances(release: &str) {
    let server = OpenSource::open(release, "folder-polled hidden-log");
    let recorder = OpenSource::open(release, "folder-polled recorded-polled hidden-log");
    // The first group has the classic protocol, and the second one the consumer protocol.
    for (group, client_id) in [("two-resets", "two-resets"), ("modern", "modern-1")] {
        let joined = format!("{client_id} 127.0.0.1 joined");
        let left = format!("{client_id} 127.0.0.1 left");
        assert_eq!(member_changes(&server, group), [joined.clone(), format!("{left} requested")]);
        assert_eq!(member_changes(&recorder, group), [joined, left]);
    }
}
