//! What became of each offset of a partition: it was read, skipped or deleted, or that is unknown.

use std::ops::Range;

use milepost_model::{Offset, Timestamp};

use super::claim::Verdict;
use super::step::Step;
use crate::event::Event;
use crate::position::TopicPartition;

/// How sure a skip is, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// The group skipped offsets.
    Certain,
    /// Something unusual happened, but a consumer may have read them all.
    Possible,
    /// It is unknown, because ordinary use looks the same. That is no reason for an alarm.
    Unverified,
}

/// Offsets of one partition that a group has not read, or may not have read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip<'a> {
    /// The event that caused the skip.
    pub event: &'a Event,
    /// The partition.
    pub partition: &'a TopicPartition,
    /// The offsets. On a topic with compaction or transactions, there are fewer records than offsets.
    pub offsets: Range<Offset>,
    /// When the group passed over the offsets.
    pub time: Timestamp,
    /// How sure the skip is.
    pub evidence: Certainty,
    /// Whether the offsets are only an upper bound, because the group may have read some of them.
    pub is_bound: bool,
    /// Whether the cause is that retention deleted the records. An overtaking can also cause a skip of the
    /// records after the deleted ones.
    pub is_deleted: bool,
    /// The later step in which the group may have read the offsets after all.
    pub later_chance: Option<LaterChance>,
    /// Whether somebody has confirmed a plan of milepost that has shown the skip.
    pub(crate) is_acknowledged: bool,
}

/// How a group may have read offsets after it has skipped them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterChance {
    /// It has gone back to them, and a doubtful step has passed them again.
    PassedAgain,
    /// It has gone back into them, and a consumer commits only after it has read.
    WentBack,
    /// It has had no usable offset, or the history lacks its commits for a time.
    UnknownStart,
}

impl<'a> Skip<'a> {
    /// The skip that a verdict claims of the offsets of a step, if it claims one.
    #[must_use]
    pub fn claimed(step: &Step<'a>, offsets: Range<Offset>, verdict: Verdict) -> Option<Self> {
        let evidence = match verdict {
            Verdict::Acknowledged | Verdict::Skipped => Certainty::Certain,
            Verdict::MayHaveSkipped => Certainty::Possible,
            Verdict::NotChecked => Certainty::Unverified,
            Verdict::Read | Verdict::NonePassed => return None,
        };
        Some(Self {
            event: step.event,
            partition: &step.moved.partition,
            offsets,
            time: step.event.time,
            evidence,
            is_bound: evidence != Certainty::Certain || !step.event.is_exact,
            is_deleted: false,
            later_chance: None,
            is_acknowledged: verdict == Verdict::Acknowledged,
        })
    }

    /// Makes the skip an upper bound, and at most a possible one.
    pub(super) fn doubt(&mut self, chance: LaterChance) {
        if self.evidence == Certainty::Certain {
            self.evidence = Certainty::Possible;
            self.later_chance = Some(chance);
        }
        self.is_bound = true;
    }

    fn has_same_cause(&self, other: &Self) -> bool {
        std::ptr::eq(self.event, other.event)
            && self.is_deleted == other.is_deleted
            && self.is_acknowledged == other.is_acknowledged
    }

    /// The number of offsets.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.offsets.end.0.abs_diff(self.offsets.start.0)
    }
}

/// Offsets that the group has read, or else has last passed with this skip.
#[derive(Clone, Debug)]
struct Stretch<'a> {
    offsets: Range<Offset>,
    skip: Option<Skip<'a>>,
}

/// What became of an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The group has read it.
    Read,
    /// The group had passed it when the history began, and is assumed to have read it.
    BeforeHistory,
    /// It lies before the group's first commit, and nobody knows where the group has begun.
    BeforeFirstCommit,
    /// The group is known to have begun after it.
    BeforeBeginning,
    /// A step has passed it, which is or may be a skip.
    Passed(Certainty),
    /// The group has never come to it.
    Ahead,
}

impl Fate {
    /// Whether a consumer that goes back over the offset gets its record a second time.
    #[must_use]
    pub fn is_read(self) -> bool {
        matches!(self, Self::Read | Self::BeforeHistory)
    }

    /// Whether there is evidence that the group still needs the record.
    #[must_use]
    pub fn is_missed(self) -> bool {
        matches!(self, Self::Passed(Certainty::Certain | Certainty::Possible) | Self::Ahead)
    }

    /// Whether the history begins too late to say anything about the offset.
    #[must_use]
    pub fn is_too_early(self) -> bool {
        matches!(self, Self::BeforeHistory | Self::BeforeFirstCommit)
    }
}

/// What became of the offsets of a partition.
#[derive(Clone, Debug, Default)]
pub struct Ranges<'a> {
    /// The offsets that the group has passed, sorted and without overlaps.
    stretches: Vec<Stretch<'a>>,
    /// Where the group has begun. The offsets before are unknown until it reads them, and never a skip.
    pub(super) first: Offset,
    /// Whether the group is known to have read nothing on its way to `first`.
    pub(super) is_first_exact: bool,
    /// The offset before the first step.
    pub(super) history_start: Offset,
    pub(super) log_end: Option<Offset>,
}

impl<'a> Ranges<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.stretches.is_empty()
    }

    /// The parts of `offsets` with a wanted fate, in order. They do not touch each other.
    #[must_use]
    pub fn select(&self, offsets: &Range<Offset>, is_wanted: impl Fn(Fate) -> bool) -> Vec<Range<Offset>> {
        let mut parts: Vec<Range<Offset>> = Vec::new();
        let mut start = offsets.start;
        while start < offsets.end {
            let (fate, end) = self.fate_from(start);
            let end = end.min(offsets.end);
            if is_wanted(fate) {
                let touching = parts.pop_if(|last| last.end == start);
                parts.push(touching.map_or(start, |last| last.start)..end);
            }
            start = end;
        }
        parts
    }

    /// The skip with which the group has last passed an offset that it has not read.
    pub(super) fn skip_at(&self, offset: Offset) -> Option<&Skip<'a>> {
        let index = self.stretches.partition_point(|stretch| stretch.offsets.end <= offset);
        self.stretches.get(index).filter(|stretch| stretch.offsets.contains(&offset))?.skip.as_ref()
    }

    /// Returns the fate of an offset, and a later offset up to which all have the same fate.
    pub(super) fn fate_from(&self, offset: Offset) -> (Fate, Offset) {
        let index = self.stretches.partition_point(|stretch| stretch.offsets.end <= offset);
        let next = self.stretches.get(index);
        if let Some(Stretch { offsets, skip }) = next.filter(|next| next.offsets.start <= offset) {
            return match skip {
                Some(skip) => (Fate::Passed(skip.evidence), offsets.end),
                None if offset < self.history_start => {
                    (Fate::BeforeHistory, offsets.end.min(self.history_start))
                }
                None => (Fate::Read, offsets.end),
            };
        }

        let end = next.map_or(Offset(i64::MAX), |next| next.offsets.start);
        if self.first <= offset {
            return (Fate::Ahead, end);
        }
        let fate = if self.is_first_exact { Fate::BeforeBeginning } else { Fate::BeforeFirstCommit };
        (fate, end.min(self.first))
    }

    /// The skips that a group at `position` does not come to again.
    pub(super) fn skips_behind(&self, position: Offset) -> Vec<Skip<'a>> {
        let mut skips: Vec<Skip<'a>> = Vec::new();
        for Stretch { offsets, skip } in &self.stretches {
            let Some(skip) = skip else { continue };
            let end = if skip.is_deleted { offsets.end } else { offsets.end.min(position) };
            if end <= offsets.start {
                continue;
            }
            match skips.last_mut() {
                Some(last) if last.has_same_cause(skip) => {
                    last.is_bound |= skip.is_bound || last.offsets.end < offsets.start;
                    last.evidence = last.evidence.min(skip.evidence);
                    last.offsets.end = end;
                }
                _ => skips.push(Skip { offsets: offsets.start..end, ..skip.clone() }),
            }
        }
        skips
    }

    /// The skips that have any of these offsets.
    pub(super) fn skips_mut(&mut self, offsets: Range<Offset>) -> impl Iterator<Item = &mut Skip<'a>> {
        let first = self.stretches.partition_point(|stretch| stretch.offsets.end <= offsets.start);
        let within =
            self.stretches[first..].iter_mut().take_while(move |stretch| stretch.offsets.start < offsets.end);
        within.filter_map(|stretch| stretch.skip.as_mut())
    }

    /// Notes that the group has passed these offsets with a skip, or else by reading.
    pub(super) fn pass(&mut self, mut offsets: Range<Offset>, skip: Option<&Skip<'a>>) {
        if skip.is_some() {
            offsets.start = offsets.start.max(self.first);
        }
        let is_impossible = skip.is_none() && self.log_end.is_some_and(|end| end < offsets.end);
        if offsets.is_empty() || is_impossible {
            return;
        }
        let first = self.split_at(offsets.start);
        let end = self.split_at(offsets.end);

        // The two neighbours are taken along, so that reading on does not lengthen the list.
        let before = first.saturating_sub(1);
        let mut passed = self.stretches[before..first].to_vec();
        let mut next = offsets.start;
        for old in &self.stretches[first..end] {
            passed.push(Stretch { offsets: next..old.offsets.start, skip: skip.cloned() });
            passed
                .push(Stretch { offsets: old.offsets.clone(), skip: passed_again(old.skip.as_ref(), skip) });
            next = old.offsets.end;
        }
        passed.push(Stretch { offsets: next..offsets.end, skip: skip.cloned() });
        passed.extend(self.stretches.get(end).cloned());

        passed.retain(|stretch| !stretch.offsets.is_empty());
        passed.dedup_by(|later, earlier| {
            let joins =
                earlier.skip.is_none() && later.skip.is_none() && earlier.offsets.end == later.offsets.start;
            if joins {
                earlier.offsets.end = later.offsets.end;
            }
            joins
        });
        self.stretches.splice(before..self.stretches.len().min(end + 1), passed);
    }

    /// Divides the stretch around `offset`, and returns the number of stretches before that offset.
    fn split_at(&mut self, offset: Offset) -> usize {
        let count = self.stretches.partition_point(|stretch| stretch.offsets.start < offset);
        if let Some(lower) = self.stretches[..count].last_mut()
            && offset < lower.offsets.end
        {
            let upper = Stretch { offsets: offset..lower.offsets.end, skip: lower.skip.clone() };
            lower.offsets.end = offset;
            self.stretches.insert(count, upper);
        }
        count
    }
}

/// Returns the skip of offsets that the group has passed twice. What was read or deleted stays so.
fn passed_again<'a>(old: Option<&Skip<'a>>, new: Option<&Skip<'a>>) -> Option<Skip<'a>> {
    let old = old?;
    if old.is_deleted {
        // A plan shows that it leaves the deleted offsets behind.
        let is_acknowledged = old.is_acknowledged || new.is_some_and(|new| new.is_acknowledged);
        return Some(Skip { is_acknowledged, ..old.clone() });
    }
    let new = new?;

    // A step that is not checked proves no reading, so the finding of the earlier skip returns.
    let had_finding = old.evidence != Certainty::Unverified && !old.is_acknowledged;
    let is_overwritten = had_finding && new.evidence == Certainty::Unverified;
    let mut skip = if is_overwritten {
        Skip { later_chance: Some(LaterChance::PassedAgain), ..old.clone() }
    } else {
        new.clone()
    };
    // The group may have read the offsets in either of the two steps.
    if old.is_bound || new.evidence != Certainty::Certain {
        skip.doubt(LaterChance::PassedAgain);
    }
    Some(skip)
}
