//! The metrics of what the monitor expects, for groups and readers alike. Prometheus computes rates itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, Position};
use milepost_metrics::{Label, Metric, Page, Value};

use crate::assess::visibility::Unguarded;
use crate::monitor::{Monitor, ReaderStatus, Why};

const LOSS: Metric = Metric::gauge(
    "milepost_reader_loss_seconds",
    &["system", "reader"],
    "Time until the system may delete an unread record, if the reader goes on as now.",
);
const TIME_LAG: Metric = Metric::gauge(
    "milepost_reader_time_lag_seconds",
    &["system", "reader"],
    "How long the oldest unread record has waited, at least.",
);
const UNKNOWN: Metric = Metric::gauge(
    "milepost_readers_loss_unknown",
    &["system", "reason"],
    "Readers that may have unread records, and for which that time is unknown in some partition.",
);
/// The most readers with a series of their loss, and the most with one of their time lag. The worst readers get the series.
const READERS_WITH_SERIES_MAX: usize = 1_000;
/// The most partitions whose rates the exporter keeps, which take about 40 MiB.
const PARTITIONS_MAX: usize = 100_000;
/// A group itself takes as much memory as this many partitions.
const PARTITIONS_PER_GROUP: usize = 12;

/// What the monitor has said about the readers of one poll.
#[derive(Default)]
pub struct Statuses {
    losses: BTreeSet<ReaderTime>,
    time_lags: BTreeSet<ReaderTime>,
    /// The number of readers whose time until a loss is unknown, by system and reason.
    unknown_losses: BTreeMap<(&'static str, Why), usize>,
    /// How much of [`PARTITIONS_MAX`] this poll has used.
    used_partitions: usize,
    /// Why the poll of the Kafka cluster lacks groups or facts.
    pub gaps: Vec<String>,
    /// The readers for which no warning can precede a loss.
    pub unguarded: Unguarded,
}

/// A span of time that belongs to a reader. The shortest sorts first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReaderTime {
    ms: i64,
    system: &'static str,
    reader: String,
}

impl ReaderTime {
    fn series(&self) -> ([Label<'_>; 2], Value) {
        ([self.system, &self.reader].map(Label::from), (self.ms as f64 / 1000.0).into())
    }
}

impl Statuses {
    /// Passes groups to the monitor. All are assessed, but only those that may have lag get rates and a status, as far as there is room.
    pub(super) fn observe(
        &mut self,
        monitor: &mut Monitor,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        let mut groups = groups.to_vec();
        monitor.place_protected(cluster, &mut groups);

        let mut needing_status = Vec::new();
        for group in groups {
            let with_position = || group.partitions.iter().filter(|facts| facts.position != Position::Never);
            let may_lag = group.unknown.is_some()
                || monitor.hold_of(&group.group).is_some()
                || with_position().any(|facts| facts.lag().behind() != Some(0));
            // A running group that has caught up stays in the monitor, so that it has its rates when it falls behind again.
            let keeps_rates = || {
                with_position().any(|facts| facts.member.is_some())
                    && monitor.groups().groups().contains_key(&group.group)
            };

            let used_with_group = self.used_partitions + PARTITIONS_PER_GROUP + with_position().count();
            if used_with_group <= PARTITIONS_MAX && (may_lag || keeps_rates()) {
                self.used_partitions = used_with_group;
                needing_status.push(GroupFacts { partitions: with_position().cloned().collect(), ..group });
                continue;
            }

            monitor.assess_without_status(&group);
            if may_lag {
                *self.unknown_losses.entry(("kafka", Why::TooMany)).or_default() += 1;
            }
        }

        for status in monitor.observe_groups(cluster, needing_status)? {
            self.add("kafka", &status.name, &status);
        }
        Ok(())
    }

    /// Adds the status of a reader, under the name that its series get. A reader that has read everything gets no series.
    pub fn add(&mut self, system: &'static str, reader: &dyn fmt::Display, status: &ReaderStatus) {
        if status.lag.amount() == Some(0) && status.unknown.is_none() && !status.has_lost {
            return;
        }
        self.unguarded.add(status);

        if let Some(ms) = status.loss_in_ms() {
            self.losses.insert(ReaderTime { ms, system, reader: reader.to_string() });
            if self.losses.len() > READERS_WITH_SERIES_MAX {
                // The loss that is furthest away is dropped.
                self.losses.pop_last();
            }
        }
        if let Some(ms) = status.time_lag_ms.get() {
            self.time_lags.insert(ReaderTime { ms, system, reader: reader.to_string() });
            if self.time_lags.len() > READERS_WITH_SERIES_MAX {
                // The shortest time lag is dropped.
                self.time_lags.pop_first();
            }
        }
        if let Some(why) = status.unknown_loss() {
            *self.unknown_losses.entry((system, why)).or_default() += 1;
        }
    }

    /// Writes the nearest losses and the longest time lags, at most `series_max` of each, and the numbers of unknown losses.
    pub(super) fn write(&self, page: &mut Page<'_>, series_max: usize) -> fmt::Result {
        page.write(&LOSS, self.losses.iter().take(series_max).map(ReaderTime::series))?;
        page.write(&TIME_LAG, self.time_lags.iter().rev().take(series_max).map(ReaderTime::series))?;

        let unknown = self.unknown_losses.iter().map(|((system, why), count)| {
            let (reason, _) = why.texts();
            ([*system, reason].map(Label::from), (*count).into())
        });
        page.write(&UNKNOWN, unknown)
    }
}
