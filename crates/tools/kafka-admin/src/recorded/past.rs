//! The target `position@TIME`: where a group was at a time, and how exactly that is known.

use milepost_history::{History, PastPosition};
use milepost_model::Timestamp;

use super::{Earlier, is_meant, partition, place};
use crate::facts::GroupFacts;
use crate::gather;
use crate::reason::Reason;
use crate::time::write_time;
use crate::topic_filter::TopicFilter;
use crate::words::{counted, few, shown_name};

/// How much of the commits a history has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Density {
    /// Each commit outside its gaps: it comes straight from `__consumer_offsets`.
    EveryCommit,
    /// Samples.
    Sampled,
}

/// How exact the positions of a time are.
#[derive(Debug, Default)]
pub struct Exactness {
    /// What to know about them.
    pub notes: Vec<String>,
    /// Why the group may have been further back.
    pub gap: Option<String>,
}

/// The positions of a group at a time.
#[must_use]
pub fn positions(
    history: &History,
    density: Density,
    (group, time): (&GroupFacts, Timestamp),
    topics: &[TopicFilter],
) -> (Earlier, Exactness) {
    let now = gather::committed(group);
    let mut past = history.positions_at(&group.group, time);
    for one in now.keys() {
        past.entry(place(one)).or_insert(PastPosition::Unknown);
    }
    past.retain(|place, _| is_meant(topics, place));
    let (mut earlier, mut doubts) = (Earlier::default(), Doubts::default());
    for (place, past) in past {
        let one = partition(&place);
        match past {
            PastPosition::Unknown => {
                let why = format!("{one}: the history does not have the position at {}", write_time(time));
                earlier.leave_out(one, Reason::other(why));
            }
            PastPosition::NoOffset => {
                earlier.set(&place, None);
                doubts.without.push(one.to_string());
            }
            PastPosition::At { position, seen, at_most, may_miss_rewind } => {
                earlier.set(&place, Some(&position));
                let current = now.get(&one).map(|now| now.offset).filter(|now| *now >= position.offset);
                let behind = at_most.or(current).map(|at_most| at_most.0.abs_diff(position.offset.0));
                let is_every_commit = density == Density::EveryCommit && !history.is_cut;
                if may_miss_rewind {
                    doubts.in_gap.push(one.to_string());
                } else if !(is_every_commit || seen == time || behind == Some(0)) {
                    doubts.note_sample(seen, behind);
                }
            }
        }
    }
    earlier.leave_out_deleted(history, &group.group, time.plus_ms(1));
    let subject = format!("{} at {}", shown_name(&group.group), write_time(time));
    let message = if earlier.positions.is_empty() { Exactness::default() } else { doubts.in_words(&subject) };
    (earlier, message)
}

#[derive(Default)]
struct Doubts {
    /// Of the partitions with a position from a sample: their number, the oldest sample, and by how much they are behind at most.
    sampled: Option<(usize, Timestamp, Option<u64>)>,
    in_gap: Vec<String>,
    without: Vec<String>,
}

impl Doubts {
    fn note_sample(&mut self, seen: Timestamp, behind: Option<u64>) {
        let (count, oldest, sum) = self.sampled.unwrap_or((0, seen, Some(0)));
        let sum = sum.zip(behind).map(|(sum, behind)| sum.saturating_add(behind));
        self.sampled = Some((count + 1, oldest.min(seen), sum));
    }

    fn in_words(&self, subject: &str) -> Exactness {
        let names = |names: &[String]| few(names.iter().map(String::as_str));
        let mut message = Vec::new();
        if let Some((count, oldest, behind)) = self.sampled {
            let behind = behind.map(|sum| format!(", by at most {} in total", counted(sum, "record")));
            message.push(format!(
                "{subject}: the position in {} is from a sample as old as {}; the group may have been further on{}",
                counted(count, "partition"),
                write_time(oldest),
                behind.unwrap_or_default()
            ));
        }
        let mut gap = None;
        if !self.in_gap.is_empty() {
            gap = Some(format!(
                "{subject}: the history of {} has a gap there, or comes from polling; the position is the lower of the \
                 known ones before and after, but the group may have gone further back in between",
                names(&self.in_gap)
            ));
        }
        if message.is_empty() && gap.is_none() {
            message.push(format!("{subject}: the positions are exact"));
        }
        if !self.without.is_empty() {
            message.push(format!(
                "{subject}: no offset in {}; without one, auto.offset.reset decides where a consumer starts",
                names(&self.without)
            ));
        }
        Exactness { notes: message, gap }
    }
}
