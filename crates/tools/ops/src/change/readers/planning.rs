//! Reads each reader, and plans its move.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo. A *pipeline* is the addresses that a command names, with the settings that reach them.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use milepost_kafka_admin::counted;
use milepost_positions::{
    Activity, Adapter, Address, Cause, Effect, Effort, Plan, Position, Problem, Reader, Saved, Target, Undo,
    keeper,
};
use milepost_systems::Workers;

use super::reader_move::{Move, only_reader};
use super::{READERS_AT_ONCE, ReaderChange, warnings};
use crate::addresses::check_one;
use crate::change::words::only_back_note;
use crate::change::{Options, keepers};
use crate::log::{State, Subject};
use crate::pipeline::{Pipeline, run_until_stopped};
use crate::select::Lanes;
use crate::{Error, Session};

/// How the readers of a change were chosen. A reader that milepost can only read is an error if the user has
/// named it, and is skipped otherwise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::change) enum Choice {
    Named,
    InSnapshot,
    /// By filters. Each reader has some of the chosen lanes, but need not have all.
    Filtered,
}

impl ReaderChange {
    fn without_moves(pipeline: &Pipeline, options: &Options) -> Self {
        Self { pipeline: pipeline.clone(), options: options.clone(), moves: Vec::new(), problems: None }
    }

    /// Takes a planned move into the change, and reports what speaks against it.
    fn add(&mut self, mut planned: Move) {
        if self.options.no_snapshot {
            planned.plan = planned.plan.without_snapshot();
        }
        for remark in warnings::for_plan(&planned.reader.address, &planned.plan) {
            self.pipeline.session.warn(remark);
        }
        self.moves.push(planned);
    }

    /// Plans the move of each reader to its target.
    pub(in crate::change) fn plan(
        pipeline: &Pipeline,
        options: &Options,
        mut wanted: Vec<(Address, Target)>,
        choice: Choice,
    ) -> Result<Self, Error> {
        let session = &pipeline.session;
        let mut change = Self::without_moves(pipeline, options);
        add_skip_targets(session, &mut wanted);

        for (address, _) in &wanted {
            check_movable(address)?;
        }
        let plans = Workers::new(READERS_AT_ONCE).try_map(wanted, |(address, target)| {
            let planned =
                plan_reader(pipeline, options, &address, target, choice, |adapter, reader, target| {
                    adapter.plan(reader, target)
                })?;
            if session.stop.is_set() {
                return Err(Error::Stopped);
            }
            Ok(planned.map_err(|problem| problem.about(address)))
        })?;

        let mut problems = Vec::new();
        for planned in plans {
            match planned {
                Ok(planned) => change.add(planned),
                Err(problem) => problems.push(problem),
            }
        }

        // Read-only readers that the user has not named must not prevent moving the others.
        if choice != Choice::Named && !change.moves.is_empty() {
            for problem in problems.extract_if(.., |problem| problem.cause == Cause::ReadOnly) {
                session.note(&format!("skipped {problem}"));
            }
            if choice == Choice::InSnapshot && !problems.is_empty() {
                session.note("to restore only some readers, name their addresses after the snapshot");
            }
        }
        session.fail(problems)?;
        Ok(change)
    }

    /// Plans the skip of one message of the pipeline's reader.
    pub(in crate::change) fn plan_skip(
        pipeline: &Pipeline,
        options: &Options,
        offset: Option<String>,
    ) -> Result<Self, Error> {
        let address = &pipeline.addresses[0];
        check_movable(address)?;
        let mut change = Self::without_moves(pipeline, options);
        // `Target::Shift(1)` only stands for the skip in the checks and the output. The adapter plans the
        // real step.
        let mut planned = plan_reader(
            pipeline,
            options,
            address,
            Target::Shift(1),
            Choice::Named,
            move |adapter, reader, _| adapter.plan_skip(reader, offset.as_deref()),
        )?
        .map_err(|problem| problem.about(address))?;

        // The undo must leave the other lanes alone.
        if planned.reader.lanes.len() > 1 {
            planned.is_partial = true;
        }
        planned.reader.lanes.retain(|lane| planned.plan.steps.iter().any(|step| step.lane == lane.name));

        if planned.plan.changes().any(|step| step.deletes.is_some()) {
            let limit =
                "the system may delete the message, and the undo then says how to publish its saved copy";
            planned.plan.limit_undo(limit.to_owned());
        }
        change.add(planned);
        Ok(change)
    }

    /// Plans a change of the pipeline's reader that no target describes, such as a copy or a deletion.
    /// `plan_lanes` makes the plan.
    pub(in crate::change) fn plan_with(
        pipeline: &Pipeline,
        options: &Options,
        plan_lanes: impl Fn(&mut dyn Adapter, &Reader) -> Result<Plan, Problem> + Send + 'static,
    ) -> Result<Self, Error> {
        let address = &pipeline.addresses[0];
        check_movable(address)?;
        let mut change = Self::without_moves(pipeline, options);
        // An empty file stands in for the target, because with a file, too, only the steps say where each
        // lane goes.
        let target = Target::File(String::new());
        let planned =
            plan_reader(pipeline, options, address, target, Choice::Named, move |adapter, reader, _| {
                plan_lanes(adapter, reader)
            })?
            .map_err(|problem| problem.about(address))?;
        change.add(planned);
        Ok(change)
    }
}

/// Reads a reader, and plans its move with `plan_lanes`. The outer error ends the whole
/// change, and the inner problem concerns only this reader.
fn plan_reader(
    pipeline: &Pipeline,
    options: &Options,
    address: &Address,
    mut target: Target,
    choice: Choice,
    plan_lanes: impl Fn(&mut dyn Adapter, &Reader, &Target) -> Result<Plan, Problem> + Send + 'static,
) -> Result<Result<Move, Problem>, Error> {
    let stop = &pipeline.session.stop;
    let mut adapter = pipeline.open(address).map_err(|problem| problem.about(address))?;
    let (listing, mut adapter) =
        run_until_stopped(stop, move || (adapter.read(Effort::BeforeMove), adapter))?;
    let mut reader = match only_reader(listing, address) {
        Ok(reader) => reader,
        Err(problem) => return Ok(Err(problem)),
    };
    let mut is_partial = keep_chosen_lanes(&mut reader, &mut target, options.lanes(), choice)?;

    let only_back = options.only_back;
    run_until_stopped(stop, move || {
        target.check(&reader)?;
        let mut plan = plan_lanes(&mut *adapter, &reader, &target)?;
        // Only a first plan shows which lanes would skip records. The real one is then made without them.
        if only_back {
            let lane_count = reader.lanes.len();
            plan = without_skips(&mut reader, &target, plan, |reader, target| {
                plan_lanes(&mut *adapter, reader, target)
            })?;
            if reader.lanes.len() < lane_count {
                is_partial = true;
            }
        }
        Ok(Move { adapter, reader, is_partial, target, plan, keeper: None, results: BTreeMap::new() })
    })
}

/// Tells each restore that has a keeper how far its move has skipped, if the log of operations has that move.
fn add_skip_targets(session: &Session, wanted: &mut [(Address, Target)]) {
    let mut restores = Vec::new();
    for (_, target) in wanted {
        if let Target::Saved(saved) = target {
            restores.push(saved);
        }
    }

    let log = keepers::read_log(session, restores.iter().filter_map(|saved| saved.keeper.as_deref()));
    for saved in restores {
        let Some(keeper) = &saved.keeper else { continue };
        let Some((operation, moved)) = keepers::find_move(&log, keeper) else { continue };
        saved.skipped_to =
            moved.lanes.iter().filter_map(|lane| Some((lane.lane.clone(), lane.skips_to.clone()?))).collect();

        let later = log.operations.iter().filter(|later| later.time_ms > operation.time_ms);
        for subject in later.flat_map(|later| &later.subjects) {
            if subject.name == moved.name && subject.state != State::Unchanged {
                lower_skip_targets(saved, subject);
            }
        }
    }
}

/// Takes a later move into account that has skipped only a part of the same records. A reader beyond its
/// target may have got there without these records.
fn lower_skip_targets(saved: &mut Saved, later: &Subject) {
    for lane in &later.lanes {
        let Some(target) = &lane.skips_to else { continue };
        let Some(restored) = saved.lane(&lane.lane) else { continue };
        if target.compare(&restored.position) != Some(Ordering::Greater) {
            continue;
        }
        if let Some(nearest) = saved.skipped_to.get_mut(&lane.lane)
            && target.compare(nearest) == Some(Ordering::Less)
        {
            nearest.clone_from(target);
        }
    }
}

/// Makes a plan again if it may skip records. A lane without a position goes to its oldest record, and any
/// other lane that may skip is removed from the reader.
fn without_skips(
    reader: &mut Reader,
    target: &Target,
    first_plan: Plan,
    mut plan_lanes: impl FnMut(&Reader, &Target) -> Result<Plan, Problem>,
) -> Result<Plan, Problem> {
    let mut going_back = Reader { lanes: Vec::new(), ..reader.clone() };
    let mut going_to_oldest = going_back.clone();
    let mut left_alone = Vec::new();
    for step in &first_plan.steps {
        let Some(lane) = reader.lane(&step.lane).cloned() else { continue };
        match (&step.from, target) {
            // Left without a position, the reader would begin where its own settings say, which is often the
            // end.
            (Position::Never, Target::Since(_) | Target::Place(_)) => going_to_oldest.lanes.push(lane),
            (Position::Never, Target::Latest) => left_alone.push(lane.name),
            (Position::Never, _) => going_back.lanes.push(lane),
            _ => match step.effect {
                // `Effect::Changes` is a move in an unknown direction, which may be forward.
                Effect::Skips(_) | Effect::Changes => left_alone.push(lane.name),
                Effect::Nothing | Effect::Replays(_) => going_back.lanes.push(lane),
            },
        }
    }
    if left_alone.is_empty() && going_to_oldest.lanes.is_empty() {
        return Ok(first_plan);
    }

    let mut plan = Plan::new(Vec::new(), Undo::Exact);
    if !going_back.lanes.is_empty() {
        plan = plan_lanes(&going_back, target)?;
    }
    if !going_to_oldest.lanes.is_empty() {
        add_first_positions(&mut plan, plan_lanes(&going_to_oldest, &Target::Earliest)?);
    }
    if !left_alone.is_empty() {
        reader.lanes.retain(|lane| !left_alone.contains(&lane.name));
        plan.notes.push(only_back_note(left_alone.len(), "lane"));
    }
    Ok(plan)
}

/// Adds to a plan a second one, which takes lanes without a position to their oldest records. The second plan
/// passes no record, so it has no keeper.
fn add_first_positions(plan: &mut Plan, first_positions: Plan) {
    plan.notes.push(format!(
        "the reader has no position in {}, and goes to the oldest record there, so that it skips nothing",
        counted(first_positions.steps.len(), "lane")
    ));
    plan.steps.extend(first_positions.steps);

    match first_positions.undo {
        Undo::Exact => {}
        Undo::Partial(limit) => plan.limit_undo(limit),
        Undo::Impossible(why) => plan.undo = Undo::Impossible(why),
    }
    plan.hazards.extend(first_positions.hazards);
    for note in first_positions.notes {
        if !plan.notes.contains(&note) {
            plan.notes.push(note);
        }
    }
}

/// Refuses an address that does not name exactly one reader, and that of a keeper.
fn check_movable(address: &Address) -> Result<(), Error> {
    check_one(address)?;
    if keeper::creation_time(address).is_some() {
        return Err(Error::Usage(format!(
            "{address} is a keeper, and an undo depends on its position; `milepost group delete` releases it"
        )));
    }
    Ok(())
}

/// Keeps the chosen lanes of a reader and of its saved positions. Returns whether the move is of some lanes
/// only.
fn keep_chosen_lanes(
    reader: &mut Reader,
    target: &mut Target,
    lanes: Lanes<'_>,
    choice: Choice,
) -> Result<bool, Error> {
    // A restore may mean lanes, or a whole reader, that no longer exist. Any other move needs the reader.
    let mut names: Vec<&str> = reader.lanes.iter().map(|lane| lane.name.as_str()).collect();
    if let Target::Saved(saved) = &*target {
        names.extend(saved.lanes.iter().map(|lane| lane.name.as_str()));
    } else if reader.activity == Activity::Absent {
        let message = "it does not exist; `milepost group list` with a shorter address shows those that do";
        return Err(Problem::not_found(message).about(&reader.address).into());
    }
    if choice != Choice::Filtered {
        lanes.check_used(&names)?;
    }

    reader.lanes.retain(|lane| lanes.takes(&lane.name));
    let Target::Saved(saved) = target else { return Ok(!lanes.is_all()) };

    saved.lanes.retain(|lane| lanes.takes(&lane.name));
    // Positions that were saved for some lanes say nothing about the others.
    if saved.is_partial {
        reader.lanes.retain(|lane| saved.lane(&lane.name).is_some());
    }
    if !lanes.is_all() {
        saved.is_partial = true;
    }
    Ok(saved.is_partial)
}
