//! The groups of a shard, by id.

use std::hash::BuildHasher as _;

use hashbrown::HashTable;
use milepost_model::KeyedHash;

use super::HardGroup;
use super::names::is_same;

/// The groups by id.
#[derive(Debug)]
pub(super) struct GroupTable {
    groups: HashTable<HardGroup>,
    hasher: KeyedHash,
    /// The bucket that was written last, which may have another group by now. The records of a commit follow each other, and hashing
    /// would take most of their time.
    last: usize,
}

impl GroupTable {
    pub(super) fn new(hasher: KeyedHash) -> Self {
        Self { groups: HashTable::new(), hasher, last: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn get(&self, id: &str) -> Option<&HardGroup> {
        self.groups.get_bucket(self.bucket(id)?)
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut HardGroup> {
        self.last = self.bucket(id)?;
        self.groups.get_bucket_mut(self.last)
    }

    #[inline(always)]
    pub(super) fn get_or_insert_with(&mut self, id: &str, new: impl FnOnce() -> HardGroup) -> &mut HardGroup {
        if !self.is_last(id) {
            let hash_of = |group: &HardGroup| self.hasher.hash_one(&*group.id);
            let entry = self.groups.entry(self.hasher.hash_one(id), |group| is_same(&group.id, id), hash_of);
            self.last = entry.or_insert_with(new).bucket_index();
        }
        self.groups.get_bucket_mut(self.last).expect("the group was just found or inserted")
    }

    pub(super) fn remove(&mut self, id: &str) {
        if let Some(Ok(found)) = self.bucket(id).map(|bucket| self.groups.get_bucket_entry(bucket)) {
            found.remove();
        }
    }

    #[inline(always)]
    fn is_last(&self, id: &str) -> bool {
        self.groups.get_bucket(self.last).is_some_and(|group| is_same(&group.id, id))
    }

    fn bucket(&self, id: &str) -> Option<usize> {
        if self.is_last(id) {
            return Some(self.last);
        }
        self.groups.find_bucket_index(self.hasher.hash_one(id), |group| is_same(&group.id, id))
    }
}
