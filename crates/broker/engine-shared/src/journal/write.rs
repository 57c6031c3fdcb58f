//! The objects that an owner has begun to create.

use bytes::Bytes;
use milepost_engine::RoundNumber;
use milepost_shared_store::Key;

use crate::keys::ObjectRef;

/// An object on its way into the volume.
pub(super) struct Write {
    /// The volume and the number.
    pub(super) place: (u64, u64),
    pub(super) key: Key,
    pub(super) bytes: Bytes,
    pub(super) kind: Kind,
    /// Its number among all writes, for proofs.
    pub(super) sequence: u64,
    pub(super) checkpoint: Option<ObjectRef>,
    pub(super) trimmed_below: RoundNumber,
    /// The count of connections when it began.
    pub(super) connections: u64,
    pub(super) is_written: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Round(RoundNumber),
    /// The owner closes its own volume.
    Seal,
    /// It opens the next one.
    Opening,
}
