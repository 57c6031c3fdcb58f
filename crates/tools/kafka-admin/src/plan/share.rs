//! What differs in the plan of a share group.
//!
//! Kafka tells how many records after the start offset are finished, but not which. A new start offset makes it forget them all.

use milepost_client::groups::{Committed, ShareOffsets};
use milepost_model::Offset;

use super::offsets::{EpochSource, OffsetPlan, Progress};
use crate::facts::{GroupFacts, PartitionFacts};
use crate::words::{counted, shown_name};

/// A start offset in the form of a committed one.
#[must_use]
pub const fn as_committed(offset: Offset) -> Committed {
    Committed { offset, leader_epoch: None, metadata: String::new() }
}

/// Makes a plan that of a share group. The lags in `group` were read before the ends of the logs, and those in `later` after them, so
/// both bounds hold while producers write.
pub fn adapt(plan: &mut OffsetPlan, group: &GroupFacts, later: &ShareOffsets) {
    for one in &mut plan.moves {
        (one.new, one.epoch) = (as_committed(one.new.offset), EpochSource::AsGiven);
    }
    let progress = |one: &PartitionFacts| {
        let start = one.position.share_start()?;
        let span = one.log.as_ref().ok()?.end.offset.0.saturating_sub(start.offset.0);
        let lag = later.get(&one.partition).and_then(|start| start.as_ref().ok()?.as_ref()?.lag);
        let finished_max = span.saturating_sub(start.lag.unwrap_or(0)).max(0);
        Some((one.partition.clone(), Progress { finished_max, open_max: lag.unwrap_or(i64::MAX) }))
    };
    plan.share = Some(group.partitions.iter().filter_map(progress).collect());
}

/// What happens to acknowledged records, if it is the plan of a share group.
#[must_use]
pub fn warnings(plan: &OffsetPlan) -> Vec<String> {
    if plan.share.is_none() || plan.is_noop() {
        return Vec::new();
    }
    let group = shown_name(&plan.group);
    let mut warnings = vec![format!(
        "{group}: Kafka forgets what this share group has acknowledged or rejected, and its delivery counts; it delivers every record from the new start offsets on"
    )];
    let progress = plan.touched().into_iter().filter_map(|one| plan.progress(&one));
    let finished = progress.fold(0_i64, |sum, one| sum.saturating_add(one.finished_max));
    if finished > 0 {
        warnings.push(format!(
            "{group}: the group has finished up to {} after its old start offsets; Kafka does not tell which, so an undo delivers them again",
            counted(finished, "record")
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use milepost_client::TopicPartition;
    use milepost_client::groups::ShareStart;
    use milepost_client::offsets::{Bounds, Found};
    use milepost_model::{LeaderEpoch, PartitionIndex};

    use super::*;
    use crate::plan::{Presence, reset};
    use crate::{Position, gather};

    /// The move of a group that starts at 10 in a log of 20.
    fn planned(lag: Option<i64>, to: i64) -> OffsetPlan {
        let partition = TopicPartition::new("t", PartitionIndex(0));
        let found =
            |offset| Found { offset: Offset(offset), timestamp: None, leader_epoch: Some(LeaderEpoch(1)) };
        let log = Bounds { start: found(0), end: found(20), stable_end: None };
        let start = Some(ShareStart { offset: Offset(10), lag });
        let one = PartitionFacts {
            position: Position::Share(start),
            log: Ok(log),
            ..PartitionFacts::unasked(partition.clone())
        };
        let group =
            GroupFacts { group: "g".to_owned(), description: None, unknown: None, partitions: vec![one] };
        let facts = reset::Facts {
            group: "g".to_owned(),
            presence: Presence::Empty,
            committed: gather::committed(&group),
            left_out: BTreeMap::new(),
            scope: [partition.clone()].into(),
            logs: [(partition.clone(), Ok(log))].into(),
        };
        let mut plan = reset::plan(&facts, &reset::Destination::At(Offset(to)), reset::Metadata::Cleared);
        adapt(&mut plan, &group, &[(partition, Ok(start))].into());
        plan
    }

    #[test]
    fn finished_records_count_as_replayed_and_never_as_skipped() {
        assert_eq!(
            [0, 10, 12, 18, 20].map(|to| planned(Some(6), to).records()),
            [(14, 0), (4, 0), (4, 2), (2, 6), (0, 6)]
        );
        assert_eq!([0, 12, 20].map(|to| planned(None, to).records()), [(20, 0), (8, 2), (0, 10)]);
    }

    #[test]
    fn the_same_start_offset_is_written_only_to_forget_finished_records() {
        assert!(planned(Some(10), 10).is_noop() && !planned(Some(9), 10).is_noop());
        assert!(warnings(&planned(Some(6), 20))[1].contains("up to 4 records"));
    }
}
