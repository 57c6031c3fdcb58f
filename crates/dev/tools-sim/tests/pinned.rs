//! The suite `pinned`: stories that have failed once.

use std::sync::Mutex;
use std::thread;

use milepost_tools_sim::Search;

/// Plays stories until none is left, and returns the reports of those that fail.
fn play_all(lines: &Mutex<Vec<&str>>) -> Vec<String> {
    let mut failed = Vec::new();
    loop {
        let Some(line) = lines.lock().unwrap().pop() else { return failed };
        let summary = Search::from_line(line).unwrap().run(&|text| println!("{text}"));
        if !summary.has_passed() {
            failed.push(format!("{line}{summary}"));
        }
    }
}

#[test]
fn stories_that_once_failed_pass() {
    let lines: Vec<_> = include_str!("pinned.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty());
    let lines = Mutex::new(lines);

    let failed: Vec<String> = thread::scope(|scope| {
        let processors = thread::available_parallelism().unwrap().get();
        let workers: Vec<_> = (0..processors).map(|_| scope.spawn(|| play_all(&lines))).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
