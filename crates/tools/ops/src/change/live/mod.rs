//! A live move is an ordinary change with a pause around its snapshot and its write, and a watch after them (ADR 64).

mod ends;
mod pause;
mod running;
mod watch;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use milepost_client::groups::{self, Committed, Pending};
use milepost_client::guest::{Committer, Purpose};
use milepost_client::{Cluster, TopicPartition};
use milepost_kafka_admin::execute::Outcome;
use milepost_kafka_admin::outside::Outside;
use milepost_kafka_admin::plan::{LeftOut, OffsetPlan, live};
use milepost_kafka_admin::time::write_duration;
use milepost_kafka_admin::{Reason, gather, shown_name};

use super::request::Live;
use crate::log::Operation;
use crate::{Code, Error, Remark, Session};

pub(super) use ends::SavedEnds;
pub(super) use pause::{Pause, missing_members};
pub(super) use running::Running;
use watch::Watches;

/// All groups of a change pause together, each with a thread and connections.
const GROUPS_MAX: usize = 32;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a pause outlasts a rewind. A commit in that time proves that a program keeps its own offsets; later it may have read.
const REWIND_WATCH: Duration = Duration::from_millis(1_200);
/// How long the consumers get to take their partitions again.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the watch then waits for a commit that is due. Kafka Connect commits once a minute.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(70);
/// How long it looks for a commit that would overwrite the move, where none is due: twice Kafka's `auto.commit.interval.ms`.
const QUIET_WATCH: Duration = Duration::from_secs(10);

type Outcomes = BTreeMap<String, Vec<Outcome>>;

struct Group {
    running: Running,
    pause: Option<Pause>,
    /// Whether a removed member may still be working.
    lacks_member: bool,
    watches: Watches,
}

/// The running groups of one change.
pub(super) struct LiveMoves {
    session: Session,
    live: Live,
    /// By the index of their plans.
    groups: BTreeMap<usize, Group>,
    /// `None` until the pause begins.
    ends: Option<SavedEnds>,
}

impl LiveMoves {
    /// Refuses the groups that a live move does not reach, and says what the others will notice.
    pub(super) fn plan(
        session: &Session,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
        live: Live,
    ) -> Result<Self, Error> {
        let mut moves = Self { session: session.clone(), live, groups: BTreeMap::new(), ends: None };
        moves.find_running(cluster, plans)?;
        Ok(moves)
    }

    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    pub(super) fn lacks_member(&self) -> bool {
        self.groups.values().any(|group| group.lacks_member)
    }

    /// Finds the groups that have members now.
    pub(super) fn find_running(
        &mut self,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
    ) -> Result<(), Error> {
        let mut earlier = std::mem::take(&mut self.groups);
        for (index, plan) in plans.iter_mut().enumerate().filter(|(_, plan)| !plan.is_noop()) {
            refuse_unreachable(plan)?;
            let facts = gather::group(cluster, &plan.group)?;
            let written = plan.written().map(|planned| planned.partition.clone()).collect();
            let running =
                match (Running::find(cluster, &facts, &written, self.live.begin)?, earlier.remove(&index)) {
                    (Some(running), None) => {
                        running.announce(&self.session, &written);
                        running
                    }
                    // A consumer in a crash loop may be away just now.
                    (Some(running), Some(_)) | (None, Some(Group { running, .. })) => running,
                    (None, None) => continue,
                };
            plan.left_out.extend(plan.forgets.drain(..).map(|(partition, _)| LeftOut {
                why: Reason::other(format!("{partition}: a live move deletes no offset; stop the consumers, or choose an offset with `milepost group reset --live`")),
                partition,
            }));
            // Nobody is removed for a plan that is outdated or done.
            let mut trial = plan.clone();
            rebase(cluster, &mut trial)?;
            if !trial.is_noop() {
                self.groups.insert(
                    index,
                    Group { running, pause: None, lacks_member: false, watches: Watches::default() },
                );
            }
            if self.groups.len() > GROUPS_MAX {
                return Err(Error::Failed(format!(
                    "more than {GROUPS_MAX} of these groups have members; move fewer at once"
                )));
            }
        }
        Ok(())
    }

    /// Pauses the running groups, and gives the plans the offsets at which they stand.
    pub(super) fn pause(
        &mut self,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
        operation: &Operation,
    ) -> Result<(), Error> {
        self.ends = Some(SavedEnds::new(&self.session, cluster, operation)?);
        self.save_ends();
        for group in self.groups.values_mut() {
            group.pause = Pause::begin(&self.session, cluster, &group.running, Purpose::Move)?;
        }
        for group in self.groups.values_mut() {
            let Some(pause) = &group.pause else { continue };
            if let Some(missing) = pause.settle(cluster, &mut group.running, self.live.missing_members)? {
                self.session
                    .status(&format!("{}: going on without {missing}", shown_name(&group.running.group)));
                group.lacks_member = true;
            }
        }
        for (index, plan) in plans.iter_mut().enumerate().filter(|(_, plan)| !plan.is_noop()) {
            rebase(cluster, plan)?;
            plan.verdicts = self.groups.contains_key(&index).then(BTreeMap::new);
        }
        Ok(())
    }

    fn save_ends(&mut self) {
        if let Some(ends) = &mut self.ends {
            ends.save(self.groups.values().map(|group| &group.running));
        }
    }

    pub(super) fn committer(&self, index: usize) -> Committer<'_> {
        self.groups.get(&index).map_or(Committer::Outside, |group| {
            group.pause.as_ref().map_or(Committer::Evicting, Pause::committer)
        })
    }

    /// Ends the pauses after the write.
    pub(super) fn resume(&mut self, cluster: &mut Cluster, plans: &[OffsetPlan], outcomes: &Outcomes) {
        let has_rewind =
            self.groups.iter().any(|(index, group)| group.pause.is_some() && plans[*index].records().0 > 0);
        let has_waited = has_rewind && !self.session.stop.is_set() && cluster.pause(REWIND_WATCH).is_ok();
        for (index, Group { running, pause, watches, .. }) in &mut self.groups {
            *watches = Watches::new(&plans[*index], outcomes.get(&running.group).map_or(&[], Vec::as_slice));
            running.exposed.retain(|partition, _| !watches.covers(partition));
            if let Some(pause) = pause.take()
                && has_waited
                && let Err(error) = watches.look(cluster, &running.group, Some(&pause))
            {
                self.session.note(&error.to_string());
            }
        }
        self.save_ends();
    }

    /// Watches the commits, and fails the partitions in which the move does not hold.
    pub(super) fn follow(
        &mut self,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
        outcomes: &mut Outcomes,
    ) -> Result<(), Error> {
        let is_watched = self.live.watch != Some(Duration::ZERO) && self.has(Watches::is_undecided);
        let watched = if is_watched { self.watch(cluster) } else { Ok(()) };
        for (index, Group { running, watches, lacks_member, .. }) in &self.groups {
            let outcomes = outcomes.get_mut(&running.group).map_or(&mut [][..], Vec::as_mut_slice);
            watches.fail_overwritten(&running.group, outcomes, watched.is_ok());
            if is_watched && watched.is_ok() {
                plans[*index].verdicts = Some(watches.verdicts(*lacks_member));
                watches.warn(&self.session, running, *lacks_member);
            }
        }
        if let Some(ends) = self.ends.take() {
            ends.warn_of_arrivals(self.groups.values().map(|group| &group.running), Some(cluster));
        }
        watched.inspect_err(|_| {
            self.session.note("the offsets are written, but it is not known whether the move holds");
        })
    }

    fn has(&self, predicate: fn(&Watches) -> bool) -> bool {
        self.groups.values().any(|group| predicate(&group.watches))
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), Error> {
        let limit = self.live.watch.unwrap_or(COMMIT_TIMEOUT);
        self.session.status(&format!(
            "the consumers may read again; watching for a commit, for up to {}",
            in_words(limit)
        ));

        let begun = Instant::now();
        let mut assigned_at = None;
        while !self.session.stop.is_set() {
            let watched_for = assigned_at.map(|time: Instant| time.elapsed());
            for group in self.groups.values_mut() {
                group.watches.look(cluster, &group.running.group, None)?;
            }
            let needed =
                if self.has(Watches::awaits_commit) { limit } else { self.live.watch.unwrap_or(QUIET_WATCH) };
            if !self.has(Watches::is_undecided) || watched_for.is_some_and(|time| time >= needed) {
                return Ok(());
            }
            if !self.has(Watches::has_unassigned) || begun.elapsed() >= ASSIGNMENT_TIMEOUT {
                assigned_at.get_or_insert_with(Instant::now);
            }
            cluster.pause(POLL_INTERVAL)?;
        }
        Err(Error::Stopped)
    }
}

impl Drop for LiveMoves {
    /// A pause that is still there belongs to a change that has ended before its write.
    fn drop(&mut self) {
        let paused: Vec<&Running> =
            self.groups.values().filter(|group| group.pause.is_some()).map(|group| &group.running).collect();
        for running in &paused {
            self.session.note(&format!(
                "{}: the consumers were interrupted, but not moved",
                shown_name(&running.group)
            ));
        }
        if let Some(ends) = self.ends.take() {
            ends.warn_of_arrivals(paused.into_iter(), None);
        }
    }
}

fn refuse_unreachable(plan: &OffsetPlan) -> Result<(), Error> {
    let (code, what, remedy) = match (plan.elsewhere(), plan.outside) {
        (Some(elsewhere), _) => {
            (Code::PositionElsewhere, "a position outside Kafka", elsewhere.how_to_move().to_string())
        }
        (None, Outside::Committing(_)) => (
            Code::MayBeOverwritten,
            "a consumer without membership, such as a Flink job",
            "stop it, and use `milepost group reset` without --live".to_owned(),
        ),
        (None, Outside::NotSeen | Outside::Unknown) => return Ok(()),
    };
    let message = format!("{}: a live move does not reach {what}", shown_name(&plan.group));
    Err(Error::Refused(Remark::manual(code, message, remedy)))
}

fn rebase(cluster: &mut Cluster, plan: &mut OffsetPlan) -> Result<(), Error> {
    let now = committed(cluster, &plan.group)?;
    live::rebase(plan, &now).map_err(|partition| {
        Error::Failed(format!(
            "nothing was changed: {} {partition} was moved since the plan; run the command again",
            shown_name(&plan.group)
        ))
    })
}

/// All committed offsets of a group, or an error.
pub(super) fn committed(
    cluster: &mut Cluster,
    group: &str,
) -> Result<BTreeMap<TopicPartition, Committed>, Error> {
    let commits = groups::committed(cluster, &[group], Pending::Passed)?.remove(group).transpose()?;
    let known =
        commits.into_iter().flatten().filter_map(|(one, committed)| Some((one, committed.transpose()?)));
    known.map(|(one, committed)| Ok((one, committed?))).collect()
}

pub(super) fn in_words(duration: Duration) -> String {
    write_duration(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX))
}
