//! Chooses the parts that an [erasure](super::erasure) rewrites to free their *garbage*: the bytes that no file uses any more.
//!
//! - For space: while the parts have more than twice the live bytes, those that are mostly garbage. Each frees more than it copies.
//! - For time: a *purge* takes all parts with any garbage, within a budget. Purges follow the wall clock, so takeovers do not put them off.
//!
//! No manifest has the sizes of parts, so a new owner lists them.

use std::collections::{BTreeMap, VecDeque};

use milepost_engine::{StoreUsage, Task, TaskRecord, TaskReport};
use milepost_shared_store::{Ended, KEYS_PER_LIST_MAX, Key, Lane, Reply, Request, RequestId, Store};

use super::erasure::PARTS_PER_CHECKPOINT;
use super::stored::StoredFiles;
use crate::VolumeSettings;
use crate::keys::{self, ObjectRef};

/// Within [`VolumeSettings::garbage_ms`] this many purges begin, because one takes time and a takeover ends it.
const PURGES_PER_PERIOD: u64 = 2;
/// A purge copies the live bytes divided by this number, or [`VolumeSettings::purge_bytes_min`] if that is more.
const PURGE_DIVISOR: u64 = 20;
/// A purge adds the size of about this many parts to one checkpoint, because the journal grows meanwhile.
const PURGED_PARTS_PER_CHECKPOINT: u64 = 4;

/// The search for the sizes of the parts that earlier owners wrote.
enum Listing {
    NotBegun,
    Running { request: RequestId, after: Option<Key> },
    Done,
}

/// A part with live bytes and garbage.
struct Candidate {
    part: ObjectRef,
    live_bytes: u64,
    garbage_bytes: u64,
}

pub(super) struct Garbage {
    settings: VolumeSettings,
    /// The parts that the owner has not given up, and the sum of their sizes.
    sizes: BTreeMap<ObjectRef, u64>,
    stored_bytes: u64,
    listing: Listing,
    /// The number of intervals between purges since 1970, at the last look at the clock.
    interval: Option<u64>,
    /// A purge waits for the next checkpoint, which knows of all files that were removed before.
    is_purge_due: bool,
    /// That checkpoint has begun, and has yet to choose the parts.
    is_purge_beginning: bool,
    /// The parts that the running purge has yet to rewrite.
    purging: VecDeque<ObjectRef>,
    pub(super) copied_bytes: u64,
    pub(super) record: TaskRecord,
}

impl Garbage {
    pub(super) fn new(settings: VolumeSettings, files: &StoredFiles) -> Self {
        Self {
            settings,
            sizes: BTreeMap::new(),
            stored_bytes: 0,
            listing: if files.part_count() == 0 { Listing::Done } else { Listing::NotBegun },
            interval: None,
            is_purge_due: false,
            is_purge_beginning: false,
            purging: VecDeque::new(),
            copied_bytes: 0,
            record: TaskRecord::default(),
        }
    }

    /// The store has this object, which may be a part.
    pub(super) fn note_stored(&mut self, key: &Key, size_bytes: u64) {
        let Some(part) = keys::parse_part(key) else { return };
        self.forget(part);
        self.sizes.insert(part, size_bytes);
        self.stored_bytes += size_bytes;
    }

    /// The part is about to be deleted, or the store has lost it.
    pub(super) fn forget(&mut self, part: ObjectRef) {
        self.stored_bytes -= self.sizes.remove(&part).unwrap_or(0);
    }

    /// Begins the listing at the first call. Returns whether a purge has become due.
    pub(super) fn note_time(&mut self, store: &mut dyn Store, wall_ms: i64) -> bool {
        if matches!(self.listing, Listing::NotBegun) {
            self.list(store, None);
        }
        let interval = wall_ms.unsigned_abs() / self.settings.garbage_ms.div_ceil(PURGES_PER_PERIOD);
        let is_due = self.interval.replace(interval).is_some_and(|before| before != interval);
        self.is_purge_due |= is_due;
        is_due
    }

    pub(super) fn note_checkpoint_begun(&mut self) {
        if self.is_listed() {
            self.is_purge_beginning |= std::mem::take(&mut self.is_purge_due);
        }
    }

    /// Whether the sizes of all parts are known.
    pub(super) fn is_listed(&self) -> bool {
        matches!(self.listing, Listing::Done)
    }

    fn list(&mut self, store: &mut dyn Store, after: Option<Key>) {
        let request = Request::ListSizes { prefix: keys::parts(), after: after.clone() };
        self.listing = Listing::Running { request: store.begin_in(Lane::Cleanup, request), after };
    }

    /// Handles the answer if it is to the listing, and returns whether it is.
    pub(super) fn answered(&mut self, store: &mut dyn Store, ended: &Ended, files: &StoredFiles) -> bool {
        let after = match &self.listing {
            Listing::Running { request, after } if *request == ended.id => after.clone(),
            _ => return false,
        };
        let Ok(Reply::Sizes(found)) = &ended.result else {
            if let Err(failure) = &ended.result {
                self.record.note_failure(failure);
            }
            self.list(store, after);
            return true;
        };

        self.record.note_success();
        for (key, size_bytes) in found {
            if keys::parse_part(key).is_some_and(|part| files.uses(part)) {
                self.note_stored(key, *size_bytes);
            }
        }
        match found.last() {
            Some((last, _)) if found.len() == KEYS_PER_LIST_MAX => self.list(store, Some(last.clone())),
            _ => self.listing = Listing::Done,
        }
        true
    }

    /// Whether a checkpoint has something to collect. The manifest still has files of `removed_bytes` that are gone.
    pub(super) fn wants_checkpoint(&self, files: &StoredFiles, removed_bytes: u64) -> bool {
        let live_bytes = files.totals().bytes.saturating_sub(removed_bytes);
        self.is_purge_due || !self.purging.is_empty() || self.stored_bytes > self.stored_bytes_max(live_bytes)
    }

    fn stored_bytes_max(&self, live_bytes: u64) -> u64 {
        live_bytes.saturating_mul(2).saturating_add(self.settings.spare_garbage_bytes)
    }

    /// The parts that the running checkpoint rewrites.
    pub(super) fn choose(&mut self, files: &StoredFiles) -> Vec<ObjectRef> {
        if std::mem::take(&mut self.is_purge_beginning) {
            self.plan_purge(files);
        }
        self.drop_purged(files);

        let mut chosen = self.choose_for_space(files);
        let mut rest_bytes = self.settings.part_bytes as u64 * PURGED_PARTS_PER_CHECKPOINT;
        for part in &self.purging {
            if rest_bytes == 0 || chosen.len() >= PARTS_PER_CHECKPOINT {
                break;
            }
            rest_bytes = rest_bytes.saturating_sub(files.live_bytes(*part));
            chosen.push(*part);
        }
        chosen
    }

    /// Drops the parts from the purge that are unused or lost.
    pub(super) fn drop_purged(&mut self, files: &StoredFiles) {
        self.purging.retain(|part| files.uses(*part) && self.sizes.contains_key(part));
    }

    /// Once the limit is passed, it aims at half as much garbage as live bytes, so that few checkpoints have to search all files.
    fn choose_for_space(&self, files: &StoredFiles) -> Vec<ObjectRef> {
        let live_bytes = files.totals().bytes;
        let mut chosen = Vec::new();
        if self.stored_bytes <= self.stored_bytes_max(live_bytes) {
            return chosen;
        }

        let candidates = self.emptiest_first(files);
        let mut garbage_bytes: u64 = candidates.iter().map(|candidate| candidate.garbage_bytes).sum();
        for candidate in candidates.iter().take(PARTS_PER_CHECKPOINT) {
            if garbage_bytes <= live_bytes / 2 || candidate.garbage_bytes <= candidate.live_bytes {
                break;
            }
            garbage_bytes -= candidate.garbage_bytes;
            chosen.push(candidate.part);
        }
        chosen
    }

    fn plan_purge(&mut self, files: &StoredFiles) {
        let budget_bytes = (files.totals().bytes / PURGE_DIVISOR).max(self.settings.purge_bytes_min);
        let mut planned_bytes = 0;
        let mut kept_bytes = 0;
        self.purging.clear();
        for candidate in self.emptiest_first(files) {
            if planned_bytes + candidate.live_bytes <= budget_bytes {
                planned_bytes += candidate.live_bytes;
                self.purging.push_back(candidate.part);
            } else {
                kept_bytes += candidate.garbage_bytes;
            }
        }
        if kept_bytes > 0 {
            tracing::info!(
                budget_bytes,
                kept_bytes,
                "some garbage stays in the store, because removing it would copy too much"
            );
        }
    }

    fn emptiest_first(&self, files: &StoredFiles) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for (part, size_bytes) in &self.sizes {
            let live_bytes = files.live_bytes(*part);
            if files.uses(*part) && live_bytes < *size_bytes {
                candidates.push(Candidate {
                    part: *part,
                    live_bytes,
                    garbage_bytes: size_bytes - live_bytes,
                });
            }
        }
        let cost = |candidate: &Candidate| candidate.live_bytes as f64 / candidate.garbage_bytes as f64;
        candidates.sort_by(|left, right| cost(left).total_cmp(&cost(right)));
        candidates
    }

    pub(super) fn usage(&self, files: &StoredFiles) -> Option<StoreUsage> {
        if !self.is_listed() {
            return None;
        }
        Some(StoreUsage {
            live_bytes: files.totals().bytes,
            stored_bytes: self.stored_bytes,
            copied_bytes: self.copied_bytes,
        })
    }

    pub(super) fn report(&self, files: &StoredFiles) -> TaskReport {
        let excess_bytes = self.stored_bytes.saturating_sub(self.stored_bytes_max(files.totals().bytes));
        let mut backlog = self.purging.len() as u64 + excess_bytes.div_ceil(self.settings.part_bytes as u64);
        if matches!(self.listing, Listing::Running { .. }) {
            backlog += 1;
        }
        self.record.report(Task::GarbageCollection, backlog)
    }
}
