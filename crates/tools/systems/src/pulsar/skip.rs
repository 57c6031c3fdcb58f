//! Skips the first open entry of a partition. Unlike a reset, a skip keeps the later acknowledgements.

use milepost_kafka_admin::few;
use milepost_positions::{
    Activity, Effect, Measure, Plan, Position, Problem, Progress, Reader, Skip, SkipMethod, Step, Target,
    Undo, Unit,
};

use super::admin::Admin;
use super::keepers;
use super::ledgers::Boundary;
use super::peek::Backlog;
use super::plan::{add_notes, come_again};
use super::readers::Topic;

/// Plans the skip of the entry at `offset`, or else of the first open entry in the only partition that has
/// one.
pub(super) fn plan(
    admin: &Admin,
    reader: &Reader,
    topic: &Topic,
    offset: Option<&str>,
) -> Result<Plan, Problem> {
    let backlogs = Backlog::in_all_lanes(reader, topic)?;
    let Backlog { lane, ledgers, acknowledged, first_open } = match offset {
        Some(text) => backlog_starting_at(backlogs, text)?,
        None => only_open_backlog(backlogs)?,
    };

    let at = ledgers.boundary(first_open);
    let entry = admin.entry(&topic.name.sibling(&lane.name), at)?;
    if entry.is_chunk() {
        return Err(Problem::other(format!(
            "the entry {at} is only a chunk of a message, and other messages may lie between its chunks; let the consumer acknowledge it"
        )));
    }

    // The admin interface does not tell which messages of a batch are acknowledged already.
    let message_count = entry.batch_size().unwrap_or(1);
    let is_batch = message_count > 1;
    let skipped = if is_batch {
        Measure::at_most(message_count, Unit::Messages)
    } else {
        Measure::exact(message_count, Unit::Messages)
    };

    // The position also passes the acknowledged entries that follow the skipped entry.
    let to = ledgers.first_open(acknowledged, first_open + 1);
    let mut step = Step::new(&lane.name, &lane.position, Position::At(ledgers.place(to)), None);
    step.effect = Effect::Skips(Some(skipped));
    if !topic.retains_all() {
        step.deletes = Some(Measure::exact(to - first_open, Unit::Entries));
    }

    let mut plan = Plan::new(vec![step], Undo::Exact);
    if is_batch {
        plan.notes.push(format!(
            "the entry {at} is a batch of {message_count} messages, and Pulsar can only skip them all"
        ));
        plan.limit_undo("the whole batch comes again".to_owned());
    }

    // The undo is a reset, which forgets the later acknowledgements.
    let acknowledged_count = ledgers.count_acknowledged(acknowledged, 0, u64::MAX);
    if acknowledged_count > 0 {
        plan.limit_undo(format!(
            "it forgets the acknowledgements after the position: {}",
            come_again(acknowledged_count)
        ));
    }
    keepers::add_keeper_and_undo_limits(&mut plan, topic);
    add_notes(&mut plan, reader, &Target::Shift(1), topic);

    let records = entry.records(&lane.name, at, Progress::Next);
    plan.skip = Some(Skip { offset: at.to_string(), records, method: SkipMethod::Move });
    Ok(plan)
}

/// Returns the backlog of the only partition with an open entry. It fails if there are several such
/// partitions, or none.
fn only_open_backlog(mut backlogs: Vec<Backlog<'_>>) -> Result<Backlog<'_>, Problem> {
    backlogs.retain(|backlog| backlog.first_open < backlog.ledgers.entry_count());
    if backlogs.len() > 1 {
        let lanes = few(backlogs.iter().map(|backlog| backlog.lane.name.as_str()));
        return Err(Problem::invalid(format!(
            "entries are open in {lanes}; choose one with --lane or --offset"
        )));
    }
    backlogs.pop().ok_or_else(|| {
        Problem::other("the subscription has acknowledged all entries, so there is none to skip")
    })
}

/// Returns the backlog whose first open entry is the `LEDGER:ENTRY` in `text`.
fn backlog_starting_at<'a>(backlogs: Vec<Backlog<'a>>, text: &str) -> Result<Backlog<'a>, Problem> {
    let wanted = Boundary::before(text).ok_or_else(|| {
        Problem::invalid(format!("invalid --offset {text:?}: expected LEDGER:ENTRY, such as 3:1"))
    })?;

    // No two partitions share a ledger, so at most one partition has the entry.
    let has_entry = |backlog: &Backlog<'_>| {
        let index = backlog.ledgers.index(wanted);
        index < backlog.ledgers.entry_count() && backlog.ledgers.boundary(index) == wanted
    };
    let Some(backlog) = backlogs.into_iter().find(has_entry) else {
        return Err(Problem::other(format!(
            "the chosen lanes have no entry {text}; `milepost group peek` shows the next ones"
        )));
    };

    match backlog.progress(backlog.ledgers.index(wanted)) {
        Progress::Next => Ok(backlog),
        Progress::Before | Progress::Acknowledged => Err(Problem::other(format!(
            "the entry {text} is acknowledged already; `milepost group peek` shows the open ones"
        ))),
        Progress::Ahead | Progress::Delivered => Err(Problem::other(format!(
            "{text} is not the first open entry of {}, and Pulsar's admin interface can skip no other; let the consumer finish {} first, or skip that",
            backlog.lane.name,
            backlog.ledgers.boundary(backlog.first_open)
        ))),
    }
}

/// Fails unless the subscription still exists, is idle, and is where the plan found it. `reader` is from a
/// look just before the skip.
pub(super) fn check_unchanged(plan: &Plan, reader: Option<&Reader>) -> Result<(), Problem> {
    if let Some(reader) = reader
        && reader.activity == Activity::Idle
        && plan.outdated_by(reader).is_none()
    {
        return Ok(());
    }
    Err(Problem::other(
        "the subscription has moved or got a consumer since the plan; stop its consumers, and make a new plan",
    ))
}
