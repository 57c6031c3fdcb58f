//! A confirmed move: the snapshot, the keeper, the write, and the read-back.

use std::collections::BTreeSet;

use milepost_admin::snapshot::{self, Header, Snapshot};
use milepost_client::Stop;
use milepost_positions::{Cause, Effect, Effort, Problem, Saved, Undo, keeper};

use super::{COLUMNS, Change, Planned, changed, read};
use crate::commands::group::readers::history::targets_name;
use crate::commands::group::readers::{Lanes, keepers};
use crate::documents::positions::changes::{self as documents, Moves};
use crate::failure::{Failure, say};
use crate::report::IfEmpty;
use crate::visible::visible;
use crate::{clock, output, quote};

fn is_unmoved(one: &documents::Move) -> bool {
    one.steps.iter().all(|step| matches!(step.result, None | Some("unmoved")))
}

impl Change<'_> {
    pub(super) fn write(&self, all: &mut [Planned], document: &mut Moves) -> Result<(), Failure> {
        let targets = self.save(all, document)?;
        let mut problems = Vec::new();
        for (one, shown) in all.iter_mut().zip(&mut document.readers).filter(|(one, _)| !one.plan.is_void()) {
            if problems.is_empty() && !self.pipeline.stop.is_set() {
                let found = self.move_one(one, shown);
                problems.extend(found.into_iter().map(|problem| problem.about(&one.reader.address)));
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
                false => {
                    let lanes = document.steps().filter(|step| step.effect != "nothing").count();
                    document.finish = (lanes > 1).then(|| self.restore_command(&name));
                }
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
            let (missing, harmless): (Vec<_>, Vec<_>) =
                problems.into_iter().partition(|problem| problem.cause == Cause::Incomplete);
            harmless.iter().for_each(|problem| say(&format!("the move has worked, although: {problem}")));
            return Failure::of_problems(missing);
        }
        self.mark_unmoved(document)?;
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
    /// returns the name of that snapshot. An undo always saves them, because they tell the next one that it has not finished.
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
        let lanes: usize = after.iter().map(|saved| saved.lanes.len()).sum();
        let targets = (lanes > 1 || self.verb == "undo").then(|| targets_name(&name));
        if let Some(name) = &targets {
            save(name, after)?;
        }
        save(&name, before)?;
        if changed(all).any(|one| !matches!(one.plan.undo, Undo::Impossible(_))) {
            document.undo = Some(self.restore_command(&name));
        }
        document.undo.iter().try_for_each(|undo| self.tell(&format!("undo: {undo}")))?;
        document.snapshot = Some(name);
        Ok(targets)
    }

    /// Notes in the snapshot which readers have not moved, so that the history and `group undo` do not count them.
    fn mark_unmoved(&self, document: &Moves) -> Result<(), Failure> {
        let Some(name) = &document.snapshot else { return Ok(()) };
        let unmoved: BTreeSet<&str> =
            document.readers.iter().filter(|one| is_unmoved(one)).map(|one| one.address.as_str()).collect();
        let store = self.flags.store().store()?;
        let marked = store.load(name).and_then(|mut snapshot| {
            snapshot
                .readers
                .iter_mut()
                .for_each(|saved| saved.is_unmoved = unmoved.contains(saved.address.to_string().as_str()));
            store.replace(&snapshot)
        });
        marked.unwrap_or_else(|error| {
            say(&format!("the history will show moves that have not happened: {error}"));
        });
        Ok(())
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

    fn move_one(&self, one: &mut Planned, shown: &mut documents::Move) -> Vec<Problem> {
        let kept = self.keep(one, shown);
        let applied =
            kept.is_ok().then(|| one.adapter.apply(&one.reader, &one.target, &one.plan).err()).flatten();
        let unread = self.read_back(one, shown).err();
        // A request without an answer may still take effect, so only a refusal shows that the keeper protects nothing.
        let is_refused = applied.as_ref().is_some_and(|problem| problem.cause != Cause::Unreachable)
            && !self.pipeline.stop.is_set();
        let unreleased = one.keeper.as_ref().filter(|_| kept.is_ok() && is_unmoved(shown)).and_then(|name| {
            let address = one.reader.address.sibling(name);
            if !is_refused {
                let command = keepers::command(&address, self.pipeline);
                say(&format!(
                    "the keeper stays, because the move may still take effect; if the position does not change, release it: {command}"
                ));
                return None;
            }
            let released = keepers::release(self.pipeline, &address);
            released.map(|()| say(&format!("released the keeper {address}"))).err()
        });
        let unreleased = unreleased.map(|problem| problem.about("the keeper remains"));
        [kept.err(), applied, unread, unreleased].into_iter().flatten().collect()
    }

    fn keep(&self, one: &mut Planned, shown: &mut documents::Move) -> Result<(), Problem> {
        if let (Some(name), Some(keeper)) = (&one.keeper, &mut shown.keeper) {
            let release = keepers::command(&one.reader.address.sibling(name), self.pipeline);
            self.tell(&format!("release the keeper when you no longer need the undo: {release}"))
                .map_err(Failure::into_problem)?;
            keeper.release = Some(release);
            one.adapter.keep(&one.reader, &one.plan, name).map_err(|problem| Problem {
                words: format!(
                    "cannot make the keeper: {problem}; --no-snapshot --irreversible moves without one"
                ),
                ..problem
            })?;
        }
        Ok(())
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

    /// Releases the keepers of restored positions, if the readers are known to hold their data themselves again.
    pub(super) fn release_used(&self, all: &[Planned]) -> Result<(), Failure> {
        let is_whole = Lanes { names: &self.moves.lanes, topics: self.topics }.is_all();
        for one in all.iter().filter(|_| is_whole) {
            let Some(address) = one.saved_keeper() else { continue };
            if one.plan.keeper_stays.is_some() {
                let command = keepers::command(&address, self.pipeline);
                self.tell(&format!("the old keeper stays, and can fill the disk; to release it: {command}"))?;
                continue;
            }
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
