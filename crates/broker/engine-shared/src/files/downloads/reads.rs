//! Merges the reads of neighbouring extents. A part has bytes of many files, so a consumer of many partitions needs few requests.

use std::collections::BTreeSet;
use std::ops::Range;

use milepost_engine::DownloadId;

use crate::files::cached::BLOCK_BYTES;
use crate::keys::ObjectRef;

/// Reading this many bytes in vain is quicker than another request.
const GAP_BYTES_MAX: u64 = 32 << 10;

/// Bytes of a part that a download needs. They are ordered by their place in the store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Read {
    pub(super) part: ObjectRef,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The number of the download among those that have begun.
    pub(super) turn: u64,
    pub(super) download: DownloadId,
    /// Where the bytes belong in the buffer of the download.
    pub(super) in_buffer: usize,
}

/// The reads that share one request.
pub(super) struct MergedRead {
    pub(super) part: ObjectRef,
    pub(super) range: Range<u64>,
    pub(super) reads: Vec<Read>,
}

impl MergedRead {
    /// Adds the read if it is near, and if the request stays within one block. Returns whether it has.
    fn try_add(&mut self, read: Read) -> bool {
        let is_near =
            read.start <= self.range.end + GAP_BYTES_MAX && self.range.start <= read.end + GAP_BYTES_MAX;
        let range = self.range.start.min(read.start)..self.range.end.max(read.end);
        if read.part != self.part || !is_near || range.end - range.start > BLOCK_BYTES {
            return false;
        }
        self.range = range;
        self.reads.push(read);
        true
    }
}

/// The reads that have no request yet.
#[derive(Default)]
pub(super) struct UnsentReads {
    by_place: BTreeSet<Read>,
    by_turn: BTreeSet<(u64, Read)>,
}

impl UnsentReads {
    pub(super) fn count(&self) -> usize {
        self.by_place.len()
    }

    pub(super) fn add(&mut self, read: Read) {
        self.by_place.insert(read);
        self.by_turn.insert((read.turn, read));
    }

    /// Takes the oldest read, with its neighbours.
    pub(super) fn take_next(&mut self) -> Option<MergedRead> {
        let (_, oldest) = *self.by_turn.first()?;
        let mut merged =
            MergedRead { part: oldest.part, range: oldest.start..oldest.end, reads: vec![oldest] };
        for later in self.by_place.range(oldest..).skip(1) {
            if !merged.try_add(*later) {
                break;
            }
        }
        for earlier in self.by_place.range(..oldest).rev() {
            if !merged.try_add(*earlier) {
                break;
            }
        }

        for read in &merged.reads {
            self.by_place.remove(read);
            self.by_turn.remove(&(read.turn, *read));
        }
        Some(merged)
    }
}
