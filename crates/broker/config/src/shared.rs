//! The settings that decide which data is deleted. The metadata log stores them, so that a restored backup
//! keeps its records, and a takeover by a server with a shorter retention deletes nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::kind::Kind;
use super::listener_values::words;
use super::lookup::broker_setting;
use super::value::{Source, Values};

/// Their names, sorted.
pub const SHARED_SETTINGS: &[&str] = &[
    "log.cleaner.delete.retention.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleanup.policy",
    "log.message.timestamp.type",
    "log.retention.bytes",
    "log.retention.ms",
    "milepost.history.fine.retention.ms",
    "milepost.history.max.bytes",
    "milepost.history.retention.ms",
    OFFSETS_RETENTION,
    "producer.id.expiration.ms",
    "transactional.id.expiration.ms",
];

/// The setting with the retention of committed offsets.
pub const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
/// While nobody has set that, offsets within their logs stay for 400 days, which outlasts a yearly job.
const RETENTION_WITHIN_LOG_MINUTES: u32 = 400 * 24 * 60;

/// Whether a shared setting with the value `new` keeps all data that it keeps with `stored`. `None` stands
/// for a setting that nobody has set. Both values must be valid.
#[must_use]
pub fn keeps_as_much(name: &str, new: &str, stored: Option<&str>) -> bool {
    if name == OFFSETS_RETENTION && stored.is_none() {
        return limit(new) >= u64::from(RETENTION_WITHIN_LOG_MINUTES);
    }
    let setting = broker_setting(name);
    let old = stored.unwrap_or(setting.default);
    match setting.kind {
        Kind::Int { .. } | Kind::Long { .. } => limit(new) >= limit(old),
        // Each word of the cleanup policy removes other records.
        Kind::List(_) => words(new).collect::<BTreeSet<_>>().is_subset(&words(old).collect()),
        // With either type of timestamp, some records are older than with the other.
        _ => new == old,
    }
}

/// A time or a size. A negative one means that there is no limit.
fn limit(value: &str) -> u64 {
    value.trim().parse().unwrap_or(u64::MAX)
}

impl Values {
    /// How long a stopped group keeps offsets that lie within their logs. `None` if somebody has set a
    /// retention of offsets, which then applies to all.
    pub(super) fn retention_within_log_minutes(&self) -> Option<i64> {
        let (_, source) = self.get(broker_setting(OFFSETS_RETENTION));
        if source == Source::Default { Some(RETENTION_WITHIN_LOG_MINUTES.into()) } else { None }
    }

    /// The values of the shared settings that somebody has set.
    pub fn shared(&self) -> BTreeMap<String, String> {
        let mut shared = BTreeMap::new();
        for name in SHARED_SETTINGS {
            let (value, source) = self.get(broker_setting(name));
            if source > Source::Default {
                shared.insert((*name).to_owned(), value.trim().to_owned());
            }
        }
        shared
    }

    /// These values, as if the server had been started with exactly these shared settings.
    pub fn with_shared(&self, shared: &BTreeMap<String, String>) -> Self {
        let own = self.shared();
        let mut values = self.clone();
        for name in SHARED_SETTINGS.iter().filter(|name| own.get(**name) != shared.get(**name)) {
            values.replace(broker_setting(name), shared.get(*name).map(String::as_str));
        }
        values
    }
}

#[cfg(test)]
mod tests {
    use super::keeps_as_much;

    #[test]
    fn a_value_keeps_as_much_only_if_it_deletes_nothing_earlier() {
        for (name, new, stored, expected) in [
            ("log.retention.ms", "7776000000", None, true),
            ("log.retention.ms", "-1", Some("7776000000"), true),
            ("log.retention.ms", "7776000000", Some("-1"), false),
            ("log.retention.bytes", "1000000", None, false),
            ("log.retention.bytes", "-2", Some("-1"), true),
            ("log.cleanup.policy", "compact", Some("compact, delete"), true),
            ("log.cleanup.policy", "compact", None, false),
            ("offsets.retention.minutes", "43200", None, false),
            ("offsets.retention.minutes", "43200", Some("10080"), true),
            ("offsets.retention.minutes", "576000", None, true),
            ("log.message.timestamp.type", "LogAppendTime", None, false),
        ] {
            assert_eq!(keeps_as_much(name, new, stored), expected, "{name}={new} after {stored:?}");
        }
    }
}
