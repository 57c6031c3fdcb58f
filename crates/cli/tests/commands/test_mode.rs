//! `milepost test`: the command has a server, its exit code counts, and nothing is left behind.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};

use milepost_wire::encode_request;
use milepost_wire::messages::api_versions::ApiVersionsRequest;
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System, UpdateKind};

use crate::commands::support::{PATIENCE, PROGRAM, Ran, Server, eventually, run_alone, send_signal};

fn test(temporary: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(PROGRAM);
    // Settings for the user's own server must not affect the test.
    command.arg("test").args(arguments).env("TMPDIR", temporary).env("MILEPOST_NUM_PARTITIONS", "x");
    command.env("PROGRAM", PROGRAM).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn is_empty(folder: &Path) -> bool {
    std::fs::read_dir(folder).unwrap().next().is_none()
}

#[test]
fn the_command_uses_the_server_and_its_exit_code_counts() {
    let temporary = tempfile::tempdir().unwrap();
    let script = "\"$PROGRAM\" topic create t -b \"$KAFKA_BOOTSTRAP_SERVERS\" >&2 && \
                  \"$PROGRAM\" topic list --no-headers --columns topic,partitions && exit 7";
    let flags = ["--set", "num.partitions=3", "--", "sh", "-c", script];
    let ran = Ran::from_output(&test(temporary.path(), &flags).output().unwrap());
    assert_eq!((ran.code, ran.stdout.as_str()), (7, "t  3\n"), "{ran:?}");
    assert!(!ran.stderr.contains("no client"), "{ran:?}");
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_command_that_does_not_exist_is_reported_as_by_a_shell() {
    let temporary = tempfile::tempdir().unwrap();
    let ran = Ran::from_output(&test(temporary.path(), &["no-such-command"]).output().unwrap());
    assert!(ran.code == 127 && ran.stderr.contains("cannot run no-such-command"), "{ran:?}");
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_new_server_can_take_the_port_of_the_last_one() {
    let temporary = tempfile::tempdir().unwrap();
    let address = |port: &str| {
        let flags = ["--port", port, "--", "sh", "-c", "echo $KAFKA_BOOTSTRAP_SERVERS"];
        Ran::from_output(&test(temporary.path(), &flags).output().unwrap()).stdout
    };
    let first = address("0");
    let (_, port) = first.trim().rsplit_once(':').unwrap();
    assert_eq!(address(port), first);
}

#[test]
fn the_server_answers_more_connections_than_the_limit_of_macos_allows() {
    // This process has the other end of each connection.
    milepost_engine::raise_open_files_max();
    let mut shell = Command::new("sh");
    shell.args(["-c", "ulimit -Sn 256 && exec \"$0\" test --until-eof", PROGRAM]);
    let mut child = shell.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let ready = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let address = ready.split(' ').find_map(|word| word.strip_prefix("listen=")).unwrap();
    let mut request = Vec::new();
    encode_request(&mut request, &ApiVersionsRequest::default(), 0, 1, None).unwrap();

    let mut open = Vec::new();
    for number in 0..400 {
        let mut connection = TcpStream::connect(address).unwrap();
        connection.set_read_timeout(Some(PATIENCE)).unwrap();
        connection.write_all(&request).unwrap();
        assert!(connection.read_exact(&mut [0; 4]).is_ok(), "connection {number} got no answer");
        open.push(connection);
    }
    // Waiting closes the input first.
    assert!(child.wait().unwrap().success());
}

#[test]
fn sigterm_reaches_the_command_and_no_file_remains() {
    let temporary = tempfile::tempdir().unwrap();
    let ready = temporary.path().join("ready");
    let script = format!("trap 'exit 9' TERM; touch {}; while :; do sleep 0.1; done", ready.display());
    let child = test(temporary.path(), &["sh", "-c", &script]).spawn().unwrap();
    eventually("the command is running", || ready.exists());
    send_signal(&child, "TERM");
    let ran = Ran::from_output(&child.wait_with_output().unwrap());
    assert_eq!(ran.code, 9, "{ran:?}");
    std::fs::remove_file(ready).unwrap();
    assert!(is_empty(temporary.path()));
}

#[test]
fn sigkill_leaves_no_process_and_no_file() {
    let temporary = tempfile::tempdir().unwrap();
    let script = "\"$PROGRAM\" topic create t >&2 && echo x | \"$PROGRAM\" produce t >&2 && echo $$ && exec sleep 1000";
    let mut child =
        test(temporary.path(), &["sh", "-c", script]).current_dir(temporary.path()).spawn().unwrap();
    let command = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    // Every process that milepost started has its working folder.
    let folder = temporary.path().canonicalize().unwrap();
    let processes = || -> Vec<_> {
        let mut system = System::new().unwrap();
        let folders = ProcessRefreshKind::nothing().without_tasks().with_cwd(UpdateKind::Always);
        system.refresh_processes_specifics(ProcessesToUpdate::All, true, folders);
        let ours = system.processes().values().filter(|process| process.cwd() == Some(&folder));
        ours.map(|process| process.pid().to_string()).collect()
    };
    assert!(processes().contains(&command));
    child.kill().unwrap();
    child.wait().unwrap();
    eventually("all processes have ended", || processes().is_empty());
    assert!(is_empty(temporary.path()));
}

#[test]
fn each_command_reaches_the_server_and_a_failed_verdict_has_its_exit_code() {
    let temporary = tempfile::tempdir().unwrap();
    let script = r#"
        set -e
        control() { "$PROGRAM" control "$@"; }
        expect() { code=$1; shift; control "$@" && exit 1 || [ $? = $code ]; }
        "$PROGRAM" topic create t
        seq 2 | "$PROGRAM" produce t
        "$PROGRAM" consume t --group g --from earliest --count 2
        control verdict g --wait 1m
        expect 5 verdict --forbid no_reports,went_back
        control processed g t 0 1
        expect 5 verdict --format json
        control verdict --allow committed_early,never_processed
        expect 1 rebalance g
        expect 1 remove-member g m
        expect 2 refuse-commits --error oops
        control refuse-commits --count 2
        expect 2 refuse-produce --error oops
        control refuse-produce --topic out --count 2 --error message_too_large
        control delay-commits 1s --group g
        control delay-reports 1s --group g --count 2
        control move-coordinator
        control lose-answer end-transaction
        control expire-group g
        control advance-clock 8d
        control crash --after commit --group g --down 1s
        control crash
        control reset
    "#;
    let mut command = test(temporary.path(), &["--verdict", "--", "sh", "-c", script]);
    let ran = Ran::from_output(
        &command.env("ALL_PROXY", "http://127.0.0.1:1").env("NO_PROXY", "").output().unwrap(),
    );
    assert!(ran.code == 5 && ran.stderr.contains("FAIL nothing_consumed"), "{ran:?}");
    assert!(ran.stdout.contains("\"kind\": \"committed_early\""), "{ran:?}");
    let ran = Ran::from_output(&test(temporary.path(), &["--verdict", "false"]).output().unwrap());
    assert_eq!(ran.code, 1, "the failure of the command comes first");
}

#[test]
fn a_server_that_is_not_for_tests_takes_no_faults() {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--metrics", "0"]);
    server.run(&["topic", "create", "kept"]).ok();
    for address in [&server.bootstrap, server.metrics.as_ref().unwrap()] {
        for command in ["reset", "crash", "verdict"] {
            let ran = run_alone(&["control", command, "--url", address], server.folder.path());
            assert!(ran.code != 0 && ran.stderr.contains("only a server of `milepost test`"), "{ran:?}");
        }
    }
    assert!(server.run(&["topic", "list"]).ok().contains("kept"));
    assert_eq!(run_alone(&["serve", "--control-port", "0"], server.folder.path()).code, 2);
}

const CONSUME: &str = "\"$PROGRAM\" topic create t && seq 3 | \"$PROGRAM\" produce t && \
                       \"$PROGRAM\" consume t --group g --from earliest --count 3";

#[test]
fn a_sweep_says_what_it_could_not_judge_and_survives_a_reset() {
    let temporary = tempfile::tempdir().unwrap();
    let script = format!("\"$PROGRAM\" control reset && {CONSUME} && \"$PROGRAM\" control reset");
    let flags =
        ["--each-fault", "--allow=no_reports", "--scenario=no-fault,slow-record", "--", "sh", "-c", &script];
    let ran = Ran::from_output(&test(temporary.path(), &flags).output().unwrap());
    let text = ran.ok();
    let rows: Vec<_> =
        text.lines().skip_while(|line| !line.starts_with("1 ")).filter_map(|line| line.get(43..)).collect();
    let (no_reports, left_out) =
        ("not judged: the test reports no processed records", "not judged: refused-commit was not selected");
    assert_eq!(rows[..4], ["not found", no_reports, no_reports, left_out], "{text}");
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_server_of_a_package_is_that_of_the_sweep_around_it() {
    let temporary = tempfile::tempdir().unwrap();
    let script =
        "\"$PROGRAM\" test --until-eof | grep -F \"$KAFKA_BOOTSTRAP_SERVERS control=$MILEPOST_CONTROL\"";
    let flags = ["--each-fault", "--format=json", "--", "sh", "-c", script];
    let ran = Ran::from_output(&test(temporary.path(), &flags).output().unwrap());
    let report: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
    assert!(ran.code == 5 && report["runs"][0]["error"].is_null(), "{ran:?}");
}

#[test]
fn sigterm_ends_a_sweep_with_its_test_and_its_consumer() {
    let temporary = tempfile::tempdir().unwrap();
    let script =
        |name: &str| format!("trap 'rm {name}; exit' TERM; touch {name}; while :; do sleep 0.1; done");
    let (consumer, command) =
        (script("consumer"), format!("\"$PROGRAM\" topic create t; {}", script("test")));
    let flags = ["--each-fault", "--consumer", &consumer, "--", "sh", "-c", &command];
    let child = test(temporary.path(), &flags).current_dir(temporary.path()).spawn().unwrap();
    eventually("both are running", || {
        ["consumer", "test"].iter().all(|name| temporary.path().join(name).exists())
    });
    send_signal(&child, "TERM");
    assert_eq!(Ran::from_output(&child.wait_with_output().unwrap()).code, 130);
    assert!(is_empty(temporary.path()));
}

#[test]
fn a_command_that_never_connects_gets_a_remark() {
    let temporary = tempfile::tempdir().unwrap();
    let ran = Ran::from_output(&test(temporary.path(), &["true"]).output().unwrap());
    assert!(ran.code == 0 && ran.stderr.contains("no client has connected"), "{ran:?}");
}
