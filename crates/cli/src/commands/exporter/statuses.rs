//! The metrics of what the monitor expects, for groups and readers alike. Prometheus computes rates itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use milepost_metrics::{Label, Metric, Page};
use milepost_ops::monitor::{ReaderStatus, Why};

const LOSS: Metric = Metric::gauge(
    "milepost_reader_loss_seconds",
    &["system", "reader"],
    "Time until the system may delete an unread record, if the reader goes on as now.",
);
const UNKNOWN: Metric = Metric::gauge(
    "milepost_readers_loss_unknown",
    &["system", "reason"],
    "Readers that may have unread records, and for which that time is unknown in some partition.",
);
/// The most readers with such a series. Those that lose records first have one.
const LOSSES_MAX: usize = 1_000;

/// What one poll has shown.
#[derive(Default)]
pub(super) struct Statuses {
    /// Milliseconds, system and reader.
    losses: BTreeSet<(i64, &'static str, String)>,
    unknown: BTreeMap<(&'static str, Why), usize>,
}

impl Statuses {
    pub(super) fn add(&mut self, system: &'static str, reader: &dyn fmt::Display, status: &ReaderStatus) {
        if status.lag.amount() == Some(0) && status.unknown.is_none() {
            return;
        }
        self.losses.extend(status.loss_in_ms().map(|ms| (ms, system, reader.to_string())));
        if self.losses.len() > LOSSES_MAX {
            self.losses.pop_last();
        }
        if let Some(why) = status.unknown_loss() {
            *self.unknown.entry((system, why)).or_default() += 1;
        }
    }

    pub(super) fn write(&self, page: &mut Page<'_>, series_max: usize) -> fmt::Result {
        let losses = self.losses.iter().take(series_max);
        page.write(
            &LOSS,
            losses.map(|(ms, system, reader)| {
                ([*system, reader].map(Label::from), (*ms as f64 / 1000.0).into())
            }),
        )?;
        page.write(
            &UNKNOWN,
            self.unknown
                .iter()
                .map(|((system, why), count)| ([*system, why.texts().0].map(Label::from), (*count).into())),
        )
    }
}
