//! The steps of a replay: a live rewind to the skipped records, and a live move forward wherever the group
//! has committed them.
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
use std::time::Duration;

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_history::EventId;
use milepost_kafka_admin::collect::{self, Gathered, Needs};
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, OffsetPlan};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{counted, gather, shown_name};

use super::groups::GroupChange;
use super::request::{Live, Options};
use super::steps::{Capture, Document, Intent, Notice, Report, Steps};
use crate::documents::plan::ClusterName;
use crate::log::{Operation, State, Subject};
use crate::pipeline::check_groups;
use crate::recorded::skipped::{self, Query, Skipped};
use crate::session::Session;
use crate::{Code, Error, Remark};
use driver::ReplayDriver;

/// Turns off the watch after a move that another one follows. During a watch, the group would read on past
/// the skipped records.
fn unwatched(live: Live) -> Live {
    Live { watch: Some(Duration::ZERO), ..live }
}

pub(super) struct Replay {
    rewind: GroupChange,
    options: Options,
    skipped: Skipped,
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
        if !skipped.is_current && !skipped.lacks_log {
            return Err(Error::Failed(
                "a replay needs a current history, to see whether others move the group; \
                 start `milepost record`, or wait until the history has caught up"
                    .to_owned(),
            ));
        }

        let at = |offset| Committed { offset, leader_epoch: None, metadata: String::new() };
        let starts =
            skipped.ranges.iter().map(|(partition, ranges)| (partition.clone(), at(ranges[0].start)));
        let plan = plan_move(&mut cluster, group, starts.collect())?;
        let group = shown_name(group);
        for planned in &plan.moves {
            let is_rewind = planned.old.as_ref().is_some_and(|old| old.offset > planned.new.offset);
            if !is_rewind {
                return Err(Error::Failed(format!(
                    "{group} {}: the group has no offset after the skipped records; use `milepost group undo` or `milepost consume --skipped`",
                    planned.partition
                )));
            }
        }

        let count: i64 = skipped.ranges.values().flatten().map(|range| range.end.0 - range.start.0).sum();
        session.note(&format!(
            "{group}: the group goes back for {}, and then returns; records after them may repeat",
            counted(count, "skipped offset")
        ));
        session.warn(Remark::manual(
            Code::OutOfOrder,
            "old records then come after newer ones with the same key",
            "if the consumer keeps the last value of each key, use `milepost group undo` instead",
        ));
        if without_bad_record {
            session.warn(Remark::manual(
                Code::BadRecord,
                "a consumer reads on until it has committed, so it may still reach the bad record and fail there",
                "`milepost consume --skipped GROUP --without-bad-record` gets the records without that risk",
            ));
        }
        Ok(Self {
            rewind: GroupChange::new(session, cluster, Gathered::default(), vec![plan])?,
            options: options.clone(),
            skipped,
            end: None,
        })
    }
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
        self.rewind.document(report)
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

    fn review(&mut self, intent: &Intent<'_>) -> Result<(), Error> {
        self.rewind.review(intent)
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        // A move forward follows if the first skipped range of some partition ends before the group's
        // position.
        let needs_further_move = self.rewind.plans[0].moves.iter().any(|planned| {
            let Some(old) = &planned.old else { return false };
            self.skipped.ranges[&planned.partition][0].end < old.offset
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
            let driver = ReplayDriver::new(&mut self.rewind, &self.skipped, &self.options, operation);
            self.end = Some(driver.run());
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
                if let Some(undo) = &report.undo {
                    report.notes.push(format!(
                        "to return to the old position, without the skipped records that are left: {undo}"
                    ));
                }
                report.errors.push(error);
            }
            None => {}
        }
    }
}
