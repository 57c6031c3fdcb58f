//! The move of one reader: the check, the keeper, the write and the read-back.

use std::collections::BTreeMap;

use milepost_client::Stop;
use milepost_positions::{
    Adapter, Address, Cause, Effort, Listing, Plan, Position, Problem, Reader, Step, Target,
};
use milepost_systems::kafka;

use crate::change::groups::GroupChange;
use crate::change::steps::Notice;
use crate::change::{Options, kafka_view, keepers};
use crate::documents::positions::changes::{self as documents, ReadBack};
use crate::log::State;
use crate::pipeline::Pipeline;

/// What writes a move.
pub(super) enum Writer {
    Adapter(Box<dyn Adapter>),
    /// The change of its Kafka cluster, where its plan has this index.
    Group(usize),
}

pub(super) struct Move {
    pub(super) writer: Writer,
    /// It has only the chosen lanes.
    pub(super) reader: Reader,
    pub(super) is_partial: bool,
    pub(super) target: Target,
    pub(super) plan: Plan,
    /// The name for its keeper.
    pub(super) keeper: Option<String>,
    /// What the read-back has found in each lane that changes; empty unless the move was tried.
    pub(super) results: BTreeMap<String, (ReadBack, Option<Position>)>,
}

/// The one reader in the listing of an address.
pub(super) fn only_reader(listing: Result<Listing, Problem>, address: &Address) -> Result<Reader, Problem> {
    let mut listing = match listing {
        Err(problem) if problem.cause == Cause::NotFound => return Ok(Reader::absent(address)),
        listing => listing?,
    };
    match (listing.missing.pop(), listing.readers.pop()) {
        (Some(problem), _) => Err(problem),
        (None, reader) => Ok(reader.unwrap_or_else(|| Reader::absent(address))),
    }
}

pub(super) fn cluster_of<'a>(
    clusters: &'a mut BTreeMap<String, GroupChange>,
    address: &Address,
) -> &'a mut GroupChange {
    clusters.get_mut(&address.server()).expect("the plan of the group is there")
}

impl Move {
    /// The keeper of the positions that it restores.
    pub(super) fn saved_keeper(&self) -> Option<Address> {
        let Target::Saved(saved) = &self.target else { return None };
        Some(saved.address.sibling(saved.keeper.as_ref()?))
    }

    pub(super) fn state(&self) -> State {
        State::of_all(self.results.values().map(|(result, _)| match result {
            ReadBack::Ok => State::Done,
            ReadBack::Unmoved => State::Unchanged,
            ReadBack::Elsewhere | ReadBack::Unknown => State::Incomplete,
        }))
    }

    pub(super) fn document(&self, pipeline: &Pipeline) -> documents::Move {
        let mut shown = documents::Move::new(&self.reader.address, &self.target, &self.plan);
        let own = self
            .keeper
            .as_ref()
            .filter(|_| !self.results.is_empty())
            .map(|name| self.reader.address.sibling(name));
        for (keeper, address) in [(&mut shown.keeper, own), (&mut shown.staying_keeper, self.saved_keeper())]
        {
            if let Some(keeper) = keeper {
                keeper.release = address.map(|address| keepers::command(&address, pipeline));
            }
        }
        for step in &mut shown.steps {
            if let Some((result, found)) = self.results.get(&step.lane) {
                (step.result, step.found) = (Some(*result), found.as_ref().map(Into::into));
            }
        }
        shown
    }

    pub(super) fn recheck(
        &mut self,
        clusters: &mut BTreeMap<String, GroupChange>,
        options: &Options,
    ) -> Result<(), Problem> {
        let address = &self.reader.address;
        let listing = match &mut self.writer {
            // The plan has just found that no program reads, which takes seconds in some systems.
            Writer::Adapter(adapter) if options.is_unattended => adapter.read(Effort::Routine),
            Writer::Adapter(adapter) => adapter.read(Effort::BeforeMove),
            // Its cluster compares the offsets.
            Writer::Group(_) if options.is_unattended => return Ok(()),
            Writer::Group(_) => kafka::read(&mut cluster_of(clusters, address).cluster, address),
        };
        let mut now = only_reader(listing, address)?;
        now.lanes.retain(|lane| !self.is_partial || self.reader.lane(&lane.name).is_some());
        if let Some(step) = self.plan.outdated_by(&now) {
            return Err(Problem::other(format!(
                "{} has moved since the plan; run the command again",
                step.lane
            )));
        }
        if options.is_unattended {
            return Ok(());
        }
        self.target.check(&now)?;
        self.plan.check(&now, options.consent).map_err(|obstacle| Problem::other(obstacle.message))?;
        // The data that a restore needs may have gone meanwhile.
        if let Target::Saved(_) = self.target {
            let again = match &mut self.writer {
                Writer::Adapter(adapter) => adapter.plan(&now, &self.target)?,
                Writer::Group(_) => kafka_view::view(
                    &kafka_view::plan(
                        &mut cluster_of(clusters, address).cluster,
                        &now,
                        &self.target,
                        options.lanes(),
                    )?,
                    false,
                ),
            };
            let is_same = |(old, new): (&Step, &Step)| old.to.is_same(&new.to);
            if again.steps.len() != self.plan.steps.len()
                || !self.plan.steps.iter().zip(&again.steps).all(is_same)
            {
                return Err(Problem::other("its data has changed since the plan; run the command again"));
            }
        }
        self.reader = now;
        Ok(())
    }

    pub(super) fn write(
        &mut self,
        pipeline: &Pipeline,
        clusters: &mut BTreeMap<String, GroupChange>,
        notify: &mut dyn FnMut(Notice),
    ) -> Vec<Problem> {
        let kept = self.keep(pipeline, notify);
        let applied = kept.is_ok().then(|| self.apply(clusters).err()).flatten();
        let unread = self.read_back(pipeline, applied.is_some()).err();
        // A request without an answer may still take effect, so only a refusal shows that the keeper protects nothing.
        let is_refused = applied.as_ref().is_some_and(|problem| problem.cause != Cause::Unreachable)
            // A skip can delete a message and leave the position.
&& self.plan.skip.is_none()
&& !pipeline.session.stop.is_set();
        let unused = self.keeper.as_ref().filter(|_| kept.is_ok() && self.state() == State::Unchanged);
        let unreleased = unused
            .and_then(|name| release_unused(pipeline, &self.reader.address.sibling(name), is_refused).err());
        [kept.err(), applied, unread, unreleased].into_iter().flatten().collect()
    }

    fn keep(&mut self, pipeline: &Pipeline, notify: &mut dyn FnMut(Notice)) -> Result<(), Problem> {
        let (Some(name), Writer::Adapter(adapter)) = (&self.keeper, &mut self.writer) else { return Ok(()) };
        notify(Notice::Keeper(keepers::command(&self.reader.address.sibling(name), pipeline)));
        adapter.keep(&self.reader, &self.plan, name).map_err(|problem| Problem {
            message: format!(
                "cannot make the keeper: {problem}; --no-snapshot --irreversible moves without one"
            ),
            ..problem
        })
    }

    fn apply(&mut self, clusters: &mut BTreeMap<String, GroupChange>) -> Result<(), Problem> {
        match &mut self.writer {
            Writer::Adapter(adapter) => adapter.apply(&self.reader, &self.target, &self.plan),
            Writer::Group(index) => {
                let outcomes =
                    cluster_of(clusters, &self.reader.address).write_plan(*index).map_err(kafka::problem)?;
                outcomes.iter().try_for_each(|outcome| outcome.result.clone().map_err(kafka::problem))
            }
        }
    }

    /// Only this decides what a move has done. It also runs after a signal.
    fn read_back(&mut self, pipeline: &Pipeline, has_failed: bool) -> Result<(), Problem> {
        let (address, mut pipeline) = (&self.reader.address, pipeline.clone());
        pipeline.session.stop = Stop::default();
        let now = pipeline
            .open(address)
            .and_then(|mut adapter| only_reader(adapter.read(Effort::Routine), address));
        // A position does not show whether the leader epoch or the metadata of an offset was written.
        let is_blind = |step: &Step| {
            has_failed && matches!(self.writer, Writer::Group(_)) && step.from.is_same(&step.to)
        };
        for step in self.plan.changes() {
            let found = now.as_ref().ok().map(|now| self.plan.read_back(step, now));
            let result = match found {
                None | Some((Position::Unknown(_), _)) => ReadBack::Unknown,
                Some(_) if is_blind(step) => ReadBack::Unknown,
                Some((_, true)) => ReadBack::Ok,
                Some((position, _)) if position.is_same(&step.from) => ReadBack::Unmoved,
                Some(_) => ReadBack::Elsewhere,
            };
            self.results.insert(step.lane.clone(), (result, found.map(|(position, _)| position.clone())));
        }
        now.map(drop).map_err(|problem| problem.about("cannot read the positions back"))
    }
}

/// Releases the keeper of a reader that has not moved, unless the move may still take effect.
fn release_unused(pipeline: &Pipeline, keeper: &Address, is_refused: bool) -> Result<(), Problem> {
    if is_refused {
        keepers::release(pipeline, keeper).map_err(|problem| problem.about("the keeper remains"))?;
        pipeline.session.note(&format!("released the keeper {keeper}"));
    } else {
        pipeline.session.note(&format!(
            "the keeper stays, because the move may still take effect; if the position does not change, release it: {}",
            keepers::command(keeper, pipeline)
        ));
    }
    Ok(())
}
