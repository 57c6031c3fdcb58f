//! Finds the moves that our own renewals have overwritten, and that nobody has made again. The log of operations has them.

use milepost_client::Cluster;
use milepost_doctor::OverwrittenFacts;
use milepost_history::{CONFIRMED_WITHIN_MS, Event, EventKind, History, Place, SKIP_LASTS_MS};
use milepost_kafka_admin::gather;
use milepost_kafka_admin::recorded::partition;
use milepost_model::{Offset, Timestamp};

use crate::log::{Log, events};
use crate::{Error, Session, clock};

/// Those of the wanted groups in the last seven days.
pub fn find(
    session: &Session,
    cluster: &mut Cluster,
    history: &History,
    is_wanted: impl Fn(&str) -> bool,
) -> Result<Vec<OverwrittenFacts>, Error> {
    let log = Log::read(session, Some(clock::now().plus_ms(-SKIP_LASTS_MS)))?;
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let mut found = Vec::new();
    for (operation, subject) in events::changed(&log, cluster_id.as_deref()) {
        if !is_wanted(&subject.name) || subject.lanes.iter().all(|lane| lane.overwrote.is_none()) {
            continue;
        }
        let committed = gather::committed(&gather::group(cluster, &subject.name)?);
        for lane in &subject.lanes {
            let (Some(overwrote), Some((place, [_, Some(renewed)]))) =
                (lane.overwrote, events::offsets(lane))
            else {
                continue;
            };
            let wanted = overwrote.offset.map(Offset);
            let time = Timestamp(operation.time_ms);
            let last_event = last_event(history, &subject.name, &place, time);
            let offset_after = |event: &Event| {
                event.move_in(&place).and_then(|moved| {
                    moved
                        .resumed
                        .as_ref()
                        .map(|resumed| &resumed.position)
                        .or(moved.after.as_ref())
                        .map(|position| position.offset)
                })
            };

            let is_made_again = committed.get(&partition(&place)).map(|committed| committed.offset) == wanted;
            let is_superseded = last_event.is_some_and(|event| offset_after(event) != Some(renewed));
            // A renewal that comes just after the expiry has rescued the offset.
            let is_rescue =
                wanted.is_none() && last_event.is_some_and(|event| event.kind == EventKind::Expiry);
            if is_made_again
                || is_superseded
                || is_rescue
                || is_acknowledged(history, &subject.name, &place, time)
            {
                continue;
            }
            let renewal = last_event.filter(|event| !event.kind.is_removal());
            found.push(OverwrittenFacts {
                group: subject.name.clone(),
                topic: place.topic.to_string(),
                partition: place.partition,
                renewed,
                wanted,
                time,
                event: renewal.map(|event| event.id().to_string()),
            });
        }
    }
    Ok(found)
}

/// The last event that has moved the partition, unless that was long before the renewal.
fn last_event<'a>(
    history: &'a History,
    group: &'a str,
    place: &Place,
    renewal: Timestamp,
) -> Option<&'a Event> {
    let moves = |event: &&Event| {
        event.kind != EventKind::Overtaken && !event.is_renewal() && event.move_in(place).is_some()
    };
    history.events_of(group).rfind(moves).filter(|event| event.time >= renewal.plus_ms(-CONFIRMED_WITHIN_MS))
}

fn is_acknowledged(history: &History, group: &str, place: &Place, renewal: Timestamp) -> bool {
    history.acknowledgements.iter().any(|acknowledgement| {
        let has_place = acknowledgement.ranges.iter().any(|range| range.place == *place);
        *acknowledgement.group == *group
            && has_place
            && acknowledgement.until.is_some_and(|until| until >= renewal)
    })
}
