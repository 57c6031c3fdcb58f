//! The tables of the program match the record of its interfaces. `tests/commands/interfaces.rs` checks what
//! needs a running program.

#[path = "../../tests/commands/interface_record.rs"]
pub(crate) mod record;
mod sources;

use std::process::ExitCode;

use clap::{Arg, ArgAction, Command};
use milepost_config::{
    BROKER_SETTINGS, ConfigError, GROUP_SETTINGS, LISTENER_SETTINGS, Loader, REPORTED_SETTINGS,
    TOPIC_SETTINGS, UNSERVED_SETTINGS, Unserved,
};
use milepost_doctor::Severity;
use milepost_positions::{Measure, Unit};

use crate::{exit_code, help_tests};
use record::{Facts, check};

/// How an option or operand can be written.
fn facts_of_argument(argument: &Arg) -> Vec<String> {
    let shorts = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
    let mut facts: Vec<String> = shorts.map(|short| format!("-{short}")).collect();
    facts.extend(argument.get_all_aliases().unwrap_or_default().iter().map(|alias| format!("--{alias}")));
    facts.extend(argument.get_env().map(|name| format!("${}", name.display())));
    let takes_value = argument.get_action().takes_values();
    let properties = [
        (!argument.is_required_set(), "optional"),
        (argument.get_num_args().is_some_and(|count| count.min_values() == 0), "bare"),
        (takes_value, "value"),
        (matches!(argument.get_action(), ArgAction::Append | ArgAction::Count), "repeatable"),
        (argument.get_value_delimiter() == Some(','), "commas"),
    ];
    facts.extend(properties.iter().filter(|(holds, _)| *holds).map(|(_, fact)| (*fact).to_owned()));
    if takes_value {
        for value in argument.get_possible_values() {
            facts.extend(value.get_name_and_aliases().map(|name| format!("={name}")));
        }
        facts
            .extend(argument.get_default_values().iter().map(|value| format!("default {}", value.display())));
    }
    facts
}

fn add_command(name: &str, command: &Command, today: &mut Facts) {
    today.insert(name.to_owned(), command.get_all_aliases().map(|alias| format!("alias {alias}")).collect());
    let is_own =
        |argument: &&Arg| name == "milepost" || !matches!(argument.get_long(), Some("help" | "version"));
    for argument in command.get_arguments().filter(is_own) {
        let written = match (argument.get_long(), argument.get_index()) {
            (Some(long), _) => format!("--{long}"),
            (None, Some(index)) => format!("operand {index}"),
            (None, None) => format!("-{}", argument.get_short().unwrap()),
        };
        today.insert(format!("{name} {written}"), facts_of_argument(argument));
    }
}

#[test]
fn commands_and_flags_stay() {
    let mut today = Facts::new();
    for (name, command) in help_tests::commands().iter() {
        add_command(name, command, &mut today);
    }
    let of_others = sources::literals(&["crates/cli/src/other_tools/table.rs"], "--?[A-Za-z][A-Za-z-]*");
    today.extend(of_others.into_iter().map(|flag| (format!("of other tools: {flag}"), Vec::new())));
    check("commands.txt", &today);
}

#[test]
fn settings_and_their_defaults_stay() {
    let mut today = Facts::new();
    let default = |value: &str| Vec::from_iter((!value.is_empty()).then(|| format!("default {value}")));
    let served =
        BROKER_SETTINGS.iter().chain(LISTENER_SETTINGS).map(|setting| (setting.name, setting.default));
    let reported = REPORTED_SETTINGS.iter().map(|setting| (setting.name, ""));
    let without_effect =
        UNSERVED_SETTINGS.iter().filter(|setting| matches!(setting.treatment, Unserved::WithoutEffect));
    for (name, value) in without_effect.map(|setting| (setting.name, "")).chain(reported).chain(served) {
        let variable = format!("MILEPOST_{}", name.to_uppercase().replace('.', "_"));
        let read = Loader::default().environment([(variable.clone(), value.to_owned())].into_iter());
        let mut facts = default(value);
        facts.extend((!matches!(read, Err(ConfigError::Unknown { .. }))).then(|| format!("${variable}")));
        today.insert(format!("server {name}"), facts);
    }
    today.extend(LISTENER_SETTINGS.iter().map(|setting| (format!("listener {}", setting.name), Vec::new())));
    today.extend(
        TOPIC_SETTINGS.iter().map(|setting| (format!("topic {}", setting.name), default(setting.default))),
    );
    today.extend(GROUP_SETTINGS.iter().map(|setting| (format!("group {}", setting.name), Vec::new())));
    let of_clients = sources::literals(
        &["crates/tools/ops/src/settings", "crates/tools/ops/src/environment.rs"],
        r"[a-z]+(?:\.[a-z]+)+",
    );
    today.extend(of_clients.into_iter().map(|name| (format!("client {name}"), Vec::new())));
    check("settings.txt", &today);
}

#[test]
fn exit_codes_stay() {
    let codes = [
        ("success", exit_code::SUCCESS),
        ("failure", exit_code::failure()),
        ("invalid flags or configuration", exit_code::bad_configuration()),
        ("not checked", exit_code::not_checked()),
        ("storage failed", exit_code::storage_failed()),
        ("unreachable", exit_code::unreachable()),
        ("verdict failed", exit_code::verdict_failed()),
        ("notice", exit_code::found(Severity::Notice)),
        ("warning", exit_code::found(Severity::Warning)),
        ("critical", exit_code::found(Severity::Critical)),
        ("interrupted", exit_code::stopped()),
    ];
    let number = |code| (0..=u8::MAX).find(|number| ExitCode::from(*number) == code).unwrap().to_string();
    check("exit-codes.txt", &codes.map(|(meaning, code)| (meaning.to_owned(), vec![number(code)])).into());
}

#[test]
fn metrics_keep_their_types_and_labels() {
    let facts = |metric: &milepost_metrics::Metric| {
        let labels = metric.labels.iter().map(|label| format!("label {label}"));
        (
            metric.name.to_owned(),
            [format!("{:?}", metric.kind).to_lowercase()].into_iter().chain(labels).collect(),
        )
    };
    check("metrics.txt", &milepost_node::metrics::all_metrics().map(facts).collect());
}

#[test]
fn the_ids_of_rules_stay() {
    let of_doctor =
        milepost_doctor::RULES.iter().map(|rule| rule.info).chain(milepost_doctor::over_time::ALL);
    let of_doctor =
        of_doctor.chain(milepost_doctor::visibility::ALL).map(|info| format!("doctor {}", info.id));
    let of_check = milepost_data_folder::check::RULES.iter().map(|rule| format!("check {}", rule.id));
    let of_systems = (milepost_systems::SYSTEMS.iter()).flat_map(|system| {
        system.rules.iter().map(|rule| format!("doctor {} {}", system.name, rule.info.id))
    });
    check("rules.txt", &of_doctor.chain(of_check).chain(of_systems).map(|rule| (rule, Vec::new())).collect());
}

#[test]
fn addresses_keep_their_schemes_options_and_settings() {
    let facts = |system: &&milepost_systems::System| {
        let kinds = [("scheme", system.schemes), ("option", system.options), ("setting", system.settings)];
        let facts =
            kinds.iter().flat_map(|(kind, names)| names.iter().map(move |name| format!("{kind} {name}")));
        (system.name.to_owned(), facts.collect())
    };
    check("addresses.txt", &milepost_systems::SYSTEMS.iter().map(facts).collect());
}

/// The columns `LAG`, `KEEPS` and `MARGIN` of other systems print these amounts, also in CSV.
#[test]
fn amounts_keep_their_form() {
    let amounts = [0, 1, 840, 1_500, 30_000, 312_000, 12_000_000, 90_000_000, 604_800_000, 5_000_000_000];
    let mut today = Facts::new();
    for unit in [Unit::Offsets, Unit::Messages, Unit::Entries, Unit::Bytes, Unit::Milliseconds] {
        for amount in amounts {
            let measures = [
                Measure::exact(amount, unit),
                Measure::at_most(amount, unit),
                Measure::at_least(amount, unit),
                Measure::about(amount, unit),
            ];
            let texts = measures.iter().map(ToString::to_string).collect();
            today.insert(format!("{} {amount}", unit.name()), texts);
        }
    }
    check("amounts.txt", &today);
}
