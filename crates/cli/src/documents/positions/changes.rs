//! The plan of a move by address, and its result.

use milepost_positions::{self as model, Address, Effect, Plan, Target, Undo};
use serde::Serialize;

use super::{Measure, Position};
use crate::documents::VERSION;

/// The plan of a move, and after the move its result.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Moves {
    /// Version of the document.
    version: u32,
    /// The readers.
    pub(crate) readers: Vec<Move>,
    /// The snapshot with the positions before; null if none was saved.
    pub(crate) snapshot: Option<String>,
    /// The command that takes the move back; null if there is none.
    pub(crate) undo: Option<String>,
    /// The command that finishes an incomplete move; otherwise null.
    pub(crate) finish: Option<String>,
}

/// The move of a reader.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Move {
    /// Its address.
    pub(crate) address: String,
    /// Whether the move can be taken back: `exact`, `partial` or `impossible`.
    undo: &'static str,
    /// What an undo cannot bring back; null if it is exact.
    undo_detail: Option<String>,
    /// The keeper that holds the data for the undo; null if none is needed.
    pub(crate) keeper: Option<Keeper>,
    /// The keeper of the restored positions, if it stays because it may have the last copy of records; otherwise null.
    pub(crate) staying_keeper: Option<Keeper>,
    #[serde(skip)]
    is_restore: bool,
    /// Why the reader is deleted and created again; null if it is not.
    recreates: Option<String>,
    /// What else to know.
    notes: Vec<String>,
    /// A step for each lane.
    pub(crate) steps: Vec<Step>,
}

/// A keeper.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Keeper {
    /// What it costs while it exists.
    cost: String,
    /// The command that releases it; null unless it may have been made.
    pub(crate) release: Option<String>,
}

/// A step.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Step {
    #[serde(skip)]
    pub(crate) address: String,
    /// The name of the lane.
    pub(crate) lane: String,
    /// The position before.
    pub(crate) from: Position,
    /// The planned position.
    pub(crate) to: Position,
    /// `nothing`, `replays`, `skips`, or `changes` if the direction is unknown.
    pub(crate) effect: &'static str,
    /// How much is replayed or skipped; null if the system does not tell.
    pub(crate) amount: Option<Measure>,
    /// The data that the system may then delete; null if there is none.
    pub(crate) deletes: Option<Measure>,
    /// What the read-back showed: `ok`, `unmoved`, `elsewhere` or `unknown`; null if the step was not tried.
    pub(crate) result: Option<&'static str>,
    /// The position that it found; null without one.
    pub(crate) found: Option<Position>,
}

/// The keepers that `group delete` releases.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Released {
    /// Version of the document.
    pub(crate) version: u32,
    /// The keepers.
    pub(crate) keepers: Vec<ReleasedKeeper>,
}

/// A keeper.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ReleasedKeeper {
    /// Its address.
    pub(crate) address: String,
    /// `planned`, `released` or `failed`.
    pub(crate) result: &'static str,
}

impl Moves {
    pub(crate) fn new(readers: Vec<Move>) -> Self {
        Self { version: VERSION, readers, snapshot: None, undo: None, finish: None }
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &Step> {
        self.readers.iter().flat_map(|one| &one.steps)
    }
}

impl Move {
    pub(crate) fn new(address: &Address, target: &Target, plan: &Plan) -> Self {
        let (undo, undo_detail) = match &plan.undo {
            Undo::Exact => ("exact", None),
            Undo::Partial(words) => ("partial", Some(words.clone())),
            Undo::Impossible(words) => ("impossible", Some(words.clone())),
        };
        Self {
            address: address.to_string(),
            undo,
            undo_detail,
            keeper: plan.keeper.clone().map(|cost| Keeper { cost, release: None }),
            staying_keeper: plan.keeper_stays.clone().map(|cost| Keeper { cost, release: None }),
            is_restore: matches!(target, Target::Saved(_)),
            recreates: plan.recreates.clone(),
            notes: plan.notes.clone(),
            steps: plan.steps.iter().map(|step| Step::new(address, step)).collect(),
        }
    }

    /// The sentences below the table of a plan.
    pub(crate) fn sentences(&self) -> Vec<String> {
        let mut sentences = self.notes.clone();
        sentences.extend(
            self.staying_keeper.iter().map(|keeper| format!("the old keeper stays: {}", keeper.cost)),
        );
        if self.steps.iter().any(|step| step.effect != "nothing") {
            sentences.extend(self.recreates.clone());
            sentences.extend(
                self.keeper.iter().map(|keeper| format!("milepost first makes a keeper: {}", keeper.cost)),
            );
            let detail = self.undo_detail.as_ref().map_or_else(String::new, |detail| format!(": {detail}"));
            let which = if self.is_restore { " of this restore" } else { "" };
            sentences.push(format!("the undo{which} is {}{detail}", self.undo));
        }
        sentences
    }
}

impl Step {
    fn new(address: &Address, step: &model::Step) -> Self {
        let (effect, amount) = match step.effect {
            Effect::Nothing => ("nothing", None),
            Effect::Replays(amount) => ("replays", amount),
            Effect::Skips(amount) => ("skips", amount),
            Effect::Changes => ("changes", None),
        };
        Self {
            address: address.to_string(),
            lane: step.lane.clone(),
            from: Position::from(&step.from),
            to: Position::from(&step.to),
            effect,
            amount: amount.map(Measure::from),
            deletes: step.deletes.map(Measure::from),
            result: None,
            found: None,
        }
    }
}
