//! Tells which records a topic may remove earlier after a change of its settings.
//!
//! The `local.retention.*` limits are missing on purpose: they delete only copies of uploaded segments.

use std::collections::BTreeMap;

use milepost_client::settings::Setting;
use milepost_client::topics::Settings;

use super::settings::Change;

/// The records that a topic may remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// Tombstones, the records without a key, and those whose key has a later one.
    Compaction,
    /// The records that are older than this age in milliseconds.
    OlderThan(i64),
    /// Depending on their sizes, all records of a partition but this many at its end.
    BySize(i64),
    /// Any record.
    Any,
}

impl Removal {
    /// Returns a removal that covers both.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Compaction, Self::Compaction) => Self::Compaction,
            (Self::OlderThan(left), Self::OlderThan(right)) => Self::OlderThan(left.min(right)),
            (Self::BySize(left), Self::BySize(right)) => Self::BySize(left.min(right)),
            _ => Self::Any,
        }
    }
}

/// Returns the names of the changed settings that let the topic remove records earlier, each with those
/// records.
#[must_use]
pub fn removals<'a>(
    settings: &BTreeMap<String, Setting>,
    defaults: &Settings,
    changes: &'a [Change],
) -> Vec<(&'a str, Removal)> {
    let after = SettingsAfter { settings, defaults, changes };
    changes.iter().filter_map(|change| Some((change.name.as_str(), after.removal_by(change)?))).collect()
}

/// The settings of a topic once all changes are in effect.
struct SettingsAfter<'a> {
    settings: &'a BTreeMap<String, Setting>,
    defaults: &'a Settings,
    changes: &'a [Change],
}

impl SettingsAfter<'_> {
    fn removal_by(&self, change: &Change) -> Option<Removal> {
        let old = change.old.as_ref().and_then(|old| old.value.as_deref());
        let new = self.value(&change.name);
        match change.name.as_str() {
            "retention.ms" if may_be_less(new, old) => self.by_time(),
            "retention.bytes" if may_be_less(new, old) => self.by_size(),
            "min.compaction.lag.ms"
            | "max.compaction.lag.ms"
            | "delete.retention.ms"
            | "min.cleanable.dirty.ratio"
                if may_be_less(new, old) =>
            {
                self.by_compaction()
            }
            // Retention and compaction work on whole segments, so one that is closed earlier goes earlier.
            "segment.ms" | "segment.bytes" | "segment.index.bytes" if may_be_less(new, old) => {
                self.by_policies_except("")
            }
            // The jitter is subtracted from `segment.ms`.
            "segment.jitter.ms" if may_be_less(old, new) => self.by_policies_except(""),
            "cleanup.policy" => self.by_policies_except(old.unwrap_or_default()),
            // Turning tiered storage off deletes the uploaded segments.
            "remote.storage.enable" if old.is_some_and(is_true) && !new.is_some_and(is_true) => {
                Some(Removal::Any)
            }
            _ => None,
        }
    }

    /// Returns what the topic's policies remove, apart from the policies in this list.
    fn by_policies_except(&self, policies: &str) -> Option<Removal> {
        let mut removals = Vec::new();
        if !policies.contains("delete") {
            removals.extend(self.by_time());
            removals.extend(self.by_size());
        }
        if !policies.contains("compact") {
            removals.extend(self.by_compaction());
        }
        removals.into_iter().reduce(Removal::and)
    }

    fn by_time(&self) -> Option<Removal> {
        if !self.may_have_policy("delete") {
            return None;
        }
        match self.integer("retention.ms") {
            Some(..0) => None,
            Some(retention_ms) => Some(Removal::OlderThan(retention_ms)),
            None => Some(Removal::Any),
        }
    }

    fn by_size(&self) -> Option<Removal> {
        let limit_bytes = self.integer("retention.bytes").unwrap_or(0);
        if limit_bytes < 0 || !self.may_have_policy("delete") {
            return None;
        }
        // No record is larger than the largest batch, so this many certainly fit.
        let batch_bytes_max = self.integer("max.message.bytes").unwrap_or(0);
        Some(Removal::BySize(limit_bytes.checked_div(batch_bytes_max).unwrap_or(0)))
    }

    fn by_compaction(&self) -> Option<Removal> {
        self.may_have_policy("compact").then_some(Removal::Compaction)
    }

    fn may_have_policy(&self, policy: &str) -> bool {
        self.value("cleanup.policy").is_none_or(|policies| policies.contains(policy))
    }

    fn integer(&self, name: &str) -> Option<i64> {
        self.value(name)?.trim().parse().ok()
    }

    /// Returns `None` if the cluster hides the value, or if it returns to a default that is not known.
    fn value(&self, name: &str) -> Option<&str> {
        match self.changes.iter().find(|change| change.name == name) {
            Some(change) => change.new.as_ref().or(self.defaults.get(name)).map(String::as_str),
            None => self.settings.get(name)?.value.as_deref(),
        }
    }
}

/// Whether one limit is less than another, or the two cannot be compared.
fn may_be_less(left: Option<&str>, right: Option<&str>) -> bool {
    match (left.and_then(parse_limit), right.and_then(parse_limit)) {
        (Some(left), Some(right)) => left < right,
        _ => true,
    }
}

/// A negative number means that there is no limit.
fn parse_limit(text: &str) -> Option<f64> {
    let limit: f64 = text.trim().parse().ok()?;
    Some(if limit < 0.0 { f64::INFINITY } else { limit })
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

#[cfg(test)]
mod tests {
    use super::Removal::{Any, BySize, Compaction, OlderThan};
    use super::*;

    const SETTINGS: &str = "retention.ms=1000 retention.bytes=-1 min.compaction.lag.ms=50 max.compaction.lag.ms=90 \
        delete.retention.ms=50 min.cleanable.dirty.ratio=0.5 segment.ms=50 segment.bytes=50 segment.index.bytes=50 \
        segment.jitter.ms=5 max.message.bytes=4 local.retention.ms=-2 remote.storage.enable=true";

    /// A name without a value returns to its default.
    fn removal(policy: &str, changes: &str) -> Option<Removal> {
        let pairs = SETTINGS.split(' ').map(|pair| pair.split_once('=').unwrap());
        let settings: BTreeMap<String, Setting> = pairs
            .chain([("cleanup.policy", policy)])
            .map(|(name, value)| (name.to_owned(), Setting { value: Some(value.to_owned()), is_own: true }))
            .collect();
        let change = |text: &str| {
            let (name, new) = text.split_once('=').map_or((text, None), |(name, new)| (name, Some(new)));
            Change { name: name.to_owned(), old: settings.get(name).cloned(), new: new.map(str::to_owned) }
        };
        let changes: Vec<Change> = changes.split(' ').map(change).collect();
        let defaults = [("segment.ms".to_owned(), "60".to_owned())].into();
        removals(&settings, &defaults, &changes).into_iter().map(|(_, removal)| removal).reduce(Removal::and)
    }

    #[test]
    fn a_setting_removes_records_only_under_its_policy() {
        for (changes, with_delete, with_compact) in [
            ("retention.ms=10", Some(OlderThan(10)), None),
            ("retention.ms=2000", None, None),
            ("retention.ms=-1", None, None),
            ("retention.ms", Some(Any), None),
            ("retention.bytes=10", Some(BySize(2)), None),
            ("retention.ms=10 retention.bytes=10", Some(Any), None),
            ("min.compaction.lag.ms=10", None, Some(Compaction)),
            ("min.compaction.lag.ms=60", None, None),
            ("min.compaction.lag.ms", None, Some(Compaction)),
            ("max.compaction.lag.ms=60", None, Some(Compaction)),
            ("delete.retention.ms=10", None, Some(Compaction)),
            ("min.cleanable.dirty.ratio=0.1", None, Some(Compaction)),
            ("segment.ms=10", Some(OlderThan(1000)), Some(Compaction)),
            ("segment.ms=60", None, None),
            ("segment.ms", None, None),
            ("segment.ms=10 retention.ms=-1", None, Some(Compaction)),
            ("segment.bytes=10", Some(OlderThan(1000)), Some(Compaction)),
            ("segment.index.bytes=10", Some(OlderThan(1000)), Some(Compaction)),
            ("segment.jitter.ms=10", Some(OlderThan(1000)), Some(Compaction)),
            ("segment.jitter.ms=0", None, None),
            ("local.retention.ms=10", None, None),
            ("remote.storage.enable=false", Some(Any), Some(Any)),
            ("cleanup.policy=compact,delete", Some(Compaction), Some(OlderThan(1000))),
            ("cleanup.policy=compact,delete retention.ms=10", Some(Any), Some(OlderThan(10))),
            ("cleanup.policy=compact retention.ms=10", Some(Compaction), None),
        ] {
            assert_eq!(removal("delete", changes), with_delete, "delete: {changes}");
            assert_eq!(removal("compact", changes), with_compact, "compact: {changes}");
        }
    }
}
