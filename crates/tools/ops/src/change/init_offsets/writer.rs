//! Pauses groups and commits their offsets. The failure of one group is its result, and ends nothing else.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_client::guest::{Committer, Purpose};
use milepost_kafka_admin::plan::{OffsetPlan, Unchanged};
use milepost_kafka_admin::{Reason, execute, gather};

use super::start::GroupStart;
use crate::change::live::{POLL_INTERVAL, Pause, REWIND_WATCH, RunningGroup, SavedEnds, committed};
use crate::change::request::Live;
use crate::documents::init_offsets::Method;
use crate::{Error, Session};

/// Its maps and arguments name a group by its index among the starts.
pub(super) struct Writer {
    session: Session,
    live: Option<Live>,
    ends: SavedEnds,
    /// Every group whose members were removed.
    interrupted: BTreeMap<usize, RunningGroup>,
    pauses: BTreeMap<usize, Pause>,
}

impl Writer {
    pub(super) fn new(session: &Session, live: Option<Live>, ends: SavedEnds) -> Self {
        Self { session: session.clone(), live, ends, interrupted: BTreeMap::new(), pauses: BTreeMap::new() }
    }

    /// Pauses these groups together. A group that has stopped since the plan needs only a commit.
    pub(super) fn pause(&mut self, cluster: &mut Cluster, starts: &mut [GroupStart], batch: &[usize]) {
        let mut found = BTreeMap::new();
        for &index in batch {
            match self.find_running(cluster, &starts[index]) {
                Ok(Some(running)) => {
                    found.insert(index, running);
                }
                Ok(None) => starts[index].method = Method::Commit,
                Err(error) => starts[index].result = Some(Err(error)),
            }
        }
        self.ends.save(self.interrupted.values().chain(found.values()));

        // All pauses begin before the first wait, so that all members come back during the same time.
        let mut begun = Vec::new();
        for (index, running) in found {
            match Pause::begin(&self.session, cluster, &running, Purpose::Move) {
                Ok(Some(pause)) => begun.push((index, running, pause)),
                Ok(None) => {
                    starts[index].result =
                        Some(Err(Error::Failed("Kafka Streams cannot be paused".to_owned())))
                }
                Err(error) => starts[index].result = Some(Err(error)),
            }
        }
        for (index, mut running, pause) in begun {
            match pause.settle(cluster, &mut running, self.live.unwrap_or_default().missing_members) {
                Ok(_) => {
                    self.pauses.insert(index, pause);
                }
                Err(error) => starts[index].result = Some(Err(error)),
            }
            self.interrupted.insert(index, running);
        }
    }

    fn find_running(&self, cluster: &mut Cluster, start: &GroupStart) -> Result<Option<RunningGroup>, Error> {
        let group = gather::group(cluster, start.name())?;
        let written = start.plan.all_partitions();
        let begin = self.live.and_then(|live| live.begin);
        let Some(mut running) = RunningGroup::find(cluster, &group, &written, begin)? else {
            return Ok(None);
        };
        running.wait_until_stable(&self.session, cluster)?;

        // The operation log covers the new partitions. A restore of their ends would skip records.
        running.exposed.retain(|partition, _| !written.contains(partition));
        Ok(Some(running))
    }

    /// Commits for the paused groups, and releases them.
    pub(super) fn commit_paused(&mut self, cluster: &mut Cluster, starts: &mut [GroupStart]) {
        let mut written = Vec::new();
        for (index, pause) in std::mem::take(&mut self.pauses) {
            let start = &mut starts[index];
            // The group may have started since the plan, and a member's commit has no retention time.
            start.plan.expiry = None;
            match commit(cluster, start, pause.committer()) {
                Ok(None) => written.push((index, pause)),
                Ok(Some(reason)) => start.result = Some(Err(reason.into())),
                Err(error) => start.result = Some(Err(error)),
            }
        }

        // As after any live rewind, the pause lasts a little longer to catch programs that commit offsets of
        // their own.
        let has_rewind = written.iter().any(|(index, _)| starts[*index].method == Method::LiveMove);
        let waited = if has_rewind { cluster.pause(REWIND_WATCH).map_err(Error::from) } else { Ok(()) };
        for (index, pause) in written {
            let start = &mut starts[index];
            start.result = Some(waited.clone().and_then(|()| confirm(cluster, &start.plan, &pause)));
        }
    }

    /// Commits for a group without members. If it has started meanwhile and `may_defer` is set, it is left to
    /// a live move instead.
    pub(super) fn commit_stopped(&self, cluster: &mut Cluster, start: &mut GroupStart, may_defer: bool) {
        let committer = start.plan.retention_ms.map_or(Committer::Outside, Committer::Retaining);
        match commit(cluster, start, committer) {
            Ok(None) => start.result = Some(Ok(())),
            Ok(Some(reason))
                if may_defer && self.live.is_some() && reason.code() == Some("UNKNOWN_MEMBER_ID") =>
            {
                start.method = Method::LiveMove;
            }
            Ok(Some(reason)) => start.result = Some(Err(reason.into())),
            Err(error) => start.result = Some(Err(error)),
        }
    }

    /// Releases the groups that are still paused, and warns of old partitions in which a pause may have cost
    /// records.
    pub(super) fn end(mut self) {
        self.pauses.clear();
        // The consumers have not taken their partitions yet, so a log that has not grown proves nothing.
        self.ends.warn_of_arrivals(self.interrupted.values(), None);
    }
}

/// Commits the offsets of a group, and reads them back. Returns why a partition has failed, if one has.
fn commit(
    cluster: &mut Cluster,
    start: &mut GroupStart,
    committer: Committer<'_>,
) -> Result<Option<Reason>, Error> {
    let present = committed(cluster, start.name())?;
    start.update(cluster, &present)?;
    // An offset that is there already is written too, because only an accepted commit shows that no member
    // reads on from another position.
    let plan = OffsetPlan { unchanged: Unchanged::Renewed, ..start.plan.clone() };

    let begun = cluster.clock().instant();
    loop {
        let outcomes = execute::write(cluster, &plan, committer)?;
        let failure = outcomes.into_iter().find_map(|outcome| outcome.result.err());
        // The coordinator may learn of the partitions later than the broker that has shown them to us.
        let is_too_early = failure.as_ref().is_some_and(Reason::is_gone);
        if !is_too_early || cluster.clock().since(begun) >= cluster.options().timeout {
            return Ok(failure);
        }
        cluster.pause(POLL_INTERVAL)?;
    }
}

/// Checks that the offsets are still there, and that no consumer has a partition. Each consumer then has to
/// fetch these offsets before it reads.
fn confirm(cluster: &mut Cluster, plan: &OffsetPlan, pause: &Pause) -> Result<(), Error> {
    let present = committed(cluster, &plan.group)?;
    pause.check(cluster)?;
    for planned in &plan.moves {
        if present.get(&planned.partition).map(|stored| stored.offset) != Some(planned.new.offset) {
            return Err(Error::Failed(format!(
                "a consumer has overwritten the offset in {}; stop the program",
                planned.partition
            )));
        }
    }
    Ok(())
}
