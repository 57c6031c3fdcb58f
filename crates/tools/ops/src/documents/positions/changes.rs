//! The plan of a move by address, and its result.

use std::path::Path;

use milepost_positions::{self as model, Address, Plan, Target, Undo, mask_passwords};
use serde::Serialize;

use super::records::Record;
use super::{Measure, Position};
use crate::documents::{Optional, VERSION};

/// The plan of a move, and after the move its result.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Moves {
    /// Version of the document.
    version: u32,
    /// The readers.
    pub readers: Vec<Move>,
    /// The snapshot with the positions before; null if none was saved.
    pub snapshot: Option<String>,
    /// The command that takes the move back; null if there is none.
    pub undo: Option<String>,
    /// The command that finishes an incomplete move; otherwise null.
    pub finish: Option<String>,
    /// The file with the messages that `group skip` has passed; only if it has saved them.
    #[serde(skip_serializing_if = "Optional::is_absent")]
    records_file: Optional<String>,
}

/// The move of a reader.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Move {
    /// Its address.
    pub address: String,
    /// Whether the move can be taken back: `exact`, `partial` or `impossible`.
    undo: &'static str,
    /// What an undo cannot bring back; null if it is exact.
    undo_detail: Option<String>,
    /// The keeper that holds the data for the undo; null if none is needed.
    pub keeper: Option<Keeper>,
    /// The keeper of the restored positions, if it stays because it may have the last copy of records;
    /// otherwise null.
    pub staying_keeper: Option<Keeper>,
    #[serde(skip)]
    is_restore: bool,
    /// Why the reader is deleted and recreated; null if it is not.
    recreates: Option<String>,
    /// What else to know.
    notes: Vec<String>,
    /// A step for each lane.
    pub steps: Vec<Step>,
    /// The messages that `group skip` passes over; otherwise empty.
    pub records: Vec<Record>,
}

/// A keeper.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Keeper {
    /// What it costs while it exists.
    cost: String,
    /// The command that releases it; null unless it may have been made.
    pub release: Option<String>,
}

/// A step.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Step {
    /// The address of its reader, for a table.
    #[serde(skip)]
    pub address: String,
    /// The name of the lane.
    pub lane: String,
    /// The position before.
    pub from: Position,
    /// The planned position.
    pub to: Position,
    /// What the reader will notice.
    pub effect: Effect,
    /// How much is replayed or skipped; null if the system does not tell.
    pub amount: Option<Measure>,
    /// The data that the system may then delete; null if there is none, or if a keeper holds it.
    pub deletes: Option<Measure>,
    /// The passed data that the keeper holds until its release; null if there is none.
    pub held: Option<Measure>,
    /// What the read-back showed; null if the step was not tried.
    pub result: Option<ReadBack>,
    /// The position that it found; null without one.
    pub found: Option<Position>,
}

/// What a reader will notice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Effect {
    /// The lane is not written.
    Nothing,
    /// It reads records again.
    Replays,
    /// It never reads some records.
    Skips,
    /// The direction is unknown.
    Changes,
}

impl Effect {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Nothing => "nothing",
            Self::Replays => "replays",
            Self::Skips => "skips",
            Self::Changes => "changes",
        }
    }
}

/// Where a lane was found after its move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReadBack {
    /// At the planned position.
    Ok,
    /// Where it was before.
    Unmoved,
    /// At another position.
    Elsewhere,
    /// It could not be read.
    Unknown,
}

impl ReadBack {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unmoved => "unmoved",
            Self::Elsewhere => "elsewhere",
            Self::Unknown => "unknown",
        }
    }
}

/// What became of a keeper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Release {
    /// It was a dry run.
    Planned,
    /// It is deleted.
    Released,
    /// It may still exist.
    Failed,
}

impl Release {
    /// Returns the word for this value in JSON and tables.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Planned => "planned",
            Self::Released => "released",
            Self::Failed => "failed",
        }
    }
}

/// The keepers that `group delete` removes. A keeper is an idle consumer, or its equivalent, that milepost
/// created to retain skipped records for an undo.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct Released {
    /// Version of the document.
    pub version: u32,
    /// The keepers.
    pub keepers: Vec<ReleasedKeeper>,
}

/// A keeper.
#[derive(Debug, Serialize, schemars::JsonSchema)]
pub struct ReleasedKeeper {
    /// Its address.
    pub address: String,
    /// What became of it.
    pub result: Release,
}

impl Moves {
    pub(crate) fn new(
        readers: Vec<Move>,
        [snapshot, undo, finish]: [Option<String>; 3],
        records: Option<&Path>,
    ) -> Self {
        Self {
            version: VERSION,
            readers,
            snapshot,
            undo,
            finish,
            records_file: Optional(records.map(|file| file.display().to_string())),
        }
    }

    /// Returns the steps of all readers.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.readers.iter().flat_map(|reader| &reader.steps)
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
            keeper: keeper_cost(plan).map(|cost| Keeper { cost, release: None }),
            staying_keeper: plan.keeper_stays.clone().map(|cost| Keeper { cost, release: None }),
            is_restore: matches!(target, Target::Saved(_)),
            recreates: plan.recreates.clone(),
            notes: plan.notes.iter().map(|note| mask_passwords(note)).collect(),
            records: plan.skip.iter().flat_map(|skip| &skip.records).map(Record::from).collect(),
            steps: plan.steps.iter().map(|step| Step::new(address, plan, step)).collect(),
        }
    }

    /// Returns the sentences below the table of a plan: its notes, the keepers with their costs, and how
    /// exact an undo will be.
    pub fn sentences(&self) -> Vec<String> {
        let mut sentences = self.notes.clone();
        if let Some(keeper) = &self.staying_keeper {
            sentences.push(format!("the old keeper stays: {}", keeper.cost));
        }

        let changes_nothing = self.steps.iter().all(|step| step.effect == Effect::Nothing);
        if changes_nothing {
            return sentences;
        }

        sentences.extend(self.recreates.clone());
        if let Some(keeper) = &self.keeper {
            sentences.push(format!("milepost first makes a keeper: {}", keeper.cost));
        }
        let detail = self.undo_detail.as_ref().map_or_else(String::new, |detail| format!(": {detail}"));
        let which = if self.is_restore { " of this restore" } else { "" };
        sentences.push(format!("the undo{which} is {}{detail}", self.undo));
        sentences
    }
}

/// Describes what the keeper of a plan holds, and which limits that counts against.
fn keeper_cost(plan: &Plan) -> Option<String> {
    let cost = plan.keeper.as_ref()?;
    let room =
        plan.room.as_ref().map_or_else(String::new, |room| format!("; it counts against {}", room.setting));
    Some(format!("{cost}{room}; nothing is freed until you release it"))
}

impl Step {
    fn new(address: &Address, plan: &Plan, step: &model::Step) -> Self {
        let (effect, amount) = match step.effect {
            model::Effect::Nothing => (Effect::Nothing, None),
            model::Effect::Replays(amount) => (Effect::Replays, amount),
            model::Effect::Skips(amount) => (Effect::Skips, amount),
            model::Effect::Changes => (Effect::Changes, None),
        };
        let passed = step.deletes.map(Measure::from);
        let (deletes, held) = if plan.keeper.is_some() { (None, passed) } else { (passed, None) };
        Self {
            address: address.to_string(),
            lane: mask_passwords(&step.lane),
            from: Position::from(&step.from),
            to: Position::from(&step.to),
            effect,
            amount: amount.map(Measure::from),
            deletes,
            held,
            result: None,
            found: None,
        }
    }
}
