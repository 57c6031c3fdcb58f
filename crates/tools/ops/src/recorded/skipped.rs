//! The offsets that a group has skipped and not read since, for `consume --skipped` and `group replay`.
//!
//! A skip is *confirmed* if somebody has asked milepost for it, or has acknowledged it. It is *unverified* if
//! the history shows the move, but no evidence that records were left unread.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::ops::Range;

use milepost_client::{Cluster, TopicPartition};
use milepost_history::{Certainty, EventId, EventKind, SKIP_LASTS_MS, Skip, Timeline, Verdict};
use milepost_kafka_admin::recorded::{skips, words};
use milepost_kafka_admin::{TopicFilter, collect, counted, gather, is_selected, same_topic, shown_name};
use milepost_model::{Offset, Timestamp};

use super::past;
use crate::error::Error;
use crate::log::events::{self, Causes};
use crate::log::{CORRUPT_BATCH_EXTENSION, Kind, Operation, series};
use crate::session::Session;
use crate::{Code, Remark};

/// Skips expire some days after they happen. If they are judged at the beginning of time, none has expired.
const ANY_AGE: Timestamp = Timestamp(0);

/// Selects skips of a group. Without an event, it selects those that nobody has confirmed, or else those of
/// the last confirmed command.
pub struct Query<'a> {
    /// The id of the group.
    pub group: &'a str,
    /// The event that caused the skips.
    pub event: Option<EventId>,
    /// If this is not empty, only skips in these topics or partitions count.
    pub topics: &'a [TopicFilter],
    /// Whether later unconfirmed skips in the same partitions are selected too. A rewind over them would end
    /// their findings.
    pub with_later: bool,
    /// Whether the records that `group skip` has named are left out.
    pub without_bad_record: bool,
}

/// The offsets that a group has skipped and not read since.
#[derive(Default)]
pub struct Skipped {
    /// The offsets that the logs still have. The ranges of a partition are in order and do not touch.
    pub ranges: BTreeMap<TopicPartition, Vec<Range<Offset>>>,
    /// Why other skipped offsets cannot be read.
    pub missing: Vec<Error>,
    pub(crate) named_event: Option<EventId>,
    /// All events of the group so far.
    pub(crate) events: BTreeSet<EventId>,
    /// Whether the history reaches the present.
    pub(crate) is_current: bool,
    /// Whether the history cannot reach the present, because it lacks `__consumer_offsets`.
    pub(crate) lacks_log: bool,
}

/// Finds in the history the skipped offsets that a query selects, and says in notes which events have skipped
/// them.
pub fn find(session: &Session, cluster: &mut Cluster, query: &Query<'_>) -> Result<Skipped, Error> {
    let group = gather::group_to_write(cluster, query.group)??;
    session.fail(Vec::from_iter(group.unknown.clone()))?;
    let found = past::load_events(session, cluster, query.group, query.event)?;
    let history = &found.history;
    let causes = Causes::read(session, cluster, history)?;
    let timelines = found.timelines(&group);

    let unread_ranges =
        |skip: &Skip<'_>| timelines[skip.partition].ranges().select(&skip.offsets, |fate| !fate.is_read());
    let is_wanted =
        |skip: &Skip<'_>| query.takes(skip, session.clock.now()) && !unread_ranges(skip).is_empty();

    let mut all: Vec<_> = timelines.values().flat_map(skips_and_resets).collect();
    let mut unconfirmed = found.unconfirmed_skips(ANY_AGE)?;
    all.retain(is_wanted);
    unconfirmed.retain(is_wanted);

    // A move without evidence may be ordinary use. It is chosen only if milepost made it or the user names
    // it.
    let may_be_chosen = |skip: &Skip<'_>| {
        skip.evidence != Certainty::Unverified || skip.event.is_ours() || query.event == Some(skip.event.id())
    };
    let mut candidates = all.clone();
    candidates.retain(may_be_chosen);
    unconfirmed.retain(may_be_chosen);
    let mut chosen = query.choose(candidates, unconfirmed);
    // A skip of several records is one command, with an event for each record.
    if let ([last], None) = (&chosen[..], query.event) {
        let steps = series::earlier_steps(session, &causes, &timelines[last.partition], last.event);
        let is_earlier = |skip: &&Skip<'_>| steps.iter().any(|step| std::ptr::eq(step.event, skip.event));
        chosen.splice(..0, all.iter().filter(is_earlier).cloned());
    }

    note_other_events(session, &all, &chosen);
    past::note_gap_after(session, history, query.group, chosen.iter().map(|skip| skip.time).min());
    if chosen.is_empty() {
        session.fail(Vec::from_iter(group.absence()))?;
        let named_event = query.event.map(|id| format!(" of event {id}")).unwrap_or_default();
        return Err(Error::Failed(format!(
            "{}: the history shows no skipped records{named_event} that are still unread; `milepost group history` lists its events",
            shown_name(query.group)
        )));
    }

    let mut skipped = Skipped {
        events: history.events_of(query.group).map(milepost_history::Event::id).collect(),
        named_event: query.event,
        is_current: found.is_current(),
        lacks_log: found.lacks_log(),
        ..Skipped::default()
    };
    skipped.add(session, cluster, &chosen, unread_ranges)?;

    // `group skip` passes a record on which a consumer has failed, so that record is either left out or gets
    // a warning.
    let skip_commands = chosen
        .iter()
        .filter_map(|skip| causes.operation_behind(skip.event))
        .filter(|cause| cause.kind == Kind::Skip);
    for (partition, bad) in skip_commands.filter_map(|operation| bad_records(session, operation)) {
        if query.without_bad_record {
            skipped.leave_out(&partition, &bad);
        } else if skipped.contains(&partition, bad.end.plus(-1)) {
            let message = format!(
                "{partition}: these records include offset {}, which `group skip` has named, and --without-bad-record would leave out",
                bad.start
            );
            session.warn(Remark::note(Code::BadRecord, message));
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

/// Returns the offsets for which somebody has run `group skip`: the last one before its target, or those of
/// the corrupt batch that it saved.
fn bad_records(session: &Session, skip: &Operation) -> Option<(TopicPartition, Range<Offset>)> {
    let lane = skip.subjects.first()?.lanes.first()?;
    let (partition, [_, target]) = events::offsets(lane)?;
    let end = target?;
    let start = saved_batch_start(session, &skip.id).unwrap_or(end.plus(-1));
    Some((partition, start..end))
}

/// Returns the first offset of the corrupt batch that the operation `id` has saved, or `None` if it has saved
/// none.
fn saved_batch_start(session: &Session, id: &str) -> Option<Offset> {
    let path = session.store().ok()?.path(id).ok()?.with_extension(CORRUPT_BATCH_EXTENSION);
    // A record batch begins with its base offset.
    let mut base_offset = [0; 8];
    std::fs::File::open(path).ok()?.read_exact(&mut base_offset).ok()?;
    Some(Offset(i64::from_be_bytes(base_offset)))
}

impl Skipped {
    fn contains(&self, partition: &TopicPartition, offset: Offset) -> bool {
        self.ranges.get(partition).is_some_and(|ranges| ranges.iter().any(|range| range.contains(&offset)))
    }

    /// Cuts the offsets `bad` out of the ranges of a partition.
    fn leave_out(&mut self, partition: &TopicPartition, bad: &Range<Offset>) {
        let Some(ranges) = self.ranges.remove(partition) else { return };
        let mut remaining = Vec::new();
        for range in ranges {
            let before_bad = range.start..range.end.min(bad.start);
            let after_bad = range.start.max(bad.end)..range.end;
            remaining.extend([before_bad, after_bad]);
        }

        remaining.retain(|range| !range.is_empty());
        if !remaining.is_empty() {
            self.ranges.insert(partition.clone(), remaining);
        }
    }

    /// Adds the unread offsets of the chosen skips: to `ranges` as far as the logs still have them, and
    /// otherwise to `missing`.
    fn add(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
        chosen: &[Skip<'_>],
        unread_ranges: impl Fn(&Skip<'_>) -> Vec<Range<Offset>>,
    ) -> Result<(), Error> {
        let logs = read_logs(cluster, chosen)?;
        let mut notes = Vec::new();
        for skip in chosen {
            let partition = skip.partition;
            for range in unread_ranges(skip) {
                let log = match &logs[partition] {
                    Ok(log) => log,
                    Err(reason) => {
                        self.missing.push(reason.clone().into());
                        continue;
                    }
                };

                let kept = range.start.max(log.start.offset)..range.end.min(log.end.offset);
                let deleted_count = kept.start.min(range.end).0 - range.start.0;
                if deleted_count > 0 {
                    self.missing.push(Error::Failed(format!(
                        "{partition}: the log no longer has {} from {} on",
                        counted(deleted_count, "skipped offset"),
                        range.start
                    )));
                }
                if !kept.is_empty() {
                    let doubt = if skip.is_bound { "; the group may have read some of them" } else { "" };
                    notes.push(format!(
                        "{partition}: offsets {} to {}, passed with {}{doubt}",
                        kept.start,
                        kept.end.plus(-1),
                        words::headline(skip.event)
                    ));
                    self.ranges.entry(partition.clone()).or_default().push(kept);
                }
            }
        }

        session.note_few(&notes);
        for ranges in self.ranges.values_mut() {
            skips::join(ranges);
        }
        Ok(())
    }
}

/// Names the events that were not chosen but may have skipped records too, the newest first.
fn note_other_events(session: &Session, all: &[Skip<'_>], chosen: &[Skip<'_>]) {
    let chosen_ids: BTreeSet<_> = chosen.iter().map(|skip| skip.event.id()).collect();
    let others = all.iter().filter(|skip| !skip.is_deleted && !chosen_ids.contains(&skip.event.id()));
    // An event has a skip for each partition, and the map keeps the event only once.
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

/// Returns the skips of a timeline, and as unverified skips the ranges of its other resets. A replay jumps
/// over the later skips and so replaces them, but the user must still be able to name their resets.
fn skips_and_resets<'a>(timeline: &Timeline<'a>) -> Vec<Skip<'a>> {
    let mut skips = timeline.skips();
    let known: BTreeSet<_> = skips.iter().map(|skip| skip.event.id()).collect();
    for step in &timeline.steps {
        let Some((before, after)) = step.moved.offsets() else { continue };
        if step.event.kind == EventKind::Reset && !known.contains(&step.event.id()) {
            skips.extend(Skip::claimed(step, before..after, Verdict::NotChecked));
        }
    }
    skips
}

impl Query<'_> {
    /// Whether a skip belongs to the query's group and topics. A skip of deleted records counts only as long
    /// as it is a finding.
    fn takes(&self, skip: &Skip<'_>, now: Timestamp) -> bool {
        if *skip.event.group != *self.group {
            return false;
        }
        if skip.is_deleted && now >= skip.time.plus_ms(SKIP_LASTS_MS) {
            return false;
        }
        is_selected(self.topics, skip.partition)
    }

    /// Chooses the skips of the named event. Without one, it chooses the unconfirmed skips, or else the skips
    /// of the newest event.
    fn choose<'a>(&self, all: Vec<Skip<'a>>, unconfirmed: Vec<Skip<'a>>) -> Vec<Skip<'a>> {
        let event_id = if let Some(id) = self.event {
            id
        } else {
            // Deleted records cannot be read, so a confirmed skip whose records exist is preferred to skips
            // of deleted records alone.
            if unconfirmed.iter().any(|skip| !skip.is_deleted) {
                return unconfirmed;
            }
            let readable = all.iter().filter(|skip| !skip.is_deleted);
            let Some(newest) = readable.max_by_key(|skip| skip.time) else { return unconfirmed };
            newest.event.id()
        };

        let mut chosen = all;
        chosen.retain(|skip| skip.event.id() == event_id);
        if self.with_later {
            let mut later = unconfirmed;
            later.retain(|later| {
                chosen
                    .iter()
                    .any(|skip| skip.partition == later.partition && skip.offsets.end < later.offsets.end)
            });
            chosen.append(&mut later);
        }
        chosen
    }
}

/// Reads the bounds of the logs of these skips. A topic that was created again since its skip gets an error,
/// because its offsets belong to other records.
fn read_logs(cluster: &mut Cluster, skips: &[Skip<'_>]) -> Result<milepost_kafka_admin::Logs, Error> {
    let mut logs = collect::logs(cluster, skips.iter().map(|skip| skip.partition.clone()))?;

    let recorded_topic_ids = skips.iter().filter_map(|skip| {
        let position = skip.event.move_in(skip.partition)?.next_position()?;
        Some((skip.partition.clone(), position.topic_id?))
    });
    for (partition, reason) in same_topic::find_recreated(cluster, &recorded_topic_ids.collect())? {
        logs.insert(partition, Err(reason));
    }
    Ok(logs)
}
