//! The checks of a watcher, which give the findings about settings, skips and expiries.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use super::{Watcher, lock};
use crate::doctor::{Continuity, Examined, Judge, Query, examine_cluster, examine_readers};
use crate::select::Selection;
use crate::{Error, ledger};

/// What a check has found. The most severe findings come first.
pub struct Checked {
    /// The findings and the facts.
    pub examined: Examined,
    /// What `doctor` would have said on standard error.
    pub notes: Vec<String>,
    /// The first thing that the checks are not allowed to read.
    pub refusal: Option<String>,
}

/// What the checks keep from one to the next.
#[derive(Default)]
pub(super) struct Checks {
    continuity: Continuity,
    refusal: Option<String>,
    offsets_topic_read_at: Option<Instant>,
    expiries_read_at: Option<Instant>,
}

impl Watcher {
    /// Checks all readers. A serious finding of the last check stays if this one lacks the facts for it.
    pub fn check(&self) -> Result<Checked, Error> {
        let clock = &self.session.clock;
        let mut checks = lock(&self.checks);

        let judge = Judge::Monitor {
            well_known: self.with_monitor(|monitor| monitor.memory().well_known(clock.now().0)),
            earlier: checks.continuity.earlier(),
        };
        let mut query = Query { selection: self.settings.scope.selection.clone(), judge, ..Query::default() };
        if !self.may_read_offsets_topic(checks.offsets_topic_read_at) {
            query.history = Duration::ZERO;
        }
        let mut checked = self.examine(&query)?;
        checks.continuity.apply(&mut checked.examined, clock.now());

        if checked.examined.has_read_offsets_topic {
            checks.offsets_topic_read_at = Some(clock.instant());
        } else if checks.offsets_topic_read_at.is_some() && checked.refusal.is_none() {
            // This check has left `__consumer_offsets` out, so it cannot tell that the right to it is there.
            checked.refusal = checks.refusal.take();
        }
        checks.refusal.clone_from(&checked.refusal);

        if self.settings.metrics.is_some() {
            let measuring = &mut lock(&self.polls).measuring;
            measuring.skips.learn(&checked.examined);
            measuring.expiries.learn(&checked.examined.facts, clock.now());
        }
        Ok(checked)
    }

    /// Checks some groups of a Kafka cluster between two checks of all.
    pub fn check_groups(&self, names: &[String]) -> Result<Checked, Error> {
        let now = self.session.clock.now();
        let well_known = self.with_monitor(|monitor| monitor.memory().well_known(now.0));
        self.examine(&Query {
            selection: Selection { names: names.to_vec(), ..Selection::default() },
            judge: Judge::Monitor { well_known, earlier: None },
            ..Query::default()
        })
    }

    /// Runs the rules, and gives the monitor the recorded commits that were read for them.
    fn examine(&self, query: &Query) -> Result<Checked, Error> {
        let (session, notes) = self.session.with_notes();
        let mut examined = match self.pipeline.clone() {
            Some(mut pipeline) => {
                pipeline.session = session;
                pipeline.read_settings_again();
                examine_readers(query, &pipeline)?
            }
            None => examine_cluster(&session, query)?,
        };

        for (group, past) in &examined.pasts {
            self.with_monitor(|monitor| {
                monitor.memory_mut().add_past(group, past, self.session.clock.now().0)
            });
        }
        examined.found.sort_by_key(|finding| Reverse(finding.severity));
        let refusal = examined.refusal().map(|reason| reason.message.clone());
        Ok(Checked { examined, notes: notes.take(), refusal })
    }

    fn may_read_offsets_topic(&self, last_read_at: Option<Instant>) -> bool {
        let Some(interval) = self.settings.offsets_topic_interval else { return false };
        last_read_at.is_none_or(|read_at| self.session.clock.since(read_at) >= interval)
    }

    /// Reads the expiries that the metrics lack, if that is due. Unlike a check, it reads a large
    /// `__consumer_offsets` to the end, which can take minutes. It fails if any expiry may still be missing.
    pub fn read_missing_expiries(&self) -> Result<(), Error> {
        let clock = &self.session.clock;
        let mut checks = lock(&self.checks);
        let groups = lock(&self.polls).measuring.expiries.wanted(clock.now());
        if groups.is_empty() || !self.may_read_offsets_topic(checks.expiries_read_at) {
            return Ok(());
        }

        let (session, _) = self.session.with_notes();
        let mut cluster = session.connect()?;
        checks.expiries_read_at = Some(clock.instant());
        let checkup = ledger::with_commits(&session, &mut cluster, &groups)?;
        lock(&self.polls).measuring.expiries.learn(&checkup.facts, clock.now());
        session.fail(checkup.unseen())
    }
}
