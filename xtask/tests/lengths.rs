//! No source file grows beyond 500 lines of code, and no comment is wider than the code. Function length is
//! clippy's (`too_many_lines`).
//!
//! Lines of code are those that are neither empty nor a comment, up to the file's own `mod tests`. Files that
//! only hold tests (`tests.rs`, or anything below a `tests` folder) may be longer.

use std::fs;
use std::path::{Path, PathBuf};

const MOST_LINES: usize = 500;
/// `max_width` in `rustfmt.toml`. The stable rustfmt does not wrap comments.
const MOST_COLUMNS: usize = 110;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace")
}

fn source_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    rust_files(&root().join("crates"), &mut files);
    rust_files(&root().join("xtask"), &mut files);
    assert!(files.len() > 20, "this test looks in the wrong place: it found {} files", files.len());
    files
}

pub(crate) fn rust_files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).expect("the folder can be read") {
        let path = entry.expect("the folder can be read").path();
        if path.is_dir() {
            rust_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn only_tests(path: &Path) -> bool {
    path.components().any(|part| part.as_os_str() == "tests" || part.as_os_str() == "tests.rs")
}

fn lines_of_code(text: &str) -> usize {
    text.lines()
        .map(str::trim)
        .take_while(|line| !line.starts_with("mod tests {"))
        .filter(|line| !line.is_empty() && !line.starts_with("//"))
        .count()
}

/// The numbers of the comment lines that are too wide. Tables and code blocks cannot be wrapped.
fn wide_comments(text: &str) -> Vec<usize> {
    let mut wide = Vec::new();
    let mut is_in_code_block = false;
    for (index, line) in text.lines().enumerate() {
        let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
        let words = comment.trim_start_matches(['/', '!', ' ']);
        if words.starts_with("```") {
            is_in_code_block = !is_in_code_block;
        }
        let can_be_wrapped = !is_in_code_block && !words.starts_with('|');
        if can_be_wrapped && line.chars().count() > MOST_COLUMNS {
            wide.push(index + 1);
        }
    }
    wide
}

#[test]
fn source_files_stay_short() {
    let long: Vec<String> = source_files()
        .iter()
        .filter(|path| !only_tests(path.strip_prefix(root()).expect("found below the root")))
        .map(|path| (path, lines_of_code(&fs::read_to_string(path).expect("source is text"))))
        .filter(|(_, lines)| *lines > MOST_LINES)
        .map(|(path, lines)| format!("{}: {lines} lines of code", path.display()))
        .collect();
    assert!(
        long.is_empty(),
        "files longer than {MOST_LINES} lines of code, to be split by meaning: {long:#?}"
    );
}

#[test]
fn comments_blank_lines_and_tests_do_not_count() {
    let text = "//! Head.\n\nfn one() {}\n// why\nfn two() {}\n#[cfg(test)]\nmod tests {\nfn three() {}\n}\n";
    assert_eq!(lines_of_code(text), 3);
}

#[test]
fn comments_are_no_wider_than_the_code() {
    let mut wide = Vec::new();
    for path in source_files() {
        let text = fs::read_to_string(&path).expect("source is text");
        wide.extend(wide_comments(&text).iter().map(|line| format!("{}:{line}", path.display())));
    }
    assert!(wide.is_empty(), "wrap these comments at {MOST_COLUMNS} columns: {wide:#?}");
}

#[test]
fn tables_and_code_blocks_may_be_wider() {
    let long = "word ".repeat(30);
    let text = format!("//! | {long}\n//! ```text\n//! {long}\n//! ```\n    // {long}\nf(\"{long}\");\n");
    assert_eq!(wide_comments(&text), [5]);
}
