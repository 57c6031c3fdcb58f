//! The looks of one run of `doctor` at the groups of a Kafka cluster.
//!
//! A *check* reads all selected groups. A *look* reads some of them again, because one reading cannot tell a
//! consumer that hangs from one that is about to commit. The groups that get such looks are the *suspects*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use milepost_client::{ClientError, Cluster, Options};
use milepost_kafka_admin::Totals;
use milepost_kafka_admin::checkup::Seen;
use milepost_kafka_admin::log_reader::LedgerRead;

use super::{Statuses, Undecided};
use crate::around::Lookout;
use crate::monitor::{LOOKS_PER_ROUND, Memory, Monitor};
use crate::watcher::{Settings, Watcher};
use crate::{Error, KeptConnection, Session};
use milepost_assess::{Past, SECOND_LOOK_MS, Short, Statement, is_explained};

/// The time between two looks at the suspects. A consumer that crashes may be a member for only a few
/// seconds.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// The time until the second look. It is a little more than findings need, because they go by the wall clock.
pub(super) const SECOND_LOOK: Duration = Duration::from_millis(SECOND_LOOK_MS.unsigned_abs() + 200);

/// How long a named group is watched if its past commits cannot be read. Consumers commit every five seconds
/// by default, so this shows two commits.
pub(super) const MEASUREMENT: Duration = Duration::from_millis(10_500);
/// The time between two looks of that measurement.
const MEASURING_INTERVAL: Duration = Duration::from_millis(500);

/// The watcher of one run of `doctor`, and the groups that it looks at repeatedly.
pub(super) struct Watch {
    pub(super) watcher: Watcher,
    pub(super) statuses: Statuses,
    /// Whether the user has named the groups. Each of them then gets a status.
    is_named: bool,
    /// Whether a second check of all groups follows, which needs the rates and the behaviours of the first.
    has_second_check: bool,
    /// The groups that may be stuck, stopped or outside their logs.
    suspects: BTreeSet<String>,
}

impl Watch {
    pub(super) fn new(session: &Session, memory: Memory, is_named: bool, has_second_check: bool) -> Self {
        // The connection of the check has given the notes about the settings.
        let (quiet_session, _) = session.with_notes();
        let connection = KeptConnection::new(&quiet_session, Options::default().timeout);
        let monitor = Monitor::new(&session.clock).without_lags().exhaustive().assessing(memory);
        let watcher = Watcher::for_cluster(connection, monitor, Settings::default());
        Self { watcher, statuses: Statuses::default(), is_named, has_second_check, suspects: BTreeSet::new() }
    }

    /// Begins a check of all groups.
    pub(super) fn begin_check(&mut self) {
        self.watcher.with_monitor(Monitor::begin_poll);
        self.statuses = Statuses::default();
    }

    /// Assesses one part of the groups of the present check, and keeps the statuses that are worth showing.
    pub(super) fn observe(&mut self, cluster: &mut Cluster, seen: &Seen<'_>) -> Result<(), ClientError> {
        let groups = seen.groups;
        self.watcher.with_monitor(|monitor| {
            monitor.take_limits(cluster, seen);
            let mut needing_status = Vec::new();
            for group in groups.iter().filter(|group| group.absence().is_none()) {
                if self.is_named || Totals::from_partitions(&group.partitions).is_behind() {
                    needing_status.push(group.clone());
                } else {
                    monitor.assess_without_status(group);
                }
            }
            for status in monitor.observe_groups(cluster, needing_status)? {
                self.statuses.add(status, self.is_named);
            }

            // For a group that does not run, a second look right away confirms a position outside its log.
            let mut unconfirmed: Vec<&str> = groups.iter().map(|group| group.group.as_str()).collect();
            unconfirmed.retain(|name| monitor.memory().last(name).is_some_and(|last| last.needs_second_look));
            monitor.look_at(cluster, &unconfirmed)?;

            // A cluster can have very many groups, so a single check keeps only what it still needs.
            if !self.has_second_check {
                monitor.forget_rates();
                for group in groups {
                    monitor.memory_mut().forget_if_healthy(&group.group);
                }
            }
            Ok(())
        })
    }

    /// Adds the recorded pasts, and takes another look at the named groups and at those with an unconfirmed
    /// finding.
    pub(super) fn add_suspects(
        &mut self,
        cluster: &mut Cluster,
        names: BTreeSet<String>,
        pasts: &BTreeMap<String, Past>,
    ) -> Result<(), Error> {
        let now = self.watcher.session().clock.now();
        self.suspects = names;
        self.watcher.with_monitor(|monitor| {
            for (group, past) in pasts {
                monitor.memory_mut().add_past(group, past, now.0);
            }
            self.suspects.extend(monitor.memory().unconfirmed().map(str::to_owned));
        });
        if self.suspects.is_empty() {
            return Ok(());
        }

        // The check has its connections open. The watcher opens its own only for later looks.
        let names: Vec<&str> = self.suspects.iter().map(String::as_str).collect();
        self.watcher.with_monitor(|monitor| {
            monitor.renew_lookups();
            Ok(monitor.look_at(cluster, &names)?)
        })
    }

    fn look_at_suspects(&self) -> Result<(), Error> {
        let names: Vec<&str> = self.suspects.iter().map(String::as_str).collect();
        self.watcher.look_at(&names)
    }

    /// Looks at the suspects again and again until `until`, when a check of all groups follows.
    pub(super) fn follow_until(&self, until: Instant) -> Result<(), Error> {
        let session = self.watcher.session();
        // A look right before that check would give rates over a very short time.
        let last_look = until.checked_sub(LOOK_INTERVAL).unwrap_or(until);
        while session.clock.instant() < last_look {
            wait_for_next_look(session, last_look)?;
            self.look_at_suspects()?;
        }
        wait_for_next_look(session, until)?;
        Ok(())
    }

    /// Drops the suspects about which another look can tell nothing new, and returns the others. `empty` has
    /// the groups without members. Their offsets are expected to stand still, so they stay only if a finding
    /// depends on the next look.
    pub(super) fn open_suspects(&mut self, empty: &BTreeSet<&str>) -> &BTreeSet<String> {
        self.watcher.with_monitor(|monitor| {
            let memory = monitor.memory();
            self.suspects.extend(memory.unconfirmed().map(str::to_owned));
            self.suspects.retain(|name| {
                let Some(last) = memory.last(name) else { return false };
                if empty.contains(name.as_str()) { last.needs_second_look } else { last.is_open() }
            });
        });
        &self.suspects
    }

    /// Follows the suspects that one look has not settled, until they have moved or have had their second
    /// look.
    pub(super) fn confirm(&mut self, first_look: Instant, empty: &BTreeSet<&str>) -> Result<(), Error> {
        let until = first_look + SECOND_LOOK;
        let mut last_look = first_look;
        while last_look < until && !self.open_suspects(empty).is_empty() {
            last_look = wait_for_next_look(self.watcher.session(), until)?;
            self.look_at_suspects()?;
        }
        Ok(())
    }

    /// Watches groups until the measurement that began at `begun` is long enough for their rates.
    pub(super) fn measure(&self, groups: &[&str], begun: Instant) -> Result<(), Error> {
        let session = self.watcher.session();
        while !groups.is_empty() && session.clock.since(begun) < MEASUREMENT {
            wait_for_next_look(session, session.clock.instant() + MEASURING_INTERVAL)?;
            self.watcher.look_at(groups)?;
        }
        Ok(())
    }

    /// Looks around the groups that a person has asked about, and around the first with a warning. Returns
    /// the statements about the former.
    pub(super) fn look_around(
        &self,
        cluster: &mut Cluster,
        asked: &[String],
        commits: &LedgerRead,
    ) -> Result<Vec<(String, Arc<Statement>)>, Error> {
        let mut lookout = Lookout::new(self.watcher.session()).with_commits(commits);
        self.watcher.with_monitor(|monitor| {
            let warned = monitor.findings().filter(|finding| is_explained(finding));
            let mut groups: Vec<String> =
                warned.filter_map(|finding| finding.subject.group.clone()).collect();
            groups.dedup();
            groups.retain(|group| !asked.contains(group));
            groups.truncate(LOOKS_PER_ROUND);
            let names: Vec<&str> = asked.iter().chain(&groups).map(String::as_str).collect();
            monitor.look_around(cluster, &mut lookout, &names)?;

            let statement =
                |group: &String| Some((group.clone(), monitor.memory().last(group)?.statement.clone()?));
            Ok(asked.iter().filter_map(statement).collect())
        })
    }

    /// Returns the short answers about those of `groups` that have any.
    pub(super) fn shorts<'a>(&self, groups: impl Iterator<Item = &'a str>) -> BTreeMap<String, Vec<Short>> {
        self.watcher.with_monitor(|monitor| {
            let mut shorts = BTreeMap::new();
            for group in groups {
                if let Some(last) = monitor.memory().last(group)
                    && !last.shorts().is_empty()
                {
                    shorts.insert(group.to_owned(), last.shorts().to_vec());
                }
            }
            shorts
        })
    }

    /// Returns the suspects that stand still, but not yet for long enough to be stuck.
    pub(super) fn undecided(&self) -> Vec<Undecided> {
        self.watcher.with_monitor(|monitor| {
            let undecided = |name: &String| Undecided::new(name, monitor.memory().last(name)?);
            self.suspects.iter().filter_map(undecided).collect()
        })
    }
}

/// Waits for [`LOOK_INTERVAL`], but not beyond `until`. Returns the time at which the wait has ended.
pub(super) fn wait_for_next_look(session: &Session, until: Instant) -> Result<Instant, Error> {
    let clock = &session.clock;
    if !clock.pause_until(until.min(clock.instant() + LOOK_INTERVAL), &session.stop) {
        return Err(Error::Stopped);
    }
    Ok(clock.instant())
}
