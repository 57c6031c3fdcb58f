//! The segment store of an owner.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex};

use milepost_engine::{
    CheckpointState, Device, DownloadId, FileId, FileName, LOCAL_DOWNLOADS_MIN, Reader, SegmentStore,
    StoreError, StoreReport, Task, TaskRecord, Waker,
};
use milepost_shared_store::{Ended, Key, Store};

use super::cached::{BLOCK_BYTES, CachedFile};
use super::copies::FileCopies;
use super::creations::{Creation, Creations};
use super::deletions::Deletions;
use super::downloads::Downloads;
use super::garbage::Garbage;
use super::leftovers::Leftovers;
use super::manifest::Manifest;
use super::upload::{Removed, Upload};
use crate::journal::JournalCore;
use crate::keys::{self, ObjectRef};
use crate::requests::log_lost_part;
use crate::{VolumeSettings, locked};

mod checkpoints;
mod filling;
mod room;

/// How often the cache is measured while downloads and writes fill it once. That visits every file.
const MEASUREMENTS_PER_CACHE: u64 = 64;

/// One half of the engine. A read may begin a download, so everything that it needs is in a cell.
pub(crate) struct StoreSegments {
    core: Arc<Mutex<JournalCore>>,
    settings: VolumeSettings,
    open: BTreeMap<FileId, FileName>,
    next_id: u64,
    state: RefCell<State>,
    removed: Removed,
    upload: Option<Upload>,
    waker: Option<Waker>,
}

struct State {
    core: Arc<Mutex<JournalCore>>,
    store: Box<dyn Store>,
    cache: Box<dyn SegmentStore>,
    files: BTreeMap<FileName, CachedFile>,
    downloads: Downloads,
    /// Who reads at the moment.
    reader: Reader,
    /// The download that the last read had to wait for.
    awaited: Option<DownloadId>,
    /// The size that the cache may have, by its limit and its disk.
    room_bytes: u64,
    /// The bytes that were written to the cache since it was last measured.
    added_bytes: u64,
    /// The evicted files whose removal has failed.
    unremoved: BTreeSet<FileName>,
    eviction_record: TaskRecord,
    ended: Vec<DownloadId>,
    /// Where the store has the files.
    manifest: Manifest,
    /// The size of the last manifest, also if the store could not take it.
    manifest_bytes: u64,
    creations: Creations,
    /// Answers to the reads of the running checkpoint, which are not handled yet.
    upload_replies: Vec<Ended>,
    erasure_record: TaskRecord,
    garbage: Garbage,
    deletions: Deletions,
    leftovers: Leftovers,
    /// The volume with which the ownership began, and the number of objects since.
    last_object: ObjectRef,
    tail: Option<room::Tail>,
    /// The size of the write that failed, while the disk is full.
    lacking_bytes: Option<usize>,
    /// Whether the log says that the disk is too small.
    has_warned: bool,
    uses: u64,
    generations: u64,
}

impl StoreSegments {
    pub(crate) fn new(
        core: Arc<Mutex<JournalCore>>,
        store: Box<dyn Store>,
        copies: FileCopies,
        manifest: Manifest,
        volume: u64,
        settings: VolumeSettings,
    ) -> Self {
        let (cache, files) = copies.into_files(&manifest);
        let state = State {
            core: Arc::clone(&core),
            store,
            cache,
            files,
            added_bytes: 0,
            unremoved: BTreeSet::new(),
            eviction_record: TaskRecord::default(),
            downloads: Downloads::new(&settings),
            reader: Reader::Server,
            awaited: None,
            room_bytes: settings.cache_bytes_max,
            garbage: Garbage::new(settings, manifest.files()),
            ended: Vec::new(),
            upload_replies: Vec::new(),
            manifest_bytes: manifest.root_bytes(),
            manifest,
            creations: Creations::default(),
            erasure_record: TaskRecord::default(),
            deletions: Deletions::default(),
            leftovers: Leftovers::new(&settings),
            last_object: ObjectRef { volume, count: 0 },
            tail: None,
            lacking_bytes: None,
            has_warned: false,
            uses: 0,
            generations: 0,
        };
        Self {
            core,
            settings,
            open: BTreeMap::new(),
            next_id: 0,
            state: RefCell::new(state),
            removed: Removed::default(),
            upload: None,
            waker: None,
        }
    }

    fn add(&mut self, name: &FileName) -> FileId {
        let id = FileId(self.next_id);
        self.next_id += 1;
        self.open.insert(id, name.clone());
        id
    }

    fn name(&self, file: FileId) -> &FileName {
        self.open.get(&file).expect("a file id is used only between its opening and its closing")
    }
}

fn name_error(action: &str, name: &str, kind: io::ErrorKind) -> StoreError {
    StoreError::Io { action: format!("{action} {name}"), source: kind.into() }
}

impl State {
    /// The file in the cache, which is created if nothing of it is there.
    fn cache_file(&mut self, name: &FileName) -> Result<FileId, StoreError> {
        let missing = || StoreError::Missing { file: name.clone(), reason: "the file does not exist".into() };
        let file = self.files.get_mut(name).ok_or_else(missing)?;
        self.uses += 1;
        file.used_at = self.uses;
        if let Some(cache) = file.cache {
            return Ok(cache);
        }
        let cache = self.cache.create(name)?;
        file.cache = Some(cache);
        Ok(cache)
    }

    fn write_cached(&mut self, name: &FileName, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        self.added_bytes += bytes.len() as u64;
        self.with_room(bytes.len(), |state| {
            let cache = state.cache_file(name)?;
            state.cache.write(cache, at, bytes)
        })
    }

    /// Takes the answers of the store.
    fn receive(&mut self) {
        for ended in self.store.take_ended() {
            if self.deletions.answered(&ended)
                || self.downloads.answered(&ended, self.manifest.files())
                || self.garbage.answered(&mut *self.store, &ended, self.manifest.files())
            {
                continue;
            }
            if let Some(unused) = self.leftovers.answered(&mut *self.store, &ended, &self.manifest) {
                self.delete(unused);
            } else if self.creations.began(ended.id) {
                if let Some(Creation { key, bytes, connections, .. }) =
                    self.creations.answered(&mut *self.store, ended)
                {
                    self.garbage.note_stored(&key, bytes.len() as u64);
                    locked(&self.core).note_uploaded(key, bytes, connections);
                }
            } else {
                self.upload_replies.push(ended);
            }
        }
        self.send_deletions();
    }

    /// A store that has gone back in time may have an earlier manifest, which still needs the objects.
    fn send_deletions(&mut self) {
        if locked(&self.core).trusts_store() {
            self.deletions.send(&mut *self.store);
        }
    }

    fn delete(&mut self, keys: Vec<Key>) {
        let mut core = locked(&self.core);
        for key in &keys {
            core.note_unused(key);
            if let Some(part) = keys::parse_part(key) {
                self.garbage.forget(part);
            }
        }
        drop(core);
        self.deletions.add(keys);
        self.send_deletions();
    }
}

impl SegmentStore for StoreSegments {
    fn create(&mut self, name: &FileName) -> Result<FileId, StoreError> {
        let state = self.state.get_mut();
        let cache = state.with_room(0, |state| state.cache.create(name))?;
        state.generations += 1;
        let file = CachedFile::created(state.generations, cache);
        if let Some(before) = state.files.insert(name.clone(), file) {
            if let Some(cache) = before.cache {
                state.cache.close(cache);
            }
            self.removed.files.insert(name.clone());
        }
        Ok(self.add(name))
    }

    fn open(&mut self, name: &FileName, length_bytes: u64) -> Result<FileId, StoreError> {
        let missing = |reason: String| StoreError::Missing { file: name.clone(), reason };
        let file = self.state.get_mut().files.get_mut(name);
        let file = file.ok_or_else(|| missing("the file does not exist".into()))?;
        if file.length < length_bytes {
            let found = file.length;
            return Err(missing(format!("the file has {found} bytes, expected at least {length_bytes}")));
        }
        if file.length > length_bytes {
            file.truncate(length_bytes);
            self.state.get_mut().downloads.fail(name);
        }
        Ok(self.add(name))
    }

    fn write(&mut self, file: FileId, at: u64, bytes: &[u8]) -> Result<(), StoreError> {
        let name = self.name(file).clone();
        let state = self.state.get_mut();
        state.write_cached(&name, at, bytes)?;
        if let Some(file) = state.files.get_mut(&name) {
            file.note_written(&(at..at + bytes.len() as u64));
        }
        Ok(())
    }

    fn read(&self, file: FileId, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        let name = self.name(file);
        let mut state = self.state.borrow_mut();
        let state = &mut *state;
        let missing = || StoreError::Missing { file: name.clone(), reason: "the file does not exist".into() };
        let file = state.files.get(name).ok_or_else(missing)?;
        let part = at.min(file.length)..(at + into.len() as u64).min(file.length);
        if part.is_empty() {
            return Ok(0);
        }
        let mut awaited = state.download(name, &part)?;
        if awaited.is_some() && awaited == state.awaited {
            // While a server opens its logs, it only repeats its read, and never asks for the downloads that
            // have ended.
            state.receive();
            state.fill_cache();
            awaited = state.download(name, &part)?;
        }
        if let Some(download) = awaited {
            state.awaited = awaited;
            if state.downloads.can_run() {
                self.wake();
            }
            return Err(StoreError::NotLocal(download));
        }
        let count = usize::try_from(part.end - part.start).unwrap_or(into.len());
        if let Some(bytes) = state.in_tail(name, at, count) {
            into[..count].copy_from_slice(bytes);
            return Ok(count);
        }
        let cache = state.cache_file(name)?;
        state.cache.read(cache, at, &mut into[..count])
    }

    fn take_downloaded(&mut self) -> Vec<DownloadId> {
        self.answer();
        let state = self.state.get_mut();
        state.fill_cache();
        if let Some(part) = state.downloads.take_missed() {
            log_lost_part(&*state.store, part);
        }
        if state.added_bytes > self.settings.cache_bytes_max / MEASUREMENTS_PER_CACHE {
            state.evict(self.settings.cache_bytes_max);
        }
        state.look_for_space();
        let ended = std::mem::take(&mut state.ended);
        if state.downloads.has_arrived() {
            self.wake();
        }
        ended
    }

    fn set_reader(&mut self, reader: Reader) {
        self.state.get_mut().reader = reader;
    }

    fn local_downloads(&self) -> usize {
        // Records that are not uploaded yet may take the other half of the cache.
        let blocks = self.state.borrow().room_bytes / 2 / BLOCK_BYTES;
        usize::try_from(blocks).unwrap_or(usize::MAX).max(LOCAL_DOWNLOADS_MIN)
    }

    fn note_time(&mut self, wall_ms: i64) {
        let state = self.state.get_mut();
        if state.garbage.note_time(&mut *state.store, wall_ms) {
            // The rounds of a quiet cluster can be older than the retention of their records.
            locked(&self.core).erase_rounds();
        }
    }

    fn close(&mut self, file: FileId) {
        self.open.remove(&file);
    }

    fn remove(&mut self, name: &FileName) -> Result<(), StoreError> {
        let state = self.state.get_mut();
        let Some(file) = state.files.remove(name) else { return Ok(()) };
        self.removed.stored_bytes += file.stored_bytes;
        state.tail.take_if(|tail| tail.name == *name);
        self.removed.files.insert(name.clone());
        if let Some(cache) = file.cache {
            state.cache.close(cache);
            state.cache.remove(name).inspect_err(|_| _ = state.unremoved.insert(name.clone()))?;
        }
        Ok(())
    }

    fn remove_directory(&mut self, directory: &str) -> Result<(), StoreError> {
        let state = self.state.get_mut();
        let first = FileName { directory: directory.into(), name: "".into() };
        if state.files.range(first..).next().is_some_and(|(name, _)| &*name.directory == directory) {
            return Err(name_error("remove folder", directory, io::ErrorKind::DirectoryNotEmpty));
        }
        self.removed.directories.insert(directory.into());
        locked(&self.core).erase_rounds();
        state.remove_evicted_again();
        state.cache.remove_directory(directory)
    }

    fn wants_checkpoint(&self) -> bool {
        let state = self.state.borrow();
        !self.removed.directories.is_empty()
            || state.manifest.wants_checkpoint()
            || state.garbage.wants_checkpoint(state.manifest.files(), self.removed.stored_bytes)
            || locked(&self.core).wants_checkpoint()
    }

    fn is_behind_schedule(&self) -> bool {
        self.state.borrow().garbage.is_behind_schedule()
    }

    fn list(&self) -> Result<Vec<FileName>, StoreError> {
        Ok(self.state.borrow().files.keys().cloned().collect())
    }

    fn begin_checkpoint(&mut self, files: &[FileId], document: Vec<u8>) {
        let names = files.iter().map(|file| self.name(*file).clone()).collect();
        self.begin_upload(names, document);
    }

    fn poll_checkpoint(&mut self) -> CheckpointState {
        self.continue_upload()
    }

    fn report(&self) -> StoreReport {
        let state = self.state.borrow();
        let core = locked(&self.core);
        let own = [
            state.creations.report(),
            state.downloads.report(),
            state.eviction_report(),
            state.erasure_record.report(Task::Erasure, state.manifest.parts_to_erase().len() as u64),
            state.deletions.report(),
            state.leftovers.report(),
            state.garbage.report(state.manifest.files()),
        ];
        StoreReport {
            tasks: own.into_iter().chain(core.reports()).collect(),
            manifest_bytes: Some(state.manifest_bytes),
            written_bytes: Some(core.written_bytes()),
            usage: state.garbage.usage(state.manifest.files()),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.state.borrow().manifest.memory_bytes()
    }

    fn release_reserve(&mut self) {
        self.state.get_mut().cache.release_reserve();
    }

    fn device(&self) -> Device {
        self.state.borrow().cache.device()
    }

    fn set_waker(&mut self, waker: Waker) {
        self.state.get_mut().store.set_waker(waker.clone());
        self.waker = Some(waker);
    }
}
