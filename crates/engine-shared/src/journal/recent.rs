//! The objects that an owner has created last, so that it can write them again if the store goes back in time.

use std::collections::VecDeque;

use bytes::Bytes;
use milepost_shared_store::Key;

/// What the rounds of two checkpoints need, or their parts.
const RECENT_BYTES_MAX: usize = 32 << 20;
/// The memory of an entry besides the content, so that small objects have a bound too.
const ENTRY_BYTES: usize = 1 << 10;

/// Oldest first.
#[derive(Default)]
pub(super) struct Recent {
    objects: VecDeque<(Key, Bytes)>,
    size_bytes: usize,
}

impl Recent {
    pub(super) fn add(&mut self, key: Key, bytes: Bytes) {
        self.size_bytes += ENTRY_BYTES + bytes.len();
        self.objects.push_back((key, bytes));
        while let Some((_, oldest)) = self.objects.pop_front_if(|_| self.size_bytes > RECENT_BYTES_MAX) {
            self.size_bytes -= ENTRY_BYTES + oldest.len();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &Bytes)> {
        self.objects.iter().map(|(key, bytes)| (key, bytes))
    }
}
