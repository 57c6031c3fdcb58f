//! The steps of a replay: a live rewind to the skipped records, and a live move forward wherever the group has committed them.
//!
//! Each move is an operation of its own. If the command ends early, the group reads on from where it is, and loses nothing.

mod journey;
mod route;

use std::collections::BTreeMap;
use std::time::Duration;

use milepost_client::groups::Committed;
use milepost_client::{Cluster, TopicPartition};
use milepost_history::EventId;
use milepost_kafka_admin::plan::reset::{self, Destination, Metadata};
use milepost_kafka_admin::plan::{EpochSource, OffsetPlan};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{counted, gather, shown_name};

use super::groups::GroupChange;
use super::request::{Live, Options};
use super::steps::{Capture, Document, Notice, Report, Steps};
use crate::documents::plan::ClusterName;
use crate::log::{Operation, State, Subject};
use crate::pipeline::resolve_group;
use crate::recorded::skipped::{self, Query, Skipped};
use crate::session::Session;
use crate::{Code, Error, Remark};
use journey::Journey;

/// While a move is watched, the group would read past the skipped records.
fn unwatched(live: Live) -> Live {
    Live { watch: Some(Duration::ZERO), ..live }
}

pub(super) struct Replay {
    rewind: GroupChange,
    options: Options,
    skipped: Skipped,
    /// What to say at the end.
    end: Option<Result<String, Error>>,
}

impl Replay {
    pub(super) fn plan(
        session: &Session,
        name: &str,
        event: Option<EventId>,
        without_bad_record: bool,
        options: &Options,
    ) -> Result<Self, Error> {
        let (session, group) = &resolve_group(session, name)?;
        let mut cluster = session.connect()?;
        let skipped = skipped::find(
            session,
            &mut cluster,
            &Query { group, event, topics: &options.topics, with_later: true, without_bad_record },
        )?;
        if skipped.ranges.is_empty() {
            session.fail(skipped.missing.clone())?;
        }
        if !skipped.is_current {
            return Err(Error::Failed("a replay needs a current history, to see whether others move the group; start `milepost record`, or wait until the history has caught up".to_owned()));
        }
        let at = |offset| Committed { offset, leader_epoch: None, metadata: String::new() };
        let starts = skipped.ranges.iter().map(|(one, ranges)| (one.clone(), at(ranges[0].start)));
        let plan = plan_move(&mut cluster, group, starts.collect())?;
        let group = shown_name(group);
        if let Some(one) =
            plan.moves.iter().find(|one| one.old.as_ref().is_none_or(|old| old.offset <= one.new.offset))
        {
            return Err(Error::Failed(format!(
                "{group} {}: the group has no offset after the skipped records; use `milepost group undo` or `milepost consume --skipped`",
                one.partition
            )));
        }
        let count: i64 = skipped.ranges.values().flatten().map(|range| range.end.0 - range.start.0).sum();
        session.note(&format!(
            "{group}: the group goes back, and returns to its position once it has committed the {}; what it reads beyond them until then repeats",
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
            rewind: GroupChange::new(session, cluster, vec![plan])?,
            options: options.clone(),
            skipped,
            end: None,
        })
    }
}

fn plan_move(
    cluster: &mut Cluster,
    group: &str,
    targets: BTreeMap<TopicPartition, Committed>,
) -> Result<OffsetPlan, Error> {
    let group = gather::group_to_write(cluster, group)??;
    let facts = gather::reset(cluster, &group, targets.keys().cloned().collect())?;
    Ok(reset::plan(&facts, &Destination::Given(targets, EpochSource::Log), Metadata::Cleared))
}

impl Steps for Replay {
    fn document(&self, report: &Report) -> Document {
        self.rewind.document(report)
    }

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

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        let mut moves = self.rewind.plans[0].moves.iter();
        let returns = moves.any(|one| {
            one.old.as_ref().is_some_and(|old| self.skipped.ranges[&one.partition][0].end < old.offset)
        });
        self.rewind.allow_live(if returns { unwatched(live) } else { live })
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

    fn follow(&mut self, operation: &Operation) {
        self.rewind.follow(operation);
        if self.subjects().iter().all(|subject| subject.state == State::Done) {
            self.end = Some(Journey::new(&mut self.rewind, &self.skipped, &self.options, operation).run());
        }
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        // A replay goes on only after a complete rewind.
        self.rewind.conclude(if self.end.is_some() { State::Done } else { state }, report);
        report.errors.append(&mut self.skipped.missing);
        match self.end.take() {
            Some(Ok(note)) => report.notes.push(note),
            Some(Err(error)) => {
                report.notes.push(
                    "the replay has ended early; the group reads on from where it is, so records may repeat"
                        .to_owned(),
                );
                report.notes.extend(report.undo.iter().map(|undo| {
                    format!(
                        "to return to the old position, without the skipped records that are left: {undo}"
                    )
                }));
                report.errors.push(error);
            }
            None => {}
        }
    }
}
