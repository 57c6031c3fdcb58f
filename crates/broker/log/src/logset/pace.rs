//! The pace of checkpoints, and of producers when checkpoints fall behind.
//!
//! Each checkpoint writes a document with all state, so the distance between two grows with that document. If
//! they cannot keep up, the records of users first wait, and are then refused. Commits, markers and changes
//! of topics go on.

use milepost_engine::Space;
use milepost_model::{Instant, Now};

use super::LogSet;
use super::cleaning::WRITTEN_CHECKPOINTS_MAX;

/// The journal between two checkpoints has at least this many times the size of the document.
const DOCUMENTS_PER_INTERVAL: u64 = 2;
/// The rounds between two checkpoints grow by their usual number for each of these sizes in the document.
/// With 1,000 rounds, a round then pays for at most 1 kB of it.
const DOCUMENT_BYTES_PER_ROUNDS: u64 = 1 << 20;
/// They grow for that reason by this factor at most, because a server without copies reads each round before
/// it takes over.
const ROUNDS_FACTOR_MAX: u64 = 20;
/// The limit of the journal has this many intervals and the second number of bytes, if the memory allows
/// that. So a checkpoint of usual length slows nobody.
const INTERVALS_PER_LIMIT: u64 = 4;
const USUAL_LIMIT_BYTES: u64 = 256 << 20;
/// How long the records of users wait for a checkpoint before new ones are refused. Deletions and markers
/// wait behind them.
const WAIT_MAX_MS: u64 = 5_000;
/// A document up to this size costs less than the syncs of its checkpoint, so its size delays no
/// compaction.
const CHEAP_DOCUMENT_BYTES: u64 = 64 << 10;
/// How fast checkpoints write documents at most for compactions that are much smaller than a document.
const DOCUMENT_BYTES_PER_MS: u64 = 128;
/// After a checkpoint, compactions wait this many times as long as it took, up to the second number. Each
/// checkpoint syncs the files of all busy logs, and wide commits would otherwise cause one after the other.
const PAUSE_FACTOR: u64 = 4;
const PAUSE_MAX_MS: u64 = 1_000;

/// What happens to the records of users.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pace {
    #[default]
    Free,
    /// Rounds take none of them.
    Waiting { until: Instant },
    /// Rounds take those that have waited, and appends refuse new ones.
    Refusing,
}

impl LogSet {
    /// The size of the rounds that no finished checkpoint covers.
    #[must_use]
    pub fn journal_bytes(&self) -> u64 {
        let checkpointing = &self.upkeep.checkpointing;
        checkpointing.journal_bytes + checkpointing.covered_bytes
    }

    /// Above this size of the journal, producers slow down.
    #[must_use]
    pub fn journal_bytes_max(&self) -> u64 {
        let interval_bytes = self.interval_bytes();
        let wanted_bytes = interval_bytes.saturating_mul(INTERVALS_PER_LIMIT).max(USUAL_LIMIT_BYTES);
        // One interval is for the running checkpoint, and one for what arrives meanwhile.
        wanted_bytes.min(self.settings.max_journal_bytes).max(interval_bytes.saturating_mul(2))
    }

    /// Whether appends refuse the records of users because checkpoints are behind.
    #[must_use]
    pub fn refuses_producers(&self) -> bool {
        self.upkeep.pace == Pace::Refusing
    }

    /// The journal bytes between two checkpoints.
    pub(super) fn interval_bytes(&self) -> u64 {
        let for_document = self.upkeep.checkpointing.document_bytes * DOCUMENTS_PER_INTERVAL;
        for_document.min(self.settings.max_journal_bytes / 2).max(self.settings.checkpoint_journal_bytes)
    }

    /// The rounds between two checkpoints. They grow with the document, and at least like the bytes.
    pub(super) fn interval_rounds(&self) -> u64 {
        let for_bytes =
            self.interval_bytes().checked_div(self.settings.checkpoint_journal_bytes).unwrap_or(1);
        let for_document = self.upkeep.checkpointing.document_bytes.div_ceil(DOCUMENT_BYTES_PER_ROUNDS);
        let factor = for_document.min(ROUNDS_FACTOR_MAX).max(for_bytes);
        self.settings.checkpoint_rounds.saturating_mul(factor)
    }

    /// When a checkpoint begins for the segments that the cleaner wrote, if any wait. A large document
    /// delays it, until the clients and the cleaner together have moved as many bytes as the document has.
    pub(super) fn replacements_due_at(&self) -> Option<Instant> {
        let checkpointing = &self.upkeep.checkpointing;
        let replaced_bytes = checkpointing.replaced_bytes?;
        // The new segments take space beside the old ones meanwhile.
        let is_large = replaced_bytes / WRITTEN_CHECKPOINTS_MAX >= self.interval_bytes();
        let is_requested = replaced_bytes == u64::MAX;
        if is_large || is_requested || self.rounds.space == Space::Full {
            return Some(Instant::default());
        }

        let took_ms = checkpointing.ended_at.ms_since(checkpointing.began_at);
        let mut delay_ms = (PAUSE_FACTOR * took_ms).min(PAUSE_MAX_MS);
        let moved_bytes = replaced_bytes.saturating_add(checkpointing.journal_bytes);
        if moved_bytes < checkpointing.document_bytes.min(self.interval_bytes()) {
            let dear_bytes = checkpointing.document_bytes.saturating_sub(CHEAP_DOCUMENT_BYTES);
            delay_ms = delay_ms.max(dear_bytes / DOCUMENT_BYTES_PER_MS);
        }
        if delay_ms == 0 {
            return Some(Instant::default());
        }
        Some(checkpointing.ended_at.plus_ms(delay_ms))
    }

    /// Slows producers down if the journal is above its limit, and ends that when it is not.
    pub(super) fn adjust_pace(&mut self, now: Now) {
        let is_behind = self.has_uncovered_changes() && self.journal_bytes() > self.journal_bytes_max();
        let pace = if is_behind {
            match self.upkeep.pace {
                Pace::Free => Pace::Waiting { until: now.monotonic.plus_ms(WAIT_MAX_MS) },
                Pace::Waiting { until } if now.monotonic < until => Pace::Waiting { until },
                Pace::Waiting { .. } | Pace::Refusing => Pace::Refusing,
            }
        } else {
            Pace::Free
        };

        let was_refusing = self.refuses_producers();
        self.upkeep.pace = pace;
        if self.refuses_producers() && !was_refusing {
            let journal_bytes = self.journal_bytes();
            tracing::warn!(
                journal_bytes,
                "checkpoints are behind: refusing records until one ends; commits go on"
            );
        } else if was_refusing && !self.refuses_producers() {
            tracing::info!("checkpoints have caught up: accepting records");
        }
    }

    /// Until when rounds take no records of users.
    pub(super) fn producers_wait_until(&self) -> Option<Instant> {
        if let Pace::Waiting { until } = self.upkeep.pace { Some(until) } else { None }
    }

    /// A stop or a change of the owner waits for all records that were accepted, so the next poll releases
    /// them.
    pub(super) fn end_wait_for_checkpoint(&mut self, now: Instant) {
        if let Pace::Waiting { until } = &mut self.upkeep.pace {
            *until = now;
        }
    }
}
