//! What the manifests of a store say: which files there are, where their content is, and which parts hold
//! bytes that must be erased.
//!
//! A reader builds this by applying a [chain](super::chain) of manifests. An owner changes it as soon as the
//! parts of a checkpoint are durable, and remembers what no published manifest has yet. So a failed
//! checkpoint keeps its changes for the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use milepost_engine::FileName;
use milepost_shared_store::Key;

use super::chain::Chain;
use super::changes::{Changes, FileCuts};
use super::root::{Draft, Root};
use super::stored::{Extent, StoredFiles, UNKNOWN};
use crate::codec::Invalid;
use crate::keys::{self, ObjectRef};

mod drafting;

/// The memory of an owner for a file, an extent, a part, and a part that holds unused bytes of one folder.
const FILE_MEMORY_BYTES: usize = 700;
const EXTENT_MEMORY_BYTES: usize = size_of::<Extent>();
const PART_MEMORY_BYTES: usize = 220;
const HOLDER_MEMORY_BYTES: usize = 32;

/// The files of a store.
#[derive(Debug, Default)]
pub(crate) struct Manifest {
    files: StoredFiles,
    /// For each folder, the parts with bytes that were uploaded again, or whose file was removed. A part that
    /// no file uses any more stays here until a manifest repeats the folder.
    holders: BTreeMap<Arc<str>, BTreeSet<ObjectRef>>,
    holder_count: usize,
    /// The parts with bytes of removed folders.
    to_erase: BTreeSet<ObjectRef>,
    chain: Chain,
    unpublished: Unpublished,
}

/// What has changed since the newest published manifest.
#[derive(Debug, Default)]
struct Unpublished {
    cuts: FileCuts,
    /// The files with new extents, each with the length before those.
    files: BTreeMap<FileName, u64>,
    /// The folders with new holders; `None` if the next manifest must have all of them.
    folders: BTreeMap<Arc<str>, Option<BTreeSet<ObjectRef>>>,
    /// The parts that are new or have lost their last extent. Those without an extent are deleted when the
    /// next manifest counts.
    doubtful_parts: BTreeSet<ObjectRef>,
    /// The store has lost an object of the chain, so the next manifest must not need it.
    is_chain_broken: bool,
}

impl Manifest {
    pub(crate) fn files(&self) -> &StoredFiles {
        &self.files
    }

    /// The last manifest that was applied or published.
    pub(crate) fn newest(&self) -> Option<ObjectRef> {
        self.chain.newest()
    }

    /// The size of its root.
    pub(super) fn root_bytes(&self) -> u64 {
        self.chain.root_bytes
    }

    pub(crate) fn part_keys(&self) -> BTreeSet<Key> {
        self.files.parts().map(keys::part).collect()
    }

    /// The keys of all parts, manifests and pieces that a successor needs.
    pub(crate) fn keys(&self) -> BTreeSet<Key> {
        self.files.parts().map(keys::part).chain(self.chain.keys()).collect()
    }

    /// Whether the files or the published chain need this object.
    pub(super) fn needs(&self, object: ObjectRef) -> bool {
        self.files.uses(object) || self.unpublished.doubtful_parts.contains(&object) || self.chain.has(object)
    }

    pub(super) fn parts_to_erase(&self) -> &BTreeSet<ObjectRef> {
        &self.to_erase
    }

    pub(super) fn note_broken_chain(&mut self) {
        self.unpublished.is_chain_broken = true;
    }

    /// Whether the store has lost an object of the chain.
    pub(crate) fn is_chain_broken(&self) -> bool {
        self.unpublished.is_chain_broken
    }

    /// Whether a checkpoint must follow even if clients write nothing.
    pub(super) fn wants_checkpoint(&self) -> bool {
        !self.to_erase.is_empty() || self.unpublished.is_chain_broken
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.files.all().len() * FILE_MEMORY_BYTES
            + self.files.extent_count() * EXTENT_MEMORY_BYTES
            + self.files.part_count() * PART_MEMORY_BYTES
            + self.holder_count * HOLDER_MEMORY_BYTES
    }

    /// Replaces the holders of a folder, and returns the old ones.
    fn replace_holders(&mut self, folder: &Arc<str>, parts: BTreeSet<ObjectRef>) -> BTreeSet<ObjectRef> {
        let old = self.holders.remove(folder).unwrap_or_default();
        self.holder_count = self.holder_count + parts.len() - old.len();
        if !parts.is_empty() {
            self.holders.insert(Arc::clone(folder), parts);
        }
        old
    }

    /// Returns whether the part is new to the folder.
    fn add_holder(&mut self, folder: &Arc<str>, part: ObjectRef) -> bool {
        let is_new = self.holders.entry(Arc::clone(folder)).or_default().insert(part);
        if is_new {
            self.holder_count += 1;
        }
        is_new
    }
}

/// What readers do.
impl Manifest {
    /// Applies the next manifest of a chain.
    pub(super) fn apply(&mut self, root: &Root, cuts: FileCuts, changes: &Changes) {
        self.apply_cuts(&cuts);
        for file in &changes.files {
            self.files.write(&file.name, file.kept_bytes, &file.extents);
        }
        for folder in &changes.folders {
            if folder.is_whole {
                self.replace_holders(&folder.folder, folder.parts.iter().copied().collect());
                continue;
            }
            for part in &folder.parts {
                self.add_holder(&folder.folder, *part);
            }
        }
        self.to_erase = changes.to_erase.iter().copied().collect();
        self.chain.add(root, cuts, changes);
    }

    pub(super) fn apply_cuts(&mut self, cuts: &FileCuts) {
        for (name, kept_bytes) in cuts {
            self.files.cut(name, *kept_bytes);
        }
    }

    /// Checks that the chain of this root, which was applied last, has given exactly the files of its
    /// checkpoint.
    pub(super) fn complete(&mut self, root: &Root) -> Result<(), Invalid> {
        self.chain.shorten_to(root);
        let has_all = root.totals.is_none_or(|totals| totals == self.files.totals());
        if has_all && !self.files.uses(UNKNOWN) { Ok(()) } else { Err(Invalid::Damaged) }
    }

    /// Lets the next manifest have everything whole if the store lacks an object of the chain. A standby
    /// still knows its content.
    pub(crate) fn note_missing(&mut self, missing: &BTreeSet<Key>) {
        self.unpublished.is_chain_broken |= self.chain.keys().any(|key| missing.contains(&key));
    }
}

/// What an owner does.
impl Manifest {
    /// The store has this new part.
    pub(super) fn note_uploaded(&mut self, part: ObjectRef) {
        self.unpublished.doubtful_parts.insert(part);
    }

    /// Keeps at most this many bytes of a file, because the others are not its content any more. With 0 it
    /// removes the file. Returns the number of extents that are gone.
    pub(super) fn cut_file(&mut self, name: &FileName, kept_bytes: u64) -> usize {
        let Some(file) = self.files.get(name) else { return 0 };
        if kept_bytes > 0 && kept_bytes >= file.length() {
            return 0;
        }
        let cut = self.unpublished.cuts.entry(name.clone()).or_insert(kept_bytes);
        *cut = kept_bytes.min(*cut);
        if kept_bytes == 0 {
            self.unpublished.files.remove(name);
        } else {
            self.note_changed(name, kept_bytes);
        }
        let dropped = self.files.cut(name, kept_bytes);
        self.note_unused(&name.directory, &dropped);
        dropped.len()
    }

    /// Replaces the bytes of a file from `kept_bytes` on by extents that begin with the same content.
    pub(crate) fn write_file(&mut self, name: &FileName, kept_bytes: u64, extents: &[Extent]) {
        self.note_changed(name, kept_bytes);
        let dropped = self.files.write(name, kept_bytes, extents);
        self.note_unused(&name.directory, &dropped);
    }

    /// Erasure has copied the extent with this index and this position in its file.
    pub(super) fn move_extent(&mut self, name: &FileName, (index, position): (usize, u64), to: Extent) {
        self.note_changed(name, position);
        self.files.relocate(name, index, to);
    }

    /// Erasure has copied all extents of this part that the store still has.
    pub(super) fn note_erased(&mut self, part: ObjectRef) {
        self.to_erase.remove(&part);
        self.unpublished.doubtful_parts.insert(part);
    }

    /// The parts with bytes of this folder must be erased.
    pub(super) fn remove_folder(&mut self, folder: &Arc<str>) -> usize {
        let holders = self.replace_holders(folder, BTreeSet::new());
        if !holders.is_empty() {
            self.unpublished.folders.insert(Arc::clone(folder), None);
        }
        self.to_erase.extend(holders.iter().filter(|part| self.files.uses(**part)));
        holders.len()
    }

    /// These extents have bytes of a folder, and belong to no file.
    pub(super) fn note_unused(&mut self, folder: &Arc<str>, extents: &[Extent]) {
        for part in extents.iter().map(|extent| extent.object) {
            if !self.files.uses(part) {
                self.note_erased(part);
                continue;
            }
            if !self.holders.contains_key(folder) {
                self.unpublished.folders.insert(Arc::clone(folder), None);
            }
            if self.add_holder(folder, part) {
                let added =
                    self.unpublished.folders.entry(Arc::clone(folder)).or_insert(Some(BTreeSet::new()));
                if let Some(added) = added {
                    added.insert(part);
                }
            }
        }
    }

    fn note_changed(&mut self, name: &FileName, from: u64) {
        let kept_bytes = self.unpublished.files.entry(name.clone()).or_insert(from);
        *kept_bytes = from.min(*kept_bytes);
    }

    /// A durable round names the manifest of this draft. Returns the objects that nothing needs any more.
    pub(super) fn publish(&mut self, root: &Root, draft: Draft) -> Vec<Key> {
        let parts = std::mem::take(&mut self.unpublished).doubtful_parts;
        let mut unused = self.chain.add(root, draft.cuts.own, &draft.changes);
        unused.extend(self.chain.shorten_to(root));
        unused.extend(parts.into_iter().filter(|part| !self.files.uses(*part)).map(keys::part));
        unused
    }

    #[cfg(test)]
    pub(super) fn forget_changes(&mut self) {
        self.unpublished = Unpublished::default();
    }

    #[cfg(test)]
    pub(super) fn move_extent_unnoted(&mut self, name: &FileName, index: usize, to: Extent) {
        self.files.relocate(name, index, to);
    }
}
