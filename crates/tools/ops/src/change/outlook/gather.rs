//! Asks the cluster for the facts that the check of a plan needs.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::groups::Retention;
use milepost_client::{ClientError, Cluster, topics, transactions};
use milepost_doctor::{NEAR_PART, expires};
use milepost_kafka_admin::plan::{Move, OffsetPlan};
use milepost_kafka_admin::reading::Reading;
use milepost_kafka_admin::{GroupFacts, Position, checkup, shown_name};
use milepost_model::Timestamp;

use super::check::is_rewind;
use super::facts::Shortened;
use crate::inspect::streams;
use crate::{Error, Session, ledger};

/// People start their consumers within this time after a reset.
const START_DELAY_MS_MAX: i64 = 3_600_000;

pub(in crate::change) fn topics_of(plan: &OffsetPlan) -> BTreeSet<String> {
    plan.all_partitions().iter().map(|partition| partition.topic.to_string()).collect()
}

/// Returns the subscribed topics in which a group has no offset at all.
pub(in crate::change) fn quiet_topics(group: &GroupFacts, reading: &Reading) -> BTreeSet<String> {
    let with_offset = group.partitions.iter().filter(|facts| facts.position != Position::Never);
    reading.quiet_topics(with_offset.map(|facts| &*facts.partition.topic)).into_iter().collect()
}

/// Returns `retention.ms` of the topics that delete records by age.
pub(in crate::change) fn record_retentions_ms(
    session: &Session,
    cluster: &mut Cluster,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, i64>, Error> {
    let note_unknown = |error: ClientError| {
        session.note(&format!("cannot check whether records expire before the offsets ({error})"));
    };
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let answers = match topics::settings_of_topics(cluster, &names) {
        Ok(answers) => answers,
        Err(ClientError::Stopped) => return Err(Error::Stopped),
        Err(error) => {
            note_unknown(error);
            BTreeMap::new()
        }
    };

    let mut retentions_ms = BTreeMap::new();
    for (topic, answer) in answers {
        if let (Err(_), Some(stated_ms)) = (&answer, cluster.options().stated.topic_retention_ms(&topic)) {
            if stated_ms >= 0 {
                retentions_ms.insert(topic, stated_ms);
            }
            continue;
        }
        let Ok(settings) = answer.map_err(note_unknown) else { continue };
        let deletes = settings.get("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        if deletes
            && let Some(Ok(retention_ms @ 0..)) = settings.get("retention.ms").map(|text| text.parse::<i64>())
        {
            retentions_ms.insert(topic, retention_ms);
        }
    }
    Ok(retentions_ms)
}

/// Returns for each rewound topic until when its records may be deleted before the consumers start.
pub(in crate::change) fn expiring_until(
    session: &Session,
    cluster: &mut Cluster,
    plans: &[OffsetPlan],
) -> Result<BTreeMap<String, Timestamp>, Error> {
    let moves = plans.iter().flat_map(|plan| &plan.moves);
    let rewinds = moves.filter(|planned| is_rewind(planned));
    let topics: BTreeSet<String> = rewinds.map(|planned| planned.partition.topic.to_string()).collect();
    if topics.is_empty() {
        return Ok(BTreeMap::new());
    }

    // A reset needs no right to read settings, so their lack is worth no note.
    let retentions_ms = record_retentions_ms(&session.with_notes().0, cluster, &topics)?;
    let now = session.clock.now();
    let until =
        |retention_ms: i64| now.plus_ms((retention_ms / NEAR_PART).min(START_DELAY_MS_MAX) - retention_ms);
    Ok(retentions_ms.into_iter().map(|(topic, retention_ms)| (topic, until(retention_ms))).collect())
}

/// Returns the Kafka Streams applications that the plans rewind, except those without state stores.
pub(in crate::change) fn stateful_applications(
    cluster: &mut Cluster,
    plans: &[OffsetPlan],
    groups: &[GroupFacts],
) -> Result<BTreeSet<String>, ClientError> {
    let rewound = plans
        .iter()
        .zip(groups)
        .filter(|(plan, group)| group.is_streams() && plan.moves.iter().any(is_rewind));
    streams::may_have_state(cluster, rewound.map(|(plan, _)| plan.group.clone()).collect())
}

/// Returns when the offsets of a group expire under a shorter retention, or `None` if the group does not
/// exist.
pub(in crate::change) fn shortened(
    session: &Session,
    cluster: &mut Cluster,
    name: &str,
    retention: Retention,
) -> Result<Option<Shortened>, Error> {
    let (mut found, _) = ledger::with_commits(session, cluster, &[name.to_owned()])?;
    let Some(mut group) = found.facts.groups.pop() else { return Ok(None) };
    group.retention = checkup::retention(Some(retention));

    let partitions = &group.partitions;
    let expiries = partitions.iter().filter_map(|partition| expires(&found.facts, &group, partition));
    // The expiry of an offset depends on the kind of its group, and on the time of its commit.
    let lacks_commit_time = partitions.iter().any(|partition| {
        partition.position != milepost_doctor::Position::Never && partition.commits.is_none()
    });
    Ok(Some(Shortened {
        now: session.clock.now(),
        expiries: expiries.collect(),
        is_complete: group.kind.is_some() && !lacks_commit_time,
        unseen: found.unseen().into_iter().next(),
    }))
}

/// Names the producer of the open transaction that a move would pass. The name only adds to a refusal, so it
/// is `None` for a user who may not ask for it.
pub(in crate::change) fn producer(cluster: &mut Cluster, planned: &Move) -> Option<String> {
    if planned.new.offset <= planned.log?.stable_end? {
        return None;
    }
    let open = transactions::open(cluster, [planned.partition.clone()]).ok()?;
    let producer = open.iter().min_by_key(|transaction| transaction.first_offset)?.producer.id;
    Some(match transactions::transactional_id(cluster, producer) {
        Ok(Some(id)) => format!("{} (producer {})", shown_name(&id), producer.0),
        Ok(None) | Err(_) => format!("producer {}", producer.0),
    })
}
