//! Relates our own operations to the history of a Kafka cluster.
//!
//! An *operation* is an entry in the log of milepost's own changes, and its *subjects* are the groups or
//! readers that it changes. Each lane of a group is one partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_client::Cluster;
use milepost_history::{Event, History, TopicPartition};
use milepost_model::{Offset, Timestamp};
use milepost_systems::kafka::logs;

use super::{Kind, LaneChange, Log, Operation, State, Subject};
use crate::{Error, Session};

/// The logged operations that the reader of a history has found behind its events.
#[derive(Debug, Default)]
pub struct Causes {
    /// The operations by group and time.
    operations: BTreeMap<(Arc<str>, Timestamp), Arc<Operation>>,
}

impl Causes {
    /// Reads the operations that the events of a history name.
    pub fn read(session: &Session, cluster: &mut Cluster, history: &History) -> Result<Self, Error> {
        let mut causes = Self::default();
        let Some(first) = history.events.iter().map(|event| event.time).min() else { return Ok(causes) };
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let stops = history.groups().flat_map(|group| history.stops_of(group));
        let times: BTreeSet<_> =
            history.events.iter().chain(stops).filter_map(|event| event.operation).collect();

        // The log is read even without such times, so that the user hears of files that cannot be read.
        let since = times.first().map_or(first, |time| first.min(*time));
        let log = Log::read_or_note(session, Some(since), |operation| {
            times.contains(&Timestamp(operation.time_ms))
        });
        for operation in log.operations.into_iter().map(Arc::new) {
            let time = Timestamp(operation.time_ms);
            for subject in
                operation.subjects.iter().filter(|subject| may_have_changed(subject, cluster_id.as_deref()))
            {
                causes.operations.insert((subject.name.as_str().into(), time), Arc::clone(&operation));
            }
        }
        Ok(causes)
    }

    pub(crate) fn is_undo(&self, event: &Event) -> bool {
        self.operation_behind(event).is_some_and(|cause| cause.is_undo() || cause.kind == Kind::Undelete)
    }

    /// Whether a logged operation that is no undo has caused an event.
    pub(crate) fn is_own_change(&self, event: &Event) -> bool {
        self.operation_behind(event).is_some() && !self.is_undo(event)
    }

    /// Returns the id that an undo logs for the event that it takes back.
    pub(crate) fn undo_id(&self, event: &Event) -> String {
        self.operation_behind(event).map_or_else(|| event.id().to_string(), |operation| operation.id.clone())
    }

    /// Returns the operation that has caused an event, if the log of this machine has it.
    pub fn operation_behind(&self, event: &Event) -> Option<&Operation> {
        self.operations.get(&(Arc::clone(&event.group), event.operation?)).map(Arc::as_ref)
    }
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
pub(super) fn has_ended(operation: &Operation) -> bool {
    // Earlier versions did not log their end. Their operations are read from snapshots, and have no origin.
    operation.state != State::Started || operation.origin.is_none()
}

/// Whether a subject is in this cluster, and is not known to be unchanged.
fn may_have_changed(subject: &Subject, cluster_id: Option<&str>) -> bool {
    subject.cluster_id.as_deref() == cluster_id && subject.state != State::Unchanged
}

/// Reads a logged change as one in Kafka: its partition, and its offsets before and after, each `None` where
/// there was no offset. Returns `None` if the lane is no partition, or if a position is no offset.
pub(crate) fn offsets(change: &LaneChange) -> Option<(TopicPartition, [Option<Offset>; 2])> {
    let partition = logs::partition_of(&change.lane)?;
    let parse = |text: &Option<String>| text.as_deref().map(|text| text.parse().map(Offset)).transpose();
    let from = parse(&change.from).ok()?;
    let to = parse(&change.to).ok()?;
    Some((partition, [from, to]))
}
