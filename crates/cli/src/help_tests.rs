//! The form of the help, over all commands. `xtask/tests/wording.rs` checks its words.

use std::collections::BTreeMap;

use clap::{Command, CommandFactory};

use crate::{Arguments, help_topics, short_help};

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
        let below = command.get_subcommands().filter(|subcommand| subcommand.get_name() != "help");
        let below = below.map(|subcommand| (format!("{name} {}", subcommand.get_name()), subcommand.clone()));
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
        for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
            let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
            faults.extend(fault(&help).map(|fault| format!("{name} {argument} {fault}: {help}")));
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn the_short_help_names_the_omitted_options() {
    let commands = all(short_help::apply(Arguments::command()));
    let of = |name: &str| commands.iter().find(|(known, _)| known == name).unwrap().1.clone();
    let help = of("milepost group reset").render_help().to_string();
    assert!(!help.contains("--bootstrap") && help.contains("--dry-run"), "{help}");
    assert!(
        help.ends_with("\nMore options in --help: filter, address, safety, output, connection\n"),
        "{help}"
    );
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

/// What the program prints for a request for help, on a terminal of 80 columns.
fn printed_help(words: &str) -> String {
    let program = short_help::apply(Arguments::command()).term_width(80);
    let outcome = program.try_get_matches_from(words.split(' ')).unwrap_err();
    assert_eq!(outcome.kind(), clap::error::ErrorKind::DisplayHelp, "{outcome}");
    outcome.to_string()
}

#[test]
fn the_short_help_of_the_everyday_changes_fits_on_a_screen() {
    for command in ["reset", "skip", "undo", "delete", "delete-offsets"] {
        let help = printed_help(&format!("milepost group {command} -h"));
        assert!(help.lines().count() <= 24, "{help}");
        assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
    }
}

#[test]
fn the_help_of_group_is_short() {
    let help = printed_help("milepost group --help");
    assert!(help.lines().count() <= 28, "{help}");
    assert!(help.lines().all(|line| line.chars().count() <= 80), "{help}");
}

#[test]
fn every_option_is_described_by_its_command_or_by_a_topic_that_the_command_names() {
    let topic_helps: BTreeMap<&str, String> = (help_topics::TOPICS.iter())
        .map(|topic| (topic.name, printed_help(&format!("milepost help {}", topic.name))))
        .collect();
    for (name, command) in commands().iter().filter(|(_, command)| !command.has_subcommands()) {
        let help = printed_help(&format!("{name} --help"));
        for option in command.get_arguments().filter(|option| !option.is_hide_set()) {
            let Some(long) = option.get_long() else {
                continue;
            };
            assert!(help.contains(&format!("--{long}")), "{name} does not name --{long}");

            let Some(heading) = option.get_help_heading() else {
                continue;
            };
            let Some(topic) = help_topics::TOPICS.iter().find(|topic| topic.options_heading == Some(heading))
            else {
                continue;
            };
            let request = format!("milepost help {}", topic.name);
            let description: String = option.get_help().unwrap().to_string().chars().take(40).collect();
            assert!(help.contains(&request), "{name} does not point to {request}");
            assert!(
                !help.contains(&format!("\n          {description}")),
                "{name} describes --{long} itself"
            );
            assert!(topic_helps[topic.name].contains(&description), "{request} does not describe --{long}");
        }
    }
}

#[test]
fn the_help_of_the_program_says_what_it_is_and_lists_the_topics() {
    for request in ["milepost -h", "milepost --help"] {
        let help = printed_help(request);
        assert!(help.replace('\n', " ").starts_with(crate::DESCRIPTION), "{help}");
        for topic in &help_topics::TOPICS {
            assert!(help.contains(&format!("\n  {} ", topic.name)), "{help}");
        }
    }
    assert!(printed_help("milepost help addresses").contains("nats://HOST/STREAM/CONSUMER"));
    assert!(printed_help("milepost help exit-codes").contains("130  interrupted"));
}
