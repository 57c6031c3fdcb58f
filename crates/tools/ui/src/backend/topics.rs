//! The topics of a change: those in which a whole Kafka group goes back to a time, and those to which roles
//! confine it.
//!
//! `--all-topics` leaves out partitions without a committed offset, and a consumer would by default skip
//! their records. So the web UI names each topic.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_history::{EventKind, History, is_repartition_topic};
use milepost_kafka_admin::{Target, collect};
use milepost_model::Timestamp;
use milepost_ops::Session;
use milepost_ops::recorded::{self, OffsetsLog, Wanted};

use super::setup::{Subject, visible_group};
use crate::people::committed_topics;
use crate::{ChangeRequest, Problem, Reach};

/// Returns the topics or lanes that a change names. Without any, the change covers the whole reader.
pub(super) fn named_by(
    subject: &Subject,
    asked: &ChangeRequest,
    reach: Reach,
) -> Result<Vec<String>, Problem> {
    if let Some(lane) = &asked.lane {
        return Ok(vec![lane.clone()]);
    }
    let Some(target) = &asked.target else { return Ok(Vec::new()) };
    if !subject.is_group() {
        return Ok(Vec::new());
    }

    match Target::parse(target, subject.session.clock.now()) {
        Ok(Target::Position(past)) if past.group.is_none() => existing_topics(subject, Some(past.time)),
        Ok(Target::Since(time)) => {
            // A person with a limited reach may not give a group a topic that it does not have now.
            let mut topics = existing_topics(subject, (reach == Reach::Everything).then_some(time))?;
            // Kafka Streams writes its repartition topics anew, so their rewind would repeat records twice.
            for topic in topics.extract_if(.., |topic| is_repartition_topic(&subject.name, topic)) {
                subject
                    .session
                    .reporter
                    .note(&format!("{topic} is a repartition topic; it is reset only if you choose it"));
            }
            Ok(topics)
        }
        // The planner refuses an invalid target.
        _ => Ok(Vec::new()),
    }
}

/// Returns the group's present topics, and those that it has had `since` a time, unless they are deleted.
fn existing_topics(subject: &Subject, since: Option<Timestamp>) -> Result<Vec<String>, Problem> {
    // The notes about the history are dropped, because a plan that rests on the history repeats them.
    let (session, _) = subject.session.with_notes();
    let mut cluster = session.connect()?;
    let group = visible_group(&mut cluster, &subject.name)?;
    let present = group.topics();
    let mut topics: BTreeSet<String> = present.iter().copied().map(str::to_owned).collect();
    if let Some(time) = since {
        let history = history_at(&session, &mut cluster, &subject.name, Some(time))?;
        topics.extend(recorded_topics(&history, &subject.name, time));
    }

    let mut existing = Vec::new();
    for (topic, partitions) in collect::partitions_of(&mut cluster, &topics)? {
        match partitions {
            Ok(_) => existing.push(topic),
            Err(why) if present.contains(topic.as_str()) && !why.is_gone() => return Err(why.into()),
            Err(why) => subject.session.reporter.note(&why.to_string()),
        }
    }
    Ok(existing)
}

/// Reads the events of a group, and its offsets at a time.
fn history_at(
    session: &Session,
    cluster: &mut Cluster,
    group: &str,
    time: Option<Timestamp>,
) -> Result<History, Problem> {
    let moment = time.map(|time| time..time.plus_ms(1));
    let wanted = Wanted {
        groups: Some([group.to_owned()].into()),
        coarse: moment.clone(),
        fine: moment,
        offsets_log: OffsetsLog::IfNeeded,
        ..Wanted::default()
    };
    Ok(recorded::load(session, cluster, &wanted)?.history)
}

/// Returns the topics of a change that must add none: those in which the group has offsets, or had some in
/// the past to which the change returns. The page would show the records of any other topic afterwards.
pub(super) fn own_topics(subject: &Subject, asked: &ChangeRequest) -> Result<BTreeSet<String>, Problem> {
    // The notes about the history are dropped, because a plan that rests on the history repeats them.
    let (session, _) = subject.session.with_notes();
    let mut cluster = session.connect()?;
    let mut topics = committed_topics(&visible_group(&mut cluster, &subject.name)?);

    if let Some(snapshot) = &asked.snapshot {
        let saved =
            session.store()?.load(snapshot)?.groups().remove(subject.name.as_str()).unwrap_or_default();
        let committed = saved.into_iter().filter(|(_, committed)| committed.is_some());
        topics.extend(committed.map(|(partition, _)| partition.topic.to_string()));
    }

    let time = match asked.target.as_deref().map(|target| Target::parse(target, session.clock.now())) {
        Some(Ok(Target::Position(past))) => Some(past.time),
        _ => None,
    };
    if time.is_some() || asked.event.is_some() {
        let history = history_at(&session, &mut cluster, &subject.name, time)?;
        for (partition, points) in history.points_of(&subject.name) {
            if points.iter().any(|point| point.position.is_some()) {
                topics.insert(partition.topic.to_string());
            }
        }
        let moves = history.events_of(&subject.name).flat_map(|event| &event.moves);
        topics.extend(
            moves.filter(|moved| moved.before.is_some()).map(|moved| moved.partition.topic.to_string()),
        );
    }
    Ok(topics)
}

/// Returns the topics in which a group had offsets after a time, or lost them with the deletion of the topic.
fn recorded_topics(history: &History, group: &str, time: Timestamp) -> BTreeSet<String> {
    let mut topics = BTreeSet::new();
    for (partition, points) in history.points_of(group) {
        if points.last().is_some_and(|last| last.position.is_some() || last.time > time) {
            topics.insert(partition.topic.to_string());
        }
    }
    for event in history.events_of(group).filter(|event| event.kind == EventKind::TopicDeletion) {
        topics.extend(event.moves.iter().map(|moved| moved.partition.topic.to_string()));
    }
    topics
}
