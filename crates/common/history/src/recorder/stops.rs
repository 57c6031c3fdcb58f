//! Stores how far a polled group has advanced around a stop or a restart.
//!
//! Kafka accepts a tool's commit only while a group has no members. So if one member is in two polls, the
//! advance between them is the consumers' own, and nothing is stored. If neither poll has members, the
//! advance is a reset like any other commit from outside. In between lies the *stop*: an advance with members
//! in one poll, or with different members in the two. If it drops a leader epoch, it is a jump.

use std::collections::{BTreeMap, BTreeSet};

use milepost_model::{Offset, Timestamp};

use super::source::Source;
use super::{Context, Recorder};
use crate::event::{Event, EventKind, Move};
use crate::position::{Members, Position, TopicPartition};

/// What the last poll has shown of one group. The driver keeps it.
#[derive(Debug, Default)]
pub struct PolledGroup {
    /// The hashes of the member ids; `None` before the first poll.
    members: Option<BTreeSet<u32>>,
    seen_at: Option<Timestamp>,
}

/// What a poll has found of one group.
#[derive(Clone, Copy, Debug)]
pub struct Poll<'a> {
    /// The group.
    pub group: &'a str,
    /// Whether it has members, or has had some.
    pub members: Members,
    /// The ids of its members.
    pub member_ids: &'a [&'a str],
    /// All its committed offsets. They must be newer than a turnover of the members.
    pub positions: &'a BTreeMap<TopicPartition, Position>,
    /// The time of the poll.
    pub time: Timestamp,
}

impl PolledGroup {
    /// Whether no member has stayed since the last poll, although the group has or had some.
    #[must_use]
    pub fn has_turned_over(&self, member_ids: &[&str]) -> bool {
        let Some(before) = &self.members else { return true };
        let now = hashes(member_ids);
        before.is_disjoint(&now) && *before != now
    }

    /// Notes a poll that has found the stopped group as it was.
    pub fn note_unchanged(&mut self, time: Timestamp) {
        self.seen_at = Some(time);
    }
}

fn hashes(member_ids: &[&str]) -> BTreeSet<u32> {
    member_ids.iter().map(|id| crc32c::crc32c(id.as_bytes())).collect()
}

impl Recorder {
    /// As [`Recorder::observe`], for a driver that polls regularly. It also writes the stops of the group.
    pub fn observe_poll(&mut self, polled: &mut PolledGroup, poll: Poll<'_>, context: &mut dyn Context) {
        let mut source = Source::polled();
        if let Some(index) = self.groups.find(poll.group) {
            let series = &self.groups.at(index).series;
            // After a start of the recorder, only the last change shows when the group had its offsets.
            let previous = polled.seen_at.map_or(series.time, |seen_at| seen_at.max(series.time));
            source.previous_poll = Some(previous);

            let has_any_members = [series.membership.members(), poll.members].contains(&Members::Active);
            if has_any_members && polled.has_turned_over(poll.member_ids) {
                self.write_stop(index, poll, previous, context);
            }
        }
        self.observe_from(source, poll.group, poll.members, poll.positions, poll.time, context);

        polled.seen_at = Some(poll.time);
        polled.members = Some(hashes(poll.member_ids));
    }

    fn write_stop(&mut self, index: usize, poll: Poll<'_>, previous: Timestamp, context: &mut dyn Context) {
        self.outbox.now = self.outbox.now.max(poll.time);
        let is_running = poll.members == Members::Active;
        let members = if is_running { Members::Active } else { Members::Empty };
        let moves = self.moves_within_logs(poll);
        let mut stop = Event::new(poll.group, EventKind::Stop, poll.time, members, moves);
        stop.previous = Some(previous);

        let shows_tool = |moved: &Move| moved.is_forward() && moved.drops_epoch();
        if stop.moves.iter().any(shows_tool) {
            let mut jump = Event { kind: EventKind::Jump, ..stop.clone() };
            // A consumer that is back may have replaced the tool's commit in any partition.
            jump.moves.retain(|moved| if is_running { moved.is_forward() } else { shows_tool(moved) });
            self.write_consumer_event(index, &jump, context);

            for moved in stop.moves.iter_mut().filter(|moved| jump.move_in(&moved.partition).is_some()) {
                moved.before.clone_from(&moved.after);
            }
        }

        // Without an advance, only the time of a real stop counts, because the offsets expire from then.
        if is_running {
            stop.moves.retain(Move::is_forward);
        }
        // A job that stops every minute must leave room for its jumps and rewinds.
        let group = self.groups.at(index);
        let quota = group.quotas.consumers();
        if !stop.moves.is_empty() && quota.is_half_free(poll.time) {
            self.outbox.push_event(&stop, quota, group.series.slot_count());
        }
    }

    /// Returns the partitions that have stayed or advanced. All other changes are events of their own.
    fn moves_within_logs(&mut self, poll: Poll<'_>) -> Vec<Move> {
        let mut moves = Vec::new();
        for (partition, before) in self.positions(poll.group) {
            let Some(after) = poll.positions.get(&partition) else { continue };
            let log_start = self.logs.start(&partition.topic, partition.partition).unwrap_or(Offset::ZERO);
            let is_within =
                before.offset == after.offset || (log_start..after.offset).contains(&before.offset);
            if is_within && !before.is_of_other_topic(after) {
                // In the stored form, only `began` tells a stop from a start.
                let began = Some(after.offset);
                moves.push(Move { began, ..Move::new(partition, Some(before), Some(after.clone())) });
            }
        }
        moves
    }
}
