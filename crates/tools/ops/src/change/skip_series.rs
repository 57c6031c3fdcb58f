//! The steps of a skip of several records: it waits until the group is at each of them, and moves it by one.
//!
//! Take a group at 8, and the bad records 10 and 13. Once the group has committed 10, it moves to 11. The
//! consumer then processes 11 and 12, and once it has committed 13, it moves to 14. A move passes no
//! other committed record, so a command that ends early has lost none, and can be run again.
//!
//! The plan is reviewed and shown as one move from 8 to 14, which skips two records. After the approval it
//! becomes the first real move, and [`FurtherMoves`] makes the others.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Instant;

use milepost_client::groups::describe_one;
use milepost_client::{TopicPartition, record_counts};
use milepost_kafka_admin::collect::{self, Needs};
use milepost_kafka_admin::plan::OffsetPlan;
use milepost_kafka_admin::plan::reset::{self, Destination, Facts, Metadata};
use milepost_kafka_admin::snapshot::Header;
use milepost_kafka_admin::{completion, counted, few, gather, shown_name};
use milepost_model::Offset;
use milepost_model::words::format_duration;
use milepost_positions::{Measure, Unit};

use super::further_moves::{FurtherMoves, Turn, unwatched};
use super::groups::GroupChange;
use super::live::{ASSIGNMENT_TIMEOUT, COMMIT_TIMEOUT, POLL_INTERVAL, committed};
use super::passed::{self, BadRecord};
use super::request::{Live, Options};
use super::steps::{Capture, Document, Intent, Notice, Report, Steps};
use super::verdict::Judged;
use crate::documents::offset_change::{Partition, Written};
use crate::documents::plan::ClusterName;
use crate::documents::{OldAndNew, Optional};
use crate::log::{Operation, State, Subject};
use crate::{Error, Remark};

/// Plans the move of a group to the offset after a bad record.
pub(super) fn plan_skip(facts: &Facts, target: Offset) -> OffsetPlan {
    let mut plan = reset::plan(facts, &Destination::At(target), Metadata::Cleared);
    // A running group may pass the bad record by itself before the write, and must not be moved back then.
    plan.is_forward_only = true;
    // The records that the consumer has finished beyond the bad one should not repeat.
    plan.keeps_finished = true;
    plan
}

/// Names the first few of some offsets.
pub(super) fn few_offsets(offsets: &[Offset]) -> String {
    let numbers: Vec<String> = offsets.iter().map(ToString::to_string).collect();
    let noun = if offsets.len() == 1 { "offset" } else { "offsets" };
    format!("{noun} {}", few(numbers.iter().map(String::as_str)))
}

pub(super) struct SkipSeries {
    first: GroupChange,
    options: Options,
    group: String,
    partition: TopicPartition,
    log_start: Offset,
    /// The records that the group has still to be moved past, in order.
    ahead: VecDeque<BadRecord>,
    /// The records that it was moved past, or may have been.
    skipped: Vec<BadRecord>,
    /// The named offsets that the group has passed without a skip.
    not_skipped: Vec<Offset>,
    /// The file with the skipped records.
    file: Option<PathBuf>,
    /// The result of the last move after the first one.
    last_result: Option<Partition>,
    /// Whether a commit has taken the group back to the record of the last move.
    is_overwritten: bool,
    /// What has ended the series early.
    failure: Option<Error>,
}

impl SkipSeries {
    /// `whole` is the move past the last record of `ahead`, in one partition.
    pub(super) fn new(
        whole: GroupChange,
        options: &Options,
        ahead: Vec<BadRecord>,
        not_skipped: Vec<Offset>,
    ) -> Self {
        let plan = &whole.plans[0];
        let planned = &plan.moves[0];
        Self {
            options: options.clone(),
            group: plan.group.clone(),
            partition: planned.partition.clone(),
            log_start: planned.log.map_or(Offset::ZERO, |log| log.start.offset),
            ahead: ahead.into(),
            skipped: Vec::new(),
            not_skipped,
            file: None,
            last_result: None,
            is_overwritten: false,
            failure: None,
            first: whole,
        }
    }

    fn place(&self) -> String {
        format!("{} {}", shown_name(&self.group), self.partition)
    }

    /// Waits until the group is at the first record that is still ahead of it, and plans its skip. Returns
    /// `None` if the group has passed all of them by itself.
    fn plan_next(&mut self) -> Result<Option<OffsetPlan>, Error> {
        while let Some(bad) = self.ahead.front().map(|record| record.offset) {
            let reached = self.wait_for(bad)?;
            let needs = Needs {
                groups: &[&self.group],
                topics: [self.partition.topic.to_string()].into(),
                time: None,
            };
            let gathered = collect::gather(&mut self.first.cluster, &needs)?;
            let facts =
                gather::reset(&gathered, gathered.group(&self.group), [self.partition.clone()].into());
            let position = facts.committed.get(&self.partition).map(|committed| committed.offset);
            if position.is_some_and(|position| position > bad) {
                self.ahead.pop_front();
                self.not_skipped.push(bad);
                continue;
            }

            let mut plan = plan_skip(&facts, bad.plus(1));
            if let Some(left_out) = plan.left_out.pop() {
                return Err(left_out.why.into());
            }
            // From an earlier offset, the move would pass good records.
            let has_gone_back = reached.is_some_and(|reached| position.is_none_or(|now| now < reached));
            if !has_gone_back {
                return Ok(Some(plan));
            }
        }
        Ok(None)
    }

    /// Waits until no record lies between the group's committed offset and `bad`, and returns that offset.
    fn wait_for(&mut self, bad: Offset) -> Result<Option<Offset>, Error> {
        let limit = self.options.live.and_then(|live| live.watch).unwrap_or(COMMIT_TIMEOUT);
        let clock = self.first.session.clock.clone();
        let begun = clock.instant();
        let mut assigned_at: Option<Instant> = None;
        let mut checked_from = None;
        loop {
            // The time is taken before the look, so that the last look covers the whole limit.
            let is_time_over = assigned_at.is_some_and(|time| clock.since(time) >= limit);
            let offsets = committed(&mut self.first.cluster, &self.group)?;
            let position = offsets.get(&self.partition).map(|committed| committed.offset);
            let from = position.unwrap_or(self.log_start).max(self.log_start);
            if from >= bad {
                return Ok(position);
            }
            // Most consumers commit the offset after their last record, so they stand before any markers,
            // aborted records and compacted offsets that follow it.
            if checked_from != Some(from) {
                let between = [(self.partition.clone(), from..bad)];
                if record_counts::in_ranges(&mut self.first.cluster, &between, 0)? == [Some(0)] {
                    return Ok(position);
                }
                checked_from = Some(from);
            }

            if is_time_over && let Some(last) = self.skipped.last().filter(|last| from <= last.offset) {
                self.is_overwritten = true;
                return Err(Error::Failed(format!(
                    "{}: the skip of offset {} was overwritten, and the group is at {from}; run the command again",
                    self.place(),
                    last.offset
                )));
            }
            if is_time_over {
                let at = position.map_or("has no offset".to_owned(), |offset| format!("is at {offset}"));
                return Err(Error::Failed(format!(
                    "{}: the group {at}, and has not reached offset {bad} within {}; check its consumer, and run the \
                     command again; if it commits only whole batches, name one offset, which skips the records before it too",
                    self.place(),
                    format_duration(limit)
                )));
            }
            if assigned_at.is_none() && (self.has_rebalanced()? || clock.since(begun) >= ASSIGNMENT_TIMEOUT) {
                assigned_at = Some(clock.instant());
            }
            self.first.cluster.pause(POLL_INTERVAL)?;
        }
    }

    /// Whether a consumer has the partition, or the group has no members that could take it.
    fn has_rebalanced(&mut self) -> Result<bool, Error> {
        let description = describe_one(&mut self.first.cluster, &self.group)?;
        if description.members.is_empty() {
            let group = shown_name(&self.group);
            self.first.session.status(&format!("{group}: the group has no members; start its consumers"));
            return Ok(true);
        }
        Ok(description.consumers().any(|member| member.assigned.contains(&self.partition)))
    }

    /// Saves the next record together with the earlier ones. That comes before its move, in case this program
    /// is killed.
    fn take_next(&mut self, first: &Operation) -> Result<(), Error> {
        let records = self.skipped.iter().chain(self.ahead.front());
        self.file = Some(passed::save_series(&self.first.session, first, records)?);
        self.skipped.extend(self.ahead.pop_front());
        Ok(())
    }

    /// Takes a record out of the file again, because its move was not written.
    fn put_back(&mut self, first: &Operation) -> Result<(), Error> {
        if let Some(record) = self.skipped.pop() {
            self.ahead.push_front(record);
        }
        passed::save_series(&self.first.session, first, self.skipped.iter()).map(drop)
    }

    fn skip_the_others(&mut self, first: &Operation) -> Result<(), Error> {
        let further = FurtherMoves::after(first, &self.first.session, &self.options);
        while let (Some(last), Some(next)) = (self.skipped.last(), self.ahead.front()) {
            let status = format!("{}: skipped {}; next is {}", self.place(), last.offset, next.offset);
            self.first.session.status(&status);
            let Some(plan) = self.plan_next()? else { break };

            self.take_next(first)?;
            let turn = if self.ahead.is_empty() { Turn::Last } else { Turn::Earlier };
            let mut outcome = match further.apply(&self.first.cluster, plan, turn) {
                Ok(outcome) => outcome,
                Err(error) => {
                    self.put_back(first)?;
                    return Err(error);
                }
            };

            if outcome.state == State::Unchanged || outcome.subjects.is_empty() {
                // The cluster has refused the move, or the group has passed the record during the pause.
                self.put_back(first)?;
            } else {
                self.last_result = self.row_in(&mut outcome.document.change).cloned();
            }
            self.first.session.fail(outcome.report.errors)?;
        }
        Ok(())
    }

    fn row_in<'a>(&self, document: &'a mut Document) -> Option<&'a mut Partition> {
        let Document::Offsets(change) = document else { return None };
        change.groups.first_mut()?.partitions.iter_mut().find(|row| row.is_for(&self.partition))
    }
}

impl Steps for SkipSeries {
    /// Shows all moves as one, which passes only the named records.
    fn document(&self, report: &Report) -> Document {
        let mut document = self.first.document(report);
        let Some(row) = self.row_in(&mut document) else { return document };
        let offsets: Vec<i64> = match row.result {
            None => self.ahead.iter().map(|record| record.offset.0).collect(),
            Some(_) => self.skipped.iter().map(|record| record.offset.0).collect(),
        };
        let count = i64::try_from(offsets.len()).unwrap_or(i64::MAX);
        let first = row.clone();

        if let Some(last) = &self.last_result {
            *row = last.clone();
            let OldAndNew { old_offset, old_leader_epoch, old_metadata, .. } = first.offsets;
            row.offsets = OldAndNew { old_offset, old_leader_epoch, old_metadata, ..last.offsets.clone() };
        }
        if let Some(way) = &mut row.way {
            way.records = Some(count);
            way.from_time_ms = None;
            way.to_time_ms = None;
        }
        row.skipped_offsets = Optional(Some(offsets));
        if self.is_overwritten {
            row.result = Some(Written::Failed);
        }

        if let Document::Offsets(change) = &mut document {
            let counted_before = first.way.and_then(|way| way.records).unwrap_or(0);
            change.groups[0].skipped += count - counted_before;
        }
        document
    }

    fn subjects(&self) -> Vec<Subject> {
        self.first.subjects()
    }

    fn clusters(&self) -> Vec<ClusterName> {
        self.first.clusters()
    }

    fn refusals(&self) -> Vec<Remark> {
        self.first.refusals()
    }

    fn shortfalls(&self) -> Vec<Error> {
        if self.not_skipped.is_empty() {
            return Vec::new();
        }
        let offsets = few_offsets(&self.not_skipped);
        vec![Error::Failed(format!("{}: the group has passed {offsets} without this skip", self.place()))]
    }

    fn review(&mut self, intent: &Intent<'_>) -> Result<Vec<Judged>, Error> {
        let mut moves = self.first.review(intent)?;
        // The group reads the records between the named ones.
        for judged in &mut moves {
            judged.amount = Some(Measure::exact(self.ahead.len() as u64, Unit::Offsets));
        }
        Ok(moves)
    }

    fn allow_live(&mut self, live: Live) -> Result<(), Error> {
        self.first.allow_live(if self.ahead.len() > 1 { unwatched(live) } else { live })
    }

    /// Waits for the group, and turns the plan into the first move.
    fn recheck(&mut self, is_unattended: bool) -> Result<(), Error> {
        self.first.cluster.stop_reusing_metadata();
        let Some(mut plan) = self.plan_next()? else { return self.first.session.fail(self.shortfalls()) };

        // The reviewed plan stays, because it has the group's retention, and the offsets that it lacks.
        completion::complete(&mut self.first.cluster, &mut [&mut plan])?;
        for planned in &mut self.first.plans[0].moves {
            if planned.partition == self.partition {
                planned.clone_from(&plan.moves[0]);
            }
        }
        self.first.recheck(is_unattended)
    }

    fn interrupts(&self) -> bool {
        self.first.interrupts()
    }

    fn pause(&mut self, operation: &Operation) -> Result<(), Error> {
        self.first.pause(operation)?;
        if self.first.is_noop() { Ok(()) } else { self.take_next(operation) }
    }

    fn capture(&mut self, header: Header) -> Result<Option<Capture>, Error> {
        self.first.capture(header)
    }

    fn write(&mut self, notify: &mut dyn FnMut(Notice)) {
        self.first.write(notify);
    }

    fn share(&mut self, operation: &Operation) -> Result<(), Error> {
        self.first.share(operation)
    }

    fn follow(&mut self, operation: &Operation) {
        self.first.follow(operation);
        if self.first.state() == State::Done {
            self.failure = self.skip_the_others(operation).err().map(Error::after_write);
        } else if self.first.state() == State::Unchanged {
            self.failure = self.put_back(operation).err();
        }
    }

    fn conclude(&mut self, state: State, report: &mut Report) {
        self.first.conclude(state, report);
        if let Some(file) = self.file.take()
            && !self.skipped.is_empty()
        {
            report.notes.push(format!(
                "saved {} in {}",
                counted(self.skipped.len(), "record"),
                file.display()
            ));
            report.records = Some(file);
        }

        report.errors.extend(self.shortfalls());
        let left: Vec<Offset> = self.ahead.iter().map(|record| record.offset).collect();
        if !left.is_empty() {
            let message = format!("{}: not skipped: {}", self.place(), few_offsets(&left));
            report.errors.push(Error::Failed(message));
        }
        report.errors.extend(self.failure.take());
    }
}
