//! The metrics of a cluster or of other systems, for `milepost exporter` and `milepost ui --metrics`.

mod checks;
mod expiries;
mod findings;
mod readers;
mod skips;
mod statuses;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::Reason;
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::exported::{Collecting, Exported};
use milepost_kafka_admin::watch::Coverage;
use milepost_metrics::{Metric, Page, write_kafka};
use milepost_model::Timestamp;

use crate::Session;
use crate::doctor::Examined;
use crate::monitor::Monitor;
use crate::pipeline::Poll;
use crate::select::Filter;
use crate::silent::Outages;
use expiries::ExpiryReader;
use skips::Skips;

pub use checks::{Checked, Checks};
pub use findings::FindingSeries;
pub use statuses::Statuses;

const UP: Metric = Metric::gauge("milepost_exporter_up", &[], "1 if the cluster answered the last time.");
const MISSING: Metric = Metric::gauge(
    "milepost_exporter_missing",
    &[],
    "Groups and partitions that could not be read. Standard error has the reasons.",
);
const DURATION: Metric =
    Metric::gauge("milepost_exporter_duration_seconds", &[], "How long the cluster took to answer.");
const COLLECTED: Metric = Metric::gauge(
    "milepost_exporter_last_collection_timestamp_seconds",
    &[],
    "When the cluster was asked, in seconds since 1970.",
);
const RECORDER_CURRENT: Metric = Metric::gauge(
    "milepost_exporter_recorder_current",
    &[],
    "1 if the recorder is at most about a minute behind the cluster. Only with --record.",
);

const HISTORY_BLIND: Metric = Metric::gauge(
    "milepost_exporter_history_blind",
    &["cause"],
    "1 while the recorded history may lack skips: stale, gap or damage.",
);

/// What the metrics of a Kafka cluster need beside the facts of a poll: its skips and expiries.
pub struct Exporter {
    session: Session,
    series_max: usize,
    skips: Skips,
    expiries: ExpiryReader,
}

impl Exporter {
    /// Makes an exporter that finds the history through `session`.
    /// It reads `__consumer_offsets` at most every `expiry_interval`, and never if that is zero.
    pub fn new(session: Session, series_max: usize, expiry_interval: Duration) -> Self {
        Self {
            skips: Skips::new(session.clone()),
            session,
            series_max,
            expiries: ExpiryReader::every(expiry_interval),
        }
    }

    /// Takes skips and expiries from a check of `doctor`. A caller that polls the groups itself needs this, because nothing else reads them.
    pub fn learn(&mut self, examined: &Examined) {
        self.skips.learn(examined);
        self.expiries.expiries.learn(&examined.facts, crate::clock::now());
    }

    /// Polls the groups that pass `filter`, and returns their metrics. The monitor's statuses of the groups with lag go to `statuses`.
    pub fn collect(
        &mut self,
        cluster: &mut Cluster,
        filter: &Filter,
        monitor: &mut Monitor,
        statuses: &mut Statuses,
    ) -> Result<Exported, ClientError> {
        let listed = filter.list(cluster)?;
        let names: Vec<&str> = listed.groups.keys().map(String::as_str).collect();
        self.skips.refresh(cluster, &names);

        // Some brokers may have failed to list their groups. The poll goes on with the groups of the others.
        let broker_errors = &listed.refused;
        let mut outages = Outages::default();
        for error in broker_errors {
            outages.note_unlisted(error);
        }

        let mut exported = self.collect_from_poll(cluster, |cluster, collecting| {
            monitor.begin_poll();
            // Each part becomes metrics before the next is read, so that the facts of all groups are never in memory together.
            for part in names.chunks(GROUPS_AT_ONCE) {
                let groups = collect::groups(cluster, part, Detail::Members)?;
                outages.note_groups(cluster, &groups);
                statuses.observe(monitor, cluster, &groups)?;
                collecting.add(&groups);
                collecting.flush();
            }
            Ok(())
        })?;

        let coverage = if broker_errors.is_empty() { Coverage::Whole } else { Coverage::Partial };
        statuses.gaps = monitor.end_poll(coverage, outages);
        self.expiries.step(&self.session, cluster);
        exported.reasons.extend(monitor.problem().cloned());
        // Nobody knows how many groups a broker has failed to list, so each error counts as one missing group.
        exported.missing += broker_errors.len();
        exported.reasons.extend(broker_errors.iter().map(Reason::from));
        Ok(exported)
    }

    /// Returns the metrics of the groups that the caller's own `poll` adds. It reads neither the history nor `__consumer_offsets`.
    pub fn collect_from_poll(
        &mut self,
        cluster: &mut Cluster,
        poll: impl FnOnce(&mut Cluster, &mut Collecting<'_>) -> Result<(), ClientError>,
    ) -> Result<Exported, ClientError> {
        let mut collecting =
            Collecting::new(&self.skips.skipped, self.series_max, &mut self.expiries.expiries);
        poll(cluster, &mut collecting)?;
        let mut exported = collecting.finish(cluster)?;
        exported.reasons.extend(self.skips.reasons.iter().cloned());
        Ok(exported)
    }

    /// Returns the causes for which the history may lack skips, as values of the label `cause`.
    pub fn blindness_causes(&self) -> BTreeSet<&'static str> {
        self.skips.blindness_causes.clone()
    }
}

/// The result of one round of polls.
#[derive(Default)]
pub struct Polled {
    /// The metrics of the Kafka cluster, or why there are none. This is `None` if no Kafka cluster is exported.
    pub collected: Option<Result<Exported, String>>,
    /// The poll of the other systems.
    pub poll: Option<Arc<Poll>>,
    /// What the monitor says about the readers of all systems.
    pub statuses: Statuses,
    /// When the round ended.
    pub time: Timestamp,
    /// How long the round took.
    pub took: Duration,
    /// Whether the recorder of this process keeps up. This is `None` without a recorder.
    pub is_recorder_current: Option<bool>,
    /// The causes for which the history may lack skips.
    pub blind: BTreeSet<&'static str>,
}

impl Polled {
    /// Returns a message for each thing that could not be read.
    pub fn reasons(&self) -> Vec<String> {
        let mut messages = match &self.collected {
            Some(Ok(exported)) => exported.reasons.iter().map(|reason| reason.message.clone()).collect(),
            Some(Err(message)) => vec![message.clone()],
            None => Vec::new(),
        };
        if let Some(poll) = &self.poll {
            let problems = poll.errors().into_iter().chain(poll.unseen());
            messages.extend(problems.map(|problem| problem.message));
        }
        messages
    }

    /// Whether the Kafka cluster has answered. If there is none, it is whether every address has.
    pub fn is_up(&self) -> bool {
        match &self.collected {
            Some(collected) => collected.is_ok(),
            None => self.poll.as_ref().is_some_and(|poll| poll.failed.is_empty()),
        }
    }

    /// Writes the metrics of this round. If the cluster has not answered, it writes no groups, because old numbers would look like new ones.
    pub fn write(&self, page: &mut Page<'_>, series_max: usize) -> fmt::Result {
        page.write_one(&UP, self.is_up())?;
        page.write_one(&DURATION, self.took.as_secs_f64())?;
        page.write_one(&COLLECTED, self.time.0 as f64 / 1000.0)?;
        if let Some(is_current) = self.is_recorder_current {
            page.write_one(&RECORDER_CURRENT, is_current)?;
        }

        if let Some(Ok(exported)) = &self.collected {
            page.write_one(&MISSING, exported.missing)?;
            let causes = ["stale", "gap", "damage"];
            page.write(
                &HISTORY_BLIND,
                causes.map(|cause| ([cause.into()], self.blind.contains(cause).into())),
            )?;
            write_kafka(page, &exported.collected)?;
        }

        self.statuses.write(page, series_max)?;
        if let Some(poll) = &self.poll {
            readers::write(page, poll, series_max)?;
        }
        Ok(())
    }
}
