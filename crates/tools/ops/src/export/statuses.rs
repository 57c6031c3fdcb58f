//! The metrics of what the monitor expects, for groups and readers alike. Prometheus computes rates itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::assess::visibility::Unguarded;
use crate::monitor::{Monitor, ReaderStatus, Why};
use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, Position};
use milepost_metrics::{Label, Metric, Page, Value};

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
/// The most readers with such a series. Those that lose records first, or are furthest behind, have one.
const LOSSES_MAX: usize = 1_000;
/// The most partitions whose rates the exporter keeps, about 40 MiB. A group takes as much memory as so many more.
const PARTITIONS_MAX: usize = 100_000;
const PARTITIONS_PER_GROUP: usize = 12;

/// What one poll has shown.
#[derive(Default)]
pub struct Statuses {
    /// Milliseconds, system and reader.
    losses: BTreeSet<(i64, &'static str, String)>,
    time_lags: BTreeSet<(i64, &'static str, String)>,
    unknown: BTreeMap<(&'static str, Why), usize>,
    /// How many partitions the monitor has got.
    partitions: usize,
    /// Why the poll of the Kafka cluster lacks groups or facts.
    pub gaps: Vec<String>,
    /// The readers for which no warning can precede a loss.
    pub unguarded: Unguarded,
}

impl Statuses {
    /// Gives the monitor the groups that may have lag. One with members stays there when it has caught up, so that it keeps its rates.
    pub(super) fn observe(
        &mut self,
        monitor: &mut Monitor,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        let (mut watched, mut groups) = (Vec::new(), groups.to_vec());
        monitor.place_protected(cluster, &mut groups);
        for group in groups {
            let placed = || group.partitions.iter().filter(|one| one.position != Position::Never);
            let may_lag = group.unknown.is_some()
                || monitor.hold_of(&group.group).is_some()
                || placed().any(|one| one.lag().behind() != Some(0));
            let stays = || {
                placed().any(|one| one.member.is_some())
                    && monitor.groups().groups().contains_key(&group.group)
            };
            let partitions = self.partitions + PARTITIONS_PER_GROUP + placed().count();
            if partitions <= PARTITIONS_MAX && (may_lag || stays()) {
                self.partitions = partitions;
                watched.push(GroupFacts { partitions: placed().cloned().collect(), ..group });
                continue;
            }
            monitor.assess_without_status(&group);
            if may_lag {
                *self.unknown.entry(("kafka", Why::TooMany)).or_default() += 1;
            }
        }
        monitor
            .observe_groups(cluster, watched)?
            .iter()
            .for_each(|status| self.add("kafka", &status.name, status));
        Ok(())
    }

    /// Adds a reader under the name that its series get.
    pub fn add(&mut self, system: &'static str, reader: &dyn fmt::Display, status: &ReaderStatus) {
        if status.lag.amount() == Some(0) && status.unknown.is_none() && !status.has_lost {
            return;
        }
        self.unguarded.add(status);
        self.losses.extend(status.loss_in_ms().map(|ms| (ms, system, reader.to_string())));
        if self.losses.len() > LOSSES_MAX {
            self.losses.pop_last();
        }
        self.time_lags.extend(status.time_lag_ms.get().map(|ms| (ms, system, reader.to_string())));
        if self.time_lags.len() > LOSSES_MAX {
            self.time_lags.pop_first();
        }
        if let Some(why) = status.unknown_loss() {
            *self.unknown.entry((system, why)).or_default() += 1;
        }
    }

    pub(super) fn write(&self, page: &mut Page<'_>, series_max: usize) -> fmt::Result {
        page.write(&LOSS, self.losses.iter().take(series_max).map(series))?;
        page.write(&TIME_LAG, self.time_lags.iter().rev().take(series_max).map(series))?;
        page.write(
            &UNKNOWN,
            self.unknown
                .iter()
                .map(|((system, why), count)| ([*system, why.texts().0].map(Label::from), (*count).into())),
        )
    }
}

fn series<'a>((ms, system, reader): &'a (i64, &'static str, String)) -> ([Label<'a>; 2], Value) {
    ([*system, reader].map(Label::from), (*ms as f64 / 1000.0).into())
}
