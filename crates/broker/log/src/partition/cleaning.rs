//! The state of a partition's cleaning: readers that need its segments, a requested pass, and the segments
//! that a pass wrote until they replace the old ones.

use milepost_model::Offset;

use super::{PartitionLog, RemovedSegments};
use crate::replacement::{Replacement, ReplacementStage};
use crate::segment::{Segment, SegmentId};

impl PartitionLog {
    /// Keeps the segments in place until [`PartitionLog::unpin`].
    pub(crate) fn pin(&mut self) {
        self.pins += 1;
    }

    pub(crate) fn unpin(&mut self) {
        self.pins = self.pins.saturating_sub(1);
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.pins > 0
    }

    pub(crate) fn keep_uncleaned(&mut self, from: Option<Offset>) {
        self.uncleaned_from = from;
    }

    /// Whether [`crate::LogSet::keep_uncleaned`] keeps the cleaner from a sealed segment.
    #[must_use]
    pub fn keeps_sealed_segment_uncleaned(&self) -> bool {
        let Some(from) = self.uncleaned_from else { return false };
        self.segments.len() > 1 && self.segments.back().is_some_and(|last| from < last.base_offset())
    }

    /// Above this offset, transactions may still be aborted, or a follower has not read the records.
    pub(crate) fn cleanable_end(&self) -> Offset {
        self.last_stable_offset().min(self.uncleaned_from.unwrap_or(self.log_end))
    }

    pub(crate) fn replacement(&self) -> Option<&Replacement> {
        self.replacement.as_ref()
    }

    /// Whether the log takes further segments of the cleaner, because no checkpoint has begun to name earlier
    /// ones.
    pub(crate) fn takes_replacement(&self) -> bool {
        self.replacement.as_ref().is_none_or(|replacement| replacement.stage == ReplacementStage::Written)
    }

    /// Keeps new segments of the cleaner until a checkpoint names them. They follow those that already wait.
    /// Returns the size of the segments that they replace.
    pub(crate) fn offer_replacement(&mut self, removed: &[SegmentId], added: Vec<Segment>) -> u64 {
        assert!(self.takes_replacement(), "a checkpoint names a replacement as a whole");
        let found = removed.iter().filter_map(|segment| self.segment_index(*segment));
        let replaced_bytes = found.map(|index| self.segments[index].durable().log_bytes).sum();
        let empty = Replacement { removed: Vec::new(), added: Vec::new(), stage: ReplacementStage::Written };
        let replacement = self.replacement.get_or_insert(empty);
        replacement.removed.extend(removed);
        replacement.removed.sort_unstable();
        replacement.added.extend(added);
        replaced_bytes
    }

    /// Moves the replacement to the stage `to`, if there is one at the stage `from`. Returns whether there
    /// was.
    pub(crate) fn advance_replacement(&mut self, from: ReplacementStage, to: ReplacementStage) -> bool {
        match &mut self.replacement {
            Some(replacement) if replacement.stage == from => {
                replacement.stage = to;
                true
            }
            _ => false,
        }
    }

    /// Replaces the old segments by the new ones if a durable checkpoint names them and no reader needs the
    /// old ones. Returns the old ones, whose files the caller removes.
    pub(crate) fn replace_segments(&mut self) -> Option<RemovedSegments> {
        let is_pinned = self.is_pinned();
        let replacement = self
            .replacement
            .take_if(|replacement| replacement.stage == ReplacementStage::Durable && !is_pinned)?;
        let removed = self.take_segments(&replacement.removed);
        for segment in replacement.added.into_iter().rev() {
            self.size_bytes += segment.durable().log_bytes;
            let at = self.segments.partition_point(|other| other.base_offset() < segment.base_offset());
            self.segments.insert(at, segment);
        }
        self.note_all_open();
        Some(removed)
    }

    /// Segments were taken out of the log, and their files are about to be removed.
    pub(crate) fn begin_removal(&mut self) {
        self.removals += 1;
    }

    /// The files of one removal are gone.
    pub(crate) fn end_removal(&mut self) {
        self.removals -= 1;
    }

    /// Whether files of removed segments still exist. A pass could give the same names to its own files.
    pub(crate) fn has_removed_files(&self) -> bool {
        self.removals > 0
    }

    /// Whether some dirty segments cannot be cleaned yet: they are not durable, or above an open transaction,
    /// a reader needs them, or old files still exist.
    pub(crate) fn must_wait_for_cleaning(&self) -> bool {
        let is_dirty = |segment: &Segment| segment.id().generation == 0 && segment.accepted().log_bytes > 0;
        let is_busy = self.is_pinned() || self.replacement.is_some() || self.has_removed_files();
        self.sealed_segments().any(is_dirty) && (is_busy || self.cleanable_end() < self.log_end)
    }

    /// Whether a sealed segment that begins below `end` was not cleaned yet.
    pub(crate) fn is_dirty_below(&self, end: Offset) -> bool {
        self.sealed_segments().any(|segment| segment.id().generation == 0 && segment.base_offset() < end)
    }

    fn sealed_segments(&self) -> impl Iterator<Item = &Segment> {
        self.segments.iter().take(self.segments.len().saturating_sub(1))
    }

    /// The offset up to which a cleaning was requested.
    pub(crate) fn cleaning_wanted(&self) -> Option<Offset> {
        self.cleaning_wanted
    }

    /// Requests a cleaning of everything that is in the log now. Returns false if one was already requested.
    pub(crate) fn want_cleaning(&mut self) -> bool {
        self.cleaning_wanted.replace(self.log_end).is_none()
    }

    /// The requested cleaning is done, or impossible.
    pub(crate) fn end_wanted_cleaning(&mut self) {
        self.cleaning_wanted = None;
    }

    /// The cleaner cannot read the log and skips it until the next start.
    pub(crate) fn set_uncleanable(&mut self, reason: String) {
        self.cleaning_wanted = None;
        self.uncleanable = Some(reason);
    }
}
