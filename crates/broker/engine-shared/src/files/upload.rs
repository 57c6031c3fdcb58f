//! A running checkpoint: uploads what is new of its files, copies the parts that must be erased, uploads the
//! manifest, and waits until the journal names it. It changes the [`Manifest`] in memory as soon as the parts
//! of a stage are durable.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use milepost_engine::{FileName, TaskRecord};
use milepost_shared_store::{Ended, Request, Store};

use super::creations::Creations;
use super::erasure::{Cause, Erasing, Erasure, Placed};
use super::garbage::Garbage;
use super::manifest::Manifest;
use super::root::{Draft, Encoded, Root, piece_of};
use super::stored::Extent;
use crate::keys::{self, ObjectRef};
use crate::requests::log_lost_part;
use crate::{CollectorBug, VolumeSettings};

/// How many bytes one step reads from the cache, so that it takes no longer than a few milliseconds.
pub(super) const STEP_BYTES: u64 = 2 << 20;
/// A change of the manifest in memory takes about as long as reading this many bytes: for a file, and for
/// each of its extents.
const FILE_WORK_BYTES: u64 = 4 << 10;
const EXTENT_WORK_BYTES: u64 = 512;

/// A file of the checkpoint that has changed.
#[derive(Clone, Debug)]
pub(super) struct Changed {
    pub(super) name: FileName,
    pub(super) generation: u64,
    /// The store has this much of its content.
    pub(super) stored_bytes: u64,
    /// The upload begins here. Short extents before `stored_bytes` are uploaded again.
    pub(super) kept_bytes: u64,
    /// Its length when the checkpoint began.
    pub(super) length: u64,
}

/// What was removed since the last checkpoint began.
#[derive(Default)]
pub(super) struct Removed {
    /// Files, also those that were created anew.
    pub(super) files: BTreeSet<FileName>,
    /// The bytes that the store has of these files.
    pub(super) stored_bytes: u64,
    pub(super) directories: BTreeSet<Arc<str>>,
}

/// What a checkpoint works with.
pub(super) struct Means<'a> {
    pub(super) store: &'a mut dyn Store,
    pub(super) manifest: &'a mut Manifest,
    pub(super) creations: &'a mut Creations,
    pub(super) erasure_record: &'a mut TaskRecord,
    pub(super) garbage: &'a mut Garbage,
    /// The name of the last object of this ownership.
    pub(super) last_object: &'a mut ObjectRef,
    /// The size of the last manifest.
    pub(super) manifest_bytes: &'a mut u64,
}

impl Means<'_> {
    fn record(&mut self, cause: Cause) -> &mut TaskRecord {
        match cause {
            Cause::DeletedTopic => self.erasure_record,
            Cause::Garbage => &mut self.garbage.record,
        }
    }
}

/// What the checkpoint does next.
pub(super) enum Next {
    /// Read this many bytes of a file from this position, for [`Upload::add`].
    Read { file: Changed, at: u64, length: u64 },
    /// The manifest in memory has all bytes of this file now.
    Recorded(Changed),
    /// It has done work that takes as long as reading this many bytes, and can go on.
    Worked(u64),
    /// Wait for an answer of the store.
    Wait,
    /// The manifest is stored; the journal must name it.
    Publish(ObjectRef),
}

enum Stage {
    Removing,
    Reading,
    /// All parts with new bytes are durable.
    Recording,
    Erasing(Erasure),
    /// All copies of the erasure are durable.
    Moving,
    /// The manifest is on its way to the store.
    Describing {
        draft: Draft,
        encoded: Encoded,
    },
    /// So is its root.
    Publishing {
        draft: Draft,
        root: Root,
    },
}

/// A running checkpoint.
pub(super) struct Upload {
    settings: VolumeSettings,
    stage: Stage,
    document: Bytes,
    removed: Removed,
    /// The files that still have bytes to read.
    unread: VecDeque<Changed>,
    /// The new extents of the first of them, and their length.
    extents: Vec<Extent>,
    read_bytes: u64,
    /// The files whose new bytes are all read.
    read: VecDeque<(Changed, Vec<Extent>)>,
    /// The folders and the new extents of files that were removed while they were read.
    abandoned: Vec<(Arc<str>, Vec<Extent>)>,
    /// The part that is being filled.
    part: Option<(ObjectRef, Vec<u8>)>,
    /// The parts that the manifest in memory does not know yet.
    new_parts: Vec<ObjectRef>,
    /// The extents that erasure has copied, with their new places, and the parts that they were in.
    moved: Vec<Placed>,
    erased: Vec<ObjectRef>,
    /// The cause of the running erasure.
    cause: Cause,
}

impl Upload {
    pub(super) fn new(
        files: VecDeque<Changed>,
        removed: Removed,
        document: Vec<u8>,
        settings: VolumeSettings,
    ) -> Self {
        Self {
            settings,
            stage: Stage::Removing,
            document: document.into(),
            removed,
            unread: files,
            extents: Vec::new(),
            read_bytes: 0,
            read: VecDeque::new(),
            abandoned: Vec::new(),
            part: None,
            new_parts: Vec::new(),
            moved: Vec::new(),
            erased: Vec::new(),
            cause: Cause::DeletedTopic,
        }
    }

    /// Continues, and returns what the caller must do. A failure shows in the [`Creations`].
    pub(super) fn next(&mut self, means: &mut Means<'_>) -> Next {
        if means.creations.is_failing() {
            return Next::Wait;
        }
        match &self.stage {
            Stage::Removing => self.remove_next(means.manifest),
            Stage::Reading => self.read_next(means),
            Stage::Recording => self.record_next(means.manifest),
            Stage::Erasing(_) => self.erase_next(means),
            Stage::Moving => self.move_next(means),
            Stage::Describing { .. } => self.describe_next(means),
            Stage::Publishing { root, .. } if means.creations.are_durable() => Next::Publish(root.name),
            Stage::Publishing { .. } => Next::Wait,
        }
    }

    fn enter(&mut self, stage: Stage) -> Next {
        self.stage = stage;
        Next::Worked(0)
    }

    /// The files come first, because their parts become holders of their folders.
    fn remove_next(&mut self, manifest: &mut Manifest) -> Next {
        if let Some(name) = self.removed.files.pop_first() {
            return worked_on(manifest.cut_file(&name, 0));
        }
        if let Some(folder) = self.removed.directories.pop_first() {
            return worked_on(manifest.remove_folder(&folder));
        }
        self.enter(Stage::Reading)
    }

    fn read_next(&mut self, means: &mut Means<'_>) -> Next {
        while let Some(file) = self.unread.front() {
            let at = file.kept_bytes + self.read_bytes;
            if at >= file.length {
                let extents = self.take_extents();
                self.read.extend(self.unread.pop_front().map(|file| (file, extents)));
                continue;
            }
            if !means.creations.has_room() {
                return Next::Wait;
            }
            let length =
                (file.length - at).min(self.room_bytes()).min(STEP_BYTES).min(self.settings.extent_bytes_max);
            return Next::Read { file: file.clone(), at, length };
        }
        if self.finish_parts(means) { self.enter(Stage::Recording) } else { Next::Wait }
    }

    /// Adds the bytes that [`Next::Read`] asked for. `None`: the file was removed meanwhile, and a durable
    /// record says so.
    pub(super) fn add(&mut self, means: &mut Means<'_>, bytes: Option<&[u8]>) {
        let Some(bytes) = bytes else {
            let extents = self.take_extents();
            self.abandoned.extend(self.unread.pop_front().map(|file| (file.name.directory, extents)));
            return;
        };
        let new = self.fill_part(means, bytes);
        self.read_bytes += new.length;
        let bytes_max = self.settings.extent_bytes_max;
        match self.extents.last_mut() {
            Some(last) if last.object == new.object && last.length + new.length <= bytes_max => {
                last.length += new.length;
            }
            _ => self.extents.push(new),
        }
    }

    fn take_extents(&mut self) -> Vec<Extent> {
        self.read_bytes = 0;
        std::mem::take(&mut self.extents)
    }

    /// How many bytes the part still takes.
    fn room_bytes(&self) -> u64 {
        let filled_bytes = self.part.as_ref().map_or(0, |(_, part)| part.len());
        self.settings.part_bytes.saturating_sub(filled_bytes).max(1) as u64
    }

    /// Adds bytes to the part, and uploads it if it is full then. Returns their place.
    fn fill_part(&mut self, means: &mut Means<'_>, bytes: &[u8]) -> Extent {
        if bytes.len() as u64 > self.room_bytes() {
            self.store_part(means);
        }
        let (object, part) = self.part.get_or_insert_with(|| (means.last_object.take_next(), Vec::new()));
        let extent = Extent { object: *object, at: part.len() as u64, length: bytes.len() as u64 };
        part.extend_from_slice(bytes);
        if part.len() >= self.settings.part_bytes {
            self.store_part(means);
        }
        extent
    }

    fn store_part(&mut self, means: &mut Means<'_>) {
        let Some((object, bytes)) = self.part.take() else { return };
        self.new_parts.push(object);
        means.creations.begin(means.store, keys::part(object), bytes.into_boxed_slice().into());
    }

    /// Uploads the last part. Returns whether all are durable, and belong to the manifest in memory.
    fn finish_parts(&mut self, means: &mut Means<'_>) -> bool {
        self.store_part(means);
        if !means.creations.are_durable() {
            return false;
        }
        means.creations.keep();
        for part in self.new_parts.drain(..) {
            means.manifest.note_uploaded(part);
        }
        true
    }

    /// The abandoned files come last, because only a part that some file uses can be a holder.
    fn record_next(&mut self, manifest: &mut Manifest) -> Next {
        if let Some((file, extents)) = self.read.pop_front() {
            manifest.cut_file(&file.name, file.stored_bytes);
            manifest.write_file(&file.name, file.kept_bytes, &extents);
            return Next::Recorded(file);
        }
        if let Some((folder, extents)) = self.abandoned.pop() {
            manifest.note_unused(&folder, &extents);
            return worked_on(extents.len());
        }
        self.enter(Stage::Erasing(Erasure::new(manifest.parts_to_erase().iter().copied())))
    }

    fn erase_next(&mut self, means: &mut Means<'_>) -> Next {
        let Stage::Erasing(erasure) = &mut self.stage else { return Next::Wait };
        if !means.creations.has_room() {
            return Next::Wait;
        }
        let has_skipped = erasure.has_skipped;
        match erasure.next(means.store, means.manifest) {
            Erasing::Searching => Next::Worked(STEP_BYTES),
            Erasing::Waiting => Next::Wait,
            Erasing::Copy { part, start, content, extents } => {
                let end = start + content.len() as u64;
                let (found, lost): (Vec<_>, Vec<_>) =
                    extents.into_iter().partition(|placed| placed.extent.at + placed.extent.length <= end);
                // What the store has lost stays where it was, so that a takeover notices. Another attempt
                // would not free the part.
                if !lost.is_empty() {
                    erasure.has_skipped = true;
                    log_lost_part(means.store, part);
                    means.record(self.cause).note_failure(format!("the store lacks {}", keys::part(part)));
                    means.garbage.forget(part);
                }
                for placed in found {
                    let bytes =
                        &content[(placed.extent.at - start) as usize..][..placed.extent.length as usize];
                    self.copy(means, placed, bytes);
                }
                if self.has_collector_bug(CollectorBug::PartDeletedEarly) {
                    means.store.begin(Request::Delete { key: keys::part(part) });
                }
                self.erased.push(part);
                Next::Worked(content.len() as u64)
            }
            Erasing::Done if self.finish_parts(means) => {
                // The collector has also done its work if all garbage was in parts that need no copy.
                let has_collected = self.cause == Cause::Garbage && means.garbage.is_collecting();
                if !has_skipped && (has_collected || !self.erased.is_empty()) {
                    means.record(self.cause).note_success();
                }
                self.enter(Stage::Moving)
            }
            Erasing::Done => Next::Wait,
        }
    }

    fn copy(&mut self, means: &mut Means<'_>, placed: Placed, bytes: &[u8]) {
        if self.has_collector_bug(CollectorBug::LiveExtentLeftOut)
            && let [first] = &self.moved[..]
        {
            let extent = Extent { length: placed.extent.length, ..first.extent };
            return self.moved.push(Placed { extent, ..placed });
        }

        let extent = self.fill_part(means, bytes);
        self.moved.push(Placed { extent, ..placed });
        if self.cause == Cause::Garbage {
            means.garbage.copied_bytes += extent.length;
        }
    }

    fn has_collector_bug(&self, bug: CollectorBug) -> bool {
        self.cause == Cause::Garbage && self.settings.has_collector_bug(bug)
    }

    fn move_next(&mut self, means: &mut Means<'_>) -> Next {
        if let Some(Placed { file, index, position, extent }) = self.moved.pop() {
            #[cfg(test)]
            if self.settings.has_bug(crate::Bug::MovedExtentLeftOut) {
                means.manifest.move_extent_unnoted(&file, index, extent);
                return worked_on(0);
            }
            means.manifest.move_extent(&file, (index, position), extent);
            return worked_on(0);
        }
        for part in self.erased.drain(..) {
            means.manifest.note_erased(part);
        }
        if self.cause == Cause::DeletedTopic {
            self.cause = Cause::Garbage;
            return self.enter(Stage::Erasing(Erasure::new(means.garbage.choose(means.manifest.files()))));
        }
        means.garbage.drop_purged(means.manifest.files());
        self.describe(means)
    }

    /// Encodes the manifest.
    fn describe(&mut self, means: &mut Means<'_>) -> Next {
        let draft = means.manifest.draft(self.settings.slice_bytes);
        #[cfg(test)]
        let draft = self.cut_early(draft);
        let encoded = draft.encode(&std::mem::take(&mut self.document), &self.settings, means.last_object);
        *means.manifest_bytes = encoded.size_bytes;
        self.enter(Stage::Describing { draft, encoded })
    }

    #[cfg(test)]
    fn cut_early(&self, mut draft: Draft) -> Draft {
        if self.settings.has_bug(crate::Bug::ChainCutEarly) && !draft.earlier.is_empty() {
            draft.earlier.remove(0);
        }
        draft
    }

    /// Uploads the pieces, and the root when they are durable.
    fn describe_next(&mut self, means: &mut Means<'_>) -> Next {
        let Stage::Describing { encoded, .. } = &mut self.stage else { return Next::Wait };
        if means.creations.has_room()
            && let Some((name, content)) = encoded.pieces.pop_front()
        {
            #[cfg(test)]
            if self.settings.has_bug(crate::Bug::RootBeforePieces) {
                let key = keys::piece(name);
                let bytes = piece_of(&content);
                means.store.begin(Request::Create { key, bytes });
                return Next::Worked(0);
            }
            means.creations.begin(means.store, keys::piece(name), piece_of(&content));
            return Next::Worked(content.len() as u64);
        }
        if means.creations.are_durable()
            && let Stage::Describing { draft, encoded } = std::mem::replace(&mut self.stage, Stage::Moving)
        {
            means.creations.begin(means.store, keys::manifest(encoded.root.name), encoded.root_bytes);
            self.stage = Stage::Publishing { draft, root: encoded.root };
        }
        Next::Wait
    }

    /// Handles an answer that may be to the read of an erasure.
    pub(super) fn answered(&mut self, ended: Ended, means: &mut Means<'_>) {
        let Stage::Erasing(erasure) = &mut self.stage else { return };
        let Some(refused) = erasure.answered(ended, means.record(self.cause)) else { return };
        // Garbage can wait, and each further part might cost the checkpoint a timeout.
        if self.cause == Cause::Garbage {
            erasure.end_early();
            means.garbage.note_refused(refused);
        }
    }

    /// The manifest that the journal names now.
    pub(super) fn finish(self) -> (Root, Draft) {
        let Stage::Publishing { draft, root } = self.stage else {
            panic!("only a stored manifest is published")
        };
        (root, draft)
    }
}

/// The work on a file or a folder with this many extents or parts.
pub(super) fn work_bytes(extents: usize) -> u64 {
    FILE_WORK_BYTES + extents as u64 * EXTENT_WORK_BYTES
}

fn worked_on(extents: usize) -> Next {
    Next::Worked(work_bytes(extents))
}
