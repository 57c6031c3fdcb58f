//! Finds the ages of the groups' next records. Estimates serve as long as they change no finding.

use milepost_client::{ClientError, Cluster};
use milepost_kafka_admin::{GroupFacts, PartitionFacts, RecordTimes};
use milepost_model::{Offset, Timestamp};

use super::{Monitor, observations, position_at};

impl Monitor {
    /// Adds the next records to the groups, and learns when retention reaches them. It fails only after a
    /// stop.
    pub(super) fn add_ages(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut Vec<GroupFacts>,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        if self.retentions.is_exhaustive {
            self.learn_ages_for_lag_limits(cluster, groups, now)?;
        }
        let estimated = self.times.add_estimates_to(cluster, groups, now);
        self.complete_ages(cluster, groups, estimated, now)?;

        let mut changing: Vec<GroupFacts> =
            groups.extract_if(.., |group| self.needs_records(group, now)).collect();
        if changing.is_empty() {
            return Ok(());
        }
        let fetched = self.times.add_to(cluster, &mut changing, now);
        self.complete_ages(cluster, &mut changing, fetched, now)?;
        groups.append(&mut changing);
        Ok(())
    }

    /// Looks up and remembers all next records of the groups with a limit on their lag. In a single look,
    /// only the age of a record shows that a group is beyond its limit.
    fn learn_ages_for_lag_limits(
        &mut self,
        cluster: &mut Cluster,
        groups: &[GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let has_limit = |group: &&GroupFacts| self.memory.lag_limit_ms(&group.group, &group.group).is_some();
        let mut limited: Vec<GroupFacts> = groups.iter().filter(has_limit).cloned().collect();
        let result = self.times.add_without_limit(cluster, &mut limited, now);
        self.note_problem(result)
    }

    /// Whether a finding of the group would begin, change or end while some of its ages are estimates.
    fn needs_records(&self, group: &GroupFacts, now: Timestamp) -> bool {
        if !self.is_assessing || !RecordTimes::has_estimates(group) {
            return false;
        }
        let hold = self.hold_of(&group.group);
        let observation = observations::observe_group(group, &self.retentions, &self.producers, hold, now);
        self.memory.would_change_findings(&observation)
    }

    /// Adds what the records at committed offsets do not tell. `found` is the result of the search for those.
    fn complete_ages(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        found: Result<(), ClientError>,
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let records_result = found.and_then(|()| self.add_assumed_records(cluster, groups, now));
        self.note_problem(records_result)?;
        let positions_result = self.retentions.learn_positions(cluster, groups, now);
        self.note_problem(positions_result)
    }

    /// Looks up the next records at the positions that the assessment assumes where a commit is missing.
    fn add_assumed_records(
        &mut self,
        cluster: &mut Cluster,
        groups: &mut [GroupFacts],
        now: Timestamp,
    ) -> Result<(), ClientError> {
        let mut uncommitted = Vec::new();
        let mut partitions = Vec::new();
        for group in groups {
            let Some(behaviour) = self.memory.behaviour(&group.group) else { continue };
            for facts in group.partitions.iter_mut().filter(|facts| facts.is_unbegun()) {
                let assumed = behaviour.assumed_position(&facts.partition.topic, facts.partition.partition.0);
                let Some(offset) = assumed.and_then(|offset| i64::try_from(offset).ok()) else { continue };
                partitions.push(PartitionFacts { position: position_at(Offset(offset)), ..facts.clone() });
                uncommitted.push(facts);
            }
        }

        let mut assumed = [GroupFacts { group: String::new(), description: None, unknown: None, partitions }];
        self.times.add_to(cluster, &mut assumed, now)?;
        for (facts, found) in uncommitted.into_iter().zip(&assumed[0].partitions) {
            facts.next_record = found.next_record;
        }
        Ok(())
    }
}
