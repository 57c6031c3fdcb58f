//! Running the cleaner: which log is next, one bounded step at a time, and the replacement of segments after
//! a checkpoint.
//!
//! Segments are never replaced while a reader has pinned the log. No pass begins on a full disk.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use milepost_engine::{Space, Task, TaskRecord, TaskReport};
use milepost_model::{Budget, Instant, Now, Offset, SteadyTime, Sweep, TopicPartition};

use super::LogSet;
use super::removal::Removal;
use crate::cleaner::{
    Candidate, CleaningJob, Effort, IdlePart, Pass, PassError, PassProgress, SpentMaps, candidate,
    is_early_due, sealed_share_is_enough,
};
use crate::error::ReadError;
use crate::partition::PartitionLog;
use crate::planted_bug::PlantedBug;
use crate::replacement::{Replacement, ReplacementStage};
use crate::settings::{CLEANING_PACE, CleanupPolicy, LogKind, MAX_CLEANING_STEP_BYTES};

/// A step does up to this much of the work that growth has caused. A large round causes more, which is spread
/// over about [`CATCH_UP_STEPS`] steps.
const USUAL_STEP_BYTES: usize = 512 << 10;
const CATCH_UP_STEPS: usize = 32;
/// With more work than this left, the cleaner is behind. The largest round causes half as much.
const OWED_BYTES_MAX: usize = 64 << 20;
/// New segments exist beside the old ones until a checkpoint names them. No further pass begins while they
/// are this many times as large as the journal between two checkpoints.
pub(super) const WRITTEN_CHECKPOINTS_MAX: u64 = 2;

/// The state of the cleaner.
#[derive(Default)]
pub(super) struct Cleaning {
    pass: Option<Pass>,
    /// A pass over a user's log that is interrupted by one over an internal log.
    paused: Option<Pass>,
    /// Logs whose pass has written everything. The next pass does not wait for their checkpoint, so many
    /// passes share one.
    written: BTreeSet<TopicPartition>,
    /// The written logs whose new segments have replaced the old ones since the last step.
    swapped: Vec<TopicPartition>,
    /// Internal logs that have grown too large, and logs of which a cleaning was requested.
    early: VecDeque<TopicPartition>,
    /// The bytes that the cleaner has to process to keep pace with the growth of compacted logs.
    owed_bytes: usize,
    /// The last step left more than [`OWED_BYTES_MAX`], and the next one could continue at once.
    is_behind: bool,
    spent: SpentMaps,
    /// The partitions with segments that wait for a checkpoint, or for readers.
    replacing: BTreeSet<usize>,
    /// The idle parts of internal logs, between their passes.
    idle: BTreeMap<TopicPartition, IdlePart>,
    /// The search through all logs for the next pass.
    search: Sweep<usize>,
    /// The due log with the largest dirty share that the search has found so far.
    dirtiest: Option<(TopicPartition, f64)>,
    /// When the early ones are retried after a full disk.
    next_early: Instant,
    /// The logs that the cleaner cannot read.
    unreadable: BTreeSet<TopicPartition>,
    record: TaskRecord,
}

impl Cleaning {
    pub(super) fn new(now: Now) -> Self {
        let mut cleaning = Self::default();
        cleaning.look_again(now);
        cleaning
    }

    /// Searches all logs again from the next step on, because another pass may be due.
    pub(super) fn look_again(&mut self, now: Now) {
        self.search.schedule(now.monotonic, 0);
    }

    /// The slots of the partitions with segments that wait for a checkpoint, or for readers.
    pub(super) fn replacing(&self) -> Vec<usize> {
        self.replacing.iter().copied().collect()
    }

    pub(super) fn report(&self) -> TaskReport {
        let backlog = self.pass.iter().chain(&self.paused).count() + self.unreadable.len();
        self.record.report(Task::Compaction, backlog as u64)
    }

    /// Progress in one log must not hide that another one cannot be read.
    fn note_step(&mut self, step: &Result<PassProgress, PassError>) {
        let has_advanced = matches!(step, Ok(PassProgress::More | PassProgress::Offered { .. }));
        if has_advanced && self.unreadable.is_empty() {
            self.record.note_success();
        }
    }

    /// A partition is gone.
    pub(super) fn forget(&mut self, slot: usize) {
        self.replacing.remove(&slot);
    }
}

impl LogSet {
    /// As [`LogSet::clean_briefly`], for an owner without other threads: this call also runs the job, however
    /// long that takes.
    pub fn clean(&mut self, now: Now, budget_bytes: usize) -> bool {
        let goes_on = self.clean_briefly(now, budget_bytes);
        let Some(mut job) = self.take_cleaning_job() else { return goes_on };
        job.run();
        self.finish_cleaning_job(job);
        true
    }

    /// Processes about `budget_bytes` of the log that is being cleaned, more while compacted logs grow
    /// quickly, but for at most about 2 ms. A batch that takes longer is left to a job
    /// ([`LogSet::take_cleaning_job`]). Returns whether another call would make progress at once. Otherwise
    /// call it again after a poll or a job. Requests that wait should go first.
    pub fn clean_briefly(&mut self, now: Now, budget_bytes: usize) -> bool {
        let goes_on = self.continue_cleaning(now, budget_bytes);
        let cleaning = &mut self.upkeep.cleaning;
        cleaning.is_behind = goes_on && cleaning.owed_bytes > OWED_BYTES_MAX;
        cleaning.spent.free_some() || goes_on
    }

    /// Whether compacted logs have grown faster than the steps of the cleaner could follow. Then it needs
    /// more steps for each round.
    #[must_use]
    pub fn is_cleaning_behind(&self) -> bool {
        self.upkeep.cleaning.is_behind
    }

    /// A job that a pass waits for. Call [`CleaningJob::run`] on any thread, and then
    /// [`LogSet::finish_cleaning_job`]. A log whose job is dropped instead is not cleaned until the next
    /// start.
    #[must_use]
    pub fn take_cleaning_job(&mut self) -> Option<CleaningJob> {
        let Cleaning { pass, paused, .. } = &mut self.upkeep.cleaning;
        pass.iter_mut().chain(paused).find_map(Pass::take_job)
    }

    /// Lets the pass continue that waits for this job. Ignores the job if that pass has ended meanwhile, or
    /// belongs to other logs.
    pub fn finish_cleaning_job(&mut self, job: CleaningJob) {
        let Cleaning { pass, paused, spent, .. } = &mut self.upkeep.cleaning;
        Pass::finish_job(pass.iter_mut().chain(paused), job, spent);
    }

    fn continue_cleaning(&mut self, now: Now, budget_bytes: usize) -> bool {
        if self.ended.is_some() || self.upkeep.checkpointing.is_stopping() {
            self.give_up_pass();
            return false;
        }
        if self.upkeep.cleaning.pass.is_some() && self.rounds.is_held_back() {
            // More writes of the cleaner would keep the rounds waiting. The journal's waker reports the end.
            return false;
        }
        for id in std::mem::take(&mut self.upkeep.cleaning.swapped) {
            self.finish_pass(id, now);
        }
        let time = self.wall_clock(now).settled();
        let may_begin = self.rounds.space == Space::Ready && self.upkeep.leftovers.is_none();
        if may_begin {
            self.choose_pass(now, time);
        } else {
            // A running pass continues on a full disk, because it delays the removal of segments.
            self.resume();
        }
        let owed_bytes = std::mem::take(&mut self.upkeep.cleaning.owed_bytes);
        let Some(mut pass) = self.upkeep.cleaning.pass.take() else {
            return may_begin && self.upkeep.cleaning.search.is_under_way();
        };
        let id = pass.id();
        let kind = self.log(id).map_or(LogKind::User, PartitionLog::kind);
        let mut effort = Effort::for_step(budget_bytes.max(paced_bytes(owed_bytes)), kind);
        let step = match self.online(id) {
            // The topic is no longer compacted. Segments that already wait for a checkpoint still replace the
            // old ones.
            Ok((partition, _)) if !partition.config().cleanup.compacts() => Ok(PassProgress::Finished),
            Ok((partition, store)) => pass.step(partition, store, time, &mut effort),
            Err(gone) => Err(gone.into()),
        };
        let step = match step {
            Err(PassError::Read(error)) => self.after_read(id, Err(error)).map_err(PassError::Read),
            other => {
                self.note_open_sealed(id);
                other
            }
        };
        self.upkeep.cleaning.note_step(&step);
        match step {
            // The next call after the download or the job continues.
            Err(PassError::Read(ReadError::NotLocal)) | Ok(PassProgress::AwaitingJob) => {
                self.upkeep.cleaning.pass = Some(pass);
                false
            }
            Ok(PassProgress::More) => {
                self.upkeep.cleaning.owed_bytes = owed_bytes.saturating_sub(effort.read_bytes());
                self.upkeep.cleaning.pass = Some(pass);
                true
            }
            Ok(PassProgress::Offered { replaced_bytes }) => {
                self.upkeep.cleaning.replacing.extend(self.partitions.slot(id));
                self.upkeep.cleaning.idle.extend(pass.take_idle_part().map(|idle| (id, idle)));
                // Somebody waits for a requested cleaning.
                let is_requested = self.log(id).is_some_and(PartitionLog::is_cleaning_wanted);
                let replaced_bytes = if is_requested { u64::MAX } else { replaced_bytes };
                self.upkeep.checkpointing.want_for_replacement(replaced_bytes);
                self.swap_too_early(id);
                self.leave_written(pass, now)
            }
            Ok(PassProgress::Publishing) => self.leave_written(pass, now),
            Ok(PassProgress::Finished) => {
                self.discard(pass);
                self.finish_pass(id, now);
                self.resume()
            }
            Err(error) => {
                self.discard(pass);
                self.pass_failed(id, &error, now);
                self.resume()
            }
        }
    }

    fn discard(&mut self, pass: Pass) {
        pass.discard(self.store.as_mut(), &mut self.upkeep.cleaning.spent);
    }

    /// Decides what follows while the new segments of a pass wait for a checkpoint. Returns whether the
    /// cleaner can go on at once.
    fn leave_written(&mut self, mut pass: Pass, now: Now) -> bool {
        let partition = self.log(pass.id()).expect("the pass has just used its log");
        if pass.is_written() && partition.replacement().is_some() && self.has_room_for_another_pass() {
            self.upkeep.cleaning.written.insert(pass.id());
            self.discard(pass);
            return true;
        }
        let is_deferred = self.replacements_due_at().is_some_and(|due| now.monotonic < due);
        let goes_on = is_deferred && pass.continue_early(partition);
        self.upkeep.cleaning.pass = Some(pass);
        goes_on
    }

    fn has_room_for_another_pass(&self) -> bool {
        let slots = self.upkeep.cleaning.replacing.iter();
        let added = slots.filter_map(|slot| self.partitions.at(*slot).replacement()).flat_map(|it| &it.added);
        let added_bytes: u64 = added.map(|segment| segment.durable().log_bytes).sum();
        added_bytes / WRITTEN_CHECKPOINTS_MAX < self.interval_bytes()
    }

    /// Requests the cleaning of a log up to its current end, whatever its settings are.
    /// [`PartitionLog::is_cleaning_wanted`] and [`PartitionLog::uncleanable`] show the progress. Ignores
    /// unknown partitions and logs that are not compacted.
    pub fn request_cleaning(&mut self, id: TopicPartition, now: Now) {
        let Some(partition) = self.partitions.get_mut(id) else { return };
        if !partition.config().cleanup.compacts() || partition.uncleanable().is_some() {
            return;
        }
        partition.roll_now(now.wall);
        if partition.replacement().is_some() {
            self.upkeep.checkpointing.want_for_replacement(u64::MAX);
        }
        if partition.want_cleaning() {
            self.upkeep.cleaning.early.push_back(id);
        }
    }

    /// Keeps the segments of a log until [`LogSet::unpin`], for a reader that reads the whole log in steps
    /// and must not miss a tombstone between two of them. Ignores unknown partitions.
    pub fn pin(&mut self, id: TopicPartition) {
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.pin();
        }
    }

    /// Lets no further pass clean the records from an offset on, for a follower that must read each of them.
    /// `None` ends that. Ignores unknown partitions.
    pub fn keep_uncleaned(&mut self, id: TopicPartition, from: Option<Offset>) {
        if let Some(partition) = self.partitions.get_mut(id) {
            partition.keep_uncleaned(from);
        }
    }

    /// Ends one [`LogSet::pin`].
    pub fn unpin(&mut self, id: TopicPartition) {
        if let Some(slot) = self.partitions.slot(id) {
            self.partitions.at_mut(slot).unpin();
            self.swap_if_ready(slot);
        }
    }

    /// Notes that a log has grown. An internal one may have to be cleaned early.
    pub(super) fn note_growth(&mut self, slot: usize, grown_bytes: usize) {
        let partition = self.partitions.at(slot);
        if !partition.config().cleanup.compacts() {
            return;
        }
        let pace = self.upkeep.cleaning.pass.as_ref().map_or(CLEANING_PACE, |pass| pass.pace);
        self.upkeep.cleaning.owed_bytes += grown_bytes * pace;
        let is_early = partition.kind() == LogKind::Internal
            && partition.config().cleanup == CleanupPolicy::Compact
            && partition.uncleanable().is_none()
            && is_early_due(partition, self.settings.early_cleaning_bytes);
        if is_early && !self.upkeep.cleaning.early.contains(&partition.id()) {
            self.upkeep.cleaning.early.push_back(partition.id());
        }
    }

    /// Ends the running pass and the interrupted one. Their files are removed, unless a checkpoint may
    /// already name them.
    pub(super) fn give_up_pass(&mut self) {
        for pass in
            [self.upkeep.cleaning.pass.take(), self.upkeep.cleaning.paused.take()].into_iter().flatten()
        {
            self.discard(pass);
        }
    }

    /// Ends the passes over a partition that is being deleted, so that its folder becomes empty.
    pub(super) fn give_up_pass_over(&mut self, id: TopicPartition) {
        let is_over = |pass: &mut Pass| pass.id() == id;
        let cleaning = &mut self.upkeep.cleaning;
        cleaning.idle.remove(&id);
        cleaning.written.remove(&id);
        cleaning.unreadable.remove(&id);
        for pass in [cleaning.pass.take_if(is_over), cleaning.paused.take_if(is_over)].into_iter().flatten() {
            self.discard(pass);
        }
    }

    /// Begins a pass if there is none. A pass over a user's log may take long and is interrupted for logs
    /// that are cleaned early, which would grow too large meanwhile.
    fn choose_pass(&mut self, now: Now, time: Option<SteadyTime>) {
        if !self.resume() {
            self.begin_pass(now, time);
            return;
        }
        let partition = self.upkeep.cleaning.pass.as_ref().and_then(|pass| self.log(pass.id()));
        let is_of_user = partition.is_some_and(|partition| partition.kind() == LogKind::User);
        if is_of_user && self.upkeep.cleaning.paused.is_none() {
            self.upkeep.cleaning.paused = self.upkeep.cleaning.pass.take();
            if !self.begin_early_pass(now, time) {
                self.resume();
            }
        }
    }

    /// Continues the interrupted pass if none is running. Returns whether one is running now.
    fn resume(&mut self) -> bool {
        if self.upkeep.cleaning.pass.is_none() {
            self.upkeep.cleaning.pass = self.upkeep.cleaning.paused.take();
        }
        self.upkeep.cleaning.pass.is_some()
    }

    fn begin_pass(&mut self, now: Now, time: Option<SteadyTime>) {
        let interval_ms = self.settings.cleaner_backoff_ms;
        if self.begin_early_pass(now, time)
            || !self.upkeep.cleaning.search.begin_if_due(now.monotonic, interval_ms)
        {
            return;
        }
        self.look_for_dirtiest(time);
        if self.upkeep.cleaning.search.is_under_way() {
            return;
        }
        let Some((id, _)) = self.upkeep.cleaning.dirtiest.take() else { return };
        self.upkeep.cleaning.look_again(now);
        // The log may have changed since the search found it.
        if let Some(candidate) = self.log(id).and_then(|partition| candidate(partition, time)) {
            self.start(id, candidate, now);
        }
    }

    /// Searches some more logs for the due one with the largest dirty share.
    fn look_for_dirtiest(&mut self, time: Option<SteadyTime>) {
        let partitions = &self.partitions;
        let cleaning = &mut self.upkeep.cleaning;
        let mut budget = Budget::default();
        while let Some(slot) = cleaning.search.next(&mut budget, |last| partitions.next_slot(last.copied())) {
            let partition = partitions.at(slot);
            budget.spend(partition.segments().len());
            let found = candidate(partition, time).filter(|found| found.is_due(partition));
            let Some(Candidate { dirty_ratio, .. }) = found else { continue };
            if cleaning.dirtiest.is_none_or(|(_, known)| dirty_ratio > known) {
                cleaning.dirtiest = Some((partition.id(), dirty_ratio));
            }
        }
    }

    /// Begins a pass over the first of the early logs that can be cleaned now. Returns whether there was one.
    fn begin_early_pass(&mut self, now: Now, time: Option<SteadyTime>) -> bool {
        if now.monotonic < self.upkeep.cleaning.next_early {
            return false;
        }
        for _ in 0..self.upkeep.cleaning.early.len() {
            let Some(id) = self.upkeep.cleaning.early.pop_front() else { break };
            match self.early_candidate(id, now, time) {
                Early::Ready(candidate) => {
                    self.start(id, candidate, now);
                    return true;
                }
                Early::Later => self.upkeep.cleaning.early.push_back(id),
                Early::No => {}
            }
        }
        false
    }

    fn start(&mut self, id: TopicPartition, candidate: Candidate, now: Now) {
        tracing::debug!(partition = %id, segments = candidate.sources.len(), "compacting a log");
        let idle = self.upkeep.cleaning.idle.remove(&id);
        self.upkeep.cleaning.pass = Some(Pass::new(id, candidate, idle, &self.settings, now.monotonic));
    }

    fn early_candidate(&mut self, id: TopicPartition, now: Now, time: Option<SteadyTime>) -> Early {
        let early_cleaning_bytes = self.settings.early_cleaning_bytes;
        if self.upkeep.cleaning.paused.as_ref().is_some_and(|pass| pass.id() == id) {
            return Early::Later;
        }
        let Some(partition) = self.partitions.get_mut(id) else { return Early::No };
        let may_be_cleaned = partition.config().cleanup.compacts()
            && partition.uncleanable().is_none()
            && partition.offline().is_none();
        if !may_be_cleaned {
            partition.end_wanted_cleaning();
            return Early::No;
        }
        if !partition.is_cleaning_wanted() {
            if !is_early_due(partition, early_cleaning_bytes) {
                return Early::No;
            }
            if !sealed_share_is_enough(partition) {
                partition.roll_now(now.wall);
            }
        }
        match candidate(partition, time) {
            Some(candidate) => Early::Ready(candidate),
            // The records are not durable yet, or a reader needs the segments.
            None if partition.must_wait_for_cleaning() => Early::Later,
            None => {
                partition.end_wanted_cleaning();
                Early::No
            }
        }
    }

    fn finish_pass(&mut self, id: TopicPartition, now: Now) {
        self.upkeep.cleaning.look_again(now);
        let Some(slot) = self.partitions.slot(id) else { return };
        let partition = self.partitions.at_mut(slot);
        if let Some(end) = partition.cleaning_wanted() {
            // This pass may have begun before the request, or its map was too small.
            if !partition.is_dirty_below(end) {
                partition.end_wanted_cleaning();
            } else if !self.upkeep.cleaning.early.contains(&id) {
                self.upkeep.cleaning.early.push_back(id);
            }
        }
        self.queue_removal_below_log_start(slot);
        self.note_growth(slot, 0);
    }

    fn pass_failed(&mut self, id: TopicPartition, error: &PassError, now: Now) {
        let backoff_ms = self.settings.cleaner_backoff_ms;
        self.upkeep.cleaning.search.schedule(now.monotonic, backoff_ms);
        let Some(slot) = self.partitions.slot(id) else { return };
        let partition = self.partitions.at_mut(slot);
        self.upkeep.cleaning.record.note_failure(format_args!("{}: {error}", partition.directory()));
        if error.may_pass() {
            tracing::warn!(partition = %id, %error, "log compaction failed, trying again");
            self.upkeep.cleaning.next_early = now.monotonic.plus_ms(backoff_ms);
            if partition.is_cleaning_wanted() && !self.upkeep.cleaning.early.contains(&id) {
                self.upkeep.cleaning.early.push_back(id);
            }
        } else {
            tracing::error!(partition = %id, %error, "cannot compact a log; it stays uncompacted until the next start");
            partition.set_uncleanable(error.to_string());
            self.upkeep.cleaning.unreadable.insert(id);
        }
        self.queue_removal_below_log_start(slot);
    }

    /// Whether the cleaner needs the segments of this partition.
    pub(super) fn is_cleaning(&self, partition: &PartitionLog) -> bool {
        let passes = [&self.upkeep.cleaning.pass, &self.upkeep.cleaning.paused];
        partition.replacement().is_some()
            || passes.into_iter().flatten().any(|pass| pass.id() == partition.id())
    }

    /// The checkpoint that names the replacements is durable.
    pub(super) fn replacements_are_durable(&mut self) {
        for slot in self.upkeep.cleaning.replacing() {
            let partition = self.partitions.at_mut(slot);
            if partition.advance_replacement(ReplacementStage::InCheckpoint, ReplacementStage::Durable) {
                self.swap_if_ready(slot);
            }
        }
        // The checkpoint may have named segments that were written after it began.
        let mut replacing = self.upkeep.cleaning.replacing.iter();
        let is_written = |replacement: &Replacement| replacement.stage == ReplacementStage::Written;
        if !replacing.any(|slot| self.partitions.at(*slot).replacement().is_some_and(is_written)) {
            self.upkeep.checkpointing.replaced_bytes = None;
        }
    }

    /// Replaces segments before a checkpoint names the new ones: the planted bug `SegmentsReplacedEarly`.
    fn swap_too_early(&mut self, id: TopicPartition) {
        if !self.settings.has_bug(PlantedBug::SegmentsReplacedEarly) {
            return;
        }
        if let Some(slot) = self.partitions.slot(id) {
            let partition = self.partitions.at_mut(slot);
            partition.advance_replacement(ReplacementStage::Written, ReplacementStage::Durable);
            self.swap_if_ready(slot);
        }
    }

    /// Replaces the old segments by the new ones if that is possible now, and removes the old files.
    fn swap_if_ready(&mut self, slot: usize) {
        let partition = self.partitions.at_mut(slot);
        if let Some(removed) = partition.replace_segments() {
            self.upkeep.cleaning.replacing.remove(&slot);
            self.upkeep.removals.push(Removal::for_segments(partition, removed.segments));
            let id = partition.id();
            if self.upkeep.cleaning.written.remove(&id) {
                self.upkeep.cleaning.swapped.push(id);
            }
            self.note_dropped(slot, removed.runs);
            self.note_open_sealed(id);
        }
    }
}

enum Early {
    Ready(Candidate),
    Later,
    No,
}

/// The part of the owed work that the next step does.
fn paced_bytes(owed_bytes: usize) -> usize {
    owed_bytes.min((owed_bytes / CATCH_UP_STEPS).clamp(USUAL_STEP_BYTES, MAX_CLEANING_STEP_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logset::testing::{ID, NOW, with_segments};
    use crate::settings::PartitionConfig;
    use crate::visits;

    #[test]
    fn no_step_of_a_pass_visits_each_segment_for_each_other_one() {
        const SEGMENTS: usize = 500;
        let mut set = with_segments(SEGMENTS);
        let config = PartitionConfig { cleanup: CleanupPolicy::Compact, ..PartitionConfig::default() };
        set.configure(ID, LogKind::User, config);
        set.request_cleaning(ID, NOW);
        for _ in 0..10 * SEGMENTS {
            visits::take();
            set.clean(NOW, 16 << 10);
            let visits = visits::take();
            assert!(visits < 20 * SEGMENTS, "{visits} visits");
            set.begin_round(NOW);
            set.poll(NOW);
        }
        assert!(set.log(ID).unwrap().segments().len() <= 2, "the pass has ended");
    }

    #[test]
    fn one_large_round_is_spread_over_steps() {
        assert_eq!([16 << 20, 1 << 30].map(paced_bytes), [512 << 10, 4 << 20]);
    }
}
