//! The same move gets the same verdict from every command.

use milepost_client::{Cluster, Options, TopicPartition, topics};
use milepost_model::{Offset, PartitionIndex};
use serde_json::Value;

use crate::commands::group_describe::{commit, partitions, server};
use crate::commands::support::{Ran, Server};

const TARGET: i64 = 6;

fn run(server: &Server, line: &str) -> Ran {
    server.run(&line.split(' ').collect::<Vec<_>>())
}

fn put_at(server: &Server, group: &str, offset: i64) {
    commit(server, group, &[(0, offset, None, "")]);
}

/// The code of the warning about passed records, and the plan's count of them.
fn judged(server: &Server, line: &str) -> (Option<String>, i64) {
    let plan = run(server, &format!("{line} --dry-run --format json")).json();
    let mut warnings = plan["warnings"].as_array().unwrap().iter();
    let skip = warnings.find(|warning| warning["message"].as_str().unwrap().contains(" SKIPS "));
    let code = skip.map(|warning| warning["code"].as_str().unwrap().to_owned());
    (code, plan["groups"][0]["skipped"].as_i64().unwrap())
}

/// The commands that move `t:0` of a group to the target, and name saved offsets.
fn saved_moves(server: &Server, group: &str) -> Vec<String> {
    let file = server.folder.path().join(format!("{group}.csv"));
    std::fs::write(&file, format!("{group},t,0,{TARGET}\n")).unwrap();
    let file = file.display();
    vec![format!("group reset {group} file:{file}"), format!("group import {file}")]
}

/// The same for the commands that name another group.
fn moves_to_source(group: &str) -> Vec<String> {
    vec![
        format!("group reset {group} group:source --topic t:0"),
        format!("group copy source {group} --topic t:0"),
    ]
}

#[test]
fn each_start_has_one_verdict_for_a_reset_an_import_and_a_copy() {
    let server = server();
    put_at(&server, "source", TARGET);
    put_at(&server, "valid", 2);
    put_at(&server, "beyond", 2);
    put_at(&server, "beyond", 500);
    commit(&server, "missing", &[(1, 0, None, "")]);

    for (group, code, skipped) in [
        ("valid", Some("skips-records"), 4),
        ("missing", Some("skips-records"), 6),
        ("beyond", Some("from-beyond-end"), 6),
        ("new", None, 0),
    ] {
        for line in [saved_moves(&server, group), moves_to_source(group)].concat() {
            let line = if group == "new" { line.replace("group reset", "group create") } else { line };
            assert_eq!(judged(&server, &line), (code.map(str::to_owned), skipped), "{line}");
            if let Some(code) = code {
                let refused = run(&server, &format!("{line} --yes"));
                assert!(
                    refused.code == 1 && refused.stderr.contains(&format!("--accept {code}")),
                    "{refused:?}"
                );
            } else {
                let plan = run(&server, &format!("{line} --dry-run"));
                assert!(plan.stderr.contains("starts after up to 6 records"), "{plan:?}");
            }
        }
    }
    assert_eq!(run(&server, "consume t --group missing --count 1").lines(), ["0"]);
    assert_eq!(run(&server, "consume t --group valid --count 1").lines(), ["2"]);
}

#[test]
fn only_the_fate_of_the_records_decides_about_the_end_of_a_replay() {
    let server = server();
    for (group, step, code) in [
        ("read", "consume t --group read --count 6", "ends-replay"),
        ("skipped", "group reset skipped 6 --topic t:0 --yes", "skips-records"),
    ] {
        run(&server, &format!("group create {group} earliest --topic t --yes")).ok();
        run(&server, step).ok();
        run(&server, &format!("group snapshot create {group} --name {group}")).ok();
        let rewind = run(&server, &format!("group reset {group} 2 --topic t:0 --yes --format json")).json();

        let mut lines = saved_moves(&server, group);
        lines.push(format!("group snapshot restore {group}"));
        for line in lines {
            assert_eq!(judged(&server, &line), (Some(code.to_owned()), 4), "{line}");
        }

        // To end the replay is the purpose of an undo, so only the skip has a warning.
        let code = (code == "skips-records").then(|| code.to_owned());
        let printed = format!("group snapshot restore {}", rewind["snapshot"].as_str().unwrap());
        for line in [format!("group undo {group}"), printed] {
            assert_eq!(judged(&server, &line), (code.clone(), 4), "{line}");
        }
    }
}

#[test]
fn a_skip_of_several_records_is_one_event() {
    let server = server();
    put_at(&server, "g", 3);
    run(&server, "group skip g --topic t:0 --offset 3,4,5 --yes").ok();
    assert_eq!(run(&server, "consume --skipped g").lines(), ["3", "4", "5"]);
    let replay = run(&server, "group replay g --dry-run --format json").json();
    assert_eq!(replay["groups"][0]["replayed"], 3);

    run(&server, "group undo g --yes").ok();
    assert_eq!(partitions(&server, "g")[0]["offset"], Value::from(3));
    assert_eq!(run(&server, "consume t --group g --count 3").lines(), ["3", "4", "5"]);
}

#[test]
fn the_undo_of_several_skips_brings_back_those_that_the_log_still_has() {
    let server = server();
    put_at(&server, "g", 3);
    run(&server, "group skip g --topic t:0 --offset 3,4 --yes").ok();
    let mut cluster = Cluster::connect(vec![server.bootstrap.parse().unwrap()], Options::default()).unwrap();
    topics::delete_records(&mut cluster, &TopicPartition::new("t", PartitionIndex(0)), Offset(4)).unwrap();
    run(&server, "group undo g --yes").ok();
    assert_eq!(run(&server, "consume t --group g --count 1").lines(), ["4"]);
}

#[test]
fn a_protected_group_without_offsets_stands_at_the_start_of_its_log() {
    let server = server();
    put_at(&server, "source", TARGET);
    run(&server, "group protect g --topic t --yes").ok();
    assert_eq!(judged(&server, "group copy source g --topic t:0"), (Some("skips-records".to_owned()), 6));
}

#[test]
fn a_replay_needs_consent_if_more_can_repeat_than_its_window_has() {
    let server = server();
    put_at(&server, "g", 10);
    let wide = run(&server, "group replay g --from 0 --until 5 --dry-run --format json").json();
    assert_eq!(wide["groups"][0]["replayed_beyond_max"], 5);
    assert!(
        wide["warnings"].as_array().unwrap().iter().all(|warning| warning["needs_consent"] == false),
        "{wide}"
    );

    let narrow = run(&server, "group replay g --from 0 --until 4 --yes");
    assert!(narrow.stdout.contains("replays 4 records and up to 6 more"), "{narrow:?}");
    assert!(narrow.code == 1 && narrow.stderr.contains("--accept repeats-records"), "{narrow:?}");
    assert_eq!(partitions(&server, "g")[0]["offset"], Value::from(10));
}
