//! Decides what the offsets of a stopped group need. Pure.

use milepost_doctor::{Facts, GroupFacts, GroupKind, Log, Position, expires, lifetime_ms, retention_ms};
use milepost_model::Timestamp;

/// Offsets are renewed in this last part (one nth) of their lifetime. That comes before `near-expiry` warns.
const RENEWED_PART: i64 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Its offsets do not expire, or it has none.
    Nothing,
    /// Their expiry is not near until this time.
    WaitUntil(Timestamp),
    Renew {
        lifetime_ms: i64,
        needs_retention_time: bool,
    },
    /// The log lacks one of its commits.
    Unknown,
}

pub(super) fn decide(facts: &Facts, group: &GroupFacts, now: Timestamp) -> Decision {
    let Some(usual_ms) = retention_ms(facts, group) else { return Decision::Nothing };
    let mut due: Option<Timestamp> = None;
    let mut longest_ms = usual_ms;
    for partition in &group.partitions {
        if !matches!(partition.position, Position::Committed { .. }) || partition.log == Log::Gone {
            continue;
        }
        let (Some(end), Some(lifetime_ms)) =
            (expires(facts, group, partition), lifetime_ms(facts, group, partition))
        else {
            return Decision::Unknown;
        };
        let partition_due = end.plus_ms(-lifetime_ms.max(usual_ms) / RENEWED_PART);
        due = Some(due.map_or(partition_due, |due| due.min(partition_due)));
        longest_ms = longest_ms.max(lifetime_ms);
    }

    match due {
        None => Decision::Nothing,
        Some(due) if now < due => Decision::WaitUntil(due),
        Some(_) => {
            let needs_retention_time =
                longest_ms > usual_ms || group.kind.is_some_and(GroupKind::counts_from_stop);
            Decision::Renew { lifetime_ms: longest_ms, needs_retention_time }
        }
    }
}

#[cfg(test)]
mod tests {
    use milepost_doctor::{CommitFacts, PartitionFacts, Retention};
    use milepost_model::{Offset, PartitionIndex};

    use super::*;

    /// The retention is 90 ms. The group stopped at 1000, and its commit is from 1030.
    fn decision(kind: GroupKind, own_expiry: Option<i64>, now: i64) -> Decision {
        let partition = PartitionFacts {
            topic: "t".to_owned(),
            partition: PartitionIndex(0),
            position: Position::Committed { offset: Offset(5), leader_epoch: None, metadata: String::new() },
            log: Log::Unknown,
            has_reader: false,
            commits: Some(CommitFacts {
                expires: own_expiry.map(Timestamp),
                ..CommitFacts::first(Offset(5), Timestamp(1030))
            }),
        };
        let group = GroupFacts {
            state: Some("Empty".to_owned()),
            members: Some(0),
            kind: Some(kind),
            empty_since: Some(Timestamp(1000)),
            retention: Retention::OwnMs(90),
            partitions: vec![partition],
            ..GroupFacts::default()
        };
        decide(&Facts::default(), &group, Timestamp(now))
    }

    #[test]
    fn only_a_near_expiry_is_renewed_and_with_a_plain_commit_where_that_is_enough() {
        let renew = |lifetime_ms, needs_retention_time| Decision::Renew { lifetime_ms, needs_retention_time };
        assert_eq!(decision(GroupKind::Classic, None, 1059), Decision::WaitUntil(Timestamp(1060)));
        assert_eq!(decision(GroupKind::Classic, None, 1060), renew(90, true));
        assert_eq!(decision(GroupKind::Consumer, None, 1060), Decision::WaitUntil(Timestamp(1090)));
        assert_eq!(decision(GroupKind::OffsetsOnly, None, 1090), renew(90, false));
        assert_eq!(decision(GroupKind::Consumer, Some(1930), 1700), renew(900, true));
        assert_eq!(decision(GroupKind::Consumer, Some(1031), 1031), renew(90, false));
    }
}
