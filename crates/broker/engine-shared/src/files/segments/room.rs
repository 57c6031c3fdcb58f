//! Keeps the cache within its limit and its disk. Only bytes that the store has can go; if that is not enough, the journal reports a full
//! disk.

use milepost_engine::{FileName, Space, StoreError};

use super::State;
use crate::files::cached::{CachedFile, remove_at_once};
use crate::locked;

/// The cache leaves this much of its disk free, or a quarter of the space that it could take if that is less.
const FREE_BYTES: u64 = 256 << 20;
/// How much a full disk evicts at once, because that visits every file.
const EVICTED_BYTES: u64 = 64 << 20;
/// The longest [`Tail`]: what two checkpoints upload.
const TAIL_BYTES_MAX: u64 = 32 << 20;
/// A full disk has space again when it takes the write that failed, and this much more.
const SPARE_BYTES: usize = 1 << 20;

/// The end of a file, which the store lacks, while the beginning is evicted. It stays in memory until the disk takes it back.
pub(super) struct Tail {
    pub(super) name: FileName,
    at: u64,
    bytes: Vec<u8>,
}

impl State {
    /// Removes the least recently used files from the cache, as long as it is too large. Only files that the store has can go.
    pub(super) fn evict(&mut self, bytes_max: u64) {
        self.downloaded_bytes = 0;
        let mut bytes: u64 = self.files.values().map(CachedFile::cached_bytes).sum();
        let possible = self.cache.device().usable_bytes.map_or(u64::MAX, |free| free.saturating_add(bytes));
        let bytes_max = bytes_max.min(possible - FREE_BYTES.min(possible / 4));
        if bytes <= bytes_max {
            return;
        }
        let evictable = |(name, file): &(&FileName, &CachedFile)| {
            file.cache.is_some() && file.evictable_end() == file.length && !self.downloads.protects(name)
        };
        let mut by_use: Vec<_> =
            self.files.iter().filter(evictable).map(|(name, file)| (file.used_at, name.clone())).collect();
        by_use.sort_unstable();
        for (_, name) in by_use {
            let Some(file) = self.files.get_mut(&name).filter(|_| bytes > bytes_max) else { return };
            bytes -= file.cached_bytes().min(bytes);
            if let Some(cache) = file.cache {
                self.cache.close(cache);
            }
            file.forget_cached(file.length);
            // If this fails, the file only takes space until it is used again.
            let _removed = self.cache.remove(&name);
        }
    }

    /// Writes this many bytes to the cache, and evicts as long as the disk is too full for them.
    pub(super) fn with_room<T>(
        &mut self,
        size_bytes: usize,
        mut write: impl FnMut(&mut Self) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        loop {
            match self.put_tail_back().and_then(|()| write(self)) {
                Err(StoreError::Full) => {
                    if !self.evict_for_space()? {
                        self.lacking_bytes.get_or_insert(size_bytes);
                        locked(&self.core).space = Space::Full;
                        return Err(StoreError::Full);
                    }
                }
                result => return result,
            }
        }
    }

    /// Checks whether a full disk has space again. Only a write tells, because the free space does not show a quota.
    pub(super) fn look_for_space(&mut self) {
        let Some(size_bytes) = self.lacking_bytes.map(|bytes| bytes + SPARE_BYTES) else { return };
        // No topic has this character in its name.
        let name = FileName { directory: "~0".into(), name: "probe".into() };
        let probed = self.with_room(size_bytes, |state| {
            if state.cache.device().usable_bytes.is_some_and(|free| free < size_bytes as u64) {
                return Err(StoreError::Full);
            }
            let probe = state.cache.create(&name)?;
            let written = state.cache.write(probe, 0, &vec![0; size_bytes]);
            state.cache.close(probe);
            remove_at_once(&mut *state.cache, &name).and(written)
        });
        // The next write reports any other failure.
        if !matches!(probed, Err(StoreError::Full)) {
            self.lacking_bytes = None;
            locked(&self.core).space = Space::Ready;
        }
    }

    /// These bytes of a file, if they are in memory.
    pub(super) fn in_tail(&self, name: &FileName, at: u64, length: usize) -> Option<&[u8]> {
        let tail = self.tail.as_ref().filter(|tail| tail.name == *name)?;
        tail.bytes.get(usize::try_from(at.checked_sub(tail.at)?).ok()?..)?.get(..length)
    }

    fn put_tail_back(&mut self) -> Result<(), StoreError> {
        let Some(tail) = self.tail.take() else { return Ok(()) };
        let written =
            self.cache_file(&tail.name).and_then(|file| self.cache.write(file, tail.at, &tail.bytes));
        self.tail = written.is_err().then_some(tail);
        written
    }

    /// Evicts the beginnings of growing files too, and the newest downloads last. Returns whether it has found anything.
    fn evict_for_space(&mut self) -> Result<bool, StoreError> {
        let evictable = self.files.iter().filter_map(|(name, file)| {
            let end = file.evictable_end();
            let tail_bytes = file.length - end;
            let bytes = file.cached_bytes().saturating_sub(tail_bytes);
            let fits = tail_bytes == 0 || (tail_bytes <= TAIL_BYTES_MAX && self.tail.is_none());
            let rank = (self.downloads.protects(name), tail_bytes > 0, file.used_at);
            (file.cache.is_some() && bytes > 0 && fits).then(|| (rank, name.clone(), end, bytes))
        });
        let mut evictable: Vec<_> = evictable.collect();
        evictable.sort_unstable();
        let mut evicted_bytes = 0;
        for (_, name, end, bytes) in evictable {
            self.evict_up_to(&name, end)?;
            evicted_bytes += bytes;
            match self.put_tail_back() {
                Ok(()) if evicted_bytes < EVICTED_BYTES => {}
                Ok(()) | Err(StoreError::Full) => break,
                Err(error) => return Err(error),
            }
        }
        if evicted_bytes > 0 && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "the disk of the cache is full: evicting what the store has, so reads of it take longer; give {} more space",
                self.cache.device().path
            );
        }
        Ok(evicted_bytes > 0)
    }

    /// Removes a file from the cache. The bytes from `end` on become the [`Tail`].
    fn evict_up_to(&mut self, name: &FileName, end: u64) -> Result<(), StoreError> {
        let Some(file) = self.files.get_mut(name) else { return Ok(()) };
        let Some(cache) = file.cache else { return Ok(()) };
        if end < file.length {
            let mut bytes = vec![0; (file.length - end) as usize];
            let read = self.cache.read(cache, end, &mut bytes)?;
            if read < bytes.len() {
                let reason = format!("the cache has {read} of {} bytes at position {end}", bytes.len());
                return Err(StoreError::Missing { file: name.clone(), reason });
            }
            self.tail = Some(Tail { name: name.clone(), at: end, bytes });
        }
        self.cache.close(cache);
        file.forget_cached(end);
        // What has arrived of a running download is gone too.
        self.downloads.fail(name);
        remove_at_once(&mut *self.cache, name)
    }
}
