//! Finds our own operations in the history of a Kafka cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_history::{CONFIRMED_WITHIN_MS, Confirmation, Event, EventId, History, Place, Position, Skip};
use milepost_model::{Offset, Timestamp};
use milepost_systems::kafka::logs;

use super::{LaneChange, Log, Operation, State, Subject};
use crate::{Error, Session, clock};

/// The skips that nobody has confirmed in a plan. An operation that cannot be read confirms nothing.
pub fn unconfirmed_skips<'a>(
    session: &Session,
    history: &'a History,
    cluster_id: Option<&str>,
) -> Result<Vec<Skip<'a>>, Error> {
    unconfirmed_skips_at(session, history, cluster_id, clock::now())
}

/// The same for those that are not too old at this time.
pub(crate) fn unconfirmed_skips_at<'a>(
    session: &Session,
    history: &'a History,
    cluster_id: Option<&str>,
    now: Timestamp,
) -> Result<Vec<Skip<'a>>, Error> {
    let skips = history.unconfirmed_skips(now, &[]);
    let Some(first) = skips.iter().map(|skip| skip.event.time).min() else { return Ok(skips) };
    let log = Log::read(session, Some(first.plus_ms(-CONFIRMED_WITHIN_MS)))?;
    let mut confirmations = Vec::new();
    for (operation, subject) in changed(&log, cluster_id).filter(|(operation, _)| has_ended(operation)) {
        let (group, time) = (&subject.name, Timestamp(operation.time_ms));
        // A renewal moves nothing, so it must not stand for somebody's reset from the same offset.
        let moves = subject.lanes.iter().filter(|lane| lane.from != lane.to).filter_map(offsets);
        confirmations.extend(moves.map(|(place, [from, _])| Confirmation {
            group: group.clone(),
            place,
            from,
            time,
        }));
    }
    Ok(history.unconfirmed_skips(now, &confirmations))
}

/// The operations that have caused events, by group and event.
#[derive(Debug, Default)]
pub struct Causes(BTreeMap<(Arc<str>, EventId), Arc<Operation>>);

impl Causes {
    /// An operation has caused the event with its offsets that is nearest in time.
    pub fn read(session: &Session, cluster: &mut Cluster, history: &History) -> Result<Self, Error> {
        let mut causes = Self::default();
        let Some(first) = history.events.iter().map(|event| event.time).min() else { return Ok(causes) };
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        // The names of files would tell a person with a login of other people's groups.
        let session = if session.identity.login.is_some() { &session.with_notes().0 } else { session };
        let mut events: BTreeMap<&str, Vec<&Event>> = BTreeMap::new();
        history.events.iter().for_each(|event| events.entry(&event.group).or_default().push(event));
        for operation in Log::read_or_note(session, Some(first.plus_ms(-CONFIRMED_WITHIN_MS)))
            .operations
            .into_iter()
            .filter(has_ended)
            .map(Arc::new)
        {
            for subject in operation.subjects.iter().filter(|one| has_changed(one, cluster_id.as_deref())) {
                let Some(events) = events.get(subject.name.as_str()) else { continue };
                for event in subject.lanes.iter().filter_map(|lane| nearest(events, lane, operation.time_ms))
                {
                    causes.0.insert((Arc::clone(&event.group), event.id()), Arc::clone(&operation));
                }
            }
        }
        Ok(causes)
    }

    /// The operation that has caused an event, if the log has one.
    pub fn of(&self, event: &Event) -> Option<&Operation> {
        self.0.get(&(Arc::clone(&event.group), event.id())).map(Arc::as_ref)
    }
}

fn nearest<'a>(events: &[&'a Event], lane: &LaneChange, time_ms: i64) -> Option<&'a Event> {
    let (place, planned) = offsets(lane)?;
    let offset = |position: &Option<Position>| position.as_ref().map(|position| position.offset);
    let is_same = |event: &&Event| {
        event.move_in(&place).is_some_and(|one| [&one.before, &one.after].map(offset) == planned)
    };
    let distance = |event: &&Event| event.time.0.abs_diff(time_ms);
    events
        .iter()
        .copied()
        .filter(is_same)
        .min_by_key(distance)
        .filter(|event| distance(event) <= CONFIRMED_WITHIN_MS.unsigned_abs())
}

/// The groups of a cluster that operations may have changed, the oldest first.
pub(crate) fn changed<'a>(
    log: &'a Log,
    cluster_id: Option<&'a str>,
) -> impl Iterator<Item = (&'a Operation, &'a Subject)> {
    let all = log
        .operations
        .iter()
        .flat_map(|operation| operation.subjects.iter().map(move |one| (operation, one)));
    all.filter(move |(_, subject)| has_changed(subject, cluster_id))
}

/// A command that was killed may have written nothing, so it explains no commit. Earlier versions did not log their end.
fn has_ended(operation: &Operation) -> bool {
    operation.state != State::Started || operation.origin.is_none()
}

fn has_changed(subject: &Subject, cluster_id: Option<&str>) -> bool {
    subject.cluster_id.as_deref() == cluster_id && subject.state != State::Unchanged
}

/// The partition of a change in Kafka, and its offsets before and after.
pub(crate) fn offsets(change: &LaneChange) -> Option<(Place, [Option<Offset>; 2])> {
    let partition = logs::partition_of(&change.lane)?;
    let offset = |text: &Option<String>| text.as_ref().map(|text| text.parse().map(Offset)).transpose().ok();
    Some((Place::new(partition.topic, partition.partition), [offset(&change.from)?, offset(&change.to)?]))
}
