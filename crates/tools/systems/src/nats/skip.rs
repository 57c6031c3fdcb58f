//! Skips one message. A reset would forget the acknowledgements above the floor, so an open message is terminated instead.

use milepost_positions::{
    Effect, Measure, Plan, Position, Problem, Progress, Reader, Skip, SkipMethod, Step, Target, Undo, Unit,
};

use super::answers::{Consumer, Retention};
use super::api::Api;
use super::plan::Move;
use super::reader::{Facts, before};
use super::{keepers, limits, moves, peek};

fn sequence(text: &str) -> Result<u64, Problem> {
    text.parse().ok().filter(|seq| *seq > 0).ok_or_else(|| {
        Problem::invalid(format!("invalid --offset {text:?}: expected the sequence of a message, from 1 on"))
    })
}

pub(super) fn plan(api: &mut Api, reader: &Reader, offset: Option<&str>) -> Result<Plan, Problem> {
    let asked = offset.map(sequence).transpose()?;
    let ((facts, log, from), (stream, _)) = (peek::known(reader)?, moves::names(&reader.address));
    let filters = facts.config.filters();
    let Some(first) = api.message(stream, from, &filters)?.map(|message| message.seq) else {
        return Err(Problem::other("the consumer has finished all its messages, so there is none to skip"));
    };
    let seq = asked.unwrap_or(first);
    let method = method(&facts, first, seq)?;
    let is_own = api.message(stream, seq, &filters)?.is_some_and(|message| message.seq == seq);
    let progress = if seq == first { Progress::Next } else { Progress::Delivered };
    let Some(record) = peek::record(api, stream, seq, progress)?.filter(|_| is_own) else {
        return Err(Problem::other(format!(
            "{stream} has no message {seq} for this consumer; `milepost group peek` shows those that it has"
        )));
    };
    let plan = if method == SkipMethod::Move {
        moves::plan(api, reader, &Target::Place(seq.saturating_add(1).to_string()))?
    } else {
        if let Some(domain) = reader.address.option("domain") {
            return Err(Problem::other(format!(
                "an acknowledgement cannot name the domain {domain}, and could reach another consumer; use a server of that domain, without the option"
            )));
        }
        let lowest = moves::lowest(api, stream, &facts.config, &log)?;
        let undo = Move { stream, log: &log, facts: &facts, from, to: from, lowest, is_restore: true };
        let (mut plan, now) = (termination(&undo, seq, method), api.stream(stream)?);
        if plan.keeper.is_some() {
            keepers::fit(&mut plan, &reader.address, &now)?;
        }
        limits::limit_undo(&mut plan, &now);
        plan
    };
    Ok(Plan { skip: Some(Skip { offset: seq.to_string(), records: vec![record], method }), ..plan })
}

/// `first` is the first message that is not finished.
fn method(facts: &Facts, first: u64, seq: u64) -> Result<SkipMethod, Problem> {
    let (open, policy) = (facts.num_ack_pending, facts.config.ack_policy.as_str());
    let why = if seq == first && open == 0 {
        return Ok(SkipMethod::Move);
    } else if seq > facts.delivered {
        format!("message {seq} has not been delivered, and the server cannot skip it before the earlier ones")
    } else if seq == first {
        return Ok(SkipMethod::CloseFirst);
    } else if seq < first || open == 1 {
        format!("message {seq} is not open")
    } else if policy != "explicit" {
        format!("with ack_policy {policy}, skipping message {seq} would skip all earlier ones too")
    } else {
        return Ok(SkipMethod::CloseLater { open });
    };
    Err(Problem::other(format!("{why}; the first unfinished message is {first}")))
}

/// `undo` is the move back to the present floor.
fn termination(undo: &Move<'_>, seq: u64, method: SkipMethod) -> Plan {
    let Move { stream, log, facts, from, .. } = *undo;
    let one = Measure::exact(1, Unit::Messages);
    let (to, skipped, note) = if method == SkipMethod::CloseFirst {
        (
            seq.saturating_add(1),
            one,
            "the position then goes on to the next open message; a client that already has the skipped one can still process it",
        )
    } else {
        (
            from,
            Measure::at_most(1, Unit::Messages),
            "the server does not tell whether this message is still open; the position stays before the first open one",
        )
    };
    let step = Step {
        effect: Effect::Skips(Some(skipped)),
        deletes: (log.retention != Retention::Limits).then_some(one),
        ..Step::new(stream, &Position::At(before(from)), Position::At(before(to)), None)
    };
    let mut plan = Plan::new(vec![step], Undo::Exact);
    plan.notes.push(note.to_owned());
    let done = undo.done_from(from);
    if done.amount > 0 {
        plan.limit_undo(format!(
            "it also brings back {done} that the consumer has acknowledged above its floor"
        ));
    }
    if let Some(why) = undo.obstacle() {
        plan.limit_undo(format!("it needs --recreate, because {why}"));
        plan.undo_recreates = true;
    }
    match log.retention {
        Retention::Limits => {}
        Retention::Interest => plan.keeper = Some(keepers::cost(log, keepers::start(facts, log, from, to))),
        Retention::Workqueue => {
            plan.undo = Undo::Impossible("a work queue deletes the message, and allows no keeper".to_owned());
        }
    }
    plan
}

pub(super) fn apply(api: &mut Api, reader: &Reader, skip: &Skip) -> Result<(), Problem> {
    let ((stream, name), seq) = (moves::names(&reader.address), sequence(&skip.offset)?);
    api.terminate(stream, name, seq)?;
    match skip.method {
        SkipMethod::CloseLater { open }
            if api.consumer::<Consumer>(stream, name)?.num_ack_pending == open =>
        {
            Err(Problem::other(format!("message {seq} was not open: {open} messages are, as before")))
        }
        _ => Ok(()),
    }
}
