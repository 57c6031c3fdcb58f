//! Follows a group after the rewind of a replay, and moves it over the records that it has read before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use milepost_client::groups::{Committed, describe_one};
use milepost_client::{Cluster, TopicPartition};
use milepost_history::{EventId, EventKind};
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::plan::watch::Verdict;
use milepost_kafka_admin::recorded::{partition, words};
use milepost_kafka_admin::{counted, shown_name};
use milepost_model::Offset;

use super::route::Route;
use super::{plan_move, unwatched};
use crate::change::collector::Collector;
use crate::change::groups::GroupChange;
use crate::change::live::{POLL_INTERVAL, committed, in_words};
use crate::change::prepared::{Approval, Prepared};
use crate::change::request::Options;
use crate::change::steps::Steps;
use crate::error::Error;
use crate::log::{Kind, Operation, Origin};
use crate::quote;
use crate::recorded::past;
use crate::recorded::skipped::Skipped;
use crate::session::Session;

/// After this time without a commit, a replay says so. It does again each time that the wait has doubled.
const STANDSTILL: Duration = Duration::from_secs(30);

pub(super) struct Journey<'a> {
    session: &'a Session,
    cluster: &'a mut Cluster,
    rewind: &'a mut OffsetPlan,
    options: &'a Options,
    approval: Approval,
    routes: BTreeMap<TopicPartition, Route>,
    /// The events before the replay.
    earlier: &'a BTreeSet<EventId>,
    /// The offsets that the replay has committed.
    own: BTreeSet<(TopicPartition, Offset)>,
    /// The commits before the group's old position, which show that it follows the rewind.
    followed: BTreeMap<TopicPartition, Offset>,
    /// The last commit, and the wait after which the replay reports a standstill.
    progressed_at: Instant,
    report_after: Duration,
    /// Whether a member did not come back during the rewind.
    lacks_member: bool,
}

impl<'a> Journey<'a> {
    pub(super) fn new(
        change: &'a mut GroupChange,
        skipped: &'a Skipped,
        options: &'a Options,
        operation: &Operation,
    ) -> Self {
        let lacks_member = change.lacks_member();
        let rewind = &mut change.plans[0];
        let routes = rewind.moves.iter().filter_map(|one| {
            let route = Route {
                ranges: skipped.ranges[&one.partition].clone(),
                home: one.old.clone()?,
                at: one.new.offset,
            };
            Some((one.partition.clone(), route))
        });
        Self {
            session: &change.session,
            cluster: &mut change.cluster,
            options,
            approval: Approval {
                user: operation.user.clone(),
                origin: operation.origin.unwrap_or(Origin::CommandLine),
                reason: operation.reason.clone(),
            },
            routes: routes.collect(),
            earlier: &skipped.events,
            own: rewind.moves.iter().map(|one| (one.partition.clone(), one.new.offset)).collect(),
            followed: BTreeMap::new(),
            progressed_at: Instant::now(),
            report_after: STANDSTILL,
            lacks_member,
            rewind,
        }
    }

    /// Returns what to say at the end.
    pub(super) fn run(mut self) -> Result<String, Error> {
        let (group, total) = (shown_name(&self.rewind.group).to_string(), self.left());
        if self.rewind.verdicts.is_none() {
            self.session.note(&format!("{group}: the group has no members; start its consumers"));
        }
        let (progress, mut left) = (self.session.reporter.progress("skipped offsets", total), total);
        loop {
            self.look()?;
            progress(left - self.left());
            left = self.left();
            let targets: BTreeMap<_, _> =
                self.routes.iter().filter_map(|(one, route)| Some((one.clone(), route.jump()?))).collect();
            if !targets.is_empty() {
                self.check_history()?;
                self.session.note(&format!(
                    "{group}: {} of {total} skipped offsets are committed; moving forward in {}",
                    total - left,
                    counted(targets.len(), "partition")
                ));
                self.jump(targets)?;
            }
            if self.routes.values().all(Route::is_done) {
                break;
            }
        }
        self.check_history()?;
        let unseen = self.note_unseen();
        if let Some(verdicts) = &mut self.rewind.verdicts {
            let claim = if self.lacks_member { Verdict::Passed } else { Verdict::Held };
            verdicts
                .extend(self.followed.iter().map(|(partition, offset)| (partition.clone(), claim(*offset))));
        }
        Ok(match (left, unseen) {
            (1.., _) => format!(
                "{group}: the group needs no further move; it has not committed {} yet, which may be records or markers",
                counted(left, "skipped offset")
            ),
            (0, 0) => {
                format!(
                    "{group}: the group has committed the skipped offsets of this plan, and is back at its position"
                )
            }
            (0, _) => format!(
                "{group}: the group is back at its position; in {} its first commit was there already, so it has either read everything up to there, or keeps its own offsets",
                counted(unseen, "partition")
            ),
        })
    }

    /// The history now counts these ranges as read, so it cannot name them later. Returns the number of their partitions.
    fn note_unseen(&self) -> usize {
        let unseen =
            self.routes.iter().filter(|(one, route)| route.left() == 0 && !self.followed.contains_key(one));
        for (one, route) in unseen.clone() {
            for range in &route.ranges {
                let flags = format!(
                    " --partition {} --from {} --until {}{}",
                    one.partition,
                    range.start,
                    range.end,
                    self.session.cluster_flags()
                );
                self.session.note(&format!("{one}: no commit proves the replay, but the finding ends; if the consumer lacks the records: {}", quote::command("consume", [&*one.topic], &flags)));
            }
        }
        unseen.count()
    }

    fn left(&self) -> usize {
        self.routes.values().map(Route::left).sum()
    }

    fn look(&mut self) -> Result<(), Error> {
        if self.session.stop.is_set() {
            return Err(Error::Stopped);
        }
        self.cluster.pause(POLL_INTERVAL)?;
        let group = &self.rewind.group;
        let now = committed(self.cluster, group)?;
        // A recorder that polls misses the moves of other guests.
        if describe_one(self.cluster, group)?.guest().is_some() {
            return Err(moved(group, "another command pauses it"));
        }
        for (one, route) in &mut self.routes {
            let offset = now.get(one).map(|now| now.offset).filter(|offset| *offset >= route.at);
            let offset = offset.ok_or_else(|| moved(group, &format!("its offset in {one} has gone back")))?;
            if route.at < offset && offset < route.home.offset {
                self.followed.insert(one.clone(), offset);
            }
            if route.at < offset {
                self.progressed_at = Instant::now();
                self.report_after = STANDSTILL;
            }
            route.at = offset;
        }
        self.report_standstill();
        Ok(())
    }

    fn report_standstill(&mut self) {
        if self.progressed_at.elapsed() < self.report_after {
            return;
        }
        if let Some((partition, route)) = self.routes.iter().find(|(_, route)| !route.is_done()) {
            self.session.status(&format!(
                "{}: no progress for {}; {partition} is still at {}; if the consumer fails there, press Ctrl-C, and run the undo",
                shown_name(&self.rewind.group),
                in_words(self.report_after),
                route.at
            ));
        }
        self.report_after *= 2;
    }

    /// Only the history tells somebody's move forward from progress.
    fn check_history(&mut self) -> Result<(), Error> {
        let group = &self.rewind.group;
        // The plan has reported what the history lacks.
        let found = past::load(&self.session.with_notes().0, self.cluster, &past::events_of(group))?;
        if !found.is_current {
            return Err(moved(group, "the history is not current, so milepost cannot tell"));
        }
        let mut own = self.own.clone();
        for event in found.history.events_of(group).filter(|event| !self.earlier.contains(&event.id())) {
            // A recorder that polls sees our rewind together with the progress after it.
            let is_polled_rewind = event.record.is_none() && event.kind == EventKind::Rewind;
            for one in event
                .moves
                .iter()
                .filter(|one| !is_polled_rewind && self.routes.contains_key(&partition(&one.place)))
            {
                if one.after.as_ref().is_none_or(|after| !own.remove(&(partition(&one.place), after.offset)))
                {
                    return Err(moved(group, &words::headline(event)));
                }
            }
        }
        Ok(())
    }

    fn jump(&mut self, targets: BTreeMap<TopicPartition, Committed>) -> Result<(), Error> {
        let mut plan = plan_move(self.cluster, &self.rewind.group, targets)?;
        for one in &mut plan.moves {
            let route = self.routes.get_mut(&one.partition).expect("each target is from a route");
            // The change refuses an offset that has gone back since the last look, and leaves one that has passed the target.
            one.old = Some(Committed { offset: route.at, ..one.new.clone() });
            route.at = route.at.max(one.new.offset);
            self.own.insert((one.partition.clone(), one.new.offset));
        }
        let is_last = self.routes.values().all(Route::is_done);
        let (session, collector) = Collector::wrap(self.session);
        let mut change = GroupChange::empty(&session, self.session.connect()?)?;
        change.add(plan)?;
        let live = self.options.live.unwrap_or_default();
        change.allow_live(if is_last { live } else { unwatched(live) })?;

        // Nobody sees the remarks of this plan, because the first plan has made them all. The replay as a whole is strict.
        let options = Options { is_strict: false, ..self.options.clone() };
        let prepared = Prepared::new(&session, &options, Kind::Replay, change).with_remarks(collector);
        let report = prepared.apply(self.approval.clone(), &mut |_| {})?.report;
        self.progressed_at = Instant::now();
        for warning in report.warnings {
            self.session.warn(warning);
        }
        // Without a snapshot, they say only that the group was there already.
        report.notes.iter().filter(|_| report.snapshot.is_some()).for_each(|note| self.session.note(note));
        self.session.fail(report.errors)
    }
}

fn moved(group: &str, evidence: &str) -> Error {
    Error::Failed(format!(
        "{}: something else may have moved the group ({evidence}); check it with `milepost group history`",
        shown_name(group)
    ))
}
