//! What the server's log says about the history and its events.

use milepost_history::{Actor, Event, EventKind, Move, Position, Tier, TopicPartition};
use milepost_model::Offset;

use super::recent::{Lost, Recent};
use crate::audit::cut;
use crate::audit::notices::Notice;
use crate::audit::writer::Audit;

/// How many partitions a line names.
const PARTITIONS_MAX: usize = 5;

/// A partition in which a group has lost its offset, and continues at another one.
pub(super) struct Return {
    pub(super) partition: TopicPartition,
    pub(super) lost: Lost,
    pub(super) new_offset: Offset,
}

/// Writes the line of an event, if its kind has one. `recent` has the events before it.
pub(super) fn log_event(event: &Event, recent: &Recent, audit: &Audit) {
    let verb = match event.kind {
        EventKind::Expiry => "have expired",
        EventKind::Deletion => "were deleted",
        EventKind::Removal => "have expired or were deleted",
        EventKind::TopicDeletion => "were deleted with their topic",
        EventKind::Reset => "were set from outside the group",
        EventKind::Jump => "were moved over undelivered records",
        // The first commit of one of our commands is deliberate, so it needs no warning.
        EventKind::Start if !event.is_own() => {
            log_first_commit(event, recent, audit);
            return;
        }
        _ => return,
    };

    let group = cut(&event.group);
    let what = format!("offsets of the group {group:?} {verb}");
    let moves = list_partitions(&event.moves, describe_move);
    match &event.actor {
        Some(actor) => {
            audit.log(client_notice(Some(actor), format!("{what} by {}", describe_actor(actor)), moves));
        }
        None => tracing::info!("{what}: {moves}"),
    }
}

/// Describes the change of one partition. A move without any position is the removal of an offset that the
/// recorder had missed.
fn describe_move(Move { partition, before, after, .. }: &Move) -> String {
    let offset = |position: &Option<Position>| match position {
        Some(position) => position.offset.to_string(),
        None => "none".to_owned(),
    };
    match (before, after) {
        (None, None) => partition.to_string(),
        (_, None) => format!("{partition} was at {}", offset(before)),
        _ => format!("{partition} from {} to {}", offset(before), offset(after)),
    }
}

/// Warns of a first commit in partitions whose offsets the group has lost.
fn log_first_commit(event: &Event, recent: &Recent, audit: &Audit) {
    let mut returns = Vec::new();
    // If the server knows where the consumer began, it has warned at that Fetch already.
    for Move { partition, after, .. } in event.moves.iter().filter(|moved| moved.began.is_none()) {
        if let Some(lost) = recent.lost(&event.group, &partition.topic, partition.partition)
            && let Some(after) = after
        {
            returns.push(Return { partition: partition.clone(), lost, new_offset: after.offset });
        }
    }
    log_return(&event.group, event.actor.as_ref(), "commits", &returns, audit);
}

/// Warns that a client is back in a group that has lost offsets, unless `returns` is empty. `verb` says what
/// the client does at the new offsets.
pub(super) fn log_return(group: &str, actor: Option<&Actor>, verb: &str, returns: &[Return], audit: &Audit) {
    let Some(Return { lost, .. }) = returns.first() else { return };
    let how = match lost.kind {
        EventKind::Expiry => "expired",
        EventKind::Deletion => "were deleted",
        _ => "expired or were deleted",
    };
    let who = actor.map_or_else(|| "a client".to_owned(), describe_actor);
    let when = jiff::Timestamp::from_millisecond(lost.time.0).unwrap_or_default();
    let what = format!("{who} has returned to the group {:?}, whose offsets {how} at {when:.0}", cut(group));

    let moves = list_partitions(returns, |Return { partition, lost, new_offset }| {
        format!("{partition} was at {}, and it {verb} {new_offset}", lost.offset)
    });
    let why = format!("{moves}; `milepost group undo` restores the offsets");
    audit.log(client_notice(actor, what, why).warning());
}

pub(super) fn gap_notice() -> Notice {
    let why = "events may be missing; `milepost group history` shows when and why";
    Notice::new("the history of positions has a new gap".to_owned(), why.to_owned()).warning()
}

pub(super) fn forgotten_clients_notice() -> Notice {
    let what = "the evidence of skips has reached its limit of clients, and forgets the idlest ones";
    let why = "if they still run, skips in their partitions may go unnoticed; the limit grows with milepost.memory.max.bytes";
    Notice::new(what.to_owned(), why.to_owned()).warning()
}

pub(super) fn damaged_chunks_message(tier: Tier) -> String {
    format!(
        "{} has chunks that are damaged or lost; the history of positions leaves them out and goes on; check the disk",
        milepost_history_logs::directory(tier)
    )
}

pub(super) fn unusable_history_message(why: &str) -> String {
    format!(
        "the server cannot use its history of positions, and records none: {why}; restore a backup, or start once with \
         milepost.history.max.bytes=0 to delete the history, and then with the former size"
    )
}

fn client_notice(actor: Option<&Actor>, what: String, why: String) -> Notice {
    let user = actor.and_then(|actor| actor.principal.as_deref()).unwrap_or("");
    let address = actor.map_or("", |actor| &actor.host);
    Notice::about_client(user, address, what, why)
}

fn describe_actor(Actor { principal, client_id, host }: &Actor) -> String {
    format!(
        "{} (client id {client_id:?}, host {host})",
        principal.as_deref().unwrap_or("a client").escape_debug()
    )
}

/// Describes the first [`PARTITIONS_MAX`] partitions, and counts the rest.
fn list_partitions<T>(partitions: &[T], describe: impl Fn(&T) -> String) -> String {
    let mut texts: Vec<String> = partitions.iter().take(PARTITIONS_MAX).map(describe).collect();
    if partitions.len() > PARTITIONS_MAX {
        texts.push(format!("{} more", partitions.len() - PARTITIONS_MAX));
    }
    texts.join("; ")
}
