//! Follows a group after the rewind of a replay, and moves it over the records that it has read before.
//!
//! The *guest* is the member with which milepost joins a running group, to keep all partitions from its
//! consumers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, describe_one};
use milepost_client::{Cluster, TopicPartition, record_counts};
use milepost_history::{EventId, EventKind};
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::plan::watch::Verdict;
use milepost_kafka_admin::recorded::words;
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::Offset;
use milepost_model::words::format_duration;

use super::route::Route;
use super::{Selected, plan_move};
use crate::change::further_moves::{FurtherMoves, Turn};
use crate::change::groups::GroupChange;
use crate::change::live::{POLL_INTERVAL, committed};
use crate::change::request::Options;
use crate::error::Error;
use crate::log::{Operation, Subject, events};
use crate::recorded::past;
use crate::recorded::skipped::Skipped;
use crate::session::Session;
use crate::{Code, quote};

/// After this time without a commit, a replay reports a standstill. It reports again each time that the wait
/// has doubled.
const STANDSTILL: Duration = Duration::from_secs(30);

/// Polls a rewound group, and moves it forward along the route of each partition.
pub(super) struct ReplayDriver<'a> {
    session: &'a Session,
    cluster: &'a mut Cluster,
    rewind: &'a mut OffsetPlan,
    selected: &'a Selected,
    further_moves: FurtherMoves,
    routes: BTreeMap<TopicPartition, Route>,
    /// The events that the history had before the replay.
    earlier_events: &'a BTreeSet<EventId>,
    /// The offsets that the replay itself has committed.
    own_commits: BTreeSet<(TopicPartition, Offset)>,
    /// The group's last commit before its original position, in each partition. Such a commit proves that the
    /// group follows the rewind.
    proofs: BTreeMap<TopicPartition, Offset>,
    /// How many offsets the group's commits have passed beyond those that the replay is meant for.
    repeated_count: i64,
    /// The time of the last commit or move.
    progressed_at: Instant,
    /// The time without progress after which the replay next reports a standstill.
    report_after: Duration,
    /// Whether only these polls can notice that somebody else moves the group.
    lacks_log: bool,
    /// The event of `--event`, which decides where the history comes from.
    named_event: Option<EventId>,
    /// The ids of the members at the last poll.
    members: BTreeSet<String>,
}

impl<'a> ReplayDriver<'a> {
    /// `change` is the rewind, which has been written, and `operation` its entry in the log.
    pub(super) fn new(
        change: &'a mut GroupChange,
        skipped: &'a Skipped,
        selected: &'a Selected,
        options: &Options,
        operation: &Operation,
    ) -> Self {
        let progressed_at = change.cluster.clock().instant();
        let rewind = &mut change.plans[0];

        let mut routes = BTreeMap::new();
        let mut own_commits = BTreeSet::new();
        for planned in &rewind.moves {
            own_commits.insert((planned.partition.clone(), planned.new.offset));
            let Some(mut ranges) = skipped.ranges.get(&planned.partition).cloned() else { continue };
            let Some(original) = selected.original(planned) else { continue };
            // The group reads the rest of a window for the first time.
            if let (Selected::Window { .. }, [window]) = (selected, &mut ranges[..]) {
                window.end = window.end.min(original.offset);
            }
            routes.insert(planned.partition.clone(), Route { ranges, original, current: planned.new.offset });
        }

        Self {
            session: &change.session,
            cluster: &mut change.cluster,
            selected,
            further_moves: FurtherMoves::after(operation, &change.session, options),
            routes,
            earlier_events: &skipped.events,
            own_commits,
            proofs: BTreeMap::new(),
            repeated_count: 0,
            progressed_at,
            report_after: STANDSTILL,
            lacks_log: skipped.lacks_log,
            named_event: skipped.named_event,
            members: BTreeSet::new(),
            rewind,
        }
    }

    /// Follows the group until it needs no further move. Returns the closing note of the replay.
    pub(super) fn run(mut self) -> Result<String, Error> {
        let group = shown_name(&self.rewind.group).to_string();
        // Only the plan of a running group has verdicts.
        if self.rewind.verdicts.is_none() {
            self.session.note(&format!("{group}: the group has no members; start its consumers"));
        }

        let total = self.remaining();
        let progress = self.session.reporter.progress("offsets", total);
        let mut remaining = total;
        loop {
            self.poll_offsets()?;
            progress(remaining - self.remaining());
            remaining = self.remaining();

            let targets = self.jump_targets();
            if !targets.is_empty() {
                self.refuse_foreign_moves()?;
                self.session.detail(&format!(
                    "{group}: {} of {total} offsets are committed; moving forward in {}",
                    total - remaining,
                    counted(targets.len(), "partition")
                ));
                self.jump(targets)?;
            }
            if self.routes.values().all(Route::is_done) {
                break;
            }
        }
        self.refuse_foreign_moves()?;

        let unproven_count = self.note_unproven();
        if let Some(verdicts) = &mut self.rewind.verdicts {
            for (partition, route) in self.routes.iter().filter(|(_, route)| route.remaining() == 0) {
                verdicts.entry(partition.clone()).or_insert(Verdict::Returned(route.current));
            }
            for (partition, offset) in &self.proofs {
                verdicts.insert(partition.clone(), Verdict::Held(*offset));
            }
        }
        // For a running group, the result has the caveat already.
        let needs_caveat = unproven_count > 0 && self.rewind.verdicts.is_none();
        let mut note = closing_note(&group, self.selected, remaining, needs_caveat);
        if self.repeated_count > 0 {
            note +=
                &format!("; its commits have also passed {}", counted(self.repeated_count, "other record"));
        }
        Ok(note)
    }

    /// Names the skipped ranges that the group has passed without a commit that proves the replay. Returns
    /// the number of their partitions.
    ///
    /// From now on the history counts these ranges as read, so this is the user's last chance to learn their
    /// offsets.
    fn note_unproven(&self) -> usize {
        let mut count = 0;
        for (partition, route) in &self.routes {
            if route.remaining() > 0 || self.proofs.contains_key(partition) {
                continue;
            }
            count += 1;
            // The arguments have named a window already.
            if matches!(self.selected, Selected::Window { .. }) {
                continue;
            }
            for range in &route.ranges {
                let flags = format!(
                    " --partition {} --from {} --until {}{}",
                    partition.partition,
                    range.start,
                    range.end,
                    self.session.cluster_flags()
                );
                let command = quote::command("consume", [&*partition.topic], &flags);
                self.session.note(&format!("{partition}: to compare with the consumer's log: {command}"));
            }
        }
        count
    }

    /// Counts the skipped offsets that the group has not committed yet.
    fn remaining(&self) -> usize {
        self.routes.values().map(Route::remaining).sum()
    }

    /// Returns the next position for each partition in which the group is among records that it has read
    /// before.
    fn jump_targets(&self) -> BTreeMap<TopicPartition, Committed> {
        self.routes
            .iter()
            .filter_map(|(partition, route)| Some((partition.clone(), route.jump_target()?)))
            .collect()
    }

    /// Waits for one interval, and advances the routes to the committed offsets. It fails if somebody else
    /// seems to move the group.
    fn poll_offsets(&mut self) -> Result<(), Error> {
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }
        self.cluster.pause(POLL_INTERVAL)?;

        let group = &self.rewind.group;
        let offsets = committed(self.cluster, group)?;
        // The history may lack another command's live move, because a recorder that polls misses it. So this
        // looks for its guest.
        let description = describe_one(self.cluster, group)?;
        if description.guest().is_some() {
            return Err(moved_by_others(group, "another command pauses it"));
        }
        // Other tools can move only a group without members.
        let members: BTreeSet<String> =
            description.members.into_iter().map(|member| member.member_id).collect();
        let has_stopped =
            members.is_empty() || (!self.members.is_empty() && self.members.is_disjoint(&members));
        self.members = members;

        for (partition, route) in &mut self.routes {
            let offset = match offsets.get(partition) {
                Some(committed) if committed.offset >= route.current => committed.offset,
                _ => return Err(moved_by_others(group, &format!("its offset in {partition} has gone back"))),
            };
            if offset == route.current {
                continue;
            }
            if self.lacks_log && has_stopped {
                return Err(moved_by_others(
                    group,
                    &format!("its offset in {partition} has advanced without a member"),
                ));
            }
            // A commit at or after the original position proves nothing: a program that keeps its own offsets
            // commits there too.
            if offset < route.original.offset {
                self.proofs.insert(partition.clone(), offset);
            }
            self.repeated_count += route.repeated_until(offset);
            route.current = offset;
            self.progressed_at = self.session.clock.instant();
            self.report_after = STANDSTILL;
        }
        if self.session.clock.since(self.progressed_at) >= self.report_after
            && !self.end_ranges_without_records()?
        {
            self.report_standstill();
        }
        Ok(())
    }

    /// Ends the ranges in which only markers, aborted records or compacted offsets are left, because most
    /// consumers commit nothing for those. Returns whether there was any.
    fn end_ranges_without_records(&mut self) -> Result<bool, Error> {
        let unfinished = self.routes.iter().filter(|(_, route)| !route.is_done());
        let rests: Vec<_> = unfinished
            .filter_map(|(partition, route)| Some((partition.clone(), route.rest_of_range()?)))
            .collect();
        let counts = record_counts::in_ranges(self.cluster, &rests, 0)?;
        for ((partition, _), count) in rests.iter().zip(&counts) {
            if let (Some(0), Some(route)) = (count, self.routes.get_mut(partition)) {
                route.end_range();
            }
        }
        Ok(counts.contains(&Some(0)))
    }

    /// Tells the user that the group has made no progress for a while, and doubles the time until the next
    /// such report.
    fn report_standstill(&mut self) {
        if let Some((partition, route)) = self.routes.iter().find(|(_, route)| !route.is_done()) {
            self.session.status(&format!(
                "{}: no progress for {}; {partition} is still at {}; if the consumer fails there, press Ctrl-C, and run the undo",
                shown_name(&self.rewind.group),
                format_duration(self.report_after),
                route.current
            ));
        }
        self.report_after *= 2;
    }

    /// Fails if the history shows a move of the replayed partitions that the replay has not made.
    ///
    /// In the offsets alone, somebody's move forward looks like the group's own progress.
    fn refuse_foreign_moves(&mut self) -> Result<(), Error> {
        let group = &self.rewind.group;
        // The plan has already reported what the history lacks, so the notes of this load are dropped.
        let (quiet_session, _) = self.session.with_notes();
        let found = past::load_events(&quiet_session, self.cluster, group, self.named_event)?;
        if !found.is_current() && !self.lacks_log {
            return Err(moved_by_others(group, "the history is not current, so milepost cannot tell"));
        }

        // Each commit of the replay explains one move.
        let mut unmatched = self.own_commits.clone();
        for event in found.history.events_of(group) {
            // A recorder that polls sees our moves together with the progress after them, and takes our guest
            // for a restart. It records a reset only if neither poll shows a member, not even our guest.
            let may_be_own = event.is_polled() && event.kind != EventKind::Reset;
            if self.earlier_events.contains(&event.id()) || may_be_own {
                continue;
            }
            for moved in &event.moves {
                if !self.routes.contains_key(&moved.partition) {
                    continue;
                }
                let is_own = match &moved.after {
                    Some(after) => unmatched.remove(&(moved.partition.clone(), after.offset)),
                    None => false,
                };
                if !is_own {
                    return Err(moved_by_others(group, &words::headline(event)));
                }
            }
        }
        Ok(())
    }

    /// Moves the group forward to these targets, as a live move with its own snapshot and its own entry in
    /// the log.
    fn jump(&mut self, targets: BTreeMap<TopicPartition, Committed>) -> Result<(), Error> {
        let mut plan = plan_move(self.cluster, &self.rewind.group, targets)?;
        let mut routes = self.routes.clone();
        for planned in &mut plan.moves {
            let route = routes.get_mut(&planned.partition).expect("each target is from a route");
            // The plan starts from the last poll. The live move then refuses an offset that has gone back
            // since, and leaves one alone that has passed the target.
            planned.old = Some(Committed { offset: route.current, ..planned.new.clone() });
            // The group may have passed the target by itself, and the live move then leaves it there.
            route.current = route.current.max(planned.new.offset);
        }
        let commits: Vec<_> =
            plan.moves.iter().map(|planned| (planned.partition.clone(), planned.new.offset)).collect();

        let turn = if routes.values().all(Route::is_done) { Turn::Last } else { Turn::Earlier };
        let outcome = match self.further_moves.apply(self.cluster, plan, turn) {
            // The members that return after the last move have committed since the poll. The next poll sees
            // how far they have come, and whether somebody else has moved the group.
            Err(Error::Refused(refusal)) if refusal.code == Code::Outdated => return Ok(()),
            result => result?,
        };
        let before = std::mem::replace(&mut self.routes, routes);
        self.count_commits_before(&outcome.subjects, &before);
        self.own_commits.extend(commits);
        self.members.clear();
        self.progressed_at = self.session.clock.instant();
        self.session.fail(outcome.report.errors)
    }

    /// Adds what the group has committed between the last poll, which `before` has, and the pause of this
    /// move.
    fn count_commits_before(&mut self, moved: &[Subject], before: &BTreeMap<TopicPartition, Route>) {
        let lanes = moved.iter().flat_map(|subject| &subject.lanes);
        for (partition, [old, _]) in lanes.filter_map(events::offsets) {
            let Some((old, route)) = old.zip(before.get(&partition)) else { continue };
            // The next poll counts from the target on.
            self.repeated_count += route.repeated_until(old.min(self.routes[&partition].current));
        }
    }
}

fn closing_note(group: &str, selected: &Selected, remaining_offsets: usize, needs_caveat: bool) -> String {
    if remaining_offsets > 0 {
        format!(
            "{group}: the group needs no further move; it has not committed {} yet, which may be records or markers",
            counted(remaining_offsets, selected.noun())
        )
    } else if needs_caveat {
        format!(
            "{group}: the group is back at its position; only the consumer's log shows whether it read the records"
        )
    } else {
        format!("{group}: the replay is over, and the group is back at its position")
    }
}

fn moved_by_others(group: &str, evidence: &str) -> Error {
    Error::Failed(format!(
        "{}: something else may have moved the group ({evidence}); check it with `milepost group history`",
        shown_name(group)
    ))
}
