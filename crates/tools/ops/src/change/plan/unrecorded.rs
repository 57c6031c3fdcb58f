//! Finds a move of ours that the history lacks.
//!
//! In a group without membership, Kafka's log shows a reset forward just like a commit of the consumer.

use milepost_client::Cluster;
use milepost_history::History;
use milepost_kafka_admin::{GroupFacts, gather};
use milepost_systems::kafka::logs::partition_of;

use crate::log::events::{self, Causes};
use crate::log::{Kind, LaneChange, Log, State};
use crate::{Error, Session};

/// Returns the snapshot of the group's last logged change, if that is a move which no event shows, and the
/// group still stands where the move has left it.
pub(super) fn snapshot_before_last_move(
    session: &Session,
    cluster: &mut Cluster,
    group: &GroupFacts,
    history: &History,
    causes: &Causes,
) -> Result<Option<String>, Error> {
    // A snapshot may hold other people's groups.
    if session.identity.login.is_some() {
        return Ok(None);
    }

    // The search for the causes has reported unreadable files.
    let last_event = history.events_of(&group.group).next_back();
    let log = Log::read_or_note(&session.with_notes().0, last_event.map(|event| event.time));
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let changes = events::changed(&log, cluster_id.as_deref());
    let Some((operation, subject)) = changes.filter(|(_, subject)| subject.name == group.group).last() else {
        return Ok(None);
    };

    let has_moved = matches!(operation.kind, Kind::Reset | Kind::Skip)
        && subject.state == State::Done
        && subject.lanes.iter().any(|change| change.from != change.to);
    let mut known = history.events_of(&group.group).filter_map(|event| causes.operation_behind(event));
    if !has_moved || known.any(|cause| cause.id == operation.id) {
        return Ok(None);
    }

    let committed = gather::committed(group);
    let still_holds = |change: &LaneChange| {
        let present = partition_of(&change.lane).and_then(|partition| committed.get(&partition));
        present.map(|present| present.offset.to_string()) == change.to
    };
    if !subject.lanes.iter().all(still_holds) {
        return Ok(None);
    }
    Ok(operation.snapshot.clone())
}
