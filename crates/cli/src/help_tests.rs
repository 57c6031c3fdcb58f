//! The form of the help, over all commands. `xtask/tests/wording.rs` checks its words.

use clap::{Command, CommandFactory};

use crate::{Arguments, short_help};

/// The longest first line of a command or flag.
const FIRST_LINE_MAX: usize = 70;
/// Wider lines wrap on most terminals, which makes tables unreadable.
const WIDTH: usize = 100;

/// Every command with its full name, the program itself first.
pub(crate) fn commands() -> Vec<(String, Command)> {
    all(Arguments::command().term_width(WIDTH))
}

fn all(mut program: Command) -> Vec<(String, Command)> {
    program.build();
    let mut found = Vec::new();
    let mut left = vec![(program.get_name().to_owned(), program)];
    while let Some((name, command)) = left.pop() {
        let below = command.get_subcommands().filter(|one| one.get_name() != "help");
        let below = below.map(|one| (format!("{name} {}", one.get_name()), one.clone()));
        left.extend(below.collect::<Vec<_>>().into_iter().rev());
        found.push((name, command));
    }
    found
}

/// The error in the first line of a help text. Notes in brackets after it do not count.
fn fault(help: &str) -> Option<&'static str> {
    let line = help.lines().next().unwrap_or_default();
    let line = line.split(" [").next().unwrap_or_default();
    if line.is_empty() {
        Some("has no help")
    } else if line.chars().count() > FIRST_LINE_MAX {
        Some("has a first line that is too long")
    } else if line.ends_with('.') || !line.starts_with(|letter: char| letter.is_uppercase() || letter == '-')
    {
        Some("has a first line that does not begin with a capital letter, or ends with a full stop")
    } else {
        None
    }
}

#[test]
fn commands_and_flags_have_a_short_first_line() {
    let mut faults = Vec::new();
    for (name, command) in commands() {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        faults.extend(fault(&about).map(|fault| format!("{name} {fault}: {about}")));
        for argument in command.get_arguments().filter(|one| !one.is_hide_set()) {
            let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
            faults.extend(fault(&help).map(|fault| format!("{name} {argument} {fault}: {help}")));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_short_help_names_the_omitted_options() {
    let commands = all(short_help::of_program(Arguments::command()));
    let of = |name: &str| commands.iter().find(|(known, _)| known == name).unwrap().1.clone();
    let help = of("milepost group reset").render_help().to_string();
    assert!(!help.contains("--bootstrap") && help.contains("--dry-run"), "{help}");
    assert!(help.ends_with("\nMore options in --help: filter, safety, output, connection\n"), "{help}");
    let long = of("milepost group reset").render_long_help().to_string();
    assert!(long.contains("--bootstrap") && !long.contains("More options"), "{long}");
    assert!(!of("milepost topic list").render_long_help().to_string().contains("More options"));
}

#[test]
fn tables_in_the_help_are_narrow() {
    for (name, command) in commands() {
        let help = command.get_after_long_help().map(ToString::to_string).unwrap_or_default();
        let wide = help.lines().find(|line| line.starts_with("  ") && line.chars().count() > WIDTH);
        assert_eq!(wide, None, "{name}");
    }
}
