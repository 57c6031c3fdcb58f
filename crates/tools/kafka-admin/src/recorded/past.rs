//! The target `position@TIME`: where a group was at a time, and how exactly that is known.
//!
//! A history has *samples* of the positions, taken at intervals. A *gap* is a time for which it may lack
//! events, such as a move back.

use std::collections::{BTreeMap, BTreeSet};

use milepost_history::{EventKind, History, PastPosition, Position, TopicPartition};
use milepost_model::{Offset, Timestamp};

use super::Earlier;
use crate::facts::{GroupFacts, Logs};
use crate::gather;
use crate::reason::Reason;
use crate::time::write_time;
use crate::topic_filter::{TopicFilter, is_selected};
use crate::words::{counted, few, shown_name};

/// How many of the commits a history has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Density {
    /// The history comes straight from `__consumer_offsets`, and has every commit outside its gaps.
    EveryCommit,
    /// The history has only samples of the ordinary commits.
    Sampled,
}

/// How exact the positions of a time are.
#[derive(Debug, Default)]
pub struct Exactness {
    /// Sentences that tell the user how exact the positions are.
    pub notes: Vec<String>,
    /// Why the group may have been further back.
    pub gap: Option<String>,
}

/// Returns the positions that a group had at a time in the selected partitions, and says how exact they are.
/// A partition of `named_logs` without a position goes to its log start, if the group was reading its topic.
#[must_use]
pub fn positions(
    history: &History,
    density: Density,
    (group, time): (&GroupFacts, Timestamp),
    topics: &[TopicFilter],
    named_logs: &Logs,
) -> (Earlier, Exactness) {
    let committed = gather::committed(group);
    let mut past_positions = history.positions_at(&group.group, time);
    // The user must also hear of partitions that have an offset today, and of which the history knows
    // nothing.
    for partition in committed.keys() {
        past_positions.entry(partition.clone()).or_insert(PastPosition::Unknown);
    }
    past_positions.retain(|topic_partition, _| is_selected(topics, topic_partition));

    let has_every_commit = density == Density::EveryCommit && !history.is_cut;
    let deletions = super::topic_deletions(history, &group.group);
    let mut earlier = Earlier::default();
    let mut doubts = Doubts { is_cut: history.is_cut, ..Doubts::default() };
    let beginnings = later_beginnings(history, group, time);
    for (topic_partition, mut past) in past_positions {
        // Consumers treat a negative offset as none.
        if matches!(&past, PastPosition::At { position, .. } if position.offset < Offset::ZERO) {
            past = PastPosition::NoOffset;
        }
        match past {
            PastPosition::Unknown => {
                let why = format!(
                    "{topic_partition}: the history does not have the position at {}",
                    write_time(time)
                );
                earlier.leave_out(topic_partition.clone(), Reason::other(why));
            }
            // The group's next commit may be among the parts that were dropped.
            PastPosition::NoOffset if history.is_cut => {
                let why = format!(
                    "{topic_partition}: the history is too large to tell the position at {}",
                    write_time(time)
                );
                earlier.leave_out(topic_partition.clone(), Reason::other(why));
            }
            PastPosition::NoOffset => match beginnings.get(&topic_partition) {
                Some(Beginning::Seen(offset)) => {
                    earlier.set(&topic_partition, Some(&Position::at(*offset)));
                    doubts.begun_later.push(topic_partition.to_string());
                }
                Some(Beginning::Unseen { log_start }) => {
                    earlier.set(&topic_partition, Some(&Position::at(*log_start)));
                    doubts.begun_unseen.push(topic_partition.to_string());
                }
                None => earlier.set(&topic_partition, None),
            },
            PastPosition::At { position, seen, at_most, may_miss_rewind } => {
                earlier.set(&topic_partition, Some(&position));

                // If the history has no later sample, the current offset limits how far the group can have
                // been.
                let current = committed.get(&topic_partition).map(|current| current.offset);
                let upper_bound = at_most.or(current.filter(|current| *current >= position.offset));
                let max_error = upper_bound.map(|bound| bound.0.abs_diff(position.offset.0));
                let is_exact = has_every_commit || seen == time || max_error == Some(0);
                if may_miss_rewind {
                    doubts.in_gap.push(topic_partition.to_string());
                } else if !is_exact {
                    doubts.note_sample(seen, max_error);
                }
            }
        }
        // The positions already include a deletion at exactly that time, so only later ones count.
        earlier.leave_out_if_deleted(&deletions, &topic_partition, time.plus_ms(1));
    }

    doubts.begun_unseen.extend(start_unread_partitions(&mut earlier, named_logs));
    let without_offset = earlier.positions.iter().filter(|(_, position)| position.is_none());
    doubts.without_offset = without_offset.map(|(partition, _)| partition.to_string()).collect();

    let subject = format!("{} at {}", shown_name(&group.group), write_time(time));
    let exactness =
        if earlier.positions.is_empty() { Exactness::default() } else { doubts.in_words(&subject) };
    (earlier, exactness)
}

/// Sets the log start offset in each partition that lacks a position while its topic has others, and returns
/// the names of those partitions. Without an offset, a consumer would by default skip to the end.
fn start_unread_partitions(earlier: &mut Earlier, logs: &Logs) -> Vec<String> {
    let with_offset = earlier.positions.iter().filter(|(_, position)| position.is_some());
    let read_topics: BTreeSet<_> = with_offset.map(|(partition, _)| partition.topic.clone()).collect();

    let mut names = Vec::new();
    for (partition, log) in logs {
        let has_position = earlier.positions.get(partition).is_some_and(Option::is_some);
        if has_position || earlier.left_out.contains_key(partition) || !read_topics.contains(&partition.topic)
        {
            continue;
        }
        match log {
            Ok(log) => {
                earlier.set(partition, Some(&Position::at(log.start.offset)));
                names.push(partition.to_string());
            }
            Err(why) => earlier.leave_out(partition.clone(), why.clone()),
        }
    }
    names
}

/// Where a group began to read a partition in which it had no offset.
enum Beginning {
    Seen(Offset),
    /// A first commit lies after the first records that were read, so only the log start skips none of them.
    Unseen {
        log_start: Offset,
    },
}

/// Returns a beginning for each partition that the group may have read after `time`. If such a partition went
/// back to having no offset, a consumer would by default skip to its end.
fn later_beginnings(
    history: &History,
    group: &GroupFacts,
    time: Timestamp,
) -> BTreeMap<TopicPartition, Beginning> {
    let mut offsets_since: BTreeMap<TopicPartition, BTreeSet<Offset>> = BTreeMap::new();
    for (partition, points) in history.points_of(&group.group) {
        let later = points.iter().filter(|point| point.time > time);
        let offsets = later.filter_map(|point| Some(point.position.as_ref()?.offset));
        offsets_since.insert(partition.clone(), offsets.filter(|offset| *offset >= Offset::ZERO).collect());
    }
    let mut log_starts = BTreeMap::new();
    for facts in &group.partitions {
        offsets_since.entry(facts.partition.clone()).or_default().extend(facts.position.next());
        if let Ok(log) = &facts.log {
            log_starts.insert(facts.partition.clone(), log.start.offset);
        }
    }
    let mut first_moves = BTreeMap::new();
    for event in history.events_of(&group.group).filter(|event| event.time > time) {
        for moved in &event.moves {
            first_moves.entry(&moved.partition).or_insert((event, moved));
        }
    }

    let mut beginnings = BTreeMap::new();
    for (partition, offsets) in offsets_since {
        let Some(&lowest) = offsets.first() else { continue };
        let mut beginning =
            Beginning::Unseen { log_start: log_starts.get(&partition).copied().unwrap_or(Offset::ZERO) };
        if let Some((event, moved)) = first_moves.get(&partition) {
            // A tool has added this offset, perhaps for the wrong topic, and no consumer has moved it.
            if event.kind == EventKind::Reset && event.is_exact && offsets.len() == 1 {
                continue;
            }
            // A consumer that began too late has missed the very records that the user wants back.
            if event.kind == EventKind::Start
                && !moved.delivery.is_miss()
                && !moved.is_new_log
                && let Some(began) = moved.began
            {
                beginning = Beginning::Seen(began.min(lowest));
            }
        }
        beginnings.insert(partition, beginning);
    }
    beginnings
}

/// The partitions whose past position needs a remark.
#[derive(Default)]
struct Doubts {
    /// Whether the reader of the history had to drop events or samples, because there were too many.
    is_cut: bool,
    sampled: Option<Sampled>,
    in_gap: Vec<String>,
    without_offset: Vec<String>,
    begun_later: Vec<String>,
    begun_unseen: Vec<String>,
}

/// A summary of the partitions whose position comes from a sample before the requested time.
struct Sampled {
    partitions: usize,
    oldest: Timestamp,
    /// The most offsets by which the group can have been further on, in total. `None` if that is unknown for
    /// any partition.
    max_error: Option<u64>,
}

impl Doubts {
    fn note_sample(&mut self, seen: Timestamp, max_error: Option<u64>) {
        let sampled = self.sampled.get_or_insert(Sampled { partitions: 0, oldest: seen, max_error: Some(0) });
        sampled.partitions += 1;
        sampled.oldest = sampled.oldest.min(seen);
        sampled.max_error = match (sampled.max_error, max_error) {
            (Some(sum), Some(error)) => Some(sum.saturating_add(error)),
            _ => None,
        };
    }

    /// Writes the remarks as sentences that begin with `subject`.
    fn in_words(&self, subject: &str) -> Exactness {
        let names = |names: &[String]| few(names.iter().map(String::as_str));
        let mut notes = Vec::new();
        if let Some(sampled) = &self.sampled {
            let bound =
                sampled.max_error.map(|sum| format!(", by at most {} in total", counted(sum, "record")));
            notes.push(format!(
                "{subject}: the position in {} is from a sample as old as {}; the group may have been further on{}",
                counted(sampled.partitions, "partition"),
                write_time(sampled.oldest),
                bound.unwrap_or_default()
            ));
        }

        let mut gap = None;
        if self.is_cut {
            gap = Some(format!(
                "{subject}: the history is too large to read whole, so the group may have been further back or further on"
            ));
        } else if !self.in_gap.is_empty() {
            gap = Some(format!(
                "{subject}: the history of {} has a gap there, or comes from polling; the position is the lower of the \
                 known ones before and after, but the group may have gone further back in between",
                names(&self.in_gap)
            ));
        }

        if !self.begun_later.is_empty() {
            let partitions = names(&self.begun_later);
            notes.push(format!(
                "{subject}: no offset yet in {partitions}; using the offset at which the group began to read"
            ));
        }
        if !self.begun_unseen.is_empty() {
            let partitions = names(&self.begun_unseen);
            notes.push(format!("{subject}: no offset yet in {partitions}; using the log start offset, so that no record is skipped"));
        }
        if notes.is_empty() && gap.is_none() {
            notes.push(format!("{subject}: the positions are exact"));
        }
        if !self.without_offset.is_empty() {
            notes.push(format!(
                "{subject}: no offset in {}; without one, auto.offset.reset decides where a consumer starts",
                names(&self.without_offset)
            ));
        }
        Exactness { notes, gap }
    }
}
