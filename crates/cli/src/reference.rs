//! Keeps `docs/cli/reference.md` up to date with the help of the program.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, Command};

use crate::help_tests::commands;
use crate::{generated, help_topics};

const INTRODUCTION: &str = "\
# Command reference

`milepost COMMAND -h` prints a summary of a command, and `milepost COMMAND --help` prints the details. Options that many commands
share are at the end of the page. `milepost help NAME` prints the help pages [`connection`](#connection-options), [`output`](#output-options),
[`addresses`](#addresses-and-exit-codes) and [`exit-codes`](#addresses-and-exit-codes).

To name a partition, write `TOPIC:PARTITION`, as in `--topic orders:0`. To revert a change to a group's offsets, run
[`milepost group undo`](#milepost-group-undo).

<!-- A test generates this page from the program. To update it:
     UPDATE_DOCS=1 cargo test -p milepost-cli --lib reference -->
";

/// A command whose details are on another page.
const ELSEWHERE: (&str, &str) =
    ("milepost serve", "[Configuration](../configuration.md) has all settings.\n");

/// Options that many commands share, by their heading in the help, in the order of their first use.
type Shared = Vec<(String, BTreeMap<String, String>)>;

fn page() -> String {
    let commands = commands();
    let mut page = format!("{INTRODUCTION}\n");
    for (name, command) in &commands[1..] {
        let indent = "  ".repeat(name.split(' ').count() - 2);
        let about = text(&command.get_about().map(ToString::to_string).unwrap_or_default());
        page.push_str(&format!("{indent}- [`{name}`](#{}): {about}\n", anchor(name)));
    }
    let mut shared = Shared::new();
    for (name, command) in &commands[1..] {
        page.push_str(&format!("\n## {name}\n\n{}", section(name, command, &mut shared)));
    }
    for (heading, options) in shared {
        let options: String = options.into_values().collect();
        page.push_str(&format!("\n## {heading}\n\n{options}"));
    }
    page.push_str(&format!("\n## Addresses and exit codes\n\n{}", blocks(&help_topics::for_manual())));
    page
}

fn section(name: &str, command: &Command, shared: &mut Shared) -> String {
    let about = command.get_long_about().or(command.get_about()).map(ToString::to_string).unwrap_or_default();
    let (first, details) = about.split_once('\n').unwrap_or((&about, ""));
    let mut section = format!("{}.\n{}", text(first), text(details));
    if !section.ends_with('\n') {
        section.push('\n');
    }
    if command.has_subcommands() {
        return section;
    }
    let usage = command.clone().render_usage().to_string();
    section.push_str(&format!("\n```text\n{}\n```\n\n", usage.trim_start_matches("Usage: ")));
    let mut others: Vec<(&str, Vec<String>)> = Vec::new();
    for argument in command.get_arguments().filter(|argument| !is_everywhere(argument)) {
        let Some(heading) = argument.get_help_heading() else {
            section.push_str(&entry(argument));
            continue;
        };
        share(shared, heading, argument);
        let option = format!("`--{}`", argument.get_long().unwrap_or_default());
        match others.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, options)) => options.push(option),
            None => others.push((heading, vec![option])),
        }
    }
    for (heading, options) in others {
        section.push_str(&format!("- [{heading}](#{}): {}\n", anchor(heading), options.join(", ")));
    }
    if name == ELSEWHERE.0 {
        section.push_str(&format!("\n{}", ELSEWHERE.1));
    } else if let Some(more) = command.get_after_long_help().or(command.get_after_help()) {
        section.push_str(&format!("\n{}", blocks(&more.to_string())));
    }
    section
}

fn is_everywhere(argument: &Arg) -> bool {
    argument.is_hide_set() || ["help", "version"].contains(&argument.get_id().as_str())
}

/// Adds an option that is described once for all commands.
fn share(shared: &mut Shared, heading: &str, argument: &Arg) {
    let index = shared.iter().position(|(known, _)| known == heading).unwrap_or_else(|| {
        shared.push((heading.to_owned(), BTreeMap::new()));
        shared.len() - 1
    });
    let entry = entry(argument);
    let known = shared[index].1.entry(argument.get_id().to_string()).or_insert_with(|| entry.clone());
    assert_eq!(*known, entry, "an option below {heading:?} has two descriptions");
}

/// Writes an option or operand as a list item.
fn entry(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let help = argument.get_long_help().or(argument.get_help()).map(ToString::to_string).unwrap_or_default();
    let mut paragraphs = help.split("\n\n").map(text);
    let mut item = format!("- {}: {}", signature(argument), paragraphs.next().unwrap_or_default());
    let defaults: Vec<_> =
        argument.get_default_values().iter().map(|value| value.to_string_lossy()).collect();
    if takes_value && !defaults.is_empty() {
        item.push_str(&format!(" [default: {}]", defaults.join(", ")));
    }
    let values = if takes_value { argument.get_possible_values() } else { Vec::new() };
    let (explained, bare): (Vec<_>, Vec<_>) =
        values.iter().filter(|value| !value.is_hide_set()).partition(|value| value.get_help().is_some());
    if !bare.is_empty() {
        let names: Vec<&str> = bare.iter().map(|value| value.get_name()).collect();
        item.push_str(&format!(" [possible values: {}]", names.join(", ")));
    }
    item.push('\n');
    for paragraph in paragraphs {
        item.push_str(&format!("\n  {paragraph}\n"));
    }
    for value in explained {
        let help = value.get_help().map(ToString::to_string).unwrap_or_default();
        item.push_str(&format!("  - `{}`: {}\n", value.get_name(), text(&help)));
    }
    item
}

fn signature(argument: &Arg) -> String {
    let value_names = if argument.get_action().takes_values() { argument.get_value_names() } else { None };
    let value = value_names.map(|names| names.join(" "));
    match (argument.get_long(), argument.get_short(), value) {
        (Some(long), short, value) => {
            let short = short.map(|short| format!("`-{short}`, ")).unwrap_or_default();
            let value = value.map(|value| format!(" <{value}>")).unwrap_or_default();
            format!("{short}`--{long}{value}`")
        }
        (None, _, value) => {
            let more = if matches!(argument.get_action(), ArgAction::Append) { "..." } else { "" };
            format!("`<{}>{more}`", value.unwrap_or_default())
        }
    }
}

/// Writes paragraphs unchanged, and indented lines as code blocks, because they are tables.
fn blocks(help: &str) -> String {
    let is_table = |line: &&str| line.starts_with("  ");
    let mut parts = Vec::new();
    for paragraph in help.trim().split("\n\n") {
        let lines: Vec<&str> = paragraph.lines().collect();
        for block in lines.chunk_by(|line, next| is_table(line) == is_table(next)) {
            parts.push(if is_table(&block[0]) {
                let lines: Vec<&str> = block.iter().map(|line| &line[2..]).collect();
                format!("```text\n{}\n```\n", lines.join("\n"))
            } else {
                format!("{}\n", text(&block.join("\n")))
            });
        }
    }
    parts.join("\n")
}

/// Converts text of the help to Markdown: options, names and patterns become code.
fn text(help: &str) -> String {
    let parts = help.split('`').enumerate();
    let parts = parts.map(|(index, part)| match index % 2 {
        0 => part.split_inclusive(char::is_whitespace).map(word).collect(),
        _ => format!("`{part}`"),
    });
    parts.collect()
}

fn word(word: &str) -> String {
    let core = word.trim().trim_start_matches(['(', '[']).trim_end_matches(['.', ',', ';', ':', ')', ']']);
    let is_option = core.strip_prefix('-').is_some_and(|rest| rest.starts_with(|letter: char| letter != ' '));
    if is_option || core.contains(['_', '*', '<', '$', '~']) {
        word.replacen(core, &format!("`{core}`"), 1)
    } else {
        word.to_owned()
    }
}

/// The link to a heading.
fn anchor(heading: &str) -> String {
    heading.to_lowercase().replace(' ', "-")
}

#[test]
fn the_command_reference_is_up_to_date() {
    generated::check("cli/reference.md", &page());
}
