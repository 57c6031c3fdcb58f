//! The looks of one run of `doctor` at the groups of a Kafka cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::{GroupFacts, Totals};

use super::{Statuses, Undecided};
use crate::assess::{Past, SECOND_LOOK_MS};
use crate::clock;
use crate::monitor::{Memory, Monitor};

/// The time between two looks at the suspects. A consumer that crashes may be a member for only a few seconds.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// A little more than findings need, because they go by another clock.
pub(super) const SECOND_LOOK: Duration = Duration::from_millis(SECOND_LOOK_MS.unsigned_abs() + 200);

pub(super) struct Watch {
    pub(super) monitor: Monitor,
    pub(super) statuses: Statuses,
    /// Whether the groups were named, so that each has a status.
    is_named: bool,
    /// Whether a second check of all groups follows, which needs the rates and the behaviours of the first.
    has_second_check: bool,
    suspects: BTreeSet<String>,
}

impl Watch {
    pub(super) fn new(memory: Memory, is_named: bool, has_second_check: bool) -> Self {
        let monitor = Monitor::without_lags().assessing(memory);
        Self { monitor, statuses: Statuses::default(), is_named, has_second_check, suspects: BTreeSet::new() }
    }

    /// Begins a check of all groups.
    pub(super) fn begin_check(&mut self) {
        self.monitor.begin_poll();
        self.statuses = Statuses::default();
    }

    /// Takes a part of the groups of that check.
    pub(super) fn observe(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        let existing = groups.iter().filter(|group| group.absence().is_none());
        let (behind, caught_up): (Vec<_>, Vec<_>) =
            existing.partition(|group| self.is_named || Totals::of(&group.partitions).is_behind());
        for group in caught_up {
            self.monitor.assess_without_status(group);
        }
        for status in self.monitor.observe_groups(cluster, behind.into_iter().cloned().collect())? {
            self.statuses.add(status, self.is_named);
        }

        // For a group that does not run, a second look right away confirms a position outside its log.
        let names = groups.iter().map(|group| group.group.as_str());
        let unconfirmed: Vec<&str> = names.clone().filter(|name| self.needs_second_look(name)).collect();
        self.look_at(cluster, &unconfirmed)?;

        if !self.has_second_check {
            self.monitor.forget_rates();
            for name in names {
                self.monitor.memory_mut().forget_if_healthy(name);
            }
        }
        Ok(())
    }

    fn needs_second_look(&self, group: &str) -> bool {
        self.monitor.memory().last(group).is_some_and(|last| last.needs_second_look)
    }

    fn look_at(&mut self, cluster: &mut Cluster, names: &[&str]) -> Result<(), ClientError> {
        for part in names.chunks(GROUPS_AT_ONCE) {
            let groups = collect::groups(cluster, part, Detail::Members)?;
            self.monitor.observe_groups(cluster, groups)?;
        }
        Ok(())
    }

    /// Looks at these groups again, with what is recorded about them.
    pub(super) fn add_suspects(
        &mut self,
        cluster: &mut Cluster,
        names: BTreeSet<String>,
        pasts: &BTreeMap<String, Past>,
    ) -> Result<(), ClientError> {
        for (group, past) in pasts {
            self.monitor.memory_mut().add_past(group, past, clock::now().0);
        }
        self.suspects = names;
        self.suspects.extend(self.monitor.memory().unconfirmed().map(str::to_owned));
        self.look_at_suspects(cluster)
    }

    fn look_at_suspects(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let suspects = self.suspects.clone();
        self.monitor.renew_lookups();
        self.look_at(cluster, &Vec::from_iter(suspects.iter().map(String::as_str)))
    }

    /// Looks at the suspects again and again.
    pub(super) fn follow_until(&mut self, cluster: &mut Cluster, until: Instant) -> Result<(), ClientError> {
        while let Some(left) =
            until.checked_duration_since(Instant::now()).filter(|left| *left > LOOK_INTERVAL)
        {
            cluster.pause(LOOK_INTERVAL.min(left - LOOK_INTERVAL))?;
            self.look_at_suspects(cluster)?;
        }
        cluster.pause(until.saturating_duration_since(Instant::now()))
    }

    /// Follows the suspects that one look has not settled, until they have moved or have had their second look.
    pub(super) fn confirm(&mut self, cluster: &mut Cluster, first_look: Instant) -> Result<(), ClientError> {
        loop {
            let memory = self.monitor.memory();
            let is_open = |name: &String| {
                memory.last(name).is_some_and(|last| last.needs_second_look || last.undecided.is_some())
            };
            self.suspects.extend(memory.unconfirmed().map(str::to_owned));
            self.suspects.retain(is_open);

            let left = SECOND_LOOK.saturating_sub(first_look.elapsed());
            if self.suspects.is_empty() {
                return Ok(());
            }
            cluster.pause(LOOK_INTERVAL.min(left))?;
            self.look_at_suspects(cluster)?;
            if left <= LOOK_INTERVAL {
                return Ok(());
            }
        }
    }

    /// The suspects that stand still, but not yet for long enough.
    pub(super) fn undecided(&self) -> Vec<Undecided> {
        let undecided = |name: &String| Undecided::new(name, self.monitor.memory().last(name)?);
        self.suspects.iter().filter_map(undecided).collect()
    }
}
