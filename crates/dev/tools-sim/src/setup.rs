//! What a seed draws for all of its stories: the kind of cluster, and when the broker and milepost are down.

use std::ops::Range;

use fastrand::Rng;
use milepost_cli::hosted::PlantedBug;

use crate::time::{MINUTE, SECOND};

/// The cluster's `offsets.retention.minutes`. It outlasts each incident that is not about an expiry.
pub(crate) const OFFSETS_RETENTION_MS: i64 = 40 * MINUTE;
/// `__consumer_offsets` rolls its segments, and compacts its records, at this age. No outage is that long.
pub(crate) const COMPACTION_LAG_MS: i64 = 10 * MINUTE;
/// The check of the history and the settings is costly. The product also runs it rarely on a large cluster.
pub(crate) const CHECK_INTERVAL_MS: i64 = 3 * MINUTE;
pub(crate) const OFFSETS_PARTITIONS: i32 = 5;
/// The team's lag limits. A group whose name contains `.limit5.` has that of five minutes.
pub(crate) const LAG_LIMITS_MINUTES: &[i64] = &[3, 5, 12, 18];
/// The watcher keeps the offsets of the groups whose names end in this.
pub(crate) const KEPT_SUFFIX: &str = ".kept";
/// A group whose name ends in this has no consumer, and its story deletes it.
pub(crate) const NEIGHBOUR_SUFFIX: &str = ".neighbour";
/// All topics of applications begin with this, so that one ACL covers them.
pub(crate) const TOPIC_PREFIX: &str = "in.";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ClusterKind {
    Milepost,
    /// The node without milepost's own APIs and settings.
    Kafka,
    /// A Kafka that hides `__consumer_offsets` and the settings of its brokers.
    Hosted,
    /// A Kafka on which the tools have only Read on the groups and topics of the applications.
    Consumer,
}

impl ClusterKind {
    pub(crate) const ALL: &[Self] = &[Self::Milepost, Self::Kafka, Self::Hosted, Self::Consumer];
    pub(crate) const RESTRICTED: &[Self] = &[Self::Hosted, Self::Consumer];

    pub(crate) fn for_seed(seed: u64) -> Self {
        Self::ALL[seed as usize % Self::ALL.len()]
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Milepost => "milepost",
            Self::Kafka => "kafka",
            Self::Hosted => "hosted",
            Self::Consumer => "consumer",
        }
    }

    pub(crate) fn is_restricted(self) -> bool {
        Self::RESTRICTED.contains(&self)
    }
}

#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) seed: u64,
    pub(crate) cluster: ClusterKind,
    pub(crate) broker_outage: Option<Range<i64>>,
    pub(crate) watcher_outage: Option<Range<i64>>,
    /// The watcher's outage begins without a chance to save anything.
    pub(crate) is_watcher_killed: bool,
    /// The team's profile states the retention of offsets, which the cluster hides.
    pub(crate) states_retention: bool,
    pub(crate) bug: Option<PlantedBug>,
}

impl Setup {
    pub(crate) fn draw(seed: u64, bug: Option<PlantedBug>) -> Self {
        let mut rng = random_stream(seed, "setup");
        // The outages never overlap, because a recorder does not start without its cluster.
        let mut begins_ms = [rng.i64(5..28) * MINUTE, rng.i64(33..55) * MINUTE];
        rng.shuffle(&mut begins_ms);
        let [broker_outage, watcher_outage] = begins_ms.map(|begin_ms| {
            let end_ms = begin_ms + rng.i64(1..=8) * 15 * SECOND;
            if rng.bool() { Some(begin_ms..end_ms) } else { None }
        });
        let is_watcher_killed = rng.u8(..4) > 0;
        let cluster = ClusterKind::for_seed(seed);
        let states_retention = cluster.is_restricted() && rng.u8(..4) > 0;
        Self { seed, cluster, broker_outage, watcher_outage, is_watcher_killed, states_retention, bug }
    }

    /// For how much of this period the broker or the watcher is down.
    pub(crate) fn blind_ms(&self, period: Range<i64>) -> i64 {
        let outages = self.broker_outage.iter().chain(&self.watcher_outage);
        outages.map(|outage| (outage.end.min(period.end) - outage.start.max(period.start)).max(0)).sum()
    }
}

/// Each purpose has its own random numbers, so that no draw changes another.
pub(crate) fn random_stream(seed: u64, purpose: &str) -> Rng {
    let mut rng = Rng::with_seed(seed);
    for byte in purpose.bytes() {
        rng = Rng::with_seed(rng.u64(..) ^ u64::from(byte));
    }
    rng
}

pub(crate) fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
