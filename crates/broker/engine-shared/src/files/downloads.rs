//! Parts of files on their way from the store into the cache.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use milepost_engine::{DownloadId, FileName, LOCAL_DOWNLOADS_MIN, StoreError, Task, TaskRecord, TaskReport};
use milepost_shared_store::{Reply, Request, RequestId, Store};

use super::cached::{BLOCK_BYTES, CachedFile};
use super::stored::StoredFile;
use crate::keys::{self, ObjectRef};

/// A range of blocks of a file.
#[derive(Clone, Debug)]
pub(super) struct Download {
    id: DownloadId,
    pub(super) file: FileName,
    pub(super) generation: u64,
    pub(super) blocks: Range<u64>,
    /// All blocks of the read that began it.
    read_blocks: Range<u64>,
    /// How many requests have no answer yet.
    open: usize,
    has_failed: bool,
}

/// Bytes that arrived, and their position in the file.
pub(super) struct Arrived {
    pub(super) file: FileName,
    pub(super) generation: u64,
    pub(super) at: u64,
    pub(super) bytes: Bytes,
}

#[derive(Debug, Default)]
pub(super) struct Downloads {
    last_id: u64,
    running: Vec<Download>,
    /// Each request with its download, its position in the file and its part.
    requests: BTreeMap<RequestId, (DownloadId, u64, ObjectRef)>,
    /// The last part that was missing, and whether [`Downloads::take_missed`] has returned it.
    missed: Option<(ObjectRef, bool)>,
    /// The newest ones that succeeded, which must stay in the cache.
    newest: VecDeque<Download>,
    record: TaskRecord,
}

impl Downloads {
    /// Begins to download the missing blocks of this part of a file, unless that is under way.
    pub(super) fn begin(
        &mut self,
        store: &mut dyn Store,
        name: &FileName,
        (file, stored): (&CachedFile, &StoredFile),
        part: &Range<u64>,
    ) -> DownloadId {
        let blocks = file.missing(part);
        let read_blocks = part.start / BLOCK_BYTES..part.end.div_ceil(BLOCK_BYTES);
        let covers = |download: &&Download| {
            download.file == *name
                && download.generation == file.generation
                && download.blocks.contains(&blocks.start)
        };
        if let Some(running) = self.running.iter().find(covers) {
            return running.id;
        }
        self.last_id += 1;
        let id = DownloadId(self.last_id);
        let wanted = blocks.start * BLOCK_BYTES..(blocks.end * BLOCK_BYTES).min(file.written_from);
        let mut open = 0;
        let mut begin = 0;
        for extent in stored.extents() {
            let from = wanted.start.max(begin);
            let to = wanted.end.min(begin + extent.length);
            if from < to {
                let part = extent.at + from - begin..extent.at + to - begin;
                let request = store.begin(Request::Get { key: keys::part(extent.object), part: Some(part) });
                self.requests.insert(request, (id, from, extent.object));
                open += 1;
            }
            begin += extent.length;
        }
        let generation = file.generation;
        let file = name.clone();
        self.running.push(Download {
            id,
            file,
            generation,
            blocks,
            read_blocks,
            open,
            has_failed: open == 0,
        });
        id
    }

    /// Whether this is one of these requests.
    pub(super) fn began(&self, request: RequestId) -> bool {
        self.requests.contains_key(&request)
    }

    /// Handles the answer to one of these requests. Returns the bytes, if it has any.
    pub(super) fn answered(
        &mut self,
        request: RequestId,
        result: Result<Reply, milepost_shared_store::Failure>,
    ) -> Option<Arrived> {
        let (id, at, part) = self.requests.remove(&request)?;
        if result == Ok(Reply::Missing) && self.missed.is_none_or(|(last, _)| last != part) {
            self.missed = Some((part, false));
        }
        let download = self.running.iter_mut().find(|download| download.id == id)?;
        download.open -= 1;
        let reason = match result {
            Ok(Reply::Found(bytes)) => {
                return Some(Arrived {
                    file: download.file.clone(),
                    generation: download.generation,
                    at,
                    bytes,
                });
            }
            Ok(_) => format!("the store lacks {}", keys::part(part)),
            Err(failure) => failure.reason,
        };
        download.has_failed = true;
        self.record.note_failure(reason);
        None
    }

    pub(super) fn report(&self) -> TaskReport {
        self.record.report(Task::Download, self.running.len() as u64)
    }

    /// A part that the store lacks; once, however often readers try.
    pub(super) fn take_missed(&mut self) -> Option<ObjectRef> {
        let (part, is_taken) = self.missed.as_mut()?;
        (!std::mem::replace(is_taken, true)).then_some(*part)
    }

    /// The downloads that have ended, and whether each succeeded.
    pub(super) fn take_ended(&mut self) -> Vec<(DownloadId, Option<Download>)> {
        let ended = self.running.extract_if(.., |download| download.open == 0);
        let ended: Vec<_> = ended.map(|download| (download.id, download)).collect();
        let mut all = Vec::with_capacity(ended.len());
        for (id, download) in ended {
            if download.has_failed {
                all.push((id, None));
                continue;
            }
            self.record.note_success();
            self.newest.push_back(download.clone());
            all.push((id, Some(download)));
        }
        let surplus = self.newest.len().saturating_sub(LOCAL_DOWNLOADS_MIN);
        self.newest.drain(..surplus);
        all
    }

    /// Bytes that have arrived could not be written to the cache.
    pub(super) fn note_unwritten(&mut self, file: &FileName, error: &StoreError) {
        self.record.note_failure(error);
        self.fail(file);
    }

    /// The cache lacks what has arrived of the running downloads of a file.
    pub(super) fn fail(&mut self, file: &FileName) {
        let downloads = self.running.iter_mut().filter(|download| download.file == *file);
        for download in downloads {
            download.has_failed = true;
        }
    }

    pub(super) fn is_running(&self, file: &FileName) -> bool {
        self.running.iter().any(|download| download.file == *file)
    }

    /// The blocks of a file that must stay in the cache, because the reads of the newest downloads need them.
    pub(super) fn protected_blocks(&self, file: &FileName) -> impl Iterator<Item = u64> {
        let downloads =
            self.newest.iter().chain(&self.running).filter(move |download| download.file == *file);
        downloads.flat_map(|download| download.read_blocks.clone())
    }
}
