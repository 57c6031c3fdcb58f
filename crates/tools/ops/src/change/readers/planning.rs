//! Reads each reader, and plans its move.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::{TopicFilter, counted};
use milepost_positions::{
    Activity, Adapter, Address, Cause, Effect, Effort, Plan, Problem, Reader, Target, Undo, keeper,
};
use milepost_systems::kafka;

use super::ReaderChange;
use super::one::{Move, Writer, only_reader};
use crate::Error;
use crate::addresses::{check_one, is_kafka};
use crate::change::groups::GroupChange;
use crate::change::unread::only_back_note;
use crate::change::{Options, kafka_view};
use crate::pipeline::{Pipeline, waiting};
use crate::select::Lanes;

/// How the readers of a change were chosen. One that milepost only reads is an error only if the user has named it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::change) enum Choice {
    Named,
    InSnapshot,
    /// Each has some of the chosen lanes, but need not have all.
    Filtered,
}

impl ReaderChange {
    /// Plans the move of each reader to its target.
    pub(in crate::change) fn plan(
        pipeline: &Pipeline,
        options: &Options,
        wanted: Vec<(Address, Target)>,
        choice: Choice,
    ) -> Result<Self, Error> {
        let session = &pipeline.session;
        let mut change = Self {
            pipeline: pipeline.clone(),
            options: options.clone(),
            moves: Vec::new(),
            clusters: BTreeMap::new(),
            problems: None,
        };
        // Each adapter gets a copy of the pipeline, and none needs the thousands of groups that it may have.
        change.pipeline.keep(|address| !is_kafka(address));
        let mut problems = Vec::new();
        for (address, target) in wanted {
            check_movable(&address)?;
            let planned = if is_kafka(&address) {
                change.plan_group(&address, target, choice)
            } else {
                change.plan_reader(&address, target, choice, |adapter, reader, target| {
                    adapter.plan(reader, target)
                })
            };
            match planned? {
                _ if session.stop.is_set() => return Err(Error::Stopped),
                Ok(one) if options.no_snapshot => {
                    change.moves.push(Move { plan: one.plan.without_snapshot(), ..one });
                }
                Ok(one) => change.moves.push(one),
                Err(problem) => problems.push(problem.about(address)),
            }
        }
        if choice != Choice::Named && !change.moves.is_empty() {
            for problem in problems.extract_if(.., |problem| problem.cause == Cause::ReadOnly) {
                session.note(&format!("skipped {problem}"));
            }
            if choice == Choice::InSnapshot && !problems.is_empty() {
                session.note("nothing was changed; to restore only some readers, name their addresses after the snapshot");
            }
        }
        session.fail(problems)?;
        change.clusters.values_mut().try_for_each(GroupChange::warn)?;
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
        let mut change = Self::plan(pipeline, options, Vec::new(), Choice::Named)?;
        let mut one = change
            .plan_reader(address, Target::Shift(1), Choice::Named, move |adapter, reader, _| {
                adapter.plan_skip(reader, offset.as_deref())
            })?
            .map_err(|problem| problem.about(address))?;
        // The keeper and the undo must leave the other lanes alone.
        one.is_partial |= one.reader.lanes.len() > 1;
        one.reader.lanes.retain(|lane| one.plan.steps.iter().any(|step| step.lane == lane.name));
        if options.no_snapshot {
            one.plan = one.plan.without_snapshot();
        }
        if options.no_keeper && one.plan.keeper.is_some() {
            one.plan = one.plan.without_keeper();
            change.options.consent.irreversible = true;
        }
        change.moves.push(one);
        Ok(change)
    }

    /// Plans a change of the pipeline's reader that no target describes.
    pub(in crate::change) fn plan_with(
        pipeline: &Pipeline,
        options: &Options,
        plan_lanes: impl Fn(&mut dyn Adapter, &Reader) -> Result<Plan, Problem> + Send + 'static,
    ) -> Result<Self, Error> {
        let address = &pipeline.addresses[0];
        check_movable(address)?;
        let mut change = Self::plan(pipeline, options, Vec::new(), Choice::Named)?;
        // As with a file, only the steps say where each lane goes.
        let target = Target::File(String::new());
        let mut planned = change
            .plan_reader(address, target, Choice::Named, move |adapter, reader, _| {
                plan_lanes(adapter, reader)
            })?
            .map_err(|problem| problem.about(address))?;
        if options.no_snapshot {
            planned.plan = planned.plan.without_snapshot();
        }
        change.moves.push(planned);
        Ok(change)
    }

    fn plan_reader(
        &self,
        address: &Address,
        mut target: Target,
        choice: Choice,
        plan_lanes: impl Fn(&mut dyn Adapter, &Reader, &Target) -> Result<Plan, Problem> + Send + 'static,
    ) -> Result<Result<Move, Problem>, Error> {
        let stop = &self.pipeline.session.stop;
        let mut adapter = self.pipeline.open(address).map_err(|problem| problem.about(address))?;
        let (listing, mut adapter) = waiting(stop, move || (adapter.read(Effort::BeforeMove), adapter))?;
        let mut reader = match only_reader(listing, address) {
            Ok(reader) => reader,
            Err(problem) => return Ok(Err(problem)),
        };
        let mut is_partial = narrow(&mut reader, &mut target, self.options.lanes(), choice)?;
        let only_back = self.options.only_back;
        waiting(stop, move || {
            target.check(&reader)?;
            let mut plan = plan_lanes(&mut *adapter, &reader, &target)?;
            if only_back && let Some(note) = leave_lanes_that_skip(&mut reader, &plan) {
                is_partial = true;
                plan = if reader.lanes.is_empty() {
                    Plan::new(Vec::new(), Undo::Exact)
                } else {
                    plan_lanes(&mut *adapter, &reader, &target)?
                };
                plan.notes.push(note);
            }
            Ok(Move {
                writer: Writer::Adapter(adapter),
                reader,
                is_partial,
                target,
                plan,
                keeper: None,
                results: BTreeMap::new(),
            })
        })
    }

    /// All groups of a cluster share one connection.
    fn plan_group(
        &mut self,
        address: &Address,
        mut target: Target,
        choice: Choice,
    ) -> Result<Result<Move, Problem>, Error> {
        let groups = match self.clusters.entry(address.server()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                // The adapter refuses an invalid address.
                self.pipeline.open(address).map_err(|problem| problem.about(address))?;
                let session = self.pipeline.kafka_session(address);
                match session.connect().and_then(|cluster| GroupChange::empty(&session, cluster)) {
                    Ok(groups) => new.insert(groups),
                    Err(error) => return Ok(Err(error.into_problem())),
                }
            }
        };
        let mut reader = match only_reader(kafka::read(&mut groups.cluster, address), address) {
            Ok(reader) => reader,
            Err(problem) => return Ok(Err(problem)),
        };
        let mut is_partial = narrow(&mut reader, &mut target, self.options.lanes(), choice)?;
        let planned = target
            .check(&reader)
            .and_then(|()| kafka_view::plan(&mut groups.cluster, &reader, &target, self.options.lanes()));
        let mut offsets = match planned {
            Ok(offsets) => offsets,
            Err(problem) => return Ok(Err(problem)),
        };

        let mut notes = left_out_notes(
            &reader,
            &target,
            &offsets,
            self.options.topics.iter().filter(|_| choice == Choice::Named),
        );
        let left_count = if self.options.only_back { offsets.keep_only_moves_back() } else { 0 };
        if left_count > 0 {
            is_partial = true;
            reader.lanes.retain(|lane| {
                offsets.moves.iter().any(|planned| kafka::logs::name(&planned.partition) == lane.name)
            });
            notes.push(only_back_note(left_count, "partition"));
        }
        Ok(groups.add(offsets).map_err(kafka::problem).map(|index| {
            let mut plan = kafka_view::view(&groups.plans[index], matches!(target, Target::Place(_)));
            plan.notes.append(&mut notes);
            Move {
                writer: Writer::Group(index),
                reader,
                is_partial,
                target,
                plan,
                keeper: None,
                results: BTreeMap::new(),
            }
        }))
    }
}

fn left_out_notes<'a>(
    reader: &Reader,
    target: &Target,
    plan: &OffsetPlan,
    topics: impl Iterator<Item = &'a TopicFilter>,
) -> Vec<String> {
    let mut notes = Vec::new();
    if matches!(target, Target::Saved(_)) {
        return notes;
    }
    let uncommitted = reader.lanes.len().saturating_sub(plan.moves.len() + plan.forgets.len());
    if uncommitted > 0 {
        notes.push(format!(
            "the plan leaves out {} without a committed offset; to set one, choose the partition with --topic and give a fixed target",
            counted(uncommitted, "partition")
        ));
    }
    for filter in topics {
        for name in filter.partitions.iter().map(|index| format!("{}:{index}", filter.topic)) {
            if reader.lane(&name).is_none() {
                notes.push(format!("the plan leaves out {name}, because the group has no such partition"));
            }
        }
    }
    notes
}

/// Takes the lanes from a reader that its plan does not certainly move back. Returns a note if there are any.
fn leave_lanes_that_skip(reader: &mut Reader, plan: &Plan) -> Option<String> {
    let may_skip = |name: &str| {
        plan.steps
            .iter()
            .any(|step| step.lane == name && matches!(step.effect, Effect::Skips(_) | Effect::Changes))
    };
    let count = reader.lanes.extract_if(.., |lane| may_skip(&lane.name)).count();
    (count > 0).then(|| only_back_note(count, "lane"))
}

fn check_movable(address: &Address) -> Result<(), Error> {
    check_one(address)?;
    if keeper::made(address).is_some() {
        return Err(Error::Usage(format!(
            "{address} is a keeper, and an undo depends on its position; `milepost group delete` releases it"
        )));
    }
    Ok(())
}

/// Keeps the chosen lanes of a reader and of its saved positions. Returns whether the move is of some lanes only.
fn narrow(reader: &mut Reader, target: &mut Target, lanes: Lanes<'_>, choice: Choice) -> Result<bool, Error> {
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
    reader.lanes.retain(|lane| !saved.is_partial || saved.lane(&lane.name).is_some());
    saved.is_partial |= !lanes.is_all();
    Ok(saved.is_partial)
}
