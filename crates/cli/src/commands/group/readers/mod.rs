//! The commands of `group` for addresses. Each command's own file has the flags, and comes here if its line names an address.

pub(super) mod change;
pub(super) mod history;
pub(super) mod keepers;
pub(super) mod show;
pub(super) mod snapshots;
pub(super) mod targets;

use clap::Args;
use milepost_admin::TopicFilter;
use milepost_positions::{Activity, Reader};
use milepost_systems::kafka::logs::partition_of;

use super::select::{self, Filter};
use crate::failure::Failure;

/// What the help of a command says about addresses.
pub(crate) const HELP: &str = "\
In place of a group, you can give the address of a reader in another system, such as a NATS consumer. Leave out the end of the path to \
select several: nats://HOST/STREAM means all consumers of that stream. The forms are:
  postgres://USER@HOST/DATABASE/SLOT    connect+http://HOST:8083/CONNECTOR
  nats://HOST/STREAM/CONSUMER           kcl://REGION/TABLE?stream=NAME
  zookeeper://HOST/GROUP                flink:///PATH
  kafka://HOST:9092/GROUP               pulsar+http://HOST:8080/TENANT/NAMESPACE/TOPIC/SUBSCRIPTION";

/// The flags of moves by address.
#[derive(Debug, Args)]
pub(super) struct MoveFlags {
    /// With an address: move only this lane of the reader
    ///
    /// A lane is a partition, a shard or a stream, as `group describe` shows it. Can be given several times.
    #[arg(long = "lane", value_name = "LANE", help_heading = select::HEADING, hide_short_help = true)]
    lanes: Vec<String>,
    /// Allow a move that cannot be undone
    #[arg(long, help_heading = super::change::HEADING, hide_short_help = true)]
    irreversible: bool,
    /// Move a reader by deleting it and creating it at the target
    ///
    /// Old NATS servers have no other way to move a consumer. This changes its configuration.
    #[arg(long, help_heading = super::change::HEADING, hide_short_help = true)]
    recreate: bool,
}

impl MoveFlags {
    /// Refuses a selection that would be ignored.
    pub(super) fn check_for_groups(&self) -> Result<(), Failure> {
        if self.lanes.is_empty() {
            return Ok(());
        }
        Err(Failure::Usage("--lane applies to addresses; for a group, use --topic".to_owned()))
    }
}

/// The lanes that the user chose.
#[derive(Clone, Copy, Default)]
pub(super) struct Lanes<'a> {
    pub(super) names: &'a [String],
    pub(super) topics: &'a [TopicFilter],
}

impl Lanes<'_> {
    fn is_all(self) -> bool {
        self.names.is_empty() && self.topics.is_empty()
    }

    fn takes(self, lane: &str) -> bool {
        let is_in =
            |filter: &TopicFilter| partition_of(lane).is_some_and(|partition| filter.takes(&partition));
        self.is_all() || self.names.iter().any(|name| name == lane) || self.topics.iter().any(is_in)
    }

    /// Refuses a name that no lane has, because it is probably mistyped.
    fn check_used(self, lanes: &[&str]) -> Result<(), Failure> {
        let unused = self
            .names
            .iter()
            .find(|name| !lanes.contains(&name.as_str()))
            .map(|name| format!("--lane {name}"));
        let is_used = |filter| {
            lanes.iter().any(|lane| Self { names: &[], topics: std::slice::from_ref(filter) }.takes(lane))
        };
        let topic = || {
            self.topics
                .iter()
                .find(|filter| !is_used(*filter))
                .map(|filter| format!("--topic {}", filter.topic))
        };
        match unused.or_else(topic) {
            Some(flag) => Err(Failure::Usage(format!(
                "{flag} selects no lane; the lanes are {}",
                milepost_admin::few(lanes.iter().copied())
            ))),
            None => Ok(()),
        }
    }
}

impl Filter {
    /// Whether `--match` and `--idle` select a reader. The expression applies to the last part of its address.
    pub(in crate::commands) fn takes_reader(&self, reader: &Reader) -> bool {
        self.takes_name(reader.address.name())
            && (!self.is_idle() || matches!(reader.activity, Activity::Idle | Activity::SeemsIdle))
    }
}

/// Refuses flags that only Kafka's groups have a meaning for: each is its name, and whether it is given.
pub(super) fn refuse(flags: &[(&str, bool)]) -> Result<(), Failure> {
    match flags.iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => Err(Failure::Usage(format!(
            "{flag} applies only to Kafka's groups; leave it out, or name the cluster with --bootstrap"
        ))),
        None => Ok(()),
    }
}
