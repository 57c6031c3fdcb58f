//! Polls one cluster or address, and keeps the connection between polls. The same polls give the metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, Reason};
use milepost_ops::doctor::{Examined, FixFlags};
use milepost_ops::export::{Exporter, Polled};
use milepost_ops::monitor::{Memory, Monitor, READERS_MAX, Scope};
use milepost_ops::pipeline::{Poll, Poller};
use milepost_ops::recorded::Freshness;
use milepost_ops::select::Selection;
use milepost_ops::{Error, clock};
use milepost_positions::{Address, Effort};
use milepost_systems::{Moves, System};

use super::findings;
use super::trails::GAP_MS;
use crate::Problem;
use crate::model::Statuses;

/// After this time it logs in again, which ends the access of a removed user.
const RENEWAL: Duration = Duration::from_secs(60);

/// What the metrics of one place need.
pub(super) struct Exporting {
    interval: Duration,
    recorder: Option<Freshness>,
    /// `None` in other systems.
    exporter: Option<Exporter>,
    due: Instant,
    fresh: Option<Polled>,
}

impl Exporting {
    pub(super) fn new(exporter: Option<Exporter>, interval: Duration, recorder: Option<Freshness>) -> Self {
        Self { interval, recorder, exporter, due: Instant::now(), fresh: None }
    }

    /// After a failure, the next poll collects at once.
    fn note(&mut self, begun: Instant, polled: Polled) {
        self.due = if polled.is_up() { begun + self.interval } else { begun };
        let is_recorder_current = self.recorder.as_ref().map(Freshness::is_current);
        self.fresh =
            Some(Polled { time: clock::now(), took: begun.elapsed(), is_recorder_current, ..polled });
    }
}

pub(super) struct Polling {
    monitor: Monitor,
    flags: FixFlags,
    /// When the last poll with an answer ended.
    ended: Instant,
    cluster: Option<(Instant, Cluster)>,
    poller: Option<Poller>,
    exporting: Option<Exporting>,
}

impl Polling {
    pub(super) fn new(memory: Memory, flags: FixFlags, exporting: Option<Exporting>) -> Self {
        Self {
            monitor: Monitor::without_lags().assessing(memory),
            flags,
            ended: Instant::now(),
            cluster: None,
            poller: None,
            exporting,
        }
    }

    /// Nothing may be polled while no page is open, and a rate across that time would not be the present one.
    fn forget_after_gap(&mut self) {
        if self.ended.elapsed() >= Duration::from_millis(GAP_MS.unsigned_abs()) {
            self.monitor.forget_rates();
        }
    }

    /// Whether a finding waits for the next poll.
    pub(super) fn needs_second_look(&self) -> bool {
        self.monitor.memory().unconfirmed().next().is_some()
    }

    /// The groups whose past a check need not read.
    pub(super) fn well_known(&self) -> BTreeSet<String> {
        self.monitor.memory().well_known(clock::now().0)
    }

    /// Takes the past of suspects from a check.
    pub(super) fn add_pasts(&mut self, examined: &Examined) {
        for (group, past) in &examined.pasts {
            self.monitor.memory_mut().add_past(group, past, clock::now().0);
        }
    }

    /// The metrics take skips and expiries from the checks of all groups.
    pub(super) fn learn(&mut self, examined: &Examined) {
        if let Some(exporter) = self.exporting.as_mut().and_then(|exporting| exporting.exporter.as_mut()) {
            exporter.learn(examined);
        }
    }

    fn add_findings(&self, statuses: &mut Statuses, is_kafka: bool) {
        statuses.findings = Arc::new(findings::by_reader(self.monitor.findings(), &self.flags, is_kafka));
        for row in &statuses.rows {
            statuses.unguarded.add(row);
        }
    }

    /// The metrics of the last poll, if it has collected any.
    pub(super) fn take_metrics(&mut self) -> Option<Polled> {
        self.exporting.as_mut()?.fresh.take()
    }

    /// All groups, or only this one.
    pub(super) fn groups(
        &mut self,
        connect: impl FnOnce() -> Result<Cluster, Problem>,
        only: Option<&str>,
    ) -> Result<Statuses, Problem> {
        let begun = Instant::now();
        let kept = self.cluster.take().filter(|(since, _)| since.elapsed() < RENEWAL);
        let polled = kept.map_or_else(|| Ok((begun, connect()?)), Ok).and_then(|(since, mut cluster)| {
            let mut statuses = self.poll_groups(&mut cluster, only)?;
            self.add_findings(&mut statuses, true);
            (self.cluster, self.ended) = (Some((since, cluster)), Instant::now());
            Ok::<_, Problem>(statuses)
        });
        if polled.is_err() {
            self.monitor.fail_poll();
        }
        if let (Err(problem), Some(exporting)) = (&polled, &mut self.exporting) {
            exporting
                .note(begun, Polled { collected: Some(Err(problem.message.clone())), ..Polled::default() });
        }
        polled
    }

    fn poll_groups(&mut self, cluster: &mut Cluster, only: Option<&str>) -> Result<Statuses, ClientError> {
        self.forget_after_gap();
        let scope = Scope { selection: only.map(Selection::one).unwrap_or_default(), topics: Vec::new() };
        let (begun, monitor, mut statuses) = (Instant::now(), &mut self.monitor, Statuses::default());
        let mut poll = |cluster: &mut Cluster, on_facts: &mut dyn FnMut(&[GroupFacts])| {
            let rows = &mut statuses.rows;
            rows.reserve_exact(monitor.groups().groups().len());
            let ended = monitor.poll_groups_with(cluster, &scope, on_facts, |part, _| rows.extend(part))?;
            rows.retain(|row| only.is_none() || !ended.errors.contains(&Reason::no_such_group(&row.name)));
            statuses.problems = ended.gaps;
            Ok::<_, ClientError>(())
        };
        let due = self.exporting.as_mut().filter(|exporting| begun >= exporting.due);
        let Some(exporter) = due.and_then(|exporting| exporting.exporter.as_mut()) else {
            return poll(cluster, &mut |_| {}).map(|()| statuses);
        };
        let mut exported = exporter
            .beside(cluster, |cluster, collecting| poll(cluster, &mut |facts| collecting.add(facts)))?;
        exported.missing += statuses.problems.len();
        exported.reasons.extend(statuses.problems.iter().map(Reason::other));
        let mut polled =
            Polled { collected: Some(Ok(exported)), blind: exporter.blind(), ..Polled::default() };
        statuses.rows.iter().for_each(|row| polled.statuses.add("kafka", &row.name, row));
        if let Some(exporting) = &mut self.exporting {
            exporting.note(begun, polled);
        }
        Ok(statuses)
    }

    pub(super) fn readers(
        &mut self,
        address: &Address,
        open: impl FnOnce() -> Result<Poller, Error>,
    ) -> Result<Statuses, Problem> {
        // For offsets that another system keeps, only a thorough poll asks Kafka how near retention is. Such readers are few.
        let has_offsets = System::of(address).is_ok_and(|system| system.moves == Moves::Copy);
        let (begun, effort) = (Instant::now(), if has_offsets { Effort::Thorough } else { Effort::Routine });
        let polled = self.poller.take().map_or_else(open, Ok).and_then(|mut poller| {
            let poll = poller.poll(effort)?;
            self.poller = poll.failed.is_empty().then_some(poller);
            Ok(poll)
        });
        let poll = Arc::new(polled.unwrap_or_else(|error| Poll {
            time: clock::now(),
            listings: Vec::new(),
            failed: vec![(address.clone(), error.into_problem())],
        }));
        let mut rows = Vec::new();
        if poll.failed.is_empty() {
            self.forget_after_gap();
            (rows, self.ended) = (self.monitor.observe_readers(&poll), Instant::now());
        } else {
            self.monitor.fail_poll();
        }
        if let Some(exporting) = &mut self.exporting {
            let mut polled = Polled { poll: Some(Arc::clone(&poll)), ..Polled::default() };
            for ((system, reader), row) in poll.readers().zip(&rows) {
                polled.statuses.add(system, &reader.address, row);
            }
            exporting.note(begun, polled);
        }
        if let Some((_, why)) = poll.failed.last() {
            return Err(why.clone().into());
        }
        rows.truncate(READERS_MAX);
        let problems = poll.errors().into_iter().map(|problem| problem.message).collect();
        let mut statuses = Statuses { rows, problems, ..Statuses::default() };
        self.add_findings(&mut statuses, false);
        Ok(statuses)
    }
}
