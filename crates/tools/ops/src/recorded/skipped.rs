//! The offsets that a group has skipped and not read since, for `consume --skipped` and `group replay`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::ops::Range;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{EventId, EventKind, Evidence, History, SKIP_LASTS_MS, Skip};
use milepost_kafka_admin::recorded::{partition, skips, words};
use milepost_kafka_admin::{TopicFilter, collect, counted, gather, same_topic, shown_name};
use milepost_model::{Offset, Timestamp};

use super::past;
use crate::clock;
use crate::error::Error;
use crate::log::events::{self, Causes, unconfirmed_skips_at};
use crate::log::{CORRUPT_BATCH_EXTENSION, Kind, Operation};
use crate::session::Session;
use crate::{Code, Remark, Remedy};

/// At the beginning of time, no skip is too old.
const ANY_AGE: Timestamp = Timestamp(0);

/// Which skips. Without an event: those that nobody has confirmed, or else the last confirmed one.
pub struct Query<'a> {
    /// The group.
    pub group: &'a str,
    /// The event that caused them.
    pub event: Option<EventId>,
    /// Only these topics or partitions.
    pub topics: &'a [TopicFilter],
    /// Whether later unconfirmed skips in the same partitions come along. A rewind ends their findings.
    pub with_later: bool,
    /// Whether the records that `group skip` has named are left out.
    pub without_bad_record: bool,
}

/// Skipped offsets.
#[derive(Default)]
pub struct Skipped {
    /// Those that the logs still have, in order and apart.
    pub ranges: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    /// Why others cannot be read.
    pub missing: Vec<Error>,
    /// All events of the group so far.
    pub(crate) events: BTreeSet<EventId>,
    /// Whether the history reaches the present.
    pub(crate) is_current: bool,
}

/// Finds them in the history, and reports their causes.
pub fn find(session: &Session, cluster: &mut Cluster, query: &Query<'_>) -> Result<Skipped, Error> {
    let group = gather::group_to_write(cluster, query.group)??;
    session.fail(Vec::from_iter(group.unknown.clone()))?;
    let found = past::load(session, cluster, &past::events_of(query.group))?;
    let history = &found.history;
    let now = gather::committed(&group);
    let unread = |skip: &Skip<'_>| {
        if skip.is_deleted {
            return vec![skip.offsets.clone()];
        }
        skips::unread(history, skip, now.get(&partition(skip.place)).map(|one| one.offset))
    };
    let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
    let [all, open] =
        [with_resets(history), unconfirmed_skips_at(session, history, cluster_id.as_deref(), ANY_AGE)?].map(
            |mut skips| {
                skips.retain(|skip| query.takes(skip) && !unread(skip).is_empty());
                skips
            },
        );
    let causes = Causes::read(session, cluster, history)?;
    let is_shown = |skip: &&Skip<'_>| {
        (skip.evidence != Evidence::Unverified && !skip.event.is_in_live_move())
            || skip.event.is_own()
            || causes.of(skip.event).is_some()
            || query.event == Some(skip.event.id())
    };
    let [shown, open] = [&all, &open].map(|skips| skips.iter().filter(is_shown).cloned().collect());
    let chosen = query.choose(shown, open);
    note_others(session, &all, &chosen);
    past::note_gap_after(session, history, query.group, chosen.iter().map(|skip| skip.time).min());
    if chosen.is_empty() {
        session.fail(Vec::from_iter(group.absence()))?;
        let of_event = query.event.map(|id| format!(" of event {id}")).unwrap_or_default();
        return Err(Error::Failed(format!(
            "{}: the history shows no skipped records{of_event} that are still unread; `milepost group history` lists its events",
            shown_name(query.group)
        )));
    }
    let mut skipped = Skipped {
        events: history.events_of(query.group).map(milepost_history::Event::id).collect(),
        is_current: found.is_current,
        ..Skipped::default()
    };
    skipped.add(session, cluster, &chosen, unread)?;

    let skip_commands =
        chosen.iter().filter_map(|skip| causes.of(skip.event)).filter(|cause| cause.kind == Kind::Skip);
    for (partition, bad) in skip_commands.filter_map(|skip| named_records(session, skip)) {
        if query.without_bad_record {
            skipped.leave_out(&partition, &bad);
        } else if skipped.has(&partition, bad.end.plus(-1)) {
            let message = format!(
                "{partition}: these records include offset {}, which `group skip` has named; a consumer may fail on it again",
                bad.start
            );
            session.warn(Remark::new(Code::BadRecord, message, Remedy::WithoutBadRecord));
        }
    }
    if query.without_bad_record && skipped.ranges.is_empty() && skipped.missing.is_empty() {
        return Err(Error::Failed(format!(
            "{}: the group has skipped only the bad record",
            shown_name(query.group)
        )));
    }
    Ok(skipped)
}

/// The offsets for which somebody has run `group skip`: the last one before its target, or those of the corrupt batch that it saved.
fn named_records(session: &Session, skip: &Operation) -> Option<(TopicPartition, Range<Offset>)> {
    let (place, [_, target]) = events::offsets(skip.subjects.first()?.lanes.first()?)?;
    let end = target?;
    let start = saved_batch_start(session, &skip.id).unwrap_or(end.plus(-1));
    Some((partition(&place), start..end))
}

/// A batch begins with its first offset. `None` if the skip has saved no batch.
fn saved_batch_start(session: &Session, id: &str) -> Option<Offset> {
    let path = session.store().ok()?.path(id).ok()?.with_extension(CORRUPT_BATCH_EXTENSION);
    let mut base_offset = [0; 8];
    std::fs::File::open(path).ok()?.read_exact(&mut base_offset).ok()?;
    Some(Offset(i64::from_be_bytes(base_offset)))
}

impl Skipped {
    fn has(&self, partition: &TopicPartition, offset: Offset) -> bool {
        self.ranges.get(partition).is_some_and(|ranges| ranges.iter().any(|range| range.contains(&offset)))
    }

    fn leave_out(&mut self, partition: &TopicPartition, bad: &Range<Offset>) {
        let Some(ranges) = self.ranges.remove(partition) else { return };
        let parts = ranges
            .into_iter()
            .flat_map(|range| [range.start..range.end.min(bad.start), range.start.max(bad.end)..range.end]);
        let left: Vec<_> = parts.filter(|part| !part.is_empty()).collect();
        if !left.is_empty() {
            self.ranges.insert(partition.clone(), left);
        }
    }

    fn add(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        chosen: &[Skip<'_>],
        unread: impl Fn(&Skip<'_>) -> Vec<Range<Offset>>,
    ) -> Result<(), Error> {
        let (logs, mut notes) = (logs(cluster, chosen)?, Vec::new());
        for skip in chosen {
            let one = partition(skip.place);
            for range in unread(skip) {
                let kept = logs[&one]
                    .clone()
                    .map(|log| range.start.max(log.start.offset)..range.end.min(log.end.offset));
                let Ok(kept) = kept.map_err(|reason| self.missing.push(reason.into())) else { continue };
                if let gone @ 1.. = kept.start.min(range.end).0 - range.start.0 {
                    self.missing.push(Error::Failed(format!(
                        "{one}: the log no longer has {} from {} on",
                        counted(gone, "skipped offset"),
                        range.start
                    )));
                }
                if !kept.is_empty() {
                    let doubt = if skip.is_bound { "; the group may have read some of them" } else { "" };
                    notes.push(format!(
                        "{one}: offsets {} to {}, passed with {}{doubt}",
                        kept.start,
                        kept.end.plus(-1),
                        words::headline(skip.event)
                    ));
                    self.ranges.entry(one.clone()).or_default().push(kept);
                }
            }
        }
        session.note_few(&notes);
        self.ranges.values_mut().for_each(skips::join);
        Ok(())
    }
}

fn note_others(session: &Session, all: &[Skip<'_>], chosen: &[Skip<'_>]) {
    let taken: BTreeSet<_> = chosen.iter().map(|skip| skip.event.id()).collect();
    let others = all.iter().filter(|skip| !skip.is_deleted && !taken.contains(&skip.event.id()));
    let events: BTreeMap<_, _> =
        others.map(|skip| ((Reverse(skip.event.time), skip.event.id()), skip.event)).collect();
    let notes = events.values().map(|event| {
        format!(
            "{} may have skipped other records; for those, add --event {}",
            words::headline(event),
            event.id()
        )
    });
    session.note_few(&notes.collect::<Vec<_>>());
}

/// All skips. The rewind of a replay takes later ones back, although it jumps over them, so their resets can still be named.
fn with_resets(history: &History) -> Vec<Skip<'_>> {
    let mut skips = history.skips(ANY_AGE);
    let known: BTreeSet<_> = skips.iter().map(|skip| (skip.event.id(), skip.place)).collect();
    for event in history.events.iter().filter(|event| event.kind == EventKind::Reset) {
        let others = event.moves.iter().filter(|one| !known.contains(&(event.id(), &one.place)));
        skips.extend(others.filter_map(|one| {
            let offsets = one.offsets().map(|(before, after)| before..after)?;
            Some(Skip {
                event,
                place: &one.place,
                offsets,
                time: event.time,
                evidence: Evidence::Unverified,
                is_bound: true,
                is_deleted: false,
            })
        }));
    }
    skips
}

impl Query<'_> {
    fn takes(&self, skip: &Skip<'_>) -> bool {
        *skip.event.group == *self.group
            && (!skip.is_deleted || clock::now() < skip.time.plus_ms(SKIP_LASTS_MS))
            && (self.topics.is_empty() || self.topics.iter().any(|topic| topic.takes(&partition(skip.place))))
    }

    fn choose<'a>(&self, mut all: Vec<Skip<'a>>, mut open: Vec<Skip<'a>>) -> Vec<Skip<'a>> {
        if self.event.is_none()
            && (open.iter().any(|skip| !skip.is_deleted) || all.iter().all(|skip| skip.is_deleted))
        {
            return open;
        }
        let id = self.event.or_else(|| {
            all.iter()
                .filter(|skip| !skip.is_deleted)
                .max_by_key(|skip| skip.time)
                .map(|skip| skip.event.id())
        });
        all.retain(|skip| Some(skip.event.id()) == id);
        open.retain(|later| {
            self.with_later
                && all.iter().any(|skip| skip.place == later.place && skip.offsets.end < later.offsets.end)
        });
        [all, open].concat()
    }
}

/// The logs of these skips, unless their topics were created again.
fn logs(cluster: &mut Cluster, skips: &[Skip<'_>]) -> Result<milepost_kafka_admin::Logs, Error> {
    let mut logs = collect::logs(cluster, skips.iter().map(|skip| partition(skip.place)))?;
    let ids = skips.iter().filter_map(|skip| {
        let moved = skip.event.move_in(skip.place)?;
        let next = moved.resumed.as_ref().map(|one| &one.position).or(moved.after.as_ref());
        Some((partition(skip.place), next?.topic_id?))
    });
    logs.extend(
        same_topic::made_again(cluster, &ids.collect())?.into_iter().map(|(one, why)| (one, Err(why))),
    );
    Ok(logs)
}
