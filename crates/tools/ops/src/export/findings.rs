//! The list of findings as a metric.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use milepost_doctor::{Finding, Severity};
use milepost_metrics::{Label, Metric, Page};
use milepost_systems::System;

const FINDING: Metric = Metric::gauge(
    "milepost_finding",
    &["system", "reader", "rule", "severity"],
    "1 while a finding of this rule holds for this reader, or for the cluster if the reader is empty; 0 while it is silenced.",
);

/// The alerts depend on these series, so a small limit on the series of groups leaves room for this many.
const SERIES_MIN: usize = 10_000;

/// One series for each rule and reader, with the worst severity among its findings.
#[derive(Clone, Debug, Default)]
pub struct FindingSeries {
    worst: BTreeMap<SeriesKey, Worst>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SeriesKey {
    system: &'static str,
    reader: String,
    rule: &'static str,
}

/// The state of a finding. In the derived order, any open finding is worse than a silenced one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Worst {
    is_open: bool,
    severity: Severity,
}

impl FindingSeries {
    /// Adds a finding. `reader` is the id of a group or a whole address, and empty for the cluster itself.
    pub fn add(
        &mut self,
        system: &'static str,
        reader: &str,
        rule: &'static str,
        severity: Severity,
        is_open: bool,
    ) {
        let new = Worst { is_open, severity };
        let worst = self.worst.entry(SeriesKey { system, reader: reader.to_owned(), rule }).or_insert(new);
        *worst = new.max(*worst);
    }

    /// Adds open findings about a Kafka cluster and its groups.
    pub fn add_cluster_findings<'a>(&mut self, findings: impl IntoIterator<Item = &'a Finding>) {
        for finding in findings {
            let group = finding.subject.group.as_deref().unwrap_or_default();
            self.add("kafka", group, finding.rule, finding.severity, true);
        }
    }

    /// Adds open findings about readers with addresses.
    pub fn add_address_findings<'a>(&mut self, findings: impl IntoIterator<Item = &'a Finding>) {
        for finding in findings {
            let reader = finding.subject.group.as_deref().unwrap_or_default();
            // The finding about a Kafka group has the plain name of that group, which shows no system.
            let system = System::for_text(reader).map_or("kafka", |system| system.name);
            self.add(system, reader, finding.rule, finding.severity, true);
        }
    }

    /// Writes the series, the worst first. It writes at most `series_max` of them, or 10,000 if that is more.
    pub fn write(&self, page: &mut Page<'_>, series_max: usize) -> fmt::Result {
        let mut entries: Vec<_> = self.worst.iter().collect();
        entries.sort_by_key(|(_, worst)| Reverse(**worst));
        entries.truncate(series_max.max(SERIES_MIN));

        let series = entries.into_iter().map(|(key, worst)| {
            let labels = [key.system, &key.reader, key.rule, worst.severity.word()].map(Label::from);
            (labels, worst.is_open.into())
        });
        page.write(&FINDING, series)
    }
}
