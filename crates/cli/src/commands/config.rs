//! `milepost topic config` and `milepost group config`.
//!
//! `topic config` and `group config` ask the cluster to validate new settings before applying them, so
//! `--dry-run` is enough to detect an invalid value.

use clap::Args;
use milepost_client::groups::{HOLD_BYTES, PROTECTED_TOPICS};
use milepost_client::settings::{self, Kind, Mode};
use milepost_client::{Stop, topics};
use milepost_kafka_admin::counted;
use milepost_kafka_admin::plan::removal::{Removal, removals};
use milepost_kafka_admin::plan::settings::{Change, plan};
use milepost_ops::Code;
use milepost_ops::pipeline::check_groups;
use milepost_ops::quote;

use crate::alteration::{Alteration, AlterationFlags};
use crate::at_risk;
use crate::consent::AcceptFlags;
use crate::documents::VERSION;
use crate::documents::administration::{Setting, SettingChange, SettingList};
use crate::failure::{Failure, say};
use crate::report::IfEmpty;
use crate::table::{Cell, Column};

/// The setting that only `group retention` changes, because that command protects the offsets.
const GROUP_RETENTION: &str = "offsets.retention.minutes";

/// The flags of `topic config`.
#[derive(Debug, Args)]
#[command(after_help = "Example: milepost topic config orders --set retention.ms=86400000")]
pub(crate) struct TopicConfig {
    /// Name of the topic
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    flags: ConfigFlags,
    #[command(flatten)]
    accept: AcceptFlags,
}

/// The flags of `group config`.
#[derive(Debug, Args)]
#[command(after_help = "Example: milepost group config billing --set consumer.session.timeout.ms=60000")]
pub(crate) struct GroupConfig {
    /// Group; it need not exist
    #[arg(value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    flags: ConfigFlags,
}

#[derive(Debug, Args)]
struct ConfigFlags {
    /// Set a setting; repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    /// Return a setting to its default; repeatable
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Also show the settings that have their default
    #[arg(long, conflicts_with_all = ["set", "unset"])]
    all: bool,
    #[command(flatten)]
    alteration: AlterationFlags,
}

/// Parses `NAME=VALUE`.
pub(super) fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

pub(super) fn run_for_topic(command: &TopicConfig) -> Result<(), Failure> {
    command.flags.run(Kind::Topic, &command.topic, &command.accept)
}

impl GroupConfig {
    pub(super) fn resolve_group(&mut self) -> Result<(), Failure> {
        self.flags.alteration.cluster.resolve_group(&mut self.group)
    }
}

/// Runs `group config`. It refuses the settings that can lose offsets or records, because those have safer
/// commands of their own.
pub(super) fn run_for_group(command: &GroupConfig) -> Result<(), Failure> {
    let flags = &command.flags;
    check_groups(&flags.alteration.cluster.session_until(Stop::default()), &[&command.group])?;

    let changed_names: Vec<&str> =
        flags.set.iter().map(|(name, _)| name).chain(&flags.unset).map(String::as_str).collect();
    if changed_names.contains(&GROUP_RETENTION) {
        return Err(Failure::Usage(format!(
            "{GROUP_RETENTION} can let offsets expire; change it with `milepost group retention`, which saves them first"
        )));
    }
    if let Some(name) = changed_names.iter().find(|name| [HOLD_BYTES, PROTECTED_TOPICS].contains(name)) {
        return Err(Failure::Usage(format!(
            "{name} can let retention delete unread records; change it with `milepost group protect`, which shows them first"
        )));
    }
    flags.run(Kind::Group, &command.group, &AcceptFlags::default())
}

const SETTINGS: &[Column<Setting>] = &[
    Column::new("SETTING", |row| row.name.as_str().into()),
    Column::new("VALUE", |row| Cell::or_dash(row.value.as_ref())),
    Column::new("SOURCE", |row| if row.is_own { "own" } else { "default" }.into()),
];

const CHANGES: &[Column<SettingChange>] = &[
    Column::new("SETTING", |row| row.name.as_str().into()),
    Column::new("OLD", |row| {
        let value = row.old_value.as_deref().unwrap_or("-");
        if row.was_own { value.into() } else { format!("{value} (default)").into() }
    }),
    Column::new("NEW", |row| row.new_value.as_deref().unwrap_or("(default)").into()),
];

impl ConfigFlags {
    fn run(&self, kind: Kind, name: &str, accept: &AcceptFlags) -> Result<(), Failure> {
        if name.is_empty() {
            return Err(Failure::Usage(format!("the name of the {} is empty; give a name", kind.word())));
        }
        if self.set.is_empty() && self.unset.is_empty() {
            self.show(kind, name)
        } else {
            self.change(kind, name, accept)
        }
    }

    fn show(&self, kind: Kind, name: &str) -> Result<(), Failure> {
        let report = &self.alteration.report;
        report.check_columns(SETTINGS)?;
        let found = settings::describe(&mut self.alteration.cluster.connect()?, kind, name)?;
        let shown = found.into_iter().filter(|(_, setting)| self.all || setting.is_own);
        let shown =
            shown.map(|(name, setting)| Setting { name, value: setting.value, is_own: setting.is_own });
        let document = SettingList { version: VERSION, settings: shown.collect() };
        let if_empty = format!("{name} has no settings of its own; --all shows the defaults");
        report.show(&document, SETTINGS, &document.settings, IfEmpty::Say(&if_empty))
    }

    fn change(&self, kind: Kind, name: &str, accept: &AcceptFlags) -> Result<(), Failure> {
        self.alteration.report.check_columns(CHANGES)?;
        let session = self.alteration.cluster.session()?;
        let mut cluster = session.connect()?;
        let current = settings::describe(&mut cluster, kind, name)?;
        let changes = plan(&current, &self.set, &self.unset)?;
        let pairs: Vec<_> =
            changes.iter().map(|change| (change.name.as_str(), change.new.as_deref())).collect();
        if !pairs.is_empty() {
            settings::alter(&mut cluster, (kind, name), &pairs, Mode::Check)?;
        }

        let mut defaults = topics::Settings::new();
        if kind == Kind::Topic && !self.unset.is_empty() {
            defaults = topics::removal_defaults(&mut cluster)?;
        }
        let removals = removals(&current, &defaults, &changes);
        for (setting, _) in &removals {
            say(&format!("the new {setting} may delete records of {name}, and no undo brings them back"));
        }
        let mut losers = String::new();
        if let Some(removal) = removals.iter().map(|(_, removal)| *removal).reduce(Removal::and) {
            losers = at_risk::show(&session, &mut cluster, &[name.to_owned()], removal)?;
        }
        if self.alteration.yes && !losers.is_empty() {
            accept.require(Code::Retention)?;
        }

        let what = format!("{} of the {} {name}", counted(changes.len(), "setting"), kind.word());
        let alteration = Alteration {
            columns: CHANGES,
            rows: changes.iter().map(SettingChange::from).collect(),
            if_empty: "the settings already have these values",
            question: format!("{losers}Change {what}?"),
            done: format!("changed {what}"),
            undo: self.undo(kind, name, &changes),
        };
        self.alteration.apply(
            &mut cluster,
            alteration,
            |cluster| settings::alter(cluster, (kind, name), &pairs, Mode::Write),
            |cluster| {
                let now = settings::describe(cluster, kind, name)?;
                Ok(changes.iter().all(|change| change.is_in(&now)))
            },
        )
    }

    /// The command that takes the changes back. `None` if the broker hides an old value, or a shell cannot
    /// pass it.
    fn undo(&self, kind: Kind, name: &str, changes: &[Change]) -> Option<String> {
        let mut flags = String::new();
        for change in changes {
            match &change.old {
                Some(old) if old.is_own => {
                    let value = old.value.as_ref()?;
                    if !quote::can_be_passed(value) {
                        return None;
                    }
                    flags += &quote::flag("--set", &format!("{}={value}", change.name));
                }
                _ => flags += &quote::flag("--unset", &change.name),
            }
        }
        flags += &self.alteration.cluster.words();
        Some(quote::command(&format!("{} config", kind.word()), [name], &flags))
    }
}
