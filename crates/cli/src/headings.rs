//! Lists commands under headings in the help. clap has headings only for options.

use clap::Command;

use crate::help_topics::TOPICS;

/// Headings in the order of the help, each with the names of its commands.
type Headings = &'static [(&'static str, &'static [&'static str])];

/// The commands of `milepost`.
const PROGRAM: Headings = &[
    ("Inspect and repair", &["group", "doctor", "trace", "ui", "record", "exporter", "offsets"]),
    ("Test consumers", &["test", "control"]),
    ("Run a server", &["serve", "demo", "backup", "check", "import", "cluster"]),
    ("Manage topics and access", &["topic", "produce", "consume", "user", "acl"]),
    ("Get help", &["help", "man", "completion"]),
];

/// The everyday commands of `milepost group`. Its help describes these.
const GROUP: Headings = &[
    ("Inspect", &["list", "describe", "watch", "peek", "history"]),
    ("Change", &["reset", "skip", "undo", "copy", "delete", "delete-offsets"]),
    ("Save and restore", &["export", "import"]),
];

/// The other commands of `milepost group`. Its help only names them. An asterisk marks those that need a
/// milepost server.
const MORE_OF_GROUP: &str = "  \
members, state, forecast, wait, operations, create, pause, replay,
  remove-members, acknowledge, undelete, snapshot, config, protect*, retention";

/// The name and the description of the command `help`, which clap adds only later.
const HELP: (&str, &str) = ("help", "Print the help of a command, or a help topic");

/// Makes the help of the program and of `group` list their commands under headings.
pub(crate) fn apply(program: Command) -> Command {
    // `mut_subcommand` would move the command to the end.
    let program = program.mut_subcommands(|command| {
        if command.get_name() == "group" { with_help_of_group(command) } else { command }
    });

    let mut text = list(&program, PROGRAM);
    let topics: Vec<Row> =
        TOPICS.iter().map(|topic| Row { name: topic.name, about: topic.summary.to_owned() }).collect();
    text.push_str(&section(&program, "Help topics, for `milepost help NAME`", &topics, name_width(PROGRAM)));
    program.help_template(template(&text))
}

fn with_help_of_group(group: Command) -> Command {
    let header = *group.get_styles().get_header();
    let mut text = list(&group, GROUP);
    text.push_str(&format!(
        "\n\n{header}More commands{header:#} (* only on a milepost server):\n{MORE_OF_GROUP}"
    ));
    text.push_str("\n\n`milepost group COMMAND -h` explains a command.");
    group.help_template(template(&text))
}

fn template(list: &str) -> String {
    format!("{{about}}\n\n{{usage-heading}} {{usage}}{list}{{after-help}}")
}

/// A command or a topic in a list.
struct Row {
    name: &'static str,
    about: String,
}

fn name_width(headings: Headings) -> usize {
    headings.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0)
}

fn list(parent: &Command, headings: Headings) -> String {
    let mut list = String::new();
    for (heading, names) in headings {
        let rows: Vec<Row> = names.iter().map(|name| Row { name, about: about(parent, name) }).collect();
        list.push_str(&section(parent, heading, &rows, name_width(headings)));
    }
    list
}

fn about(parent: &Command, name: &str) -> String {
    if name == HELP.0 {
        return HELP.1.to_owned();
    }
    parent.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string).unwrap_or_default()
}

fn section(parent: &Command, heading: &str, rows: &[Row], width: usize) -> String {
    let header = parent.get_styles().get_header();
    let literal = parent.get_styles().get_literal();
    let mut section = format!("\n\n{header}{heading}:{header:#}");
    for Row { name, about } in rows {
        section.push_str(&format!("\n  {literal}{name:width$}{literal:#}  {about}"));
    }
    section
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{Arguments, short_help};

    /// Checks that the help lists the commands below their headings, and that these and `only_named` are all
    /// commands.
    fn assert_lists_all(mut command: Command, headings: Headings, only_named: &[&str]) {
        let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
        let mut all: Vec<String> = visible.map(|subcommand| subcommand.get_name().to_owned()).collect();
        let mut listed: Vec<&str> = headings.iter().flat_map(|(_, names)| *names).copied().collect();
        listed.extend(only_named);
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(all, listed, "give each command of {command} a place in headings.rs");

        for help in [command.render_help().to_string(), command.render_long_help().to_string()] {
            for (heading, names) in headings {
                let below = help.split_once(&format!("\n{heading}:\n")).unwrap().1;
                let lines = below.lines().take_while(|line| !line.is_empty());
                let shown: Vec<&str> = lines.map(|line| line.trim().split_once("  ").unwrap().0).collect();
                assert_eq!(shown, *names, "{help}");
            }
        }
    }

    #[test]
    fn every_command_has_exactly_one_place_in_the_help() {
        let mut program = short_help::apply(Arguments::command());
        program.build();
        let mut group = program.find_subcommand("group").unwrap().clone();
        assert_lists_all(program, PROGRAM, &[]);

        let group_help = group.render_long_help().to_string();
        let more = group_help.split_once("(* only on a milepost server):\n").unwrap().1;
        let names = more.lines().take(2).flat_map(str::split_whitespace);
        let mut only_named: Vec<&str> = names.map(|name| name.trim_end_matches([',', '*'])).collect();
        only_named.push("help");
        assert_lists_all(group, GROUP, &only_named);
    }
}
