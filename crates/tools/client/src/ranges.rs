//! Reads known ranges of offsets in many logs together, and downloads little beyond them.
//!
//! A Fetch has a size, but no last offset. So the first *round* takes a small sample of each range, or its
//! first batch if that is larger. Each later round asks for as many batches of the sample's size as the rest
//! of the range needs. For example, a sample of two batches with 10 offsets and 2 KB each leads to a Fetch of
//! 20 KB for the remaining 95 offsets. No batch is downloaded twice, except for the truncated end of an
//! answer.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::{Mutex, PoisonError};

use milepost_model::Offset;

use crate::cluster::Cluster;
use crate::error::ClientError;
use crate::isolation::Isolation;
use crate::lookups::{self, ANSWER_BYTES, Effort, Sizes};
use crate::reader::{Fetched, Record};
use crate::stamps::PARTITION_BYTES;
use crate::topic_partition::TopicPartition;

/// The size of all samples together, unless each would be smaller than [`FETCH_BYTES_MIN`].
const SAMPLES_BYTES: i64 = 1 << 20;
const FETCH_BYTES_MIN: i64 = 4 << 10;
/// The size of a later round, unless each range would get less than a batch.
const ROUND_BYTES: i64 = 64 << 20;
/// Batches differ a little, and a Fetch that is too small costs a round. So it is larger by one such part.
const MARGIN_PARTS: i64 = 64;

/// Which records are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Visible {
    /// All records. None counts as aborted.
    All,
    /// The records before the last stable offset, among which the aborted ones are known.
    Stable,
    /// The records of [`Visible::Stable`] that are not aborted.
    Committed,
}

impl From<Isolation> for Visible {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadUncommitted => Self::All,
            Isolation::ReadCommitted => Self::Committed,
        }
    }
}

/// What follows a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// The next record.
    Continue,
    /// No more records of this range.
    EndRange,
    /// No more records of any range.
    EndAll,
}

/// A record in a range.
#[derive(Clone, Copy, Debug)]
pub struct Visit<'a> {
    /// The index of the range's cursor.
    pub cursor: usize,
    /// The record.
    pub record: &'a Record<'a>,
    /// Whether its transaction is known to be aborted.
    pub is_aborted: bool,
}

/// How far a range has been read.
#[derive(Clone, Debug)]
pub struct Cursor {
    /// The partition.
    pub partition: TopicPartition,
    /// The rest of the range. It must end within the [`Visible`] records.
    pub unread: Range<Offset>,
    /// Why the rest cannot be read.
    pub error: Option<ClientError>,
    sample: Option<Sample>,
}

/// The average batch of the last Fetch.
#[derive(Clone, Copy, Debug)]
struct Sample {
    bytes: i64,
    offsets: i64,
}

impl Sample {
    fn new(fetched: &Fetched) -> Option<Self> {
        let first = fetched.batches().next()?.base_offset();
        let count = i64::try_from(fetched.batches().count()).ok()?;
        let bytes = i64::try_from(fetched.size_bytes()).ok()?;
        let offsets = fetched.next_offset().0.saturating_sub(first.0);
        Some(Self { bytes: (bytes / count).max(1), offsets: (offsets / count).max(1) })
    }
}

impl Cursor {
    /// A cursor at the start of a range.
    #[must_use]
    pub const fn new(partition: TopicPartition, offsets: Range<Offset>) -> Self {
        Self { partition, unread: offsets, error: None, sample: None }
    }

    /// Whether another round would read something.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.error.is_none() && !self.unread.is_empty()
    }

    /// The size of the next Fetch, in a round with this many ranges.
    fn fetch_bytes(&self, range_count: i64) -> i32 {
        let bytes = match self.sample {
            None => (SAMPLES_BYTES / range_count).min(PARTITION_BYTES.into()),
            Some(sample) => {
                let offsets = self.unread.end.0.saturating_sub(self.unread.start.0);
                let needed_batches = (offsets - 1) / sample.offsets + 1;
                let share_bytes = (ROUND_BYTES / range_count).min(ANSWER_BYTES.into());
                let batches = needed_batches.min(share_bytes / sample.bytes).max(1);
                let bytes = batches * sample.bytes;
                bytes + bytes / MARGIN_PARTS
            }
        };
        i32::try_from(bytes.max(FETCH_BYTES_MIN)).unwrap_or(i32::MAX)
    }

    /// Passes on the records of the range in these batches, and moves past them.
    fn pass(
        &mut self,
        fetched: &Fetched,
        visible: Visible,
        mut take: impl FnMut(&Record<'_>, bool) -> Flow,
    ) -> Flow {
        let end = self.unread.end;
        let mut flow = Flow::Continue;
        for batch in fetched.batches().take_while(|batch| batch.base_offset() < end) {
            let is_aborted = fetched.is_aborted(&batch);
            if is_aborted && visible == Visible::Committed {
                continue;
            }
            let outcome = fetched.each_in(&batch, &mut |record| {
                flow = if record.offset < end { take(record, is_aborted) } else { Flow::EndRange };
                Ok(if flow == Flow::Continue { ControlFlow::Continue(()) } else { ControlFlow::Break(()) })
            });
            if let Err(error) = outcome {
                self.unread.start = self.unread.start.max(batch.base_offset());
                self.error = Some(error);
                return Flow::EndRange;
            }
            if flow != Flow::Continue {
                self.unread.start = end;
                return flow;
            }
        }
        self.unread.start = fetched.next_offset().min(end);
        self.sample = Sample::new(fetched);
        flow
    }
}

/// What the threads of a round share.
struct Round<'a, F> {
    cursors: &'a mut [Cursor],
    take: F,
    has_ended: bool,
}

/// Fetches once for each open cursor, and passes the records to `take`, those of each range in order. Returns
/// `Break` if `take` has ended all ranges.
///
/// # Errors
/// If the cluster does not answer. Each cursor has its own error.
pub fn read_round(
    cluster: &mut Cluster,
    cursors: &mut [Cursor],
    visible: Visible,
    take: impl FnMut(Visit<'_>) -> Flow + Send,
) -> Result<ControlFlow<()>, ClientError> {
    // Cursors at the same place share a Fetch.
    let mut waiting: BTreeMap<TopicPartition, BTreeMap<Offset, Vec<usize>>> = BTreeMap::new();
    let mut sizes = Sizes::new();
    let range_count =
        i64::try_from(cursors.iter().filter(|cursor| cursor.is_open()).count()).unwrap_or(i64::MAX);
    for (index, cursor) in cursors.iter().enumerate().filter(|(_, cursor)| cursor.is_open()) {
        let from = cursor.unread.start;
        waiting.entry(cursor.partition.clone()).or_default().entry(from).or_default().push(index);
        let bytes = sizes.entry(cursor.partition.clone()).or_default().entry(from).or_default();
        *bytes = cursor.fetch_bytes(range_count).max(*bytes);
    }

    let round = Mutex::new(Round { cursors, take, has_ended: false });
    let read = |from: Offset, fetched: &Fetched| {
        let Round { cursors, take, has_ended } = &mut *round.lock().unwrap_or_else(PoisonError::into_inner);
        // The remaining answers may be large, and nobody needs them.
        if *has_ended {
            return Err(ClientError::Stopped);
        }
        for &index in &waiting[fetched.partition()][&from] {
            let cursor = &mut cursors[index];
            // After a change of the leader, all Fetches of the partition are repeated.
            if *has_ended || !cursor.is_open() || cursor.unread.start != from {
                continue;
            }
            let visit = |record: &Record<'_>, is_aborted| take(Visit { cursor: index, record, is_aborted });
            *has_ended = cursor.pass(fetched, visible, visit) == Flow::EndAll;
        }
        Ok(Some(()))
    };
    let isolation =
        if visible == Visible::All { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
    let outcome = lookups::search(cluster, &sizes, isolation, Effort::Thorough, &read);

    let Round { cursors, has_ended, .. } = round.into_inner().unwrap_or_else(PoisonError::into_inner);
    if has_ended {
        return Ok(ControlFlow::Break(()));
    }
    for (partition, answers) in outcome? {
        for (from, indexes) in &waiting[&partition] {
            let error = match answers.as_ref().map(|by_offset| by_offset.get(from)) {
                Ok(Some(Ok(Some(())))) => continue,
                Ok(Some(Err(error))) | Err(error) => error.clone(),
                Ok(Some(Ok(None)) | None) => {
                    let lacks =
                        format!("the records of {partition} at offset {from}; the log has become shorter");
                    ClientError::incomplete("Fetch", lacks)
                }
            };
            for &index in indexes {
                if cursors[index].unread.start == *from {
                    cursors[index].error = Some(error.clone());
                }
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}
