//! The records that groups have skipped, as the checks find them.

use std::collections::{BTreeMap, BTreeSet};

use milepost_doctor::{Blindness, Facts};
use milepost_kafka_admin::Reason;
use milepost_metrics::Skipped;

use crate::doctor::Examined;

/// What the last read of the history has shown.
pub(crate) struct Skips {
    pub(crate) skipped: Vec<Skipped>,
    /// The causes for which the history may lack skips, as values of a label.
    pub(crate) blindness_causes: BTreeSet<&'static str>,
    /// The notes about the history, for standard error.
    pub(crate) reasons: Vec<Reason>,
}

impl Default for Skips {
    /// Until the first check, the history counts as stale.
    fn default() -> Self {
        Self { skipped: Vec::new(), blindness_causes: ["stale"].into(), reasons: Vec::new() }
    }
}

impl Skips {
    pub(crate) fn learn(&mut self, examined: &Examined) {
        self.reasons = examined.history_notes.iter().map(Reason::other).collect();
        let Facts { cluster, groups, .. } = &examined.facts;
        self.blindness_causes = cluster.blindness.iter().map(cause_label).collect();

        let mut totals = SkipTotals::default();
        for group in groups {
            for skip in &group.skips {
                let records = skip.offsets.end.0.abs_diff(skip.offsets.start.0);
                totals.add(&group.group, &skip.topic, skip.is_certain, records);
            }
        }
        // A check that lacks the history cannot tell that a skip has ended.
        if examined.lacks_history {
            for earlier in &self.skipped {
                totals
                    .0
                    .entry((&earlier.group, &earlier.topic, earlier.is_certain))
                    .or_insert(earlier.records);
            }
        }
        self.skipped = totals.into_series();
    }
}

const fn cause_label(blindness: &Blindness) -> &'static str {
    match blindness {
        Blindness::Stale(_) => "stale",
        Blindness::Damaged(_) => "damage",
        Blindness::Gap { .. } => "gap",
    }
}

/// The numbers of skipped records, by group, topic and certainty.
#[derive(Default)]
struct SkipTotals<'a>(BTreeMap<(&'a str, &'a str, bool), u64>);

impl<'a> SkipTotals<'a> {
    fn add(&mut self, group: &'a str, topic: &'a str, is_certain: bool, records: u64) {
        let total = self.0.entry((group, topic, is_certain)).or_default();
        *total = total.saturating_add(records);
    }

    fn into_series(self) -> Vec<Skipped> {
        let mut series = Vec::new();
        for ((group, topic, is_certain), records) in self.0 {
            series.push(Skipped { group: group.into(), topic: topic.into(), is_certain, records });
        }
        series
    }
}
