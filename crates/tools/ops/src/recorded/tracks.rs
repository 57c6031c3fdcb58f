//! Reads what a history needs to say what groups have done with single records.

use std::collections::{BTreeMap, BTreeSet};

use milepost_client::history::is_milepost;
use milepost_client::offsets::{self, Moment};
use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Coverage, Event, EventKind, History, LogEnds, Move, Present, Tier, Track};
use milepost_kafka_admin::history::kept::DEFAULT_TOPIC;
use milepost_kafka_admin::history::offsets_log::TOPIC;
use milepost_kafka_admin::recorded::uncommitted;
use milepost_kafka_admin::{GroupFacts, LogFacts};
use milepost_model::{Timestamp, TopicId};

use super::{Found, OffsetsLog, Wanted};
use crate::{Error, Session};

/// A producer's clock may be ahead, so samples are read for at least these times before the present.
pub(crate) const COARSE_MIN_MS: i64 = 7 * 86_400_000;
const FINE_MIN_MS: i64 = 2 * 3_600_000;

/// A history, and what ties it to the present.
pub struct Recorded {
    /// The history.
    pub found: Found,
    /// When the groups' offsets were read. That must be before the history was.
    read_at: Timestamp,
    topic_ids: BTreeMap<String, TopicId>,
}

/// Returns the topics that [`load`] asks for, so that a command can locate them in its first round trip.
pub(crate) fn topics_to_locate(session: &Session, cluster: &mut Cluster) -> Result<Vec<&'static str>, Error> {
    if is_milepost(cluster)? {
        return Ok(Vec::new());
    }
    Ok(if session.named_history()?.is_some() { vec![TOPIC] } else { vec![TOPIC, DEFAULT_TOPIC] })
}

/// Reads the history of these groups for the records of these logs that were written at the time `oldest` or
/// later. Without that time, it reads all samples. The offsets of the groups are those of `read_at`.
pub(crate) fn load<'a>(
    session: &Session,
    cluster: &mut Cluster,
    groups: impl IntoIterator<Item = &'a GroupFacts>,
    logs: &BTreeMap<TopicPartition, LogFacts>,
    oldest: Option<Timestamp>,
    read_at: Timestamp,
) -> Result<Recorded, Error> {
    let oldest = oldest.unwrap_or(Timestamp(0));
    let oldest_fine = read_at.plus_ms(-Tier::Fine.default_retention_ms());
    let wanted = Wanted {
        groups: Some(groups.into_iter().map(|group| group.group.clone()).collect()),
        topics: logs.keys().map(|partition| partition.topic.to_string()).collect(),
        coarse: Some(oldest.min(read_at.plus_ms(-COARSE_MIN_MS))..read_at),
        fine: Some(oldest.clamp(oldest_fine, read_at.plus_ms(-FINE_MIN_MS))..read_at),
        offsets_log: OffsetsLog::IfNeeded,
        is_for_findings: false,
    };

    let mut found = super::load(session, cluster, &wanted)?;
    for note in &found.notes {
        session.note(note);
    }
    uncommitted::add_to(cluster, &mut found.history)?;
    Recorded::new(cluster, found, &wanted.topics, read_at)
}

/// In `__consumer_offsets`, the deletion of a topic looks like any removal of offsets. But then the log has a
/// record below a removed offset that is newer than the removal.
fn mark_deleted_topics(
    cluster: &mut Cluster,
    history: &mut History,
    topics: &BTreeSet<String>,
) -> Result<(), Error> {
    let removals = history.events.iter().filter(|event| event.kind.is_removal());
    let partitions = removals.flat_map(|event| &event.moves).map(|moved| &moved.partition);
    let partitions: BTreeSet<_> =
        partitions.filter(|partition| topics.contains(&*partition.topic)).cloned().collect();
    if partitions.is_empty() {
        return Ok(());
    }
    let first_records = offsets::look_up_all(cluster, partitions, Moment::Time(Timestamp(0)))?;
    let is_newer_log = |moved: &Move, removed_at: Timestamp| {
        let (Some(Ok(Some(first))), Some(removed)) = (first_records.get(&moved.partition), &moved.before)
        else {
            return false;
        };
        first.offset < removed.offset && first.timestamp.is_some_and(|written| written > removed_at)
    };

    for mut event in std::mem::take(&mut history.events) {
        let in_newer_logs = event.moves.iter().filter(|moved| is_newer_log(moved, event.time));
        let recreated: BTreeSet<_> = in_newer_logs.map(|moved| moved.partition.topic.clone()).collect();
        if event.kind.is_removal() && !recreated.is_empty() {
            let moves =
                event.moves.extract_if(.., |moved| recreated.contains(&moved.partition.topic)).collect();
            history.events.push(Event { kind: EventKind::TopicDeletion, moves, ..event.clone() });
        }
        history.events.push(event);
    }
    Ok(())
}

impl Recorded {
    /// Ties a history to the offsets that groups had in these topics at the time `read_at`.
    pub fn new(
        cluster: &mut Cluster,
        mut found: Found,
        topics: &BTreeSet<String>,
        read_at: Timestamp,
    ) -> Result<Self, Error> {
        let metadata = cluster.metadata(Some(&topics.iter().map(String::as_str).collect::<Vec<_>>()))?;
        let topic_ids =
            topics.iter().filter_map(|name| Some((name.clone(), metadata.topic(name)?.id?))).collect();
        mark_deleted_topics(cluster, &mut found.history, topics)?;
        Ok(Self { found, read_at, topic_ids })
    }

    /// Returns the times for which the history can vouch.
    pub(crate) fn coverage(&self) -> Coverage {
        let Self { found, .. } = self;
        if found.sources.is_empty() || found.is_local() || found.history.is_cut {
            return Coverage::Nothing;
        }
        if found.is_current() {
            return Coverage::Present;
        }
        found.history.through.map_or(Coverage::Nothing, Coverage::Until)
    }

    /// Follows a group through these logs.
    pub fn tracks<'a>(
        &'a self,
        group: &'a GroupFacts,
        logs: &BTreeMap<TopicPartition, LogFacts>,
    ) -> BTreeMap<TopicPartition, Track<'a>> {
        let history = &self.found.history;
        let mut timelines = history.timelines(&group.group);
        let positions: BTreeMap<_, _> =
            group.partitions.iter().map(|facts| (&facts.partition, &facts.position)).collect();

        let mut tracks = BTreeMap::new();
        for (partition, log) in logs {
            let present = Present {
                time: self.read_at,
                committed: positions.get(partition).and_then(|position| position.next()),
                log: LogEnds { start: log.start.offset, end: log.end.offset },
                topic_id: self.topic_ids.get(&*partition.topic).copied(),
                is_followed: self.found.is_followed_lately(self.read_at),
            };
            let timeline = timelines.remove(partition);
            let track = Track::new(history, (&group.group, partition), timeline, present, self.coverage());
            tracks.insert(partition.clone(), track);
        }
        tracks
    }
}
