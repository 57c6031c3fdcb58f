//! Copies committed offsets from one group to another: to topics with other names if wanted, within the range
//! of the log, and by timestamp or record if the offsets are not valid there.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_client::offsets::Found;

use super::offsets::{Doubt, EpochSource, LeftOut, Move, OffsetPlan, Presence, Span};
use super::reset::{clamp_commit, known_log};
use crate::by_record::{Located, Match, Refusal};
use crate::commit_metadata;
use crate::facts::Logs;
use crate::reason::Reason;

/// An offset to copy, and the offset that was found by its timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copied {
    /// The committed offset of the other group. Its leader epoch is valid only in the same topic of the same
    /// cluster.
    pub committed: Committed,
    /// The offset that was found by the timestamp of the record, if offsets are copied by time.
    pub by_time: Option<Found>,
}

/// The facts for a copy.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The group to change.
    pub group: String,
    /// Whether the group exists, and has members.
    pub presence: Presence,
    /// The group's committed offsets.
    pub committed: BTreeMap<TopicPartition, Committed>,
    /// Partitions that cannot be changed, because their committed offset is unknown or the topic was
    /// recreated.
    pub left_out: BTreeMap<TopicPartition, Reason>,
    /// The offsets to copy, by their new partition.
    pub copied: BTreeMap<TopicPartition, Copied>,
    /// The first and last offsets of the logs.
    pub logs: Logs,
    /// Partitions in which the copied leader epoch is not valid, because it is from another topic or cluster.
    pub foreign: BTreeSet<TopicPartition>,
    /// Partitions in which the new offset may not be that of the same record.
    pub doubts: BTreeMap<TopicPartition, Doubt>,
    /// The results of the searches, if offsets are copied by record.
    pub by_record: BTreeMap<TopicPartition, Result<Located, Refusal>>,
}

/// Plans a copy. Never writes an offset after the end of a log.
#[must_use]
pub fn plan(facts: &Facts) -> OffsetPlan {
    let mut plan = OffsetPlan::new(&facts.group, facts.presence.clone());
    for (partition, answer) in &facts.by_record {
        plan.matches.insert(partition.clone(), Match::from_answer(answer.as_ref()));
    }

    for (partition, copied) in &facts.copied {
        match plan_move(facts, partition, copied) {
            Ok(planned) => {
                plan.moves.push(planned);
                if let Some(doubt) = facts.doubts.get(partition) {
                    plan.doubts.insert(partition.clone(), *doubt);
                }
            }
            Err(why) => plan.left_out.push(LeftOut { partition: partition.clone(), why }),
        }
    }
    plan
}

/// Plans the move of one partition, or returns why it must be left out.
fn plan_move(facts: &Facts, partition: &TopicPartition, copied: &Copied) -> Result<Move, Reason> {
    if let Some(why) = facts.left_out.get(partition) {
        return Err(why.clone());
    }
    let log = known_log(&facts.logs, partition)?;

    let mut wanted = copied.committed.clone();
    let mut epoch = EpochSource::AsGiven;
    if let Some(answer) = facts.by_record.get(partition) {
        let offset = answer.as_ref().map_err(|refusal| refusal.reason(partition))?.offset;
        if !(log.start.offset..=log.end.offset).contains(&offset) {
            return Err(Reason::other(format!(
                "{partition}: offset {offset} has left the log since the search; run the command again"
            )));
        }
        // Metadata may list later records by their offsets, which can differ even if this one does not.
        wanted =
            Committed { offset, leader_epoch: None, metadata: commit_metadata::cleared(&wanted).to_owned() };
        epoch = EpochSource::Log;
    } else if let Some(found) = copied.by_time {
        if found.offset != wanted.offset {
            // The metadata may list processed records by their offsets in the other log.
            wanted.metadata = commit_metadata::cleared(&wanted).to_owned();
        }
        wanted.offset = found.offset;
        wanted.leader_epoch = found.leader_epoch;
        epoch = EpochSource::Log;
    } else if facts.foreign.contains(partition) && wanted.leader_epoch.is_some() {
        // The leader epoch of another log means nothing here, so this log's epoch replaces it.
        wanted.leader_epoch = None;
        epoch = EpochSource::Log;
    }

    let (new, clamped) = clamp_commit(&wanted, &log);
    // A clamped offset is not the copied one, so its leader epoch must come from the log.
    if clamped.is_some() {
        epoch = EpochSource::Log;
    }
    Ok(Move {
        partition: partition.clone(),
        old: facts.committed.get(partition).cloned(),
        new,
        epoch,
        clamped,
        log: Some(log),
        span: Span::default(),
    })
}

#[cfg(test)]
mod tests {
    use milepost_client::offsets::Bounds;
    use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

    use super::*;

    fn place(topic: &str) -> TopicPartition {
        TopicPartition::new(topic, PartitionIndex(0))
    }

    fn found(offset: i64, epoch: i32) -> Found {
        Found { offset: Offset(offset), timestamp: None, leader_epoch: Some(LeaderEpoch(epoch)) }
    }

    fn copied(offset: i64, by_time: Option<Found>) -> Copied {
        let leader_epoch = Some(LeaderEpoch(3));
        let committed = Committed { offset: Offset(offset), leader_epoch, metadata: "m".to_owned() };
        Copied { committed, by_time }
    }

    fn facts() -> Facts {
        let log = Bounds { start: found(10, 1), end: found(100, 7), stable_end: None };
        let names = ["same", "other", "short", "timed", "unread", "bare"];
        let mut bare = copied(42, None);
        bare.committed.leader_epoch = None;
        Facts {
            group: "to".to_owned(),
            presence: Presence::Absent,
            committed: BTreeMap::new(),
            left_out: BTreeMap::from([(place("unread"), Reason::other("unread"))]),
            copied: BTreeMap::from([
                (place("same"), copied(42, None)),
                (place("other"), copied(42, None)),
                (place("short"), copied(420, None)),
                (place("timed"), copied(420, Some(found(33, 2)))),
                (place("gone"), copied(1, None)),
                (place("unread"), copied(1, None)),
                (place("bare"), bare),
            ]),
            logs: names
                .iter()
                .map(|name| (place(name), Ok(log)))
                .chain([(place("gone"), Err(Reason::other("gone")))])
                .collect(),
            foreign: BTreeSet::from([place("other"), place("bare")]),
            doubts: BTreeMap::new(),
            by_record: BTreeMap::new(),
        }
    }

    #[test]
    fn a_leader_epoch_is_copied_only_where_it_is_valid() {
        let plan = plan(&facts());
        let planned_in =
            |topic: &str| plan.moves.iter().find(|planned| planned.partition == place(topic)).unwrap();
        assert_eq!(planned_in("same").new.leader_epoch, Some(LeaderEpoch(3)));
        assert_eq!(
            (planned_in("other").new.offset, planned_in("other").new.leader_epoch),
            (Offset(42), None)
        );
        assert_eq!(
            Vec::from_iter(plan.without_epoch().map(|(lacking, _)| lacking)),
            [(place("other"), Offset(42))],
            "an offset without an epoch gets none"
        );
    }

    #[test]
    fn no_offset_is_written_after_the_end_and_a_timestamp_has_precedence() {
        let plan = plan(&facts());
        let planned_in =
            |topic: &str| plan.moves.iter().find(|planned| planned.partition == place(topic)).unwrap();
        assert_eq!(
            (planned_in("short").new.offset, planned_in("short").new.metadata.as_str()),
            (Offset(100), "")
        );
        assert_eq!(planned_in("short").clamped.map(|clamped| clamped.asked), Some(Offset(420)));
        assert_eq!(
            (planned_in("timed").new.offset, planned_in("timed").new.leader_epoch),
            (Offset(33), Some(LeaderEpoch(2)))
        );
        assert_eq!(planned_in("timed").new.metadata, "");
        let left_out: Vec<&str> =
            plan.left_out.iter().map(|left_out| left_out.why.message.as_str()).collect();
        assert_eq!(left_out, ["gone", "unread"], "the committed offset that would be replaced is unknown");
    }
}
