//! Moves: their targets, their plans, and the checks that all systems share.
//!
//! A *look* is one read of an address.
//! A *keeper* is a reader that milepost creates so that a system keeps the data for an undo.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_model::Timestamp;

use crate::{
    Activity, Hazard, Holes, Lane, Measure, Position, PositionStatus, Problem, Reader, Saved, SavedLane,
    Skip, SkipMethod,
};

/// Where a reader goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "a change has only one target for each reader")]
pub enum Target {
    /// At the oldest record.
    Earliest,
    /// After the newest record.
    Latest,
    /// At this record, in the system's notation.
    Place(String),
    /// This many records further on, or back if negative.
    Shift(i64),
    /// At the first record of this time or later.
    Since(Timestamp),
    /// At the positions in the text of a file, in the system's own format.
    File(String),
    /// At positions that a snapshot or a history has saved.
    Saved(Saved),
}

/// Why a plan must not be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// The kind, which tells what would remove the obstacle.
    pub kind: ObstacleKind,
    /// What is wrong, without a remedy.
    pub message: String,
}

/// The kinds of obstacles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObstacleKind {
    /// The position, or whether a program reads, is not known.
    Unknown,
    /// The target is beyond the end.
    BeyondEnd,
    /// A program reads.
    Active,
    /// The plan needs [`Consent::recreate`].
    Recreates,
    /// The plan needs [`Consent::irreversible`].
    Irreversible,
}

/// What a move does to one lane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The name of the lane.
    pub lane: String,
    /// The position before.
    pub from: Position,
    /// The position after. The next look must find a position that [`Position::is_same`].
    pub to: Position,
    /// What the reader will notice.
    pub effect: Effect,
    /// The data that the system may delete after the move, unless a keeper holds it.
    pub deletes: Option<Measure>,
}

/// What a reader will notice, with the amount if the system tells it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The reader notices nothing, and the lane is not written.
    Nothing,
    /// The reader reads records again.
    Replays(Option<Measure>),
    /// The reader never reads some records.
    Skips(Option<Measure>),
    /// The position changes, in no known direction.
    Changes,
}

impl Step {
    /// A step that deletes nothing. Its effect follows from the order of the positions, and `distance` is the
    /// amount between them.
    #[must_use]
    pub fn new(lane: &str, from: &Position, to: Position, distance: Option<Measure>) -> Self {
        let effect = match to.compare(from) {
            Some(Ordering::Equal) => Effect::Nothing,
            Some(Ordering::Less) => Effect::Replays(distance),
            Some(Ordering::Greater) => Effect::Skips(distance),
            None => Effect::Changes,
        };
        Self { lane: lane.to_owned(), from: from.clone(), to, effect, deletes: None }
    }

    /// Returns the position of the step's lane in a look after the move, and whether the step has worked.
    #[must_use]
    pub fn read_back<'a>(&self, reader: &'a Reader) -> (&'a Position, bool) {
        let position = position_in(reader, &self.lane);
        let has_failed = reader.lane(&self.lane).is_some_and(|lane| self.has_failed_in(lane));
        (position, !has_failed && position.is_same(&self.to))
    }

    /// Whether the lane shows a failure that its position alone would hide.
    fn has_failed_in(&self, lane: &Lane) -> bool {
        // A position that the system has given up still looks normal.
        if matches!(lane.standing, PositionStatus::Invalid(_)) {
            return true;
        }

        // A replay that keeps the position only brings back the records that were done out of order.
        // Such a step has worked only if the lane has no holes left.
        let replays_in_place = matches!(self.effect, Effect::Replays(_)) && self.from.is_same(&self.to);
        let has_holes = match &lane.holes {
            Holes::Impossible => false,
            Holes::Open(count) => *count > 0,
            Holes::Done(ranges) => !ranges.is_empty(),
        };
        replays_in_place && has_holes
    }
}

/// Whether a move can be taken back, given its snapshot and its keeper.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undo {
    /// After the undo, the reader gets exactly the records that it would have got without the move.
    Exact,
    /// The position comes back, but something else does not. The text says what: "3 acknowledged messages
    /// come again".
    Partial(String),
    /// The move cannot be taken back, for this reason.
    Impossible(String),
}

/// A limit on the number of readers. Keepers count towards the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Room {
    /// What the limit belongs to, such as a server or a stream.
    pub scope: String,
    /// The system's name for the limit.
    pub setting: &'static str,
    /// How many more keepers it allows.
    pub free: u64,
}

impl Room {
    /// Returns the room below a limit with this many unused places, or `None` if no keeper fits.
    ///
    /// A keeper never takes the last place, which a backup or an application may need at any moment.
    #[must_use]
    pub fn for_keepers(scope: String, setting: &'static str, unused: u64) -> Option<Self> {
        if unused <= 1 {
            return None;
        }
        Some(Self { scope, setting, free: unused - 1 })
    }
}

/// The move of one reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// A step for each lane.
    pub steps: Vec<Step>,
    /// Whether the move can be taken back.
    pub undo: Undo,
    /// Set if the move needs a keeper. The text says what the keeper costs while it exists: "it holds all WAL
    /// from 0/1BDE088 on".
    pub keeper: Option<String>,
    /// Whether the reader itself needs the keeper, because the system could delete the records that the move
    /// brings back.
    pub reader_needs_keeper: bool,
    /// The limit that the keeper counts towards, if it is known.
    pub room: Option<Room>,
    /// Set if a restore must not release the keeper of the restored positions, because that keeper may have
    /// the last copy of records. The text says when the keeper can go, and what it costs until then.
    pub keeper_stays: Option<String>,
    /// Set if the reader must be deleted and created with another configuration. The text says why, and what
    /// changes.
    pub recreates: Option<String>,
    /// Whether the undo must delete the reader and create it again, although the move itself need not.
    pub undo_recreates: bool,
    /// Whether the undo needs a keeper that the move does not make, as when it goes forward again.
    pub undo_needs_keeper: bool,
    /// Whether a restore is known to bring all of the reader's records back, even if it stops short of the
    /// saved position.
    pub restores_all: bool,
    /// The records that the move is meant to bring back, and does not, each in a sentence. The move brings
    /// back the others, and then counts as failed.
    pub unrestored: Vec<String>,
    /// What speaks against the move.
    pub hazards: Vec<Hazard>,
    /// The record, if the move is the skip of one.
    pub skip: Option<Skip>,
    /// What else the user should know.
    pub notes: Vec<String>,
}

/// The risks that the user accepts.
#[derive(Clone, Copy, Debug, Default)]
pub struct Consent {
    /// A move without an undo.
    pub irreversible: bool,
    /// See [`Plan::recreates`].
    pub recreate: bool,
}

impl Plan {
    /// A plan without a keeper or notes.
    #[must_use]
    pub const fn new(steps: Vec<Step>, undo: Undo) -> Self {
        Self {
            steps,
            undo,
            keeper: None,
            reader_needs_keeper: false,
            room: None,
            keeper_stays: None,
            recreates: None,
            undo_recreates: false,
            undo_needs_keeper: false,
            restores_all: false,
            unrestored: Vec::new(),
            hazards: Vec::new(),
            skip: None,
            notes: Vec::new(),
        }
    }

    /// Notes something that the undo does not bring back.
    pub fn limit_undo(&mut self, message: String) {
        match &mut self.undo {
            Undo::Exact => self.undo = Undo::Partial(message),
            Undo::Partial(earlier) => *earlier = format!("{earlier}; {message}"),
            // An undo that is impossible cannot get worse.
            Undo::Impossible(_) => {}
        }
    }

    /// Refuses the plans of one command if their keepers together exceed a limit on the number of readers.
    ///
    /// # Errors
    /// The first limit that is too low.
    pub fn check_room<'a>(plans: impl IntoIterator<Item = &'a Self>) -> Result<(), Problem> {
        let mut keepers_by_scope: BTreeMap<&str, (u64, &Room)> = BTreeMap::new();
        for plan in plans {
            if plan.keeper.is_some()
                && let Some(room) = &plan.room
            {
                let (count, _) = keepers_by_scope.entry(&room.scope).or_insert((0, room));
                *count += 1;
            }
        }

        for (count, Room { scope, setting, free }) in keepers_by_scope.into_values() {
            if count > *free {
                return Err(Problem::other(format!(
                    "these moves need {count} keepers, but {setting} of {scope} leaves room for {free}, because its last place stays free"
                )));
            }
        }
        Ok(())
    }

    /// The steps that write something.
    pub fn changes(&self) -> impl Iterator<Item = &Step> {
        self.steps.iter().filter(|step| step.effect != Effect::Nothing)
    }

    /// Whether the plan writes nothing.
    #[must_use]
    pub fn is_noop(&self) -> bool {
        self.changes().next().is_none()
    }

    /// Returns the plan for a move that saves no snapshot. Such a move has no undo, and therefore makes no
    /// keeper.
    #[must_use]
    pub fn without_snapshot(self) -> Self {
        Self { undo: Undo::Impossible("--no-snapshot saves nothing for it".to_owned()), keeper: None, ..self }
    }

    /// Returns a problem if the move does not bring all its records back: the system has deleted some of
    /// them, or a restore stops short of a saved position.
    #[must_use]
    pub fn shortfall(&self, target: &Target) -> Option<Problem> {
        if let [first, others @ ..] = &self.unrestored[..] {
            let more = if others.is_empty() {
                String::new()
            } else {
                format!(" (and {} more like this)", others.len())
            };
            return Some(Problem::other(format!("{first}{more}")));
        }

        let Target::Saved(saved) = target else { return None };
        if self.restores_all {
            return None;
        }

        for step in &self.steps {
            let Some(saved_lane) = saved.lane(&step.lane) else { continue };
            let wanted = &saved_lane.position;
            if step.to.compare(wanted) == Some(Ordering::Greater) {
                return Some(Problem::other(format!(
                    "{} cannot go back to the saved position ({wanted}), only to {}; any records in between are gone",
                    step.lane, step.to
                )));
            }
        }
        None
    }

    /// Refuses a plan that is wrong in any system, even if the system would accept it.
    ///
    /// # Errors
    /// The first reason.
    pub fn check(&self, reader: &Reader, consent: Consent) -> Result<(), Obstacle> {
        let refuse = |kind, message| Err(Obstacle { kind, message });
        // A plan that writes nothing can do no harm, even while a program reads.
        if self.is_noop() {
            return Ok(());
        }

        for step in self.changes() {
            if let Position::Unknown(why) = &step.from {
                return refuse(
                    ObstacleKind::Unknown,
                    format!("the position in {} is unknown, so it cannot be saved: {why}", step.lane),
                );
            }
            if let Some(to) = step.to.place()
                && let Some(lane) = reader.lane(&step.lane)
                && let Some(end) = lane.end.get()
                && to.compare(end) == Some(Ordering::Greater)
            {
                return refuse(
                    ObstacleKind::BeyondEnd,
                    format!(
                        "the target ({to}) is beyond the end of {} ({end}), so records that arrive later would be skipped",
                        step.lane
                    ),
                );
            }
        }

        // A request that closes the first open message names that message, so it is safe while a program
        // reads.
        let needs_idle_reader = self.skip_method() != Some(SkipMethod::CloseFirst);
        if needs_idle_reader {
            match &reader.activity {
                Activity::Active(who) => return refuse(ObstacleKind::Active, who.clone()),
                Activity::Unknown(why) => {
                    return refuse(
                        ObstacleKind::Unknown,
                        format!("cannot tell whether a program reads it: {why}"),
                    );
                }
                Activity::Idle | Activity::SeemsIdle | Activity::Absent => {}
            }
        }

        if let Some(why) = &self.recreates
            && !consent.recreate
        {
            return refuse(ObstacleKind::Recreates, why.clone());
        }
        if let Undo::Impossible(why) = &self.undo
            && !consent.irreversible
        {
            return refuse(ObstacleKind::Irreversible, format!("this move cannot be undone: {why}"));
        }
        Ok(())
    }

    /// Returns the positions that the plan writes, so that a restore of them can finish an interrupted move.
    #[must_use]
    pub fn targets(&self, reader: &Reader) -> Saved {
        let lanes = self.changes().map(|step| SavedLane {
            name: step.lane.clone(),
            source: reader.lane(&step.lane).and_then(|lane| lane.source.clone()),
            position: step.to.clone(),
            done: Vec::new(),
            native: serde_json::Value::Null,
        });
        Saved { lanes: lanes.collect(), is_partial: true, ..Saved::from_reader(reader) }
    }

    /// Returns the first step whose lane has changed since the plan was made. `reader` is from a look just
    /// before the move.
    #[must_use]
    pub fn outdated_by(&self, reader: &Reader) -> Option<&Step> {
        self.changes().find(|step| self.is_outdated(step, reader))
    }

    /// Whether the lane of a step is no longer as it was when the plan was made.
    fn is_outdated(&self, step: &Step, reader: &Reader) -> bool {
        if !position_in(reader, &step.lane).is_same(&step.from) {
            return true;
        }

        // The skip of a later message leaves the position alone, so such a plan also rests on the number of
        // open messages.
        let Some(SkipMethod::CloseLater { open }) = self.skip_method() else { return false };
        reader.lane(&step.lane).is_some_and(|lane| lane.holes != Holes::Open(open))
    }

    /// Returns how the plan skips a record, or `None` if the plan is no skip.
    #[must_use]
    pub fn skip_method(&self) -> Option<SkipMethod> {
        self.skip.as_ref().map(|skip| skip.method)
    }

    /// Returns the position of a step's lane in a look after the move, and whether the step has worked.
    /// Unlike [`Step::read_back`], it also judges the skip of a record, which need not end at the step's
    /// target.
    #[must_use]
    pub fn read_back<'a>(&self, step: &Step, reader: &'a Reader) -> (&'a Position, bool) {
        if let Some(method) = self.skip_method()
            && let Some(lane) = reader.lane(&step.lane)
        {
            return (&lane.position, skip_has_worked(method, step, lane));
        }
        step.read_back(reader)
    }
}

impl Target {
    /// Refuses saved positions that are unknown, or belong to other data than the reader has now.
    ///
    /// # Errors
    /// The first such lane.
    pub fn check(&self, reader: &Reader) -> Result<(), Problem> {
        let Self::Saved(saved) = self else { return Ok(()) };
        for saved_lane in &saved.lanes {
            let name = &saved_lane.name;
            if let Some(old) = &saved_lane.source
                && let Some(lane) = reader.lane(name)
                && let Some(new) = &lane.source
                && old != new
            {
                return Err(Problem::other(format!(
                    "{name} was replaced since the position was saved ({old} then, {new} now), so the position would mean other records; choose a new one"
                )));
            }
            if let Position::Unknown(why) = &saved_lane.position {
                return Err(Problem::other(format!("the saved position in {name} is unknown: {why}")));
            }
        }
        Ok(())
    }
}

/// Whether a lane, as read after a skip, shows that the record was skipped.
fn skip_has_worked(method: SkipMethod, step: &Step, lane: &Lane) -> bool {
    match method {
        SkipMethod::Move => lane.position.is_same(&step.to),
        // A program may read on meanwhile, so the position can be beyond the target.
        SkipMethod::CloseFirst => lane.position.compare(&step.to).is_some_and(Ordering::is_ge),
        // The position stays, so only the number of open messages shows the skip.
        SkipMethod::CloseLater { open } => matches!(lane.holes, Holes::Open(open_now) if open_now < open),
    }
}

/// Returns the reader's position in a lane, which is [`Position::Never`] if the reader lacks the lane.
fn position_in<'a>(reader: &'a Reader, lane: &str) -> &'a Position {
    reader.lane(lane).map_or(&Position::Never, |lane| &lane.position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::testing::{at, reader};

    fn to(next: u64) -> Plan {
        Plan::new(vec![Step::new("lane", &at(5), at(next), None)], Undo::Exact)
    }

    fn refusal(plan: &Plan, reader: &Reader) -> String {
        plan.check(reader, Consent::default()).unwrap_err().message
    }

    #[test]
    fn a_target_beyond_the_end_is_refused() {
        assert_eq!(to(10).check(&reader(), Consent::default()), Ok(()));
        assert!(refusal(&to(11), &reader()).contains("beyond the end"));
    }

    #[test]
    fn a_reader_that_may_be_active_is_not_moved() {
        for activity in [Activity::Active("x reads".to_owned()), Activity::Unknown("no right".to_owned())] {
            let busy = Reader { activity, ..reader() };
            assert!(to(1).check(&busy, Consent { irreversible: true, recreate: true }).is_err());
            assert_eq!(to(5).check(&busy, Consent::default()), Ok(()));
        }
    }

    #[test]
    fn each_risk_needs_its_own_consent() {
        let unkept = to(7).without_snapshot();
        assert_eq!(unkept.check(&reader(), Consent::default()).unwrap_err().kind, ObstacleKind::Irreversible);
        assert_eq!(unkept.check(&reader(), Consent { irreversible: true, recreate: false }), Ok(()));
        let recreating = Plan { recreates: Some(String::new()), ..to(7) };
        assert!(recreating.check(&reader(), Consent { irreversible: true, recreate: false }).is_err());
    }

    #[test]
    fn the_keepers_of_one_command_share_a_limit() {
        let on = |scope: &str| Plan {
            keeper: Some(String::new()),
            room: Some(Room { scope: scope.to_owned(), setting: "max", free: 1 }),
            ..to(7)
        };
        assert_eq!(Plan::check_room(&[on("a"), on("b"), on("a").without_snapshot()]), Ok(()));
        let refusal = Plan::check_room(&[on("a"), on("b"), on("b")]).unwrap_err();
        assert!(refusal.message.contains("need 2 keepers, but max of b leaves room for 1"), "{refusal}");
    }

    #[test]
    fn a_restore_that_stops_short_is_a_problem() {
        let target = Target::Saved(Saved::from_reader(&reader()));
        assert_eq!(to(5).shortfall(&target), None);
        assert!(to(7).shortfall(&target).unwrap().message.contains("are gone"));
        assert_eq!(to(7).shortfall(&Target::Latest), None);
    }

    #[test]
    fn a_position_is_not_restored_into_other_data() {
        let (mut then, mut now) = (reader(), reader());
        (then.lanes[0].source, now.lanes[0].source) = (Some("a".to_owned()), Some("b".to_owned()));
        let target = Target::Saved(Saved::from_reader(&then));
        assert_eq!(target.check(&then), Ok(()));
        assert!(target.check(&now).unwrap_err().message.contains("was replaced"));
    }

    #[test]
    fn a_step_that_only_replays_ranges_has_not_landed_while_they_are_done() {
        let (step, mut later) = (Step { effect: Effect::Replays(None), ..to(5).steps.remove(0) }, reader());
        assert!(step.read_back(&later).1);
        for holes in [Holes::Done(vec!["7".to_owned()]), Holes::Open(1)] {
            later.lanes[0].holes = holes;
            assert!(!step.read_back(&later).1);
        }
    }

    #[test]
    fn a_later_look_shows_whether_a_plan_is_outdated_or_done() {
        let (plan, mut later) = (to(7), reader());
        assert!(plan.outdated_by(&later).is_none() && !plan.steps[0].read_back(&later).1);
        later.lanes[0].position = at(7);
        assert!(plan.outdated_by(&later).is_some() && plan.steps[0].read_back(&later).1);
    }
}
