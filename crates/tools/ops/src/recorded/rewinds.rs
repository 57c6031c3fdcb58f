//! Tells whether a group has been taken back to an offset, by its timeline and by the operation log.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::Cluster;
use milepost_history::{EventKind, Step, Timelines, TopicPartition};
use milepost_model::{Offset, Timestamp};

use crate::log::{Log, State, events};
use crate::{Error, Session};

/// An operation that has not ended after this time was probably killed.
const UNDERWAY_MS_MAX: i64 = 5 * 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rewind {
    Done,
    /// A command on this machine has just begun it.
    Underway,
    NotSeen,
}

struct LoggedMove {
    time: Timestamp,
    to: Offset,
    state: State,
}

/// The moves in the operation log, by group and partition, the oldest first.
pub(crate) struct Rewinds {
    logged: BTreeMap<(String, TopicPartition), Vec<LoggedMove>>,
    now: Timestamp,
}

impl Rewinds {
    /// Reads the logged moves of these groups.
    pub(crate) fn read<'a>(
        session: &Session,
        cluster: &mut Cluster,
        since: Timestamp,
        groups: impl IntoIterator<Item = &'a String>,
    ) -> Result<Self, Error> {
        let wanted: BTreeSet<&str> = groups.into_iter().map(String::as_str).collect();
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let log = Log::read_or_note(session, Some(since), |operation| {
            operation.names(|name| wanted.contains(name))
        });

        let mut logged: BTreeMap<_, Vec<LoggedMove>> = BTreeMap::new();
        for (operation, subject) in events::changed(&log, cluster_id.as_deref()) {
            // In an incomplete change, a known result may be a refusal, so the timeline must decide.
            for lane in subject.lanes.iter().filter(|lane| !lane.has_known_result) {
                let Some((partition, [_, Some(to)])) = events::offsets(lane) else { continue };
                let moved = LoggedMove { time: Timestamp(operation.time_ms), to, state: subject.state };
                logged.entry((subject.name.clone(), partition)).or_default().push(moved);
            }
        }
        Ok(Self { logged, now: session.clock.now() })
    }

    /// Whether a command on this machine may still find that a consumer has overwritten its move.
    pub(crate) fn may_still_fail(&self, group: &str, partition: &TopicPartition) -> bool {
        let mut logged = self.logged.get(&(group.to_owned(), partition.clone())).into_iter().flatten();
        logged.any(|moved| self.now < moved.time.plus_ms(UNDERWAY_MS_MAX))
    }

    /// Whether the group with these timelines has gone to `target`, or before it, since this time.
    pub(crate) fn find(
        &self,
        group: &str,
        timelines: &Timelines<'_>,
        partition: &TopicPartition,
        target: Offset,
        since: Timestamp,
    ) -> Rewind {
        let mut logged = self.logged.get(&(group.to_owned(), partition.clone())).into_iter().flatten();
        let last = logged.rfind(|moved| moved.time >= since && moved.to <= target);
        match last.map(|moved| moved.state) {
            Some(State::Done) => return Rewind::Done,
            // If a consumer has overwritten the move, the timeline takes that commit for reading.
            Some(State::Incomplete) => return Rewind::NotSeen,
            _ => {}
        }

        let reaches_target = |step: &Step<'_>| {
            let Some(to) = step.to else { return false };
            // A consumer's first commit may have skipped records, even if retention has passed it since.
            let is_move = step.event.kind == EventKind::Reset
                || step.is_ours()
                || step.moved.is_backward()
                || to == Offset::ZERO;
            is_move && step.event.time >= since && (Offset::ZERO..=target).contains(&to)
        };
        if timelines.get(partition).is_some_and(|timeline| timeline.steps.iter().any(reaches_target)) {
            return Rewind::Done;
        }
        if last.is_some_and(|moved| self.now < moved.time.plus_ms(UNDERWAY_MS_MAX)) {
            return Rewind::Underway;
        }
        Rewind::NotSeen
    }
}
