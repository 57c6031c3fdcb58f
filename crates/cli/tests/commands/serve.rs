//! `milepost serve`: its data folder, its flags for monitoring, and its end before it is ready.

use std::io::{BufRead as _, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::commands::exporter::series;
use crate::commands::support::{PROGRAM, Ran, Server, eventually, run_alone, send_signal};

#[test]
fn a_wrong_port_for_metrics_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let ran = run_alone(&["serve", "--metrics", "http://localhost"], folder.path());
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("HOST:PORT"), "{ran:?}");
}

/// Starts a server, and kills it. Returns its ready line, or else its error.
fn first_words_of(command: &mut Command) -> String {
    let mut server = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut ready = String::new();
    BufReader::new(server.stdout.take().unwrap()).read_line(&mut ready).unwrap();
    server.kill().unwrap();
    ready + &String::from_utf8(server.wait_with_output().unwrap().stderr).unwrap()
}

#[test]
fn log_dirs_chooses_the_data_folder_unless_that_leaves_data_behind() {
    let folder = tempfile::tempdir().unwrap();
    let serve = ["serve", "--listen", "127.0.0.1:0", "--log", "error"];
    let start = |flags: &[&str]| {
        first_words_of(Command::new(PROGRAM).args(serve).args(flags).current_dir(folder.path()))
    };
    std::fs::write(folder.path().join("server.properties"), "log.dirs=volume\n").unwrap();

    assert!(start(&["--config", "server.properties"]).contains(" data=volume "));
    assert!(!folder.path().join("milepost-data").exists());
    assert!(start(&["--set", "log.dirs=new,volume"]).contains("log.dirs chooses new, but volume has data"));

    assert!(start(&[]).contains(" data=./milepost-data "));
    assert!(start(&["--config", "server.properties"]).contains("but ./milepost-data has data"));
    assert!(start(&["--set", "log.dirs=milepost-data"]).contains(" data=milepost-data "));
    assert!(start(&["--config", "server.properties", "--data-dir", "other"]).contains(" data=other "));
}

#[test]
fn the_image_obeys_each_variable_for_the_data_folder() {
    let folder = tempfile::tempdir().unwrap();
    let programs = format!("{}:/bin", Path::new(PROGRAM).parent().unwrap().display());
    let start = |variables: &[(&str, &str)]| {
        let mut launch = Command::new("/bin/sh");
        launch.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packages/image/launch")).env_clear();
        launch.env("PATH", &programs).env("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0");
        first_words_of(launch.envs(variables.iter().copied()).current_dir(folder.path()))
    };
    for name in ["KAFKA_LOG_DIR", "KAFKA_LOG_DIRS", "KAFKA_CFG_LOG_DIRS", "MILEPOST_LOG_DIRS"] {
        let words = start(&[(name, name)]);
        assert!(folder.path().join(name).join("milepost.format").exists(), "{words}");
    }
    let words = start(&[("KAFKA_LOG_DIRS", "KAFKA_LOG_DIRS"), ("KAFKA_CFG_LOG_DIRS", "new")]);
    assert!(words.contains("chooses new, but KAFKA_LOG_DIRS has data"), "{words}");
}

#[test]
fn the_memory_of_the_machine_limits_the_state() {
    let server = Server::start_with(tempfile::tempdir().unwrap(), &["--metrics", "0"]);
    let read_limits = || series(server.metrics.as_ref().unwrap(), &["milepost_memory_limit_bytes"]);
    // The page has the node's figures only from the first turn of the event loop on.
    eventually("the page has the limits", || !read_limits().is_empty());
    let limits = read_limits();
    assert!(limits.iter().any(|limit| limit.contains("\"state\"")), "{limits:?}");
}

#[test]
fn the_log_can_be_json_up_to_the_last_line() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::start_in(folder);
    let taken = server.bootstrap.clone();
    let folder = tempfile::tempdir().unwrap();
    let ran = run_alone(&["serve", "--log-format", "json", "--listen", &taken], folder.path());
    assert_eq!(ran.code, 1, "{ran:?}");
    let lines: Vec<serde_json::Value> =
        ran.stderr.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let last = lines.last().expect("it says why it has not started");
    assert_eq!(last["level"], "ERROR");
    assert!(last["message"].as_str().unwrap().contains("the port is in use"), "{last}");
    assert!(last["timestamp"].as_str().unwrap().ends_with('Z'), "{last}");
}

#[test]
fn a_server_can_be_stopped_while_its_store_does_not_answer() {
    let folder = tempfile::tempdir().unwrap();
    let silent_store = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", silent_store.local_addr().unwrap());
    let server = Command::new(PROGRAM)
        .args(["serve", "--store", "s3://bucket/path", "--node", "a", "--listen", "127.0.0.1:0"])
        .current_dir(&folder)
        .envs([("AWS_ENDPOINT_URL", address.as_str()), ("AWS_ACCESS_KEY_ID", "id")])
        .env("AWS_SECRET_ACCESS_KEY", "secret")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let _request = silent_store.accept().unwrap();
    send_signal(&server, "TERM");
    let ran = Ran::from_output(&server.wait_with_output().unwrap());
    // Without the signal, the server would report that the store does not answer.
    assert!(ran.code == 0 && ran.stdout.is_empty(), "{ran:?}");
    assert!(ran.stderr.contains("stopped before the server joined its cluster"), "{ran:?}");
}
