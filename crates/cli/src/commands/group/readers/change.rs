//! A move by address: the plan, the question, the snapshot, the keeper, the write, and the read-back.

use milepost_admin::few;
use milepost_admin::snapshot::{self, Header, Snapshot};
use milepost_client::Stop;
use milepost_positions::{
    Adapter, Address, Cause, Consent, Effect, Effort, Plan, Problem, Reader, Saved, Target, Undo, keeper,
};
use milepost_systems::System;

use super::{Lanes, MoveFlags, keepers};
use crate::commands::group::change::ChangeFlags;
use crate::documents::positions::changes::{self as documents, Moves};
use crate::failure::{Failure, say, say_above};
use crate::palette::{Palette, Tone};
use crate::pipeline::{Pipeline, waiting};
use crate::report::{self, IfEmpty, ReportFlags};
use crate::table::{Cell, Column};
use crate::visible::visible;
use crate::{clock, confirm, output, quote};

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
        let mut all = Vec::new();
        for (address, target) in wanted {
            all.push(self.plan(address, target)?);
        }
        let mut document =
            Moves::new(all.iter().map(|one| documents::Move::new(&one.reader.address, &one.plan)).collect());
        let refusal = |one: &Planned| {
            one.plan.check(&one.reader, self.consent()).err().map(|why| why.about(&one.reader.address))
        };
        let refusals: Vec<Problem> = all.iter().filter_map(refusal).collect();
        let is_void = all.iter().all(|one| one.plan.is_void());
        if self.report.is_for_people() {
            output::print(&shown(&document, Palette::of_stdout()))?;
        } else if self.flags.dry_run || is_void || !refusals.is_empty() {
            self.report.show(&document, COLUMNS, document.steps(), IfEmpty::Reported)?;
        } else if !self.flags.yes {
            // Standard output is for the document at the end.
            say_above("the plan:", &shown(&document, Palette::Plain));
        }
        if is_void {
            say("nothing to change: the positions are already there");
        }
        Failure::of_problems(refusals)?;
        if self.flags.dry_run {
            return Ok(());
        }
        if is_void {
            return self.release_used(&all);
        }
        if !self.flags.yes {
            self.ask(&mut all)?;
        }
        self.write(&mut all, &mut document)
    }

    fn plan(&self, address: Address, mut target: Target) -> Result<Planned, Failure> {
        check_one(&address)?;
        if keeper::made(&address).is_some() {
            return Err(Failure::Usage(format!(
                "{address} is a keeper, and an undo depends on its position; `milepost group delete` releases it"
            )));
        }
        let about = |problem: Problem| Failure::from(problem.about(&address));
        let (mut adapter, at) = (self.pipeline.open(&address).map_err(about)?, address.clone());
        let (mut adapter, reader) = waiting(&self.pipeline.stop, move || {
            let reader = read(&mut *adapter, &at, Effort::BeforeMove);
            (adapter, reader)
        })?;
        let mut reader = reader.map_err(about)?;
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
        target.check(&reader).map_err(about)?;
        let (adapter, reader, target, plan) = waiting(&self.pipeline.stop, move || {
            let plan = adapter.plan(&reader, &target);
            (adapter, reader, target, plan)
        })?;
        let plan = plan.map_err(about)?;
        let plan = if self.flags.no_snapshot { plan.without_snapshot() } else { plan };
        Ok(Planned { adapter, reader, is_partial, target, plan, keeper: None })
    }

    /// Asks, and then checks that the answer still applies.
    fn ask(&self, all: &mut [Planned]) -> Result<(), Failure> {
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
            one.reader = now;
        }
        Ok(())
    }

    fn write(&self, all: &mut [Planned], document: &mut Moves) -> Result<(), Failure> {
        let targets = self.save(all, document)?;
        let mut problems = Vec::new();
        for (one, shown) in all.iter_mut().zip(&mut document.readers).filter(|(one, _)| !one.plan.is_void()) {
            if problems.is_empty() && !self.pipeline.stop.is_set() {
                problems
                    .extend(self.apply(one, shown).err().map(|problem| problem.about(&one.reader.address)));
                problems.extend(
                    self.read_back(one, shown).err().map(|problem| problem.about(&one.reader.address)),
                );
            }
        }
        let is_done = document.steps().all(|step| step.effect == "nothing" || step.result == Some("ok"));
        let is_untouched = document.steps().all(|step| matches!(step.result, None | Some("unmoved")));
        if let Some(name) = targets {
            match is_done || is_untouched {
                true => self
                    .flags
                    .store()
                    .store()?
                    .delete(&name)
                    .map_err(|error| Failure::Failed(error.to_string()))?,
                false => document.finish = Some(self.restore_command(&name)),
            }
        }
        if is_untouched {
            document.undo = None;
        }
        match self.report.is_for_people() {
            true if is_done => output::print(&format!(
                "moved {}\n",
                milepost_admin::counted(
                    document.steps().filter(|step| step.result.is_some()).count(),
                    "lane"
                )
            ))?,
            _ => self.report.show(&*document, COLUMNS, document.steps(), IfEmpty::Reported)?,
        }
        if is_done {
            problems.iter().for_each(|problem| say(&format!("the move has worked, although: {problem}")));
            return self.release_used(all);
        }
        say(if is_untouched { "nothing was moved" } else { "the move is incomplete" });
        document.finish.iter().for_each(|finish| say(&format!("to finish it: {finish}")));
        document.undo.iter().for_each(|undo| say(&format!("to undo it: {undo}")));
        if self.pipeline.stop.is_set() {
            problems.iter().for_each(|problem| say(&problem.words));
            return Err(Failure::Stopped);
        }
        Failure::of_problems(problems).and(Err(Failure::Failed(
            "the system accepted the move, but the read-back found other positions".to_owned(),
        )))
    }

    /// Saves the positions. For a move of several lanes it also saves the targets, so that even a killed command can be finished, and
    /// returns the name of that snapshot.
    fn save(&self, all: &mut [Planned], document: &mut Moves) -> Result<Option<String>, Failure> {
        if self.flags.no_snapshot {
            return Ok(None);
        }
        let (now, store) = (clock::now(), self.flags.store().store()?);
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for (index, one) in changed(all).enumerate() {
            one.keeper = one.plan.keeper.is_some().then(|| keeper::name(now, index));
            before.push(Saved {
                is_partial: one.is_partial,
                keeper: one.keeper.clone(),
                ..Saved::of(&one.reader)
            });
            after.push(one.plan.targets(&one.reader));
        }
        let name = snapshot::automatic_name(self.verb, before[0].address.name(), now);
        let save = |name: &str, readers| {
            let header = Header { name: name.to_owned(), created: now, ..Header::default() };
            let saved = store.save(&Snapshot { header, readers, rows: Vec::new() });
            saved.map_err(|error| {
                Failure::Failed(format!("cannot save a snapshot, so nothing was changed: {error}"))
            })
        };
        save(&name, before)?;
        if changed(all).any(|one| !matches!(one.plan.undo, Undo::Impossible(_))) {
            document.undo = Some(self.restore_command(&name));
        }
        document.undo.iter().try_for_each(|undo| self.tell(&format!("undo: {undo}")))?;
        let targets = (after.iter().map(|saved| saved.lanes.len()).sum::<usize>() > 1)
            .then(|| format!("{name}.targets"));
        if let Some(name) = &targets {
            save(name, after)?;
        }
        document.snapshot = Some(name);
        Ok(targets)
    }

    fn restore_command(&self, name: &str) -> String {
        let consents = [(self.moves.recreate, " --recreate"), (self.moves.irreversible, " --irreversible")];
        let consents: String =
            consents.iter().filter(|(is_given, _)| *is_given).map(|(_, flag)| *flag).collect();
        let flags = format!("{}{}{consents} --yes", self.flags.store().words(), self.pipeline.words());
        quote::command("group snapshot restore", [name], &flags)
    }

    fn tell(&self, line: &str) -> Result<(), Failure> {
        if self.report.is_for_people() {
            return output::print(&format!("{}\n", visible(line)));
        }
        say(line);
        Ok(())
    }

    fn apply(&self, one: &mut Planned, shown: &mut documents::Move) -> Result<(), Problem> {
        if let (Some(name), Some(keeper)) = (&one.keeper, &mut shown.keeper) {
            let release = keepers::command(&one.reader.address.sibling(name), self.pipeline);
            self.tell(&format!("release the keeper when you no longer need the undo: {release}"))
                .map_err(Failure::into_problem)?;
            keeper.release = Some(release);
            one.adapter.keep(&one.reader, name).map_err(|problem| Problem {
                words: format!(
                    "cannot make the keeper: {problem}; --no-snapshot --irreversible moves without one"
                ),
                ..problem
            })?;
        }
        one.adapter.apply(&one.reader, &one.target, &one.plan)
    }

    /// Only this decides what a move has done. It also runs after a signal.
    fn read_back(&self, one: &Planned, shown: &mut documents::Move) -> Result<(), Problem> {
        let (address, mut pipeline) = (&one.reader.address, self.pipeline.clone());
        pipeline.stop = Stop::default();
        let now =
            pipeline.open(address).and_then(|mut adapter| read(&mut *adapter, address, Effort::Routine));
        for (step, shown) in
            one.plan.steps.iter().zip(&mut shown.steps).filter(|(step, _)| step.effect != Effect::Nothing)
        {
            let found = now.as_ref().ok().map(|now| step.read_back(now));
            shown.found = found.map(|(position, _)| position.into());
            shown.result = Some(match found {
                None | Some((milepost_positions::Position::Unknown(_), _)) => "unknown",
                Some((_, true)) => "ok",
                Some((position, _)) if position.is_same(&step.from) => "unmoved",
                Some(_) => "elsewhere",
            });
        }
        now.map(drop).map_err(|problem| problem.about("cannot read the positions back"))
    }

    /// Releases the keepers of restored positions: the readers hold their data themselves again.
    fn release_used(&self, all: &[Planned]) -> Result<(), Failure> {
        let is_whole = Lanes { names: &self.moves.lanes, topics: self.topics }.is_all();
        for one in all.iter().filter(|_| is_whole) {
            let Target::Saved(Saved { keeper: Some(name), address, .. }) = &one.target else { continue };
            let address = address.sibling(name);
            match keepers::release(self.pipeline, &address) {
                Ok(()) => self.tell(&format!("released the keeper {address}"))?,
                Err(problem) if problem.cause == Cause::NotFound => {}
                Err(problem) => {
                    let command = keepers::command(&address, self.pipeline);
                    return Err(Failure::Failed(format!(
                        "the positions are restored, but the keeper remains: {problem}; release it with {command}"
                    )));
                }
            }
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
