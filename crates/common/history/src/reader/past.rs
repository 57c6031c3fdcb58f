//! Where a group was at a time. Each point is a fact, so the answer is the last point until that time: the
//! group can only have moved forward from there, because each move back is an event, and so a point too.

use std::collections::BTreeMap;

use milepost_model::{Offset, Timestamp};

use super::History;
use crate::position::{LogEnds, Position, RecordId, TopicPartition};

/// The position that a group had in a partition at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Point {
    /// The time.
    pub time: Timestamp,
    /// A record of `__consumer_offsets` at which the group had the position. `None` if the point comes from
    /// polling.
    pub record: Option<RecordId>,
    /// The position; `None`: no offset.
    pub position: Option<Position>,
}

/// The start and the end of a log at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPoint {
    /// The time.
    pub time: Timestamp,
    /// The offsets.
    pub ends: LogEnds,
}

/// What the history knows about a partition at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastPosition {
    /// The history begins later, or has a gap there.
    Unknown,
    /// The group had no offset.
    NoOffset,
    /// The group was there, or further on.
    At {
        /// The position.
        position: Position,
        /// When the group had it for certain.
        seen: Timestamp,
        /// The true offset was at most this. It is exact if that is the offset of `position`. `None`: the
        /// history has nothing later, and the caller knows the current offset.
        at_most: Option<Offset>,
        /// Whether a gap or polling may hide a move back. The position is then the lower of those before and
        /// after.
        may_miss_rewind: bool,
    },
}

impl History {
    /// The points of a group in each partition, the oldest first.
    pub fn points_of(&self, group: &str) -> impl Iterator<Item = (&TopicPartition, &[Point])> {
        self.positions.get(group).into_iter().flatten().map(|(partition, points)| (partition, &points[..]))
    }

    /// The points of a group in one partition, the oldest first.
    #[must_use]
    pub fn points_in(&self, group: &str, partition: &TopicPartition) -> &[Point] {
        self.positions.get(group).and_then(|partitions| partitions.get(partition)).map_or(&[], Vec::as_slice)
    }

    /// The groups of which the reader got an event or a sample.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.positions.keys().map(|name| &**name)
    }

    /// The points of a log, the oldest first.
    #[must_use]
    pub fn log_points(&self, partition: &TopicPartition) -> &[LogPoint] {
        self.logs.get(partition).map_or(&[], Vec::as_slice)
    }

    /// The last point of a log until this time.
    #[must_use]
    pub fn log_at(&self, partition: &TopicPartition, time: Timestamp) -> Option<&LogPoint> {
        let points = self.log_points(partition);
        points[..points.partition_point(|point| point.time <= time)].last()
    }

    /// The positions of a group at a time, in each partition that the history knows of. The reader must have
    /// got all events.
    #[must_use]
    pub fn positions_at(&self, group: &str, time: Timestamp) -> BTreeMap<TopicPartition, PastPosition> {
        self.points_of(group)
            .map(|(partition, points)| (partition.clone(), self.position_at(group, points, time)))
            .collect()
    }

    /// Returns the position of a group at a time, from the points of one partition.
    fn position_at(&self, group: &str, points: &[Point], time: Timestamp) -> PastPosition {
        let (earlier, later) = points.split_at(points.partition_point(|point| point.time <= time));
        let Some(last) = earlier.last() else {
            // A first point without a position comes from the event of a first commit. An earlier offset
            // would have ended with an event too, so the group had none, if the reader has all events.
            let Some(first @ Point { position: None, .. }) = later.first() else {
                return PastPosition::Unknown;
            };
            let may_lack_events =
                self.has_gap_between(group, time, first.time) || self.is_cut || !self.reaches_back_to(time);
            return if may_lack_events { PastPosition::Unknown } else { PastPosition::NoOffset };
        };

        let has_gap = self.has_gap_between(group, last.time, time);
        let Some(last_position) = &last.position else {
            return if has_gap { PastPosition::Unknown } else { PastPosition::NoOffset };
        };

        // A point without a record comes from polling, which misses a move back between two polls.
        let may_miss_rewind = last.record.is_none() || has_gap;
        let mut position = last_position;
        let mut at_most = None;
        if let Some(next) = later.first().and_then(|next| next.position.as_ref()) {
            let has_gone_back = next.offset < last_position.offset;
            if may_miss_rewind && has_gone_back {
                // The unseen move back may have come before `time`. A return to the lower position skips
                // nothing.
                position = next;
            } else if !may_miss_rewind && !has_gone_back {
                at_most = Some(next.offset);
            }
        }
        PastPosition::At { position: position.clone(), seen: last.time, at_most, may_miss_rewind }
    }

    /// Whether the history may lack events of a group between these times.
    #[must_use]
    pub fn has_gap_between(&self, group: &str, from: Timestamp, until: Timestamp) -> bool {
        self.gaps_of(group).any(|gap| gap.overlaps(from, until))
    }

    /// Whether the reader got a chunk or an event from this time or earlier.
    fn reaches_back_to(&self, time: Timestamp) -> bool {
        self.oldest.is_some_and(|oldest| oldest <= time)
            || self.events.first().is_some_and(|first| first.time <= time)
    }
}
