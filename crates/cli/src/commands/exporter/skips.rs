//! The records that groups have skipped, from whichever history the exporter writes or finds.

use std::collections::BTreeMap;
use std::time::Instant;

use milepost_admin::Reason;
use milepost_admin::history::kept::Location;
use milepost_admin::recorded::skips::unconfirmed;
use milepost_admin::snapshot::Store;
use milepost_client::Cluster;
use milepost_history::Evidence;
use milepost_metrics::Skipped;

use crate::clock;
use crate::failure::Failure;
use crate::recorded::{self, Wanted};

/// After reading the history, the exporter waits this many times as long, so that a large one does not keep it busy.
const REST_FACTOR: u32 = 20;

/// What the history showed the last time.
pub(super) struct Skips {
    named: Option<Location>,
    /// `None` without a home folder.
    snapshots: Option<Store>,
    next_read: Instant,
    pub(super) skipped: Vec<Skipped>,
    /// Why skips may be missing.
    pub(super) reasons: Vec<Reason>,
}

impl Skips {
    pub(super) fn new(named: Option<Location>, snapshots: Option<Store>) -> Self {
        Self { named, snapshots, next_read: Instant::now(), skipped: Vec::new(), reasons: Vec::new() }
    }

    /// Reads the history again if it is time.
    pub(super) fn refresh(&mut self, cluster: &mut Cluster) {
        let began = Instant::now();
        if began < self.next_read {
            return;
        }
        let (skipped, notes) = match self.read(cluster) {
            Ok(found) => found,
            Err(Failure::Failed(why)) => (Vec::new(), vec![why]),
            // The collection notices a signal or a lost cluster too.
            Err(_) => return,
        };
        (self.skipped, self.reasons) = (skipped, notes.into_iter().map(Reason::other).collect());
        self.next_read = began + began.elapsed() * REST_FACTOR;
    }

    fn read(&self, cluster: &mut Cluster) -> Result<(Vec<Skipped>, Vec<String>), Failure> {
        let found = recorded::load(cluster, self.named.clone(), &Wanted::default())?;
        let cluster_id = cluster.metadata(Some(&[]))?.cluster_id;
        let skips = unconfirmed(&found.history, clock::now(), self.snapshots.as_ref(), cluster_id.as_deref())
            .map_err(|error| Failure::Failed(error.to_string()))?;
        let mut sums: BTreeMap<_, u64> = BTreeMap::new();
        for skip in skips {
            let sum = sums.entry((&skip.event.group, &skip.place.topic, skip.evidence)).or_default();
            *sum = sum.saturating_add(skip.count());
        }
        let skipped = sums.into_iter().map(|((group, topic, evidence), records)| Skipped {
            group: group.clone(),
            topic: topic.clone(),
            is_certain: evidence == Evidence::Certain,
            records,
        });
        Ok((skipped.collect(), found.notes))
    }
}
