//! Finds the records that groups have skipped. Commits alone prove no skip, so each one names its evidence.

use std::collections::BTreeMap;
use std::ops::Range;

use milepost_model::{Offset, Timestamp};

use super::History;
use super::evidence::{Evidence, Row, SHORT_ROW};
use crate::delivery::Delivery;
use crate::event::Resumed;
use crate::position::Position;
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
    /// Whether the group may have read some of the offsets.
    pub is_bound: bool,
    /// Whether the cause is that retention deleted them. An overtaking can also cause a skip of the records after those.
    pub is_deleted: bool,
}

impl<'a> Skip<'a> {
    fn new(
        event: &'a Event,
        moved: &'a Move,
        offsets: Range<Offset>,
        evidence: Evidence,
        is_bound: bool,
    ) -> Self {
        let time = moved.resumed.as_ref().map_or(event.time, |resumed| resumed.time);
        let is_bound = is_bound || evidence != Evidence::Certain;
        Self { event, place: &moved.place, offsets, time, evidence, is_bound, is_deleted: false }
    }

    fn doubt(&mut self, at_most: Evidence) {
        (self.evidence, self.is_bound) = (self.evidence.max(at_most), true);
    }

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
    /// The highest offset from which it has gone back, and the skips that this took back. It has read what lies between those.
    reached: Offset,
    undone: Vec<Range<Offset>>,
    row: Option<Row<'a>>,
    /// The index of the first skip of that row.
    row_start: usize,
    /// A position whose leader epoch a tool may have added, as ours does. A consumer without epochs drops it again.
    added_epoch: Option<&'a Position>,
    /// How many commits of unknown clients have kept that epoch since.
    epoch_kept: usize,
    /// Where a consumer without a committed offset has begun, after a jump.
    uncommitted: Option<Offset>,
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
                track.note_epoch(event, moved);
            }
        }
        let skips = tracks.into_values().flat_map(|track| track.skips);
        skips.filter(|skip| now < skip.time.plus_ms(SKIP_LASTS_MS)).collect()
    }
}

impl<'a> Track<'a> {
    fn take(&mut self, event: &'a Event, moved: &'a Move) {
        let row = self.row.take();
        let next = moved.resumed.as_ref().map(|one| &one.position).or(moved.after.as_ref());
        let is_other =
            moved.before.as_ref().zip(next).is_some_and(|(before, next)| before.is_of_other_topic(next));
        let before = moved.before.as_ref().map(|before| before.offset);
        self.take_first_commit(event, moved);
        if event.kind == EventKind::TopicDeletion || is_other || (before.is_none() && moved.is_new_log) {
            *self = Self::default();
            return self.take_new_log(event, moved);
        }
        if before.is_none()
            && moved.delivery.is_miss()
            && let Some(began) = moved.began
        {
            // A pattern may have found the topic late, or the group has chosen to begin there.
            self.add(Skip::new(event, moved, Offset::ZERO..began, Evidence::Unverified, true));
        }
        // A negative offset means none. The event that set it has the next commit.
        let Some(before) = before.filter(|before| *before >= Offset::ZERO) else { return };
        match (moved.after.as_ref().map(|after| after.offset), &moved.resumed) {
            (Some(start), _) if event.kind == EventKind::Overtaken => {
                self.take_overtaking(event, moved, before..start);
            }
            (_, Some(resumed)) => self.take_return(event, moved, before, resumed),
            (Some(after), None) if after >= before => self.take_advance(event, moved, before..after, row),
            (Some(after), None) if after >= Offset::ZERO => self.go_back(event, moved, before, after),
            _ => {}
        }
    }

    /// The undo of a jump without a commit has no offset before it, so the track remembers where the consumer was.
    fn take_first_commit(&mut self, event: &Event, moved: &Move) {
        let uncommitted = self.uncommitted.take();
        let Some(after) = moved.after.as_ref().map(|after| after.offset) else { return };
        if event.kind == EventKind::Jump && event.record.is_none() {
            self.uncommitted = Some(after);
        } else if let Some(from) = uncommitted
            && moved.before.is_none()
            && after < from
        {
            self.go_back(event, moved, from, after);
        }
    }

    fn note_epoch(&mut self, event: &Event, moved: &'a Move) {
        if event.kind == EventKind::Overtaken {
            return;
        }
        let (members, next) = moved
            .resumed
            .as_ref()
            .map_or((event.members, moved.after.as_ref()), |one| (one.members, Some(&one.position)));
        let had_own = moved
            .before
            .as_ref()
            .is_some_and(|before| before.leader_epoch.is_some() && Some(before) != self.added_epoch);
        self.epoch_kept = if moved.before.as_ref() == self.added_epoch {
            self.epoch_kept + usize::from(!event.is_own())
        } else {
            0
        };
        self.added_epoch = next.filter(|next| {
            next.leader_epoch.is_some()
                && members != Members::Active
                && !had_own
                && self.epoch_kept <= SHORT_ROW
        });
    }

    /// A group has begun in a partition whose records are all newer than the group.
    fn take_new_log(&mut self, event: &'a Event, moved: &'a Move) {
        let (delivery, end) = match (&moved.resumed, &moved.after) {
            (Some(next), _) => (next.delivery, next.began.unwrap_or(next.position.offset)),
            (None, Some(after)) => (moved.delivery, moved.began.unwrap_or(after.offset)),
            (None, None) => return,
        };
        if let Some(evidence) = Evidence::of(delivery, Evidence::Unverified) {
            self.add(Skip::new(event, moved, Offset::ZERO..end, evidence, delivery != Delivery::Nothing));
        }
    }

    fn take_advance(
        &mut self,
        event: &'a Event,
        moved: &'a Move,
        offsets: Range<Offset>,
        row: Option<Row<'a>>,
    ) {
        if event.kind != EventKind::Reset || moved.is_jump() {
            if let Some((evidence, began)) = Evidence::of(moved.delivery, Evidence::Possible).zip(moved.began)
            {
                // A single offset may be the marker of a transaction.
                let evidence = if offsets.start.plus(1) == began { Evidence::Unverified } else { evidence };
                self.add(Skip::new(
                    event,
                    moved,
                    offsets.start..began,
                    evidence,
                    moved.delivery != Delivery::Nothing,
                ));
            }
            return;
        }
        let row = self.row.insert(Row::with(row, event, moved, moved.before.as_ref() == self.added_epoch));
        if row.is_new() {
            self.row_start = self.skips.len();
        }
        let is_bound = row.is_bound;
        let overtaking = self
            .skips
            .last()
            .filter(|last| last.is_deleted && last.offsets.contains(&offsets.start.max(self.read_until)));
        let of_return = overtaking.map(|skip| skip.evidence.max(Evidence::Possible));
        let Some(evidence) = row.evidence(event).into_iter().chain(of_return).min() else { return };
        let surer = self.skips[self.row_start..].iter_mut().rev().take_while(|skip| skip.evidence < evidence);
        surer.for_each(|skip| skip.doubt(evidence));
        // After an overtaking, the missing part may be only the deleted one.
        self.add(Skip::new(
            event,
            moved,
            offsets,
            of_return.filter(|_| is_bound).unwrap_or(evidence),
            is_bound,
        ));
    }

    fn take_overtaking(&mut self, event: &'a Event, moved: &'a Move, deleted: Range<Offset>) {
        // A running consumer has fetched beyond its commit.
        let if_unknown =
            if event.members == Members::Active { Evidence::Possible } else { Evidence::Certain };
        let delivery = moved.resumed.as_ref().map_or(Delivery::Unknown, |resumed| resumed.delivery);
        // A consumer that has stopped drops what it was given.
        let if_delivered =
            if event.members == Members::Active { Evidence::Unverified } else { Evidence::Possible };
        let mut evidence = Evidence::of(delivery, if_unknown).unwrap_or(if_delivered);
        if deleted.start.plus(1) == deleted.end {
            // Many consumers stay before the marker that ends a transaction.
            evidence = Evidence::Unverified;
        }
        self.add(Skip {
            is_deleted: true,
            time: event.time,
            ..Skip::new(event, moved, deleted.clone(), evidence, true)
        });
        if let Some(resumed) = &moved.resumed {
            let end = resumed.began.unwrap_or(resumed.position.offset);
            // The missing part may be only the deleted one.
            let delivery = if delivery == Delivery::Part && end == resumed.position.offset {
                Delivery::Unknown
            } else {
                delivery
            };
            let evidence = Evidence::of(delivery, evidence.max(Evidence::Possible)).unwrap_or(evidence);
            self.add(Skip::new(event, moved, deleted.end..end, evidence, delivery != Delivery::Nothing));
        }
    }

    /// Without a usable offset, a consumer begins at the start or at the end of the log. Its first commit does not tell which.
    fn take_return(&mut self, event: &'a Event, moved: &'a Move, before: Offset, resumed: &Resumed) {
        // Deliveries from before the group lost its offset do not show where it began afterwards.
        let seen = resumed.began.filter(|began| !resumed.delivery.is_miss() || *began > before);
        let began = seen.unwrap_or(resumed.position.offset);
        if seen.is_none() {
            self.doubt_all();
        }
        if began < before {
            return self.go_back(event, moved, before, began);
        }

        let evidence =
            seen.and(Evidence::of(resumed.delivery, Evidence::Certain)).unwrap_or(Evidence::Possible);
        self.add(Skip::new(event, moved, before..began, evidence, resumed.delivery == Delivery::Part));
    }

    fn add(&mut self, mut skip: Skip<'a>) {
        // Records that retention had taken are reported as that.
        skip.offsets.start = skip.offsets.start.max(self.read_until);
        let reported = self.skips.last().filter(|last| last.offsets.contains(&skip.offsets.start));
        skip.offsets.start = reported.map_or(skip.offsets.start, |last| last.offsets.end);
        let again = skip.offsets.start..skip.offsets.end.min(self.reached);
        let undone = self.undone.iter().rfind(|one| one.start < again.end && again.start < one.end);
        skip.is_bound |=
            !again.is_empty() && undone.is_none_or(|one| again.start < one.start || one.end < again.end);
        if !skip.event.is_exact || (again == skip.offsets && undone.is_none()) {
            skip.doubt(Evidence::Possible);
        }
        if !skip.offsets.is_empty() {
            self.skips.push(skip);
        }
    }

    /// The group may have read the log from its start.
    fn doubt_all(&mut self) {
        self.skips.iter_mut().filter(|skip| !skip.is_deleted).for_each(|skip| skip.doubt(Evidence::Possible));
    }

    /// The group reads again from `to` on. That does not bring back what retention has taken.
    fn go_back(&mut self, event: &Event, moved: &Move, from: Offset, to: Offset) {
        // A consumer commits after it has read, so it began somewhere before.
        let is_consumer = event.kind == EventKind::Rewind
            || (moved.resumed.is_none() && event.members == Members::Never && !event.is_own());
        let mut is_undo = false;
        self.skips.retain_mut(|skip| {
            if !skip.is_deleted && to < skip.offsets.end {
                self.undone.extend((!skip.is_bound).then(|| skip.offsets.clone()));
                (skip.offsets.end, is_undo) = (to, true);
                if is_consumer || skip.is_bound {
                    skip.doubt(Evidence::Possible);
                }
            }
            !skip.offsets.is_empty()
        });
        self.reached = self.reached.max(from);
        if !is_undo {
            self.read_until = self.read_until.max(from);
        }
    }
}
