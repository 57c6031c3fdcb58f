//! The tables in docs/ match the code. A test that fails prints the lines that the table should have.

use milepost_config::{BROKER_SETTINGS, LISTENER_SETTINGS, Setting, UNSERVED_SETTINGS, Unserved, is_dynamic};
use milepost_node::metrics::all_metrics;
use milepost_wire::ADVERTISED;

const CONFIGURATION: &str = include_str!("../../../../docs/configuration.md");
const OPERATIONS: &str = include_str!("../../../../docs/operations.md");
const COMPATIBILITY: &str = include_str!("../../../../docs/compatibility.md");

/// The lines of the table below this heading line, without the heading and but for columns beyond the third.
fn table(page: &str, heading: &str) -> Vec<String> {
    let mut lines = page.lines().skip_while(|line| *line != heading);
    assert!(lines.next().is_some(), "the page has no table {heading:?}");
    assert!(lines.next().is_some_and(|line| line.starts_with("| --- | --- | --- |")));
    lines.take_while(|line| line.starts_with('|')).map(first_three).collect()
}

/// Further columns are written by hand.
fn first_three(line: &str) -> String {
    let cells: Vec<&str> = line.split(" | ").take(3).collect();
    format!("{} |", cells.join(" | ").trim_end_matches(" |"))
}

fn check_settings(heading: &str, settings: &[Setting]) {
    let expected: Vec<String> = settings
        .iter()
        .map(|setting| {
            let default = match setting.default {
                "" => "none".to_owned(),
                default => format!("`{default}`"),
            };
            format!("| `{}` | {default} | {} |", setting.name, setting.documentation)
        })
        .collect();
    assert!(
        table(CONFIGURATION, heading) == expected,
        "the table {heading:?} in docs/configuration.md should read:\n{}",
        expected.join("\n")
    );
}

#[test]
fn the_tables_of_settings_are_those_in_force() {
    check_settings("| setting | default | meaning |", BROKER_SETTINGS);
    check_settings("| setting of listeners | default | meaning |", LISTENER_SETTINGS);
}

#[test]
fn the_list_of_dynamic_settings_is_complete() {
    let settings = BROKER_SETTINGS.iter().filter(|setting| is_dynamic(setting));
    let expected: Vec<String> = settings.map(|setting| format!("- `{}`", setting.name)).collect();
    let lines = CONFIGURATION.lines().skip_while(|line| *line != "## Change settings while the server runs");
    let listed: Vec<&str> = lines.skip(1).take_while(|line| !line.starts_with('#')).collect();
    let listed: Vec<&str> = listed.into_iter().filter(|line| line.starts_with("- ")).collect();
    assert!(listed == expected, "docs/configuration.md should list:\n{}", expected.join("\n"));
}

#[test]
fn the_table_of_settings_that_do_nothing_is_the_one_in_force() {
    let expected: Vec<String> = UNSERVED_SETTINGS
        .iter()
        .map(|entry| {
            let rest = if entry.name.ends_with('.') { "…" } else { "" };
            let here = match entry.treatment {
                Unserved::Refused => "refused",
                Unserved::WithoutEffect => "no effect",
            };
            format!("| `{}{rest}` | {here} | {} |", entry.name, entry.why)
        })
        .collect();
    assert!(
        table(CONFIGURATION, "| setting of Kafka | here | why |") == expected,
        "the table of unused settings in docs/configuration.md should read:\n{}",
        expected.join("\n")
    );
}

#[test]
fn the_table_of_metrics_has_all_of_them() {
    let expected: Vec<String> = all_metrics()
        .map(|metric| {
            let labels: Vec<String> = metric.labels.iter().map(|label| format!("`{label}`")).collect();
            let labels = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
            format!("| `{}` | {labels} | {} |", metric.name, metric.help)
        })
        .collect();
    assert!(
        table(OPERATIONS, "| metric | labels | meaning | if it looks bad |") == expected,
        "the table of metrics in docs/operations.md should read:\n{}",
        expected.join("\n")
    );
}

#[test]
fn the_table_of_apis_is_the_one_served() {
    let expected: Vec<String> = ADVERTISED
        .iter()
        .filter(|range| !range.key.is_own())
        .map(|range| {
            let versions = match (range.min_served, range.max) {
                (min, max) if min == max => max.to_string(),
                (min, max) => format!("{min}–{max}"),
            };
            format!("| {} | {} | {versions} |", range.key, range.key.code())
        })
        .collect();
    assert!(
        table(COMPATIBILITY, "| API | key | versions |") == expected,
        "the table of APIs in docs/compatibility.md should read:\n{}",
        expected.join("\n")
    );
}
