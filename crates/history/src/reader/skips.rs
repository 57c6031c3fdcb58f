//! Finds the records that groups have skipped. Commits alone prove no skip, so each finding names its evidence, and the ordinary commit
//! of a member is never one.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_model::{Offset, Timestamp};

use super::History;
use crate::tier::DAY_MS;
use crate::{Event, EventKind, Members, Move, Place};

/// For how long a skip that nobody has undone is reported.
pub const SKIP_LASTS_MS: i64 = 7 * DAY_MS;

/// Offsets of one partition that a group has not read, or may not have read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skip<'a> {
    /// The event that caused it.
    pub event: &'a Event,
    /// The partition.
    pub place: &'a Place,
    /// The offsets. On a topic with compaction or transactions, fewer records have them.
    pub offsets: Range<Offset>,
    /// When the group passed over them.
    pub time: Timestamp,
    /// How sure that is.
    pub evidence: Evidence,
    /// Whether the cause is that retention deleted them. An overtaking can also cause a skip of the records after those.
    pub is_deleted: bool,
}

/// How sure a skip is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    /// The group skipped them.
    Certain,
    /// A consumer may have read some or all of them without a commit.
    Possible,
}

impl Skip<'_> {
    /// The number of offsets.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.offsets.end.0.abs_diff(self.offsets.start.0)
    }
}

/// What the events so far say about one group in one partition.
#[derive(Default)]
struct Track<'a> {
    skips: Vec<Skip<'a>>,
    /// The group had read until here before it went back, so a jump to there skips nothing.
    read_until: Offset,
}

impl History {
    /// The skips of the last [`SKIP_LASTS_MS`] that no later move has taken back, by group and partition.
    #[must_use]
    pub fn skips(&self, now: Timestamp) -> Vec<Skip<'_>> {
        let mut tracks: BTreeMap<(&str, &Place), Track<'_>> = BTreeMap::new();
        for event in &self.events {
            for moved in &event.moves {
                let track = tracks.entry((&event.group, &moved.place)).or_default();
                track.take(event, moved);
                track.take_return(event, moved);
            }
        }
        let skips = tracks.into_values().flat_map(|track| track.skips);
        skips.filter(|skip| now < skip.time.plus_ms(SKIP_LASTS_MS)).collect()
    }
}

impl<'a> Track<'a> {
    fn take(&mut self, event: &'a Event, moved: &'a Move) {
        let is_deleted = event.kind == EventKind::Overtaken;
        let resumed = moved.resumed.as_ref().filter(|_| !is_deleted);
        let (Some(before), Some(after)) =
            (&moved.before, resumed.map(|one| &one.position).or(moved.after.as_ref()))
        else {
            return;
        };
        if event.kind == EventKind::TopicDeletion || before.is_of_other_topic(after) {
            *self = Self::default();
            return;
        }
        let began = resumed.and_then(|resumed| resumed.began);
        // A negative offset means none; a consumer then starts where its settings say.
        let (before, after) = (before.offset, began.unwrap_or(after.offset));
        if before.min(after) < Offset::ZERO {
            return;
        }
        if after < before {
            return self.go_back(before, after);
        }
        let is_proven = match event.kind {
            EventKind::Overtaken => true,
            EventKind::Reset if event.members == Members::Empty => true,
            kind if kind.is_removal() => began.is_some(),
            _ => return,
        };
        // Records that retention had taken are reported as that.
        let reported =
            self.skips.last().filter(|skip| skip.offsets.start == before).map(|skip| skip.offsets.end);
        let offsets = reported.unwrap_or(before).max(self.read_until)..after;
        if !offsets.is_empty() {
            let evidence = if is_proven && event.is_exact { Evidence::Certain } else { Evidence::Possible };
            let time = resumed.map_or(event.time, |resumed| resumed.time);
            self.skips.push(Skip { event, place: &moved.place, offsets, time, evidence, is_deleted });
        }
    }

    /// After an overtaking, a consumer begins at the start or at the end of the log. Its first commit does not tell which.
    fn take_return(&mut self, event: &'a Event, moved: &'a Move) {
        let (Some(before), Some(start), Some(resumed)) = (&moved.before, &moved.after, &moved.resumed) else {
            return;
        };
        let offsets = start.offset.max(self.read_until)..resumed.position.offset;
        if !offsets.is_empty() && !before.is_of_other_topic(&resumed.position) {
            let (time, evidence) = (resumed.time, Evidence::Possible);
            self.skips.push(Skip { event, place: &moved.place, offsets, time, evidence, is_deleted: false });
        }
    }

    /// The group reads again from `to` on. That does not bring back what retention has taken.
    fn go_back(&mut self, from: Offset, to: Offset) {
        let mut is_undo = false;
        self.skips.retain_mut(|skip| {
            if !skip.is_deleted && to < skip.offsets.end {
                (skip.offsets.end, is_undo) = (to, true);
            }
            !skip.offsets.is_empty()
        });
        if !is_undo {
            self.read_until = self.read_until.max(from);
        }
    }
}
