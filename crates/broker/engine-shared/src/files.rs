//! The segment files: a local cache in front of the store.

mod cached;
mod chain;
mod changes;
mod copies;
mod creations;
mod deletions;
mod downloads;
mod erasure;
mod garbage;
mod leftovers;
mod loading;
mod manifest;
mod root;
mod segments;
mod stored;
mod upload;

pub(crate) use copies::{FileCopies, download};
pub(crate) use loading::{catch_up, load_manifest, unless_lost};
pub(crate) use manifest::Manifest;
pub(crate) use root::{Root, piece_of};
pub(crate) use segments::StoreSegments;
pub(crate) use stored::Extent;

/// A manifest and its document, which is `None` before the first checkpoint.
pub(crate) type Checkpoint = (Manifest, Option<Vec<u8>>);
