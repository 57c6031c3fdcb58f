//! The plan of a running group: its offsets move while a person reads the plan.

use std::collections::BTreeMap;

use milepost_client::TopicPartition;
use milepost_client::groups::Committed;

use super::offsets::{OffsetPlan, Span};

/// Gives a plan the offsets that the group has now. The targets stay, except where the group has passed the end of a skip by itself.
///
/// # Errors
/// The first partition whose offset has gone back or is deleted. The move could then skip more than the plan has shown.
pub fn rebase(
    plan: &mut OffsetPlan,
    now: &BTreeMap<TopicPartition, Committed>,
) -> Result<(), TopicPartition> {
    for one in &mut plan.moves {
        let current = now.get(&one.partition);
        let [old, offset] = [one.old.as_ref(), current].map(|committed| committed.map(|one| one.offset));
        if offset < old {
            return Err(one.partition.clone());
        }
        let target = one.new.offset;
        let is_forward = plan.is_forward_only
            || old.is_some_and(|old| old < target)
            || one.log.is_some_and(|log| log.end.offset == target && old <= Some(target));
        if offset != old {
            one.span = Span::default();
            if let Some(current) = current.filter(|current| is_forward && current.offset >= target) {
                one.new = current.clone();
            }
        }
        one.old = current.cloned();
    }
    plan.carry_finished();
    let outdated = plan.forgets.iter().find(|(one, old)| now.get(one) != Some(old));
    outdated.map_or(Ok(()), |(one, _)| Err(one.clone()))
}

#[cfg(test)]
mod tests {
    use milepost_model::{Offset, PartitionIndex};

    use super::*;
    use crate::plan::{EpochSource, Move, Presence};

    fn target_after(old: i64, target: i64, now: i64) -> Option<i64> {
        let at = |offset| Committed { offset: Offset(offset), leader_epoch: None, metadata: String::new() };
        let (mut plan, partition) =
            (OffsetPlan::new("g", Presence::Empty), TopicPartition::new("t", PartitionIndex(0)));
        let now = BTreeMap::from([(partition.clone(), at(now))]);
        plan.moves.push(Move {
            partition,
            old: Some(at(old)),
            new: at(target),
            epoch: EpochSource::Log,
            clamped: None,
            log: None,
            span: Span::default(),
        });
        rebase(&mut plan, &now).ok()?;
        assert_eq!(plan.moves[0].old.as_ref(), now.values().next());
        Some(plan.moves[0].new.offset.0)
    }

    #[test]
    fn the_confirmed_target_stays_unless_the_group_has_read_past_a_skip() {
        assert_eq!(target_after(10, 20, 15), Some(20));
        assert_eq!(target_after(10, 20, 25), Some(25));
        assert_eq!(target_after(10, 5, 25), Some(5));
        assert_eq!(target_after(10, 10, 25), Some(10));
        assert_eq!(target_after(10, 20, 9), None);
    }
}
