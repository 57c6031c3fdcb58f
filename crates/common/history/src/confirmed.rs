//! Finds the skips that nobody has chosen or accepted. The server's metrics, `doctor`, the exporter and the
//! page all get them here.
//!
//! A *skip* is a range of offsets that a group has passed, perhaps unread. A command of milepost shows a
//! *plan* before it moves a group, so the user who confirms it accepts its skips. A commit is *from outside*
//! if no member of the group made it. A *live move* changes the offsets of a running group, and an
//! *overtaking* is the start of a log passing a group's offset.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, Timestamp};

use crate::acknowledgement::{AcknowledgedRange, Acknowledgement};
use crate::event::{Event, EventKind, Move, OWN_CLIENT_ID};
use crate::position::{Members, Place};
use crate::reader::History;
use crate::timeline::{Evidence, SKIP_LASTS_MS, Skip, Step};

/// How far the time of an operation may be from the time of its commit. The two come from different clocks.
pub const CONFIRMED_WITHIN_MS: i64 = 5 * 60_000;
/// How far the clocks of a command and a recorder may differ, with the time until the next poll.
pub const CLOCK_SKEW_MS: i64 = 30_000;

/// A person has confirmed a plan that moves a partition. The confirmation stands for one commit: among the
/// commits that moved the group away from the offset `from`, the nearest in time.
#[derive(Clone, Debug)]
pub struct Confirmation {
    /// The group.
    pub group: String,
    /// The partition.
    pub place: Place,
    /// The committed offset before; `None` if there was none.
    pub from: Option<Offset>,
    /// When the change began.
    pub time: Timestamp,
}

impl Event {
    /// The move of a partition in this event.
    #[must_use]
    pub fn move_in(&self, place: &Place) -> Option<&Move> {
        let index = self.index_of_move(place)?;
        Some(&self.moves[index])
    }

    /// Whether the event is a live move, or the last commit of a member during a live move. Neither skips
    /// records that nobody has chosen.
    #[must_use]
    pub fn is_in_live_move(&self) -> bool {
        self.kind == EventKind::Reset && self.members == Members::Active
    }

    /// Whether the server has seen that a command of milepost changed the offsets in any way.
    /// `milepost consume` has the same client id, but commits as a member.
    #[must_use]
    pub fn has_own_client(&self) -> bool {
        let is_command = self.is_own() || self.is_in_live_move() || self.kind.is_removal();
        is_command && self.actor.as_ref().is_some_and(|actor| actor.client_id == OWN_CLIENT_ID)
    }

    /// Whether the server has seen that a command of milepost committed these offsets.
    #[must_use]
    pub fn is_own(&self) -> bool {
        matches!(self.kind, EventKind::Reset | EventKind::Start)
            && self.members != Members::Active
            && self.actor.as_ref().is_some_and(|actor| actor.client_id == OWN_CLIENT_ID)
    }
}

/// A commit from outside a group in one partition, or the plan for one.
struct Commit {
    time: Timestamp,
    /// The offset that the commit replaced.
    from: Option<Offset>,
}

impl History {
    /// The acknowledgements of a group that cover this time. Confirmed plans are not among them.
    pub fn acknowledged_at(&self, group: &str, time: Timestamp) -> impl Iterator<Item = &Acknowledgement> {
        let of_group = self.acknowledgements.iter().filter(move |noted| *noted.group == *group);
        of_group.filter(move |noted| noted.until.is_some_and(|until| until >= time))
    }

    /// The skips of [`History::skips`], except those that a plan of milepost has shown and those that
    /// somebody has acknowledged.
    #[must_use]
    pub fn unconfirmed_skips(&self, now: Timestamp, confirmations: &[Confirmation]) -> Vec<Skip<'_>> {
        let mut plans: BTreeMap<(&str, &Place), Vec<Commit>> = BTreeMap::new();
        let mut accepted: BTreeMap<(&str, &Place), Vec<_>> = BTreeMap::new();
        for Confirmation { group, place, from, time } in confirmations {
            plans.entry((group, place)).or_default().push(Commit { time: *time, from: *from });
        }
        for Acknowledgement { group, time, until, ranges, .. } in &self.acknowledgements {
            for range in ranges {
                let key = (&**group, &range.place);
                match until {
                    Some(until) => accepted.entry(key).or_default().push((*until, range)),
                    None => plans.entry(key).or_default().push(Commit { time: *time, from: range.from }),
                }
            }
        }

        let mut unconfirmed = Vec::new();
        for timeline in self.all_timelines() {
            let mut skips = timeline.skips();
            skips.retain(|skip| now < skip.time.plus_ms(SKIP_LASTS_MS) && !skip.event.is_in_live_move());
            let Some(key) = skips.first().map(|skip| (&*skip.event.group, skip.place)) else { continue };

            let steps = &timeline.steps;
            let own = steps.iter().filter(|step| step.event.is_own()).map(|step| step.event.time);
            let planned = plans.get(&key).into_iter().flatten().filter_map(|plan| nearest_time(steps, plan));
            let confirmed: BTreeSet<Timestamp> = own.chain(planned).collect();
            let is_shown = |skip: &mut Skip<'_>| {
                commit_that_showed(skip, steps).is_some_and(|commit| confirmed.contains(&commit.time))
            };
            let shown: Vec<_> = skips.extract_if(.., is_shown).collect();

            for (until, range) in accepted.get(&key).into_iter().flatten() {
                skips.retain(|skip| *until < skip.time || !covers(range, skip));
            }
            join_continued_losses(&mut skips, &shown);
            join_rows_of_resets(&mut skips);
            unconfirmed.append(&mut skips);
        }
        unconfirmed
    }
}

fn covers(range: &AcknowledgedRange, skip: &Skip<'_>) -> bool {
    range.from.is_none_or(|from| from <= skip.offsets.start) && skip.offsets.end <= range.to
}

/// After a reset to the start of a log, retention often passes the group again before its first commit. Kafka
/// does not tell whether the consumer had fetched those offsets. So they are no second loss, but raise the
/// upper bound of the loss that the plan has shown.
fn join_continued_losses(skips: &mut [Skip<'_>], shown: &[Skip<'_>]) {
    for skip in skips.iter_mut().filter(|skip| skip.is_deleted && skip.evidence == Evidence::Possible) {
        let has_resumed = skip.event.move_in(skip.place).is_some_and(|moved| moved.resumed.is_some());
        let earlier = shown.iter().find(|loss| loss.is_deleted && loss.offsets.end == skip.offsets.start);
        if has_resumed && let Some(loss) = earlier {
            skip.offsets.start = loss.offsets.start;
        }
    }
}

/// Joins the uncertain skips of resets that each began where the last one ended. Such a row of small resets
/// has one cause, and the undo of the first reset brings all records back.
fn join_rows_of_resets(skips: &mut Vec<Skip<'_>>) {
    skips.dedup_by(|later, earlier| {
        let are_resets = later.event.kind == EventKind::Reset && earlier.event.kind == EventKind::Reset;
        let continues_row = are_resets
            && later.evidence != Evidence::Certain
            && later.evidence == earlier.evidence
            && later.offsets.start == earlier.offsets.end;
        if continues_row {
            earlier.offsets.end = later.offsets.end;
            earlier.time = later.time;
        }
        continues_row
    });
}

/// Returns the time of the commit from outside that fits a plan and is nearest to it, if it is near enough.
fn nearest_time(steps: &[Step<'_>], plan: &Commit) -> Option<Timestamp> {
    let distance_ms = |time: &Timestamp| time.0.abs_diff(plan.time.0);
    let commits = steps
        .iter()
        .filter(|step| !step.is_stop && step.event.kind != EventKind::Overtaken)
        .flat_map(|step| [outside_commit(step.event, step.moved), outside_commit_after(step.moved)]);
    let times = commits.flatten().filter(|commit| commit.from == plan.from).map(|commit| commit.time);
    times.min_by_key(distance_ms).filter(|time| distance_ms(time) <= CONFIRMED_WITHIN_MS.unsigned_abs())
}

/// Returns the event's own change of a partition, unless only a member can have made it.
fn outside_commit(event: &Event, moved: &Move) -> Option<Commit> {
    let may_be_tool = event.members != Members::Active || event.is_in_live_move();
    may_be_tool.then_some(Commit { time: event.time, from: moved.offset_before() })
}

/// Returns the first commit after an event that left a partition without a usable offset, unless the group
/// had members by then.
fn outside_commit_after(moved: &Move) -> Option<Commit> {
    let resumed = moved.resumed.as_ref().filter(|resumed| resumed.members != Members::Active)?;
    // The group had no usable offset before this commit, so a plan for it names none.
    Some(Commit { time: resumed.time, from: None })
}

/// Returns the commit whose plan would have shown a skip, if a command of ours had made that commit.
fn commit_that_showed(skip: &Skip<'_>, steps: &[Step<'_>]) -> Option<Commit> {
    let moved = skip.event.move_in(skip.place)?;
    match skip.event.kind {
        // The plan of a later reset shows that the group leaves the deleted offsets behind.
        EventKind::Overtaken if skip.is_deleted => steps
            .iter()
            .filter(|step| step.event.kind == EventKind::Reset && step.event.time >= skip.event.time)
            .filter_map(|reset| outside_commit(reset.event, reset.moved))
            .find(|commit| commit.from == Some(skip.offsets.start)),
        // A consumer has passed over these offsets, and consumers have no plans.
        EventKind::Overtaken | EventKind::Jump => None,
        // The plan of a deletion does not show where the group will start again, so the next commit counts.
        _ if moved.resumed.is_some() => outside_commit_after(moved),
        _ => outside_commit(skip.event, moved),
    }
}
