//! Bounds the memory of a monitor whose caller shows only the groups with lag.

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, Position};

use super::Monitor;

/// The most partitions whose rates are kept, which take about 40 MiB.
const PARTITIONS_MAX: usize = 100_000;
/// A group itself takes as much memory as this many partitions.
const PARTITIONS_PER_GROUP: usize = 12;

/// How much of [`PARTITIONS_MAX`] one poll has used.
#[derive(Default)]
pub(super) struct Room {
    used_partitions: usize,
    /// The groups that may have lag, and got no status.
    pub(super) groups_left_out: usize,
}

impl Monitor {
    /// Returns the groups that may have lag, as far as there is room for their rates, and assesses the
    /// others. A group without room thus lacks a forecast, but no finding. It fails only after a stop.
    pub(super) fn keep_lagging(
        &mut self,
        cluster: &mut Cluster,
        mut groups: Vec<GroupFacts>,
        room: &mut Room,
    ) -> Result<Vec<GroupFacts>, ClientError> {
        self.place_protected(cluster, &mut groups);
        self.note_pending_first_commits(cluster, &mut groups)?;

        let mut needing_status = Vec::new();
        let mut left_out = Vec::new();
        for group in groups {
            let with_position = || group.partitions.iter().filter(|facts| facts.position != Position::Never);
            let may_lag = group.unknown.is_some()
                || self.hold_of(&group.group).is_some()
                || (group.partitions.iter().any(PartitionFacts::is_unbegun)
                    && with_position().any(|facts| facts.member.is_some()))
                || with_position().any(|facts| facts.lag().behind() != Some(0));
            // A running group that has caught up stays, so that it has its rates when it falls behind again.
            let keeps_rates = || {
                with_position().any(|facts| facts.member.is_some())
                    && self.watched.groups().contains_key(&group.group)
            };

            let used_with_group = room.used_partitions + PARTITIONS_PER_GROUP + with_position().count();
            if used_with_group <= PARTITIONS_MAX && (may_lag || keeps_rates()) {
                room.used_partitions = used_with_group;
                needing_status.push(group);
            } else if may_lag {
                left_out.push(group);
            } else {
                self.assess_without_status(&group);
            }
        }

        if !left_out.is_empty() {
            room.groups_left_out += left_out.len();
            self.learn_about_unread_records(cluster, &mut left_out, self.clock.now())?;
            for group in &left_out {
                self.assess_without_status(group);
            }
        }
        Ok(needing_status)
    }
}
