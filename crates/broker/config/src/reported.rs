//! Settings of a Kafka broker that DescribeConfigs reports, but that have no value of their own here: they
//! depend on another setting, or are fixed. Tools ask for them by name, and files of Kafka brokers contain
//! them.

use super::kind::{Kind, stored_value};
use super::lookup::broker_setting;
use super::typed::BrokerSettings;
use super::value::Source;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const INT: Kind = Kind::Int { min: i32::MIN as i64, max: i32::MAX as i64 };

/// Where the value comes from.
#[derive(Clone, Copy, Debug)]
enum Origin {
    /// Another setting has the same value.
    Same(&'static str),
    /// The value is that of another setting, in larger units. The number is the length of a unit in
    /// milliseconds. The value is null if it is not a whole number of units.
    Units(&'static str, i64),
    /// The data folder.
    DataFolder,
    /// The retention of offsets that lie within their logs. A value in a file is refused.
    RetentionWithinLog,
    /// The value is fixed. Another one in a file has no effect.
    Always(&'static str),
    /// The value is fixed. Another one is refused, because it promises safety that the server cannot give.
    Only(&'static str),
    /// The value is always null.
    Never,
}

/// One such setting.
#[derive(Debug)]
pub struct ReportedSetting {
    /// Its name in Kafka.
    pub name: &'static str,
    /// Its type.
    pub kind: Kind,
    /// What it means, for DescribeConfigs.
    pub documentation: &'static str,
    origin: Origin,
}

const fn reported(
    name: &'static str,
    kind: Kind,
    origin: Origin,
    documentation: &'static str,
) -> ReportedSetting {
    ReportedSetting { name, kind, documentation, origin }
}

/// All of them, sorted by name.
pub const REPORTED_SETTINGS: &[ReportedSetting] = &[
    reported("broker.id", INT, Origin::Same("node.id"), "Same as node.id."),
    reported("broker.rack", Kind::Text, Origin::Never, "In a cluster, the flag --rack names the rack."),
    reported("compression.type", Kind::Text, Origin::Always("producer"), "The default for topics."),
    reported("log.cleaner.enable", Kind::Boolean, Origin::Always("true"), "Logs are compacted."),
    reported("log.dir", Kind::Text, Origin::DataFolder, "The data folder, unless --data-dir names another."),
    reported("log.dirs", Kind::Text, Origin::DataFolder, "The data folder, unless --data-dir names another."),
    reported(
        "log.retention.hours",
        INT,
        Origin::Units("log.retention.ms", HOUR_MS),
        "log.retention.ms in hours.",
    ),
    reported(
        "log.retention.minutes",
        INT,
        Origin::Units("log.retention.ms", MINUTE_MS),
        "log.retention.ms in minutes.",
    ),
    reported("log.roll.hours", INT, Origin::Units("log.roll.ms", HOUR_MS), "log.roll.ms in hours."),
    reported(
        "milepost.offsets.retention.within.log.minutes",
        INT,
        Origin::RetentionWithinLog,
        "How long a stopped group keeps offsets that lie within their logs. To change it, set offsets.retention.minutes.",
    ),
    reported(
        MIN_IN_SYNC,
        INT,
        Origin::Always("1"),
        "Always 1: a write waits for the disk or the store, not for other servers.",
    ),
    reported(
        "process.roles",
        Kind::List(&["broker", "controller"]),
        Origin::Always("broker,controller"),
        "The node is both broker and controller.",
    ),
    reported(
        "remote.log.storage.system.enable",
        Kind::Boolean,
        Origin::Only("false"),
        "Tiered storage is not supported.",
    ),
    reported(
        "transaction.state.log.load.buffer.size",
        INT,
        Origin::Same("offsets.load.buffer.size"),
        "Same as offsets.load.buffer.size.",
    ),
    reported(
        "unclean.leader.election.enable",
        Kind::Boolean,
        Origin::Always("false"),
        "The owner of the journal leads all partitions, so there are no leader elections.",
    ),
];

/// The one setting that a Kafka cluster of version 4.1 or newer has for all its brokers, and so for all its
/// topics.
pub const MIN_IN_SYNC: &str = "min.insync.replicas";

/// What follows if the configuration contains such a setting.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Given {
    /// Another setting gets this value, unless it has one itself.
    Sets(&'static str, String),
    /// The value has the data folder.
    DataFolders,
    /// Nothing, for this reason.
    WithoutEffect(&'static str),
}

/// The setting with this name.
pub(super) fn reported_setting(name: &str) -> Option<&'static ReportedSetting> {
    REPORTED_SETTINGS.iter().find(|setting| setting.name == name)
}

impl ReportedSetting {
    /// What follows from this value in the configuration.
    ///
    /// # Errors
    /// The reason why the server must not start, for people.
    pub(super) fn given(&self, value: &str) -> Result<Given, String> {
        match self.origin {
            Origin::Same("node.id") if value.trim() == "-1" => Ok(Given::WithoutEffect("-1 means no id.")),
            Origin::Same(name) => Ok(Given::Sets(name, value.to_owned())),
            Origin::Units(name, unit_ms) => {
                self.kind.check(value)?;
                let units: i64 = value.trim().parse().map_err(|_| "Not a number of type INT".to_owned())?;
                let ms = if units < 0 { units } else { units.saturating_mul(unit_ms) };
                Ok(Given::Sets(name, ms.to_string()))
            }
            Origin::Only(only) if stored_value(value).trim() != only => Err(self.documentation.to_owned()),
            Origin::RetentionWithinLog => Err(self.documentation.to_owned()),
            Origin::DataFolder => Ok(Given::DataFolders),
            Origin::Always(_) | Origin::Only(_) | Origin::Never => {
                Ok(Given::WithoutEffect(self.documentation))
            }
        }
    }

    /// Returns the setting's value and where the value comes from. `data_folder` is the folder's path.
    #[must_use]
    pub fn value(&self, settings: &BrokerSettings, data_folder: &str) -> (Option<String>, Source) {
        match self.origin {
            Origin::Same(name) => {
                let (value, source) = settings.values.get(broker_setting(name));
                (Some(value.to_owned()), source)
            }
            Origin::Units(name, unit_ms) => {
                let (value, source) = settings.values.get(broker_setting(name));
                (in_units(value, unit_ms), source)
            }
            Origin::RetentionWithinLog => {
                let minutes = settings.values.retention_within_log_minutes();
                (minutes.map(|minutes| minutes.to_string()), Source::Default)
            }
            Origin::DataFolder => (Some(data_folder.to_owned()), Source::Flag),
            Origin::Always(value) | Origin::Only(value) => (Some(value.to_owned()), Source::Default),
            Origin::Never => (None, Source::Default),
        }
    }
}

/// Converts milliseconds to a longer unit. −1 means "no limit" and stays.
fn in_units(ms: &str, unit_ms: i64) -> Option<String> {
    match ms.trim().parse::<i64>().ok()? {
        -1 => Some("-1".to_owned()),
        ms if ms % unit_ms == 0 => Some((ms / unit_ms).to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BROKER_SETTINGS, Loader};

    #[test]
    fn the_table_is_sorted_and_names_nothing_that_has_a_value_of_its_own() {
        assert!(REPORTED_SETTINGS.windows(2).all(|pair| pair[0].name < pair[1].name));
        for setting in REPORTED_SETTINGS {
            assert!(BROKER_SETTINGS.iter().all(|known| known.name != setting.name), "{}", setting.name);
        }
    }

    #[test]
    fn values_follow_from_the_settings_in_force() {
        let value = |said: &str, name: &str| {
            let mut loader = Loader::default();
            loader.flag(said).unwrap();
            let setting = REPORTED_SETTINGS.iter().find(|setting| setting.name == name).unwrap();
            setting.value(&loader.finish().unwrap(), "/data")
        };
        let some = |text: &str| Some(text.to_owned());
        assert_eq!(value("node.id=7", "broker.id"), (some("7"), Source::Flag));
        assert_eq!(value("node.id=7", "log.dirs"), (some("/data"), Source::Flag));
        assert_eq!(value("node.id=7", "log.retention.hours"), (some("168"), Source::Default));
        assert_eq!(value("log.retention.ms=-1", "log.retention.hours"), (some("-1"), Source::Flag));
        assert_eq!(value("log.retention.ms=120000", "log.retention.minutes"), (some("2"), Source::Flag));
        assert_eq!(value("log.retention.ms=120000", "log.retention.hours"), (None, Source::Flag));
    }
}
