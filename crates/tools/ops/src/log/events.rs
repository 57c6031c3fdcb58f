//! Finds our own operations in the history of a Kafka cluster.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes. Each lane of a group is one partition. A *skip* is a range of records that a
//! group has passed without reading them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_history::{
    CONFIRMED_WITHIN_MS, Confirmation, Event, EventId, Hint, History, Place, Position, Skip, Timelines,
};
use milepost_kafka_admin::{GroupFacts, gather};
use milepost_model::{Offset, Timestamp};
use milepost_systems::kafka::logs;

use super::{Kind, LaneChange, Log, Operation, State, Subject};
use crate::{Error, Session};

/// Returns the skips of a history that nobody has confirmed in a plan. An operation that cannot be read
/// confirms nothing.
pub fn unconfirmed_skips<'a>(
    session: &Session,
    history: &'a History,
    cluster_id: Option<&str>,
) -> Result<Vec<Skip<'a>>, Error> {
    unconfirmed_skips_at(session, history, cluster_id, session.clock.now())
}

/// As [`unconfirmed_skips`], for the skips that are not too old at the time `now`.
pub(crate) fn unconfirmed_skips_at<'a>(
    session: &Session,
    history: &'a History,
    cluster_id: Option<&str>,
    now: Timestamp,
) -> Result<Vec<Skip<'a>>, Error> {
    // The skips without any confirmations tell how far back the log must be read.
    let skips = history.unconfirmed_skips(now, &[]);
    let Some(first) = skips.iter().map(|skip| skip.event.time).min() else { return Ok(skips) };
    let log = Log::read(session, Some(first.plus_ms(-CONFIRMED_WITHIN_MS)))?;

    let mut confirmations = Vec::new();
    for (operation, subject) in changed(&log, cluster_id).filter(|(operation, _)| has_ended(operation)) {
        for lane in &subject.lanes {
            // A renewal moves nothing, so it must not stand for somebody's reset from the same offset.
            if lane.from == lane.to {
                continue;
            }
            let Some((place, [from, _])) = offsets(lane) else { continue };
            let time = Timestamp(operation.time_ms);
            confirmations.push(Confirmation { group: subject.name.clone(), place, from, time });
        }
    }
    Ok(history.unconfirmed_skips(now, &confirmations))
}

/// The operations that have caused events, or have undone them.
#[derive(Debug, Default)]
pub struct Causes {
    operations: BTreeMap<(Arc<str>, EventId), Arc<Operation>>,
    undone: BTreeSet<EventId>,
}

impl Causes {
    /// Matches the logged operations with the events of a history.
    ///
    /// Kafka's records do not say who has committed. So an operation counts as the cause of the event that
    /// has its offsets and is nearest in time. If several operations match one event, the last one wins.
    pub fn read(session: &Session, cluster: &mut Cluster, history: &History) -> Result<Self, Error> {
        let mut causes = Self::default();
        let Some(first) = history.events.iter().map(|event| event.time).min() else { return Ok(causes) };
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;

        let log = Log::read_or_note(session, Some(first.plus_ms(-CONFIRMED_WITHIN_MS)));

        let mut events_by_group: BTreeMap<&str, Vec<&Event>> = BTreeMap::new();
        for event in &history.events {
            events_by_group.entry(&event.group).or_default().push(event);
        }

        for operation in log.operations.into_iter().filter(has_ended).map(Arc::new) {
            causes.undone.extend(operation.undoes.as_deref().and_then(|id| id.parse::<EventId>().ok()));
            for subject in &operation.subjects {
                if !may_have_changed(subject, cluster_id.as_deref()) {
                    continue;
                }
                let Some(events) = events_by_group.get(subject.name.as_str()) else { continue };
                for lane in &subject.lanes {
                    if let Some(event) = nearest_event(events, lane, operation.time_ms) {
                        causes
                            .operations
                            .insert((Arc::clone(&event.group), event.id()), Arc::clone(&operation));
                    }
                }
            }
        }
        Ok(causes)
    }

    /// Returns what the log adds to the timeline about an event.
    pub(crate) fn hint(&self, event: &Event) -> Option<Hint> {
        if self.operation_behind(event).is_some() {
            return Some(Hint::Ours);
        }
        self.undone.contains(&event.id()).then_some(Hint::Suspected)
    }

    /// Returns the timelines of a group up to its present offsets. A person has `named` an event as a reset.
    pub(crate) fn timelines<'a>(
        &self,
        history: &'a History,
        group: &GroupFacts,
        named: Option<EventId>,
    ) -> Timelines<'a> {
        let hint =
            |event: &Event| self.hint(event).or((Some(event.id()) == named).then_some(Hint::Suspected));
        let mut timelines = history.timelines(&group.group, &hint);
        for (partition, committed) in gather::committed(group) {
            if let Some(timeline) = timelines.get_mut(&partition) {
                timeline.read_to(committed.offset);
            }
        }
        timelines
    }

    /// Whether a command of ours has caused an event, by the log or by the client that our server has seen.
    pub(crate) fn is_ours(&self, event: &Event) -> bool {
        event.has_own_client() || self.operation_behind(event).is_some()
    }

    pub(crate) fn is_undo(&self, event: &Event) -> bool {
        self.operation_behind(event).is_some_and(|cause| cause.is_undo() || cause.kind == Kind::Undelete)
    }

    /// Whether a logged operation that is no undo has caused an event.
    pub(crate) fn is_own_change(&self, event: &Event) -> bool {
        self.operation_behind(event).is_some() && !self.is_undo(event)
    }

    /// Returns the operation that has caused an event, if the log has one.
    pub fn operation_behind(&self, event: &Event) -> Option<&Operation> {
        self.operations.get(&(Arc::clone(&event.group), event.id())).map(Arc::as_ref)
    }
}

/// Among the events that make the same move as `lane`, returns the one nearest to this time, unless even that
/// one is too far away.
fn nearest_event<'a>(events: &[&'a Event], lane: &LaneChange, time_ms: i64) -> Option<&'a Event> {
    let (place, [from, to]) = offsets(lane)?;
    let offset = |position: &Option<Position>| position.as_ref().map(|position| position.offset);
    let has_same_move = |event: &&Event| {
        event.move_in(&place).is_some_and(|moved| offset(&moved.before) == from && offset(&moved.after) == to)
    };
    let distance = |event: &&Event| event.time.0.abs_diff(time_ms);
    events
        .iter()
        .copied()
        .filter(has_same_move)
        .min_by_key(distance)
        .filter(|event| distance(event) <= CONFIRMED_WITHIN_MS.unsigned_abs())
}

/// Returns each group of a cluster that an operation may have changed, together with that operation, the
/// oldest first.
pub(crate) fn changed<'a>(
    log: &'a Log,
    cluster_id: Option<&'a str>,
) -> impl Iterator<Item = (&'a Operation, &'a Subject)> {
    let all = log
        .operations
        .iter()
        .flat_map(|operation| operation.subjects.iter().map(move |subject| (operation, subject)));
    all.filter(move |(_, subject)| may_have_changed(subject, cluster_id))
}

/// Whether an operation can explain a commit. A command that was killed may have written nothing, so it
/// cannot.
fn has_ended(operation: &Operation) -> bool {
    // Earlier versions did not log their end. Their operations are read from snapshots, and have no origin.
    operation.state != State::Started || operation.origin.is_none()
}

/// Whether a subject is in this cluster, and is not known to be unchanged.
fn may_have_changed(subject: &Subject, cluster_id: Option<&str>) -> bool {
    subject.cluster_id.as_deref() == cluster_id && subject.state != State::Unchanged
}

/// Reads a logged change as one in Kafka: its partition, and its offsets before and after, each `None` where
/// there was no offset. Returns `None` if the lane is no partition, or if a position is no offset.
pub(crate) fn offsets(change: &LaneChange) -> Option<(Place, [Option<Offset>; 2])> {
    let partition = logs::partition_of(&change.lane)?;
    let parse = |text: &Option<String>| text.as_deref().map(|text| text.parse().map(Offset)).transpose();
    let from = parse(&change.from).ok()?;
    let to = parse(&change.to).ok()?;
    Some((partition, [from, to]))
}
