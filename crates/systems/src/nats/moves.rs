//! The requests that plan and make a move.

use milepost_model::Timestamp;
use milepost_positions::{Address, Plan, Problem, Reader, Saved, Target, keeper};
use serde::Deserialize;
use serde_json::{Value, json};

use super::answers::{Delivery, Retention, Time};
use super::api::Api;
use super::plan::{self, Move};
use super::reader::{Facts, Log, next_of};
use super::seek;

/// The stream and the consumer that an address names.
pub(super) fn names(address: &Address) -> (&str, &str) {
    (address.part(0).unwrap_or_default(), address.name())
}

/// What a look has found: the consumer, its stream, and its next sequence.
fn found(reader: &Reader) -> Option<(Facts, Log, u64)> {
    let lane = reader.lanes.first()?;
    Some((reader.native.get()?, lane.native.get()?, next_of(&lane.position)?))
}

fn gone() -> Problem {
    Problem::not_found("the consumer does not exist; let its application create it, stop that, and try again")
}

fn saved_next(saved: &Saved, stream: &str) -> Result<u64, Problem> {
    saved.lane(stream).and_then(|lane| next_of(&lane.position)).ok_or_else(|| {
        Problem::other(format!(
            "the consumer had no position in {stream} then, and milepost deletes no consumer"
        ))
    })
}

/// The consumer as it was saved. A history has only positions.
fn saved_facts(target: &Target) -> Option<Facts> {
    let Target::Saved(saved) = target else { return None };
    Facts::deserialize(&saved.native).ok()
}

pub(super) fn plan(api: &mut Api, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
    let (stream, _) = names(&reader.address);
    let mut notes = Vec::new();
    let mut plan = match found(reader) {
        Some((facts, log, from)) => {
            let asked = resolve(api, stream, (&facts.config, &log, from), target, &mut notes)?;
            let is_restore = matches!(target, Target::Saved(_));
            let to = if is_restore && asked == from { from } else { existing(&log, asked, &mut notes) };
            let lowest = lowest(api, stream, &facts.config, &log)?;
            Move { stream, log: &log, facts: &facts, from, to, lowest, is_restore }.plan()?
        }
        None => {
            let (Target::Saved(saved), Some(facts)) = (target, saved_facts(target)) else {
                return Err(gone());
            };
            let now = api.stream(stream)?;
            let (log, next) = (Log::of(&now, &facts.config), saved_next(saved, stream)?);
            // The shared checks of the source and the end need a lane.
            if saved.lane(stream).is_some_and(|lane| lane.source.as_ref() != Some(&now.created))
                || next > log.end()
            {
                return Err(Problem::other(format!(
                    "{stream} was replaced or cut short since the position was saved, so the position would mean other messages"
                )));
            }
            plan::creation(stream, &log, &facts.config, existing(&log, next, &mut notes))?
        }
    };
    if plan.keeper.is_some() {
        plan::limit_keeper(&mut plan, api.stream(stream)?.config.consumer_limits.inactive_threshold);
    }
    if saved_facts(target).is_some_and(|then| then.done_above_floor_max > 0) && !plan.is_void() {
        notes.push(
            "messages that were acknowledged above the saved floor come again, if they exist".to_owned(),
        );
    }
    plan.notes.extend(notes);
    Ok(plan)
}

/// A position before the oldest message would look like a loss.
fn existing(log: &Log, next: u64, notes: &mut Vec<String>) -> u64 {
    if next < log.start() {
        notes.push(format!(
            "the messages before {} are gone, so the consumer goes on there and not at {next}",
            log.start()
        ));
    }
    next.max(log.start())
}

fn resolve(
    api: &mut Api,
    stream: &str,
    (config, log, from): (&Delivery, &Log, u64),
    target: &Target,
    notes: &mut Vec<String>,
) -> Result<u64, Problem> {
    match target {
        Target::Earliest => Ok(log.start()),
        Target::Latest => Ok(log.end()),
        Target::Place(text) => text.parse().ok().filter(|seq| *seq > 0).ok_or_else(|| {
            Problem::invalid(format!(
                "invalid target {text:?}: expected the sequence of a message, from 1 on"
            ))
        }),
        Target::Since(time) => seek::since(log, *time, &mut |seq| api.message(stream, seq, &[">"])),
        Target::Shift(count) => {
            let filters = config.filters();
            let to = seek::shifted(log, from, *count, &mut |seq| api.message(stream, seq, &filters))?;
            let (edge, word) = if *count < 0 { (log.start(), "earliest") } else { (log.end(), "latest") };
            if to.is_none() {
                notes.push(format!(
                    "the stream has fewer than {} messages that way; using {word}",
                    count.unsigned_abs()
                ));
            }
            Ok(to.unwrap_or(edge))
        }
        Target::File(_) => Err(Problem::invalid("NATS has no file of positions; give a sequence or a time")),
        Target::Saved(saved) => saved_next(saved, stream),
    }
}

/// The lowest sequence to which the server resets this consumer.
fn lowest(api: &mut Api, stream: &str, config: &Delivery, log: &Log) -> Result<u64, Problem> {
    match Time::try_from(config.opt_start_time.clone()) {
        Ok(time) if log.has_reset() => seek::since(log, time.0, &mut |seq| api.message(stream, seq, &[">"])),
        _ => Ok(config.opt_start_seq),
    }
}

pub(super) fn keep(api: &mut Api, reader: &Reader, name: &str) -> Result<(), Problem> {
    let (facts, _, next) = found(reader).ok_or_else(gone)?;
    api.create(names(&reader.address).0, name, &plan::keeper(name, &facts.config, next))
}

pub(super) fn apply(
    api: &mut Api,
    reader: &Reader,
    target: &Target,
    plan: &Plan,
    now: Timestamp,
) -> Result<(), Problem> {
    let (stream, name) = names(&reader.address);
    let Some(to) = plan.changes().find_map(|step| next_of(&step.to)) else { return Ok(()) };
    match found(reader) {
        Some(_) if plan.recreates.is_none() => api.reset(stream, name, to),
        Some((facts, log, _)) if log.retention == Retention::Interest => {
            // While the consumer is gone, the stream would delete its messages. The index is none that a command uses.
            let bridge = keeper::name(now, usize::from(u16::MAX));
            api.may_create(stream, name)?;
            api.create(stream, &bridge, &plan::keeper(&bridge, &facts.config, to))?;
            recreate(api, (stream, name), &facts.config, &log, to)
                .and_then(|()| api.delete(stream, &bridge))
                .map_err(|problem| Problem {
                    words: format!("{problem}; the keeper {bridge} still holds the messages"),
                    ..problem
                })
        }
        Some((facts, log, _)) => {
            api.may_create(stream, name)?;
            recreate(api, (stream, name), &facts.config, &log, to)
        }
        None => {
            let config = saved_facts(target).ok_or_else(gone)?.config;
            let log = Log::of(&api.stream(stream)?, &config);
            create(
                api,
                (stream, name),
                json!(config),
                plan::keeps_policy(&config, &log, to).then_some(&log),
                to,
            )
        }
    }
}

/// No signal interrupts it, because the whole configuration exists only here between the two requests.
fn recreate(
    api: &mut Api,
    (stream, name): (&str, &str),
    config: &Delivery,
    log: &Log,
    to: u64,
) -> Result<(), Problem> {
    #[derive(Deserialize)]
    struct Whole {
        config: Value,
    }
    let whole = api.consumer::<Whole>(stream, name)?.config;
    api.delete(stream, name)?;
    create(api, (stream, name), whole, plan::keeps_policy(config, log, to).then_some(log), to).map_err(
        |problem| problem.about("the consumer was deleted, and a restore of its snapshot creates it again"),
    )
}

/// With `from_start_of`, the start policy stays.
fn create(
    api: &mut Api,
    (stream, name): (&str, &str),
    mut config: Value,
    from_start_of: Option<&Log>,
    to: u64,
) -> Result<(), Problem> {
    if let Some(fields) = config.as_object_mut() {
        fields.insert("name".to_owned(), json!(name));
    }
    let Some(log) = from_start_of else { return api.create(stream, name, &plan::starting_at(config, to)) };
    api.create(stream, name, &config)?;
    if to > log.start() { api.reset(stream, name, to) } else { Ok(()) }
}
