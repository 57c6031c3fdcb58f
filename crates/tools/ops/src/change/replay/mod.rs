//! The steps of a replay: a live rewind to the skipped records or to a window, and a live move forward
//! wherever the group has committed them.
//!
//! Take a group at 90 that has skipped 10..20 and 40..50. The replay rewinds it to 10. Once it has committed
//! 20 or more, the replay moves it to 40, and once it has committed 50 or more, back to 90. Whatever the
//! group reads between such a commit and the move repeats.
//!
//! Each move is an operation of its own. If the command ends early, the group reads on from where it is, and
//! loses nothing.

mod driver;
mod route;

use std::collections::BTreeMap;

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_history::EventId;
use milepost_kafka_admin::collect::{self, Gathered, Needs};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, Move, OffsetPlan};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{counted, gather, shown_name};
use milepost_model::{Offset, PartitionIndex};

use super::further_moves::unwatched;
use super::groups::GroupChange;
use super::request::{Live, Options};
use super::steps::{Capture, Document, Intent, Notice, Report, Steps};
use super::verdict::Judged;
use crate::documents::Optional;
use crate::documents::offset_change::{Change, OffsetChange};
use crate::documents::plan::ClusterName;
use crate::log::{Operation, State, Subject};
use crate::pipeline::check_groups;
use crate::recorded::skipped::{self, Query, Skipped};
use crate::session::Session;
use crate::{Code, Error, Remark};
use driver::ReplayDriver;

/// How the records of a replay were chosen.
pub(super) enum Selected {
    /// The history shows that the group has skipped them.
    Skipped,
    /// The user has named a window.
    Window {
        /// Where the group goes on in the partitions in which it has no offset.
        assumed_positions: BTreeMap<TopicPartition, Offset>,
    },
}

impl Selected {
    /// The name of one of the offsets, for messages.
    const fn noun(&self) -> &'static str {
        match self {
            Self::Skipped => "skipped offset",
            Self::Window { .. } => "offset",
        }
    }

    /// Returns the position to which the group returns in the partition of a move.
    fn original(&self, planned: &Move) -> Option<Committed> {
        match (&planned.old, self) {
            (Some(old), _) => Some(old.clone()),
            (None, Self::Window { assumed_positions }) => {
                assumed_positions.get(&planned.partition).copied().map(at)
            }
            (None, Self::Skipped) => None,
        }
    }
}

const fn at(offset: Offset) -> Committed {
    Committed { offset, leader_epoch: None, metadata: String::new() }
}

pub(super) struct Replay {
    rewind: GroupChange,
    options: Options,
    skipped: Skipped,
    selected: Selected,
    /// The result of the moves after the rewind: a closing note, or the error that has ended them. It is
    /// `None` if they never began.
    end: Option<Result<String, Error>>,
}

impl Replay {
    /// Finds the records that a group has skipped, and plans the rewind to the first of them in each
    /// partition.
    pub(super) fn plan(
        session: &Session,
        group: &str,
        event: Option<EventId>,
        without_bad_record: bool,
        options: &Options,
    ) -> Result<Self, Error> {
        check_groups(session, &[group])?;
        let mut cluster = session.connect()?;
        let skipped = skipped::find(
            session,
            &mut cluster,
            &Query { group, event, topics: &options.topics, with_later: true, without_bad_record },
        )?;
        if skipped.ranges.is_empty() {
            session.fail(skipped.missing.clone())?;
        }
        let replay = Self::new(session, cluster, group, skipped, Selected::Skipped, options)?;
        if without_bad_record {
            let message = "a consumer reads on until it has committed, so it may still reach the bad record";
            session.warn(Remark::note(Code::BadRecord, message));
        }
        Ok(replay)
    }

    /// Plans the rewind to the first of the ranges of `skipped` in each partition.
    pub(super) fn new(
        session: &Session,
        mut cluster: Cluster,
        group: &str,
        skipped: Skipped,
        selected: Selected,
        options: &Options,
    ) -> Result<Self, Error> {
        if !skipped.is_current && !skipped.lacks_log {
            return Err(Error::Failed(
                "a replay needs a current history, to see whether others move the group; \
                 start `milepost record`, or wait until the history has caught up"
                    .to_owned(),
            ));
        }

        let starts =
            skipped.ranges.iter().map(|(partition, ranges)| (partition.clone(), at(ranges[0].start)));
        let plan = plan_move(&mut cluster, group, starts.collect())?;
        let group = shown_name(group);
        let mut count = 0;
        let mut distance = 0;
        for planned in &plan.moves {
            let Some(original) = selected.original(planned).filter(|old| old.offset > planned.new.offset)
            else {
                let why = match selected {
                    Selected::Skipped => {
                        "the group has no offset after the skipped records; use `milepost group undo` or `milepost consume --skipped`"
                    }
                    Selected::Window { .. } => "the group has just gone back; make a new plan",
                };
                return Err(Error::Failed(format!("{group} {}: {why}", planned.partition)));
            };
            distance += original.offset.0 - planned.new.offset.0;
            for range in &skipped.ranges[&planned.partition] {
                count += (range.end.min(original.offset).0 - range.start.0).max(0);
            }
        }

        report_bound(session, &group, count, distance - count);
        session
            .warn(Remark::note(Code::OutOfOrder, "old records then come after newer ones with the same key"));

        let rewind = GroupChange::new(session, cluster, Gathered::default(), vec![plan])?;
        Ok(Self { rewind, options: options.clone(), skipped, selected, end: None })
    }

    /// Makes a document count the records of the window apart from the others up to the group's position.
    fn show_window(&self, change: &mut OffsetChange) {
        let Some(group) = change.groups.first_mut() else { return };
        for row in &mut group.partitions {
            let partition = TopicPartition::new(row.topic.as_str(), PartitionIndex(row.partition));
            let (Some(ranges), Some(way)) = (self.skipped.ranges.get(&partition), &mut row.way) else {
                continue;
            };
            let window = &ranges[0];
            row.until_offset = Optional(Some(window.end.0));
            // The last record before the old position is not one of the window.
            way.to_time_ms = None;
            if let (Change::Replays, Some(records)) = (row.change, &mut way.records) {
                let beyond_count = (*records - (window.end.0 - window.start.0)).max(0);
                *records -= beyond_count;
                group.replayed -= beyond_count;
                *group.replayed_beyond_max.0.get_or_insert(0) += beyond_count;
            }
        }
    }
}

/// Says how many records a replay is meant for, and how many others can repeat. A consumer can read all the
/// way back to its position within one commit interval, before milepost sees any of that.
fn report_bound(session: &Session, group: &str, wanted_count: i64, other_count: i64) {
    let wanted = counted(wanted_count, "record");
    if other_count == 0 {
        return session.note(&format!("{group}: the group goes back for {wanted}"));
    }
    let message = format!(
        "{group}: the group goes back for {wanted}, and up to {other_count} more repeat, because it returns only after its next commit"
    );
    if other_count <= wanted_count {
        return session.note(&message);
    }
    let remedy = "if repeats do harm, copy the records to a retry topic with `milepost consume`";
    session.warn(Remark::manual(Code::RepeatsRecords, message, remedy));
}

/// Plans the move of a group to these offsets, with the leader epochs that the log has there.
fn plan_move(
    cluster: &mut Cluster,
    group: &str,
    targets: BTreeMap<TopicPartition, Committed>,
) -> Result<OffsetPlan, Error> {
    let topics = targets.keys().map(|partition| partition.topic.to_string()).collect();
    let gathered = collect::gather(cluster, &Needs { groups: &[group], topics, time: None })?;
    gather::check_writable(gathered.group(group))?;
    let facts = gather::reset(&gathered, gathered.group(group), targets.keys().cloned().collect());
    Ok(reset::plan(&facts, &Destination::Given(targets, EpochSource::Log), Metadata::Cleared))
}

impl Steps for Replay {
    fn document(&self, report: &Report) -> Document {
        let mut document = self.rewind.document(report);
        if let (Selected::Window { .. }, Document::Offsets(change)) = (&self.selected, &mut document) {
            self.show_window(change);
        }
        document
    }

    /// Returns the subjects of the rewind. They count as incomplete if a later move has failed.
    fn subjects(&self) -> Vec<Subject> {
        let mut subjects = self.rewind.subjects();
        if matches!(self.end, Some(Err(_))) {
            for subject in &mut subjects {
                subject.state = State::Incomplete;
            }
        }
        subjects
    }

    fn clusters(&self) -> Vec<ClusterName> {
        self.rewind.clusters()
    }

    fn shortfalls(&self) -> Vec<Error> {
        [self.rewind.shortfalls(), self.skipped.missing.clone()].concat()
    }

    fn review(&mut self, intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        self.rewind.review(intent)
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        // A move forward follows if the first skipped range of some partition ends before the group's
        // position.
        let needs_further_move = self.rewind.plans[0].moves.iter().any(|planned| {
            let Some(ranges) = self.skipped.ranges.get(&planned.partition) else { return false };
            self.selected.original(planned).is_some_and(|original| ranges[0].end < original.offset)
        });
        self.rewind.allow_live(if needs_further_move { unwatched(live) } else { live })
    }

    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        self.rewind.recheck(is_unattended)
    }

    fn interrupts(&self) -> bool {
        self.rewind.interrupts()
    }

    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        self.rewind.pause(operation)
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        self.rewind.capture(header)
    }

    fn write(&mut self, notify: &mut dyn FnMut(Notice)) {
        self.rewind.write(notify);
    }

    fn share(&mut self, operation: &Operation) -> Result<(), Error> {
        self.rewind.share(operation)
    }

    /// Watches the rewind. If it is complete, this leads the group through the skipped records and back to
    /// its position.
    fn follow(&mut self, operation: &Operation) {
        self.rewind.follow(operation);
        if self.subjects().iter().all(|subject| subject.state == State::Done) {
            let driver =
                ReplayDriver::new(&mut self.rewind, &self.skipped, &self.selected, &self.options, operation);
            self.end = Some(driver.run().map_err(Error::after_write));
        }
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        // The later moves begin only after a complete rewind, so their failure must not be reported as one of
        // the rewind.
        let rewind_state = if self.end.is_some() { State::Done } else { state };
        self.rewind.conclude(rewind_state, report);
        report.errors.append(&mut self.skipped.missing);

        match self.end.take() {
            Some(Ok(note)) => report.notes.push(note),
            Some(Err(error)) => {
                report.notes.push(
                    "the replay has ended early; the group reads on from where it is, so records may repeat"
                        .to_owned(),
                );
                if let Some(undo) = report.unattended_undo() {
                    report.notes.push(format!(
                        "to return to the old position, without the records that are left: {undo}"
                    ));
                }
                report.errors.push(error);
            }
            None => {}
        }
    }
}
