//! The live move, which changes the offsets of a Kafka group while its consumers run (ADR 64).
//!
//! Kafka accepts a tool's commit only for a group without members. So milepost removes the members, and joins
//! the group first, as a *guest*. The consumers join again, but get no partitions while the guest is there.
//! The guest commits the targets and leaves, and the consumers then fetch the new offsets. All else is an
//! ordinary change, for which `prepared.rs` calls these steps:
//!
//! 1. **Find** (`running.rs`), for the plan and again after the approval. It refuses a group whose members
//!    may not survive a pause.
//! 2. **Pause** (`pause.rs`, `busy.rs`). A removed member works on until it notices its removal, so the
//!    pause waits until all members are back, and none commits any more.
//! 3. **Rebase.** The group has committed while a person read the plan, so the plan gets the present offsets.
//!    The targets stay, unless the group has passed a forward target by itself. An offset that has gone back
//!    refuses the change, which could skip more than shown. So does one that other members have moved
//!    forward.
//! 4. **Write.** After the snapshot is saved, the guest commits.
//! 5. **Resume.** The guest leaves. After a rewind it first stays for a moment, to catch programs that commit
//!    offsets of their own.
//! 6. **Follow** (`watch.rs`). A consumer may still commit work from before the move, so only the next
//!    commits show whether the move holds. On Kafka, the history may list such a commit as a reset.
//!
//! For example, a rewind of `orders:0` to 100, in a group with two members:
//!
//! ```text
//! plan     the group is at 5000, and the plan shows 5000 -> 100
//! pause    both members are removed, and come back without partitions
//! rebase   the group has reached 5200 meanwhile, so the plan becomes 5200 -> 100, and the snapshot has 5200
//! write    the guest commits 100, and reads it back
//! resume   the offset is still 100 after 1.2 s, and the guest leaves
//! follow   a consumer commits 300, which only reading from 100 explains: the move has held
//! ```
//!
//! A commit of 5400 would have left the result open, because a consumer may have polled those records before
//! the move. `plan/watch.rs` in `kafka-admin` has all such cases.
//!
//! Two special cases remain. The threads of Kafka Streams die of an empty assignment, so such a group gets no
//! guest: the write removes its members, and commits from outside. And where a group has no usable offset, a
//! removed consumer forgets its position, and may skip what arrives during the pause. The guest commits a
//! start there if it can, and `ends.rs` saves the ends of the other such logs.

mod busy;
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
use milepost_kafka_admin::{GroupFacts, Reason, gather, shown_name};
use milepost_model::words::format_duration;

use super::request::Live;
use crate::log::Operation;
use crate::{Code, Error, PlantedBug, Remark, Session};

pub(super) use ends::{SavedEnds, is_ends_name};
pub(super) use pause::Pause;
pub(super) use running::RunningGroup;
use watch::Watches;

/// The most running groups in one change. They all pause together, each with its own thread and connections.
pub(super) const GROUPS_MAX: usize = 32;
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a pause outlasts a rewind. A commit in that time proves that a program keeps its own offsets;
/// later it may have read.
const REWIND_WATCH: Duration = Duration::from_millis(1_200);
/// How long the consumers get to take their partitions again.
pub(super) const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the watch then waits for a commit that is due. Kafka Connect commits once a minute.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(70);
/// How long the watch looks for a commit that would overwrite the move, where none is due: twice Kafka's
/// `auto.commit.interval.ms`.
const QUIET_WATCH: Duration = Duration::from_secs(10);
/// How long the watch goes on after a commit beyond the target, because a second one would verify the move: a
/// little more than Kafka's `auto.commit.interval.ms`.
const SECOND_COMMIT_TIMEOUT: Duration = Duration::from_secs(6);

pub(super) type Outcomes = BTreeMap<String, Vec<Outcome>>;

/// A running group during its move.
struct Group {
    running: RunningGroup,
    /// `None` before and after the pause, and for Kafka Streams.
    pause: Option<Pause>,
    watches: Watches,
}

impl Group {
    fn new(running: RunningGroup) -> Self {
        Self { running, pause: None, watches: Watches::default() }
    }
}

/// The running groups of one change.
pub(super) struct LiveMoves {
    session: Session,
    live: Live,
    /// The running groups, by the index of their plans.
    groups: BTreeMap<usize, Group>,
    /// `None` until the pause begins.
    ends: Option<SavedEnds>,
    /// Whether the groups were found once, so that a person may have read the plan since.
    is_planned: bool,
}

impl LiveMoves {
    /// Refuses the groups that a live move does not reach, and says what the others will notice.
    pub(super) fn plan(
        session: &Session,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
        live: Live,
    ) -> Result<Self, Error> {
        let mut moves =
            Self { session: session.clone(), live, groups: BTreeMap::new(), ends: None, is_planned: false };
        moves.find_running(cluster, plans)?;
        moves.live = live.after_plan();
        moves.is_planned = true;
        Ok(moves)
    }

    /// Takes one running group for each plan, of which the caller has told the user.
    pub(super) fn announced(
        session: &Session,
        live: Live,
        running: impl Iterator<Item = RunningGroup>,
    ) -> Self {
        let groups = running.map(Group::new).enumerate().collect();
        Self { session: session.clone(), live, groups, ends: None, is_planned: true }
    }

    pub(super) fn has_groups(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Finds the groups that have members, and that their plans would change. It runs for the plan, and again
    /// before the pause.
    pub(super) fn find_running(
        &mut self,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
    ) -> Result<(), Error> {
        let mut found_before = std::mem::take(&mut self.groups);
        for (index, plan) in plans.iter_mut().enumerate() {
            if plan.is_noop() {
                continue;
            }
            refuse_unreachable(plan)?;
            if let Some(earlier) = found_before.get(&index) {
                earlier.running.wait_until_stable(&self.session, cluster)?;
            }

            let facts = gather::group(cluster, &plan.group)?;
            let written = plan.written().map(|planned| planned.partition.clone()).collect();
            let found_now = RunningGroup::find(cluster, &facts, &written, self.live.begin)?;
            let is_announced = found_before.contains_key(&index);
            if self.is_planned {
                let earlier = found_before.get(&index).map(|group| &group.running);
                refuse_other_move(plan, &facts, earlier, found_now.as_ref())?;
            }
            let running = match (found_now, found_before.remove(&index)) {
                (Some(running), _) => running,
                // A consumer in a crash loop may be away just now, so the group still counts as running.
                (None, Some(earlier)) => earlier.running,
                (None, None) => continue,
            };
            refuse_other_topics(&self.session, &running)?;
            // Without a guest, the group can commit between the last read and the write, which would rewind
            // it.
            if running.protocol.is_none() && plan.is_in_place && plan.is_renewal() {
                let message = format!(
                    "{}: a renewal could rewind a running Kafka Streams application",
                    shown_name(&plan.group)
                );
                return Err(Error::Refused(Remark::manual(Code::Running, message, "stop it first")));
            }
            leave_out_deletions(plan);

            // A trial on a copy keeps the members from being removed for a plan that is outdated or has
            // nothing left to do.
            let mut trial = plan.clone();
            rebase(cluster, &mut trial)?;
            if trial.is_noop() {
                continue;
            }

            if !is_announced {
                running.announce(&self.session);
            }
            self.groups.insert(index, Group::new(running));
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

        // All pauses begin before the first wait, so that the members of all groups come back during the same
        // time.
        for group in self.groups.values_mut() {
            group.pause = Pause::begin(&self.session, cluster, &group.running, Purpose::Move)?;
        }
        let paused =
            self.groups.values_mut().filter_map(|group| Some((group.pause.as_ref()?, &mut group.running)));
        Pause::settle(cluster, &mut Vec::from_iter(paused), self.live.missing_members)?;

        for (index, plan) in plans.iter_mut().enumerate() {
            if plan.is_noop() {
                continue;
            }
            if !self.session.planted.is(PlantedBug::LivePlanNotRebased) {
                rebase(cluster, plan)?;
            }
            // An empty map of verdicts marks the plan as a live move that has not been watched yet.
            let is_running = self.groups.contains_key(&index);
            plan.verdicts = is_running.then(BTreeMap::new);
        }
        Ok(())
    }

    /// Keeps the partitions that the plans write out of the saved ends.
    pub(super) fn forget_written_ends(&mut self, plans: &[OffsetPlan]) {
        for (index, group) in &mut self.groups {
            for planned in plans[*index].written() {
                group.running.exposed.remove(&planned.partition);
            }
        }
    }

    /// Checks that no consumer has got a partition in the group of the plan with this index.
    pub(super) fn check_pause(&self, cluster: &mut Cluster, index: usize) -> Result<(), Error> {
        if let Some(Group { pause: Some(pause), .. }) = self.groups.get(&index) {
            pause.check(cluster)?;
        }
        Ok(())
    }

    fn save_ends(&mut self) {
        if let Some(ends) = &mut self.ends {
            ends.save(self.groups.values().map(|group| &group.running));
        }
    }

    /// Returns who commits the plan with this index.
    pub(super) fn committer(&self, index: usize) -> Committer<'_> {
        let Some(group) = self.groups.get(&index) else { return Committer::Outside };
        match &group.pause {
            Some(pause) => pause.committer(),
            // Kafka Streams has no guest, so the commit itself removes the members.
            None => Committer::Evicting,
        }
    }

    /// Ends the pauses after the write, and prepares the watch of the written partitions.
    pub(super) fn resume(&mut self, cluster: &mut Cluster, plans: &[OffsetPlan], outcomes: &Outcomes) {
        // After a rewind the guests stay a little longer. Nobody can read in that time, so any commit in it
        // overwrites the move.
        let has_rewind = self.groups.iter().any(|(index, group)| {
            let (repeated_records, _) = plans[*index].records();
            group.pause.is_some() && repeated_records > 0
        });
        let mut has_waited = false;
        if has_rewind && !self.session.stop.is_set() {
            has_waited = cluster.pause(REWIND_WATCH).is_ok();
        }

        for (index, Group { running, pause, watches, .. }) in &mut self.groups {
            let group_outcomes = outcomes.get(&running.group).map_or(&[][..], Vec::as_slice);
            *watches = Watches::new(&plans[*index], group_outcomes);
            // A written partition has a usable offset, so its end need not stay saved.
            running.exposed.retain(|partition, _| !watches.covers(partition));

            let Some(pause) = pause.take() else { continue };
            if has_waited && let Err(error) = watches.look(cluster, &running.group, Some(&pause)) {
                self.session.note(&error.to_string());
            }
            // The guest leaves the group here.
            drop(pause);
        }
        self.save_ends();
    }

    /// Fails the partitions that `resume` has seen overwritten, without waiting for `follow`.
    pub(super) fn fail_overwritten_in_pause(&self, outcomes: &mut Outcomes) {
        for Group { running, watches, .. } in self.groups.values() {
            if let Some(group_outcomes) = outcomes.get_mut(&running.group) {
                let is_complete = false;
                watches.fail_overwritten(&running.group, group_outcomes, is_complete);
            }
        }
    }

    /// Takes the place of `follow` where no consumer can have had a position in the written partitions.
    pub(super) fn end_unwatched(mut self) {
        if let Some(ends) = self.ends.take() {
            // The consumers have not taken their partitions yet, so a log that has not grown proves nothing.
            ends.warn_of_arrivals(self.groups.values().map(|group| &group.running), None);
        }
    }

    /// Watches the commits, and fails the partitions in which the move does not hold.
    pub(super) fn follow(
        &mut self,
        cluster: &mut Cluster,
        plans: &mut [OffsetPlan],
        outcomes: &mut Outcomes,
    ) -> Result<(), Error> {
        let needs_watch = self.live.watch != Some(Duration::ZERO) && self.any_group(Watches::is_undecided);
        let watch_result = if needs_watch { self.watch(cluster) } else { Ok(()) };

        for (index, Group { running, watches, .. }) in &self.groups {
            if let Some(group_outcomes) = outcomes.get_mut(&running.group) {
                watches.fail_overwritten(&running.group, group_outcomes, watch_result.is_ok());
            }
            if needs_watch && watch_result.is_ok() {
                plans[*index].verdicts = Some(watches.verdicts());
                watches.warn(&self.session, running);
                // A shorter watch may end between two commits.
                if self.live.watch.is_none_or(|limit| limit >= QUIET_WATCH) {
                    watches.warn_of_late_commits(&self.session, cluster, &running.group)?;
                }
            }
        }

        if let Some(ends) = self.ends.take() {
            ends.warn_of_arrivals(self.groups.values().map(|group| &group.running), Some(cluster));
        }
        if watch_result.is_err() {
            self.session.note("the offsets are written, but it is not known whether the move holds");
        }
        watch_result
    }

    fn any_group(&self, predicate: fn(&Watches) -> bool) -> bool {
        self.groups.values().any(|group| predicate(&group.watches))
    }

    /// Polls the groups until their commits show the result in each written partition, or the time is over.
    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), Error> {
        let commit_limit = self.live.watch.unwrap_or(COMMIT_TIMEOUT);
        let quiet_limit = self.live.watch.unwrap_or(QUIET_WATCH);
        let second_commit_limit =
            if self.live.is_skip { Duration::ZERO } else { SECOND_COMMIT_TIMEOUT.min(commit_limit) };
        self.session.status(&format!("watching for a commit, for up to {}", format_duration(commit_limit)));

        let begun = cluster.clock().instant();
        let mut assigned_at: Option<Instant> = None;
        let mut returned_at: Option<Instant> = None;
        let mut shown_at: Option<Instant> = None;
        while !self.session.stop.is_set() {
            // The time is taken before the look, so that the last look covers the whole limit.
            let watched_for =
                assigned_at.map(|time| cluster.clock().since(time.max(returned_at.unwrap_or(time))));
            for group in self.groups.values_mut() {
                group.watches.look(cluster, &group.running.group, None)?;
            }

            // Only a later commit shows whether the first one after a rewind was late.
            if returned_at.is_none() && self.any_group(Watches::has_returned) {
                returned_at = Some(cluster.clock().instant());
            } else if self.any_group(Watches::lacks_result) {
                let limit = if self.any_group(Watches::awaits_commit) { commit_limit } else { quiet_limit };
                if watched_for.is_some_and(|time| time >= limit) {
                    return Ok(());
                }
            } else {
                let shown_for =
                    cluster.clock().since(*shown_at.get_or_insert_with(|| cluster.clock().instant()));
                if !self.any_group(Watches::may_be_verified) || shown_for >= second_commit_limit {
                    return Ok(());
                }
            }

            // The limit counts from when the consumers have their partitions, or have had enough time to take
            // them.
            if !self.any_group(Watches::has_unassigned) || cluster.clock().since(begun) >= ASSIGNMENT_TIMEOUT
            {
                assigned_at.get_or_insert_with(|| cluster.clock().instant());
            }
            cluster.pause(POLL_INTERVAL)?;
        }
        Err(Error::Stopped)
    }
}

impl Drop for LiveMoves {
    /// Tells the user about pauses that are still there, which means that the change has ended before its
    /// write.
    fn drop(&mut self) {
        let paused: Vec<&RunningGroup> =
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

/// Moves the deletions of a plan to the partitions that it leaves out, because a live move deletes no offset.
fn leave_out_deletions(plan: &mut OffsetPlan) {
    for (partition, _) in plan.forgets.drain(..) {
        let why = Reason::other(format!(
            "{partition}: a live move deletes no offset; stop the consumers, or choose an offset with `milepost group reset --live`"
        ));
        plan.left_out.push(LeftOut { partition, why });
    }
}

/// Refuses a group whose real position a pause cannot change: one that is stored elsewhere, or that a
/// non-member commits.
fn refuse_unreachable(plan: &OffsetPlan) -> Result<(), Error> {
    let (what, remedy) = match (plan.elsewhere(), plan.outside) {
        (Some(elsewhere), _) => ("a position outside Kafka", elsewhere.how_to_move().to_string()),
        (None, Outside::Committing(_)) => (
            "a consumer without membership, such as a Flink job",
            "stop it, and use `milepost group reset` without --live".to_owned(),
        ),
        (None, Outside::NotSeen | Outside::Unknown | Outside::Withheld) => return Ok(()),
    };
    let message = format!("{}: a live move does not reach {what}", shown_name(&plan.group));
    Err(Error::Refused(Remark::manual(Code::NotLive, message, remedy)))
}

/// Refuses a plan whose group has gone forward, unless the same members have run all the time. Any tool that
/// moves a group must first stop or remove its members.
fn refuse_other_move(
    plan: &OffsetPlan,
    facts: &GroupFacts,
    earlier: Option<&RunningGroup>,
    now: Option<&RunningGroup>,
) -> Result<(), Error> {
    if let (Some(earlier), Some(now)) = (earlier, now)
        && !now.has_other_members_than(earlier)
    {
        return Ok(());
    }
    // These plans follow the group, or leave it alone if it has moved.
    if plan.is_in_place || plan.is_conditional {
        return Ok(());
    }

    let committed = gather::committed(facts);
    for planned in plan.written() {
        let Some(current) = committed.get(&planned.partition) else { continue };
        if planned.old.as_ref().is_none_or(|old| old.offset < current.offset) {
            let message = format!(
                "{} {} has moved to {} since the plan, and the members have changed",
                shown_name(&plan.group),
                planned.partition,
                current.offset
            );
            return Err(Error::Refused(Remark::manual(Code::Outdated, message, "make a new plan")));
        }
    }
    Ok(())
}

/// A pause gives the group offsets in all topics to which it subscribes, and a subscription needs no right.
/// Where roles show records by group, such an offset would open the topic, whoever has made the change.
fn refuse_other_topics(session: &Session, running: &RunningGroup) -> Result<(), Error> {
    let Some(allowed) = &session.writable_topics else { return Ok(()) };
    let Some(topic) = running.topics.difference(allowed).next() else { return Ok(()) };
    Err(Error::Failed(format!(
        "the group subscribes to {topic:?} without an offset there; a pause would commit one, and roles \
         forbid that here; stop its consumers, or use the command line"
    )))
}

/// Gives a plan the offsets that its group has now. It fails if one of them has gone back or was deleted.
fn rebase(cluster: &mut Cluster, plan: &mut OffsetPlan) -> Result<(), Error> {
    let now = committed(cluster, &plan.group)?;
    live::rebase(plan, &now).map_err(|partition| {
        Error::Failed(format!(
            "{} {partition} was moved since the plan; make a new plan",
            shown_name(&plan.group)
        ))
    })
}

/// Returns all committed offsets of a group. It fails if any of them cannot be read.
pub(super) fn committed(
    cluster: &mut Cluster,
    group: &str,
) -> Result<BTreeMap<TopicPartition, Committed>, Error> {
    let answer = groups::committed(cluster, &[group], Pending::Passed)?.remove(group).transpose()?;
    let mut offsets = BTreeMap::new();
    for (partition, result) in answer.unwrap_or_default() {
        if let Some(committed) = result? {
            offsets.insert(partition, committed);
        }
    }
    Ok(offsets)
}
