//! Resets a group: applies the same target to every selected partition.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_client::offsets::Found;
use milepost_model::Offset;

use super::offsets::{
    Clamped, Doubt, EpochSource, LeftOut, Move, OffsetPlan, Presence, Span, clamp, commit_at,
};
use crate::commit_metadata;
use crate::facts::{LogFacts, Logs};
use crate::reason::{Cause, Reason};

/// What happens to the metadata of an offset. Parallel consumers and Kafka Streams store state in it that is
/// valid only for the old offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Metadata {
    /// The state is removed, as by Kafka's own tool; see [`commit_metadata::cleared`].
    #[default]
    Cleared,
    /// The metadata is kept.
    Kept,
}

/// A target after all lookups.
#[derive(Clone, Debug)]
pub enum Destination {
    /// The beginning of each log.
    Start,
    /// The end of each log.
    End,
    /// This offset in each partition.
    At(Offset),
    /// This many offsets after the committed offset, or before it if negative.
    Shift(i64),
    /// The offset that was found for a time. `None` means that no record is that late.
    Found(BTreeMap<TopicPartition, Result<Option<Found>, Reason>>),
    /// An offset for each partition, from a file, a snapshot or another group; and where missing leader
    /// epochs come from.
    Given(BTreeMap<TopicPartition, Committed>, EpochSource),
    /// Offsets from another cluster, without leader epochs.
    Foreign(BTreeMap<TopicPartition, Committed>),
    /// The positions that a group had earlier; `None` deletes the offset.
    Earlier(BTreeMap<TopicPartition, Option<Committed>>),
}

/// The facts for a reset.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The group.
    pub group: String,
    /// Whether the group exists, and has members.
    pub presence: Presence,
    /// The group's committed offsets.
    pub committed: BTreeMap<TopicPartition, Committed>,
    /// Partitions that cannot be changed, because their committed offset is unknown or the topic was
    /// recreated.
    pub left_out: BTreeMap<TopicPartition, Reason>,
    /// The selected partitions.
    pub scope: BTreeSet<TopicPartition>,
    /// The first and last offsets of their logs.
    pub logs: Logs,
}

const fn no_origin(message: String) -> Reason {
    Reason { message, cause: Cause::NoOrigin }
}

/// Plans a reset.
#[must_use]
pub fn plan(facts: &Facts, destination: &Destination, metadata: Metadata) -> OffsetPlan {
    let mut plan = OffsetPlan::new(&facts.group, facts.presence.clone());
    plan.is_in_place = matches!(destination, Destination::Shift(0));
    for partition in &facts.scope {
        if ends_without_offset(facts, destination, partition) {
            if let Some(old) = facts.committed.get(partition) {
                plan.forgets.push((partition.clone(), old.clone()));
            }
            continue;
        }
        match plan_move(facts, destination, metadata, partition) {
            Ok(planned) => plan.moves.push(planned),
            Err(why) => plan.left_out.push(LeftOut { partition: partition.clone(), why }),
        }
    }

    // An offset from another cluster may point at a different record here.
    if matches!(destination, Destination::Foreign(_)) {
        plan.doubts.extend(plan.moves.iter().map(|planned| (planned.partition.clone(), Doubt::OtherLog)));
    }
    plan
}

/// Whether the partition must have no offset after the reset. That happens only on the way back to an earlier
/// position.
fn ends_without_offset(facts: &Facts, destination: &Destination, partition: &TopicPartition) -> bool {
    let Destination::Earlier(positions) = destination else { return false };
    if facts.left_out.contains_key(partition) {
        return false;
    }

    match positions.get(partition) {
        // Consumers treat a negative offset as none.
        Some(Some(position)) => position.offset < Offset::ZERO,
        Some(None) => true,
        // The history does not know the partition. If it has no offset today either, it stays without one.
        None => !facts.committed.contains_key(partition),
    }
}

/// Plans the move of one partition, or returns why it must be left out.
fn plan_move(
    facts: &Facts,
    destination: &Destination,
    metadata: Metadata,
    partition: &TopicPartition,
) -> Result<Move, Reason> {
    if let Some(reason) = facts.left_out.get(partition) {
        return Err(reason.clone());
    }
    let log = known_log(&facts.logs, partition)?;
    let old = facts.committed.get(partition);

    let new_metadata = match (old, metadata) {
        (Some(old), Metadata::Kept) => old.metadata.clone(),
        (Some(old), Metadata::Cleared) => commit_metadata::cleared(old).to_owned(),
        (None, _) => String::new(),
    };

    let (new, clamped) = match destination {
        Destination::Start => (commit_at_found(log.start, new_metadata), None),
        Destination::End => (commit_at_found(log.end, new_metadata), None),
        Destination::At(offset) => commit_within_log(*offset, &log, new_metadata),
        Destination::Shift(count) => {
            let from =
                old.ok_or_else(|| no_origin(format!("{partition} has no committed offset to shift")))?;
            commit_within_log(Offset(from.offset.0.saturating_add(*count)), &log, new_metadata)
        }
        Destination::Found(found) => match found.get(partition) {
            Some(Ok(Some(found))) => (commit_at_found(*found, new_metadata), None),
            // No record is that late, so the group continues at the end.
            Some(Ok(None)) => (commit_at_found(log.end, new_metadata), None),
            Some(Err(reason)) => return Err(reason.clone()),
            None => return Err(Reason::other(format!("no data about {partition}"))),
        },
        Destination::Given(given, _) | Destination::Foreign(given) => {
            let given = given
                .get(partition)
                .ok_or_else(|| no_origin(format!("the source has no offset for {partition}")))?;
            let (mut new, clamped) = clamp_commit(given, &log);
            // A snapshot or another group gives whole commits, while a file or a replay may name only
            // offsets.
            let is_whole_commit = matches!(destination, Destination::Given(_, EpochSource::AsGiven));
            if !is_whole_commit && new.metadata.is_empty() {
                new.metadata = old.map_or("", commit_metadata::cleared).to_owned();
            }
            (new, clamped)
        }
        Destination::Earlier(positions) => {
            let position = positions.get(partition).and_then(Option::as_ref);
            clamp_commit(check_earlier_position(position, partition, &log)?, &log)
        }
    };

    // A clamped offset is not the given one, so its leader epoch must come from the log.
    let epoch = match (destination, &clamped) {
        (Destination::Given(_, source), None) => *source,
        (Destination::Earlier(_), None) => EpochSource::AsGiven,
        _ => EpochSource::Log,
    };
    Ok(Move {
        partition: partition.clone(),
        old: old.cloned(),
        new,
        epoch,
        clamped,
        log: Some(log),
        span: Span::default(),
    })
}

/// Returns the ends of a partition's log, or why they are unknown.
pub(super) fn known_log(logs: &Logs, partition: &TopicPartition) -> Result<LogFacts, Reason> {
    match logs.get(partition) {
        Some(log) => log.clone(),
        None => Err(Reason::other(format!("no data about {partition}"))),
    }
}

/// Refuses an earlier position that is unknown or lies after the end of the log. To use the end instead would
/// skip records that the group has never seen.
fn check_earlier_position<'a>(
    position: Option<&'a Committed>,
    partition: &TopicPartition,
    log: &LogFacts,
) -> Result<&'a Committed, Reason> {
    match position {
        None => Err(Reason::other(format!("{partition}: the history has no position for this partition"))),
        Some(position) if position.offset > log.end.offset => Err(Reason::other(format!(
            "{partition}: the earlier offset {} is beyond the log end {}, so the topic was recreated or truncated since; \
             use group reset with earliest",
            position.offset, log.end.offset
        ))),
        Some(position) => Ok(position),
    }
}

/// Returns the commit for an offset that ListOffsets has found, with the leader epoch of that answer.
fn commit_at_found(found: Found, metadata: String) -> Committed {
    Committed { offset: found.offset, leader_epoch: found.leader_epoch, metadata }
}

/// Returns the commit for this offset, or for the nearest end of the log if the offset lies outside.
fn commit_within_log(offset: Offset, log: &LogFacts, metadata: String) -> (Committed, Option<Clamped>) {
    let (offset, clamped) = clamp(offset, log);
    (commit_at(offset, log, metadata), clamped)
}

/// Returns a given commit unchanged if its offset is in the log. Otherwise returns a commit at the nearest
/// end, without the given leader epoch and metadata, which are valid only for the given offset.
pub(super) fn clamp_commit(given: &Committed, log: &LogFacts) -> (Committed, Option<Clamped>) {
    let (offset, clamped) = clamp(given.offset, log);
    match clamped {
        None => (given.clone(), None),
        Some(_) => (commit_at(offset, log, commit_metadata::cleared(given).to_owned()), clamped),
    }
}

#[cfg(test)]
#[path = "reset_tests.rs"]
mod tests;
