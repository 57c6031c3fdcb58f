//! Checkpoints: a document describes every partition as of the last durable round, the files that it names
//! are synced, and the journal up to that round is no longer needed. Later rounds may be in flight all the
//! time.

use std::collections::BTreeSet;

use milepost_engine::{CheckpointState, FileId, RoundNumber, Space, TaskRecord};
use milepost_model::{Instant, Now};

use super::LogSet;
use super::checkpoint_content::CheckpointContent;
use crate::partition::PartitionLog;
use crate::replacement::ReplacementStage;
use crate::segment::SegmentId;
use crate::settings::{CHECKPOINT_RETRY_MS, MAX_OPEN_SEALED_SEGMENTS, MAX_UNSYNCED_SEALED_SEGMENTS};

/// How long a checkpoint that the store wants waits, so that many deletions share it and ordinary rounds have
/// the store in between.
const FOR_STORE_DELAY_MS: u64 = 10_000;
/// The wait while the store is behind its schedule. Work that cannot run beside a checkpoint needs the gap.
const CATCH_UP_DELAY_MS: u64 = 50;
/// The longest time between a failed checkpoint and the next one, each of which describes all state.
const RETRY_MAX_MS: u64 = 16_000;

/// The state of the checkpoints. At most one is being prepared or written.
#[derive(Default)]
pub(super) struct Checkpointing {
    /// The content of the checkpoint that is being prepared.
    pub(super) content: Option<CheckpointContent>,
    /// The checkpoint that the store is writing.
    running: Option<Running>,
    /// The round that the last finished checkpoint covers.
    covered: RoundNumber,
    /// Journal bytes since the last checkpoint was begun.
    pub(super) journal_bytes: u64,
    /// The journal bytes that the current checkpoint covers.
    pub(super) covered_bytes: u64,
    /// The size of the last document.
    pub(super) document_bytes: u64,
    pub(super) all_documents_bytes: u64,
    /// When the last checkpoint ended, or the logs were opened.
    pub(super) ended_at: Instant,
    /// When the last checkpoint began, or the logs were opened.
    pub(super) began_at: Instant,
    /// A checkpoint is requested, however few bytes it covers: after a recovery, or for a clean stop.
    wanted: bool,
    /// Segments of the cleaner wait for a checkpoint, even if no round is uncovered. They replace this many
    /// bytes.
    pub(super) replaced_bytes: Option<u64>,
    /// When the checkpoint begins that the store wants.
    for_store_at: Option<Instant>,
    stopping: bool,
    retry_at: Option<Instant>,
    /// The pause after the last checkpoint; 0 unless it has failed.
    retry_ms: u64,
    pub(super) record: TaskRecord,
}

struct Running {
    covers: RoundNumber,
    /// The segments whose files it syncs, with the slots of their partitions.
    synced: Vec<(usize, SegmentId)>,
}

impl Checkpointing {
    pub(super) fn new(covered: RoundNumber, journal_bytes: u64, document_bytes: u64, now: Instant) -> Self {
        Self { covered, journal_bytes, document_bytes, began_at: now, ended_at: now, ..Self::default() }
    }

    /// Whether a checkpoint is being prepared or written.
    pub(super) fn is_running(&self) -> bool {
        self.content.is_some() || self.running.is_some()
    }

    /// Whether a checkpoint is running, or has failed and waits for its next attempt.
    pub(super) fn is_unfinished(&self) -> bool {
        self.is_running() || self.retry_at.is_some()
    }

    /// Whether the preparation of a checkpoint can go on at once.
    pub(super) fn can_continue(&self) -> bool {
        self.content.as_ref().is_some_and(CheckpointContent::can_continue)
    }

    /// These files are about to be closed and removed.
    pub(super) fn forget_files(&mut self, files: impl Iterator<Item = FileId>) {
        if let Some(content) = &mut self.content {
            for file in files {
                _ = content.files.remove(&file);
            }
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stopping
    }

    /// Further segments of the cleaner wait. They replace this many bytes; `u64::MAX` asks for a checkpoint
    /// at once.
    pub(super) fn want_for_replacement(&mut self, replaced_bytes: u64) {
        self.replaced_bytes = Some(self.replaced_bytes.unwrap_or(0).saturating_add(replaced_bytes));
    }

    /// Shortens the pause after a failure to that after a first one.
    fn end_long_pause(&mut self, now: Instant) {
        self.retry_at = self.retry_at.map(|at| at.min(now.plus_ms(CHECKPOINT_RETRY_MS)));
    }

    pub(super) fn count_journal_bytes(&mut self, bytes: u64) {
        self.journal_bytes += bytes;
    }
}

impl LogSet {
    /// Requests a last checkpoint, which begins when everything accepted is durable. Poll and begin rounds
    /// until [`LogSet::is_cleanly_stopped`]; append nothing more.
    pub fn begin_clean_stop(&mut self, now: Now) {
        if !std::mem::replace(&mut self.upkeep.checkpointing.stopping, true) {
            // A stop has a time limit, which a long pause after failures would use up.
            self.upkeep.checkpointing.end_long_pause(now.monotonic);
        }
        self.end_wait_for_checkpoint(now.monotonic);
        self.checkpoint_if_due(now);
    }

    /// Requests a checkpoint, which the next [`LogSet::poll`] begins if any round is not covered.
    pub fn request_checkpoint(&mut self) {
        self.upkeep.checkpointing.wanted = true;
    }

    /// Whether a checkpoint is running.
    #[must_use]
    pub fn is_checkpointing(&self) -> bool {
        self.upkeep.checkpointing.is_running()
    }

    /// Whether nothing is left to do after [`LogSet::begin_clean_stop`]: the next start will replay nothing.
    #[must_use]
    pub fn is_cleanly_stopped(&self) -> bool {
        let checkpointing = &self.upkeep.checkpointing;
        checkpointing.stopping
            && !self.has_work()
            && !self.rounds.is_in_flight()
            && !self.upkeep.removals.has_work()
            && !checkpointing.is_running()
            && checkpointing.covered >= self.rounds.last_change
            && !self.rounds.journal.is_storing_trim()
    }

    /// Whether a durable round has changed a partition since the last finished checkpoint.
    pub(super) fn has_uncovered_changes(&self) -> bool {
        self.upkeep.checkpointing.covered < self.rounds.last_change
    }

    /// When to begin the checkpoint that the cleaner's segments or the store wait for, or to repeat one that
    /// has failed.
    pub(super) fn next_checkpoint_at(&self) -> Option<Instant> {
        let checkpointing = &self.upkeep.checkpointing;
        if checkpointing.is_running() {
            return None;
        }
        let wanted_at = Instant::earliest(&[
            self.replacements_due_at(),
            checkpointing.for_store_at,
            checkpointing.retry_at,
        ])?;
        Some(wanted_at.max(checkpointing.retry_at.unwrap_or_default()))
    }

    /// Begins a checkpoint if one is due.
    pub(super) fn checkpoint_if_due(&mut self, now: Now) {
        if self.upkeep.checkpointing.is_running() || self.ended.is_some() {
            return;
        }
        if self.upkeep.checkpointing.retry_at.is_some_and(|at| now.monotonic < at) {
            return;
        }
        self.schedule_checkpoint_for_store(now.monotonic);
        let checkpointing = &self.upkeep.checkpointing;
        let due = checkpointing.wanted
            || checkpointing.journal_bytes >= self.interval_bytes()
            || self.rounds.durable.0.saturating_sub(checkpointing.covered.0) >= self.interval_rounds()
            || self.rounds.space == Space::Full
            // The last one also makes the removal of files durable.
            || (checkpointing.stopping
                && !self.has_work()
                && !self.rounds.is_in_flight()
                && !self.upkeep.removals.has_work())
            // Only synced segments are closed, so the open ones above the limit are not synced.
            || self.upkeep.open_sealed.len() > MAX_OPEN_SEALED_SEGMENTS + MAX_UNSYNCED_SEALED_SEGMENTS;
        if (self.has_uncovered_changes() && due)
            || self.next_checkpoint_at().is_some_and(|at| at <= now.monotonic)
        {
            self.upkeep.checkpointing.began_at = now.monotonic;
            self.begin_checkpoint();
        }
    }

    fn schedule_checkpoint_for_store(&mut self, now: Instant) {
        let checkpointing = &mut self.upkeep.checkpointing;
        if checkpointing.for_store_at.is_some() || !self.store.wants_checkpoint() {
            return;
        }
        let must_catch_up = self.store.is_behind_schedule() && !checkpointing.stopping;
        let delay_ms = if must_catch_up { CATCH_UP_DELAY_MS } else { FOR_STORE_DELAY_MS };
        checkpointing.for_store_at = Some(now.plus_ms(delay_ms));
    }

    /// Begins a checkpoint of the last durable round. [`LogSet::collect_content`] collects its content.
    pub(super) fn begin_checkpoint(&mut self) {
        let later_bytes = self.rounds.in_flight_bytes();
        let checkpointing = &mut self.upkeep.checkpointing;
        checkpointing.covered_bytes =
            std::mem::replace(&mut checkpointing.journal_bytes, later_bytes) - later_bytes;
        checkpointing.wanted = false;
        checkpointing.replaced_bytes = None;
        checkpointing.for_store_at = None;
        checkpointing.content = Some(CheckpointContent::new(self.rounds.durable));
    }

    /// The content of the checkpoint is complete: the store writes it.
    pub(super) fn write_checkpoint(&mut self) {
        let checkpointing = &mut self.upkeep.checkpointing;
        let Some(content) = checkpointing.content.take() else { return };
        checkpointing.running = Some(Running { covers: content.covers, synced: content.segments });
        let files: Vec<_> = content.files.into_iter().collect();
        let document = content.document.finish();
        checkpointing.document_bytes = document.len() as u64;
        checkpointing.all_documents_bytes += checkpointing.document_bytes;
        self.store.begin_checkpoint(&files, document);
    }

    /// Checks the running checkpoint. When it is done, its rounds are removed from the journal.
    pub(super) fn poll_checkpoint(&mut self, now: Now) {
        if self.upkeep.checkpointing.running.is_none() {
            return;
        }
        match self.store.poll_checkpoint() {
            CheckpointState::Running => {}
            CheckpointState::Done => self.checkpoint_done(now),
            CheckpointState::Idle => self.checkpoint_failed(now, "the store has no running checkpoint"),
            CheckpointState::Failed(reason) => self.checkpoint_failed(now, &reason),
        }
    }

    fn checkpoint_done(&mut self, now: Now) {
        let checkpointing = &mut self.upkeep.checkpointing;
        let Some(done) = checkpointing.running.take() else { return };
        checkpointing.covered = done.covers;
        checkpointing.covered_bytes = 0;
        checkpointing.ended_at = now.monotonic;
        checkpointing.retry_at = None;
        checkpointing.retry_ms = 0;
        checkpointing.record.note_success();
        self.rounds.journal.trim(done.covers.next());
        self.replacements_are_durable();
        self.close_sealed();
    }

    /// The old checkpoint stays valid and the journal is kept, so nothing is lost. The checkpoint is repeated
    /// later. If the store is poisoned, its next write fails and poisons the log.
    fn checkpoint_failed(&mut self, now: Now, reason: &str) {
        tracing::warn!(%reason, "a checkpoint failed, trying again");
        let checkpointing = &mut self.upkeep.checkpointing;
        let Some(failed) = checkpointing.running.take() else { return };
        checkpointing.journal_bytes += std::mem::take(&mut checkpointing.covered_bytes);
        checkpointing.record.note_failure(reason);
        checkpointing.wanted = true;
        // On a full disk, only a checkpoint frees the journal, so the pause stays short.
        let is_urgent = checkpointing.stopping || self.rounds.space == Space::Full;
        let longest_ms = if is_urgent { CHECKPOINT_RETRY_MS } else { RETRY_MAX_MS };
        checkpointing.retry_ms = (2 * checkpointing.retry_ms).clamp(CHECKPOINT_RETRY_MS, longest_ms);
        checkpointing.retry_at = Some(now.monotonic.plus_ms(checkpointing.retry_ms));
        for slot in self.upkeep.cleaning.replacing() {
            // The old segments are still the valid ones.
            let partition = self.partitions.at_mut(slot);
            if partition.advance_replacement(ReplacementStage::InCheckpoint, ReplacementStage::Written) {
                self.upkeep.checkpointing.want_for_replacement(u64::MAX);
            }
        }
        let synced: BTreeSet<_> = failed.synced.into_iter().collect();
        for slot in synced.iter().map(|(slot, _)| *slot).collect::<BTreeSet<_>>() {
            let segments =
                self.partitions.used_mut(slot).into_iter().flat_map(PartitionLog::all_segments_mut);
            for segment in segments {
                if synced.contains(&(slot, segment.id())) {
                    segment.mark_dirty();
                }
            }
        }
        self.store.release_reserve();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logset::testing::{ID, NOW, with_segments};
    use crate::visits;

    #[test]
    fn a_failed_checkpoint_looks_at_each_segment_once() {
        const SEGMENTS: usize = 300;
        let mut set = with_segments(SEGMENTS);
        let dirty = |set: &LogSet| set.log(ID).unwrap().segments().iter().filter(|it| it.is_dirty()).count();
        set.request_checkpoint();
        while set.upkeep.checkpointing.running.is_none() {
            set.poll(NOW);
        }
        assert_eq!(dirty(&set), 0);
        visits::take();
        set.checkpoint_failed(NOW, "a test");
        assert_eq!(visits::take(), SEGMENTS);
        assert_eq!(dirty(&set), SEGMENTS, "the next checkpoint syncs them again");
    }
}
