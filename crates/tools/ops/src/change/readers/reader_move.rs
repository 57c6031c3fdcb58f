//! The move of one reader: the check, the keeper, the write and the read-back.
//!
//! A *keeper* is a second reader that milepost makes at the old position, so that the system keeps the data
//! for an undo.

use std::collections::BTreeMap;

use milepost_positions::{
    Adapter, Address, Cause, Effort, Hazard, Listing, Plan, Position, Problem, Reader, Step, Target,
};

use crate::change::steps::Notice;
use crate::change::{Options, keepers};
use crate::documents::positions::changes::{self as documents, ReadBack};
use crate::log::State;
use crate::pipeline::Pipeline;

/// The planned move of one reader, and its results.
pub(super) struct Move {
    pub(super) adapter: Box<dyn Adapter>,
    /// The reader before the move, with only the chosen lanes.
    pub(super) reader: Reader,
    /// Whether the move is of some lanes only.
    pub(super) is_partial: bool,
    pub(super) target: Target,
    pub(super) plan: Plan,
    /// The name of the keeper that the move makes. A keeper is a second reader, which holds the data that an
    /// undo needs.
    pub(super) keeper: Option<String>,
    /// The result of each lane that changes, by name; empty unless the move was tried.
    pub(super) results: BTreeMap<String, LaneResult>,
}

/// How the system has answered the write of a move.
pub(super) enum Written {
    Accepted,
    /// Without its keeper the move could not be undone, so it was not tried.
    NoKeeper(Problem),
    Failed(Problem),
}

impl Written {
    pub(super) const fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Accepted => None,
            Self::NoKeeper(problem) | Self::Failed(problem) => Some(problem),
        }
    }
}

/// What the read-back has found in one lane.
pub(super) struct LaneResult {
    pub(super) read_back: ReadBack,
    /// The position, if it could be read.
    pub(super) found: Option<Position>,
}

/// Returns the one reader in the listing of an address. A reader that does not exist is no error, because a
/// restore can create it.
pub(super) fn only_reader(listing: Result<Listing, Problem>, address: &Address) -> Result<Reader, Problem> {
    let mut listing = match listing {
        Ok(listing) => listing,
        Err(problem) if problem.cause == Cause::NotFound => return Ok(Reader::absent(address)),
        Err(problem) => return Err(problem),
    };
    if let Some(problem) = listing.missing.pop() {
        return Err(problem);
    }
    Ok(listing.readers.pop().unwrap_or_else(|| Reader::absent(address)))
}

impl Move {
    /// For a restore: returns the address of the keeper that was made with the saved positions.
    pub(super) fn saved_keeper(&self) -> Option<Address> {
        let Target::Saved(saved) = &self.target else { return None };
        Some(saved.address.sibling(saved.keeper.as_ref()?))
    }

    /// Returns how far the move came, by the results of its lanes.
    pub(super) fn state(&self) -> State {
        State::combine(self.results.values().map(|result| match result.read_back {
            ReadBack::Ok => State::Done,
            ReadBack::Unmoved => State::Unchanged,
            ReadBack::Elsewhere | ReadBack::Unknown => State::Incomplete,
        }))
    }

    /// Describes the move for the output, with its results so far and the commands that release its keepers.
    pub(super) fn document(&self, pipeline: &Pipeline) -> documents::Move {
        let mut shown = documents::Move::new(&self.reader.address, &self.target, &self.plan);

        // The move's own keeper exists only once the move was tried.
        let own_keeper = match &self.keeper {
            Some(name) if !self.results.is_empty() => Some(self.reader.address.sibling(name)),
            _ => None,
        };
        if let Some(keeper) = &mut shown.keeper {
            keeper.release = own_keeper.map(|address| self.release_command(&address, pipeline));
        }
        if let Some(keeper) = &mut shown.staying_keeper {
            keeper.release = self.saved_keeper().map(|address| keepers::command(&address, pipeline));
        }

        for (step, planned) in shown.steps.iter_mut().zip(&self.plan.steps) {
            if let Some(result) = self.results.get(&planned.lane) {
                step.result = Some(result.read_back);
                step.found = result.found.as_ref().map(Into::into);
            }
        }
        shown
    }

    /// Returns the command that releases the move's own keeper.
    fn release_command(&self, keeper: &Address, pipeline: &Pipeline) -> String {
        if self.plan.changes().any(|step| step.deletes.is_some()) {
            return keepers::command_that_asks(keeper, pipeline);
        }
        keepers::command(keeper, pipeline)
    }

    /// Reads the reader again before the write, and refuses the plan if it is outdated. A person may take
    /// long to confirm a plan, so its checks are repeated too. An unattended move follows its plan at once,
    /// so only its positions are compared.
    pub(super) fn recheck(&mut self, options: &Options) -> Result<(), Problem> {
        // `Effort::BeforeMove` also looks for programs that read, which takes seconds in some systems. The
        // plan of an unattended move has just done so.
        let effort = if options.is_unattended { Effort::Routine } else { Effort::BeforeMove };
        let mut now = only_reader(self.adapter.read(effort), &self.reader.address)?;
        if self.is_partial {
            now.lanes.retain(|lane| self.reader.lane(&lane.name).is_some());
        }
        if let Some(step) = self.plan.outdated_by(&now) {
            return Err(Problem::other(format!("{} has moved since the plan; make a new plan", step.lane)));
        }
        if options.is_unattended {
            return Ok(());
        }

        self.target.check(&now)?;
        self.plan.check(&now, options.consent).map_err(|obstacle| Problem::other(obstacle.message))?;

        // The data that a restore needs may have gone meanwhile. A new plan then promises less.
        if let Target::Saved(_) = self.target {
            let new_plan = self.adapter.plan(&now, &self.target)?;
            if !promises_the_same(&self.plan, &new_plan) {
                return Err(Problem::other("its data has changed since the plan; make a new plan"));
            }
        }
        self.reader = now;
        Ok(())
    }

    /// Gives the user the command that releases the keeper before that is made, in case this program is
    /// killed.
    pub(super) fn announce_keeper(&self, pipeline: &Pipeline, notify: &mut dyn FnMut(Notice)) {
        if let Some(name) = &self.keeper {
            notify(Notice::Keeper(self.release_command(&self.reader.address.sibling(name), pipeline)));
        }
    }

    /// Makes the keeper, if the move has one, and moves the reader.
    pub(super) fn write(&mut self) -> Written {
        if let Some(name) = &self.keeper
            && let Err(problem) = self.adapter.keep(&self.reader, &self.plan, name)
        {
            let message =
                format!("cannot make the keeper: {problem}; --no-snapshot --irreversible moves without one");
            return Written::NoKeeper(Problem { message, ..problem });
        }
        match self.adapter.apply(&self.reader, &self.target, &self.plan) {
            Ok(()) => Written::Accepted,
            Err(problem) => Written::Failed(problem),
        }
    }

    /// Deals with the keeper of a reader that the read-back has found unmoved.
    pub(super) fn release_unused_keeper(
        &self,
        pipeline: &Pipeline,
        written: &Written,
    ) -> Result<(), Problem> {
        let Some(name) = &self.keeper else { return Ok(()) };
        if self.state() != State::Unchanged {
            return Ok(());
        }

        // A request without an answer may still take effect, so only a refusal shows that the keeper protects
        // nothing.
        let has_refusal = match written {
            Written::NoKeeper(_) => return Ok(()),
            Written::Accepted => false,
            Written::Failed(problem) => problem.cause != Cause::Unreachable,
        };
        let is_refused = has_refusal && !pipeline.session.stop.is_set();
        release_unused(pipeline, &self.reader.address.sibling(name), is_refused)
    }

    /// Reads the positions with a new adapter, and stores the result of each lane. Only this decides what
    /// a move has done.
    pub(super) fn read_back(&mut self, pipeline: &Pipeline) -> Result<(), Problem> {
        let address = &self.reader.address;
        let now = pipeline
            .open(address)
            .and_then(|mut adapter| only_reader(adapter.read(Effort::Routine), address));

        for step in self.plan.changes() {
            let result = match &now {
                Ok(now) => self.judge_lane(step, now),
                Err(_) => LaneResult { read_back: ReadBack::Unknown, found: None },
            };
            self.results.insert(step.lane.clone(), result);
        }
        now.map(drop).map_err(|problem| problem.about("cannot read the positions back"))
    }

    /// Compares the position that a lane has `now` with its planned step.
    fn judge_lane(&self, step: &Step, now: &Reader) -> LaneResult {
        let (position, is_at_target) = self.plan.read_back(step, now);
        let read_back = if matches!(position, Position::Unknown(_)) {
            ReadBack::Unknown
        } else if is_at_target {
            ReadBack::Ok
        } else if position.is_same(&step.from) {
            ReadBack::Unmoved
        } else {
            ReadBack::Elsewhere
        };
        LaneResult { read_back, found: Some(position.clone()) }
    }
}

/// Whether a new plan has the targets of the old plan, and nothing new speaks against it.
fn promises_the_same(old: &Plan, new: &Plan) -> bool {
    let is_known = |hazard: &Hazard| old.hazards.iter().any(|known| known.kind == hazard.kind);
    new.hazards.iter().all(is_known)
        && new.unrestored.len() <= old.unrestored.len()
        && old.steps.len() == new.steps.len()
        && old.steps.iter().zip(&new.steps).all(|(old, new)| old.to.is_same(&new.to))
}

/// Releases the keeper of a reader that has not moved, unless the move may still take effect.
fn release_unused(pipeline: &Pipeline, keeper: &Address, is_refused: bool) -> Result<(), Problem> {
    if is_refused {
        keepers::release(pipeline, keeper).map_err(|problem| problem.about("the keeper remains"))?;
        pipeline.session.note(&format!("released the keeper {keeper}"));
    } else {
        pipeline.session.note(&format!(
            "the keeper stays, because the move may still take effect; if the position does not change, release it: {}",
            keepers::command_that_asks(keeper, pipeline)
        ));
    }
    Ok(())
}
