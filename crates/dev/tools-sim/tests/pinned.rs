//! The suite `pinned`: stories that have failed once.

use milepost_tools_sim::Search;

#[test]
fn stories_that_once_failed_pass() {
    let lines: Vec<_> = include_str!("pinned.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert!(!lines.is_empty());
    for line in lines {
        let summary = Search::from_line(line).unwrap().run(&|text| println!("{text}"));
        assert!(summary.has_passed(), "{line}\n{summary}");
    }
}
