//! Skips one message. A reset would forget the acknowledgements above the floor, so an open message is
//! terminated instead.
//!
//! What a skip needs depends on the message. For the first open one, the clients may keep running, but one
//! that already has the message can still process it. For a later open one, the clients must be stopped,
//! `--offset` must name it, and the consumer's `ack_policy` must be `explicit`. For the next undelivered one,
//! the clients must be stopped, and no earlier message may be open.

use milepost_positions::{
    Effect, Hazard, HazardKind, Measure, Plan, Position, Problem, Progress, Reader, Skip, SkipMethod, Step,
    Undo, Unit,
};

use super::answers::{Consumer, Retention};
use super::api::Api;
use super::plan::Move;
use super::reader::{ConsumerState, Facts, place_before};
use super::{keepers, limits, moves, peek};

fn parse_sequence(text: &str) -> Result<u64, Problem> {
    text.parse().ok().filter(|seq| *seq > 0).ok_or_else(|| {
        Problem::invalid(format!("invalid --offset {text:?}: expected the sequence of a message, from 1 on"))
    })
}

/// Plans to skip the message with the sequence `offset`, or else the first one that the consumer has not
/// finished.
pub(super) fn plan(api: &mut Api, reader: &Reader, offset: Option<&str>) -> Result<Plan, Problem> {
    let asked = offset.map(parse_sequence).transpose()?;
    let ConsumerState { facts, log, next } = peek::required_state(reader)?;
    let (stream, _) = moves::stream_and_consumer(&reader.address);
    let filters = facts.config.filters();

    let Some(first_unfinished) = api.message(stream, next, &filters)?.map(|message| message.seq) else {
        return Err(Problem::other("the consumer has finished all its messages, so there is none to skip"));
    };
    let seq = asked.unwrap_or(first_unfinished);
    let method = choose_method(&facts, first_unfinished, seq)?;

    let matches_filter = api.message(stream, seq, &filters)?.is_some_and(|message| message.seq == seq);
    let progress = if seq == first_unfinished { Progress::Next } else { Progress::Delivered };
    let record = match peek::record(api, stream, seq, progress)? {
        Some(record) if matches_filter => record,
        _ => {
            return Err(Problem::other(format!(
                "{stream} has no message {seq} for this consumer; `milepost group peek` shows those that it has"
            )));
        }
    };
    let skip = Some(Skip { offset: seq.to_string(), records: vec![record], method });

    if method != SkipMethod::Move
        && let Some(domain) = reader.address.option("domain")
    {
        return Err(Problem::other(format!(
            "an acknowledgement cannot name the domain {domain}, and could reach another consumer; use a server of that domain, without the option"
        )));
    }
    let lowest = moves::lowest_reset(api, stream, &facts.config, &log)?;
    let in_place = Move { stream, log: &log, facts: &facts, from: next, to: next, lowest, is_restore: true };
    let mut plan = if method == SkipMethod::Move {
        plan_move(&Move { to: seq.saturating_add(1), is_restore: false, ..in_place })?
    } else {
        plan_termination(&in_place, seq, method)
    };

    // The undo moves the consumer back, and an interest stream then no longer holds its messages by itself.
    plan.undo_needs_keeper = log.retention == Retention::Interest;

    let stream_info = api.stream(stream)?;
    if plan.recreates.is_some() {
        keepers::apply_consumer_limits(&mut plan, &reader.address, &stream_info, api.account())?;
    }
    limits::limit_undo(&mut plan, &stream_info);
    Ok(Plan { skip, ..plan })
}

/// Chooses how to skip the message `seq`, or says why it cannot be skipped. `first` is the first message that
/// is not finished.
fn choose_method(facts: &Facts, first: u64, seq: u64) -> Result<SkipMethod, Problem> {
    let open = facts.num_ack_pending;
    let refuse = |why: String| Err(Problem::other(format!("{why}; the first unfinished message is {first}")));

    // Without open messages, nothing is acknowledged above the floor, so a move forgets nothing.
    if seq == first && open == 0 {
        return Ok(SkipMethod::Move);
    }
    if seq > facts.delivered {
        return refuse(format!(
            "message {seq} has not been delivered, and the server cannot skip it before the earlier ones"
        ));
    }
    if seq == first {
        return Ok(SkipMethod::CloseFirst);
    }
    // If only one message is open, that is the first.
    if seq < first || open == 1 {
        return refuse(format!("message {seq} is not open"));
    }
    let policy = &facts.config.ack_policy;
    if policy != "explicit" {
        return refuse(format!(
            "with ack_policy {policy}, skipping message {seq} would skip all earlier ones too"
        ));
    }
    Ok(SkipMethod::CloseLater { open })
}

/// Plans the move past the next undelivered message.
fn plan_move(forward: &Move<'_>) -> Result<Plan, Problem> {
    let mut plan = forward.plan_without_keeper()?;
    if forward.log.retention == Retention::Interest
        && let Some(given_up) = keepers::forgotten_given_up(forward.facts, forward.log, forward.to)
    {
        plan.hazards.push(Hazard::new(
            HazardKind::LastCopy,
            format!(
                "the consumer also forgets {given_up} that it has given up, which the stream may then delete"
            ),
            "handle those first, or use `milepost group reset` with +1, which makes a keeper",
        ));
    }
    Ok(plan)
}

/// Whether the stream still has the message with the sequence `offset`.
pub(super) fn has_message(api: &mut Api, stream: &str, offset: &str) -> Result<bool, Problem> {
    let seq = parse_sequence(offset)?;
    Ok(api.message(stream, seq, &[">"])?.is_some_and(|message| message.seq == seq))
}

/// Plans to terminate the open message `seq`. `undo` is the move back to the present floor.
fn plan_termination(undo: &Move<'_>, seq: u64, method: SkipMethod) -> Plan {
    let Move { stream, log, from, .. } = *undo;
    let one_message = Measure::exact(1, Unit::Messages);

    // Only the end of the first open message moves the floor.
    let is_first = method == SkipMethod::CloseFirst;
    let to = if is_first { seq.saturating_add(1) } else { from };
    let skipped = if is_first { one_message } else { Measure::at_most(1, Unit::Messages) };
    let note = if is_first {
        "the position then goes on to the next open message; a client that already has the skipped one can still process it"
    } else {
        "the server does not tell whether this message is still open; the position stays before the first open one"
    };

    let mut step = Step::new(stream, &Position::At(place_before(from)), Position::At(place_before(to)), None);
    step.effect = Effect::Skips(Some(skipped));
    step.deletes = if log.retention == Retention::Limits { None } else { Some(one_message) };
    let mut plan = Plan::new(vec![step], Undo::Exact);
    plan.notes.push(note.to_owned());

    // The undo is a reset to the floor, which forgets all acknowledgements above it.
    let done = undo.done_from(from);
    if done.amount > 0 {
        plan.limit_undo(format!(
            "it also brings back {done} that the consumer has acknowledged above its floor"
        ));
    }
    if let Some(why) = undo.why_no_reset() {
        plan.limit_undo(format!("it needs --recreate, because {why}"));
        plan.undo_recreates = true;
    }

    if log.retention == Retention::Workqueue {
        plan.undo = Undo::Impossible("a work queue deletes the message".to_owned());
    }
    plan
}

/// Terminates the open message of a plan.
pub(super) fn apply(api: &mut Api, reader: &Reader, skip: &Skip) -> Result<(), Problem> {
    let (stream, name) = moves::stream_and_consumer(&reader.address);
    let seq = parse_sequence(&skip.offset)?;
    api.terminate(stream, name, seq)?;

    // The floor does not move for a later message, so only the number of open messages shows whether the
    // termination has worked.
    if let SkipMethod::CloseLater { open } = skip.method
        && api.consumer::<Consumer>(stream, name)?.num_ack_pending == open
    {
        return Err(Problem::other(format!("message {seq} was not open: {open} messages are, as before")));
    }
    Ok(())
}
