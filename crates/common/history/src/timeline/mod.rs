//! What a group has done in each partition: a list of steps, and the ranges of offsets that follow from it.
//!
//! Four rules explain every finding of a skip, and every undo:
//!
//! 1. Each event, polled stop and operation of ours is a [`Step`] from one offset to another. Between two
//!    steps the group reads. Before the first step that is only assumed, and an undo says so.
//! 2. One function decides the [`Author`] of a step. The offsets that a step passes are *read* if a consumer
//!    made it, *skipped* if a tool did or the server has not delivered them, *deleted* if retention did, and
//!    otherwise *unknown*. What the group has read once stays read.
//! 3. An undo takes the last step that is known to be no reading, and names the unknown steps after it. It
//!    asks for `--event` if it knows no such step, if the present offsets show a newer one, or if unknown
//!    steps follow one that is over: another tool's after a week, or an undo once the group has caught up.
//! 4. The undo returns to the valid offsets before that step, wherever its skip or its replay lasts. Going
//!    back, it brings back the skipped and unknown ranges, and repeats the read ones. Going forward, it warns
//!    of the skipped and unknown ranges, but only counts those of the group's usual restarts and short runs.
//!
//! ```text
//! step                           0..10   10..30    30..100   100..120
//! A: a tool moves 10 -> 100      read    skipped   skipped               `doctor` warns of 10..100
//! the group reads to 120         read    skipped   skipped   read
//! B: an undo moves 120 -> 10     read    skipped   skipped   read        no skip lies behind the group
//! the group reads to 30          read    read      skipped   read
//! ```
//!
//! B has brought back 90 records, and repeats 20. Another undo of A now has nothing to do. The undo of B
//! would move from 30 to 120, and warn of 30..100.

mod author;
mod fold;
mod ranges;
mod step;

use std::collections::BTreeMap;

use milepost_model::{Offset, Timestamp};

use crate::event::Event;
use crate::position::{Members, Place};
use crate::reader::History;
use crate::tier::DAY_MS;
use author::Row;
use fold::Fold;

pub use author::{Epochs, Hint};
pub use ranges::{Evidence, Ranges, Skip};
pub use step::{Author, Step};

/// For how long a skip that nobody has undone is reported.
pub const SKIP_LASTS_MS: i64 = 7 * DAY_MS;

/// The timelines of one group, by partition.
pub type Timelines<'a> = BTreeMap<Place, Timeline<'a>>;

/// What a group has done in one partition.
#[derive(Debug, Default)]
pub struct Timeline<'a> {
    /// The steps, the oldest first.
    pub steps: Vec<Step<'a>>,
    fold: Fold<'a>,
    /// What all steps of the group show about its leader epochs.
    pub epochs: Epochs,
}

impl<'a> Timeline<'a> {
    /// Adds the reading from the last step to the present offset.
    pub fn read_to(&mut self, committed: Offset) {
        self.fold.read_to(committed);
    }

    /// The last usable offset of the group.
    #[must_use]
    pub fn position(&self) -> Offset {
        self.fold.position
    }

    /// What became of each offset.
    #[must_use]
    pub fn ranges(&self) -> &Ranges<'a> {
        &self.fold.ranges
    }

    /// The skips that no later move has taken back, the lowest first.
    #[must_use]
    pub fn skips(&self) -> Vec<Skip<'a>> {
        self.fold.ranges.skips_behind(self.fold.position)
    }
}

impl History {
    /// The timelines of a group. `hint` adds what the caller knows about an event.
    #[must_use]
    pub fn timelines(&self, group: &str, hint: &dyn Fn(&Event) -> Option<Hint>) -> Timelines<'_> {
        let events = self.events.iter().filter(|event| *event.group == *group);
        build(self, group, events, hint)
    }

    /// The skips of the last [`SKIP_LASTS_MS`] that no later move has taken back, by group and partition.
    #[must_use]
    pub fn skips(&self, now: Timestamp) -> Vec<Skip<'_>> {
        let skips = self.all_timelines().flat_map(|timeline| timeline.skips());
        skips.filter(|skip| now < skip.time.plus_ms(SKIP_LASTS_MS)).collect()
    }

    /// The timelines of all groups.
    pub fn all_timelines(&self) -> impl Iterator<Item = Timeline<'_>> {
        let mut groups: BTreeMap<&str, Vec<&Event>> = BTreeMap::new();
        for event in &self.events {
            groups.entry(&event.group).or_default().push(event);
        }
        groups.into_iter().flat_map(|(group, events)| build(self, group, events, &|_| None).into_values())
    }
}

fn build<'a>(
    history: &'a History,
    group: &str,
    events: impl IntoIterator<Item = &'a Event>,
    hint: &dyn Fn(&Event) -> Option<Hint>,
) -> Timelines<'a> {
    let stops = history.stops_of(group).map(|stop| (stop, true));
    let mut all: Vec<_> = events.into_iter().map(|event| (event, false)).chain(stops).collect();
    all.sort_by_key(|(event, _)| event.time);

    let mut timelines = Timelines::new();
    let mut rows: BTreeMap<&Place, Row> = BTreeMap::new();
    let mut epochs = Epochs::default();
    let mut had_members = false;
    for (event, is_stop) in all {
        had_members |= event.members != Members::Never && !event.is_from_operation();
        let last_offset = |place: &Place| timelines.get(place)?.steps.last()?.to;
        let mut steps: Vec<_> = event.moves.iter().map(|moved| Step::new(event, moved, is_stop)).collect();
        // A recorder stores a suspect advance both as a jump and as a stop, and only the jump counts.
        steps.retain(|step| !is_stop || (step.is_forward() && last_offset(&step.moved.place) <= step.from));
        epochs.learn_before(&steps, last_offset);
        if history.steady_without_epochs.contains(group) {
            epochs = Epochs::NOT_SENT;
        }

        let hint = hint(event);
        for step in &mut steps {
            step.had_members = had_members;
            step.log_end = history.log_ends.get(&step.moved.place).copied();
            let earlier = &mut timelines.entry(step.moved.place.clone()).or_default().steps;
            let row = rows.entry(&step.moved.place).or_default();
            author::assign(step, earlier, row, epochs, hint);
        }
        epochs.learn_after(&steps);
        if hint == Some(Hint::Suspected) {
            author::suspect(&mut steps);
        }
        for step in steps {
            timelines.entry(step.moved.place.clone()).or_default().steps.push(step);
        }
    }

    // A later step can change the author of an earlier one, so the fold comes last.
    for timeline in timelines.values_mut() {
        timeline.epochs = epochs;
        author::mark_usual(&mut timeline.steps);
        for step in &timeline.steps {
            timeline.fold.take(step);
        }
    }
    timelines
}
