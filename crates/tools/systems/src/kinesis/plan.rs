//! Plans moves. No move crosses a reshard: KCL reads a child shard only after its parents, and then deletes
//! the parents' leases.
//!
//! KCL normally resumes after the checkpointed record. To make it resume at that record, milepost writes the
//! sub-sequence number -1. The tested KCL versions accept this value, but AWS does not document it.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Effect, Hazard, HazardKind, Measure, Plan, Position, PositionStatus, Problem, Reader, Saved,
    Start, Step, Target, Undo, Unit,
};
use serde::Deserialize as _;

use super::api::{Service, UNANSWERED_MAX};
use super::checkpoint::{self, Boundary};
use super::lanes::{LaneFacts, LaneState};
use super::probe::{Next, probe};
use super::search::{Search, Shift};
use super::stream::Cursor;
use crate::{Context, Workers};

/// The most reads with records in one shard for one plan. They take a minute, or longer if the records are
/// large.
const READS_MAX: u32 = 120;
const CREATE_LEASES: &str =
    "let the application start once so that it creates its leases, stop it, and restore again";

/// Where a move takes one lane.
struct Destination {
    position: Position,
    /// How far the position is from the present checkpoint, if that is known.
    distance: Option<Measure>,
    note: Option<String>,
    gap: Option<Gap>,
    /// Whether the application has read nothing in the shard, which may have records before the position.
    passes_unread_records: bool,
}

/// What Kinesis has deleted after a saved position.
#[derive(Clone, Copy)]
enum Gap {
    /// The first record that was unread at the snapshot.
    Certain,
    /// The record of the checkpoint, and perhaps later ones.
    Possible,
    /// Any records between a time and the start of the retention.
    BeforeRetention,
}

impl Destination {
    const fn new(position: Position) -> Self {
        Self { position, distance: None, note: None, gap: None, passes_unread_records: false }
    }
}

/// A shard from before a reshard that still has its records, but that KCL will not read again. Its lease may
/// be deleted.
struct FinishedShard<'a> {
    id: &'a str,
    /// A lane that descends from the shard, and therefore knows its stream.
    descendant: &'a LaneState,
}

pub(super) struct Planner<'a> {
    pub(super) service: &'a dyn Service,
    pub(super) context: &'a Context,
    pub(super) workers: &'a Workers,
    /// All lanes of the table, including the lanes that the user has not chosen.
    pub(super) lanes: &'a [LaneState],
    pub(super) now: Timestamp,
}

impl<'a> Planner<'a> {
    /// Plans the move of the reader's lanes, which are the lanes that the user has chosen.
    pub(super) fn plan(&self, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
        if reader.activity == Activity::Absent {
            return Err(Problem::other(format!(
                "there is no table {}; {CREATE_LEASES}",
                reader.address.name()
            )));
        }

        let chosen: BTreeSet<&str> = reader.lanes.iter().map(|lane| lane.name.as_str()).collect();
        let mut plan = Plan::new(Vec::new(), Undo::Exact);
        let mut moving = Vec::new();
        // A lane that waits for one parent stays, but its other parent may be finished.
        let mut unfinished = Vec::new();
        for lane in self.lanes {
            if !chosen.contains(lane.name.as_str()) || *lane.position() == Position::Finished {
                continue;
            }
            unfinished.push(lane);
            match self.reason_to_stay(lane)? {
                Some(why) => plan.notes.push(format!("{} stays as it is: {why}", lane.name)),
                None => moving.push(lane),
            }
        }

        self.check_target(target, &moving)?;
        if let Target::Since(time) = target {
            self.check_time(&unfinished, *time)?;
        }
        if *target == Target::Earliest
            && let Some((name, _)) = self.finished_ancestors(&unfinished).last_key_value()
        {
            plan.notes.push(format!(
                "the records of {name} and of other finished shards from before a reshard do not come again"
            ));
        }

        let destinations = self.workers.ask_each(&moving, UNANSWERED_MAX, |lane| {
            self.find_destination(lane, target).map_err(|problem| problem.about(&lane.name))
        });
        for (lane, destination) in moving.into_iter().zip(destinations) {
            self.add_step(&mut plan, lane, destination?);
        }
        Ok(plan)
    }

    /// Returns why a lane is left out of the move, or `None` if it moves. It fails if the lane's stream is
    /// unknown.
    fn reason_to_stay(&self, lane: &LaneState) -> Result<Option<&'static str>, Problem> {
        // KCL starts a child at its oldest record when it finishes the parent. Any other shard without a
        // lease would begin at the application's initial position, so the move creates its lease.
        if lane.lease.is_none() && self.has_unfinished_parent(lane) {
            return Ok(Some("it has no lease yet; KCL creates one when it has finished the shard's parents"));
        }
        let Some(stream_name) = &lane.stream_name else {
            return Err(Problem::invalid("a move needs the stream; add ?stream=NAME to the address"));
        };

        // A lease of a stream that is known not to exist only stays. Any other failure to read the stream
        // ends the plan.
        if lane.stream.is_none() && lane.status(self.now) != PositionStatus::Gone {
            return Err(Problem::other(format!(
                "the stream {stream_name} cannot be read; group describe shows why"
            )));
        }
        if lane.shard().is_none() {
            return Ok(Some("its shard does not exist"));
        }
        Ok(None)
    }

    fn has_unfinished_parent(&self, lane: &LaneState) -> bool {
        let Some(shard) = lane.shard() else { return false };
        self.lanes.iter().any(|other| {
            let is_parent =
                other.key_prefix() == lane.key_prefix() && shard.parents.contains(&other.shard_id);
            is_parent && other.shard().is_some() && *other.position() != Position::Finished
        })
    }

    /// Refuses a target that is invalid, or that the moving lanes cannot reach.
    fn check_target(&self, target: &Target, moving: &[&'a LaneState]) -> Result<(), Problem> {
        match target {
            Target::Saved(saved) => return self.check_saved(saved),
            Target::Place(text) if Boundary::before(text).is_none() => return Err(invalid_place(text)),
            Target::File(_) => {
                return Err(Problem::invalid("KCL has no files of positions; use snapshot:NAME"));
            }
            _ => {}
        }

        if moving.is_empty() {
            return Err(Problem::other(
                "there is no lease to move: a lane's shard must exist, must not be finished, and must not wait for its parents",
            ));
        }
        if matches!(target, Target::Place(_)) && moving.len() > 1 {
            return Err(Problem::invalid("a sequence number belongs to one shard; choose that with --lane"));
        }
        Ok(())
    }

    /// Adds the step of one lane to the plan, with its notes and its limits for the undo.
    fn add_step(&self, plan: &mut Plan, lane: &LaneState, destination: Destination) {
        let mut step = Step::new(&lane.name, lane.position(), destination.position, destination.distance);
        if step.effect != Effect::Nothing {
            // `LATEST` skips all that has arrived when the application starts, so every other start is
            // earlier.
            if matches!(step.from, Position::Policy(Start::Latest, _)) {
                step.effect = Effect::Replays(None);
            } else if matches!(step.to, Position::Policy(Start::Latest, _))
                || destination.passes_unread_records
            {
                step.effect = Effect::Skips(None);
            }

            // The application has reached a checkpoint before, but never `LATEST`.
            if matches!(step.to, Position::Policy(Start::Latest, _)) {
                plan.hazards.push(Hazard::new(
                    HazardKind::SkipsRecords,
                    format!("at LATEST, {} skips all that arrives until the application starts", lane.name),
                    "to skip only the present records, reset to latest",
                ));
            }

            // The sequence numbers of two streams have no order, so the move has no direction.
            if self.has_foreign_checkpoint(lane) {
                step.effect = Effect::Changes;
                plan.hazards.push(Hazard::new(
                    HazardKind::OtherSource,
                    format!(
                        "the checkpoint of {} is from another stream, and the move overwrites it",
                        lane.name
                    ),
                    "check that ?stream= names the application's stream",
                ));
            }

            if lane.lease.is_none() && self.has_foreign_sibling(lane) {
                plan.hazards.push(Hazard::new(
                    HazardKind::OtherSource,
                    format!(
                        "the move creates a lease for {}, but the table has leases of another stream",
                        lane.name
                    ),
                    "check that ?stream= names the application's stream",
                ));
            }

            // The write of a checkpoint clears the pending checkpoint, and the undo does not write that
            // again.
            if lane.lease.as_ref().is_some_and(|lease| lease.pending.is_some()) {
                plan.undo =
                    Undo::Partial(format!("the pending checkpoint of {} does not come back", lane.name));
            } else if lane.lease.is_none() {
                plan.undo = Undo::Partial(format!(
                    "the new lease of {} stays, and goes to the oldest record",
                    lane.name
                ));
            } else if lane.shard().is_some_and(|shard| shard.is_closed) {
                plan.undo = Undo::Partial(format!(
                    "a reshard has closed {}, so it cannot go back once KCL finishes it",
                    lane.name
                ));
            }
        }

        if let Some(note) = destination.note {
            plan.notes.push(format!("{}: {note}", lane.name));
        }
        match destination.gap {
            Some(Gap::Certain) => plan.unrestored.push(format!(
                "{} cannot go back to its first unread record, which has expired; KCL goes on at the oldest one",
                lane.name
            )),
            Some(Gap::Possible) => plan.hazards.push(Hazard::new(
                HazardKind::UncheckedRewind,
                format!("the saved record of {} is gone, and Kinesis does not tell whether later ones are", lane.name),
                "KCL goes on at the oldest record; get any earlier ones from their origin",
            )),
            Some(Gap::BeforeRetention) => plan.hazards.push(Hazard::new(
                HazardKind::UncheckedRewind,
                format!("the target in {} may lie before the retention, whose older records are gone", lane.name),
                "go on only if the remaining records are enough",
            )),
            None => {}
        }
        plan.steps.push(step);
    }

    /// Refuses saved positions of shards that are finished or unknown now.
    fn check_saved(&self, saved: &Saved) -> Result<(), Problem> {
        let positions: BTreeMap<&str, &Position> =
            self.lanes.iter().map(|lane| (lane.name.as_str(), lane.position())).collect();
        let finished_ancestors = self.finished_ancestors(&Vec::from_iter(self.lanes));

        for saved_lane in &saved.lanes {
            if saved_lane.position == Position::Finished {
                continue;
            }

            let name = &saved_lane.name;
            let position = positions.get(name.as_str()).copied();
            if position == Some(&Position::Finished) || finished_ancestors.contains_key(name) {
                return Err(Problem::other(format!(
                    "KCL has finished {name} since, and a move cannot go back across a reshard; use earliest for the start of its children"
                )));
            }
            if position.is_none() {
                return Err(Problem::other(format!("{name} has no lease; {CREATE_LEASES}")));
            }
        }
        Ok(())
    }

    /// Refuses a time since which a finished shard has records, because these records would not come again.
    fn check_time(&self, lanes: &[&'a LaneState], time: Timestamp) -> Result<(), Problem> {
        // No record can have arrived since a time in the future.
        if time >= self.now {
            return Ok(());
        }

        let finished = Vec::from_iter(self.finished_ancestors(lanes));
        let results = self.workers.ask_each(&finished, UNANSWERED_MAX, |(name, shard)| {
            let mut search = self.new_search(shard.descendant, shard.id);
            if search.record_since(time)?.is_some() {
                return Err(Problem::other(format!(
                    "{name} has records since that time, but KCL has finished it, and a move cannot go back across a reshard; use a \
                     later time, or earliest for the start of its children"
                )));
            }
            Ok(())
        });
        results.into_iter().collect()
    }

    /// Returns the ancestors of these lanes that still exist and that KCL has finished, by the names of their
    /// leases.
    fn finished_ancestors(&self, lanes: &[&'a LaneState]) -> BTreeMap<String, FinishedShard<'a>> {
        let mut finished = BTreeMap::new();
        for &descendant in lanes {
            let Some(stream) = &descendant.stream else { continue };
            for id in stream.ancestors([descendant.shard_id.as_str()]) {
                if stream.shards.contains_key(id) {
                    finished
                        .insert(format!("{}{id}", descendant.key_prefix()), FinishedShard { id, descendant });
                }
            }
        }

        // An ancestor is finished unless it is a lane that says otherwise, because KCL deletes the leases of
        // finished shards.
        for lane in self.lanes {
            if *lane.position() != Position::Finished {
                finished.remove(&lane.name);
            }
        }
        finished
    }

    /// Starts a search in a shard of the lane's stream.
    fn new_search(&self, lane: &'a LaneState, shard_id: &'a str) -> Search<'a> {
        let stream = lane.stream_name.as_deref().unwrap_or_default();
        Search::new(Cursor::new(self.service, stream, shard_id, READS_MAX), &self.context.stop)
    }

    /// Looks the target up in the shard of one lane.
    fn find_destination(&self, lane: &'a LaneState, target: &Target) -> Result<Destination, Problem> {
        let mut search = self.new_search(lane, &lane.shard_id);
        match target {
            Target::Earliest => Ok(Destination::new(checkpoint::trim_horizon())),
            Target::Latest => self.destination_at_end(lane, &mut search),
            Target::Since(time) => self.destination_at_time(lane, *time, &mut search),
            Target::Place(text) => {
                let boundary = Boundary::before(text).ok_or_else(|| invalid_place(text))?;
                let arrival = find_typed_message(&boundary, text, &mut search)?;
                Ok(self.destination_before(lane, &boundary, arrival))
            }
            Target::Shift(count) => self.shifted_destination(lane, *count, &mut search),
            Target::Saved(saved) => self.restored_destination(lane, saved, &mut search),
            Target::File(_) => unreachable!("the plan has refused it"),
        }
    }

    /// Whether the lane's checkpoint is known to be from another stream.
    fn has_foreign_checkpoint(&self, lane: &LaneState) -> bool {
        matches!(lane.status(self.now), PositionStatus::Invalid(_)) || lane.has_other_hash_keys()
    }

    /// Whether any lease that should be of the lane's stream is known to be from another one.
    fn has_foreign_sibling(&self, lane: &LaneState) -> bool {
        self.lanes
            .iter()
            .any(|other| other.key_prefix() == lane.key_prefix() && self.has_foreign_checkpoint(other))
    }

    /// Returns the lane's checkpoint, if it is a place from which the shard can be read.
    fn usable_checkpoint(&self, lane: &LaneState) -> Option<Boundary> {
        if self.has_foreign_checkpoint(lane) {
            return None;
        }
        Boundary::from_position(lane.position())
    }

    /// Returns how far a move goes: the time between the arrivals of the lane's first unread message and of
    /// the target's message. Returns `None` if that time is unknown, or 0.
    fn distance_in_time(&self, lane: &LaneState, arrival: Timestamp) -> Option<Measure> {
        let from = match lane.probe.as_ref()?.next {
            Next::Message(_, first_unread) => first_unread,
            // The application has read everything, so its position stands for the present.
            Next::Nothing => self.now,
            Next::NotReached(_) | Next::Refused(_) => return None,
        };

        // Many messages can arrive in one millisecond, so a time of 0 would not mean that the move passes no
        // message.
        let distance_ms = from.0.abs_diff(arrival.0);
        if distance_ms == 0 {
            return None;
        }
        Some(Measure::exact(distance_ms, Unit::Milliseconds))
    }

    /// Returns the destination at the boundary before a message that arrived at `arrival`.
    fn destination_before(&self, lane: &LaneState, boundary: &Boundary, arrival: Timestamp) -> Destination {
        // "After one record" and "before the next record" are the same boundary with different numbers, which
        // only the probe knows. If the wanted message is the next one anyway, a sound checkpoint stays as it
        // is.
        if let Some(probe) = &lane.probe
            && let Next::Message(next, _) = &probe.next
            && next == boundary
            && lane.position().place().is_some()
            && lane.status(self.now) == PositionStatus::Within
        {
            return Destination::new(lane.position().clone());
        }
        Destination {
            distance: self.distance_in_time(lane, arrival),
            ..Destination::new(boundary.position())
        }
    }

    /// Returns the destination after the newest record.
    /// It is never the policy `LATEST`, which would also skip all that arrives until the application starts.
    fn destination_at_end(&self, lane: &LaneState, search: &mut Search<'_>) -> Result<Destination, Problem> {
        let checkpoint = self.usable_checkpoint(lane);
        if let Some((end, arrival)) = search.end(checkpoint.as_ref(), self.now)? {
            let distance = self.distance_in_time(lane, arrival);
            return Ok(Destination { distance, ..Destination::new(end.position()) });
        }

        // No record follows the checkpoint, so the checkpoint is the end. The end of an empty shard is its
        // start.
        let position = match checkpoint {
            Some(checkpoint) => checkpoint.position(),
            None => checkpoint::trim_horizon(),
        };
        Ok(Destination::new(position))
    }

    /// Returns the destination before the first record of this time or later.
    fn destination_at_time(
        &self,
        lane: &'a LaneState,
        time: Timestamp,
        search: &mut Search<'_>,
    ) -> Result<Destination, Problem> {
        // Kinesis refuses a time in its future, and no record can have arrived since then.
        let record = if time < self.now { search.record_since(time)? } else { None };
        let mut destination = match record {
            Some(record) => self.destination_before(lane, &record.start(), record.arrival),
            None => self.destination_at_end(lane, search)?,
        };

        if lane.expired_until(self.now).is_some_and(|until| time < until) {
            destination.gap = Some(Gap::BeforeRetention);
        }

        // The application has read nothing without a lease or at `AT_TIMESTAMP`, so it skips older records.
        if matches!(lane.position(), Position::Never | Position::Policy(Start::Elsewhere, _)) {
            let mut from_start = self.new_search(lane, &lane.shard_id);
            destination.passes_unread_records = match probe(&mut from_start.cursor, None, None)?.next {
                Next::Message(_, arrival) => arrival < time,
                Next::Nothing => false,
                Next::NotReached(_) => true,
                Next::Refused(reason) => {
                    return Err(Problem::other(format!("Kinesis refuses the start of the shard: {reason}")));
                }
            };
        }
        Ok(destination)
    }

    /// Returns the destination `count` messages after the checkpoint, or before it if `count` is negative.
    fn shifted_destination(
        &self,
        lane: &LaneState,
        count: i64,
        search: &mut Search<'_>,
    ) -> Result<Destination, Problem> {
        let checkpoint = self.usable_checkpoint(lane);
        let is_at_start = matches!(lane.position(), Position::Policy(Start::Earliest, _));
        if checkpoint.is_none() && !is_at_start {
            return Err(Problem::other(format!("cannot count from {}; use a time", lane.position())));
        }

        let wanted = count.unsigned_abs();
        let shift = if count >= 0 {
            search.count_forward(checkpoint.as_ref(), wanted)?
        } else if let (Some(checkpoint), Some(stream)) = (&checkpoint, &lane.stream) {
            search.count_back(checkpoint, wanted, stream.retention_ms)?
        } else {
            // No message is before the start of the shard.
            Shift::default()
        };

        let counted = shift.messages;
        let position = shift.boundary.map_or_else(|| lane.position().clone(), |boundary| boundary.position());
        let mut destination = Destination::new(position);
        destination.distance = Some(Measure::exact(counted, Unit::Messages));
        if counted < wanted {
            let side = if count >= 0 { "after" } else { "before" };
            destination.note =
                Some(format!("the shard has only {counted} of {wanted} messages {side} the position"));
        }
        Ok(destination)
    }

    /// Returns the destination of a lane in a restore.
    fn restored_destination(
        &self,
        lane: &LaneState,
        saved: &Saved,
        search: &mut Search<'_>,
    ) -> Result<Destination, Problem> {
        let saved_lane = saved.lane(&lane.name);
        let position = match saved_lane.map(|saved_lane| &saved_lane.position) {
            // KCL must finish a shard itself, because it then creates the leases of the children.
            Some(Position::Finished) => return self.destination_at_end(lane, search),
            // The shard had no lease at the snapshot, so all its records were unread.
            Some(Position::Never) | None => checkpoint::trim_horizon(),
            Some(position) => position.clone(),
        };
        let facts = saved_lane.and_then(|saved_lane| LaneFacts::deserialize(&saved_lane.native).ok());
        let next_then = facts.and_then(|facts| facts.next_sequence_number);
        let mut destination = self.saved_destination(lane, &position, next_then.as_deref(), search)?;

        // Without a saved record to look for, only the age of the snapshot rules out that records expired.
        let goes_to_start =
            matches!(position, Position::Policy(Start::Earliest, _)) && !position.is_same(lane.position());
        let is_beyond_retention =
            lane.expired_until(self.now).is_some_and(|until| saved.time.is_none_or(|time| time < until));
        if goes_to_start && next_then.is_none() && is_beyond_retention {
            destination.gap = Some(Gap::BeforeRetention);
        }
        Ok(destination)
    }

    /// Returns the destination at a saved position, and says if KCL may not go on exactly where it would
    /// have. `next_then` is the sequence number of the first record that was unread there.
    fn saved_destination(
        &self,
        lane: &LaneState,
        saved: &Position,
        next_then: Option<&str>,
        search: &mut Search<'_>,
    ) -> Result<Destination, Problem> {
        let mut destination = Destination::new(saved.clone());
        if saved.is_same(lane.position()) {
            return Ok(destination);
        }
        if checkpoint::to_fields(saved).is_none() {
            return Err(Problem::invalid(format!("{saved} is not a checkpoint of KCL")));
        }
        let boundary = Boundary::from_position(saved);
        if boundary.is_none() {
            destination.note = Some(format!("{saved} is a policy, which KCL applies anew when it starts"));
            // Only the application knows the time of `AT_TIMESTAMP`.
            if matches!(saved, Position::Policy(Start::Elsewhere, _))
                && lane.expired_until(self.now).is_some()
            {
                destination.gap = Some(Gap::BeforeRetention);
            }
            if !matches!(saved, Position::Policy(Start::Earliest, _)) {
                return Ok(destination);
            }
        }

        let after_saved = probe(&mut search.cursor, boundary.as_ref(), None)?;
        let next_now = match after_saved.next {
            Next::Refused(reason) => {
                return Err(Problem::other(format!("Kinesis refuses the saved position: {reason}")));
            }
            Next::Message(next, arrival) => {
                destination.distance = self.distance_in_time(lane, arrival);
                Some(next.sequence)
            }
            Next::Nothing => None,
            // The reads ran out before they could show whether the next record is still there.
            Next::NotReached(_) => {
                if boundary.is_some() && after_saved.had_checkpoint != Some(true) {
                    destination.gap = Some(Gap::Possible);
                }
                return Ok(destination);
            }
        };

        // Records expire in order, so all records after an existing record exist too.
        if after_saved.had_checkpoint == Some(true) {
            return Ok(destination);
        }
        if next_then.is_some() && next_then != next_now.as_deref() {
            destination.gap = Some(Gap::Certain);
        } else if next_then.is_none() && boundary.is_some() {
            destination.gap = Some(Gap::Possible);
        }
        Ok(destination)
    }
}

fn invalid_place(text: &str) -> Problem {
    Problem::invalid(format!(
        "invalid target {text:?}: expected a sequence number, or NUMBER:SUBSEQUENCE in an aggregated record"
    ))
}

/// Returns the arrival of the message after a boundary that the user typed as `text`, and refuses a message
/// that does not exist. Shared code cannot refuse such a target, because an open shard has no end to compare
/// it with.
fn find_typed_message(
    boundary: &Boundary,
    text: &str,
    search: &mut Search<'_>,
) -> Result<Timestamp, Problem> {
    let Some(record) = search.record_at(boundary)? else {
        return Err(Problem::other(format!(
            "the target ({text}) is beyond the end, or has expired; check the number and its shard"
        )));
    };
    if record.sequence != boundary.sequence {
        return Err(Problem::other(format!(
            "there is no record {text}; the next one is {}",
            record.sequence
        )));
    }
    if boundary.done >= record.messages {
        let last = record.messages - 1;
        return Err(Problem::other(format!(
            "there is no message {text}; the last one of its record is {last}"
        )));
    }
    Ok(record.arrival)
}
