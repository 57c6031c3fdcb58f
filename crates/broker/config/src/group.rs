//! The table of group settings, and the typed values that a coordinator needs.

use std::collections::BTreeMap;

use milepost_groups::{GroupConfig, Hold, OffsetsRetention};

use super::kind::Kind;
use super::lookup::broker_setting;
use super::shared::OFFSETS_RETENTION;
use super::topic::VALUE_BYTES_MAX;
use super::value::Values;

/// One setting of a group.
#[derive(Debug)]
pub struct GroupSetting {
    /// Its name, as Kafka spells it.
    pub name: &'static str,
    /// What values are valid.
    pub kind: Kind,
    /// The broker setting that gives the default. Without one, that is empty.
    pub synonym: Option<&'static str>,
    /// The broker settings with its minimum and maximum, if there are any.
    bounds: Option<(&'static str, &'static str)>,
    /// What it does.
    pub documentation: &'static str,
}

impl GroupSetting {
    /// The value of a group without its own.
    #[must_use]
    pub fn default<'a>(&self, broker: &'a Values) -> &'a str {
        self.synonym.map_or("", |name| broker.get(broker_setting(name)).0)
    }
}

const INT_MAX: i64 = i32::MAX as i64;

/// Every setting of a group that has an effect, sorted by name.
pub const GROUP_SETTINGS: &[GroupSetting] = &[
    GroupSetting {
        name: "consumer.assignment.interval.ms",
        kind: Kind::Int { min: 0, max: INT_MAX },
        synonym: Some("group.consumer.assignment.interval.ms"),
        bounds: Some((
            "group.consumer.min.assignment.interval.ms",
            "group.consumer.max.assignment.interval.ms",
        )),
        documentation: "Minimum time between two assignments of the group.",
    },
    GroupSetting {
        name: HEARTBEAT_INTERVAL,
        kind: Kind::Int { min: 1, max: INT_MAX },
        synonym: Some("group.consumer.heartbeat.interval.ms"),
        bounds: Some((
            "group.consumer.min.heartbeat.interval.ms",
            "group.consumer.max.heartbeat.interval.ms",
        )),
        documentation: "Heartbeat interval for members of the group.",
    },
    GroupSetting {
        name: SESSION_TIMEOUT,
        kind: Kind::Int { min: 1, max: INT_MAX },
        synonym: Some("group.consumer.session.timeout.ms"),
        bounds: Some(("group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms")),
        documentation: "How long a member of the group can go without a heartbeat before it is removed.",
    },
    GroupSetting {
        name: COMMIT_GUARD,
        kind: Kind::Boolean,
        synonym: Some(COMMIT_GUARD),
        bounds: None,
        documentation: "Whether to refuse an offset that a member of the group commits for a partition that another member owns.",
    },
    GroupSetting {
        name: HOLD_BYTES,
        kind: Kind::Long { min: 0, max: i64::MAX },
        synonym: Some(HOLD_BYTES),
        bounds: None,
        documentation: "How many bytes of its protected topics are kept past their retention because the group has not read them.",
    },
    GroupSetting {
        name: PROTECTED_TOPICS,
        kind: Kind::Text,
        synonym: None,
        bounds: None,
        documentation: "Topics, separated by commas, in which retention waits for the group, and the group starts at the beginning where it has no offset. With any, its offsets never expire.",
    },
    GroupSetting {
        name: OFFSETS_RETENTION,
        kind: Kind::Int { min: FOREVER, max: INT_MAX },
        synonym: Some(OFFSETS_RETENTION),
        bounds: None,
        documentation: "How long to keep the committed offsets of the group while it does not use them. With -1 they never expire.",
    },
];

/// The setting with the size of a group's hold.
pub const HOLD_BYTES: &str = "milepost.hold.bytes";
const PROTECTED_TOPICS: &str = "milepost.protected.topics";
const COMMIT_GUARD: &str = "milepost.commit.guard.enable";
const FOREVER: i64 = -1;
const MINUTE_MS: i64 = 60_000;
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";
const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";

/// Prefixes of the settings of groups that this server does not support.
const OF_OTHER_GROUPS: [&str; 3] = ["share.", "streams.", "errors.deadletterqueue."];

/// A group's own values over the broker's.
#[derive(Clone, Copy, Debug)]
pub struct GroupSettings<'a> {
    own: &'a BTreeMap<String, String>,
    broker: &'a Values,
}

impl<'a> GroupSettings<'a> {
    /// The view of a group's configuration.
    #[must_use]
    pub fn new(own: &'a BTreeMap<String, String>, broker: &'a Values) -> Self {
        Self { own, broker }
    }

    /// The current value: the group's own or the broker's.
    #[must_use]
    pub fn get(&self, setting: &GroupSetting) -> &'a str {
        self.own.get(setting.name).map_or_else(|| setting.default(self.broker), String::as_str)
    }

    fn number(&self, name: &str) -> i64 {
        let setting = find(name).expect("the name is in the table of group settings");
        parse(self.get(setting))
    }

    /// The hold of the group, if it is protected.
    #[must_use]
    pub fn hold(&self) -> Option<Hold> {
        let topics =
            self.own.get(PROTECTED_TOPICS)?.split(',').map(str::trim).filter(|topic| !topic.is_empty());
        let hold = Hold {
            topics: topics.map(str::to_owned).collect(),
            max_bytes: self.number(HOLD_BYTES).unsigned_abs(),
        };
        Some(hold).filter(|hold| !hold.topics.is_empty())
    }

    /// The values of a group without any of its own.
    #[must_use]
    pub fn default_config(broker: &Values) -> GroupConfig {
        let number = |name: &str| {
            let setting = find(name).expect("the name is in the table of group settings");
            parse(setting.default(broker))
        };
        GroupConfig {
            session_ms: u64::try_from(number(SESSION_TIMEOUT)).ok(),
            heartbeat_interval_ms: i32::try_from(number(HEARTBEAT_INTERVAL)).ok(),
            assignment_interval_ms: u64::try_from(number("consumer.assignment.interval.ms")).ok(),
            // A shard has the broker's values of these among its own settings.
            offsets_retention: None,
            guards_commits: None,
        }
    }

    /// The group's own values, as a coordinator needs them. If the broker's minimum or maximum has changed
    /// since a value was set, the value is moved into the new range.
    #[must_use]
    pub fn config(&self) -> GroupConfig {
        let own = |name: &str| {
            let setting = find(name).expect("the name is in the table of group settings");
            let (min, max) = bounds(setting, self.broker);
            self.own.get(name).map(|value| parse(value).max(min).min(max))
        };
        let ms = |name: &str| own(name).and_then(|ms| u64::try_from(ms).ok());
        GroupConfig {
            session_ms: ms(SESSION_TIMEOUT),
            heartbeat_interval_ms: own(HEARTBEAT_INTERVAL).and_then(|ms| i32::try_from(ms).ok()),
            assignment_interval_ms: ms("consumer.assignment.interval.ms"),
            offsets_retention: self.hold().map(|_| FOREVER).or(own(OFFSETS_RETENTION)).map(|minutes| {
                match minutes {
                    FOREVER => OffsetsRetention::Forever,
                    minutes => OffsetsRetention::Ms(minutes * MINUTE_MS),
                }
            }),
            guards_commits: self.own.get(COMMIT_GUARD).map(|value| value == "true"),
        }
    }
}

/// Checks the settings of a group.
///
/// # Errors
/// The reason, in Kafka's words.
pub fn check_group_configs(own: &BTreeMap<String, String>, broker: &Values) -> Result<(), String> {
    for (name, value) in own {
        check_group_config(name, value, broker)?;
    }
    let settings = GroupSettings::new(own, broker);
    let is_named = own.contains_key(SESSION_TIMEOUT) || own.contains_key(HEARTBEAT_INTERVAL);
    if is_named && settings.number(SESSION_TIMEOUT) <= settings.number(HEARTBEAT_INTERVAL) {
        return Err(format!("{SESSION_TIMEOUT} must be greater than {HEARTBEAT_INTERVAL}"));
    }
    Ok(())
}

fn check_group_config(name: &str, value: &str, broker: &Values) -> Result<(), String> {
    let Some(setting) = find(name) else {
        if OF_OTHER_GROUPS.iter().any(|prefix| name.starts_with(prefix)) {
            return Err(format!(
                "{name} is not supported: this broker has no share groups and no streams groups"
            ));
        }
        return Err(format!("Unknown group config name: {name}"));
    };
    if value.len() > VALUE_BYTES_MAX {
        return Err(format!("The value of {name} is longer than {VALUE_BYTES_MAX} bytes"));
    }
    setting
        .kind
        .check(value)
        .map_err(|why| format!("Invalid value {value} for configuration {name}: {why}"))?;
    if name == OFFSETS_RETENTION && parse(value) == 0 {
        return Err(format!(
            "Invalid value {value} for configuration {name}: Value must be at least 1, or -1 for offsets that never expire"
        ));
    }
    let (min, max) = bounds(setting, broker);
    if setting.bounds.is_none() || (min..=max).contains(&parse(value)) {
        Ok(())
    } else {
        Err(format!("{name} must be in the range {min} to {max} inclusive."))
    }
}

fn bounds(setting: &GroupSetting, broker: &Values) -> (i64, i64) {
    let bound = |name| parse(broker.get(broker_setting(name)).0);
    setting.bounds.map_or((i64::MIN, i64::MAX), |(min, max)| (bound(min), bound(max)))
}

fn parse(value: &str) -> i64 {
    value.trim().parse().expect("the value was checked when it was set")
}

fn find(name: &str) -> Option<&'static GroupSetting> {
    GROUP_SETTINGS.iter().find(|setting| setting.name == name)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::{GROUP_SETTINGS, GroupSettings, check_group_configs};
    use crate::{Values, broker_setting};

    fn configs(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_name_of_the_broker_is_one() {
        for setting in GROUP_SETTINGS {
            for name in setting.bounds.into_iter().flat_map(<[&str; 2]>::from).chain(setting.synonym) {
                assert_eq!(broker_setting(name).name, name);
            }
        }
    }

    #[test]
    fn what_is_set_wrongly_is_refused_in_kafkas_words() {
        let cases = [
            ("consumer.session.timeout.ms", "x", "Not a number of type INT"),
            ("consumer.session.timeout.ms", "44999", "must be in the range 45000 to 60000 inclusive."),
            ("consumer.heartbeat.interval.ms", "15001", "must be in the range 5000 to 15000 inclusive."),
            ("consumer.assignment.interval.ms", "-1", "Value must be at least 0"),
            ("share.session.timeout.ms", "45000", "no share groups and no streams groups"),
            ("offsets.retention.minutes", "0", "at least 1, or -1"),
            ("offsets.retention.minutes", "-2", "Value must be at least -1"),
            ("milepost.commit.guard.enable", "1", "either true or false"),
            ("consumer.speed", "1", "Unknown group config name: consumer.speed"),
        ];
        for (name, value, why) in cases {
            let refused = check_group_configs(&configs(&[(name, value)]), &Values::default()).unwrap_err();
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn what_is_set_rightly_is_taken() {
        let own = configs(&[
            ("consumer.session.timeout.ms", " 60000 "),
            ("consumer.heartbeat.interval.ms", "15000"),
            ("consumer.assignment.interval.ms", "0"),
        ]);
        assert_eq!(check_group_configs(&own, &Values::default()), Ok(()));
        let config = GroupSettings::new(&own, &Values::default()).config();
        assert_eq!(config.session_ms, Some(60_000));
        assert_eq!(config.heartbeat_interval_ms, Some(15_000));
        assert_eq!(config.assignment_interval_ms, Some(0));
        let narrower = configs(&[("consumer.session.timeout.ms", "70000")]);
        let config = GroupSettings::new(&narrower, &Values::default()).config();
        assert_eq!(config.session_ms, Some(60_000), "the bounds may have changed since");
        assert_eq!(config.heartbeat_interval_ms, None);
    }
}
