//! The groups of a shard, by id.

use std::hash::BuildHasher as _;
use std::sync::Arc;

use hashbrown::HashTable;
use milepost_model::KeyedHash;

use super::HardGroup;
use super::names::is_same;

/// The groups by id.
#[derive(Debug)]
pub(super) struct GroupTable {
    groups: HashTable<HardGroup>,
    hasher: KeyedHash,
    /// The id that was written last, and its hash. The records of a commit follow each other, and hashing would take most of their time.
    last: Option<(Arc<str>, u64)>,
}

impl GroupTable {
    pub(super) fn new(hasher: KeyedHash) -> Self {
        Self { groups: HashTable::new(), hasher, last: None }
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn get(&self, id: &str) -> Option<&HardGroup> {
        self.groups.find(self.hash(id), |group| is_same(&group.id, id))
    }

    pub(super) fn get_mut(&mut self, id: &Arc<str>) -> Option<&mut HardGroup> {
        let hash = self.remember_hash(id);
        self.groups.find_mut(hash, |group| is_same(&group.id, id))
    }

    pub(super) fn get_or_insert_with(
        &mut self,
        id: &Arc<str>,
        new: impl FnOnce() -> HardGroup,
    ) -> &mut HardGroup {
        let hash = self.remember_hash(id);
        let hash_of = |group: &HardGroup| self.hasher.hash_one(&*group.id);
        self.groups.entry(hash, |group| is_same(&group.id, id), hash_of).or_insert_with(new).into_mut()
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Ok(found) = self.groups.find_entry(self.hash(id), |group| is_same(&group.id, id)) {
            found.remove();
        }
    }

    fn last_hash(&self, id: &str) -> Option<u64> {
        self.last.as_ref().filter(|(last, _)| is_same(last, id)).map(|(_, hash)| *hash)
    }

    fn hash(&self, id: &str) -> u64 {
        self.last_hash(id).unwrap_or_else(|| self.hasher.hash_one(id))
    }

    fn remember_hash(&mut self, id: &Arc<str>) -> u64 {
        self.last_hash(id)
            .unwrap_or_else(|| self.last.insert((Arc::clone(id), self.hasher.hash_one(&**id))).1)
    }
}
