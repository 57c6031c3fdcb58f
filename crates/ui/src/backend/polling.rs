//! Polls one cluster or address for the page, and keeps the connection between polls.

use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::Cluster;
use milepost_kafka_admin::Reason;
use milepost_ops::monitor::{Monitor, READERS_MAX, Scope};
use milepost_ops::pipeline::Poller;
use milepost_ops::select::Selection;
use milepost_ops::{Error, clock};
use milepost_positions::{Address, Effort};
use milepost_systems::{Moves, System};

use super::trails::GAP_MS;
use crate::Problem;
use crate::model::Statuses;

/// After this time it logs in again, which ends the access of a removed user.
const RENEWAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Polling {
    monitor: Monitor,
    last_ms: i64,
    cluster: Option<(Instant, Cluster)>,
    poller: Option<Poller>,
}

impl Polling {
    /// Nothing is polled while no page is open, and a rate across that time would not be the present one.
    fn monitor(&mut self) -> &mut Monitor {
        let now_ms = clock::now().0;
        if now_ms - std::mem::replace(&mut self.last_ms, now_ms) >= GAP_MS {
            self.monitor = Monitor::default();
        }
        &mut self.monitor
    }

    /// All groups, or only this one.
    pub(super) fn groups(
        &mut self,
        connect: impl FnOnce() -> Result<Cluster, Problem>,
        only: Option<&str>,
    ) -> Result<Statuses, Problem> {
        let (since, mut cluster) = match self.cluster.take().filter(|(since, _)| since.elapsed() < RENEWAL) {
            Some(connected) => connected,
            None => (Instant::now(), connect()?),
        };
        let (scope, mut rows) = (
            Scope { selection: only.map(Selection::one).unwrap_or_default(), topics: Vec::new() },
            Vec::new(),
        );
        let ended = self.monitor().poll_groups(&mut cluster, &scope, |part, _| rows.extend(part))?;
        rows.retain(|row| only.is_none() || !ended.errors.contains(&Reason::no_such_group(&row.name)));
        self.cluster = Some((since, cluster));
        Ok(Statuses { rows, problems: ended.unlisted.into_iter().map(|reason| reason.message).collect() })
    }

    pub(super) fn readers(
        &mut self,
        address: &Address,
        open: impl FnOnce() -> Result<Poller, Error>,
    ) -> Result<Statuses, Problem> {
        let mut poller = self.poller.take().map_or_else(open, Ok)?;
        // For offsets that another system keeps, only a thorough poll asks Kafka how near retention is. Such readers are few.
        let has_offsets = System::of(address).is_ok_and(|system| system.moves == Moves::Copy);
        let mut poll = poller.poll(if has_offsets { Effort::Thorough } else { Effort::Routine })?;
        if let Some((_, why)) = poll.failed.pop() {
            return Err(why.into());
        }
        self.poller = Some(poller);
        let problems = poll.errors().into_iter().map(|problem| problem.message).collect();
        let mut rows = self.monitor().observe_readers(&Arc::new(poll));
        rows.truncate(READERS_MAX);
        Ok(Statuses { rows, problems })
    }
}
