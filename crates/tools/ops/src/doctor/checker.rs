//! The checks beside the polls of a watcher, which give the findings about settings, skips and expiries.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use milepost_client::Options;
use milepost_kafka_admin::checkup::Withheld;

use super::followed::{self, FollowedLog};
use super::{Continuity, Coverage, Examined, Judge, Query, examine_cluster, examine_readers};
use crate::select::Selection;
use crate::watcher::{Watcher, lock};
use crate::{Error, KeptConnection, Session, ledger};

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
}

/// What the checks keep from one to the next.
struct Checks {
    continuity: Continuity,
    rights: Rights,
    reader: OffsetsTopicReader,
    followed: FollowedLog,
}

impl Checks {
    fn new(session: &Session) -> Self {
        Self {
            continuity: Continuity::default(),
            rights: Rights::default(),
            reader: OffsetsTopicReader::new(session),
            followed: FollowedLog::default(),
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

    fn lost(&self) -> Option<String> {
        let refusal = self.granted.iter().find_map(|facts| self.coverage.withheld.get(facts)?.first())?;
        Some(format!("milepost has lost a right: {refusal}"))
    }
}

/// A connection for work that may read `__consumer_offsets`, and when it last did.
struct OffsetsTopicReader {
    connection: KeptConnection,
    read_at: Option<Instant>,
}

impl OffsetsTopicReader {
    fn new(session: &Session) -> Self {
        Self { connection: another_connection(session), read_at: None }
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
    expiry_reader: Mutex<OffsetsTopicReader>,
}

impl Checker {
    /// Adds checks to a watcher.
    pub fn new(watcher: Watcher) -> Self {
        let checks = Mutex::new(Checks::new(&watcher.session));
        let expiry_reader = Mutex::new(OffsetsTopicReader::new(&watcher.session));
        Self { watcher, checks, expiry_reader }
    }

    /// Checks all readers. A serious finding of the last check stays if this one lacks the facts for it.
    pub fn check(&self) -> Result<Checked, Error> {
        let clock = &self.watcher.session.clock;
        let mut checks = lock(&self.checks);

        // Reads that are far apart cannot continue each other, so their results need not stay in memory.
        let reads_often = self
            .watcher
            .settings
            .offsets_topic_interval
            .is_some_and(|interval| interval < followed::PAUSE_MAX);
        let followed = if reads_often { checks.followed.clone() } else { FollowedLog::default() };
        let judge =
            Judge::Monitor { well_known: self.well_known(), earlier: checks.continuity.earlier(), followed };
        let mut query =
            Query { selection: self.watcher.settings.scope.selection.clone(), judge, ..Query::default() };
        if !self.may_read_offsets_topic(checks.reader.read_at) {
            query.history = Duration::ZERO;
        }
        let mut checked = self.examine(&mut checks.reader.connection, &query)?;
        checks.continuity.apply(&mut checked.examined, clock.now());

        if checked.examined.has_read_offsets_topic {
            checks.reader.read_at = Some(clock.instant());
        }
        // A check that has left `__consumer_offsets` out cannot tell whether the right to it is there.
        if checked.examined.has_read_offsets_topic || checks.reader.read_at.is_none() {
            checks.rights.note(&checked.examined.coverage);
        }
        checked.refusal = checked.refusal.or_else(|| checks.rights.lost());
        checked.checks_off = checks.rights.coverage.sentence();

        self.watcher.learn_skips(&checked.examined.facts);
        self.watcher.with_expiries(|expiries| expiries.learn(&checked.examined.facts, clock.now()));
        Ok(checked)
    }

    /// Returns the groups that the polls know so well that a check need not read their recorded commits.
    pub fn well_known(&self) -> BTreeSet<String> {
        self.watcher.with_monitor(|monitor| monitor.memory().well_known(self.watcher.session.clock.now().0))
    }

    /// Checks some groups of a Kafka cluster between two checks of all.
    pub fn check_groups(&self, names: &[String], well_known: BTreeSet<String>) -> Result<Checked, Error> {
        self.examine(
            &mut another_connection(&self.watcher.session),
            &Query {
                selection: Selection { names: names.to_vec(), ..Selection::default() },
                judge: Judge::Monitor { well_known, earlier: None, followed: FollowedLog::default() },
                ..Query::default()
            },
        )
    }

    /// Runs the rules, and gives the monitor the recorded commits that were read for them.
    fn examine(&self, connection: &mut KeptConnection, query: &Query) -> Result<Checked, Error> {
        let (session, notes) = self.watcher.session.with_notes();
        let mut examined = match self.watcher.pipeline.clone() {
            Some(mut pipeline) => {
                pipeline.session = session;
                pipeline.read_settings_again();
                examine_readers(query, &pipeline)?
            }
            None => connection.run(|cluster| examine_cluster(&session, cluster, query))?,
        };

        for (group, past) in &examined.pasts {
            self.watcher.with_monitor(|monitor| {
                monitor.memory_mut().add_past(group, past, self.watcher.session.clock.now().0);
            });
        }
        examined.found.sort_by_key(|finding| Reverse(finding.severity));
        let refusal = examined.refusal().map(|reason| reason.message.clone());
        let checks_off = examined.coverage.sentence();
        Ok(Checked { examined, notes: notes.take(), refusal, checks_off })
    }

    fn may_read_offsets_topic(&self, last_read_at: Option<Instant>) -> bool {
        let Some(interval) = self.watcher.settings.offsets_topic_interval else { return false };
        last_read_at.is_none_or(|read_at| self.watcher.session.clock.since(read_at) >= interval)
    }

    /// Reads the expiries that the metrics lack, if that is due. Unlike a check, it reads a large
    /// `__consumer_offsets` to the end, which can take minutes. It fails if any expiry may still be missing.
    pub fn read_missing_expiries(&self) -> Result<(), Error> {
        let clock = &self.watcher.session.clock;
        let mut reader = lock(&self.expiry_reader);
        if !self.may_read_offsets_topic(reader.read_at) {
            return Ok(());
        }
        let groups = self.watcher.with_expiries(|expiries| expiries.wanted(clock.now()));
        if groups.is_empty()
            || lock(&self.checks).rights.coverage.withheld.contains_key(&Withheld::OffsetsTopic)
        {
            return Ok(());
        }

        let (session, _) = self.watcher.session.with_notes();
        // The next call tries again if the cluster is away, because nothing was read then.
        reader.connection.cluster()?;
        reader.read_at = Some(clock.instant());
        let checkup = reader.connection.with(|cluster| ledger::with_commits(&session, cluster, &groups))?;
        self.watcher.with_expiries(|expiries| expiries.learn(&checkup.facts, clock.now()));
        session.fail(checkup.unseen())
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
