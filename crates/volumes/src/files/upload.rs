//! A running checkpoint: uploads what is new of its files, then the manifest, and waits until the journal names it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use milepost_storage::FileName;
use milepost_store::{Key, Reply, Request, RequestId, Store};

use super::manifest::{Extent, Manifest, StoredFile};
use crate::keys::{self, ObjectRef};

/// How many bytes one step reads from the cache, so that it takes no longer than a few milliseconds.
pub(super) const STEP_BYTES: u64 = 2 << 20;
/// How many parts are uploaded at the same time. They are in memory, and share the network with rounds.
const PARTS_IN_FLIGHT_MAX: usize = 4;

/// A file of the checkpoint that has new bytes.
#[derive(Clone, Debug)]
pub(super) struct Changed {
    pub(super) name: FileName,
    pub(super) generation: u64,
    /// What the store has of it, as far as it stays.
    pub(super) stored: StoredFile,
    /// Its length when the checkpoint began.
    pub(super) length: u64,
}

/// What the checkpoint does next.
pub(super) enum Next {
    /// Read this many bytes of a file from this position, for [`Upload::add`].
    Read { file: Changed, at: u64, length: u64 },
    /// Wait for an answer of the store.
    Wait,
    /// The manifest is stored; the journal must name it.
    Publish(ObjectRef),
}

/// A running checkpoint.
pub(super) struct Upload {
    document: Vec<u8>,
    /// The files that still have bytes to read, the first one in part.
    unread: VecDeque<Changed>,
    /// Files whose new bytes are all read.
    changed: Vec<Changed>,
    removed: BTreeSet<FileName>,
    part_bytes: usize,
    /// The object that is being filled.
    part: (ObjectRef, Vec<u8>),
    /// Objects without a good answer.
    creating: BTreeMap<RequestId, (Key, Bytes)>,
    manifest: Option<(ObjectRef, Manifest)>,
}

impl Upload {
    pub(super) fn new(
        files: VecDeque<Changed>,
        removed: BTreeSet<FileName>,
        document: Vec<u8>,
        part_bytes: usize,
        first: ObjectRef,
    ) -> Self {
        Self {
            document,
            unread: files,
            changed: Vec::new(),
            removed,
            part_bytes,
            part: (first, Vec::new()),
            creating: BTreeMap::new(),
            manifest: None,
        }
    }

    /// Continues, and returns what the caller must do. `published` is the manifest of the checkpoint before.
    pub(super) fn next(
        &mut self,
        store: &mut dyn Store,
        published: &Manifest,
        new_object: &mut impl FnMut() -> ObjectRef,
    ) -> Next {
        while let Some(file) = self.unread.front() {
            if self.creating.len() >= PARTS_IN_FLIGHT_MAX {
                return Next::Wait;
            }
            let at = file.stored.length();
            if at < file.length {
                let room = self.part_bytes.saturating_sub(self.part.1.len()).max(1) as u64;
                let length = (file.length - at).min(room).min(STEP_BYTES);
                return Next::Read { file: file.clone(), at, length };
            }
            self.changed.extend(self.unread.pop_front());
        }
        if !self.part.1.is_empty() {
            self.store_part(store, new_object());
        }
        if !self.creating.is_empty() {
            return Next::Wait;
        }
        if let Some((object, _)) = &self.manifest {
            return Next::Publish(*object);
        }
        let mut manifest = published.clone();
        manifest.0.retain(|name, _| !self.removed.contains(name));
        let changed = self.changed.iter().map(|file| (file.name.clone(), file.stored.clone()));
        manifest.0.extend(changed);
        let object = new_object();
        let bytes = manifest.encode(&self.document);
        self.manifest = Some((object, manifest));
        self.create(store, keys::manifest(object), bytes);
        Next::Wait
    }

    /// Adds the bytes that [`Next::Read`] asked for. `None`: the file was removed meanwhile, and a durable record says so.
    pub(super) fn add(
        &mut self,
        store: &mut dyn Store,
        bytes: Option<&[u8]>,
        new_object: &mut impl FnMut() -> ObjectRef,
    ) {
        let Some(file) = self.unread.front_mut() else { return };
        let Some(bytes) = bytes else {
            self.unread.pop_front();
            return;
        };
        let (object, part) = &mut self.part;
        let (at, length) = (part.len() as u64, bytes.len() as u64);
        part.extend_from_slice(bytes);
        match file.stored.0.last_mut().filter(|last| last.object == *object && last.at + last.length == at) {
            Some(last) => last.length += length,
            None => file.stored.0.push(Extent { object: *object, at, length }),
        }
        if part.len() >= self.part_bytes {
            self.store_part(store, new_object());
        }
    }

    fn store_part(&mut self, store: &mut dyn Store, next: ObjectRef) {
        let (object, bytes) = std::mem::replace(&mut self.part, (next, Vec::new()));
        self.create(store, keys::part(object), bytes.into());
    }

    fn create(&mut self, store: &mut dyn Store, key: Key, bytes: Bytes) {
        let id = store.begin(Request::Create { key: key.clone(), bytes: bytes.clone() });
        self.creating.insert(id, (key, bytes));
    }

    /// Handles the answer to one of its requests. Nobody else uses these keys, so an object that exists is its own.
    pub(super) fn answered(
        &mut self,
        store: &mut dyn Store,
        request: RequestId,
        result: &Result<Reply, milepost_store::Failure>,
    ) {
        let Some((key, bytes)) = self.creating.remove(&request) else { return };
        let again = match result {
            Ok(Reply::Created | Reply::Found(_)) => return,
            // Only a look tells whether the object exists.
            Ok(Reply::NotCreated) | Err(_) => Request::Get { key: key.clone(), part: Some(0..1) },
            Ok(_) => Request::Create { key: key.clone(), bytes: bytes.clone() },
        };
        let id = store.begin(again);
        self.creating.insert(id, (key, bytes));
    }

    /// Gives the checkpoint up. Returns the files that it would have removed.
    pub(super) fn cancel(self) -> BTreeSet<FileName> {
        self.removed
    }

    /// The files as the checkpoint has them, with their generations, and the new manifest.
    pub(super) fn finish(self) -> (Vec<Changed>, Manifest) {
        (self.changed, self.manifest.map(|(_, manifest)| manifest).unwrap_or_default())
    }
}
