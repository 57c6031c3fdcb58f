//! Fills a new store with the checkpoint of another engine.
//!
//! The last object is the opening of the first volume, which names the checkpoint. Without it the store
//! counts as new, so no server ever finds a part of the data. Later owners delete the objects of an
//! interrupted import like those of any unfinished checkpoint.

use bytes::Bytes;
use milepost_engine::{AcquireError, Copied, FileName, StoreError, WholeCheckpoint};
use milepost_shared_store::Store;

use crate::VolumeSettings;
use crate::files::{Extent, Manifest, piece_of};
use crate::keys::{self, ObjectRef};
use crate::object::{Body, Object};
use crate::requests::{Outcome, Requests};

/// The name in the opening of an import.
pub(crate) const IMPORTER: &str = "import";
/// An import counts its objects from a random number above this one, so that their keys differ from those of
/// servers and other imports.
const COUNTS_FROM: u64 = 1 << 62;

/// Whether an import has written this object, and not a server.
pub(crate) fn is_imported(object: ObjectRef) -> bool {
    object.count >= COUNTS_FROM
}

/// Why a store was not filled.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The store has a journal.
    #[error(
        "the store {0} already has the data of a cluster; specify a new path or database, and start the servers after the import"
    )]
    InUse(String),
    /// The store fails.
    #[error(transparent)]
    Store(#[from] AcquireError),
    /// A file cannot be read.
    #[error(transparent)]
    Source(#[from] StoreError),
}

/// Checks that the store has no journal.
///
/// # Errors
/// [`ImportError`].
pub fn require_new(store: &mut dyn Store) -> Result<(), ImportError> {
    match Requests(store).newest_volume()? {
        Some(_) => Err(ImportError::InUse(store.place())),
        None => Ok(()),
    }
}

/// Uploads the checkpoint, and begins the journal behind it. `attempt` is a random number.
///
/// # Errors
/// [`ImportError`]. The store has all of the data or none.
pub fn import(
    store: &mut dyn Store,
    from: WholeCheckpoint,
    attempt: u128,
    settings: &VolumeSettings,
    tell: &mut dyn FnMut(Copied),
) -> Result<(), ImportError> {
    begin_volume(store, 1, from, attempt, settings, tell)
}

/// Uploads the checkpoint, and opens a volume that needs nothing before it.
pub(crate) fn begin_volume(
    store: &mut dyn Store,
    volume: u64,
    mut from: WholeCheckpoint,
    attempt: u128,
    settings: &VolumeSettings,
    tell: &mut dyn FnMut(Copied),
) -> Result<(), ImportError> {
    let mut parts = Parts {
        requests: Requests(store),
        object: ObjectRef { volume, count: COUNTS_FROM + attempt as u64 % COUNTS_FROM },
        bytes: Vec::new(),
        bytes_max: settings.part_bytes,
        progress: Copied { total_files: from.files.len(), ..Copied::default() },
        tell,
    };
    let mut manifest = Manifest::default();
    for (name, length_bytes) in std::mem::take(&mut from.files) {
        let extents = parts.add(&mut from, &name, length_bytes)?;
        manifest.write_file(&name, 0, &extents);
    }
    parts.upload()?;
    let Parts { mut requests, object, .. } = parts;
    let root = upload_manifest(&mut requests, &mut manifest, from.document, object, settings)?;
    let opening = Object {
        attempt,
        epoch: from.epoch,
        round: from.covered.next(),
        trimmed_below: from.covered.next(),
        checkpoint: Some(root),
        settled_below: None,
        // Without an address, the first server takes over at once.
        body: Body::Opening { node: IMPORTER.to_owned(), about: Bytes::new() },
    };
    match requests.create(&keys::object(volume, 0), &opening)? {
        Outcome::Created => Ok(()),
        Outcome::Taken(_) => Err(ImportError::InUse(requests.0.place())),
    }
}

/// Uploads the manifest with the names after `last`, and returns that of its root.
fn upload_manifest(
    requests: &mut Requests<'_>,
    manifest: &mut Manifest,
    document: Vec<u8>,
    mut last: ObjectRef,
    settings: &VolumeSettings,
) -> Result<ObjectRef, AcquireError> {
    let document = Bytes::from(document);
    let encoded = manifest.draft(settings.slice_bytes).encode(&document, settings, &mut last);
    for (name, content) in &encoded.pieces {
        requests.upload(&keys::piece(*name), &piece_of(content))?;
    }
    requests.upload(&keys::manifest(encoded.root.name), &encoded.root_bytes)?;
    Ok(encoded.root.name)
}

/// Packs files into objects, and uploads one after the other.
struct Parts<'a> {
    requests: Requests<'a>,
    /// The object that is being filled.
    object: ObjectRef,
    bytes: Vec<u8>,
    bytes_max: usize,
    progress: Copied,
    tell: &'a mut dyn FnMut(Copied),
}

impl Parts<'_> {
    fn add(
        &mut self,
        from: &mut WholeCheckpoint,
        name: &FileName,
        length_bytes: u64,
    ) -> Result<Vec<Extent>, ImportError> {
        let file = from.segments.open(name, length_bytes)?;
        let mut extents = Vec::new();
        let mut done = 0;
        while done < length_bytes {
            let at = self.bytes.len();
            let length = (length_bytes - done).min((self.bytes_max - at) as u64);
            self.bytes.resize(at + length as usize, 0);
            if from.segments.read(file, done, &mut self.bytes[at..])? < length as usize {
                let reason = "the file has become shorter".to_owned();
                return Err(StoreError::Missing { file: name.clone(), reason }.into());
            }
            extents.push(Extent { object: self.object, at: at as u64, length });
            done += length;
            if self.bytes.len() == self.bytes_max {
                self.upload()?;
            }
        }
        from.segments.close(file);
        self.progress.files += 1;
        Ok(extents)
    }

    fn upload(&mut self) -> Result<(), AcquireError> {
        if !self.bytes.is_empty() {
            self.progress.bytes += self.bytes.len() as u64;
            self.requests.upload(&keys::part(self.object), &std::mem::take(&mut self.bytes).into())?;
            self.object.count += 1;
            (self.tell)(self.progress);
        }
        Ok(())
    }
}
