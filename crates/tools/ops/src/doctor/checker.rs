//! The checks beside the polls of a watcher, which give the findings about settings, skips and expiries.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use milepost_client::{Cluster, Options};
use milepost_doctor::AddedPartition;
use milepost_kafka_admin::checkup::Withheld;

use super::background::BackgroundReading;
use super::{Continuity, Coverage, Examined, Judge, LogTime, Query, examine_cluster, examine_readers};
use crate::select::Selection;
use crate::watcher::{Watcher, lock};
use crate::{Error, KeptConnection, Session};

/// How long the first check waits for `__consumer_offsets`, which is enough for a small one. After that it
/// reports its other findings, and the reading goes on beside the checks.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// How long the later checks wait for what is new.
const LATER_WAIT: Duration = Duration::from_secs(10);
/// Checks that stay incomplete for this long become a finding. At 5 MB a second, that is enough for 4 GB.
const INCOMPLETE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// What a check has found. The most severe findings come first.
pub struct Checked {
    /// The findings and the facts.
    pub examined: Examined,
    /// What `doctor` would have said on standard error.
    pub notes: Vec<String>,
    /// The first right that the checks need and lack, or that they have lost.
    pub refusal: Option<String>,
    /// The line about the checks that are off.
    pub checks_off: Option<String>,
    /// The limit of time, memory or size that has cut the check short.
    pub incomplete: Option<String>,
    /// Whether the checks have been incomplete for longer than a first reading takes.
    pub is_overdue: bool,
}

/// What the checks keep from one to the next.
struct Checks {
    continuity: Continuity,
    rights: Rights,
    connection: KeptConnection,
    is_first: bool,
    /// When a check has last read `__consumer_offsets` to its end.
    read_at: Option<Instant>,
    /// Since when the checks have been incomplete, and the last reason.
    incomplete: Option<(Instant, String)>,
}

impl Checks {
    fn new(session: &Session) -> Self {
        Self {
            continuity: Continuity::default(),
            rights: Rights::default(),
            connection: another_connection(session),
            is_first: true,
            read_at: None,
            incomplete: None,
        }
    }
}

/// What the cluster has let the checks read.
#[derive(Default)]
struct Rights {
    /// What the last check that was to read `__consumer_offsets` could use.
    coverage: Coverage,
    /// What a check could read once, and the cluster still has.
    granted: BTreeSet<Withheld>,
}

impl Rights {
    fn note(&mut self, coverage: &Coverage) {
        self.granted.retain(|facts| {
            !matches!(facts, Withheld::TopicSettings(_)) || coverage.withheld.contains_key(facts)
        });
        self.granted.extend(coverage.granted.iter().cloned());
        self.coverage.clone_from(coverage);
    }

    fn has_always_lacked_log(&self) -> bool {
        let log = Withheld::OffsetsTopic;
        self.coverage.withheld.contains_key(&log) && !self.granted.contains(&log)
    }

    fn lost(&self) -> Option<String> {
        let refusal = self.granted.iter().find_map(|facts| self.coverage.withheld.get(facts)?.first())?;
        Some(format!("milepost has lost a right: {refusal}"))
    }
}

/// Makes a connection beside that of the polls, which has given the notes about the settings.
fn another_connection(session: &Session) -> KeptConnection {
    let (quiet_session, _) = session.with_notes();
    KeptConnection::new(&quiet_session, Options::default().timeout)
}

/// A watcher whose readers are also checked again and again. One thread may poll while another checks.
pub struct Checker {
    /// The watcher, for the polls.
    pub watcher: Watcher,
    checks: Mutex<Checks>,
    background: BackgroundReading,
}

impl Checker {
    /// Adds checks to a watcher.
    pub fn new(watcher: Watcher) -> Self {
        let checks = Mutex::new(Checks::new(&watcher.session));
        Self { watcher, checks, background: BackgroundReading::default() }
    }

    /// Checks all readers. A serious finding of the last check stays if this one lacks the facts for it.
    pub fn check(&self) -> Result<Checked, Error> {
        let clock = &self.watcher.session.clock;
        let mut checks = lock(&self.checks);

        // The first check may precede the first poll, and needs what earlier runs have saved.
        if checks.is_first && self.watcher.pipeline.is_none() {
            let identify = |cluster: &mut _| {
                Ok(self.watcher.with_monitor(|monitor| monitor.memory_mut().identify(cluster))?)
            };
            checks.connection.run(identify)?;
        }

        let is_reading = self.background.is_running();
        let query = Query {
            selection: self.watcher.settings.scope.selection.clone(),
            judge: Judge::Monitor {
                well_known: self.well_known(),
                earlier: checks.continuity.earlier(),
                added: self.added_partitions(),
                lacks_log: self.watcher.settings.offsets_topic_interval.is_none()
                    || checks.rights.has_always_lacked_log(),
            },
            history: if is_reading { LogTime::AtMost(LATER_WAIT) } else { self.log_time(&checks) },
            ..Query::default()
        };
        let mut checked = self.examine(|session| match self.watcher.pipeline.clone() {
            Some(mut pipeline) => {
                pipeline.session = session.clone();
                pipeline.read_settings_again();
                examine_readers(&query, &pipeline)
            }
            None => checks.connection.run(|cluster| examine_cluster(session, cluster, &query)),
        })?;
        checks.is_first = false;
        self.background.note_check(clock.instant());
        if let Some(request) = checked.examined.unfinished.take()
            && !is_reading
        {
            self.background.start(another_connection(&self.watcher.session), request)?;
        }
        checks.continuity.apply(&mut checked.examined, clock.now());

        if checked.examined.has_read_offsets_topic {
            checks.read_at = Some(clock.instant());
        }
        // A check that has left `__consumer_offsets` out cannot tell whether the right to it is there.
        if checked.examined.has_read_offsets_topic || checks.read_at.is_none() {
            checks.rights.note(&checked.examined.coverage);
        }
        checked.refusal = checked.refusal.or_else(|| checks.rights.lost());
        checked.checks_off = checks.rights.coverage.sentence();

        // A check between two readings cannot tell whether the last one would be complete now.
        let is_between_readings = query.history == LogTime::Off && checks.read_at.is_some();
        if checked.incomplete.is_some() || !is_between_readings {
            let since = checks.incomplete.as_ref().map_or(clock.instant(), |(since, _)| *since);
            checks.incomplete = checked.incomplete.take().map(|reason| (since, reason));
        }
        if let Some((since, reason)) = &checks.incomplete {
            checked.incomplete = Some(reason.clone());
            checked.is_overdue = clock.since(*since) >= INCOMPLETE_TIMEOUT;
        }

        // A check that a failing store has ended knows no group, which does not mean that they are gone.
        let facts = &checked.examined.facts;
        if !facts.groups.is_empty() || checked.examined.unreachable().is_none() {
            self.watcher.learn_skips(facts, checked.examined.lacks_history);
            self.watcher.with_expiries(|expiries| expiries.learn(facts));
        }
        Ok(checked)
    }

    /// Returns true once when a long reading of `__consumer_offsets` may have finished further partitions.
    /// The next check is due then.
    pub fn take_is_outdated(&self) -> bool {
        self.background.take_has_advanced(self.watcher.session.clock.instant())
    }

    /// Returns the groups that the polls know so well that a check need not read their recorded commits.
    pub fn well_known(&self) -> BTreeSet<String> {
        self.watcher.with_monitor(|monitor| monitor.memory().well_known(self.watcher.session.clock.now().0))
    }

    fn added_partitions(&self) -> Vec<AddedPartition> {
        let now = self.watcher.session.clock.now();
        self.watcher.with_monitor(|monitor| monitor.memory().added_partitions(now.0))
    }

    /// Checks some groups of a Kafka cluster between two checks of all.
    pub fn check_groups(
        &self,
        cluster: &mut Cluster,
        names: &[String],
        well_known: BTreeSet<String>,
    ) -> Result<Checked, Error> {
        let query = Query {
            selection: Selection { names: names.to_vec(), ..Selection::default() },
            judge: Judge::Monitor {
                well_known,
                earlier: None,
                added: self.added_partitions(),
                lacks_log: false,
            },
            history: LogTime::AtMost(LATER_WAIT),
            ..Query::default()
        };
        self.examine(|session| examine_cluster(session, cluster, &query))
    }

    /// Runs the rules with `check`, and gives the monitor the recorded commits that were read for them.
    fn examine(&self, check: impl FnOnce(&Session) -> Result<Examined, Error>) -> Result<Checked, Error> {
        let (session, notes) = self.watcher.session.with_notes();
        let mut examined = check(&session)?;

        // The monitor takes only one past of a group, so it waits for the one with the commits.
        if examined.unfinished.is_some() {
            examined.pasts.clear();
        }
        for (group, past) in &examined.pasts {
            self.watcher.with_monitor(|monitor| {
                monitor.memory_mut().add_past(group, past, self.watcher.session.clock.now().0);
            });
        }
        if !examined.settled.is_empty() {
            self.watcher
                .with_monitor(|monitor| monitor.memory_mut().forget_added_partitions(&examined.settled));
        }
        examined.found.sort_by_key(|finding| Reverse(finding.severity));
        let refusal = examined.refusal().map(|reason| reason.message.clone());
        let checks_off = examined.coverage.sentence();
        let incomplete = examined.incomplete().map(|reason| reason.message.clone());
        Ok(Checked { examined, notes: notes.take(), refusal, checks_off, incomplete, is_overdue: false })
    }

    /// Decides whether the next check reads `__consumer_offsets`, and how long it waits for that.
    fn log_time(&self, checks: &Checks) -> LogTime {
        let settings = &self.watcher.settings;
        let Some(mut interval) = settings.offsets_topic_interval else { return LogTime::Off };
        if checks.rights.has_always_lacked_log() {
            interval = settings.estimate_interval;
        }
        if checks.read_at.is_some_and(|read_at| self.watcher.session.clock.since(read_at) < interval) {
            return LogTime::Off;
        }
        LogTime::AtMost(if checks.is_first { FIRST_WAIT } else { LATER_WAIT })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_right_that_was_there_is_lost() {
        let refusal = (Withheld::OffsetsTopic, ["not authorized".to_owned()].into());
        let refused = Coverage { withheld: [refusal].into(), ..Coverage::default() };
        let granted = Coverage { granted: [Withheld::OffsetsTopic].into(), ..Coverage::default() };

        let mut rights = Rights::default();
        for (coverage, is_lost) in
            [(&refused, false), (&granted, false), (&refused, true), (&refused, true), (&granted, false)]
        {
            rights.note(coverage);
            assert_eq!(rights.lost().is_some(), is_lost);
        }
    }
}
