//! Finds the moves that our own renewals have overwritten, and that nobody has made again. The log of
//! operations has them.
//!
//! A *renewal* commits the offset of a group again, so that it does not expire. If somebody moves the group
//! between the renewal's read and its write, the renewal puts the old offset back.

use milepost_client::Cluster;
use milepost_doctor::OverwrittenFacts;
use milepost_history::{CONFIRMED_WITHIN_MS, EventKind, History, SKIP_LASTS_MS, Step, Timeline};
use milepost_kafka_admin::gather;
use milepost_model::{Offset, Timestamp};

use crate::log::{Log, events};
use crate::{Error, Session};

/// Returns the moves of the wanted groups that a renewal has overwritten in the last seven days, and that
/// still need attention.
pub fn find(
    session: &Session,
    cluster: &mut Cluster,
    history: &History,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<OverwrittenFacts>, Error> {
    let log = Log::read(session, Some(session.clock.now().plus_ms(-SKIP_LASTS_MS)), |operation| {
        operation.names(&is_wanted)
    })?;
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let mut found = Vec::new();
    for (operation, subject) in events::changed(&log, cluster_id.as_deref()) {
        if !is_wanted(&subject.name) || subject.lanes.iter().all(|lane| lane.overwrote.is_none()) {
            continue;
        }
        let committed = gather::committed(&gather::group(cluster, &subject.name)?);
        let timelines = history.timelines(&subject.name);
        for lane in &subject.lanes {
            let Some(overwrote) = lane.overwrote else { continue };
            let Some((partition, [_, Some(renewed)])) = events::offsets(lane) else { continue };
            // This is `None` if the overwritten move was a removal of the offset.
            let wanted = overwrote.offset.map(Offset);
            let time = Timestamp(operation.time_ms);
            let last = timelines.get(&partition).and_then(|timeline| last_move(timeline, time));

            let is_made_again = committed.get(&partition).map(|committed| committed.offset) == wanted;
            // The last event is not the renewal itself, so somebody has moved the group since.
            let is_superseded = last.is_some_and(|step| step.to != Some(renewed));
            // A renewal that comes just after the expiry has rescued the offset.
            let is_rescue = wanted.is_none() && last.is_some_and(|step| step.event.kind == EventKind::Expiry);
            let mut accepted = history.acknowledged_at(&subject.name, time).flat_map(|noted| &noted.ranges);
            if is_made_again
                || is_superseded
                || is_rescue
                || accepted.any(|range| range.partition == partition)
            {
                continue;
            }

            let renewal = last.filter(|step| !step.event.kind.is_removal());
            found.push(OverwrittenFacts {
                group: subject.name.clone(),
                topic: partition.topic.to_string(),
                partition: partition.partition,
                renewed,
                wanted,
                time,
                event: renewal.map(|step| step.event.id().to_string()),
            });
        }
    }
    Ok(found)
}

/// Returns the last step that has moved the group, unless that was long before the renewal.
fn last_move<'a>(timeline: &Timeline<'a>, renewal: Timestamp) -> Option<Step<'a>> {
    let mut events = timeline.steps.iter().copied().filter(|step| !step.is_stop);
    // Neither retention that overtakes the group nor a plain renewal changes its offset.
    let last = events.rfind(|step| step.event.kind != EventKind::Overtaken && !step.event.is_renewal());
    last.filter(|step| step.event.time >= renewal.plus_ms(-CONFIRMED_WITHIN_MS))
}
