//! The requests that plan and make a move.

use milepost_model::Timestamp;
use milepost_positions::{
    Address, Effect, Hazard, HazardKind, Measure, Plan, Position, Problem, Reader, Saved, Target, Unit,
    keeper,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::answers::{Consumer, Delivery, Named as _, Retention, Stream, Time, starting_at};
use super::api::Api;
use super::keepers::{self, Mark};
use super::plan::{self, Move};
use super::reader::{ConsumerState, Facts, Log, is_filtered, sequence_after};
use super::{limits, seek};

/// Returns the names of the stream and of the consumer in an address.
pub(super) fn stream_and_consumer(address: &Address) -> (&str, &str) {
    (address.part(0).unwrap_or_default(), address.name())
}

fn missing_consumer() -> Problem {
    Problem::not_found("the consumer does not exist; let its application create it, stop that, and try again")
}

/// Returns the next sequence that a saved consumer had in this stream.
fn saved_next(saved: &Saved, stream: &str) -> Result<u64, Problem> {
    saved.lane(stream).and_then(|lane| sequence_after(&lane.position)).ok_or_else(|| {
        Problem::other(format!(
            "the consumer had no position in {stream} then, and milepost deletes no consumer"
        ))
    })
}

/// Returns the consumer as a snapshot has saved it. Other targets give `None`, also a history, which has only
/// positions.
fn saved_facts(target: &Target) -> Option<Facts> {
    let Target::Saved(saved) = target else { return None };
    Facts::deserialize(&saved.native).ok()
}

/// Plans to move a consumer, or to create it again from a snapshot if it is gone.
pub(super) fn plan(api: &mut Api, reader: &Reader, target: &Target) -> Result<Plan, Problem> {
    let (stream, _) = stream_and_consumer(&reader.address);
    if let Some(Position::Unknown(why)) = reader.lanes.first().map(|lane| &lane.position) {
        return Err(Problem::other(format!("the position is unknown, so a move could not be undone: {why}")));
    }

    // These notes are about the target, and come after all others.
    let mut notes = Vec::new();
    let state = ConsumerState::from_reader(reader);
    // The rest of an interrupted move is planned and checked like a move to its sequence.
    let target = match target {
        Target::Saved(saved) if saved.is_target && state.is_some() => {
            &Target::Place(saved_next(saved, stream)?.to_string())
        }
        _ => target,
    };
    let mut plan = match state {
        Some(state) => plan_existing(api, stream, &state, target, &mut notes)?,
        None => plan_missing(api, stream, target, &mut notes)?,
    };

    let stream_info = api.stream(stream)?;
    if let Target::Saved(saved) = target {
        let facts = reader.native.get::<Facts>();
        let is_keeper_gone = keepers::plan_saved(api, &stream_info, facts.as_ref(), saved, &mut plan)?;
        check_gaps(api, &mut plan, &stream_info, saved, facts.as_ref(), is_keeper_gone)?;
        check_filters(&mut plan, &stream_info, reader, saved);
    } else {
        warn_of_gaps(&mut plan, &stream_info);
    }
    if plan.keeper.is_some() || plan.recreates.is_some() {
        keepers::apply_consumer_limits(&mut plan, &reader.address, &stream_info, api.account())?;
    }
    limits::limit_undo(&mut plan, &stream_info);

    // With a filter, a saved position can be far before the consumer's first unread message. The restore is
    // complete if the stream still has that message, even if it no longer reaches back to the position.
    let saved_facts = saved_facts(target);
    let oldest = stream_info.state.first_seq.max(1);
    let has_first_unread = saved_facts.as_ref().is_some_and(|saved| saved.unread_from >= oldest);
    plan.restores_all = has_first_unread && limits::gap_settings(&stream_info.config).is_empty();

    if saved_facts.is_some_and(|saved| saved.done_above_floor_max > 0) && !plan.is_noop() {
        notes.push(
            "messages that were acknowledged above the saved floor come again, if they exist".to_owned(),
        );
    }
    plan.notes.extend(notes);
    Ok(plan)
}

/// Plans the move of a consumer that exists.
fn plan_existing(
    api: &mut Api,
    stream: &str,
    state: &ConsumerState,
    target: &Target,
    notes: &mut Vec<String>,
) -> Result<Plan, Problem> {
    let ConsumerState { facts, log, next: from } = state;
    let asked = resolve_target(api, stream, state, target, notes)?;

    // A restore of the present position changes nothing, even if that position is before the oldest message.
    let is_restore = matches!(target, Target::Saved(saved) if !saved.is_before_skip);
    let to = if is_restore && asked == *from { asked } else { raise_to_oldest(log, asked, notes) };

    // One open message keeps the position where it was, while the consumer acknowledges later ones.
    let has_read_on =
        saved_facts(target).is_some_and(|then| facts.done_above_floor_max > then.done_above_floor_max);
    let is_restore = is_restore && !has_read_on;

    let lowest = lowest_reset(api, stream, &facts.config, log)?;
    let mut plan = Move { stream, log, facts, from: *from, to, lowest, is_restore }.plan()?;
    if matches!(target, Target::Since(_)) && to == log.start() && to > 1 {
        check_time_before_oldest(&mut plan, stream, *from, to);
    }

    // A restore has a check of its own, which knows the consumer's first unread message.
    if matches!(target, Target::Place(_) | Target::Shift(_)) && asked < to && asked < *from {
        plan.unrestored.push(format!(
            "{stream} cannot go back to the message {asked}, only to {to}; the messages in between are gone"
        ));
    }
    Ok(plan)
}

/// Checks a move to a time before the oldest message. The stream does not tell the times of the messages that
/// it has deleted.
fn check_time_before_oldest(plan: &mut Plan, stream: &str, from: u64, oldest: u64) {
    let gone = format!(
        "the messages before {oldest} are gone, and some of them may have been of that time or later"
    );
    if oldest < from {
        let advice = "go on only if the remaining messages are enough";
        plan.hazards.push(Hazard::new(HazardKind::UncheckedRewind, gone, advice));
    } else {
        plan.unrestored.push(format!("{stream} cannot go back: {gone}"));
    }
}

/// Plans to create a consumer that is gone. Only a snapshot has the configuration for that.
fn plan_missing(
    api: &mut Api,
    stream: &str,
    target: &Target,
    notes: &mut Vec<String>,
) -> Result<Plan, Problem> {
    let Target::Saved(saved) = target else { return Err(missing_consumer()) };
    let facts = saved_facts(target).ok_or_else(missing_consumer)?;
    let stream_info = api.stream(stream)?;
    let log = Log::new(&stream_info, &facts.config);
    let next = saved_next(saved, stream)?;

    // The checks that all systems share need a lane, which a missing consumer lacks. So they are made here.
    let is_replaced =
        saved.lane(stream).is_some_and(|lane| lane.source.as_ref() != Some(&stream_info.created));
    if is_replaced || next > log.end() {
        return Err(Problem::other(format!(
            "{stream} was replaced or cut short since the position was saved, so the position would mean other messages"
        )));
    }

    let to = raise_to_oldest(&log, next, notes);
    plan::plan_creation(stream, &log, &facts.config, to)
}

/// Raises a sequence to that of the oldest message, with a note. A position before the oldest message would
/// look like a loss.
fn raise_to_oldest(log: &Log, next: u64, notes: &mut Vec<String>) -> u64 {
    if next < log.start() {
        notes.push(format!(
            "the messages before {} are gone, so the consumer goes on there and not at {next}",
            log.start()
        ));
    }
    next.max(log.start())
}

/// Fails a restore after whose position messages may be missing. The stream counts its gaps, but does not
/// tell where they are.
fn check_gaps(
    api: &mut Api,
    plan: &mut Plan,
    stream: &Stream,
    saved: &Saved,
    present: Option<&Facts>,
    is_keeper_gone: bool,
) -> Result<(), Problem> {
    let log = Log::new(stream, &Delivery::default());
    let mut causes = limits::gap_settings(&stream.config);
    // Without the snapshot's keeper, an interest stream deletes the messages that only the keeper has held.
    if is_keeper_gone {
        causes.push("the end of the keeper".to_owned());
    }
    // Without any keeper, it deletes each message that the consumer has acknowledged since. The undo of a
    // skip is meant to bring back only one message, which the caller looks up.
    if log.retention == Retention::Interest && saved.keeper.is_none() && !saved.is_before_skip {
        causes.push("the retention interest".to_owned());
    }
    // A move forward is not meant to bring anything back.
    let step_back = plan.steps.iter().find(|step| !matches!(step.effect, Effect::Skips(_)));
    let Some(to) = step_back.and_then(|step| sequence_after(&step.to)) else { return Ok(()) };

    // The gaps that the stream had at the snapshot are no new loss. But if the stream's start has advanced
    // since, each sequence that was cut off may have been an old gap. With 10 gaps at the snapshot and 4
    // sequences cut off, only 6 old gaps are sure to remain.
    let mut old_gaps = 0;
    if let Some(saved_log) = saved.lanes.first().and_then(|lane| Log::deserialize(&lane.native).ok()) {
        let cut_off = log.start().saturating_sub(saved_log.start());
        old_gaps = saved_log.gaps().saturating_sub(cut_off);
    }
    let new_gaps = log.gaps().saturating_sub(old_gaps);
    let missed_max = new_gaps.min(log.end().saturating_sub(to));
    if missed_max == 0 {
        return Ok(());
    }

    // An interest stream or a work queue also has a harmless gap for each message that only other consumers
    // needed, so the consumer's own messages are counted. For a skip, the caller looks up the one message.
    if log.retention != Retention::Limits && causes.is_empty() {
        if saved.is_before_skip {
            return Ok(());
        }
        return count_saved_messages(api, plan, stream, saved, present);
    }

    let cause = if causes.is_empty() { "a deletion".to_owned() } else { causes.join(" or ") };
    plan.unrestored.push(format!(
        "{cause} has removed messages from the middle of the stream, so the consumer cannot go back to all, and may miss {} from {to} on",
        Measure::at_most(missed_max, Unit::Messages)
    ));
    Ok(())
}

/// Fails a restore if the stream has fewer of the consumer's unread messages than the snapshot has counted.
/// What cannot be counted needs consent. `present` is the consumer, if it exists.
fn count_saved_messages(
    api: &mut Api,
    plan: &mut Plan,
    stream: &Stream,
    saved: &Saved,
    present: Option<&Facts>,
) -> Result<(), Problem> {
    let unchecked = |why: &str| {
        let message = format!("the stream has gaps where it has deleted messages, and {why}");
        Hazard::new(HazardKind::UncheckedRewind, message, "go on only if the remaining messages are enough")
    };
    let saved_log = saved.lanes.first().and_then(|lane| Log::deserialize(&lane.native).ok());
    let (Ok(then), Some(saved_log)) = (Facts::deserialize(&saved.native), saved_log) else {
        plan.hazards.push(unchecked("the saved position does not tell how many the consumer had to read"));
        return Ok(());
    };

    // Without a filter, each sequence since the snapshot was a message for the consumer too.
    let log = Log::new(stream, &then.config);
    let until = if log.is_filtered { saved_log.end() } else { log.end() };
    let first_undelivered = then.delivered.saturating_add(1);
    let arrived = until.saturating_sub(saved_log.end().max(first_undelivered));
    let undelivered = then.num_pending.saturating_add(arrived);
    if undelivered.saturating_add(then.num_ack_pending) > seek::COUNTED_MAX as u64 {
        plan.hazards.push(unchecked("the consumer's own messages are too many to count"));
        return Ok(());
    }

    // The open messages are counted apart, because done ones lie between them.
    let next = saved_next(saved, stream.name())?;
    let filters = then.config.filters();
    let mut lookup = |seq| api.message(stream.name(), seq, &filters);
    let mut missing = seek::missing_between(next, first_undelivered, then.num_ack_pending, &mut lookup)?;
    missing += seek::missing_between(first_undelivered, until, undelivered, &mut lookup)?;
    if missing > 0 {
        plan.unrestored.push(format!(
            "the stream has deleted messages since the snapshot, so the consumer cannot go back to all, and misses {} from {next} on",
            Measure::exact(missing, Unit::Messages)
        ));
    } else if log.retention == Retention::Workqueue && present.is_some_and(|now| now.delivered >= until) {
        plan.hazards.push(unchecked("those that the consumer has acknowledged since the snapshot are gone"));
    }
    Ok(())
}

/// Refuses to take a consumer back to its snapshot if its filter no longer takes all subjects that it took
/// then.
fn check_filters(plan: &mut Plan, stream: &Stream, reader: &Reader, saved: &Saved) {
    // A history has no filters, and a consumer that is gone gets its saved ones.
    let Ok(then) = Facts::deserialize(&saved.native) else { return };
    let Some(now) = reader.native.get::<Facts>() else { return };
    // The position of another consumer promises none of that consumer's subjects.
    if saved.address.name() != reader.address.name() {
        return;
    }
    let goes_back = plan.changes().any(|step| !matches!(step.effect, Effect::Skips(_)));
    if !goes_back || !is_filtered(&stream.config, &now.config) {
        return;
    }

    let filters = now.config.filters();
    let saved_filters = then.config.filters();
    if keepers::covers_all(&filters, &saved_filters) {
        return;
    }
    let message = format!(
        "the consumer's filter has changed from {} to {}, so it would not get the messages of the other subjects",
        saved_filters.join(" "),
        filters.join(" ")
    );
    let advice = "set the old filter again first; to go back with the new one, use `milepost group reset` with a sequence";
    plan.hazards.push(Hazard::new(HazardKind::NotBroughtBack, message, advice));
}

/// Asks for consent to a rewind on a stream with gaps. The gaps may lie elsewhere, or be intended, as in a
/// key-value bucket. Only a snapshot could tell new gaps from old ones.
fn warn_of_gaps(plan: &mut Plan, stream: &Stream) {
    let Some(step) = plan.changes().next() else { return };
    let Some(from) = sequence_after(&step.from) else { return };
    let Some(to) = sequence_after(&step.to) else { return };

    let gaps = Log::new(stream, &Delivery::default()).gaps();
    let missed_max = gaps.min(from.saturating_sub(to));
    if missed_max == 0 {
        return;
    }
    let message = format!(
        "the stream has gaps where it has deleted messages, so the consumer may miss {} from {to} on",
        Measure::at_most(missed_max, Unit::Messages)
    );
    let advice = "go on only if the remaining messages are enough";
    plan.hazards.push(Hazard::new(HazardKind::UncheckedRewind, message, advice));
}

/// Returns the sequence of the next message that a target means.
fn resolve_target(
    api: &mut Api,
    stream: &str,
    state: &ConsumerState,
    target: &Target,
    notes: &mut Vec<String>,
) -> Result<u64, Problem> {
    let log = &state.log;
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
            let filters = state.facts.config.filters();
            let shifted =
                seek::shifted(log, state.next, *count, &mut |seq| api.message(stream, seq, &filters))?;
            if let Some(to) = shifted {
                return Ok(to);
            }

            // The shift reaches into the deleted messages, so it means the last of them, or an earlier one.
            if *count < 0 && log.start() > 1 {
                let last_deleted = log.start() - 1;
                return Ok(state.next.saturating_add_signed(*count).clamp(1, last_deleted));
            }

            let (edge, edge_name) =
                if *count < 0 { (log.start(), "earliest") } else { (log.end(), "latest") };
            notes.push(format!(
                "the stream has fewer than {} messages that way; using {edge_name}",
                count.unsigned_abs()
            ));
            Ok(edge)
        }
        Target::File(_) => Err(Problem::invalid("NATS has no file of positions; give a sequence or a time")),
        Target::Saved(saved) => saved_next(saved, stream),
    }
}

/// Returns the lowest sequence to which the server resets this consumer: the start time or start sequence in
/// its configuration.
pub(super) fn lowest_reset(
    api: &mut Api,
    stream: &str,
    config: &Delivery,
    log: &Log,
) -> Result<u64, Problem> {
    // A server that cannot reset at all is spared the search.
    if let Ok(start_time) = Time::try_from(config.opt_start_time.clone())
        && log.has_reset()
    {
        return seek::since(log, start_time.0, &mut |seq| api.message(stream, seq, &[">"]));
    }
    Ok(config.opt_start_seq)
}

/// Creates the keeper of a plan: a consumer that nobody reads, so that the interest stream keeps the messages
/// for it.
pub(super) fn keep(api: &mut Api, reader: &Reader, plan: &Plan, name: &str) -> Result<(), Problem> {
    let ConsumerState { facts, log, next: from } =
        ConsumerState::from_reader(reader).ok_or_else(missing_consumer)?;
    let (stream, consumer) = stream_and_consumer(&reader.address);
    let to = plan.changes().find_map(|step| sequence_after(&step.to)).unwrap_or(from);

    let mut config = keepers::config(name, &facts.config, keepers::start(&facts, &log, from, to));
    if keepers::forgotten_given_up(&facts, &log, to).is_some() {
        keepers::note_given_up(&mut config, from.min(to));
    }
    if keepers::leaves_messages_unheld(&log, plan) {
        Mark { consumer: consumer.to_owned(), until: from }.write(&mut config);
    }
    api.create(stream, name, &config)
}

/// Carries out a plan: it creates a missing consumer, or deletes and creates one that cannot be reset, or
/// resets it.
pub(super) fn apply(
    api: &mut Api,
    reader: &Reader,
    target: &Target,
    plan: &Plan,
    now: Timestamp,
) -> Result<(), Problem> {
    let (stream, name) = stream_and_consumer(&reader.address);
    let Some(to) = plan.changes().find_map(|step| sequence_after(&step.to)) else { return Ok(()) };

    let Some(ConsumerState { log, next: from, .. }) = ConsumerState::from_reader(reader) else {
        let config = saved_facts(target).ok_or_else(missing_consumer)?.config;
        let log = Log::new(&api.stream(stream)?, &config);
        return create(api, stream, name, &config, &log, to);
    };

    if plan.recreates.is_some() {
        // The temporary consumer takes the highest index, so that its name differs from those of the
        // command's keepers.
        let temporary_name = keeper::name(now, usize::from(u16::MAX));
        return recreate(api, stream, name, &temporary_name, &log, to);
    }

    // An undo that goes back relies on the snapshot's keeper. The mark stops a release of that keeper until
    // the consumer has caught up.
    if let Target::Saved(Saved { keeper: Some(keeper), .. }) = target
        && plan.keeper_stays.is_some()
        && keepers::leaves_messages_unheld(&log, plan)
    {
        keepers::add_mark(api, stream, keeper, Mark { consumer: name.to_owned(), until: from })?;
    }
    api.reset(stream, name, to)
}

/// Deletes a consumer, and creates it again at `to`. No signal interrupts these steps.
///
/// `temporary_name` is first used for a trial of the new configuration, and then for a keeper.
fn recreate(
    api: &mut Api,
    stream: &str,
    name: &str,
    temporary_name: &str,
    log: &Log,
    to: u64,
) -> Result<(), Problem> {
    let config = api.consumer::<Consumer>(stream, name)?.config;

    // The consumer is deleted only once it is known that it can be created again.
    api.check_right_to_create(stream, name)?;
    api.try_config(stream, temporary_name, &new_config(temporary_name, &config, log, to)).map_err(
        |problem| {
            problem.about("the consumer stays as it is, because a trial of its new configuration failed")
        },
    )?;

    let replace = |api: &mut Api| {
        api.delete(stream, name)?;
        create(api, stream, name, &config, log, to).map_err(|problem| {
            problem.about("the consumer was deleted, and a restore of its snapshot creates it again")
        })
    };
    if log.retention != Retention::Interest {
        return replace(api);
    }

    // While the consumer is gone, an interest stream would delete its messages. A keeper holds them for that
    // moment.
    api.create(stream, temporary_name, &keepers::config(temporary_name, &config, to))?;
    replace(api).and_then(|()| api.delete(stream, temporary_name)).map_err(|problem| Problem {
        message: format!("{problem}; the keeper {temporary_name} still holds the messages"),
        ..problem
    })
}

/// Returns the old configuration under this name, with another start policy if the old one cannot reach `to`.
fn new_config(name: &str, old: &Delivery, log: &Log, to: u64) -> Value {
    let mut config = json!(old);
    config["name"] = json!(name);
    if !old.durable_name.is_empty() {
        config["durable_name"] = json!(name);
    }
    if plan::keeps_policy(old, log, to) { config } else { starting_at(config, to) }
}

/// Creates a consumer with its old configuration, so that its next message is `to`.
fn create(
    api: &mut Api,
    stream: &str,
    name: &str,
    old: &Delivery,
    log: &Log,
    to: u64,
) -> Result<(), Problem> {
    api.create(stream, name, &new_config(name, old, log, to))?;

    // A consumer that keeps the start policy `all` begins at the oldest message, and needs a reset to get
    // further.
    if plan::keeps_policy(old, log, to) && to > log.start() {
        api.reset(stream, name, to)?;
    }
    Ok(())
}
