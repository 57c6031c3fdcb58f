//! Skips the first open entry of a partition. Unlike a reset, a skip keeps the later acknowledgements.

use milepost_kafka_admin::few;
use milepost_kafka_admin::time::write_time;
use milepost_model::Timestamp;
use milepost_positions::{
    Activity, Effect, Measure, Plan, Position, Problem, Progress, Reader, Skip, SkipMethod, Step, Target,
    Undo, Unit,
};

use super::admin::Admin;
use super::ledgers::{Boundary, Ledgers};
use super::peek::Backlog;
use super::plan::{add_notes, come_again, limit_undo_of_batches};
use super::readers::Topic;
use super::{keepers, limits};

/// Plans the skip of the entry at `offset`, or else of the first open entry in the only partition that has
/// one.
pub(super) fn plan(
    admin: &Admin,
    reader: &Reader,
    topic: &Topic,
    offset: Option<&str>,
    now: Timestamp,
) -> Result<Plan, Problem> {
    let backlogs = Backlog::in_all_lanes(reader, topic)?;
    let wanted = offset.map(parse_offset).transpose()?;
    let Backlog { lane, ledgers, acknowledged, first_open } = match wanted {
        Some(wanted) => backlog_with_open_entry(backlogs, wanted)?,
        None => only_open_backlog(backlogs)?,
    };

    let at = ledgers.boundary(first_open);
    let entry = admin.entry(&topic.name.sibling(&lane.name), at)?;
    let scheduled = entry.scheduled_after(now);
    check_choice(&lane.name, at, scheduled, wanted)?;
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
    if to < ledgers.entry_count() {
        limit_undo_of_batches(&mut plan, topic);
    }

    // The undo is a reset, which forgets the later acknowledgements.
    let acknowledged_count = ledgers.count_acknowledged(acknowledged, 0, u64::MAX);
    if acknowledged_count > 0 {
        plan.limit_undo(format!(
            "it forgets the acknowledgements after the position: {}",
            come_again(acknowledged_count)
        ));
    }
    keepers::add_undo_limits(&mut plan, topic);
    add_notes(&mut plan, reader, &Target::Shift(1), topic);
    limits::check_compaction(&mut plan, topic);

    let progress = if scheduled.is_some() { Progress::Scheduled } else { Progress::Next };
    let records = entry.records(&lane.name, at, progress);
    if entry.batch_size().is_none()
        && records.iter().any(|record| record.key.is_some() || !record.headers.is_empty())
    {
        plan.notes.push(
            "in the saved key and properties, Pulsar leaves out any character beyond ISO 8859-1, and spaces around the key".to_owned(),
        );
    }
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

fn parse_offset(text: &str) -> Result<Boundary, Problem> {
    Boundary::before(text).ok_or_else(|| {
        Problem::invalid(format!("invalid --offset {text:?}: expected LEDGER:ENTRY, such as 3:1"))
    })
}

/// Refuses a skip that would hit another entry than the user means. Pulsar can skip only `first`, the first
/// open entry of the lane. If that is `scheduled`, no consumer has failed on it, so it is skipped only by
/// name.
fn check_choice(
    lane: &str,
    first: Boundary,
    scheduled: Option<Timestamp>,
    wanted: Option<Boundary>,
) -> Result<(), Problem> {
    if wanted == Some(first) {
        return Ok(());
    }
    if let Some(due) = scheduled {
        return Err(Problem::other(format!(
            "the first open entry of {lane}, {first}, is scheduled for {}, and Pulsar's admin interface can skip no other; \
             let the consumer acknowledge the failing message, or send it to a dead letter topic",
            write_time(due)
        )));
    }
    let Some(wanted) = wanted else { return Ok(()) };
    Err(Problem::other(format!(
        "{wanted} is not the first open entry of {lane}, and Pulsar's admin interface can skip no other; let the consumer finish {first} first, or skip that"
    )))
}

/// Whether the partition still has the entry with this `LEDGER:ENTRY`.
pub(super) fn has_entry(ledgers: &Ledgers, offset: &str) -> Result<bool, Problem> {
    Ok(is_entry(ledgers, parse_offset(offset)?))
}

pub(super) fn is_entry(ledgers: &Ledgers, at: Boundary) -> bool {
    let index = ledgers.index(at);
    index < ledgers.entry_count() && ledgers.boundary(index) == at
}

/// Returns the backlog in which the `wanted` entry is open.
fn backlog_with_open_entry(backlogs: Vec<Backlog<'_>>, wanted: Boundary) -> Result<Backlog<'_>, Problem> {
    // No two partitions share a ledger, so at most one partition has the entry.
    let Some(backlog) = backlogs.into_iter().find(|backlog| is_entry(backlog.ledgers, wanted)) else {
        return Err(Problem::other(format!(
            "the chosen lanes have no entry {wanted}; `milepost group peek` shows the next ones"
        )));
    };

    if matches!(backlog.progress(backlog.ledgers.index(wanted)), Progress::Before | Progress::Acknowledged) {
        return Err(Problem::other(format!(
            "the entry {wanted} is acknowledged already; `milepost group peek` shows the open ones"
        )));
    }
    Ok(backlog)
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
