//! Stores what people accept where the history is, so that it holds for everybody who reads that.

use std::ops::ControlFlow;

use milepost_client::Cluster;
use milepost_client::history::{self, SkippedRange};
use milepost_doctor::{OverwrittenFacts, RemovedFacts};
use milepost_history::{AcknowledgedRange, Acknowledgement, ChunkHeader, Place, Skip, Tier};
use milepost_kafka_admin::history::kept::{DEFAULT_TOPIC, Location};
use milepost_kafka_admin::history::offsets_log;
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::recorded::{partition, words};
use milepost_kafka_admin::{TopicFilter, gather};
use milepost_model::Timestamp;

use super::{Source, is_server_recording, overwritten, past, removed};
use crate::log::events::unconfirmed_skips;
use crate::pipeline::resolve_group;
use crate::{Error, Session, clock};

/// Something that an acknowledgement ends.
struct Accepted {
    range: AcknowledgedRange,
    time: Timestamp,
    sentence: String,
}

impl Accepted {
    fn skip(skip: &Skip<'_>) -> Self {
        let Skip { place, offsets, event, .. } = skip;
        Self {
            range: AcknowledgedRange { place: (*place).clone(), from: Some(offsets.start), to: offsets.end },
            time: skip.time,
            sentence: format!(
                "offsets {} to {} of {place}, passed with {}",
                offsets.start,
                offsets.end.plus(-1),
                words::headline(event)
            ),
        }
    }

    fn removed(removed: &RemovedFacts) -> Self {
        let place = Place::new(removed.topic.as_str(), removed.partition);
        Self {
            sentence: format!("the offset {} of {place}, lost with {}", removed.offset, removed.cause),
            range: AcknowledgedRange { place, from: Some(removed.offset), to: removed.offset },
            time: removed.time,
        }
    }

    fn overwritten(overwritten: &OverwrittenFacts) -> Self {
        let place = Place::new(overwritten.topic.as_str(), overwritten.partition);
        Self {
            sentence: format!(
                "the offset {} of {place}, which a renewal wrote over a move",
                overwritten.renewed
            ),
            range: AcknowledgedRange { place, from: Some(overwritten.renewed), to: overwritten.renewed },
            time: overwritten.time,
        }
    }
}

/// Ends the open skips, lost offsets and gaps of a group, and moves nothing. Returns a sentence for each.
pub fn acknowledge(
    session: &Session,
    name: &str,
    topics: &[TopicFilter],
    user: &str,
    reason: &str,
) -> Result<Vec<String>, Error> {
    let (session, group) = &resolve_group(session, name)?;
    let mut cluster = session.connect()?;
    let absence = gather::group(&mut cluster, group)?.absence();
    let found = past::load(session, &mut cluster, &past::events_of(group))?;
    let now = clock::now();
    past::require_last_event(&found, group)?;
    let metadata = cluster.metadata(Some(&[]))?;

    let removed = removed::find(session, &mut cluster, &found.history, |other| other == group)?;
    session.fail(removed.unseen.into_iter().map(|(_, reason)| reason).collect())?;
    let mut accepted: Vec<Accepted> = removed.by_group.values().flatten().map(Accepted::removed).collect();
    if let Some(absence) = absence.filter(|_| accepted.is_empty()) {
        return Err(absence.into());
    }
    let skips = unconfirmed_skips(session, &found.history, metadata.cluster_id.as_deref())?;
    accepted.extend(skips.iter().map(Accepted::skip));
    let overwritten = overwritten::find(session, &mut cluster, &found.history, |other| other == group)?;
    accepted.extend(overwritten.iter().map(Accepted::overwritten));
    accepted.retain(|accepted| {
        topics.is_empty() || topics.iter().any(|topic| topic.takes(&partition(&accepted.range.place)))
    });

    let newest_gap = found.open_gaps(group, now).map(|gap| gap.until).max().filter(|_| topics.is_empty());
    let Some(until) = accepted.iter().map(|accepted| accepted.time).max().max(newest_gap) else {
        return Ok(Vec::new());
    };
    let ranges = accepted.iter().map(|accepted| accepted.range.clone()).collect();
    let whole = Acknowledgement {
        group: group.as_str().into(),
        time: now,
        until: Some(until),
        user: user.to_owned(),
        reason: reason.to_owned(),
        ranges,
    };
    let of_gaps = newest_gap.map(|_| Acknowledgement { ranges: Vec::new(), ..whole.clone() });
    let parts: Vec<_> = in_parts(whole).into_iter().chain(of_gaps).collect();
    match &found.home {
        // No right of the cluster guards a folder.
        Some(Location::Folder(_)) if session.identity.login.is_some() => {
            return Err(Error::Usage(
                "a page with --login stores no acknowledgement in a folder; record into a topic, or use `milepost group acknowledge`"
                    .to_owned(),
            ));
        }
        Some(location) => location.acknowledge(&mut cluster, offsets_log::cluster_id(&metadata), &parts)?,
        None if found.sources.contains(&Source::Server) => {
            for part in &parts {
                history::acknowledge(
                    &mut cluster,
                    group,
                    until,
                    (user, reason),
                    part.ranges.iter().map(to_wire).collect(),
                )?;
            }
        }
        None => {
            return Err(Error::Usage(
                "there is no folder for the acknowledgement; name one with --recorded".to_owned(),
            ));
        }
    }
    let gaps = found.open_gaps(group, now).filter(|_| newest_gap.is_some()).map(words::gap);
    Ok(accepted.into_iter().map(|accepted| accepted.sentence).chain(gaps).collect())
}

fn to_wire(AcknowledgedRange { place, from, to }: &AcknowledgedRange) -> SkippedRange<'_> {
    SkippedRange {
        topic: &place.topic,
        partition: place.partition.0,
        first_offset: from.unwrap_or_default().0,
        end_offset: to.0,
    }
}

fn in_parts(mut whole: Acknowledgement) -> Vec<Acknowledgement> {
    let ranges = std::mem::take(&mut whole.ranges);

    ranges
        .chunks(Acknowledgement::RANGES_MAX)
        .map(|part| Acknowledgement { ranges: part.to_vec(), ..whole.clone() })
        .collect()
}

/// Tells a recorder's history of the plans that have moved groups forward. A milepost server recognises them itself.
pub(crate) fn share(
    session: &Session,
    cluster: &mut Cluster,
    plans: &[&OffsetPlan],
    operation: &crate::log::Operation,
) -> Result<(), Error> {
    let of_plan = |plan: &&OffsetPlan| {
        let ranges = plan.written().map(|one| AcknowledgedRange {
            place: Place::new(one.partition.topic.clone(), one.partition.partition),
            from: one.old.as_ref().map(|old| old.offset),
            to: one.new.offset,
        });
        Acknowledgement {
            group: plan.group.as_str().into(),
            time: Timestamp(operation.time_ms),
            until: None,
            user: operation.user.clone().unwrap_or_default(),
            reason: operation.reason.clone().unwrap_or_default(),
            ranges: ranges.filter(|range| range.from < Some(range.to)).collect(),
        }
    };
    let all: Vec<_> =
        plans.iter().filter(|plan| plan.share.is_none()).map(of_plan).flat_map(in_parts).collect();
    if all.is_empty() {
        return Ok(());
    }
    let named = session.named_history()?;
    if named.is_none() && is_server_recording(cluster)? {
        return Ok(());
    }
    let metadata = cluster.metadata(Some(if named.is_none() { &[DEFAULT_TOPIC] } else { &[] }))?;
    let cluster_id = offsets_log::cluster_id(&metadata);
    let locations = match named {
        Some(named) => vec![named],
        None => {
            let topic = metadata
                .existing_topic(DEFAULT_TOPIC)
                .ok()
                .map(|_| Location::Topic(DEFAULT_TOPIC.to_owned()));
            session.history_folder(cluster_id).map(Location::Folder).into_iter().chain(topic).collect()
        }
    };
    for location in locations {
        // A chunk of another cluster would make the history unusable.
        let Some(mut logs) = location.open(cluster)? else { continue };
        let (newest, mut is_of_cluster) = (logs.newest(Tier::Events), false);
        logs.read(Tier::Events, newest, &mut |_, chunk| {
            is_of_cluster |= ChunkHeader::verify(chunk)?.1 == cluster_id;
            Ok(ControlFlow::Continue(()))
        })?;
        if is_of_cluster {
            location.acknowledge(cluster, cluster_id, &all)?;
        }
    }
    Ok(())
}
