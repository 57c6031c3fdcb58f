//! The looks of one run of `doctor` at the groups of a Kafka cluster.
//!
//! A *check* reads all selected groups. A *look* reads some of them again, because one reading cannot tell a consumer that hangs from one
//! that is about to commit. The groups that get such looks are the *suspects*.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::collect::{self, Detail, GROUPS_AT_ONCE};
use milepost_kafka_admin::{GroupFacts, Totals};

use super::{Statuses, Undecided};
use crate::assess::{Assessment, Past, SECOND_LOOK_MS};
use crate::clock;
use crate::monitor::{Memory, Monitor};

/// The time between two looks at the suspects. A consumer that crashes may be a member for only a few seconds.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The time until the second look. It is a little more than findings need, because they go by the wall clock.
pub(super) const SECOND_LOOK: Duration = Duration::from_millis(SECOND_LOOK_MS.unsigned_abs() + 200);

/// The monitor of one run of `doctor`, and the groups that it looks at repeatedly.
pub(super) struct Watch {
    pub(super) monitor: Monitor,
    pub(super) statuses: Statuses,
    /// Whether the user has named the groups. Each of them then gets a status.
    is_named: bool,
    /// Whether a second check of all groups follows, which needs the rates and the behaviours of the first.
    has_second_check: bool,
    /// The groups that may be stuck, stopped or outside their logs.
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

    /// Assesses one part of the groups of the present check, and keeps the statuses that are worth showing.
    pub(super) fn observe(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
    ) -> Result<(), ClientError> {
        let mut needing_status = Vec::new();
        for group in groups.iter().filter(|group| group.absence().is_none()) {
            if self.is_named || Totals::from_partitions(&group.partitions).is_behind() {
                needing_status.push(group.clone());
            } else {
                self.monitor.assess_without_status(group);
            }
        }
        for status in self.monitor.observe_groups(cluster, needing_status)? {
            self.statuses.add(status, self.is_named);
        }

        // For a group that does not run, a second look right away confirms a position outside its log.
        let names = groups.iter().map(|group| group.group.as_str());
        let unconfirmed: Vec<&str> = names.filter(|name| self.needs_second_look(name)).collect();
        self.look_at(cluster, &unconfirmed)?;

        // A cluster can have very many groups, so a single check keeps only what it still needs.
        if !self.has_second_check {
            self.monitor.forget_rates();
            for group in groups {
                self.monitor.memory_mut().forget_if_healthy(&group.group);
            }
        }
        Ok(())
    }

    fn needs_second_look(&self, group: &str) -> bool {
        self.monitor.memory().last(group).is_some_and(|last| last.needs_second_look)
    }

    /// Reads these groups again, and passes them to the assessment.
    fn look_at(&mut self, cluster: &mut Cluster, names: &[&str]) -> Result<(), ClientError> {
        for part in names.chunks(GROUPS_AT_ONCE) {
            let groups = collect::groups(cluster, part, Detail::Members)?;
            self.monitor.observe_groups(cluster, groups)?;
        }
        Ok(())
    }

    /// Adds the recorded pasts to the monitor, and takes another look at the named groups and at those with an unconfirmed finding.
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

    /// Takes another look at all suspects, with a fresh budget for lookups of times.
    fn look_at_suspects(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let suspects = self.suspects.clone();
        let names: Vec<&str> = suspects.iter().map(String::as_str).collect();
        self.monitor.renew_lookups();
        self.look_at(cluster, &names)
    }

    /// Looks at the suspects again and again, and returns at `until`. The last interval has no look, because a check of all groups follows.
    pub(super) fn follow_until(&mut self, cluster: &mut Cluster, until: Instant) -> Result<(), ClientError> {
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left <= LOOK_INTERVAL {
                return cluster.pause(left);
            }
            cluster.pause(LOOK_INTERVAL.min(left - LOOK_INTERVAL))?;
            self.look_at_suspects(cluster)?;
        }
    }

    /// Follows the suspects that one look has not settled, until they have moved or have had their second look.
    pub(super) fn confirm(&mut self, cluster: &mut Cluster, first_look: Instant) -> Result<(), ClientError> {
        loop {
            let memory = self.monitor.memory();
            self.suspects.extend(memory.unconfirmed().map(str::to_owned));
            self.suspects.retain(|name| memory.last(name).is_some_and(Assessment::is_open));
            if self.suspects.is_empty() {
                return Ok(());
            }

            let until_second_look = SECOND_LOOK.saturating_sub(first_look.elapsed());
            cluster.pause(LOOK_INTERVAL.min(until_second_look))?;
            self.look_at_suspects(cluster)?;
            // The pause has lasted until the time of the second look, so no further look is needed.
            if until_second_look <= LOOK_INTERVAL {
                return Ok(());
            }
        }
    }

    /// Returns the suspects that stand still, but not yet for long enough to be stuck.
    pub(super) fn undecided(&self) -> Vec<Undecided> {
        let undecided = |name: &String| Undecided::new(name, self.monitor.memory().last(name)?);
        self.suspects.iter().filter_map(undecided).collect()
    }
}
