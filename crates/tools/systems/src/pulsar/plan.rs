//! Plans the move of a subscription from a target and the ledgers of its topic.
//!
//! Pulsar accepts any place and silently goes to the next entry that exists, so each target is looked up here
//! first.
//!
//! A reset forgets the acknowledgements after the position, so a partly acknowledged batch comes again in
//! full.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Effect, Hazard, HazardKind, Holes, Lane, Measure, Plan, Position, Problem, Reader, SavedLane,
    Step, Target, Undo, Unit,
};
use serde::Deserialize as _;

use super::ledgers::{Boundary, Ledgers};
use super::readers::{LaneFacts, ReaderFacts, Topic};
use super::{keepers, limits};

/// Plans a move. For a [`Target::Since`], `first_since` has the first entry of that time or later in each
/// lane that has entries.
pub(super) fn plan(
    reader: &Reader,
    target: &Target,
    topic: &Topic,
    first_since: &BTreeMap<String, Boundary>,
    now: Timestamp,
) -> Result<Plan, Problem> {
    let lanes = lanes_to_move(reader, target, topic)?;
    let mut plan = Plan::new(Vec::new(), Undo::Exact);
    let mut forgotten_acknowledgements = 0;
    let mut lanes_without_older_entry = Vec::new();

    for lane in &lanes {
        let ledgers = topic.ledgers(&lane.name)?;
        let mut planner = LanePlanner { lane, ledgers, notes: &mut plan.notes };
        let end = planner.end_index();
        let mut step = match target {
            Target::Earliest => planner.step_to(0),
            Target::Latest => planner.step_to(end),
            Target::Since(_) => {
                let first = first_since.get(&lane.name).map_or(end, |first| ledgers.index(*first));
                if first == 0 {
                    lanes_without_older_entry.push(lane.name.as_str());
                }
                planner.step_to_time(first.min(end))
            }
            Target::Shift(count) => planner.step_by(*count)?,
            Target::Place(text) => planner.step_to_typed_place(text, lanes.len(), topic)?,
            Target::Saved(saved) => planner.step_to_saved(saved.lane(&lane.name))?,
            Target::File(_) => {
                return Err(Problem::invalid("Pulsar has no file of positions; restore a snapshot instead"));
            }
        };

        if step.effect != Effect::Nothing {
            forgotten_acknowledgements += planner.acknowledged_between(0, u64::MAX);
        }
        if topic.retains_all() {
            step.deletes = None;
        }
        plan.steps.push(step);
    }

    limit_undo_of_batches(&mut plan, topic);
    if forgotten_acknowledgements > 0 {
        plan.limit_undo(format!(
            "a reset forgets acknowledgements after the position: {}",
            come_again(forgotten_acknowledgements)
        ));
    }
    keepers::add_keeper(&mut plan, topic);
    keepers::add_undo_limits(&mut plan, topic);
    let goes_back = plan.changes().any(|step| matches!(step.effect, Effect::Replays(_)));
    plan.undo_needs_keeper = goes_back && !topic.retains_all();
    add_notes(&mut plan, reader, target, topic);
    limits::check_compaction(&mut plan, topic);

    if let Target::Since(time) = target
        && let Some(lane) =
            lanes_without_older_entry.iter().find(|lane| topic.may_have_deleted(lane, *time, now))
    {
        plan.hazards.push(Hazard::new(
            HazardKind::UncheckedRewind,
            format!("Pulsar may have deleted entries of that time or later in {lane}"),
            "if the remaining entries are enough, go on, or use earliest",
        ));
    }
    if let [first, others @ ..] = &lanes_without_older_entry[..] {
        let more =
            if others.is_empty() { String::new() } else { format!(" and {} more partitions", others.len()) };
        plan.notes.push(format!(
            "no entry in {first}{more} is older than that time, so the subscription goes to the oldest one; Pulsar may have deleted entries of that time or later"
        ));
    }
    Ok(plan)
}

/// Limits the undo of a move that leaves a backlog's position. The admin interface does not show which
/// messages of a batch are acknowledged, so any open entry may have some.
pub(super) fn limit_undo_of_batches(plan: &mut Plan, topic: &Topic) {
    let has_backlog = |step: &Step| {
        let Ok(ledgers) = topic.ledgers(&step.lane) else { return false };
        Boundary::from_position(&step.from).is_some_and(|from| ledgers.index(from) < ledgers.entry_count())
    };
    if plan.changes().any(has_backlog) {
        plan.limit_undo("a partly acknowledged batch comes again in full".to_owned());
    }
}

/// Whether a step promises entries that the subscription would not get otherwise. A new cursor does so, even
/// if it passes older entries.
pub(super) fn brings_entries_back(step: &Step) -> bool {
    step.from == Position::Never || matches!(step.effect, Effect::Replays(_) | Effect::Changes)
}

/// Adds to a plan what the TTL, replication and the creation of cursors mean for the move and its undo.
pub(super) fn add_notes(plan: &mut Plan, reader: &Reader, target: &Target, topic: &Topic) {
    // The TTL can take away again the entries that a move brings back.
    if *target != Target::Latest && plan.changes().any(brings_entries_back) {
        match topic.policies.as_ref().map(|policies| policies.message_ttl_seconds) {
            Ok(Some(seconds)) => plan.notes.push(format!(
                "messageTTL skips each entry once it is older than {seconds}s, also after this move"
            )),
            Ok(None) => {}
            Err(problem) => plan.hazards.push(Hazard::new(
                HazardKind::UncheckedRewind,
                format!(
                    "the topic's policies are unknown, so a TTL or a backlog quota can drop the entries again, and a quota can stop the producers: {problem}"
                ),
                "use a role that may read the policies, or check messageTTL and the quotas yourself",
            )),
        }
    }

    if reader.native.get::<ReaderFacts>().is_some_and(|facts| facts.is_replicated) {
        plan.limit_undo(
            "the subscription is replicated, and the undo moves it only in this cluster".to_owned(),
        );
    }

    if plan.changes().any(|step| step.from == Position::Never) {
        plan.limit_undo("a cursor that milepost creates stays".to_owned());
    }

    if let (Activity::Absent, Target::Saved(saved)) = (&reader.activity, target) {
        let has_properties =
            ReaderFacts::deserialize(&saved.native).is_ok_and(|facts| facts.properties.is_some());
        let properties = if has_properties {
            "with its saved properties"
        } else {
            "without properties, because none were saved"
        };
        plan.notes.push(format!("the subscription does not exist; milepost creates it {properties}"));
    }
}

/// Returns the reader's lanes. For the restore of a deleted subscription, it returns the saved lanes and all
/// other partitions, without positions.
fn lanes_to_move(reader: &Reader, target: &Target, topic: &Topic) -> Result<Vec<Lane>, Problem> {
    let (Activity::Absent, Target::Saved(saved)) = (&reader.activity, target) else {
        return Ok(reader.lanes.clone());
    };

    let mut lanes = Vec::new();
    for saved_lane in &saved.lanes {
        let partition = topic.readable_partitions().find(|(name, _)| *name == saved_lane.name);
        let source = partition.and_then(|(_, partition)| partition.source.clone());
        lanes.push(Lane { source, ..Lane::new(&saved_lane.name, Position::Never) });
    }

    // In a partition without a cursor, the consumer would begin at its initial position, by default the end.
    if let Some(problem) = topic.partition_problems().next() {
        return Err(problem.clone());
    }
    for (name, _) in topic.readable_partitions().filter(|(name, _)| saved.lane(name).is_none()) {
        lanes.push(Lane::new(name, Position::Never));
    }

    // An absent reader has no lanes, so only now can the check tell whether the topic was replaced since the
    // snapshot.
    let to_create = Reader { lanes, ..reader.clone() };
    target.check(&to_create)?;
    Ok(to_create.lanes)
}

const fn entries(count: u64) -> Measure {
    Measure::exact(count, Unit::Entries)
}

/// Returns words such as "3 entries come again".
pub(super) fn come_again(count: u64) -> String {
    let verb = if count == 1 { "comes" } else { "come" };
    format!("{} {verb} again", entries(count))
}

/// Plans the step of one lane. It counts in the indexes of [`Ledgers`]: the number of existing entries before
/// a place.
struct LanePlanner<'a> {
    lane: &'a Lane,
    ledgers: &'a Ledgers,
    /// The notes of the whole plan.
    notes: &'a mut Vec<String>,
}

impl LanePlanner<'_> {
    /// Returns the index of the cursor, or `None` if the lane has no place.
    fn position_index(&self) -> Option<u64> {
        let cursor = Boundary::from_position(&self.lane.position)?;
        Some(self.ledgers.index(cursor))
    }

    /// Returns the index of the end that the user saw, so that a move does not skip the entries that came
    /// since.
    fn end_index(&self) -> u64 {
        match self.lane.end.get().and_then(Boundary::from_place) {
            Some(end) => self.ledgers.index(end),
            None => self.ledgers.entry_count(),
        }
    }

    /// Returns how many entries between two indexes are acknowledged, although they are after the position.
    fn acknowledged_between(&self, from: u64, to: u64) -> u64 {
        match &self.lane.holes {
            Holes::Done(ranges) => self.ledgers.count_acknowledged(ranges, from, to),
            Holes::Impossible | Holes::Open(_) => 0,
        }
    }

    fn stay(&self) -> Step {
        Step::new(&self.lane.name, &self.lane.position, self.lane.position.clone(), None)
    }

    /// Plans a reset to an index, and counts the entries that it skips or repeats.
    fn step_to(&mut self, to: u64) -> Step {
        let Lane { name, position, .. } = self.lane;
        let step = Step::new(name, position, Position::At(self.ledgers.place(to)), None);
        let Some(from) = self.position_index() else { return step };

        // A reset forgets all acknowledgements after the position, so every entry from the target on is
        // delivered.
        let acknowledged_after_target = self.acknowledged_between(to, u64::MAX);
        if to > from {
            if acknowledged_after_target > 0 {
                let repeated = come_again(acknowledged_after_target);
                self.notes.push(format!("{name} has acknowledgements after the target: {repeated}"));
            }
            let passed = to - from;
            let skipped = passed.saturating_sub(self.acknowledged_between(from, to));
            return Step {
                effect: Effect::Skips(Some(entries(skipped))),
                deletes: Some(entries(passed)),
                ..step
            };
        }

        let repeated = from - to + acknowledged_after_target;
        if repeated == 0 {
            return self.stay();
        }
        Step { effect: Effect::Replays(Some(entries(repeated))), ..step }
    }

    /// Plans a move to the first entry of a time, which has the index `to`.
    fn step_to_time(&mut self, to: u64) -> Step {
        // The subscription has read nothing in a partition without a cursor, so it skips all older entries.
        if self.lane.position == Position::Never && to > 0 {
            return Step { effect: Effect::Skips(Some(entries(to))), ..self.step_to(to) };
        }

        // With acknowledged entries after it, the time is meant as a rewind. A cursor there would drop the
        // open entries before it, such as scheduled ones.
        if let Some(from) = self.position_index()
            && to > from
            && self.acknowledged_between(to, u64::MAX) > 0
        {
            self.notes.push(format!(
                "{} has open entries before that time, so the position stays, and all later entries come again",
                self.lane.name
            ));
            return self.step_to(from);
        }
        self.step_to(to)
    }

    /// Plans a move by a number of entries, which stops at the start and at the end.
    fn step_by(&mut self, count: i64) -> Result<Step, Problem> {
        let name = &self.lane.name;
        let from = self.position_index().ok_or_else(|| {
            Problem::other(format!(
                "the subscription has no position in {name} to count from; use earliest or latest"
            ))
        })?;

        let furthest = self.end_index().max(from);
        let to = from.saturating_add_signed(count).min(furthest);
        let distance = to.abs_diff(from);
        if distance < count.unsigned_abs() {
            let side = if count < 0 { "before" } else { "after" };
            self.notes.push(format!("{name} has only {} {side} the position", entries(distance)));
        }
        Ok(self.step_to(to))
    }

    /// Plans a move to the `LEDGER:ENTRY` that the user typed. `lane_count` is the number of lanes in the
    /// whole move.
    fn step_to_typed_place(&mut self, text: &str, lane_count: usize, topic: &Topic) -> Result<Step, Problem> {
        let Lane { name, position, .. } = self.lane;
        let wanted = Boundary::before(text).ok_or_else(|| {
            Problem::invalid(format!(
                "invalid target {text:?}: expected LEDGER:ENTRY of the next entry, such as 3:1"
            ))
        })?;

        // No two partitions share a ledger, so the place belongs to at most one partition.
        let owner = topic
            .readable_partitions()
            .find(|(_, partition)| partition.ledgers.contains(wanted))
            .map(|(owner, _)| owner);
        if lane_count > 1 || owner.is_some_and(|owner| owner != name) {
            let lane = owner.unwrap_or("PARTITION");
            return Err(Problem::invalid(format!("{text} is a place in one partition; use --lane {lane}")));
        }
        if owner.is_some() {
            return Ok(self.step_to(self.ledgers.index(wanted)));
        }

        // The place does not exist. Beyond the end, `Plan::check` refuses the step with the words that all
        // systems share.
        let end = self.ledgers.boundary(u64::MAX);
        if wanted > end {
            return Ok(Step::new(name, position, Position::At(wanted.place()), None));
        }
        let oldest = self.ledgers.boundary(0);
        if wanted < oldest {
            return Err(Problem::other(format!(
                "{text} is before the oldest entry of {name} ({oldest}), where Pulsar would go instead; use earliest"
            )));
        }
        let next = self.ledgers.boundary(self.ledgers.index(wanted));
        Err(Problem::other(format!("{name} has no entry {text}; the next one is {next}")))
    }

    /// Plans the move back to a saved position.
    fn step_to_saved(&mut self, saved: Option<&SavedLane>) -> Result<Step, Problem> {
        let Lane { name, position, holes, .. } = self.lane;
        let Some(saved @ SavedLane { position: Position::At(place), .. }) = saved else {
            // The partition or its cursor is newer than the snapshot, so all its entries were unread then.
            let step = self.step_to(0);
            if step.effect != Effect::Nothing {
                self.notes.push(format!("{name} has no saved position, so it goes to its oldest entry"));
            }
            return Ok(step);
        };

        let is_at_saved_place = position.is_same(&saved.position);
        let has_saved_holes = matches!(holes, Holes::Done(ranges) if *ranges == saved.done);
        if is_at_saved_place && has_saved_holes {
            return Ok(self.stay());
        }

        let wanted = Boundary::from_place(place)
            .ok_or_else(|| Problem::invalid(format!("the saved position {place} is not one of Pulsar")))?;
        let to = self.ledgers.index(wanted);

        // A place between two ledgers has two names, and it still exists if either of them does.
        let exists = is_at_saved_place
            || self.ledgers.contains(wanted)
            || self.ledgers.place(to).compare(place) == Some(Ordering::Equal);
        if !exists {
            let oldest = self.ledgers.boundary(0);
            if wanted > oldest {
                return Err(Problem::other(format!(
                    "the saved position ({place}) is not in the ledgers of {name}; choose a new one"
                )));
            }

            // Pulsar has deleted the ledger of the saved place. A place at the end of that ledger has lost
            // nothing, but the remaining ledgers cannot show that. Only a saved backlog shows that entries
            // are gone.
            let had_backlog =
                LaneFacts::deserialize(&saved.native).is_ok_and(|facts| facts.backlog_entries > 0);
            let gone = if had_backlog { "the entries" } else { "any entries" };
            let message = format!(
                "Pulsar has deleted {gone} of {name} between the saved position ({place}) and {oldest}"
            );
            // A known loss is refused only if the cursor exists. A deleted subscription is created at the
            // oldest entry, with a note.
            if had_backlog && *position != Position::Never {
                return Err(Problem::other(format!("{message}; use earliest to go on with what is left")));
            }
            self.notes.push(format!("{message}, so the subscription goes on there"));
        }

        let step = self.step_to(to);
        // The admin interface cannot set acknowledged ranges.
        let repeated = self.ledgers.count_acknowledged(&saved.done, to, u64::MAX);
        if repeated > 0 {
            self.notes.push(format!(
                "the saved acknowledgements of {name} cannot be set: {}",
                come_again(repeated)
            ));
        }
        Ok(step)
    }
}
