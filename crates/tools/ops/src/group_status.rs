//! The status of a Kafka group in the lists of the command line.
//!
//! Nothing here waits. One poll cannot tell a standstill, so that needs an earlier one: what a watcher has
//! saved on this machine, or the offsets that `doctor` and `group describe` have kept.

use std::collections::BTreeSet;

use milepost_client::Cluster;
use milepost_kafka_admin::GroupFacts;
use milepost_kafka_admin::watch::Headline;
use milepost_model::Timestamp;

use crate::cluster_folder::ClusterFolder;
use crate::monitor::{Memory, Monitor, brief_status};
use crate::recorded::local;
use crate::{Error, Session};

/// What this machine has seen of the groups before.
pub struct Evidence {
    monitor: Monitor,
    remembered: milepost_history::Memory,
    now: Timestamp,
}

impl Evidence {
    /// The topics for whose metadata [`Evidence::load`] asks.
    pub fn topics(session: &Session, cluster: &Cluster) -> &'static [&'static str] {
        ClusterFolder::identifying_topics(session, cluster)
    }

    /// Loads the evidence about these groups.
    pub fn load(session: &Session, cluster: &mut Cluster, groups: &BTreeSet<String>) -> Result<Self, Error> {
        let memory = Memory::load_for_cluster(session, cluster)?.with_saved_limits();
        Ok(Self {
            monitor: Monitor::new(&session.clock).assessing(memory),
            remembered: local::recall(session, cluster, Some(groups))?,
            now: session.clock.now(),
        })
    }

    /// Returns the most telling fact about a group. `None` means that none is known, not that it is healthy.
    pub fn status(&mut self, group: &GroupFacts) -> Option<Headline> {
        // Without a watcher's earlier observations, an assessment would only cost time.
        if group.has_members()
            && group.totals().is_behind()
            && self.monitor.memory().is_from_file(&group.group)
        {
            self.monitor.assess_without_status(group);
        }
        brief_status(group, self.monitor.memory(), self.remembered.last_poll(&group.group), None, self.now)
    }
}
