//! Notices the groups whose skips or lost offsets have changed in a history, so that a process can check them
//! at once.

use std::collections::BTreeMap;

use milepost_client::Cluster;
use milepost_history::Certainty;
use milepost_kafka_admin::recorded::removed::needless_replays;

use super::{Wanted, load_recorded};
use crate::state::stable_hash;
use crate::{Error, Session};

/// Remembers the skips and lost offsets of each group, to tell which groups have changed since the last call.
#[derive(Default)]
pub struct SkipNews {
    /// A hash for each group with a skip or a lost offset. This is `None` before the first call.
    last_hashes: Option<BTreeMap<String, u64>>,
}

impl SkipNews {
    /// Reads the events of the history, and returns the groups whose skips or lost offsets differ from those
    /// at the last call. The first call returns no groups. The result is `None` if nobody keeps a history.
    pub fn changed_groups(
        &mut self,
        session: &Session,
        cluster: &mut Cluster,
    ) -> Result<Option<Vec<String>>, Error> {
        let found = load_recorded(session, cluster, &Wanted::default())?;
        if found.sources.is_empty() {
            // All skips of a history that begins later are news.
            self.last_hashes = Some(BTreeMap::new());
            return Ok(None);
        }

        let mut hashes: BTreeMap<String, u64> = BTreeMap::new();
        let skips = found.history.unconfirmed_skips(session.clock.now());
        for skip in skips.iter().filter(|skip| skip.evidence != Certainty::Unverified) {
            let hash = hashes.entry(skip.event.group.to_string()).or_default();
            let text = format!("{hash} {} {:?} {:?}", skip.partition, skip.offsets, skip.evidence);
            *hash = stable_hash([text.as_str()]);
        }
        let replays = needless_replays(&found.history, session.clock.now());
        for removed in found.history.removed_offsets().into_iter().chain(replays) {
            if !session.is_throw_away(&removed.event.group) {
                let hash = hashes.entry(removed.event.group.to_string()).or_default();
                let text = format!("{hash} {} {}", removed.partition, removed.event.id());
                *hash = stable_hash([text.as_str()]);
            }
        }

        let mut changed = Vec::new();
        if let Some(last_hashes) = &self.last_hashes {
            changed.extend(last_hashes.keys().filter(|group| !hashes.contains_key(*group)).cloned());
            for (group, hash) in &hashes {
                if last_hashes.get(group) != Some(hash) {
                    changed.push(group.clone());
                }
            }
        }
        self.last_hashes = Some(hashes);
        Ok(Some(changed))
    }
}
