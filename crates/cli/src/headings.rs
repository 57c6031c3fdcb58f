//! Lists commands under headings in the help. clap has headings only for options.

use clap::Command;

/// Headings in the order of the help, each with the names of its commands.
type Headings = &'static [(&'static str, &'static [&'static str])];

/// The commands of `milepost`.
const PROGRAM: Headings = &[
    ("Inspect and repair", &["group", "doctor", "ui", "record", "exporter", "offsets"]),
    ("Test consumers", &["test", "control"]),
    ("Run a server", &["serve", "demo", "backup", "check", "import", "cluster"]),
    ("Manage topics and access", &["topic", "produce", "consume", "user", "acl"]),
    ("Get help", &["help", "man", "completion"]),
];

/// The commands of `milepost group`.
const GROUP: Headings = &[
    ("Inspect", &["list", "describe", "watch", "members", "state", "peek", "forecast"]),
    ("Change", &["reset", "skip", "pause", "create", "copy", "delete", "delete-offsets", "remove-members"]),
    ("Go back", &["history", "undo", "replay", "acknowledge", "operations"]),
    ("Save and restore", &["snapshot", "export", "import", "undelete"]),
    ("Configure", &["protect", "retention", "config"]),
    ("Get help", &["help"]),
];

/// clap adds this command later.
const HELP: (&str, &str) = ("help", "Print the help of a command");

/// Makes the help of the program and of `group` list their commands under headings.
pub(crate) fn apply(program: Command) -> Command {
    let group = program.find_subcommand("group").map(|group| list(group, GROUP)).unwrap_or_default();
    let all = list(&program, PROGRAM);
    // `mut_subcommand` would move the command to the end.
    let program = program.mut_subcommands(|command| match command.get_name() {
        "group" => command.help_template(template(&group)),
        _ => command,
    });
    program.help_template(template(&all))
}

fn template(list: &str) -> String {
    format!("{{about}}\n\n{{usage-heading}} {{usage}}{list}{{after-help}}")
}

fn list(parent: &Command, headings: Headings) -> String {
    let (header, literal) = (parent.get_styles().get_header(), parent.get_styles().get_literal());
    let width = headings.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut list = String::new();
    for (heading, names) in headings {
        list.push_str(&format!("\n\n{header}{heading}:{header:#}"));
        for name in *names {
            let about = parent.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string);
            let about = about.as_deref().or((*name == HELP.0).then_some(HELP.1)).unwrap_or_default();
            list.push_str(&format!("\n  {literal}{name:width$}{literal:#}  {about}"));
        }
    }
    list
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::{Arguments, short_help};

    #[test]
    fn every_command_is_under_exactly_one_heading() {
        let mut program = short_help::of_program(Arguments::command());
        program.build();
        let group = program.find_subcommand("group").unwrap().clone();
        for (mut command, headings) in [(program, PROGRAM), (group, GROUP)] {
            let mut all: Vec<String> =
                command.get_subcommands().map(|one| one.get_name().to_owned()).collect();
            let mut listed: Vec<&str> = headings.iter().flat_map(|(_, names)| *names).copied().collect();
            all.sort_unstable();
            listed.sort_unstable();
            assert_eq!(all, listed, "give each command of {command} a heading in headings.rs");
            for help in [command.render_help().to_string(), command.render_long_help().to_string()] {
                for (heading, names) in headings {
                    let below = help.split_once(&format!("\n{heading}:\n")).unwrap().1;
                    let lines = below.lines().take_while(|line| !line.is_empty());
                    let shown: Vec<&str> =
                        lines.map(|line| line.trim().split_once("  ").unwrap().0).collect();
                    assert_eq!(shown, *names, "{help}");
                }
            }
        }
    }
}
