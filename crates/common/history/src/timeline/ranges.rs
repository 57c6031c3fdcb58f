//! What became of each offset of a partition: it was read, skipped or deleted, or that is unknown.

use std::ops::Range;

use milepost_model::{Offset, Timestamp};

use super::step::Step;
use crate::event::{Event, EventKind, Move};
use crate::position::Place;

/// How sure a skip is, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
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
    pub place: &'a Place,
    /// The offsets. On a topic with compaction or transactions, there are fewer records than offsets.
    pub offsets: Range<Offset>,
    /// When the group passed over the offsets.
    pub time: Timestamp,
    /// How sure the skip is.
    pub evidence: Evidence,
    /// Whether the offsets are only an upper bound, because the group may have read some of them.
    pub is_bound: bool,
    /// Whether the cause is that retention deleted the records. An overtaking can also cause a skip of the
    /// records after the deleted ones.
    pub is_deleted: bool,
    /// Whether a step that is usual for the group's consumers has passed the offsets.
    pub(super) is_likely_read: bool,
}

impl<'a> Skip<'a> {
    /// The skip of a step. It is an upper bound unless it is certain, and its event is exact.
    #[must_use]
    pub fn new(step: &Step<'a>, offsets: Range<Offset>, evidence: Evidence, is_bound: bool) -> Self {
        let Step { event, moved: Move { place, resumed, .. }, is_usual: is_likely_read, .. } = *step;
        // A group that had no usable offset passes over the records only with its next commit.
        let time = resumed.as_ref().map_or(event.time, |resumed| resumed.time);
        let mut skip =
            Self { event, place, offsets, time, evidence, is_bound, is_deleted: false, is_likely_read };
        // Before an event that is not exact, the group may have made commits that the recorder has not seen.
        if evidence != Evidence::Certain || !event.is_exact {
            skip.doubt(Evidence::Possible);
        }
        skip
    }

    /// Makes the skip an upper bound, and no surer than `at_most`.
    pub(super) fn doubt(&mut self, at_most: Evidence) {
        self.evidence = self.evidence.max(at_most);
        self.is_bound = true;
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

/// What became of the offsets of a partition.
#[derive(Debug, Default)]
pub struct Ranges<'a> {
    /// The offsets that the group has passed, sorted and without overlaps.
    stretches: Vec<Stretch<'a>>,
    /// Where the group has begun. The offsets before are unknown until it reads them, and never a skip.
    pub(super) first: Offset,
    /// Whether the group is known to have read nothing on its way to `first`.
    pub(super) is_first_exact: bool,
    pub(super) log_end: Option<Offset>,
}

impl<'a> Ranges<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.stretches.is_empty()
    }

    /// The parts of `offsets` that the group has read.
    #[must_use]
    pub fn read(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        self.select(offsets, |stretch| stretch.skip.is_none())
    }

    /// The parts of `offsets` that the group is not known to have read.
    #[must_use]
    pub fn maybe_unread(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        complement(offsets, &self.read(offsets))
    }

    /// The same without the unknown ranges: what the group has skipped since it began, or has never come to.
    #[must_use]
    pub fn unread(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        let offsets = &self.since_first(offsets);
        let is_unknown = |skip: &Skip<'_>| skip.evidence == Evidence::Unverified;
        complement(offsets, &self.select(offsets, |stretch| stretch.skip.as_ref().is_none_or(is_unknown)))
    }

    /// The part of `offsets` from where the group has begun.
    #[must_use]
    pub fn since_first(&self, offsets: &Range<Offset>) -> Range<Offset> {
        offsets.start.max(self.first)..offsets.end
    }

    /// The parts of `offsets` that a move forward must warn of. It leaves out what the group has probably
    /// read: in its usual steps, and before a first commit unless it is known where the group began.
    #[must_use]
    pub fn at_risk(&self, offsets: &Range<Offset>) -> Vec<Range<Offset>> {
        let offsets = if self.is_first_exact { offsets } else { &self.since_first(offsets) };
        let is_harmless = |skip: &Skip<'_>| skip.is_likely_read && skip.evidence == Evidence::Unverified;
        complement(offsets, &self.select(offsets, |stretch| stretch.skip.as_ref().is_none_or(is_harmless)))
    }

    fn select(
        &self,
        offsets: &Range<Offset>,
        is_wanted: impl Fn(&Stretch<'a>) -> bool,
    ) -> Vec<Range<Offset>> {
        let wanted =
            self.stretches.iter().filter(|stretch| is_wanted(stretch)).map(|stretch| &stretch.offsets);
        let parts = wanted.map(|range| range.start.max(offsets.start)..range.end.min(offsets.end));
        parts.filter(|part| !part.is_empty()).collect()
    }

    /// The skips that a group at `position` does not come to again.
    pub(super) fn skips_behind(&self, position: Offset) -> Vec<Skip<'a>> {
        let mut skips: Vec<Skip<'a>> = Vec::new();
        for Stretch { offsets, skip } in &self.stretches {
            let Some(skip) = skip else { continue };
            let end = if skip.is_deleted { offsets.end } else { offsets.end.min(position) };
            // Most restarts of a polled group leave an unknown range, which `History::doubtful_stop` reports.
            let is_at_stop = skip.event.kind == EventKind::Jump && skip.event.is_polled();
            if end <= offsets.start || (is_at_stop && skip.evidence == Evidence::Unverified) {
                continue;
            }
            match skips.last_mut() {
                Some(last) if std::ptr::eq(last.event, skip.event) && last.is_deleted == skip.is_deleted => {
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

/// Returns the skip of offsets that the group has passed twice. What was read or deleted stays so, and what
/// may have been read cannot become a certain skip.
fn passed_again<'a>(old: Option<&Skip<'a>>, new: Option<&Skip<'a>>) -> Option<Skip<'a>> {
    let old = old?;
    if old.is_deleted {
        return Some(old.clone());
    }
    let mut new = new?.clone();
    new.is_likely_read |= old.is_likely_read;
    if old.is_bound {
        // An unknown commit is mostly the run of a job, so a return over it is no reason for an alarm.
        let is_commit = matches!(old.event.kind, EventKind::Reset | EventKind::Jump)
            && !old.event.is_in_live_move()
            && old.event.move_in(old.place).is_some_and(Move::is_forward);
        new.doubt(if is_commit { old.evidence.max(Evidence::Possible) } else { Evidence::Possible });
    }
    Some(new)
}

/// Returns `offsets` without these sorted parts.
fn complement(offsets: &Range<Offset>, parts: &[Range<Offset>]) -> Vec<Range<Offset>> {
    let starts = [offsets.start].into_iter().chain(parts.iter().map(|part| part.end));
    let ends = parts.iter().map(|part| part.start).chain([offsets.end]);
    starts.zip(ends).map(|(start, end)| start..end).filter(|gap| !gap.is_empty()).collect()
}
