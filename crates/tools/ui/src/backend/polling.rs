//! Polls one cluster or address, and keeps the connection between polls. The same polls give the metrics.
//!
//! A *place* is one such cluster or address. A *check* is a run of the rules of `doctor`, which comes less often than a poll.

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

/// After this time, a poll connects and logs in again, which ends the access of a removed user.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(60);

/// The state of the metrics of one place.
pub(super) struct Exporting {
    /// The time between two collections of a Kafka cluster's metrics.
    interval: Duration,
    recorder: Option<Freshness>,
    /// Only a Kafka cluster has an exporter.
    exporter: Option<Exporter>,
    /// When a poll of the Kafka cluster next collects metrics.
    due: Instant,
    /// The metrics of the last collection, until [`Polling::take_metrics`] takes them.
    fresh: Option<Polled>,
}

impl Exporting {
    pub(super) fn new(exporter: Option<Exporter>, interval: Duration, recorder: Option<Freshness>) -> Self {
        Self { interval, recorder, exporter, due: Instant::now(), fresh: None }
    }

    /// Keeps the metrics of a poll that began at `begun`, and schedules the next collection.
    fn store(&mut self, begun: Instant, polled: Polled) {
        // After a failure, the next poll collects at once.
        self.due = if polled.is_up() { begun + self.interval } else { begun };

        let is_recorder_current = self.recorder.as_ref().map(Freshness::is_current);
        self.fresh =
            Some(Polled { time: clock::now(), took: begun.elapsed(), is_recorder_current, ..polled });
    }
}

/// What the polls of one place keep from one to the next.
pub(super) struct Polling {
    monitor: Monitor,
    flags: FixFlags,
    /// When the last successful poll ended.
    last_success: Instant,
    /// For a Kafka cluster: the connection of the last poll, unless that poll failed.
    connection: Option<Connection>,
    /// For another system: the poller of the last poll, unless that poll failed.
    poller: Option<Poller>,
    exporting: Option<Exporting>,
}

struct Connection {
    opened: Instant,
    cluster: Cluster,
}

impl Polling {
    pub(super) fn new(memory: Memory, flags: FixFlags, exporting: Option<Exporting>) -> Self {
        Self {
            monitor: Monitor::without_lags().assessing(memory),
            flags,
            last_success: Instant::now(),
            connection: None,
            poller: None,
            exporting,
        }
    }

    /// Polls may stop while no page is open, and a rate across such a gap would not be the present rate.
    fn forget_rates_after_gap(&mut self) {
        if self.last_success.elapsed() >= Duration::from_millis(GAP_MS.unsigned_abs()) {
            self.monitor.forget_rates();
        }
    }

    /// Whether the monitor holds a finding back until the next poll confirms it.
    pub(super) fn needs_second_look(&self) -> bool {
        self.monitor.memory().unconfirmed().next().is_some()
    }

    /// Returns the groups that the monitor knows so well that a check need not read their recorded commits.
    pub(super) fn well_known(&self) -> BTreeSet<String> {
        self.monitor.memory().well_known(clock::now().0)
    }

    /// Gives the monitor the recorded commits that a check has read.
    pub(super) fn add_pasts(&mut self, examined: &Examined) {
        for (group, past) in &examined.pasts {
            self.monitor.memory_mut().add_past(group, past, clock::now().0);
        }
    }

    /// Gives the metrics the skips and expiries that a check of all groups has found.
    pub(super) fn add_check_to_metrics(&mut self, examined: &Examined) {
        if let Some(Exporting { exporter: Some(exporter), .. }) = &mut self.exporting {
            exporter.learn(examined);
        }
    }

    /// Adds the monitor's findings to the result of a poll, and notes the readers for which no warning can precede a loss.
    fn add_findings(&self, statuses: &mut Statuses, is_kafka: bool) {
        statuses.findings = Arc::new(findings::by_reader(self.monitor.findings(), &self.flags, is_kafka));
        for row in &statuses.rows {
            statuses.unguarded.add(row);
        }
    }

    /// Returns the metrics of the last poll, if that poll has collected any.
    pub(super) fn take_metrics(&mut self) -> Option<Polled> {
        self.exporting.as_mut()?.fresh.take()
    }

    /// Polls all groups of a Kafka cluster, or only the named one. `connect` is called if no connection is kept.
    pub(super) fn poll_groups(
        &mut self,
        connect: impl FnOnce() -> Result<Cluster, Problem>,
        only_group: Option<&str>,
    ) -> Result<Statuses, Problem> {
        let begun = Instant::now();
        let result = self.connect_and_read_groups(connect, only_group, begun);

        if let Err(problem) = &result {
            self.monitor.fail_poll();
            if let Some(exporting) = &mut self.exporting {
                let failure = Polled { collected: Some(Err(problem.message.clone())), ..Polled::default() };
                exporting.store(begun, failure);
            }
        }
        result
    }

    /// Reads the groups, and keeps the connection for the next poll only if that succeeds.
    fn connect_and_read_groups(
        &mut self,
        connect: impl FnOnce() -> Result<Cluster, Problem>,
        only_group: Option<&str>,
        begun: Instant,
    ) -> Result<Statuses, Problem> {
        let kept = self.connection.take().filter(|kept| kept.opened.elapsed() < CONNECTION_LIFETIME);
        let mut connection = match kept {
            Some(kept) => kept,
            None => Connection { opened: begun, cluster: connect()? },
        };

        let mut statuses = self.read_groups(&mut connection.cluster, only_group)?;
        // The `true` stands for Kafka, whose findings name a group and not an address.
        self.add_findings(&mut statuses, true);
        statuses.unconfirmed = self.monitor.memory().unconfirmed().map(str::to_owned).collect();

        self.connection = Some(connection);
        self.last_success = Instant::now();
        Ok(statuses)
    }

    /// Reads the statuses of the groups. If metrics are due, the exporter collects them from the same answers.
    fn read_groups(
        &mut self,
        cluster: &mut Cluster,
        only_group: Option<&str>,
    ) -> Result<Statuses, ClientError> {
        self.forget_rates_after_gap();
        let begun = Instant::now();

        let due_exporting = self.exporting.as_mut().filter(|exporting| begun >= exporting.due);
        let Some(exporter) = due_exporting.and_then(|exporting| exporting.exporter.as_mut()) else {
            return poll_monitor(&mut self.monitor, cluster, only_group, &mut |_| {});
        };

        let mut statuses = Statuses::default();
        let mut exported = exporter.collect_from_poll(cluster, |cluster, collecting| {
            statuses =
                poll_monitor(&mut self.monitor, cluster, only_group, &mut |facts| collecting.add(facts))?;
            Ok(())
        })?;
        exported.missing += statuses.problems.len();
        exported.reasons.extend(statuses.problems.iter().map(Reason::other));

        let mut polled =
            Polled { collected: Some(Ok(exported)), blind: exporter.blindness_causes(), ..Polled::default() };
        for row in &statuses.rows {
            polled.statuses.add("kafka", &row.name, row);
        }
        if let Some(exporting) = &mut self.exporting {
            exporting.store(begun, polled);
        }
        Ok(statuses)
    }

    /// Polls the readers below an address in another system than Kafka. `open` is called if no poller is kept.
    pub(super) fn poll_readers(
        &mut self,
        address: &Address,
        open: impl FnOnce() -> Result<Poller, Error>,
    ) -> Result<Statuses, Problem> {
        // For Kafka offsets that another system keeps, only a thorough poll asks Kafka how near retention is. Such readers are few.
        let has_kafka_offsets = System::for_address(address).is_ok_and(|system| system.moves == Moves::Copy);
        let effort = if has_kafka_offsets { Effort::Thorough } else { Effort::Routine };

        let begun = Instant::now();
        let poll = Arc::new(match self.open_and_poll(open, effort) {
            Ok(poll) => poll,
            // The metrics must show the failure too, so it becomes a poll in which the address has failed.
            Err(error) => Poll {
                time: clock::now(),
                listings: Vec::new(),
                failed: vec![(address.clone(), error.into_problem())],
            },
        });

        let mut rows = Vec::new();
        if poll.failed.is_empty() {
            self.forget_rates_after_gap();
            rows = self.monitor.observe_readers(&poll);
            self.last_success = Instant::now();
        } else {
            self.monitor.fail_poll();
        }

        if let Some(exporting) = &mut self.exporting {
            let mut polled = Polled { poll: Some(Arc::clone(&poll)), ..Polled::default() };
            for ((system, reader), row) in poll.readers().zip(&rows) {
                polled.statuses.add(system, &reader.address, row);
            }
            exporting.store(begun, polled);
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

    /// Polls once, and keeps the poller with its connections for the next poll only if nothing has failed.
    fn open_and_poll(
        &mut self,
        open: impl FnOnce() -> Result<Poller, Error>,
        effort: Effort,
    ) -> Result<Poll, Error> {
        let mut poller = match self.poller.take() {
            Some(kept) => kept,
            None => open()?,
        };
        let poll = poller.poll(effort)?;
        if poll.failed.is_empty() {
            self.poller = Some(poller);
        }
        Ok(poll)
    }
}

/// Lets the monitor poll all groups once, or only the named one. `on_facts` gets the brokers' answers, from which metrics are made.
fn poll_monitor(
    monitor: &mut Monitor,
    cluster: &mut Cluster,
    only_group: Option<&str>,
    on_facts: &mut dyn FnMut(&[GroupFacts]),
) -> Result<Statuses, ClientError> {
    let scope = Scope { selection: only_group.map(Selection::named).unwrap_or_default(), topics: Vec::new() };
    let mut rows = Vec::with_capacity(monitor.groups().groups().len());
    let ended = monitor.poll_groups_with(cluster, &scope, on_facts, |part, _| rows.extend(part))?;

    // The monitor returns a row for a named group even if the cluster has no such group. The page must not list it as a reader.
    if only_group.is_some() {
        rows.retain(|row| !ended.errors.contains(&Reason::no_such_group(&row.name)));
    }
    Ok(Statuses { rows, problems: ended.gaps, ..Statuses::default() })
}
