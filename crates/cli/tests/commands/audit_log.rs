//! The audit log of real servers, across a stop and a crash.

use std::time::{Duration, Instant};

use crate::commands::support::{PATIENCE, Server};

#[test]
fn each_run_begins_with_a_start_and_a_crash_leaves_a_mark() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("audit.log");
    let setting = format!("milepost.audit.file={}", path.display());
    let start = || Server::start_with(tempfile::tempdir().unwrap(), &["--set", &setting]);
    let lines = || -> Vec<String> {
        let log = std::fs::read_to_string(&path).unwrap();
        log.lines().filter_map(|line| Some(line.split_once("): ")?.1.to_owned())).collect()
    };
    start().stop();
    let (killed, begun) = (start(), Instant::now());
    while lines().len() < 3 {
        assert!(begun.elapsed() < PATIENCE, "{:?}", lines());
        std::thread::sleep(Duration::from_millis(20));
    }
    drop(killed);
    start().stop();
    let version = format!("version none -> {}", env!("CARGO_PKG_VERSION"));
    let (started, stopped) = (format!("Start server 1: {version}"), "Stop server 1".to_owned());
    let marked = format!(
        "Start server 1 (\"the last run has no Stop line, so its last events can be missing\"): {version}"
    );
    assert_eq!(lines(), [started.clone(), stopped.clone(), started, marked, stopped]);
}
