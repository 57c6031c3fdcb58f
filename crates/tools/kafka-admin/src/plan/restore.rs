//! Restores the committed offsets in a snapshot with their leader epochs and metadata. Offsets that did not
//! exist are deleted.

use std::collections::BTreeMap;

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;
use milepost_client::offsets::Bounds;

use super::offsets::{Clamped, EpochSource, LeftOut, Move, OffsetPlan, Presence, Span};
use crate::facts::Logs;
use crate::reason::Reason;

/// The facts for a restore.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The group.
    pub group: String,
    /// Whether the group exists, and has members.
    pub presence: Presence,
    /// The group's committed offsets.
    pub committed: BTreeMap<TopicPartition, Committed>,
    /// The committed offsets in the snapshot; `None` for a partition that had none.
    pub snapshot: BTreeMap<TopicPartition, Option<Committed>>,
    /// Partitions that cannot be changed, because their committed offset is unknown or the topic was
    /// recreated.
    pub left_out: BTreeMap<TopicPartition, Reason>,
    /// The first and last offsets of the logs.
    pub logs: Logs,
}

/// Plans the restore. An offset that retention has passed goes to the start of the log, because the consumer
/// would otherwise fall back on `auto.offset.reset`. Nothing can be written for deleted topics.
#[must_use]
pub fn plan(facts: &Facts) -> OffsetPlan {
    let mut plan = OffsetPlan::new(&facts.group, facts.presence.clone());
    for (partition, saved) in &facts.snapshot {
        let old = facts.committed.get(partition).cloned();
        if let Some(why) = facts.left_out.get(partition) {
            plan.left_out.push(LeftOut { partition: partition.clone(), why: why.clone() });
            continue;
        }
        if saved.is_none() && old.is_none() {
            continue;
        }

        let log = match facts.logs.get(partition) {
            Some(Err(why)) if why.is_gone() => {
                plan.left_out.push(LeftOut { partition: partition.clone(), why: why.clone() });
                continue;
            }
            Some(Ok(log)) => Some(*log),
            Some(Err(_)) | None => None,
        };
        let Some(saved) = saved else {
            plan.forgets.extend(old.map(|old| (partition.clone(), old)));
            continue;
        };

        let mut planned = Move {
            partition: partition.clone(),
            old,
            new: saved.clone(),
            epoch: EpochSource::AsGiven,
            clamped: None,
            log,
            span: Span::default(),
        };
        if let Some(Bounds { start, .. }) = log
            && saved.offset < start.offset
        {
            planned.new =
                Committed { offset: start.offset, leader_epoch: start.leader_epoch, metadata: String::new() };
            planned.epoch = EpochSource::Log;
            planned.clamped = Some(Clamped { asked: saved.offset });
        }
        plan.moves.push(planned);
    }
    plan
}

#[cfg(test)]
mod tests {
    use milepost_client::offsets::Found;
    use milepost_model::{LeaderEpoch, Offset, PartitionIndex};

    use super::*;
    use crate::reason::Cause;

    fn t(index: i32) -> TopicPartition {
        TopicPartition::new("t", PartitionIndex(index))
    }

    fn committed(offset: i64) -> Committed {
        let leader_epoch = (offset != 12).then_some(LeaderEpoch(2));
        Committed { offset: Offset(offset), leader_epoch, metadata: "m".to_owned() }
    }

    #[test]
    fn an_offset_is_restored_exactly_unless_retention_has_passed_it() {
        let found = |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: None };
        let log = Bounds { start: found(10), end: found(20), stable_end: None };
        let gone = Reason { message: "gone".to_owned(), cause: Cause::Refused("UNKNOWN_TOPIC_OR_PARTITION") };
        let facts = Facts {
            group: "g".to_owned(),
            presence: Presence::Empty,
            committed: BTreeMap::from([(t(0), committed(20)), (t(1), committed(20)), (t(3), committed(20))]),
            snapshot: BTreeMap::from([
                (t(0), Some(committed(12))),
                (t(1), None),
                (t(2), None),
                (t(3), Some(committed(5))),
                (t(4), Some(committed(5))),
                (t(5), Some(committed(5))),
                (t(6), None),
            ]),
            left_out: BTreeMap::from([(t(5), Reason::other("another"))]),
            logs: BTreeMap::from([
                (t(0), Ok(log)),
                (t(1), Ok(log)),
                (t(3), Ok(log)),
                (t(4), Err(gone.clone())),
                (t(6), Err(gone)),
            ]),
        };
        let plan = plan(&facts);
        let moves: Vec<(TopicPartition, Committed)> =
            plan.moves.iter().map(|planned| (planned.partition.clone(), planned.new.clone())).collect();
        let start = Committed { offset: Offset(10), leader_epoch: None, metadata: String::new() };
        assert_eq!(moves, [(t(0), committed(12)), (t(3), start)]);
        assert_eq!(plan.forgets, [(t(1), committed(20))]);
        let left_out: Vec<&str> =
            plan.left_out.iter().map(|left_out| left_out.why.message.as_str()).collect();
        assert_eq!(left_out, ["gone", "another"]);
        assert_eq!(plan.moves[0].epoch, EpochSource::AsGiven, "an offset without an epoch gets none");
    }
}
