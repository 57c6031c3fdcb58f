//! Notices the groups whose skips or lost offsets have changed in a history, so that a process can check them at once.

use std::collections::BTreeMap;

use milepost_client::Cluster;

use super::{Wanted, load};
use crate::state::stable_hash;
use crate::{Error, Session, clock};

/// The skips of each group at the last look, as a hash.
#[derive(Default)]
pub struct SkipNews(Option<BTreeMap<String, u64>>);

impl SkipNews {
    /// Reads the events of the history, and returns the groups with other skips than last time. `None` if nobody keeps a history.
    pub fn changed_groups(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
    ) -> Result<Option<Vec<String>>, Error> {
        let found = load(session, cluster, &Wanted::default())?;
        if found.sources.is_empty() {
            // All skips of a history that begins later are news.
            self.0 = Some(BTreeMap::new());
            return Ok(None);
        }

        let mut present: BTreeMap<String, u64> = BTreeMap::new();
        for skip in found.history.unconfirmed_skips(clock::now(), &[]) {
            let hash = present.entry(skip.event.group.to_string()).or_default();
            *hash = stable_hash([
                format!("{hash} {} {:?} {:?}", skip.place, skip.offsets, skip.evidence).as_str()
            ]);
        }

        for removed in found.history.removed_offsets() {
            if !session.is_throw_away(&removed.event.group) {
                let hash = present.entry(removed.event.group.to_string()).or_default();
                *hash = stable_hash([format!("{hash} {} {}", removed.place, removed.event.id()).as_str()]);
            }
        }

        let mut changed = Vec::new();
        if let Some(before) = &self.0 {
            let ended = before.keys().filter(|group| !present.contains_key(*group));
            let other = present
                .iter()
                .filter(|(group, hash)| before.get(*group) != Some(hash))
                .map(|(group, _)| group);
            changed.extend(ended.chain(other).cloned());
        }
        self.0 = Some(present);
        Ok(Some(changed))
    }
}
