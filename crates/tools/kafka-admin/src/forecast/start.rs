//! Where a group starts to read in each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use milepost_client::TopicPartition;
use milepost_history::{EventKind, History};
use milepost_model::Offset;

use crate::facts::{GroupFacts, Logs, Position};
use crate::plan::OffsetPlan;
use crate::reason::Reason;

/// Where the position of a forecast comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The committed offset.
    Committed,
    /// A target or a plan.
    Target,
    /// The history: the offset has expired or was deleted, and the forecast is for the group once it has it
    /// back.
    Recorded,
    /// The start of the log, where a consumer with `auto.offset.reset=earliest` begins without an offset.
    Earliest,
}

/// The position of a group in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The partition.
    pub partition: TopicPartition,
    /// Where the position comes from.
    pub origin: Origin,
    /// The position, if it is known.
    pub offset: Option<Offset>,
    /// The offsets that the log has, or why the partition has no forecast.
    pub log: Result<Range<Offset>, Reason>,
}

impl Start {
    /// Returns the offsets that the group will read, or `None` if they are unknown.
    #[must_use]
    pub fn unread(&self) -> Option<Range<Offset>> {
        let log = self.log.as_ref().ok()?;
        // Retention may have deleted the records at the position, and the group can read only those that are
        // left.
        Some(self.offset?.max(log.start)..log.end)
    }

    /// Returns the number of offsets that the group will read.
    #[must_use]
    pub fn records(&self) -> Option<i64> {
        self.unread().map(|unread| unread.end.0.saturating_sub(unread.start.0).max(0))
    }

    /// Returns the number of unread records that retention has already deleted.
    #[must_use]
    pub fn deleted(&self) -> i64 {
        let (Some(unread), Some(offset)) = (self.unread(), self.offset) else { return 0 };
        unread.start.0.saturating_sub(offset.0)
    }
}

/// Returns the topics of the group's last removal of offsets. Returns none if the offsets were removed
/// together with their topics.
#[must_use]
pub fn recorded_topics(group: &str, history: &History) -> BTreeSet<String> {
    match history.events_of(group).rfind(|event| event.kind.is_removal()) {
        Some(removal) if removal.kind != EventKind::TopicDeletion => {
            removal.moves.iter().map(|moved| moved.partition.topic.to_string()).collect()
        }
        _ => BTreeSet::new(),
    }
}

/// Returns where the group starts in each of these logs. The first of these that exists decides: the plan's
/// target, the committed offset, a removed offset from the history, the start of the log.
#[must_use]
pub fn starts(group: &GroupFacts, plan: Option<&OffsetPlan>, logs: Logs, history: &History) -> Vec<Start> {
    let mut known = known_positions(group, plan);
    // With a plan, the history does not count, because the plan names all offsets that are restored.
    let removed = if plan.is_none() { removed_offsets(&group.group, history) } else { BTreeMap::new() };

    let mut starts = Vec::new();
    for (partition, log) in logs {
        let log = log.map(|log| log.start.offset..log.end.offset);
        let (origin, offset) = if let Some(position) = known.remove(&partition) {
            position
        } else if let Some(offset) = removed.get(&partition) {
            (Origin::Recorded, Ok(*offset))
        } else {
            (Origin::Earliest, log.clone().map(|log| log.start))
        };

        let log = match (&offset, log) {
            (Err(reason), _) => Err(reason.clone()),
            (Ok(offset), Ok(log)) if *offset > log.end => Err(Reason::other(format!(
                "{partition}: offset {offset} is beyond the log end, so auto.offset.reset decides where the group starts"
            ))),
            (Ok(_), log) => log,
        };
        starts.push(Start { partition, origin, offset: offset.ok(), log });
    }
    starts
}

/// Returns the positions that the group has after the plan, or without one. An error means that a committed
/// offset is unknown.
fn known_positions<'a>(
    group: &'a GroupFacts,
    plan: Option<&'a OffsetPlan>,
) -> BTreeMap<&'a TopicPartition, (Origin, Result<Offset, Reason>)> {
    let mut known = BTreeMap::new();
    for facts in &group.partitions {
        if let Some(offset) = facts.position.next() {
            known.insert(&facts.partition, (Origin::Committed, Ok(offset)));
        } else if let Position::Unknown(reason) = &facts.position {
            known.insert(&facts.partition, (Origin::Committed, Err(reason.clone())));
        }
    }

    if let Some(plan) = plan {
        for (partition, _) in &plan.forgets {
            known.remove(partition);
        }
        for planned in &plan.moves {
            known.insert(&planned.partition, (Origin::Target, Ok(planned.new.offset)));
        }
    }
    known
}

/// Returns the offset before the last removal in each partition, if that offset is known and can be restored.
fn removed_offsets<'a>(group: &'a str, history: &'a History) -> BTreeMap<&'a TopicPartition, Offset> {
    let mut removed = BTreeMap::new();
    for event in history.events_of(group).filter(|event| event.kind.is_removal()) {
        for moved in &event.moves {
            // The offset of a deleted topic means nothing in a new topic with the same name.
            if let Some(before) = &moved.before
                && before.offset >= Offset::ZERO
                && event.kind != EventKind::TopicDeletion
            {
                removed.insert(&moved.partition, before.offset);
            } else {
                removed.remove(&moved.partition);
            }
        }
    }
    removed
}
