//! The groups to which each client belongs, for the evidence of skips.
//!
//! A consumer names its group only when it gets partitions, which may be weeks ago. So a full table keeps the
//! clients that were lately given records, and forgets idle ones, most of which have ended.

use foldhash::fast::RandomState;
use hashbrown::HashMap;

/// The table has room for this many clients on the smallest machine, about 2 MB.
const CLIENTS_MIN: usize = 20_000;
/// The table has room for one client for this much of the history's memory.
const HISTORY_BYTES_PER_CLIENT: usize = 2_048;
/// A full table forgets its number of clients divided by this, so that many new clients share one search.
const FORGOTTEN_PARTS: usize = 8;
/// A client with more groups counts as a client without any.
pub(super) const CLIENT_GROUPS_MAX: usize = 8;

/// The hash of a client or of a group. If two have the same hash, they share their deliveries.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct NameHash(pub(super) u64);

/// The most clients that a history with this much memory tells apart.
pub(super) fn clients_max(history_bytes: usize) -> usize {
    (history_bytes / HISTORY_BYTES_PER_CLIENT).max(CLIENTS_MIN)
}

#[derive(Default)]
struct KnownClient {
    groups: Vec<NameHash>,
    /// The value of [`ClientGroups::uses`] when the client was last active.
    last_use: u64,
}

#[derive(Default)]
pub(super) struct ClientGroups {
    clients: HashMap<NameHash, KnownClient, RandomState>,
    clients_max: usize,
    /// Counts the activity of all clients.
    uses: u64,
}

impl ClientGroups {
    pub(super) fn new(clients_max: usize) -> Self {
        Self { clients_max, ..Self::default() }
    }

    #[inline]
    pub(super) fn get(&self, client: NameHash) -> Option<&[NameHash]> {
        self.clients.get(&client).map(|known| known.groups.as_slice())
    }

    /// Notes that a client belongs to a group. Returns whether other clients were forgotten to make room.
    pub(super) fn add(&mut self, client: NameHash, group: NameHash) -> bool {
        let groups = &mut self.clients.entry(client).or_default().groups;
        // One group beyond the limit is kept, which marks the client as having too many.
        if groups.len() <= CLIENT_GROUPS_MAX && !groups.contains(&group) {
            groups.push(group);
        }
        self.note_active(client);

        let is_overfull = self.clients.len() > self.clients_max;
        if is_overfull {
            self.forget_idlest();
        }
        is_overfull
    }

    pub(super) fn note_active(&mut self, client: NameHash) {
        if let Some(known) = self.clients.get_mut(&client) {
            self.uses += 1;
            known.last_use = self.uses;
        }
    }

    /// Forgetting accuses nobody, because a client without a group may read for any.
    fn forget_idlest(&mut self) {
        let mut uses: Vec<u64> = self.clients.values().map(|known| known.last_use).collect();
        let (_, first_kept, _) = uses.select_nth_unstable(self.clients.len() / FORGOTTEN_PARTS);
        self.clients.retain(|_, known| known.last_use >= *first_kept);
    }

    /// About how much memory the table takes. A list of groups counts with the room that a `Vec` first
    /// allocates.
    pub(super) fn size_bytes(&self) -> usize {
        self.clients.allocation_size() + self.clients.len() * size_of::<[NameHash; 4]>()
    }
}
