//! Looks for pending first commits. A reader that purges its topic can delete records before the first commit
//! in their partition shows, and Kafka lists such a commit only for a request that names the partition.

use std::collections::BTreeMap;

use milepost_client::{ClientError, Cluster, TopicPartition};
use milepost_kafka_admin::{GroupFacts, Position, collect};
use milepost_model::Offset;

use super::Monitor;

impl Monitor {
    /// Asks for each group that would otherwise be told of a loss where it has no commit. It fails only after
    /// a stop.
    pub(super) fn note_pending_first_commits(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
    ) -> Result<(), ClientError> {
        for group in groups {
            let starts = self.starts_beyond_assumed_positions(group);
            if !starts.is_empty() {
                let result = collect::note_covering_first_commits(cluster, group, &starts);
                self.note_problem(result)?;
            }
        }
        Ok(())
    }

    fn starts_beyond_assumed_positions(&self, group: &GroupFacts) -> BTreeMap<TopicPartition, Offset> {
        let mut starts = BTreeMap::new();
        let Some(behaviour) = self.memory.behaviour(&group.group) else { return starts };
        // A group without any commit is told of no loss, and one without members has no pending commit.
        if !group.has_members() || group.partitions.iter().all(|facts| facts.position == Position::Never) {
            return starts;
        }

        for facts in group.partitions.iter().filter(|facts| facts.position == Position::Never) {
            let Ok(log) = facts.log else { continue };
            let assumed = behaviour.assumed_position(&facts.partition.topic, facts.partition.partition.0);
            if assumed.is_some_and(|assumed| assumed < log.start.offset.0.unsigned_abs()) {
                starts.insert(facts.partition.clone(), log.start.offset);
            }
        }
        starts
    }
}
