//! Searches a group's offsets in one topic for one that lies within its log, in bounded steps.

use std::sync::Arc;

use milepost_model::{Budget, LogRanges, Offset, PartitionIndex, TopicPartition};

use crate::consumer::ClusterTopics;
use crate::hard::TopicOffsets;
use crate::{GroupSettings, PlantedBug};

/// A step looks up this many logs even beyond its budget, so that the search always advances.
const LOGS_PER_STEP_MIN: usize = 250;

/// What a search knows about the logs.
pub(crate) struct Logs<'a> {
    pub(crate) topics: &'a ClusterTopics,
    pub(crate) ranges: LogRanges<'a>,
    pub(crate) settings: &'a GroupSettings,
}

/// How far a search has come. The default has not begun.
#[derive(Clone, Debug, Default)]
pub(crate) struct Search {
    topic: Option<Arc<str>>,
    /// The number of offsets that lie outside their logs.
    outside_count: usize,
    is_found: bool,
}

impl Search {
    /// Whether any of these offsets lies within its log. `None` if the budget ends before that is known.
    pub(crate) fn is_any_within_log(
        &mut self,
        logs: &Logs<'_>,
        offsets: &TopicOffsets,
        budget: &mut Budget<'_>,
    ) -> Option<bool> {
        // The offsets of a deleted topic must not disturb the search in a new topic of its name.
        if logs.topics.topic_of(offsets).is_none() {
            return Some(false);
        }
        if self.topic.as_ref() != Some(offsets.topic()) {
            *self = Self { topic: Some(Arc::clone(offsets.topic())), ..Self::default() };
        }
        if self.is_found {
            return Some(true);
        }

        for (looked_up, (partition, offset)) in offsets.offsets_from(self.outside_count).enumerate() {
            if !budget.take() && looked_up >= LOGS_PER_STEP_MIN {
                return None;
            }
            if is_within_log(logs, offsets, partition, offset) {
                self.is_found = true;
                return Some(true);
            }
            self.outside_count += 1;
        }
        Some(false)
    }
}

/// The end of a log counts, because the next record gets that offset. So does a log that cannot be read now.
pub(crate) fn is_within_log(
    logs: &Logs<'_>,
    offsets: &TopicOffsets,
    partition: PartitionIndex,
    offset: Offset,
) -> bool {
    let Some(topic) = logs.topics.topic_of(offsets) else { return false };
    if partition.0 >= topic.partition_count {
        return false;
    }
    let Some(range) = (logs.ranges)(TopicPartition { topic: topic.id, partition }) else { return true };
    if *range.end() == offset && logs.settings.planted.is(PlantedBug::EndOfLogExcluded) {
        return false;
    }
    range.contains(&offset)
}
