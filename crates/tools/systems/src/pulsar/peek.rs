//! Reads entries by their places. Pulsar's own peek leaves out the acknowledged entries, and creates a
//! missing subscription.

use std::ops::Range;

use milepost_model::Timestamp;
use milepost_positions::{Excerpt, Holes, Lane, Position, Problem, Progress, Reader, Window};

use super::admin::{Admin, none_if_not_found};
use super::ledgers::{Boundary, Ledgers};
use super::readers::Topic;

/// What a subscription has left to read in one partition. It counts in the indexes of [`Ledgers`].
pub(super) struct Backlog<'a> {
    pub(super) lane: &'a Lane,
    pub(super) ledgers: &'a Ledgers,
    /// The acknowledged ranges after the position.
    pub(super) acknowledged: &'a [String],
    /// The index of the first entry that is not acknowledged, or of the end.
    pub(super) first_open: u64,
}

impl<'a> Backlog<'a> {
    /// Returns the backlog of each lane in which the reader has a cursor. It fails if any position is
    /// unknown.
    pub(super) fn in_all_lanes(reader: &'a Reader, topic: &'a Topic) -> Result<Vec<Self>, Problem> {
        let mut backlogs = Vec::new();
        for lane in &reader.lanes {
            if let Position::Unknown(why) = &lane.position {
                return Err(Problem::other(format!("the position in {} is unknown: {why}", lane.name)));
            }
            let Some(cursor) = Boundary::from_position(&lane.position) else { continue };
            // A lane with a cursor always has `Holes::Done`, even if its list of acknowledged ranges is
            // empty.
            let Holes::Done(acknowledged) = &lane.holes else { continue };

            let ledgers = topic.ledgers(&lane.name)?;
            let first_open = ledgers.first_open(acknowledged, ledgers.index(cursor));
            backlogs.push(Self { lane, ledgers, acknowledged, first_open });
        }
        Ok(backlogs)
    }

    /// Returns the indexes of the entries around the first open one.
    fn indexes_in(&self, window: Window) -> Range<u64> {
        let start = self.first_open.saturating_sub(window.before.into());
        let end = self.first_open.saturating_add(window.after.into()).min(self.ledgers.entry_count());
        start..end
    }

    /// Returns what the subscription has done with the entry at an index.
    pub(super) fn progress(&self, index: u64) -> Progress {
        if index == self.first_open {
            return Progress::Next;
        }
        if index < self.first_open {
            return Progress::Before;
        }
        let is_acknowledged = self.ledgers.first_open(self.acknowledged, index) > index;
        if is_acknowledged { Progress::Acknowledged } else { Progress::Ahead }
    }
}

/// Reads the entries around the first open entry of each lane.
pub(super) fn peek(
    admin: &Admin,
    reader: &Reader,
    topic: &Topic,
    window: Window,
    now: Timestamp,
) -> Result<Excerpt, Problem> {
    let backlogs = Backlog::in_all_lanes(reader, topic)?;
    let mut places = Vec::new();
    for backlog in &backlogs {
        let partition = topic.name.sibling(&backlog.lane.name);
        places.extend(
            backlog.indexes_in(window).map(|index| (partition.clone(), backlog.ledgers.boundary(index))),
        );
    }
    let entries =
        admin.workers.try_map(places, |(partition, at)| none_if_not_found(admin.entry(&partition, at)))?;

    let mut entries = entries.into_iter();
    let mut excerpt = Excerpt::default();
    for backlog in backlogs {
        let name = &backlog.lane.name;
        // The consumer gets the first open entry that is due.
        let mut has_next = false;
        for (index, entry) in backlog.indexes_in(window).zip(entries.by_ref()) {
            let at = backlog.ledgers.boundary(index);
            let Some(entry) = entry else {
                excerpt.notes.push(format!("{name} no longer has the entry {at}"));
                continue;
            };

            let mut progress = backlog.progress(index);
            let is_open = matches!(progress, Progress::Next | Progress::Ahead);
            if is_open && entry.scheduled_after(now).is_some() {
                progress = Progress::Scheduled;
            } else if is_open && !has_next {
                progress = Progress::Next;
                has_next = true;
            }
            excerpt.records.extend(entry.records(name, at, progress));
        }
    }
    Ok(excerpt)
}
