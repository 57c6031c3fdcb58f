//! Chooses what the next manifest has: the changes, and a *slice* of the files and folders that were whole
//! longest ago. The slice lets the oldest manifests leave the chain.

use std::collections::BTreeSet;
use std::sync::Arc;

use milepost_engine::FileName;

use super::Manifest;
use crate::codec::Version;
use crate::files::chain::Subject;
use crate::files::changes::{Changes, Cuts, FileChange, FolderChange};
use crate::files::root::Draft;
use crate::keys::ObjectRef;

/// What an entry counts in a slice beside its lists. It has fewer bytes, but takes as long as that many bytes
/// of extents.
const ENTRY_BYTES: usize = 256;
const EXTENT_BYTES: usize = 32;
const PART_BYTES: usize = 16;
/// A slice has at least the size of everything divided by this number, so that a chain has about this many
/// manifests at most.
const CHAIN_LINKS: usize = 256;

impl Manifest {
    /// The next manifest.
    pub(crate) fn draft(&mut self, slice_bytes: usize) -> Draft {
        // A manifest of version 1 lacks the holders, so no chain can begin with it.
        let is_whole = self.chain.version == Version::One || self.unpublished.is_chain_broken;
        let (slice, earlier) =
            if is_whole { (self.all_subjects(), Vec::new()) } else { self.choose_slice(slice_bytes) };

        let mut files = self.unpublished.files.clone();
        let mut folders = self.unpublished.folders.clone();
        for subject in slice {
            match subject {
                Subject::File(name) => _ = files.insert(name, 0),
                Subject::Folder(folder) => _ = folders.insert(folder, None),
            }
        }
        let changes = Changes {
            files: files.into_iter().map(|(name, kept_bytes)| self.file_change(name, kept_bytes)).collect(),
            folders: folders.into_iter().map(|(folder, added)| self.folder_change(folder, added)).collect(),
            to_erase: self.to_erase.iter().copied().collect(),
        };
        let cuts = Cuts { own: self.unpublished.cuts.clone(), earlier: self.chain.cuts.clone() };
        Draft { totals: self.files.totals(), earlier, cuts, changes }
    }

    fn all_subjects(&self) -> Vec<Subject> {
        let files = self.files.all().keys().cloned().map(Subject::File);
        files.chain(self.holders.keys().cloned().map(Subject::Folder)).collect()
    }

    /// The subjects to repeat, and the manifests that the other subjects need.
    fn choose_slice(&self, slice_bytes: usize) -> (Vec<Subject>, Vec<ObjectRef>) {
        // With a slice as large as the changes, a chain has at most twice the size of a whole manifest.
        let mut rest_bytes = slice_bytes.max(self.changed_bytes()).max(self.whole_bytes() / CHAIN_LINKS);
        let mut slice = Vec::new();
        for (whole_in, subject) in self.chain.oldest_first() {
            let Some(size_bytes) = self.repeated_bytes(subject) else { continue };
            if rest_bytes == 0 {
                return (slice, self.chain.links_from(*whole_in));
            }
            rest_bytes = rest_bytes.saturating_sub(size_bytes);
            slice.push(subject.clone());
        }
        (slice, Vec::new())
    }

    /// The size of a whole entry; `None` if the subject is gone, or its change is whole anyway.
    fn repeated_bytes(&self, subject: &Subject) -> Option<usize> {
        match subject {
            Subject::File(name) if self.unpublished.files.get(name) == Some(&0) => None,
            Subject::File(name) => Some(ENTRY_BYTES + self.files.get(name)?.extents().len() * EXTENT_BYTES),
            Subject::Folder(folder) if self.unpublished.folders.get(folder) == Some(&None) => None,
            Subject::Folder(folder) => Some(ENTRY_BYTES + self.holders.get(folder)?.len() * PART_BYTES),
        }
    }

    /// The size of the entries that are not whole. The whole ones replace older entries by themselves.
    fn changed_bytes(&self) -> usize {
        let changed = self.unpublished.files.iter().filter(|(_, kept_bytes)| **kept_bytes > 0);
        let extents =
            changed.filter_map(|(name, kept_bytes)| Some(self.files.get(name)?.extents_from(*kept_bytes)));
        let parts = self.unpublished.folders.values().flatten();
        extents.map(|extents| ENTRY_BYTES + extents.len() * EXTENT_BYTES).sum::<usize>()
            + parts.map(|parts| ENTRY_BYTES + parts.len() * PART_BYTES).sum::<usize>()
    }

    fn whole_bytes(&self) -> usize {
        (self.files.all().len() + self.holders.len()) * ENTRY_BYTES
            + self.files.extent_count() * EXTENT_BYTES
            + self.holder_count * PART_BYTES
    }

    fn file_change(&self, name: FileName, kept_bytes: u64) -> FileChange {
        let file = self.files.get(&name).expect("the changes of a removed file are forgotten");
        FileChange { extents: file.extents_from(kept_bytes).to_vec(), name, kept_bytes }
    }

    /// A whole entry leaves out the parts that no file uses any more, and so does the memory from now on.
    fn folder_change(&mut self, folder: Arc<str>, added: Option<BTreeSet<ObjectRef>>) -> FolderChange {
        if let Some(added) = added {
            return FolderChange { folder, is_whole: false, parts: added.into_iter().collect() };
        }
        let holders = self.holders.get(&folder).into_iter().flatten();
        let parts: Vec<_> = holders.copied().filter(|part| self.files.uses(*part)).collect();
        self.replace_holders(&folder, parts.iter().copied().collect());
        // If this manifest fails, the next one must tell that too.
        self.unpublished.folders.insert(Arc::clone(&folder), None);
        FolderChange { folder, is_whole: true, parts }
    }
}
