//! The suite `pinned`: stories that have failed once.

use std::sync::Mutex;
use std::thread;

use milepost_tools_sim::Search;

#[test]
fn stories_that_once_failed_pass() {
    let lines: Vec<_> = include_str!("pinned.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty());
    let waiting = Mutex::new(lines);
    let failed = Mutex::new(Vec::new());

    let take_line = || waiting.lock().unwrap().pop();
    let play_lines = || {
        while let Some(line) = take_line() {
            let summary = Search::from_line(line).unwrap().run(&|text| println!("{text}"));
            if !summary.has_passed() {
                failed.lock().unwrap().push(format!("{line}{summary}"));
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().unwrap().get() {
            scope.spawn(play_lines);
        }
    });

    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
