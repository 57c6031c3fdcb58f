//! A move by address: the plan and the question. `writing` has what follows.

mod writing;

use milepost_admin::few;
use milepost_positions::{
    Adapter, Address, Cause, Consent, Effort, Plan, Problem, Reader, Step, Target, keeper,
};
use milepost_systems::System;

use super::{Lanes, MoveFlags, keepers};
use crate::commands::group::change::ChangeFlags;
use crate::commands::group::outside;
use crate::documents::positions::changes::{self as documents, Moves};
use crate::failure::{Failure, say, say_above};
use crate::palette::{Palette, Tone};
use crate::pipeline::{Pipeline, waiting};
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible;
use crate::{confirm, embedded, output};

const COLUMNS: &[Column<documents::Step>] = &[
    Column::new("READER", |row| row.address.as_str().into()),
    Column::new("LANE", |row| Cell::name(&row.lane)),
    Column::new("FROM", |row| row.from.words.as_str().into()),
    Column::new("TO", |row| row.to.words.as_str().into()),
    Column::new("EFFECT", |row| {
        let amount = row.amount.as_ref().map_or_else(String::new, |amount| format!(" {}", amount.words));
        Cell::toned(
            format!("{}{amount}", row.effect),
            if row.effect == "skips" { Tone::Warning } else { Tone::Plain },
        )
    }),
    Column::if_any(
        "DELETES",
        |row| row.deletes.is_some(),
        |row| Cell::or_dash(row.deletes.as_ref().map(|one| &one.words)),
    ),
    Column::if_any(
        "RESULT",
        |row| row.result.is_some(),
        |row| match (row.result, &row.found) {
            (None, _) => "-".into(),
            (Some("ok"), _) => Cell::toned("ok", Tone::Good),
            (Some("elsewhere"), Some(found)) => {
                Cell::toned(format!("FAILED: found {}", found.words), Tone::Bad)
            }
            (Some(result), _) => Cell::toned(format!("FAILED: {result}"), Tone::Bad),
        },
    ),
];

/// A command that moves readers.
pub(in crate::commands::group) struct Change<'a> {
    /// Its name, which is also the first part of the name of its snapshot.
    pub(in crate::commands::group) verb: &'static str,
    pub(in crate::commands::group) pipeline: &'a Pipeline,
    pub(in crate::commands::group) flags: &'a ChangeFlags,
    pub(in crate::commands::group) moves: &'a MoveFlags,
    pub(in crate::commands::group) topics: &'a [milepost_admin::TopicFilter],
    pub(in crate::commands::group) report: &'a ReportFlags,
}

/// The move of one reader.
struct Planned {
    adapter: Box<dyn Adapter>,
    /// It has only the chosen lanes.
    reader: Reader,
    is_partial: bool,
    target: Target,
    plan: Plan,
    /// The name for its keeper.
    keeper: Option<String>,
}

impl Planned {
    /// The keeper of the positions that it restores.
    fn saved_keeper(&self) -> Option<Address> {
        let Target::Saved(saved) = &self.target else { return None };
        Some(saved.address.sibling(saved.keeper.as_ref()?))
    }
}

/// Refuses an address that names several readers.
pub(in crate::commands::group) fn check_one(address: &Address) -> Result<(), Failure> {
    let system = System::of(address)?;
    if system.names_one(address) {
        return Ok(());
    }
    let form = system.form(&address.scheme);
    Err(Failure::Usage(format!(
        "{address} does not name one reader; expected {form}, as `milepost group list` shows it"
    )))
}

/// The one reader at the address of an adapter.
fn read(adapter: &mut dyn Adapter, address: &Address, effort: Effort) -> Result<Reader, Problem> {
    let mut listing = match adapter.read(effort) {
        Err(problem) if problem.cause == Cause::NotFound => return Ok(Reader::absent(address)),
        listing => listing?,
    };
    match (listing.missing.pop(), listing.readers.pop()) {
        (Some(problem), _) => Err(problem),
        (None, reader) => Ok(reader.unwrap_or_else(|| Reader::absent(address))),
    }
}

impl Change<'_> {
    fn consent(&self) -> Consent {
        Consent { irreversible: self.moves.irreversible, recreate: self.moves.recreate }
    }

    /// Moves each reader to its target.
    pub(in crate::commands::group) fn carry_out(
        &self,
        wanted: Vec<(Address, Target)>,
    ) -> Result<(), Failure> {
        self.report.check_columns(COLUMNS)?;
        let mut all = self.plan_all(wanted)?;
        outside::warn_about_addresses(self.pipeline, changed(&mut all).map(|one| &one.reader.address))?;
        let mut document = Moves::new(all.iter().map(|one| self.document(one)).collect());
        let refusal = |one: &Planned| {
            one.plan.check(&one.reader, self.consent()).err().map(|why| why.about(&one.reader.address))
        };
        let mut refusals: Vec<Problem> = all.iter().filter_map(refusal).collect();
        refusals.extend(Plan::check_room(all.iter().map(|one| &one.plan)).err());
        let is_void = all.iter().all(|one| one.plan.is_void());
        if embedded::is_active() {
            embedded::show_plan(&document, None)?;
            document.readers.iter().flat_map(documents::Move::sentences).for_each(|sentence| say(&sentence));
        } else if self.report.is_for_people() {
            output::print(&shown(&document, Palette::of_stdout()))?;
        } else if self.flags.dry_run || is_void || !refusals.is_empty() {
            self.report.show(&document, COLUMNS, document.steps(), IfEmpty::Reported)?;
        } else if !self.flags.yes {
            // Standard output is for the document at the end.
            say_above("the plan:", &shown(&document, Palette::Plain));
        }
        let shortfall = |one: &Planned| Some(one.plan.shortfall(&one.target)?.about(&one.reader.address));
        let shortfalls: Vec<Problem> = all.iter().filter_map(shortfall).collect();
        if is_void && shortfalls.is_empty() {
            say("nothing to change: the positions are already there");
        }
        Failure::of_problems(refusals)?;
        if !self.flags.dry_run {
            if !is_void {
                self.ask(&mut all)?;
                self.write(&mut all, &mut document)?;
            }
            self.release_used(&all)?;
        }
        Failure::of_problems(shortfalls)
    }

    fn document(&self, one: &Planned) -> documents::Move {
        let mut shown = documents::Move::new(&one.reader.address, &one.target, &one.plan);
        if let Some(keeper) = &mut shown.staying_keeper {
            keeper.release = one.saved_keeper().map(|address| keepers::command(&address, self.pipeline));
        }
        shown
    }

    /// The snapshot of a pipeline may have readers that milepost only reads. They do not keep the others from being restored.
    fn plan_all(&self, wanted: Vec<(Address, Target)>) -> Result<Vec<Planned>, Failure> {
        let is_restore_of_many = wanted.len() > 1 && self.verb == "restore";
        let (mut all, mut problems) = (Vec::new(), Vec::new());
        for (address, target) in wanted {
            match self.plan(&address, target)? {
                Ok(planned) => all.push(planned),
                Err(problem) => problems.push(problem.about(address)),
            }
        }
        if is_restore_of_many && !all.is_empty() {
            problems
                .extract_if(.., |problem| problem.cause == Cause::ReadOnly)
                .for_each(|problem| say(&format!("skipped {problem}")));
            if !problems.is_empty() {
                say(
                    "nothing was changed; to restore only some readers, name their addresses after the snapshot",
                );
            }
        }
        Failure::of_problems(problems).map(|()| all)
    }

    fn plan(&self, address: &Address, mut target: Target) -> Result<Result<Planned, Problem>, Failure> {
        check_one(address)?;
        if keeper::made(address).is_some() {
            return Err(Failure::Usage(format!(
                "{address} is a keeper, and an undo depends on its position; `milepost group delete` releases it"
            )));
        }
        let about = |problem: Problem| Failure::from(problem.about(address));
        let (mut adapter, at) = (self.pipeline.open(address).map_err(about)?, address.clone());
        let (mut adapter, reader) = waiting(&self.pipeline.stop, move || {
            let reader = read(&mut *adapter, &at, Effort::BeforeMove);
            (adapter, reader)
        })?;
        let mut reader = match reader {
            Ok(reader) => reader,
            Err(problem) => return Ok(Err(problem)),
        };
        let lanes = Lanes { names: &self.moves.lanes, topics: self.topics };
        let mut names: Vec<&str> = reader.lanes.iter().map(|lane| lane.name.as_str()).collect();
        match &target {
            Target::Saved(saved) => names.extend(saved.lanes.iter().map(|lane| lane.name.as_str())),
            _ if reader.activity == milepost_positions::Activity::Absent => {
                return Err(about(Problem::not_found(
                    "it does not exist; `milepost group list` with a shorter address shows those that do",
                )));
            }
            _ => {}
        }
        lanes.check_used(&names)?;
        let mut is_partial = !lanes.is_all();
        reader.lanes.retain(|lane| lanes.takes(&lane.name));
        if let Target::Saved(saved) = &mut target {
            saved.lanes.retain(|lane| lanes.takes(&lane.name));
            reader.lanes.retain(|lane| !saved.is_partial || saved.lane(&lane.name).is_some());
            is_partial |= saved.is_partial;
            saved.is_partial = is_partial;
        }
        let (adapter, reader, target, plan) = waiting(&self.pipeline.stop, move || {
            let plan = target.check(&reader).and_then(|()| adapter.plan(&reader, &target));
            (adapter, reader, target, plan)
        })?;
        let plan = if self.flags.no_snapshot { plan.map(Plan::without_snapshot) } else { plan };
        Ok(plan.map(|plan| Planned { adapter, reader, is_partial, target, plan, keeper: None }))
    }

    /// Asks, and then checks that the answer still applies.
    fn ask(&self, all: &mut [Planned]) -> Result<(), Failure> {
        if self.flags.yes {
            return Ok(());
        }
        let addresses: Vec<String> = changed(all).map(|one| one.reader.address.to_string()).collect();
        let question = format!("Move {}?", few(addresses.iter().map(String::as_str)));
        confirm::ask(&question, "nothing was changed", &self.pipeline.stop)?;
        for one in changed(all) {
            let address = one.reader.address.clone();
            let about =
                |problem: Problem| Failure::from(problem.about(format!("nothing was changed: {address}")));
            let mut now = read(&mut *one.adapter, &address, Effort::BeforeMove).map_err(about)?;
            now.lanes.retain(|lane| !one.is_partial || one.reader.lane(&lane.name).is_some());
            if let Some(step) = one.plan.outdated_by(&now) {
                return Err(about(Problem::other(format!(
                    "{} has moved since the plan; run the command again",
                    step.lane
                ))));
            }
            one.target.check(&now).and_then(|()| one.plan.check(&now, self.consent())).map_err(about)?;
            // The data that a restore needs may have gone meanwhile.
            if let Target::Saved(_) = one.target {
                let again = one.adapter.plan(&now, &one.target).map_err(about)?;
                let is_same = |(old, new): (&Step, &Step)| old.to.is_same(&new.to);
                if again.steps.len() != one.plan.steps.len()
                    || !one.plan.steps.iter().zip(&again.steps).all(is_same)
                {
                    return Err(about(Problem::other(
                        "its data has changed since the plan; run the command again",
                    )));
                }
            }
            one.reader = now;
        }
        Ok(())
    }
}

fn changed(all: &mut [Planned]) -> impl Iterator<Item = &mut Planned> {
    all.iter_mut().filter(|one| !one.plan.is_void())
}

/// The table of the plan, and the sentences below it.
fn shown(document: &Moves, palette: Palette) -> String {
    let mut text = report::table(COLUMNS, document.steps(), palette);
    for one in &document.readers {
        let subject = if document.readers.len() > 1 { format!("{}: ", one.address) } else { String::new() };
        text.extend(one.sentences().iter().map(|sentence| format!("{subject}{}\n", visible(sentence))));
    }
    text
}
